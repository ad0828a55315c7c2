"""Results as floats, the types that callers see, and copies of what a subclass keeps."""

import copy
import json
import pickle
import random
import subprocess
import sys
import threading
from collections import defaultdict
from decimal import Decimal
from types import SimpleNamespace
from typing import Generic, TypeVar

import msgspec
import numpy as np
import pytest
from tests.book.test_book_equivalence import random_call

from matchengine import BUY, SELL, OrderBook
from matchengine.book import Order
from missing import require_packages


def repickled(book):
    return pickle.loads(pickle.dumps(book))


def all_results(book, duplicate):
    chance = random.Random(1)
    names = ["none"]
    results = []
    for phase in ("opening-auction", "continuous"):
        results.append(book.set_rules(phase=phase))
        for _ in range(40):
            method, terms = random_call(chance, names)
            for name in terms.keys() & {"cl_ord_id", "partner"}:
                terms[name] = names.index(terms[name]) + 1
            order = getattr(book, method)(**terms)
            results += [order, book.order(order), book.ahead(order), book.orders_at(order.side, order.price)]
            results += [book.best_bid, book.best_ask, book.spread, book.midpoint, book.last_price, book.uncrossing()]
        book = duplicate(book)
        results += [book.tick, book.lot, book.depth(), book.open_orders(account=0), book.cancel(order_id=999)]
    return [results, book.take_reports()]


@pytest.mark.parametrize("duplicate", [OrderBook.copy, repickled])
def test_every_result_is_the_nearest_float(duplicate):
    exact = all_results(OrderBook("0.1", "0.1", reports=True), duplicate)
    floats = all_results(OrderBook("0.1", "0.1", reports=True, floats=True), duplicate)
    plain = [msgspec.to_builtins(each, builtin_types=[Decimal]) for each in (exact, floats)]
    assert json.dumps(plain[1]) == json.dumps(plain[0], default=float)


@pytest.mark.parametrize("duplicate", [OrderBook.copy, copy.copy, copy.deepcopy, repickled])
def test_each_generation_of_copies_takes_orders_without_an_id(duplicate):
    book = OrderBook()
    for count in (1, 2, 3):
        book.limit(BUY, 1, 10)
        assert len(book) == count
        book = duplicate(book)


def test_floats_mix_with_numpy_and_print_briefly():
    book = OrderBook(floats=True)
    book.limit(SELL, 5, 99.95)
    order = book.limit(BUY, 7, 99.95)
    assert order.remaining < np.int64(3)
    assert np.array(order.trades[0][:4]).tolist() == [1, 0, 99.95, 5]
    assert json.loads(json.dumps(book.depth())) == [[[1, 99.95, 2, 1]], []]
    assert repr(order) == "<Order 2: BUY at 99.95, partially-filled, 5.0 filled, 2.0 remaining>"


@pytest.mark.ci
def test_floats_make_frames():
    require_packages("pandas", "polars")
    import pandas as pd
    import polars as pl

    book = OrderBook(floats=True)
    book.limit(SELL, 5, 99.95)
    trades = book.limit(BUY, 7, 99.95).trades
    for rows in (trades, book.depth().ladder, msgspec.to_builtins(book.open_orders(account=0))):
        for frame in (pd.DataFrame(rows), pl.DataFrame(rows)):
            assert frame["price"].to_numpy().dtype == np.float64
            assert frame["price"].to_list() == [99.95]


def test_msgspec_decodes_an_order_with_its_kind_of_number():
    for floats, kind in ((False, Order), (True, Order[float])):
        book = OrderBook(floats=floats)
        book.limit(SELL, 5, 99.95)
        order = book.limit(BUY, 7, 99.95)
        assert msgspec.json.decode(msgspec.json.encode(order), type=kind) == order


