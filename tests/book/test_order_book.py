"""The public order book: its numbers, ids, clock and copies, with and without the compiled modules."""

import copy
import decimal
import gc
import pickle
import re
import subprocess
import sys
import tracemalloc
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime, timedelta
from decimal import Decimal

import numpy as np
import pytest
from tests.book.stored_books import REPORTING, STORED, reporting_book, sequel, varied_book

from matchengine import BUY, DAY, FOK, GTC, IOC, SELL, OrderBook
from matchengine.exchange.levels import NEWEST_LEVEL
from matchengine.exchange.matching_engine import MatchingEngine
from matchengine.v1 import exchange_pb2 as pb


@pytest.fixture(params=["compiled", "plain"])
def book(request, monkeypatch):
    if request.param == "plain":
        monkeypatch.setattr("matchengine.exchange.matching_engine.IS_COMPILED", False)
    return OrderBook()


def test_the_constants_are_the_protocols():
    assert (BUY, SELL) == (pb.SIDE_BUY, pb.SIDE_SELL)
    assert [pb.TimeInForce.Name(each)[-3:] for each in (GTC, IOC, FOK, DAY)] == ["GTC", "IOC", "FOK", "DAY"]


def test_a_trade_names_both_sides(book):
    book.advance_to(9)
    book.limit(BUY, 5, 10, account=3, cl_ord_id="bid")
    order = book.market("sell", 7, account=np.int64(4))
    assert order.trades == ((1, 9, 10, 5, SELL, 2, 1, 4, 3, None, "bid"),)
    assert (order.trades[0].buyer, order.trades[0].seller) == (3, 4)
    assert (order.status, order.reason, order.filled, order.is_open) == ("canceled", "MARKET_REMAINDER", 5, False)


@pytest.mark.parametrize(
    "price", [0.1 + 0.2, 60_000.3 - 60_000, "0.300", "3e-1", Decimal("0.3"), np.float32(0.3), np.float16(0.3)]
)
def test_each_kind_of_number_is_exact(price):
    assert str(OrderBook().limit(BUY, np.uint8(200), price).price) == "0.30"
    replayed = OrderBook().replay([BUY, SELL], 1, [price, price])
    assert (replayed.trades["ticks"].tolist(), replayed.trades["price"].tolist()) == ([30], [0.3])


def test_the_largest_numbers_are_exact_in_any_decimal_context(book):
    with decimal.localcontext(prec=3):
        book.limit(SELL, 2**63 - 1, "92233720368547758.07")
        book.limit(BUY, 1, 0.02)
        assert (str(book.spread), str(book.midpoint)) == ("92233720368547758.05", "46116860184273879.045")
        assert book.depth().asks[0].quantity == 2**63 - 1


@pytest.mark.parametrize(
    ("field", "value", "rule"),
    [
        ("price", 100.005, "100.005 is not a multiple of the tick 0.01"),
        ("price", np.float32(100.001), "100.001 is not a multiple"),
        ("price", Decimal("1.0000000000001"), "is not a multiple"),
        ("price", float("nan"), "nan is not a finite"),
        ("price", float("inf"), "inf is not a finite"),
        ("price", "1,5", "'1,5' is not a finite decimal number"),
        ("price", 1e18, "is not from 0.01 to 92233720368547758.07"),
        ("price", "1e999999999", "has more than 64 digits"),
        ("price", None, "None is NoneType, not a number"),
        ("quantity", 0, "0 is not from 1 to"),
        ("quantity", 2**63, "is not from 1 to"),
        ("quantity", True, "True is bool, not a number"),
        ("side", -1, "-1 is not one of 'buy', 'sell'"),
        ("account", "alice", "'alice' is str, not a whole number"),
        ("account", 2**32, "is not from 0 to 4294967295"),
        ("cl_ord_id", 0, "0 is not from 1 to"),
        ("time_in_force", 0, "0 is not one of 'gtc'"),
    ],
)
def test_a_bad_value_is_named_and_changes_nothing(field, value, rule):
    book = varied_book()
    before = pickle.dumps(book)
    good = {"side": BUY, "quantity": 1, "price": 1.0, "account": 0, "cl_ord_id": 1}
    with pytest.raises((TypeError, ValueError), match=f"^{field}: .*{re.escape(rule)}"):
        OrderBook().limit(**good | {field: value})
    with pytest.raises((TypeError, ValueError), match=f"^{field}: "):
        book.limit(**good | {field: value})
    with pytest.raises((TypeError, ValueError), match=rf"^{field}\[1\]: "):
        book.replay(**good | {field: [good.get(field, GTC), value]})
    assert pickle.dumps(book) == before


