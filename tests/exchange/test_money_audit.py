"""The audit of money accepts what the exchange does, and finds each invariant that is broken."""

import pytest
from exchange_tools import BUY, SELL, batch, new, terms
from funded_flow import A_COIN, ACCOUNTS, COIN, SETUP, USD, executed, funded_flow
from msgspec.structs import replace

from matchengine.exchange.levels import NEWEST_LEVEL
from matchengine.exchange.matching_engine import MatchingEngine
from matchengine.exchange.money_audit import ImbalanceError, MoneyAudit
from matchengine.exchange.money_codec import FundingRequest, pack_funding
from matchengine.exchange.types import AttributeFlag, ExecType, MovementKind, OrdType, TimeInForce, Trail


def new_engine():
    return MatchingEngine(1, level=NEWEST_LEVEL, is_recorded=True)


@pytest.mark.parametrize("seed", range(10))
def test_it_accepts_the_exchange_from_the_beginning_and_from_any_state(seed):
    engine, count = new_engine(), 0
    whole = late = MoneyAudit(engine.instrument_assets)
    for index, command in enumerate(funded_flow(seed), 1):
        if index % 20 == 1:
            late = MoneyAudit(engine.instrument_assets)
            orders = [order for each in ACCOUNTS for order in engine.open_orders(each)]
            late.begin_with(engine.all_balances(), orders, engine.level)
        reports = executed(engine, command, index)
        count += whole.feed(reports, engine.level)
        late.feed(reports, engine.level)
        whole.compare(engine.all_balances())
    assert whole.totals == late.totals == engine.asset_totals()
    assert count > 100


def test_it_may_begin_after_a_loss_has_raised_a_trailing_buy_above_its_hold_price():
    engine = new_engine()
    after_loss = terms(stop=2, trail=Trail.TICKS, least=105, flags=AttributeFlag.ACTIVATION | AttributeFlag.AFTER_LOSS)
    for command in (
        *SETUP,
        batch(new(1, BUY, 1, 100), new(1, SELL, 1, 100, account=3)),
        batch(after_loss, new(1, BUY, 1, 0, kind=OrdType.STOP, account=2)),
        batch(new(2, BUY, 1, 120), new(2, SELL, 1, 120, account=3)),
    ):
        executed(engine, command, 1)
    (order,) = engine.open_orders(2)
    assert order.stop_price == 122
    MoneyAudit(engine.instrument_assets).begin_with(engine.all_balances(), [order], engine.level)


#: Account 1 sells 3 of account 2's 5; then account 2 has a trailing buy, and reserves a withdrawal.
STORY = [
    batch(new(1, BUY, 5, 100, account=2)),
    batch(new(1, SELL, 3, 100)),
    batch(terms(stop=2, trail=Trail.TICKS), new(2, BUY, 1, 0, kind=OrdType.STOP, account=2)),
    pack_funding([FundingRequest(MovementKind.WITHDRAWAL_RESERVED, "desk", 0, 2, USD, 7)]),
]


def with_part(part, **changes):
    def change(report):
        before = getattr(report, part)
        return replace(
            report, **{part: replace(before, **{name: getattr(before, name) + by for name, by in changes.items()})}
        )

    return change


def audited(step=None, place=0, change=None):
    engine = new_engine()
    audit = MoneyAudit(engine.instrument_assets)
    for number, command in enumerate([*SETUP, *STORY], -len(SETUP)):
        reports = executed(engine, command, number + 100)
        if number == step:
            reports[place] = change(reports[place])
        audit.feed(filter(None, reports), engine.level)
    return audit, engine.all_balances()


@pytest.mark.parametrize(
    ("step", "place", "change", "said"),
    [
        (
            0,
            0,
            with_part("balance", free=1, locked=-1),
            "50166 locked, but its orders hold 50167 and its withdrawals 0",
        ),
        (0, 0, with_part("balance", free=-1, locked=1), "50168 locked, but its orders hold 50167"),
        (0, 0, with_part("balance", free=1), "report 3 of account 2: asset 1: .* its movements add up to 500000"),
        (0, 0, with_part("balance", asset=1), "it lacks the balance that its order pays with"),
        (1, 1, with_part("settlement", received=1, free=1), f"has to pay {3 * A_COIN} and receive 30000 of asset 1"),
        (
            1,
            1,
            with_part("settlement", fee=-1, free=1),
            "asset 1: the movements between accounts add up to 1, not to 0",
        ),
        (1, 2, lambda _fee: None, "account 9: .* nothing may be below 0; its movements leave -23"),
        (2, 0, with_part("balance", free=-2, locked=2), "its orders hold 30300"),
        (3, 0, with_part("movement", amount=2), "its withdrawals 5"),
    ],
)
def test_it_finds_a_report_that_does_not_add_up(step, place, change, said):
    with pytest.raises(ImbalanceError, match=said):
        audited(step, place, change)


def test_it_finds_a_balance_that_has_changed_without_a_report():
    audit, balances = audited()
    audit.compare(balances)
    assert audit.totals == {USD: 1_500_000, COIN: 150 * A_COIN}
    for other, said in (
        (balances[1:], "account 1 has 0 free"),
        ([*balances, (77, USD, 1, 0, 0)], "account 77 has 1 free"),
        ([(*row[:4], 0) for row in balances], "account 2 has 0 reserved, and its withdrawals add up to 7"),
    ):
        with pytest.raises(ImbalanceError, match=said):
            audit.compare(other)


def test_an_order_may_expire_in_the_batch_that_names_its_assets():
    engine = new_engine()
    audit = MoneyAudit(engine.instrument_assets)
    for command in (*SETUP[:4], batch(terms(end=5 * 10**9), new(1, BUY, 1, 1, tif=TimeInForce.GTD))):
        audit.feed(executed(engine, command, 1), engine.level)
    reports = executed(engine, batch(), 9) + executed(engine, SETUP[4], 9)
    assert [report.exec_type for report in reports] == [ExecType.EXPIRED] and engine.instrument_assets(1)
    assert audit.feed(reports, engine.level) == 0
