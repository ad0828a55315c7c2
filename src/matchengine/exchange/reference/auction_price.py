"""The price of an auction, by its definition: try all prices, and apply four rules."""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Generator
from typing import Final

from matchengine.exchange import levels
from matchengine.exchange.queries import AuctionResult
from matchengine.exchange.reference.order_book import OrderBook
from matchengine.exchange.reference.orders import BUY, SELL, opposite, price_key
from matchengine.exchange.types import MAX_INT64

_NO_AUCTION: Final = AuctionResult(0, 0, 0, 0)


def auction_result(book: OrderBook, level: int) -> Generator[None, None, AuctionResult]:
    """What the displayed orders would trade together, with all parts of icebergs.

    The largest volume counts, then the least surplus, then the side that has the surplus, then the last price; without
    one, the middle.  Prices off the tick table do not count, unless an order has them.
    """
    if not 0 < book.best(SELL) <= book.best(BUY):
        return _NO_AUCTION
    bids, demand = yield from _running_sums(book, BUY)
    asks, supply = yield from _running_sums(book, SELL)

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


def _running_sums(book: OrderBook, side: int) -> Generator[None, None, tuple[list[int], list[int]]]:
    """The keys of a side's prices that cross the other side, and the quantity of the first 0, 1, 2... of them."""
    displayed, last = book.sides[side].displayed, price_key(side, book.best(opposite(side)))
    keys, sums = [], [0]
    for key in displayed.ordered_keys():
        if key > last:
            break
        keys.append(key)
        sums.append(sums[-1])
        for order in displayed.at(key):
            sums[-1] += order.leaves
            yield
    return keys, sums
