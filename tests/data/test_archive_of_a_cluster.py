"""``matchengine archive`` follows a market, and is killed."""

import asyncio
import json
import os
import shutil
import sys
import urllib.request

import pyarrow as pa
import pyarrow.compute as pc
import pyarrow.parquet as pq
import pytest
from exchange_under_test import Exchange

from command_line import run_here
from matchengine import HistoryChangedError, NoLeaderError, data
from matchengine.cluster.processes import free_addresses
from matchengine.data.archive import ArchiveSettings, archive
from matchengine.data.tables import widened
from matchengine.sync import ExchangeReader
from matchengine.testing import Venue
from matchengine.up.traders.agents import MarketSettings
from matchengine.up.traders.market import run_market
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client.exchange import BUY, ExchangeClient
from rewound_exchange import RewoundExchange

pytestmark = pytest.mark.ci

MAKER = 1001


async def archiver(address, directory, what, *options):
    """The command, with its output."""
    command = ["-m", "matchengine.cli.main", "archive", *what, "--dir", directory, "--books"]
    return await asyncio.create_subprocess_exec(
        *(sys.executable, *command, "--addresses", address, *options),
        env={**os.environ, "PYTHONPATH": os.pathsep.join(sys.path)},
        stdout=asyncio.subprocess.PIPE,
    )


async def follow(address, directory, what):
    """Archive while agents trade; kill the archiver when it has written some files."""
    settings = MarketSettings(seed=1, volatility=0.01, rate=1000, account=MAKER)
    market = asyncio.create_task(run_market(address, "ACME", "100", settings, 600, print))
    archiving = await archiver(address, directory, what, "--every", "0")
    for _ in range(20):
        assert await archiving.stdout.readline()
    archiving.kill()
    await archiving.communicate()
    market.cancel()
    await asyncio.gather(market, return_exceptions=True)
    async with ExchangeClient(address) as client:  # the agents have taken their orders with them
        await client.new_order("ACME", BUY, "5", "1.00", cl_ord_id=1)
    last = await archiver(address, directory, what, "--once")
    await last.communicate()
    assert last.returncode == 0


def compare(addresses, directory, what):
    """The files have what the node knows."""
    with ExchangeReader(addresses, account=MAKER) as reader:
        trades = data.trades(reader, "ACME")
        reports = data.executions(reader, all_reports=True)
        depth = reader.depth("ACME")
    assert trades.num_rows > 20 and depth.bids
    places = ("trades/ACME", f"reports/{MAKER}", "books/ACME") if what else ("all/trades", "all/reports", "all/books")
    archived_trades, archived_reports, changes = (pq.read_table(directory / place) for place in places)
    if what:
        for archived, live in ((archived_trades, trades), (archived_reports, reports)):
            assert pa.concat_tables([archived, live])["busted"].to_pylist() == [None] * len(live) + [False] * len(live)
        archived_trades, archived_reports = (
            each.drop_columns("busted") for each in (archived_trades, archived_reports)
        )
    trades, reports = trades.drop_columns("busted"), reports.drop_columns("busted")
    if not what:
        assert len(set(archived_reports["account"].to_pylist())) > 2
        archived_trades = archived_trades.drop_columns(["log_index", "symbol"])
        own = (pc.field("account") == MAKER) & pc.field("sequence").is_valid()
        archived_reports = widened(archived_reports.filter(own).drop_columns("log_index"), reports.schema)
        reports = widened(reports, archived_reports.schema)
    assert archived_trades.equals(trades)
    assert archived_reports.equals(reports)
    assert book(changes) == {
        (side, level.price): (level.quantity, level.orders)
        for side, levels in (("buy", depth.bids), ("sell", depth.asks))
        for level in levels
    }


def book(changes):
    """The levels to which the archived changes lead."""
    orders, levels = {}, {}
    for row in changes.drop_columns("time").to_pylist():
        key = row["order_id"]
        if row["action"] == "cleared":
            orders.clear()
        elif row["action"] == "added":
            orders[key] = (row["side"], row["price"], row["quantity"])
        else:
            side, price, quantity = orders.pop(key)
            if quantity > row["quantity"]:
                orders[key] = (side, price, quantity - row["quantity"])
    for side, price, quantity in orders.values():
        total, count = levels.get((side, str(price)), (0, 0))
        levels[side, str(price)] = (total + quantity, count + 1)
    return {level: (str(total), count) for level, (total, count) in levels.items()}


