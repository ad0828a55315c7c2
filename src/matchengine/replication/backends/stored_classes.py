"""Refuses to start a :class:`matchengine.Machine` whose classes do not fit what the node has stored.

``classes.json`` describes the commands and the state of every version that has run on the directory.  Reading the data
would not do: it does not show that a value has another meaning, and below library level 6 the log also has bytes that
never were a command.

Rules of this file.  A version is recorded before it stores anything, and only after the stored data has been read with
it, so a program that is refused leaves no trace.  The same holds for one that the other members refuse: until they have
confirmed a version, it keeps no other from starting.

A node that has stored neither a command nor a snapshot always starts.  Any other node starts:

- never, if a value in a command would get another type or meaning, or if a start value has changed;
- only without a snapshot, if a value in the state would get another type or meaning, if a start value has another
  class, or if a ``defaultdict`` in a start value makes other values;
- with incompatible state classes, if it has no snapshot or can read the snapshot completely;
- with incompatible command classes, if it can read all commands in its log completely, including those that the
  snapshot covers; below library level 6, only with classes that have run here before;
- without the file, if it can read the snapshot completely.

In the log, an empty command stands for one that the leader has refused, and every version answers it as malformed.
"""

import logging
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from functools import partial
from itertools import combinations
from pathlib import Path
from typing import Any, Final

import msgspec

from matchengine.errors import DataDirError, MachineError, NewerVersionError, StorageError
from matchengine.replication.backends.node_files import NodeFiles
from matchengine.replication.contracts.levels import EXACT_MACHINES, MAX_LEVEL
from matchengine.replication.contracts.state_machine import StateMachine
from matchengine.replication.machines.defaults import changed_defaults
from matchengine.replication.machines.differences import (
    Difference,
    differences,
    misfits,
    replaced_types,
    state_misfits,
)
from matchengine.replication.machines.machine import CONVERT, MIGRATE, REFUSAL, MachineCodec
from matchengine.replication.machines.shapes import Description, UnknownField
from matchengine.replication.machines.start_classes import changed_start_classes
from matchengine.replication.raft.types import Entry, EntryType
from matchengine.replication.sessions import SessionMachine
from matchengine.replication.sessions.grouped import commands_in
from matchengine.replication.storage.files import OsFileSystem, read_file, replace_file
from matchengine.util.decoded_types import prepared

logger = logging.getLogger(__name__)

#: A log from below library level 6 may hold any bytes, so only this many different reasons are logged.
_MAX_WARNINGS: Final = 32
_NAME: Final = "classes.json"
_FORMAT: Final = 1
_MAX_BYTES: Final = 64 * 1024 * 1024


class _Version(msgspec.Struct, frozen=True):
    command: Description
    #: None for a machine with a ``restore`` of its own.
    state: Description | None


class _Record(msgspec.Struct, omit_defaults=True):
    format: int
    #: The version that ran last is the last.
    versions: list[_Version]
    #: The versions as they were before the last one was added; None once the other members have confirmed that one.
    confirmed: list[_Version] | None = None


class _Format(msgspec.Struct):
    format: int


def codec_in(replicated: StateMachine) -> MachineCodec[Any, Any] | None:
    """The codec of the :class:`matchengine.Machine` inside a node's wrappers; None for any other state machine."""
    sessions = sessions_in(replicated)
    return None if sessions is None else sessions.codec


def sessions_in(replicated: StateMachine) -> SessionMachine | None:
    """The session machine inside a node's wrappers; None if the node has no sessions."""
    sessions = getattr(replicated, "measured", replicated)
    return sessions if isinstance(sessions, SessionMachine) else None


def require_fitting_classes(files: NodeFiles, replicated: StateMachine) -> None:
    """Raise MachineError if the machine's classes do not fit the directory, and record them otherwise; blocks."""
    sessions = sessions_in(replicated)
    if sessions is not None and sessions.codec is not None:
        sessions.context.run(_check_and_record, files, sessions.codec)  # it calls migrations and default factories


