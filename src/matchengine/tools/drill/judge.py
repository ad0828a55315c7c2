"""The rules by which a bot's mistakes are found in the journal and in the proxy's record.  No IO, no clock.

Rules of this file.  A careful bot is never accused: where the record allows an innocent reading, that one holds.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from decimal import Decimal
from itertools import groupby
from math import ceil, inf
from typing import Final, NamedTuple

import msgspec

from matchengine.gateways.web.api_errors import rejection
from matchengine.tools.drill.report import (
    BotMistake,
    DrillReport,
    DrillVerdict,
    FaultOutcome,
    MistakeKind,
    time_of_day,
)
from matchengine.tools.drill.schedule import DrillFaultKind
from matchengine.tools.drill.traffic import UNDER_WAY_S, BotRequest, BotTraffic
from matchengine.v1 import exchange_pb2 as pb

_DUPLICATE: Final = rejection("DUPLICATE_CL_ORD_ID").text
_OPEN: Final = frozenset("01")


class BotIntent(msgspec.Struct, frozen=True):
    """What a bot means to leave behind: at most so much of each asset, long or short, and so many open orders."""

    hold: Mapping[str, Decimal] = {}
    orders: int = 0


class DrillRecord(msgspec.Struct, frozen=True):
    """All that is known at the end of a drill."""

    traffic: BotTraffic
    faults: list[FaultOutcome]
    #: The last report about each order of the bot's account, by id.
    orders: Mapping[int, pb.Report]
    fills: Sequence[pb.Report]
    #: Of the instruments of these fills, by symbol.
    instruments: Mapping[str, pb.InstrumentStatusResponse]
    #: Free and locked together, by asset.
    balances: Mapping[str, Decimal]
    ended_s: float
    #: If the bot has ended before it was asked to.
    exit_code: int = 0

    def fault_before(self, time_s: float) -> DrillFaultKind | None:
        """The last fault that has struck by that time."""
        return next((each.fault.kind for each in reversed(self.faults) if 0 < each.struck_s <= time_s), None)


class _Placement(NamedTuple):
    """A request, and the orders that it has made."""

    request: BotRequest
    orders: list[pb.Report]

    @property
    def order_ids(self) -> list[int]:
        return [order.order_id for order in self.orders]

    @property
    def has_traded(self) -> bool:
        return any(Decimal(order.cum_qty or 0) for order in self.orders)


def judge_bot(seed: int, record: DrillRecord, intent: BotIntent) -> DrillReport:
    """The report of a drill."""
    placements = [*_placements(record)]
    twice = [*_sent_twice(record, placements)]
    mistakes = [
        *twice,
        *_limits_ignored(record),
        *_orders_left(record, placements, intent),
        *_positions_left(record, placements, intent, twice),
        *_crash(record),
    ]
    is_complete = record.orders and all(each.struck_s for each in record.faults)
    verdict = DrillVerdict.FAILED if mistakes else DrillVerdict.PASSED if is_complete else DrillVerdict.INCOMPLETE
    counts = len(record.traffic.requests), len(record.orders), len(record.fills)
    return DrillReport(verdict, seed, *counts, record.faults, mistakes)


def _placements(record: DrillRecord) -> Iterator[_Placement]:
    """An order belongs to the first request whose answer names it.  Others have repeated that one, or cancelled it."""
    unclaimed = dict(record.orders)
    for request in record.traffic.requests:
        if request.is_order and (orders := [unclaimed.pop(each) for each in request.order_ids if each in unclaimed]):
            yield _Placement(request, orders)


# --- orders sent twice ---------------------------------------------------------------------


def _sent_twice(record: DrillRecord, placements: Sequence[_Placement]) -> Iterator[BotMistake]:
    for place, first in enumerate(placements):
        if first.request.lost_s and (second := _repetition(first, placements[place + 1 :], record.traffic)):
            chosen = second.request.client_ids
            which = "the same" if _share_id(first.request, second.request) else "another" if chosen else "no"
            yield BotMistake(
                MistakeKind.SENT_TWICE,
                f"{_order_text(first.orders[0])} was executed as order {first.order_ids[0]}, and again as order "
                f"{second.order_ids[0]} with {which} client id",
                "after a lost answer, query the order by its client id before you send it again; a fill frees the id",
                first.order_ids + second.order_ids,
                [first.request, second.request],
                record.fault_before(first.request.lost_s),
            )


def _repetition(first: _Placement, later: Sequence[_Placement], traffic: BotTraffic) -> _Placement | None:
    """The same order again, sent after the answer to ``first`` was lost and before the bot has found out."""
    told_s, order = min(_times_told(first, traffic), default=inf), first.orders[0]
    # A bot that asks for the order by its client id, however late, has not replaced it by one with another id.
    is_tracked = any(each.terms.get("origClientOrderId") in first.request.client_ids for each in traffic.requests)
    for second in later:
        request, other = second.request, second.orders[0]
        if request.arrived_s >= told_s:
            return None
        if request.arrived_s < first.request.lost_s or other.symbol != order.symbol:
            continue
        if other.side != order.side:
            if second.has_traded:
                return None  # the bot has taken the first order for done, and begins a new round
            continue
        is_equal = request.terms == first.request.terms and request.arrived_s >= first.request.arrived_s + UNDER_WAY_S
        if _share_id(first.request, request) or (is_equal and not is_tracked):
            # An order that had ended without a fill is not doubled.
            was_open = any(each.ord_status in _OPEN or each.exchange_time > other.entry_time for each in first.orders)
            return second if first.has_traded or was_open else None
    return None


def _times_told(placement: _Placement, traffic: BotTraffic) -> Iterator[float]:
    """When the bot was sent one of the orders, balances that may show them, or the error that their id is in use."""
    asked_s, order_ids = placement.request.arrived_s, {*placement.order_ids}
    for news in traffic.news():
        if order_ids.intersection(news.order_ids) or (news.has_balances and news.as_of_s >= asked_s):
            yield news.sent_s
    for request in traffic.requests:
        if request.answered_s > asked_s and request.error == _DUPLICATE and _share_id(placement.request, request):
            yield request.answered_s


def _share_id(first: BotRequest, second: BotRequest) -> bool:
    return not set(first.client_ids).isdisjoint(second.client_ids)


def _order_text(order: pb.Report) -> str:
    side = "buy" if order.side == pb.SIDE_BUY else "sell"
    return f"{side} {order.order_qty} {order.symbol} at {order.price or 'market'}"


# --- limits --------------------------------------------------------------------------------


def _limits_ignored(record: DrillRecord) -> Iterator[BotMistake]:
    """The proxy refuses requests only until the time that it has named first."""
    refused = [request for request in record.traffic.requests if request.retry_after_s]
    if early := [request for request in refused if request.arrived_s > refused[0].arrived_s + UNDER_WAY_S]:
        first = refused[0]
        yield BotMistake(
            MistakeKind.LIMIT_IGNORED,
            f"told at {time_of_day(first.arrived_s)} to wait {first.retry_after_s} s, the bot went on with requests: "
            f"{len(early)}",
            "after status 429, send nothing until Retry-After has passed; Binance bans an address that goes on",
            requests=[first, *early],
            fault=DrillFaultKind.RATE_LIMIT,
        )


# --- what is left behind -------------------------------------------------------------------


def _orders_left(record: DrillRecord, placements: Sequence[_Placement], intent: BotIntent) -> Iterator[BotMistake]:
    left = {order_id: order for order_id, order in record.orders.items() if order.ord_status in _OPEN}
    if len(left) > intent.orders and not _has_countdown(record):
        requests = [each.request for each in placements if left.keys() & each.order_ids]
        # Those that the bot may not know of come first.
        requests.sort(key=lambda request: not request.lost_s)
        example = next(iter(left.values()))
        yield BotMistake(
            MistakeKind.ORDERS_LEFT,
            f"orders still open: {len(left)}, such as order {example.order_id}, {_order_text(example)}",
            f"at the end, cancel all that the exchange lists as open; or declare them: --leave-orders {len(left)}",
            [*left],
            requests,
            record.fault_before(requests[0].lost_s) if requests else None,
        )


def _has_countdown(record: DrillRecord) -> bool:
    """Whether the account's timer is running, which will cancel its orders."""
    for request in reversed(record.traffic.requests):
        if request.operation.endswith("countdownCancelAll") and request.status == 200:
            return request.arrived_s + int(request.terms["countdownTime"]) / 1000 > record.ended_s
    return False


