"""A FIX gateway beside a node in the same process, and its client."""

import asyncio
import time
from contextlib import asynccontextmanager

import pytest

from fix_client import FixClient
from matchengine.cluster.processes import free_addresses
from matchengine.gateways.fix.gateway import FixGateway, GatewayConfig
from matchengine.gateways.fix.settings import SessionSettings
from matchengine.gateways.fix.times import format_time
from matchengine.replication.sessions import SessionMachine
from matchengine.venue.client.exchange import SELL
from matchengine.venue.exchange_machine import RecordedExchange

RESET = (141, "Y")


@pytest.fixture
def exchange_node(exchange_node):
    """One that can be followed."""
    return type(exchange_node)(SessionMachine(RecordedExchange()))


@pytest.fixture
def gateway(trading, exchange_node):
    """``async with gateway(before) as (alice, reader)``: a client of account 1 that has not logged on yet.

    ``before(client)``, if given, changes the exchange before there is a gateway.  Keywords are her settings.
    """

    @asynccontextmanager
    async def start(before=None, **settings):
        async with trading() as (client, reader):
            if before is not None:
                await before(client)
            (address,) = free_addresses(1)
            config = GatewayConfig(
                address, "MATCHENGINE", {"ALICE": SessionSettings(1, **settings)}, exchange_node.served_at
            )
            running = asyncio.create_task(FixGateway(config).run())
            alice = FixClient(address, "ALICE")
            try:
                yield alice, reader
            finally:
                alice.disconnect()
                running.cancel()
                await asyncio.gather(running, return_exceptions=True)

    return start


async def log_on(client, *fields):
    """Log on as soon as the gateway listens, and as soon as it knows that the last connection has ended."""
    async with asyncio.timeout(30):
        while True:
            try:
                return await asyncio.to_thread(client.log_on, *fields)
            except ConnectionRefusedError, AssertionError:
                await asyncio.sleep(0.005)


#: ExecType, OrdStatus, ClOrdID, OrigClOrdID, OrderQty, CumQty and LeavesQty, as in the matrices.
STATE = (150, 39, 11, 41, 38, 14, 151)


class Desk:
    """Alice, with account 1, and ``exchange``, a client with account 2.  XYZ has a tick and a lot of 1."""

    def __init__(self, alice, exchange, reader):
        self.alice, self.exchange, self.reader = alice, exchange, reader
        self._names = iter(range(1, 1_000))

    def send(self, kind, name, fields=None, *groups):
        """Buy 10 XYZ at 50 unless ``fields`` differ; None leaves a field out."""
        usual = {11: name, 55: "XYZ", 54: 1, 60: format_time(time.time_ns())}
        usual |= {38: 10, 40: 2, 44: 50} if kind in "DG" else {}
        merged = usual | (fields or {})
        self.alice.send(kind, *((tag, value) for tag, value in merged.items() if value is not None), *groups)

    async def sell(self, quantity, price=50):
        await self.exchange.new_order("XYZ", SELL, str(quantity), str(price), cl_ord_id=next(self._names))

    async def hear(self, count, tags=STATE):
        """The next messages: the values of some tags, behind the type of any other than an ExecutionReport."""
        messages = await asyncio.to_thread(self.alice.expect, count)
        kinds = [[] if each.type == "8" else [f"{each.type}:"] for each in messages]
        return [
            " ".join([*kind, *filter(None, map(each.get, tags))]) for kind, each in zip(kinds, messages, strict=True)
        ]


@pytest.fixture
def desk(gateway):
    @asynccontextmanager
    async def start(**settings):
        clients = []

        async def prepare(client):
            client.account = 2
            await client.add_instrument("XYZ", "1", "1")
            clients.append(client)

        async with gateway(prepare, **settings) as (alice, reader):
            await log_on(alice)
            yield Desk(alice, *clients, reader)

    return start
