"""A point-in-time copy of the state, from which a snapshot is written.

Matching continues while a snapshot is written, so the state is copied first and serialized afterwards.
:mod:`matchengine.exchange.snapshot` defines the format.
"""

from collections.abc import Iterable, Iterator
from itertools import chain, islice
from operator import attrgetter
from struct import Struct
from typing import Final, NamedTuple

from msgspec.structs import replace

from matchengine.exchange import levels, snapshot
from matchengine.exchange.client_ids import pack_text
from matchengine.exchange.full_reports import AMOUNT_BYTES, HAS_ATTRIBUTES, HAS_NOTIONAL, pack_amount
from matchengine.exchange.queries import DaySummary, InstrumentAssets, Position
from matchengine.exchange.reference.order_book import OrderBook
from matchengine.exchange.reference.orders import BUY, SELL, Order
from matchengine.exchange.reference.snapshot_records import (
    HISTORY,
    LACKS_FILLS,
    NO_TERMS,
    HiddenRecord,
    HistoryRecord,
    OrderRecord,
    TermsRecord,
    pack_record,
)
from matchengine.exchange.reference.state import State
from matchengine.exchange.types import FLOATING, NO_OWN_RATE, Limit

_COUNT: Final = Struct("<I")
_COUNTS: Final = Struct("<HH")
#: The layout of an instrument's report sequence number and last price.
_BOOK: Final = Struct("<qq")
_TURN: Final = Struct("<q")
_BLOCK: Final = 4096


class _Balance(NamedTuple):
    """A balance, excluding the holds of orders.  Snapshots sort balances by these fields, in this order."""

    account: int
    asset: int
    free: int
    reserved: int


class FrozenState:
    """See :class:`matchengine.exchange.books.FrozenBooks`."""

    def __init__(self, state: State, time: int) -> None:
        accounts = state.accounts
        books = state.books.values()
        self._level = state.level
        self._last_turn = state.last_turn
        self._days = {book.instrument: book.statistics(time, state.level) for book in books}
        self._books = [_book(book, state.level) for book in books]
        self._rules = [
            snapshot.RULE.pack(book.instrument, rule, value) for book in books for rule, value in book.rules.in_force()
        ]
        self._steps = [
            snapshot.STEP.pack(book.instrument, start, step) for book in books for start, step in book.rules.steps
        ]

        self._sequences = accounts.sequences.copy()
        self._positions = accounts.positions.copy()
        self._timers = accounts.all_timers()
        limited_accounts = {account for account, _limit in accounts.limits}
        self._limits = {account: _limits(state, account) for account in limited_accounts}
        self._texts = [pack_text(account, text) for account, text in state.texts]
        self._assets = [_assets(book.instrument, book.assets) for book in books if book.assets]
        self._balances = [
            _Balance(account, asset, holding.free, holding.reserved)
            for (account, asset), holding in state.funds.all_holdings()
        ]

        self._hidden = _copy(order for book in books for side in book.sides.values() for order in side.hidden_orders())
        self._displayed = [_copy(chain(book.sides[BUY].displayed, book.sides[SELL].displayed)) for book in books]
        self._stops = [_copy(book.stops()) for book in books]
        self._endings = [snapshot.ENDING.pack(order.order_id, order.expire_time) for order in state.expiries]
        self._trails = [_trails(book) for book in books]

    def statistics(self) -> bytes:
        """The records of the snapshot's ``statistics`` section, without their count."""
        return b"".join(_statistics(instrument, day) for instrument, day in self._days.items() if day.volume)

    def accounts(self) -> Iterator[bytes]:
        """The snapshot's sections from ``sequences`` to ``balances``."""
        if self._level >= levels.SEQUENCES:
            yield b"".join(self._books)
            sequences = (snapshot.ACCOUNT.pack(account, sequence) for account, sequence in self._sequences.items())
            yield from _counted(len(self._sequences), sequences)
        if self._level >= levels.RULES_AND_LIMITS:
            yield from _counted(len(self._rules), self._rules)
            timers = (snapshot.ACCOUNT.pack(account, time) for account, time in self._timers)
            yield from _counted(len(self._timers), timers)
            limits = [limit for account in self._sequences for limit in self._limits.get(account, ())]
            yield from _counted(len(limits), limits)
            positions = (
                _position(account, instrument, position, self._level)
                for (account, instrument), position in self._positions.items()
            )
            yield from _counted(len(self._positions), positions)
            yield from _sized(self._texts)
        if self._level >= levels.BALANCES:
            yield from _counted(len(self._assets), self._assets)
            balances = sorted(balance for balance in self._balances if balance.free or balance.reserved)
            yield from _counted(len(balances), map(_balance, balances))

    def orders(self) -> Iterator[bytes]:
        """The snapshot's sections from ``steps`` to the trailing stops."""
        if self._level >= levels.HIDDEN_ORDERS:
            yield from _counted(len(self._steps), self._steps)
            yield _TURN.pack(self._last_turn)
            layout = snapshot.hidden_layout(self._level)
            yield from _blocks(pack_record(layout, _hidden(order)) for order in self._hidden)
        for orders in self._displayed:
            yield from self._order_blocks(orders)
        if self._level >= levels.ORDER_ATTRIBUTES:
            for orders in self._stops:
                yield from self._order_blocks(orders)
            yield from _blocks(self._endings)
        if self._level >= levels.LINKED_ORDERS:
            for trails in self._trails:
                yield from _blocks(trails)

    def _order_blocks(self, orders: list[Order]) -> Iterator[bytes]:
        order_layout = snapshot.order_layout(self._level)
        terms_layout = snapshot.terms_layout(self._level)
        # A block that is not full marks the end, so the last block may be empty.
        for start in range(0, len(orders) + 1, _BLOCK):
            order_records = []
            terms_records = []
            for order in orders[start : start + _BLOCK]:
                terms = _stop_terms(order) if order.stop else _book_terms(order)
                has_terms = terms != NO_TERMS
                order_records.append(pack_record(order_layout, _order(order, has_terms=has_terms)))
                if has_terms:
                    terms_records.append(pack_record(terms_layout, terms))
            yield _COUNTS.pack(len(order_records), len(terms_records)) + b"".join(order_records + terms_records)

    def recorded(self) -> Iterator[bytes]:
        """The snapshot's ``recorded`` section: the history of each open order."""
        if self._level >= levels.RECORDED_ORDERS:
            orders = sorted(chain(self._hidden, *self._displayed, *self._stops), key=attrgetter("order_id"))
            yield from _sized(map(pack_recorded, orders))


