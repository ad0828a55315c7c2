"""``matchengine export postgres`` with a real node and a real database."""

import asyncio
import json
import os
import shlex
import shutil
import signal
import subprocess
from datetime import UTC, datetime, timedelta
from decimal import Decimal

import psycopg
import pytest
from exchange_under_test import COMMAND, TIMEOUT_S, Exchange, get
from tests.docs.page_blocks import ROOT, run_by
from tests.export.exported_exchange import NODE, load, lose_journal, must, restore_backup, started, trade

import matchengine
from command_line import run_here
from futures_story import TRADER, WALLETS, tell_futures_story
from git_history import RELEASES, program_at
from matchengine.cluster.processes import free_addresses
from matchengine.export import postgres
from matchengine.export.following import last_index
from matchengine.export.postgres_tables import PostgresTables, _written
from matchengine.export.target import PositionMovedError
from matchengine.sync import ExchangeClient, ExchangeReader
from matchengine.venue.client.drop_copy import LogEntries
from money_story import REDEEMED, RICH, tell_redemption_story, tell_story
from postgres_server import GUARDED, postgres_server, query

pytestmark = pytest.mark.ci

SECRET = "s3cret"


@pytest.fixture(scope="module")
def server():
    with postgres_server() as running:
        yield running


@pytest.fixture
def url(server):
    return server.new_database()


@pytest.fixture
def exchange(tmp_path):
    with Exchange(tmp_path) as own:
        yield started(own)


@pytest.fixture(scope="module")
def market(tmp_path_factory):
    """An exchange that the tests only read."""
    with Exchange(tmp_path_factory.mktemp("market")) as shared:
        started(shared)
        for line in (
            "instrument set ACME --positions --maker-fee 100 --taker-fee 250",
            "instrument add FINE --tick 0.000000000000000001 --lot 1",
            "instrument set FINE --phase opening-auction",
            r"submit ACME sell 30 100.50 --display 10 --until 2200-01-01T00:00 --id '\N' --account 0",
            "submit ACME buy 4 101.00 --tif ioc --id 7 --account 4294967295",
            "submit ACME buy 1 99.00 --id 8",
            "cancel 8",
            "submit FINE sell 9223372036854775807 9.223372036854775807 --id 9",
            "submit FINE buy 9223372036854775807 9.223372036854775807 --id 9 --account 2",
            "instrument set FINE --phase continuous",
        ):
            must(shared.call(line))
        assert shared.call("cancel 8").code == 1
        yield shared


def export(exchange, url, options=""):
    return exchange.call(f"export postgres {url} --once --json {options}")


def export_with_release(program, exchange, url):
    command = [*COMMAND, "export", "postgres", url, "--once", "--addresses", exchange.address]
    environment = os.environ | {"PYTHONPATH": str(program)}
    return subprocess.run(command, env=environment, capture_output=True, text=True, check=False)


def trades(url):
    return query(url, "SELECT generation, trade_id, price FROM matchengine.trades ORDER BY 1, 2")


def wallets(url):
    return dict(query(url, "SELECT account, sum(amount) - coalesce(sum(fee), 0) FROM matchengine.futures GROUP BY 1"))


def contents(url):
    tables = "orders", "executions", "trades", "movements"
    return {table: query(url, f"SELECT * FROM matchengine.{table} t ORDER BY t") for table in tables}


def has_said(exchange, text):
    return text in (exchange.directory / "log").read_text()


