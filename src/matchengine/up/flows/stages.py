"""Divides a path into stages whose outlines do to users' orders what the whole path would do.

A path has thousands of prices in a candle, which are too many to trade.  But until the price reaches an order, only
its lowest, highest and last values matter.  So a stage ends there, and the orders are read again.
"""

import math
from collections.abc import Sequence

from matchengine.up.flows.market_access import MarketView, UserOrder
from matchengine.venue.client.exchange import BUY


def with_limits_passed(view: MarketView) -> MarketView:
    """The view with each limit order at the price that trades through it."""

    def passed(order: UserOrder) -> UserOrder:
        return order._replace(price=order.price - 1 if order.side == BUY else order.price + 1)

    return view._replace(orders=[passed(order) if order.is_plain_limit else order for order in view.orders])


def needs_stages(view: MarketView, start: int, outline: Sequence[int]) -> bool:
    """Whether users' orders could fare differently on a path from ``start`` than on its outline."""
    has_stops = any(order.stop_price or order.is_trailing for order in view.orders)
    if has_stops or view.status.instrument.contract_asset:
        return stage_length(view, start, outline) > 0
    # The limit orders of one side are filled in the order of their prices, on any path.
    return all(stage_length(view, start, [extreme]) for extreme in (min(start, *outline), max(start, *outline)))


def stage_length(view: MarketView, start: int, prices: Sequence[int]) -> int:
    """How many of the ``prices`` after ``start`` lead to the first that may concern a user; 0 if none does."""
    barriers = {order.stop_price or order.activation_price or order.price for order in view.orders}
    barriers.update(view.risks.liquidation_prices)
    floor = max((price for price in barriers if price < start), default=0)
    ceiling = min((price for price in barriers if price > start), default=math.inf)
    # A trailing stop follows the price, but not within less than its present distance.
    trails = (abs(start - order.stop_price) for order in view.orders if order.is_trailing and order.stop_price)
    trail = min(trails, default=math.inf)
    low = high = start
    for length, price in enumerate(prices, 1):
        if low <= price <= high:
            continue
        low = min(low, price)
        high = max(high, price)
        if low <= floor or high >= ceiling or high - low >= trail:
            return length
    return 0
