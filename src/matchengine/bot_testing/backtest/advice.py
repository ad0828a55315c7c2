"""What a bot's owner should do next, from what the bot has asked the venue and what has happened to it.

Rules of this file.  What the venue has withheld or refused comes first.  A crash is never taken for a planned end.  A
longer run is advised only if nothing else explains why the bot has sent no order.
"""

from collections.abc import Collection, Iterable, Iterator, Sequence
from typing import Final, NamedTuple

from matchengine.bot_testing.backtest.demands import Demands
from matchengine.bot_testing.backtest.market import MarketPlan
from matchengine.bot_testing.backtest.results import Conduct
from matchengine.bot_testing.embedded.request_log import Refusal, SentRequest
from matchengine.gateways.web.market.market_streams import SILENT_STREAM
from matchengine.gateways.web.market.markets import futures_name

#: Clients send these at their start, for all products, whatever their bot trades.
_INTRODUCTIONS: Final = ("/exchangeInfo", "/ping", "/time", "/getall", "/allPairs", "/allAssets", "/leverageBracket")
_TEST_ORDERS: Final = ("order/test", "order.test")
#: The kinds of doubts that do not keep a signal away.
_HARMLESS_DOUBTS: Final = {"allowed", "children"}
_MAX_SHOWN: Final = 5


class Evidence(NamedTuple):
    """What is known at the end of a run without fills."""

    conduct: Conduct
    requests: Sequence[SentRequest]
    streams: Collection[str]
    #: Those of :func:`causes`.
    causes: Sequence[str]
    doubt_kinds: set[str]
    has_orders: bool
    has_crashed: bool


def causes(
    market: MarketPlan,
    requests: Sequence[SentRequest],
    streams: Collection[str],
    refusals: Sequence[Refusal],
    demands: Demands,
) -> list[str]:
    """What has kept the bot from trading, each with its remedy.  Empty if nothing shows a cause."""
    is_futures = bool(market.file.contract_asset)
    work = [each for each in requests if not each.operation.endswith(_INTRODUCTIONS)]
    for_futures = [each for each in work if each.is_for_futures]
    if for_futures and not is_futures:
        return [f"it asks for futures ({for_futures[0].operation}), and this market is spot; add --futures"]
    spot_orders = [each for each in work if each.is_trading and not each.is_for_futures]
    if spot_orders and market.file.has_only_contracts:
        return ["it sends orders for spot, and this market has only contracts; leave out --futures"]
    found = [_missed_symbols(market, work, streams), _most_frequent(refusals), _missing_past(demands)]
    return [*silent_streams(refusals), *filter(None, found)]


def silent_streams(refusals: Sequence[Refusal]) -> list[str]:
    """One for each kind of cause.  The bot gets no error for these, so its own output cannot show them."""
    first_by_code = {each.code: each for each in reversed(refusals) if each.reason.startswith(SILENT_STREAM)}
    return [each.reason for each in first_by_code.values()]


def without_fills(market: MarketPlan, evidence: Evidence) -> list[str]:
    """Every cause that the run shows, or else what can be said without one."""
    return [*evidence.causes, *_crash(evidence), *_missing_input(evidence)] or [_last_resort(market, evidence)]


def _crash(evidence: Evidence) -> Iterator[str]:
    if evidence.conduct.deaths:
        first = evidence.conduct.deaths[0]
        yield f"its thread {first.thread} has died of {first.error} in {first.place}; start from that traceback"
    elif evidence.has_crashed:
        yield "it has crashed; look for the cause at the end of its output"


def _missing_input(evidence: Evidence) -> Iterator[str]:
    """A bot that has placed an order has had what it needs to decide."""
    if evidence.has_orders:
        return
    connections = evidence.conduct.connections
    if connections.blocked:
        yield f"it was kept from {_listed(connections.blocked)}; if it needs a host, open that with --allow HOST"
    if connections.blocked_writes:
        yield f"it could not write to {_listed(connections.blocked_writes)}; if it needs a place, use --allow-write"
    if connections.missed_programs:
        yield f"it could not start {_listed(connections.missed_programs)}; if it needs that, do the work in Python"
    if connections.listening:
        ports = _listed([f"port {each}" for each in connections.listening])
        yield f"it listens at {ports}; if it waits for webhooks there, test it in real time, as a backtest sends none"


def _last_resort(market: MarketPlan, evidence: Evidence) -> str:
    operations = {each.operation for each in evidence.requests}
    if not operations and not evidence.streams:
        return "it has sent no request to Binance; look for an error in its output"
    if evidence.has_orders:
        return "its orders were accepted, but the price has not passed them while they were open; see --fills"
    if any(each.endswith(_TEST_ORDERS) for each in operations):
        return "it has sent only test orders, which never trade; turn its dry run off"
    if not evidence.streams and all(each.endswith(_INTRODUCTIONS) for each in operations):
        others = "other symbols" if market.file.contract_asset else "other symbols, or contracts (--futures)"
        return f"it has only listed the markets, which are {', '.join(_played(market))}; it may trade {others}"
    if "early_end" in evidence.doubt_kinds:
        return "it has ended without an order; look for the reason in its output"
    if evidence.doubt_kinds - _HARMLESS_DOUBTS:
        return "it has sent no order; its signal may need data that this market lacks, so follow the doubts first"
    return "it has sent no order, so its signal may not have come; try a longer run"


def _listed(names: Sequence[str]) -> str:
    more = f" and {len(names) - _MAX_SHOWN} more" if len(names) > _MAX_SHOWN else ""
    return ", ".join(names[:_MAX_SHOWN]) + more


def _played(market: MarketPlan) -> list[str]:
    return [futures_name(each.symbol) if each.contract else each.symbol for each in market.file.instruments]


def _missed_symbols(market: MarketPlan, requests: Iterable[SentRequest], streams: Iterable[str]) -> str:
    asked = [each.parameters.get("symbol", "") for each in requests]
    asked += sorted(name.partition("@")[0].partition("_")[0] for name in streams if not name.startswith("!"))
    played = _played(market)
    missed = [each for each in dict.fromkeys(map(str.upper, asked)) if each.isalnum() and each not in played]
    if not missed:
        return ""
    return f"it asks for {_listed(missed)}; name a file of candles for each symbol that it needs"


def _missing_past(demands: Demands) -> str:
    if not demands.needed_past_ms:
        return ""
    needed = demands.needed_past()
    return f"it asks for the candles of {needed}, and had fewer at its start; give it --past {needed}"


def _most_frequent(refusals: Sequence[Refusal]) -> str:
    errors = [each for each in refusals if not each.reason.startswith(SILENT_STREAM)]
    return f"its most frequent refusal is: {errors[0].example}" if errors else ""