def assert_equal_to_journal(exchange, url):
    with ExchangeReader(exchange.address) as reader:
        orders = [each for page in reader.pages(reader.past_orders, all_accounts=True) for each in page.reports]
        pages = reader.pages(reader.past_reports, all_accounts=True, executions=True)
        fills = [each for page in pages for each in page.reports]
    assert query(url, "SELECT order_id, ord_status, cum_qty::text, time_ns FROM matchengine.orders ORDER BY 1") == [
        (each.order_id, each.ord_status, each.cum_qty, each.exchange_time) for each in orders
    ]
    columns = "account, sequence, trade_id, cl_ord_id, last_px::text, cum_notional::text, time_ns"
    assert query(url, f"SELECT {columns} FROM matchengine.executions ORDER BY 1, 2") == sorted(
        (
            each.account,
            each.sequence,
            each.trade_id,
            each.cl_ord_id,
            each.last_px,
            each.cum_notional,
            each.exchange_time,
        )
        for each in fills
    )
    assert [row[1] for row in trades(url)] == [*range(1, len(fills) // 2 + 1)]


def test_the_tables_have_exact_values(market, url):
    written = must(export(market, url)).last
    assert (written["executions"], written["trades"]) == (4, 2)
    assert_equal_to_journal(market, url)
    columns = "text_id, cl_ord_id >= 2 ^ 63, leaves_qty, display_quantity, time_in_force, expire_time, stop_price"
    assert query(url, f"SELECT {columns} FROM matchengine.orders WHERE account = 0") == [
        (r"\N", True, 26, 10, "gtd", datetime(2200, 1, 1, tzinfo=UTC), None)
    ]
    assert query(url, "SELECT liquidity, side FROM matchengine.executions WHERE fee > 0 ORDER BY 1") == [
        ("maker", "sell"),
        ("taker", "buy"),
    ]
    found = query(url, "SELECT symbol, price, quantity, taker, time, time_ns FROM matchengine.trades ORDER BY trade_id")
    assert [row[:4] for row in found] == [
        ("ACME", Decimal("100.50"), 4, "buy"),
        ("FINE", Decimal("9.223372036854775807"), 2**63 - 1, None),
    ]
    epoch = datetime.fromtimestamp(0, UTC)
    assert [time for *_, time, _ in found] == [epoch + timedelta(microseconds=ns // 1000) for *_, ns in found]
    assert must(export(market, url)).last | {"index": 0} == written | dict.fromkeys(
        ("orders", "executions", "trades", "index"), 0
    )


def test_the_manual_shows_a_report(market, server, url):
    (block,) = run_by(__file__, "docs/guides/exporters.md")
    command, report = block.changed({"postgresql://exporter@localhost/venue": shlex.quote(url)}).text.split("\n", 1)
    must(market.call(command.removeprefix("matchengine ")))
    shown = subprocess.run(["bash", "-c", f"{server.programs}/{report}"], capture_output=True, text=True, check=True)
    assert "402.00" in shown.stdout


def test_the_manual_names_the_columns(exchange, url):
    tell_futures_story(exchange.address)
    must(export(exchange, url))
    page = (ROOT / "docs/specifications/exports.md").read_text().partition("## PostgreSQL")[2].partition("## Kafka")[0]
    names = query(url, "SELECT column_name FROM information_schema.columns WHERE table_schema = 'matchengine'")
    assert ("cross_wallet",) in names
    assert {name for (name,) in names if f"`{name}`" not in page} == {"entry_time_ns", "expire_time_ns"}


async def test_of_two_exporters_at_one_position_only_the_first_writes(url):
    async with (
        await psycopg.AsyncConnection.connect(url, autocommit=True) as one,
        await psycopg.AsyncConnection.connect(url, autocommit=True) as other,
    ):
        both = PostgresTables(one, 'an "odd" 100%'), PostgresTables(other, 'an "odd" 100%')
        await asyncio.gather(*(each.open() for each in both))
        entries = LogEntries(0, 5, [], {})
        outcomes = await asyncio.gather(*(each.add(entries, "") for each in both), return_exceptions=True)

    assert sorted(isinstance(each, PositionMovedError) for each in outcomes) == [False, True]


def test_rows_that_the_database_refuses_leave_neither_rows_nor_a_position(market, url):
    must(export(market, url))
    query(url, "TRUNCATE matchengine.orders, matchengine.executions, matchengine.trades")
    query(url, "UPDATE matchengine.export_position SET log_index = 0, time_ns = 0, last_rows = '{}'")
    query(url, "ALTER TABLE matchengine.trades ADD CONSTRAINT none CHECK (trade_id > 1)")
    done = export(market, url)
    assert done.code == 3 and "violates check constraint" in done.err
    assert query(url, "SELECT count(*) FROM matchengine.executions") == [(0,)]
    query(url, "ALTER TABLE matchengine.trades DROP CONSTRAINT none")
    must(export(market, url))
    assert_equal_to_journal(market, url)
    query(url, "UPDATE matchengine.export_position SET schema_version = 5")
    done = export(market, url)
    assert done.code == 3 and "has schema version 5, but this matchengine knows versions up to 4" in done.err


@pytest.mark.parametrize(
    ("given", "code", "said"),
    [
        (f"postgresql://{GUARDED}:{SECRET}@/postgres?host=DIRECTORY&port=5432", 3, "password authentication failed"),
        (f"postgresql://{GUARDED}:{SECRET}@/postgres?host=DIRECTORY/away", 3, "No such file or directory"),
        (f"postgresql://{GUARDED}:{SECRET}%zz@/postgres?host=DIRECTORY", 2, "URL is not of the form"),
        (f"postgresql://{GUARDED}:x@{SECRET}@/postgres?host=DIRECTORY", 2, "%40 for @"),
        (f"postgresql://{GUARDED}:x/{SECRET}@/postgres?host=DIRECTORY", 2, "%2F for /"),
        (f"host=DIRECTORY password=x {SECRET}", 2, "URL is not of the form"),
    ],
)
def test_no_message_has_the_password(server, monkeypatch, given, code, said):
    monkeypatch.setenv("MATCHENGINE_POSTGRES_URL", given.replace("DIRECTORY", str(server.directory)))
    done = run_here("export", "postgres", "--addresses", *free_addresses(1), *["--timeout", "0"] * ("away" in given))
    assert (done.code, said in done.err, SECRET in done.out + done.err) == (code, True, False), done.err


def test_a_gap_stops_the_export_until_the_operator_accepts_that_one(exchange, server, url):
    trade(exchange, 10)
    index = must(export(exchange, url)).last["index"]
    trade(exchange, 20)
    lose_journal(exchange)
    trade(exchange, 30)
    for options in ("", f"--accept-gap {int(index) + 1}"):
        done = export(exchange, url, options)
        assert done.code == 1 and "no longer kept" in done.err and f"--accept-gap {index}" in done.err
    must(export(exchange, url, f"--accept-gap {index}"))
    assert trades(url) == [(1, 1, 10), (1, 3, 30)]
    assert query(url, "SELECT kind, after_index FROM matchengine.export_breaks") == [("gap", int(index))]
    late = server.new_database()
    assert "log entries 1 to" in must(export(exchange, late)).err
    assert (trades(late), query(late, "SELECT kind FROM matchengine.export_breaks")) == ([(1, 3, 30)], [("start",)])

    query(url, "CREATE TABLE saved AS SELECT * FROM matchengine.executions; DROP TABLE matchengine.trades")
    query(url, "TRUNCATE matchengine.executions")
    done = export(exchange, url)
    assert done.code == 1 and "executions and trades of log entries 1 to" in done.err and "--accept-gap 0" in done.err
    columns = ", ".join(_written("executions"))
    query(url, f"INSERT INTO matchengine.executions ({columns}) SELECT {columns} FROM saved")
    must(export(exchange, url, "--accept-gap 0"))
    assert "writing them again" not in must(export(exchange, url)).err
    assert trades(url) == [(1, 3, 30)]
    breaks = query(url, "SELECT kind, after_index FROM matchengine.export_breaks ORDER BY 1")
    assert breaks == [("gap", int(index)), ("lost_trades", 0)]


def forget_identity(url):
    """Leave the database as an export from a cluster without an identity has left it."""
    query(url, "UPDATE matchengine.export_position SET cluster = ''")


@pytest.mark.parametrize("has_identity", [True, False])
def test_a_restored_cluster_is_refused_until_the_operator_accepts_it(tmp_path, url, has_identity):
    with Exchange(tmp_path) as exchange:
        trade(started(exchange), 10)
        must(exchange.call("backup night.backup"))
        trade(exchange, 21, 22)
        must(export(exchange, url))
        if not has_identity:
            forget_identity(url)
        restore_backup(exchange)
        trade(exchange, 31, 32, 33, 34)
        done = export(exchange, url, f"--accept-cluster {'0' * 16}")
        assert done.code == 1 and "--accept-cluster" in done.err
        assert len(trades(url)) == 3
        must(export(exchange, url, done.err[done.err.index("--accept-cluster") :]))
        must(export(exchange, url))
        later = [(2, 2, 31), (2, 3, 32), (2, 4, 33), (2, 5, 34)]
        assert trades(url) == [(1, 1, 10), (1, 2, 21), (1, 3, 22), *later]
        assert query(url, "SELECT kind FROM matchengine.export_breaks") == [("cluster",)]

        query(url, "TRUNCATE matchengine.trades")
        done = export(exchange, url)
        assert done.code == 1 and "trades before generation 2" in done.err
        must(export(exchange, url, "--accept-gap 0"))
        assert trades(url) == later


def test_a_running_exporter_stops_when_it_reconnects_to_another_history(exchange, url):
    def restart(between):
        exchange.node.terminate()
        exchange.node.wait()
        between()
        exchange.start_node(NODE)

    data, earlier = exchange.directory / "a", exchange.directory / "earlier"
    trade(exchange, 10)
    restart(lambda: shutil.copytree(data, earlier))
    must(export(exchange, url))
    exporter = exchange.start(f"export postgres {url} --addresses {exchange.address}", stdout=subprocess.DEVNULL)
    exchange.callback(exporter.kill)  # it may be stopped
    trade(exchange, 21)
    exchange.until(lambda: len(trades(url)) == 2, exporter)
    # As after a recovery, the identity stays. The new log passes the position before the exporter sees it.
    exporter.send_signal(signal.SIGSTOP)
    restart(lambda: (shutil.rmtree(data), earlier.rename(data)))
    trade(exchange, *range(31, 41))
    exporter.send_signal(signal.SIGCONT)
    assert exporter.wait(TIMEOUT_S) == 1 and has_said(exchange, "--accept-cluster")
    assert trades(url) == [(1, 1, 10), (1, 2, 21)]


def test_a_cluster_that_gets_its_identity_by_an_upgrade_is_the_same(tmp_path, url):
    with Exchange(tmp_path) as exchange:
        trade(started(exchange), 10)
        must(export(exchange, url))
        forget_identity(url)
        trade(exchange, 20)
        must(export(exchange, url))
    assert trades(url) == [(1, 1, 10), (1, 2, 20)]
    assert query(url, "SELECT length(cluster) FROM matchengine.export_position") == [(16,)]


def test_each_row_arrives_once_through_kills_and_with_two_exporters(exchange, server, url):
    def exporter():
        process = exchange.start(f"export postgres {url} --json --addresses {exchange.address}", stdout=subprocess.PIPE)
        assert json.loads(process.stdout.readline())
        return process

    def count(statement):
        return query(url, statement)[0][0]

    def stall(database):
        """Let an exporter write its orders and executions, and wait in that transaction."""
        database.execute("LOCK matchengine.trades")
        load(exchange)
        waiting = "SELECT count(*) FROM pg_locks WHERE NOT granted AND relation = 'matchengine.trades'::regclass"
        exchange.until(lambda: count(waiting), exchange.node)

    first = exporter()
    with psycopg.connect(url) as database:
        stall(database)
        first.kill()
    both = exporter(), exporter()
    database = psycopg.connect(url)
    stall(database)
    server.crash()
    database.close()
    load(exchange)
    server.start()
    load(exchange)
    exchange.node.kill()
    exchange.node.wait()
    exchange.start_node(NODE)
    load(exchange)
    exchange.until(lambda: count("SELECT sum(quantity) FROM matchengine.trades") == 5 * 600, both[0])
    for process in both:
        process.terminate()
    assert [process.wait() for process in both] == [0, 0]
    assert_equal_to_journal(exchange, url)
    assert "waiting for the database" in (exchange.directory / "log").read_text()


def test_rows_that_a_table_has_lost_are_written_again(exchange, url):
    tell_story(exchange.address)
    must(export(exchange, url))
    whole = contents(url)
    for loss in (
        "TRUNCATE matchengine.trades",
        "DROP TABLE matchengine.executions, matchengine.orders",
        "DELETE FROM matchengine.executions WHERE trade_id = 2; TRUNCATE matchengine.movements",
        "DELETE FROM matchengine.orders WHERE log_index = (SELECT max(log_index) FROM matchengine.orders)",
        # Earlier releases did not store the last rows.
        "ALTER TABLE matchengine.export_position DROP last_rows, DROP refills; DROP TABLE matchengine.movements",
    ):
        query(url, loss)
        assert "writing them again" in must(export(exchange, url)).err, loss
        assert contents(url) == whole, loss

    query(url, "DELETE FROM matchengine.trades WHERE trade_id = 1")
    assert must(export(exchange, url)).last["trades"] == 0, "old rows may be deleted"
    query(url, "DROP TABLE matchengine.export_position")
    done = export(exchange, url)
    assert done.code == 3 and "matchengine.export_position" in done.err and "--schema" in done.err


def test_a_running_exporter_waits_for_its_database_and_refills_a_table(exchange, url):
    ((name,),), (probes,) = query(url, "SELECT current_database()"), free_addresses(1)
    query(url, f"CREATE ROLE {name} LOGIN CONNECTION LIMIT 0; ALTER DATABASE {name} OWNER TO {name}")
    # As on a standby.
    query(url, f"ALTER ROLE {name} SET default_transaction_read_only = on")
    trade(exchange, 10)
    line = f"export postgres {url}&user={name} --addresses {exchange.address} --probes {probes}"
    exporter = exchange.start(line, stdout=subprocess.DEVNULL)
    exchange.until(lambda: has_said(exchange, "too many connections"), exporter)
    query(url, f"ALTER ROLE {name} CONNECTION LIMIT -1")
    exchange.until(lambda: has_said(exchange, "read-only transaction"), exporter)
    assert (get(probes, "/livez")[0], get(probes, "/readyz")[0]) == (200, 503)
    query(url, f"ALTER ROLE {name} RESET ALL")
    exchange.until(lambda: get(probes, "/readyz")[0] == 200 and trades(url), exporter)

    query(url, "TRUNCATE matchengine.trades")
    trade(exchange, 20)
    exchange.until(lambda: trades(url) == [(1, 1, 10), (1, 2, 20)], exporter)
    ((index,),) = query(url, "SELECT log_index FROM matchengine.export_position")
    exchange.until(lambda: f"matchengine_export_index {index}.0" in get(probes, "/metrics")[1], exporter)


def test_the_timeout_covers_a_lock_and_a_commit_without_a_response(exchange, server, url, monkeypatch):
    must(export(exchange, url))
    trade(exchange, 10)
    with psycopg.connect(url) as other:
        other.execute("LOCK matchengine.trades IN SHARE MODE")
        done = export(exchange, url, "--timeout 0.1")
    assert done.code == 3 and "waiting for the database: PostgreSQL: another session holds a lock" in done.err

    monkeypatch.setattr(postgres, "_SILENCE_S", 0.5)
    exchange.callback(query, url, "SELECT pg_reload_conf()")
    exchange.callback(query, url, "ALTER SYSTEM RESET ALL")
    query(url, "ALTER SYSTEM SET synchronous_standby_names = 'absent'")
    server.crash()
    server.start()
    done = export(exchange, url, "--timeout 0.1")
    assert done.code == 3 and "waiting for the database: PostgreSQL: no response for 0.5 s" in done.err


async def test_each_transaction_may_get_a_new_session_as_behind_a_pooler(market, url):
    async with (
        postgres.PostgresTarget(url, "matchengine").connect(print) as tables,
        matchengine.ExchangeReader(market.address) as reader,
    ):
        for index in range(await last_index(reader)):
            async for entries in reader.drop_copy(after=index, until=index + 1, updates=True):
                await tables.add(entries, "")
            # Not through psycopg, which would notice it.
            assert tables._connection.pgconn.exec_(b"DISCARD ALL").status == psycopg.pq.ExecStatus.COMMAND_OK
    assert len(trades(url)) == 2


def test_tables_of_version_1_go_on_with_movements_and_busts(exchange, url):
    trade(exchange, 5)
    must(export(exchange, url))
    for back in (
        "DROP TABLE matchengine.movements",
        "ALTER TABLE matchengine.executions DROP fee_asset, DROP busted",
        "ALTER TABLE matchengine.trades DROP busted",
        "ALTER TABLE matchengine.orders DROP take_profit, DROP activation_price, DROP by_amount",
        "ALTER TABLE matchengine.export_position DROP last_rows, DROP refills",
        "UPDATE matchengine.export_position SET schema_version = 1",
    ):
        query(url, back)
    tell_story(exchange.address)
    written = must(export(exchange, url)).last
    assert_equal_to_journal(exchange, url)
    with ExchangeReader(exchange.address) as reader:
        assert written["movements"] == len(reader.past_movements(all_accounts=True).movements)
        free = {(each.account, each.asset, each.free) for each in reader.all_balances()}
    sums = "account, asset, (sum(amount) - coalesce(sum(reserved), 0))::text"
    assert set(query(url, f"SELECT {sums} FROM matchengine.movements GROUP BY 1, 2")) == free
    assert query(url, "SELECT max(amount) FROM matchengine.movements") == [(Decimal(RICH),)]
    assert query(url, "SELECT trade_id FROM matchengine.trades WHERE busted") == [(3,)]
    columns = "trade_id, fee, fee_asset, liquidity, busted"
    assert query(url, f"SELECT {columns} FROM matchengine.executions WHERE side = 'buy' ORDER BY 1") == [
        (1, None, None, "taker", False),
        (2, Decimal("0.20"), "USD", "taker", False),
        (3, Decimal("0.10"), "USD", "taker", True),
    ]


@pytest.mark.parametrize(
    "change",
    [
        "CREATE TABLE matchengine.futures (note text)",
        "REVOKE CREATE ON SCHEMA matchengine FROM CURRENT_USER",
    ],
)
def test_an_export_without_futures_needs_no_more_than_in_the_last_release(exchange, url, tmp_path_factory, change):
    ((name,),) = query(url, "SELECT current_database()")
    query(url, f"CREATE ROLE {name} LOGIN; ALTER DATABASE {name} OWNER TO {name}")
    url += f"&user={name}"
    released = program_at(RELEASES["0.5.0"], tmp_path_factory)
    trade(exchange, 5)
    assert export_with_release(released, exchange, url).returncode == 0
    query(url, change)

    trade(exchange, 6)
    must(export(exchange, url))
    trade(exchange, 7)
    assert export_with_release(released, exchange, url).returncode == 0
    assert_equal_to_journal(exchange, url)


def test_a_foreign_table_of_futures_is_kept_and_stops_the_export_only_at_a_report_about_futures(exchange, url):
    query(url, "CREATE SCHEMA matchengine; CREATE TABLE matchengine.futures AS SELECT 'mine' AS note")
    trade(exchange, 5)
    must(export(exchange, url))
    tell_futures_story(exchange.address)
    done = export(exchange, url)
    assert done.code == 3 and "matchengine.futures" in done.err and "rename" in done.err

    query(url, "ALTER TABLE matchengine.futures RENAME TO notes")
    must(export(exchange, url))
    assert query(url, "TABLE matchengine.notes") == [("mine",)]
    assert wallets(url) == WALLETS

    query(url, "DROP TABLE matchengine.futures")
    assert "writing them again" in must(export(exchange, url)).err
    assert wallets(url) == WALLETS


def test_a_redemption_is_exported_after_its_asset_has_been_retired(exchange, url):
    tell_redemption_story(exchange.address)
    must(export(exchange, url))
    redeemed = "matchengine.movements WHERE kind = 'redemption' AND source = 'RAIN'"
    assert query(url, f"SELECT account, asset, amount FROM {redeemed} ORDER BY 1, 2") == REDEEMED
    assert query(url, "SELECT sum(amount) FROM matchengine.movements WHERE asset = 'RAIN'") == [(0,)]


def test_the_tables_of_the_last_release_go_on_with_futures(exchange, url, tmp_path_factory):
    trade(exchange, 5)
    lose_journal(exchange)
    trade(exchange, 6)
    released = program_at(RELEASES["0.5.0"], tmp_path_factory)
    assert export_with_release(released, exchange, url).returncode == 0
    before = contents(url)
    must(export(exchange, url))
    assert contents(url) == before

    tell_futures_story(exchange.address)
    must(export(exchange, url))
    assert wallets(url) == WALLETS
    # It would move the position past reports about futures without writing them.
    assert "has schema version 4" in export_with_release(released, exchange, url).stderr
    joined = "matchengine.futures f JOIN matchengine.executions e USING (account, sequence)"
    columns = "e.text_id, f.amount, f.position, f.position_side, f.leverage, f.reduce_only, f.liquidation"
    assert query(url, f"SELECT {columns} FROM {joined} WHERE account = {TRADER} ORDER BY sequence") == [
        ("entry", 0, Decimal("0.1"), "both", 10, False, False),
        ("profit", 40, Decimal("0.06"), "both", 10, True, False),
        ("autoclose-11", -294, 0, "both", 10, False, True),
    ]
    assert query(url, "SELECT amount FROM matchengine.movements WHERE kind = 'futures_transfer'") == [(-1000,)]


@pytest.mark.parametrize(
    ("encoding", "in_url"), [("SQL_ASCII", ""), ("LATIN1", ""), ("EUC_TW", ""), ("UTF8", "&client_encoding=SQL_ASCII")]
)
def test_the_encoding_of_the_database_does_not_matter(server, market, url, encoding, in_url):
    # Ids, symbols and sources are ASCII, which every encoding has.  The exchange rejects other ids.
    with ExchangeClient(market.address) as client:
        assert (
            client.new_order("ACME", matchengine.BUY, 1, 99, cl_ord_id="\u6ce8\u6587")[0].reason == "INVALID_CL_ORD_ID"
        )
    other = server.new_database(encoding)
    must(export(market, url))
    for _ in "first", "continued":
        must(export(market, other + in_url))
    assert contents(f"{other}&client_encoding=UTF8") == contents(url)
    assert trades(url)
