"""What the judge of a drill knows.  Times are in seconds since the epoch."""

from collections import defaultdict
from collections.abc import Mapping, Sequence
from decimal import Decimal
from http import HTTPStatus
from math import inf
from typing import Final, NamedTuple

import msgspec

from matchengine.bot_testing.drill.report import FaultOutcome
from matchengine.bot_testing.embedded.faults.kinds import DrillFaultKind
from matchengine.bot_testing.embedded.faults.products import FUTURES, SPOT, ProductMarket
from matchengine.bot_testing.embedded.faults.traffic import BotRequest, BotTraffic
from matchengine.gateways.web.market.markets import futures_name
from matchengine.gateways.web.server.api_errors import TIMEOUT
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.decoder.words import position_side_name
from matchengine.venue.typed_records import ReportRow, ReportStatus, ReportType, client_id

OPEN_STATUSES: Final = frozenset({ReportStatus.NEW, ReportStatus.PARTIALLY_FILLED})
_NO_FUTURES: Final = pb.FuturesReport()
_, _TIMEOUT_MESSAGE, _ = TIMEOUT


class Order:
    """One of the bot's orders, built from all its ``reports``."""

    def __init__(self, reports: Sequence[ReportRow]) -> None:
        self.first = reports[0]
        self.last = reports[-1]
        self.id = self.first.order_id
        self.market = market_of(self.first)
        self.position_side = position_side_of(self.first)
        self.is_conditional = futures_part(self.first).conditional
        self.is_liquidation = futures_part(self.first).liquidation
        #: The order that this conditional order has entered; 0 if it has not triggered.
        self.entered_id = futures_part(self.last).linked_order_id if self.is_conditional else 0
        #: Whether a request has made it, and not a trigger or a liquidation.
        self.is_requested = not (self.is_liquidation or futures_part(self.first).linked_order_id)
        self.client_ids = {*map(client_id, reports)}
        self.is_open = self.last.ord_status in OPEN_STATUSES
        self.entered_s = time_of(self.first)
        self.ended_s = inf if self.is_open else time_of(self.last)
        self.filled = filled_by(self.last)
        #: When it has traded for the last time; 0 if it never has.
        self.filled_s = max((time_of(each) for each in reports if each.exec_type == ReportType.TRADE), default=0)
        #: Its state after the command that has placed it.
        self.on_arrival = [each for each in reports if each.index == self.first.index][-1]
        #: Whether it has ended without ever resting in the book.
        self.is_immediate = self.on_arrival.ord_status not in OPEN_STATUSES

    @property
    def has_closed_position(self) -> bool:
        """Whether the order has left nothing of a position in a contract."""
        position = futures_part(self.last).position
        return bool(self.filled and position) and not Decimal(position)


class DrillJournal:
    """What the exchange knows about the bot's account at ``read_s``.

    ``reports`` are all that have changed its orders, the oldest first.  ``instruments`` are those of these orders, by
    symbol, and ``balances`` are free and locked together, by asset.
    """

    def __init__(
        self,
        reports: Sequence[ReportRow],
        instruments: Mapping[str, pb.InstrumentStatusResponse],
        balances: Mapping[str, Decimal],
        read_s: float,
    ) -> None:
        self.reports = reports
        self.instruments = instruments
        self.balances = balances
        self.read_s = read_s
        self.fills = [each for each in reports if each.exec_type == ReportType.TRADE]
        histories = defaultdict[int, list[ReportRow]](list)
        for report in reports:
            histories[report.order_id].append(report)
        self.orders = {order_id: Order(history) for order_id, history in histories.items()}


class BotEnding(NamedTuple):
    """At ``stopped_s`` the bot was asked to stop, or has ended by itself.  Later requests belong to its cleanup."""

    stopped_s: float
    was_asked: bool = True
    #: None if the bot had to be killed.  0 for a bot that the drill has not started.
    exit_code: int | None = 0


class Placement(NamedTuple):
    """A request for orders, and the orders that it has made: none if it was not executed."""

    request: BotRequest
    orders: list[Order]

    @property
    def order_ids(self) -> list[int]:
        """The ids of the orders that the request has made."""
        return [order.id for order in self.orders]

    @property
    def traded(self) -> Decimal:
        """The quantity that the orders have bought or sold."""
        return sum((order.filled for order in self.orders), Decimal())


