"""Compares the classes of a :class:`matchengine.Machine` on the leader with those of a node that is to join.

A new node has no record of its own (:mod:`backends.stored_classes`).  Reading would not show it that a value has
another meaning, and below library level 6 not even that it misses commands.
"""

from __future__ import annotations

from typing import Annotated

import msgspec

from matchengine.replication.backends.stored_classes import codec_in
from matchengine.replication.contracts.defaults import changed_defaults
from matchengine.replication.contracts.shapes import Description, misfits
from matchengine.replication.contracts.state_machine import StateMachine


class _Classes(msgspec.Struct):
    """The present types, each followed by those of the migrations.  A machine's own ``restore`` has none."""

    commands: Annotated[list[Description], msgspec.Meta(min_length=1)]
    states: list[Description]

    def misfits_of(self, writer: _Classes) -> list[str]:
        found = misfits(writer.commands[0], self.commands, "the command")
        if writer.states:  # the node sees any other difference itself, if it ever gets a snapshot
            found += [each for each in misfits(writer.states[0], self.states, "the state") if each.is_hidden]
        if writer.states and self.states:
            found += changed_defaults(writer.states[:1], self.states[0], is_state=True)
        return list(dict.fromkeys(each.text for each in found))


def _classes_of(machine: StateMachine) -> _Classes | None:
    if (codec := codec_in(machine)) is None:
        return None
    return _Classes([form.description for form in codec.commands], codec.state_descriptions)


def announced_classes(machine: StateMachine) -> bytes:
    """What a node tells the leader; empty unless it runs a :class:`matchengine.Machine`."""
    classes = _classes_of(machine)
    return b"" if classes is None else msgspec.json.encode(classes)


def joining_misfit(machine: StateMachine, announced: bytes) -> str:
    """Why a node with the ``announced`` classes cannot replicate ``machine``; ``""`` if it can, or does not say."""
    try:
        own, other = _classes_of(machine), msgspec.json.decode(announced, type=_Classes)
    except (ValueError, RecursionError, msgspec.MsgspecError):
        return ""
    # An older version, to which this one has only added, can take part as it does in a rolling upgrade.
    if own is None or not _Classes(own.commands[:1], own.states[:1]).misfits_of(other):
        return ""
    return "; ".join(other.misfits_of(own))
