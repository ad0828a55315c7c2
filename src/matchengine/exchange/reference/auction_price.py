"""The uncrossing price of an auction.

A call auction leaves the book crossed, and all its trades must take place at one price.  This module builds the
cumulative demand and supply curves, and compares the candidate prices by the four rules of :func:`auction_result`.
"""

from bisect import bisect_left, bisect_right
from collections import Counter
from collections.abc import Generator, Iterable, Iterator
from itertools import chain
from typing import Final, NamedTuple

from matchengine.exchange import levels
from matchengine.exchange.queries import AuctionResult
from matchengine.exchange.reference.funds import affordable, cost
from matchengine.exchange.reference.order_book import OrderBook
from matchengine.exchange.reference.orders import BUY, SELL, Order, opposite, price_key
from matchengine.exchange.reference.state import State
from matchengine.exchange.types import MAX_INT64

_NO_AUCTION: Final = AuctionResult(price=0, quantity=0, surplus=0, surplus_side=0)


class Allowance(NamedTuple):
    """A waiting market buy, and the lots that its funds and its maximum notional allow at a given price."""

    order: Order
    lots: int


class _Outcome(NamedTuple):
    """The executable volume and the imbalance of an auction at a given price."""

    volume: int
    #: Demand minus supply: positive for a buy surplus, negative for a sell surplus.
    surplus: int


def auction_result(state: State, book: OrderBook) -> Generator[None, None, AuctionResult]:
    """The price and volume at which market orders and displayed orders would uncross; icebergs count in full.

    The price is chosen by the largest volume, then the smallest surplus, then the side of the surplus, and then the
    distance from the last price.  Without a last price, the midpoint of the remaining prices is taken.  From the level
    TICK_TABLES on, a price that is not on a valid tick is a candidate only if it is an order's limit, or if it is the
    last price and market orders are priced at it.  From the level PAYABLE_ORDERS on, a market buy counts at each price
    only for the lots that its funds and its maximum notional allow there; see :func:`allowances`.
    """
    bid = _best(book, BUY)
    ask = _best(book, SELL)
    if not 0 < ask <= bid:
        return _NO_AUCTION
    auction = _Auction(state, book, bid, ask)
    yield from auction.add_up()
    surpluses = yield from auction.best_prices()
    if not surpluses:
        return _NO_AUCTION
    price = auction.choose(surpluses)
    outcome = auction.outcome(price)
    return AuctionResult(
        price=price,
        quantity=outcome.volume,
        surplus=abs(outcome.surplus),
        surplus_side=_side_with(outcome.surplus),
    )


