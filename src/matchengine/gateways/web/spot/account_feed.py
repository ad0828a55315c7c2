"""The events of an account's user data stream in the spot market."""

from collections.abc import Callable, Container, Iterable, Iterator, Mapping, Sequence
from itertools import chain, groupby, tee
from operator import attrgetter
from typing import Any

from matchengine.gateways.web.server.order_states import is_about_order, order_state
from matchengine.gateways.web.server.report_feeds import AllReports, ReportFeed
from matchengine.gateways.web.spot.balances import balance_events
from matchengine.gateways.web.spot.order_answers import OrderList, execution_report, list_status
from matchengine.gateways.web.spot.order_lists import read_lists
from matchengine.venue.client.order_tracker import changes_order
from matchengine.venue.client.reader import ExchangeReader
from matchengine.venue.typed_records import ReportRow, ReportType

EVENTS = "events"
#: The same events, followed by the states of the orders in all markets.
PAGE_EVENTS = "page's events"


class AccountFeed(ReportFeed):
    """The reports of ``reader``'s account from now on, which ``on_reports`` gets before the subscribers do.

    For ``quote``, see :func:`markets.market_of`.  The events of each log entry pass through ``convert``.
    """

    def __init__(
        self,
        reader: ExchangeReader,
        all_reports: Callable[[], AllReports],
        on_reports: Callable[[Sequence[ReportRow]], None],
        quote: str,
        convert: Callable[[Iterable[dict[str, Any]]], Iterator[dict[str, Any]]] = iter,
        *,
        as_binance: bool = False,
    ) -> None:
        super().__init__(reader, all_reports)
        self._on_reports = on_reports
        self._quote = quote
        self._convert = convert
        self._as_binance = as_binance

    async def tell(self, reports: Sequence[ReportRow]) -> None:
        """See :class:`ReportFeed`."""
        events = await self._events([each for each in reports if each.futures is None])
        if PAGE_EVENTS in self._subscribers:
            events, for_pages = tee(events)
            self.publish_all(PAGE_EVENTS, chain(for_pages, map(self._state, filter(is_about_order, reports))))
        self.publish_all(EVENTS, events)

    def _state(self, report: ReportRow) -> dict[str, Any]:
        return {"e": "orderState", **order_state(report, as_binance=self._as_binance)}

    async def _events(self, reports: Sequence[ReportRow]) -> Iterator[dict[str, Any]]:
        changes = [*filter(changes_order, reports)]
        lists = await read_lists(self._reader, changes)
        self._on_reports(changes)
        folded = _fold(changes, lists)
        entries = (entry for _, entry in groupby(reports, attrgetter("index")))
        return (event for entry in entries for event in self._convert(_events(entry, lists, folded, self._quote)))


def _events(
    reports: Iterable[ReportRow], lists: Mapping[int, OrderList], folded: Container[int], quote: str
) -> Iterator[dict[str, Any]]:
    for report in reports:
        if changes_order(report) and report.sequence not in folded:
            listed = lists.get(report.order_id)
            if listed and (event := list_status(report, listed)):
                yield event
            yield execution_report(report, listed, quote)
        yield from balance_events(report)


def _fold(reports: Sequence[ReportRow], lists: Container[int]) -> set[int]:
    """Put what changes an order on its arrival into its other reports; returns the sequences that are then not told.

    At Binance, an order by amount has its final quantity from the start, and the stop of a list has its own client id.
    """
    accepted = {report.order_id: report for report in reports if report.exec_type == ReportType.NEW}
    latest = {report.order_id: report for report in reports}
    folded = set()
    for report in reports:
        first = accepted.get(report.order_id)
        last = latest[report.order_id]
        if first is None or first.index != report.index:
            continue
        if report.by_amount and last.cum_notional:
            report.order_qty = last.order_qty
            if report.trade_id and report.cum_qty == last.order_qty:
                report.ord_status = last.ord_status
            if report.exec_type == ReportType.RESTATED and not report.reason:
                folded.add(report.sequence)
        elif (
            report.exec_type == ReportType.REPLACED and report.order_id in lists and report.order_qty == first.order_qty
        ):
            first.cl_ord_id = report.cl_ord_id
            first.text_id = report.text_id
            folded.add(report.sequence)
    return folded
