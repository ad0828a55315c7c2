"""The codec and the session with correct, damaged and malicious bytes."""

from itertools import pairwise

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from matchengine.gateways.fix.acceptor import FixConnection
from matchengine.gateways.fix.codec import MAX_BODY_BYTES, Decoder, frame, pack, parse
from matchengine.gateways.fix.fix_session import SECOND, FixSession
from matchengine.gateways.fix.messages import DICTIONARY
from matchengine.gateways.fix.shapes import ShapeReader
from matchengine.gateways.fix.times import format_time, parse_time

NOW = 1_800_000_000 * SECOND
HEADER = [(49, "A"), (56, "B"), (52, format_time(NOW))]
LOGON = frame("A", pack([*HEADER, (34, 1), (98, 0), (108, 30)]))
ORDER = frame("D", pack([*HEADER, (34, 2), (11, "x"), (58, "8=FIX.4.4 10=000")]))
#: What makes a message, in any order: more likely to find a way in than bytes by chance.
TOKENS = st.sampled_from(
    [b"8=FIX.4.4\x01", b"9=", b"9=5\x01", b"35=0\x01", b"\x0110=", b"10=000\x01", b"=", b"1", LOGON]
)
NOISE = st.lists(st.one_of(TOKENS, st.binary(max_size=8)), max_size=12).map(b"".join)


def types(decoder, *chunks):
    return [message.type for chunk in chunks for message in decoder.feed(chunk)]


def test_a_message_is_read_as_it_was_written():
    (message,) = Decoder().feed(ORDER)
    assert (message.begin, message.type, message.get(11), message.get(99)) == ("FIX.4.4", "D", "x", "")
    assert message.fields[:3] == HEADER


@given(st.lists(st.integers(0, len(LOGON + ORDER)), max_size=5))
def test_any_division_into_chunks_gives_the_same_messages(cuts):
    data = LOGON + ORDER
    bounds = [0, *sorted(cuts), len(data)]
    decoder = Decoder()
    assert types(decoder, *(data[a:b] for a, b in pairwise(bounds))) == ["A", "D"]
    assert decoder.garbled == 0


@given(st.integers(0, len(ORDER) - 1), st.integers(1, 255))
def test_a_message_with_one_changed_byte_is_never_accepted(position, change):
    damaged = bytearray(ORDER)
    damaged[position] ^= change
    assert types(Decoder(), bytes(damaged)) == []


@pytest.mark.parametrize(("size", "chunk"), [(MAX_BODY_BYTES, 7), (2_000_000, 4096), (2_000_000, 10**7)])
def test_of_a_long_message_only_the_first_fields_are_kept(size, chunk):
    data = frame("V", pack([*HEADER, (34, 2), (58, size * "x")]))
    data += ORDER
    decoder = Decoder()
    found = []
    for start in range(0, len(data), chunk):
        found += decoder.feed(data[start : start + chunk])
        assert len(decoder._rest) < MAX_BODY_BYTES + 100
    assert [(each.type, each.get(34), bool(each.fault)) for each in found] == [("V", "2", True), ("D", "2", False)]
    assert decoder.garbled == 0


def test_the_limit_of_a_message_is_exact():
    fields = pack([*HEADER, (34, 2)])
    room = MAX_BODY_BYTES - len(f"35=0|{fields}58=|")
    data = b"".join(frame("0", fields + pack([(58, size * "x")])) for size in (room, room + 1, room))
    assert [bool(each.fault) for each in Decoder().feed(data)] == [False, True, False]


def test_a_short_message_that_claims_to_be_long_costs_only_itself():
    assert types(Decoder(), ORDER.replace(b"\x019=", b"\x019=9999"), LOGON) == ["A"]


@given(NOISE, NOISE)
@example(b"8=FIX.4.4\x019=999999\x01", b"")
@example(b"8=FIX.4.4\x019=16384\x01", b"")
@pytest.mark.ci
def test_noise_is_survived_and_does_not_fill_the_memory(first, second):
    decoder = Decoder()
    types(decoder, first, second, *[bytes(4096)] * 5)
    assert len(decoder._rest) <= MAX_BODY_BYTES + 4096
    # Whatever came before, the message behind the next two is found.
    assert types(decoder, ORDER, ORDER, LOGON)[-1:] == ["A"]


FIELDS = st.tuples(
    st.sampled_from([7, 11, 16, 34, 36, 43, 45, 49, 52, 54, 55, 98, 108, 112, 122, 123, 141, 453, 448, 5000, -1]),
    st.sampled_from(
        [
            "Y",
            "N",
            "0",
            "1",
            "2",
            "3",
            "-1",
            "A",
            "B",
            "",
            "9" * 18,
            "9" * 40,
            "²",
            format_time(NOW),
            "20260631-00:00:00",
        ]
    ),
)


@given(st.lists(st.tuples(st.sampled_from("0123456789ADFGHqj*"), st.lists(FIELDS, max_size=6)), max_size=8))
@pytest.mark.ci
def test_no_message_breaks_a_session(messages):
    session = FixSession("B", "A", DICTIONARY)
    connection = FixConnection({"A": session}, NOW)
    connection.receive(LOGON, NOW)
    connection.begin(session, NOW)
    for kind, fields in messages:
        numbered = [(34, session.next_in)] if 34 not in dict(fields) else []
        connection.receive(frame(kind, pack([*HEADER, *numbered, *fields])), NOW)
        connection.tick(NOW + SECOND)
    answers = Decoder()
    answers.feed(bytes(session.output))
    assert answers.garbled == 0


ORDER_FIELDS = [*HEADER, (34, 2), (11, "x"), (55, "ACME"), (54, 1), (38, 10), (40, 2), (44, "9.5"), (60, HEADER[2][1])]


@given(st.lists(st.tuples(st.integers(0, len(ORDER_FIELDS) - 1), st.booleans(), FIELDS), max_size=3))
@example([(10, True, (60, "20260631-00:00:00"))])
def test_a_message_is_read_by_its_shape_as_field_by_field(changes):
    """The first message teaches the shape; the second one has other fields or values."""
    changed = list(ORDER_FIELDS)
    for position, keeps_tag, (tag, value) in changes:
        changed[position] = (ORDER_FIELDS[position][0] if keeps_tag else tag, value)
    found = []
    for reader in (parse, ShapeReader(DICTIONARY).read):
        decoder = Decoder()
        decoder.read = reader
        decoder.feed(frame("D", pack(ORDER_FIELDS)))
        (message,) = decoder.feed(frame("D", pack(changed)))
        found.append((message.type, message.fields, DICTIONARY.check(message)))
    assert found[0] == found[1]


@pytest.mark.parametrize(
    ("text", "seconds"),
    [("19700101-00:00:01", 1), ("20261231-23:59:60", 1798761600), ("20240229-12:00:00.000", 1709208000)],
)
def test_times_are_read(text, seconds):
    assert parse_time(text) == seconds * SECOND


def test_times_have_milliseconds():
    assert format_time(parse_time("20261219-21:55:48.123456789")) == "20261219-21:55:48.123"
