"""The price of an auction, by its definition: try all prices, and apply four rules."""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Generator, Iterable
from itertools import chain
from typing import Final

from matchengine.exchange import levels
from matchengine.exchange.queries import AuctionResult
from matchengine.exchange.reference.order_book import OrderBook
from matchengine.exchange.reference.orders import BUY, SELL, Order, opposite, price_key
from matchengine.exchange.types import MAX_INT64

_NO_AUCTION: Final = AuctionResult(0, 0, 0, 0)


def auction_result(book: OrderBook, level: int) -> Generator[None, None, AuctionResult]:
    """What market orders and displayed orders would trade together, with all parts of icebergs.

    The largest volume counts, then the least surplus, then the side that has the surplus, then the last price; without
    one, the middle.  Prices off the tick table do not count, unless an order has them.
    """
    bid, ask = _best(book, BUY), _best(book, SELL)
    if not 0 < ask <= bid:
        return _NO_AUCTION
    bids, demand = yield from _running_sums(book, BUY, bid, ask)
    asks, supply = yield from _running_sums(book, SELL, ask, bid)

    def rounded(price: int, side: int) -> int:
        return book.rules.rounded(price, side) if level >= levels.TICK_TABLES else price

    def volume_and_surplus(price: int) -> tuple[int, int]:
        bought, sold = demand[bisect_right(bids, -price)], supply[bisect_right(asks, price)]
        return min(bought, sold), bought - sold

    # Volumes change only at the orders' prices, so these and their neighbours stand for all.
    best, surpluses = (0, 0), {}
    for limit in map(abs, bids + asks):
        for price in rounded(limit - 1, BUY), limit, rounded(limit + 1, SELL):
            volume, surplus = volume_and_surplus(price) if price <= MAX_INT64 else (0, 0)
            if (volume, -abs(surplus)) > best:
                best, surpluses = (volume, -abs(surplus)), {price: surplus}
            elif (volume, -abs(surplus)) == best:
                surpluses[price] = surplus
        yield
    # Where buyers are left over, a lower price would pass over their bids; where sellers are, a higher one their asks.
    with_buyers = [price for price, surplus in surpluses.items() if surplus > 0]
    with_sellers = [price for price, surplus in surpluses.items() if surplus < 0]
    low, high = max(with_buyers, default=min(surpluses)), min(with_sellers, default=max(surpluses))
    price = min(max(book.last_price, low), high) if book.last_price else high - (high - low) // 2
    if low < price < high:
        price = min(rounded(price, SELL) or high, high)
    volume, surplus = volume_and_surplus(price)
    return AuctionResult(price, volume, abs(surplus), surplus and (BUY if surplus > 0 else SELL))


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