@pytest.mark.parametrize(
    ("call", "message"),
    [
        (lambda book: book.limit(BUY, 1, np.ones(1)), "price: .* is ndarray"),
        (lambda book: book.limit(BUY, 1, 1, postonly=True), "postonly: there is no such keyword"),
        (lambda book: book.limit(BUY, 1, 1, post_only="no"), "post_only: 'no' is not True or False"),
        (lambda book: book.limit(BUY, 1, 1, time_in_force=IOC, expire_time=9), "excludes an expire_time"),
        (lambda book: book.limit(BUY, 1, 1, account=1, partner=book.limit(BUY, 1, 1)), "is of account 0"),
        (lambda book: book.market(BUY, 1, amount=5), "excludes a quantity"),
        (lambda book: (book.limit(SELL, 1, 1), book.cancel(OrderBook().limit(BUY, 1, 1))), "is of another book"),
        (lambda book: book.cancel(1), "give an id as order_id= or as cl_ord_id="),
        (lambda book: book.cancel(order_id=1, cl_ord_id=1), "name it in one way"),
        (lambda book: book.set_rules(phase="lunch"), "phase: 'lunch' is not one of"),
        (lambda book: (book.advance_to(2), book.advance_to(1)), "time: 1 is before the book's time, 2"),
        (lambda book: book.replay(BUY, 1, 1, time=[2, 1]), r"time\[1\]: 1 is before"),
        (lambda book: book.replay([BUY], [1, 1], 1), "all equally long"),
        (lambda book: OrderBook(tick=0), "tick: 0 is not above 0"),
    ],
)
def test_a_mistaken_call_is_explained(call, message):
    with pytest.raises((TypeError, ValueError), match=message):
        call(OrderBook())


def test_an_order_is_found_in_each_way_and_in_its_queue(book):
    first, second, third = (book.limit(BUY, 5, 10, account=each, cl_ord_id="own") for each in (1, 2, 3))
    book.limit(BUY, 5, 9)
    assert book.order(second) == book.order(order_id=2) == book.order(cl_ord_id="own", account=2) == second
    smaller = book.reduce(second, quantity=1)
    larger = book.replace(first, quantity=6, new_cl_ord_id="new")
    assert book.orders_at(BUY, 10) == [smaller, third, larger]
    assert (smaller.remaining, larger.cl_ord_id, book.orders_at(SELL, 10)) == (4, "new", [])


def test_a_rejected_amendment_leaves_the_order_open(book):
    book.limit(SELL, 1, 11)
    bid = book.limit(BUY, 1, 10, post_only=True)
    rejected = book.replace(bid, price=11)
    assert (rejected.status, rejected.reason, rejected.is_open) == ("rejected", "POST_ONLY_WOULD_TRADE", True)
    assert book.order(bid) == bid


def test_orders_end_only_when_the_caller_moves_the_clock(book):
    noon = datetime(2024, 3, 1, 12, tzinfo=UTC)
    book.advance_to(noon)
    book.limit(BUY, 1, 10, expire_time=noon + timedelta(hours=1))
    book.limit(BUY, 1, 10, time_in_force=DAY)
    for hours, left in ((0.5, 2), (1, 1), (12, 0)):
        book.advance_to(noon + timedelta(hours=hours))
        assert len(book) == left


def test_the_clock_ends_an_auction_and_returns_its_trades(book):
    book.set_rules(band=1, auction_time=5)
    for price in (10, 20):
        book.limit(SELL, 1, price, account=2)
        book.limit(BUY, 1, price, account=1)
    assert (book.phase, book.uncrossing().price) == ("volatility-auction", 20)
    (trade,) = book.advance_to(5)
    assert (trade.price, trade.taker_side, trade.buyer, trade.seller) == (20, None, 1, 2)


