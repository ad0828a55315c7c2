"""The compiled calls take the usual arguments themselves, and the book stays an ordinary Python object."""

import abc
import copy
import copyreg
import gc
import inspect
import json
import operator
import pickle
import pydoc
import signal
import subprocess
import sys
import threading
import weakref
from datetime import UTC, datetime, timedelta
from decimal import Decimal, localcontext
from functools import partial
from unittest import mock

import numpy as np
import pytest

from matchengine import BUY, SELL, OrderBook
from matchengine.book import order_book
from matchengine.book.arguments import BookTerms
from matchengine.book.core import Core
from matchengine.book.records import Depth, Order, PriceLevel, Trade, Value
from matchengine.exchange.matching_engine import IS_COMPILED

needs_compiler = pytest.mark.skipif(not IS_COMPILED, reason="nothing is compiled")
#: These do much more work than an order, or only read an attribute.
NOT_COMPILED = {"__init__", "set_rules", "replay", "depth_arrays", "copy", "tick", "lot", "time"}


@pytest.fixture(params=["compiled", "plain"])
def _either_calls(request, monkeypatch):
    if request.param == "plain":
        monkeypatch.setattr(order_book, "KernelCore", Core)


@pytest.fixture
def _without_plain_calls():
    """Fails a test in which a frame of a method of ``OrderBook`` has run, unless that method is never compiled."""
    ran = set()

    def note(frame, _event, _argument):
        if frame.f_code.co_qualname.startswith("OrderBook."):
            ran.add(frame.f_code.co_name)

    sys.setprofile(note)
    yield
    sys.setprofile(None)
    assert ran <= NOT_COMPILED


def core_of(book):
    return book._OrderBook__core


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


@needs_compiler
def test_each_public_member_is_compiled_or_is_known_not_to_be():
    members = {name: member for name, member in vars(OrderBook).items() if not name.startswith("_")}
    plain = {name for name, member in members.items() if type(member) in (property, type(core_of))}
    assert plain == NOT_COMPILED - {"__init__"}


@needs_compiler
@pytest.mark.usefixtures("_without_plain_calls")
@pytest.mark.parametrize("reports", [False, True])
def test_each_term_is_compiled(reports):
    book = OrderBook(reports=reports)
    book.limit(SELL, 99, 101)
    book.market(BUY, 1)
    leg = book.limit(BUY, 5, 99)
    all_terms = [
        {"price": 98, "expire_time": datetime(2030, 1, 1, tzinfo=UTC), "post_only": True, "self_trade": "decrement"},
        {"price": 98, "display_quantity": 2},
        {"price": 101, "min_quantity": 2, "time_in_force": "ioc"},
        {"price": 90, "stop_price": 90, "take_profit": True},
        {"price": 110, "trail": "2%", "activation_price": 95},
        {"price": 110, "trail": 1, "stop_price": 105},
        {"price": 110, "stop_price": 105, "partner": leg},
        {"peg": "primary", "peg_offset": -0.01, "floating": True},
        {"price": 101, "quantity": None, "amount": 250.555, "time_in_force": "ioc"},
    ]
    assert {name for terms in all_terms for name in terms} >= {*BookTerms.__annotations__}
    orders = [book.limit(BUY, **{"quantity": 5} | terms) for terms in all_terms]
    assert [each.reason for each in orders if each.status == "rejected"] == []
    assert book.replace(orders[3], stop_price=91).stop_price == book.order(orders[3]).stop_price == 91
    assert book.cancel(orders[3]).status == "canceled"


@needs_compiler
@pytest.mark.usefixtures("_without_plain_calls")
def test_the_steps_of_a_simulation_are_compiled():
    book = OrderBook(reports=True, phase="opening-auction", continuous_at=10**9)
    first = book.limit(BUY, 5, 100, account=1)
    second = book.limit(BUY, 5, 100, account=2)
    book.limit(SELL, 2, 100)
    assert (book.phase, book.uncrossing().quantity, book.ahead(second)) == ("opening-auction", 2, 5)
    assert book.orders_at("buy", "100") == [first, second]
    assert book.advance_to(1.0) == ()
    assert [each.time for each in book.advance_to(timedelta(seconds=2))] == [10**9]
    assert (book.last_price, book.open_orders(account=2)) == (100, [second])
    assert book.cancel_all(account=1, side=BUY) == ()
    assert book.cancel(**json.loads('{"order_id": 2}')).status == "canceled"
    assert [each.type for each in book.take_reports()] == [*["new"] * 3, *["trade"] * 2, *["canceled"] * 2]


@needs_compiler
@pytest.mark.usefixtures("_without_plain_calls")
def test_a_subclass_reaches_the_compiled_call_through_the_class():
    class Mine(OrderBook):
        place = OrderBook.limit

        def limit(self, *values):
            return OrderBook.limit(self, *values)

    book = Mine()
    assert (book.place(BUY, 1, 1).order_id, book.limit(BUY, 1, 2).order_id, book.best_bid) == (1, 2, 2)


@pytest.mark.usefixtures("_either_calls")
def test_records_hash_like_equal_tuples():
    book = OrderBook()
    book.limit(SELL, 2, 1)
    (trade,) = book.market(BUY, 1).trades
    (level,) = book.depth().asks
    assert (hash(trade), hash(level)) == (hash((*trade,)), hash((*level,)))


