"""Compares the classes of a :class:`matchengine.Machine` on this node with those that another node announces.

A node's own record (:mod:`backends.stored_classes`) says nothing about the data of the other nodes.  Decoding their
data would not reveal that a value has a different meaning there.
"""

from typing import Annotated, Final, NamedTuple

import msgspec

from matchengine.replication.backends.stored_classes import sessions_in
from matchengine.replication.contracts.state_machine import StateMachine
from matchengine.replication.machines.defaults import changed_defaults
from matchengine.replication.machines.differences import Difference, misfits, state_misfits
from matchengine.replication.machines.shapes import Description
from matchengine.replication.machines.start_classes import changed_start_classes
from matchengine.util.decoded_types import prepared

_OTHER_ARGUMENTS: Final = (
    "the two machines were created with different initial states. A node keeps the one with which it began, so empty "
    "the directory of the node whose arguments were wrong"
)


class _Classes(msgspec.Struct):
    """The current types, each followed by the older types that it migrates from.

    ``states`` is empty for a machine with its own ``restore``.
    """

    commands: Annotated[list[Description], msgspec.Meta(min_length=1)]
    states: list[Description]
    #: Whether the node is serving with these classes.
    is_serving: bool = False
    #: See :attr:`SessionMachine.initial_hash`.
    initial_hash: bytes = b""

    def misfits_of(self, writer: _Classes) -> list[Difference]:
        found = misfits(writer.commands[0], self.commands, "the command")
        if writer.states and self.states:
            # Only hidden differences matter here.  The node notices any other kind when it restores a snapshot.
            found += [each for each in state_misfits(writer.states[0], self.states) if each.is_hidden]
            found += changed_defaults(writer.states[:1], self.states[0], is_state=True)
            found += changed_start_classes(writer.states[0], self.states[0])
        return found

    def conflicts_with(self, other: _Classes) -> list[Difference]:
        """What either node would silently misread in the other's data, preferably from this node's point of view."""
        hidden = [each for each in self.misfits_of(other) if each.is_hidden]
        hidden = hidden or [each for each in other.misfits_of(self) if each.is_hidden]
        if not hidden and self._begins_otherwise_than(other):
            return [Difference(_OTHER_ARGUMENTS)]
        return hidden

    def _begins_otherwise_than(self, other: _Classes) -> bool:
        # Other classes write an equal state differently.
        are_comparable = bool(self.initial_hash and other.initial_hash) and self.states[:1] == other.states[:1]
        return are_comparable and self.initial_hash != other.initial_hash


class Contact(NamedTuple):
    """What the announced classes of another member mean for this node."""

    #: The values that the two nodes would interpret differently; empty if none, or if the member announces no classes.
    conflict: str = ""
    is_serving: bool = False


def _classes_of(machine: StateMachine) -> _Classes | None:
    sessions = sessions_in(machine)
    if sessions is None or sessions.codec is None:
        return None
    commands = [form.description for form in sessions.codec.commands]
    return _Classes(commands, sessions.codec.state_descriptions, initial_hash=sessions.initial_hash)


def _decoded(announced: bytes) -> _Classes | None:
    try:
        return msgspec.json.decode(announced, type=prepared(_Classes))
    except ValueError, RecursionError, msgspec.MsgspecError:
        return None


def _text_of(found: list[Difference]) -> str:
    return "; ".join(dict.fromkeys(each.text for each in found))


def announced_classes(machine: StateMachine, *, is_serving: bool) -> bytes:
    """What a node tells the others; empty unless it runs a :class:`matchengine.Machine`."""
    classes = _classes_of(machine)
    return b"" if classes is None else msgspec.json.encode(msgspec.structs.replace(classes, is_serving=is_serving))


def contact_with(machine: StateMachine, announced: bytes) -> Contact:
    """Compare ``machine`` with the ``announced`` classes of another member, which may be older or newer."""
    own = _classes_of(machine)
    other = _decoded(announced)
    if own is None or other is None:
        return Contact()
    return Contact(_text_of(own.conflicts_with(other)), other.is_serving)


def joining_misfit(machine: StateMachine, announced: bytes) -> str:
    """Why a node with the ``announced`` classes cannot replicate ``machine``; ``""`` if it can, or announces none."""
    own = _classes_of(machine)
    other = _decoded(announced)
    if own is None or other is None:
        return ""
    # If this version has only added to the other's classes, the older node can take part, as in a rolling upgrade.
    is_older = not _Classes(own.commands[:1], own.states[:1]).misfits_of(other)
    unreadable = [] if is_older else other.misfits_of(own)
    return _text_of(unreadable or other.conflicts_with(own))
