"""A contract that follows files of candles, and perhaps of marks and of funding rates.

Rules of this file.  A funding's rate is set only shortly before it is paid, because it sums up the hours until then.
"""

import math
from collections.abc import Iterable, Iterator, Sequence
from decimal import Decimal
from pathlib import Path
from typing import Final

from msgspec.structs import replace

from matchengine.errors import MatchEngineError
from matchengine.exchange.decimals import mark_decimals, marks_per_tick
from matchengine.exchange.instruments import Instrument
from matchengine.gateways.web.futures.mark_history import MarkHistory
from matchengine.gateways.web.server.numbers import NS_IN_MS
from matchengine.up.flows.candle_file import CandleFile, FileCandle, mark_unit, read_marks
from matchengine.up.flows.candle_flow import FollowedCandles
from matchengine.up.flows.contract_index import ContractIndex
from matchengine.up.flows.events import OnEvent, VenueEvent
from matchengine.up.flows.funding_file import HOUR_MS, read_funding
from matchengine.up.flows.mark_path import MarkCandles, MarkPath
from matchengine.up.flows.market_access import MarketAccess
from matchengine.up.flows.order_rules import OrderRules
from matchengine.up.flows.served_past import ServedPast, UntradedCandles
from matchengine.up.venue_file.model import CandleFlow, InstrumentEntry, name_of_files

#: So long before a funding, its rate is set.  That outlasts an election.
_NOTICE_MS: Final = 60_000


class FollowedContract(FollowedCandles):
    """Trades the candles of ``file`` in the contract of ``entry``, and reads the other files of ``flow``."""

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
        self._entry = entry
        self._marks: MarkCandles | None = None
        if flow.marks:
            self._marks = MarkCandles(name_of_files(flow.marks), file, read_marks(flow, entry, on_event), on_event)
        self._history = MarkHistory(bookmark.parent, entry.symbol)
        #: False until the first turn, before which the flow lacks the venue's clock.
        self._keeps_history = False
        if assumptions := [*_assumptions(flow)]:
            on_event(VenueEvent("warning", f"{entry.symbol}: {'; '.join(assumptions)}"))

    def plan_past(self, end_ns: int) -> int:
        """See :class:`flows.InstrumentFlow`."""
        self._history.path.unlink(missing_ok=True)  # of a start that was interrupted
        begin_ns = super().plan_past(end_ns)
        if self._untraded and self._marks:
            self._record_untraded_marks(self._untraded, self._marks)
        return begin_ns

    def served_past(self) -> ServedPast | None:
        """See :class:`FollowedCandles`."""
        return ServedPast(self._untraded, self._rules, self._history, self._rates) if self._untraded else None

    async def lead(self, index: ContractIndex, access: MarketAccess) -> None:
        """See :class:`flows.InstrumentFlow`.  A mark from a file stays, and does not tell where the price has been."""
        status = await access.status(self.symbol)
        rules = OrderRules(status)
        if self._marks and status.last_price and await index.read(access, rules.instrument):
            self._index = index
            index.resume_at(rules.ticks(status.last_price))
        else:
            await super().lead(index, access)

    async def turn(self, seconds: float) -> Iterable[str]:
        """See :class:`flows.InstrumentFlow`."""
        self._keeps_history = self._keeps_history or bool(self._marks) or self._history.path.exists()
        if self.is_live:  # otherwise it has no backstop
            self._warn_of_backstop(await self._access.exit_rate(self._rules.instrument))
        return await super().turn(seconds)

    # --- marks -----------------------------------------------------------------------------

    def _mark_path_at(self, candle: FileCandle, contract: Instrument, *, has_closed: bool) -> MarkPath | None:
        return self._marks.path_at(candle, marks_per_tick(contract), has_closed=has_closed) if self._marks else None

    def record_marks(self, contract: Instrument, marks: Sequence[int]) -> None:
        """Add a move of the index to the mark's candles."""
        if self._keeps_history:
            self._history.add(self._clock.now_ns() // NS_IN_MS, marks, mark_decimals(contract))

    def _record_untraded_marks(self, untraded: UntradedCandles, marks: MarkCandles) -> None:
        unit = mark_unit(self._entry)
        tick = int(Decimal(self._entry.tick) / unit)
        moves = ((each.time_ms + untraded.shift_ms, marks.pass_candle(each, tick)) for each in untraded.file.candles)
        self._history.add_all(moves, decimals=-unit.adjusted())

    # --- funding ---------------------------------------------------------------------------

    def write_ahead(self) -> bool:
        """See :class:`clock.EagerTimer`.  A rate is set in an ordinary turn."""
        return self._due_funding_ms() is None and super().write_ahead()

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
