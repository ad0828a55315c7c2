"""The exchange's state as bytes, for snapshots and for the state hash.

::

    snapshot   = magic | u16 format | i64 exchange time (ns) | statistics | sessions | state | recorded | futures
    statistics = u32 instruments | (u32 instrument | i64 open | i64 high | i64 low | i64 volume)*, of this day
    sessions   = u64 last epoch | u32 sessions of gateways
                 | (a STORE change, as in :mod:`matchengine.exchange.layout`)*, by name
    state      = u64 last order id | u64 last trade id | u32 instruments | definition* | sequences | rules | timers
                 | limits | positions | client ids | instruments' assets | balances | grants | calendars | treasury
                 | steps | unseen | orders of each instrument | waiting stop orders of each instrument | endings
                 | trailing stops of each instrument
    definition = the body of a KIND_INSTRUMENT batch
    sequences  = (i64 sequence | i64 last price | trades) of each instrument | u32 accounts | account*
    trades     = u32 trades | (u64 trade id | i64 price | i64 quantity)*, the oldest first; from format 13 on
    account    = u32 account | i64 sequence, in the order in which the accounts were registered
    rules      = u32 rules | (u32 instrument | u32 rule | i64 value)*, without those that are 0
    client ids = see :mod:`matchengine.exchange.client_ids`
    instruments' assets = u32 count | (u32 instrument | u32 base | u32 quote | u32 fee account | u32 fee is received
                 | u32 highest fee | u128 base per lot | u128 quote per tick times lot)*, by instrument
    balances   = u32 count | (u32 account | u32 asset | u128 free | u128 reserved)*, by account and asset, without those
                 where both are 0; holds are recomputed from the orders
    grants     = u32 traders | (u8 1 | u8 length | name | u32 ranges | (u32 first | u32 last account)*)*, by name
    calendars  = see :mod:`matchengine.exchange.calendars`; from format 8 on
    treasury   = u32 assets | (a KIND_ASSET body | i128 total)* | u32 sources | (name | u64 next number)*
                 | u32 open withdrawals | request* | u32 remembered | (request | outcome)*, all the oldest first, with
                 the records of :mod:`matchengine.exchange.money_codec` | u32 busts | u64 trade id*, rising
                 | u32 frozen accounts | u32 account*, rising; the frozen accounts from format 9 on
                 | u32 redemptions | redemption*, the oldest first | u32 pairs | profits*; from format 16 on
    profits    = u32 quote asset | u32 currency | u32 accounts | (u32 account | u8 n | u8 m | cash | worth)*, where
                 the cash and the worth are signed numbers of n and m bytes
    redemption = u32 asset | u32 currency | u32 payer | u32 holders | u8 is finished | i128 price | i128 units
                 | i128 units left | i128 paid | i128 pot
    steps      = u32 steps | (u32 instrument | i64 from price | i64 step)*, the ranges of the tick tables
    unseen     = i64 last turn | block* of hidden orders: by instrument, side, reference, offset, limit and turn
    orders     = block*, of 4,096 orders each, then one of fewer: bids, then asks, each side in price-time order
    block      = u16 orders | u16 terms | order* | terms*
    order      = u64 order id | u64 cl_ord_id | u32 account | i64 key | i64 leaves | i64 cum | u8 flags
                 | i32 fee rounding
    terms      = i64 display | i64 hidden | i64 limit | i32 self-trade prevention | i64 OCO leg's order id
                 | i64 hold price
    limits     = u32 limits | (u32 account | u32 limit | i64 value)*, the account-wide limits that are not 0
    positions  = u32 positions | (u32 account | u32 instrument | i64 limit * 3 | sum of 24 bytes * 6
                 | i32 fee rounding | base fees | own rates)*; the last sum, the fees in the quote asset, is signed
    base fees  = signed sum of 24 bytes | u8 whether they are summed; from format 13 on
    own rates  = i32 maker rate | i32 taker rate, each -2^31 for none; from format 14 on
    timers     = u32 timers | (u32 account | i64 time)*: when each account's orders are cancelled, earliest first
    endings    = block* of (u64 order id | i64 time), the orders' expire times, earliest first
    a hidden order = u64 order id | u64 cl_ord_id | u32 account | u32 instrument | i64 limit | i64 display | i64 leaves
                      | i64 cum | i64 turn | u8 reference | i8 offset | u8 side | u8 self-trade prevention | u8 flags
                      | i32 fee rounding
    trailing   = block* of (u64 order id | i64 mark | i64 distance): buys by falling mark, then sells by rising mark
    recorded   = (u32 bytes | up to 4,096 recorded orders)* | u32 0: all open orders in the books, by id
    a recorded order = u64 order id | i64 quantity | i64 entry time | i64 time of the last report | u8 parts
                      | u8 order type | u8 time in force | u8 flags | notional and attributes, as in a full report
    futures    = see :mod:`matchengine.exchange.futures.snapshot`; from format 11 on

An order's key is its price, or the stop price of an untriggered stop, and is negated for bids and for sell stops.  A
negative ``cum`` marks an order that has a terms record; its executed quantity is -1 - ``cum``.  A stop that was
reached but not yet triggered (from level 4 on) has a key that any trade would trigger, and ``hidden`` holds its stop
price.

A take-profit order has the key of a stop on the other side.  Trailing stops that are not active yet come after the
other stops, beginning with those that wait for a falling price.  Their key is the activation price, negated if they
wait for a falling price, and ``hidden`` holds the trailing distance.  An active trailing stop's ``mark`` is the high or
low watermark that it trails.  A hidden order's ``turn`` is its time priority number.

The format number is the feature level plus one.  Format 2 adds ``sequences``, stops, endings and terms.  Format 3 adds
statistics, rules, timers, limits, positions, client ids, grants, trailing stops and OCO legs.  Format 4 adds ``steps``
and ``unseen``, and format 5 adds ``sessions``.  Format 8 adds ``recorded``, assets, balances, treasury, flags, hold
prices and a position's sixth sum.  Format 9 adds fee roundings, which are the millionths of a unit by which fees were
rounded up.  In the ``parts`` of a recorded order, the bit with the value 16 means that the notional of some of the
order's fills is unknown.

The state hash covers ``state``, plus ``sessions`` if a session was ever claimed, and ``futures`` if a contract is
listed.  It leaves out time, statistics and ``recorded``, so batching and timestamps affect it in only two ways: through
features that depend on time, such as expiries, schedules, rate limits and contracts, and through the eviction of old
text client ids, which happens once per batch.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from struct import Struct
from typing import Any, Final

from matchengine.exchange import levels
from matchengine.exchange.bounds import HIGHEST_LIMITS, OWN_RATES, is_rule_value
from matchengine.exchange.calendars import Calendars
from matchengine.exchange.client_ids import read_blocks
from matchengine.exchange.gateway_sessions import GatewaySessions, read_sessions
from matchengine.exchange.grants import Grants, read_grants
from matchengine.exchange.instruments import Instrument, InstrumentTable, definition_size, max_instruments
from matchengine.exchange.layout import INSTRUMENT, MAX_ASSETS, MAX_INSTRUMENTS
from matchengine.exchange.queries import DaySummary, InstrumentAssets, Position
from matchengine.exchange.recent_trades import MAX_RECENT_TRADES, RecentTrade
from matchengine.exchange.types import MAX_AMOUNT_UNITS, MAX_RANGES, NO_OWN_RATE, WHOLE_RATE, Limit, Rule
from matchengine.util.chunk_reader import ChunkReader

#: Stored in the self-trade prevention field of a displayed order that is valid for one auction only.  An
#: at-the-opening order that was entered at level 4 or above has OPENING_ONLY instead.
AUCTION_ONLY: Final = 8
OPENING_ONLY: Final = 9
#: The flags of an order: it expires with the trading day; it is a take-profit order; it is a trailing stop that awaits
#: its activation price.
FOR_DAY: Final = 1
TAKES_PROFIT: Final = 2
NOT_ACTIVE: Final = 4
#: With NOT_ACTIVE: the activation price triggers like a stop price, not like a take-profit price.
WAITS_FOR_LOSS: Final = 16
#: The initial fee rounding of an order that was entered below the level RUNNING_FEES.  While an order has this value,
#: its hold rounds the fee per lot, so that raising the level changes no balance.
PER_LOT: Final = -1
#: The initial fee rounding from the level NEAREST_FEES on.  With this much prepaid, rounding up gives the nearest unit,
#: and half a unit goes up.
TO_NEAREST: Final = 499_999

_MAGIC: Final = b"MEXCHNGE"
_HEADER: Final = Struct("<8sHq")
_COUNTERS: Final = Struct("<QQI")
_COUNT: Final = Struct("<I")
_COUNTS: Final = Struct("<HH")
_BOOK: Final = Struct("<qq")
TRADE: Final = Struct("<Qqq")
ENDING: Final = Struct("<Qq")
TRAIL: Final = Struct("<Qqq")
_TURN: Final = Struct("<q")
#: An account with its sequence, or with the time of its timer.
ACCOUNT: Final = Struct("<Iq")
RULE: Final = Struct("<IIq")
LIMIT: Final = Struct("<IIq")
STEP: Final = Struct("<Iqq")
STATISTICS: Final = Struct("<Iqqqq")
SUM_BYTES: Final = 24
#: The records of a displayed and of a hidden order, without the flags and fee rounding that later levels append.
ORDER: Final = Struct("<QQIqqq")
UNSEEN: Final = Struct("<QQIIqqqqqBbBB")
ASSETS: Final = Struct("<IIIIII16s16s")
BALANCE: Final = Struct("<II16s16s")
#: Records in a full block: few enough that other threads do not wait noticeably while one block is hashed or written.
_ORDERS_PER_BLOCK: Final = 4096
RECORDED_PER_BLOCK: Final = 4096
#: The largest counter and the largest position sum that a snapshot may contain.  No real exchange reaches them, and
#: larger values could overflow the kernel's integers in later commands.
_MAX_COUNT: Final = 2**62 - 1
_MAX_SUM: Final = 2**190 - 1
_MAX_CHUNK_BYTES: Final = 1024 * 1024
_MAX_RECORDED_BYTES: Final = 100 * RECORDED_PER_BLOCK


def order_layout(level: int) -> Struct:
    """The record of a displayed order or a stop."""
    return Struct(ORDER.format + _flags(level) + _fee_rounding(level))


def hidden_layout(level: int) -> Struct:
    """The record of a hidden order."""
    return Struct(UNSEEN.format + _flags(level) + _fee_rounding(level))


def position_layout(level: int) -> Struct:
    """The record of a position."""
    sums = f"{SUM_BYTES}s" * (6 if level >= levels.BALANCES else 5)
    base_fees = f"{SUM_BYTES}sB" if level >= levels.PROFIT_TOTALS else ""
    own_rates = "ii" if level >= levels.ACCOUNT_FEES else ""
    return Struct("<IIqqq" + sums + _fee_rounding(level) + base_fees + own_rates)


def _flags(level: int) -> str:
    return "B" if level >= levels.TRADING_DAYS else ""


def _fee_rounding(level: int) -> str:
    return "i" if level >= levels.RUNNING_FEES else ""


def terms_layout(level: int) -> Struct:
    """The record of an order's terms."""
    fields = "<qqqi"
    if level >= levels.LINKED_ORDERS:
        fields += "q"
    if level >= levels.BALANCES:
        fields += "q"
    return Struct(fields)


