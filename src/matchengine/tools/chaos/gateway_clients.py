"""Clients of the FIX and web gateways, which follow an account's executions and come back when a gateway is lost."""

import asyncio
import contextlib
import ssl
import time
from collections import defaultdict
from collections.abc import Callable, Iterable
from decimal import Decimal
from http import HTTPStatus
from http.client import HTTPConnection, HTTPException
from itertools import chain, count
from pathlib import Path
from typing import Any, Final
from urllib.parse import urlencode

import msgspec

from matchengine.exchange.types import ExecType, Side
from matchengine.gateways.fix.codec import Decoder, Fields, Message, frame, pack
from matchengine.gateways.fix.fix_session import BUSINESS_REJECT, HEARTBEAT, LOGON, LOGOUT, TEST_REQUEST
from matchengine.gateways.fix.reports import EXECUTION_REPORT
from matchengine.gateways.fix.tags import Tag
from matchengine.gateways.fix.times import format_time, parse_time
from matchengine.gateways.web.server.signatures import ApiKey, sign
from matchengine.replication.auth.directory import AUTHORITIES, CERTIFICATE, KEY
from matchengine.tools.chaos.executions import NS_IN_MS, NoAnswerError, SeenFill

#: That of the run's own network namespace.
HOST: Final = "127.0.0.1"
FIX_PORT: Final = 9878
WEB_PORT: Final = 8080
COMP_ID: Final = "CHAOS"

_ANSWER_S: Final = 15.0
_RETURN_S: Final = 0.3
_HEARTBEAT_S: Final = 30
_READ_BYTES: Final = 65_536
_PAGE_ROWS: Final = 100
#: How every route names a gap.
_GAP: Final = "no longer kept"
_CAPTURE_REQUEST: Final = "AD"
_CAPTURE_ACK: Final = "AQ"
_CAPTURE_REPORT: Final = "AE"
_NO_ENCRYPTION: Final = 0
_ALL_TRADES: Final = 0


def sender_comp_id(account: int) -> str:
    """The name of an account's FIX client, also in its certificate."""
    return f"ACCOUNT{account}"


def _tls_context(directory: Path) -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.load_verify_locations(directory / AUTHORITIES)
    context.load_cert_chain(directory / CERTIFICATE, directory / KEY)
    return context


class FixConnection:
    """The session of an account at the gateway on ``host``, which begins each connection with sequence number 1.

    ``on_message`` gets every message.  ``on_end`` is called at a Logout, and at the end of a connection.  ``tls`` is
    the client's certificate, if it has one.
    """

    def __init__(
        self,
        account: int,
        host: str,
        on_message: Callable[[Message], None],
        on_end: Callable[[], None] = lambda: None,
        tls: str = "",
    ) -> None:
        self.name = sender_comp_id(account)
        self.is_logged_on = False
        self._host = host
        self._context = _tls_context(Path(tls)) if tls else None
        self._on_message = on_message
        self._on_end = on_end
        self._writer: asyncio.StreamWriter | None = None
        self._numbers = count(1)

    async def run(self) -> None:
        """Stay logged on, until cancelled."""
        while True:
            try:
                with contextlib.suppress(OSError):
                    reader, self._writer = await asyncio.open_connection(self._host, FIX_PORT, ssl=self._context)
                    with contextlib.closing(self._writer):
                        await self._converse(reader)
            finally:
                self._end()
            await asyncio.sleep(_RETURN_S)

    def send(self, kind: str, body: Fields, sent_ns: int = 0) -> None:
        """Send a message, whose SendingTime is by default the present time."""
        assert self._writer is not None
        if self._writer.is_closing():
            return  # lost with its connection, of whose end the reader is about to learn; uvloop would raise an error
        sending_time = format_time(sent_ns or time.time_ns())
        head: Fields = [
            (Tag.SenderCompID, self.name),
            (Tag.TargetCompID, COMP_ID),
            (Tag.MsgSeqNum, next(self._numbers)),
            (Tag.SendingTime, sending_time),
        ]
        self._writer.write(frame(kind, pack(chain(head, body))))

    async def _converse(self, reader: asyncio.StreamReader) -> None:
        self._numbers = count(1)
        decoder = Decoder()
        terms: Fields = [
            (Tag.EncryptMethod, _NO_ENCRYPTION),
            (Tag.HeartBtInt, _HEARTBEAT_S),
            (Tag.ResetSeqNumFlag, "Y"),
        ]
        self.send(LOGON, terms)
        while data := await reader.read(_READ_BYTES):
            for message in decoder.feed(data):
                self._take(message)

    def _take(self, message: Message) -> None:
        if message.type == LOGON:
            self.is_logged_on = True
        elif message.type == LOGOUT:
            self._end()
        elif message.type == TEST_REQUEST:
            self.send(HEARTBEAT, [(Tag.TestReqID, message.get(Tag.TestReqID))])
        self._on_message(message)

    def _end(self) -> None:
        self.is_logged_on = False
        self._on_end()


