"""Consecutive log entries in a file that never changes; docs/specifications/files.md lists its blocks."""

from bisect import bisect_left, bisect_right
from collections.abc import Iterator, Sequence
from functools import lru_cache
from operator import attrgetter
from typing import Annotated, Final

import msgspec

from matchengine.exchange.codec import COMMAND_BYTES
from matchengine.util import compression
from matchengine.util.decoded_types import prepared
from matchengine.venue.journal.block_files import BlockFile, JournalDirectory
from matchengine.venue.journal.loops import loops
from matchengine.venue.journal.records import (
    ANY,
    BOOKS,
    BOUNDS,
    MARK,
    PARTITIONS,
    REPORTS,
    ExecutedBatch,
    Match,
    Summary,
)
from matchengine.venue.journal.table import Table

SUFFIX: Final = ".segment"
#: Before compression.  A page of a quiet account unpacks one block of each segment.
BLOCK_BYTES: Final = 32 * 1024

#: The numbers of blocks.  Bounds and order have one for each column; the blocks of the columns follow the fingerprints.
_SUMMARY, _HEADS, _COMMANDS, _ORDER, _BOUNDS, _FINGERPRINTS = 0, 1, 2, 3, 5, 7
_COLUMNS: Final = _FINGERPRINTS + PARTITIONS
#: Of each column, in words.
_STRIDES: Final = (0, MARK.size // 8)
#: LZ4 cannot do better.
_MAX_RATIO: Final = 256
#: Blocks that are read at a time.  Each call of the system may have to wait for the interpreter's lock.
_READ_AHEAD: Final = 16

type _Size = Annotated[int, msgspec.Meta(ge=0)]
#: index, time, level, appended_at, client, and the sizes of command, reports, marks and updates
type _Head = tuple[int, int, int, int, str, _Size, _Size, _Size, _Size]


class JournalSegment:
    """A file of ``disk_bytes`` in a directory.  All methods raise DamageError, and may be called on any thread."""

    __slots__ = ("_directory", "disk_bytes", "name", "summary")

    def __init__(self, directory: JournalDirectory, summary: Summary, disk_bytes: int) -> None:
        self._directory, self.summary, self.disk_bytes = directory, summary, disk_bytes
        self.name = _name(summary)

    @classmethod
    def open(cls, directory: JournalDirectory, name: str) -> JournalSegment:
        """The segment in a file, of which only the summary is read."""
        with directory.open(name) as file:
            summary = msgspec.msgpack.decode(file.block(_SUMMARY), type=prepared(Summary))
            if _name(summary) != name or not 0 <= summary.after < summary.until:
                raise ValueError("it has other entries than its name says")
            return cls(directory, summary, file.size)

    @classmethod
    def write(cls, directory: JournalDirectory, table: Table) -> JournalSegment:
        """Write a table to which nothing is appended any more; raises OSError."""
        heads, commands = list[_Head](), list[bytes]()
        for each in table.batches():
            sizes = len(each.command), sum(map(len, each.reports)), len(each.marks), sum(map(len, each.updates))
            heads.append((each.index, each.time, each.level, each.appended_at, each.client, *sizes))
            # So that each field of a command is predicted by the same field of the one before.
            commands += each.command, bytes(-len(each.command) % COMMAND_BYTES)
        return cls._write(directory, table, heads, b"".join(commands))

    @classmethod
    def merge(cls, directory: JournalDirectory, segments: Sequence[JournalSegment]) -> JournalSegment:
        """Write consecutive segments as one; raises OSError."""
        first, last = segments[0].summary, segments[-1].summary
        table, heads, commands = Table(first.after, first.since), list[_Head](), list[bytes]()
        for segment in segments:
            with directory.open(segment.name) as file:
                more_heads, more_commands, reports, books = _content(file)
                table.append(ExecutedBatch(last.until, last.time, reports=(reports,), updates=(books,)))
            heads += more_heads
            commands.append(more_commands)
        table.summary.min_time = min(each.summary.min_time for each in segments)
        table.summary.max_time = max(each.summary.max_time for each in segments)
        table.summary.unnumbered = max(each.summary.unnumbered for each in segments)
        table.summary.size = sum(each.summary.size for each in segments)
        return cls._write(directory, table, heads, b"".join(commands))

    @classmethod
    def _write(cls, directory: JournalDirectory, table: Table, heads: list[_Head], commands: bytes) -> JournalSegment:
        reports, books = (runs.encode(BLOCK_BYTES) for runs in table.columns)
        blocks = [
            msgspec.msgpack.encode(table.summary),
            compression.compress(msgspec.msgpack.encode(heads)),
            loops.pack_words(commands, COMMAND_BYTES // 8),
            *(reports.order, books.order, reports.bounds, books.bounds),
            *loops.partition(reports.terms + books.terms),
            *reports.blocks,
            *books.blocks,
        ]
        return cls(directory, table.summary, directory.write(_name(table.summary), blocks))

    def batches(self, after: int = 0) -> Iterator[ExecutedBatch]:
        """See :meth:`Table.batches`."""
        batches = _batches(self, self._directory)
        return map(batches.__getitem__, range(bisect_right(batches, after, key=attrgetter("index")), len(batches)))

    def blocks(self, column: int, match: Match, *, is_reversed: bool = False) -> Iterator[bytes]:
        """See :meth:`Table.blocks`."""
        with self._directory.open(self.name) as file:
            bounds = _bounds(file)
            first = _COLUMNS + (len(bounds[REPORTS]) // BOUNDS.size if column == BOOKS else 0)
            wanted = _wanted(bounds[column], match)[:: -1 if is_reversed else 1]
            # Neighbours are read together.
            while wanted:
                some = [number for number in wanted[:_READ_AHEAD] if abs(number - wanted[0]) < _READ_AHEAD]
                del wanted[: len(some)]
                low = min(some)
                packed = file.blocks(first + low, max(some) - low + 1)
                for number in some:
                    yield loops.unpack_words(packed[number - low], _STRIDES[column])

    def fingerprints(self, first: int, count: int) -> list[bytes]:
        """Consecutive partitions of the fingerprints of its terms."""
        with self._directory.open(self.name) as file:
            return file.blocks(_FINGERPRINTS + first, count)


def _name(summary: Summary) -> str:
    return f"{summary.after:020}-{summary.until:020}{SUFFIX}"


def decompress(compressed: bytes) -> bytes:
    """The argument of :func:`compression.compress`; ValueError for other bytes."""
    return compression.decompress(compressed, _MAX_RATIO * len(compressed))


def _bounds(file: BlockFile) -> list[bytes]:
    bounds = file.blocks(_BOUNDS, 2)
    if len(bounds[REPORTS]) % BOUNDS.size or sum(map(len, bounds)) != (file.count - _COLUMNS) * BOUNDS.size:
        raise ValueError("it has not as many bounds as blocks")
    return bounds


def _wanted(bounds: bytes, match: Match) -> list[int]:
    """The blocks of a column that may have matching records."""
    words, width = memoryview(bounds).cast("q"), BOUNDS.size // 8
    first, end = 0, len(words) // width
    if match.key != ANY:
        first, end = bisect_left(words[1::width], match.key), bisect_right(words[::width], match.key)
    each = enumerate(BOUNDS.iter_unpack(bounds[first * BOUNDS.size : end * BOUNDS.size]), first)
    return [
        number
        for number, (_, last_key, sequence, index, min_time, max_time, order_id, trade_id) in each
        if (last_key != match.key or (sequence >= match.first_sequence and index >= match.first_index))
        and (min_time <= match.last_time and max_time >= match.first_time)
        and (order_id >= match.first_order_id and trade_id >= match.first_trade_id)
    ]


def _content(file: BlockFile) -> tuple[list[_Head], bytes, bytes, bytes]:
    """The heads, and the commands, reports and records of books in the order of the log."""
    heads, commands, report_order, book_order = file.blocks(_HEADS, _BOUNDS - _HEADS)
    count = len(_bounds(file)[REPORTS]) // BOUNDS.size
    blocks = file.blocks(_COLUMNS, file.count - _COLUMNS)
    return (
        msgspec.msgpack.decode(decompress(heads), type=prepared(list[_Head])),
        loops.unpack_words(commands, COMMAND_BYTES // 8),
        loops.interleave(blocks[:count], report_order, REPORTS),
        loops.interleave(blocks[count:], book_order, BOOKS),
    )


# A drop copy comes back for the next batches of the same segment.
@lru_cache(maxsize=3)
def _batches(segment: JournalSegment, directory: JournalDirectory) -> list[ExecutedBatch]:
    with directory.open(segment.name) as file:
        heads, commands, reports, books = _content(file)
        found, command_at, report_at, book_at = [], 0, 0, 0
        for index, time, level, appended_at, client, command_bytes, report_bytes, mark_bytes, update_bytes in heads:
            update_at = book_at + mark_bytes
            batch = ExecutedBatch(
                index, time, commands[command_at : command_at + command_bytes], level, appended_at, client
            )
            batch.marks = books[book_at:update_at]
            if report_bytes:
                batch.reports = (reports[report_at : report_at + report_bytes],)
            if update_bytes:
                batch.updates = (books[update_at : update_at + update_bytes],)
            found.append(batch)
            command_at += command_bytes + -command_bytes % COMMAND_BYTES
            report_at += report_bytes
            book_at = update_at + update_bytes
        if (command_at, report_at, book_at) != (len(commands), len(reports), len(books)):
            raise ValueError("its batches are not as long as its columns")
        return found
