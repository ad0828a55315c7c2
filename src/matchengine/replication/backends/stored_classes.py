"""Refuses to start a :class:`matchengine.Machine` whose classes do not fit what the node has stored.

``classes.json`` describes the commands and the state of every version that has run on the directory.  The log alone
would not do: it also has bytes that never were a command, and it lacks the entries that other nodes will still send.

Rule of this file: a version is recorded before it stores anything, and only after the stored data has been read with
it, so a program that is refused leaves no trace.
"""

from __future__ import annotations

import logging
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Any, Final

import msgspec

from matchengine.errors import DataDirError, MachineError, NewerVersionError, StorageError
from matchengine.replication.backends.node_files import NodeFiles
from matchengine.replication.contracts.machine import MIGRATE, Machine, MachineCodec, codec_of
from matchengine.replication.contracts.migrations import Form
from matchengine.replication.contracts.shapes import Description, Difference, differences
from matchengine.replication.contracts.state_machine import StateMachine
from matchengine.replication.raft.types import Entry, EntryType
from matchengine.replication.sessions import SessionMachine
from matchengine.replication.storage.files import OsFileSystem, read_file, replace_file

logger = logging.getLogger(__name__)

#: Any client can send commands that do not fit, so only so many different reasons are logged.
_MAX_WARNINGS: Final = 32
_FORMAT: Final = 1
_MAX_BYTES: Final = 64 * 1024 * 1024


class _Version(msgspec.Struct, frozen=True):
    command: Description
    #: None for a machine with a ``restore`` of its own.
    state: Description | None


class _File(msgspec.Struct):
    format: int
    versions: list[_Version]


class _Format(msgspec.Struct):
    format: int


def require_fitting_classes(files: NodeFiles, replicated: StateMachine) -> None:
    """Raise MachineError if the machine's classes do not fit the directory, and record them otherwise; blocks."""
    sessions = getattr(replicated, "measured", replicated)
    if not isinstance(sessions, SessionMachine) or not isinstance(sessions.inner, Machine):
        return
    codec, path = codec_of(type(sessions.inner)), files.data_dir.path / "classes.json"
    codec.on_misfit = partial(_warn, set())
    version = _Version(codec.commands[0].description, codec.states[0].description if codec.states else None)
    versions = _load(path)
    # A migration may have gone since the last start, so the same classes are compared as well.
    of_commands = [each for old in versions for each in _misfits(old.command, codec.commands, "the command")]
    of_state = [each for old in versions if old.state for each in _misfits(old.state, codec.states, "the state")]
    if version in versions and not of_commands and not of_state:
        return
    stored = _StoredData(codec, sessions.newest_levels.machine)
    stored.read(files)
    # Other nodes may still send earlier commands, so a log that fits excuses only a return to known classes.
    is_known = any(old.command == version.command for old in versions)
    is_excused = stored.is_empty or (
        is_known and not stored.command_fault and not any(each.is_hidden for each in of_commands)
    )
    faults = [] if is_excused else [each.text for each in of_commands]
    faults += [each.text for each in of_state if stored.state_fault or (stored.has_snapshot and each.is_hidden)]
    if faults or stored.state_fault:
        found = "; ".join(dict.fromkeys(faults)) or stored.state_fault
        name = type(sessions.inner).__name__
        raise MachineError(f"{path.parent}: the classes of {name} do not fit the stored data: {found}. {MIGRATE}")
    # Without a record, these may be the wrong classes, and recording them would lock the right ones out.
    if versions or not stored.command_fault:
        kept = [
            _Version(old.command, None if of_state else old.state)
            for old in versions
            if old != version and not _misfits(old.command, codec.commands, "")
        ]
        _save(path, [*kept, version])


def _warn(logged: set[str], entry: Entry, fault: str) -> None:
    """Log a command that does not fit the classes, because a node with other classes may read it differently."""
    fault = repr(fault[:200])[1:-1]  # it may quote the client
    if fault not in logged and len(logged) < _MAX_WARNINGS:
        logged.add(fault)
        logger.warning(
            "the command in entry %(index)d %(fault)s. If another version of the program has executed it, this replica "
            "now differs: run the same classes on all nodes and clients, or add a @migration",
            {"index": entry.index, "fault": fault},
        )


def _misfits(old: Description, forms: Sequence[Form], place: str) -> list[Difference]:
    """The differences of the present form from ``old`` that no migration covers."""
    found: list[Difference] = []
    for shape in old.type if forms else ():
        member = Description((shape,), old.classes)
        present, *earlier = (differences(member, form.description, place) for form in forms)
        # A migration is never called for data that the present classes accept.
        found += present if all(earlier) else [each for each in present if each.is_hidden]
    return found


class _StoredData:
    """A state machine that only decodes the snapshot and the commands after it, and notes what does not fit."""

    def __init__(self, codec: MachineCodec[Any, Any], newest_level: int) -> None:
        self._codec = codec
        self.newest_level = newest_level
        self.is_empty, self.has_snapshot = True, False
        self.command_fault = self.state_fault = ""

    def read(self, files: NodeFiles) -> None:
        if files.state_if_empty() is not None:
            return
        restored, sessions, start = files.restore(), SessionMachine(self), 0
        if restored.snapshot is not None:
            start = restored.snapshot.index
            sessions.restore(files.snapshots.open(restored.snapshot))
        with suppress(NewerVersionError):  # the entry may be uncommitted; if not, the node stops there
            sessions.apply([each for each in restored.entries if each.index > start and each.type is EntryType.COMMAND])

    def apply(self, entries: Sequence[Entry]) -> Sequence[bytes]:
        self.is_empty = False
        for entry in entries:
            try:
                fault = self._codec.read_command(entry.data).ignored
            except ValueError as error:
                fault = str(error)
            except Exception:  # noqa: BLE001 - raised by __post_init__ after the fields were read; replay handles it
                fault = ""
            self.command_fault = self.command_fault or fault
        return [b""] * len(entries)

    def snapshot(self) -> Iterator[bytes]:
        raise NotImplementedError

    def restore(self, chunks: Iterable[bytes]) -> None:
        self.is_empty, self.has_snapshot = False, True
        if self._codec.states:
            try:
                self._codec.read_state(b"".join(chunks))
            except ValueError as error:
                self.state_fault = str(error)


def _load(path: Path) -> list[_Version]:
    try:
        data = read_file(OsFileSystem(), path, _MAX_BYTES)
        if (found := msgspec.json.decode(data, type=_Format).format) != _FORMAT:
            raise DataDirError(f"{path}: format version {found}, this version reads {_FORMAT}; use the newer version")
        return msgspec.json.decode(data, type=_File).versions
    except FileNotFoundError:
        return []
    except (OSError, ValueError, RecursionError, msgspec.MsgspecError) as error:
        raise DataDirError(f"{path}: {error}; delete the file, and start the program that ran last") from error


def _save(path: Path, versions: list[_Version]) -> None:
    try:
        replace_file(OsFileSystem(), path, msgspec.json.encode(_File(_FORMAT, versions)) + b"\n")
    except OSError as error:
        raise StorageError(f"{path}: {error}; check the disk, then restart the node") from error
