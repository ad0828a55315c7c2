"""The price of an auction, by its definition: try all prices, and apply four rules."""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections import Counter
from collections.abc import Callable, Generator, Iterable
from itertools import chain
from typing import Final

from matchengine.exchange import levels
from matchengine.exchange.queries import AuctionResult
from matchengine.exchange.reference.funds import affordable, cost
from matchengine.exchange.reference.order_book import OrderBook
from matchengine.exchange.reference.orders import BUY, SELL, Order, opposite, price_key
from matchengine.exchange.reference.state import State
from matchengine.exchange.types import MAX_INT64

_NO_AUCTION: Final = AuctionResult(0, 0, 0, 0)


def auction_result(state: State, book: OrderBook) -> Generator[None, None, AuctionResult]:
    """What market orders and displayed orders would trade together, with all parts of icebergs.

    The largest volume counts, then the least surplus, then the side that has the surplus, then the last price; without
    one, the middle.  Prices off the tick table do not count, unless an order has them.  From the level PAYABLE_ORDERS
    on, market buys count at each price for their :func:`allowances` there.
    """
    level, bid, ask = state.level, _best(book, BUY), _best(book, SELL)
    has_allowances = level >= levels.PAYABLE_ORDERS and bool(book.sides[BUY].at_market())
    if not 0 < ask <= bid:
        return _NO_AUCTION
    bids, demand = yield from _running_sums(book, BUY, bid, ask)
    asks, supply = yield from _running_sums(book, SELL, ask, bid)

    def rounded(price: int, side: int) -> int:
        return book.rules.rounded(price, side) if level >= levels.TICK_TABLES else price

    def volume_and_surplus(price: int) -> tuple[int, int]:
        bought, sold = demand[bisect_right(bids, -price)], supply[bisect_right(asks, price)]
        if has_allowances and ask <= price <= bid:
            bought -= sum(order.leaves - lots for order, lots in allowances(state, book, price))
        return min(bought, sold), bought - sold

    # Volumes change only at the orders' prices, so these and their neighbours stand for all.
    limits = sorted(map(abs, bids + asks))
    if has_allowances:
        # Allowances change at many more prices, but the best price is one at which the surplus changes its side.
        turns = yield from _turns(ask, bid, lambda price: volume_and_surplus(price)[1])
        places = [bisect_left(limits, turn) for turn in turns]
        limits = [limit for at in places for limit in limits[max(at - 1, 0) : at + 1]]
        limits += filter(None, (rounded(min(max(turn - 1, ask), bid), side) for turn in turns for side in (BUY, SELL)))
    best, surpluses = (0, 0), {}
    for limit in limits:
        for price in rounded(limit - 1, BUY), limit, rounded(limit + 1, SELL):
            volume, surplus = volume_and_surplus(price) if price <= MAX_INT64 else (0, 0)
            if (volume, -abs(surplus)) > best:
                best, surpluses = (volume, -abs(surplus)), {price: surplus}
            elif (volume, -abs(surplus)) == best:
                surpluses[price] = surplus
        yield
    if not best[0]:
        return _NO_AUCTION
    # Where buyers are left over, a lower price would pass over their bids; where sellers are, a higher one their asks.
    with_buyers = [price for price, surplus in surpluses.items() if surplus > 0]
    with_sellers = [price for price, surplus in surpluses.items() if surplus < 0]
    low, high = max(with_buyers, default=min(surpluses)), min(with_sellers, default=max(surpluses))
    price = min(max(book.last_price, low), high) if book.last_price else high - (high - low) // 2
    if low < price < high:
        price = min(rounded(price, SELL) or high, high)
    volume, surplus = volume_and_surplus(price)
    return AuctionResult(price, volume, abs(surplus), surplus and (BUY if surplus > 0 else SELL))


def allowances(state: State, book: OrderBook, price: int) -> list[tuple[Order, int]]:
    """The waiting market buys, each with the lots that its maximum notional and its funds allow at a price.

    The older orders of an account use its funds first.
    """
    found, spent = [], Counter[int]()
    for order in book.sides[BUY].at_market():
        lots = state.within_notional(order, price)
        if assets := book.assets:
            free = state.funds.spendable(assets, order) - spent[order.account]
            lots = min(lots, affordable(assets, assets.max_fee, free) // price)
            spent[order.account] += cost(assets, assets.max_fee, price * lots)
        found.append((order, lots))
    return found


def _turns(low: int, high: int, surplus_at: Callable[[int], int]) -> Generator[None, None, list[int]]:
    """The lowest price without a surplus of buyers, and the lowest with one of sellers; ``high`` + 1 for none."""
    turns = []
    for least in (1, 0):
        beyond = high + 1
        while low < beyond:
            middle = (low + beyond) // 2
            low, beyond = (middle + 1, beyond) if surplus_at(middle) >= least else (low, middle)
            yield
        turns.append(low)
    return turns


def _best(book: OrderBook, side: int) -> int:
    """The best price of a side, or 0.  Market orders count at one that passes all other orders and the last price."""
    if not book.sides[side].at_market():
        return book.best(side)
    prices = book.best(side), abs(book.sides[opposite(side)].displayed.last_key()), book.last_price
    return abs(min((price_key(side, price) for price in prices if price), default=0))


def _running_sums(
    book: OrderBook, side: int, best: int, other: int
) -> Generator[None, None, tuple[list[int], list[int]]]:
    """The keys of a side's prices that cross the other side, and the quantity of the first 0, 1, 2... of them."""
    displayed, keys, sums = book.sides[side].displayed, [], [0]
    limits = ((key, displayed.at(key)) for key in displayed.ordered_keys())
    at_market: Iterable[Order] = book.sides[side].at_market()
    for key, orders in chain([(price_key(side, best), at_market)], limits):
        if key > price_key(side, other):
            break
        keys.append(key)
        sums.append(sums[-1])
        for order in orders:
            sums[-1] += order.leaves
            yield
    return keys, sums
