"""Reads the state in a backup with those classes of a :class:`matchengine.Machine` that keep its meaning."""

from collections.abc import Iterable, Iterator, Sequence
from copy import copy
from typing import Any

import msgspec

from matchengine.replication.contracts.levels import MAX_LEVEL
from matchengine.replication.machines.differences import differences
from matchengine.replication.machines.machine import SNAPSHOT_FORMS, MachineCodec
from matchengine.replication.machines.migrations import Form
from matchengine.replication.machines.shapes import Description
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


def restore_typed(machine: SessionMachine, header: BackupHeader, state: Sequence[bytes]) -> None:
    """Give a :class:`matchengine.Machine` the state; raises ValueError, naming the field, if it would lose a value.

    The new cluster has only this one snapshot and no older log, so here a field may change its type.
    """
    assert machine.codec is not None
    token = SNAPSHOT_FORMS.set(_forms_for(header, machine.codec))
    try:
        _require_complete(state, machine.codec)
        machine.restore(state)
    finally:
        SNAPSHOT_FORMS.reset(token)


def _forms_for(header: BackupHeader, codec: MachineCodec[Any, Any]) -> list[Form]:
    """The forms that would not misread the backup; those that have its own types come first."""
    if header.classes is msgspec.UNSET:
        return codec.states
    # The data shows every other difference that matters.
    hidden = {
        form: [each for each in differences(header.classes, form.description, "the state") if each.is_hidden]
        for form in codec.states
    }
    forms = [form for form, found in hidden.items() if all(each.is_conversion for each in found)]
    if not forms:
        raise _misfit(codec, [each.text for each in hidden[codec.states[0]] if not each.is_conversion])
    converting = [copy(form) for form in forms if hidden[form]]
    for form in converting:
        form.converts_from = header.classes
    return [form for form in forms if not hidden[form]] + converting


def _require_complete(state: Iterable[bytes], codec: MachineCodec[Any, Any]) -> None:
    fields = _Fields()
    SessionMachine(fields).restore(state)
    try:
        faults = [f"this program would lose {field}" for field in codec.read_state(fields.json).unknown]
    except ValueError as error:
        faults = [str(error)]
    if faults:
        raise _misfit(codec, faults)


def _misfit(codec: MachineCodec[Any, Any], faults: list[str]) -> ValueError:
    return ValueError(
        f"the classes of {codec.name} do not fit the backup: {'; '.join(dict.fromkeys(faults))}. Restore it with the "
        "program that wrote it, or add a @migration from a struct with that program's fields"
    )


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
