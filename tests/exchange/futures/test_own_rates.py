"""An account's own fee rates in a contract, whose terms are 0.02 % for a maker and 0.05 % for a taker."""

from decimal import Decimal
from functools import partial

import pytest
from futures_tools import BUY, FEES, MAKER, SELL, Desk, own_rate
from implementations import BUILDS, restored

from matchengine.exchange import levels
from matchengine.exchange.futures import command_flow
from matchengine.exchange.futures.contracts import MAX_FEE
from matchengine.exchange.matching_engine import MatchingEngine
from matchengine.exchange.types import NO_OWN_RATE, Limit


@pytest.fixture(params=BUILDS.values(), ids=BUILDS)
def desk(request):
    desk = Desk(build=request.param)
    desk.set_mark("1000")
    return desk


def fees_of(rows):
    """Of each fill, the taker's first."""
    return [Decimal(row.fee or 0) for row in rows if row.trade_id]


def test_each_side_pays_its_own_rate_from_the_next_fill_on(desk):
    desk.fund(1, "1000")
    desk.order(MAKER, SELL, "3", "1000")
    assert fees_of(desk.order(1, BUY, "1")) == [Decimal("0.5"), Decimal("0.2")]
    desk.execute(own_rate(1, Limit.TAKER_FEE, 3000))
    desk.execute(own_rate(MAKER, Limit.MAKER_FEE, 0))
    assert (desk.engine.fee_rates(1, 1), desk.engine.fee_rates(MAKER, 1)) == ((200, 3000), (0, 500))
    assert fees_of(desk.order(1, BUY, "1")) == [3, 0]
    desk.execute(own_rate(1, Limit.TAKER_FEE, NO_OWN_RATE))
    assert fees_of(desk.order(1, BUY, "1")) == [Decimal("0.5"), 0]
    assert [Decimal(desk.wallet(each).wallet) for each in (1, FEES)] == [996, Decimal("4.2")]


def test_a_rate_outlives_a_snapshot_and_new_terms_and_holds_in_one_contract(desk):
    desk.list("D", "0.1", "0.001")
    desk.execute(own_rate(1, Limit.TAKER_FEE, 100))
    desk.engine.restore([*desk.engine.snapshot()])
    desk.list("C", "0.1", "0.001", maker_fee=300, taker_fee=700)
    assert [desk.engine.fee_rates(1, number) for number in (1, 2)] == [(300, 100), (200, 500)]
    desk.fund(1, "1000")
    assert fees_of(desk.fill(1, BUY, "1", "1000")) == [Decimal("0.1"), Decimal("0.3")]


@pytest.mark.parametrize("limit", [Limit.MAKER_FEE, Limit.TAKER_FEE])
@pytest.mark.parametrize("rate", [-1, MAX_FEE + 1])
def test_a_rate_that_the_contract_could_not_have_is_refused(desk, limit, rate):
    desk.execute(own_rate(1, limit, MAX_FEE))
    before = desk.engine.fee_rates(1, 1)
    assert MAX_FEE in before
    for account in 1, 2:
        (rejection,) = desk.execute(own_rate(account, limit, rate))
        assert rejection.reason == "INVALID_LIMIT"
    assert desk.engine.fee_rates(1, 1) == before
    assert 2 not in desk.engine.futures.wallets


def test_a_snapshot_with_such_a_rate_is_refused(desk, monkeypatch):
    monkeypatch.setattr(command_flow, "MAX_FEE", MAX_FEE + 1)
    desk.execute(own_rate(1, Limit.MAKER_FEE, MAX_FEE + 1))
    with pytest.raises(ValueError, match="account 1 has a fee rate above"):
        restored(desk.engine)


def test_below_the_level_there_are_no_own_rates():
    desk = Desk(build=partial(MatchingEngine, level=levels.ACCOUNT_FEES - 1))
    (rejection,) = desk.execute(own_rate(1, Limit.TAKER_FEE, 100))
    assert rejection.reason == "INVALID_LIMIT"
    assert desk.engine.fee_rates(1, 1) == (200, 500)


def test_a_higher_rate_cancels_the_resting_orders_that_the_account_cannot_pay_for(desk):
    """At the mark, a fill costs only its fee: 5 % of both bids is the whole wallet."""
    desk.fund(1, "100")
    desk.order(1, BUY, "1", "1000", name="first")
    desk.order(1, BUY, "1", "1000", name="second")
    assert not desk.execute(own_rate(1, Limit.MAKER_FEE, 50_000))
    (canceled,) = desk.execute(own_rate(1, Limit.MAKER_FEE, 50_001))
    assert (canceled.text_id, canceled.reason) == ("first", "INSUFFICIENT_FUNDS")
    assert len(desk.engine.open_orders(1)) == 1


def test_the_mark_cancels_a_resting_order_by_the_own_rate(desk):
    """A bid of 2 at 1000 pays a fee of 80, so its account can afford a loss of 20."""
    desk.fund(1, "100")
    desk.order(1, BUY, "2", "1000")
    desk.execute(own_rate(1, Limit.MAKER_FEE, 40_000))
    assert not desk.set_mark("990")
    (canceled,) = desk.set_mark("989.99")
    assert canceled.reason == "INSUFFICIENT_FUNDS"


@pytest.mark.parametrize(("rate", "filled"), [(50_000, True), (50_001, False)])
def test_the_bankruptcy_price_counts_the_own_rate(desk, rate, filled):
    desk.fund(1, "50")
    desk.set_leverage(1, 100)
    desk.execute(own_rate(1, Limit.TAKER_FEE, rate))
    rows = desk.fill(1, BUY, "1", "1000")
    assert fees_of(rows)[:1] == ([50] if filled else [])
    assert ("INSUFFICIENT_FUNDS" in [row.reason for row in rows]) != filled
