"""An instrument is listed with its assets, or not at all."""

import pytest
from money_tools import ACME, FEES, USD, Venue

from matchengine.exchange.codec import unpack_listed
from matchengine.exchange.instruments import Instrument
from matchengine.exchange.levels import LISTING_WITH_ASSETS
from matchengine.exchange.matching_engine import MatchingEngine
from matchengine.exchange.money_codec import AssetNaming
from matchengine.exchange.spot_listing import SpotListing
from matchengine.exchange.types import WHOLE_RATE, Reason


def listing(symbol="NEW", decimals=2, base=ACME, max_fee=500):
    definition = Instrument(0, symbol, decimals, 0, 1, 1).pack()
    return SpotListing(definition, AssetNaming(0, base, USD, FEES, max_fee)).pack()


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
