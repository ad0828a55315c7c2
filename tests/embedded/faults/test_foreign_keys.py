"""Only a venue that was told so takes a key that it does not know, and it still checks the keys that it knows."""

import json
import time
import urllib.error
import urllib.request

import pytest

from matchengine.backtest.stepped_venue import SteppedVenue
from matchengine.testing import Venue

pytestmark = pytest.mark.ci


@pytest.fixture
def file(tmp_path):
    (tmp_path / "venue.toml").write_text('extends = "binance"')
    return tmp_path / "venue.toml"


def error_for(venue, key):
    """Binance's code for a request with a wrong signature; 0 if it succeeds."""
    address = f"{venue.url}/api/v3/account?timestamp={time.time() * 1000:.0f}&recvWindow=60000&signature=00"
    try:
        urllib.request.urlopen(urllib.request.Request(address, headers={"X-MBX-APIKEY": key})).close()
    except urllib.error.HTTPError as error:
        with error:
            return json.load(error)["code"]
    return 0


def test_the_fixtures_venue_refuses_an_unknown_key(file):
    with Venue(file) as venue:
        assert error_for(venue, "own") == -2015


def test_a_backtests_venue_takes_any_key_but_checks_its_own(file):
    with SteppedVenue(file) as venue:
        venue.accept_any_key("alice")
        assert error_for(venue, "own") == 0
        assert error_for(venue, venue.keys["alice"].key) == -1022
        assert error_for(venue, "") == -2014
