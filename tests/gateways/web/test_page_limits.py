"""Watching changes nothing: the page uses nothing of a bot's or of another page's, and has a limit of its own."""

import json
from collections import Counter

import pytest
from websockets.sync.client import connect

from matchengine.gateways.web.server import binance_sockets, page_limits
from matchengine.testing import Venue
from signed_requests import rest_request, signature_of

pytestmark = pytest.mark.ci
ORDERS = "/fapi/v1/openOrders"


@pytest.fixture
def venue():
    with Venue('extends = "binance_futures"') as venue:
        yield venue


def ask(venue, name, path=ORDERS, method="GET", *, as_page=False):
    request = rest_request(method, path, venue.keys.get(name))
    if as_page:
        request.headers["X-Matchengine-Page"] = signature_of(venue.keys[name].secret, "page") if name else "1"
    return request.send(venue.url)


def statuses(venue, name, count, **options):
    return Counter(ask(venue, name, **options).status for _ in range(count))


def open_and_close(venue, path):
    with connect(venue.ws_url + path):
        pass


def test_a_page_uses_no_weight_and_meets_no_ban(venue):
    assert statuses(venue, "alice", 80, as_page=True) == {200: 80}
    assert ask(venue, "alice")[1]["X-MBX-USED-WEIGHT-1M"] == "40"
    assert 418 in statuses(venue, "alice", 140)
    assert ask(venue, "alice", as_page=True).status == 200


@pytest.mark.parametrize(("name", "limit"), [("alice", "_OF_KEY"), ("", "_OF_ADDRESS")])
def test_the_header_has_a_limit_that_no_other_client_shares(venue, monkeypatch, name, limit):
    monkeypatch.setattr(page_limits, limit, 5)
    # A minute of the limit may end meanwhile.
    assert statuses(venue, name, 20, path="/fapi/v1/time", as_page=True)[200] in range(5, 11)
    others = {"alice", "bob", ""} - {name}
    assert {ask(venue, other, "/fapi/v1/time", as_page=True).status for other in others} == {200}
    assert ask(venue, name, "/fapi/v1/time").status == 200


def test_the_sockets_of_a_page_use_no_attempts_and_no_weight(venue, monkeypatch):
    monkeypatch.setattr(binance_sockets, "_MAX_ATTEMPTS", 1)
    monkeypatch.setattr(page_limits, "_OF_ADDRESS", 4)
    for path in ("stream", "fstream/stream", "private/stream") * 2:
        open_and_close(venue, f"/page/{path}")
    with connect(f"{venue.ws_url}/page/ws-api/v3") as socket:
        for number in range(10):
            socket.send(json.dumps({"id": number, "method": "ping"}))
        assert {json.loads(socket.recv(10))["status"] for _ in range(10)} == {200, 429}
    open_and_close(venue, "/public/stream")
    assert ask(venue, "", "/api/v3/time")[1]["X-MBX-USED-WEIGHT-1M"] == "1"


def test_a_page_does_not_renew_the_listen_key_of_its_bot(venue):
    def listen_key(method, **options):
        return ask(venue, "alice", "/fapi/v1/listenKey", method, **options)[2]

    of_bot, of_page = listen_key("POST"), listen_key("POST", as_page=True)
    venue.advance(minutes=40)
    assert listen_key("POST", as_page=True) == of_page != of_bot
    venue.advance(minutes=40)
    assert listen_key("PUT")["code"] == -1125


def test_a_fault_waits_for_the_bot(venue):
    venue.inject("rate-limit", seconds=60)
    assert [ask(venue, "alice", as_page=as_page).status for as_page in (True, False)] == [200, 429]
    assert len(venue.requests()) == 1
