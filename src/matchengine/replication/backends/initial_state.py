"""Returns a machine whose state outlives its process, as in a file, to the state with which the log begins.

A starting node restores its newest snapshot, and applies the log after it.  Before the first snapshot there is nothing
to restore, so such a machine would execute every command again on top of its result.  Therefore a new node stores the
machine's initial state.

Rules of this file.  A machine that starts in its initial state is not restored.  A machine without working snapshots
still starts, with a warning, because it may well keep its state in memory.
"""

import hashlib
import logging
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Final

from matchengine.errors import MachineError, StorageError
from matchengine.replication.backends.node_files import NodeFiles
from matchengine.replication.backends.stored_classes import sessions_in
from matchengine.replication.contracts.program_context import ContextFree, in_context
from matchengine.replication.contracts.state_machine import StateMachine
from matchengine.replication.raft.types import Configuration, SnapshotMeta
from matchengine.replication.storage.files import OsFileSystem, publish, reading, temporary_path
from matchengine.replication.storage.snapshot_file import SnapshotReader, SnapshotWriter

logger = logging.getLogger(__name__)

_NAME: Final = "initial-state"
#: What ``restore`` raises if it is a stub, or if the program has changed the format of its snapshots.
_UNREADABLE: Final = (NotImplementedError, ValueError, LookupError)


class _NoSnapshotError(Exception):
    """The machine's ``snapshot`` has raised, as opposed to the node's disk."""


def prepare_replay(files: NodeFiles, replicated: StateMachine) -> None:
    """Store the initial state on a new node, or return to it on one that will apply its whole log.

    Blocks, and raises StorageError or MachineError.
    """
    machine = _machine_with_own_storage(replicated)
    if machine is None:
        return
    path = files.data_dir.path / _NAME
    try:
        if files.state_if_empty() is not None:
            _store(machine, path)
        elif files.snapshots.newest() is None:
            _reset(machine, path)
    except OSError as error:
        raise StorageError(f"{path}: {error}; check the disk, then restart the node") from error


def _machine_with_own_storage(replicated: StateMachine) -> StateMachine | None:
    """None if the state is known to be in memory: the exchange's, and the fields of a ``Machine``."""
    machine = replicated
    if (sessions := sessions_in(replicated)) is not None:
        if sessions.codec is not None and sessions.codec.states:
            return None
        machine = in_context(sessions.inner, sessions.context)
    return None if isinstance(machine, ContextFree) else machine


def _store(machine: StateMachine, path: Path) -> None:
    fs = OsFileSystem()
    temporary = temporary_path(path)
    handle = fs.create(temporary)
    try:
        writer = SnapshotWriter(fs, handle, SnapshotMeta(0, 0, Configuration()))
        for chunk in _present_state(machine):
            writer.write(chunk)
        writer.finish()
    except _NoSnapshotError as error:
        _warn(path, f"snapshot raised {error.__cause__!r}")
        return
    finally:
        fs.close(handle)
    publish(fs, temporary, path)


def _reset(machine: StateMachine, path: Path) -> None:
    if not path.exists():
        _warn(path, "the node has not stored it")
        return
    if _is_in_stored_state(machine, path):
        return
    try:
        machine.restore(_stored_state(path))
    except _UNREADABLE as error:
        _warn(path, f"restore raised {error!r}")
    except Exception as error:
        raise MachineError(
            f"{path}: restore raised {error!r}, so the node would execute its commands twice; "
            "correct that, or delete this file if the machine starts empty"
        ) from error


def _is_in_stored_state(machine: StateMachine, path: Path) -> bool:
    stored = _digest(_stored_state(path))
    try:
        return _digest(_present_state(machine)) == stored
    except _NoSnapshotError:
        return False


def _present_state(machine: StateMachine) -> Iterator[bytes]:
    try:
        for chunk in machine.snapshot():
            yield memoryview(chunk).tobytes()  # a chunk of a wrong type is the machine's fault too
    except Exception as error:
        raise _NoSnapshotError from error


def _stored_state(path: Path) -> Iterator[bytes]:
    fs = OsFileSystem()
    with reading(fs, path) as handle:
        reader = SnapshotReader(fs, handle, path)
        reader.meta()
        yield from reader.chunks()


def _digest(chunks: Iterable[bytes]) -> bytes:
    digest = hashlib.sha256()
    for chunk in chunks:
        digest.update(chunk)
    return digest.digest()


def _warn(path: Path, reason: str) -> None:
    logger.warning(
        "%(path)s: the machine cannot be returned to its initial state, because %(reason)s. Until the first snapshot, "
        "it must start empty, or commands are executed twice (docs/reference/machines.md, State in a file)",
        {"path": path, "reason": reason},
    )
