"""Clients that ask for too much, and what is left for the others."""

import asyncio
from contextlib import ExitStack, closing
from http.client import HTTPConnection
from types import SimpleNamespace

import pytest
from running_gateway import acme_trader
from test_market_streams import answers_to, ask, gateway_of, streams_of

from matchengine.cluster.processes import free_addresses
from matchengine.gateways.web.market.market_methods import best_prices
from matchengine.gateways.web.server.api_errors import ApiError, rejection
from matchengine.gateways.web.server.call import Call
from matchengine.gateways.web.server.keys import KeyFile
from matchengine.gateways.web.server.limits import RequestLimiter, WebLimits, client_at
from matchengine.gateways.web.server.outcome import api_error_of
from matchengine.gateways.web.server.parameters import Parameters
from matchengine.gateways.web.server.server import Settings
from matchengine.gateways.web.serving import listen, serving
from matchengine.v1 import exchange_pb2 as pb


def test_clients_without_a_key_leave_places_for_accounts():
    def fill(limiter):
        with ExitStack() as in_flight:
            for clients, full in (("aaa", "2 for a"), ("bbccdde", "8 for clients w"), ("112233445", "16 for all")):
                *admitted, refused = (limiter.admitted(name, 1, is_signed=name.isdigit()) for name in clients)
                for request in admitted:
                    in_flight.enter_context(request)
                with pytest.raises(ApiError, match=full):
                    in_flight.enter_context(refused)

    limiter = RequestLimiter(WebLimits(max_requests=16))
    for _ in range(2):
        fill(limiter)


def test_the_announced_weight_is_there_in_each_minute_and_a_refusal_says_when():
    clock = SimpleNamespace(now_s=119.75)
    limiter = RequestLimiter(WebLimits(max_client_weight=2), lambda: clock.now_s)
    (announced,) = limiter.rate_limits()
    assert announced == {"rateLimitType": "REQUEST_WEIGHT", "interval": "MINUTE", "intervalNum": 1, "limit": 120}
    for wait_ms in (250, 60_000):
        for _ in range(24):
            limiter.charge("a", 5)
        with pytest.raises(ApiError, match="120 request weight per 1 MINUTE") as caught:
            limiter.charge("a", 1)
        assert caught.value.data["retryAfter"] - caught.value.data["serverTime"] == wait_ms
        assert limiter.rate_limits("a") == [announced | {"count": 120}]
        clock.now_s += wait_ms / 1000
    limiter.charge("a", 200)
    assert limiter.used_weight("a") == 200, "a request that is heavier than the limit has its turn too"
    assert RequestLimiter(WebLimits(max_client_weight=0)).rate_limits("a") == []


async def test_a_venue_on_loopback_does_not_hold_back_its_own_bots():
    async with acme_trader() as trader:
        assert [each["limit"] for each in (await trader.ask("exchangeInfo"))["rateLimits"]] == [60 * 50_000]


def test_an_order_beyond_the_rate_of_its_account_may_come_again_in_a_second():
    times = api_error_of(rejection("TOO_FAST")).data
    assert times["retryAfter"] - times["serverTime"] == 1000


def test_a_network_of_ipv6_is_one_client():
    assert client_at(("2001:db8::1", 1)) == client_at(("2001:db8::2", 2)) != client_at(("2001:db8:1::1", 1))


@pytest.mark.parametrize(("requests", "most"), [(1, 8), (9, 32)])
async def test_markets_without_rows_are_read_a_few_at_a_time_and_each_has_a_weight(requests, most):
    reading, counts = [], []

    async def depth(symbol, _levels):
        reading.append(symbol)
        counts.append(len(reading))
        await asyncio.sleep(0)
        reading.pop()
        return pb.DepthResponse()

    gateway = gateway_of(*(f"M{number}" for number in range(50)))
    gateway.server.reader.depth = depth
    gateway.server.limiter = RequestLimiter(WebLimits(max_client_weight=1), lambda: 0)
    calls = [Call(Parameters({}), client=f"127.0.0.{number + 1}") for number in range(requests)]
    await asyncio.gather(*(best_prices(gateway.spot, call) for call in calls))
    assert (len(counts), max(counts)) == (50 * requests, most)
    client = streams_of(gateway)
    await ask(client, "SUBSCRIBE", *(f"m{number}@trade" for number in range(11)))
    assert answers_to(client)[0]["error"]["code"] == -1003


def get(connection, path):
    connection.request("GET", f"/api/v3/{path}")
    response = connection.getresponse()
    return response.status, *map(response.getheader, ("Retry-After", "X-MBX-USED-WEIGHT-1M")), response.read()[:13]


def ask_too_much(address):
    def connected(host):
        return closing(HTTPConnection(address, timeout=60, source_address=(host, 0)))

    with connected("127.0.0.1") as first, connected("127.0.0.1") as second, connected("127.0.0.2") as other:
        assert [get(first, "depth")[:3] for _ in range(12)] == [(400, None, str(5 * n)) for n in range(1, 13)]
        assert get(first, "ping") == (429, "43", "60", b'{"code":-1003')
        with pytest.raises(ConnectionError):
            get(second, "ping")
        assert get(other, "ping") == (200, None, "1", b"{}")


async def test_an_address_beyond_its_limits_keeps_no_other_one_away(tmp_path):
    (address,) = free_addresses(1)
    limits = WebLimits(max_client_weight=1, max_client_connections=1)
    async with serving(Settings(["a:1"], KeyFile(tmp_path / "keys"), limits=limits), listen(address)) as gateway:
        gateway.server.limiter = RequestLimiter(limits, lambda: 77.5)
        await asyncio.to_thread(ask_too_much, address)