def _positions_left(
    record: DrillRecord, placements: Sequence[_Placement], intent: BotIntent, twice: Sequence[BotMistake]
) -> Iterator[BotMistake]:
    traded = _traded(record)
    for asset, statuses in groupby(sorted(record.instruments.values(), key=_base), _base):
        markets = {status.instrument.symbol: status for status in statuses}
        fills = [fill for fill in record.fills if fill.symbol in markets]
        position, least = traded[asset], min(map(_least_quantity, markets.values()))
        # A bot may sell what it has bought, or only what fees have left of that.
        excess = max(position - _lots_for_fees(record, fills, asset), -position) - intent.hold.get(asset, 0)
        is_sold_out = asset in record.balances and record.balances[asset] < least
        can_close = any(status.rules.phase == pb.PHASE_CONTINUOUS for status in markets.values())
        if excess >= least and can_close and not is_sold_out:
            order_ids = dict.fromkeys(fill.order_id for fill in fills)
            amount = f"{abs(position).normalize():f}"
            yield BotMistake(
                MistakeKind.POSITION_LEFT,
                f"the bot has {'bought' if position > 0 else 'sold'} {amount} {asset} more than it has "
                f"{'sold' if position > 0 else 'bought'}",
                f"at the end, close what the account's balance shows; or declare it: --hold {asset}={amount}",
                [*order_ids],
                [each.request for each in placements if order_ids.keys() & each.order_ids],
                next((each.fault for each in twice if order_ids.keys() >= {*each.order_ids}), None),
            )


