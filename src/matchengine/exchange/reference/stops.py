"""What the price of a trade does to the stops that wait.  None is triggered here: see :mod:`.triggers`."""

from __future__ import annotations

from collections.abc import Iterator

from matchengine.exchange.reference.order_book import OrderBook
from matchengine.exchange.reference.orders import BUY, SELL, Order, nearest_stop, price_key, trailed


def keep_reached_stops(book: OrderBook) -> Iterator[None]:
    """Let the stops that the last trade has reached be triggered by any price, in the order that they have now."""
    for side, orders in book.sides.items() if book.last_price else ():
        nearest, reached = (-price_key(side, price) for price in (nearest_stop(side), book.last_price))
        while (key := next(orders.stops.ordered_keys(after=nearest), None)) is not None and key <= reached:
            order = next(iter(orders.stops.at(key)))
            book.remove(order)
            book.trail(order, 0, 0)
            order.is_reached = True
            book.add(order)
            yield


def follow_last_price(book: OrderBook, level: int) -> Iterator[None]:
    """Activate the trailing stops whose activation prices it has reached, then move those whose marks it has passed."""
    while order := next_to_activate(book):
        _move(book, order, level)
        yield
    for side, orders in book.sides.items() if book.last_price else ():
        last = price_key(side, book.last_price)
        while (order := orders.trailing.first()) and orders.trailing.first_key() < last:
            _move(book, order, level)
            yield


def next_to_activate(book: OrderBook) -> Order | None:
    """The next trailing stop whose activation price the last trade has reached."""
    for side in (SELL, BUY) if book.last_price else ():
        inactive = book.sides[side].inactive
        if inactive and inactive.first_key() <= price_key(side, book.last_price):
            return inactive.first()
    return None


def _move(book: OrderBook, order: Order, level: int) -> None:
    """Stops with one price are triggered in the order in which they have come to it."""
    book.remove(order)
    stop = trailed(order.side, book.last_price, order.distance, level)
    if order.waits_for_loss and not stop:
        # The loss has left no room for the distance, so the order could never be triggered later.
        book.trail(order, 0, 0)
        order.is_reached = True
    else:
        book.trail(order, book.last_price, order.distance)
        order.stop = stop or order.stop
    order.activation = 0
    order.waits_for_loss = False
    book.add(order)
