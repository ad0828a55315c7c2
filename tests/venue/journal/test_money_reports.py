"""Reports with balances, movements, busts and shortfalls, in tables and in segments."""

import pytest
from histories import content, search, written
from msgspec.structs import replace

from matchengine.exchange.codec import shortfall_fields
from matchengine.exchange.full_reports import BalancePart, FullReport, MovementPart, SettlementPart, unpack_full_report
from matchengine.exchange.types import ExecType, MovementKind, OrdStatus, Reason
from matchengine.testing.simulated_files import SimulatedFileSystem
from matchengine.venue.journal import plain_loops, queries
from matchengine.venue.journal.journal import Journal
from matchengine.venue.journal.loops import loops
from matchengine.venue.journal.pages import Paging, ReportQuery
from matchengine.venue.journal.records import ANY, REPORTS, ExecutedBatch, Match

USD, ACME = 1, 2


def report(exec_type, index, account, sequence, **fields):
    blank = FullReport(exec_type, *[0] * 15, sequence=sequence, index=index, exchange_time=index)
    return replace(blank, account=account, **fields)


def fill(account, side, paid, received):
    return report(
        ExecType.TRADE, 2, account, 2, ord_status=OrdStatus.FILLED, side=side, order_id=account, cl_ord_id=5,
        trade_id=1, text_id="x" * 36, balance=BalancePart(paid, 10**37, 0),
        settlement=SettlementPart(9, 9, -1, USD, received, 9, 0),
    )  # fmt: skip


def moved(exec_type, index, account, sequence, kind, **fields):
    parts = {"balance": BalancePart(USD, 7, 0), "movement": MovementPart(-3, kind)}
    return report(exec_type, index, account, sequence, **parts, **fields)


BUY, SELL = fill(1, 1, USD, ACME), fill(2, 2, ACME, USD)
FEE = moved(ExecType.MOVEMENT, 2, 9, 1, MovementKind.FEE, trade_id=1)
NEXT = report(ExecType.NEW, 3, 1, 3, ord_status=OrdStatus.NEW, order_id=3, cl_ord_id=5, balance=BalancePart(USD, 1, 1))
SHORTFALL = dict(zip(("trade_id", "last_px", "last_qty"), shortfall_fields(2**64 - 1, 1), strict=True))
REJECTED = report(ExecType.REJECTED, 3, 2, 0, reason=Reason.INSUFFICIENT_FUNDS, cl_ord_id=6, **SHORTFALL)
BUST = moved(ExecType.TRADE_CANCEL, 4, 1, 4, MovementKind.BUST, order_id=1, cl_ord_id=5, trade_id=1)
REPORTS_BY_ENTRY = [
    [report(ExecType.NEW, 1, account, 1, ord_status=OrdStatus.NEW, order_id=account) for account in (1, 2)],
    [BUY, FEE, SELL],
    [NEXT, REJECTED],
    [BUST, report(ExecType.ALL_CANCELED, 4, 1, 5, cl_ord_id=5)],
]
BATCHES = [
    ExecutedBatch(index, index, level=7, reports=(b"".join(each.pack() for each in reports),))
    for index, reports in enumerate(REPORTS_BY_ENTRY, 1)
]


@pytest.fixture(params=["table", "segments"])
def journal(request):
    if request.param == "segments":
        return written(SimulatedFileSystem(), BATCHES, [1, 2, 3, 4])
    journal = Journal()
    for batch in BATCHES:
        journal.append(batch)
    return journal


def rows(page):
    return [*map(unpack_full_report, page.rows)]


def test_only_fills_are_trades(journal):
    assert content(journal, 4) == (BATCHES, [])
    assert rows(journal.read(queries.parties, 1, 4)) == [BUY, SELL]
    assert rows(search(journal, queries.reports, ReportQuery(account=None, first_trade_id=1), Paging(), 4)) == [
        BUY,
        SELL,
    ]
    assert rows(journal.read(queries.last_report, ReportQuery(account=2, cl_ord_id=6), 4)) == [REJECTED]


def test_neither_a_bust_nor_a_mass_cancel_hides_an_order(journal):
    assert rows(journal.read(queries.last_report, ReportQuery(account=1, cl_ord_id=5), 4)) == [NEXT]
    assert rows(search(journal, queries.orders, ReportQuery(account=1), Paging(), 4)) == [BUY, NEXT]


@pytest.mark.parametrize("module", [loops, plain_loops], ids=["chosen", "plain"])
def test_reports_are_selected_by_the_assets_that_they_move(module):
    runs = module.Runs(REPORTS)
    for batch in BATCHES:
        runs.add(batch.reports)
    assert (runs.first_trade_id, runs.last_trade_id) == (1, 1)
    for asset, expected in {ANY: [BUY, FEE, SELL, BUST], USD: [BUY, FEE, SELL, BUST], ACME: [BUY, SELL], 3: []}.items():
        found = module.select(runs.read(ANY, 0, 99), Match(key=ANY, asset=asset))
        assert found == b"".join(each.pack() for each in expected)


@pytest.mark.parametrize("module", [loops, plain_loops], ids=["chosen", "plain"])
def test_a_fee_rounding_after_the_balances_hides_no_asset(module):
    fill, bust = (replace(each, fee=1, position=1, fee_rounding=3).pack() for each in (BUY, BUST))
    for asset, expected in {ANY: fill + bust, USD: fill + bust, ACME: fill, 0: b"", 3: b""}.items():
        assert module.select(fill + bust, Match(key=ANY, asset=asset)) == expected
