"""Tables and archives as frames of polars and of pandas, made as docs/guides/data.md says."""

import importlib
from decimal import Decimal
from pathlib import Path

import pytest

from matchengine import data
from matchengine.data.archive_files import ArchiveFiles
from matchengine.data.tables import level_table, order_table, report_table, trade_table
from matchengine.replication.storage.files import OsFileSystem
from matchengine.v1 import exchange_pb2 as pb
from missing import require_packages

pytestmark = pytest.mark.ci

TIME_NS = 1_790_380_700_123_456_789
FEED = Path("trades/ACME")
DAY_NS = 86_400 * 10**9


def library(name):
    require_packages(name)
    return importlib.import_module(name)


def read_archive(name, directory):
    return library(name).read_parquet(directory / "[0-9]*.parquet" if name == "polars" else directory)


def trades(*prices, day=0):
    time = TIME_NS + day * DAY_NS
    return trade_table([pb.Trade(trade_id=day + 1, price=each, quantity="2", exchange_time=time) for each in prices])


def test_polars_keeps_every_value_of_every_table(tmp_path):
    polars = library("polars")
    (tmp_path / "orders.csv").write_text("action,cl_ord_id,side,price,quantity,time_in_force\nnew,1,buy,10.25,5,gtc\n")
    extremes = trades("0.000000000000000001", str(2**63 - 1))
    for table in (
        trades(),
        extremes,
        data.candles(extremes, "1m"),
        report_table([pb.Report(exec_type="0", side=pb.SIDE_BUY, cl_ord_id=2**64 - 1, leaves_qty="5")]),
        level_table([pb.Level(price="9.95", quantity="3", orders=2)], []),
        order_table(pb.BookByOrderResponse(whole=True)),
        data.order_flow(tmp_path / "orders.csv"),
    ):
        assert polars.from_arrow(table).to_arrow().cast(table.schema).equals(table)


def test_polars_computes_with_exact_prices_and_times():
    polars = library("polars")
    frame = polars.from_arrow(trades("0.10", "0.20"))
    assert (frame["price"] * frame["quantity"]).sum() == Decimal("0.60")
    assert frame.schema["time"] == polars.Datetime("ns", "UTC")
    assert frame["time"].dt.nanosecond().to_list() == [123_456_789] * 2


def test_frames_of_polars_become_tables_again():
    frame = library("polars").from_arrow(trades("1.50", "1.75"))
    assert data.candles(frame.to_arrow(), "1m").equals(data.candles(trades("1.50", "1.75"), "1m"))


@pytest.mark.parametrize("name", ["polars", "pandas"])
def test_an_archive_is_read_as_a_whole_after_changes_of_the_tick_size(name, tmp_path):
    prices = ["1.5", "1.525", "2"]
    for day, price in enumerate(prices):
        ArchiveFiles(OsFileSystem(), tmp_path, FEED, "trade_id").add(trades(price, day=day), day + 1)
    assert read_archive(name, tmp_path / FEED)["price"].to_list() == [Decimal(price) for price in prices]


@pytest.mark.parametrize("name", ["polars", "pandas"])
def test_an_archive_is_read_while_a_file_is_written(name, tmp_path):
    seen = []

    class WatchedFileSystem(OsFileSystem):
        def rename(self, *paths):
            if paths[1].parent == tmp_path / FEED:
                seen.append(len(read_archive(name, tmp_path / FEED)))
            super().rename(*paths)

    ArchiveFiles(OsFileSystem(), tmp_path, FEED, "trade_id").add(trades("1.5"), 1)
    ArchiveFiles(WatchedFileSystem(), tmp_path, FEED, "trade_id").add(trades("1.5", day=1), 2)
    assert set(seen) == {1}
