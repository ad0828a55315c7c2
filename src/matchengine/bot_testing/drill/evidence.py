"""Which response or event shows which outcome, and when the bot was first sent one.  No IO, no clock.

Rules of this file.  It is the only place that decides this, and docs/specifications/drill-report.md has it as a table.
What a response lists is taken from its content.  What it leaves out counts only if the request has asked for it.
Each time is infinite if the bot was never sent such news.
"""

from bisect import bisect_left
from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from decimal import Decimal
from itertools import islice
from math import inf
from typing import Final

from matchengine.bot_testing.drill.record import (
    OPEN_STATUSES,
    DrillRecord,
    Order,
    Placement,
    filled_by,
    market_of,
    reaches,
    time_of,
)
from matchengine.bot_testing.embedded.faults.products import NOTHING_TO_REDUCE, ProductMarket, Route
from matchengine.bot_testing.embedded.faults.traffic import (
    USER_DATA,
    AccountNews,
    BotRequest,
    Sighting,
    number_in,
    time_in,
)
from matchengine.gateways.web.server.actions import Action, Subject
from matchengine.gateways.web.server.paging import DEFAULT_ROWS
from matchengine.venue.typed_records import ReportStatus

_TRADES: Final = Route(Action.OWN_TRADES)
_LISTS: Final = Route(Action.PAST_ORDERS, Subject.LIST)
#: The parameters that give the first row of a list of past orders or trades.
_FIRST_IDS: Final = ("orderId", "algoId", "fromId")


