"""Reports tell all that happens to orders, and ``ahead`` tells what trades first."""

import copy
import pickle
import random
from itertools import takewhile
from typing import get_args

import pytest
from hypothesis import Phase, given, settings
from hypothesis import strategies as st
from tests.book.stored_books import STORED, varied_book
from tests.book.test_book_equivalence import call_of, columns_of, random_call

from matchengine import BUY, DAY, SELL, OrderBook
from matchengine.book.records import ReportType
from matchengine.exchange.types import A_DAY

ACCOUNTS = (1, 2)
PHASES = ["continuous"] * 8 + ["pre-open", "opening-auction", "closing-auction", "closed", "halted"]
RULES = [
    {},
    {"pro_rata": True, "top_order": True},
    {"reprice_post_only": True, "refresh_seed": 7, "collar": 1},
    {"band": 1, "auction_time": 5},
    {"band": 1, "cancel_beyond_band": True},
]


def random_rows(chance, time, length):
    return [
        {
            "time": time + number,
            "action": chance.choice(["limit"] * 5 + ["market", "cancel", "reduce", "replace"]),
            "cl_ord_id": chance.randint(10**9, 10**9 + 9),
            "account": chance.choice(ACCOUNTS),
            "side": chance.choice([BUY, SELL]),
            "quantity": chance.randint(1, 9),
            "price": chance.randint(195, 205) / 2,
            "time_in_force": chance.choice(["gtc", "day", "ioc"]),
        }
        for number in range(length)
    ]


def random_order(chance, book, names):
    account = chance.choice(ACCOUNTS)
    method, terms = random_call(chance, names[account])
    if method == "replace" and chance.random() < 0.5:
        terms["new_cl_ord_id"] = f"renamed{chance.randint(1, 5)}"
    if "side" in terms and "time_in_force" not in terms:
        lives = [{"expire_time": book.time + chance.randint(1, 9)}, {"time_in_force": DAY}]
        lives += [{"time_in_force": chance.choice(["gtc", "at-the-opening"])}, {}, {}, {}]
        terms |= chance.choice(lives)
        terms.setdefault("self_trade", chance.choice([None, None, None, 1, 2, 3, 4]))
    return getattr(book, method)(account=account, **terms).trades


def random_step(chance, book, names):
    """Make any call that changes a book; returns the ids of its trades."""
    kind = chance.random()
    if kind < 0.03:
        rows = random_rows(chance, book.time, 5)
        for row in rows:
            is_stop = row["action"] in ("limit", "market") and chance.random() < 0.3
            row["stop_price"] = chance.randint(98, 102) if is_stop else None
        return book.replay(columns_of(rows)).trades["trade_id"].tolist()
    if kind < 0.04:
        trades = book.cancel_all(account=chance.choice(ACCOUNTS), side=chance.choice([None, BUY]))
    elif kind < 0.1:
        trades = book.set_rules(phase=chance.choice(PHASES))
    elif kind < 0.18:
        trades = book.advance_to(book.time + chance.choice([1, 2, 3] * 4 + [A_DAY]))
    else:
        trades = random_order(chance, book, names)
    return [each.trade_id for each in trades]


def open_orders(book):
    return {each.order_id: each for account in ACCOUNTS for each in book.open_orders(account=account)}


def follow(seed, steps):
    """Keep the open orders from reports alone, and compare them after each call.  Returns all reports."""
    chance = random.Random(seed)
    book = OrderBook("0.5", reports=True, floats=chance.random() < 0.3, **chance.choice(RULES))
    names = {account: ["none"] for account in ACCOUNTS}
    known = {}
    history = []
    for _ in range(steps):
        trade_ids = random_step(chance, book, names)
        if chance.random() < 0.03:
            book = chance.choice([OrderBook.copy, copy.deepcopy, lambda book: pickle.loads(pickle.dumps(book))])(book)
        reports = book.take_reports()
        for report in reports:
            order = report.order
            if report.type not in ("new", "rejected"):
                before = known.pop(order.order_id)
                assert order.filled - before.filled == (report.trade.quantity if report.trade else 0)
                assert order.cl_ord_id == before.cl_ord_id or report.type == "replaced"
            if order.is_open:
                known[order.order_id] = order
        assert known == open_orders(book)
        assert [each.trade.trade_id for each in reports if each.type == "trade"] == sorted(trade_ids * 2)
        history += reports
        if chance.random() < 0.02:
            book = book.copy(reports=False).copy(reports=True)
    return history


@pytest.mark.ci
@settings(max_examples=30, deadline=None, phases=[Phase.generate])
@given(seed=st.integers(0, 2**32))
def test_reports_alone_keep_the_open_orders(seed):
    follow(seed, 200)