@pytest.mark.parametrize("what", [(), ("ACME", "--account", str(MAKER))])
async def test_an_archiver_that_is_killed_writes_each_row_once(tmp_path, what):
    async with Venue("instruments.ACME = {}") as venue:
        await follow(venue.address, tmp_path / "archive", what)
        await asyncio.to_thread(compare, venue.address, tmp_path / "archive", what)


def test_gaps_and_a_restore_are_never_silent(tmp_path):
    lines = ["archive --dir all --books --once", "archive ACME --account 7 --dir some --books --once"]

    def trade(price):
        for line in (f"submit ACME sell 1 {price} --account 7", f"submit ACME buy 1 {price} --account 8"):
            assert exchange.call(line).code == 0

    def stop():
        exchange.node.terminate()
        exchange.node.wait()

    def prices():
        return [pq.read_table(tmp_path / each)["price"].to_pylist() for each in ("all/all/trades", "some/trades/ACME")]

    with Exchange(tmp_path) as exchange:
        exchange.start_node("--id a --data-dir a --profile fast --bootstrap")
        exchange.call("instrument add ACME --tick 1 --lot 1")
        assert [(done.code, done.err) for done in map(exchange.call, lines)] == [(0, "")] * 2
        trade(10)
        exchange.run("raftadmin @ snapshot")
        stop()
        shutil.rmtree(tmp_path / "a" / "journal")
        exchange.start_node("--id a --data-dir a --profile fast")
        trade(20)
        for line in lines * 2:
            done = exchange.call(line)
            assert (done.code, done.err.count("has a gap")) == (1, 5), done.err
        done = exchange.call(f"{lines[0]} --allow-gaps")
        assert done.code == 0 and "no longer kept, complete since" in done.err
        assert prices() == [[20]] * 2
        exchange.call("backup night.backup")
        stop()
        exchange.run("restore night.backup --id b --address @ --data-dir b")
        exchange.start_node("--id b --data-dir b --profile fast")
        trade(30)
        for line in lines:
            done = exchange.call(f"{line} --allow-gaps")
            assert done.code == 1 and "use another directory" in done.err
        assert prices() == [[20]] * 2


@pytest.mark.parametrize("is_restored", [False, True])
def test_an_archive_without_an_identity_tells_a_restore_from_an_upgrade(tmp_path, is_restored):
    lines = [f"archive {what} --once" for what in ("--dir all", "ACME --dir trades", "--account 7 --dir reports")]

    def trade(times):
        for line in ("submit ACME sell 1 5 --account 7", "submit ACME buy 1 5 --account 8") * times:
            assert exchange.call(line).code == 0

    with Exchange(tmp_path) as exchange:
        exchange.start_node("--id a --data-dir a --profile fast --bootstrap")
        exchange.call("instrument add ACME --tick 1 --lot 1")
        exchange.call("backup night.backup")
        trade(1)
        assert [exchange.call(line).code for line in lines] == [0] * 3
        states = [*tmp_path.glob("*/.state/**/*.json")]
        assert len(states) >= len(lines)
        for path in states:
            path.write_text(json.dumps(json.loads(path.read_text()) | {"cluster": ""}))
        if is_restored:
            exchange.node.terminate()
            exchange.node.wait()
            exchange.run("restore night.backup --id b --address @ --data-dir b")
            exchange.start_node("--id b --data-dir b --profile fast")
        trade(4)
        for done in map(exchange.call, lines):
            assert (done.code, "last row" in done.err) == (is_restored, is_restored), done.err


def test_an_archive_that_is_far_behind_gets_every_change_and_outlives_its_instrument(tmp_path):
    order = pb.NewOrder(symbol="ACME", ord_type=pb.ORD_TYPE_LIMIT, price="5", quantity="1")
    order.time_in_force = pb.TIME_IN_FORCE_GTC
    commands = [pb.Command(account=1 + number % 2, new_order=order) for number in range(600)]
    for number, command in enumerate(commands):
        command.new_order.cl_ord_id, command.new_order.side = number + 1, 1 + number % 2
    with Venue("instruments.ACME = { tick = '1' }") as venue:
        client, node = venue.client(1), ("--addresses", venue.address)
        for batches, change in ((10, "change ACME --tick 0.5"), (10, "delist ACME"), (0, "list")):
            for _ in range(batches):
                client.apply(commands)
            assert run_here("instrument", *change.split(), *node).code == 0
            done = run_here("archive", "ACME", "--books", "--dir", tmp_path / "archive", "--once", *node)
            assert (done.code, done.err) == (0, "")
    assert pq.read_table(tmp_path / "archive/books/ACME")["action"].to_pylist() == ["added", "traded"] * 6000


