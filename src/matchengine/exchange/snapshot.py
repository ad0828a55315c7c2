"""The exchange's state as bytes, for snapshots and for the state hash.

::

    snapshot   = magic | u16 format | i64 exchange time (ns) | statistics | sessions | state | recorded
    statistics = u32 instruments | (u32 instrument | i64 open | i64 high | i64 low | i64 volume)*, of this day
    sessions   = u64 last epoch | u32 sessions of gateways
                 | (change that stores one, as in :mod:`matchengine.exchange.layout`)*, by name
    state      = u64 last order id | u64 last trade id | u32 instruments | definition* | sequences | rules | timers
                 | limits | positions | client ids | grants | steps | unseen
                 | orders of each instrument | waiting stop orders of each instrument | endings
                 | trailing stops of each instrument
    definition = as in the body of a kind-2 batch
    sequences  = (i64 sequence | i64 last price) of each instrument | u32 accounts | account*
    account    = u32 account | i64 sequence, in the order of the accounts' first reports
    rules      = u32 rules | (u32 instrument | u32 rule | i64 value)*, without those that are 0
    client ids = see :mod:`matchengine.exchange.client_ids`
    grants     = u32 traders | (u8 1 | u8 length | name | u32 ranges | (u32 first | u32 last account)*)*, by name
    steps      = u32 steps | (u32 instrument | i64 from price | i64 step)*
    unseen     = i64 turns so far | block* of hidden orders: by instrument, side, reference, offset, limit and turn
    orders     = block*, of 4,096 orders each, then one of fewer: bids, then asks, each side in price-time order
    block      = u16 orders | u16 terms | order* | terms*
    order      = u64 order id | u64 cl_ord_id | u32 account | i64 key | i64 leaves | i64 cum
    terms      = i64 display | i64 hidden | i64 limit | i32 self-trade prevention | i64 OCO leg's order id
    limits     = u32 limits | (u32 account | u32 limit | i64 value)*, those of all instruments that are not 0
    positions  = u32 positions | (u32 account | u32 instrument | i64 limit * 3 | sum of 24 bytes * 5)*
    timers     = u32 timers | (u32 account | i64 time)*: whose orders are all cancelled when; the first one first
    endings    = block* of (u64 order id | i64 time), as above: who ends first stands first
    a hidden order = u64 order id | u64 cl_ord_id | u32 account | u32 instrument | i64 limit | i64 display | i64 leaves
                      | i64 cum | i64 turn | u8 reference | i8 offset | u8 side | u8 self-trade prevention
    trailing   = block* of (u64 order id | i64 mark | i64 distance): buys, then sells, the first to be moved first
    recorded   = (u32 bytes | up to 4,096 orders, as :mod:`matchengine.exchange.recorder` has them)* | u32 0, by id

The key is the price, or the stop price of a waiting order, and is negated for bids and for stops to sell.  An order
whose ``cum`` is below 0 has terms, and has executed -1 - ``cum``.  If a waiting order was reached while orders were
collected (from level 4 on), its key is that of the first stop price to be reached, and ``hidden`` is its own one.

There is one format for each feature level, which is lower by one.  Format 1 has neither ``sequences`` nor stops,
endings and terms, format 2 has no statistics, rules, timers, limits, positions, client ids, grants and OCO legs, format
3 has neither ``steps`` nor ``unseen``, and format 4 has no ``sessions``.  Only an engine that records writes
``recorded``, from format 8 on, and then adds 32,768 to the format.

The hash is taken over ``state`` and, if any was ever claimed, ``sessions``.  Without time, statistics and
``recorded``, it does not depend on how commands were batched and stamped, nor on whether an engine records.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import islice
from struct import Struct
from typing import Final, TypeAlias

from matchengine.exchange.client_ids import read_blocks
from matchengine.exchange.gateway_sessions import GatewaySessions, read_sessions
from matchengine.exchange.grants import Grants, read_grants
from matchengine.exchange.instruments import Instrument, InstrumentTable, definition_size
from matchengine.exchange.layout import INSTRUMENT, MAX_ACCOUNTS, MAX_INSTRUMENTS
from matchengine.exchange.types import MAX_INT64, MAX_RANGES, RECORDED_ORDERS, Rule
from matchengine.util.chunk_reader import ChunkReader

#: order id, cl_ord_id, account, key (the negated price of a buy, the price of a sell), leaves, cum.
OrderRecord: TypeAlias = tuple[int, int, int, int, int, int]
#: display, hidden, limit, self-trade prevention, OCO leg; all are 0 for most orders.
TermsRecord: TypeAlias = tuple[int, int, int, int, int]
NO_TERMS: Final[TermsRecord] = (0, 0, 0, 0, 0)

#: Stands in the place of self-trade prevention for an order that ends with the auction.  From level 4 on, one for the
#: opening has another number.
AUCTION_ONLY: Final = 8
OPENING_ONLY: Final = 9

_FORMAT: Final = 8
_HAS_RECORDED: Final = 0x8000
_MAGIC: Final = b"MEXCHNGE"
_HEADER: Final = Struct("<8sHq")
_COUNTERS: Final = Struct("<QQI")
_COUNT: Final = Struct("<I")
_COUNTS: Final = Struct("<HH")
_BOOK: Final = Struct("<qq")
#: Without the OCO leg, and the OCO leg.
_TERMS: Final = Struct("<qqqi")
_OCO_LEG: Final = Struct("<q")
_ENDING: Final = Struct("<Qq")
_TRAIL: Final = Struct("<Qqq")
_TURN: Final = Struct("<q")
UNSEEN: Final = Struct("<QQIIqqqqqBbBB")
#: An account with its sequence, or with the time of its timer.
ACCOUNT: Final = Struct("<Iq")
RULE: Final = Struct("<IIq")
LIMIT: Final = Struct("<IIq")
STEP: Final = Struct("<Iqq")
_POSITION: Final = Struct("<IIqqq")
_STATISTICS: Final = Struct("<Iqqqq")
_SUM_BYTES: Final = 24
_SUMS: Final = 5
_POSITION_SIZE: Final = _POSITION.size + _SUMS * _SUM_BYTES
ORDER: Final = Struct("<QQIqqq")
#: Small enough that other threads do not wait noticeably while one block is hashed or written.
_ORDERS_PER_BLOCK: Final = 4096
RECORDED_PER_BLOCK: Final = 4096
_MAX_RECORDED_BYTES: Final = 100 * RECORDED_PER_BLOCK
_ACCOUNTS_PER_BLOCK: Final = 8192
#: For one instrument.
_MOST_RULES: Final = len(Rule)
#: For one account.
_MOST_LIMITS: Final = 8


def encode_header(level: int, time: int, statistics: bytes = b"", *, has_recorded: bool = False) -> bytes:
    """What precedes the state in a snapshot; ``statistics`` are packed records."""
    header = _HEADER.pack(_MAGIC, level + 1 + has_recorded * _HAS_RECORDED, time)
    return header + _COUNT.pack(len(statistics) // _STATISTICS.size) + statistics if level > 1 else header


def encode_head(last_order_id: int, last_trade_id: int, instruments: Sequence[Instrument]) -> bytes:
    """What precedes the orders in the state."""
    counters = _COUNTERS.pack(last_order_id, last_trade_id, len(instruments))
    return counters + b"".join(instrument.pack() for instrument in instruments)


def encode_sequences(books: Iterable[tuple[int, int]], accounts: Mapping[int, int]) -> bytes:
    """The last sequence and the last price of each instrument, and the last sequence of each account."""
    return (
        b"".join(_BOOK.pack(*book) for book in books)
        + _COUNT.pack(len(accounts))
        + b"".join(ACCOUNT.pack(account, sequence) for account, sequence in accounts.items())
    )


def encode_rules(records: bytes) -> bytes:
    """The rules of all instruments, from packed records."""
    return _COUNT.pack(len(records) // RULE.size) + records


def encode_steps(records: bytes) -> bytes:
    """The steps of the prices of all instruments, from packed records."""
    return _COUNT.pack(len(records) // STEP.size) + records


def encode_timers(records: bytes) -> bytes:
    """The timers of all accounts, from packed records."""
    return _COUNT.pack(len(records) // ACCOUNT.size) + records


def encode_limits(records: bytes) -> bytes:
    """The limits of all accounts, from packed records."""
    return _COUNT.pack(len(records) // LIMIT.size) + records


def encode_position(account: int, instrument: int, limits: Sequence[int], sums: Iterable[int]) -> bytes:
    """The record of one position."""
    return _POSITION.pack(account, instrument, *limits) + b"".join(each.to_bytes(_SUM_BYTES, "little") for each in sums)


def encode_position_count(count: int) -> bytes:
    """What precedes the records of all positions."""
    return _COUNT.pack(count)


def encode_orders(orders: Iterable[tuple[OrderRecord, TermsRecord]], level: int) -> Iterator[bytes]:
    """The blocks of one instrument's orders."""
    orders = iter(orders)
    # A block that is not full ends the list, so an empty one follows if the last one is full.
    size = _ORDERS_PER_BLOCK
    while size == _ORDERS_PER_BLOCK:
        block = list(islice(orders, _ORDERS_PER_BLOCK))
        size = len(block)
        # The sign of ``cum`` says that terms follow.  Less 1, because 0 has no sign.
        records = [
            ORDER.pack(*order) if terms == NO_TERMS else ORDER.pack(*order[:5], -1 - order[5]) for order, terms in block
        ]
        terms = [
            _TERMS.pack(*terms[:4]) + (_OCO_LEG.pack(terms[4]) if level > 1 else b"")
            for _, terms in block
            if terms != NO_TERMS
        ]
        yield _COUNTS.pack(size, len(terms)) + b"".join(records + terms)


