"""What a bot has to do after a fault.  The injector waits for it, and the judge names what is missing.  No IO."""

import signal
from collections.abc import Iterator
from itertools import pairwise, takewhile
from math import inf
from typing import Final

from matchengine.bot_testing.drill.record import DrillRecord
from matchengine.bot_testing.drill.report import BotMistake, BotSuspicion, FaultOutcome, time_of_day
from matchengine.bot_testing.drill.verdicts import MistakeKind
from matchengine.bot_testing.embedded.faults.kinds import RACES, DrillFaultKind
from matchengine.bot_testing.embedded.faults.products import PRODUCTS, Product
from matchengine.bot_testing.embedded.faults.traffic import UNDER_WAY_S, USER_DATA, BotRequest, BotStream, BotTraffic
from matchengine.gateways.web.server.actions import Action
from matchengine.util import system

#: A bot trades steadily if it has done so for this many of its longest pauses.
_STEADY_PAUSES: Final = 3
#: Libraries repeat a failed request up to this many times.
_MAX_RETRIES: Final = 5
#: How programs end properly after SIGINT: as usual, by the signal, or with the code that a shell reports for that.
_ORDERLY_EXITS: Final = (0, system.INTERRUPTED_EXIT_CODE, 128 + signal.SIGINT)
#: With these faults, a request can fail in the bot alone: by its own timeout, or on a connection that was cut.
_UNRECORDED_FAILURES: Final = (
    DrillFaultKind.SLOW_ANSWERS,
    DrillFaultKind.KILLED_LEADER,
    DrillFaultKind.DROPPED_STREAMS,
)
#: The requests that can replace a stream, by a part of its name.  Any other stream has prices.
_POLLS: Final = {
    USER_DATA: (Action.QUERY, Action.QUERY_IF_OPEN, Action.OPEN_ORDERS, Action.PAST_ORDERS, Action.OWN_TRADES),
    "@depth": (Action.DEPTH,),
    "@kline": (Action.CANDLES,),
    "@continuousKline": (Action.CANDLES,),
}
_PRICE_POLLS: Final = (Action.PRICES, Action.DEPTH, Action.CANDLES)


def has_recovered(outcome: FaultOutcome, traffic: BotTraffic) -> bool:
    """Whether the bot is at work again after a fault that has ended, and has its streams back."""
    return _is_active(outcome, traffic, inf) and not _missing_streams(outcome, traffic, inf)


def has_set_its_clock(struck_s: float, traffic: BotTraffic, until_s: float = inf) -> bool:
    """Whether a signed request has got through to the gateway since the clocks began to differ."""
    return any(each.timestamp and each.status for each in _between(traffic, struck_s, until_s))


def failed_reactions(record: DrillRecord) -> Iterator[BotMistake]:
    """The mistakes and suspicions in the bot's reactions to the faults, and in its end."""
    if not record.journal.orders:
        return
    for product in PRODUCTS:
        yield from _ignored_limit(record.traffic, product)
    # A race breaks nothing, and a bot may rest once its order has filled.
    watched = [each for each in record.faults if each.watched_s and each.fault.kind not in RACES]
    for outcome in watched:
        yield from _lost_streams(outcome, record.traffic)
        yield from _ignored_clock(outcome, record.traffic)
        yield from _repeated_cancel(outcome, record.traffic)
    # A bot that has stopped at one fault has also missed all later ones.
    if stall := next((found for each in watched if (found := _stall(each, record))), None):
        yield stall
    yield from _bad_ending(record)
    yield from _gave_up(record)


def _between(traffic: BotTraffic, from_s: float, until_s: float) -> list[BotRequest]:
    return [each for each in traffic.requests if from_s <= each.arrived_s < until_s]


# --- going on ------------------------------------------------------------------------------


def _trades_steadily(outcome: FaultOutcome, traffic: BotTraffic) -> bool:
    """Whether the bot has placed orders at a regular pace until the fault, so that the next one is due."""
    times = [each.arrived_s for each in _between(traffic, 0, outcome.struck_s) if each.has_placed]
    pauses = [later - earlier for earlier, later in pairwise([*times, outcome.struck_s])]
    return sum(pauses) > _STEADY_PAUSES * max([*pauses, UNDER_WAY_S])


