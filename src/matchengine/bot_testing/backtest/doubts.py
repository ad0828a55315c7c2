"""What the result of one backtest rests on, beyond its files.

Rules of this file.  A doubt appears only where this run has met it: a warning on every report would be none.  Each has
a count, and a remedy.  A doubt that has a size in money appears only if that size matters to the result.
"""

import math
from bisect import bisect_left, bisect_right
from collections import defaultdict, deque
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from datetime import timedelta
from decimal import Decimal
from itertools import pairwise
from statistics import fmean
from typing import Final, NamedTuple

import msgspec

from matchengine.bot_testing.backtest.demands import Demands, Subject, is_inside_candle, usual_length_ms
from matchengine.bot_testing.backtest.exits import find_races
from matchengine.bot_testing.backtest.inside.file_uses import BotFiles
from matchengine.bot_testing.backtest.market import MarketPlan
from matchengine.bot_testing.backtest.price_history import PriceHistory
from matchengine.bot_testing.backtest.results import Results, count_liquidations
from matchengine.bot_testing.backtest.valuation import DECIMALS
from matchengine.bot_testing.embedded.records import Fill, FuturesFill
from matchengine.gateways.web.market.candles import interval_start
from matchengine.gateways.web.market.markets import futures_name
from matchengine.gateways.web.server.numbers import ZERO, short, total
from matchengine.up.flows.candle_file import FileCandle
from matchengine.up.flows.funding_file import USUAL_PERIOD_MS
from matchengine.up.flows.mover_batch import BOOK_NOTIONAL
from matchengine.up.venue_file.model import CandleFlow
from matchengine.util.times import as_ms, from_ms, minute
from matchengine.v1 import exchange_pb2 as pb

#: The bot's fills in a candle are large if they exceed this share of the candle's volume.
_LARGE_SHARE: Final = Decimal("0.25")
#: Closes bounce if consecutive moves are correlated below this, and by this many standard errors.
_BOUNCE_CORRELATION: Final = -0.1
_BOUNCE_ERRORS: Final = 3
#: The estimate has the candles of the run, and this many on either side, so that a short run has enough.
_BOUNCE_MARGIN: Final = 500
#: Gains inside candles are told from this many fills on.
_MIN_FILLS_INSIDE: Final = 10
#: A gain of more than this many standard errors is no luck.
_LUCK_ERRORS: Final = 3
#: An amount matters if it exceeds either of these shares.
_SHARE_OF_RESULT: Final = Decimal("0.1")
_SHARE_OF_FUNDS: Final = Decimal("0.01")
#: A spike has more than this many times the mean volume of the recent candles.
_SPIKE_FACTOR: Final = 3
_RECENT_CANDLES: Final = 20
#: No market's price changes by this factor within a candle, or from one to the next.
_JUMP_FACTOR: Final = 5
_MAX_NAMED: Final = 5
_OWN_RULES: Final = "Use a venue file with Binance's exchange_info"


class Doubt(msgspec.Struct, frozen=True):
    """``text`` has the ``count``.  A doubt about fills also has their ``share`` of the turnover."""

    kind: str
    count: int
    text: str
    remedy: str
    share: Decimal | None = None
    #: How much of the result is in doubt, in the report's currency; None if that cannot be told.
    amount: Decimal | None = None


class Circumstances(NamedTuple):
    """What the results do not tell about a run."""

    market: MarketPlan
    demands: Demands
    has_ended_early: bool
    #: What the flows have reported while they played.
    troubles: Sequence[str]
    #: The bot had child processes on a system that does not tell whether they wait for the CPU.
    has_unwatched_children: bool = False
    has_crashed: bool = False


class _FileFill(NamedTuple):
    """A fill in a market that follows files.  ``candle`` is None in a gap."""

    fill: Fill
    value: Decimal
    history: PriceHistory
    candle: FileCandle | None

    @property
    def symbol(self) -> str:
        """Binance's name of the market."""
        return futures_name(self.history.market.symbol)


