"""No withdrawal, transfer or spot trade takes money from a frozen account."""

import pytest
from exchange_tools import BUY, SELL, batch, instrument_batch, limits_batch, new, reports, rules_batch, terms
from implementations import every_build
from money_tools import ACME, BUYER, OTHER, SELLER, USD, Venue, deposit, post, reserve, transfer, void

from matchengine.exchange import freezes, levels
from matchengine.exchange.grants import Grants
from matchengine.exchange.matching_engine import MatchingEngine
from matchengine.exchange.money_codec import pack_freeze
from matchengine.exchange.types import ExecType, Limit, OrdType, Phase, Reason, Rule
from matchengine.replication.contracts.state_machine import finish


def test_money_comes_in_and_does_not_leave_until_the_freeze_is_lifted(venue):
    venue.give(OTHER, USD, 5)
    assert not venue.freeze(BUYER)
    venue.restart()
    assert venue.reasons(deposit(BUYER, USD, 10), transfer(OTHER, BUYER, USD, 5)) == [0, 0]
    refused = reserve(BUYER, USD, 1, number=3), transfer(BUYER, OTHER, USD, 1, number=4)
    assert venue.reasons(*refused) == [Reason.ACCOUNT_FROZEN] * 2
    assert (venue.has(BUYER), venue.engine.frozen_accounts()) == ((15, 0), [BUYER])
    assert not venue.freeze(BUYER, is_frozen=False)
    # Like every refusal, these have used their numbers up.
    assert venue.reasons(*refused) == [Reason.ACCOUNT_FROZEN] * 2
    assert venue.reasons(reserve(BUYER, USD, 1), transfer(BUYER, OTHER, USD, 1)) == [0, 0]


def test_the_open_withdrawals_of_a_frozen_account_can_end(venue):
    venue.fund(deposit(BUYER, USD, 20_00), reserve(BUYER, USD, 1_00), reserve(BUYER, USD, 2_00))
    venue.freeze(BUYER)
    assert venue.reasons(post(2), void(3)) == [0, 0]
    assert venue.has(BUYER) == (19_00, 0)


def reasons_of(told, exec_type):
    return [each.reason for each in told if each.exec_type == exec_type]


def test_a_freeze_cancels_and_rejects_the_orders_of_its_account_in_all_spot_instruments(venue):
    venue.execute(instrument_batch(b"BARE"))
    venue.give(BUYER, USD, 50_00)
    venue.give(OTHER, USD, 50_00)
    stop = terms(stop=12_00) + new(2, BUY, 1, 0, kind=OrdType.STOP)
    venue.send(new(1, BUY, 1, 10_00), stop, new(3, BUY, 1, 10_00, instrument=2), new(1, BUY, 1, 9_00, account=OTHER))
    assert not venue.freeze(BUYER)
    assert reasons_of(venue.told, ExecType.CANCELED) == [Reason.ACCOUNT_FROZEN] * 3
    assert venue.has(BUYER) == (50_00, 0)
    assert len(venue.engine.open_orders(OTHER)) == 1
    orders = new(4, BUY, 1, 10_00), new(5, BUY, 1, 10_00, instrument=2)
    assert reasons_of(venue.send(*orders), ExecType.REJECTED) == [Reason.ACCOUNT_FROZEN] * 2
    venue.restart()
    answer = venue.engine.begin_few(batch(*orders), 0, None)
    assert [each.reason for each in reports(b"".join(finish(answer)))] == [Reason.ACCOUNT_FROZEN] * 2
    venue.freeze(BUYER, is_frozen=False)
    assert [each.exec_type for each in venue.send(*orders)] == [ExecType.NEW] * 2


def test_an_account_can_be_frozen_before_the_books_know_it(venue):
    venue.execute(instrument_batch(b"BARE"))
    venue.freeze(77)
    assert [each.reason for each in venue.send(new(1, BUY, 1, 10, account=77, instrument=2))] == [Reason.ACCOUNT_FROZEN]


@pytest.mark.parametrize("left", [Reason.ACCOUNT_FROZEN, Reason.ACCOUNT_BLOCKED])
def test_lifting_a_freeze_or_a_block_leaves_the_other(venue, left):
    venue.give(BUYER, USD, 50_00)
    venue.freeze(BUYER)
    venue.execute(limits_batch(BUYER, (Limit.BLOCKED, 1)))
    if left == Reason.ACCOUNT_FROZEN:
        venue.execute(limits_batch(BUYER, (Limit.BLOCKED, 0)))
    else:
        venue.freeze(BUYER, is_frozen=False)
    assert [each.reason for each in venue.send(new(1, BUY, 1, 10_00))] == [left]


@every_build
@pytest.mark.parametrize("restarts", [False, True])
def test_the_new_level_cancels_the_orders_of_frozen_accounts_before_an_auction_that_is_due(build, restarts):
    venue = Venue(build, level=levels.FROZEN_SPOT_ORDERS - 1)
    venue.give(BUYER, USD, 50_00)
    venue.give(SELLER, ACME, 1)
    venue.freeze(BUYER)
    venue.execute(rules_batch((Rule.AUCTION_TIME, 10), (Rule.PHASE, Phase.VOLATILITY_AUCTION)))
    told = venue.send(new(1, BUY, 1, 10_00), new(1, SELL, 1, 10_00, account=SELLER))
    assert [each.exec_type for each in told] == [ExecType.NEW] * 2
    venue.engine.raise_level(levels.FROZEN_SPOT_ORDERS)
    if restarts:
        venue.restart()
    told = venue.send(new(2, BUY, 1, 10_00), time=20)
    assert reasons_of(told, ExecType.CANCELED) == reasons_of(told, ExecType.REJECTED) == [Reason.ACCOUNT_FROZEN]
    assert venue.engine.rule(1, Rule.PHASE) == Phase.CONTINUOUS
    assert venue.has(BUYER) == (50_00, 0)


def test_the_number_of_frozen_accounts_is_limited(venue, monkeypatch):
    before = venue.engine.state_hash()
    monkeypatch.setattr(freezes, "MAX_FREEZES", 1)
    assert [venue.freeze(account) for account in (BUYER, BUYER, OTHER)] == [0, 0, Reason.TOO_MANY_FREEZES]
    assert venue.engine.state_hash() != before
    assert [venue.freeze(account, is_frozen=False) for account in (BUYER, OTHER)] == [0, 0]
    assert venue.engine.state_hash() == before


def test_a_freeze_is_not_for_traders_nor_for_lower_levels():
    packed, older = pack_freeze(BUYER, is_frozen=True), MatchingEngine(level=levels.FREEZES - 1)
    assert Grants().screened(packed, "trader ann", levels.FREEZES) == b""
    assert [report.reason for report in reports(older.execute(packed, 0))] == [Reason.MALFORMED_BATCH]


def test_a_snapshot_with_a_repeated_account_is_refused(venue):
    for account in 0x01010101, 0x02020202:
        venue.freeze(account)
    damaged = b"".join(venue.engine.snapshot()).replace(b"\x02" * 4, b"\x01" * 4)
    with pytest.raises(ValueError, match="frozen accounts are not in rising order"):
        venue.engine.restore([damaged])
