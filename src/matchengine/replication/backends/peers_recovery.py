"""Recovery from a lost quorum, at the start of a node that has a ``peers.json`` in its data directory."""

import logging

from matchengine.errors import StorageError
from matchengine.replication.backends.node_files import NodeFiles
from matchengine.replication.backends.stored_classes import sessions_in
from matchengine.replication.config import NodeConfig, check_address
from matchengine.replication.contracts.state_machine import StateMachine
from matchengine.replication.raft.types import Configuration, Restored, Server, Suffrage
from matchengine.replication.replica.recovery import last_position, recover
from matchengine.replication.sessions import SessionMachine
from matchengine.replication.storage.data_dir import DataDir
from matchengine.replication.storage.files import advice
from matchengine.replication.storage.halt_mark import remove_halt_mark

logger = logging.getLogger(__name__)


def recover_if_asked(files: NodeFiles, config: NodeConfig, machine: StateMachine) -> bool:
    """Replace the log by a snapshot with the members from ``peers.json``; returns whether there was that file.

    Raises RecoveryError, without any change, if the file is malformed or does not list this node with its address, or
    if there is no state to recover.
    """
    forced = files.peers.read()
    if forced is None:
        return False
    restored = files.restore()
    try:
        _check(forced, restored, config)
    except ValueError as error:
        raise files.peers.refusal(str(error)) from error
    _warn(files, forced, restored, config)
    sessions = sessions_in(machine)
    snapshot = recover(restored, forced, machine, files.snapshots, sessions)
    _choose_this_history(files.data_dir, sessions)
    files.finish_recovery(snapshot)
    logger.warning("recovery: done; the file is now %(path)s", {"path": files.peers.applied_path})
    return True


def _choose_this_history(data_dir: DataDir, sessions: SessionMachine | None) -> None:
    """The operator has decided for this node, so the members of another history must no longer keep it stopped."""
    try:
        if sessions is not None and sessions.predecessors:
            data_dir.keep_cluster_id(sessions.cluster_id, sessions.predecessors)
            text = "recovery: cluster %(new)s succeeds cluster %(old)s, whose nodes it refuses"
            logger.warning(text, {"new": sessions.cluster_id, "old": sessions.predecessors[-1]})
        data_dir.keep_lone_founder(is_lone=False)
        remove_halt_mark(data_dir)
    except OSError as error:
        raise StorageError(f"recovering {data_dir.path}: {error}; {advice(error)}") from error


def _warn(files: NodeFiles, forced: Configuration, restored: Restored, config: NodeConfig) -> None:
    index, term = last_position(restored)
    snapshot = restored.snapshot.index if restored.snapshot else 0
    members = ", ".join(map(_text, forced.servers))
    text = "recovery: %(path)s sets the members that node %(node)s knows: %(members)s"
    logger.warning(text, {"path": files.peers.path, "node": config.id, "members": members})
    text = (
        "recovery: entries %(first)d to %(last)d (term %(last_term)d) of this node are committed now, including any "
        "that had failed for their clients; committed entries that only lost nodes had are lost"
    )
    logger.warning(text, {"first": snapshot + 1, "last": index, "last_term": term})


def _check(forced: Configuration, restored: Restored, config: NodeConfig) -> None:
    for server in forced.servers:
        check_address(f"address of {server.id!r}", server.address)
    own = forced.get(config.id)
    if own is None:
        raise ValueError(f"id: {config.id!r}, the id of this node, is missing")
    if own.address != config.address:
        raise ValueError(
            f"address of {own.id!r}: expected {config.address!r}, the address of this node, got {own.address!r}"
        )
    if not last_position(restored)[0]:
        raise ValueError("there is nothing to recover: this node has neither entries nor a snapshot")


def _text(server: Server) -> str:
    silent = "" if server.suffrage is Suffrage.VOTER else " without a vote"
    return f"{server.id} at {server.address}{silent}"