def encode_endings(endings: Iterable[tuple[int, int]]) -> Iterator[bytes]:
    """The blocks of (order id, time), the next to end first."""
    endings = iter(endings)
    size = _ORDERS_PER_BLOCK
    while size == _ORDERS_PER_BLOCK:
        records = [_ENDING.pack(*ending) for ending in islice(endings, _ORDERS_PER_BLOCK)]
        size = len(records)
        yield _COUNTS.pack(size, 0) + b"".join(records)


def encode_trails(trails: Iterable[tuple[int, int, int]]) -> Iterator[bytes]:
    """The blocks of one instrument's trailing stops, as (order id, mark, distance)."""
    trails = iter(trails)
    size = _ORDERS_PER_BLOCK
    while size == _ORDERS_PER_BLOCK:
        records = [_TRAIL.pack(*trail) for trail in islice(trails, _ORDERS_PER_BLOCK)]
        size = len(records)
        yield _COUNTS.pack(size, 0) + b"".join(records)


def encode_turn(last_turn: int) -> bytes:
    """What precedes the blocks of hidden orders."""
    return _TURN.pack(last_turn)


def encode_unseen(orders: Iterable[tuple[int, ...]]) -> Iterator[bytes]:
    """The blocks of hidden orders, as :data:`UNSEEN`."""
    orders = iter(orders)
    size = _ORDERS_PER_BLOCK
    while size == _ORDERS_PER_BLOCK:
        records = [UNSEEN.pack(*order) for order in islice(orders, _ORDERS_PER_BLOCK)]
        size = len(records)
        yield _COUNTS.pack(size, 0) + b"".join(records)


