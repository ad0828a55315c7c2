"""The answers to a TradeCaptureReportRequest, from the journal and a page at a time."""

import re
from collections.abc import AsyncGenerator
from typing import Final

from matchengine.errors import GapError
from matchengine.exchange.full_reports import ReportType
from matchengine.gateways.fix.codec import Message
from matchengine.gateways.fix.orders import SIDES, id_in
from matchengine.gateways.fix.reports import Body, OutgoingMessage, commission, exec_id, flag, refusal
from matchengine.gateways.fix.tags import Tag
from matchengine.gateways.fix.times import format_time, parse_date, parse_time
from matchengine.v1.journal_pb2 import ReportPage
from matchengine.venue.client.arguments import ReportArguments
from matchengine.venue.client.exchange import ExchangeReader
from matchengine.venue.client.journal_queries import next_after, no_longer_kept
from matchengine.venue.client.order_tracker import client_id
from matchengine.venue.client.packed_pages import page_rows
from matchengine.venue.typed_records import ReportRow

_ACK: Final = "AQ"
_REPORT: Final = "AE"
#: Fills that are read and sent together.
_PAGE: Final = 500
#: TradeRequestResult (749) and TradeRequestStatus (750): reports follow, there are none, or the request is rejected.
_ACCEPTED: Final[Body] = [(749, 0), (750, 0)]
_COMPLETED: Final[Body] = [(749, 0), (750, 1)]
_REJECTED: Final[Body] = [(749, 99), (750, 2)]
_MS_NS: Final = 1_000_000
_DAY_NS: Final = 86_400_000 * _MS_NS
#: The fields that have the ExecID of a fill.
_EXEC_IDS: Final = {17: "ExecID", 571: "TradeReportID"}
_EXEC_ID: Final = re.compile("[0-9]+-[0-9]+-([0-9]{1,19})")


