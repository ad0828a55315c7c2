"""Restores a backup of a user's state machine."""

from collections.abc import Callable
from os import PathLike
from pathlib import Path

from matchengine.replication.backends.backup_restore import checked_backup
from matchengine.replication.config import NodeConfig
from matchengine.replication.contracts.state_machine import StateMachine, require_machine
from matchengine.replication.sessions import SessionMachine
from matchengine.util.user_files import expand_home


def restore[M: StateMachine](
    backup: str | PathLike[str], config: NodeConfig, machine: M, *, prepare: Callable[[M], object] | None = None
) -> None:
    """Create the data directory of a new cluster's first node from a file that ``matchengine backup`` has written.

    ``config`` needs an id that the old cluster did not have, and an empty directory.  ``machine`` must be new, and has
    the restored state afterwards; start the node with another new one.  The call blocks.

    A machine that issues ids or tokens skips those issued after the backup in a method
    ``fence_off_old_cluster(now_ns)``, as the store does.  That method is called with the time since the Unix epoch.
    Then ``prepare(machine)`` may change the state further, before it is written.

    The fields of a :class:`matchengine.Machine` may have other types than in the backup.  A :func:`migration` from the
    backup's types converts them; without one, each value is decoded as its new type.

    Raises ValueError for a damaged file, an id of the old cluster, or classes that do not fit the backup,
    NewerVersionError for a feature level that the machine lacks, and DataDirError for a directory that a node has used.
    Nothing is written in these cases.
    """
    require_machine(machine)
    sessions = SessionMachine(machine)
    with checked_backup(Path(expand_home(backup))) as opened:
        opened.load_into(sessions)
        if prepare is not None:
            prepare(machine)
        opened.found_cluster(config, sessions)
