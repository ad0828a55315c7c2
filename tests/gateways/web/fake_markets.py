"""Stand-ins for the nodes behind the market feeds, and helpers that collect the events of streams."""

import asyncio
import json
from collections import Counter
from decimal import Decimal
from pathlib import Path

from kept_trades import START_MS, KeptTrades
from running_gateway import body_of

from matchengine.gateways.web.gateway import WebGateway
from matchengine.gateways.web.market.all_markets_feed import AllMarketsFeed
from matchengine.gateways.web.market.market_history import MarketHistory
from matchengine.gateways.web.server.clocks import MovableClock
from matchengine.gateways.web.server.keys import KeyFile
from matchengine.gateways.web.server.operations import public_call
from matchengine.gateways.web.server.server import Settings
from matchengine.gateways.web.spot.operations import OPERATIONS
from matchengine.v1 import exchange_pb2 as pb


def followed(feed, *streams):
    """The events of streams, as they come."""
    events = []
    for stream in streams:
        feed.subscribe(stream, lambda told: events.extend(map(json.loads, told.texts)))
    return events


async def turns():
    """Let everything happen that can happen now."""
    for _ in range(20):
        await asyncio.sleep(0)


def level(price, quantity="1"):
    return pb.Level(price=str(price), quantity=quantity, price_ticks=price, orders=1)


def levels_at(prices, bids):
    return [level(price) if price in bids else pb.Level(price=str(price), price_ticks=price) for price in prices]


class Nodes(asyncio.Queue):
    """Send the responses that the test puts in."""

    async def stream(self, *_arguments, **_options):
        while True:
            yield await self.get()

    async def send(self, **fields):
        self.put_nowait(pb.BookResponse(**fields))
        await turns()


class Markets:
    """Nodes with the markets M0, M1 and so on, and a gateway before them whose clock is ``now_ms``."""

    pages = staticmethod(KeptTrades.pages)

    def __init__(self, count):
        self.of = {f"M{number}": KeptTrades() for number in range(count)}
        self.now_ms, self.reads, self.delisted = START_MS, Counter(), set()
        clock = MovableClock(lambda: self.now_ms * 10**6)
        self.gateway = WebGateway(Settings(["a:1"], KeyFile(Path("keys")), clock=clock))
        self.gateway.server.reader = self
        self.gateway.market_data.history = MarketHistory(self)
        self.gateway.market_data.forget()  # so that its charts read this history
        self.feed = AllMarketsFeed(self.gateway.market_data.table, clock)

    async def instruments(self, *, with_sequences=False, listed_only=False, symbol=""):
        self.reads["instruments"] += 1
        names = [name for name in self.of if symbol in ("", name) and not (listed_only and name in self.delisted)]
        return pb.InstrumentsResponse(
            instruments=[pb.Instrument(symbol=name, delisted=name in self.delisted) for name in names],
            sequences=[len(self.of[name].trades) for name in names if with_sequences],
        )

    async def markets(self, query):
        """They have no rows, as nodes of 0.11.0."""
        if query.HasField("known_listing"):
            return await self.instruments(with_sequences=True, listed_only=True)
        return pb.InstrumentsResponse()

    def __getattr__(self, method):
        def read(symbol, *arguments, **options):
            self.reads[symbol] += 1
            return getattr(self.of[symbol], method)(symbol, *arguments, **options)

        return read

    async def ask(self, path, **values):
        (operation,) = (each for each in OPERATIONS if each.path == path)
        return await body_of(operation.answer(self.gateway.spot, public_call("client", values)))


def prices(events):
    return [{ticker["s"]: Decimal(ticker["c"]) for ticker in event} for event in events]
