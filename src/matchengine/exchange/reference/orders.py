"""An order, and the arithmetic of its prices.

Bids rank from high to low and asks from low to high.  So that one kind of queue serves both, a price is turned into a
key, which is negated for bids: the lowest key always comes first.
"""

import heapq
from collections.abc import Generator, Iterable, Iterator
from typing import Final

import msgspec

from matchengine.exchange import levels
from matchengine.exchange.codec import Attributes
from matchengine.exchange.snapshot import PER_LOT
from matchengine.exchange.types import FLOATING, MAX_INT64, OrdStatus, OrdType, Peg, Reason, Side, TimeInForce

#: Pseudo-pegs for orders that wait outside the book: a market order that waits for the next auction, and a limit order
#: that waits for the closing auction.
AT_MARKET: Final = FLOATING + OrdType.MARKET
FOR_CLOSE: Final = FLOATING + TimeInForce.AT_THE_CLOSE
#: 100 % in basis points, the unit in which a stop trails by percentage.
WHOLE_PRICE: Final = 10_000

# Looking up an enum member takes longer than a global, and every command uses these often.
BUY: Final = int(Side.BUY)
SELL: Final = int(Side.SELL)
NO_REASON: Final = Reason.NONE

#: The kinds of resting orders, in the order of :attr:`Order.rank`.
_DISPLAYED: Final = 0
_STOP: Final = 1
_HIDDEN: Final = 2


# No order refers to another one, so the garbage collector need not visit a million of them.
class Order(msgspec.Struct, gc=False):
    """An order, which is displayed in the book, waits for its ``stop`` price, or is hidden because it has a ``peg``.

    ``price`` is the limit price, or 0.  ``leaves`` and ``cum`` are FIX's LeavesQty and CumQty.  ``shown`` is the part
    of ``leaves`` that can trade next; an iceberg shows slices of ``display``.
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
    #: Time priority: an order with a lower place is earlier in its queue.
    place: int = 0
    self_trade: int = 0
    expire_time: int = 0
    #: Whether the order expires at the end of the trading day.
    is_for_day: bool = False
    is_for_auction: bool = False
    is_for_opening: bool = False
    #: The id of the other OCO leg.  When either leg trades, is triggered or ends, the other is cancelled.  Below the
    #: level UNFILLED_LEGS, the other leg stays open if a new leg cannot fill its minimum quantity.
    oco_leg: int = 0
    #: Whether the other leg has traded, been triggered or ended, so that this leg is about to be cancelled.
    oco_cancel_pending: bool = False

    #: The funds locked for this order, or for this order and its OCO leg together.
    held: int = 0
    #: The price at which a buy without a limit holds funds while it waits.
    hold_price: int = 0
    #: The millionths of a unit that are credited to the next fee: those that the order began with, plus the rounding of
    #: its fees so far.  The value PER_LOT marks an order entered below the level RUNNING_FEES, whose hold rounds the
    #: fee for each lot.
    fee_rounding: int = PER_LOT

    # The next three fields matter only while a new order is the taker.
    #: Whether the remainder is cancelled instead of resting.
    is_immediate: bool = False
    #: The minimum quantity (FIX's MinQty): unless this much can fill immediately, nothing trades.
    least: int = 0
    #: The notional, in ticks times lots, that an order by amount has left to trade.
    budget: int | None = None

    stop: int = 0
    #: Whether the stop price was reached while the order could not yet be triggered.  Any price then triggers it.
    is_reached: bool = False
    is_take_profit: bool = False
    #: For a trailing stop: the distance, in ticks if positive and in basis points if negative, and the mark, which is
    #: the most favourable price since the stop became active.
    distance: int = 0
    mark: int = 0
    #: The price at which a trailing stop becomes active; 0 once it is active.
    activation: int = 0
    #: Whether the activation price is reached by an adverse move instead of a favourable one.
    waits_for_loss: bool = False

    #: A floating Peg, AT_MARKET or FOR_CLOSE.
    peg: int = 0
    peg_offset: int = 0

    # The remaining fields are for full reports.  In this package, only two rules read them: a REPLACE may inherit
    # ``flags``, and the limits on open stops and OCO pairs count orders by ``ord_type`` and ``attributes``.
    quantity: int = 0
    entry_time: int = 0
    update_time: int = 0
    ord_type: int = OrdType.LIMIT
    time_in_force: int = TimeInForce.GTC
    flags: int = 0
    #: The total notional of the fills, in ticks times lots.  None if the order had fills when it was loaded from a
    #: snapshot below the level RECORDED_ORDERS, or when that level began.
    notional: int | None = 0
    attributes: Attributes | None = None

    @property
    def pays_as_it_goes(self) -> bool:
        """Whether this is a buy that has no hold as a taker, and pays for each fill out of the free balance.

        Market buys do so, and buys by amount even if they have a limit.  A hold at the limit price would exceed the
        amount, so an account could not spend its whole balance.
        """
        return self.side == BUY and (not self.price or self.budget is not None)

    @property
    def status(self) -> OrdStatus:
        """The status of an order that stays open."""
        return OrdStatus.PARTIALLY_FILLED if self.cum else OrdStatus.NEW

    @property
    def is_floating(self) -> bool:
        """Whether the order is a floating peg, whose price follows the book."""
        return self.peg not in (0, AT_MARKET, FOR_CLOSE)

    @property
    def stop_side(self) -> int:
        """The side whose stop queue holds the order: a take-profit order triggers like a stop of the other side."""
        return opposite(self.side) if self.is_take_profit else self.side

    @property
    def activation_side(self) -> int:
        """The side whose inactive queue holds the order: BUY if a falling price activates it, SELL if a rising one."""
        return opposite(self.side) if self.waits_for_loss else self.side

    @property
    def key(self) -> int:
        """The order's sort key in its queue; the lowest key comes first.

        Displayed orders sort by the better price, hidden orders by the more aggressive limit, and stops by the stop
        price or activation price that the market reaches first.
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
        """The sort key for mass cancellations and the end of day: displayed orders, then stops, then hidden orders."""
        if self.stop:
            queue = self.activation_side if self.activation else -self.stop_side
            return _STOP, self.instrument, queue, self.key, self.place
        kind = _HIDDEN if self.peg else _DISPLAYED
        return kind, self.instrument, self.side, self.peg, self.peg_offset, self.key, self.place


