"""Simulated time has no outages: one jump of a book's clock equals many small steps."""

import random
from functools import partial

import pytest

from matchengine import BUY, SELL, OrderBook
from matchengine.book import core, order_book
from matchengine.exchange.matching_engine import MatchingEngine
from matchengine.exchange.types import A_DAY

#: Everything in these tests happens at a multiple of this, which is longer than the exchange lets a close be overdue.
STEP = A_DAY // 8
SCHEDULE = {
    "pre_open_at": STEP,
    "opening_auction_at": 2 * STEP,
    "continuous_at": 3 * STEP,
    "closing_auction_at": 6 * STEP,
    "closed_at": 7 * STEP,
}


@pytest.fixture(autouse=True, params=["kernel", "reference"])
def _either_engine(request, monkeypatch):
    if request.param == "reference":
        monkeypatch.setattr(order_book, "MatchingEngine", partial(MatchingEngine, kernel=False))


def random_rules(chance):
    names = chance.sample(sorted(SCHEDULE), chance.choice([0, 1, 2, 3, 4, 5, 5, 5]))
    band = chance.choice([{}, {"band": 1, "auction_time": 2 * STEP}])
    return {name: SCHEDULE[name] for name in names} | band | {"phase": chance.choice(["continuous", "pre-open"])}


def random_rows(chance):
    rows = []
    time = 0
    for _ in range(30):
        time += STEP * chance.choice([0] * 12 + [1, 1, 2, 3, 5, 8, 19, 130])
        terms = chance.choice([
            {},
            {"time_in_force": chance.choice(["day", "at-the-close", "at-the-opening"])},
            {"expire_time": time + STEP * chance.choice([1, 4, 30, 110])},
            {"stop_price": chance.randint(98, 102)},
        ])  # fmt: skip
        order = {"side": chance.choice([BUY, SELL]), "quantity": chance.randint(1, 9), "price": chance.randint(98, 102)}
        rows.append({"time": time, **order, **terms})
    return rows


def in_steps(book, time):
    return [trade for each in range(book.time, time + 1, STEP) for trade in book.advance_to(each)]


def called(book, rows, until, advance):
    trades = []
    for row in rows:
        keywords = dict(row)
        trades += advance(book, keywords.pop("time"))
        trades += book.limit(**keywords).trades
    trades += advance(book, until)
    return [(each.trade_id, each.time, float(each.price), each.quantity) for each in trades]


def replayed(book, rows, until):
    table = {name: [row.get(name) for row in rows] for name in {name for row in rows for name in row}}
    trades = book.replay(table, until=until).trades
    return [*zip(*(trades[name].tolist() for name in ("trade_id", "time", "price", "quantity")), strict=True)]


def state_of(book):
    return book.time, book.phase, book.open_orders(account=0), book.last_price


@pytest.mark.parametrize("seed", range(12))
def test_jumps_equal_small_steps(seed):
    chance = random.Random(seed)
    rules = random_rules(chance)
    rows = random_rows(chance)
    until = rows[-1]["time"] + STEP * chance.randint(150, 160)
    stepped = OrderBook(reports=True, **rules)
    trades = called(stepped, rows, until, in_steps)
    reports = stepped.take_reports()
    for has_reports in (False, True):
        for run in (partial(called, advance=OrderBook.advance_to), replayed):
            book = OrderBook(reports=has_reports, **rules)
            assert run(book, rows, until) == trades
            assert state_of(book) == state_of(stepped)
            assert not has_reports or book.take_reports() == reports


def test_a_jump_to_the_next_morning_holds_the_closing_auction():
    book = OrderBook(**SCHEDULE)
    book.advance_to(4 * STEP)
    book.limit(BUY, 5, 10, time_in_force="at-the-close")
    book.limit(SELL, 5, 10, time_in_force="day")
    twin = book.copy()
    assert [each.time for each in book.advance_to(A_DAY + 4 * STEP)] == [7 * STEP]
    trades = twin.replay(BUY, 1, 9, time=[A_DAY + 4 * STEP]).trades
    assert (trades["time"].tolist(), trades["row"].tolist()) == ([7 * STEP], [0])


def test_a_jump_of_decades_skips_the_idle_days_but_no_expiry(monkeypatch):
    book = OrderBook(reports=True, **SCHEDULE)
    expire_time = 9_000 * A_DAY + 5
    book.limit(BUY, 1, 9)
    book.limit(SELL, 1, 11, expire_time=expire_time)
    book.take_reports()
    stops = []
    execute_at = core.Core.execute_at

    def counted(calls, batch, time):
        stops.append(time)
        return execute_at(calls, batch, time)

    monkeypatch.setattr(core.Core, "execute_at", counted)
    book.advance_to(20_000 * A_DAY + 2 * STEP)
    assert [(each.type, each.time) for each in book.take_reports()] == [("expired", expire_time)]
    assert (book.phase, len(book)) == ("opening-auction", 1)
    assert len(stops) < 60