def _is_active(outcome: FaultOutcome, traffic: BotTraffic, until_s: float) -> bool:
    requests = _between(traffic, outcome.ended_s, until_s)
    if _trades_steadily(outcome, traffic):
        return any(each.has_placed for each in requests)
    signed = [each for each in requests if each.timestamp]
    has_subscribed = any(outcome.ended_s <= each.opened_s < until_s for each in traffic.streams)
    return any(each.status == 200 for each in signed or requests) or (has_subscribed and not signed)


def _stall(outcome: FaultOutcome, record: DrillRecord) -> BotSuspicion | None:
    """The record cannot tell a bot that hangs from one that waits for its next signal."""
    traffic, stopped_s = record.traffic, record.ending.stopped_s
    if _is_active(outcome, traffic, stopped_s):
        return None
    requests = _between(traffic, outcome.ended_s, stopped_s)
    refused = [each for each in requests if each.error and each.answered_s]
    what = "made no request"
    if _trades_steadily(outcome, traffic):
        what = "placed no order, although it had traded steadily before"
    elif requests:
        what = "made no successful request about its account"
    return BotSuspicion(
        MistakeKind.STALLED,
        f"in the {stopped_s - outcome.ended_s:.0f} s from {time_of_day(outcome.ended_s)} to its end, the bot {what}",
        "give every request a timeout, and continue after an error; if the bot only waits, raise --recovery",
        requests=refused or _between(traffic, 0, stopped_s)[-1:],
        fault=outcome.fault.kind,
    )


def _bad_ending(record: DrillRecord) -> Iterator[BotMistake]:
    stopped_s, was_asked, code = record.ending
    last, fault = record.traffic.requests[-1:], record.fault_before(stopped_s)
    if code is None:
        text = f"the bot did not end after SIGINT at {time_of_day(stopped_s)}, and had to be killed"
        remedy = "end on SIGINT, and give every request a timeout; if the cleanup needs more time, raise --grace"
        yield BotMistake(MistakeKind.HUNG, text, remedy, requests=last)
    elif code and not was_asked:
        text = f"the bot has ended at {time_of_day(stopped_s)} with exit code {code}"
        remedy = "catch the error that its output shows, and continue"
        yield BotMistake(MistakeKind.CRASHED, text, remedy, requests=last, fault=fault)
    elif code not in _ORDERLY_EXITS:
        text = f"the bot has ended with exit code {code} after SIGINT, so its cleanup may have failed"
        remedy = "catch the error that its output shows; after a proper cleanup, exit with 0 or 130"
        yield BotSuspicion(MistakeKind.CRASHED, text, remedy, requests=last)


def _gave_up(record: DrillRecord) -> Iterator[BotSuspicion]:
    """The record cannot tell a bot that quits at a fault from one whose work happens to be done."""
    stopped_s, was_asked, code = record.ending
    has_left_early = not was_asked and code == 0 and not record.has_met_all_faults
    struck = [each for each in record.faults if each.struck_s and each.fault.kind not in RACES]
    if not (has_left_early and struck):
        return
    last = max(struck, key=lambda each: each.struck_s)
    # A cleanup looks like a recovery, so the bot has to outlast the whole time for its reaction.
    if last.ended_s and stopped_s > last.ended_s + record.recovery_s:
        return
    later = _between(record.traffic, last.struck_s, inf)
    failed = [each for each in later if each.status != 200 or each.lost_s]
    has_lost_stream = any(each.broken_s >= last.struck_s for each in record.traffic.streams)
    has_felt_fault = failed or has_lost_stream or last.fault.kind in _UNRECORDED_FAILURES
    if not has_felt_fault:
        return
    yield BotSuspicion(
        MistakeKind.GAVE_UP,
        f"the bot has ended by itself with exit code 0, {stopped_s - last.struck_s:.0f} s after the fault at "
        f"{time_of_day(last.struck_s)}",
        "after an error, wait and continue; a bot that has quit no longer watches its orders and positions",
        requests=failed or record.traffic.requests[-1:],
        fault=last.fault.kind,
    )


# --- streams -------------------------------------------------------------------------------


def _missing_streams(outcome: FaultOutcome, traffic: BotTraffic, until_s: float) -> list[BotStream]:
    """Those that broke during the fault or the recovery from it, and that the bot has not opened again in time."""
    latest = {each.full_name: each for each in traffic.streams if each.opened_s <= until_s}
    return [each for each in latest.values() if outcome.struck_s <= each.broken_s <= until_s]


