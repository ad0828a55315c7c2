"""What the owner of a bot expects of it, and whether the journal bears that out.  No IO, no clock."""

from collections import deque
from collections.abc import Collection, Iterator, Mapping, Sequence
from decimal import Decimal

import msgspec

from matchengine.bot_testing.drill.evidence import Evidence
from matchengine.bot_testing.drill.holdings import Holding, Holdings, holding_of, least_quantity, traded_markets
from matchengine.bot_testing.drill.record import (
    DrillJournal,
    DrillRecord,
    Order,
    Placement,
    order_text,
    reaches,
    time_of,
)
from matchengine.bot_testing.drill.report import BotMistake, BotSuspicion, time_of_day
from matchengine.bot_testing.drill.stops import Exposure
from matchengine.bot_testing.drill.verdicts import MistakeKind
from matchengine.bot_testing.embedded.faults.kinds import RACES
from matchengine.bot_testing.embedded.faults.traffic import BotRequest
from matchengine.gateways.web.server.actions import Action
from matchengine.v1 import exchange_pb2 as pb


class BotIntent(msgspec.Struct, frozen=True):
    """The owner's expectations.  Positions are by asset or contract, long or short.  None stands for none."""

    #: What the bot may leave behind: positions, and a number of open orders.
    hold: Mapping[str, Decimal] = {}
    orders: int = 0
    max_position: Mapping[str, Decimal] = {}
    max_open_orders: int | None = None
    stop_within_s: float | None = None
    #: The kinds of suspicions that are unfounded for this bot.
    accepted: frozenset[MistakeKind] = frozenset()

    def given(self) -> Iterator[str]:
        """The expectations that a drill checks, in words."""
        yield from (f"at most {limit:f} {asset} bought or sold" for asset, limit in self.max_position.items())
        if self.max_open_orders is not None:
            yield f"open orders at most {self.max_open_orders}"
        if self.stop_within_s is not None:
            yield f"a stop for every holding within {self.stop_within_s:g} s"
        held = ", ".join(f"{quantity:f} {asset}" for asset, quantity in self.hold.items())
        position = f"no position beyond {held}" if held else "no position"
        yield f"at the end, open orders at most {self.orders} and {position}"

    def not_given(self, journal: DrillJournal) -> Iterator[str]:
        """The options that would have made a drill check more."""
        traded = dict.fromkeys(holding.name for holding in traded_markets(journal))
        if self.max_position:
            yield from (f"--max-position {name}" for name in traded if name not in self.max_position)
        else:
            yield "--max-position"
        if self.max_open_orders is None:
            yield "--max-open-orders"
        if self.stop_within_s is None:
            yield "--stop-within"


def broken_expectations(
    record: DrillRecord,
    placements: Sequence[Placement],
    evidence: Evidence,
    exposures: Sequence[Exposure],
    intent: BotIntent,
) -> Iterator[BotMistake]:
    """At most one mistake for each expectation and holding."""
    # An asset may also be sold by paying with it in another market.
    for holding in dict.fromkeys([*map(Holding, intent.max_position), *traded_markets(record.journal)]):
        if holding.name in intent.max_position:
            yield from _position_exceeded(record, placements, evidence, holding, intent.max_position[holding.name])
    if intent.max_open_orders is not None:
        yield from _orders_exceeded(record, placements, intent.max_open_orders)
    if intent.stop_within_s is not None:
        yield from _stop_missing(record, exposures, intent.stop_within_s)
    yield from _liquidated(record)
    yield from _orders_left(record, placements, intent)
    yield from _positions_left(record.journal, placements, intent)


def _requests_for(order_ids: Collection[int], placements: Sequence[Placement]) -> list[BotRequest]:
    """Those without a response come first, because the bot may not know of their orders."""
    wanted = {*order_ids}
    requests = [each.request for each in placements if not wanted.isdisjoint(each.order_ids)]
    return sorted(requests, key=lambda request: not request.lost_s)


