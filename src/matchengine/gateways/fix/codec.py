"""FIX messages as bytes: ``8=FIX.4.4|9=length|35=type|...|10=checksum|``, where ``|`` stands for the byte 1.

Rules of this file.  A message whose length, checksum or first three fields are wrong is garbled, and skipped without an
answer: its sender learns of it by the gap in the numbers.  What is skipped ends at the next checksum field after the
claimed length, because a wrong length says nothing about where the next message begins.  The decoder never keeps more
than one message of the largest size.

A message that is too long, or has a right checksum and a field without a tag, would be the same if it were sent again.
So it is not garbled: its first fields are passed on with its ``fault``, and the session rejects it.
"""

import re
from collections.abc import Callable, Iterable, Sequence
from itertools import takewhile
from typing import Final
from zlib import adler32

import msgspec

from matchengine.gateways.fix.tags import Tag

BEGIN: Final = "FIX.4.4"
#: The largest message, from the length to the checksum.
MAX_BODY_BYTES: Final = 16_384

#: Fields that may contain any byte, and the field before each that has its length.
DATA_FIELDS: Final = {89: 93} | {tag: tag - 1 for tag in (91, 96, 213, *range(349, 366, 2), 446, 619, 622)}

#: Tag and value.
type Fields = Iterable[tuple[int, str | int]]

_BEGINNING: Final = b"8=FIX"
_HEAD: Final = re.compile(rb"8=([^\x01]{1,16})\x019=([0-9]{1,10})\x01")
#: No correct head is longer than this.
_HEAD_BYTES: Final = 32
_CHECKSUM: Final = re.compile(rb"10=[0-9]{3}\x01")
#: The last field of a message, by its checksum.
_ENDS: Final = [b"10=%03d\x01" % checksum for checksum in range(256)]
_LATER_CHECKSUM: Final = re.compile(rb"\x0110=[0-9]{1,3}\x01")
_CHECKSUM_BYTES: Final = 7
_TAG: Final = re.compile(r"0|-?[1-9][0-9]{0,8}")
_FIELD: Final = re.compile(rf"(?:{_TAG.pattern})=.*", re.DOTALL)
#: What a Reject needs of the message that it answers.
_IDENTITY: Final = frozenset({Tag.MsgSeqNum, Tag.SenderCompID, Tag.TargetCompID})


class Message(msgspec.Struct, eq=False, gc=False):
    """A message with the ``values`` of the fields between its type and its checksum, by their tags.

    ``fields`` has all of them in their order, and is needed if a tag occurs several times: ``values`` has the last
    one then.  ``numbering`` says how often the numbers of the session had begun again before.  With ``is_known``, the
    message was processed before, and only its answer may be lost.
    """

    begin: str
    type: str
    values: dict[int, str]
    _fields: Sequence[tuple[int, str]] | None = None
    #: Whether the dictionary has found no mistake.
    is_correct: bool = False
    numbering: int = 0
    is_known: bool = False
    #: Whether a copy of this cancel was executed ahead of a gap, while it waited for its turn.
    has_overtaken: bool = False
    #: When its sender first sent it, in nanoseconds since the epoch by the clock of this side.
    first_sent: int = 0
    #: The same moment by the monotonic clock, which cannot be set back while the message waits.
    first_sent_monotonic: int = 0
    #: When this side has read it, by the monotonic clock.
    received_monotonic: int = 0
    #: Why only its first fields could be read, or ``""``.
    fault: str = ""

    @property
    def fields(self) -> Sequence[tuple[int, str]]:
        """Tags and values in their order."""
        return [*self.values.items()] if self._fields is None else self._fields

    @property
    def number(self) -> int:
        """The MsgSeqNum of a message that has been checked."""
        return int(self.values[Tag.MsgSeqNum])

    def get(self, tag: int) -> str:
        """The value of a field, or ``""`` without it."""
        return self.values.get(tag, "")

    def all(self, tag: int) -> list[str]:
        """The values of a field in all entries of its group."""
        return [value for each, value in self.fields if each == tag]


