"""Connections for requests by WebSocket, and for the user data stream: ``/ws-api/v3``."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from itertools import count
from typing import Any, Final

import msgspec
from starlette.websockets import WebSocket

from matchengine.gateways.web.account_feed import EVENTS, AccountFeed
from matchengine.gateways.web.api_errors import ApiError
from matchengine.gateways.web.call import Call
from matchengine.gateways.web.connection import WebConnection, parse_request
from matchengine.gateways.web.gateway import WebGateway
from matchengine.gateways.web.market_feeds import now_ms
from matchengine.gateways.web.operations import OPERATIONS, signed_call
from matchengine.gateways.web.outcome import outcome_of
from matchengine.gateways.web.parameters import Parameters
from matchengine.gateways.web.shared_feed import StreamEvents, Subscriber
from matchengine.gateways.web.signatures import payloads_of

_OPERATIONS: Final = {operation.name: operation for operation in OPERATIONS}
#: Requests of one connection that are in flight; further ones are not read meanwhile.
_AT_ONCE: Final = 32


class RequestConnection(WebConnection):
    """A client that sends requests."""

    def __init__(self, socket: WebSocket, gateway: WebGateway) -> None:
        super().__init__(socket, gateway.backlog)
        self._gateway = gateway
        self._room = asyncio.Semaphore(_AT_ONCE)
        self._tasks: set[asyncio.Task[None]] = set()
        self._numbers = count()
        self._accounts: dict[int, tuple[AccountFeed, Subscriber]] = {}
        self._has_left = False
        #: The gap of a user data stream.  The connection then begins no more requests.
        self._gap = ""

    async def received(self, text: str) -> None:
        """See :class:`WebConnection`."""
        await self._room.acquire()
        if self._gap:
            self._room.release()
            return
        task = asyncio.create_task(self._answer(text))
        self._tasks.add(task)
        task.add_done_callback(self._done)

    def _done(self, task: asyncio.Task[None]) -> None:
        self._tasks.discard(task)
        self._room.release()
        self._close_after_gap()

    def _close_after_gap(self) -> None:
        """Close once all requests are answered.  In ccxt, ``eventStreamTerminated`` alone wakes no caller."""
        if self._gap and not self._tasks:
            self.close(self._gap)

    async def _answer(self, text: str) -> None:
        name: object = None
        try:
            request = parse_request(text)
            name = request.get("id")
            status, body = await outcome_of(self._execute(request))
        except ApiError as error:
            status, body = error.status, error.body()
        content = {"result": body} if status == 200 else {"error": body}
        self.tell({"id": name, "status": status, **content, "rateLimits": []})

    async def _execute(self, request: Mapping[str, Any]) -> Any:
        method, values = str(request.get("method")), request.get("params") or {}
        if not isinstance(values, dict):
            raise ApiError(-1000, "Invalid request: params is not an object.")
        if method == "userDataStream.subscribe.signature":
            call = self._signed(values)
            call.require_role()
            async with self._gateway.limiter.admitted(call.client, 1, is_signed=True):
                return await self._follow(call)
        if method == "userDataStream.unsubscribe":
            self._unfollow(values.get("subscriptionId"))
            return {}
        operation = _OPERATIONS.get(method)
        if operation is None:
            raise ApiError(-1000, f"Unknown method {method[:40]!r}.", 404)
        call = self._signed(values) if operation.is_signed else Call(Parameters(texts_of(values)), client=self.client)
        return await operation.answer(self._gateway, call)

    def _signed(self, values: Mapping[str, Any]) -> Call:
        texts = texts_of(values)
        key = texts.pop("apiKey", "")
        # It is not a term of an order, and ccxt always sends it.  There are no such limits to return.
        texts.pop("returnRateLimits", None)
        return signed_call(self._gateway.settings.keys, key, payloads_of(values), texts)

    # --- the user data stream --------------------------------------------------------------

    async def _follow(self, call: Call) -> dict[str, int]:
        feed, number = self._gateway.feed_of(call), next(self._numbers)
        await feed.catch_up()
        if any(feed is followed for followed, _ in self._accounts.values()):
            # Each would get every event.
            raise ApiError(-2035, "User Data Stream subscription already active.")

        def subscriber(events: StreamEvents) -> None:
            self._gap = self._gap or events.gap
            if events.gap or not self._has_its_key(call):
                self._unfollow(number)
                events = StreamEvents([{"e": "eventStreamTerminated", "E": now_ms()}])
            self.push(events.wrapped(f'{{"subscriptionId":{number},"event":'))
            self._close_after_gap()

        # A client that has gone meanwhile cannot end its subscription.
        if not self._has_left:
            feed.subscribe(EVENTS, subscriber)
            self._accounts[number] = (feed, subscriber)
        return {"subscriptionId": number}

    def _has_its_key(self, call: Call) -> bool:
        """Whether the key of a call is still there, with the same secret and account."""
        return call.key is not None and self._gateway.settings.keys.find(call.key.key) == call.key

    def _unfollow(self, number: object) -> None:
        """Without a number, all subscriptions end."""
        for each in [each for each in self._accounts if number in (None, each)]:
            feed, subscriber = self._accounts.pop(each)
            feed.unsubscribe(EVENTS, subscriber)

    def leave(self) -> None:
        """See :class:`WebConnection`.  Orders that are in flight are sent all the same."""
        self._has_left = True
        self._unfollow(None)


def texts_of(values: Mapping[str, Any]) -> dict[str, str]:
    """The values of a request as REST would have them; those that are null are left out."""
    return {
        name: value if isinstance(value, str) else msgspec.json.encode(value).decode()
        for name, value in values.items()
        if value is not None
    }
