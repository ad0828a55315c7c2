"""The on-disk format of a log segment: a header, then frames, then zeros.

After a crash, recovery must tell a torn write, which is safe to discard, from corruption of acknowledged entries.

A sync of the log usually writes one frame.  A frame consists of a header, a table with one row per entry, the entries'
bytes, padding to 8 bytes and an end mark.  All numbers are little-endian.  A frame's checksums are CRC32C, seeded with
the segment's random salt, so that a client cannot forge a frame inside a payload.

The log syncs each frame before it writes the next one, into space that reads as zero.  A crash can therefore damage
only the last frame, and only by leaving zeros: at the frame's end or in whole sectors.  Any other damage is corruption
of durable bytes.

A payload may itself contain sectors of zeros.  So the last field of a frame's header, the *mark*, records how many
all-zero sectors the intact frame has.  Any further ones were never written.  Format version 1 lacks this count, so
there, a corrupted last frame with such a sector looks like a torn write.
"""

import struct
from collections.abc import Iterator, Sequence
from enum import Enum

import msgspec
from google_crc32c import extend

from matchengine.replication.raft.types import Entry, EntryType, Index

FORMAT_VERSION = 2
SECTOR = 512

_SEGMENT = struct.Struct("<8sIIQI4x")  # magic, format version, salt, first index, checksum
_SEGMENT_MAGIC = b"MELOGSEG"
_HEADER = struct.Struct("<4sIQIIII")  # magic, body bytes, first index, count, body's and header's checksum, mark
_HEADER_CHECKED = 24
_MARK_BYTES = 4
_ROW = struct.Struct("<QqIIIB3x")  # term, appended_at in seconds and nanoseconds, data and extensions bytes, type
_MAGIC = b"\xf5FRM"
#: The last byte of the four-byte mark that ends a frame's header.  The first three bytes count the all-zero sectors in
#: the frame's body.
_MARK = 0xAF
#: The constant mark of format version 1.  "HDR" cannot be mistaken for a count: no segment has that many sectors.
_MARK_1 = int.from_bytes(b"HDR\xaf", "little")
_BLANK = bytes(SECTOR)
END_MARK = b"\xa5END-OF\x5a"
_ENTRY_TYPES = {int(t): t for t in EntryType}
_NANOSECONDS = 10**9

SEGMENT_HEADER_BYTES = _SEGMENT.size
FRAME_OVERHEAD_BYTES = _HEADER.size + len(END_MARK)


class FormatError(ValueError):
    """The bytes do not have the format of a segment."""


class Damage(Enum):
    """Why the bytes at some offset are not a frame."""

    TORN = "a write that a crash interrupted"
    ROTTEN = "bytes changed after they were written"


class FrameHeader(msgspec.Struct, frozen=True, gc=False):
    """A frame of ``count`` entries from index ``first``; ``blank`` is the number of all-zero sectors in its body."""

    offset: int
    body_bytes: int
    first: Index
    count: int
    checksum: int
    blank: int

    @property
    def end(self) -> int:
        """Offset after the frame."""
        return self.offset + self.body_bytes + FRAME_OVERHEAD_BYTES


def encode_segment_header(first: Index, salt: int) -> bytes:
    """The first bytes of a segment whose oldest entry will be ``first``."""
    checked = _SEGMENT.pack(_SEGMENT_MAGIC, FORMAT_VERSION, salt, first, 0)[:-8]
    return checked + struct.pack("<I4x", extend(0, checked))


def decode_segment_header(data: bytes) -> tuple[Index, int, int]:
    """First index, salt and format version; raises FormatError."""
    if len(data) < _SEGMENT.size:
        raise FormatError("the file is shorter than its header")
    magic, version, salt, first, checksum = _SEGMENT.unpack_from(data)
    if magic != _SEGMENT_MAGIC or checksum != extend(0, data[: _SEGMENT.size - 8]):
        raise FormatError("the segment's header is damaged")
    if not 1 <= version <= FORMAT_VERSION:
        raise FormatError(f"the segment has format version {version}, this version reads 1 to {FORMAT_VERSION}")
    return first, salt, version


def entry_bytes(entry: Entry) -> int:
    """The size of an entry in a frame's body."""
    return _ROW.size + len(entry.data) + len(entry.extensions)


def max_frame_bytes(entries: Sequence[Entry]) -> int:
    """An upper bound for the size of the frame with these entries, with its padding."""
    return FRAME_OVERHEAD_BYTES + sum(map(entry_bytes, entries)) + 7


def encode_frame(entries: Sequence[Entry], salt: int, offset: int) -> bytes:
    """Encode one or more contiguous entries as a frame that will be written at ``offset`` in its segment."""
    parts = [_encode_row(entry) for entry in entries]
    for entry in entries:
        parts += (entry.data, entry.extensions)
    parts.append(bytes(-sum(map(len, parts)) % 8))
    body = b"".join(parts)
    mark = _MARK << 24 | _blank_sectors(body, offset + _HEADER.size)
    header = _HEADER.pack(_MAGIC, len(body), entries[0].index, len(entries), extend(salt, body), 0, mark)
    checked, ending = header[:_HEADER_CHECKED], header[-_MARK_BYTES:]
    return b"".join((checked, struct.pack("<I", extend(salt, checked + ending)), ending, body, END_MARK))


