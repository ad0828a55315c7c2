"""Gateways of the previous release stream from today's nodes at both levels, and today's from its nodes."""

import asyncio
import json
from contextlib import AsyncExitStack, asynccontextmanager

import pytest
from deployment import command_of, deployed_node
from exchange_under_test import COMMAND, TIMEOUT_S
from running_gateway import LIMIT, Trader
from websockets.asyncio.client import connect

from git_history import PREVIOUS, RELEASES, program_at
from matchengine.replication.client.admin import Admin
from matchengine.replication.client.nodes.channel_pool import Channels
from matchengine.replication.contracts.levels import min_levels
from matchengine.venue.exchange_machine import RecordedExchange

pytestmark = pytest.mark.ci


@pytest.fixture
def released(tmp_path_factory):
    """The command of the previous release."""
    return command_of(program_at(RELEASES[PREVIOUS], tmp_path_factory))


class Clients:
    """A bot at a web gateway and ALICE at a FIX gateway, who both follow the book and their orders."""

    def __init__(self, bot, depth, events, alice):
        self._bot = bot
        self._depth = depth
        self._events = events
        self._alice = alice

    async def trade(self, price):
        """The bot bids, and ALICE sells to it."""
        answer = await self._bot.ask("order", "POST", side="BUY", quantity=2, price=price, recvWindow=60_000, **LIMIT)
        assert answer.get("status") == "NEW", answer
        await self._until_depth_has(price, 2)
        await self._until_alice_hears({35: "X", 279: "0", 270: str(price)})
        self._alice.order(f"sell-{price}", 2, 2, str(price))
        await self._until_alice_hears({11: f"sell-{price}", 39: "2"})
        await self._until_depth_has(price, 0)
        while (event := json.loads(await self._events.recv())["event"]).get("X") != "FILLED":
            pass
        assert event["i"] == answer["orderId"]

    async def _until_depth_has(self, price, quantity):
        bids = []
        while [price, quantity] not in bids:
            bids = [[float(number) for number in level] for level in json.loads(await self._depth.recv())["b"]]

    async def _until_alice_hears(self, wanted):
        while True:
            (message,) = await asyncio.to_thread(self._alice.expect, 1)
            if wanted.items() <= {35: message.type, **message.values}.items():
                return


@asynccontextmanager
async def gateways(deployment, program):
    """The clients of two new gateways."""
    async with AsyncExitStack() as stack:
        web_address = await stack.enter_async_context(deployment.web_gateway(program))
        fix_address = await stack.enter_async_context(deployment.fix_gateway(program))
        bot = Trader(deployment.directory, web_address, *deployment.addresses)
        alice = deployment.fix_client("ALICE", fix_address)
        stack.callback(alice.disconnect)
        alice.log_on((141, "Y"))
        alice.send("V", (262, "bids"), (263, 1), (264, 0), (265, 1), (267, 1), (269, 0), (146, 1), (55, "ACME"))
        while alice.expect(1)[0].type != "W":
            pass
        async with (
            asyncio.timeout(TIMEOUT_S),
            connect(f"ws://{web_address}/ws/acme@depth@100ms") as depth,
            bot.events() as events,
        ):
            yield Clients(bot, depth, events, alice)


async def test_released_gateways_keep_their_streams_while_todays_node_raises_the_level(tmp_path, released):
    async with deployed_node(tmp_path, COMMAND, f"--feature-level {min_levels(RecordedExchange())}") as deployment:
        async with gateways(deployment, released) as clients:
            await clients.trade(10)
            channels = Channels(deployment.operator_tls)
            try:
                assert (await Admin(channels).upgrade(*deployment.addresses)).index
            finally:
                await channels.close()
            await clients.trade(11)
        async with gateways(deployment, released) as clients:
            await clients.trade(12)


async def test_todays_gateways_serve_a_released_node(tmp_path, released):
    async with deployed_node(tmp_path, released) as deployment, gateways(deployment, COMMAND) as clients:
        await clients.trade(10)
