"""Deposits, transfers and withdrawals happen exactly once."""

from functools import partial

import pytest
from exchange_tools import BUY, new
from money_tools import ACME, USD, deposit, post, reserve, transfer, void
from msgspec.structs import replace

from matchengine.exchange import funding, levels
from matchengine.exchange.full_reports import pack_amount
from matchengine.exchange.matching_engine import MatchingEngine
from matchengine.exchange.money_codec import MAX_REQUESTS, MoneyOutcome, pack_funding
from matchengine.exchange.movements import movements
from matchengine.exchange.queries import Balance
from matchengine.exchange.types import MAX_AMOUNT_UNITS, MovementKind, Reason


def rows(venue):
    return [
        (MovementKind(row.kind).name, row.account, row.amount, row.reserved, row.free, row.locked, row.other_account)
        for report in venue.told
        for row in movements(report)
    ]


def test_every_change_is_a_movement_in_the_sequence_of_its_account(venue):
    venue.fund(deposit(1, USD, 100), transfer(1, 0, USD, 30), reserve(1, USD, 20), reserve(1, USD, 5), post(3), void(4))
    assert rows(venue) == [
        ("DEPOSIT", 1, 100, 0, 100, 0, None),
        ("TRANSFER", 1, -30, 0, 70, 0, 0),
        ("TRANSFER", 0, 30, 0, 30, 0, 1),
        ("WITHDRAWAL_RESERVED", 1, 0, 20, 50, 20, None),
        ("WITHDRAWAL_RESERVED", 1, 0, 5, 45, 25, None),
        ("WITHDRAWAL_POSTED", 1, -20, -20, 45, 5, None),
        ("WITHDRAWAL_VOIDED", 1, 0, -5, 50, 0, None),
    ]
    assert [each.sequence for each in venue.told] == [1, 2, 1, 3, 4, 5, 6]
    assert [each.command for each in venue.told] == [0, 1, 1, 2, 3, 4, 5]
    assert [each.movement.number for each in venue.told] == [1, 2, 2, 3, 4, 3, 4]
    assert {each.movement.source for each in venue.told} == {"bank"}
    assert venue.engine.asset_totals() == {ACME: 0, USD: 80}
    assert venue.engine.balances(1) == {USD: Balance(50, 0)}
    assert venue.engine.balances(2**32) == {}
    assert venue.engine.book_sequence(1) == 0


def test_a_request_that_comes_again_gets_its_first_outcome(venue):
    (first,) = venue.fund(deposit(1, USD, 100, number=1))
    assert first == MoneyOutcome(Reason.NONE, 1, 1, USD, 100)
    venue.restart()
    assert venue.fund(deposit(1, USD, 100, number=1)) == [replace(first, is_repeat=True)]
    assert venue.reasons(deposit(1, USD, 101, number=1), deposit(2, USD, 100, number=1)) == [Reason.NUMBER_REUSED] * 2
    assert venue.has(1) == (100, 0)


def test_each_source_counts_for_itself_without_gaps(venue):
    assert venue.fund(deposit(1, USD, 1, number=2)) == [MoneyOutcome(Reason.NUMBER_SKIPPED, 1)]
    assert venue.engine.funding_sources() == {}
    outcomes = venue.fund(deposit(1, USD, 1), deposit(1, USD, 1, number=2), deposit(1, USD, 1, source="chain"))
    assert [(each.reason, each.number) for each in outcomes] == [(0, 1), (0, 2), (0, 1)]
    assert venue.engine.funding_sources() == {"bank": 3, "chain": 2}


def test_what_was_refused_stays_refused(venue):
    _, refused = venue.fund(deposit(1, USD, 10), transfer(1, 2, USD, 25, number=2))
    assert refused == MoneyOutcome(Reason.INSUFFICIENT_FUNDS, 2, 1, USD, 25, 10)
    assert venue.fund(deposit(1, USD, 90), transfer(1, 2, USD, 25, number=2))[1] == replace(refused, is_repeat=True)
    assert venue.has(2) == (0, 0)


def test_a_request_whose_outcome_is_forgotten_is_not_executed_again(venue, monkeypatch):
    monkeypatch.setattr(funding, "REMEMBERED_OUTCOMES", 2)
    venue.fund(deposit(1, USD, 100), reserve(1, USD, 10), reserve(1, USD, 20), post(2), *[deposit(2, USD, 1)] * 2)
    venue.restart()
    assert venue.reasons(deposit(1, USD, 100, number=1), post(2), void(2)) == [Reason.DONE_BEFORE] * 3
    assert venue.reasons(void(3), post(3)) == [Reason.NONE, Reason.WITHDRAWAL_ENDED]
    assert venue.has(1) == (90, 0)


@pytest.mark.parametrize(("end", "other", "left"), [(post, void, 60), (void, post, 100)])
def test_a_withdrawal_ends_once_and_in_one_way(venue, end, other, left):
    venue.fund(deposit(1, USD, 100), reserve(1, USD, 40))
    venue.restart()
    assert (venue.has(1), venue.engine.open_withdrawals()) == ((60, 40), [reserve(1, USD, 40, number=2)])
    ended = MoneyOutcome(Reason.NONE, 2, 1, USD, 40)
    again, refused = replace(ended, is_repeat=True), MoneyOutcome(Reason.WITHDRAWAL_ENDED, 2)
    assert venue.fund(end(2), end(2), other(2)) == [ended, again, refused]
    assert venue.fund(reserve(1, USD, 40, number=2)) == [again]
    assert (venue.has(1), venue.engine.open_withdrawals()) == ((left, 0), [])


