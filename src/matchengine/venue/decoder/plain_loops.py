"""What the decoder does for each row, in plain Python.  ``fast_loops.pyx`` has equal results.

Rules of this file.  Bytes come from a peer: what is not whole records raises ValueError.  ``starts`` are the 64-bit
offsets of the rows' records, ``codes`` are 32-bit places in a list, and a ``mask`` has a byte of 1 or 0 for each row.
"""

from array import array
from collections.abc import Iterable
from itertools import accumulate
from typing import Final

from matchengine.exchange import full_reports as full
from matchengine.exchange.layout import TERMS
from matchengine.venue.decoder.cells import ABSENT, HAS_FUTURES, DecimalFormat, Integers, Texts
from matchengine.venue.journal.plain_loops import split

#: The parts of a full report in their order, and their sizes.  Texts take further bytes.
_PARTS: Final = {
    full.HAS_NOTIONAL: full.AMOUNT_BYTES,
    full.HAS_BOOKING: full.AMOUNT_BYTES + full.POSITION_BYTES,
    full.HAS_ATTRIBUTES: TERMS.size,
    full.HAS_TEXTS: 2,
    full.HAS_BALANCE: full.BALANCE.size,
    full.HAS_SETTLEMENT: full.SETTLEMENT.size,
    full.HAS_MOVEMENT: full.MOVEMENT.size,
    full.HAS_FEE_ROUNDING: full.FEE_ROUNDING.size,
    HAS_FUTURES: full.FUTURES.size,
}
#: The types of :mod:`array` by their width; the unsigned ones have the capital letters.
_TYPE_CODES: Final = {1: "b", 2: "h", 4: "i", 8: "q"}


def report_starts(records: bytes) -> bytes:
    """Where each full report begins."""
    return array("q", accumulate(map(len, split(records)), initial=0))[:-1].tobytes()


def part_starts(records: bytes, starts: bytes, part: int) -> bytes:
    """Where this part begins in each of the full reports, or ABSENT."""
    return array("q", [_part_start(records, start, part) for start in array("q", starts)]).tobytes()


def _part_start(records: bytes, start: int, wanted: int) -> int:
    head = _slice(records, start, full.MIN_FULL_BYTES)
    record = _slice(records, start, int.from_bytes(head[full.SIZE_AT : full.SIZE_AT + 2], "little"))
    parts = head[full.SIZE_AT + 2] | HAS_FUTURES * bool(head[-1])
    if not parts & wanted:
        return ABSENT
    at = full.MIN_FULL_BYTES
    for part, least_bytes in _PARTS.items():
        if not parts & part:
            continue
        size = least_bytes
        if part == full.HAS_TEXTS:
            size += sum(_slice(record, at, 2))
            size += -size % 8
        _slice(record, at, size)
        if part == wanted:
            # A later version may add parts before the futures part, which stays the last.
            return start + (len(record) - size if part == HAS_FUTURES else at)
        at += size
    return ABSENT


def _slice(records: bytes, start: int, size: int) -> bytes:
    if not 0 <= start <= len(records) - size:
        raise ValueError("the bytes are not whole records")
    return records[start : start + size]


def gather(records: bytes, starts: bytes, offset: int, width: int, mask: bytes) -> bytes:
    """The ``width`` bytes at an offset in each record; zeros for one that is absent, or not in the mask."""
    zeros = bytes(width)
    found = b"".join(
        [
            records[start + offset : start + offset + width] if is_wanted and start != ABSENT else zeros
            for start, is_wanted in zip(array("q", starts), mask, strict=True)
        ]
    )
    if len(found) != width * len(mask):
        raise ValueError("the bytes are not whole records")
    return found


def _values(integers: Integers) -> list[int]:
    data, width, is_signed = integers
    if code := _TYPE_CODES.get(width):
        return array(code if is_signed else code.upper(), data).tolist()
    return [int.from_bytes(data[at : at + width], "little", signed=is_signed) for at in range(0, len(data), width)]


def nonzero(integers: Integers) -> bytes:
    """The mask of those that are not 0."""
    return bytes(map(bool, _values(integers)))


def distinct(integers: Integers) -> tuple[list[int], bytes]:
    """The different values of an unsigned field of up to 8 bytes, and the code of each row."""
    codes: dict[int, int] = {}
    found = array("I", [codes.setdefault(value, len(codes)) for value in _values(integers)])
    return [*codes], found.tobytes()


def _texts(texts: Iterable[bytes]) -> Texts:
    each = [*texts]
    offsets = array("i", accumulate(map(len, each), initial=0))
    return Texts(b"".join(each), offsets.tobytes(), bytes(map(bool, each)))


def words(codes: bytes, choices: list[bytes], mask: bytes) -> Texts:
    """The word that each row in the mask has chosen."""
    return _texts(choices[code] if is_wanted else b"" for code, is_wanted in zip(array("I", codes), mask, strict=True))


def strings(records: bytes, starts: bytes, offset: int, skips: bytes, sizes: bytes) -> Texts:
    """The ASCII text in each record, ``skips`` bytes after an offset.  Both lists have a byte for each row."""
    found = _texts(
        _slice(records, start + offset + skip, size) if size else b""
        for start, skip, size in zip(array("q", starts), skips, sizes, strict=True)
    )
    if not found.data.isascii():
        raise ValueError("the bytes are not whole records")
    return found


def decimals(
    first: Integers, second: Integers, codes: bytes, formats: list[DecimalFormat | None], mask: bytes
) -> Texts:
    """The decimal string of each row in the mask that has a format."""
    return _texts(
        form.text(one, other).encode() if is_wanted and (form := formats[code]) else b""
        for one, other, code, is_wanted in zip(_values(first), _values(second), array("I", codes), mask, strict=True)
    )


def either(first: Texts, second: Texts) -> Texts:
    """Each row's first text, or else its second."""
    return _texts((one or other or "").encode() for one, other in zip(first.values(), second.values(), strict=True))


def extent(texts: Texts) -> tuple[int, int]:
    """The most digits that decimal strings have before the point, without leading zeros, and after it."""
    parts = [text.partition(".") for text in texts.values() if text]
    whole_digits = max((len(whole.lstrip("-0")) for whole, _, _ in parts), default=0)
    return whole_digits, max((len(fraction) for _, _, fraction in parts), default=0)
