"""What the commands ask of the journal, and how they print its pages."""

import csv
import io
import json
import shlex
from datetime import UTC, datetime

import pytest
from tests.venue.client.scripted_nodes import Node, T, serving

from matchengine.cli.main import main
from matchengine.cli.times import parse_time
from matchengine.util.printable import spreadsheet_text
from matchengine.v1 import exchange_pb2 as pb
from matchengine.v1.journal_pb2 import Candle, CandlePage, ReportPage, TradePage
from matchengine.venue.client.exchange import ExchangeReader

NOW = datetime(2026, 12, 22, 23, 30, tzinfo=UTC)
SENTENCE = "no longer kept, complete since 2026-12-22T14:03:00Z\n"


def fill(text_id, **fields):
    return pb.Report(
        exec_type="F", ord_status="2", side=pb.SIDE_BUY, symbol="ACME", account=7, order_id=3, text_id=text_id,
        last_qty="5", last_px="10.10", exchange_time=T + 1, entry_time=T, order_qty="5", cum_qty="5", avg_px="10.10",
        **fields,
    )  # fmt: skip


@pytest.fixture
def command(capsys):
    """Runs a line against a node with these pages; returns the exit code, both streams, and the first query."""

    def run(line, pages):
        with serving(node := Node(pages)) as (address,):
            code = main([*shlex.split(line), "--addresses", address])
        return code, *capsys.readouterr(), node.asked[0] if node.asked else None

    return run


@pytest.mark.parametrize(
    ("text", "time"),
    [
        ("2026-12-22", "2026-12-22T00:00"),
        ("2026-12-22+01:00", "2026-12-21T23:00"),
        ("2026-12-22 9:05", "2026-12-22T09:05"),
        ("2026-12-22T14:03:05.123456789Z", "2026-12-22T14:03:05.123456"),
        ("2026-12-22 14:03 UTC", "2026-12-22T14:03"),
        ("2026-12-22T14:03-0530", "2026-12-22T19:33"),
        ("14:03", "2026-12-22T14:03"),
        ("today +01:00", "2026-12-22T23:00"),
        ("Yesterday 8:00", "2026-12-21T08:00"),
        ("90m ago", "2026-12-22T22:00"),
        ("now", "2026-12-22T23:30"),
    ],
)
def test_times_are_in_utc_unless_they_have_an_offset(text, time):
    assert parse_time(text, NOW) == datetime.fromisoformat(f"{time}Z")


@pytest.mark.parametrize(
    "text", ["", "Z", "2026-13-01", "25:00", "12/22/2026", "1M ago", "999999999w ago", "1797948180"]
)
def test_what_is_no_time_is_refused(text):
    with pytest.raises(ValueError, match="is not a time such as 2026-12-22"):
        parse_time(text, NOW)


@pytest.mark.parametrize(
    "text", ["=1+1", "-x", "+1", "@a", "007", "1e5", "1.50", "3-4", "'a", '"a"', "TRUE", "MAR26", "1798289295123456789"]
)
def test_a_text_that_a_spreadsheet_would_change_gets_an_apostrophe(text):
    assert spreadsheet_text(text) == f"'{text}"


def test_csv_has_one_header_and_the_rows_of_all_pages(command):
    pages = {
        b"": ReportPage(reports=[fill("=1+1", position="-5"), fill('a,"b')], next=b"a", more=True),
        b"a": ReportPage(reports=[fill("", cl_ord_id=17, liquidity=pb.LIQUIDITY_MAKER)]),
    }
    code, out, _, query = command("executions --account 7 --from 2026-12-22T14:03 --to 2026-12-22T14:04 --csv", pages)
    assert (code, query.account, query.from_time, query.to_time, query.executions) == (0, 7, T, T + 60 * 10**9, True)
    rows = list(csv.DictReader(io.StringIO(out)))
    assert [(row["client_id"], row["position"], row["liquidity"]) for row in rows] == [
        ("'=1+1", "-5", ""),
        ('a,"b', "", ""),
        ("17", "", "maker"),
    ]
    assert (rows[0]["time"], rows[0]["last_px"]) == ("2026-12-22T14:03:00.000000001Z", "10.10")