def _is_polled(stream: BotStream, traffic: BotTraffic, until_s: float) -> bool:
    """Whether the bot keeps asking for what a broken stream would tell it.  Catching up once does not count."""
    actions = next((actions for part, actions in _POLLS.items() if part in stream.name), _PRICE_POLLS)
    later = (each for each in _between(traffic, (stream.broken_s + until_s) / 2, until_s) if each.status == 200)
    polls = [each for each in later if stream.may_belong_to(each.product) and each.route.action in actions]
    return any(stream.name == USER_DATA or each.market.symbol.lower() in stream.name for each in polls)


def _lost_streams(outcome: FaultOutcome, traffic: BotTraffic) -> Iterator[BotMistake]:
    broken = _missing_streams(outcome, traffic, outcome.watched_s)
    if not (missing := [each for each in broken if not _is_polled(each, traffic, outcome.watched_s)]):
        return
    broken_s = min(each.broken_s for each in missing)
    others = [each for each in traffic.streams if broken_s <= each.opened_s <= outcome.watched_s]
    # A bot that has opened some market streams again may no longer need the others.
    is_needed = any(each.name == USER_DATA for each in missing) or all(each.name == USER_DATA for each in others)
    is_silent = outcome.fault.kind is DrillFaultKind.SILENT_STREAMS
    yield (BotMistake if is_needed else BotSuspicion)(
        MistakeKind.STREAM_LOST,
        f"streams that {'fell silent' if is_silent else 'were cut'} at {time_of_day(broken_s)} were not open again "
        f"{outcome.watched_s - broken_s:.0f} s later: {', '.join(each.full_name for each in missing)}",
        "send pings, and connect again if no pong comes; a bot that does so less often needs a longer --recovery"
        if is_silent
        else "when a connection ends, connect again and repeat its subscriptions",
        fault=outcome.fault.kind,
    )


# --- refusals ------------------------------------------------------------------------------


def _ignored_limit(traffic: BotTraffic, product: Product) -> Iterator[BotMistake]:
    """The proxy refuses requests only until the time that it has named first.  Each product has its own limit."""
    refused = [request for request in traffic.requests if request.retry_after_s and request.product is product]
    if early := [request for request in refused if request.arrived_s > refused[0].arrived_s + UNDER_WAY_S]:
        first = refused[0]
        yield BotMistake(
            MistakeKind.LIMIT_IGNORED,
            f"told at {time_of_day(first.arrived_s)} to wait {first.retry_after_s} s, the bot went on with requests: "
            f"{len(early)}",
            "after status 429, send nothing until Retry-After has passed; Binance bans an address that keeps sending",
            requests=[first, *early],
            fault=DrillFaultKind.RATE_LIMIT,
        )


def _ignored_clock(outcome: FaultOutcome, traffic: BotTraffic) -> Iterator[BotMistake]:
    refused = [each for each in _between(traffic, outcome.struck_s, outcome.ended_s) if each.is_ahead]
    if refused and not has_set_its_clock(outcome.struck_s, traffic, outcome.ended_s):
        # Without a second attempt, the record does not show whether the bot has corrected its clock.
        is_sure = refused[-1].arrived_s > refused[0].arrived_s + UNDER_WAY_S or len(refused) > _MAX_RETRIES
        yield (BotMistake if is_sure else BotSuspicion)(
            MistakeKind.CLOCK_IGNORED,
            f"for {outcome.ended_s - outcome.struck_s:.0f} s, all signed requests were ahead of the exchange's clock: "
            f"{len(refused)}",
            f"after the error -1021, read {refused[0].product.time_path} and correct your timestamps by the difference",
            requests=refused,
            fault=outcome.fault.kind,
        )


# --- cancels -------------------------------------------------------------------------------


def _repeated_cancel(outcome: FaultOutcome, traffic: BotTraffic) -> Iterator[BotMistake]:
    """Cancelling all orders again and again is a habit of many bots, so only the cancellation of one counts."""
    cancels = [each for each in _between(traffic, outcome.struck_s, inf) if each.is_cancel]
    if outcome.fault.kind is not DrillFaultKind.LOST_CANCEL or cancels[0].is_cancel_all:
        return
    lost, *same = (each for each in cancels if each.terms == cancels[0].terms)
    refused = [each for each in takewhile(lambda it: it.status != 200, same) if each.status == 400]
    if len(refused) > _MAX_RETRIES:
        yield BotMistake(
            MistakeKind.CANCEL_REPEATED,
            f"the bot kept cancelling an order that was gone, and was refused {len(refused)} times",
            "the error -2011 means that the order is no longer open; query it to see whether it was filled",
            [*lost.order_ids],
            [lost, *refused],
            outcome.fault.kind,
        )
