"""An order flow that follows a file of candles.

Rules of this file.  The price is a function of the venue's time, which :mod:`candle_path` draws.  A turn trades the
outline of the path since the turn before, and more of it where users' orders would notice.  The venue's time is the
file's plus a shift, which changes only at a start.  A moment that is late is traded at once, but never after its candle
has ended.
"""

import re
from bisect import bisect_left, bisect_right
from collections.abc import Iterable, Sequence
from contextlib import suppress
from decimal import Decimal
from itertools import groupby
from operator import attrgetter
from pathlib import Path
from typing import Final, NamedTuple

from matchengine.errors import BusyError, MatchEngineError, RefusedError
from matchengine.exchange.instruments import Instrument
from matchengine.gateways.web.market.candles import INTERVALS
from matchengine.gateways.web.market.recorded_sums import SUM_DECIMALS, CandleSums, ClosedCandle, RecordedSums
from matchengine.gateways.web.server.numbers import NS_IN_MS
from matchengine.up.flows.bookmarks import read_bookmark, write_bookmark
from matchengine.up.flows.candle_file import CandleFile, FileCandle
from matchengine.up.flows.candle_path import CLOSE, CandlePaths, PricePath, VolumePath, outline
from matchengine.up.flows.clock import EagerTimer, VenueClock
from matchengine.up.flows.events import OnEvent
from matchengine.up.flows.file_dates import FileDates, StoppedAt
from matchengine.up.flows.flows import InstrumentFlow
from matchengine.up.flows.mark_path import MarkPath
from matchengine.up.flows.market_access import MarketView
from matchengine.up.flows.mover_batch import MarketModel
from matchengine.up.flows.node_access import NodeAccess
from matchengine.up.flows.order_rules import MAX_PARTS, OrderRules
from matchengine.up.flows.price_mover import PriceMover
from matchengine.up.flows.quiet_run import QuietRun
from matchengine.up.flows.served_past import ServedPast, UntradedCandles, untraded_candles
from matchengine.up.flows.stages import needs_stages, stage_length, with_limits_passed
from matchengine.up.venue_file.model import CandleFlow
from matchengine.util.times import MINUTE_MS
from matchengine.v1 import exchange_pb2 as pb

CANDLES_ENDED: Final = "the candles have ended"
_TURN_S: Final = 1.0
#: The close is reached so long before the end, so that a busy machine or an election does not make it miss its candle.
_CLOSE_MS: Final = 5000
#: So long before the end, the close is traded again if a user has traded since.  A test venue needs only a millisecond.
_LAST_LOOK_MS: Final = 250
#: The past completes a candle that could end before the nodes have started.
_START_MS: Final = 30_000
_MOMENTS: Final = CLOSE + 1
_BOOKMARK: Final = re.compile(r"(-?\d+) (-?\d+) (-?\d+) (\d+) (\d+)( moments)?")
#: A bookmark of release 0.6.0 or earlier counts the four prices.  Its unfinished candle continues from the open.
_MOMENTS_BY_PRICES: Final = {2: 1, 3: 1, 4: _MOMENTS}
_TIME: Final = attrgetter("time_ms")


