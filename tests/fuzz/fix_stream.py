"""What a FIX client may send after its Logon: any bytes, in two parts."""

import re
from contextlib import suppress

from matchengine.gateways.fix.acceptor import FixConnection
from matchengine.gateways.fix.codec import MAX_BODY_BYTES, Decoder, frame, pack
from matchengine.gateways.fix.fix_session import SECOND, FixSession
from matchengine.gateways.fix.messages import DICTIONARY
from matchengine.gateways.fix.orders import command_of, plain_request
from matchengine.gateways.fix.settings import SessionSettings
from matchengine.gateways.fix.times import format_time

_NOW = 1_800_000_000 * SECOND
_TIME = format_time(_NOW)
_MESSAGE = re.compile(rb"8=FIX\.4\.4\x019=[^\x01]*\x01(.*?)(?:10=[^\x01]*\x01)?", re.DOTALL)


def _message(number: int, kind: str, *fields: tuple[int, object]) -> bytes:
    return frame(kind, pack([(49, "A"), (56, "B"), (34, number), (52, _TIME), *fields]))


_ORDER = [(55, "ACME"), (54, 1), (60, _TIME), (38, "10")]
SEEDS = (
    _message(2, "D", (11, "x"), *_ORDER, (40, 2), (44, "1.5"), (453, 1), (448, "me"))
    + _message(3, "G", (11, "y"), (41, "x"), *_ORDER, (40, 2), (44, "1.6")),
    _message(2, "D", (11, "x"), *_ORDER, (40, "P"), (18, "a"), (211, "0.5"), (836, 1), (59, 6), (432, "20270101")),
    _message(2, "V", (262, "x"), (263, 1), (264, 0), (267, 2), (269, 0), (269, 1), (146, 1), (55, "ACME"), (48, "x")),
    _message(2, "AF", (584, "x"), (585, 7)) + _message(3, "e", (324, "x"), (55, "ACME"), (263, 1)),
    _message(2, "q", (11, "x"), (530, 7), (60, _TIME)) + _message(3, "2", (7, 1), (16, 0)) + _message(4, "5"),
    _message(2, "1", (112, "x")) + _message(4, "4", (36, 9)) + _message(9, "4", (123, "Y"), (36, 12)),
)


def run(data: bytes) -> None:
    """Orders become commands or are refused, and every answer is well-formed."""
    session = FixSession("B", "A", DICTIONARY)
    connection = FixConnection({"A": session}, _NOW)
    connection.receive(_message(1, "A", (98, 0), (108, 30)), _NOW)
    connection.begin(session, _NOW)
    middle = len(data) // 2
    for message in connection.receive(data[:middle], _NOW) + connection.receive(data[middle:], _NOW):
        if message.type == "V":
            assert len(message.all(55)) == int(message.get(146))
        elif message.type in ("D", "F", "G", "q"):
            with suppress(ValueError):
                command_of(plain_request(message), SessionSettings(1))
    connection.tick(_NOW + SECOND)
    answers = Decoder()
    answers.feed(bytes(session.output))
    assert answers.garbled == 0
    assert len(connection.decoder._rest) <= MAX_BODY_BYTES + len(data)


def repair(data: bytes) -> bytes:
    """Make lengths and checksums fit."""
    return b"".join(map(_repair_message, re.split(rb"(?=8=FIX\.4\.4\x01)", data)))


def _repair_message(data: bytes) -> bytes:
    found = _MESSAGE.fullmatch(data)
    if found is None:
        return data
    body = found[1] if found[1].endswith(b"\x01") else found[1] + b"\x01"
    content = b"8=FIX.4.4\x019=%d\x01%b" % (len(body), body)
    return b"%b10=%03d\x01" % (content, sum(content) & 255)