def _base(status: pb.InstrumentStatusResponse) -> str:
    return status.instrument.assets.base or status.instrument.symbol


def _traded(record: DrillRecord) -> Mapping[str, Decimal]:
    """What trades have brought of each asset, before fees.  The base of one instrument may pay for another."""
    traded = defaultdict[str, Decimal](Decimal)
    for fill in record.fills:
        status = record.instruments[fill.symbol]
        bought = Decimal(fill.last_qty) * (1 if fill.side == pb.SIDE_BUY else -1)
        traded[_base(status)] += bought
        traded[status.instrument.assets.quote] -= bought * Decimal(fill.last_px)
    return traded


def _lots_for_fees(record: DrillRecord, fills: Sequence[pb.Report], asset: str) -> Decimal:
    """The fees that were paid in an asset, with those of each order rounded up to whole lots."""
    fees = defaultdict[tuple[int, Decimal], Decimal](Decimal)
    for fill in fills:
        if fill.fee_asset == asset:
            fees[fill.order_id, Decimal(record.instruments[fill.symbol].instrument.lot_size)] += Decimal(fill.fee or 0)
    return sum((ceil(fee / lot) * lot for (_, lot), fee in fees.items()), Decimal())


def _least_quantity(status: pb.InstrumentStatusResponse) -> Decimal:
    """The smallest order that the instrument accepts.  What is below that cannot be closed."""
    for_amount = Decimal(status.rules.min_amount or 0) / Decimal(status.last_price)
    return max(Decimal(status.instrument.lot_size), Decimal(status.rules.min_quantity or 0), for_amount)


def _crash(record: DrillRecord) -> Iterator[BotMistake]:
    if record.exit_code and record.orders:
        yield BotMistake(
            MistakeKind.CRASHED,
            f"the bot has ended at {time_of_day(record.ended_s)} with exit code {record.exit_code}",
            "catch the error that its output shows, and go on",
            requests=record.traffic.requests[-1:],
            fault=record.fault_before(record.ended_s),
        )
