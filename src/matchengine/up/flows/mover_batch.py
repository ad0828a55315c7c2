"""The commands with which two of the venue's own accounts set a book and move a price, for :mod:`price_mover`."""

import math
from collections import Counter
from collections.abc import Iterable, Iterator
from itertools import pairwise
from typing import Final, NamedTuple

from matchengine.errors import RefusedError
from matchengine.exchange.codec import CommandRecord
from matchengine.exchange.types import CommandType, OrdType, TimeInForce
from matchengine.up.flows.backstop import backstop
from matchengine.up.flows.market_access import MarketView, UserOrder
from matchengine.up.flows.order_rules import OrderRules
from matchengine.up.traders.agents import AGENTS
from matchengine.up.venue_file.model import first_account
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client.arguments import phase_name
from matchengine.venue.client.exchange import BUY, SELL

DOWN: Final = -1
UP: Final = 1
#: The side that drives a price in a direction.
DRIVER: Final = {DOWN: SELL, UP: BUY}
#: The standard book: how far its price levels are from the price, in basis points but at least a tick apart, and the
#: notional of each in the quote asset.
_LEVELS_BP: Final = (0, 1, 2, 5, 10)
_LEVEL_NOTIONAL: Final = 100_000
#: The notional of one side.
BOOK_NOTIONAL: Final = len(_LEVELS_BP) * _LEVEL_NOTIONAL
#: The last price level of a deep book has as much as this many others, which is beyond Binance's largest market orders.
_DEEP_LEVELS: Final = 500
_MAX_BAND_STEPS: Final = 10_000


class MarketModel(NamedTuple):
    """How the venue's own orders treat those of users."""

    #: Whether a resting order fills only when the price trades through it.
    fills_through: bool = False
    #: A price above the pivot is the best ask, and any other is the best bid.  With 0, it lies between the two.
    pivot: int = 0
    #: Whether the last price level of the book takes the rest of a large order, as a real book would.
    is_deep: bool = False


USUAL_MODEL: Final = MarketModel()


def first_on_the_way(prices: Iterable[int], start: int, goal: int) -> int:
    """The first of the prices on the way, without its two ends; 0 if there is none."""
    ahead = (price for price in prices if min(start, goal) < price < max(start, goal))
    return min(ahead, key=lambda price: abs(price - start), default=0)


def cancellations(instrument: int) -> list[CommandRecord]:
    """The commands that cancel all of the venue's own orders in an instrument."""
    first = first_account(instrument)
    return [_cancellation(instrument, account) for account in range(first, first + AGENTS)]


def _cancellation(instrument: int, account: int) -> CommandRecord:
    return CommandRecord(CommandType.CANCEL_ALL, instrument=instrument, account=account)


def level_lots(rules: OrderRules, price: int) -> int:
    """The quantity of each price level in the standard book around ``price``."""
    return math.ceil(_LEVEL_NOTIONAL / (price * rules.unit))


def book_lots(rules: OrderRules, price: int, model: MarketModel) -> list[int]:
    """The quantities of one side of that book, the best price level first, before the limit on an order's size."""
    lots = [level_lots(rules, price)] * len(_LEVELS_BP)
    if model.is_deep:
        lots[-1] *= _DEEP_LEVELS
    return lots


def _is_unreached(side: int, limit: int, price: int) -> bool:
    return limit < price if side == BUY else limit > price


def _stops_in(view: MarketView) -> list[UserOrder]:
    return [order for order in view.orders if order.stop_price or order.is_trailing]


def _pauses_in(view: MarketView) -> set[int]:
    pauses = set(view.risks.liquidation_prices)
    for order in _stops_in(view):
        pauses |= {order.stop_price, order.activation_price}
    if view.status.instrument.contract_asset:
        pauses |= {order.price for order in view.orders}
    return pauses - {0}


def _stop_lots_in(view: MarketView) -> int:
    """At least as much as all stops could trade."""
    if view.risks.conditional_orders:
        # One that closes a position has no quantity, and the other orders may first enlarge that position.
        return view.risks.position_lots + sum(order.lots for order in view.orders)
    return sum(order.lots for order in _stops_in(view))