class Evidence:
    """What the bot of a ``record`` was told about the orders of its ``placements``."""

    def __init__(self, record: DrillRecord, placements: Sequence[Placement]) -> None:
        self._journal = record.journal
        self._traffic = record.traffic
        self._placements = placements
        lists = (each for each in placements if each.request.is_list)
        self._legs = {order.id: each.orders for each in lists for order in each.orders}
        self._responses = [
            (news.request, news) for news in record.traffic.news if news.request and _says_something(news.request, news)
        ]
        self._fills = {(fill.order_id, fill.trade_id): fill for fill in record.journal.fills}
        self._sightings = defaultdict[int, list[tuple[AccountNews, Sighting]]](list)
        for news in record.traffic.news:
            for sighting in news.sightings:
                self._sightings[sighting.order_id].append((news, self._with_state(sighting)))

    def _with_state(self, sighting: Sighting) -> Sighting:
        """A trade shows its order as it was after that trade."""
        if fill := self._fills.get((sighting.order_id, sighting.trade_id)):
            return sighting._replace(filled=filled_by(fill), is_open=fill.ord_status in OPEN_STATUSES)
        return sighting

    # --- orders that exist -----------------------------------------------------------------

    def placed_s(self, placement: Placement) -> float:
        """That a request was executed.  One leg shows its whole list."""
        request = placement.request
        refused_s = self._first_s(lambda later, _: later.is_duplicate and _exclude(request, later), request.arrived_s)
        shown = (self.end_s(each) if each.is_immediate else self.state_s(each) for each in placement.orders)
        return min([refused_s, *shown])

    def state_s(self, order: Order, filled: Decimal = Decimal(), since_s: float = 0) -> float:
        """That an order was open at ``since_s`` and had ``filled`` so much, or how it has ended afterwards."""
        legs = [order] if filled else self._legs_of(order)
        return min(self._sighted_s(legs, lambda each: each.filled >= filled, since_s), self.end_s(order))

    def end_s(self, order: Order) -> float:
        """That an order has ended, and what it has filled; or what became of the order that it has entered."""
        if order.is_open:
            return inf
        if entered := self._journal.orders.get(order.entered_id):
            return self.state_s(entered) if entered.is_open else self.end_s(entered)
        closed_s = self._sighted_s(self._legs_of(order), lambda each: not each.is_open)
        if order.is_immediate and not order.filled:
            no_trade_s = self._history_s([_TRADES], order.market, order.entered_s, order.ended_s)
            return min(closed_s, no_trade_s, self._holdings_s(order.market, order.ended_s))
        # The bot knows that an immediate order does not rest.  A balance cannot show that another one is gone.
        gone_s = 0 if order.is_immediate else min(closed_s, self._missing_s(order))
        if not order.filled:
            return gone_s
        filled_s = self._sighted_s([order], lambda each: each.filled >= order.filled)
        return max(gone_s, min(filled_s, self._holdings_s(order.market, order.filled_s)))

    def _missing_s(self, order: Order) -> float:
        """That an order is not among the open ones."""

        def shows_it(request: BotRequest, news: AccountNews) -> bool:
            if news.read_s < order.ended_s or any(each.order_id == order.id for each in news.sightings):
                return False
            is_denied = news.is_denial and self.names(request, order)
            return is_denied or _lists_open_orders(request, order, is_list=len(self._legs_of(order)) > 1)

        return self._first_s(shows_it, order.entered_s)

    def names(self, request: BotRequest, order: Order) -> bool:
        """Whether a query, a cancel or a replacement is for this order or its list."""
        if not reaches(request, order):
            return False
        if numbers := request.named_ids:
            return any(str(leg.id) in numbers for leg in self._legs_of(order))
        if number := request.terms.get("orderListId"):
            return any(number == str(sighting.list_id) for _, sighting in self._sightings[order.id])
        return any(not leg.client_ids.isdisjoint(request.named_client_ids) for leg in self._legs_of(order))

    def _legs_of(self, order: Order) -> list[Order]:
        return self._legs.get(order.id, [order])

    def _sighted_s(self, orders: Iterable[Order], shows_it: Callable[[Sighting], bool], since_s: float = 0) -> float:
        pairs = (pair for order in orders for pair in self._sightings[order.id])
        return min((news.sent_s for news, each in pairs if news.read_s >= since_s and shows_it(each)), default=inf)

    # --- orders that do not exist ----------------------------------------------------------

    def absent_s(self, lost: BotRequest, as_of_s: float) -> float:
        """That a request for orders was not executed by ``as_of_s``, or that it can no longer do any harm."""

        def shows_it(request: BotRequest, _: AccountNews) -> bool:
            is_named = _names_request(request, lost)
            if is_named and request.route.action is Action.QUERY:
                return True
            if lost.is_immediate:
                return _shows_holdings(request, lost.market)
            return is_named or _lists_open_orders(request, lost, is_list=lost.is_list)

        histories = [_past_orders(lost)]
        if lost.is_immediate:
            histories.append(_TRADES)
        if lost.is_list:
            histories.append(_LISTS)
        return min(
            self._first_s(shows_it, as_of_s),
            self._history_s(histories, lost.market, lost.arrived_s, as_of_s),
            self._not_replaced_s(lost, as_of_s),
            self._resent_s(lost),
            self._closed_s(lost),
            self._silence_s(lost),
        )

    def _not_replaced_s(self, lost: BotRequest, as_of_s: float) -> float:
        """A replacement has not happened if its old order is still open, and never will once that has ended."""
        if not lost.is_replacement:
            return inf
        earlier = [each for each in self._journal.orders.values() if each.entered_s <= lost.arrived_s]
        times = [inf]
        for old in [each for each in earlier if self.names(lost, each)][-1:]:
            if old.last.ord_status == ReportStatus.FILLED:
                times.append(self.end_s(old))
            times.append(self._sighted_s([old], lambda each: each.is_open, as_of_s))
            requests = (news.request for news, _ in self._sightings[old.id] if news.request)
            cancels = (each for each in requests if each.is_cancel or each.is_replacement)
            times += [each.arrived_s for each in cancels if each.arrived_s > lost.arrived_s]
        return min(times)

    def _resent_s(self, lost: BotRequest) -> float:
        """Of two resting orders that exclude each other, the exchange accepts only one."""
        if lost.is_immediate:
            return inf
        resent = (each for each in self.orders_after(lost) if _exclude(lost, each))
        # If that request is lost too, it has an outcome of its own.
        effective = (each for each in resent if each.status == 200 or each.is_duplicate or each.lost_s)
        return next((each.arrived_s for each in effective), inf)

    def _closed_s(self, lost: BotRequest) -> float:
        """Of two immediate reduce-only orders for a whole position, only one finds something to reduce."""
        if not (lost.is_immediate and lost.only_reduces):
            return inf
        later = (each for each in self._placements if _follows(each.request, lost) and each.request.only_reduces)
        closing = (each for each in later if any(order.has_closed_position for order in each.orders))
        return next((each.request.arrived_s for each in closing), inf)

    def _silence_s(self, lost: BotRequest) -> float:
        """An unbroken stream shows that nothing has happened, to a bot that waits for the window's end to try again."""
        end_s = lost.window_end_s
        streams = (each for each in self._traffic.streams if each.name == USER_DATA and each.product is lost.product)
        has_listened = any(each.opened_s <= lost.arrived_s and (each.broken_s or inf) > end_s for each in streams)
        following = next(self.orders_after(lost), None)
        has_waited = following and following.arrived_s >= end_s and following.kind == lost.kind
        return end_s if has_listened and has_waited else inf

    # --- requests --------------------------------------------------------------------------

    def targets(self, request: BotRequest) -> list[Order]:
        """The orders that a cancel was meant to end."""
        in_market = (each for each in self._journal.orders.values() if reaches(request, each))
        open_then = (each for each in in_market if each.entered_s <= request.arrived_s <= each.ended_s)
        return [each for each in open_then if request.is_cancel_all or self.names(request, each)]

    def orders_after(self, earlier: BotRequest) -> Iterator[BotRequest]:
        """The later requests for orders in the same market, and in hedge mode for the same position."""
        return (each for each in self._traffic.requests if each.is_order and _follows(each, earlier))

    def queried_s(self, lost: BotRequest, orders: Collection[Order], *, must_find: bool = False) -> float:
        """When the bot has first asked by id about a request or its ``orders``, which no routine does by chance."""

        def is_about_it(request: BotRequest, news: AccountNews) -> bool:
            if request.route.action not in (Action.QUERY, Action.QUERY_IF_OPEN):
                return False
            if must_find and not news.sightings:
                return False
            return _names_request(request, lost) or any(self.names(request, each) for each in orders)

        return self._first_s(is_about_it, lost.arrived_s)

    def looked_up_s(self, placement: Placement) -> float:
        """When the bot has first queried an order, or read past orders or trades of its time."""
        request, orders = placement
        listed_s = self._history_s(
            [_past_orders(request), _TRADES], request.market, request.arrived_s, request.arrived_s
        )
        return min(self.queried_s(request, orders), listed_s)

    def _first_s(self, shows_it: Callable[[BotRequest, AccountNews], bool], since_s: float) -> float:
        start = bisect_left(self._responses, since_s, key=lambda each: each[1].sent_s)
        later = (each for each in islice(self._responses, start, None) if each[0].arrived_s >= since_s)
        return next((news.sent_s for request, news in later if shows_it(request, news)), inf)

    def _holdings_s(self, market: ProductMarket, since_s: float) -> float:
        """Events with balances or positions come with every later order, and tell nothing about this one."""
        return self._first_s(lambda request, _: _shows_holdings(request, market), since_s)

    # --- lists of past orders and trades ---------------------------------------------------

    def _history_s(self, routes: Collection[Route], market: ProductMarket, from_s: float, until_s: float) -> float:
        """When the lists that the bot has read cover a period without a gap."""
        covered_s = from_s
        for request, news in self._responses:
            if request.route in routes and request.market.covers(market) and request.arrived_s >= from_s:
                start_s, end_s = self._period(request, news, market)
                if start_s <= covered_s <= end_s:
                    covered_s = end_s
                    if covered_s >= until_s:
                        return news.sent_s
        return inf

    def _period(self, request: BotRequest, news: AccountNews, market: ProductMarket) -> tuple[float, float]:
        """The first and the last moment for which a list is complete."""
        terms = request.terms
        if request.route == _TRADES and "orderId" in terms:
            return inf, inf
        start_s = time_in(terms.get("startTime", ""))
        end_s = min(time_in(terms.get("endTime", "")) or inf, request.arrived_s)
        first_id = number_in(next((terms[name] for name in _FIRST_IDS if name in terms), ""))
        if request.route == _TRADES:
            times = {fill.trade_id: time_of(fill) for fill in self._journal.fills if market_of(fill) == market}
            listed = [times[each.trade_id] for each in news.sightings if each.trade_id in times]
        else:
            times = {order.id: order.entered_s for order in self._journal.orders.values() if order.market == market}
            listed = [times[each.order_id] for each in news.sightings if each.order_id in times]
        # Lists have numbers of their own, which the journal lacks.
        if request.route != _LISTS:
            start_s = max([start_s, *(time_s for number, time_s in times.items() if number < first_id)])
        if news.rows < (number_in(terms.get("limit", "")) or DEFAULT_ROWS):
            return start_s, end_s
        # A full list has the oldest rows after its starting point, and without one the newest.
        if terms.keys() & {"startTime", *_FIRST_IDS}:
            return start_s, max(listed, default=0)
        return min(listed, default=inf), end_s


