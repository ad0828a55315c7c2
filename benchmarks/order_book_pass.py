"""Measures one order book in a new process, and prints JSON: order_book_pass.py PACKAGE MEASURE RESTING_ORDERS."""

import copy
import json
import random
import sys
import time

import psutil


class Ours:
    """``place`` returns the order, and the price and the quantity of each trade."""

    def __init__(self):
        from matchengine import OrderBook

        self.book = OrderBook()
        self.cancel = self.book.cancel

    def place(self, side, quantity, price):
        order = self.book.limit(side, quantity, price)
        return order, [(each.price, each.quantity) for each in order.trades]


class Light:
    def __init__(self):
        from lightmatchingengine.lightmatchingengine import LightMatchingEngine

        self.book = LightMatchingEngine()

    def place(self, side, quantity, price):
        order, trades = self.book.add_order("A", price, quantity, side)
        # It lists the fills of both sides.
        return order, [(each.trade_price, each.trade_qty) for each in trades if each.trade_side != side]

    def cancel(self, order):
        self.book.cancel_order(order.order_id, "A")


class PyOrderBook:
    def __init__(self):
        from pyorderbook import Book, ask, bid

        self.book = Book()
        self.cancel = self.book.cancel
        self._kinds = {1: bid, 2: ask}

    def place(self, side, quantity, price):
        order = self._kinds[side]("A", price, quantity)
        return order, [(each.fill_price, each.fill_quantity) for each in self.book.match(order).trades]


def crossing_orders(count):
    chance = random.Random(1)
    return [(chance.choice((1, 2)), chance.randint(1, 9), round(chance.gauss(100, 0.3), 2)) for _ in range(count)]


def resting_orders(count, levels):
    chance = random.Random(2)
    for _ in range(count):
        side = chance.choice((1, 2))
        distance = chance.randint(1, levels)
        yield side, chance.randint(1, 9), (10_000 + (distance if side == 2 else -distance)) / 100


def seconds_of(work, *arguments):
    began_s = time.process_time()
    result = work(*arguments)
    return time.process_time() - began_s, result


def volume_of(book, orders):
    volume = 0
    for order in orders:
        _, trades = book.place(*order)
        for _price, quantity in trades:
            volume += quantity
    return int(volume)


def resident_bytes():
    return psutil.Process().memory_info().rss


def single_orders(kind, size):
    orders = crossing_orders(size // 20)
    import_s, book = seconds_of(kind)
    orders_s, volume = seconds_of(volume_of, book, orders)
    figures = {"volume": volume, "an order, µs": orders_s / len(orders) * 1e6}
    if kind is Ours:
        figures["an order in columns, µs"] = columns_s(orders, volume) / len(orders) * 1e6
    book = kind()
    resting = [book.place(*each)[0] for each in resting_orders(size // 100, 100)]
    random.Random(3).shuffle(resting)
    copy_s, _ = seconds_of(copy.deepcopy, book.book)
    cancels_s, _ = seconds_of(list, map(book.cancel, resting))
    return figures | {
        "a cancel, µs": cancels_s / len(resting) * 1e6,
        f"a copy of {len(resting):,} orders, ms": copy_s * 1e3,
        "the import and the first book, ms": import_s * 1e3,
    }


def columns_s(orders, volume):
    import numpy as np

    columns = [np.array(each) for each in zip(*orders, strict=True)]
    Ours().book.replay([])  # its import is no cost of an order
    # Not the whole process, in which the threads of NumPy's BLAS still spin after their start.
    began_s = time.thread_time()
    traded = Ours().book.replay(*columns).trades["quantity"].sum()
    if traded != volume:
        raise RuntimeError(f"the columns have traded {traded}, and not {volume}")
    return time.thread_time() - began_s


def large_book(kind, size):
    book = kind()
    before = resident_bytes()
    volume_of(book, resting_orders(size, 1000))
    grown = resident_bytes() - before
    orders = crossing_orders(size // 50)
    orders_s, _ = seconds_of(volume_of, book, orders)
    return {"an order in the large book, µs": orders_s / len(orders) * 1e6, "the large book, MB": grown / 1e6}


def small_books(kind, size):
    kind()
    before = resident_bytes()
    books = [kind() for _ in range(size // 1000)]
    for book in books:
        volume_of(book, resting_orders(100, 10))
    return {f"{len(books):,} small books, MB": (resident_bytes() - before) / 1e6}


if __name__ == "__main__":
    package, measure, size = sys.argv[1:]
    kinds = {"matchengine": Ours, "lightmatchingengine": Light, "pyorderbook": PyOrderBook}
    measures = {"orders": single_orders, "large": large_book, "small": small_books}
    print(json.dumps(measures[measure](kinds[package], int(size))))