def _blank_sectors(data: bytes, offset: int) -> int:
    """Number of whole sectors of zeros within ``data``, which starts at ``offset``."""
    if _BLANK not in data:
        return 0
    starts = range(-offset % SECTOR, len(data) - SECTOR + 1, SECTOR)
    return sum(data[at : at + SECTOR] == _BLANK for at in starts)


def _encode_row(entry: Entry) -> bytes:
    seconds, nanoseconds = divmod(entry.appended_at, _NANOSECONDS)
    return _ROW.pack(entry.term, seconds, nanoseconds, len(entry.data), len(entry.extensions), entry.type)


def decode_header(data: memoryview, offset: int, salt: int) -> FrameHeader | None:
    """The intact frame header at ``offset``, or None."""
    if offset + _HEADER.size > len(data):
        return None
    magic, size, first, count, checksum, header_checksum, mark = _HEADER.unpack_from(data, offset)
    if magic != _MAGIC or mark >> 24 != _MARK:
        return None
    checked = bytes(data[offset : offset + _HEADER_CHECKED])
    blank = 0
    if mark != _MARK_1:
        checked += bytes(data[offset + _HEADER.size - _MARK_BYTES : offset + _HEADER.size])
        blank = mark ^ _MARK << 24
    if header_checksum != extend(salt, checked):
        return None
    return FrameHeader(offset, size, first, count, checksum, blank)


def body_of(data: memoryview, header: FrameHeader, salt: int) -> bytes | None:
    """The frame's body, or None if the checksum or the end mark is wrong."""
    start = header.offset + _HEADER.size
    stop = start + header.body_bytes
    if bytes(data[stop : header.end]) != END_MARK:
        return None
    body = bytes(data[start:stop])
    return body if extend(salt, body) == header.checksum else None


def decode_entries(body: bytes, first: Index, count: int) -> Iterator[Entry]:
    """The entries of a verified body; their bytes are copied once."""
    at = count * _ROW.size
    if at > len(body):
        raise FormatError(f"{count} entries do not fit {len(body)} bytes")
    for index, row in enumerate(_ROW.iter_unpack(body[:at]), first):
        term, seconds, nanoseconds, data_bytes, extensions_bytes, kind = row
        middle = at + data_bytes
        end = middle + extensions_bytes
        if end > len(body) or kind not in _ENTRY_TYPES or nanoseconds >= _NANOSECONDS:
            raise FormatError(f"entry {index} is malformed")
        yield Entry(
            index,
            term,
            _ENTRY_TYPES[kind],
            body[at:middle],
            body[middle:end],
            seconds * _NANOSECONDS + nanoseconds,
        )
        at = end


def is_blank(data: memoryview, offset: int) -> bool:
    """Whether all bytes from ``offset`` on are zero."""
    # Use startswith: ``==`` compares a memoryview item by item, which is many times slower.
    rest = data[offset:]
    return bytes(len(rest)).startswith(rest)


def diagnose(data: memoryview, offset: int, salt: int) -> Damage:
    """Why the non-blank bytes at ``offset`` are not a frame.  ``data`` ends at the end of the file."""
    if _has_frame_behind(data, offset, salt):
        return Damage.ROTTEN
    header = decode_header(data, offset, salt)
    if header is None:
        head = bytes(data[offset : offset + _HEADER.size])
        return Damage.TORN if _is_torn_header(head) else Damage.ROTTEN
    return Damage.TORN if _has_hole(data, header) else Damage.ROTTEN


def _is_torn_header(head: bytes) -> bool:
    """Whether a header's first or last bytes were never written.  In an intact header, they are not zero."""
    return len(head) < _HEADER.size or not any(head[: len(_MAGIC)]) or head[-1] == 0


def _has_hole(data: memoryview, header: FrameHeader) -> bool:
    """Whether the frame's end or one of its sectors was never written.

    An unwritten sector reads as zeros, so the frame then has more all-zero sectors than ``header.blank`` records.  That
    count covers only the body, but the sectors that hold the header and the end mark are never all zeros once written.
    """
    if header.end > len(data) or data[header.end - 1] == 0:
        return True
    return _blank_sectors(bytes(data[header.offset : header.end]), header.offset) > header.blank


def _has_frame_behind(data: memoryview, offset: int, salt: int) -> bool:
    """Whether an intact frame starts anywhere after ``offset``."""
    rest = bytes(data[offset:])
    at = rest.find(_MAGIC, 1)
    while at >= 0:
        header = decode_header(data, offset + at, salt)
        if header is not None and body_of(data, header, salt) is not None:
            return True
        at = rest.find(_MAGIC, at + 1)
    return False