@pytest.mark.parametrize("kind", [Trade, PriceLevel, Depth])
def test_a_named_tuple_has_the_layout_of_a_tuple(kind: type) -> None:
    """The compiled calls make a tuple, and then change its class."""
    layout = operator.attrgetter("__basicsize__", "__itemsize__", "__dictoffset__", "__weakrefoffset__")
    assert layout(kind) == layout(tuple)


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
    assert inspect.signature(OrderBook().cancel).return_annotation == Order[Value]
    assert inspect.signature(OrderBook.best_bid.fget).return_annotation == Value | None
    assert "The lowest displayed ask price" in pydoc.render_doc(OrderBook)
    assert "Cancel an order, and return its state" in pydoc.render_doc(OrderBook)
    assert "Cancel an order, and return its state" in pydoc.render_doc(OrderBook().cancel)
    assert inspect.getsource(OrderBook.cancel).startswith("    def cancel(")
    with pytest.raises(AttributeError, match="'best_bid' of 'OrderBook' object has no setter"):
        OrderBook().best_bid = 1


def test_a_method_may_be_held_weakly_pickled_and_copied():
    book = OrderBook()
    order = book.limit(BUY, 1, 1)
    assert pickle.loads(pickle.dumps(book.order))(order) == copy.deepcopy(book.order)(order) == order
    assert pickle.loads(pickle.dumps(OrderBook.order)) is copy.deepcopy(OrderBook.order) is OrderBook.order
    assert weakref.WeakMethod(book.cancel)()(order).status == "canceled"


def test_mocks_see_functions_with_their_signatures():
    with pytest.raises(TypeError, match="too many positional arguments"):
        mock.create_autospec(OrderBook, instance=True).cancel(1, 2)
    book = OrderBook()
    with mock.patch.object(OrderBook, "limit", autospec=True, side_effect=OrderBook.limit) as spy:
        book.limit(BUY, 1, 1)
    spy.assert_called_once_with(book, BUY, 1, 1)
    assert book.limit(BUY, 1, 1).order_id == 2


def test_a_subclass_may_derive_a_property():
    class Mine(OrderBook):
        @OrderBook.best_ask.getter
        def best_ask(self):
            return "mine"

        best_bid = OrderBook.best_bid.setter(lambda book, price: book.limit(BUY, 1, price))

    book = Mine()
    book.best_bid = 5
    assert (book.best_bid, book.best_ask) == (5, "mine")
    assert copy.deepcopy(Mine.best_ask).__get__(book) == "mine"
    assert copy.copy(OrderBook.best_bid).__get__(book) == 5


def test_a_changed_default_counts():
    program = """
from matchengine.book.records import Depth, Order, PriceLevel, Trade, Value
from matchengine import OrderBook
OrderBook.limit.__kwdefaults__ = {"account": 7, "cl_ord_id": None}
print(OrderBook().limit("buy", 1, 1).account)
"""
    # The method stays uncompiled afterwards, so this needs a process of its own.
    assert subprocess.check_output([sys.executable, "-c", program], text=True).strip() == "7"


@pytest.mark.parametrize(
    ("call", "message"),
    [
        (lambda book: book.orders_at(price=1), "missing 1 required positional argument: 'side'"),
        (lambda book: book.open_orders(), "missing 1 required keyword-only argument: 'account'"),
        (lambda book: book.limit(BUY, 1, 1, 1), "takes from 2 to 4 positional arguments but 5 were given"),
        (lambda book: book.limit(BUY, 1, 1, side=BUY), "multiple values for argument 'side'"),
        (lambda book: book.market(BUY, 1, price=1), "price: there is no such keyword"),
        (lambda book: book.cancel(order_id=1, post_only=True), "unexpected keyword argument 'post_only'"),
        (lambda book: book.limit(BUY, 1, 1, account=None), "account: None is NoneType"),
        (lambda _: OrderBook.depth(), "missing 1 required positional argument: 'self'"),
    ],
)
def test_arguments_that_do_not_fit_get_the_errors_of_python(call, message):
    with pytest.raises(TypeError, match=message):
        call(OrderBook())


@pytest.mark.parametrize("use", [OrderBook.depth, OrderBook.best_bid.__get__])
def test_another_object_is_not_taken_for_a_book(use):
    with pytest.raises(AttributeError):
        use(object())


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
    references = [weakref.ref(book), weakref.ref(core_of(book).engine)]
    del book
    assert [each() for each in references] == [None, None]


# --- the lock ------------------------------------------------------------------------------


@pytest.mark.usefixtures("_either_calls")
@pytest.mark.parametrize("use", [lambda book: book.limit(BUY, 1, 1), lambda book: book.best_bid, OrderBook.depth])
def test_a_call_waits_for_the_lock(use):
    book = OrderBook()
    threads = [threading.Thread(target=use, args=[book], daemon=True) for _ in range(2)]
    with core_of(book).lock:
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
    lock = core_of(book).lock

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
    with mock.patch.object(type(core_of(book).engine), "snapshot", side_effect=AssertionError):
        twin = duplicate(book)
    book.market(SELL, 600)
    del book
    restored = pickle.loads(stored)
    for each in (twin, restored):
        for number in range(600):
            each.limit(SELL, 1, 30 + number % 50, cl_ord_id=f"y{number}")
    core_of(twin).engine.check()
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
