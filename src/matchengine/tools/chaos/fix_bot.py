"""A bot that follows the manual of the FIX gateway."""

import contextlib
from decimal import Decimal
from random import Random
from typing import Final

from matchengine.gateways.fix.codec import Fields, Message
from matchengine.gateways.fix.fix_session import LOGON
from matchengine.gateways.fix.reports import CANCEL_REJECT, EXECUTION_REPORT, LATE, UNKNOWN_ORDER, name_in
from matchengine.gateways.fix.tags import Tag
from matchengine.gateways.fix.times import format_time
from matchengine.tools.chaos.belief_judge import OPEN_STATUSES
from matchengine.tools.chaos.beliefs import Beliefs, Cause, OrderUpdate, Rejection, SentRequest, StreamKind
from matchengine.tools.chaos.bot import RESENT, RETRY_S, Bot, after_window
from matchengine.tools.chaos.bot_market import SYMBOL
from matchengine.tools.chaos.executions import NS_IN_MS
from matchengine.tools.chaos.gateway_clients import FixConnection
from matchengine.tools.chaos.pace import pace
from matchengine.venue.typed_records import ReportType

#: The window of the bot's session.  It is short, so that most faults outlast it.
WINDOW_MS: Final = 2_000
#: The window of a cancel, which FIX executes however late it is.
_NEVER_LATE_MS: Final = 10**12

_CHANGES: Final = (ReportType.NEW, ReportType.TRADE, ReportType.CANCELED)
_REJECTED: Final = "8"
_CAUSES: Final = {LATE: Cause.LATE, UNKNOWN_ORDER: Cause.NOT_OPEN}


class FixBot(Bot):
    """Has a session at the gateway on ``host``, with the certificate in ``tls``.

    It asks for the status of an order without a response, and resends some confirmed orders with PossResend.
    """

    def __init__(self, account: int, host: str, beliefs: Beliefs, chance: Random, tls: str = "") -> None:
        super().__init__(account, beliefs, chance)
        self.connection = FixConnection(account, host, self._take, self._end_stream, tls)
        self._session = contextlib.ExitStack()
        self._exec_ids: set[str] = set()
        self._logons = 0

    @property
    def is_connected(self) -> bool:
        """See :class:`Bot`."""
        return self.connection.is_logged_on

    async def listen(self) -> None:
        """See :class:`Bot`."""
        await self.connection.run()

    async def place(self, side: str, quantity: int, price: str) -> None:
        """See :class:`Bot`."""
        if not self.is_connected:
            return
        client_id = self._new_client_id(side)
        request = self._note_request(client_id, WINDOW_MS, is_cancel=False)
        terms: Fields = [(11, client_id), (38, quantity), (40, 2), (44, price), (59, 1)]
        self._send_request("D", request, terms)
        await after_window(request)
        asked_in = 0
        while client_id not in self._beliefs.accepted and client_id not in self._beliefs.denied:
            # A session answers in order, so a second question on one connection would only delay the later orders.
            if self.connection.is_logged_on and asked_in != self._logons:
                asked_in = self._logons
                self.connection.send("H", [(11, client_id), *_order_fields(client_id)])
            await pace(RETRY_S)
        can_resend = self.connection.is_logged_on and client_id in self._beliefs.accepted
        if can_resend and self._chance.random() < RESENT:
            self.connection.send("D", [(Tag.PossResend, "Y"), *terms, *_request_fields(request)])

    async def cancel(self, client_id: str) -> None:
        """See :class:`Bot`."""
        if self.is_connected:
            request = self._note_request(client_id, _NEVER_LATE_MS, is_cancel=True)
            self._send_request("F", request, [(11, self._new_client_id("CANCEL")), (41, client_id)])

    def _send_request(self, kind: str, request: SentRequest, body: Fields) -> None:
        self.connection.send(kind, [*body, *_request_fields(request)], request.sent_ms * NS_IN_MS)

    def _take(self, message: Message) -> None:
        if message.type == LOGON:
            self._logons += 1
            self._session.enter_context(self._stream(StreamKind.FIX))
        elif message.type == EXECUTION_REPORT:
            self._take_report(message)
        elif message.type == CANCEL_REJECT:
            self._note_refused_cancel(message.get(Tag.OrigClOrdID), _cause_of(message), message.get(Tag.Text))

    def _end_stream(self) -> None:
        self._session.close()
        self._exec_ids.clear()

    def _take_report(self, report: Message) -> None:
        exec_id = report.get(Tag.ExecID)
        status = report.get(Tag.OrdStatus)
        client_id = report.get(Tag.OrigClOrdID) or report.get(Tag.ClOrdID)
        if report.get(Tag.ExecType) == ReportType.REJECTED:
            self._beliefs.rejections.append(Rejection(client_id, _cause_of(report), report.get(Tag.Text)))
        if status == _REJECTED:
            self._beliefs.denied[client_id] = report.get(Tag.Text)
        elif not client_id.isdecimal():  # orders with a number have not come through the gateway
            self._beliefs.accepted.add(client_id)
        is_news = report.get(Tag.ExecType) in _CHANGES and exec_id not in self._exec_ids
        if is_news and self.open_streams:
            self._exec_ids.add(exec_id)
            update = OrderUpdate(int(report.get(Tag.OrderID)), Decimal(report.get(Tag.CumQty)), status in OPEN_STATUSES)
            self._note_update(self.open_streams[0], update, client_id)


def _cause_of(rejection: Message) -> Cause:
    return _CAUSES.get(name_in(rejection.get(Tag.Text)), Cause.OTHER)


def _request_fields(request: SentRequest) -> Fields:
    return [*_order_fields(request.client_id), (Tag.TransactTime, format_time(request.sent_ms * NS_IN_MS))]


def _order_fields(client_id: str) -> Fields:
    return [(55, SYMBOL), (54, 2 if client_id.startswith("SELL") else 1)]
