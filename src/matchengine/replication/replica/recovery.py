"""Sets the members of a cluster that has lost its quorum for good (RecoverCluster in HashiCorp Raft).

A new configuration entry could conflict with entries of other surviving nodes.  Therefore all entries of this node,
committed or not, are replaced by a snapshot with the new configuration.
"""

from itertools import batched
from typing import Final

from matchengine.replication.contracts.keeper import keeper_of, run_now
from matchengine.replication.contracts.state_machine import StateMachine
from matchengine.replication.contracts.storage import SnapshotStore
from matchengine.replication.raft.types import Configuration, EntryType, Index, Restored, SnapshotMeta, Term
from matchengine.replication.replica.snapshotter import freeze
from matchengine.replication.sessions import SessionMachine

_BATCH: Final = 1024
#: The snapshot records the forced configuration at this index, where a new cluster has its first configuration.
_CONFIGURATION_INDEX: Final = 1


def last_position(restored: Restored) -> tuple[Index, Term]:
    """Index and term of the last entry in the log or the snapshot; (0, 0) without any."""
    if restored.entries:
        return restored.entries[-1].index, restored.entries[-1].term
    if restored.snapshot is not None:
        return restored.snapshot.index, restored.snapshot.term
    return 0, 0


def recover(
    restored: Restored,
    configuration: Configuration,
    machine: StateMachine,
    snapshots: SnapshotStore,
    sessions: SessionMachine | None = None,
) -> SnapshotMeta:
    """Apply all entries of ``restored``, and write a snapshot that has ``configuration`` as the committed one.

    The caller then drops the log; after a crash before that, the call is safe to repeat.  ``machine`` must be new, and
    ends up with the snapshot's state.  Raises ValueError if there is nothing to recover.  ``sessions`` is the session
    machine inside ``machine``, if it has one, and gets the identity of the new history.
    """
    index, term = last_position(restored)
    if index == 0:
        raise ValueError("the node has neither entries nor a snapshot")
    start, keeper = 0, keeper_of(machine)
    if restored.snapshot is not None:
        start = restored.snapshot.index
        machine.restore(snapshots.open(restored.snapshot))
    run_now(keeper.resume(start))
    later = (entry for entry in restored.entries if entry.index > start and entry.type is EntryType.COMMAND)
    for commands in batched(later, _BATCH, strict=False):
        machine.apply(list(commands))
        run_now(keeper.passed(commands[-1].index))
    if sessions is not None:
        sessions.become_successor(index, configuration)
    return freeze(machine, snapshots, SnapshotMeta(index, term, configuration, _CONFIGURATION_INDEX), start)()