def _says_something(request: BotRequest, news: AccountNews) -> bool:
    """Most failures do not."""
    return request.status == 200 or news.is_denial or request.is_duplicate or request.error == NOTHING_TO_REDUCE


def _names_request(request: BotRequest, lost: BotRequest) -> bool:
    """Whether a request asks by a client id for an order of a ``lost`` one."""
    return reaches(request, lost) and not request.named_client_ids.isdisjoint(lost.client_ids)


def _follows(request: BotRequest, earlier: BotRequest) -> bool:
    is_for_same_position = request.market == earlier.market and request.position_side == earlier.position_side
    return request.arrived_s > earlier.arrived_s and is_for_same_position


def _exclude(first: BotRequest, second: BotRequest) -> bool:
    """Whether the exchange refuses the second order while the first one is open."""
    closes_alike = first.closes_position and second.closes_position and first.kind == second.kind
    has_same_id = not {*first.client_ids}.isdisjoint(second.client_ids)
    return has_same_id or (closes_alike and _follows(second, first))


def _past_orders(lost: BotRequest) -> Route:
    """The route that would list the orders of a request."""
    return Route(Action.PAST_ORDERS, Subject.CONDITIONAL if lost.is_conditional else Subject.ORDER)


def _shows_holdings(request: BotRequest, market: ProductMarket) -> bool:
    """The refusal of a reduce-only order shows that the position is gone."""
    tells_them = request.route.action is Action.HOLDINGS or request.error == NOTHING_TO_REDUCE
    return tells_them and request.market.covers(market)


def _lists_open_orders(request: BotRequest, order: Order | BotRequest, *, is_list: bool) -> bool:
    """Whether the response to a request would have an order if it were open, or says that it has ended."""
    if request.route == Route(Action.OPEN_ORDERS, Subject.LIST):
        return is_list
    return request.route.action in (Action.OPEN_ORDERS, Action.CANCEL_ALL) and reaches(request, order)