def encode_header(level: int, time: int, statistics: bytes = b"") -> bytes:
    """The snapshot's header and statistics; ``statistics`` are packed records."""
    header = _HEADER.pack(_MAGIC, level + 1, time)
    if level < levels.STORED_STATISTICS:
        return header
    return header + _COUNT.pack(len(statistics) // STATISTICS.size) + statistics


def encode_head(last_order_id: int, last_trade_id: int, instruments: Sequence[Instrument]) -> Iterator[bytes]:
    """The counters and instrument definitions that begin the ``state`` section, produced on demand."""
    counters = _COUNTERS.pack(last_order_id, last_trade_id, len(instruments))
    yield counters + b"".join(instrument.pack() for instrument in instruments)


def bounded_chunks(parts: Iterable[bytes]) -> Iterator[bytes]:
    """Split parts into chunks of at most 1 MiB; a large table of instruments or assets can exceed that size."""
    for part in parts:
        for start in range(0, len(part), _MAX_CHUNK_BYTES):
            yield part[start : start + _MAX_CHUNK_BYTES]


class ExchangeSnapshotReader:
    """Reads a snapshot and validates all but its client ids, orders and futures; raises ValueError for invalid data.

    The constructor reads everything before ``sequences``.  Call the methods in the order of the sections, and exhaust
    each iterator.  Except for :meth:`books`, an iterator is empty if the snapshot's level does not have its section.
    """

    def __init__(self, chunks: Iterable[bytes]) -> None:
        self._reader = ChunkReader(chunks, "snapshot")
        magic, form, time = self._unpack(_HEADER)
        if magic != _MAGIC:
            raise ValueError("snapshot: not from an exchange")
        if not 1 <= form <= levels.NEWEST_LEVEL + 1:
            raise ValueError(f"snapshot: format {form} is not one from 1 to {levels.NEWEST_LEVEL + 1}")
        self.level: int = form - 1
        self.time: int = time
        #: The statistics of the instruments that have traded in their current trading day.
        self.statistics = self._read_statistics()
        has_sessions = self.level >= levels.GATEWAY_SESSIONS
        self.gateway_sessions = read_sessions(self._reader.take, self.level) if has_sessions else GatewaySessions()
        counters: tuple[int, int, int] = self._unpack(_COUNTERS)
        self.last_order_id, self.last_trade_id, self._instruments = counters
        if max(self.last_order_id, self.last_trade_id) > _MAX_COUNT:
            raise ValueError(
                f"snapshot: order id {self.last_order_id} or trade id {self.last_trade_id} leaves no next one"
            )
        if self.time < 0 or self._instruments > max_instruments(self.level):
            raise ValueError(f"snapshot: time {self.time} or {self._instruments} instruments are out of bounds")
        if (last := max(self.statistics, default=0)) > self._instruments:
            raise ValueError(f"snapshot: instrument {last} has impossible statistics")
        self.table = self._read_table()
        #: Filled by :meth:`limits`: the number of open orders of each account that has a MAX_ORDERS limit.
        self.order_counts: dict[int, int] = {}
        #: Empty until :meth:`read_calendars`.
        self.calendars = Calendars()
        self._accounts: set[int] = set()

    def _unpack(self, layout: Struct) -> tuple[Any, ...]:
        return layout.unpack(self._reader.take(layout.size))

    def _records(self, layout: Struct, from_level: int) -> Iterator[tuple[Any, ...]]:
        """Read a count and that many records; nothing if the snapshot's level is below ``from_level``."""
        (missing,) = self._unpack(_COUNT) if self.level >= from_level else (0,)
        # Read in blocks, so that a corrupt count runs into the end of the snapshot without a huge allocation.
        while missing:
            count = min(missing, _ORDERS_PER_BLOCK)
            yield from layout.iter_unpack(self._reader.take(count * layout.size))
            missing -= count

    def _read_statistics(self) -> dict[int, DaySummary]:
        statistics, last = {}, 0
        for instrument, first, high, low, volume in self._records(STATISTICS, levels.STORED_STATISTICS):
            if not (last < instrument <= MAX_INSTRUMENTS and 0 < low <= first <= high and volume > 0):
                raise ValueError(f"snapshot: instrument {instrument} has impossible statistics")
            statistics[instrument], last = DaySummary(first, high, low, volume), instrument
        return statistics

    def _read_table(self) -> InstrumentTable:
        table = InstrumentTable()
        for _ in range(self._instruments):
            fixed = self._reader.take(INSTRUMENT.size)
            definition = fixed + self._reader.take(definition_size(fixed) - INSTRUMENT.size)
            # Validate like a new instrument, so that a corrupt snapshot cannot introduce an invalid one.
            # Delistings are read later, so assume for now that a repeated symbol was delisted.
            number, reason = table.define(definition, self.level, lambda _: self.level >= levels.RELISTING)
            if not number:
                raise ValueError(f"snapshot: instrument {len(table) + 1}: {reason.name}")
        return table

    def books(self) -> Iterator[tuple[int, int, list[RecentTrade]]]:
        """Each instrument's sequence, last price and latest trades; the numbers are 0 at level 0."""
        for _ in range(self._instruments):
            sequence, last_price = self._unpack(_BOOK) if self.level >= levels.SEQUENCES else (0, 0)
            if not 0 <= sequence <= _MAX_COUNT or last_price < 0:
                raise ValueError(f"snapshot: an instrument has the sequence {sequence} and the last price {last_price}")
            yield sequence, last_price, [*self._recent_trades()]

    def _recent_trades(self) -> Iterator[RecentTrade]:
        for count, (trade_id, price, quantity) in enumerate(self._records(TRADE, levels.MEDIAN_PRICES), 1):
            is_possible = trade_id <= self.last_trade_id and price > 0 and quantity > 0
            if count > MAX_RECENT_TRADES or not is_possible:
                raise ValueError(f"snapshot: the recent trade {trade_id} is impossible, or one too many")
            yield trade_id, price, quantity

    def accounts(self) -> Iterator[tuple[int, int]]:
        """Each account with its sequence, in the order in which the accounts were registered."""
        # Setting a limit registers an account before its first report, so its sequence may still be 0.
        least = 0 if self.level >= levels.RULES_AND_LIMITS else 1
        for account, sequence in self._records(ACCOUNT, levels.SEQUENCES):
            if not least <= sequence <= _MAX_COUNT or account in self._accounts:
                raise ValueError(f"snapshot: account {account} appears twice, or has the sequence {sequence}")
            self._accounts.add(account)
            yield account, sequence

    def rules(self) -> Iterator[tuple[int, int, int]]:
        """All rules that are not 0, as (instrument, rule, value)."""
        seen = set()
        for instrument, rule, value in self._records(RULE, levels.RULES_AND_LIMITS):
            if not 0 < instrument <= self._instruments or not self._can_be_rule(rule, value):
                raise ValueError(f"snapshot: instrument {instrument} cannot have the rule {rule} with {value}")
            if (instrument, rule) in seen or not value:
                raise ValueError(f"snapshot: the rule {rule} of instrument {instrument} appears twice, or is 0")
            seen.add((instrument, rule))
            yield instrument, rule, value

    def _can_be_rule(self, rule: int, value: int) -> bool:
        # Neither is stored as a rule: tick tables have their own section, and END_DAY is an action.
        return rule not in (Rule.PRICE_STEP, Rule.END_DAY) and is_rule_value(rule, value, self.level)

    def timers(self) -> Iterator[tuple[int, int]]:
        """All cancel timers, as (account, time), the earliest first."""
        seen, last = set(), 1
        for account, time in self._records(ACCOUNT, levels.CANCEL_TIMERS):
            if account not in self._accounts or time < last or account in seen:
                raise ValueError(f"snapshot: account {account} cannot have a timer at {time}")
            seen.add(account)
            last = time
            yield account, time

    def limits(self) -> Iterator[tuple[int, int, int]]:
        """The account-wide limits, as (account, limit, value).  ORDERS goes into ``order_counts`` instead."""
        seen = set()
        for account, limit, value in self._records(LIMIT, levels.RULES_AND_LIMITS):
            key = account << 32 | limit
            highest = _MAX_COUNT if limit == Limit.RATE else HIGHEST_LIMITS.get(limit, 0)
            if account not in self._accounts or not 0 < value <= highest or key in seen:
                raise ValueError(f"snapshot: account {account} cannot have the limit {limit} with {value}")
            seen.add(key)
            if limit == Limit.ORDERS:
                self.order_counts[account] = value
                continue
            if limit == Limit.MAX_ORDERS:
                self.order_counts.setdefault(account, 0)
            yield account, limit, value

    def positions(self) -> Iterator[tuple[int, int, Position]]:
        """All positions, as (account, instrument, position)."""
        seen = set()
        for account, instrument, *fields in self._records(position_layout(self.level), levels.RULES_AND_LIMITS):
            limits, sums = fields[:3], [int.from_bytes(each, "little") for each in fields[3:8]]
            quote_fees = int.from_bytes(b"".join(fields[8:9]), "little", signed=True)
            base_fees = int.from_bytes(b"".join(fields[10:11]), "little", signed=True)
            has_base_fees = sum(fields[11:12])
            if has_base_fees > 1 or abs(base_fees) > (_MAX_SUM if has_base_fees else 0):
                raise ValueError(f"snapshot: account {account} cannot have these base fees in instrument {instrument}")
            numbers: tuple[Any, ...] = *sums, *limits, quote_fees, sum(fields[9:10]), base_fees, bool(has_base_fees)
            position = Position(*numbers, *self._own_rates(account, fields[12:]))
            key = account << 32 | instrument
            is_new = account in self._accounts and 0 < instrument <= self._instruments and key not in seen
            is_rounded = 0 <= position.fee_rounding < WHOLE_RATE and position.exact_fees >= 0
            if not (is_new and is_rounded) or min(limits) < 0 or max(*sums, abs(quote_fees)) > _MAX_SUM:
                raise ValueError(f"snapshot: account {account} cannot have a position in instrument {instrument}")
            seen.add(key)
            yield account, instrument, position

    def _own_rates(self, account: int, rates: list[int]) -> Iterator[int | None]:
        """An account's own maker and taker fee rates, if the level has them.

        They are not checked against the instrument's fee settings, which may have changed since the rates were set.
        """
        for rule, rate in zip(OWN_RATES.values(), rates, strict=False):
            if rate != NO_OWN_RATE and not is_rule_value(rule, rate, self.level):
                raise ValueError(f"snapshot: account {account} cannot have the fee rate {rate}")
            yield None if rate == NO_OWN_RATE else rate

    def client_ids(self) -> Iterator[bytes]:
        """The blocks of records with the text client ids."""
        return read_blocks(self._reader.take) if self.level >= levels.TEXT_IDS else iter(())

    def instrument_assets(self) -> Iterator[tuple[int, InstrumentAssets]]:
        """The instruments that have assets, as (instrument, assets)."""
        last = 0
        for instrument, base, quote, account, is_received, max_fee, *packed in self._records(ASSETS, levels.BALANCES):
            per_lot, per_amount = units = [int.from_bytes(each, "little") for each in packed]
            are_assets = 0 != base != quote != 0 and max(base, quote) <= MAX_ASSETS
            are_fees = is_received <= 1 and max_fee <= WHOLE_RATE and account in self._accounts
            are_units = 0 < min(units) <= max(units) < MAX_AMOUNT_UNITS
            if not (are_assets and are_fees and are_units and last < instrument <= self._instruments):
                raise ValueError(f"snapshot: instrument {instrument} cannot have the assets {base} and {quote}")
            last = instrument
            yield instrument, InstrumentAssets(base, quote, per_lot, per_amount, bool(is_received), max_fee, account)

    def balances(self) -> Iterator[tuple[int, int, int, int]]:
        """All balances, as (account, asset, free, reserved)."""
        last = 0, 0
        for account, asset, *packed in self._records(BALANCE, levels.BALANCES):
            free, reserved = (int.from_bytes(each, "little") for each in packed)
            is_new = account in self._accounts and 0 < asset <= MAX_ASSETS and (account, asset) > last
            if not is_new or not 0 < free + reserved < MAX_AMOUNT_UNITS:
                raise ValueError(f"snapshot: account {account} cannot have its balance of asset {asset}")
            last = account, asset
            yield account, asset, free, reserved

    def grants(self) -> Grants:
        """The accounts that each trader may act for."""
        return read_grants(self._reader.take, self.level) if self.level >= levels.GRANTS else Grants()

    def read_calendars(self, is_listed: Callable[[int], bool]) -> None:
        """Fill ``calendars``; ``is_listed(number)`` says whether an instrument is still listed."""
        if self.level >= levels.TRADING_DAYS:
            self.calendars.read(self._reader.take, lambda number: 0 < number <= self._instruments and is_listed(number))

    def read_treasury(self, load: Callable[[Callable[[int], bytes], int], None]) -> None:
        """Read the ``treasury`` section with ``load``, which is :meth:`~.treasury.Treasury.load`."""
        if self.level >= levels.BALANCES:
            load(self._reader.take, self.last_trade_id)

    def steps(self) -> Iterator[tuple[int, int, int]]:
        """The ranges of all tick tables, as (instrument, first price, tick size), in ascending order."""
        # Start values that accept any first range: no price is below 0, and every price is a multiple of 1.
        last, ranges, last_start, last_step = 1, 0, -1, 1
        for instrument, start, step in self._records(STEP, levels.TICK_TABLES):
            if instrument != last:
                ranges, last_start, last_step = 0, -1, 1
            # A range must start at a multiple of both its own tick size and the previous range's.
            fits = step > 0 and start > last_start and not start % step and not start % last_step
            if not (fits and last <= instrument <= self._instruments and ranges < MAX_RANGES):
                raise ValueError(f"snapshot: instrument {instrument} cannot have the step {step} from {start} on")
            last, ranges, last_start, last_step = instrument, ranges + 1, start, step
            yield instrument, start, step

    def turn(self) -> int:
        """The last time priority number ("turn") that was given to a hidden order."""
        last_turn: int = self._unpack(_TURN)[0] if self.level >= levels.HIDDEN_ORDERS else 0
        if not 0 <= last_turn <= _MAX_COUNT:
            raise ValueError(f"snapshot: hidden orders cannot have had {last_turn} turns")
        return last_turn

    def unseen(self) -> Iterator[bytes]:
        """The records of every block of hidden orders."""
        for count, _ in self._counts(levels.HIDDEN_ORDERS):
            yield self._reader.take(count * hidden_layout(self.level).size)

    def orders(self) -> Iterator[tuple[int, bytes, bytes]]:
        """Every block of displayed orders, as (instrument, order records, terms records)."""
        return self._orders(from_level=0)

    def stops(self) -> Iterator[tuple[int, bytes, bytes]]:
        """Like :meth:`orders`, for the untriggered stop orders."""
        return self._orders(levels.ORDER_ATTRIBUTES)

    def _orders(self, from_level: int) -> Iterator[tuple[int, bytes, bytes]]:
        order, more = order_layout(self.level), terms_layout(self.level)
        for number in range(1, self._instruments + 1):
            for count, terms in self._counts(from_level):
                yield number, self._reader.take(count * order.size), self._reader.take(terms * more.size)

    def endings(self) -> Iterator[bytes]:
        """The records of every block of order expiry times."""
        for count, _ in self._counts(levels.ORDER_ATTRIBUTES):
            yield self._reader.take(count * ENDING.size)

    def trails(self) -> Iterator[bytes]:
        """The records of every block of trailing stops."""
        for _ in range(self._instruments):
            for count, _ in self._counts(levels.LINKED_ORDERS):
                yield self._reader.take(count * TRAIL.size)

    def recorded(self) -> Iterator[bytes]:
        """The records of every block of recorded orders."""
        while self.level >= levels.RECORDED_ORDERS and (size := self._unpack(_COUNT)[0]):
            if size > _MAX_RECORDED_BYTES:
                raise ValueError(f"snapshot: a block of recorded orders with {size} bytes is too large")
            yield self._reader.take(size)

    def _counts(self, from_level: int) -> Iterator[tuple[int, int]]:
        """Each block's counts of records and terms, up to the first one that is not full; none below ``from_level``."""
        count = _ORDERS_PER_BLOCK if self.level >= from_level else 0
        while count == _ORDERS_PER_BLOCK:
            count, terms = self._unpack(_COUNTS)
            if count > _ORDERS_PER_BLOCK or terms > (count if self.level >= levels.ORDER_ATTRIBUTES else 0):
                raise ValueError(f"snapshot: a block of {count} orders with {terms} terms is out of bounds")
            yield count, terms

    def take(self, size: int) -> bytes:
        """The next bytes of the ``futures`` section."""
        return self._reader.take(size)

    def finish(self) -> None:
        """Raise ValueError unless the snapshot ends here."""
        self._reader.require_end()
