"""How the last price marks stops as reached, and moves trailing stops.

A stop cannot trigger in the middle of a sweep or during an auction, and the price may move back before it can.  This
module records what each price did to the stops; :mod:`.triggers` triggers them afterwards.  A trailing stop's
mark is the high or low watermark that its stop price trails.
"""

from collections.abc import Iterator

from matchengine.exchange.reference.order_book import OrderBook
from matchengine.exchange.reference.orders import BUY, SELL, Order, nearest_stop, price_key, trailed


def keep_reached_stops(book: OrderBook) -> Iterator[None]:
    """Mark the stops that the last price has reached, so that any later price triggers them.

    Their priority among each other does not change.
    """
    if not book.last_price:
        return
    for side, orders in book.sides.items():
        kept_key = -price_key(side, nearest_stop(side))
        reached_key = -price_key(side, book.last_price)
        while True:
            key = next(orders.stops.ordered_keys(after=kept_key), None)
            if key is None or key > reached_key:
                break
            order = next(iter(orders.stops.at(key)))
            book.remove(order)
            book.trail(order, mark=0, distance=0)
            order.is_reached = True
            book.add(order)
            yield


def follow_last_price(book: OrderBook, level: int) -> Iterator[None]:
    """Activate the trailing stops that the last price has reached, then move the stops whose marks it has passed."""
    if not book.last_price:
        return
    while order := next_to_activate(book):
        _move(book, order, level)
        yield
    for side, orders in book.sides.items():
        last_key = price_key(side, book.last_price)
        while order := orders.trailing.first():
            if orders.trailing.first_key() >= last_key:
                break
            _move(book, order, level)
            yield


def next_to_activate(book: OrderBook) -> Order | None:
    """The next trailing stop whose activation price the last trade has reached."""
    if not book.last_price:
        return None
    for side in (SELL, BUY):
        inactive = book.sides[side].inactive
        if inactive and inactive.first_key() <= price_key(side, book.last_price):
            return inactive.first()
    return None


def _move(book: OrderBook, order: Order, level: int) -> None:
    """Move a trailing stop's mark to the last price.  The stop goes to the back of the queue at its new stop price."""
    book.remove(order)
    stop = trailed(order.side, book.last_price, order.distance, level)
    if order.waits_for_loss and not stop:
        # The price has moved so far that the stop price would be out of range and never trigger, so mark the stop as
        # reached now.
        book.trail(order, mark=0, distance=0)
        order.is_reached = True
    else:
        book.trail(order, book.last_price, order.distance)
        order.stop = stop or order.stop
    order.activation = 0
    order.waits_for_loss = False
    book.add(order)
