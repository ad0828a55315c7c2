"""Messages of the exchange as tables, and candles from them."""

import random
import subprocess
import sys
from decimal import Decimal
from itertools import groupby
from pathlib import Path

import pyarrow as pa
import pytest

from matchengine import data
from matchengine.data.tables import joined, level_table, report_table, trade_table
from matchengine.gateways.web.market.candles import INTERVALS, interval_start
from matchengine.v1 import exchange_pb2 as pb

SOURCES = Path(__file__).resolve().parents[2] / "src"
#: A Saturday in the last week of a month.
BEGIN_NS = 1_790_380_700_123_456_789


def some_trades(seed, count, mean_ns):
    chance = random.Random(seed)
    time, found = BEGIN_NS, []
    for number in range(1, count + 1):
        time += int(chance.expovariate(1 / mean_ns))
        ticks = chance.randrange(900, 1100)
        price = f"{ticks // 100}.{ticks % 100:02}"
        side = chance.choice((pb.SIDE_BUY, pb.SIDE_SELL))
        found.append(
            pb.Trade(trade_id=number, price=price, quantity=str(number), taker_side=side, exchange_time=time, index=1)
        )
    return found


def test_trades_keep_their_exact_prices_and_times():
    least, most = "0.000000000000000001", str(2**63 - 1)
    table = trade_table(
        [
            pb.Trade(trade_id=2**63, price=least, quantity=most, exchange_time=BEGIN_NS),
            pb.Trade(trade_id=1, price="12345678901.25", quantity="1", taker_side=pb.SIDE_SELL, exchange_time=1),
        ]
    )
    assert table["price"].to_pylist() == [Decimal(least), Decimal("12345678901.25")]
    assert table["quantity"].to_pylist() == [2**63 - 1, 1]
    assert table["taker"].to_pylist() == [None, "sell"]
    assert table["time"].cast(pa.int64()).to_pylist() == [BEGIN_NS, 1]
    assert table["trade_id"].to_pylist() == [2**63, 1]


def test_tables_of_an_instrument_with_another_tick_size_can_be_joined():
    tables = [trade_table([pb.Trade(price=price, quantity="1")]) for price in ("1.5", "1.525", "2")]
    assert joined([trade_table([]), *tables])["price"].to_pylist() == [Decimal("1.5"), Decimal("1.525"), Decimal(2)]


def test_reports_have_null_where_there_is_no_value():
    report = pb.Report(sequence=12, exec_type="0", side=pb.SIDE_BUY, cl_ord_id=7, leaves_qty="5")
    (row,) = report_table([report]).drop("time").to_pylist()
    assert (row["sequence"], row["exec_type"], row["side"], row["leaves_qty"]) == (12, "0", "buy", 5)
    assert row["price"] is row["last_px"] is row["trade_id"] is row["reason"] is None


def test_a_book_has_the_bids_before_the_asks():
    bids, asks = [pb.Level(price="9.95", quantity="3", orders=2)], [pb.Level(price="10.00", quantity="4", orders=1)]
    assert [(row["side"], str(row["price"]), row["orders"]) for row in level_table(bids, asks).to_pylist()] == [
        ("buy", "9.95", 2),
        ("sell", "10.00", 1),
    ]


@pytest.mark.parametrize("interval", INTERVALS)
def test_candles_are_those_of_the_gateway(interval):
    trades = some_trades(3, 1_000, 2e9 if interval == "1s" else 3e12)
    groups = groupby(trades, lambda trade: interval_start(interval, trade.exchange_time // 1_000_000))
    wanted = {start: list(inside) for start, inside in groups}
    found = data.candles(trade_table(trades), interval)
    assert [time // 1_000_000 for time in found["time"].cast(pa.int64()).to_pylist()] == list(wanted)
    for row, inside in zip(found.drop("time").to_pylist(), wanted.values(), strict=True):
        prices, volume = [Decimal(trade.price) for trade in inside], sum(Decimal(trade.quantity) for trade in inside)
        told = [row[name] for name in ("open", "high", "low", "close", "volume", "trades")]
        assert told == [prices[0], max(prices), min(prices), prices[-1], volume, len(inside)]


def test_no_trades_make_no_candles():
    assert data.candles(trade_table([]), "1m").num_rows == 0


@pytest.mark.parametrize("interval", ["", "0m", "m", "1y", "1.5m", "10000s", "1m ", "²m"])
def test_a_wrong_interval_is_named(interval):
    with pytest.raises(ValueError, match="interval"):
        data.candles(trade_table([]), interval)


@pytest.mark.ci
def test_without_pyarrow_the_error_names_the_command():
    program = "import sys; sys.modules['pyarrow'] = None\nimport matchengine.data"
    run = subprocess.run(
        [sys.executable, "-c", program], env={"PYTHONPATH": str(SOURCES)}, capture_output=True, text=True, check=False
    )
    assert "the package pyarrow is missing; this installs the extra data: " in run.stderr


def test_the_schema_does_not_depend_on_the_rows():
    empty = [trade_table([]), report_table([]), level_table([], [])]
    full = [trade_table([pb.Trade()]), report_table([pb.Report()]), level_table([pb.Level()], [])]
    for one, other in zip(empty, full, strict=True):
        assert one.schema == other.schema
        assert not any(pa.types.is_floating(field.type) for field in one.schema)
