"""A bot that follows the manual of the web gateway."""

import asyncio
import contextlib
from collections.abc import Awaitable, Callable, Sequence
from decimal import Decimal
from http import HTTPStatus
from random import Random
from typing import Any, Final

import aiohttp
import msgspec

from matchengine.gateways.web.server.signatures import ApiKey, payloads_of, sign
from matchengine.tools.chaos.beliefs import (
    BalanceUpdate,
    Beliefs,
    BookKeeper,
    Cause,
    DepthEvent,
    DepthSnapshot,
    HeardStream,
    OrderUpdate,
    StreamKind,
)
from matchengine.tools.chaos.bot import RESENT, RETRY_S, Bot, after_window, now_ms
from matchengine.tools.chaos.bot_market import SYMBOL
from matchengine.tools.chaos.pace import pace
from matchengine.tools.chaos.web_answers import ANSWER_S, WebAnswer, note_order_answer, order_path
from matchengine.util.decoded_types import prepared

#: Short, so that most faults outlast a window.
_WINDOWS_MS: Final = (500, 2_000)
_SNAPSHOT_PAUSE_S: Final = (0.1, 0.4)
_RETRACTION_PAUSE_S: Final = (0.2, 0.8)
#: Between an order and its cancel: about a round trip to the cluster, so that some cancels meet the order's response.
_RETRACTION_GAP_S: Final = (0.0, 0.02)
#: Below all other orders that rest, so that it never trades.
_RETRACTED_PRICE: Final = "89.00"
_OPEN_STATUSES: Final = ("NEW", "PARTIALLY_FILLED")
_NO_ANSWER: Final = (aiohttp.ClientError, OSError)


