"""Returns a machine to the state with which the log begins.

A starting node restores its newest snapshot, and applies the log after it.  Before the first snapshot there is nothing
to restore.  A machine with other arguments would then give other results, and one whose state outlives its process, as
in a file, would execute every command again on top of its result.  Therefore a new node stores the initial state.

Rules of this file.  A machine that starts in its initial state is not restored.  One whose state may be in a file is
refused if it cannot be reset, until the operator vouches for its state with an empty file.  The fields of a ``Machine``
are in memory, so they need no reset to be safe from a second execution.
"""

import hashlib
import logging
from collections.abc import Iterable, Iterator
from contextlib import suppress
from pathlib import Path
from typing import Any, Final

from matchengine.errors import MachineError, StorageError
from matchengine.replication.backends.node_files import NodeFiles
from matchengine.replication.backends.stored_classes import sessions_in
from matchengine.replication.contracts.program_context import ContextFree, in_context
from matchengine.replication.contracts.state_machine import StateMachine
from matchengine.replication.machines.machine import MachineCodec
from matchengine.replication.raft.types import Configuration, EntryType, SnapshotMeta
from matchengine.replication.sessions import SessionMachine
from matchengine.replication.sessions.grouped import commands_in
from matchengine.replication.storage.files import OsFileSystem, publish, reading, temporary_path
from matchengine.replication.storage.snapshot_file import SnapshotReader, SnapshotWriter

logger = logging.getLogger(__name__)

_NAME: Final = "initial-state"


class _NoSnapshotError(Exception):
    """The machine's ``snapshot`` has raised, as opposed to the node's disk."""


def prepare_replay(files: NodeFiles, replicated: StateMachine) -> None:
    """Store the initial state on a new node, or return to it on one that will apply its whole log.

    Blocks, and raises StorageError or MachineError.
    """
    sessions = sessions_in(replicated)
    machine = replicated if sessions is None else in_context(sessions.inner, sessions.context)
    if isinstance(machine, ContextFree):
        return  # the exchange always begins empty
    path = files.data_dir.path / _NAME
    try:
        if files.snapshots.newest() is not None:
            return
        if sessions is not None and sessions.codec is not None and sessions.codec.states:
            _prepare_fields(files, machine, sessions, path)
        else:
            _prepare_own_storage(files, machine, path, has_sessions=sessions is not None)
    except OSError as error:
        raise StorageError(f"{path}: {error}; check the disk, then restart the node") from error


def initial_state_bytes(directory: Path) -> int:
    """The size of the initial state that the node in ``directory`` has stored, or 0; blocks."""
    try:
        return (directory / _NAME).stat().st_size
    except OSError:
        return 0


def _prepare_fields(files: NodeFiles, machine: StateMachine, sessions: SessionMachine, path: Path) -> None:
    codec = sessions.codec
    assert codec is not None
    if not path.exists():  # a new node, or one of a release that did not store the fields
        _store(machine, path)
    elif _is_in_stored_state(machine, path):
        pass
    elif not _has_commands(files, has_sessions=True):
        _store(machine, path)
    elif sessions.context.run(_has_other_values, codec, sessions.inner, path):
        machine.restore(_stored_state(path))
        logger.info("%(path)s: the machine continues from this state, not from its arguments", {"path": path})
    if codec.has_checked_snapshots and path.exists():
        with suppress(Exception):  # the program's objects may raise anything, and a snapshot will report that
            sessions.initial_hash = sessions.context.run(codec.compared_hash, sessions.inner)


def _has_other_values(codec: MachineCodec[Any, Any], machine: object, path: Path) -> bool:
    """Whether the stored fields differ from the machine's in more than their classes; False if they do not fit.

    Without a snapshot, a program may change the names and types of fields.  Its replay shows whether it begins alike.
    """
    try:
        stored = codec.read_state(b"".join(_stored_state(path)))
        if stored.unknown:
            return False
        return codec.compared_hash(stored.form.convert(stored.value)) != codec.compared_hash(machine)
    except Exception:  # noqa: BLE001 - migrations and the program's objects may raise anything
        return False


def _prepare_own_storage(files: NodeFiles, machine: StateMachine, path: Path, *, has_sessions: bool) -> None:
    is_vouched_for = path.exists() and not path.stat().st_size
    if files.state_if_empty() is None and not is_vouched_for:
        fault = _reset(machine, path)
        if not fault:
            return
        if _has_commands(files, has_sessions=has_sessions):
            raise MachineError(
                f"{path}: the machine cannot be returned to its initial state, because {fault}, so the node would "
                "execute its commands twice. Correct `snapshot` and `restore`. Or put the machine into its initial "
                "state yourself, and say so with an empty file at this path (docs/reference/machines.md, State in a "
                "file)"
            )
    if fault := _store(machine, path):
        logger.warning(
            "%(path)s: the initial state cannot be stored, because %(fault)s. Without a snapshot, the node will refuse "
            "its next start (docs/reference/machines.md, State in a file)",
            {"path": path, "fault": fault},
        )


def _has_commands(files: NodeFiles, *, has_sessions: bool) -> bool:
    """Whether a replay would pass anything to the program."""
    if files.state_if_empty() is not None:
        return False
    entries = (entry for entry in files.restore().entries if entry.type is EntryType.COMMAND)
    return any(not has_sessions or commands_in(entry.data) for entry in entries)


def _store(machine: StateMachine, path: Path) -> str:
    """Replace the file by the present state; returns why the machine has none to give, and then leaves no file."""
    fs = OsFileSystem()
    temporary = temporary_path(path)
    handle = fs.create(temporary)
    fault = ""
    try:
        writer = SnapshotWriter(fs, handle, SnapshotMeta(0, 0, Configuration()))
        for chunk in _present_state(machine):
            writer.write(chunk)
        writer.finish()
    except _NoSnapshotError as error:
        fault = f"snapshot raised {error.__cause__!r}"
    finally:
        fs.close(handle)
    if fault:
        temporary.unlink()
        path.unlink(missing_ok=True)
    else:
        publish(fs, temporary, path)
    return fault


def _reset(machine: StateMachine, path: Path) -> str:
    """Put the machine into the stored state; returns why that is impossible, or ``""``."""
    if not path.exists():
        return "the node has not stored it"
    if _is_in_stored_state(machine, path):
        return ""
    try:
        machine.restore(_stored_state(path))
    except Exception as error:  # noqa: BLE001 - the machine's own code may raise anything
        return f"restore raised {error!r}"
    return ""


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
