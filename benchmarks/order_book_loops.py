"""The loops that a user of each order book would write.

Rules of this file.  Each loop is written out for its book, so that no adapter's call is in a figure.  A book gets the
arguments that it likes best from ``convert``, before the clock starts.  What a loop returns is in ticks and lots, and
must be the same for all books.  A package is imported only by its own class, because a process measures one book.
"""

import copy
import heapq

BUY, SELL = 1, 2
NEW, IOC, CANCEL, AMEND = range(4)
LEVELS = 10
_TICKS_PER_UNIT = 100


def _ticks(price):
    return round(price * _TICKS_PER_UNIT)


class Ours:
    first_book = "from matchengine import OrderBook; OrderBook()"
    has_floats = False

    def __init__(self):
        from matchengine import OrderBook

        self.book = OrderBook(floats=self.has_floats)

    @staticmethod
    def convert(side, lots, ticks):
        return side, lots, ticks / _TICKS_PER_UNIT

    def trade(self, orders):
        limit = self.book.limit
        volume = 0
        for side, quantity, price in orders:
            for trade in limit(side, quantity, price).trades:
                _ = trade.price
                volume += trade.quantity
        return int(volume)

    @staticmethod
    def as_strings(side, lots, ticks):
        return "buy" if side == BUY else "sell", lots, f"{ticks / _TICKS_PER_UNIT:.2f}"

    def trade_with_clock(self, orders):
        advance_to = self.book.advance_to
        limit = self.book.limit
        volume = 0
        for now, (side, quantity, price) in enumerate(orders):
            advance_to(now)
            for trade in limit(side, quantity, price).trades:
                _ = trade.price
                volume += trade.quantity
        return int(volume)

    def rest(self, orders):
        return [self.book.limit(*order) for order in orders]

    def status(self, orders):
        find = self.book.order
        remaining = 0
        for order in orders:
            remaining += find(order).remaining
        return int(remaining)

    def cancel(self, orders):
        cancel = self.book.cancel
        for order in orders:
            cancel(order)

    def mix(self, messages):
        book = self.book
        volume = 0
        for kind, name, side, quantity, price in messages:
            if kind == CANCEL:
                book.cancel(cl_ord_id=name)
                continue
            if kind == NEW:
                order = book.limit(side, quantity, price, cl_ord_id=name)
            elif kind == IOC:
                order = book.limit(side, quantity, price, cl_ord_id=name, time_in_force="ioc")
            else:
                order = book.replace(
                    cl_ord_id=name, quantity=quantity, price=price, quantity_is_leaves=True, lose_place=True
                )
            for trade in order.trades:
                _ = trade.price
                volume += trade.quantity
        return int(volume)

    def best(self, calls):
        book = self.book
        for _ in range(calls):
            bid = book.best_bid
            ask = book.best_ask
        return _ticks(bid), _ticks(ask)

    def last_price(self, calls):
        book = self.book
        for _ in range(calls):
            price = book.last_price
        return _ticks(price)

    def depth(self, calls):
        book = self.book
        for _ in range(calls):
            depth = book.depth(LEVELS)
            levels = [(level.price, level.quantity) for level in depth.bids + depth.asks]
        return [(_ticks(price), int(quantity)) for price, quantity in levels]

    def copy(self):
        return self.book.copy()

    def as_table(self, orders):
        import numpy as np

        return [np.array(column) for column in zip(*orders, strict=True)]

    def replay(self, table):
        return int(self.book.replay(*table).trades["lots"].sum())

    def replay_with_levels(self, table):
        depth = self.book.replay(*table, levels=LEVELS).depth
        return int(depth["bid_quantity"].sum() + depth["ask_quantity"].sum())


class OursWithFloats(Ours):
    first_book = "from matchengine import OrderBook; OrderBook(floats=True)"
    has_floats = True


