"""The order flow of one instrument: what all flows share, simulated traders, and a recording.

Rules of this file.  A flow outlasts whatever happens to its market: it waits while no order is accepted, and begins
again from the exchange's state after any error.  Its accounts follow from the instrument's number, so it finds its
orders again at the next start.  Its turns follow one clock: the machine's, or that of a test venue or of a past.
"""

import asyncio
import re
import time
from abc import ABC, abstractmethod
from bisect import bisect_right
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from decimal import Decimal
from itertools import batched
from pathlib import Path
from typing import Final

from msgspec.structs import replace

from matchengine.errors import MatchEngineError, RefusedError
from matchengine.exchange.codec import CommandRecord
from matchengine.exchange.decimals import marks_per_tick
from matchengine.exchange.types import Reason
from matchengine.readers.recordings.order_file import command_of
from matchengine.readers.recordings.recorded_commands import RecordedCommands
from matchengine.up.flows.backstop import backstop, backstop_warnings
from matchengine.up.flows.bookmarks import read_bookmark, write_bookmark
from matchengine.up.flows.clock import VenueClock
from matchengine.up.flows.contract_index import ContractIndex
from matchengine.up.flows.events import OnEvent, VenueEvent
from matchengine.up.flows.mark_path import MarkPath
from matchengine.up.flows.market_access import ClusterAccess, MarketAccess, batches_of
from matchengine.up.flows.order_rules import OrderRules
from matchengine.up.flows.price_mover import PriceMover
from matchengine.up.flows.recorded_prices import RecordedPrices
from matchengine.up.flows.recording import Recording
from matchengine.up.traders.agents import Agents, MarketSettings
from matchengine.up.traders.market import order_grid, short_stakes, top_ups
from matchengine.up.venue_file.model import SimulatedFlow, first_account
from matchengine.util.times import SECOND_NS
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client.feed_batches import instrument_of

_NO_ORDERS: Final = (pb.PHASE_HALTED, pb.PHASE_CLOSED, pb.PHASE_DELISTED)
#: Between two looks at a market that takes no orders, or at a cluster that has failed.
_RETRY_S: Final = 0.5
#: Rejections that are no fault of the file.
_USUAL: Final = frozenset(
    {Reason.NOT_IN_THIS_PHASE.name, Reason.PAST_CLOSING_TIME.name, Reason.INSUFFICIENT_FUNDS.name}
)
_PRICE: Final = re.compile(r"[0-9]+(\.[0-9]+)?")
#: A past or an advance has a turn in each minute of its last two hours; before them, one in five minutes.
_MINUTE_NS, _FINE_NS, _COARSE_NS = (minutes * 60 * SECOND_NS for minutes in (1, 120, 5))
_RECORDED_TURN_S: Final = 0.1
_MAX_RECORDED: Final = 1000
#: So many commands fit into a log entry, whatever their attributes, conditions and ids are.
_MAX_SENT: Final = 400
#: Of each asset: a recording has no limit of its own.
_RECORDED_STAKE: Final = Decimal(10**12)


class _MachineClock:
    """What a flow asks of a :class:`VenueClock`, for a venue in real time."""

    speed, goal_ns = 1.0, 0

    def now_ns(self) -> int:
        """The time with which the nodes stamp their entries."""
        return time.time_ns()


