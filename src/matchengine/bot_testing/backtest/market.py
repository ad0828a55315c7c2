"""The venue of a backtest, from a venue file or from the names of files of candles."""

import json
import math
from collections.abc import Callable, Sequence
from decimal import Decimal
from pathlib import Path
from typing import Final, NamedTuple

from matchengine.bot_testing.backtest.file_symbols import MIN_NOTIONALS, Pair, files_by_pair
from matchengine.bot_testing.backtest.starting_account import usual_funds, with_funds, with_settings
from matchengine.errors import InputError
from matchengine.gateways.web.market.candles import INTERVALS, interval_start
from matchengine.gateways.web.market.markets import futures_name
from matchengine.up.flows.candle_file import CandleFile, read_candles
from matchengine.up.flows.file_dates import FileDates, date_text, require_common_date
from matchengine.up.flows.funding_file import hours_for, read_rates
from matchengine.up.venue_file.inheritance import BUILT_IN
from matchengine.up.venue_file.model import (
    NO_SETTINGS,
    CandleFlow,
    FillRule,
    FuturesSettings,
    InstrumentEntry,
    VenueFile,
)
from matchengine.up.venue_file.reading import read_venue

_CONTRACT_SUFFIX: Final = "-PERP"
#: A pair that is not built in has the fees and the limits of this coin's pair.
_MODEL_COIN: Final = "ETH"
_MODEL: Final = f"{_MODEL_COIN}USDT"
_DECIMALS: Final = 8
_DAY_S: Final = 86_400
_PAST_S: Final = 5 * _DAY_S
_PAST_CANDLES: Final = 500
_CONTRACT_ASSET: Final = "USDT"


class Timeline(NamedTuple):
    """The interval of a market's files, and when its history begins."""

    interval: str
    first_ms: int


class MarketPlan(NamedTuple):
    """What a backtest plays: a venue with all its symbols, and a span of time.

    ``file`` declares the venue.  ``venue_file`` is the user's own file, if it is made from one.
    """

    venue_file: Path | None
    file: VenueFile
    start_ms: int
    end_ms: int
    #: Of the markets that follow files, by Binance's symbols.
    timelines: dict[str, Timeline]
    #: The times of the rates of each contract that has files of funding, by the exchange's symbols.
    funding_times_ms: dict[str, list[int]]
    #: Binance's symbols of the markets whose rules are estimated or borrowed.
    estimated: frozenset[str] = frozenset()
    #: Whether all market streams are thinned, and not only those of candles.
    is_quick: bool = False

    @property
    def candle_ms(self) -> int:
        """The shortest interval."""
        return min(INTERVALS[each.interval] for each in self.timelines.values())

    def flows(self) -> dict[str, CandleFlow]:
        """The flows that follow files, by the exchange's symbols."""
        return {each.symbol: each.flow for each in self.file.instruments if isinstance(each.flow, CandleFlow)}


def market_of_venue_file(path: Path, seed: int | None, fills: FillRule | None = None) -> MarketPlan:
    """The market of a venue file, at the dates of its candles.  The two options replace the keys of its flows."""
    dates = {}
    changes = []
    for each in read_venue(path).instruments:
        if isinstance(each.flow, CandleFlow):
            dates[each.symbol] = FileDates(each.symbol, each.flow, _read(each.symbol, each.flow.paths), lambda: None)
            if seed is not None:
                changes.append(f"{_table_of(each)}.flow.seed = {seed}")
    if not dates:
        raise InputError(f'{path}: no market follows candles; give one `flow = {{ candles = "FILE" }}`')
    return _market(path, changes, dates, fills)


def market_of_candles(
    paths: Sequence[Path],
    *,
    marks: Sequence[Path],
    funding: Sequence[Path],
    is_futures: bool,
    funds: dict[str, str],
    past_s: int | None,
    seed: int,
    on_warning: Callable[[str], None],
    settings: FuturesSettings = NO_SETTINGS,
    fills: FillRule | None = None,
) -> MarketPlan:
    """Binance's market for the pairs that the files are named after, with the account alice.

    InputError names the file or the option that is wrong.
    """
    files = {"candles": files_by_pair(paths), "marks": files_by_pair(marks), "funding": files_by_pair(funding)}
    for pair, (path, *_) in files["candles"].items():
        if is_futures and pair.quote != _CONTRACT_ASSET:
            raise InputError(
                f"{path}: contracts are settled in {_CONTRACT_ASSET}, not in {pair.quote}; others need a venue file"
            )
    series = {pair: _read(pair.symbol, own) for pair, own in files["candles"].items()}
    for pair, (path, *_) in (files["marks"] | files["funding"]).items():
        if pair not in series:
            raise InputError(f"{path}: no file has the candles of {pair.symbol}")
    if past_s is None:
        past_s = min(map(_usual_past_s, series.values()))
    built_in = "binance_futures" if is_futures else "binance"
    section = "contracts" if is_futures else "instruments"
    known = [each.symbol.removesuffix(_CONTRACT_SUFFIX) for each in read_venue(BUILT_IN[built_in]).instruments]
    lines = [f'extends = "{built_in}"']
    for pair, candles in series.items():
        keys: dict[str, object] = {"flow.seed": seed}
        if past_s:
            keys["flow.past"] = f"{past_s}s"
        keys |= {f"flow.{key}": [*map(str, each[pair])] for key, each in files.items() if pair in each}
        if pair.symbol not in known:
            rules = _estimated_rules(pair, candles, is_futures)
            keys |= rules
            on_warning(_note_on_estimates(pair, rules, is_futures))
        lines += [
            f"{section}.{pair.symbol}.{key} = {json.dumps(each, ensure_ascii=False)}" for key, each in keys.items()
        ]
    # A bot that trades another pair should get an error, and not an empty book.
    played = {pair.symbol for pair in series}
    lines += [f"{section}.{symbol} = false" for symbol in known if symbol not in played]
    dates = {
        pair.symbol: FileDates(pair.symbol, CandleFlow(tuple(files["candles"][pair]), past_s, 0), candles, lambda: None)
        for pair, candles in series.items()
    }
    market = _market("\n".join(lines), [], dates, fills)
    funded = with_funds(market.file, funds or usual_funds(series, on_warning), on_warning)
    return market._replace(file=with_settings(funded, settings), estimated=frozenset(played) - frozenset(known))


