"""Whether the classes of a :class:`matchengine.Machine` read the state in a backup as its writer meant it."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from typing import Any

import msgspec

from matchengine.replication.contracts.levels import MAX_LEVEL
from matchengine.replication.contracts.machine import MIGRATE, MachineCodec
from matchengine.replication.contracts.shapes import Description, misfits
from matchengine.replication.raft.types import Entry
from matchengine.replication.sessions import SessionMachine
from matchengine.replication.storage.backup_file import MAX_CLASSES_BYTES, BackupHeader


def state_classes(machine: SessionMachine) -> Description | msgspec.UnsetType:
    """The description of the machine's fields; unset for a machine that reads its snapshots itself.

    It is also unset if it is too large for the header, because no release could read such a backup.
    """
    if machine.codec is None or not machine.codec.states:
        return msgspec.UNSET
    description = machine.codec.states[0].description
    return description if len(msgspec.json.encode(description)) <= MAX_CLASSES_BYTES else msgspec.UNSET


def require_fitting_backup(header: BackupHeader, state: Iterable[bytes], codec: MachineCodec[Any, Any]) -> None:
    """Raise ValueError, naming the field, if the classes of ``codec`` would lose or misread a value."""
    fields = _Fields()
    SessionMachine(fields).restore(state)
    try:
        faults = [f"this program would lose {field}" for field in codec.read_state(fields.json).unknown]
    except ValueError as error:
        faults = [str(error)]
    if header.classes is not msgspec.UNSET:
        # The data shows every other difference that matters.
        readers = [form.description for form in codec.states]
        faults += [each.text for each in misfits(header.classes, readers, "the state") if each.is_hidden]
    if faults:
        found = "; ".join(dict.fromkeys(faults))
        raise ValueError(f"the classes of {codec.name} do not fit the backup: {found}. {MIGRATE}")


class _Fields:
    """A state machine that only keeps the bytes of its snapshot."""

    newest_level = MAX_LEVEL
    json = b""

    def apply(self, entries: Sequence[Entry]) -> Sequence[bytes]:
        raise NotImplementedError

    def snapshot(self) -> Iterator[bytes]:
        raise NotImplementedError

    def restore(self, chunks: Iterable[bytes]) -> None:
        self.json = b"".join(chunks)