class InstrumentFlow(ABC):
    """Sends orders in ``symbol``, a turn in every ``turn_s``.  It is a :class:`clock.Timer`."""

    #: From :meth:`follow` on.
    _access: MarketAccess

    def __init__(self, symbol: str, turn_s: float, on_event: OnEvent) -> None:
        self.symbol = symbol
        #: Set when the first turn is over, or has to wait for the market.
        self.has_begun = asyncio.Event()
        #: Only in a contract, from :meth:`lead` on.
        self._index: ContractIndex | None = None
        #: Whether strangers share the market, as in real time.  Their orders then must not change a contract's course.
        self.is_live = False
        self._turn_s = turn_s
        self._on_event = on_event
        self._instrument, self._status = pb.Instrument(), pb.InstrumentStatusResponse()
        self._said: set[str] = set()
        self._clock: VenueClock | _MachineClock = _MachineClock()
        #: The time of the latest turn; 0 before the first, which is due at once.
        self._turned_ns = 0
        self._is_waiting = False
        self._is_in_past = False

    @property
    def _account(self) -> int:
        return first_account(self._instrument.instrument)

    @abstractmethod
    def _enter(self, status: pb.InstrumentStatusResponse) -> None:
        """Get ready for an instrument that is new to this flow."""

    @abstractmethod
    async def turn(self, seconds: float) -> Iterable[str]:
        """Send the orders of this many seconds; returns the reasons of those that were rejected."""

    @abstractmethod
    def _first_price(self, listed: pb.Instrument) -> int:
        """The price in ticks at which the flow begins, or 0 if it has none."""

    async def lead(self, index: ContractIndex, access: MarketAccess) -> None:
        """Move this index of a contract from now on.  It gets a price at once, since a halt delays the first turn."""
        self._index = index
        status = await access.status(self.symbol)
        rules = OrderRules(status)
        if first_price := self._first_price(status.instrument):
            price = await index.read(access, rules.instrument)
            if status.last_price and not price:
                # The contract has traded without an index.  Its mark stays until the first turn.
                price = await access.mark(rules.instrument) // marks_per_tick(rules.instrument)
            with suppress(RefusedError):  # too high a price, which the first turn reports
                await index.move(access, rules.instrument, [price or first_price])

    async def _move_index(self, price: int, mark_path: MarkPath | None = None) -> None:
        if self._index and price:
            await self._index.move(self._access, instrument_of(self._instrument), [price], mark_path)

    async def look(self) -> bool:
        """Adapt to the instrument as it is listed now; returns whether it takes orders."""
        status = self._status = await self._access.status(self.symbol)
        if status.instrument != self._instrument:
            self._instrument = status.instrument
            self._enter(status)
        return status.rules.phase not in _NO_ORDERS

    def plan_past(self, end_ns: int) -> int:
        """Get ready for a new venue that opens at ``end_ns``; returns when the flow's past begins, or ``end_ns``."""
        return end_ns

    async def run(self, addresses: Sequence[str]) -> None:
        """Take turns in real time, until cancelled."""
        self.follow(ClusterAccess(addresses), _MachineClock(), is_live=True)
        try:
            while due_ns := self.due_ns():
                await asyncio.sleep((due_ns - time.time_ns()) / SECOND_NS)
                await self.run_due()
        finally:
            await self._access.close()
        await asyncio.Event().wait()  # a flow that has ended does not end its venue

    def follow(self, access: MarketAccess, clock: VenueClock | _MachineClock, *, is_live: bool) -> None:
        """Be due by this clock from now on.  The caller closes ``access`` in the end."""
        self._access = access
        self._clock = clock
        self.is_live = is_live
        self._turned_ns = 0
        self._is_in_past = False
        self.has_begun.clear()

    def follow_past(self, access: MarketAccess, clock: VenueClock, begin_ns: int) -> None:
        """The same for a past, which begins after ``begin_ns``."""
        self.follow(access, clock, is_live=False)
        self._turned_ns = begin_ns
        self._is_in_past = True

    def due_ns(self) -> int:
        """See :class:`clock.Timer`."""
        return self._next_turn_ns() if self._turned_ns else self._clock.now_ns()

    def _next_turn_ns(self) -> int:
        left_ns = self._clock.goal_ns - self._turned_ns
        if left_ns <= self._pause_ns:
            return self._turned_ns + self._pause_ns
        stride_ns = _MINUTE_NS if left_ns <= _FINE_NS else _COARSE_NS
        return self._clock.goal_ns - (left_ns - 1) // stride_ns * stride_ns

    @property
    def _pause_ns(self) -> int:
        """Between two turns.  A fast clock makes turns longer, not more frequent, as long as each minute has one."""
        pause_s = max(self._turn_s, _RETRY_S * self._is_waiting) * max(1, self._clock.speed)
        return min(int(pause_s * SECOND_NS), _MINUTE_NS)

    async def run_due(self) -> None:
        """See :class:`clock.Timer`."""
        due_ns = self.due_ns()
        seconds = (due_ns - self._turned_ns) / SECOND_NS if self._turned_ns and not self._is_waiting else self._turn_s
        now_ns = self._clock.now_ns()
        try:
            self._is_waiting = not await self._take_turn(seconds)
        except MatchEngineError as error:
            await self._wait_after(error)
        # What a pause has cost is not made up for in a burst.
        self._turned_ns = due_ns if 0 <= now_ns - due_ns < self._pause_ns else now_ns
        self.has_begun.set()

    async def _take_turn(self, seconds: float) -> bool:
        """Whether the market has taken orders."""
        if not await self.look():
            self._instrument = pb.Instrument()  # to enter it again, because its orders may be gone by then
            return False
        self._say_rejections(await self.turn(seconds))
        return True

    async def _wait_after(self, error: MatchEngineError) -> None:
        self._say_once(f"the flow waits: {error}")
        self._is_waiting = True
        await self._access.close()

    async def _fill_up(self, account: int, stakes: Mapping[str, Decimal]) -> None:
        await self._access.fund(top_ups(account, stakes, await self._access.free_balances(account)))

    def _say_rejections(self, reasons: Iterable[str]) -> None:
        for reason in set(reasons) - _USUAL:
            self._say_once(f"orders of the flow are rejected: {reason}")

    def _warn_of_backstop(self, exit_rate: int) -> None:
        if self._index and self._index.price:
            for text in backstop_warnings(OrderRules(self._status), exit_rate, self._index.price):
                self._say_once(text)

    def _say_once(self, text: str, kind: str = "") -> None:
        """Tell the user, unless this text or one of this ``kind`` has been told."""
        if (kind or text) not in self._said:
            self._said.add(kind or text)
            self._on_event(VenueEvent("flow", f"{self.symbol}: {text}"))