class MoverBatch:
    """Commands for the market of ``view``.  Prices are ticks, quantities lots.

    The maker's orders rest, and the taker's are immediate.
    """

    def __init__(self, view: MarketView, model: MarketModel = USUAL_MODEL) -> None:
        self._model = model
        self.status = view.status
        self.rules = view.rules
        self.phase = view.status.rules.phase
        self.is_contract = bool(view.status.instrument.contract_asset)
        self.is_pro_rata = view.status.rules.pro_rata
        self.clear_prices = view.clear_prices()
        self._instrument = view.status.instrument.instrument
        self._orders = view.orders
        self._maker = first_account(self._instrument)
        self._taker = self._maker + 1
        self.commands = cancellations(self._instrument)
        #: The prices that the index takes before the command at each position.
        self._index_paths: dict[int, list[int]] = {0: []}
        self._mark_triggers = view.risks.mark_triggers
        #: What the orders could hold of each account's base asset, in lots.
        self._lots = Counter[int]()
        #: The same for the quote asset, in ticks times lots.
        self._notional = Counter[int]()
        #: The prices at which a move has to trade.
        self.pauses = _pauses_in(view)
        self._stop_lots = _stop_lots_in(view)
        #: (price, lots) of all that may rest on each side.  Much counts twice, but hidden quantities are included.
        self._resting: dict[pb.Side, list[tuple[int, int]]] = {}
        for side, shown in (BUY, view.bids), (SELL, view.asks):
            self._resting[side] = [*shown, *((each.price, each.lots) for each in view.orders if each.side == side)]
        best = [levels[0][0] for levels in (view.bids, view.asks) if levels]
        self._best_bid = view.bids[0][0] if view.bids else 0
        middle = sum(best) // len(best) if best else 0
        #: Where the commands so far leave the price; 0 in a market without a trade and without a book.
        self.price = view.index_price or view.last_price or middle
        #: The price of the last trade that the commands so far make between the two accounts; 0 without one.
        self.traded_price = 0
        self._last_price = view.last_price
        self._stop_prices = {each.stop_price for each in view.orders}
        #: The side and the price of each limit order of a user that the commands so far leave in the book.
        self._limits = {(each.side, each.price) for each in view.orders if each.is_plain_limit}

    def orders_at(self, side: pb.Side, price: int) -> int:
        """How many users' orders have this side and price."""
        return sum((each.side, each.price) == (side, price) for each in self._orders)

    def lots_left(self, order_id: int, price: int) -> int:
        """What is open of a user's order; 0 if it has ended, or has another price now."""
        return sum(each.lots for each in self._orders if (each.order_id, each.price) == (order_id, price))

    def approach(self, goal: int, *, is_gap: bool = False) -> None:
        """Trade at each pause before ``goal``, and wherever the dynamic band requires a step."""
        rules = self.rules
        self.require_reachable(goal)
        direction = UP if goal > self.price else DOWN
        while self.price:
            # A trailing stop may be between two prices of the tick table.
            steps = [] if is_gap else [rules.rounded(price, direction) for price in self.pauses]
            if rules.band:
                steps.append(rules.rounded(self.price + direction * rules.band_step, direction))
            nearest = first_on_the_way(steps, self.price, goal)
            if not nearest:
                return
            self.trade_at(nearest)

    def require_reachable(self, goal: int) -> None:
        """Raise RefusedError if the phase or a band keeps the price from ``goal``."""
        rules = self.rules
        symbol = self.status.instrument.symbol
        text = rules.price_text
        if self.phase != pb.PHASE_CONTINUOUS:
            raise RefusedError(f"{symbol} is in the phase {phase_name(self.phase)}; this needs continuous trading")
        if not rules.is_in_static_band(goal):
            raise RefusedError(
                f"price: {text(goal)} is beyond the static band of {symbol}, which is {text(rules.static_band)} around "
                f"{text(rules.reference_price)}; widen static_band, or set another reference_price first"
            )
        has_dynamic_band = rules.band and self.price
        if has_dynamic_band and abs(goal - self.price) > _MAX_BAND_STEPS * rules.band:
            raise RefusedError(
                f"price: {text(goal)} is more than {_MAX_BAND_STEPS} times the band of {symbol}, {text(rules.band)}, "
                f"away from {text(self.price)}"
            )

    def arrive(self, price: int, lots: int) -> None:
        """Trade at the end of a move, or a tick short of it if an order rests there that a touch must not fill."""
        # A stop at the same price has to trigger, because sparing it would favour its owner.
        must_spare = self._model.fills_through and price not in self._stop_prices
        back = self._direction_from_limit(price) if must_spare else 0
        if not back:
            self.trade_at(price, lots)
            return
        short = self.rules.next_price(price, back)
        is_on_the_way = back * ((self.traded_price or self._last_price) - short) >= 0
        if is_on_the_way and self._direction_from_limit(short) != -back:
            self.trade_at(short, lots, index_price=price)
        else:
            self.move_index(price, must_wait=self.must_index_wait(price))
        self.price = price

    def _direction_from_limit(self, price: int) -> int:
        """Where the other side of the book is, seen from a user's limit order at ``price``; 0 without such an order."""
        if (BUY, price) in self._limits:
            return UP
        return DOWN if (SELL, price) in self._limits else 0

    def trade_at(self, price: int, lots: int = 0, *, index_price: int = 0) -> None:
        """Fill the orders that are in the way, and make a trade at ``price``, where the index usually goes too."""
        index_price = index_price or price
        direction = UP if price > self.price else DOWN
        driver = DRIVER[direction]
        other = DRIVER[-direction]
        lots = max(lots, self.rules.min_lots(price))
        self.rules.check_size("quantity", lots, price)
        must_wait = self.must_index_wait(index_price)
        self.surround(price, direction, is_shown=must_wait)
        # Before the maker's order, so that a user's order at this price is filled in one piece.
        self.take(driver, price, self._crossed(driver, price))
        self.offer(other, price, self._crossed(other, price) + self._stop_lots + lots)
        self.move_index(index_price, must_wait=must_wait)
        self.take(driver, price, lots)
        self._cancel_maker()
        self.traded_price = price
        self._limits = {(side, limit) for side, limit in self._limits if _is_unreached(side, limit, price)}

    def must_index_wait(self, price: int) -> bool:
        """Whether the mark, on its way to ``price``, triggers a stop that needs a book or passes an unfilled order."""
        if not self.is_contract:
            return False
        low, high = sorted((self.price, price))
        triggers_stop = any(low <= trigger <= high for trigger in self._mark_triggers)
        passes_order = any(low < order.price < high and not order.stop_price for order in self._orders)
        passes_touched_order = self._direction_from_limit(self.price) * (price - self.price) < 0
        return triggers_stop or passes_order or passes_touched_order

    def move_index(self, price: int, *, must_wait: bool) -> None:
        """Let a contract's index take ``price``: after the commands so far, or else without dividing them."""
        position = len(self.commands) if must_wait else max(self._index_paths)
        self._index_paths.setdefault(position, []).append(price)

    def parts(self) -> Iterator[tuple[list[int], list[CommandRecord]]]:
        """The prices that the index takes, each time with the commands that follow."""
        for start, end in pairwise([*self._index_paths, len(self.commands)]):
            yield self._index_paths[start], self.commands[start:end]

    def surround(self, price: int, direction: int, *, is_shown: bool = False) -> None:
        """Fill the orders up to the neighbours of ``price``, and offer enough there for all stops.

        If the batch is divided after this, the book ``is_shown`` to users, and has something for their orders too.
        """
        lots = self._stop_lots
        if is_shown:
            lots += min(level_lots(self.rules, price), self._max_lots(price))
        # The far side first: an order that is filled on the way may trigger a stop.
        for towards in (direction, -direction):
            side = DRIVER[-towards]
            neighbour = self.rules.next_price(price, towards)
            if self.rules.allows(neighbour):
                self.offer(side, neighbour, self._crossed(side, neighbour) + lots)
        self.price = price

    def quote(self) -> None:
        """Replace the maker's orders by the standard book, which depends only on the price and the model."""
        rules = self.rules
        middle = self.price
        self._cancel_maker()
        quantities = book_lots(rules, middle, self._model)
        for direction in (DOWN, UP):
            min_distance = 0 if direction == self._side_at_price() else 1
            for distance_bp, lots in zip(_LEVELS_BP, quantities, strict=True):
                distance = max(min_distance, middle * distance_bp // 10_000)
                price = rules.rounded(middle + direction * distance, direction)
                min_distance = abs(price - middle) + 1
                if rules.allows(price):
                    self.offer(DRIVER[-direction], price, min(lots, self._max_lots(price)))

    def _side_at_price(self) -> int:
        """UP if the asks begin at the price itself, DOWN if the bids do, and 0 if neither does."""
        if not self._model.pivot:
            return 0
        # The book must not cross a user's order there.
        return -self._direction_from_limit(self.price) or (UP if self.price > self._model.pivot else DOWN)

    def offer(self, side: pb.Side, price: int, lots: int) -> None:
        """Add orders of the maker."""
        self._add(self._maker, TimeInForce.GTC, side, price, lots)

    def take(self, side: pb.Side, price: int, lots: int) -> None:
        """Add orders of the taker."""
        self._add(self._taker, TimeInForce.IOC, side, price, lots)

    def take_exactly(self, side: pb.Side, price: int, lots: int) -> None:
        """Take ``lots`` that rest at the best price, which is ``price``, even below the minimum notional."""
        rules = self.rules
        if lots >= rules.min_lots(price):
            self.take(side, price, lots)
            return
        # A larger order would fill too much, or reach the next user's order.  A market order has no minimum notional.
        self._append(self._taker, OrdType.MARKET, TimeInForce.IOC, side, price, max(lots, rules.min_quantity))

    def holds(self) -> list[tuple[int, int, int]]:
        """What the commands could hold, as :func:`provide` takes it."""
        return [(account, lots, self._notional[account]) for account, lots in self._lots.items()]

    def _crossed(self, side: pb.Side, price: int) -> int:
        """At least as much as an order could trade at once."""
        if side == BUY:
            return sum(lots for ask, lots in self._resting[SELL] if ask <= price)
        return sum(lots for bid, lots in self._resting[BUY] if bid >= price or not bid)

    def _max_lots(self, price: int) -> int:
        return self.rules.max_lots(max(price, self._best_bid))  # at which a sell order is valued

    def _add(self, account: int, time_in_force: TimeInForce, side: pb.Side, price: int, lots: int) -> None:
        """As many orders as the instrument's maximum requires; none for no lots."""
        rules = self.rules
        max_lots = self._max_lots(price)
        parts = (lots + max_lots - 1) // max_lots
        for part in range(parts):
            share = (lots + part) // parts
            size = max(share, rules.min_lots(price))
            self._append(account, OrdType.LIMIT, time_in_force, side, price, size)

    def _append(
        self, account: int, ord_type: OrdType, time_in_force: TimeInForce, side: pb.Side, price: int, lots: int
    ) -> None:
        """Add an order that trades at ``price``, and count what it could hold."""
        self._lots[account] += lots
        self._notional[account] += lots * price
        order = CommandRecord(
            CommandType.NEW,
            side=side,
            ord_type=ord_type,
            time_in_force=time_in_force,
            instrument=self._instrument,
            account=account,
            cl_ord_id=len(self.commands),
            price=price if ord_type == OrdType.LIMIT else 0,
            quantity=lots,
        )
        self.commands.append(order)

    def _cancel_maker(self) -> None:
        self.commands.append(_cancellation(self._instrument, self._maker))


def standard_book(view: MarketView, price: int, model: MarketModel) -> list[CommandRecord]:
    """The commands that lay the book around a price in a market that has none."""
    batch = MoverBatch(view._replace(last_price=price, index_price=0), model)
    batch.quote()
    return [command for command in batch.commands if command.type == CommandType.NEW]


class SpikeBatch(MoverBatch):
    """Commands that take the last price somewhere and back.  The index of a contract stays where it is."""

    def move_index(self, price: int, *, must_wait: bool) -> None:
        """Do nothing, so that the batch is not divided, and liquidates no position."""

    def lots_at(self, side: pb.Side, price: int) -> int:
        """What users' orders in the book have open at this side and price."""
        resting = (each for each in self._orders if not each.stop_price)
        return sum(each.lots for each in resting if (each.side, each.price) == (side, price))

    def trigger(self, stop_price: int) -> None:
        """Trade at a stop price, and return."""
        start = self.price or stop_price
        for price in stop_price, start:
            self.approach(price)
            self.trade_at(price)

    def fill(self, side: pb.Side, price: int, lots: int) -> None:
        """Take ``lots`` of the orders at a price, and return unless that would fill more of them."""
        start = self.price or price
        direction = DOWN if side == BUY else UP
        self.approach(price)
        self.surround(price, direction)
        self.take_exactly(DRIVER[direction], price, lots)
        self._cancel_maker()
        if direction * (price - start) > 0:
            self.approach(start)
            self.trade_at(start)


class LiveContractBatch(MoverBatch):
    """Commands for a contract in real time.  They do not depend on conditional orders, which cost users no margin."""

    def __init__(self, view: MarketView, model: MarketModel, exit_rate: int) -> None:
        resting = [order for order in view.orders if not (order.stop_price or order.is_trailing)]
        super().__init__(view._replace(orders=resting), model)
        self.pauses = set()
        self._exit_rate = exit_rate
        self._has_backstop = False

    def trade_at(self, price: int, lots: int = 0, *, index_price: int = 0) -> None:
        """See :class:`MoverBatch`."""
        self._stop_lots = min(level_lots(self.rules, price), self._max_lots(price))
        self._move_backstop(index_price or price)
        super().trade_at(price, lots, index_price=index_price)

    def must_index_wait(self, price: int) -> bool:  # noqa: ARG002 - of the base class
        """Always, since a mark that is ahead of the backstop would tell users when to trade with it."""
        return True

    def quote(self) -> None:
        """See :class:`MoverBatch`."""
        if not self._has_backstop:
            self._move_backstop(self.price)
        super().quote()

    def _move_backstop(self, price: int) -> None:
        self.commands += backstop(self.rules, self._exit_rate, self.price, price)
        self._has_backstop = True