class Recording(OrderBook):
    __slots__ = ("__private", "unset")

    def __init__(self):
        super().__init__()
        self.__private = []
        self.tape = []
        self.lock = threading.Lock()
        self.mixed = {"lock": self.lock, "tapes": [self.tape, (self.lock, [])], "book": self}
        self.mixed["itself"] = [self.mixed]
        self.by_account = defaultdict(list, {1: [self.lock]})
        self.statistics = SimpleNamespace(prices=[], book=self)
        self.locked = SimpleNamespace(tape=self.tape, lock=threading.Lock())
        self.locked_again = [self.locked]

    def containers(self):
        mixed = self.mixed
        nested = [mixed, mixed["tapes"], mixed["tapes"][1][1], self.by_account, self.by_account[1]]
        return [self.__private, self.tape, self.statistics.prices, self.locked_again, *nested]


def test_a_copy_shares_only_what_cannot_be_copied():
    book = Recording()
    twin = book.copy()
    assert not {*map(id, book.containers())} & {*map(id, twin.containers())}
    assert twin.lock is twin.mixed["lock"] is twin.by_account[1][0] is book.lock
    assert twin.locked is twin.locked_again[0] is book.locked
    assert twin.mixed["book"] is twin.statistics.book is twin
    assert twin.mixed["tapes"][0] is twin.tape
    assert twin.mixed["itself"][0] is twin.mixed


def test_a_deep_copy_of_a_model_keeps_its_book_linked():
    model = SimpleNamespace(book=OrderBook())
    model.book.model = model
    twin = copy.deepcopy(model)
    assert twin.book.model is twin is not model


def test_the_copy_module_keeps_its_meaning():
    class Reduced(OrderBook):
        def __reduce__(self):
            return Reduced, (5,)

    assert copy.copy(Reduced()).tick == copy.deepcopy(Reduced()).tick == 5
    book = OrderBook()
    book.tape = []
    assert copy.copy(book).tape is book.tape


def test_a_subclass_may_be_generic_and_have_its_own_reporter():
    class Tagged[T](OrderBook):
        pass

    book = Tagged[str](reports=True)
    book._reporter = "mine"
    book.limit(BUY, 1, 1)
    assert len(book.copy().take_reports()) == 1
    assert OrderBook[float](floats=True).tick == 0.01


def test_a_subclass_may_name_generic_before_the_book() -> None:
    T = TypeVar("T")

    class Tagged(Generic[T], OrderBook):  # noqa: PYI059 - users write it so
        pass

    assert Tagged[str]().limit(BUY, 1, 1).is_open


TYPED_PROGRAM = """
from decimal import Decimal
from typing import assert_type

import numpy as np

from matchengine import BUY, IOC, OrderBook
from matchengine.book import Order, Report, Trade

class Taped(OrderBook):
    tape: list[Trade]

book = Taped()
one = np.int64(1)
order: Order = book.limit(BUY, one, 1.5, account=one, cl_ord_id=one, expire_time=one, time_in_force="gtc")
book.tape += book.advance_to(one)
book.cancel(order_id=one)
book.depth(one)
book.orders_at(order.side, order.price)
book.market(one, 1, time_in_force=IOC)
book.market(BUY, 1, time_in_force="iok")  # type: ignore[arg-type]
book.market(BUY, 1, account=1.5)  # type: ignore[arg-type]
assert_type(order.filled, Decimal)
assert_type(OrderBook().best_bid, Decimal | None)

floating = OrderBook(floats=True, reports=True, pro_rata=True).copy()
assert_type(floating, OrderBook[float])
assert_type(floating.cancel(floating.limit(BUY, 1, 1)).own_trades[0].price, float)
assert_type(floating.take_reports()[0].order.remaining, float)
assert_type(floating.depth().bids[0].quantity, float)

type Either = Decimal | float
any_book: OrderBook[Either] = floating
any_report: Report[Either] = floating.take_reports()[0]
any_order: Order[Either] = order
any_trade: Trade[Either] = order.trades[0]
"""


@pytest.mark.ci
def test_a_strict_type_checker_knows_the_arguments_and_results(tmp_path):
    (tmp_path / "program.py").write_text(TYPED_PROGRAM)
    command = [sys.executable, "-m", "mypy", "--strict", "program.py"]
    checked = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False)
    assert checked.returncode == 0, checked.stdout