def pack_recorded(order: Order) -> bytes:
    """Pack the history of an open order: the fields that only full reports show."""
    parts = 0
    rest = b""
    if order.notional is None:
        parts |= LACKS_FILLS
    if order.notional:
        parts |= HAS_NOTIONAL
        rest += order.notional.to_bytes(AMOUNT_BYTES, "little")
    if order.attributes:
        parts |= HAS_ATTRIBUTES
        rest += order.attributes.pack()
    record = HistoryRecord(
        order_id=order.order_id,
        quantity=order.quantity,
        entry_time=order.entry_time,
        update_time=order.update_time,
        parts=parts,
        ord_type=order.ord_type,
        time_in_force=order.time_in_force,
        flags=order.flags,
    )
    return pack_record(HISTORY, record) + rest


def _copy(orders: Iterable[Order]) -> list[Order]:
    # A comprehension lets other threads run between orders; ``map`` would hold the GIL throughout.
    return [replace(order) for order in orders]


def _order(order: Order, *, has_terms: bool) -> OrderRecord:
    return OrderRecord(
        order_id=order.order_id,
        cl_ord_id=order.cl_ord_id,
        account=order.account,
        key=order.key,
        leaves=order.leaves if order.stop else order.shown,
        cum=-1 - order.cum if has_terms else order.cum,
        flags=_flags(order),
        fee_rounding=order.fee_rounding,
    )


def _flags(order: Order) -> int:
    flags = 0
    if order.is_for_day:
        flags |= snapshot.FOR_DAY
    if order.is_take_profit:
        flags |= snapshot.TAKES_PROFIT
    if order.activation:
        flags |= snapshot.NOT_ACTIVE
    if order.waits_for_loss:
        flags |= snapshot.WAITS_FOR_LOSS
    return flags


def _stop_terms(order: Order) -> TermsRecord:
    hidden = 0
    if order.activation:
        hidden = order.distance
    elif order.is_reached:
        hidden = order.stop
    return TermsRecord(
        display=order.display,
        hidden=hidden,
        limit=order.price,
        choice=order.self_trade,
        oco_leg=order.oco_leg,
        hold_price=order.hold_price,
    )


def _book_terms(order: Order) -> TermsRecord:
    auction = 0
    if order.is_for_opening:
        auction = snapshot.OPENING_ONLY
    elif order.is_for_auction:
        auction = snapshot.AUCTION_ONLY
    return TermsRecord(
        display=order.display,
        hidden=order.leaves - order.shown,
        choice=auction,
        oco_leg=order.oco_leg,
    )


