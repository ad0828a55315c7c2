"""Ctrl-C at any moment of any call leaves a compiled book sound."""

import copy
import pickle
from functools import partial
from itertools import count

import pytest

from interrupts import is_interrupted
from matchengine import BUY, SELL, OrderBook
from matchengine.exchange.matching_engine import IS_COMPILED

pytestmark = pytest.mark.skipif(not IS_COMPILED, reason="the kernel is not compiled")

ROWS = {"side": [BUY, SELL], "quantity": [2, 1], "price": [101, 99], "time": [6, 25]}
RECORDING = ROWS | {"price": 100, "time_in_force": ["gtc", "ioc"], "cl_ord_id": [1, 2], "message": 1, "unexplained": 0}
#: Most moments of a replay are in the parsing of its table, which the quick test leaves out.
PARSED_ROWS = OrderBook().replay(ROWS, until=0).rest
CALLS = {
    # An iceberg takes the plain path.  Its trades move one trailing stop and trigger another.
    "limit": lambda book: (book.limit(BUY, 3, 101, display_quantity=1), book.limit(SELL, 1, 90, trail=5)),
    "market": lambda book: book.market(BUY, 3, cl_ord_id="text"),
    "cancel": lambda book: (book.cancel(order_id=3), book.cancel(order_id=5)),
    "reduce": lambda book: (book.reduce(order_id=3, quantity=1), book.reduce(order_id=5, quantity=1)),
    "replace": lambda book: (book.replace(order_id=3, price=101), book.replace(order_id=7, stop_price=80)),
    "cancel_all": lambda book: book.cancel_all(account=0),
    "set_rules": lambda book: book.set_rules(min_quantity=1, phase="closed"),
    "advance_to": lambda book: book.advance_to(10**15),
    "replay": lambda book: book.replay(PARSED_ROWS, levels=1, until=35),
    "take_reports": lambda book: book.copy(reports=True).take_reports() if is_silent(book) else book.take_reports(),
    "depth": lambda book: book.depth(),
    "depth_arrays": lambda book: book.depth_arrays(2),
    "order": lambda book: book.order(order_id=3),
    "ahead": lambda book: book.ahead(order_id=3),
    "orders_at": lambda book: book.orders_at(BUY, 99),
    "open_orders": lambda book: book.open_orders(account=0),
    "uncrossing": lambda book: book.uncrossing(),
    "copy": lambda book: book.copy(),
    "__len__": len,
    "__repr__": repr,
    "__deepcopy__": copy.deepcopy,
    "__getstate__": pickle.dumps,
}
NAMES = sorted({name for name in dir(OrderBook) if not name.startswith("_")} | set(CALLS))


def core_of(book):
    return book._OrderBook__core


def is_silent(book):
    return core_of(book).reporter is None


def busy_book(reports):
    book = OrderBook(reports=reports, closing_auction_at=10, closed_at=20, continuous_at=30)
    book.limit(BUY, 1, 100)
    book.limit(SELL, 1, 100)
    book.limit(BUY, 5, 99)
    book.limit(SELL, 50, 101)
    book.limit(BUY, 2, 100, trail=1)
    book.limit(BUY, 2, 101, time_in_force="at-the-close")
    book.market(SELL, 1, trail=10)
    book.limit(BUY, 1, 98, expire_time=5)
    assert len(book) == 6
    return book


def state_of(book):
    """Everything that an interrupt could leave half changed.  A lock that is still held makes the test time out."""
    core = core_of(book)
    return pickle.dumps(book), book.time, core.reporter and frozenset(core.reporter.trailing)


def check_sound(book):
    engine = core_of(book).engine
    engine.check()
    assert book.time == engine.time
    outcomes = []
    for each in (book.copy(), pickle.loads(pickle.dumps(book)), book):
        each.set_rules(phase="continuous")
        each.limit(SELL, 1, 100)
        trades = each.market(BUY, 1).trades
        assert trades or each.last_price == 100
        trades += each.advance_to(each.time + 40)
        outcomes.append((trades, each.time, each.phase, each.open_orders(account=0)))
    assert outcomes[0] == outcomes[1] == outcomes[2]


def interrupt_at_each_moment(call, reports):
    original = busy_book(reports)
    # The first call imports modules and fills caches.
    call(original.copy())
    checked = set()
    for moment in count():
        book = original.copy()
        if not is_interrupted(partial(call, book), moment):
            break
        if (state := state_of(book)) not in checked:
            checked.add(state)
            check_sound(book)
    assert moment > 1


@pytest.mark.parametrize("reports", [False, True])
@pytest.mark.parametrize("name", NAMES)
def test_ctrl_c_leaves_the_book_sound(name, reports):
    is_property = not name.startswith("_") and isinstance(getattr(OrderBook, name), property)
    interrupt_at_each_moment((lambda book: getattr(book, name)) if is_property else CALLS[name], reports)


@pytest.mark.ci
@pytest.mark.parametrize("reports", [False, True])
@pytest.mark.parametrize("table", [ROWS, RECORDING], ids=["orders", "recording"])
def test_ctrl_c_in_the_replay_of_a_table_leaves_the_book_sound(table, reports):
    interrupt_at_each_moment(lambda book: book.replay(table, levels=1, until=35), reports)
