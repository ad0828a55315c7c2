"""The compiled calls take the usual arguments themselves, and the book stays an ordinary Python object."""

import abc
import copy
import copyreg
import gc
import inspect
import pickle
import pydoc
import signal
import threading
import weakref
from decimal import Decimal, localcontext
from functools import partial
from unittest import mock

import numpy as np
import pytest

from matchengine import BUY, SELL, OrderBook
from matchengine.book import order_book
from matchengine.book.plain_calls import PlainCalls
from matchengine.exchange.matching_engine import IS_COMPILED

needs_compiler = pytest.mark.skipif(not IS_COMPILED, reason="nothing is compiled")


@pytest.fixture(params=["compiled", "plain"])
def _either_calls(request, monkeypatch):
    if request.param == "plain":
        monkeypatch.setattr(order_book, "KernelCalls", PlainCalls)


@pytest.fixture
def _without_plain_calls(monkeypatch):
    for name in ("limit", "market", "cancel", "reduce", "replace", "depth", "_best_ticks"):
        monkeypatch.setattr(PlainCalls, name, mock.Mock(side_effect=AssertionError(f"{name} is not compiled")))


def calls_of(book):
    return book._OrderBook__calls


# --- what is compiled ----------------------------------------------------------------------


@needs_compiler
@pytest.mark.usefixtures("_without_plain_calls")
@pytest.mark.parametrize("floats", [False, True])
@pytest.mark.parametrize("kind", [int, float, str, Decimal, np.int32, np.uint64, np.float32, np.float64, np.str_])
def test_each_usual_type_of_number_is_compiled(kind, floats):
    book = OrderBook("0.25", "0.001", floats=floats)
    order = book.limit(np.int8(1), kind(70_001), kind(123_456))
    assert (order.remaining, order.price) == (70_001, 123_456)
    assert type(order.price) is (float if floats else Decimal)


@needs_compiler
@pytest.mark.usefixtures("_without_plain_calls")
@pytest.mark.parametrize("reports", [False, True])
def test_the_usual_keywords_are_compiled(reports):
    book = OrderBook(reports=reports)
    bid = book.limit("BUY", 9, 99, account=7, cl_ord_id="a", post_only=True, self_trade="decrement", expire_time=5)
    book.limit(SELL, 9, "1.01E2", cl_ord_id=3, time_in_force="gtc")
    assert (book.best_bid, book.best_ask, book.spread, book.midpoint) == (99, 101, 2, 100)
    assert book.market(SELL, 1, account=8).trades[0].maker_cl_ord_id == "a"
    assert book.reduce(cl_ord_id="a", account=7, quantity=2).remaining == 6
    assert book.replace(bid, price=98, new_cl_ord_id="b", lose_place=True).cl_ord_id == "b"
    assert book.cancel(order_id=2).status == "canceled"
    assert book.depth(5) == ([(BUY, 98, 6, 1)], [])
    book.advance_to(5)
    assert len(book) == 0


@pytest.mark.usefixtures("_either_calls")
def test_new_values_are_exact_in_any_context():
    book = OrderBook("0.05", "0.00000001")
    with localcontext(prec=2):
        for ticks in range(1, 20_000, 256):
            price = f"{ticks * 5 // 100}.{ticks * 5 % 100:02}"
            order = book.limit(BUY, Decimal("92233720368.54775807"), price)
            assert (str(order.price), str(order.remaining)) == (price, "92233720368.54775807")


@pytest.mark.usefixtures("_either_calls")
def test_a_side_of_a_limit_order_may_come_from_a_row_of_floats():
    assert OrderBook().limit(*np.array([2, 5, 99.5])).side == SELL


@needs_compiler
def test_a_sweep_may_fill_several_chunks_of_reports():
    book = OrderBook()
    for _ in range(8_000):
        book.limit(SELL, 1, 100)
    order = book.market(BUY, 8_000)
    assert [each.maker_order_id for each in order.trades] == [*range(1, 8_001)]
    assert (order.status, book.limit(BUY, 1, 1).trades) == ("filled", ())


# --- an ordinary object --------------------------------------------------------------------


def test_help_and_hints_show_the_plain_source():
    assert inspect.signature(OrderBook().cancel).return_annotation == "Order[Value]"
    assert inspect.signature(OrderBook.best_bid.fget).return_annotation == "Value | None"
    assert "The lowest displayed ask price" in pydoc.render_doc(OrderBook)
    with pytest.raises(AttributeError):
        OrderBook().best_bid = 1


@pytest.mark.usefixtures("_either_calls")
def test_a_subclass_may_override_and_use_any_name():
    class Slotted(abc.ABC):  # noqa: B024
        __slots__ = ()

    class Mine(Slotted, OrderBook):
        __slots__ = ("_lock", "calls")

        @property
        def best_bid(self):
            return super().best_bid or 0

        def limit(self, side, quantity, price):
            return super().limit(side, 2 * quantity, price)

    book = Mine()
    book._lock = book._engine = book.calls = "mine"
    assert book.best_bid == 0
    assert book.limit(BUY, 1, 5).remaining == 2
    assert (book.copy().best_bid, book.copy().calls) == (5, "mine")


@pytest.mark.parametrize("use", [lambda book: book.limit(BUY, 1, 1), lambda book: book.best_ask, len, copy.deepcopy])
def test_a_book_without_init_raises(use):
    with pytest.raises(AttributeError):
        use(OrderBook.__new__(OrderBook))