def _hidden(order: Order) -> HiddenRecord:
    return HiddenRecord(
        order_id=order.order_id,
        cl_ord_id=order.cl_ord_id,
        account=order.account,
        instrument=order.instrument,
        limit=order.price,
        display=order.display,
        leaves=order.leaves,
        cum=order.cum,
        turn=order.place,
        reference=order.peg - FLOATING,
        offset=order.peg_offset,
        side=order.side,
        self_trade=order.self_trade,
        flags=_flags(order),
        fee_rounding=order.fee_rounding,
    )


def _statistics(instrument: int, day: DaySummary) -> bytes:
    return snapshot.STATISTICS.pack(instrument, day.open, day.high, day.low, day.volume)


def _limits(state: State, account: int) -> list[bytes]:
    """The snapshot records of an account's nonzero account-wide limits."""
    values = {limit: state.limit(account, limit) for limit in Limit}
    return [snapshot.LIMIT.pack(account, limit, value) for limit, value in values.items() if value]


def _trails(book: OrderBook) -> list[bytes]:
    orders = chain(book.sides[BUY].trailing, book.sides[SELL].trailing)
    return [snapshot.TRAIL.pack(order.order_id, order.mark, order.distance) for order in orders]


def _book(book: OrderBook, level: int) -> bytes:
    parts = [_BOOK.pack(book.sequence, book.last_price)]
    if level >= levels.MEDIAN_PRICES:
        parts += _counted(len(book.recent_trades), (snapshot.TRADE.pack(*trade) for trade in book.recent_trades))
    return b"".join(parts)


def _position(account: int, instrument: int, position: Position, level: int) -> bytes:
    sums = [position.bought, position.bought_amount, position.sold, position.sold_amount, position.fees]
    if level >= levels.BALANCES:
        sums.append(position.quote_fees)
    fields: list[int | bytes] = [
        account,
        instrument,
        position.max_order_quantity,
        position.max_order_amount,
        position.max_position,
    ]
    fields += map(_sum, sums)
    if level >= levels.RUNNING_FEES:
        fields.append(position.fee_rounding)
    if level >= levels.PROFIT_TOTALS:
        fields += _sum(position.base_fees), position.has_base_fees
    if level >= levels.ACCOUNT_FEES:
        fields += (NO_OWN_RATE if rate is None else rate for rate in (position.maker_fee, position.taker_fee))
    return snapshot.position_layout(level).pack(*fields)


def _sum(total: int) -> bytes:
    # Two's complement.  A sum can overflow its field only if it was loaded from a damaged snapshot.
    return (total % (1 << 8 * snapshot.SUM_BYTES)).to_bytes(snapshot.SUM_BYTES, "little")


def _assets(instrument: int, assets: InstrumentAssets) -> bytes:
    return snapshot.ASSETS.pack(
        instrument,
        assets.base,
        assets.quote,
        assets.fee_account,
        assets.is_fee_received,
        assets.max_fee,
        pack_amount(assets.base_per_lot),
        pack_amount(assets.quote_per_amount),
    )


def _balance(balance: _Balance) -> bytes:
    free = pack_amount(balance.free)
    reserved = pack_amount(balance.reserved)
    return snapshot.BALANCE.pack(balance.account, balance.asset, free, reserved)


def _some(records: Iterable[bytes]) -> Iterator[list[bytes]]:
    """Split records into full blocks, followed by one block that is not full and may be empty."""
    records = iter(records)
    while True:
        block = list(islice(records, _BLOCK))
        yield block
        if len(block) < _BLOCK:
            return


def _counted(count: int, records: Iterable[bytes]) -> Iterator[bytes]:
    """The records, prefixed with their count."""
    yield _COUNT.pack(count)
    yield from (b"".join(block) for block in _some(records) if block)


def _blocks(records: Iterable[bytes]) -> Iterator[bytes]:
    """The records in blocks with the same header as order blocks, and a terms count of 0."""
    return (_COUNTS.pack(len(block), 0) + b"".join(block) for block in _some(records))


def _sized(records: Iterable[bytes]) -> Iterator[bytes]:
    """The records in blocks, each prefixed with its size in bytes; a size of 0 marks the end."""
    for block in _some(records):
        data = b"".join(block)
        if data:
            yield _COUNT.pack(len(data)) + data
    yield _COUNT.pack(0)