def _market(
    source: str | Path, changes: list[str], by_symbol: dict[str, FileDates], fills: FillRule | None
) -> MarketPlan:
    dates = by_symbol.values()
    require_common_date(dates, "a backtest plays each file at its own dates, so use files of the same dates")
    start_ms = max(each.live_ms - each.phase_ms for each in dates)
    # After the end of its file, a market would trade at a price that stands.
    shortest = min(dates, key=lambda each: each.end_ms)
    end_ms = shortest.end_ms - shortest.phase_ms
    if end_ms <= start_ms:
        raise InputError(
            f"{shortest.name}: ends at {date_text(end_ms)}, but the past of all markets lasts until "
            f"{date_text(start_ms)}; use files of the same dates, or a shorter past"
        )
    timelines = {
        futures_name(symbol): Timeline(each.interval, _history_start_ms(each, start_ms))
        for symbol, each in by_symbol.items()
    }
    funding_times_ms = {}
    for each in _read_venue(source, changes).instruments:
        if not isinstance(each.flow, CandleFlow):
            continue
        keys: dict[str, object] = {
            "flow.fills": fills or each.flow.fills or "through",
            "flow.spread": each.flow.spread_ticks or 1,
        }
        if each.contract and each.flow.funding:
            rates = read_rates(each.flow.funding)
            keys["funding_hours"] = hours_for(rates, each.contract["funding_hours"])
            funding_times_ms[each.symbol] = [*rates]
        changes = [*changes, *(f"{_table_of(each)}.{key} = {json.dumps(value)}" for key, value in keys.items())]
    venue_file = source if isinstance(source, Path) else None
    return MarketPlan(venue_file, _read_venue(source, changes), start_ms, end_ms, timelines, funding_times_ms)


def _read_venue(source: str | Path, changes: Sequence[str]) -> VenueFile:
    return read_venue(source, None, changes) if isinstance(source, Path) else read_venue("<venue>", source, changes)


def _table_of(instrument: InstrumentEntry) -> str:
    if instrument.contract:
        return f"contracts.{json.dumps(instrument.symbol.removesuffix(_CONTRACT_SUFFIX))}"
    return f"instruments.{json.dumps(instrument.symbol)}"


def _history_start_ms(dates: FileDates, start_ms: int) -> int:
    """A market has only its own past before the common start, even if its files begin earlier."""
    past_ms = dates.live_ms - dates.first_ms
    return interval_start(dates.interval, start_ms) - past_ms


def _read(symbol: str, paths: Sequence[Path]) -> CandleFile:
    """Candles with Binance's finest tick.  The venue gives the warnings when it reads them by the market's rules."""
    unit = _power_of_ten(-_DECIMALS)
    unrounded = InstrumentEntry(symbol, unit, unit, assets={}, rules={}, calendar=None, flow=None)
    return read_candles(CandleFlow(tuple(paths), 0, 0), unrounded, lambda _: None, has_volumes=False)


def _usual_past_s(file: CandleFile) -> int:
    length_s = INTERVALS[file.interval] // 1000
    past_s = min(max(_PAST_S, _PAST_CANDLES * length_s), len(file.candles) // 4 * length_s)
    return past_s // _DAY_S * _DAY_S or past_s


def _estimated_rules(pair: Pair, file: CandleFile, is_futures: bool) -> dict[str, str]:
    """The tick is the prices' last decimal, and a lot is worth between 0.1 and 1, as most of Binance's are."""
    divisor = str(math.gcd(*(price for each in file.candles for price in (each.open, each.high, each.low, each.close))))
    tick_exponent = min(len(divisor) - len(divisor.rstrip("0")) - _DECIMALS, -2)
    lot_exponent = min(_DECIMALS - len(str(file.candles[0].open)), 0)
    # The quote asset has to hold the notional of one lot at one tick.
    tick_exponent = max(tick_exponent, -_DECIMALS - lot_exponent)
    rules = {"like": _MODEL, "tick": _power_of_ten(tick_exponent), "lot": _power_of_ten(lot_exponent)}
    minimum = MIN_NOTIONALS[pair.quote]
    if is_futures:
        return rules | {"min_notional": minimum}
    # A minimum has to be a multiple of the notional of one lot at one tick.
    min_amount = max(minimum, _power_of_ten(tick_exponent + lot_exponent), key=Decimal)
    return rules | pair._asdict() | {"min_amount": min_amount}


def _note_on_estimates(pair: Pair, rules: dict[str, str], is_futures: bool) -> str:
    minimum = rules["min_notional" if is_futures else "min_amount"]
    borrowed = "fees, leverage brackets and other filters" if is_futures else "fees and other filters"
    return (
        f"{pair.symbol}: the tick {rules['tick']} and the lot {rules['lot']} are estimated from its prices, "
        f"the minimum order is taken to be {minimum} {pair.quote}, and the {borrowed} are those of {_MODEL_COIN}; "
        "for Binance's own, use a venue file with exchange_info"
    )


def _power_of_ten(exponent: int) -> str:
    return f"{Decimal(10) ** exponent:f}"
