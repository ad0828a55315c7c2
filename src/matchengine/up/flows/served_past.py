"""The distant past of a backtest, which the gateway serves from the files, because trading it would take long.

Rules of this file.  A candle counts wholly at its beginning.  No candle from ``end_ms`` on is known here.
"""

from bisect import bisect_left
from collections.abc import Iterator, Mapping
from decimal import Decimal
from itertools import pairwise
from operator import attrgetter
from typing import Final, NamedTuple

from matchengine.exchange.futures.contracts import FUNDING_DECIMALS, KEPT_FUNDINGS
from matchengine.gateways.web.futures.mark_history import MarkHistory
from matchengine.gateways.web.market.candles import INTERVALS, interval_start
from matchengine.gateways.web.market.recorded_sums import SUM_DECIMALS, CandleSums, ClosedCandle, sum_text
from matchengine.gateways.web.server.numbers import NS_IN_MS, milliseconds, plain
from matchengine.up.flows.candle_file import CandleFile, FileCandle
from matchengine.up.flows.file_dates import FileDates
from matchengine.up.flows.funding_file import HOUR_MS
from matchengine.up.flows.order_rules import OrderRules
from matchengine.v1.futures_pb2 import Contract, PastFunding
from matchengine.v1.journal_pb2 import Candle

#: The end of a past is traded, so that a bot finds about the 1,000 recent trades that it can ask for.
TRADED_CANDLES: Final = 300
#: A traded past prints the four prices of each candle.
_TRADES_IN_CANDLE: Final = 4
_TIME: Final = attrgetter("time_ms")


class UntradedCandles(NamedTuple):
    """The venue's time is that of the ``file`` plus ``shift_ms``.  The trading begins at the venue's ``end_ms``."""

    file: CandleFile
    shift_ms: int
    end_ms: int
    lot: Decimal

    def start_ms(self, position: int) -> int:
        """When a candle begins at the venue."""
        return self.file.candles[position].time_ms + self.shift_ms

    def count_before(self, time_ms: int) -> int:
        """How many candles begin before a time of the venue."""
        return bisect_left(self.file.candles, time_ms - self.shift_ms, key=_TIME)

    def sums(self, part: slice) -> CandleSums:
        """The sums of some candles, of files that have them."""
        lots = sum(each.volume for each in self.file.candles[part])
        return CandleSums.total(self.file.sums[part])._replace(volume=_in_sum_units(lots * self.lot))

    def closed_spans(self) -> Iterator[ClosedCandle]:
        """The records that :class:`RecordedSums` needs for each longer candle in which the trading begins."""
        cuts_ms = {self.start_ms(0), self.end_ms, *(interval_start(each, self.end_ms) for each in INTERVALS)}
        for start_ms, end_ms in pairwise(sorted(cuts_ms)):
            part = slice(self.count_before(start_ms), self.count_before(end_ms))
            yield ClosedCandle(start_ms, end_ms, self.sums(part))


def untraded_candles(file: CandleFile, dates: FileDates, lot: Decimal) -> UntradedCandles | None:
    """The candles of a planned past that precede the last ``TRADED_CANDLES``; None if it has no more than these."""
    first = bisect_left(file.candles, dates.live_ms - dates.past_ms, key=_TIME)
    end = bisect_left(file.candles, dates.live_ms, key=_TIME) - TRADED_CANDLES
    if end <= first or dates.shift_ms is None:
        return None
    distant = CandleFile(file.interval, file.candles[first:end], file.sums[first:end])
    return UntradedCandles(distant, dates.shift_ms, file.candles[end].time_ms + dates.shift_ms, lot)