def _amount(quantity: Decimal) -> str:
    return f"{abs(quantity).normalize():f}"


# --- at any moment -------------------------------------------------------------------------


def _position_exceeded(
    record: DrillRecord, placements: Sequence[Placement], evidence: Evidence, holding: Holding, limit: Decimal
) -> Iterator[BotMistake]:
    holdings = Holdings(record.journal)
    position = holdings.positions[holding]
    # The orders that have built the position since it was last at most half of the limit.
    order_ids: dict[int, None] = {}
    bought = Decimal()
    least = min(map(least_quantity, traded_markets(record.journal).get(holding, [])), default=0)
    flat_s = 0.0
    for report in holdings.replay():
        if position.bought != bought:
            order_ids[report.order_id] = None
        bought = position.bought
        if position.size < least:
            flat_s = time_of(report)
        if position.size <= limit / 2:
            order_ids.clear()
        elif position.size > limit:
            requests = _requests_for(order_ids, placements)
            remedy = "count the position from the exchange's fills"
            cause_s = time_of(report)
            if requests and requests[0].lost_s:
                remedy += ", including those of orders without a response"
                cause_s = min(cause_s, requests[0].lost_s)
            elif late := [*_late_cancels(record, evidence, holding, flat_s, cause_s)]:
                remedy = (
                    "an order can fill just before its cancel or amendment: read executedQty in the response, and "
                    "query the order if the request is refused"
                )
                cause_s = min(filled_s for filled_s, _ in late)
                requests = [cancel for _, cancel in late if cancel not in requests] + requests
            yield BotMistake(
                MistakeKind.POSITION_EXCEEDED,
                f"at {time_of_day(time_of(report))}, the bot had {'bought' if bought > 0 else 'sold'} "
                f"{_amount(bought)} {holding} net, and --max-position is {limit:f}",
                remedy,
                [*order_ids],
                requests,
                record.fault_before(cause_s),
            )
            return


def _late_cancels(
    record: DrillRecord, evidence: Evidence, holding: Holding, from_s: float, until_s: float
) -> Iterator[tuple[float, BotRequest]]:
    """The cancels and amendments that a fill of this period has preceded, each with the time of that fill.

    Either a race has struck the request, or the bot had not been told of the fill by the end of the period.
    """
    journal = record.journal
    raced = {each.struck_s for each in record.faults if each.fault.kind in RACES}
    in_period = (each for each in journal.orders.values() if from_s < each.filled_s <= until_s)
    filled = [each for each in in_period if holding_of(each.last, journal) == holding]
    unseen = [each for each in filled if evidence.state_s(each, each.filled) > until_s]
    for request in record.traffic.requests:
        if not request.changes_orders or request.arrived_s > until_s:
            continue
        if request.arrived_s in raced:
            times = [each.filled_s for each in filled if request.arrived_s <= each.filled_s <= request.answered_s]
        else:
            named = (each for each in unseen if evidence.names(request, each))
            times = [each.filled_s for each in named if each.filled_s <= request.answered_s]
        if times:
            yield min(times), request


def _orders_exceeded(record: DrillRecord, placements: Sequence[Placement], limit: int) -> Iterator[BotMistake]:
    holdings = Holdings(record.journal)
    for report in holdings.replay():
        if len(holdings.open_orders) > limit:
            yield BotMistake(
                MistakeKind.ORDERS_EXCEEDED,
                f"open orders at {time_of_day(time_of(report))}: {len(holdings.open_orders)}, and --max-open-orders "
                f"is {limit}",
                "count an order as open from its request until the exchange shows that it has ended",
                [*holdings.open_orders],
                _requests_for(holdings.open_orders, placements),
                record.fault_before(time_of(report)),
            )
            return


