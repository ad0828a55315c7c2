"""An instrument is listed with its assets and rules, or not at all."""

from itertools import product

import pytest
from money_tools import ACME, FEES, USD, Venue

from matchengine.exchange.codec import unpack_listed
from matchengine.exchange.instruments import Instrument
from matchengine.exchange.levels import LISTING_WITH_ASSETS, LISTING_WITH_RULES
from matchengine.exchange.matching_engine import MatchingEngine
from matchengine.exchange.money_codec import AssetNaming
from matchengine.exchange.spot_listing import RuleSetting, SpotListing
from matchengine.exchange.types import WHOLE_RATE, Phase, Reason, Rule
from matchengine.v1.exchange_pb2 import InstrumentRules


def listing(symbol="NEW", decimals=2, base=ACME, max_fee=500, rules=()):
    definition = Instrument(0, symbol, decimals, 0, 1, 1).pack()
    naming = AssetNaming(0, base, USD, FEES, max_fee) if base else None
    return SpotListing(definition, naming, rules=tuple(RuleSetting(*each) for each in rules)).pack()


def test_a_repeat_finds_the_instrument_after_a_restart(venue):
    assert unpack_listed(venue.execute(listing())) == (2, Reason.NONE)
    venue.restart()
    assert venue.engine.instrument_assets(2) == venue.engine.instrument_assets(1)
    assert unpack_listed(venue.execute(listing())) == (2, Reason.DUPLICATE_INSTRUMENT)


@pytest.mark.parametrize(
    ("terms", "reason"),
    [
        ({"symbol": "A B"}, Reason.INVALID_INSTRUMENT),
        ({"symbol": "ACME", "max_fee": 1}, Reason.DUPLICATE_INSTRUMENT),
        ({"decimals": 3}, Reason.UNITS_DO_NOT_FIT),
        ({"base": 9}, Reason.UNKNOWN_ASSET),
        ({"max_fee": WHOLE_RATE + 1}, Reason.INVALID_RULE),
        ({"base": 0}, Reason.UNKNOWN_ASSET),
        ({"base": 0, "rules": [(Rule.MAKER_FEE, -1)]}, Reason.INVALID_RULE),
        *(
            ({"rules": [(Rule.LOW_PRICE, 1), (Rule.PRICE_STEP, 2, 0), rule]}, Reason.INVALID_RULE)
            for rule in (
                (Rule.TAKER_FEE, 501),
                (Rule.CLOSES_AT, -1),
                (Rule.PHASE, Phase.DELISTED),
                (Rule.PRICE_STEP, 5, 15),
                (Rule.DUE, 1),
                (Rule.CALENDAR, 1),
                (255, 1),
            )
        ),
    ],
)
def test_a_refused_listing_changes_nothing(venue, terms, reason):
    before = venue.engine.state_hash()
    assert unpack_listed(venue.execute(listing(**terms))) == (0, reason)
    assert venue.engine.state_hash() == before


@pytest.mark.parametrize(("level", "size"), [(LISTING_WITH_ASSETS - 1, None), (LISTING_WITH_ASSETS, 20)])
def test_a_listing_is_malformed_below_its_level_or_if_it_is_cut_off(level, size):
    venue = Venue(MatchingEngine, level=level)
    venue.execute(listing()[:size])
    assert [each.reason for each in venue.told] == [Reason.MALFORMED_BATCH]


@pytest.mark.parametrize(("level", "size"), [(LISTING_WITH_RULES - 1, None), (LISTING_WITH_RULES, -1)])
def test_so_is_a_listing_with_rules(level, size):
    venue = Venue(MatchingEngine, level=level)
    venue.execute(listing(rules=[(Rule.LOW_PRICE, 1)])[:size])
    assert [each.reason for each in venue.told] == [Reason.MALFORMED_BATCH]


@pytest.mark.parametrize("base", [ACME, 0])
def test_the_rules_hold_from_the_start_and_a_repeat_sets_none_again(venue, base):
    rules = [(Rule.CLOSES_AT, 100), (Rule.HIGH_PRICE, 99), (Rule.TAKER_FEE, 500), (Rule.PHASE, Phase.PRE_OPEN)]
    packed = listing(base=base, rules=[*rules, (Rule.PRICE_STEP, 3, 0)])
    assert unpack_listed(venue.execute(packed)) == (2, Reason.NONE)
    assert [(rule, venue.engine.rule(2, rule)) for rule, _ in rules] == rules
    assert venue.engine.price_steps(2) == [(0, 3)]
    assert bool(venue.engine.instrument_assets(2)) == bool(base)
    venue.rules((Rule.HIGH_PRICE, 60), instrument=2)
    for time in 50, 100:
        venue.send(time=time)
        before = venue.engine.state_hash()
        assert unpack_listed(venue.execute(packed)) == (2, Reason.DUPLICATE_INSTRUMENT)
        assert venue.engine.state_hash() == before
    assert venue.engine.rule(2, Rule.PHASE) == Phase.HALTED


def test_a_listing_that_comes_after_its_closing_time_never_opens(venue):
    packed = listing(rules=[(Rule.CLOSES_AT, 100), (Rule.PHASE, Phase.CONTINUOUS)])
    assert unpack_listed(venue.execute(packed, 100)) == (2, Reason.NONE)
    assert (venue.engine.rule(2, Rule.PHASE), venue.told) == (Phase.HALTED, [])


def test_the_books_accept_whatever_rule_a_listing_accepts(venue):
    accepted = set()
    for rule, value in product(range(max(Rule) + 2), (-501, -1, 0, 1, 2, 3, 20, 501, 2**62)):
        number, _ = unpack_listed(venue.execute(listing(f"S{rule}/{value}", rules=[(rule, value)])))
        assert [each.reason for each in venue.told] == ([] if number else [Reason.INVALID_RULE])
        if number:
            accepted.add(rule)
    assert accepted == {field.number for field in InstrumentRules.DESCRIPTOR.fields if field.name != "maker_rebate"}