def _check_and_record(files: NodeFiles, codec: MachineCodec[Any, Any]) -> None:
    codec.on_misfit = partial(_warn_of_command, set())
    codec.on_newer_snapshot = _warn_of_snapshot
    path = files.data_dir.path / _NAME
    record = _load(path)
    present = _version_of(codec)
    confirmed = record.versions if record.confirmed is None else record.confirmed
    is_restart_of_new_node = not confirmed and record.versions == [present]
    versions = _versions_after_start(codec, files, record.versions if is_restart_of_new_node else confirmed)
    if versions != record.versions:
        _save(path, _Record(_FORMAT, versions, confirmed))


def confirm_classes(directory: Path) -> None:
    """Note that the cluster runs the classes which were recorded last; blocks, and raises StorageError."""
    path = directory / _NAME
    record = _load(path)
    if record.confirmed is not None:
        _save(path, _Record(_FORMAT, record.versions))


def _version_of(codec: MachineCodec[Any, Any]) -> _Version:
    return _Version(codec.commands[0].description, next(iter(codec.state_descriptions), None))


def _versions_after_start(codec: MachineCodec[Any, Any], files: NodeFiles, recorded: list[_Version]) -> list[_Version]:
    """What has to be recorded before the classes of ``codec`` run; raises MachineError if they must not."""
    change = _Change(codec, recorded)
    if recorded and not change.has_differences:
        return [*change.readable_versions(), change.present]
    stored = _StoredData(codec, files)
    if faults := change.faults_with(stored):
        found = "; ".join(dict.fromkeys(each.text for each in faults))
        remedy = CONVERT if any(each.is_hidden for each in faults) else MIGRATE
        place = files.data_dir.path
        raise MachineError(f"{place}: the classes of {codec.name} do not fit the stored data: {found}. {remedy}")
    if stored.is_empty:
        return [change.present]
    # Recording wrong classes would lock the right ones out.
    may_be_wrong = not recorded and bool(stored.command_fault)
    return [] if may_be_wrong else [*change.readable_versions(), change.present]


def _converted_versions(recorded: Sequence[_Version]) -> list[_Version]:
    """The versions whose types a release up to 0.5.0 has let a later one change, which no refusal can undo."""
    return [old for old, later in combinations(recorded, 2) if _changes_types(old, later)]


def _changes_types(old: _Version, later: _Version) -> bool:
    found = differences(old.command, later.command, "")
    if old.state and later.state:
        found += differences(old.state, later.state, "") + replaced_types(old.state, later.state)
    return any(each.is_hidden for each in found)


class _Change:
    """How the present classes, with their migrations, differ from the recorded versions."""

    def __init__(self, codec: MachineCodec[Any, Any], recorded: Sequence[_Version]) -> None:
        self._recorded = recorded
        self._commands = [form.description for form in codec.commands]
        self.present = _version_of(codec)
        self._converted = _converted_versions(recorded)
        unconverted = [old for old in recorded if old not in self._converted]
        old_commands = [old.command for old in unconverted]
        old_states = [old.state for old in unconverted if old.state]

        self._command_differences: list[Difference] = []
        self._state_differences: list[Difference] = []
        for old in recorded:
            self._command_differences += self._command_misfits(old)
            if old.state:
                self._state_differences += self._counted(old, state_misfits(old.state, codec.state_descriptions))
            if old.state and self.present.state:
                self._state_differences += changed_start_classes(old.state, self.present.state)
        self._command_differences += changed_defaults(old_commands, self.present.command, is_state=False)

        state = self.present.state
        #: These count without a snapshot too, because the log is executed from the start values on.
        self._default_differences = changed_defaults(old_states, state, is_state=True) if state else []

        self.has_differences = bool(self._command_differences or self._state_differences or self._default_differences)

    def _command_misfits(self, old: _Version) -> list[Difference]:
        return self._counted(old, misfits(old.command, self._commands, "the command"))

    def _counted(self, old: _Version, found: list[Difference]) -> list[Difference]:
        """The data of a converted version has its new meaning already, but must still be readable."""
        return [each for each in found if not each.is_hidden] if old in self._converted else found

    def faults_with(self, stored: _StoredData) -> list[Difference]:
        """What forbids the start: a difference that reading cannot see, and one that reading has run into."""
        if stored.is_empty:
            return []
        of_snapshot = self._state_differences if stored.has_snapshot else []
        faults = [each for each in self._command_differences + of_snapshot if each.is_hidden]
        faults += self._default_differences
        if stored.state_fault:
            faults += of_snapshot or [Difference(stored.state_fault)]
        # Below library level 6 the node would skip an earlier command that the leader has yet to send.
        is_new = not any(_are_equivalent(old.command, self.present.command) for old in self._recorded)
        may_skip_commands = is_new and not stored.is_checked
        if stored.command_fault or may_skip_commands:
            faults += self._command_differences
        return faults

    def readable_versions(self) -> list[_Version]:
        """The other recorded versions, as far as the present classes read their data."""
        versions = []
        for old in self._recorded:
            if old == self.present:
                continue
            if self._command_misfits(old):
                continue
            state = None if self._state_differences else old.state
            versions.append(_Version(old.command, state))
        return versions