class FixFollower:
    """A session of an account that sends no order.

    ``executions`` are those of its ExecutionReports, by ExecID.  ``problems`` are gaps and unannounced duplicates.
    """

    def __init__(self, account: int, tls: str = "") -> None:
        self.connection = FixConnection(account, HOST, self._take, tls=tls)
        self.name = self.connection.name
        self.executions: dict[str, SeenFill] = {}
        self.problems: list[str] = []
        self._requests = count(1)
        self._captured: asyncio.Queue[Message] = asyncio.Queue()

    async def trade_capture(self) -> list[SeenFill]:
        """All executions, as a TradeCaptureReportRequest gets them; raises NoAnswerError."""
        if not self.connection.is_logged_on:
            raise NoAnswerError(f"{self.name} is not logged on")
        request = str(next(self._requests))
        fills = []
        self.connection.send(_CAPTURE_REQUEST, [(Tag.TradeRequestID, request), (Tag.TradeRequestType, _ALL_TRADES)])
        try:
            while True:
                message = await asyncio.wait_for(self._captured.get(), _ANSWER_S)
                if request not in (message.get(Tag.TradeRequestID), message.get(Tag.BusinessRejectRefID)):
                    continue
                if refusal := message.get(Tag.Text):
                    raise NoAnswerError(refusal)
                if message.type == _CAPTURE_REPORT:
                    fills.append(_execution(message))
                is_last_report = message.get(Tag.LastRptRequested) == "Y"
                has_no_reports = message.get(Tag.TotNumTradeReports) == "0"
                if is_last_report or has_no_reports:
                    return fills
        except TimeoutError:
            raise NoAnswerError(f"{self.name} has waited for {_ANSWER_S:g} s") from None

    def _take(self, message: Message) -> None:
        text = message.get(Tag.Text)
        if _GAP in text:
            self.problems.append(f"{self.name} has a gap by FIX: {text}")
        if message.type in (_CAPTURE_ACK, _CAPTURE_REPORT, BUSINESS_REJECT):
            self._captured.put_nowait(message)
        elif message.type == EXECUTION_REPORT and message.get(Tag.ExecType) == chr(ExecType.TRADE):
            self._take_fill(message)

    def _take_fill(self, report: Message) -> None:
        exec_id = report.get(Tag.ExecID)
        fill = _execution(report)
        if exec_id not in self.executions:
            self.executions[exec_id] = fill
            return
        is_announced = "Y" in (report.get(Tag.PossResend), report.get(Tag.PossDupFlag))
        is_unchanged = self.executions[exec_id] == fill
        if not (is_announced and is_unchanged):
            self.problems.append(f"{self.name} got ExecID {exec_id} again, changed or without PossResend: {fill}")


def _execution(message: Message) -> SeenFill:
    """The fill in an ExecutionReport or a TradeCaptureReport."""
    return SeenFill(
        int(message.get(Tag.SecondaryExecID)),
        int(message.get(Tag.OrderID)),
        message.get(Tag.Symbol),
        int(message.get(Tag.Side)),
        Decimal(message.get(Tag.LastPx)),
        Decimal(message.get(Tag.LastQty)),
        parse_time(message.get(Tag.TransactTime)) // NS_IN_MS,
    )


class RestFollower:
    """Polls ``myTrades`` as a bot does: it never asks again for what lies before its last trade."""

    def __init__(self, key: ApiKey) -> None:
        self.problems: list[str] = []
        self._key = key
        self._fills: dict[str, list[SeenFill]] = defaultdict(list)

    @property
    def executions(self) -> list[SeenFill]:
        """Those of all instruments."""
        return sorted(chain(*self._fills.values()), key=lambda fill: fill.trade_id)

    async def catch_up(self, symbols: Iterable[str]) -> None:
        """Read what is new in these instruments; raises NoAnswerError."""
        for symbol in symbols:
            fills = self._fills[symbol]
            is_full = True
            while is_full:
                rows = await asyncio.to_thread(self._my_trades, symbol, fills[-1].trade_id + 1 if fills else 0)
                is_full = len(rows) == _PAGE_ROWS
                # A full page may end between the two sides of a trade with oneself.
                fills += [_own_trade(row) for row in rows if not is_full or row["id"] != rows[-1]["id"]]

    def _my_trades(self, symbol: str, first_id: int) -> list[dict[str, Any]]:
        now_ms = time.time_ns() // NS_IN_MS
        query = urlencode({"symbol": symbol, "fromId": first_id, "limit": _PAGE_ROWS, "timestamp": now_ms})
        path = f"/api/v3/myTrades?{query}&signature={sign(self._key.secret, query)}"
        try:
            with contextlib.closing(HTTPConnection(HOST, WEB_PORT, timeout=_ANSWER_S)) as connection:
                connection.request("GET", path, headers={"X-MBX-APIKEY": self._key.key})
                response = connection.getresponse()
                body = response.read().decode()
        except (OSError, HTTPException) as error:
            raise NoAnswerError(repr(error)) from error
        if response.status == HTTPStatus.OK:
            return msgspec.json.decode(body, type=list[dict[str, Any]])
        if _GAP in body:
            self.problems.append(f"account {self._key.account} has a gap by REST: {body}")
        raise NoAnswerError(f"status {response.status}: {body}")


def _own_trade(row: dict[str, Any]) -> SeenFill:
    side = Side.BUY if row["isBuyer"] else Side.SELL
    amounts = Decimal(row["price"]), Decimal(row["qty"])
    return SeenFill(row["id"], row["orderId"], row["symbol"], side.value, *amounts, row["time"])