class SimulatedTraders(InstrumentFlow):
    """The traders of ``matchengine market``.

    The file ``bookmark`` has their value, from which they continue after a halt or a restart.  The last price would not
    do, because any user can set it with one lot.
    """

    _agents: Agents

    def __init__(self, symbol: str, flow: SimulatedFlow, bookmark: Path, on_event: OnEvent) -> None:
        super().__init__(symbol, MarketSettings(0, 0, flow.rate, 0).turn_s, on_event)
        self._flow, self._bookmark = flow, bookmark
        self._jump = 1.0
        self._must_renew = False
        #: Read at each turn, because an operator can change a contract's terms.
        self._exit_rate = 0

    def plan_past(self, end_ns: int) -> int:
        """See :class:`InstrumentFlow`."""
        return end_ns - self._flow.past_s * SECOND_NS

    def jump(self, factor: float) -> None:
        """Multiply the price at the next turn."""
        self._jump *= factor

    def renew_orders(self) -> None:
        """Replace all orders of the traders' accounts at the next turn.  A turn may be under way."""
        self._must_renew = True

    def continue_from(self, price: str) -> None:
        """Start afresh at the next turn, with this value."""
        self._flow, self._instrument = replace(self._flow, price=price), pb.Instrument()
        write_bookmark(self._bookmark, price)

    def _first_price(self, listed: pb.Instrument) -> int:
        return _ticks_of(self._flow.price, listed)

    def _enter(self, status: pb.InstrumentStatusResponse) -> None:
        flow, listed = self._flow, self._instrument
        saved = _PRICE.match(read_bookmark(self._bookmark))
        # An instrument that has never traded is new, whatever an interrupted start has left in the bookmark.
        start = (saved[0] if saved else status.last_price) if status.last_price else flow.price
        price = self._index.price if self._index and not saved else _ticks_of(start, listed)
        # With the price in the seed, neither the next start nor another instrument repeats the moves.
        settings = MarketSettings(flow.seed + price, flow.volatility / 100, flow.rate, self._account, flow.depth)
        self._agents = Agents(settings, listed.instrument, price, order_grid(status, price, flow.size))
        self._save_value()

    def _save_value(self) -> None:
        value = round(self._agents.value) * Decimal(self._instrument.tick_size)
        write_bookmark(self._bookmark, f"{value:f}")

    async def turn(self, seconds: float) -> Iterable[str]:
        """See :class:`InstrumentFlow`."""
        agents = self._agents
        for account, stakes in short_stakes(self._instrument, agents).items():
            await self._fill_up(account, stakes)
        if self._has_backstop:
            self._exit_rate = await self._access.exit_rate(instrument_of(self._instrument))
            self._warn_of_backstop(self._exit_rate)
        agents.short.clear()
        agents.rejected.clear()
        if self._flow.unpredictable and self.is_live:
            agents.forget_seed()
        if self._must_renew:
            self._must_renew = False
            agents.forget_orders()
        is_gap = self._jump != 1
        batch, self._jump = agents.turn(seconds, self._jump, self._backstop), 1.0
        self._save_value()
        value = round(agents.value)
        # Without an answer, the agents start afresh at their next turn.
        if not await self._move_past_risks(value, is_gap=is_gap):
            agents.take(await self._access.execute(batch))
            await self._move_index(value)
        return agents.rejected

    @property
    def _has_backstop(self) -> bool:
        return self._index is not None and not self._is_in_past

    def _backstop(self, value: int) -> list[CommandRecord]:
        if not self._has_backstop:
            return []
        assert self._index is not None
        return backstop(OrderRules(self._status), self._exit_rate, self._index.price, value)

    async def _move_past_risks(self, value: int, *, is_gap: bool) -> bool:
        """Move a contract's price to ``value`` if a trigger or a liquidation is on the way; returns whether it was.

        The agents would skip that price.  In a live market they may, since users' orders must not change its course.
        """
        if self.is_live and not is_gap:
            return False
        status = self._status
        if not (self._index and status.last_price):
            return False
        rules = OrderRules(status)
        risks = await self._access.risks(status)
        if not (
            rules.allows(value) and risks.has_price_within(rules.ticks(status.last_price), self._index.price, value)
        ):
            return False
        try:
            mover = PriceMover(self._access, self.symbol, self._index, is_live=self.is_live)
            await mover.move([rules.price_text(value)], is_gap=is_gap)
        except RefusedError:
            # Users' orders can be the cause, and must not hold the mark back.
            await self._move_index(value)
            raise
        for batch in batches_of(self._backstop(value)):
            await self._access.execute(batch)
        return True


