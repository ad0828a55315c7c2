"""Only a signature spends an account's limit: an API key is no secret."""

import asyncio

import pytest
from running_gateway import KEYS, WebCaller

from matchengine.cluster.processes import free_addresses
from matchengine.gateways.web.server import page_limits
from matchengine.gateways.web.server.clocks import GatewayClock
from matchengine.gateways.web.server.keys import KeyFile
from matchengine.gateways.web.server.server import Server, Settings
from matchengine.gateways.web.server.strict import StrictRules
from matchengine.gateways.web.serving import listen, serving
from matchengine.venue.client.gateway_reader import GatewayReader
from signed_requests import Key, Request, rest_request, signature_of


class Caller(WebCaller):
    async def status(self, request, page=""):
        headers = {"X-MBX-APIKEY": self.own_key.key} | ({"X-Matchengine-Page": page} if page else {})
        return (await asyncio.to_thread(request._replace(headers=headers).send, self.address)).status


@pytest.fixture
async def caller(tmp_path, monkeypatch):
    """At a strict gateway without a cluster, whose minute never ends, and which allows the page of a key 2 requests."""
    monkeypatch.setattr(GatewayClock, "limits_s", lambda _: 0)
    monkeypatch.setattr(Server, "require_grant", lambda *_: asyncio.sleep(0))
    monkeypatch.setattr(GatewayReader, "share_lease", lambda _reader, _name, value: asyncio.sleep(0, value))
    monkeypatch.setattr(page_limits, "_OF_KEY", 2)
    node, address = free_addresses(2)
    caller = Caller(tmp_path, address)
    caller.own_key = caller.key(7)
    async with serving(Settings([node], KeyFile(tmp_path / KEYS), strict=StrictRules()), listen(address)) as gateway:
        caller.server = gateway.server
        yield caller


async def test_a_key_alone_counts_for_its_address_and_takes_no_turn_of_its_account(caller):
    assert await caller.status(Request("POST", "/fapi/v1/listenKey")) == 200
    assert [*map(caller.server.limiter.used_weight, ("account 7", "127.0.0.1"))] == [0, 1]
    assert not caller.server.turns


async def test_the_page_of_a_key_is_charged_only_for_a_signed_header_or_request(caller):
    key = caller.own_key
    ping = rest_request("GET", "ping")
    for header in ("1", "é", signature_of("wrong", "page")):
        assert await caller.status(ping, header) == 200
        assert await caller.status(rest_request("GET", "/whoami", Key(key.key, "wrong")), header) == 400
    signed_header = signature_of(key.secret, "page")
    for header in (signed_header, "1"):
        assert await caller.status(rest_request("GET", "/whoami", key, recvWindow=60_000), header) == 200
    assert await caller.status(ping, signed_header) == 429
    assert caller.server.limiter.used_weight("account 7") == 0