def by_rank(orders: Iterable[Order]) -> Generator[None, None, Iterator[Order]]:
    """Sort resting orders by their current rank.  This uses a heap, because ``sorted`` could not pause."""
    heap: list[tuple[tuple[int, ...], Order]] = []
    for order in orders:
        heapq.heappush(heap, (order.rank, order))
        yield
    popped = (heapq.heappop(heap) for _ in range(len(heap)))
    return (order for _rank, order in popped)


def can_pair(waits: bool, other_waits: bool, level: int) -> bool:
    """Whether two orders can be OCO legs, given which of them are untriggered stops.

    At least one must be, because a single sweep could fill two legs that both rest in the book.
    """
    if waits and other_waits:
        return level >= levels.TWO_STOP_LEGS
    return waits or other_waits


def opposite(side: int) -> int:
    """The other side."""
    return SELL if side == BUY else BUY


def price_key(side: int, price: int) -> int:
    """The sort key of a price: on either side, a better price has a lower key."""
    return -price if side == BUY else price


def nearest_stop(side: int) -> int:
    """The stop price that every trade reaches."""
    return 1 if side == BUY else MAX_INT64


def pegged(side: int, peg: int, offset: int, own: int, other: int) -> int:
    """The price of a peg, given the best prices of its own and the other side (0: none); 0 if it has no price."""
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
        # Round a half tick to the passive side, so that a midpoint buy and a midpoint sell do not cross.
        half = abs(own - other) // 2
        return own + half if side == BUY else own - half
    return 0


def limited(side: int, price: int, limit: int) -> int:
    """A price, capped by an order's limit (0: none)."""
    if not limit:
        return price
    return min(price, limit) if side == BUY else max(price, limit)


def trailed(side: int, mark: int, distance: int, level: int) -> int:
    """The stop price that trails ``mark`` by ``distance``, or 0 if that is not a valid price."""
    ticks = distance
    if distance < 0:
        ticks, rest = divmod(mark * -distance, WHOLE_PRICE)
        # A distance that is rounded down would trigger the stop too early, possibly at the mark itself.
        if rest and level >= levels.ROUNDED_UP_TRAILS:
            ticks += 1
    stop = mark + ticks if side == BUY else mark - ticks
    is_price = mark and 0 < stop <= MAX_INT64
    return stop if is_price else 0