def _are_equivalent(one: Description, other: Description) -> bool:
    """Unlike ``==``, this holds for the descriptions that two releases make of one type."""
    return not differences(one, other, "") and not differences(other, one, "")


def _warn_of_command(logged: set[str], entry: Entry, fault: str) -> None:
    """Log a command that does not fit the classes, because a node with other classes may read it differently."""
    # The fault may quote the client, so it is cut and its control characters are escaped.
    quoted = repr(fault[:200])
    fault = quoted[1:-1]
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
    """Decodes the snapshot and the log of a directory, and notes the first thing in each that does not fit.

    Commands that the snapshot covers count too, because this node may have to send them to a new member.
    """

    newest_level = MAX_LEVEL

    def __init__(self, codec: MachineCodec[Any, Any], files: NodeFiles) -> None:
        self._codec = codec
        self.is_empty = True
        self.has_snapshot = False
        self.state_fault = ""
        self.command_fault = ""
        sessions = SessionMachine(self)
        if files.state_if_empty() is None:
            self._read(files, sessions)
        #: Whether the level is in force at which a node stops at a command that it cannot read.
        self.is_checked = sessions.levels.library >= EXACT_MACHINES

    def _read(self, files: NodeFiles, sessions: SessionMachine) -> None:
        snapshot = files.restore().snapshot
        if snapshot is not None:
            sessions.restore(files.snapshots.open(snapshot))
        for entry in files.whole_log():
            if entry.type is not EntryType.COMMAND:
                continue
            for command in commands_in(entry.data):
                self._read_command(command.payload)
            is_in_snapshot = snapshot is not None and entry.index <= snapshot.index
            if not is_in_snapshot:
                with suppress(NewerVersionError):  # the entry may be uncommitted; if not, the node stops there
                    sessions.apply([entry])

    def _read_command(self, data: bytes) -> None:
        if data == REFUSAL or self.command_fault:
            return
        self.is_empty = False
        try:
            self._codec.whole_command(data)
        except ValueError as error:
            self.command_fault = str(error)

    def apply(self, entries: Sequence[Entry]) -> Sequence[bytes]:
        return [b""] * len(entries)

    def snapshot(self) -> Iterator[bytes]:
        raise NotImplementedError

    def restore(self, chunks: Iterable[bytes]) -> None:
        self.is_empty = False
        self.has_snapshot = True
        if not self._codec.states:
            return
        try:
            unknown = self._codec.read_state(b"".join(chunks)).unknown
        except ValueError as error:
            self.state_fault = str(error)
        else:
            self.state_fault = f"this program would lose {unknown[0]}" if unknown else ""


def decode_record(data: bytes) -> _Record:
    """The contents of the file; raises ValueError with the fault and the remedy."""
    try:
        found = msgspec.json.decode(data, type=prepared(_Format)).format
        if found == _FORMAT:
            return msgspec.json.decode(data, type=prepared(_Record))
    except (ValueError, RecursionError, msgspec.MsgspecError) as error:
        raise ValueError(f"{error}; delete the file, and start the program that ran last") from error
    raise ValueError(f"format version {found}, this version reads {_FORMAT}; use the newer version")


def _load(path: Path) -> _Record:
    try:
        return decode_record(read_file(OsFileSystem(), path, _MAX_BYTES))
    except FileNotFoundError:
        return _Record(_FORMAT, [])
    except (OSError, ValueError) as error:
        raise DataDirError(f"{path}: {error}") from error


def _save(path: Path, record: _Record) -> None:
    try:
        replace_file(OsFileSystem(), path, msgspec.json.encode(record) + b"\n")
    except OSError as error:
        raise StorageError(f"{path}: {error}; check the disk, then restart the node") from error
