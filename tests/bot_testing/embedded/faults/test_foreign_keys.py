"""Only a venue that was told so takes a key that it does not know, and it still checks the keys that it knows."""

import json
import time
import urllib.error
import urllib.request

import pytest
from websockets.sync.client import connect

from matchengine.bot_testing.backtest.stepped_venue import SteppedVenue
from matchengine.testing import Venue
from signed_requests import Request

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


def test_a_foreign_key_has_one_listen_key_by_rest_and_by_websocket(file):
    with SteppedVenue(file) as venue, connect(f"{venue.ws_url}/ws-fapi/v1", proxy=None) as socket:
        venue.accept_any_key("alice")
        opened = Request("POST", "/fapi/v1/listenKey", {"X-MBX-APIKEY": "own"}).send(venue.url).body
        for params in {"apiKey": "own"}, {"apiKey": "own", "signature": "00"}:
            socket.send(json.dumps({"id": 1, "method": "userDataStream.ping", "params": params}))
            assert json.loads(socket.recv(60))["result"] == opened
