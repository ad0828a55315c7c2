"""What a backtest was given, so that its report can be told from another, and the run repeated."""

import shlex
from collections.abc import Sequence
from decimal import Decimal
from pathlib import Path
from typing import Literal

import msgspec

import matchengine
from matchengine.bot_testing.backtest.inside.masking import masked
from matchengine.bot_testing.backtest.market import MarketPlan
from matchengine.bot_testing.backtest.price_history import PriceHistory
from matchengine.bot_testing.backtest.results import Results
from matchengine.exchange.types import WHOLE_RATE
from matchengine.gateways.web.market.markets import futures_name
from matchengine.up.flows.candle_file import matching_files
from matchengine.up.venue_file.model import CandleFlow, FillRule
from matchengine.util.times import from_ms


class MarketInputs(msgspec.Struct, frozen=True):
    """A market that follows files.  ``missing_candles`` counts the gaps during the run."""

    symbol: str
    product: Literal["spot", "futures"]
    interval: str
    files: list[str]
    marks: list[str]
    funding: list[str]
    history_from: str
    missing_candles: int
    has_taker_volume: bool
    fills: FillRule
    seed: int
    #: Fractions of the notional.
    maker_fee: Decimal
    taker_fee: Decimal


class Inputs(msgspec.Struct, frozen=True):
    """``command`` starts the bot; what looks like a key in it is masked.  ``every_s`` is 0 if it starts only once."""

    version: str
    command: str
    seed: int
    every_s: float
    venue_file: str | None
    markets: list[MarketInputs]
    quick: bool = False


def inputs_of(results: Results, market: MarketPlan, command: Sequence[str], seed: int, every_ms: int) -> Inputs:
    """The inputs of a run that has ended."""
    flows = market.flows()
    played = (history for history in results.prices.values() if history.market.symbol in flows)
    return Inputs(
        version=matchengine.__version__,
        command=masked(shlex.join(command)),
        seed=seed,
        every_s=every_ms / 1000,
        venue_file=str(market.venue_file) if market.venue_file else None,
        markets=[_of_market(results, market, history, flows[history.market.symbol]) for history in played],
        quick=market.is_quick,
    )


def _of_market(results: Results, market: MarketPlan, history: PriceHistory, flow: CandleFlow) -> MarketInputs:
    symbol = futures_name(history.market.symbol)
    expected = int((results.ended - results.began).total_seconds() * 1000) // history.length_ms
    maker_fee, taker_fee = (Decimal(each) / WHOLE_RATE for each in history.market.fees)
    return MarketInputs(
        symbol=symbol,
        product="futures" if history.market.is_contract else "spot",
        interval=history.played.file.interval,
        files=_names(flow.paths),
        marks=_names(flow.marks),
        funding=_names(flow.funding),
        history_from=from_ms(market.timelines[symbol].first_ms).isoformat(),
        missing_candles=max(0, expected - len(history.ending_between(results.began, results.ended))),
        has_taker_volume=bool(history.played.file.sums),
        fills=flow.fills or "touch",
        seed=flow.seed,
        maker_fee=maker_fee,
        taker_fee=taker_fee,
    )


def _names(patterns: Sequence[Path]) -> list[str]:
    return [*map(str, matching_files(patterns))]
