"""The workload of simulated clusters has everything that the exchange can do, and its feeds are followed."""

from collections import Counter

import pytest
from exchange_tools import listed, reports
from planted_futures import with_futures
from planted_money import funded
from planting import LAGGING, like, with_habits

from matchengine.exchange import money_codec
from matchengine.exchange.full_reports import unpack_full_reports
from matchengine.exchange.layout import KIND_ORDERS
from matchengine.exchange.levels import NEWEST_LEVEL
from matchengine.exchange.matching_engine import MatchingEngine
from matchengine.exchange.types import ExecType, Reason, Rule
from matchengine.replication.raft.types import Entry
from matchengine.testing.simulator import back_office
from matchengine.testing.simulator.chance import Chance
from matchengine.testing.simulator.faults import ALL, Fault
from matchengine.testing.simulator.market_operator import TradedInstrument, is_administrator, trader_of
from matchengine.testing.simulator.simulated_orders import random_batch
from matchengine.testing.simulator.simulation import Plan, run
from matchengine.testing.simulator.timeline import EPOCH_NS
from matchengine.testing.simulator.workloads import ExchangeWorkload
from matchengine.venue.exchange_machine import RecordedExchange

#: Between two batches.
STEP_NS = 10**7


def test_random_orders_do_everything() -> None:
    workload, exchange, chance = ExchangeWorkload(), RecordedExchange(), Chance(1, "orders")
    told = Counter()
    unset = {Rule.PRE_OPEN_AT, Rule.OPENING_AUCTION_AT, Rule.CLOSED_AT, Rule.MAKER_FEE}
    unset |= {Rule.STATIC_BAND, Rule.REFERENCE_PRICE, Rule.MAX_AMOUNT}
    for number in range(1, 1500):
        for client in (1, 2, 3):
            data = workload.command(chance, client, number, workload.read(exchange, 0))
            stamp, name = EPOCH_NS + number * STEP_NS, "" if is_administrator(client) else f"trader {trader_of(client)}"
            exchange.apply([Entry(number, 1, data=data, appended_at=stamp, level=NEWEST_LEVEL, client=name)])
        for instrument in exchange.engine.instruments[-2:]:
            unset = {rule for rule in unset if not exchange.engine.rule(instrument.number, rule)}
    assert not unset
    for batch in (batch for table in exchange.journal.view.tables for batch in table.batches()):
        told.update((report.exec_type, report.reason) for report in unpack_full_reports(b"".join(batch.reports)))
    assert {exec_type for exec_type, _ in told} == set(ExecType) - {ExecType.MOVEMENT, ExecType.TRADE_CANCEL}
    reasons = {reason for _, reason in told}
    assert reasons >= {
        *(Reason.AUCTION, Reason.PARTNER_DONE, Reason.SELF_TRADE_PREVENTED, Reason.FOK_UNFILLED),
        *(Reason.ACCOUNT_BLOCKED, Reason.TOO_FAST, Reason.POSITION_OUT_OF_LIMITS, Reason.NO_PRICE_FOR_PEG),
        Reason.ACCOUNT_NOT_GRANTED,
    }
    assert any(session.next_in for session in exchange.engine.gateway_sessions.all().values())
    assert Reason.MALFORMED_BATCH not in reasons
    assert told[ExecType.TRADE, Reason.NONE] > 500


def test_orders_with_assets_have_conditions() -> None:
    chance, engine = Chance(1, "orders"), listed(MatchingEngine())
    batches = (random_batch(chance, 1, number, [TradedInstrument(1, 100, has_assets=True)]) for number in range(9, 600))
    told = [
        report for batch in batches if batch[1] == KIND_ORDERS for report in reports(engine.execute(batch, EPOCH_NS))
    ]
    assert {report.reason for report in told} >= {
        *(Reason.ORDER_IDS_DIFFER, Reason.WRONG_ORDER_STATUS, Reason.QUANTITY_INCREASED),
        *(Reason.STOP_PRICE_REACHED, Reason.NOT_ATTEMPTED),
    }


@pytest.mark.ci
def test_subscribers_follow_changing_instruments_from_node_to_node() -> None:
    counts: Counter[str] = Counter()
    # In a wide area, too little happens within these steps.
    faults = tuple(kind for kind in ALL if kind is not Fault.WIDE_AREA)
    for seed in range(1, 6):
        counts.update(run(Plan(seed, steps=8000, nodes=3, faults=faults)).counts)
    assert counts["spans followed"] > 20 * (1 + counts["gaps in feeds"])
    assert counts["instruments followed to their end"] >= 3
    assert counts["instruments: change"] >= 2
    assert counts["instruments: delist"] >= 1
    assert counts["commands without a grant"] > 50


@pytest.mark.ci
def test_money_moves_in_every_way_through_faults(monkeypatch: pytest.MonkeyPatch) -> None:
    with_habits(funded)(monkeypatch)
    wanted = {f"funding: {kind}" for kind in ("deposit", "transfer", "withdrawal_posted", "withdrawal_voided")}
    wanted |= {"settled fills", "orders without funds", "busts", "repeated instructions", "restarts of the back office"}
    for seed in range(10):
        result = run(Plan(seed, steps=4000, nodes=3, faults=LAGGING))
        assert result.failure is None
        if not (wanted := {each for each in wanted if not result.counts.get(each)}):
            break
    assert not wanted


@pytest.mark.ci
def test_contracts_trade_in_every_way_through_faults_and_an_upgrade(monkeypatch: pytest.MonkeyPatch) -> None:
    with_habits(like(with_futures, has_minimum_levels=True, has_gateways=True))(monkeypatch)
    kinds = ("fills", "reduce-only fills", "reduce-only cuts", "triggers", "commands without margin", "funding")
    kinds += ("cross liquidations", "isolated liquidations", "margin_call", "margin_type")
    wanted = {f"futures: {kind}" for kind in kinds}
    for seed in range(30):
        result = run(Plan(seed, steps=8000, nodes=3, faults=LAGGING))
        assert result.failure is None
        if not (wanted := {each for each in wanted if not result.counts.get(each)}):
            break
    assert not wanted


def test_the_back_office_splits_what_one_batch_cannot_hold(monkeypatch: pytest.MonkeyPatch) -> None:
    with_habits(funded)(monkeypatch)
    for module in (money_codec, back_office):
        monkeypatch.setattr(module, "MAX_REQUESTS", 8)
    result = run(Plan(0, steps=1200, nodes=1))
    assert result.failure is None and result.counts["funding: deposit"] > 8
