"""The previous release never executes a command of today's client without one of its fields.

Protobuf drops unknown fields in silence, but a node rejects an unknown kind of command.  So the client sends a new
field inside a wrapper that is just as new.  The pin says which fields that release knows.
"""

from itertools import combinations

import pytest
from release_pins import pinned

from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client.order_wire import OrderWire

WRAPPERS = {field.name for field in pb.Command.DESCRIPTOR.fields if field.message_type is pb.Command.DESCRIPTOR}


def with_one_field(kind):
    """A message for each field of ``kind``, and of the messages in it."""
    for field in kind.DESCRIPTOR.fields:
        if kind is pb.Command and field.name in WRAPPERS:
            continue
        if field.message_type:
            inner = getattr(pb, field.message_type.name)
            values = [inner(), *with_one_field(inner)]
        else:
            values = ["1" if field.type == field.TYPE_STRING else b"1" if field.type == field.TYPE_BYTES else 1]
        yield from (kind(**{field.name: value}) for value in values)


@pytest.fixture(scope="module")
def commands():
    """Each command with up to two fields, and its form on the wire.  One field can decide the wrapper of another."""
    pairs = combinations([each.SerializeToString() for each in with_one_field(pb.Command)], 2)
    merged = (pb.Command.FromString(data) for data in {first + second for first, second in pairs})
    given = list({each.SerializeToString(): each for each in merged if each.WhichOneof("command")}.values())
    return list(zip(given, OrderWire().request(1, 1, 0, given, 0).commands, strict=True))


def released_fields():
    """Each field that the release knows, as ``Message.field``."""
    names = pinned("grpc")
    return {
        f"{name.removeprefix(f'{pb.__name__}.')}.{fact.partition('=')[0]}"
        for name, facts in names.items()
        for fact in facts
    }


def unknown_fields(message, known):
    found = set()
    for field, value in message.ListFields():
        name = f"{message.DESCRIPTOR.name}.{field.name}"
        if name not in known:
            found.add(name)
        elif field.message_type:
            found |= unknown_fields(value, known)
    return found


def is_executed(sent, known):
    kind = sent.WhichOneof("command")
    if f"Command.{kind}" not in known:
        return False
    return kind not in WRAPPERS or is_executed(getattr(sent, kind), known)


def test_the_previous_release_executes_a_command_exactly_if_it_knows_all_fields(commands):
    known = released_fields()
    ignored, wrongly_rejected = set(), []
    for given, sent in commands:
        unknown = unknown_fields(given, known)
        if is_executed(sent, known):
            ignored |= unknown
        elif not unknown:
            wrongly_rejected.append(given)
    assert not ignored, "OrderWire must send these fields in a wrapper that the previous release does not know"
    assert wrongly_rejected == []
