"""Answers the questions of a client about instruments and prices, and about its orders, trades and positions.

Rules of this file.  A question has no effect, so one that comes again is answered again.  It has at most _MOST_ANSWERS
answers, because they are sent together and a client may leave only so much unread.  For the same reason, a client that
is behind gets a refusal.  To wait for it would hold up its orders.
"""

from __future__ import annotations

import time
from contextlib import aclosing
from decimal import Decimal
from typing import Final

from matchengine.errors import RefusedError
from matchengine.gateways.fix import reports
from matchengine.gateways.fix.codec import Message
from matchengine.gateways.fix.execution import MessageExecutor
from matchengine.gateways.fix.fix_session import BUSINESS_REJECT, business_reject
from matchengine.gateways.fix.orders import SIDES, account_of, check_account, check_values, plain_number
from matchengine.gateways.fix.report_feed import reports_up_to
from matchengine.gateways.fix.reports import Body, OutgoingMessage, new_id
from matchengine.gateways.fix.settings import SessionSettings
from matchengine.gateways.fix.times import format_time
from matchengine.gateways.fix.tracked_orders import average_price, name_of
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client.exchange import ExchangeReader

_QUOTE: Final = "S"
_SECURITY_LIST: Final = "y"
_POSITIONS_ACK: Final = "AO"
_POSITION_REPORT: Final = "AP"
_TRADES_ACK: Final = "AQ"
_TRADE_REPORT: Final = "AE"

_MOST_ANSWERS: Final = 5_000
#: Instruments in one message.
_FRAGMENT: Final = 100
#: SecurityRequestResult (560) and PosReqResult (728).
_VALID: Final = 0
_NOTHING_FOUND: Final = 2
#: QuoteType (537).
_INDICATIVE: Final = 0
#: By the client's side: the tags of price and size.  A buyer gets an offer.
_QUOTED_SIDES: Final = {pb.SIDE_BUY: (133, 135), pb.SIDE_SELL: (132, 134)}
#: The values that are offered, of fields to which FIX gives more.  There are no subscriptions.
_OFFERED: Final = {
    54: ("Side", [*SIDES]),
    263: ("SubscriptionRequestType", ["0"]),
    559: ("SecurityListRequestType", ["0", "4"]),
    569: ("TradeRequestType", ["0", "1"]),
    585: ("MassStatusReqType", ["1", "7"]),
    724: ("PosReqType", ["0"]),
}
#: Fields by which a TradeCaptureReportRequest cannot choose trades.
_NO_CRITERIA: Final = {17: "ExecID", 571: "TradeReportID", 580: "NoDates", 880: "TrdMatchID"}


