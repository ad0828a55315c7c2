"""The compiled loop of a replay has the results of the plain one, and a column converts as single values do."""

import random
from decimal import Decimal, localcontext
from fractions import Fraction

import numpy as np
import pyarrow as pa
import pytest

from matchengine import BUY, SELL, OrderBook
from matchengine.book import plain_rows, replays, row_loops
from matchengine.exchange.codec import MAX_COMMANDS
from matchengine.exchange.matching_engine import IS_COMPILED
from matchengine.exchange.types import A_DAY

needs_kernel = pytest.mark.skipif(not IS_COMPILED, reason="the kernel is not compiled")


def random_table(*, has_terms):
    chance = random.Random(5)
    rows = []
    for number in range(1, 300):
        action = chance.choice(["limit"] * 5 + ["market", "cancel", "reduce", "replace"])
        is_new = action in ("limit", "market")
        name = number if is_new else max(1, number - chance.randint(1, 6))
        row = {
            "time": A_DAY - 150 + number // 3 * 2,
            "time_in_force": "day" if action == "limit" and not has_terms and number % 2 else None,
            "action": action,
            "cl_ord_id": f"o-{name}" if has_terms else name,
            "side": chance.choice([BUY, SELL]),
            "quantity": chance.randint(1, 9),
            "price": chance.randint(195, 205) / 2,
        }
        if has_terms and action == "limit":
            row |= chance.choice([{}, {"expire_time": row["time"] + 5}, {"stop_price": 100.5}, {"trail": "1%"}])
        rows.append(row)
    return {name: [row.get(name) for row in rows] for name in {name for row in rows for name in row}}


def results_of(table, levels, reports, auction_time):
    book = OrderBook(reports=reports, band=2 if auction_time else 0, auction_time=auction_time)
    first = book.replay(table, levels=levels, until=A_DAY - 49)
    second = book.replay(first.rest, levels=levels)
    assert len(second.trades["row"])
    return {
        "replays": [(each.trades, each.order_ids, each.rejections, each.depth) for each in (first, second)],
        "time": book.time,
        "orders": book.open_orders(account=0),
        "arrays": book.depth_arrays(20),
        "reports": book.take_reports() if reports else None,
    }


@needs_kernel
@pytest.mark.parametrize("reports", [False, True])
@pytest.mark.parametrize("levels", [None, 3])
@pytest.mark.parametrize(("has_terms", "auction_time"), [(False, 0), (False, 7), (True, 7)])
def test_the_compiled_loop_equals_the_plain_one(monkeypatch, has_terms, auction_time, levels, reports):
    assert row_loops.fastest is not plain_rows
    table = random_table(has_terms=has_terms)
    with monkeypatch.context() as patch:
        patch.setattr(row_loops, "fastest", plain_rows)
        expected = results_of(table, levels, reports, auction_time)
    monkeypatch.setattr(replays, "_BATCH_ROWS", 7)
    np.testing.assert_equal(results_of(table, levels, reports, auction_time), expected)


def test_the_plain_loop_takes_more_rows_and_texts_than_a_batch_holds(monkeypatch):
    monkeypatch.setattr(row_loops, "fastest", plain_rows)
    names = [f"{number:x>36}" for number in range(2 * MAX_COMMANDS)]
    book = OrderBook()
    assert not book.replay(BUY, 5, 10, cl_ord_id=names).rejections
    assert [each.cl_ord_id for each in book.orders_at(BUY, 10)] == names


@pytest.mark.parametrize("step", ["1", "0.07", "3e-18"])
def test_the_arrays_have_the_nearest_floats_of_large_numbers(step):
    book = OrderBook(step, step)
    counts = [2**53 // 7, 2**53 - 1, 2**53 + 1, 10**17 + 3]
    for count in counts:
        book.limit(SELL, count * Decimal(step), count * Decimal(step))
    arrays = book.depth_arrays(len(counts))
    expected = [float(count * Fraction(step)) for count in counts]
    assert arrays["ask_price"].tolist() == arrays["ask_quantity"].tolist() == expected


@needs_kernel
def test_a_sweep_and_expiries_may_have_more_reports_than_a_chunk():
    count = 15_000
    book = OrderBook()
    book.replay(SELL, np.ones(count), 10)
    book.replay(BUY, np.ones(count), 5, time_in_force="day")
    replay = book.replay(BUY, [1, count], [4, 10], time=[1, 10**14], levels=1)
    assert replay.trades["row"].tolist() == [1] * count
    assert replay.depth["bid_orders"].tolist() == [[count], [1]]
    assert replay.depth["ask_orders"].tolist() == [[count], [0]]


@needs_kernel
def test_an_interrupted_replay_leaves_a_book_at_the_time_of_its_last_row(monkeypatch):
    def interrupt(*_):
        raise KeyboardInterrupt

    monkeypatch.setattr(replays, "_BATCH_ROWS", 2)
    monkeypatch.setattr(replays._Outcomes, "add", interrupt)
    book = OrderBook()
    with pytest.raises(KeyboardInterrupt):
        book.replay(SELL, 1, 10, time=[5, 6, 7])
    assert [each.time for each in book.market(BUY, 3).trades] == [6, 6]
    assert book.copy().time == 6


def price_or_error(call):
    book = OrderBook("0.05")
    try:
        call(book)
    except (TypeError, ValueError) as error:
        return type(error), str(error).replace("price[1]", "price")
    return book.best_bid


TEXTS = [
    *("99.95", "1e2", "99.96", "0.01", "0", "-1", "NaN", "sNaN", "Infinity", "1e999999999", "1e-999999999"),
    *("461168601842738790.35", "461168601842738790.40", "1." + "0" * 70, "1." + "0" * 30 + "1"),
]


@pytest.mark.parametrize("value", [*TEXTS, *map(Decimal, TEXTS), " 1_0 ", "ten", 99.95, 99.96, 7, -7, 2**70], ids=repr)
@pytest.mark.parametrize("loops", [row_loops.fastest, plain_rows], ids=["fastest", "plain"])
def test_an_object_in_a_column_counts_as_in_a_single_call(monkeypatch, loops, value):
    monkeypatch.setattr(row_loops, "fastest", loops)
    column = np.array([type(value)(2), value], object)
    with localcontext(prec=2, traps=[]):
        expected = price_or_error(lambda book: book.limit(BUY, 1, value))
        assert price_or_error(lambda book: book.replay(BUY, 1, column)) == expected


def test_the_first_wrong_cell_that_is_used_is_named():
    with pytest.raises(ValueError, match=r"price\[2\]: 'y'"):
        OrderBook().replay(BUY, 1, ["x", "1", "y", "x"], action=["market", "limit", "limit", "limit"])


def test_the_decimals_of_arrow_keep_their_digits():
    prices = [Decimal("1e-18"), Decimal("9.000000000000000001")]
    book = OrderBook("1e-18")
    book.replay(SELL, 1, pa.array(prices, pa.decimal128(30, 20)))
    assert [level.price for level in book.depth().asks] == prices
