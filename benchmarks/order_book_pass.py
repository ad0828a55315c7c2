"""Measures one order book in a new process, and prints JSON: python -m benchmarks.order_book_pass BOOK MEASURE SIZE.

Each row has its figure, and evidence of the work, which must be the same for all books.  An order is a side, a number
of lots and a number of ticks.  The counts are shares of SIZE, which is a million in a full run.
"""

import gc
import json
import random
import subprocess
import sys
import time

import psutil

from benchmarks.order_book_loops import AMEND, BOOKS, BUY, CANCEL, IOC, LEVELS, NEW, SELL
from benchmarks.used_memory import used_memory

_MIDDLE_TICKS = 10_000
#: In the mix, cancels and amendments choose among about so many orders.
_RECENT_ORDERS = 20
_PASSES = 3
#: For each unit of SIZE.  This is about four times what the largest book takes, because growing arrays leave gaps.
_USED_BYTES = 256


def crossing_orders(count):
    """Nine quantities and about 200 prices."""
    chance = random.Random(1)
    for _ in range(count):
        yield chance.choice((BUY, SELL)), chance.randint(1, 9), round(chance.gauss(_MIDDLE_TICKS, 30))


def varied_orders(count):
    """As in a market for a coin, the price drifts over many ticks, and a quantity hardly ever comes again."""
    chance = random.Random(1)
    for number in range(count):
        middle = 6_000_000 + 2 * number
        yield chance.choice((BUY, SELL)), chance.randint(1, 1_000_000), round(chance.gauss(middle, 2_000))


def resting_orders(count, levels):
    chance = random.Random(2)
    for _ in range(count):
        side = chance.choice((BUY, SELL))
        yield side, chance.randint(1, 9), _behind(_MIDDLE_TICKS, side, chance.randint(1, levels))