def _ticks_of(price: str, listed: pb.Instrument) -> int:
    return max(1, int(Decimal(price) / Decimal(listed.tick_size)))


class RecordedOrders(InstrumentFlow):
    """A recording, all in one account.  The file ``bookmark`` has the number of its commands that were sent."""

    def __init__(self, symbol: str, recording: Recording, speed: float, bookmark: Path, on_event: OnEvent) -> None:
        super().__init__(symbol, _RECORDED_TURN_S, on_event)
        self._recording, self._speed, self._bookmark = recording, speed, bookmark
        self._sent = int(bookmark.read_text(encoding="utf-8") or 0) if bookmark.exists() else 0
        self._time_s = recording.times_s[min(self._sent, len(recording.times_s) - 1)]
        self._needs_funds = False
        #: Only in a contract.
        self._prices: RecordedPrices | None = None
        #: Only for market data, from the first turn on.
        self._commands: RecordedCommands | None = None

    def _first_price(self, listed: pb.Instrument) -> int:
        self._prices = self._prices or RecordedPrices(self._recording, listed)
        return self._prices.price_after(self._sent)

    def _enter(self, status: pb.InstrumentStatusResponse) -> None:
        self._needs_funds = status.instrument.HasField("assets")

    async def turn(self, seconds: float) -> Iterable[str]:
        """See :class:`InstrumentFlow`."""
        times_s = self._recording.times_s
        if self._sent >= len(times_s):
            self._say_once(f"the recording has ended; remove {self._bookmark} to play it again at the next start")
            return ()
        if self._needs_funds:
            assets = self._instrument.assets
            await self._fill_up(self._account, dict.fromkeys((assets.base, assets.quote), _RECORDED_STAKE))
            self._needs_funds = False
        if self._recording.is_market_data and not self._commands:
            self._commands = await self._catch_up()
        self._time_s += seconds * self._speed
        rejected = list[str]()
        # A turn that stands for several, as in an advance, may send as much as those would.
        for _ in range(max(1, round(seconds / _RECORDED_TURN_S))):
            first = self._sent
            self._sent = bisect_right(times_s, self._time_s, first, min(first + _MAX_RECORDED, len(times_s)))
            if self._sent == first:
                break
            rejected += await self._send(first)
            if self._prices:
                await self._move_index(self._prices.price_after(self._sent))
        return rejected

    async def _catch_up(self) -> RecordedCommands:
        """Find the recording's open orders after the commands that were sent before a restart."""
        commands = RecordedCommands(instrument_of(self._instrument), self._account)
        for positions in batched(range(self._sent), _MAX_RECORDED, strict=False):
            commands.for_rows(map(self._recording.row, positions))
            await asyncio.sleep(0)  # a day takes seconds, in which the venue must go on
        return commands

    async def _send(self, first: int) -> list[str]:
        # Before they are sent: a command that is left out does less harm than one that is executed twice.
        self._bookmark.write_text(str(self._sent), encoding="utf-8")
        rows = map(self._recording.row, range(first, self._sent))
        if self._commands:
            commands = self._commands.for_rows(rows).commands
        else:
            commands = [command_of(row, self.symbol, self._account) for row in rows]
        if not first:  # an earlier play has used the same ids
            commands.insert(0, pb.Command(account=self._account, cancel_all=pb.CancelAll(symbol=self.symbol)))
        rejected = []
        for batch in batched(commands, _MAX_SENT, strict=False):
            rejected += await self._access.send(batch)
        return rejected
