"""The record of actions marks each kind of administrative command that is refused, and none that is executed."""

import pytest
from exchange_tools import BUY, SELL, instrument_batch, limits_batch, new, rules_batch
from futures_tools import listing as contract_listing
from futures_tools import operation
from money_tools import ACME, BUYER, FEES, OTHER, SELLER, USD, Venue, deposit, post, reserve, transfer, void

from matchengine.exchange import freezes, grants, layout, levels, redemptions
from matchengine.exchange.calendars import CalendarAction, pack_change
from matchengine.exchange.codec import BATCH_HEADER_BYTES, batch_header
from matchengine.exchange.matching_engine import MatchingEngine
from matchengine.exchange.money_codec import (
    AssetNaming,
    RedemptionTerms,
    pack_asset,
    pack_freeze,
    pack_funding,
    pack_naming,
    pack_redemption,
)
from matchengine.exchange.spot_listing import SpotListing
from matchengine.exchange.types import FuturesCommand, Limit, Listing, Phase, Rule
from matchengine.venue.client.actions import CommandWords

NOW = 10**18
HALT = rules_batch((Rule.PHASE, Phase.HALTED))
CONTRACT = contract_listing("PERP", "1", "1", asset=USD)


def spot_listing(quantity_decimals):
    definition = instrument_batch(b"NEW", quantity_decimals=quantity_decimals)[BATCH_HEADER_BYTES:]
    return SpotListing(definition, AssetNaming(0, ACME, USD, FEES, 0)).pack()


def redemption(price):
    return pack_redemption(RedemptionTerms(ACME, price * 10**18, USD, BUYER))


def group(amount):
    return pack_funding([deposit(OTHER, USD, 1), transfer(OTHER, BUYER, USD, amount)], all_or_nothing=True)


def grant(*accounts):
    return grants.pack_grants("ann", [(each, each) for each in accounts], is_grant=True)


#: Commands that are executed, and after them one that is refused.
CASES = {
    "listing": (instrument_batch(b"NEW"), instrument_batch(b"NEW", tick=5)),
    "change": (
        instrument_batch(b"ACME", tick=5, reserved=Listing.CHANGE),
        instrument_batch(b"NO", reserved=Listing.CHANGE),
    ),
    "delisting": (instrument_batch(b"ACME", reserved=Listing.DELIST),) * 2,
    "listing with assets": (spot_listing(0), spot_listing(1)),
    "contract": (CONTRACT, contract_listing("OTHER", "1", "1", asset=9)),
    "mark": (
        CONTRACT,
        operation(FuturesCommand.SET_MARK, 10**8, instrument=2),
        operation(FuturesCommand.SET_MARK, 10**8, instrument=1),
    ),
    "rule": (HALT, rules_batch((Rule.TAKER_FEE, 501))),
    "limit": (limits_batch(BUYER, (Limit.BLOCKED, 1)), limits_batch(BUYER, (Limit.BLOCKED, 1), instrument=9)),
    "closing time": (
        CONTRACT,
        rules_batch((Rule.CLOSES_AT, 2 * NOW)),
        rules_batch((Rule.CLOSES_AT, 2 * NOW), instrument=2),
    ),
    "phase after the close": (rules_batch((Rule.CLOSES_AT, 1)), rules_batch((Rule.PHASE, Phase.CONTINUOUS))),
    "grant": (grant(1), grant(3, 5)),
    "asset": (pack_asset("EUR", 2), pack_asset("EUR", 4)),
    "assets of a market": (
        pack_naming(AssetNaming(1, ACME, USD, OTHER, 500)),
        pack_naming(AssetNaming(1, USD, ACME, FEES, 500)),
    ),
    "deposit": (pack_funding([deposit(OTHER, USD, 1, 1)]),) * 2,
    "transfer": (pack_funding([transfer(BUYER, OTHER, USD, 6000)]),) * 2,
    "withdrawal": (pack_funding([reserve(BUYER, USD, 1, 1), post(1)]), pack_funding([void(1)])),
    "group": (group(1), group(2)),
    "freeze": (pack_freeze(BUYER, is_frozen=True), pack_freeze(OTHER, is_frozen=True)),
    "redemption": (redemption(1), redemption(2)),
    "redemption without funds": (redemption(1000),),
    "repeated redemption": (redemption(1),) * 2,
    "calendar": (pack_change(CalendarAction.ASSIGN, "", [1]), pack_change(CalendarAction.ASSIGN, "none", [1])),
}
#: Those of traders, gateways and leaders; a bust, which has its own test; and a repair of time, which is never refused.
OTHER_KINDS = {"ORDERS", "TEXT_ORDERS", "SESSIONS", "SESSION_ORDERS", "TRADERS", "PAYOUT", "BUST", "TIME"}


@pytest.fixture
def funded(venue):
    venue.give(BUYER, USD, 10_000)
    venue.give(SELLER, ACME, 10)
    return venue


def marks(venue, command):
    """Execute a command; returns for each of its texts whether that is marked."""
    venue.execute(command, NOW)
    words = CommandWords({}, {}, b"".join(report.pack() for report in venue.told))
    return [text.endswith("(no effect)") for text in words.of(command)]


@pytest.mark.parametrize("commands", CASES.values(), ids=CASES)
def test_only_the_refused_command_is_marked(funded, monkeypatch, commands):
    monkeypatch.setattr(freezes, "MAX_FREEZES", 1)
    monkeypatch.setattr(grants, "MAX_RANGES", 2)
    *executed, refused = commands
    for command in executed:
        assert set(marks(funded, command)) == {False}
    assert set(marks(funded, refused)) == {True}


def test_every_kind_of_command_has_a_case():
    kinds = {value: name.removeprefix("KIND_") for name, value in vars(layout).items() if name.startswith("KIND_")}
    refused = {kinds[batch_header(commands[-1]).kind] for commands in CASES.values()}
    assert set(kinds.values()) - refused == OTHER_KINDS


def test_a_second_bust_is_marked(funded):
    funded.send(new(1, SELL, 1, 100, account=SELLER), new(1, BUY, 1, 100, account=BUYER))
    bust = funded.bust_command(1)
    assert marks(funded, bust) + marks(funded, bust) == [False, True]


def test_of_two_equal_instructions_only_the_refused_one_is_marked(funded):
    assert marks(funded, pack_funding([transfer(BUYER, OTHER, USD, 6000)] * 2)) == [False, True]


def test_all_rules_of_a_batch_that_is_refused_as_a_whole_are_marked(funded, monkeypatch):
    monkeypatch.setattr(redemptions, "ORDERS_PER_ENTRY", 1)
    funded.send(*(new(number, SELL, 1, 100, account=SELLER) for number in (1, 2, 3)))
    funded.request(redemption(1))
    assert marks(funded, rules_batch((Rule.TAKER_FEE, 1), (Rule.PHASE, Phase.CONTINUOUS))) == [True, True]


def test_a_released_level_has_no_report_of_a_refused_asset():
    venue = Venue(MatchingEngine, level=levels.RECORDED_REFUSALS - 1)
    assert venue.request(pack_asset("USD", 4)).reason
    assert venue.told == []