class Queries:
    """Answers for the reader's account; ``executor`` knows what the client has heard of its orders."""

    def __init__(self, reader: ExchangeReader, executor: MessageExecutor, settings: SessionSettings) -> None:
        self._reader = reader
        self._executor = executor
        self._settings = settings
        self._account = account_of(settings)

    async def answer(self, request: Message, *, is_behind: bool) -> list[OutgoingMessage]:
        """The answers to a checked message of a type in :data:`matchengine.gateways.fix.messages.QUERIES`."""
        if is_behind:
            return _refusal(request, "earlier messages are still unread; ask again")
        try:
            check_account(request, self._settings)
            check_values(request, _OFFERED)
        except ValueError as error:
            return _refusal(request, str(error))
        if (request.get(585) == "1" or request.get(559) == "0") and not request.get(55):
            return _refusal(request, "Symbol(55) is missing")
        answer = {
            "x": self._instruments,
            "AF": self._orders,
            "AD": self._trades,
            "AN": self._positions,
            "R": self._quote,
        }[request.type]
        return await answer(request)

    async def _instruments(self, request: Message) -> list[OutgoingMessage]:
        listed = [each for each in (await self._reader.instruments()).instruments if not each.delisted]
        found = [each for each in listed if request.get(55) in ("", each.symbol)]
        name = (320, request.get(320))
        if not found:
            return [OutgoingMessage(_SECURITY_LIST, [name, (322, new_id()), (560, _NOTHING_FOUND)])]
        answers = []
        for first in range(0, len(found), _FRAGMENT):
            some = found[first : first + _FRAGMENT]
            body: Body = [name, (322, new_id()), (560, _VALID), (393, len(found))]
            body += [(893, _flag(some[-1] is found[-1])), (146, len(some))]
            for each in some:
                # FIX 4.4 has no field for the tick size.
                body += [(55, each.symbol), (561, each.lot_size), (58, f"tick size {each.tick_size}")]
            answers.append(OutgoingMessage(_SECURITY_LIST, body))
        return answers

    async def _orders(self, request: Message) -> list[OutgoingMessage]:
        found: list[pb.OrderResponse] = []
        async with aclosing(self._reader.order_pages()) as pages:
            async for page in pages:
                found += (order for order in page.orders if _is_meant(request, order))
                if len(found) > _MOST_ANSWERS:
                    text = f"more than {_MOST_ANSWERS} orders are open; name a Symbol(55) and a Side(54)"
                    return _refusal(request, text)
        name = (584, request.get(584))
        if not found:
            answer = reports.no_order(request, self._account)
            answer.body.extend([name, (911, 0), (912, "Y")])
            return [answer]
        statuses = await self._executor.statuses(found)
        for status in statuses:
            status.body.extend([name, (911, len(found)), (912, _flag(status is statuses[-1]))])
        return statuses

    async def _trades(self, request: Message) -> list[OutgoingMessage]:
        """The trades among the latest reports of the account."""
        for tag, criterion in _NO_CRITERIA.items():
            if request.get(tag):
                return _refusal(request, f"trades cannot be chosen by {criterion}({tag}); leave the field out")
        first, trades = await reports_up_to(self._reader, await self._reader.last_report(), _MOST_ANSWERS)
        found = [report for report in trades if _is_meant(request, report)]
        name = (568, request.get(568))
        # TradeRequestStatus: reports follow, or this is all.
        body: Body = [name, (569, request.get(569)), (748, len(found)), (749, _VALID), (750, 0 if found else 1)]
        if first > 1:
            body.append((58, f"the trades before report {first} of the account are left out"))
        answers = [OutgoingMessage(_TRADES_ACK, body)]
        for report in found:
            head: Body = [name, (748, len(found)), (912, _flag(report is found[-1]))]
            answers.append(OutgoingMessage(_TRADE_REPORT, [*head, *_trade(report), (1, self._account)]))
        return answers

    async def _positions(self, request: Message) -> list[OutgoingMessage]:
        booked = (await self._reader.account_status()).positions
        found = [each for each in booked if not each.delisted and request.get(55) in ("", each.symbol)]
        account = self._account
        shared: Body = [(710, request.get(710)), (727, len(found)), (728, _VALID if found else _NOTHING_FOUND)]
        # One party is required: the account of the positions.
        shared += [(453, 1), (448, account), (447, "D"), (452, 38), (1, account), (581, request.get(581))]
        answers = [OutgoingMessage(_POSITIONS_ACK, [(721, new_id()), (729, 0), *shared])]
        today = format_time(time.time_ns())[:8]
        for position in found:
            body: Body = [(721, new_id()), (715, today), *shared, *_position(position)]
            answers.append(OutgoingMessage(_POSITION_REPORT, body))
        return answers

    async def _quote(self, request: Message) -> list[OutgoingMessage]:
        """The average price of a quantity in the book, on one side or on both."""
        if len(request.all(55)) != 1 or not request.get(38):
            return _refusal(request, "a QuoteRequest has one Symbol(55), with an OrderQty(38)")
        symbol = request.get(55)
        body: Body = [(131, request.get(131)), (117, new_id()), (537, _INDICATIVE), (55, symbol)]
        has_price = False
        for side in [SIDES[request.get(54)]] if request.get(54) else _QUOTED_SIDES:
            price_tag, size_tag = _QUOTED_SIDES[side]
            try:
                found = await self._reader.quote(symbol, side, plain_number(request.get(38)))
            except RefusedError as error:
                return _refusal(request, str(error))
            body.append((size_tag, found.filled_quantity))
            if Decimal(found.filled_quantity):
                has_price = True
                body.append((price_tag, average_price(Decimal(found.amount), found.filled_quantity)))
        # FIX has no Quote without a price.
        return (
            [OutgoingMessage(_QUOTE, body)] if has_price else _refusal(request, "the book has no order to trade with")
        )


def _is_meant(request: Message, order: pb.OrderResponse | pb.Report) -> bool:
    """Whether an order has the instrument, the side and the ids that a request names, as far as it does."""
    values = {55: order.symbol, 37: str(order.order_id), 11: name_of(order)}
    has_side = SIDES.get(request.get(54), order.side) == order.side
    return has_side and all(request.get(tag) in ("", value) for tag, value in values.items())


def _trade(report: pb.Report) -> Body:
    """The fields of a TradeCaptureReport, with the ids that the ExecutionReport of the trade has."""
    name, when = reports.exec_id(report, report.sequence), format_time(report.exchange_time)
    body: Body = [(571, name), (150, report.exec_type), (17, name), (527, report.trade_id), (570, "Y")]
    body += [(55, report.symbol), (32, report.last_qty), (31, report.last_px), (75, when[:8]), (60, when)]
    return [*body, (552, 1), (54, report.side), (37, report.order_id), (11, name_of(report))]


def _position(position: pb.Position) -> Body:
    # The settlement prices are required, but the exchange settles nothing.
    body: Body = [(55, position.symbol), (730, 0), (731, 2), (734, 0)]
    body += [(702, 1), (703, "TOT"), (704, position.bought or 0), (705, position.sold or 0)]
    return [*body, (753, 1), (707, "CASH"), (708, position.cash or 0)]


def _refusal(request: Message, text: str) -> list[OutgoingMessage]:
    return [OutgoingMessage(BUSINESS_REJECT, business_reject(request, 0, text))]


def _flag(is_set: bool) -> str:
    return "Y" if is_set else "N"
