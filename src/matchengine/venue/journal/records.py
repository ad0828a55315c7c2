"""What the journal keeps, and how a reader names a part of it.

The journal has two *columns* of packed records: REPORTS has the full reports, and BOOKS has the updates of order books.
The modules of the journal use these words for their parts:

run
    The records of one account in REPORTS, or of one instrument in BOOKS, in the order of the log.  The number of that
    account or instrument is the run's *key*.  A run is stored in one piece, so that a feed reads only its own records.
mark
    The record that precedes the updates of one batch in an instrument's run.  An update has no sequence, log index or
    time, so the mark has them for all updates up to the next mark.
term
    A search term, as in the index of a book; it has nothing to do with Raft's terms.  One example is "account 7 has
    used the client id 12".  A segment stores a short hash of each term that is true of it, the *fingerprint*, so that
    a search opens only the segments that may have what it looks for.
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

#: The key of the run of reports without a sequence: rejections, and all of machine level 0.  It is no account.
UNNUMBERED: Final = 2**32
#: In the place of a key: the records of all runs.
ANY: Final = -1

#: The fields of a mark: instrument, its sequence before the batch, its sequence after the batch, index, exchange time.
#:
#: A mark has the size of a book update, and the instrument at the same offset.  It begins with 0 where an update has
#: its action, which tells the two apart.
MARK: Final = Struct("<4xIqqqq")

#: What a reader needs to know to skip a block: the keys of its first and last run, the sequence and the index of its
#: last record, its least and greatest time, and its greatest order id and trade id.
BOUNDS: Final = Struct("<8q")

# The kinds of terms, each with what it says about a segment.  Stored fingerprints depend on these numbers.
#: It has reports of an account.
ACCOUNT: Final = 0
#: It has fills of an account.
FILLS: Final = 1
#: It has reports in which an account uses a client id.
CLIENT_ID: Final = 2
#: It has reports of an order that was entered in an earlier segment.
OLD_ORDER: Final = 3
#: It has records of an instrument's book.
INSTRUMENT: Final = 4
#: It has trades of an instrument.
TRADES: Final = 5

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
    """The marks of a batch; ``sequences`` has (instrument, sequence before the batch, sequence after it) for each."""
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

    ``key`` names a run, or is ANY for all but UNNUMBERED.  The fields from ``account`` on are for reports only; those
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

    ``bounds`` has BOUNDS for each block, and ``terms`` the 64-bit hashes of the column's terms.  ``order`` restores the
    order of the log: for each record in that order, it has the position of the record's run among the runs, packed.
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
