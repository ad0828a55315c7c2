"""No withdrawal or transfer takes money from a frozen account."""

import pytest
from exchange_tools import BUY, new, reports
from money_tools import BUYER, OTHER, USD, deposit, post, reserve, transfer, void

from matchengine.exchange import freezes, levels
from matchengine.exchange.grants import Grants
from matchengine.exchange.matching_engine import MatchingEngine
from matchengine.exchange.money_codec import pack_freeze
from matchengine.exchange.types import ExecType, Reason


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


def test_a_frozen_account_can_trade_and_its_open_withdrawals_can_end(venue):
    venue.fund(deposit(BUYER, USD, 20_00), reserve(BUYER, USD, 1_00), reserve(BUYER, USD, 2_00))
    venue.freeze(BUYER)
    assert venue.reasons(post(2), void(3)) == [0, 0]
    assert venue.has(BUYER) == (19_00, 0)
    assert [each.exec_type for each in venue.send(new(1, BUY, 1, 10_00))] == [ExecType.NEW]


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
