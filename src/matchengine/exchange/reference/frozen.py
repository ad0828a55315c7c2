"""A copy of the state, which becomes the parts of a snapshot; :mod:`matchengine.exchange.snapshot` has their form."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from itertools import chain, islice
from operator import attrgetter
from struct import Struct
from typing import Final

from msgspec.structs import astuple, replace

from matchengine.exchange import levels, snapshot
from matchengine.exchange.client_ids import pack_text
from matchengine.exchange.full_reports import AMOUNT_BYTES, HAS_ATTRIBUTES, HAS_NOTIONAL, pack_amount
from matchengine.exchange.queries import InstrumentAssets, Position
from matchengine.exchange.reference.order_book import OrderBook
from matchengine.exchange.reference.orders import BUY, SELL, Order
from matchengine.exchange.reference.state import State
from matchengine.exchange.types import FLOATING, Limit

#: order id, quantity, entry time, time of the last report, parts, order type, time in force, flags
RECORDED: Final = Struct("<QqqqBBBB")
#: Among those parts: the order has had fills that are not known.
LACKS_FILLS: Final = 16

_COUNT: Final = Struct("<I")
_COUNTS: Final = Struct("<HH")
_NUMBER: Final = Struct("<q")
_BLOCK: Final = 4096


class FrozenState:
    """See :class:`matchengine.exchange.books.FrozenBooks`."""

    def __init__(self, state: State, time: int) -> None:
        accounts, books = state.accounts, state.books.values()
        self._level, self._last_turn = state.level, state.last_turn
        self._days = [(book.instrument, *astuple(book.statistics(time, state.level))) for book in books]
        self._books = [(book.sequence, book.last_price) for book in books]
        self._rules = [(book.instrument, *rule) for book in books for rule in book.rules.in_force()]
        self._steps = [(book.instrument, *step) for book in books for step in book.rules.steps]

        self._sequences, self._positions = accounts.sequences.copy(), accounts.positions.copy()
        self._timers = accounts.all_timers()
        self._limits = {
            account: [(limit, value) for limit in Limit if (value := state.limit(account, limit))]
            for account in {account for account, _ in accounts.limits}
        }
        self._texts = [pack_text(account, text) for account, text in state.texts]
        self._assets = [_assets(book.instrument, book.assets) for book in books if book.assets]
        self._balances = [(*at, each.free, each.reserved) for at, each in state.funds.balances.items()]

        self._hidden = _copy(order for book in books for side in book.sides.values() for order in side.hidden_orders())
        self._displayed = [_copy(chain(book.sides[BUY].displayed, book.sides[SELL].displayed)) for book in books]
        self._stops = [_copy(book.stops()) for book in books]
        self._endings = [snapshot.ENDING.pack(order.order_id, order.expire_time) for order in state.expiries]
        self._trails = [_trails(book) for book in books]

    def statistics(self) -> bytes:
        """See the contract."""
        return b"".join(snapshot.STATISTICS.pack(*day) for day in self._days if day[-1])

    def accounts(self) -> Iterator[bytes]:
        """See the contract."""
        if self._level >= levels.SEQUENCES:
            yield b"".join(_NUMBER.pack(number) for book in self._books for number in book)
            yield from _counted(
                len(self._sequences), (snapshot.ACCOUNT.pack(*each) for each in self._sequences.items())
            )
        if self._level >= levels.RULES_AND_LIMITS:
            yield from _counted(len(self._rules), (snapshot.RULE.pack(*rule) for rule in self._rules))
            yield from _counted(len(self._timers), (snapshot.ACCOUNT.pack(*timer) for timer in self._timers))
            limits = [(account, *limit) for account in self._sequences for limit in self._limits.get(account, ())]
            yield from _counted(len(limits), (snapshot.LIMIT.pack(*limit) for limit in limits))
            yield from _counted(
                len(self._positions), (_position(*at, each, self._level) for at, each in self._positions.items())
            )
            yield from _sized(self._texts)
        if self._level >= levels.BALANCES:
            yield from _counted(len(self._assets), self._assets)
            balances = sorted(each for each in self._balances if any(each[2:]))
            yield from _counted(len(balances), (_balance(*each) for each in balances))

    def orders(self) -> Iterator[bytes]:
        """See the contract."""
        if self._level >= levels.HIDDEN_ORDERS:
            yield from _counted(len(self._steps), (snapshot.STEP.pack(*step) for step in self._steps))
            yield _NUMBER.pack(self._last_turn)
            layout = snapshot.hidden_layout(self._level)
            yield from _blocks(_pack(layout, _hidden(order)) for order in self._hidden)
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
        layout, of_terms = snapshot.order_layout(self._level), snapshot.terms_layout(self._level)
        for start in range(0, len(orders) + 1, _BLOCK):
            records, more = [], []
            for order in orders[start : start + _BLOCK]:
                terms, cum = _terms(order), order.cum
                if any(terms):
                    more.append(_pack(of_terms, terms))
                    # The sign says that terms follow.  Less 1, because 0 has no sign.
                    cum = -1 - cum
                leaves = order.leaves if order.stop else order.shown
                fields = order.order_id, order.cl_ord_id, order.account, order.key, leaves, cum, _flags(order)
                records.append(_pack(layout, (*fields, order.fee_rounding)))
            yield _COUNTS.pack(len(records), len(more)) + b"".join(records + more)

    def recorded(self) -> Iterator[bytes]:
        """See the contract."""
        if self._level >= levels.RECORDED_ORDERS:
            orders = sorted(chain(self._hidden, *self._displayed, *self._stops), key=attrgetter("order_id"))
            yield from _sized(map(pack_recorded, orders))


def pack_recorded(order: Order) -> bytes:
    """What only full reports say about an open order."""
    parts, rest = LACKS_FILLS if order.notional is None else 0, b""
    if order.notional:
        parts |= HAS_NOTIONAL
        rest += order.notional.to_bytes(AMOUNT_BYTES, "little")
    if order.attributes:
        parts |= HAS_ATTRIBUTES
        rest += order.attributes.pack()
    times, how = (order.entry_time, order.update_time), (order.ord_type, order.time_in_force, order.flags)
    return RECORDED.pack(order.order_id, order.quantity, *times, parts, *how) + rest


def _copy(orders: Iterable[Order]) -> list[Order]:
    # Not ``map``, within which no other thread can run.
    return [replace(order) for order in orders]


def _pack(layout: Struct, fields: tuple[int, ...]) -> bytes:
    """The layouts of lower levels lack the last fields.  Each has one letter in the format."""
    return layout.pack(*fields[: len(layout.format) - 1])


def _flags(order: Order) -> int:
    waits = snapshot.TAKES_PROFIT * order.is_take_profit | snapshot.NOT_ACTIVE * bool(order.activation)
    return snapshot.FOR_DAY * order.is_for_day | waits | snapshot.WAITS_FOR_LOSS * order.waits_for_loss


def _terms(order: Order) -> tuple[int, ...]:
    if order.stop:
        hidden = order.distance if order.activation else order.stop * order.is_reached
        return order.display, hidden, order.price, order.self_trade, order.oco_leg, order.hold_price
    auction = snapshot.OPENING_ONLY if order.is_for_opening else snapshot.AUCTION_ONLY * order.is_for_auction
    return order.display, order.leaves - order.shown, 0, auction, order.oco_leg, 0


def _hidden(order: Order) -> tuple[int, ...]:
    return (
        order.order_id, order.cl_ord_id, order.account, order.instrument, order.price, order.display, order.leaves,
        order.cum, order.place, order.peg - FLOATING, order.peg_offset, order.side, order.self_trade, _flags(order),
        order.fee_rounding,
    )  # fmt: skip


def _trails(book: OrderBook) -> list[bytes]:
    orders = chain(book.sides[BUY].trailing, book.sides[SELL].trailing)
    return [snapshot.TRAIL.pack(order.order_id, order.mark, order.distance) for order in orders]


def _position(account: int, instrument: int, position: Position, level: int) -> bytes:
    *sums, quantity, notional, exposure, quote_fees, fee_rounding = astuple(position)
    sums += [quote_fees] if level >= levels.BALANCES else []
    # In two's complement.  Only a damaged snapshot brings sums that exceed their bytes.
    packed = ((each % 256**snapshot.SUM_BYTES).to_bytes(snapshot.SUM_BYTES, "little") for each in sums)
    rounding = [fee_rounding] if level >= levels.RUNNING_FEES else []
    return snapshot.position_layout(level).pack(account, instrument, quantity, notional, exposure, *packed, *rounding)


def _assets(instrument: int, assets: InstrumentAssets) -> bytes:
    fees = assets.fee_account, assets.is_fee_received, assets.max_fee
    units = pack_amount(assets.base_per_lot), pack_amount(assets.quote_per_amount)
    return snapshot.ASSETS.pack(instrument, assets.base, assets.quote, *fees, *units)


def _balance(account: int, asset: int, free: int, reserved: int) -> bytes:
    return snapshot.BALANCE.pack(account, asset, pack_amount(free), pack_amount(reserved))


def _some(records: Iterable[bytes]) -> Iterator[list[bytes]]:
    """Full blocks of records, then one that is not full, and may be empty."""
    records = iter(records)
    while len(block := list(islice(records, _BLOCK))) == _BLOCK:
        yield block
    yield block


def _counted(count: int, records: Iterable[bytes]) -> Iterator[bytes]:
    yield _COUNT.pack(count)
    yield from (b"".join(block) for block in _some(records) if block)


def _blocks(records: Iterable[bytes]) -> Iterator[bytes]:
    return (_COUNTS.pack(len(block), 0) + b"".join(block) for block in _some(records))


def _sized(records: Iterable[bytes]) -> Iterator[bytes]:
    yield from (_COUNT.pack(len(data)) + data for block in _some(records) if (data := b"".join(block)))
    yield _COUNT.pack(0)
