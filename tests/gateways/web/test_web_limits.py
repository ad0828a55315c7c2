"""Clients that ask for too much, and what is left for the others."""

import asyncio
from contextlib import AsyncExitStack, closing
from http.client import HTTPConnection

import pytest
from test_market_streams import answers_to, ask, gateway_of, streams_of

from matchengine.cluster.processes import free_addresses
from matchengine.gateways.web.api_errors import ApiError
from matchengine.gateways.web.call import Call
from matchengine.gateways.web.gateway import Settings
from matchengine.gateways.web.keys import KeyFile
from matchengine.gateways.web.limits import RequestLimiter, WebLimits, client_at
from matchengine.gateways.web.market_methods import best_prices
from matchengine.gateways.web.parameters import Parameters
from matchengine.gateways.web.server import listen, serving
from matchengine.v1 import exchange_pb2 as pb


def test_clients_without_a_key_leave_places_for_accounts():
    async def fill(limiter):
        async with AsyncExitStack() as in_flight:
            for clients, full in (("aaa", "2 for a"), ("bbccdde", "8 for clients w"), ("112233445", "16 for all")):
                *admitted, refused = (limiter.admitted(name, 1, is_signed=name.isdigit()) for name in clients)
                for request in admitted:
                    await in_flight.enter_async_context(request)
                with pytest.raises(ApiError, match=full):
                    await in_flight.enter_async_context(refused)

    limiter = RequestLimiter(WebLimits(max_requests=16))
    for _ in range(2):
        asyncio.run(fill(limiter))


def test_a_network_of_ipv6_is_one_client():
    assert client_at(("2001:db8::1", 1)) == client_at(("2001:db8::2", 2)) != client_at(("2001:db8:1::1", 1))


@pytest.mark.parametrize(("requests", "most"), [(1, 8), (9, 32)])
def test_many_markets_are_read_a_few_at_a_time_and_each_has_a_weight(requests, most):
    reading, counts = [], []

    async def depth(symbol, _levels):
        reading.append(symbol)
        counts.append(len(reading))
        await asyncio.sleep(0)
        reading.pop()
        return pb.DepthResponse()

    async def use():
        gateway = gateway_of(*(f"M{number}" for number in range(50)))
        gateway.reader.depth = depth
        gateway.limiter = RequestLimiter(WebLimits(max_client_weight=1), lambda: 0)
        calls = [Call(Parameters({}), client=f"127.0.0.{number + 1}") for number in range(requests)]
        await asyncio.gather(*(best_prices(gateway, call) for call in calls))
        assert (len(counts), max(counts)) == (50 * requests, most)
        client = streams_of(gateway)
        await ask(client, "SUBSCRIBE", "m1@trade")
        assert answers_to(client)[0]["error"]["code"] == -1003

    asyncio.run(use())


def get(connection, path):
    connection.request("GET", f"/api/v3/{path}")
    response = connection.getresponse()
    return response.status, response.getheader("Retry-After"), response.read()[:13]


def ask_too_much(address):
    def connected(host):
        return closing(HTTPConnection(address, timeout=60, source_address=(host, 0)))

    with connected("127.0.0.1") as first, connected("127.0.0.1") as second, connected("127.0.0.2") as other:
        assert (429, "1", b'{"code":-1003') in (get(first, "depth") for _ in range(50))
        with pytest.raises(ConnectionError):
            get(second, "ping")
        assert get(other, "ping") == (200, None, b"{}")


def test_an_address_beyond_its_limits_keeps_no_other_one_away(tmp_path):
    async def use():
        (address,) = free_addresses(1)
        limits = WebLimits(max_client_weight=1, max_client_connections=1)
        async with serving(Settings(["a:1"], KeyFile(tmp_path / "keys"), limits=limits), listen(address)):
            await asyncio.to_thread(ask_too_much, address)

    asyncio.run(use())