class Decoder:
    """Finds messages in a stream of bytes.  ``garbled`` counts what was skipped, and ``fault`` says why.

    ``read(begin, body)`` makes a message of its BeginString and the fields from the type on, as :func:`parse` does.
    """

    def __init__(self) -> None:
        self.garbled = 0
        self.fault = ""
        self.read: Callable[[str, str], Message | None] = parse
        self._rest = b""
        #: Whether the end of a garbled message has not come yet.
        self._is_skipping = False

    def feed(self, data: bytes) -> list[Message]:
        """The messages that these bytes complete."""
        data = self._rest + data
        found: list[Message] = []
        start = 0
        while start < len(data) and (end := self._advance(data, start, found)) > start:
            start = end
        self._rest = data[start:]
        return found

    def _advance(self, data: bytes, start: int, found: list[Message]) -> int:
        """The end of the message, or of what is garbled, at ``start``; ``start`` itself if more bytes are needed."""
        if self._is_skipping:
            return self._behind_checksum(data, start)
        head = _HEAD.match(data, start)
        if head is None:
            is_incomplete = len(data) - start < _HEAD_BYTES and data.startswith(b"8="[: len(data) - start], start)
            return start if is_incomplete else self._next_head(data, start, "no BeginString(8) and BodyLength(9)")
        body, length = head.end(), int(head[2])
        if length > MAX_BODY_BYTES:
            return self._behind_long(data, head, found)
        end = body + length
        behind = end + _CHECKSUM_BYTES
        if len(data) < behind:
            return start
        is_right = data[end:behind] == _end_of(data[start:end])
        if data[end - 1] != 1 or not (is_right or _CHECKSUM.match(data, end)):
            self._note_garbled(f"BodyLength(9) {length} is wrong")
            return self._behind_checksum(data, end - 1)
        if not is_right:
            self._note_garbled("CheckSum(10) is wrong")
            return behind
        begin = head[1].decode("latin-1")
        text = data[body : end - 1].decode("latin-1")
        message = self.read(begin, text) or _first_fields(
            begin, text, "a field is not TAG=VALUE, or has a wrong length"
        )
        if message is None:
            self._note_garbled("the header cannot be read")
        else:
            found.append(message)
        return behind

    def _behind_long(self, data: bytes, head: re.Match[bytes], found: list[Message]) -> int:
        """As :meth:`_advance`, for a message that claims to be too long."""
        start = head.start()
        length = int(head[2])
        limit = head.end() + MAX_BODY_BYTES
        if _LATER_CHECKSUM.search(data, start, limit):
            return self._next_head(data, start, f"BodyLength(9) {length} is wrong")
        if len(data) < limit:
            return start
        fault = f"BodyLength(9) {length} is above the limit of {MAX_BODY_BYTES} bytes; send less in one message"
        whole_fields, _, _ = data[head.end() : limit].decode("latin-1").rpartition("\x01")
        message = _first_fields(head[1].decode("latin-1"), whole_fields, fault)
        if message is None:
            return self._next_head(data, start, fault)
        found.append(message)
        return self._behind_checksum(data, limit - _CHECKSUM_BYTES)

    def _note_garbled(self, fault: str) -> None:
        self.garbled += 1
        self.fault = fault

    def _next_head(self, data: bytes, start: int, fault: str) -> int:
        """Where the next message may begin after what is garbled at ``start``."""
        self._note_garbled(fault)
        found = data.find(_BEGINNING, start + 1)
        # The end of the data may be the first part of a beginning.
        return found if found >= 0 else max(start + 1, len(data) - len(_BEGINNING) + 1)

    def _behind_checksum(self, data: bytes, start: int) -> int:
        """The end of the first checksum field after ``start``, or of what can be dropped until that comes."""
        checksum = _LATER_CHECKSUM.search(data, start)
        self._is_skipping = checksum is None
        return checksum.end() if checksum else max(start, len(data) - _CHECKSUM_BYTES)


def parse(begin: str, body: str) -> Message | None:
    """The message, or None if it does not begin with its type or has a field without a tag."""
    fields: list[tuple[int, str]] = []
    parts = iter(body.split("\x01"))
    try:
        for part in parts:
            name, value = part.split("=", 1)
            tag = _tag(name)
            if tag in DATA_FIELDS and fields and fields[-1][0] == DATA_FIELDS[tag] and fields[-1][1].isdecimal():
                length = int(fields[-1][1])
                while len(value) < length:
                    value += "\x01" + next(parts)
            fields.append((tag, value))
    except ValueError, StopIteration:
        return None
    kind = fields.pop(0)
    return Message(begin, kind[1], dict(fields), fields) if kind[0] == 35 else None


def _first_fields(begin: str, body: str, fault: str) -> Message | None:
    """The message with a ``fault``, as far as it is plain fields; None unless these say which message it is."""
    message = parse(begin, "\x01".join(takewhile(_is_plain_field, body.split("\x01"))))
    if message is None or not _IDENTITY.issubset(message.values):
        return None
    message.fault = fault
    return message


def _is_plain_field(text: str) -> bool:
    """Whether a text is a whole field.  A data field may go on behind a separator."""
    return _FIELD.fullmatch(text) is not None and int(text.partition("=")[0]) not in DATA_FIELDS


def _tag(text: str) -> int:
    """The number of a tag; ValueError for a text that is not one."""
    if not _TAG.fullmatch(text):
        raise ValueError(f"tag {text[:20]!r} is not a whole number")
    return int(text)


def pack(fields: Fields) -> str:
    """Fields as text."""
    return "".join([f"{tag}={value}\x01" for tag, value in fields])


def frame(kind: str, fields: str, begin: str = BEGIN) -> bytes:
    """The message of a type with packed fields; what is not in Latin-1 becomes a question mark."""
    data = f"8={begin}\x019={len(kind) + len(fields) + 4}\x0135={kind}\x01{fields}".encode("latin-1", "replace")
    return data + _end_of(data)


def _end_of(data: bytes) -> bytes:
    """The field with the checksum, which is the sum of all bytes, modulo 256."""
    # The low half of Adler-32 is 1 and the sum, modulo 65,521, which 512 bytes of ASCII cannot reach.  That takes a
    # fifth of the time of sum(), which makes a number of each byte.
    return _ENDS[(adler32(data) - 1 if len(data) <= 512 and data.isascii() else sum(data)) & 255]
