"""Nodes whose exchange can be followed, and what tests do with them."""

import asyncio

from matchengine.exchange.layout import BATCH_HEADER, COMMAND, KIND_ORDERS, VERSION
from matchengine.exchange.levels import NEWEST_LEVEL
from matchengine.exchange.types import CommandType, OrdType, TimeInForce
from matchengine.replication.raft.types import Entry
from matchengine.service import exchange_services
from matchengine.venue.server.feeds import FeedsService
from matchengine.venue.server.instrument_rules import pack_instrument
from matchengine.venue.server.journal_pages import JournalPages
from matchengine.venue.server.subscribers import Subscribers

HOW = OrdType.LIMIT | TimeInForce.GTC << 4


def order(name, side, quantity, price, account=1, instrument=1):
    return COMMAND.pack(CommandType.NEW, side, HOW, 0, instrument, account, 0, name, 0, price, quantity)


def cancel(name, account=1):
    return COMMAND.pack(CommandType.CANCEL, 0, 0, 0, 0, account, 0, 0, name, 0, 0)


class Market:
    """Two nodes that apply the same batches; instrument 1 is ACME with ticks of 0.01."""

    def __init__(self, nodes):
        self.nodes = nodes
        self.index = 0
        self._servers = {}
        self.put(pack_instrument("ACME", "0.01", "1"))

    def put(self, packed):
        self.index += 1
        for node in self.nodes:
            entry = Entry(self.index, 1, data=packed, appended_at=1_000 * self.index, level=NEWEST_LEVEL)
            node.machine.inner.apply([entry])
            node.machine.inner.journal.reach(self.index)
            node.engine.log.index = self.index

    def send(self, *commands):
        self.put(BATCH_HEADER.pack(VERSION, KIND_ORDERS, 0, len(commands)) + b"".join(commands))

    def restore(self, *nodes):
        """Let nodes, or all, install a snapshot of the first one, as if they had been away for long."""
        snapshot = [*self.nodes[0].machine.inner.snapshot()]
        for node in nodes or self.nodes:
            node.machine.inner.restore(snapshot)
            node.machine.inner.keeper.resume(self.index)
            node.engine.log.index = self.index

    async def serve(self, node, serving):
        """Begin to serve clients."""
        self._servers[node] = server = serving(node, exchange_services)
        await server.__aenter__()

    async def kill(self, node):
        """End all its streams and connections."""
        if node in self._servers:
            await self._servers.pop(node).__aexit__(None, None, None)

    @property
    def engine(self):
        return self.nodes[0].machine.inner.engine


def feeds_service(node):
    """The service, for calls without gRPC."""
    return FeedsService(Subscribers(node, node.machine.inner), JournalPages(node, node.machine.inner))


async def take(stream, count):
    """The next ``count`` elements."""
    async with asyncio.timeout(60):
        return [await anext(stream) for _ in range(count)]
