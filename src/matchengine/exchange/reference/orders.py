"""An order, and the arithmetic of its prices."""

from __future__ import annotations

import heapq
from collections.abc import Generator, Iterable, Iterator
from typing import Final

import msgspec

from matchengine.exchange import levels
from matchengine.exchange.codec import Attributes
from matchengine.exchange.snapshot import PER_LOT
from matchengine.exchange.types import FLOATING, MAX_INT64, OrdStatus, OrdType, Peg, Reason, Side, TimeInForce

#: These stand in the place of a peg: for a market order that waits for the next auction, and for a limit order that
#: waits for the closing auction.
AT_MARKET: Final = FLOATING + OrdType.MARKET
FOR_CLOSE: Final = FLOATING + TimeInForce.AT_THE_CLOSE
#: A whole price in the hundredths of a percent by which a stop may trail.
WHOLE_PRICE: Final = 10_000

# Python 3.11 needs ten times as long for a member of an enum as for a name, and each command asks for these often.
BUY: Final = int(Side.BUY)
SELL: Final = int(Side.SELL)
NO_REASON: Final = Reason.NONE

#: The kinds of resting orders, in the order of :attr:`Order.rank`.
_DISPLAYED: Final = 0
_STOP: Final = 1
_HIDDEN: Final = 2


# No order refers to another one, so the garbage collector need not visit a million of them.
class Order(msgspec.Struct, gc=False):
    """An order is displayed in the book, waits for its ``stop`` price, or is hidden because it has a ``peg``.

    ``price`` is its limit, or 0.  ``leaves`` is all that is left, and ``shown`` the part that trades next; an iceberg
    shows ``display`` at a time.
    """

    order_id: int
    account: int
    cl_ord_id: int
    instrument: int
    side: int
    price: int
    leaves: int
    cum: int = 0
    shown: int = 0
    display: int = 0
    #: An order with a lower place is earlier in its queue.
    place: int = 0
    self_trade: int = 0
    expire_time: int = 0
    #: Whether it ends with the trading day.
    is_for_day: bool = False
    is_for_auction: bool = False
    is_for_opening: bool = False
    #: The id of the order that is cancelled if this one trades, is triggered or ends, and the other way round.
    oco_leg: int = 0
    #: Whether that has happened to the other leg, so that this leg is about to be cancelled.
    oco_cancel_pending: bool = False

    #: What is locked for it, or for it and its OCO leg together.
    held: int = 0
    #: The price at which a buy without a limit holds funds while it waits.
    hold_price: int = 0
    #: The millionths of a unit by which its fees so far were rounded up.  They count towards its next fee.
    fee_rounding: int = PER_LOT

    # These count only while a new order takes.
    #: Whether what is left then is cancelled.
    is_immediate: bool = False
    #: What it must trade at once, or else nothing.
    least: int = 0
    #: The ticks times lots that an order by amount has left.
    budget: int | None = None

    stop: int = 0
    #: Whether the stop price was reached before the order could be triggered: then any price triggers it.
    is_reached: bool = False
    is_take_profit: bool = False
    #: For a trailing stop: ticks or, below 0, hundredths of a percent; and the best price since it has been active.
    distance: int = 0
    mark: int = 0
    #: The price for which a trailing stop waits before it is active, or 0.
    activation: int = 0
    #: Whether that price is on the side of a loss.
    waits_for_loss: bool = False

    #: A floating Peg, AT_MARKET or FOR_CLOSE.
    peg: int = 0
    peg_offset: int = 0

    # The rest is for full reports.  Only two rules read it: a REPLACE may keep the choices in ``flags``, and the
    # limits on open stops and OCO pairs count orders by ``ord_type`` and ``attributes``.
    quantity: int = 0
    entry_time: int = 0
    update_time: int = 0
    ord_type: int = OrdType.LIMIT
    time_in_force: int = TimeInForce.GTC
    flags: int = 0
    #: The ticks times lots of all fills; None if a fill is not known.
    notional: int | None = 0
    attributes: Attributes | None = None

    @property
    def pays_as_it_goes(self) -> bool:
        """Whether it is a buy that holds nothing while it takes, and pays for each fill out of the free balance.

        A buy by amount does so even with a limit.  A hold at the limit would be more than the amount, so an account
        could not spend its whole balance.
        """
        return self.side == BUY and (not self.price or self.budget is not None)

    @property
    def status(self) -> OrdStatus:
        """The status of an order that stays open."""
        return OrdStatus.PARTIALLY_FILLED if self.cum else OrdStatus.NEW

    @property
    def is_floating(self) -> bool:
        """Whether its price follows the book."""
        return self.peg not in (0, AT_MARKET, FOR_CLOSE)

    @property
    def stop_side(self) -> int:
        """The side among whose stops it waits: a take-profit order is reached like a stop of the other side."""
        return opposite(self.side) if self.is_take_profit else self.side

    @property
    def activation_side(self) -> int:
        """The side among whose inactive stops it waits: BUY for falling prices, and SELL for rising ones."""
        return opposite(self.side) if self.waits_for_loss else self.side

    @property
    def key(self) -> int:
        """The number by which it queues among orders of its kind, the lowest first.

        In the book that is the better price, among hidden orders the further limit, among stops the nearer stop price
        or activation price.
        """
        if self.activation:
            return price_key(self.activation_side, self.activation)
        if self.stop:
            side = self.stop_side
            stop = nearest_stop(side) if self.is_reached else self.stop
            return -price_key(side, stop)
        if self.price:
            return price_key(self.side, self.price)
        any_price = MAX_INT64 if self.side == BUY else 1
        return price_key(self.side, any_price)

    @property
    def rank(self) -> tuple[int, ...]:
        """The order of mass cancellations: displayed orders of all instruments, then stops, then hidden orders."""
        if self.stop:
            queue = self.activation_side if self.activation else -self.stop_side
            return _STOP, self.instrument, queue, self.key, self.place
        kind = _HIDDEN if self.peg else _DISPLAYED
        return kind, self.instrument, self.side, self.peg, self.peg_offset, self.key, self.place


