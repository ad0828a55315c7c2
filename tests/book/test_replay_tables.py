"""A table in any form replays as single calls do, and no column changes its meaning in silence."""

import pickle
import random
from datetime import UTC, datetime, time, timedelta, timezone
from decimal import Decimal
from functools import cache

import numpy as np
import pyarrow as pa
import pytest

from matchengine import BUY, SELL, OrderBook

LEVELS = 3
RULES = {"band": 2, "auction_time": 7}
ORDER_TERMS = [
    *[{}] * 8,
    *({"time_in_force": word} for word in ("ioc", "fok", "gtc")),
    {"stop_price": 100.5},
    {"stop_price": 99.5, "take_profit": True},
    {"trail": "1%"},
    {"self_trade": "cancel-oldest"},
]
LIMIT_TERMS = [
    {"post_only": True},
    {"display_quantity": 1},
    {"min_quantity": 2},
    {"peg": "primary", "peg_offset": 0.5},
    {"quantity": None, "amount": 450, "time_in_force": "ioc"},
]
REPLACE_TERMS = [{}, {"lose_place": True}, {"quantity_is_leaves": True}, {"post_only": False}, {"stop_price": 101.0}]


def random_row(chance, number, name_of):
    action = chance.choice(["limit"] * 6 + ["market", "cancel", "reduce", "replace", "replace"])
    row = {"time": number // 2 * 3, "action": action, "account": chance.choice([None, 1])}
    known = name_of(max(1, number - chance.randint(1, 6)))
    size = {"quantity": chance.randint(2, 9)}
    price = {"price": chance.randint(195, 205) / 2}
    if action == "replace":
        renamed = chance.choice([{}, {"new_cl_ord_id": name_of(number)}])
        values = chance.choice([size, price, size | price])
        return row | {"cl_ord_id": known} | values | chance.choice(REPLACE_TERMS) | renamed
    if action in ("cancel", "reduce"):
        return row | {"cl_ord_id": known} | (size if action == "reduce" else {})
    row |= {"cl_ord_id": chance.choice([None, *[name_of(number)] * 5]), "side": chance.choice(["buy", "SELL"])} | size
    if action == "market":
        return row | chance.choice([*ORDER_TERMS, {"quantity": None, "amount": 450}])
    expiring = {"expire_time": row["time"] + chance.randint(1, 9)}
    return row | price | chance.choice([*ORDER_TERMS, *LIMIT_TERMS, *[expiring] * 4, {"partner": known}])


@cache
def flow(ids):
    """A table, and the book, trades, rejections and price levels of its single calls."""
    chance = random.Random(3)
    # No float holds the large numbers.
    name_of = {"small": int, "large": lambda number: 2**60 + number, "texts": "o-{}".format}[ids]
    rows = [random_row(chance, number, name_of) for number in range(1, 600)]
    book = OrderBook(floats=True, reports=True, **RULES)
    trades, rejections, depths = [], {}, []
    for number, row in enumerate(rows):
        keywords = {name: value for name, value in row.items() if value is not None}
        trades += book.advance_to(keywords.pop("time"))
        order = getattr(book, keywords.pop("action"))(**keywords)
        trades += order.trades
        if order.status == "rejected":
            rejections[number] = order.reason
        depths.append(book.depth(LEVELS))
    columns = {name: [row.get(name) for row in rows] for name in dict.fromkeys(name for row in rows for name in row)}
    return columns, book, trades, rejections, depths


def arrays_of(depths):
    arrays = {}
    for side in ("bid", "ask"):
        for field, padding in (("price", np.nan), ("quantity", 0), ("orders", 0)):
            rows = [[float(getattr(level, field)) for level in getattr(each, f"{side}s")] for each in depths]
            arrays[f"{side}_{field}"] = np.array([row + [padding] * (LEVELS - len(row)) for row in rows])
    return arrays


def arrow_with_decimals(columns):
    prices = [None if each is None else Decimal(each) for each in columns["price"]]
    table = pa.table(columns | {"price": pa.array(prices, pa.decimal128(38, 4))})
    table = table.set_column(1, "action", table["action"].dictionary_encode())
    table = table.set_column(0, "time", table["time"].cast(pa.decimal128(38, 0)))
    table = table.drop_columns("side").append_column("side", table["side"].cast(pa.string_view()))
    return pa.concat_tables([table.slice(0, 100), table.slice(100)])


def frame_with_odd_index(columns):
    frame = pytest.importorskip("pandas").DataFrame(columns)
    return frame.set_axis(frame.index[::-1] * 2).astype({"side": "category"})


def nullable_frame(columns):
    pandas = pytest.importorskip("pandas")
    return pandas.DataFrame({name: pandas.array(cells) for name, cells in columns.items()})


FORMS = {
    "lists": dict,
    "empty texts": lambda columns: {name: ["" if x is None else x for x in cells] for name, cells in columns.items()},
    "NumPy": lambda columns: {name: np.asarray(pa.chunked_array([cells])) for name, cells in columns.items()},
    "Arrow": pa.table,
    "Arrow's decimals": arrow_with_decimals,
    "pandas": frame_with_odd_index,
    "nullable pandas": nullable_frame,
    "pandas on Arrow": lambda columns: pa.table(columns).to_pandas(
        types_mapper=pytest.importorskip("pandas").ArrowDtype
    ),
    "Polars": lambda columns: pytest.importorskip("polars").DataFrame(columns),
}


@pytest.mark.parametrize("ids", ["small", "large", "texts"])
@pytest.mark.parametrize("form", FORMS)
def test_a_table_in_each_form_equals_single_calls(form, ids):
    columns, book, trades, rejections, depths = flow(ids)
    table = FORMS[form](columns)
    if ids == "large" and form in ("NumPy", "pandas"):
        with pytest.raises(ValueError, match=r"cl_ord_id\[\d\]: .* may have been rounded"):
            OrderBook().replay(table)
        return
    for levels in (None, LEVELS):
        twin = OrderBook(floats=True, **RULES)
        replay = twin.replay(table, levels=levels)
        for field in trades[0]._fields:
            expected = [getattr(each, field) for each in trades]
            nothing = "" if ids == "texts" and "cl_ord_id" in field else 0
            assert replay.trades[field].tolist() == [each or nothing for each in expected]
        assert replay.rejections == rejections
        assert twin.open_orders(account=1) == book.open_orders(account=1)
    np.testing.assert_equal(replay.depth, arrays_of(depths))
    np.testing.assert_equal(twin.depth_arrays(LEVELS), {name: rows[-1] for name, rows in replay.depth.items()})


def test_a_replay_has_the_reports_of_single_calls():
    columns, book, *_ = flow("texts")
    twin = OrderBook(floats=True, reports=True, **RULES)
    twin.replay(twin.replay(columns, until=400).rest)
    reports = twin.take_reports()
    assert {"expired", "triggered", "restated"} <= {each.type for each in reports}
    assert reports == book.copy().take_reports()


def test_a_replay_stops_at_a_time_and_goes_on():
    columns, _, trades, _, depths = flow("small")
    book = OrderBook(**RULES)
    rest = columns
    parts = []
    for until in (0, 3, 3, 450, 10**6):
        parts.append(book.replay(rest, until=until, levels=LEVELS))
        rest = pickle.loads(pickle.dumps(parts[-1])).rest
        assert book.time == until
    assert [len(each.rest) for each in parts] == [598, 596, 596, 298, 0]
    assert [number for each in parts for number in each.trades["trade_id"]] == [each.trade_id for each in trades]
    np.testing.assert_equal(np.vstack([each.depth["ask_price"] for each in parts]), arrays_of(depths)["ask_price"])


def test_the_rest_serves_several_books_with_the_same_steps():
    book = OrderBook()
    rest = book.replay(BUY, 1, 10, time=[1, 5, 6], until=2).rest
    for twin in (book.copy(), book.copy()):
        twin.limit(SELL, 2, 10)
        replay = twin.replay(rest)
        assert (replay.trades["time"].tolist(), replay.rejections, len(twin)) == ([5], {}, 1)
    with pytest.raises(ValueError, match="another tick or lot"):
        OrderBook(tick=1).replay(rest)
    with pytest.raises(TypeError, match="account: the rest of a replay takes no columns"):
        book.replay(rest, account=1)
    book.advance_to(6)
    with pytest.raises(ValueError, match=r"time\[0\]: 5 is before"):
        book.replay(rest)


def test_a_time_of_day_is_refused_with_the_remedy():
    with pytest.raises(TypeError, match=r"until: 09:35:00 is a time of day; give .* a timedelta"):
        OrderBook().replay(BUY, 1, 10, time=[1], until=time(9, 35))


def test_an_auction_that_ends_before_until_has_its_trades():
    table = {"time": [1, 2, 9], "side": [BUY, SELL, BUY], "quantity": 1, "price": 10, "message": [7, 8, 9]}
    trades = OrderBook(phase="pre-open", pre_open_at=1, continuous_at=4).replay(table, until=5).trades
    assert [trades[name].tolist() for name in ("row", "time", "message")] == [[2], [4], [None]]


RECORDING = {
    "action": ["new", "new", "new", "replace", "new"],
    "cl_ord_id": [1, 2, 3, 1, 4],
    "side": ["sell", "sell", "buy", None, "buy"],
    "price": [10, 10, None, 10, 10],
    "quantity": [10, 10, 4, 8, 18],
    "time_in_force": ["gtc", "day", "ioc", None, "ioc"],
    "message": [1, 1, 2, 4, 4],
    "unexplained": [0, 0, 0, 2, 1],
}


def test_a_recording_keeps_its_meaning_and_its_messages():
    with pytest.raises(ValueError, match=r"action\[3\]: 'replace' has two meanings"):
        OrderBook().replay(RECORDING)
    replay = OrderBook().replay(RECORDING, quantity_is_leaves=True, lose_place=True, levels=1)
    fills = zip(*(replay.trades[name] for name in ("message", "maker_cl_ord_id", "lots")), strict=True)
    assert [*fills] == [(2, 1, 4), (4, 2, 10), (4, 1, 8)]
    assert replay.unexplained == 3
    books = replay.depth_by_message()
    assert (books["message"].tolist(), books["ask_quantity"].tolist()) == ([1, 2, 4], [[20], [16], [0]])


ORDERS = {"side": ["buy", "sell"], "quantity": [1, 1], "price": [10, 10]}
NOON = datetime(2024, 5, 1, 12, tzinfo=UTC)
NOON_NS = int(NOON.timestamp()) * 10**9


@pytest.mark.parametrize(
    ("times", "expected"),
    [
        ([None, NOON.astimezone(timezone(timedelta(hours=2)))], [0, NOON_NS]),
        (pa.array([NOON, None], pa.timestamp("ms", "+02:00")), [NOON_NS, NOON_NS]),
        (np.array(["NaT", "2024-05-01T12"], "M8[h]"), [0, NOON_NS]),
        (np.array([1, 2], "m8[s]"), [10**9, 2 * 10**9]),
        ([timedelta(microseconds=1), np.timedelta64(1, "ms")], [1000, 10**6]),
        ([1.0, float("nan")], [1, 1]),
    ],
)
def test_each_kind_of_time_counts_in_nanoseconds(times, expected):
    assert OrderBook().replay(ORDERS, time=times).times.tolist() == expected


def test_the_times_of_pandas_may_be_its_index():
    pandas = pytest.importorskip("pandas")
    times = pandas.to_datetime([NOON_NS, NOON_NS + 1], utc=True).tz_convert("Asia/Tokyo")
    frame = pandas.DataFrame(ORDERS, index=times)
    assert OrderBook().replay(frame.rename_axis("time")).times.tolist() == [NOON_NS, NOON_NS + 1]
    assert len(OrderBook().replay(frame.rename_axis("time"), until=times[0]).rest) == 1
    with pytest.raises(ValueError, match="rename it to time"):
        OrderBook().replay(frame)


@pytest.mark.parametrize(
    ("columns", "message"),
    [
        *(({name: [None, 1]}, rf"{name}\[1\]: .* not supported") for name in ("qty", "tif", "ord_type", "hidden")),
        ({"order_id": [1, 2]}, "rename it to cl_ord_id"),
        ({"timestamp": [1, 2]}, "rename it to time"),
        ({"event": ["add", "delete"]}, "rename it to action"),
        ({"Price": [1, 2]}, "price is given twice"),
        ({"symbol": ["A", "B"]}, r"symbol\[1\]: 'B' follows 'A'"),
        ({"side": ["buy", None]}, r"side\[1\]: there is no value, but a new order needs a side"),
        ({"action": ["limit", np.nan]}, r"action\[1\]: there is no value"),
        ({"action": ["limit", "cancel"]}, r"cl_ord_id\[1\]: there is no value"),
        ({"cl_ord_id": [1.0, 2.5]}, r"cl_ord_id\[1\]: 2.5 is float64, not a whole number"),
        ({"cl_ord_id": np.array([1, 2**24], "f4")}, r"cl_ord_id\[1\]: .* may have been rounded"),
        ({"cl_ord_id": ["a", "b c"]}, r"cl_ord_id\[1\]: 'b c' is not 1 to 36"),
        ({"time": np.array(["2024", "2600"], "M8[s]")}, r"time\[1\]: 2600.* is not from 0"),
        ({"post_only": [True, "False"]}, r"post_only\[1\]: 'False' is not True or False"),
        ({"stop_price": [None, 1.001]}, r"stop_price\[1\]: 1.001 is not a multiple"),
        ({"expire_time": [5, 5], "time_in_force": ["gtc", "ioc"]}, r"time_in_force\[1\]: 'ioc' excludes"),
        ({"action": ["limit", "replace"], "cl_ord_id": 1, "trail": [None, 1]}, r"trail\[1\]: 1 cannot be set"),
    ],
)
def test_a_mistaken_column_is_named_and_no_row_is_executed(columns, message):
    book = OrderBook()
    before = pickle.dumps(book)
    with pytest.raises((TypeError, ValueError), match=message):
        book.replay(ORDERS | columns)
    assert pickle.dumps(book) == before


@pytest.mark.parametrize(
    ("keywords", "message"),
    [
        ({"level": 5}, "level: there is no such keyword"),
        ({"levels": 0}, "levels: 0 is not from 1"),
        ({"levels": 10**12}, "levels: 1000000000000 is not from 1"),
        ({"levels": 10**6}, "levels: 1000000 for 200 rows are over"),
        ({"until": 5}, "until: the table has no column time"),
        ({"price": 5}, "price is given twice"),
    ],
)
def test_a_mistaken_keyword_is_named_and_no_row_is_executed(keywords, message):
    book = OrderBook()
    with pytest.raises((TypeError, ValueError), match=message):
        book.replay({name: cells * 100 for name, cells in ORDERS.items()}, **keywords)
    assert book.limit(BUY, 1, 1).order_id == 1


@pytest.mark.parametrize(("cell", "error"), [(None, TypeError), (np.nan, ValueError)])
def test_an_empty_cell_raises_the_error_of_a_single_call(cell, error):
    with pytest.raises(error):
        OrderBook().limit(BUY, cell, 1)
    with pytest.raises(error):
        OrderBook().replay([BUY], [cell], [1])


def test_further_columns_are_left_out():
    table = {name.title(): cells for name, cells in ORDERS.items()}
    table |= {"symbol": ["A", None], "note": ["a", "b"], "hidden": [None, None], "qty": [5, 5], "desk": [1, 2]}
    with pytest.warns(UserWarning, match="the column desk is not known") as warnings:
        assert OrderBook().replay(table, ignore=["qty"]).trades["lots"].tolist() == [1]
    assert len(warnings) == 1


def test_a_table_without_rows_has_arrays_without_rows():
    replay = OrderBook().replay(pa.table(RECORDING).slice(0, 0), levels=2)
    assert replay.depth_by_message()["bid_price"].shape == (0, 2)


def test_long_rows_with_one_time_fit_their_batches():
    names = [f"{number:x>36}" for number in range(1300)]
    book = OrderBook()
    assert not book.replay(BUY, 5, 10, cl_ord_id=names, display_quantity=1).rejections
    assert book.order(cl_ord_id=names[-1]).order_id == 1300


def test_a_keyword_stands_in_for_an_ignored_column():
    table = {"side": ["sell", "buy"], "quantity": [1, 1], "price": [5, 5], "account": [1, 2]}
    trades = OrderBook().replay(table, account=7, ignore=["account"]).trades
    assert trades["buyer"].tolist() == [7]