def test_the_histories_have_every_kind_of_report():
    reports = [each for seed in range(3) for each in follow(seed, 400)]
    assert {each.type for each in reports} == {*get_args(ReportType)}
    reasons = {each.reason for each in reports}
    assert {"PARTNER_DONE", "SELF_TRADE_PREVENTED", "AUCTION", "AUCTION_REMAINDER"} <= reasons


def test_plain_python_reports_as_completely(monkeypatch):
    monkeypatch.setattr("matchengine.exchange.matching_engine.IS_COMPILED", False)
    follow(1, 400)


def test_a_replay_reports_as_single_calls_do():
    book = OrderBook("0.5", reports=True)
    book.limit(BUY, 1, 98, expire_time=4, cl_ord_id="text")
    book.market(SELL, 1, trail=9, activation_price=98)
    twin = book.copy()
    rows = random_rows(random.Random(3), 0, 200)
    twin.replay(**columns_of(rows))
    for row in rows:
        book.advance_to(row["time"])
        call_of(book, row)
    reports = book.take_reports()
    assert twin.take_reports() == reports
    assert {each.type for each in reports} >= {"expired", "restated", "replaced", "trade"}


def test_a_stop_that_is_triggered_at_once_was_a_stop():
    book = OrderBook(reports=True)
    book.limit(SELL, 9, 100)
    book.limit(BUY, 1, 100)
    book.take_reports()
    book.market(BUY, 1, stop_price=99)
    told = [(each.type, each.order.stop_price) for each in book.take_reports()]
    assert told == [("new", 99), ("triggered", None), ("trade", None), ("trade", None)]


def test_a_trailing_stop_is_reported_once_for_each_move():
    book = OrderBook(reports=True)
    book.limit(SELL, 1, 100)
    book.limit(SELL, 2, 103)
    book.market(BUY, 1)
    stop = book.market(SELL, 1, trail=5)
    book.market(BUY, 1)
    book.market(BUY, 1)
    book.cancel(stop)
    told = [(each.type, each.order.stop_price) for each in book.take_reports() if each.order.order_id == stop.order_id]
    assert told == [("new", 95), ("restated", 98), ("canceled", None)]


def test_a_book_without_reports_says_so_and_its_copy_can_have_them():
    book = pickle.loads((STORED / "0.9.0.pickle").read_bytes())
    with pytest.raises(RuntimeError, match=r"reports=True"):
        book.take_reports()
    book = book.copy(reports=True)
    book.advance_to(20)
    assert [(each.type, each.order.price, each.time) for each in book.take_reports()] == [("expired", 99, 20)]
    assert book.take_reports() == []


def test_own_trades_omit_those_of_a_triggered_stop():
    book = OrderBook()
    book.limit(SELL, 5, 100)
    book.limit(SELL, 5, 110)
    book.market(BUY, 5, stop_price=100)
    order = book.limit(BUY, 5, 100)
    assert [each.price for each in order.trades] == [100, 110]
    assert order.own_trades == order.trades[:1]


@settings(max_examples=15, deadline=None, phases=[Phase.generate])
@given(seed=st.integers(0, 2**32))
def test_what_is_ahead_trades_first(seed):
    chance = random.Random(seed)
    book = OrderBook(refresh_seed=chance.choice([0, 7]))
    book.limit(BUY, 1, 90)
    for _ in range(30):
        kinds = [{}, {"display_quantity": chance.randint(1, 4)}, {"peg": "primary", "floating": True}]
        order = book.limit(SELL, chance.randint(5, 20), chance.choice([100, 101]), **chance.choice(kinds))
        book.market(BUY, chance.randint(1, 5))
        if chance.random() < 0.3:
            book.reduce(order_id=chance.randint(1, order.order_id), quantity=3)
    sweep = book.copy().market(BUY, 10**6).trades
    queued = book.orders_at(SELL, 100) + book.orders_at(SELL, 101)
    assert queued
    for order in queued:
        earlier = takewhile(lambda each, mine=order.order_id: each.maker_order_id != mine, sweep)
        assert book.ahead(order) == sum(each.quantity for each in earlier if each.price == order.price)


def test_an_order_outside_the_queues_has_no_place():
    book = varied_book()
    ended = book.cancel(book.limit(BUY, 1, 99))
    stop = book.limit(BUY, 1, 99, stop_price=200)
    hidden = book.limit(BUY, 1, 99, peg="primary", floating=True)
    closing = book.limit(BUY, 1, 99, time_in_force="at-the-close")
    assert [book.ahead(each) for each in (ended, stop, hidden, closing)] == [None] * 4
    assert book.ahead(book.limit(BUY, 1, 99)) == 4


def test_a_long_queue_is_counted_whole():
    book = OrderBook()
    book.replay(BUY, [2] * 20_000, 1)
    assert [book.ahead(order_id=each) for each in (1, 2, 20_000)] == [0, 2, 39_998]
