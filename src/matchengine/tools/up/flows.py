"""The order flow of one instrument: simulated traders, or a recording.

Rules of this file.  A flow outlasts whatever happens to its market: it waits while no order is accepted, and begins
again from the exchange's state after any error.  Its accounts follow from the instrument's number, so it finds its
orders again at the next start.
"""

from __future__ import annotations

import asyncio
import os
import re
import time
from abc import ABC, abstractmethod
from bisect import bisect_right
from collections.abc import Iterable, Sequence
from decimal import Decimal
from pathlib import Path
from typing import Final

from msgspec.structs import replace

from matchengine.errors import MatchEngineError
from matchengine.exchange.types import Reason
from matchengine.tools.demo.agents import AGENTS, Agents, MarketSettings
from matchengine.tools.demo.market import fill_up, fund, order_grid
from matchengine.tools.replay.order_file import command_of
from matchengine.tools.up.events import OnEvent, VenueEvent
from matchengine.tools.up.recording import Recording
from matchengine.tools.venue_file.model import FIRST_FLOW_ACCOUNT, SimulatedFlow
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client.exchange import ExchangeClient, ExchangeReader

_NO_ORDERS: Final = (pb.PHASE_HALTED, pb.PHASE_CLOSED, pb.PHASE_DELISTED)
#: Between two looks at a market that takes no orders, or at a cluster that has failed.
_RETRY_S: Final = 0.5
#: Rejections that are no fault of the file.
_USUAL: Final = frozenset({Reason.NOT_IN_THIS_PHASE.name, Reason.INSUFFICIENT_FUNDS.name})
_PRICE: Final = re.compile(r"[0-9]+(\.[0-9]+)?")
_RECORDED_TURN_S: Final = 0.1
_MOST_RECORDED: Final = 1000
#: Of each asset: a recording has no limit of its own.
_RECORDED_STAKE: Final = Decimal(10**12)


class InstrumentFlow(ABC):
    """Sends orders in ``symbol``, a turn in every ``turn_s``."""

    def __init__(self, symbol: str, turn_s: float, on_event: OnEvent) -> None:
        self.symbol = symbol
        #: Set when the first turn is over, or has to wait for the market.
        self.has_begun = asyncio.Event()
        self._turn_s = turn_s
        self._on_event = on_event
        self._instrument = pb.Instrument()
        self._said: set[str] = set()

    @property
    def _account(self) -> int:
        return FIRST_FLOW_ACCOUNT + AGENTS * self._instrument.instrument

    @abstractmethod
    def _enter(self, status: pb.InstrumentStatusResponse) -> None:
        """Get ready for an instrument that is new to this flow."""

    @abstractmethod
    async def turn(self, client: ExchangeClient, reader: ExchangeReader, seconds: float) -> Iterable[str]:
        """Send the orders of so many seconds; returns the reasons of those that were rejected."""

    async def look(self, reader: ExchangeReader) -> bool:
        """Adapt to the instrument as it is listed now; returns whether it takes orders."""
        status = await reader.instrument_status(self.symbol)
        if status.instrument != self._instrument:
            self._instrument = status.instrument
            self._enter(status)
        return status.rules.phase not in _NO_ORDERS

    async def run(self, addresses: Sequence[str]) -> None:
        """Until cancelled."""
        while True:
            try:
                async with ExchangeClient(addresses, name="flow") as client, ExchangeReader(addresses) as reader:
                    await self._take_turns(client, reader)
            except MatchEngineError as error:
                self._say_once(f"the flow waits: {error}")
                self.has_begun.set()
                await asyncio.sleep(_RETRY_S)

    async def _take_turns(self, client: ExchangeClient, reader: ExchangeReader) -> None:
        due = time.monotonic()
        while True:
            while not await self.look(reader):
                self._instrument = pb.Instrument()  # to enter it again, because its orders may be gone by then
                self.has_begun.set()
                await asyncio.sleep(_RETRY_S)
            for reason in set(await self.turn(client, reader, self._turn_s)) - _USUAL:
                self._say_once(f"orders of the flow are rejected: {reason}")
            self.has_begun.set()
            # What a pause has cost is not made up for in a burst.
            due = max(due + self._turn_s, time.monotonic())
            await asyncio.sleep(due - time.monotonic())

    def _say_once(self, text: str) -> None:
        if text not in self._said:
            self._said.add(text)
            self._on_event(VenueEvent("flow", f"{self.symbol}: {text}"))


