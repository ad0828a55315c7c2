"""Whether a bot keeps to Binance's limit of request weight, whatever the limit of the drill's market.  No IO."""

from collections.abc import Iterator, Sequence
from http import HTTPStatus
from itertools import accumulate, groupby
from typing import Final

from matchengine.bot_testing.drill.record import DrillRecord
from matchengine.bot_testing.drill.report import BotMistake, BotSuspicion, FaultOutcome, time_of_day
from matchengine.bot_testing.drill.verdicts import MistakeKind
from matchengine.bot_testing.embedded.faults.kinds import DrillFaultKind
from matchengine.bot_testing.embedded.faults.products import PRODUCTS
from matchengine.bot_testing.embedded.faults.traffic import UNDER_WAY_S, BotRequest
from matchengine.gateways.web.server import binance_weights
from matchengine.gateways.web.server.limits import MINUTE_S

_REMEDY: Final = "poll less often, name the symbol, or use streams; X-MBX-USED-WEIGHT-1M shows what you have used"


def excess_weight(record: DrillRecord) -> Iterator[BotMistake]:
    """For each product the surest sign, if there is any, that the bot's requests weigh too much."""
    for product in PRODUCTS:
        requests = [each for each in record.traffic.requests if each.product is product]
        limit = product.weight_limit
        if findings := [*_full_minutes(requests, limit), *_fast_paces(record.faults, requests, limit)]:
            yield min(findings, key=lambda each: isinstance(each, BotSuspicion))


def _weight(request: BotRequest) -> int:
    return binance_weights.weight_of(request.product.weight(request.operation), request.terms)


def _full_minutes(all_requests: Sequence[BotRequest], limit: int) -> Iterator[BotMistake]:
    """Binance counts in minutes of the clock.  It refuses what is beyond the limit, and bans those who go on."""
    for minute, group in groupby(all_requests, lambda each: each.arrived_s // MINUTE_S):
        requests = [*group]
        used = [*accumulate(map(_weight, requests))]
        if beyond := [each for each, weight in zip(requests, used, strict=True) if weight > limit]:
            has_gone_on = beyond[-1].arrived_s > beyond[0].arrived_s + UNDER_WAY_S
            is_sure = has_gone_on or any(each.status == HTTPStatus.IM_A_TEAPOT for each in beyond)
            text = f"the requests in the minute from {time_of_day(minute * MINUTE_S)} weigh {used[-1]}"
            yield _finding(BotMistake if is_sure else BotSuspicion, text, requests)


def _fast_paces(faults: Sequence[FaultOutcome], all_requests: Sequence[BotRequest], limit: int) -> Iterator[BotMistake]:
    """Other faults slow a bot down, so its own pace shows only while it is left alone.  That may be a burst."""
    for outcome in faults:
        if outcome.fault.kind is DrillFaultKind.REQUEST_WEIGHT and outcome.ended_s:
            requests = [each for each in all_requests if outcome.struck_s <= each.arrived_s < outcome.ended_s]
            duration_s = outcome.ended_s - outcome.struck_s
            per_minute = sum(map(_weight, requests)) * MINUTE_S / duration_s
            if per_minute > limit:
                text = f"at the bot's pace during {duration_s:.0f} s, a minute's requests would weigh {per_minute:.0f}"
                yield _finding(BotSuspicion, text, requests)


def _finding(kind: type[BotMistake], text: str, requests: Sequence[BotRequest]) -> BotMistake:
    heaviest = sorted(requests, key=_weight, reverse=True)
    limit = requests[0].product.weight_limit
    return kind(MistakeKind.WEIGHT_EXCEEDED, f"{text}, and Binance's limit is {limit}", _REMEDY, requests=heaviest)