def archiving(exchange, directory, *symbols, on_progress=lambda _: None, **more):
    settings = ArchiveSettings(directory, symbols, [7] if symbols else [], has_books=True, every_s=0, **more)
    return archive(exchange.address, settings, on_progress)


def contents(directory):
    """The rows of each file.  A book's rows have the time and sequence of their message, which may end elsewhere."""
    tables = {path: pq.read_table(path) for path in directory.glob("*/*/*.parquet")}
    return {
        path: table.drop_columns(["time", "sequence"]) if path.parts[-3] == "books" else table
        for path, table in tables.items()
    }


def reported_index(probes):
    with urllib.request.urlopen(f"http://{probes}/metrics") as page:
        lines = page.read().decode().splitlines()
    return max((float(line.split()[1]) for line in lines if line.startswith("matchengine_export_index ")), default=0)


@pytest.mark.parametrize("symbols", [(), ("ACME",)])
async def test_a_running_archive_stops_when_the_cluster_loses_its_rows(tmp_path, monkeypatch, symbols):
    monkeypatch.setattr("matchengine.data.archive._MONITOR_S", 0.05)
    directory, (probes,), written = tmp_path / "archive", free_addresses(1), asyncio.Event()
    async with RewoundExchange(tmp_path) as exchange, asyncio.timeout(120):
        await exchange.trade(21, 22)
        end = (await exchange.reader.instruments()).index
        running = asyncio.create_task(
            archiving(exchange, directory, *symbols, probes=probes, on_progress=lambda _: written.set())
        )
        await written.wait()
        while True:
            if await asyncio.to_thread(reported_index, probes) >= end:
                break
            await asyncio.sleep(0.05)
        await exchange.rewind()
        await exchange.trade(*range(31, 37))
        for run in (running, archiving(exchange, directory, *symbols, once=True)):
            with pytest.raises(HistoryChangedError, match="use another directory"):
                await run
    trades = pq.read_table(directory / ("trades/ACME" if symbols else "all/trades"))
    assert trades["price"].to_pylist() == [11, 21, 22]


async def test_an_archive_of_books_notices_lost_orders_although_no_trade_is_lost(tmp_path):
    settings = ArchiveSettings(tmp_path / "archive", ["ACME"], has_books=True, once=True)
    async with RewoundExchange(tmp_path) as exchange:
        await exchange.rest(1, 2)
        await archive(exchange.address, settings, print)
        await exchange.rewind()
        await exchange.rest(3, 4, 5)
        with pytest.raises(HistoryChangedError, match="books of ACME"):
            await archive(exchange.address, settings, print)


async def test_the_lost_files_of_every_table_are_written_again(tmp_path):
    directory = tmp_path / "archive"
    async with RewoundExchange(tmp_path) as exchange:
        for symbols in ((), ("ACME",)):
            await archiving(exchange, directory, *symbols, once=True)
        before = contents(directory)
        assert len(before) == 6
        for path in before:
            shutil.rmtree(path.parent)
        await exchange.trade(12)
        for symbols in ((), ("ACME",)):
            await archiving(exchange, directory, *symbols, once=True)
        after = contents(directory)
        assert {path: after[path].slice(0, table.num_rows) for path, table in before.items()} == before
        assert all(after[path].num_rows == 2 * table.num_rows for path, table in before.items())


async def test_only_a_new_archive_gives_up_soon_at_its_start(tmp_path, monkeypatch):
    monkeypatch.setattr("matchengine.data.archive.TIMEOUT_S", 0.2)
    settings = ArchiveSettings(tmp_path, [], [], False, 0, True)
    with pytest.raises(NoLeaderError, match=r"0\.2 s"):
        await archive(free_addresses(1), settings, print)
    async with Venue() as venue:
        venue.move_price("BTCUSDT", 60_000)
        await archive(venue.address, settings, print)
    monkeypatch.setattr("matchengine.data.archive._TIMEOUT_S", 0.3)
    with pytest.raises(NoLeaderError, match=r"0\.3 s"):
        await archive(free_addresses(1), settings, print)