class SimulatedTraders(InstrumentFlow):
    """The traders of ``matchengine market``.

    The file ``bookmark`` has their value, from which they continue after a halt or a restart.  The last price would not
    do, because any user can set it with one lot.
    """

    _agents: Agents

    def __init__(self, symbol: str, flow: SimulatedFlow, bookmark: Path, on_event: OnEvent) -> None:
        super().__init__(symbol, MarketSettings(0, 0, flow.rate, 0).turn_s, on_event)
        self.past_s = flow.past_s
        self._flow, self._bookmark = flow, bookmark
        self._jump = 1.0

    def jump(self, factor: float) -> None:
        """Multiply the price at the next turn."""
        self._jump *= factor

    def continue_from(self, price: str) -> None:
        """Start afresh at the next turn, with this value."""
        self._flow, self._instrument = replace(self._flow, price=price), pb.Instrument()
        self._bookmark.write_text(price)

    def _enter(self, status: pb.InstrumentStatusResponse) -> None:
        flow, listed = self._flow, self._instrument
        saved = _PRICE.match(self._bookmark.read_text(errors="replace") if self._bookmark.exists() else "")
        # An instrument that has never traded is new, whatever an interrupted start has left in the bookmark.
        start = (saved[0] if saved else status.last_price) if status.last_price else flow.price
        price = max(1, int(Decimal(start) / Decimal(listed.tick_size)))
        # With the price in the seed, neither the next start nor another instrument repeats the moves.
        settings = MarketSettings(flow.seed + price, flow.volatility / 100, flow.rate, self._account, flow.depth)
        self._agents = Agents(settings, listed.instrument, price, order_grid(status, price))
        self._save_value()

    def _save_value(self) -> None:
        value = round(self._agents.value) * Decimal(self._instrument.tick_size)
        # In place and always of one length: a kill leaves a whole value, and no turn waits for the disk.
        with open(os.open(self._bookmark, os.O_WRONLY | os.O_CREAT, 0o600), "w") as file:
            file.write(f"{value:<60f}\n")

    async def turn(self, client: ExchangeClient, reader: ExchangeReader, seconds: float) -> Iterable[str]:
        """See :class:`InstrumentFlow`."""
        agents = self._agents
        if agents.short:
            await fund(client, reader, self._instrument, agents)
        agents.rejected.clear()
        batch, self._jump = agents.turn(seconds, self._jump), 1.0
        self._save_value()
        agents.take((await client.apply(batch)).packed)
        return agents.rejected


class RecordedOrders(InstrumentFlow):
    """A recording, all in one account.  The file ``bookmark`` has the number of its commands that were sent."""

    def __init__(self, symbol: str, recording: Recording, speed: float, bookmark: Path, on_event: OnEvent) -> None:
        super().__init__(symbol, _RECORDED_TURN_S, on_event)
        self._recording, self._speed, self._bookmark = recording, speed, bookmark
        self._sent = int(bookmark.read_text() or 0) if bookmark.exists() else 0
        self._time_s = recording.times_s[min(self._sent, len(recording.times_s) - 1)]
        self._needs_funds = False

    def _enter(self, status: pb.InstrumentStatusResponse) -> None:
        self._needs_funds = status.instrument.HasField("assets")

    async def turn(self, client: ExchangeClient, reader: ExchangeReader, seconds: float) -> Iterable[str]:
        """See :class:`InstrumentFlow`."""
        times_s, first = self._recording.times_s, self._sent
        if first >= len(times_s):
            self._say_once(f"the recording has ended; remove {self._bookmark} to play it again at the next start")
            return ()
        if self._needs_funds:
            assets = self._instrument.assets
            await fill_up(client, reader, self._account, dict.fromkeys((assets.base, assets.quote), _RECORDED_STAKE))
            self._needs_funds = False
        self._time_s += seconds * self._speed
        self._sent = bisect_right(times_s, self._time_s, first, min(first + _MOST_RECORDED, len(times_s)))
        if self._sent == first:
            return ()
        # Before they are sent: a command that is left out does less harm than one that is executed twice.
        self._bookmark.write_text(str(self._sent))
        commands = [command_of(self._recording.row(at), self.symbol, self._account) for at in range(first, self._sent)]
        if not first:  # an earlier play has used the same ids
            commands.insert(0, pb.Command(account=self._account, cancel_all=pb.CancelAll(symbol=self.symbol)))
        return [report.reason for report in await client.send(commands) if report.exec_type == "8"]