def encode_recorded(blocks: Iterable[bytes]) -> Iterator[bytes]:
    """What an engine has recorded of its open orders, from blocks of records."""
    for block in blocks:
        yield _COUNT.pack(len(block)) + block
    yield _COUNT.pack(0)


def orders_in(
    blocks: Iterator[bytes], unseen: Iterable[bytes], instruments: int
) -> Iterator[tuple[list[tuple[int, int, int]], list[int]]]:
    """Block by block: (id, leaves, cum) of the orders in the books that have no terms, and the ids of the others.

    ``blocks`` are those of a state from its orders on.  An order that ends by time comes again with the others.
    """
    # The lists of blocks are the books, the waiting stops, and the endings.  The trailing stops are among the second.
    for number in range(2 * instruments + 1):
        for block in blocks:
            count, _ = _COUNTS.unpack_from(block)
            layout = ORDER if number < 2 * instruments else _ENDING
            rows = list(layout.iter_unpack(block[_COUNTS.size : _COUNTS.size + count * layout.size]))
            if number < instruments:
                yield [(row[0], *row[4:]) for row in rows if row[5] >= 0], [row[0] for row in rows if row[5] < 0]
            else:
                yield [], [row[0] for row in rows]
            if count < _ORDERS_PER_BLOCK:
                break
    for block in unseen:
        yield [], [row[0] for row in UNSEEN.iter_unpack(block[_COUNTS.size :])]