def offset_of(moment: int, length_ms: int) -> int:
    """The milliseconds from the beginning of a candle to one of its moments."""
    close_ms = length_ms - min(_CLOSE_MS, length_ms // 4)
    return close_ms * moment // CLOSE


class _Progress(NamedTuple):
    """The numbers in a bookmark."""

    shift_ms: int
    candle_ms: int
    passed: int
    lots: int


class PlayedCandles(NamedTuple):
    """What a flow plays.  The venue's time is that of the ``file`` plus ``shift_ms``."""

    file: CandleFile
    shift_ms: int
    tick: Decimal
    lot: Decimal
    #: In ticks, where the path is now, whatever users have traded.
    price: int


class FollowedCandles(InstrumentFlow, EagerTimer):
    """Trades the candles of ``file``, whose volumes count in ``lot``.  The file ``bookmark`` has its progress."""

    _rules: OrderRules
    #: Of the latest candle, from :meth:`_present` on.
    _at: int
    _model: MarketModel
    _path: PricePath
    _volume: VolumePath

    def __init__(
        self, symbol: str, flow: CandleFlow, file: CandleFile, lot: str, bookmark: Path, on_event: OnEvent
    ) -> None:
        super().__init__(symbol, _TURN_S, on_event)
        self._bookmark = bookmark
        self._candles = file.candles
        self._lot = Decimal(lot)
        length_ms = self._length_ms = INTERVALS[file.interval]
        self.dates = FileDates(symbol, flow, file, self._stopped_at)
        self._flow = flow
        self._paths = CandlePaths(self._candles, flow.seed)
        self._sums = file.sums
        self._recorded_sums = RecordedSums(bookmark.parent, symbol)
        #: Those whose sums are not recorded yet.
        self._closed: list[ClosedCandle] = []
        self._offsets_ms = [offset_of(moment, length_ms) for moment in range(_MOMENTS)]
        #: The file's time of the latest candle, how many of its moments are passed, and the lots traded in it.
        self._candle_ms, self._passed, self._lots = self.dates.live_ms, 0, 0
        self._has_book = self._has_ended = False
        self._has_resumed = False
        self._is_resting = False
        #: Only while turns are written ahead.
        self._run: QuietRun | None = None
        #: Whether the gateway can take a :meth:`served_past`.
        self.may_serve_past = False
        #: See :class:`MarketModel`.
        self.has_deep_book = False
        self._untraded: UntradedCandles | None = None

    @property
    def _file(self) -> CandleFile:
        return CandleFile(self.dates.interval, self._candles, self._sums)

    def played(self) -> PlayedCandles:
        """The candles, and how far they have come.  Only after the first turn."""
        candle, offset_ms = self._present()
        price = candle.close if offset_ms >= self._length_ms else self._path.price_at(max(self._passed - 1, 0))
        tick = Decimal(self._instrument.tick_size)
        return PlayedCandles(self._file, self.dates.shift_ms or 0, tick, self._lot, price)

    def prices_at(self, times_ms: Iterable[int]) -> list[int]:
        """The path's prices in ticks at these times of the venue, which may lie ahead.  Only after the first turn."""
        file_times_ms = (each - (self.dates.shift_ms or 0) for each in times_ms)
        prices = []
        for at, in_candle in groupby(file_times_ms, self._candle_at):
            path = self._paths.price_path(at)
            volume = self._volume_path(at)
            for file_ms in in_candle:
                moment = max(0, bisect_right(self._offsets_ms, file_ms - path.candle.time_ms) - 1)
                prices.append(path.price_at(volume.traded_moment(moment)))
        return prices

    def rest(self) -> None:
        """While nobody looks at the market, take only the turns of a past, and lay no book."""
        self._is_resting = True

    def wake(self) -> None:
        """End a rest.  The next turn is due at once."""
        if self._is_resting:
            self._is_resting = False
            self._turned_ns = 0

    # --- times -----------------------------------------------------------------------------

    def plan_past(self, end_ns: int) -> int:
        """See :class:`InstrumentFlow`."""
        for path in self._bookmark, self._recorded_sums.path:  # of a start that was interrupted
            path.unlink(missing_ok=True)
        begin_ns = self.dates.plan_past(end_ns)
        self._untraded = untraded_candles(self._file, self.dates, self._lot) if self.may_serve_past else None
        if self._untraded is None:
            return begin_ns
        if self._sums:
            self._recorded_sums.add(self._untraded.closed_spans())
        return self._untraded.end_ms * NS_IN_MS - 1

    def served_past(self) -> ServedPast | None:
        """What the flow has left out of its past, if anything.  Only after the past."""
        return ServedPast(self._untraded, self._rules) if self._untraded else None

    def _saved(self) -> _Progress | None:
        """The bookmark, unless it is of another file."""
        saved = _BOOKMARK.match(read_bookmark(self._bookmark))
        if not saved or int(saved[1]) != self.dates.first_ms:
            return None
        _, shift_ms, candle_ms, passed, lots = map(int, saved.groups()[:5])
        if not saved[6]:
            passed = _MOMENTS_BY_PRICES.get(passed, passed)
        return _Progress(shift_ms, candle_ms, passed, lots)

    def _stopped_at(self) -> StoppedAt | None:
        if saved := self._saved():
            return StoppedAt(saved.candle_ms + self._length_ms * (saved.passed == _MOMENTS), saved.shift_ms)
        return None

    def _resume(self, shift_ms: int) -> None:
        """Continue inside the candle of the bookmark, if that has kept its time at the venue."""
        self._has_resumed = True
        self._candle_ms = self.dates.live_ms
        saved = self._saved()
        if saved and saved.shift_ms == shift_ms and self._status.last_price:
            _, self._candle_ms, self._passed, self._lots = saved

    def _next_turn_ns(self) -> int:
        clock, shift_ms = self._clock, self.dates.shift_ms
        if self._has_ended:
            return 0
        if shift_ms is None:
            return super()._next_turn_ns()
        turned_ms = self._turned_ns // NS_IN_MS - shift_ms
        at = bisect_right(self._candles, turned_ms, key=_TIME)
        if at and (offset_ms := self._next_offset_ms(turned_ms - self._candles[at - 1].time_ms)) is not None:
            next_ms = self._candles[at - 1].time_ms + offset_ms
        elif at < len(self._candles):
            next_ms = self._candles[at].time_ms + (self._next_offset_ms(-1) or 0)
        elif turned_ms < self.dates.end_ms:
            next_ms = self.dates.end_ms
        else:  # the end has come in the past, or while the market took no orders
            return super()._next_turn_ns()
        if self._is_resting:
            return (next_ms + shift_ms) * NS_IN_MS
        return min((next_ms + shift_ms) * NS_IN_MS, clock.goal_ns if self._is_advancing else super()._next_turn_ns())

    @property
    def _is_advancing(self) -> bool:
        return self._clock.goal_ns > self._turned_ns

    def _next_offset_ms(self, after_ms: int) -> int | None:
        """The next time within a candle that needs a turn, if there is one."""
        margin_ms = 1 if isinstance(self._clock, VenueClock) else min(_LAST_LOOK_MS, self._length_ms // 8)
        last_look_ms = self._length_ms - margin_ms
        if after_ms >= last_look_ms:
            return None
        # A running clock has regular turns besides these, and nobody trades in a past.
        needs_all = self._is_advancing and not (self._is_in_past or self._is_resting)
        offsets_ms: list[int] = [*(self._offsets_ms if needs_all else (0, self._offsets_ms[CLOSE])), last_look_ms]
        next_ms = offsets_ms[bisect_right(offsets_ms, after_ms)]
        if not (self._is_advancing or self._is_resting):
            return next_ms
        # Nobody can act during an advance, so the moments of one candle and one minute share a turn.
        minute_end_ms = (next_ms // MINUTE_MS + 1) * MINUTE_MS
        return offsets_ms[bisect_left(offsets_ms, minute_end_ms) - 1]

    # --- turns -----------------------------------------------------------------------------

    def _first_price(self, listed: pb.Instrument) -> int:  # noqa: ARG002 - the candles are in its ticks
        return self._candles[bisect_right(self._candles, self.dates.live_ms, key=_TIME) - 1].open

    def _enter(self, status: pb.InstrumentStatusResponse) -> None:
        self._rules, self._has_book = OrderRules(status), False
        # An older venue may have kept another lot than its file has.
        if (lot := Decimal(status.instrument.lot_size)) != self._lot:
            self._candles = [each._replace(volume=round(each.volume * self._lot / lot)) for each in self._candles]
            self._lot = lot
            self._paths = CandlePaths(self._candles, self._flow.seed)

    async def look(self) -> bool:
        """See :class:`InstrumentFlow`.  A price cannot be made to order in an auction."""
        return await super().look() and self._status.rules.phase == pb.PHASE_CONTINUOUS

    async def turn(self, seconds: float) -> Iterable[str]:  # noqa: ARG002
        """See :class:`InstrumentFlow`."""
        if not self._turned_ns:  # the first turn after a start, which lays the book
            self._has_book = False
        candle, offset_ms = self._present()
        mark_path = self._present_mark_path(offset_ms)
        mover = PriceMover(
            self._access, self.symbol, self._index, model=self._model, mark_path=mark_path, is_live=self.is_live
        )
        try:
            if 0 <= offset_ms < self._length_ms:
                await self._trade_until(mover, self._moment_at(offset_ms), mark_path)
            if self._status.last_price and not self._has_book:
                await mover.move([])
                self._has_book = True
        except BusyError:
            raise
        except (RefusedError, ValueError) as error:
            self._say_once(f"the flow skips some prices in the file: {error}", kind="left out")
        if self._index and mark_path:  # the mark has a close of its own
            await self._move_index(self._index.price, self._present_mark_path(offset_ms))
        if self._is_at_end(candle, offset_ms):
            self._has_ended = True
            bookmarks = f"{self._bookmark} and all other *{self._bookmark.suffix}"
            self._say_once(f"{CANDLES_ENDED}; remove {bookmarks} to play them again at the next start")
        return ()

    def _present(self) -> tuple[FileCandle, int]:
        """The latest candle that has begun, or else the first, and the time since its beginning.  Draws its paths."""
        now_ms = self._clock.now_ns() // NS_IN_MS
        shift_ms = self.dates.resume(now_ms)
        if not self._has_resumed:
            self._resume(shift_ms)
        file_ms = now_ms - shift_ms
        at = self._candle_at(file_ms)
        candle = self._candles[at]
        if not self._has_book or candle is not self._path.candle:
            self._at = at
            pivot = self._paths.pivot(at) if self._flow.spread_ticks == 1 else 0
            self._model = MarketModel(self._flow.fills == "through", pivot, self.has_deep_book)
            self._path = self._paths.price_path(at)
            self._volume = self._volume_path(at)
        offset_ms = file_ms - candle.time_ms
        if self._is_in_past and self._length_ms - offset_ms < min(_START_MS, self._length_ms // 2):
            offset_ms = max(offset_ms, self._offsets_ms[-1])
        if 0 <= offset_ms < self._length_ms and candle.time_ms != self._candle_ms:
            self._candle_ms, self._passed, self._lots = candle.time_ms, 0, 0
        return candle, offset_ms

    def _candle_at(self, file_ms: int) -> int:
        return max(0, bisect_right(self._candles, file_ms, key=_TIME) - 1)

    def _volume_path(self, at: int) -> VolumePath:
        candle = self._candles[at]
        # Unless there is a crash, not the smallest order at the low itself, from which the low could be computed.
        return self._paths.volume_path(at, self._rules.min_lots(min(candle.low, candle.open // 2 + 1)))

    def _present_mark_path(self, offset_ms: int) -> MarkPath | None:
        if not 0 <= offset_ms < self._length_ms:
            return None
        return self._mark_path_at(self._path.candle, self._rules.instrument, has_closed=self._passed > CLOSE)

    def _mark_path_at(self, candle: FileCandle, contract: Instrument, *, has_closed: bool) -> MarkPath | None:  # noqa: ARG002
        """The path of the mark during a candle; only a contract with files of marks has one."""
        return None

    def _is_at_end(self, candle: FileCandle, offset_ms: int) -> bool:
        return candle.time_ms + offset_ms >= self.dates.end_ms and not self._is_in_past

    def _moment_at(self, offset_ms: int) -> int:
        return max(self._passed - 1, self._volume.traded_moment(bisect_right(self._offsets_ms, offset_ms) - 1))

    async def _trade_until(self, mover: PriceMover, moment: int, mark_path: MarkPath | None) -> None:
        try:
            prices, last = await self._trade_stages(mover, moment)
            await self._trade(mover, self._trades(prices, last, self._volume.lots_at(moment)))
        except RefusedError:
            # Users' orders can be the cause, and must not hold the mark back.
            await self._move_index(self._path.price_at(moment), mark_path)
            raise
        self._pass(moment)
        self._save()

    def _pass(self, moment: int) -> None:
        if self._sums and self._passed <= CLOSE == moment:
            volume = round(self._path.candle.volume * self._lot * 10**SUM_DECIMALS)
            sums = CandleSums.unpack(self._sums[self._at])._replace(volume=volume)
            start_ms = self._candle_ms + (self.dates.shift_ms or 0)
            self._closed.append(ClosedCandle(start_ms, start_ms + self._length_ms, sums))
        self._passed = moment + 1

    async def _trade_stages(self, mover: PriceMover, moment: int) -> tuple[list[int], int]:
        """Trade the path as far as it concerns users' orders.  Returns the outline of the rest, and the last price."""
        whole = self._outline_until(moment)
        last = self._rules.ticks(self._status.last_price)
        after = max(self._passed - 1, 0)
        # Strangers' orders must not delay the mark of a live contract.
        if after == moment or (self.is_live and self._index):
            return whole, last
        view = await self._view_for_stages(mover)
        if not needs_stages(view, last, whole):
            return whole, last
        prices = [self._path.price_at(after), *self._path.prices(after, moment)]
        length = 1  # the open may follow a gap
        while 0 < length < len(prices):
            await self._trade(mover, self._trades(outline(prices[:length]), view.last_price))
            start = prices[length - 1]
            prices = prices[length:]
            view = await self._view_for_stages(mover)
            length = stage_length(view, start, prices)
        return outline(prices), view.last_price

    async def _view_for_stages(self, mover: PriceMover) -> MarketView:
        view = await mover.view()
        return with_limits_passed(view) if self._model.fills_through else view

    async def _trade(self, mover: PriceMover, trades: Sequence[tuple[int, int]]) -> None:
        if trades:
            path = [self._rules.price_text(price) for price, _ in trades]
            quantities = [self._rules.quantity_text(lots) for _, lots in trades]
            await mover.move(path, quantities, is_gap=not self._lots)
            self._lots += sum(lots for _, lots in trades)
            self._has_book = True

    def _save(self) -> None:
        if self._closed:
            self._recorded_sums.add(self._closed)
            self._closed.clear()
        numbers = (self.dates.first_ms, self.dates.shift_ms, self._candle_ms, self._passed, self._lots)
        write_bookmark(self._bookmark, " ".join(map(str, numbers)) + " moments")

    def _outline_until(self, moment: int) -> list[int]:
        """The prices that lead to a moment.  A moment that is passed has its price, since a user may have traded."""
        path = self._path
        if moment == 0 or moment < self._passed:
            return [path.price_at(moment)]
        if self._passed:
            return path.outline(self._passed - 1, moment)
        return [path.candle.open, *path.outline(0, moment)]

    def _trades(self, prices: Sequence[int], last: int, volume: int = 0) -> list[tuple[int, int]]:
        """Prices and lots that follow the price ``last``, and bring the candle's volume up to ``volume``."""
        rules = self._rules
        candle = self._path.candle
        # A candle without a trade has the price before it.
        has_trades = candle.low < candle.high or candle.volume >= rules.min_lots(candle.open)
        if self._index and self._index.price != last:
            last = 0  # a user's trade at the next price does not take the index there
        trades = []
        traded = self._lots
        for at, drawn in enumerate(prices):
            is_in_file = drawn in (candle.open, candle.high, candle.low, candle.close)
            price = drawn if is_in_file else rules.rounded(drawn, -1)
            # The open has the smallest size, which is the same whatever follows.
            share = (volume - traded) // (len(prices) - at) if traded else 0
            min_lots = rules.min_lots(price)
            if share >= min_lots or price != last or (has_trades and not traded):
                lots = min(max(share, min_lots), MAX_PARTS * rules.max_lots(price))
                trades.append((price, lots))
                last = price
                traded += lots
        return trades

    # --- turns that concern no user ----------------------------------------------------------

    async def prepare_writing(self) -> None:
        """See :class:`clock.EagerTimer`.  An ordinary turn needs more orders than a run, which shifts all later ids."""
        if isinstance(self._access, NodeAccess):
            with suppress(MatchEngineError):  # the ordinary turn reports it
                await self._access.prepare_private_view()

    def write_ahead(self) -> bool:
        """See :class:`clock.EagerTimer`."""
        run = self._run = self._run or self._begin_run()
        if run is None:
            return False
        candle, offset_ms = self._present()
        if self._is_at_end(candle, offset_ms):
            return False
        if 0 <= offset_ms < self._length_ms and not self._write_until(run, offset_ms):
            return False
        self._turned_ns = self._clock.now_ns()
        return True

    def _write_until(self, run: QuietRun, offset_ms: int) -> bool:
        """Whether the run has taken the trades up to a time in the present candle."""
        index = self._index
        mark_path = self._present_mark_path(offset_ms)
        if index and mark_path and not run.are_clear([index.mark, mark_path.mark.low, mark_path.mark.high]):
            return False
        moment = self._moment_at(offset_ms)
        trades = self._trades(self._outline_until(moment), run.last_price, self._volume.lots_at(moment))
        is_last_turn = self._clock.now_ns() >= self._clock.goal_ns and not self._is_resting
        if trades and not run.write(trades, self._model, mark_path, with_book=is_last_turn):
            return False
        self._pass(moment)
        self._lots += sum(lots for _, lots in trades)
        if index and mark_path:  # the mark has a close of its own
            run.move_index([index.price], self._present_mark_path(offset_ms))
        return True

    def _begin_run(self) -> QuietRun | None:
        """None unless the flow is trading in a market that is as it has left it."""
        access = self._access
        is_trading = self._turned_ns and self._has_book and not self._is_waiting
        # A run has no backstop, which a live contract needs.
        if self.is_live or not (is_trading and isinstance(access, NodeAccess)):
            return None
        view = access.private_view(self._instrument.instrument)
        if view is None or view.status.instrument != self._instrument:
            return None
        return QuietRun(access, view, self._index) if view.status.rules.phase == pb.PHASE_CONTINUOUS else None

    def end_writing(self) -> None:
        """See :class:`clock.EagerTimer`."""
        if self._run is not None:
            self._run.end(with_book=not self._is_resting)
            # Before the wait: after a kill, the flow must not trade candles again that the log already has.
            self._save()

    async def wait_written(self) -> None:
        """See :class:`clock.EagerTimer`."""
        run = self._run
        self._run = None
        if run is None:
            return
        try:
            self._say_rejections(await run.wait())
        except MatchEngineError as error:
            await self._wait_after(error)