@pytest.mark.usefixtures("_either_calls")
def test_a_number_may_use_the_book_and_even_start_it_anew():
    book = OrderBook()

    class Best(float):
        def __float__(self):
            price = float(book.best_ask)
            book.__init__()
            return price

    book.limit(SELL, 1, 100)
    assert book.limit(BUY, 1, Best(), time_in_force="ioc").filled == 1
    assert book.limit(BUY, 1, 1).order_id == 1


@pytest.mark.usefixtures("_either_calls")
def test_a_book_is_freed_without_the_collector(request):
    gc.disable()
    request.addfinalizer(gc.enable)
    book = OrderBook(reports=True)
    book.limit(BUY, 1, 1)
    references = [weakref.ref(book), weakref.ref(calls_of(book).engine)]
    del book
    assert [each() for each in references] == [None, None]


# --- the lock ------------------------------------------------------------------------------


@pytest.mark.usefixtures("_either_calls")
@pytest.mark.parametrize("use", [lambda book: book.limit(BUY, 1, 1), lambda book: book.best_bid, OrderBook.depth])
def test_a_call_waits_for_the_lock(use):
    book = OrderBook()
    threads = [threading.Thread(target=use, args=[book], daemon=True) for _ in range(2)]
    with calls_of(book).lock:
        for thread in threads:
            thread.start()
            thread.join(0.01)
        assert all(each.is_alive() for each in threads)
    for thread in threads:
        thread.join(10)
    assert not any(each.is_alive() for each in threads)


@pytest.mark.skipif(not hasattr(signal, "pthread_kill"), reason="Windows does not interrupt a wait for a lock")
@pytest.mark.usefixtures("_either_calls")
@pytest.mark.parametrize("is_released_first", [False, True])
def test_an_interrupted_wait_leaves_the_lock_usable(is_released_first, request):
    book = OrderBook()
    lock = calls_of(book).lock

    def interrupt(*_):
        if is_released_first:
            lock.__exit__(None, None, None)
        raise KeyboardInterrupt

    request.addfinalizer(partial(signal.signal, signal.SIGUSR1, signal.signal(signal.SIGUSR1, interrupt)))
    lock.__enter__()
    with pytest.raises(KeyboardInterrupt):
        threading.Timer(0.02, signal.pthread_kill, [threading.get_ident(), signal.SIGUSR1]).start()
        book.limit(BUY, 1, 1)
    if not is_released_first:
        lock.__exit__(None, None, None)
    assert book.limit(BUY, 1, 1).order_id == 1


# --- copies --------------------------------------------------------------------------------


@needs_compiler
@pytest.mark.parametrize("duplicate", [OrderBook.copy, copy.deepcopy])
def test_a_copy_needs_no_snapshot_and_outlives_its_book(duplicate):
    book = OrderBook(reports=True)
    for number in range(600):
        book.limit(BUY, 1, 1 + number % 50, account=number % 9, cl_ord_id=f"x{number}")
    book.market(SELL, 3, trail=2)
    stored = pickle.dumps(book)
    with mock.patch.object(type(calls_of(book).engine), "snapshot", side_effect=AssertionError):
        twin = duplicate(book)
    book.market(SELL, 600)
    del book
    restored = pickle.loads(stored)
    for each in (twin, restored):
        for number in range(600):
            each.limit(SELL, 1, 30 + number % 50, cl_ord_id=f"y{number}")
    calls_of(twin).engine.check()
    assert twin.take_reports() == restored.take_reports()
    assert twin.__getstate__() == restored.__getstate__()


@pytest.mark.parametrize("name", ["__getstate__", "__setstate__", "__reduce__", "__reduce_ex__", "__getnewargs__"])
def test_a_deep_copy_asks_a_subclass_as_a_pickle_does(name):
    mine = type("Mine", (OrderBook,), {name: mock.Mock(side_effect=LookupError)})
    with pytest.raises(LookupError):
        copy.deepcopy(mine())


def test_a_deep_copy_asks_a_later_base_and_copyreg(monkeypatch):
    class Shared:
        def __deepcopy__(self, memo):
            return self

    book = type("Mine", (OrderBook, Shared), {})()
    assert copy.deepcopy(book) is book
    monkeypatch.setitem(copyreg.dispatch_table, OrderBook, lambda _: (OrderBook, (5,)))
    assert copy.deepcopy(OrderBook()).tick == 5


def test_a_copy_asks_a_subclass_for_its_state():
    class Counted(OrderBook):
        def __setstate__(self, state):
            super().__setstate__(state)
            self.generation += 1

    book = Counted()
    book.generation = 0
    book.limit(BUY, 1, 1)
    assert (book.copy().generation, len(book.copy())) == (1, 1)


def test_a_copy_shares_callbacks_and_sentinels():
    class Recorder:
        def on(self, trade):
            pass

    recorder = Recorder()
    book = OrderBook()
    book.on_trade = recorder.on
    book.handlers = {"bound": [recorder.on], "partial": partial(recorder.on, None), "own": book.cancel}
    book.missing = object()
    twin = book.copy()
    assert twin.on_trade.__self__ is twin.handlers["bound"][0].__self__ is recorder
    assert twin.handlers["partial"].func.__self__ is recorder
    assert twin.handlers["own"].__self__ is twin
    assert twin.missing is book.missing


@pytest.mark.parametrize("depth", [700, 5_000])
def test_a_copy_shares_only_the_attribute_that_is_too_deep(depth):
    book = OrderBook()
    book.tape = []
    book.chain = None
    for _ in range(depth):
        book.chain = [book.chain]
    twin = book.copy()
    assert twin.chain is book.chain
    assert twin.tape is not book.tape