@pytest.mark.parametrize("duplicate", [OrderBook.copy, copy.copy, copy.deepcopy])
def test_a_copy_continues_alike_and_apart(book, duplicate):
    assert len(duplicate(book)) == 0
    original = varied_book()
    original.symbol = "ACME"
    twin = duplicate(original)
    assert sequel(twin) == sequel(original)
    assert twin.symbol == "ACME"


def test_the_pickles_of_all_versions_open(book):
    books = [pickle.loads(each.read_bytes()) for each in STORED.glob("*.pickle")]
    assert books
    assert [*map(sequel, books)] == [sequel(varied_book())] * len(books)


@pytest.mark.parametrize("file", sorted(STORED.rglob("*.pickle")), ids=lambda file: str(file.relative_to(STORED)))
def test_a_stored_book_and_its_copies_have_the_rules_of_a_new_book(book, file):
    stored = pickle.loads(file.read_bytes())
    for each in (stored.copy(), copy.copy(stored), copy.deepcopy(stored), stored):
        engine = MatchingEngine()
        engine.restore(each.__getstate__()["snapshot"])
        assert engine.level == NEWEST_LEVEL
        # The rules of 0.9.0 reject an order by amount that has a price.
        assert each.limit(BUY, price="101", amount="505", time_in_force=IOC).filled == 5


def test_the_pickles_with_floats_and_reports_open(book):
    def told(each):
        # A float may equal a Decimal, but it prints differently.
        return repr([*sequel(each), each.take_reports()])

    pickles = [pickle.dumps(reporting_book()), *(each.read_bytes() for each in REPORTING.glob("*.pickle"))]
    assert {told(pickle.loads(each)) for each in pickles} == {told(reporting_book())}


def test_threads_share_a_book(book, request):
    interval_s = sys.getswitchinterval()
    request.addfinalizer(lambda: sys.setswitchinterval(interval_s))
    sys.setswitchinterval(1e-6)

    def trade_ids(side):
        return [trade.trade_id for _ in range(500) for trade in book.limit(side, 1, 10).trades]

    with ThreadPoolExecutor(4) as threads:
        found = [each for ids in threads.map(trade_ids, [BUY, SELL] * 2) for each in ids]
    assert sorted(found) == [*range(1, 1001)]


def test_the_past_takes_no_memory(book):
    def memory_after(rounds):
        for _ in range(rounds):
            book.limit(BUY, 1, 10)
            book.limit(SELL, 1, 10)
        gc.collect()
        return tracemalloc.get_traced_memory()[0]

    memory_after(200)
    tracemalloc.start()
    try:
        # The engine keeps its last 100 trades, and all of them have to be traced ones.
        before = memory_after(150)
        assert memory_after(200) - before < 8 * 200
    finally:
        tracemalloc.stop()


def test_a_book_needs_no_grpc_thread_file_or_socket():
    program = """
import sys, threading
from matchengine import BUY, DAY, OrderBook
import matchengine.exchange.reference.books  # without the kernel, the first book imports this
events = []
sys.addaudithook(lambda event, _: events.append(event))
OrderBook().copy().limit(BUY, 1, 1, time_in_force=DAY)
print({"open", "socket.__new__"} & {*events}, {"grpc", "numpy"} & {*sys.modules}, threading.active_count())
"""
    assert subprocess.check_output([sys.executable, "-c", program], text=True) == "set() set() 1\n"


def test_a_limit_order_can_have_an_amount():
    book = OrderBook()
    book.limit(SELL, 5, 10)
    book.limit(SELL, 5, 100)
    order = book.limit(BUY, price=11, amount=1000, time_in_force="ioc")
    assert [(trade.quantity, trade.price) for trade in order.trades] == [(5, 10)]
    assert order.reason == "IOC_REMAINDER"
    assert book.limit(BUY, price=100, amount=1000).reason == "TERMS_NOT_ALLOWED"