def allowances(state: State, book: OrderBook, price: int) -> list[Allowance]:
    """The waiting market buys, each with the lots that its maximum notional and its funds allow at a price.

    The older orders of an account use its funds first.
    """
    assets = book.assets
    found = []
    spent = Counter[int]()
    for order in book.sides[BUY].at_market():
        lots = state.within_notional(order, price)
        if assets:
            free = state.funds.spendable(assets, order) - spent[order.account]
            prepaid = state.credited_to(order)
            lots = min(lots, affordable(assets, assets.max_fee, free, prepaid) // price)
            spent[order.account] += cost(assets, assets.max_fee, price * lots, prepaid)
        found.append(Allowance(order, lots))
    return found


class _Curve:
    """One side's cumulative demand or supply curve: the quantity that is willing to trade at each price."""

    def __init__(self, side: int) -> None:
        self._side = side
        #: The keys of the prices that cross the other side, best first.  ``_sums`` holds the prefix sums of their
        #: quantities.
        self.keys: list[int] = []
        self._sums = [0]

    def add_up(self, book: OrderBook, best: int, worst: int) -> Iterator[None]:
        """Accumulate the orders priced from ``best`` to ``worst``; market orders count at ``best``."""
        orders = book.sides[self._side]
        at_market: Iterable[Order] = orders.at_market()
        limits = ((key, orders.displayed.at(key)) for key in orders.displayed.ordered_keys())
        total = 0
        for key, queue in chain([(price_key(self._side, best), at_market)], limits):
            if key > price_key(self._side, worst):
                break
            for order in queue:
                total += order.leaves
                yield
            self.keys.append(key)
            self._sums.append(total)

    def quantity_at(self, price: int) -> int:
        """The total quantity of the orders that are willing to trade at ``price``."""
        return self._sums[bisect_right(self.keys, price_key(self._side, price))]


class _Auction:
    """The search for the uncrossing price of a book whose best ``bid`` is at or above its best ``ask``."""

    def __init__(self, state: State, book: OrderBook, bid: int, ask: int) -> None:
        self._state = state
        self._book = book
        self._bid = bid
        self._ask = ask
        self._demand = _Curve(BUY)
        self._supply = _Curve(SELL)
        self._has_allowances = state.level >= levels.PAYABLE_ORDERS and bool(book.sides[BUY].at_market())

    def add_up(self) -> Iterator[None]:
        """Build both curves from the orders that cross.  Call this before any other method."""
        yield from self._demand.add_up(self._book, best=self._bid, worst=self._ask)
        yield from self._supply.add_up(self._book, best=self._ask, worst=self._bid)

    def outcome(self, price: int) -> _Outcome:
        """The volume and the surplus if the book uncrossed at ``price``."""
        if price > MAX_INT64:
            return _Outcome(volume=0, surplus=0)
        bought = self._demand.quantity_at(price)
        sold = self._supply.quantity_at(price)
        if self._has_allowances and self._ask <= price <= self._bid:
            bought -= sum(order.leaves - lots for order, lots in allowances(self._state, self._book, price))
        return _Outcome(volume=min(bought, sold), surplus=bought - sold)

    def best_prices(self) -> Generator[None, None, dict[int, int]]:
        """Map the best prices to their surpluses; empty if nothing trades.

        The best prices have the largest volume and, among those, the smallest surplus.
        """
        best_volume = 0
        least_surplus = 0
        surpluses: dict[int, int] = {}
        for limit in (yield from self._candidates()):
            for price in self._rounded(limit - 1, BUY), limit, self._rounded(limit + 1, SELL):
                volume, surplus = self.outcome(price)
                has_less_surplus = volume == best_volume and abs(surplus) < least_surplus
                if volume > best_volume or has_less_surplus:
                    best_volume = volume
                    least_surplus = abs(surplus)
                    surpluses = {price: surplus}
                elif volume == best_volume and abs(surplus) == least_surplus:
                    surpluses[price] = surplus
            yield
        return surpluses if best_volume else {}

    def choose(self, surpluses: dict[int, int]) -> int:
        """Decide among the best prices by the side of the surplus, and then by the last price."""
        # Stay at or above every price with a buy surplus, and at or below every price with a sell surplus.  Otherwise
        # the auction would trade through orders that it leaves unfilled.
        with_buyers = [price for price, surplus in surpluses.items() if surplus > 0]
        with_sellers = [price for price, surplus in surpluses.items() if surplus < 0]
        low = max(with_buyers, default=min(surpluses))
        high = min(with_sellers, default=max(surpluses))
        middle = high - (high - low) // 2
        last_price = self._book.last_price
        price = min(max(last_price, low), high) if last_price else middle
        if low < price < high:
            return min(self._rounded(price, SELL) or high, high)
        return price

    def _candidates(self) -> Generator[None, None, list[int]]:
        """The prices worth trying; the caller also tries their neighbours.

        Without allowances, demand and supply change only at limit prices, so those are the only candidates.
        """
        limits = sorted(map(abs, self._demand.keys + self._supply.keys))
        if not self._has_allowances:
            return limits
        # Allowances make demand change between the limits too, at too many prices to try.  The best price lies where
        # the surplus changes sign, so bisect for that point.
        without_buyers = yield from self._first_price_below(surplus=1, start=self._ask)
        with_sellers = yield from self._first_price_below(surplus=0, start=without_buyers)
        candidates = []
        for turn in without_buyers, with_sellers:
            place = bisect_left(limits, turn)
            candidates += limits[max(place - 1, 0) : place + 1]
        for turn in without_buyers, with_sellers:
            before = min(max(turn - 1, self._ask), self._bid)
            candidates += filter(None, (self._rounded(before, BUY), self._rounded(before, SELL)))
        return candidates

    def _first_price_below(self, surplus: int, start: int) -> Generator[None, None, int]:
        """Bisect for the lowest price from ``start`` with a surplus below ``surplus``; the best bid plus 1 if none."""
        low = start
        beyond = self._bid + 1
        while low < beyond:
            middle = (low + beyond) // 2
            if self.outcome(middle).surplus >= surplus:
                low = middle + 1
            else:
                beyond = middle
            yield
        return low

    def _rounded(self, price: int, side: int) -> int:
        return self._book.rules.rounded(price, side) if self._state.level >= levels.TICK_TABLES else price


def _side_with(surplus: int) -> int:
    """The side that has a surplus, or 0."""
    if not surplus:
        return 0
    return BUY if surplus > 0 else SELL


def _best(book: OrderBook, side: int) -> int:
    """The best price of a side, or 0, with market orders given a price.

    Market orders count at the most aggressive of three prices: their side's best limit, the other side's worst limit,
    and the last price.
    """
    if not book.sides[side].at_market():
        return book.best(side)
    worst_opposite = abs(book.sides[opposite(side)].displayed.last_key())
    prices = book.best(side), worst_opposite, book.last_price
    return abs(min((price_key(side, price) for price in prices if price), default=0))