class DrillRecord(msgspec.Struct, frozen=True):
    """All that is known at the end of a drill.  ``recovery_s`` is the time that the bot had for each reaction."""

    traffic: BotTraffic
    faults: list[FaultOutcome]
    journal: DrillJournal
    ending: BotEnding
    recovery_s: float

    @property
    def has_met_all_faults(self) -> bool:
        """Whether the bot's reaction was seen to every fault that was due."""
        return all(each.watched_s or each.is_skipped for each in self.faults)

    def fault_before(self, time_s: float) -> DrillFaultKind | None:
        """The last fault that has struck by that time."""
        struck = {each.struck_s: each.fault.kind for each in self.faults if 0 < each.struck_s <= time_s}
        return struck[max(struck)] if struck else None

    def placements(self) -> list[Placement]:
        """The requests that have made orders, or that may have as far as the bot can know."""
        unclaimed = dict(self.journal.orders)
        placements = [Placement(request, []) for request in self.traffic.requests if request.is_order]
        # An order belongs to the first request whose response names it.  Others have repeated or replaced it.
        for request, orders in placements:
            named = [unclaimed[each] for each in request.order_ids if each in unclaimed]
            # The response to a replacement names the old order too.
            orders.extend(unclaimed.pop(each.id) for each in named if not _is_replaced(each, request))
        # The gateway itself may have had no response from the cluster.
        for request, orders in placements:
            if _may_have_unnamed_orders(request):
                matching = [each for each in unclaimed.values() if _may_be_from(each, request)]
                orders.extend(unclaimed.pop(each.id) for each in matching[: request.order_count])
        return [each for each in placements if each.orders or doubt_s(each.request)]


def _may_have_unnamed_orders(request: BotRequest) -> bool:
    """Whether a request has reached the gateway, and neither the gateway nor the bot has learned its outcome."""
    if request.is_dropped or not doubt_s(request):
        return False
    is_server_error = request.status >= HTTPStatus.INTERNAL_SERVER_ERROR
    return not request.status or is_server_error or request.error == _TIMEOUT_MESSAGE


def _is_replaced(order: Order, request: BotRequest) -> bool:
    has_replaced = request.is_replacement and request.status == HTTPStatus.OK
    return has_replaced and order.id != max(request.order_ids)


def _may_be_from(order: Order, request: BotRequest) -> bool:
    allows_any_id = request.is_list or not request.client_ids
    has_its_id = allows_any_id or not order.client_ids.isdisjoint(request.client_ids)
    is_in_time = request.arrived_s <= order.entered_s <= request.arrived_s + request.window_s
    return order.is_requested and has_its_id and is_in_time and reaches(request, order)


def reaches(request: BotRequest, order: Order | BotRequest) -> bool:
    """Whether the route and the symbol of a request are those of an order, or of a request for one."""
    return request.market.covers(order.market) and request.is_conditional == order.is_conditional


def doubt_s(request: BotRequest) -> float:
    """Since when the bot cannot know whether a request was executed; 0 if its response has said that."""
    return request.answered_s if request.error == _TIMEOUT_MESSAGE else request.lost_s


def futures_part(report: ReportRow) -> pb.FuturesReport:
    """The fields that only a report about a contract has; all are empty for a spot order."""
    return report.futures or _NO_FUTURES


def market_of(report: ReportRow) -> ProductMarket:
    """The product and the symbol of a report, as a bot's requests spell them."""
    if report.futures is None:
        return ProductMarket(SPOT, report.symbol)
    return ProductMarket(FUTURES, futures_name(report.symbol))


def position_side_of(report: ReportRow) -> str:
    """The position side of a report, as a bot's requests spell it."""
    return position_side_name(futures_part(report).position_side).upper()


def time_of(report: ReportRow) -> float:
    """When the exchange has made a report."""
    return report.exchange_time / 1e9


def filled_by(report: ReportRow) -> Decimal:
    """What an order has bought or sold up to a report."""
    return Decimal(report.cum_qty or 0)


def signed_quantity(fill: ReportRow) -> Decimal:
    """The quantity of a fill, which is negative for a sale."""
    return Decimal(fill.last_qty) if fill.side == pb.SIDE_BUY else -Decimal(fill.last_qty)


def order_text(order: ReportRow) -> str:
    """An order in words, such as ``buy 1 ACME at market`` or ``stop to sell 1 ACME at 99 (stop price 100)``."""
    quantity = "the position in" if futures_part(order).close_position else order.order_qty
    side = "buy" if order.side == pb.SIDE_BUY else "sell"
    price = order.price or "market"
    text = f"{side} {quantity} {order.symbol} at {price}"
    if order.trail:
        return f"trailing stop to {text}"
    if order.stop_price:
        kind = "take-profit" if order.take_profit else "stop"
        return f"{kind} to {text} (stop price {order.stop_price})"
    return text