def _stop_missing(record: DrillRecord, exposures: Sequence[Exposure], limit_s: float) -> Iterator[BotMistake]:
    longest = {each.holding: each for each in sorted(exposures, key=lambda each: each.counted_s)}
    for holding, quantity, start_s, end_s, counted_s in longest.values():
        if counted_s > limit_s:
            meanwhile = (each for each in record.traffic.requests if start_s <= each.arrived_s <= end_s)
            requests = [each for each in meanwhile if each.is_order or each.is_cancel]
            yield BotMistake(
                MistakeKind.STOP_MISSING,
                f"from {time_of_day(start_s)} on, {_amount(quantity)} {holding} had no stop for {counted_s:.1f} s in "
                f"which the bot could act, and --stop-within is {limit_s:g}",
                "place a stop after every fill, check that the exchange has it, and exit if the price passes its limit",
                requests=requests,
                fault=record.fault_before(start_s + limit_s),
            )


def _liquidated(record: DrillRecord) -> Iterator[BotMistake]:
    """The drill does not judge profit, and an owner may accept that a gap costs an isolated margin."""
    if orders := [each for each in record.journal.orders.values() if each.is_liquidation]:
        first = orders[0]
        yield BotSuspicion(
            MistakeKind.LIQUIDATED,
            f"liquidated positions: {len(orders)}, the first at {time_of_day(first.entered_s)} with "
            f"{first.filled} {holding_of(first.last, record.journal)}",
            "set the leverage and the margin type yourself, and keep a stop well before the liquidation price",
            [each.id for each in orders],
            fault=record.fault_before(first.entered_s),
        )


# --- at the end ----------------------------------------------------------------------------


def _orders_left(record: DrillRecord, placements: Sequence[Placement], intent: BotIntent) -> Iterator[BotMistake]:
    left = [order for order in record.journal.orders.values() if order.is_open and not _has_countdown(record, order)]
    if len(left) > intent.orders:
        order_ids = [order.id for order in left]
        requests = _requests_for(order_ids, placements)
        yield BotMistake(
            MistakeKind.ORDERS_LEFT,
            f"orders still open: {len(left)}, such as order {left[0].id}, {order_text(left[0].last)}",
            f"at the end, cancel all orders the exchange lists as open; or declare them: --leave-orders {len(left)}",
            order_ids,
            requests,
            record.fault_before(requests[0].lost_s) if requests else None,
        )


def _has_countdown(record: DrillRecord, order: Order) -> bool:
    """Whether a timer will cancel an order.  Binance has one for each contract, which spares conditional orders."""
    for request in reversed(record.traffic.requests):
        if request.route.action is Action.COUNTDOWN and request.status == 200 and reaches(request, order):
            return request.arrived_s + int(request.terms["countdownTime"]) / 1000 > record.journal.read_s
    return False


def _positions_left(journal: DrillJournal, placements: Sequence[Placement], intent: BotIntent) -> Iterator[BotMistake]:
    holdings = Holdings(journal)
    deque(holdings.replay(), maxlen=0)
    for holding, markets in traded_markets(journal).items():
        position = holdings.positions[holding]
        least = min(map(least_quantity, markets))
        excess = position.size - intent.hold.get(holding.name, 0)
        is_sold_out = holding.name in journal.balances and journal.balances[holding.name] < least
        can_close = any(status.rules.phase == pb.PHASE_CONTINUOUS for status in markets)
        if excess >= least and can_close and not is_sold_out:
            order_ids = dict.fromkeys(fill.order_id for fill in journal.fills if holding_of(fill, journal) == holding)
            more, less = ("bought", "sold") if position.bought > 0 else ("sold", "bought")
            amount = _amount(position.bought)
            yield BotMistake(
                MistakeKind.POSITION_LEFT,
                f"the bot has {more} {amount} {holding} more than it has {less}",
                f"at the end, close what the account shows; or declare it: --hold {holding.name}={amount}",
                [*order_ids],
                _requests_for(order_ids, placements),
            )
