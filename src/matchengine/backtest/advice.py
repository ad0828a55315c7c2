"""Why a bot may have no fills, from what it has asked the venue."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence
from typing import Final

from matchengine.backtest.demands import Demands
from matchengine.backtest.market import Market
from matchengine.embedded.request_log import Refusal, SentRequest
from matchengine.gateways.web.market.markets import futures_name

_FUTURES_PATH: Final = " /fapi/"
#: Clients send these at their start, for all products, whatever their bot trades.
_INTRODUCTIONS: Final = ("/exchangeInfo", "/ping", "/time", "/getall", "/allPairs", "/leverageBracket")
_MAX_SHOWN: Final = 5


def causes(
    market: Market,
    requests: Sequence[SentRequest],
    streams: Collection[str],
    refusals: Sequence[Refusal],
    demands: Demands,
) -> list[str]:
    """What has kept the bot from trading, each with its remedy.  Empty if nothing shows a cause."""
    is_futures = bool(market.file.contract_asset)
    work = [each for each in requests if not each.operation.endswith(_INTRODUCTIONS)]
    for_futures = [each for each in work if _FUTURES_PATH in each.operation]
    if for_futures and not is_futures:
        return [f"it asks for futures ({for_futures[0].operation}), and this market is spot; add --futures"]
    spot_orders = [each for each in work if each.is_trading and _FUTURES_PATH not in each.operation]
    if spot_orders and market.file.has_only_contracts:
        return ["it sends orders for spot, and this market has only contracts; leave out --futures"]
    found = [_missed_symbols(market, work, streams), _missing_past(demands), _most_frequent(refusals)]
    return [each for each in found if each]


def last_resort(market: Market, requests: Sequence[SentRequest], streams: Collection[str], *, has_orders: bool) -> str:
    """What to say at the end of a run that shows no cause."""
    if not requests and not streams:
        return "it has sent no request to Binance; look for an error in its output"
    if has_orders:
        return "its orders were accepted, but the price has not reached them"
    if streams or not all(each.operation.endswith(_INTRODUCTIONS) for each in requests):
        return "it has sent no order, so its signal may not have come; try a longer run"
    others = "other symbols" if market.file.contract_asset else "other symbols, or contracts (--futures)"
    return f"it has only listed the markets, which are {', '.join(_played(market))}; it may trade {others}"


def _played(market: Market) -> list[str]:
    return [futures_name(each.symbol) if each.contract else each.symbol for each in market.file.instruments]


def _missed_symbols(market: Market, requests: Iterable[SentRequest], streams: Iterable[str]) -> str:
    asked = [each.parameters.get("symbol", "") for each in requests]
    asked += sorted(name.partition("@")[0].partition("_")[0] for name in streams if not name.startswith("!"))
    played = _played(market)
    missed = [each for each in dict.fromkeys(map(str.upper, asked)) if each.isalnum() and each not in played]
    if not missed:
        return ""
    more = f" and {len(missed) - _MAX_SHOWN} more" if len(missed) > _MAX_SHOWN else ""
    return f"it asks for {', '.join(missed[:_MAX_SHOWN])}{more}; name a file of candles for each symbol that it needs"


def _missing_past(demands: Demands) -> str:
    if not demands.needed_past_ms:
        return ""
    needed = demands.needed_past()
    return f"it asks for the candles of {needed}, and had fewer at its start; give it --past {needed}"


def _most_frequent(refusals: Sequence[Refusal]) -> str:
    if not refusals:
        return ""
    return f"its most frequent refusal is: {refusals[0].example}"