class ServedPast:
    """A :class:`DistantPast`.  A contract has ``marks``, and perhaps the ``rates`` of its files by their times."""

    def __init__(
        self,
        untraded: UntradedCandles,
        rules: OrderRules,
        marks: MarkHistory | None = None,
        rates: Mapping[int, int] | None = None,
    ) -> None:
        self._untraded = untraded
        self._candles = untraded.file.candles
        self._rules = rules
        self._marks = marks
        self._rates = rates
        self._fundings: list[PastFunding] | None = None

    def price_before(self, time_ms: int) -> str:
        """See :class:`DistantPast`."""
        count = self._untraded.count_before(time_ms)
        return self._rules.price_text(self._candles[count - 1].close) if count else ""

    def candles(self, since_ms: int, end_ms: int, length_ms: int, limit: int) -> list[Candle]:
        """See :class:`DistantPast`."""
        untraded = self._untraded
        position = untraded.count_before(since_ms)
        end = untraded.count_before(end_ms)
        found = list[Candle]()
        while position < end and len(found) < limit:
            start_ms = since_ms + (untraded.start_ms(position) - since_ms) // length_ms * length_ms
            following = min(end, untraded.count_before(start_ms + length_ms))
            found.append(self._candle(start_ms, slice(position, following)))
            position = following
        return found

    def _candle(self, start_ms: int, part: slice) -> Candle:
        candles = self._candles[part]
        sums = self._untraded.sums(part) if self._untraded.file.sums else self._made_up_sums(candles)
        price_text = self._rules.price_text
        return Candle(
            time=start_ms * NS_IN_MS,
            open=price_text(candles[0].open),
            high=price_text(max(each.high for each in candles)),
            low=price_text(min(each.low for each in candles)),
            close=price_text(candles[-1].close),
            # A volume may have been rounded to 0, and average prices divide by the volume of any trades.
            trades=sums.trades if sums.volume else 0,
            volume=sum_text(sums.volume),
            notional=sum_text(sums.notional),
            taker_buy_volume=sum_text(sums.taker_buy_volume),
            taker_buy_notional=sum_text(sums.taker_buy_notional),
        )

    def _made_up_sums(self, candles: list[FileCandle]) -> CandleSums:
        """As if each of a candle's prices had an equal share of its volume, and takers had bought half."""
        traded = [each for each in candles if each.volume or each.low < each.high]
        lots = 0
        lots_by_prices = 0
        for each in traded:
            # Files without volumes get the smallest orders, as they do when they are traded.
            own_lots = each.volume or _TRADES_IN_CANDLE * self._rules.min_lots(each.close)
            lots += own_lots
            lots_by_prices += own_lots * (each.open + each.high + each.low + each.close)
        lot = self._untraded.lot
        tick = Decimal(self._rules.price_text(1))
        volume = _in_sum_units(lots * lot)
        notional = _in_sum_units(lots_by_prices * lot * tick / _TRADES_IN_CANDLE)
        return CandleSums(volume, notional, _TRADES_IN_CANDLE * len(traded), volume // 2, notional // 2)

    def fundings(self, contract: Contract) -> list[PastFunding]:
        """See :class:`DistantPast`."""
        if self._fundings is None:
            self._fundings = [*self._untraded_fundings(contract)]
        # If another market has begun to trade earlier, the exchange has paid fundings that ignore the files.
        paid = [each for each in contract.fundings if milliseconds(each.time) > self._untraded.end_ms]
        return [*self._fundings, *paid][-KEPT_FUNDINGS:]

    def _untraded_fundings(self, contract: Contract) -> Iterator[PastFunding]:
        assert self._marks is not None
        untraded = self._untraded
        period_ms = contract.terms.funding_hours * HOUR_MS
        first_ms = untraded.start_ms(0) + -untraded.start_ms(0) % period_ms
        first_price = self._rules.price_text(self._candles[0].open)
        for time_ms in range(first_ms, untraded.end_ms + 1, period_ms)[-KEPT_FUNDINGS:]:
            rate = contract.funding_rate
            if self._rates:
                rate = plain(Decimal(self._rates.get(time_ms - untraded.shift_ms, 0)).scaleb(-FUNDING_DECIMALS))
            (marks,) = self._marks.candles([range(time_ms, time_ms)])
            mark = marks[-1] if marks else self.price_before(time_ms) or first_price
            yield PastFunding(time=time_ms * NS_IN_MS, funding_rate=rate, mark_price=mark)


def _in_sum_units(amount: Decimal) -> int:
    return round(amount.scaleb(SUM_DECIMALS))