def test_only_what_was_reserved_can_be_posted(venue):
    venue.fund(deposit(1, USD, 100), reserve(1, USD, 101))
    assert venue.reasons(post(0), post(1), post(2), post(3)) == [Reason.UNKNOWN_WITHDRAWAL] * 4


def test_orders_and_withdrawals_do_not_share_money(venue):
    venue.fund(deposit(1, USD, 2002), reserve(1, USD, 1001))
    told = venue.send(new(1, BUY, 1, 1000), new(2, BUY, 1, 1))
    assert [each.reason for each in told] == [Reason.NONE, Reason.INSUFFICIENT_FUNDS]
    assert venue.reasons(reserve(1, USD, 1), transfer(1, 2, USD, 1)) == [Reason.INSUFFICIENT_FUNDS] * 2


def test_what_is_wrong_with_a_request_is_told(venue):
    wrong = deposit(1, 3, 5), deposit(1, USD, 0), transfer(1, 1, USD, 5)
    assert venue.reasons(*wrong) == [Reason.UNKNOWN_ASSET, Reason.INVALID_AMOUNT, Reason.SAME_ACCOUNT]
    assert (venue.told, venue.engine.funding_sources()) == ([], {"bank": 4})
    with pytest.raises(ValueError, match="amount: -5 is not a whole number from 0 to"):
        deposit(1, USD, -5).pack()


def test_sources_and_open_withdrawals_are_limited(venue, monkeypatch):
    monkeypatch.setattr(funding, "MAX_SOURCES", 1)
    monkeypatch.setattr(funding, "MAX_OPEN_WITHDRAWALS", 1)
    requests = deposit(1, USD, 9), deposit(1, USD, 9, source="chain"), reserve(1, USD, 1), reserve(1, USD, 1)
    assert venue.reasons(*requests) == [0, Reason.TOO_MANY_SOURCES, 0, Reason.TOO_MANY_WITHDRAWALS]
    assert venue.reasons(post(2), reserve(1, USD, 1)) == [0, 0]


def test_auto_works_when_all_sources_are_used(venue, monkeypatch):
    monkeypatch.setattr(funding, "MAX_SOURCES", 1)
    requests = [deposit(1, USD, 9, source=source) for source in ("bank", "auto", "chain")]
    assert venue.reasons(*requests) == [0, 0, Reason.TOO_MANY_SOURCES]
    venue.restart()


@pytest.mark.parametrize("venue", [partial(MatchingEngine, level=levels.MORE_SOURCES - 1)], indirect=True)
def test_an_exchange_without_free_sources_gets_more_with_the_next_level(venue, monkeypatch):
    monkeypatch.setattr(funding, "MAX_EARLIER_SOURCES", 1)
    first, *others = (deposit(1, USD, 9, source=source) for source in ("v1:USD", "auto", "bank"))
    assert venue.reasons(first, *others) == [0, Reason.TOO_MANY_SOURCES, Reason.TOO_MANY_SOURCES]
    venue.engine.raise_level(levels.MORE_SOURCES)
    assert venue.reasons(*others) == [0, 0]


def test_a_posted_withdrawal_makes_room_below_the_greatest_total(venue):
    venue.fund(deposit(1, USD, MAX_AMOUNT_UNITS - 1), reserve(1, USD, 1))
    assert venue.reasons(deposit(2, USD, 1), post(2), deposit(2, USD, 1)) == [Reason.TOTAL_OUT_OF_LIMITS, 0, 0]


def test_one_batch_funds_a_thousand_accounts(venue):
    requests = [deposit(account, USD, 7) for account in range(MAX_REQUESTS)]
    assert not any(venue.reasons(*requests))
    assert venue.engine.asset_totals()[USD] == 7 * MAX_REQUESTS > 7000
    with pytest.raises(ValueError, match="requests: 1096 are more than the 1095"):
        pack_funding([*requests, post(1)])


def test_the_state_hash_knows_which_numbers_were_used_when_it_was_begun(venue):
    before, begun = venue.engine.state_hash(), venue.engine.begin_state_hash()
    venue.fund(deposit(1, USD, 0))
    assert venue.engine.state_hash() != before == begun()


@pytest.mark.parametrize(
    ("amount", "error"), [(987_654, "the accounts have"), (987_654 - 4321, "the accounts have"), (4321, "reserved")]
)
def test_a_snapshot_in_which_money_does_not_add_up_is_refused(venue, amount, error):
    venue.fund(deposit(1, USD, 987_654), reserve(1, USD, 4321))
    whole = b"".join(venue.engine.snapshot())
    with pytest.raises(ValueError, match=error):
        venue.engine.restore([whole.replace(pack_amount(amount), pack_amount(amount + 1), 1)])
    assert b"".join(venue.engine.snapshot()) == whole