def mixed_messages(count):
    """Each is a kind, an id and an order.  About half are new, and the others cancel or amend a recent one.

    An order that an opposite price has reached is left alone.  nanobook 0.19.2 can hang after a cancel from a queue
    that has traded.
    """
    chance = random.Random(4)
    middle = _MIDDLE_TICKS
    recent = {}

    def send(kind, name, side):
        distance = int(chance.expovariate(0.1)) + chance.randint(-1, 1)
        ticks = _behind(middle, side, distance)
        recent.pop(name, None)
        if kind != CANCEL:
            for other, (other_side, other_ticks) in [*recent.items()]:
                is_reached = ticks >= other_ticks if side == BUY else ticks <= other_ticks
                if other_side != side and is_reached:
                    del recent[other]
        if kind in (NEW, AMEND):
            recent[name] = side, ticks
        return kind, name, (side, chance.randint(1, 10_000), ticks)

    for name in range(1, count // 2 + 1):
        middle += chance.choice((-1, 0, 1))
        yield send(IOC if chance.random() < 0.15 else NEW, name, chance.choice((BUY, SELL)))
        if len(recent) > _RECENT_ORDERS:
            target = chance.choice([*recent])
            side, _ = recent[target]
            yield send(CANCEL if chance.random() < 0.8 else AMEND, target, side)


def _behind(middle, side, distance):
    return middle - distance if side == BUY else middle + distance


def converted(kind, orders):
    return [kind.convert(*order) for order in orders]


def timed(calls, work, *arguments):
    """The microseconds for each of the calls that the work makes, and its result."""
    gc.collect()
    # Not the whole process, in which the threads of NumPy's BLAS still spin after their start.
    began_s = time.thread_time()
    result = work(*arguments)
    return (time.thread_time() - began_s) / calls * 1e6, result


def resident_bytes():
    return psutil.Process().memory_info().rss


def calls(kind, size):
    """The best of a few passes, because each is so short that one slow moment of the computer can double it."""
    with used_memory(size * _USED_BYTES):
        # The replays load NumPy.  They come last, so that the single calls are timed as in a program without it.
        for one_pass in (_single_calls, _replays, _first_book):
            passes = [dict(one_pass(kind, size)) for _ in range(_PASSES)]
            for row in passes[0]:
                yield row, min(rows[row] for rows in passes)


def _single_calls(kind, size):
    plain = converted(kind, crossing_orders(size // 20))
    book = kind()
    yield "an order, µs", timed(len(plain), book.trade, plain)
    varied = converted(kind, varied_orders(size // 50))
    yield "an order with varied values, µs", timed(len(varied), kind().trade, varied)
    if hasattr(kind, "as_strings"):
        strings = [kind.as_strings(*order) for order in crossing_orders(len(plain))]
        yield "an order with strings, µs", timed(len(strings), kind().trade, strings)
    if hasattr(kind, "trade_with_clock"):
        yield "an order after `advance_to`, µs", timed(len(plain), kind().trade_with_clock, plain)
    messages = [(action, name, *kind.convert(*order)) for action, name, order in mixed_messages(size // 10)]
    yield "a message of the mix, µs", timed(len(messages), kind().mix, messages)
    with_texts = [(action, f"ORD-{name}", *order) for action, name, *order in messages]
    yield "a message of the mix with text ids, µs", timed(len(with_texts), kind().mix, with_texts)
    if hasattr(kind, "last_price"):
        yield "the last price, µs", timed(size // 20, book.last_price, size // 20)
    yield from _with_resting_orders(kind, size)


def _with_resting_orders(kind, size):
    book = kind()
    orders = book.rest(converted(kind, resting_orders(size // 100, 100)))
    twin = kind()
    copy_us, twin.book = timed(1, book.copy)
    random.Random(3).shuffle(orders)
    # The last orders stay, so that the depth shows whether the others are gone.
    cancelled = orders[:-LEVELS]
    cancel_us, _ = timed(len(cancelled), book.cancel, cancelled)
    yield "a cancel, µs", (cancel_us, book.depth(1))
    if hasattr(kind, "status"):
        yield "an order's status, µs", timed(len(orders), twin.status, orders)
    yield "the best bid and ask, µs", timed(size // 20, twin.best, size // 20)
    yield f"{LEVELS} levels of each side, µs", timed(size // 500, twin.depth, size // 500)
    yield f"a copy of {len(orders):,} orders, ms", (copy_us / 1e3, twin.depth(1))


def _replays(kind, size):
    if hasattr(kind, "replay"):
        varied = converted(kind, varied_orders(size // 50))
        table = kind().as_table(varied)
        yield "a row of a replay, µs", timed(len(varied), kind().replay, table)
        yield f"a row of a replay with {LEVELS} levels, µs", timed(len(varied), kind().replay_with_levels, table)


def _first_book(kind, _size):
    """In a process that has not imported the modules of this one."""
    program = f"import time; began_s = time.thread_time(); {kind.first_book}; print(time.thread_time() - began_s)"
    spent_s = float(subprocess.check_output([sys.executable, "-c", program]))
    yield "the import and the first book, ms", (spent_s * 1e3, None)


def calls_in_large_book(kind, size):
    with used_memory(size * _USED_BYTES):
        resting = converted(kind, resting_orders(size // 4, 1000))
        book = kind()
        book.trade(resting)
        orders = converted(kind, crossing_orders(size // 50))
        yield f"an order in a book of {len(resting):,}, µs", timed(len(orders), book.trade, orders)


def large_book(kind, size):
    """In fresh memory, because the process would not grow in used memory."""
    resting = converted(kind, resting_orders(size // 4, 1000))
    book = kind()
    before = resident_bytes()
    book.trade(resting)
    grown = resident_bytes() - before
    yield f"a book of {len(resting):,} orders, MB", (grown / 1e6, book.depth(1))


def small_books(kind, size):
    resting = converted(kind, resting_orders(100, 10))
    kind().trade(resting)
    before = resident_bytes()
    books = [kind() for _ in range(size // 1000)]
    for book in books:
        book.trade(resting)
    grown = resident_bytes() - before
    yield f"{len(books):,} books of {len(resting)} orders, MB", (grown / 1e6, books[-1].depth(1))


if __name__ == "__main__":
    name, measure, size = sys.argv[1:]
    measures = {"calls": calls, "deep": calls_in_large_book, "large": large_book, "small": small_books}
    print(json.dumps(dict(measures[measure](BOOKS[name], int(size)))))
