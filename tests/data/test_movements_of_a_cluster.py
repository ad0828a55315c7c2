"""The movements of a real node in clients, commands, frames and the archive."""

import csv
import json
from decimal import Decimal
from itertools import islice, pairwise

import pyarrow.parquet as pq
import pytest
from msgspec.structs import astuple

from command_line import run_here
from matchengine import data
from matchengine.errors import RefusedError
from matchengine.sync import ExchangeReader
from matchengine.testing import Venue
from money_story import RICH, tell_story

NONE = "0.00"


@pytest.fixture(scope="module")
def venue():
    with Venue("[venue]") as shared:
        tell_story(shared.address)
        yield shared


@pytest.fixture
def reader(venue):
    with ExchangeReader(venue.address) as own:
        yield own


def rows_of(reader, **query):
    return [row for page in reader.pages(reader.past_movements, **query) for row in page.movements]


@pytest.mark.ci
def test_pages_and_feeds_have_the_same_rows(reader):
    own, every = rows_of(reader), rows_of(reader, all_accounts=True)
    assert own == [row for row in every if row.account == 1] == rows_of(reader, limit=2)
    assert every == rows_of(reader, all_accounts=True, limit=2)
    assert rows_of(reader, limit=4, newest=True) == own[-4:]
    assert [*islice(reader.movements(after=0), len(own))] == own
    assert [*islice(reader.movements(after=0, all_accounts=True), len(every))] == every
    coins = [row for row in own if row.asset == "COIN"]
    assert rows_of(reader, asset="COIN") == [*islice(reader.movements(asset="COIN", after=0), 3)] == coins
    for trade_id, asset in ((1, "USD"), (1, "COIN"), (2, "USD"), (2, "COIN")):
        assert sum(Decimal(row.amount) for row in every if (row.trade_id, row.asset) == (trade_id, asset)) == 0
    for ask in (reader.past_movements, reader.statement, lambda asset: next(reader.movements(asset=asset))):
        with pytest.raises(RefusedError, match="asset: 'EUR' does not exist"):
            ask(asset="EUR")


def test_statements_add_up_in_every_period(reader):
    whole = (1, "USD", NONE, "1000.00", "-30.00", "-50.00", "-300.00", "-0.20", "100.00", NONE, "719.80", NONE, NONE)
    assert astuple(reader.statement()[0]) == whole
    rows = rows_of(reader)
    times = sorted({rows[0].exchange_time, *(row.exchange_time + 1 for row in (*rows[::3], rows[-1]))})

    def balances(time):
        return {row.asset: row.balance for row in rows if row.exchange_time < time}

    # Between equal times nothing moves.
    for since, until in [*zip(times, times, strict=True), *pairwise(times)]:
        lines = reader.statement(since=since, until=until)
        assert {line.asset: line.opening for line in lines if Decimal(line.opening)} == balances(since)
        assert {line.asset: line.closing for line in lines} == balances(until)


def test_frames_are_exact_and_mark_what_is_busted(venue, reader):
    dollars = data.movements(reader, asset="USD")
    assert dollars.select(["kind", "amount", "reserved", "other_account"]).to_pylist()[-4:] == [
        {"kind": "transfer", "amount": -50, "reserved": None, "other_account": 0},
        {"kind": "withdrawal_reserved", "amount": 0, "reserved": 30, "other_account": None},
        {"kind": "withdrawal_posted", "amount": -30, "reserved": -30, "other_account": None},
        {"kind": "withdrawal_reserved", "amount": 0, "reserved": 5, "other_account": None},
    ]
    assert data.trades(reader, "COIN/USD")["busted"].to_pylist() == [False, True]
    with ExchangeReader(venue.address, account=2) as seller:
        assert data.executions(seller).select(["fee", "fee_asset", "liquidity", "busted"]).to_pylist() == [
            {"fee": Decimal("-0.10"), "fee_asset": "USD", "liquidity": "maker", "busted": False},
            {"fee": Decimal("-0.05"), "fee_asset": "USD", "liquidity": "maker", "busted": True},
        ]
        assert data.statement(seller, asset="COIN")["deposits"].to_pylist() == [Decimal(RICH)]
        (order,) = seller.past_orders().reports
        assert order.exec_type == "F" and [*seller.past_orders(cl_ord_id=order.cl_ord_id).reports] == [order]


@pytest.mark.ci
def test_the_commands_print_tables_csv_and_json(venue):
    def lines(command):
        done = run_here(*command.split(), "--addresses", venue.address)
        assert (done.code, done.err.strip()) == (0, "")  # with the lowest versions, audit leaves an empty line
        return done.out.splitlines()

    assert lines("statement --asset USD")[1].split()[-4:] == [NONE, "719.80", NONE, NONE]
    assert json.loads(lines("statement --account 9 --json")[0])["fees"] == "0.10"
    assert [row["deposits"] for row in csv.DictReader(lines("statement --account 2 --asset COIN --csv"))] == [RICH]
    assert lines("movements --asset USD")[1].split()[-6:] == ["USD", "deposit", "1000.00", "1000.00", "bank", "1"]
    assert json.loads(lines("movements --all-accounts --last 1 --json")[0])["reserved"] == "5.00"
    assert {row["kind"] for row in csv.DictReader(lines("movements --account 9 --csv"))} == {"fee"}
    for command in ("executions", "trades COIN/USD --past"):
        assert [line.endswith("busted") for line in lines(command)[-2:]] == [False, True]
        assert [row["busted"] for row in csv.DictReader(lines(f"{command} --csv"))] == ["false", "true"]
    assert f"970.00 USD, {RICH} COIN" in lines("audit")[-2]


@pytest.mark.ci
def test_the_archive_has_the_rows_of_the_frames(venue, reader, tmp_path):
    for what in ("", "--account 1") * 2:
        assert run_here("archive", *what.split(), "--dir", tmp_path, "--once", "--addresses", venue.address).code == 0
    every = pq.read_table(tmp_path / "all/movements").drop_columns("log_index")
    assert every.equals(data.movements(reader, all_accounts=True))
    assert pq.read_table(tmp_path / "movements/1").equals(data.movements(reader))
