"""Stands in for the nodes at a web gateway, and plays what they have once sent.  The gateway's work stays the same."""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import time
from array import array
from collections.abc import AsyncIterator, Sequence
from multiprocessing.connection import Connection
from operator import itemgetter
from typing import Any, TypeAlias

import grpc

from matchengine.cli.loop import run
from matchengine.exchange.layout import TRADE
from matchengine.v1 import exchange_pb2 as pb
from matchengine.v1 import exchange_pb2_grpc as services

Heard: TypeAlias = pb.TradesResponse | pb.BookResponse
#: Longer than a node keeps news of a busy market to itself.
_LAST_NEWS_S = 0.3


@contextlib.asynccontextmanager
async def recording(address: str, symbol: str) -> AsyncIterator[list[Heard]]:
    """The trades and the book of a market, as the node at ``address`` sends them to a gateway while the block runs."""
    heard: list[Heard] = []

    async def record(call: Any) -> None:
        async for response in call:
            heard.append(response)  # noqa: PERF401 - it ends by being cancelled

    async with grpc.aio.insecure_channel(address) as channel:
        stub = services.FeedsStub(channel)
        calls = stub.Trades(pb.TradesRequest(symbol=symbol, packed=True)), stub.Book(pb.BookRequest(symbol=symbol))
        tasks = [asyncio.create_task(record(call)) for call in calls]
        try:
            yield heard
            await asyncio.sleep(_LAST_NEWS_S)
        finally:
            for task in tasks:
                task.cancel()


class StandIn(services.FeedsServicer, services.MarketDataServicer):
    """Has one market, whose feeds send nothing except during :meth:`play`."""

    def __init__(self, symbol: str, heard: Sequence[Heard]) -> None:
        self._symbol = symbol
        first, last = min(each.sequence for each in heard), max(each.sequence for each in heard)
        #: Each response with its place in the flow, from 0 to 1.  Its time would repeat the machine's changes of speed.
        self._heard = sorted((((each.sequence - first) / (last - first), each) for each in heard), key=itemgetter(0))
        self._queues = {kind: asyncio.Queue[Any]() for kind in (pb.TradesResponse, pb.BookResponse)}
        self._sequences = itertools.count(1)
        self._next_id = 1

    async def play(self, length_s: float) -> None:
        """Send the recording within this time, from its beginning, which has the whole book."""
        began = time.monotonic()
        for place, response in self._heard:
            await asyncio.sleep(began + place * length_s - time.monotonic())
            response.sequence = next(self._sequences)
            if isinstance(response, pb.TradesResponse) and response.packed:
                response.packed = self._with_new_ids(response.packed)
            self._queues[type(response)].put_nowait(response)

    def _with_new_ids(self, packed: bytes) -> bytes:
        """A gateway leaves out the trades that it knows."""
        words, first = array("Q", packed), self._next_id
        self._next_id += len(packed) // TRADE.size
        words[:: TRADE.size // words.itemsize] = array("Q", range(first, self._next_id))
        return words.tobytes()

    async def Trades(self, _request: object, context: Any) -> None:
        """See the service ``Feeds``."""
        while True:
            await context.write(await self._queues[pb.TradesResponse].get())

    async def Book(self, _request: object, context: Any) -> None:
        """See the service ``Feeds``."""
        while True:
            await context.write(await self._queues[pb.BookResponse].get())

    async def Depth(self, _request: object, _context: object) -> pb.DepthResponse:
        """An empty book, whose sequence tells a gateway that its feeds are not behind."""
        return pb.DepthResponse()

    async def Instruments(self, _request: object, _context: object) -> pb.InstrumentsResponse:
        """The market."""
        return pb.InstrumentsResponse(instruments=[pb.Instrument(symbol=self._symbol, tick_size="1", lot_size="1")])


async def _serve(address: str, stand_in: StandIn, asking: Connection) -> None:
    server = grpc.aio.server()
    services.add_FeedsServicer_to_server(stand_in, server)
    services.add_MarketDataServicer_to_server(stand_in, server)
    server.add_insecure_port(address)
    await server.start()
    playing: asyncio.Task[None] | None = None
    while True:
        length_s = await asyncio.to_thread(asking.recv)
        if playing is not None:
            playing.cancel()
        playing = asyncio.create_task(stand_in.play(length_s)) if length_s else None
        asking.send(None)


def main(address: str, symbol: str, heard: Sequence[Heard], asking: Connection) -> None:
    """Listen at ``address``.  Each message is the time in which to play the recording, or 0 to end that."""
    run(_serve(address, StandIn(symbol, heard), asking))