class NanoBook:
    first_book = "from nanobook import Exchange; Exchange()"

    def __init__(self):
        from nanobook import Exchange

        self.book = Exchange()

    @staticmethod
    def convert(side, lots, ticks):
        return "buy" if side == BUY else "sell", lots, ticks

    def trade(self, orders):
        limit = self.book.submit_limit
        volume = 0
        for side, quantity, price in orders:
            for trade in limit(side, price, quantity).trades:
                _ = trade.price
                volume += trade.quantity
        return volume

    # It takes no price as a string and has no clock, so it gets its usual orders.
    as_strings = convert
    trade_with_clock = trade

    def rest(self, orders):
        return [self.book.submit_limit(side, price, quantity).order_id for side, quantity, price in orders]

    def status(self, order_ids):
        find = self.book.get_order
        remaining = 0
        for order_id in order_ids:
            remaining += find(order_id).remaining_quantity
        return remaining

    cancel = Ours.cancel

    def mix(self, messages):
        book = self.book
        order_ids = {}  # it has no ids of the caller's, and an amendment changes its own
        volume = 0
        for kind, name, side, quantity, price in messages:
            if kind == CANCEL:
                book.cancel(order_ids.pop(name, 0))
                continue
            if kind == NEW:
                result = book.submit_limit(side, price, quantity)
                order_ids[name] = result.order_id
            elif kind == IOC:
                result = book.submit_limit(side, price, quantity, "ioc")
            else:
                result = book.modify(order_ids.get(name, 0), price, quantity)
                order_ids[name] = result.new_order_id or 0
            for trade in result.trades:
                _ = trade.price
                volume += trade.quantity
        return volume

    def best(self, calls):
        book = self.book
        for _ in range(calls):
            bid, ask = book.best_bid_ask()
        return bid, ask

    def last_price(self, calls):
        book = self.book
        for _ in range(calls):
            price = book.last_trade_price()
        return price

    def depth(self, calls):
        book = self.book
        for _ in range(calls):
            depth = book.depth(LEVELS)
            levels = [(level.price, level.quantity) for level in depth.bids + depth.asks]
        return levels

    def copy(self):
        """The copy module refuses this book, so it replays its own events."""
        return self.book.replay(self.book.events())

    def as_table(self, orders):
        """It takes no columns, so its replay is a loop."""
        return orders

    replay = trade

    def replay_with_levels(self, orders):
        book = self.book
        displayed = 0
        for side, quantity, price in orders:
            book.submit_limit(side, price, quantity)
            depth = book.depth(LEVELS)
            for level in depth.bids + depth.asks:
                _ = level.price
                displayed += level.quantity
        return displayed


class Light:
    """It has only limit orders and cancels.  The rest is made of those, and of its dicts of price levels."""

    first_book = "from lightmatchingengine.lightmatchingengine import LightMatchingEngine; LightMatchingEngine()"

    def __init__(self):
        from lightmatchingengine.lightmatchingengine import LightMatchingEngine

        self.book = LightMatchingEngine()

    convert = staticmethod(Ours.convert)

    def trade(self, orders):
        limit = self.book.add_order
        volume = 0
        for side, quantity, price in orders:
            _, fills = limit("A", price, quantity, side)
            for fill in fills:
                if fill.trade_side != side:  # it lists the fills of both sides
                    _ = fill.trade_price
                    volume += fill.trade_qty
        return volume

    def rest(self, orders):
        return [self.book.add_order("A", price, quantity, side)[0].order_id for side, quantity, price in orders]

    def cancel(self, order_ids):
        cancel = self.book.cancel_order
        for order_id in order_ids:
            cancel(order_id, "A")

    def mix(self, messages):
        book = self.book
        orders = {}
        volume = 0
        for kind, name, side, quantity, price in messages:
            if kind in (CANCEL, AMEND):
                order = orders.pop(name, None)
                if order is None or not order.leaves_qty:
                    continue
                book.cancel_order(order.order_id, "A")
                if kind == CANCEL:
                    continue
            order, fills = book.add_order("A", price, quantity, side)
            if kind != IOC:
                orders[name] = order
            elif order.leaves_qty:
                book.cancel_order(order.order_id, "A")
            for fill in fills:
                if fill.trade_side != side:
                    _ = fill.trade_price
                    volume += fill.trade_qty
        return volume

    def best(self, calls):
        book = self.book.order_books["A"]
        for _ in range(calls):
            bid = max(book.bids)
            ask = min(book.asks)
        return _ticks(bid), _ticks(ask)

    def depth(self, calls):
        book = self.book.order_books["A"]
        for _ in range(calls):
            queues = [book.bids[price] for price in heapq.nlargest(LEVELS, book.bids)]
            queues += [book.asks[price] for price in heapq.nsmallest(LEVELS, book.asks)]
            levels = [(queue[0].price, sum(order.leaves_qty for order in queue)) for queue in queues]
        return [(_ticks(price), quantity) for price, quantity in levels]

    def copy(self):
        return copy.deepcopy(self.book)


OURS = "matchengine"
WITH_FLOATS = "with `floats=True`"
#: The books by the heads of their columns, which for a peer is the name of its package.
BOOKS = {OURS: Ours, WITH_FLOATS: OursWithFloats, "nanobook": NanoBook, "lightmatchingengine": Light}
