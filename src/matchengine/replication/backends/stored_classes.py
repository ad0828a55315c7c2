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
from matchengine.replication.contracts.levels import MAX_LEVEL
from matchengine.replication.contracts.machine import MIGRATE, Machine, MachineCodec, codec_of
from matchengine.replication.contracts.migrations import Reading
from matchengine.replication.contracts.shapes import Description, UnknownField, misfits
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


def codec_in(replicated: StateMachine) -> MachineCodec[Any, Any] | None:
    """The codec of the :class:`matchengine.Machine` inside a node's wrappers; None for any other state machine."""
    sessions = getattr(replicated, "measured", replicated)
    inner = sessions.inner if isinstance(sessions, SessionMachine) else None
    return codec_of(type(inner)) if isinstance(inner, Machine) else None


def require_fitting_classes(files: NodeFiles, replicated: StateMachine) -> None:
    """Raise MachineError if the machine's classes do not fit the directory, and record them otherwise; blocks."""
    if (codec := codec_in(replicated)) is None:
        return
    codec.on_misfit, codec.on_newer_snapshot = partial(_warn_of_command, set()), _warn_of_snapshot
    path = files.data_dir.path / "classes.json"
    commands, states = ([form.description for form in forms] for forms in (codec.commands, codec.states))
    version, versions = _Version(commands[0], states[0] if states else None), _load(path)
    # A migration may have gone since the last start, so the same classes are compared as well.
    of_commands = [each for old in versions for each in misfits(old.command, commands, "the command")]
    of_state = [each for old in versions if old.state for each in misfits(old.state, states, "the state")]
    if version in versions and not of_commands and not of_state:
        return
    stored = _StoredData(codec, versions)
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
        raise MachineError(f"{path.parent}: the classes of {codec.name} do not fit the stored data: {found}. {MIGRATE}")
    # Without a record, these may be the wrong classes, and recording them would lock the right ones out.
    if versions or not stored.command_fault:
        kept = [
            _Version(old.command, None if of_state else old.state)
            for old in versions
            if old != version and not misfits(old.command, commands, "")
        ]
        _save(path, [*kept, version])


def _warn_of_command(logged: set[str], entry: Entry, fault: str) -> None:
    """Log a command that does not fit the classes, because a node with other classes may read it differently."""
    fault = repr(fault[:200])[1:-1]  # it may quote the client
    if fault not in logged and len(logged) < _MAX_WARNINGS:
        logged.add(fault)
        logger.warning(
            "the command in entry %(index)d %(fault)s. If another version of the program has executed it, this replica "
            "now differs: run the same classes on all nodes and clients, or add a @migration",
            {"index": entry.index, "fault": fault},
        )


def _warn_of_snapshot(fields: Sequence[UnknownField]) -> None:
    logger.warning(
        "the snapshot is restored without %(fields)s, which this program lacks. That is expected during a rolling "
        "upgrade. If a newer version has stored data there, this replica now differs: upgrade it before its next "
        "snapshot, or replace it",
        {"fields": ", ".join(dict.fromkeys(map(str, fields)))},
    )


class _StoredData:
    """A state machine that only decodes the snapshot and the commands after it, and notes what does not fit."""

    newest_level = MAX_LEVEL

    def __init__(self, codec: MachineCodec[Any, Any], versions: Sequence[_Version]) -> None:
        self._codec = codec
        self._defaults: dict[str | int, set[str]] = {}
        for description in (each for version in versions for each in (version.command, version.state) if each):
            for key, field in (item for each in description.classes for item in each.fields_by_key().items()):
                self._defaults.setdefault(key, set()).add(field.default)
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
                fault = self._loss_in(self._codec.read_command(entry.data))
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
                self.state_fault = self._loss_in(self._codec.read_state(b"".join(chunks)))
            except ValueError as error:
                self.state_fault = str(error)

    def _loss_in(self, reading: Reading) -> str:
        """A field that the classes lack, unless its value is the default of all recorded fields of its name."""
        for field in reading.unknown:
            if self._defaults.get(field.key) != {msgspec.json.encode(field.value).decode()}:
                return f"this program would lose {field}"
        return ""


def decode_versions(data: bytes) -> list[_Version]:
    """The versions in the bytes of the file; raises ValueError with the fault and the remedy."""
    try:
        found = msgspec.json.decode(data, type=_Format).format
        if found == _FORMAT:
            return msgspec.json.decode(data, type=_File).versions
    except (ValueError, RecursionError, msgspec.MsgspecError) as error:
        raise ValueError(f"{error}; delete the file, and start the program that ran last") from error
    raise ValueError(f"format version {found}, this version reads {_FORMAT}; use the newer version")


def _load(path: Path) -> list[_Version]:
    try:
        return decode_versions(read_file(OsFileSystem(), path, _MAX_BYTES))
    except FileNotFoundError:
        return []
    except (OSError, ValueError) as error:
        raise DataDirError(f"{path}: {error}") from error


def _save(path: Path, versions: list[_Version]) -> None:
    try:
        replace_file(OsFileSystem(), path, msgspec.json.encode(_File(_FORMAT, versions)) + b"\n")
    except OSError as error:
        raise StorageError(f"{path}: {error}; check the disk, then restart the node") from error
