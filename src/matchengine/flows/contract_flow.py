"""A contract that follows files of candles, and perhaps of marks and of funding rates.

Rules of this file.  A funding's rate is set only shortly before it is paid, because it sums up the hours until then.
"""

from __future__ import annotations

import math
from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from msgspec.structs import replace

from matchengine.errors import MatchEngineError
from matchengine.exchange.decimals import mark_decimals, marks_per_tick
from matchengine.exchange.instruments import Instrument
from matchengine.flows.candle_file import CandleFile, read_marks
from matchengine.flows.candle_flow import FollowedCandles
from matchengine.flows.candle_path import CLOSE
from matchengine.flows.contract_index import ContractIndex
from matchengine.flows.events import OnEvent, VenueEvent
from matchengine.flows.funding_file import HOUR_MS, read_funding
from matchengine.flows.mark_path import MarkCandles, MarkPath
from matchengine.flows.market_access import MarketAccess
from matchengine.flows.order_rules import OrderRules
from matchengine.gateways.web.futures.mark_history import MarkHistory
from matchengine.gateways.web.server.numbers import NS_IN_MS
from matchengine.venue_file.model import CandleFlow, InstrumentEntry, name_of_files

#: So long before a funding, its rate is set.  That outlasts an election.
_NOTICE_MS: Final = 60_000


class FollowedContract(FollowedCandles):
    """Trades the candles of ``file`` in the contract of ``entry``, and reads the other files of ``flow``."""

    _index: ContractIndex

    def __init__(
        self, entry: InstrumentEntry, flow: CandleFlow, file: CandleFile, bookmark: Path, on_event: OnEvent
    ) -> None:
        hours: int = entry.contract["funding_hours"] if entry.contract and flow.funding else 0
        self._period_ms = hours * HOUR_MS
        if flow.funding:  # the files' fundings have to fall on the venue's
            flow = replace(flow, align_s=math.lcm(flow.align_s or 1, self._period_ms // 1000))
        super().__init__(entry.symbol, flow, file, entry.lot, bookmark, on_event)
        span_ms = range(self.dates.first_ms, self.dates.end_ms)
        self._rates = read_funding(flow.funding, hours, span_ms, on_event) if flow.funding else {}
        #: The venue's time of the funding whose rate was set last.
        self._funding_ms: int | None = None
        self._marks: MarkCandles | None = None
        if flow.marks:
            self._marks = MarkCandles(name_of_files(flow.marks), file, read_marks(flow, entry, on_event), on_event)
        self._mark_path: MarkPath | None = None
        self._history = MarkHistory(bookmark.parent, entry.symbol)
        if assumptions := [*_assumptions(flow)]:
            on_event(VenueEvent("warning", f"{entry.symbol}: {'; '.join(assumptions)}"))

    def plan_past(self, end_ns: int) -> int:
        """See :class:`flows.InstrumentFlow`."""
        self._history.path.unlink(missing_ok=True)  # of a start that was interrupted
        return super().plan_past(end_ns)

    async def lead(self, index: ContractIndex, access: MarketAccess) -> None:
        """See :class:`flows.InstrumentFlow`.  A mark from a file stays, and does not tell where the price has been."""
        status = await access.status(self.symbol)
        rules = OrderRules(status)
        if self._marks and status.last_price and await index.read(access, rules.instrument):
            self._index = index
            index.price = rules.ticks(status.last_price)
        else:
            await super().lead(index, access)

    # --- marks -----------------------------------------------------------------------------

    async def turn(self, seconds: float) -> Iterable[str]:
        """See :class:`flows.InstrumentFlow`."""
        if self._marks or self._history.path.exists():
            self._index.on_marks = self._record
        if self._is_live:  # otherwise it has no backstop
            self._warn_of_backstop(await self._access.exit_rate(self._rules.instrument))
        with self._on_mark_path() as path:
            rejections = await super().turn(seconds)
            if path:
                path.is_closed = self._has_closed(path)
                await self._move_index(self._index.price)
        return rejections

    def write_ahead(self) -> bool:
        """See :class:`clock.EagerTimer`."""
        if self._due_funding_ms() is not None:
            return False
        run = self._run = self._run or self._begin_run()
        if run is None:
            return False
        with self._on_mark_path() as path:
            if path and not run.are_clear([self._index.mark, path.mark.low, path.mark.high]):
                return False
            is_written = super().write_ahead()
            if path and is_written:
                path.is_closed = self._has_closed(path)
                run.move_index([self._index.price])
        return is_written

    @contextmanager
    def _on_mark_path(self) -> Iterator[MarkPath | None]:
        """Only for one turn, so that a control between two turns takes the mark to its own price."""
        self._index.mark_path = self._present_mark_path()
        try:
            yield self._index.mark_path
        finally:
            self._index.mark_path = None

    def _present_mark_path(self) -> MarkPath | None:
        if self._marks is None:
            return None
        candle, offset_ms = self._present()
        if not 0 <= offset_ms < self._length_ms:
            return None
        if self._mark_path and candle.time_ms <= self._mark_path.last_ms:
            return self._mark_path
        path = self._mark_path = self._marks.path_at(candle, marks_per_tick(self._rules.instrument))
        if path:  # a restart may be after its close
            path.is_closed = self._has_closed(path)
        return path

    def _has_closed(self, path: MarkPath) -> bool:
        return self._candle_ms == path.last_ms and self._passed > CLOSE

    def _record(self, contract: Instrument, marks: Sequence[int]) -> None:
        if path := self._index.mark_path:
            marks = path.shown(marks)
        self._history.add(self._clock.now_ns() // NS_IN_MS, marks, mark_decimals(contract))

    # --- funding ---------------------------------------------------------------------------

    def due_ns(self) -> int:
        """See :class:`clock.Timer`.  After a failure, the next turn tries the rate again."""
        turn_ns = super().due_ns()
        if self._funding_ms is None:
            return turn_ns
        return min(turn_ns, (self._funding_ms + self._period_ms - _NOTICE_MS) * NS_IN_MS)

    async def run_due(self) -> None:
        """See :class:`clock.Timer`."""
        await super().run_due()
        funding_ms = self._due_funding_ms()
        if funding_ms is None:
            return
        file_ms = funding_ms - self.dates.resume(self._clock.now_ns() // NS_IN_MS)
        self._funding_ms = None
        try:
            contract = OrderRules(await self._access.status(self.symbol)).instrument
            await self._access.set_funding_rate(contract, self._rates.get(file_ms - file_ms % self._period_ms, 0))
            self._funding_ms = funding_ms
        except MatchEngineError as error:
            await self._wait_after(error)

    def _due_funding_ms(self) -> int | None:
        """The venue's time of the latest funding whose rate may be known, unless that rate is set."""
        if not self._period_ms:
            return None
        known_ms = self._clock.now_ns() // NS_IN_MS + _NOTICE_MS
        funding_ms = known_ms - known_ms % self._period_ms
        return None if funding_ms == self._funding_ms else funding_ms


def _assumptions(flow: CandleFlow) -> Iterator[str]:
    if not flow.marks:
        yield "without files of `marks`, the mark follows the last price, so every wick can liquidate"
    if not flow.funding:
        yield "without files of `funding`, the funding rate is constant"
