"""A group of fundings is executed completely or not at all, and only once."""

import random

import pytest
from implementations import restored
from money_tools import ACME, USD, Venue, deposit, post, reserve, transfer
from msgspec.structs import replace

from matchengine.exchange import funding, levels
from matchengine.exchange.matching_engine import MatchingEngine
from matchengine.exchange.money_codec import pack_funding, unpack_outcomes
from matchengine.exchange.types import MAX_AMOUNT_UNITS, Reason


def together(venue, *requests):
    return unpack_outcomes(venue.execute(pack_funding(requests, all_or_nothing=True)))


def random_request(chance):
    account, other = chance.sample(range(1, 4), 2)
    amount = chance.randint(1, 9)
    huge = deposit(account, ACME, MAX_AMOUNT_UNITS // 2)
    usual = [deposit(account, USD, amount), transfer(account, other, USD, amount)]
    return chance.choice([*3 * usual, reserve(account, USD, amount), huge])


@pytest.mark.parametrize("seed", range(5))
def test_a_group_succeeds_exactly_if_its_requests_would_succeed_in_turn(venue, seed, monkeypatch):
    monkeypatch.setattr(funding, "MAX_OPEN_WITHDRAWALS", 1)
    chance = random.Random(seed)
    for _ in range(20):
        requests = [random_request(chance) for _ in range(4)]
        before = venue.engine.all_balances()
        twin = restored(venue.engine)
        in_turn = unpack_outcomes(twin.execute(pack_funding(requests), 0))
        refused = [each for each in in_turn if each.reason]
        outcomes = [each for each in together(venue, *requests) if each.reason != Reason.NOT_ATTEMPTED]
        assert outcomes == (refused[:1] or in_turn)
        assert venue.engine.all_balances() == (before if refused else twin.all_balances())
        assert venue.engine.funding_sources() == twin.funding_sources()


@pytest.mark.parametrize(("last", "reason", "left"), [(3, Reason.NONE, 0), (4, Reason.INSUFFICIENT_FUNDS, 10)])
def test_an_account_that_pays_and_then_receives_can_spend_only_what_is_left(venue, last, reason, left):
    venue.give(1, USD, 10)
    outcomes = together(venue, transfer(1, 2, USD, 10), transfer(2, 1, USD, 3), transfer(1, 3, USD, last))
    assert outcomes[-1].reason == reason
    assert venue.has(1, USD) == (left, 0)


@pytest.mark.parametrize(("cash", "shares"), [(99, 0), (100, 5)])
def test_a_group_that_comes_again_gets_its_first_outcomes(venue, cash, shares):
    venue.give(1, USD, cash)
    group = deposit(1, ACME, 5, number=1), transfer(1, 2, USD, 100, number=2)
    first = together(venue, *group)
    venue.give(1, USD, 100)
    venue.restart()
    assert together(venue, *group) == [replace(each, is_repeat=True) for each in first]
    assert venue.has(1, ACME) == (shares, 0)


@pytest.mark.parametrize(
    ("number", "source", "reason"),
    [
        (3, "bank", Reason.NUMBER_SKIPPED),
        (1, "bank", Reason.NUMBER_REUSED),
        (1, "owner", Reason.NUMBER_REUSED),
        (1, "third", Reason.TOO_MANY_SOURCES),
    ],
)
def test_a_group_with_a_number_out_of_turn_changes_nothing(venue, monkeypatch, number, source, reason):
    monkeypatch.setattr(funding, "MAX_SOURCES", 2)
    venue.give(1, USD, 5)
    before = venue.engine.state_hash()
    outcomes = together(venue, deposit(1, USD, 5, number=1), deposit(1, USD, 5, number, source))
    assert [each.reason for each in outcomes] == [Reason.NOT_ATTEMPTED, reason]
    assert venue.engine.state_hash() == before


@pytest.mark.parametrize(("level", "more"), [(levels.FUNDING_GROUPS - 1, []), (levels.FUNDING_GROUPS, [post(1)])])
def test_a_group_is_malformed_below_its_level_or_if_it_ends_a_withdrawal(level, more):
    venue = Venue(MatchingEngine, level=level)
    venue.execute(pack_funding([deposit(1, USD, 5), *more], all_or_nothing=True))
    assert [each.reason for each in venue.told] == [Reason.MALFORMED_BATCH]