class TradeCapture:
    """The fills of the reader's account that ``request`` asks for; its client knows the account as ``account``.

    ValueError, with a text for the client, if the request is not valid.
    """

    def __init__(self, request: Message, reader: ExchangeReader, account: str) -> None:
        self.request = request
        self._reader = reader
        self._account = account
        self._trade_id = id_in(request, 880, "TrdMatchID") or id_in(request, 527, "SecondaryExecID")
        self._query = ReportArguments(
            symbol=request.get(Tag.Symbol),
            order_id=id_in(request, 37, "OrderID"),
            cl_ord_id=request.get(Tag.ClOrdID),
            first_trade_id=self._trade_id,
            executions=True,
            limit=_PAGE,
        )
        self._query["since"], self._query["until"] = _period(request)
        #: The latest of all pages that have been read.
        self._complete_since = 0
        #: Whether the last answer has been made.
        self.is_done = False

    async def answers(self) -> AsyncGenerator[list[OutgoingMessage]]:
        """The acknowledgement and the reports, in parts of which each is read when it is needed.

        Every answer has the number of fills, so more than a page of them are read twice.  The first part is then empty.
        """
        is_acknowledged = False
        try:
            # Later fills are left out, or the count of a busy account would never end.
            last = await self._reader.last_report()
            first = await self._reader.past_reports(**self._query)
            if self._goes_on(first, last):
                yield []
            total = sum([len(fills) async for fills in self._fills(first, last)])
            answers, left = [self._acknowledgement(total)], total
            async for fills in self._fills(first, last):
                for fill in fills:
                    left -= 1
                    answers.append(self._report(fill, total, is_last=not left))
                is_acknowledged, self.is_done = True, not left
                yield answers
                if self.is_done:
                    return
                answers = []
        except GapError as error:
            self.is_done = True
            yield [refusal(self.request, str(error)) if is_acknowledged else self._ack([*_REJECTED, (58, str(error))])]

    async def _fills(self, page: ReportPage, last: int) -> AsyncGenerator[list[ReportRow]]:
        """Those that are meant, from a page on and up to the sequence ``last``."""
        while True:
            self._complete_since = max(self._complete_since, page.complete_since)
            yield [fill for fill in page_rows(page) if fill.sequence <= last and self._is_meant(fill)]
            if not self._goes_on(page, last):
                return
            page = await self._reader.past_reports(**self._query | ReportArguments(after=next_after(None, page)))

    def _goes_on(self, page: ReportPage, last: int) -> bool:
        return page.more and page.reports[-1].sequence < last and not 0 < self._trade_id < page.reports[-1].trade_id

    def _is_meant(self, fill: ReportRow) -> bool:
        """Whether a fill has what the journal cannot choose by."""
        request = self.request
        has_side = SIDES.get(request.get(Tag.Side), fill.side) == fill.side
        has_ids = all(request.get(tag) == exec_id(fill) for tag in _EXEC_IDS if request.get(tag))
        is_spot = fill.futures is None
        return is_spot and has_side and has_ids and self._trade_id in (0, fill.trade_id)

    def _acknowledgement(self, total: int) -> OutgoingMessage:
        body: Body = [(748, total), *(_ACCEPTED if total else _COMPLETED)]
        if self._complete_since:
            body.append((58, str(no_longer_kept("earlier trades", self._complete_since))))
        return self._ack(body)

    def _ack(self, body: Body) -> OutgoingMessage:
        return OutgoingMessage(_ACK, [(568, self.request.get(568)), (569, self.request.get(569)), *body])

    def _report(self, fill: ReportRow, total: int, *, is_last: bool) -> OutgoingMessage:
        """A TradeCaptureReport, with the ids that the ExecutionReport of the fill has."""
        name, when = exec_id(fill), format_time(fill.exchange_time)
        body: Body = [(568, self.request.get(568)), (748, total), (912, flag(is_last)), (571, name)]
        body += [(150, ReportType.TRADE_CANCEL if fill.busted else fill.exec_type), (17, name)]
        body += [(527, fill.trade_id), (880, fill.trade_id), (570, "Y")]
        body += [(55, fill.symbol), (32, fill.last_qty), (31, fill.last_px), (75, when[:8]), (60, when)]
        body += [(552, 1), (54, fill.side), (37, fill.order_id), (11, client_id(fill)), (1, self._account)]
        return OutgoingMessage(_REPORT, body + commission(fill))


def _period(request: Message) -> tuple[int | None, int | None]:
    """From which time on the request asks for fills, and before which."""
    for tag, name in _EXEC_IDS.items():
        if text := request.get(tag):
            if not (found := _EXEC_ID.fullmatch(text)):
                raise ValueError(f"{name}({tag}) {text[:64]} is not that of a fill, such as 1-17-1798113600123456789")
            return int(found[1]), int(found[1]) + 1
    dates: list[dict[int, str]] = []
    for tag, value in request.fields:
        if tag == Tag.TradeDate or (tag == Tag.TransactTime and (not dates or Tag.TransactTime in dates[-1])):
            dates.append({})
        if tag in (Tag.TradeDate, Tag.TransactTime):
            dates[-1][tag] = value
    if len(dates) > 2 or len(dates) != int(request.get(580) or 0):
        raise ValueError("NoDates(580) is 1 or 2, with a TradeDate(75) or a TransactTime(60) in each entry")
    if not dates:
        return None, None
    first, last = dates[0], dates[-1]
    begin, end = first.get(Tag.TransactTime), last.get(Tag.TransactTime)
    since = parse_time(begin) if begin else parse_date(first[Tag.TradeDate]) - _DAY_NS
    if len(dates) == 1 and begin:
        return since, None
    # Reports have whole milliseconds, and the last one is included.
    until = parse_time(end) + _MS_NS if end else parse_date(last[Tag.TradeDate])
    if until <= since:
        raise ValueError("the second entry of NoDates(580) is before the first")
    return since, until