class ExchangeSnapshotReader:
    """Reads a snapshot: counters and instruments at once, the orders block by block; ValueError for anything else."""

    def __init__(self, chunks: Iterable[bytes]) -> None:
        self._reader = ChunkReader(chunks, "snapshot")
        magic, form, self.time = _HEADER.unpack(self._reader.take(_HEADER.size))
        if magic != _MAGIC:
            raise ValueError("snapshot: not from an exchange")
        self.has_recorded = RECORDED_ORDERS < form - _HAS_RECORDED <= _FORMAT
        if self.has_recorded:
            form -= _HAS_RECORDED
        if not 1 <= form <= _FORMAT:
            raise ValueError(f"snapshot: format {form} is not one from 1 to {_FORMAT}")
        self.level = form - 1
        self.statistics = self._read_statistics() if self.level > 1 else b""
        self.gateway_sessions = read_sessions(self._reader.take, self.level) if self.level > 3 else GatewaySessions()
        self.last_order_id, self.last_trade_id, self._instruments = _COUNTERS.unpack(self._reader.take(_COUNTERS.size))
        # The kernel counts in signed 64-bit integers.
        if max(self.last_order_id, self.last_trade_id) > MAX_INT64:
            raise ValueError(
                f"snapshot: order id {self.last_order_id} or trade id {self.last_trade_id} leaves no next one"
            )
        if self.time < 0 or self._instruments > MAX_INSTRUMENTS:
            raise ValueError(f"snapshot: time {self.time} or {self._instruments} instruments are out of bounds")
        self.table = self._read_table()

    def _read_statistics(self) -> bytes:
        (count,) = _COUNT.unpack(self._reader.take(_COUNT.size))
        if count > MAX_INSTRUMENTS:
            raise ValueError(f"snapshot: statistics of {count} instruments are too many")
        return self._reader.take(count * _STATISTICS.size)

    def _read_table(self) -> InstrumentTable:
        table = InstrumentTable()
        for _ in range(self._instruments):
            fixed = self._reader.take(INSTRUMENT.size)
            definition = fixed + self._reader.take(definition_size(fixed) - INSTRUMENT.size)
            # By the same rules as for a new instrument, so that a damaged snapshot cannot bring in an invalid one.
            # Which instruments are delisted is only known later.
            number, reason = table.define(definition, lambda _: self.level > 2)
            if not number:
                raise ValueError(f"snapshot: instrument {len(table) + 1}: {reason.name}")
        return table

    def books(self) -> Iterator[tuple[int, int]]:
        """The last sequence and the last price of each instrument; comes first, and only from level 1 on."""
        for _ in range(self._instruments):
            sequence, last_price = _BOOK.unpack(self._reader.take(_BOOK.size))
            if min(sequence, last_price) < 0:
                raise ValueError(f"snapshot: an instrument has the sequence {sequence} and the last price {last_price}")
            yield sequence, last_price

    def accounts(self) -> Iterator[bytes]:
        """The records of the accounts; comes after :meth:`books` and must be exhausted."""
        (missing,) = _COUNT.unpack(self._reader.take(_COUNT.size))
        while missing:
            count = min(missing, _ACCOUNTS_PER_BLOCK)
            yield self._reader.take(count * ACCOUNT.size)
            missing -= count

    def rules(self) -> bytes:
        """The records of all rules; comes after :meth:`accounts`, only from level 2 on."""
        (count,) = _COUNT.unpack(self._reader.take(_COUNT.size))
        # Before anything is read: a damaged count must not ask for gigabytes.
        if count > self._instruments * _MOST_RULES:
            raise ValueError(f"snapshot: {count} rules are too many for {self._instruments} instruments")
        return self._reader.take(count * RULE.size)

    def timers(self) -> bytes:
        """The records of all timers; comes after :meth:`rules`."""
        (count,) = _COUNT.unpack(self._reader.take(_COUNT.size))
        if count > MAX_ACCOUNTS:
            raise ValueError(f"snapshot: {count} timers are more than {MAX_ACCOUNTS}")
        return self._reader.take(count * ACCOUNT.size)

    def limits(self) -> bytes:
        """The records of all limits; comes after :meth:`timers`."""
        (count,) = _COUNT.unpack(self._reader.take(_COUNT.size))
        if count > MAX_ACCOUNTS * _MOST_LIMITS:
            raise ValueError(f"snapshot: {count} limits are too many")
        return self._reader.take(count * LIMIT.size)

    def positions(self) -> Iterator[tuple[tuple[int, ...], list[int]]]:
        """((account, instrument, three limits), five sums) of all positions; comes after :meth:`limits`."""
        (count,) = _COUNT.unpack(self._reader.take(_COUNT.size))
        # One at a time, so that a damaged count finds the end of the snapshot, and takes no memory before.
        for _ in range(count):
            sums = self._reader.take(_POSITION_SIZE)
            starts = range(_POSITION.size, _POSITION_SIZE, _SUM_BYTES)
            yield (
                _POSITION.unpack_from(sums),
                [int.from_bytes(sums[start : start + _SUM_BYTES], "little") for start in starts],
            )

    def client_ids(self) -> Iterator[bytes]:
        """The records of all client ids that are texts; comes after :meth:`positions`, and must be exhausted."""
        return read_blocks(self._reader.take)

    def grants(self) -> Grants:
        """Which accounts traders may act for; comes after :meth:`client_ids`."""
        return read_grants(self._reader.take, self.level)

    def steps(self) -> bytes:
        """The records of all steps of prices; comes after :meth:`grants`, only from level 3 on."""
        (count,) = _COUNT.unpack(self._reader.take(_COUNT.size))
        if count > self._instruments * MAX_RANGES:
            raise ValueError(f"snapshot: {count} steps of prices are too many for {self._instruments} instruments")
        return self._reader.take(count * STEP.size)

    def turn(self) -> int:
        """How many turns hidden orders have had; comes after :meth:`steps`."""
        (last_turn,) = _TURN.unpack(self._reader.take(_TURN.size))
        if last_turn < 0:
            raise ValueError(f"snapshot: hidden orders cannot have had {last_turn} turns")
        return int(last_turn)

    def unseen(self) -> Iterator[bytes]:
        """The records of every block of hidden orders; comes after :meth:`turn`, and must be exhausted."""
        for count, _ in self._counts():
            yield self._reader.take(count * UNSEEN.size)

    def orders(self) -> Iterator[tuple[int, bytes, bytes]]:
        """(instrument, order records, terms) of every block; must be exhausted.

        From level 1 on it comes a second time, for the stop orders that wait.
        """
        size = _TERMS.size + (_OCO_LEG.size if self.level > 1 else 0)
        for number in range(1, self._instruments + 1):
            for count, terms in self._counts():
                yield number, self._reader.take(count * ORDER.size), self._reader.take(terms * size)

    def endings(self) -> Iterator[bytes]:
        """The records of every block of orders that end by time; comes last, only from level 1 on."""
        for count, _ in self._counts():
            yield self._reader.take(count * _ENDING.size)

    def trails(self) -> Iterator[bytes]:
        """The records of every block of trailing stops; comes last, from level 2 on."""
        for _ in range(self._instruments):
            for count, _ in self._counts():
                yield self._reader.take(count * _TRAIL.size)

    def recorded(self) -> Iterator[bytes]:
        """The records of every block of recorded orders, if there are any; comes after :meth:`trails`."""
        while self.has_recorded and (size := _COUNT.unpack(self._reader.take(_COUNT.size))[0]):
            if size > _MAX_RECORDED_BYTES:
                raise ValueError(f"snapshot: a block of recorded orders with {size} bytes is too large")
            yield self._reader.take(size)

    def _counts(self) -> Iterator[tuple[int, int]]:
        """The two counts of each block up to one that is not full."""
        count = _ORDERS_PER_BLOCK
        while count == _ORDERS_PER_BLOCK:
            count, terms = _COUNTS.unpack(self._reader.take(_COUNTS.size))
            if count > _ORDERS_PER_BLOCK or terms > (count if self.level else 0):
                raise ValueError(f"snapshot: a block of {count} orders with {terms} terms is out of bounds")
            yield count, terms

    def finish(self) -> None:
        """Raise ValueError unless the snapshot ends here."""
        self._reader.require_end()