class WebBot(Bot):
    """Has its streams and sends its orders at the gateway ``home``, and reads and resends at any of ``gateways``.

    If its gateway ``is_strict``, it also sends cancels directly after their orders.
    """

    def __init__(
        self,
        key: ApiKey,
        home: str,
        gateways: Sequence[str],
        beliefs: Beliefs,
        chance: Random,
        *,
        is_strict: bool = False,
    ) -> None:
        super().__init__(key.account, beliefs, chance)
        self._key = key
        self._home = home
        self._gateways = gateways
        self._is_strict = is_strict
        self._keeper: BookKeeper | None = None

    @property
    def is_connected(self) -> bool:
        """See :class:`Bot`."""
        return {stream.kind for stream in self.open_streams} == {StreamKind.DEPTH, StreamKind.USER_DATA}

    # --- requests --------------------------------------------------------------------------

    async def trade(self) -> None:
        """See :class:`Bot`.  It also rebuilds its book all the time."""
        async with aiohttp.ClientSession() as http, asyncio.TaskGroup() as tasks:
            tasks.create_task(super().trade())
            if self._is_strict:
                tasks.create_task(self._stay_connected(http, "ws-api/v3", self._keep_retracting))
            # A task for each gateway, because one that has lost the cluster keeps its callers waiting.
            for gateway in self._gateways:
                tasks.create_task(self._keep_rebuilding(gateway))

    async def place(self, side: str, quantity: int, price: str) -> None:
        """See :class:`Bot`."""
        client_id = self._new_client_id(side)
        window_ms = self._chance.randint(*_WINDOWS_MS)
        request = self._note_request(client_id, window_ms, is_cancel=False)
        terms = {"side": side, "type": "LIMIT", "timeInForce": "GTC", "quantity": quantity, "price": price}
        path = order_path(self._key, request.sent_ms, recvWindow=window_ms, newClientOrderId=client_id, **terms)
        answer = await self._call(self._home, "POST", path)
        note_order_answer(self._beliefs, client_id, answer, is_strict=self._is_strict)
        if answer.is_unknown:
            await after_window(request)
            await self._look_up(client_id)
        elif answer.is_success and self._chance.random() < RESENT:
            answer = await self._call(self._chance.choice(self._gateways), "POST", path)
            note_order_answer(self._beliefs, client_id, answer, is_resent=True)

    async def _look_up(self, client_id: str) -> None:
        """Ask until a gateway says whether the order exists."""
        while True:
            gateway = self._chance.choice(self._gateways)
            answer = await self._call(gateway, "GET", order_path(self._key, now_ms(), origClientOrderId=client_id))
            if answer.is_success:
                self._beliefs.accepted.add(client_id)
                return
            if answer.is_refusal and answer.cause is Cause.NO_SUCH_ORDER:
                self._beliefs.denied[client_id] = answer.body
                return
            await pace(RETRY_S)

    async def cancel(self, client_id: str) -> None:
        """See :class:`Bot`."""
        window_ms = self._chance.randint(*_WINDOWS_MS)
        request = self._note_request(client_id, window_ms, is_cancel=True)
        path = order_path(self._key, request.sent_ms, recvWindow=window_ms, origClientOrderId=client_id)
        answer = await self._call(self._home, "DELETE", path)
        if answer.is_refusal:
            self._note_refused_cancel(client_id, answer.cause, answer.body)

    async def _call(self, gateway: str, method: str, path: str) -> WebAnswer:
        """Each call has a new connection, on which aiohttp never sends a request twice."""
        url = f"http://{gateway}{path}"
        headers = {"X-MBX-APIKEY": self._key.key}
        try:
            async with asyncio.timeout(ANSWER_S), aiohttp.request(method, url, headers=headers) as response:
                return WebAnswer(response.status, await response.text())
        except _NO_ANSWER:
            return WebAnswer()

    async def _keep_retracting(self, socket: aiohttp.ClientWebSocketResponse) -> None:
        while await self._retract(socket):
            await pace(self._chance.uniform(*_RETRACTION_PAUSE_S))

    async def _retract(self, socket: aiohttp.ClientWebSocketResponse) -> bool:
        """Send an order, and its cancel without waiting for the response; False at the end of the connection."""
        client_id = self._new_client_id("BUY")
        window_ms = self._chance.randint(*_WINDOWS_MS)
        common = {"symbol": SYMBOL, "recvWindow": window_ms}
        terms = {"side": "BUY", "type": "LIMIT", "timeInForce": "GTC", "quantity": "1", "price": _RETRACTED_PRICE}
        order = self._note_request(client_id, window_ms, is_cancel=False)
        await self._send_signed(socket, "order.place", order.sent_ms, newClientOrderId=client_id, **common, **terms)
        await asyncio.sleep(self._chance.uniform(*_RETRACTION_GAP_S))
        cancel = self._note_request(client_id, window_ms, is_cancel=True)
        await self._send_signed(socket, "order.cancel", cancel.sent_ms, origClientOrderId=client_id, **common)
        for _ in (order, cancel):
            text = await _next_text(socket)
            if not text:
                return False
            self._take_response(client_id, text)
        return True

    def _take_response(self, client_id: str, text: str) -> None:
        response = msgspec.json.decode(text)
        body = response.get("error") or response["result"]
        answer = WebAnswer(response["status"], msgspec.json.encode(body).decode())
        if response["id"] != "order.cancel":
            note_order_answer(self._beliefs, client_id, answer, is_strict=self._is_strict)
        elif answer.is_refusal:
            self._note_refused_cancel(client_id, answer.cause, answer.body)

    async def _send_signed(
        self, socket: aiohttp.ClientWebSocketResponse, method: str, time_ms: int, **values: object
    ) -> None:
        """Send a request of the WebSocket API, whose id is its method."""
        values |= {"apiKey": self._key.key, "timestamp": time_ms}
        values["signature"] = sign(self._key.secret, payloads_of(values)[0])
        await socket.send_json({"id": method, "method": method, "params": values})

    # --- the book --------------------------------------------------------------------------

    async def _keep_rebuilding(self, gateway: str) -> None:
        while True:
            await pace(self._chance.uniform(*_SNAPSHOT_PAUSE_S))
            await self.rebuild_book(gateway)

    async def rebuild_book(self, gateway: str) -> bool:
        """Begin another book from a snapshot of this gateway; False without a snapshot or a depth stream."""
        keeper = self._keeper
        if keeper is None:
            return False
        answer = await self._call(gateway, "GET", f"/api/v3/depth?symbol={SYMBOL}&limit=1000")
        if not answer.is_success:
            return False
        keeper.take_snapshot(msgspec.json.decode(answer.body, type=prepared(DepthSnapshot)))
        return True

    # --- streams ---------------------------------------------------------------------------

    async def listen(self) -> None:
        """See :class:`Bot`."""
        async with aiohttp.ClientSession() as http, asyncio.TaskGroup() as tasks:
            tasks.create_task(self._stay_connected(http, f"ws/{SYMBOL.lower()}@depth", self._follow_depth))
            tasks.create_task(self._stay_connected(http, "ws-api/v3", self._follow_account))

    async def _stay_connected(
        self, http: aiohttp.ClientSession, path: str, follow: Callable[[Any], Awaitable[None]]
    ) -> None:
        while True:
            with contextlib.suppress(*_NO_ANSWER):
                async with http.ws_connect(f"ws://{self._home}/{path}") as socket:
                    await follow(socket)
            await asyncio.sleep(RETRY_S)

    async def _follow_depth(self, socket: aiohttp.ClientWebSocketResponse) -> None:
        keeper = BookKeeper(self.account, self._beliefs, self._chance)
        self._keeper = keeper
        try:
            with self._stream(StreamKind.DEPTH) as stream:
                while text := await _next_text(socket):
                    event = msgspec.json.decode(text, type=prepared(DepthEvent))
                    stream.heard_ms.append(now_ms())
                    stream.update_ids.append(event.last_id)
                    keeper.take_event(event)
        finally:
            self._keeper = None

    async def _follow_account(self, socket: aiohttp.ClientWebSocketResponse) -> None:
        await self._send_signed(socket, "userDataStream.subscribe.signature", now_ms())
        response = await _next_text(socket)
        if not response or msgspec.json.decode(response)["status"] != HTTPStatus.OK:
            return
        with self._stream(StreamKind.USER_DATA) as stream:
            while text := await _next_text(socket):
                event = msgspec.json.decode(text)["event"]
                if event["e"] == "eventStreamTerminated":
                    return
                self._take_event(stream, event)

    def _take_event(self, stream: HeardStream, event: dict[str, Any]) -> None:
        if event["e"] == "executionReport":
            update = OrderUpdate(event["i"], Decimal(event["z"]), event["X"] in _OPEN_STATUSES)
            self._note_update(stream, update, event["c"])
        elif event["e"] == "outboundAccountPosition":
            for row in event["B"]:
                self._note_update(stream, BalanceUpdate(row["a"], Decimal(row["f"]), Decimal(row["l"])))


async def _next_text(socket: aiohttp.ClientWebSocketResponse) -> str:
    """The next message, or ``""`` at the end of the connection."""
    message = await socket.receive()
    return message.data if message.type is aiohttp.WSMsgType.TEXT else ""
