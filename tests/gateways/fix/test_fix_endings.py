"""What a client hears when its gateway stops, and when an instrument is delisted."""

# ruff: noqa: F811 - fixtures

import asyncio

import pytest
from tests.gateways.fix.fix_desk import desk, exchange_node, gateway  # noqa: F401 - fixtures
from tests.gateways.fix.test_fix_sessions import venue  # noqa: F401 - a fixture

from matchengine.gateways.fix import gateway as gateway_module
from matchengine.venue.client.gateway_client import GatewayClient


async def test_a_gateway_that_stops_answers_what_it_has_begun_and_begins_nothing_else(venue, monkeypatch):
    has_begun = asyncio.Event()
    may_go_on = asyncio.Event()
    execute = GatewayClient.execute

    async def slowly(*arguments):
        has_begun.set()
        await may_go_on.wait()
        return await execute(*arguments)

    monkeypatch.setattr(GatewayClient, "execute", slowly)
    monkeypatch.setattr(gateway_module, "_GOODBYE_S", 60)
    async with venue(recv_window_s=0) as here:
        alice = here.alice
        await here.log_on()
        alice.order("begun", 1, "0.1", "1.00")
        await has_begun.wait()
        here.running.cancel()
        while here.newest.is_serving:  # noqa: ASYNC110
            await asyncio.sleep(0.01)
        alice.order("next", 1, "0.1", "1.00")
        may_go_on.set()
        heard = []
        while (message := await asyncio.to_thread(alice.next)).type != "5":
            heard.append(message)
        assert [each.get(11) for each in heard if each.type == "8"] == ["begun"]
        assert message.get(58) == "the gateway stops"
        alice.send("5")
        await asyncio.wait([here.running])
        assert await here.open_orders() == ["begun"]

        monkeypatch.setattr(gateway_module, "_GOODBYE_S", 0)
        await here.gateway()
        await here.log_on()
        while "next" not in alice.reported("0"):
            await asyncio.to_thread(alice.expect, 1)
        assert await here.open_orders() == ["begun", "next"]


def subscribe(client, entry_type, *fields):
    client.send(
        "V", (262, "x"), (263, 1), (264, 0), (265, 1), *fields, (267, 1), (269, entry_type), (146, 1), (55, "XYZ")
    )


@pytest.mark.parametrize(("entry_type", "fields"), [(0, []), (0, [(266, "N")]), (2, []), (7, [])])
async def test_a_subscription_ends_aloud_when_its_instrument_is_delisted(desk, entry_type, fields):
    async with desk() as here:
        subscribe(here.alice, entry_type, *fields)
        # Trades are sent from some moment on, so the client trades until it has any market data.
        while not any(each.get(262) for each in here.alice.messages):
            await here.sell(1)
            name = f"buy{len(here.alice.messages)}"
            here.send("D", name, {38: 1})
            # An instrument with an open order cannot be delisted.
            while name not in here.alice.reported("F"):
                await here.hear(1)
        assert not (await here.exchange.delist_instrument("XYZ")).reason
        for _ in ("the subscription", "a new one"):
            while here.alice.messages[-1].type != "Y":
                await here.hear(1)
            assert "was delisted" in here.alice.messages.pop().get(58)
            subscribe(here.alice, entry_type, *fields)


async def test_orders_and_fills_outlive_their_instrument(desk):
    async with desk() as here:
        await here.sell(10)
        here.send("D", "a")
        await here.hear(2)
        await here.exchange.delist_instrument("XYZ")
        here.alice.send("H", (11, "a"), (55, "XYZ"), (54, 1))
        assert await here.hear(1) == ["I 2 a 10 10 0"]
        here.alice.send("AD", (568, "all"), (569, 1), (55, "XYZ"))
        assert await here.hear(2, (748, 11, 32)) == ["AQ: 1", "AE: 1 a 10"]
        for symbol, status in (("XYZ", "f: 19"), ("NONE", "f: 20")):
            here.alice.send("e", (324, symbol), (55, symbol), (263, 0))
            assert await here.hear(1, (326,)) == [status]