def test_past_orders_are_a_table_or_lines_of_json(command):
    pages = {b"": ReportPage(reports=[fill("quote-1", post_only=True, time_in_force=pb.TIME_IN_FORCE_DAY)])}
    _, out, _, query = command("orders --id 007 --symbol ACME", pages)
    assert (query.client_id, query.symbol) == ("007", "ACME")
    assert out == (
        "entry_time                  account  order_id  client_id  symbol  side  order_qty  price  cum_qty  "
        "avg_px  status  attributes\n"
        "2026-12-22 14:03:00.000000        7         3  quote-1    ACME    buy           5               5  "
        " 10.10  filled  day, post only\n"
    )
    assert json.loads(command("orders --past --json", pages)[1])["avg_px"] == "10.10"


def test_daily_statistics_begin_with_the_day_of_a_time_zone(command):
    pages = {b"": CandlePage(candles=[Candle(time=T, open="1.0", volume="7", trades=2)])}
    _, out, _, query = command("trades ACME --candles 1d --origin 00:00+01:00 --last 3 --csv", pages)
    assert (query.interval, query.origin) == (24 * 3600 * 10**9, 23 * 3600 * 10**9)
    assert (query.paging.limit, query.paging.newest) == (3, True)
    assert out.splitlines()[1].startswith("2026-12-22T14:03:00.000000000Z,1.0,,,,7,2,")


def test_what_is_no_longer_kept_is_told_and_fails_no_script(command):
    pages = {b"": TradePage(trades=[pb.Trade(trade_id=9, price="10.10", quantity="5")], complete_since=T)}
    assert command("trades ACME --from 2026-12-01 --csv", pages)[:3] == (
        1,
        "",
        f"matchengine: trades of ACME: {SENTENCE}",
    )
    code, out, err, _ = command("trades ACME --past", pages)
    assert (code, "10.10" in out, err) == (1, True, f"matchengine: older trades of ACME: {SENTENCE}")


def test_a_sequence_that_is_no_longer_kept_fails_the_command(command, monkeypatch):
    async def executions(_reader, *, first, all_reports):
        return pb.ExecutionsResponse(reports=[fill("a")], known_from=first + 5, complete_since=T)

    monkeypatch.setattr(ExchangeReader, "executions", executions)
    code, out, err, _ = command("executions --from 3", {})
    assert (code, "5 @ 10.10" in out, err) == (0, True, f"matchengine: reports 3 to 7 of account 1: {SENTENCE}")


def test_an_order_that_has_ended_is_shown_from_its_last_report(command, monkeypatch):
    async def order(_reader, *, order_id, cl_ord_id):
        if order_id:
            return pb.OrderResponse(known_since=T)
        last = fill(cl_ord_id, min_quantity="2", time_in_force=pb.TIME_IN_FORCE_IOC)
        return pb.OrderResponse(
            symbol="ACME", price="11", leaves_qty="0", cum_qty="5", ord_status="2", last_report=last
        )

    monkeypatch.setattr(ExchangeReader, "order", order)
    code, out, _, _ = command("order a", {})
    assert code == 1
    assert "ACME @ 11, at least 2, ioc  closed, leaves 0, cum 5 of 5, average price 10.10  filled" in out
    assert command("order --order-id 1", {})[2].endswith(SENTENCE)


@pytest.mark.parametrize(
    ("line", "words"),
    [
        ("executions --from 5 --symbol ACME", "--from 5 is a sequence"),
        ("executions --from 0", "0 is not a whole number from 1"),
        ("executions --from 2026-12-22 --to 2026-12-22", "is not after --from"),
        ("executions --to soon", "'soon' is not a time"),
        ("executions --json --csv", "give one of them"),
        ("executions --cluster x", "--cluster x is not 16 hexadecimal digits"),
        ("orders --csv", "add --once or --past"),
        ("orders --once --symbol ACME", "--once prints all open orders"),
        ("trades ACME --after 3 --past", "--after is for following"),
        ("trades ACME --csv", "add --past"),
        ("trades ACME --origin 8:00", "add --candles"),
        ("trades ACME --candles 1M", "--candles: '1M' is not"),
    ],
)
def test_options_that_do_not_fit_are_refused(command, line, words):
    code, _, err, query = command(line, {})
    assert (code, query) == (2, None)
    assert words in err
