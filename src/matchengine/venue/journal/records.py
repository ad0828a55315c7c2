"""What the journal keeps, and how a reader names a part of it.

The journal has two columns of packed records.  REPORTS has full reports, in one run for each account and one for all
that have no sequence.  BOOKS has one run for each instrument: for each batch a mark, then the batch's book updates.
"""

from collections.abc import Generator, Iterable
from struct import Struct
from typing import Final, NamedTuple

import msgspec

from matchengine.exchange.types import MAX_INT64

#: A read that may go through the whole journal, and so pauses before each segment or table.
type Search[R] = Generator[None, None, R]

REPORTS: Final = 0
BOOKS: Final = 1

#: The key of the run of rejections and of all reports of machine level 0, which is no account.
UNNUMBERED: Final = 2**32
#: In the place of a key: the records of all runs.
ANY: Final = -1

#: 0 in the place of an action, instrument, sequence before the batch, sequence behind it, index, exchange time
#:
#: It has the size of a book update, and the instrument at the same offset.
MARK: Final = Struct("<4xIqqqq")

#: first key, last key, sequence and index of the last record, least and greatest time, greatest order id and trade id
#:
#: What a reader needs to know to skip a block.
BOUNDS: Final = Struct("<8q")

#: The kinds of terms by which segments are found: the run of an account, its fills, one of its client ids, an order
#: that was entered in an earlier segment, the run of an instrument, its trades.
ACCOUNT, FILLS, CLIENT_ID, OLD_ORDER, INSTRUMENT, TRADES = range(6)
#: The fingerprints of terms are stored in this many partitions, of which a search reads one.
PARTITIONS: Final = 128
FINGERPRINT_BYTES: Final = 4


class ExecutedBatch(msgspec.Struct, gc=False):
    """A command of the log, and what the exchange has made of it, as ``JournalBatch`` in journal.proto.

    ``reports`` and ``updates`` are chunks of whole records, and ``marks`` is what :func:`pack_marks` returns.  Nothing
    of it is changed afterwards.
    """

    index: int
    time: int
    command: bytes = b""
    level: int = 0
    appended_at: int = 0
    client: str = ""
    reports: tuple[bytes, ...] = ()
    updates: tuple[bytes, ...] = ()
    marks: bytes = b""

    @property
    def size(self) -> int:
        """The bytes of its records."""
        return len(self.command) + len(self.marks) + sum(map(len, self.reports + self.updates))


def pack_marks(sequences: Iterable[tuple[int, int, int]], index: int, time: int) -> bytes:
    """The marks of a batch that takes each (instrument, sequence before, sequence behind)."""
    marks = b""
    for instrument, previous, sequence in sequences:
        marks += MARK.pack(instrument, previous, sequence, index, time)
    return marks


class Step(msgspec.Struct, frozen=True, gc=False):
    """What one batch did in an instrument: it took the sequence from ``previous`` to ``sequence``."""

    previous: int
    sequence: int
    index: int
    time: int
    records: bytes


class Match(msgspec.Struct, frozen=True, gc=False, kw_only=True):
    """The records for which all fields hold; ranges include both ends.

    ``key`` is a run, or ANY for all but UNNUMBERED.  The fields from ``account`` on are for reports only, and those
    that are ANY or empty hold for all.  ``instruments`` has a byte for each number, which is 1 for those that match.
    With ``asset``, only reports match that move it, or with ANY any asset.

    Here and in all indexes only a fill has a trade id: that of a bust is old, and a rejection has other things there.
    """

    key: int
    first_sequence: int = 0
    first_index: int = 0
    last_index: int = MAX_INT64
    first_time: int = -MAX_INT64
    last_time: int = MAX_INT64
    first_trade_id: int = 0
    last_trade_id: int = MAX_INT64
    account: int = ANY
    exec_type: int = ANY
    first_order_id: int = 0
    last_order_id: int = MAX_INT64
    cl_ord_id: int = 0
    instruments: bytes = b""
    asset: int | None = None


class Encoded(NamedTuple):
    """A column as a segment has it: the runs in the order of their keys, cut into packed ``blocks``.

    ``bounds`` has BOUNDS for each block, ``order`` the packed rank of each record's run in the order of the log, and
    ``terms`` the 64-bit hashes of the terms that occur.
    """

    blocks: list[bytes]
    bounds: bytes
    order: bytes
    terms: bytes


class Summary(msgspec.Struct, array_like=True, gc=False):
    """What is known of the log entries behind ``after`` and up to ``until`` without reading them.

    ``since`` and ``time`` are the exchange's time at these two indexes.  ``first_order_id`` is that of the first order
    that is entered; ids are 0 if there is none.  ``size`` counts the bytes of records before compression.
    ``unnumbered`` is the last index, with its time, up to which reports are known to be of machine level 0.
    """

    after: int
    until: int
    since: int
    time: int
    min_time: int = MAX_INT64
    max_time: int = -MAX_INT64
    first_order_id: int = 0
    first_trade_id: int = 0
    last_trade_id: int = 0
    size: int = 0
    unnumbered: tuple[int, int] = (0, 0)


class Gap(NamedTuple):
    """Log entries that are not here, with the exchange's time at both indexes, as in :class:`Summary`."""

    after: int
    until: int
    since: int
    time: int