def find_doubts(results: Results, circumstances: Circumstances) -> list[Doubt]:
    """All that apply: those about the run, the fills, the bot's requests, and our assumptions."""
    run = _Run(results, circumstances)
    found = [*run.about_ending(), *run.about_fills(), *run.about_requests(), *run.about_assumptions()]
    funds = results.equity[0].value
    profit = results.equity[-1].value - funds
    negligible = min(_SHARE_OF_RESULT * abs(profit), _SHARE_OF_FUNDS * funds)
    return [each for each in found if each.amount is None or each.amount > negligible]


def doubts_about_files(files: BotFiles) -> Iterator[Doubt]:
    """The doubt about state that the bot has taken over from before the run."""
    if state := sorted({*files.read} & {*files.changed}):
        text = f"The bot read and changed {_counted(len(state), 'file')} from before the run: {_listed(state)}."
        yield Doubt("state", len(state), text, "If that is the state of real trading, start in a directory without it.")


class _Run:
    def __init__(self, results: Results, circumstances: Circumstances) -> None:
        self._results = results
        self._circumstances = circumstances
        self._market = circumstances.market
        self._demands = circumstances.demands
        self._flows = self._market.flows()
        self._histories = [each for each in results.prices.values() if each.market.symbol in self._flows]
        by_name = {each.market.name: each for each in self._histories}
        self._fills = [
            _FileFill(fill, value, history, history.candle_at(fill.time))
            for fill, value in zip(results.fills, results.turnover, strict=True)
            if (history := by_name.get(fill.symbol))
        ]
        self._without_volume = {
            each.market.name
            for each in self._histories
            if not any(candle.volume for candle in each.played.file.candles)
        }

    def _flow_of(self, history: PriceHistory) -> CandleFlow:
        return self._flows[history.market.symbol]

    def _share_of(self, fills: Sequence[_FileFill]) -> Decimal:
        turnover = total(ZERO, *self._results.turnover)
        return total(ZERO, *(each.value for each in fills)) / turnover if turnover else ZERO

    def _money(self, amount: Decimal) -> str:
        digits = f"{amount:,.2f}" if amount >= 1 else short(round(Decimal(f"{amount:.2g}"), DECIMALS))
        return f"{digits} {self._results.currency}"

    def _of_fills(
        self, kind: str, fills: Sequence[_FileFill], what: str, remedy: str, amount: Decimal | None = None
    ) -> Iterator[Doubt]:
        if not fills:
            return
        share = self._share_of(fills)
        names = _listed(each.fill.symbol for each in fills)
        text = f"{_counted(len(fills), 'fill')} in {names} ({_percent(share)} of the turnover) {what}."
        yield Doubt(kind, len(fills), text, remedy, share, amount)

    # --- the run ---------------------------------------------------------------------------

    def about_ending(self) -> Iterator[Doubt]:
        results = self._results
        if self._circumstances.has_ended_early:
            left = [f"{each.side} {short(each.quantity)} {each.asset}" for each in results.positions]
            count = len(left) + len(results.open_orders)
            if results.open_orders:
                left.append(_counted(len(results.open_orders), "open order"))
            played = (results.ended - results.began) / (from_ms(self._market.end_ms) - results.began)
            text = (
                f"The bot ended at {minute(results.ended)}, after {_percent(played)} of the run, and the market "
                f"ended with it. It left {_listed(left) or 'nothing open'}."
            )
            remedy = "Keep the bot running, or start it repeatedly with --every."
            if self._circumstances.has_crashed or results.deaths:
                remedy = "Mend the cause of its crash, which its output shows."
            yield Doubt("early_end", count, text, remedy)
        if programs := results.connections.missed_programs:
            text = f"The bot could not start {_listed(programs)}."
            yield Doubt("programs", len(programs), text, "If it decides by their results, do that work in Python.")
        if blocked := results.connections.blocked:
            text = f"The bot could not reach {_counted(len(blocked), 'address')}: {_listed(blocked)}."
            remedy = "If it decides by data from there, give it that data in a local file, or use --allow HOST."
            yield Doubt("blocked", len(blocked), text, remedy)
        if allowed := results.connections.allowed_hosts:
            text = f"The bot could ask {_counted(len(allowed), 'host')} that may know later prices: {_listed(allowed)}."
            remedy = "Give it only what was known at the time, in a local file."
            yield Doubt("allowed", len(allowed), text, remedy)
        has_traded = bool(results.fills or results.open_orders)
        if (ports := results.connections.listening) and not has_traded:
            text = (
                f"The bot listened at port {_listed(map(str, ports))}, and had no fill. A backtest sends no webhooks."
            )
            remedy = "If it trades on alerts, let it compute them from candles, or test it in real time."
            yield Doubt("webhooks", len(ports), text, remedy)
        if self._circumstances.has_unwatched_children:
            text = (
                "The bot had child processes. On Windows, a child that waits for the CPU looks idle, so on a busy "
                "computer the market may have moved on without it."
            )
            yield Doubt("children", 1, text, "Repeat the run on an idle computer, or on Linux or macOS.")
        for trouble in self._circumstances.troubles:
            text = f"The market did not follow its files: {trouble}."
            yield Doubt("market", 1, text, "Check the market's rules in a venue file.")

    # --- fills -----------------------------------------------------------------------------

    def about_fills(self) -> Iterator[Doubt]:
        fills = self._fills
        yield from self._of_fills(
            "volume",
            self._large_fills(),
            f"took more than {_LARGE_SHARE:.0%} of a candle's real volume",
            "Trade smaller amounts (--funds), or a market with more volume.",
        )
        yield from self._about_large_orders()
        yield from self._of_fills(
            "touch",
            [each for each in fills if _is_at_touch(each)],
            "came at a price that the candle only touched, where a real order waits in a queue",
            "Compare with --fills through.",
        )
        yield from self._of_fills(
            "gap",
            [each for each in fills if each.candle is None and each.fill.time < from_ms(self._market.end_ms)],
            "came in a gap of the files, at the price before the gap",
            "Download the missing candles, or end the run before the gap (--until).",
        )
        for history in self._histories:
            takers = [each for each in fills if each.history is history and not each.fill.is_maker]
            margin = _BOUNCE_MARGIN * timedelta(milliseconds=history.length_ms)
            candles = history.ending_between(self._results.began - margin, self._results.ended + margin)
            if takers and (spread := _hidden_spread(candles)):
                cost = total(*(each.value for each in takers)) * Decimal(spread) / 2
                yield from self._of_fills(
                    "spread",
                    takers,
                    f"crossed our narrow spread, but the closes bounce as if the real one were about {spread:.2%}",
                    f"Subtract {self._money(cost)} from the result, or trade a more liquid market.",
                    cost,
                )
        yield from self._about_races()
        yield from self._about_paths()

    def _about_large_orders(self) -> Iterator[Doubt]:
        remedy = "Trade smaller amounts (--funds), or divide the orders over time."
        takers = [each for each in self._fills if not (each.fill.is_maker or _is_liquidation(each.fill))]
        # Orders of one instant meet the same book.
        notionals = defaultdict[tuple[object, ...], Decimal](Decimal)
        for each in takers:
            notionals[_sweep_of(each.fill)] += each.fill.price * each.fill.quantity
        yield from self._of_fills(
            "large_order",
            [each for each in takers if notionals[_sweep_of(each.fill)] > BOOK_NOTIONAL],
            f"took more than {BOOK_NOTIONAL:,} of the quote asset at once, from a made-up book that is deep near "
            "the price. A real one may give worse prices",
            remedy,
        )
        if symbols := self._results.unfilled:
            names = _listed(map(futures_name, symbols))
            text = (
                f"{_counted(len(symbols), 'market order')} in {names} did not fill in full, because the made-up book "
                "had no more. From then on, the bot had another position than it had asked for."
            )
            yield Doubt("unfilled", len(symbols), text, remedy)

    def _about_races(self) -> Iterator[Doubt]:
        candles: list[tuple[int, str]] = []
        stake = ZERO
        for history in self._histories:
            fills = [each for each in self._fills if each.history is history]
            for race in find_races(self._results.exits, history):
                # The last fill tells what the quote asset was worth in the report's currency.
                last = fills[bisect_right(fills, race.time_ms, lo=1, key=lambda each: as_ms(each.fill.time)) - 1]
                stake += race.stake * last.value / (last.fill.price * last.fill.quantity)
                candles.append((interval_start(history.played.file.interval, race.time_ms), history.market.name))
        yield from _of_candles(
            "stop_or_target",
            candles,
            f"reached both a stop and its target. A made-up path chose one, with {self._money(stake)} at stake",
            "Use shorter candles, or compare several values of --seed.",
            stake,
        )

    def _about_paths(self) -> Iterator[Doubt]:
        """From its close on, a position has the prices of the files.  Until then, it has those of our path."""
        inside = [each for each in self._fills if self._is_inside(each) and not _is_liquidation(each.fill)]
        beside = self._beside_other_markets(inside)
        if (gain := self._gain_on_path(beside)) > 0:
            yield from self._of_fills(
                "several_markets",
                beside,
                "came inside a candle in which the bot also traded or read another market, at prices "
                f"{self._money(gain)} better than the files have. The paths of two markets inside a candle are "
                "unrelated, so any spread or arbitrage between them is made up",
                "Use shorter candles, or act only when a candle opens. Another --seed does not help.",
                gain,
            )
        round_trips = _round_trips(inside)
        is_habit = len(inside) >= _MIN_FILLS_INSIDE or bool(round_trips)
        # A stop before a recovery loses on any path.  Only the loss of a round trip depends on ours.
        doubted = inside if is_habit and self._gain_on_path(inside) > 0 else round_trips
        if gain := self._gain_on_path(doubted):
            yield from self._of_fills(
                "inside_candle",
                doubted,
                f"came inside a candle, at prices {self._money(abs(gain))} {'better' if gain > 0 else 'worse'} than "
                "the files have, on a path that is made up and has no jumps",
                "Use shorter candles. Another --seed may not help.",
                abs(gain),
            )

    def _gain_on_path(self, fills: Sequence[_FileFill]) -> Decimal:
        """What fills owe to the path; 0 if that is small beside their fees."""
        gains = [_gain_at(each, each.candle.close) for each in fills if each.candle]
        gain = total(ZERO, *gains)
        may_be_luck = abs(gain) <= _LUCK_ERRORS * math.hypot(*gains)
        if may_be_luck:
            is_savings_plan = all(each.side == pb.SIDE_BUY for each in self._results.fills)
            if is_savings_plan:
                return ZERO
            # A fill just after the open gains the candle's real move.  So only what also beats the open counts.
            over_open = total(ZERO, *(_gain_at(each, each.candle.open) for each in fills if each.candle))
            gain = min(gain, over_open, key=abs) if gain * over_open > 0 else ZERO
        fees = self._results.fees * self._share_of(fills)
        return gain if abs(gain) > fees / 2 else ZERO

    def _large_fills(self) -> list[_FileFill]:
        comparable = [each for each in self._fills if each.fill.symbol not in self._without_volume]
        traded = defaultdict[tuple[str, FileCandle | None], Decimal](Decimal)
        for each in comparable:
            traded[each.fill.symbol, each.candle] += each.fill.quantity

        def is_large(each: _FileFill) -> bool:
            if each.candle is None:
                return False
            return traded[each.fill.symbol, each.candle] > _LARGE_SHARE * each.candle.volume * each.history.played.lot

        return [*filter(is_large, comparable)]

    def _is_inside(self, each: _FileFill) -> bool:
        timeline = self._market.timelines[each.symbol]
        return each.candle is not None and is_inside_candle(as_ms(each.fill.time), timeline)

    def _beside_other_markets(self, inside: Sequence[_FileFill]) -> list[_FileFill]:
        timelines = self._market.timelines
        traded = defaultdict[str, set[int]](set)
        for each in inside:
            traded[each.history.market.symbol].add(
                interval_start(timelines[each.symbol].interval, as_ms(each.fill.time))
            )

        def has_met(each: _FileFill, other: str) -> bool:
            symbol = futures_name(other)
            start_ms = interval_start(timelines[symbol].interval, as_ms(each.fill.time))
            has_read = symbol in self._demands.followed or start_ms in self._demands.read_inside[symbol]
            # A resting order does not depend on what the bot reads meanwhile.
            return start_ms in traded[other] or (has_read and not each.fill.is_maker)

        return [
            each
            for each in inside
            if any(has_met(each, other) for other in self._flows if other != each.history.market.symbol)
        ]

    # --- requests --------------------------------------------------------------------------

    def about_requests(self) -> Iterator[Doubt]:
        demands = self._demands
        past = f"--past {demands.needed_past()}" if demands.needed_past_ms else "a longer --past"
        yield from _of_requests(
            "history",
            demands.beyond_history,
            "reached back before the first candle, and got fewer candles than a real bot would",
            f"Add earlier files, and give {past}.",
        )
        for (symbol, interval), count in demands.finer_candles.items():
            own = self._market.timelines[symbol].interval
            yield from _of_requests(
                "interval",
                {symbol: count},
                f"asked for {interval} candles, which are made up, because the files have {own} candles",
                f"Use files of {interval} candles, or of shorter ones.",
            )
        yield from _of_requests(
            "columns",
            self._requests(Subject.VOLUME, lambda history: history.market.name in self._without_volume),
            "got a made-up volume, because the files have none",
            "Use files with a column volume.",
        )
        yield from _of_requests(
            "trades",
            self._requests(Subject.TRADES),
            "asked for single trades, whose sizes and sides are made up",
            "Trust only their prices, or let the bot read closed candles.",
        )
        yield from _of_requests(
            "depth",
            self._requests(Subject.DEPTH),
            "asked for the order book, whose price levels and sizes are made up",
            "Trust only its best prices.",
        )
        yield from _of_requests(
            "open_interest",
            self._requests(Subject.OPEN_INTEREST),
            "asked for the open interest, which is made up",
            "If the bot decides by it, give it the real figures in a local file.",
        )
        yield from _of_candles(
            "open_volume",
            [(start_ms, each.market.name) for each in self._histories for start_ms in self._hidden_spikes(each)],
            "had a spike of volume that the bot could not see in the open candle, whose volume is made up",
            "If the bot decides by that volume, use files of shorter candles than it reads.",
        )

    def _hidden_spikes(self, history: PriceHistory) -> Iterator[int]:
        """The starts of the candles in which the bot would have seen a spike, had the volume come at an even pace."""
        symbol = futures_name(history.market.symbol)
        began = self._results.began
        margin = _RECENT_CANDLES * timedelta(milliseconds=history.length_ms)
        for interval in self._demands.watched_intervals(symbol):
            length_ms = max(usual_length_ms(interval), history.length_ms)
            recent = deque((each.volume for each in history.ending_between(began - margin, began)), _RECENT_CANDLES)
            for candle in history.ending_between(began, self._results.ended):
                start_ms = history.start_ms(candle)
                unseen = candle.volume * self._demands.unseen_ms(symbol, interval, start_ms) / length_ms
                if recent and unseen > _SPIKE_FACTOR * fmean(recent):
                    yield start_ms
                recent.append(candle.volume)

    def _requests(self, subject: Subject, applies: Callable[[PriceHistory], bool] = lambda _: True) -> dict[str, int]:
        symbols = (futures_name(each.market.symbol) for each in self._histories if applies(each))
        return {symbol: count for symbol in symbols if (count := self._demands.counts[symbol, subject])}

    # --- assumptions -----------------------------------------------------------------------

    def about_assumptions(self) -> Iterator[Doubt]:
        yield from _of_candles(
            "jump",
            [(start_ms, each.market.name) for each in self._histories for start_ms in self._jumps(each)],
            f"moved the price by a factor of {_JUMP_FACTOR} or more, which is probably a fault of the files",
            "Look there for a wrong price, another market's candles, or a change of the coin's unit.",
        )
        yield from self._about_funding()
        yield from self._about_marks()
        estimated = [each for each in self._fills if each.symbol in self._market.estimated]
        yield from self._of_fills(
            "ticks",
            estimated,
            "had a tick and a lot that are estimated from the prices, and the fees of another market",
            f"{_OWN_RULES}.",
        )
        yield from self._of_fills(
            "brackets",
            [each for each in estimated if isinstance(each.fill, FuturesFill)],
            "had the leverage brackets of ETHUSDT. Most contracts need more margin, and are liquidated earlier",
            f"{_OWN_RULES} and leverage_bracket.",
        )

    def _jumps(self, history: PriceHistory) -> Iterator[int]:
        """The starts of the run's candles that jump, inside or from the close before."""
        began_ms = as_ms(self._results.began)
        ended_ms = as_ms(self._results.ended)
        for before, candle in pairwise(history.played.file.candles):
            is_played = began_ms - history.length_ms < history.start_ms(candle) < ended_ms
            if is_played and max(candle.high, before.close) >= _JUMP_FACTOR * min(candle.low, before.close):
                yield history.start_ms(candle)

    def _contracts_without(self, files: Callable[[CandleFlow], object]) -> list[PriceHistory]:
        return [each for each in self._histories if each.market.is_contract and not files(self._flow_of(each))]

    def _about_funding(self) -> Iterator[Doubt]:
        remedy = "Give Binance's fundingRate files of these dates with --funding."
        constant = self._contracts_without(lambda flow: flow.funding)
        names = {each.market.symbol: each.market.name for each in constant}
        if paid := [each for each in self._results.fundings if each.contract in names]:
            amount = total(*(each.amount for each in paid))
            text = (
                f"{_counted(len(paid), 'funding')} in {_listed(names[each.contract] for each in paid)} "
                f"({amount:+,.2f} {paid[0].asset}) had a constant rate, which is an assumption."
            )
            yield Doubt("funding", len(paid), text, remedy, amount=total(*(abs(each.amount) for each in paid)))
        requests = self._requests(Subject.FUNDING, lambda history: any(history is each for each in constant))
        yield from _of_requests("funding", requests, "got funding rates that are a constant assumption", remedy)
        for history in self._histories:
            if unrated := self._fundings_without_rate(history):
                text = (
                    f"{_counted(len(unrated), 'funding')} in {history.market.name} cost nothing, because the files "
                    f"have no rate, first at {minute(from_ms(unrated[0]))}."
                )
                yield Doubt("funding", len(unrated), text, remedy)

    def _fundings_without_rate(self, history: PriceHistory) -> list[int]:
        """The usual times of a funding at which the bot has had a position, with no rate since the time before."""
        rated_ms = self._market.funding_times_ms.get(history.market.symbol)
        if rated_ms is None:
            return []
        rated = {time_ms + -time_ms % USUAL_PERIOD_MS for time_ms in rated_ms}
        fills = [each.fill for each in self._fills if each.history is history]
        fills_ms = [as_ms(fill.time) for fill in fills]
        is_held = [False, *_has_position_after(fills)]
        began_ms = as_ms(self._results.began)
        due_ms = range(began_ms + -began_ms % USUAL_PERIOD_MS, as_ms(self._results.ended), USUAL_PERIOD_MS)
        return [time_ms for time_ms in due_ms if time_ms not in rated and is_held[bisect_left(fills_ms, time_ms)]]

    def _about_marks(self) -> Iterator[Doubt]:
        remedy = "Give Binance's markPriceKlines files with --marks."
        unmarked = {each.market.name for each in self._contracts_without(lambda flow: flow.marks)}
        if count := count_liquidations(fill for fill in self._results.fills if fill.symbol in unmarked):
            text = f"{_counted(count, 'liquidation')} followed the last price, which we assumed as the mark."
            yield Doubt("marks", count, text, remedy)
        requests = self._requests(Subject.MARKS, lambda history: history.market.name in unmarked)
        yield from _of_requests(
            "marks", requests, "relied on the mark or the index, for which we assumed the last price", remedy
        )
        yield from _of_requests(
            "index",
            self._requests(Subject.INDEX, lambda history: bool(self._flow_of(history).marks)),
            "got an index price, for which we assumed the mark",
            "If the bot decides by the premium over the index, give it the real index in a local file.",
        )