def by_rank(orders: Iterable[Order]) -> Generator[None, None, Iterator[Order]]:
    """Resting orders by the ranks that they have now; through a heap, because a sort could not pause."""
    heap: list[tuple[tuple[int, ...], Order]] = []
    for order in orders:
        heapq.heappush(heap, (order.rank, order))
        yield
    popped = (heapq.heappop(heap) for _ in range(len(heap)))
    return (order for _rank, order in popped)


def can_pair(waits: bool, other_waits: bool, level: int) -> bool:
    """Whether two orders can be OCO legs, by which of them wait.  Two in the book could both be part of one fill."""
    if waits and other_waits:
        return level >= levels.TWO_STOP_LEGS
    return waits or other_waits


def opposite(side: int) -> int:
    """The other side."""
    return SELL if side == BUY else BUY


def price_key(side: int, price: int) -> int:
    """A number that is lower for the price that is better among the orders of a side."""
    return -price if side == BUY else price


def nearest_stop(side: int) -> int:
    """The stop price that every trade reaches."""
    return 1 if side == BUY else MAX_INT64


def pegged(side: int, peg: int, offset: int, own: int, other: int) -> int:
    """The price of a pegged order by the best prices of both sides (0: none), or 0 if there is none."""
    base = _reference_price(side, peg % FLOATING, own, other)
    price = base + offset
    is_price = base and 0 < price <= MAX_INT64
    return price if is_price else 0


def _reference_price(side: int, peg: int, own: int, other: int) -> int:
    """The price that a peg refers to, or 0."""
    if peg == Peg.PRIMARY:
        return own
    if peg == Peg.MARKET:
        return other
    if peg == Peg.MIDPOINT and own and other:
        # Half a tick is rounded away from the other side, so that two such orders do not cross.
        half = abs(own - other) // 2
        return own + half if side == BUY else own - half
    return 0


def limited(side: int, price: int, limit: int) -> int:
    """A price, held back by an order's limit (0: none)."""
    if not limit:
        return price
    return min(price, limit) if side == BUY else max(price, limit)


def trailed(side: int, mark: int, distance: int, level: int) -> int:
    """The stop price at a distance from a mark, or 0 if there is none."""
    ticks = distance
    if distance < 0:
        ticks, rest = divmod(mark * -distance, WHOLE_PRICE)
        # Rounded down, a distance would trigger before the price has moved that far, or even at the mark itself.
        if rest and level >= levels.ROUNDED_UP_TRAILS:
            ticks += 1
    stop = mark + ticks if side == BUY else mark - ticks
    is_price = mark and 0 < stop <= MAX_INT64
    return stop if is_price else 0