def _of_requests(kind: str, counts: Mapping[str, int], what: str, remedy: str) -> Iterator[Doubt]:
    if count := sum(counts.values()):
        yield Doubt(kind, count, f"{_counted(count, 'request')} for {_listed(counts)} {what}.", remedy)


def _of_candles(
    kind: str, candles: Iterable[tuple[int, str]], what: str, remedy: str, amount: Decimal | None = None
) -> Iterator[Doubt]:
    """Each candle is given by its start and its market."""
    if unique := sorted(set(candles)):
        first_ms, _ = unique[0]
        names = _listed(name for _, name in unique)
        text = f"{_counted(len(unique), 'candle')} of {names}, first at {minute(from_ms(first_ms))}, {what}."
        yield Doubt(kind, len(unique), text, remedy, amount=amount)


def _is_liquidation(fill: Fill) -> bool:
    return isinstance(fill, FuturesFill) and fill.is_liquidation


def _sweep_of(fill: Fill) -> tuple[object, ...]:
    return fill.symbol, fill.side, fill.time


def _is_at_touch(each: _FileFill) -> bool:
    if each.candle is None or _is_liquidation(each.fill) or not each.fill.is_maker:
        return False
    extreme = each.candle.low if each.fill.side == pb.SIDE_BUY else each.candle.high
    return each.fill.price == extreme * each.history.played.tick


def _gain_at(each: _FileFill, price_ticks: int) -> Decimal:
    rise = each.value * (price_ticks * each.history.played.tick / each.fill.price - 1)
    return rise if each.fill.side == pb.SIDE_BUY else -rise


def _round_trips(fills: Sequence[_FileFill]) -> list[_FileFill]:
    """The fills of the candles in which the bot has both bought and sold."""
    bought = {(each.fill.symbol, each.candle) for each in fills if each.fill.side == pb.SIDE_BUY}
    sold = {(each.fill.symbol, each.candle) for each in fills if each.fill.side == pb.SIDE_SELL}
    both = bought & sold
    return [each for each in fills if (each.fill.symbol, each.candle) in both]


def _hidden_spread(candles: Sequence[FileCandle]) -> float:
    """Roll's estimate of the spread from the closes, as a share of the price; 0 unless it clearly exceeds ours."""
    closes = [each.close for each in candles if each.volume] or [each.close for each in candles]
    moves = [math.log(later / earlier) for earlier, later in pairwise(closes)]
    if len(moves) < 2:
        return 0
    covariance = fmean(earlier * later for earlier, later in pairwise(moves))
    limit = min(_BOUNCE_CORRELATION, -_BOUNCE_ERRORS / math.sqrt(len(moves)))
    if covariance >= limit * fmean(move * move for move in moves):
        return 0
    spread = 2 * math.sqrt(-covariance)
    return spread if spread * fmean(closes) > 2 else 0


def _has_position_after(fills: Iterable[Fill]) -> Iterator[bool]:
    positions = defaultdict[str, Decimal](Decimal)
    for fill in fills:
        assert isinstance(fill, FuturesFill)
        positions[fill.position_side] += fill.quantity if fill.side == pb.SIDE_BUY else -fill.quantity
        yield any(positions.values())


def _counted(count: int, noun: str) -> str:
    plural = f"{noun}es" if noun.endswith("s") else f"{noun}s"
    return f"{count:,} {noun if count == 1 else plural}"


def _percent(share: Decimal | float) -> str:
    return "less than 1%" if 100 * share < 1 else f"{share:.0%}"


def _listed(names: Iterable[str]) -> str:
    unique = [*dict.fromkeys(names)]
    more = f" and {len(unique) - _MAX_NAMED} more" if len(unique) > _MAX_NAMED else ""
    return ", ".join(unique[:_MAX_NAMED]) + more
