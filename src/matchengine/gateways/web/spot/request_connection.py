"""Connections for requests by WebSocket, and for the user data stream: ``/ws-api/v3``.

Rules of this file.  Requests begin in the order in which they came, and a logon or logout takes effect before it first
waits.  So a client need not wait for its answer before it sends the next request.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Mapping
from http import HTTPStatus
from itertools import count
from time import monotonic_ns
from typing import Any, Final, NamedTuple, cast
from weakref import WeakSet

from matchengine.gateways.measurements import OK
from matchengine.gateways.web.server.api_errors import NOT_PERMITTED, ApiError, missing
from matchengine.gateways.web.server.binance_requests import check_as_binance
from matchengine.gateways.web.server.binance_sockets import SocketRules
from matchengine.gateways.web.server.call import Call
from matchengine.gateways.web.server.connection import POLICY_VIOLATION, WebConnection, parse_request
from matchengine.gateways.web.server.lacking import METHODS, lacking
from matchengine.gateways.web.server.operations import logged_on_call, public_call, signed_call
from matchengine.gateways.web.server.outcome import STOPPED, failure_of, outcome_of
from matchengine.gateways.web.server.page_limits import signed_client
from matchengine.gateways.web.server.parameters import Parameters, texts_of
from matchengine.gateways.web.server.shared_feed import StreamEvents, Subscriber
from matchengine.gateways.web.server.signatures import ApiKey, payloads_of
from matchengine.gateways.web.spot.account_feed import EVENTS, AccountFeed
from matchengine.gateways.web.spot.operations import OPERATIONS, WEIGHTS
from matchengine.gateways.web.spot.spot import Spot

_OPERATIONS: Final = {operation.name: operation for operation in OPERATIONS if operation.name}
#: Requests of one connection that are in flight; further ones are not read meanwhile.
_AT_ONCE: Final = 32
_LOGON: Final = "session.logon"
_SUBSCRIBE: Final = "userDataStream.subscribe"
_SUBSCRIBE_SIGNED: Final = "userDataStream.subscribe.signature"
_UNSUBSCRIBE: Final = "userDataStream.unsubscribe"


class _Subscription(NamedTuple):
    feed: AccountFeed
    subscriber: Subscriber
    ends_with_session: bool
    key: ApiKey | None


class RequestConnection(WebConnection):
    """A client that sends requests.  With ``tells_limits``, answers have ``rateLimits`` unless a request declines."""

    def __init__(self, client: str, spot: Spot, *, tells_limits: bool = True, rules: SocketRules | None = None) -> None:
        super().__init__(client, spot.server.backlog, rules)
        self._spot = spot
        self._tells_limits = tells_limits
        self._connected_ms = self._spot.server.clock.now_ms()
        #: The key of the session, and since when it is that.
        self._key: ApiKey | None = None
        self._logged_on_ms = 0
        self._room = asyncio.Semaphore(_AT_ONCE)
        #: The requests that only read, and therefore end with the connection.
        self._reads = WeakSet[asyncio.Task[Any]]()
        self._numbers = count()
        self._subscriptions: dict[int, _Subscription] = {}
        #: The methods that are about the connection itself.
        self._own: dict[str, Callable[[Call], Awaitable[Any]]] = {
            _LOGON: self._log_on,
            "session.status": self._status,
            "session.logout": self._log_out,
            "session.subscriptions": self._list,
            _SUBSCRIBE: self._subscribe,
            _SUBSCRIBE_SIGNED: self._subscribe,
            _UNSUBSCRIBE: self._unsubscribe,
        }

    async def enter(self) -> None:
        """See :class:`WebConnection`."""
        self._spot.server.on_revoked.add(self._close_if_revoked)

    def _close_if_revoked(self) -> None:
        keys = (self._key, *(each.key for each in self._subscriptions.values()))
        if not all(map(self._is_valid, filter(None, keys))):
            self._terminate([*self._subscriptions])
            self.close("the key has been revoked", POLICY_VIOLATION)

    async def received(self, text: str) -> None:
        """See :class:`WebConnection`."""
        await self._room.acquire()
        if self._ending:
            self._room.release()
            return
        self.begin(self._answer(text)).add_done_callback(lambda _task: self._room.release())

    async def _answer(self, text: str) -> None:
        began_ns = monotonic_ns()
        name: object = None
        client = self.client
        tells_limits = self._tells_limits
        # The account of a request that changes something.
        trader: int | None = None

        async def handle() -> Any:
            nonlocal name, client, tells_limits, trader
            request = parse_request(text)
            name = request.get("id")
            method = str(request.get("method")).removeprefix("v3/")
            if not isinstance(values := request.get("params") or {}, dict):
                raise ApiError(-1000, "Invalid request: params is not an object.")
            texts = texts_of(values)
            tells_limits = Parameters(texts).flag("returnRateLimits", default=tells_limits)
            texts.pop("returnRateLimits", None)
            with self._spot.server.counting(self._spot.weights, self.client, WEIGHTS.get(method), texts):
                call = self._call_of(method, values, texts)
                client = call.client
                if method in _OPERATIONS:
                    trader = None if _OPERATIONS[method].method == "GET" else call.account
                    if trader is None:
                        self._reads.add(cast("asyncio.Task[Any]", asyncio.current_task()))
                    return await _OPERATIONS[method].answer(self._spot, call)
                call.require_role()
                with self._spot.server.limiter.admitted(client, 1, is_signed=call.key is not None):
                    if method != _UNSUBSCRIBE:  # the others have no parameters
                        call.parameters.require_all_read()
                    return await self._own[method](call)

        try:
            status, body = 200, await handle()
            self._spot.server.requests.add(OK, monotonic_ns() - began_ns)
        except Exception as error:  # noqa: BLE001 - every request gets a response
            status, body = failure_of(error)
            self._spot.server.requests.add(outcome_of(status, body["code"]), monotonic_ns() - began_ns)
        except asyncio.CancelledError:
            status, body = STOPPED.status, STOPPED.body()
        orders = [] if trader is None else self._spot.order_limits(trader)
        limits: dict[str, Any] = {}
        if tells_limits:
            limits["rateLimits"] = orders + self._spot.server.weight_limits(self._spot.weights, self.client, client)
        self.tell({"id": name, "status": status, "result" if status == 200 else "error": body, **limits})
        if status == HTTPStatus.IM_A_TEAPOT:
            self.finish("this address is banned")

    def _call_of(self, method: str, values: Mapping[str, Any], texts: dict[str, str]) -> Call:
        """The call of a request: by its own signature, or else by the key of the session if it needs one."""
        if method in METHODS:
            raise lacking(f"the method {method}")
        if method not in _OPERATIONS and method not in self._own:
            raise ApiError(-1000, f"Unknown method {method[:40]!r}.", 404)
        if self._key is not None and not self._is_valid(self._key):
            self._end_session()
            if method != _LOGON:
                raise ApiError(*NOT_PERMITTED, detail="the key of this session has been revoked")
        is_signed = method in _OPERATIONS and _OPERATIONS[method].is_signed
        if self._rules:
            check_as_binance(method, texts, is_signed=is_signed or method in (_LOGON, _SUBSCRIBE_SIGNED))
        if is_signed and self._key is not None and "signature" not in texts:
            if texts.pop("apiKey", self._key.key) != self._key.key:
                raise missing("signature", "apiKey is not that of this session")
            return logged_on_call(self._spot.server, self.client, self._key, texts)
        if is_signed or method in (_LOGON, _SUBSCRIBE_SIGNED):
            return signed_call(self._spot.server, self.client, texts.pop("apiKey", ""), payloads_of(values), texts)
        call = public_call(self.client, texts)
        if method != _SUBSCRIBE:
            return call
        if self._key is None:
            raise ApiError(-1002, "You are not authorized to execute this request.", 401, detail=f"send {_LOGON} first")
        return call._replace(account=self._key.account, client=signed_client(self.client, self._key), key=self._key)

    def _is_valid(self, key: ApiKey | None) -> bool:
        """Whether a key is still there, with the same secret and account."""
        return key is not None and self._spot.server.settings.keys.find(key.key) == key

    # --- the session -----------------------------------------------------------------------

    async def _log_on(self, call: Call) -> dict[str, Any]:
        if self._rules and call.key and not call.key.public_key:
            detail = f"{_LOGON} needs an Ed25519 key; sign each request, and get user data with {_SUBSCRIBE_SIGNED}"
            raise ApiError(-2028, "HMAC-SHA-256 API key is not supported.", detail=detail)
        self._key = call.key
        self._logged_on_ms = self._spot.server.clock.now_ms()
        return await self._status(call)

    async def _log_out(self, call: Call) -> dict[str, Any]:
        self._end_session()
        return await self._status(call)

    def _end_session(self) -> None:
        self._key = None
        self._terminate([number for number, each in self._subscriptions.items() if each.ends_with_session])

    async def _status(self, _call: Call) -> dict[str, Any]:
        return {
            "apiKey": self._key.key if self._key else None,
            "authorizedSince": self._logged_on_ms if self._key else None,
            "connectedSince": self._connected_ms,
            "returnRateLimits": self._tells_limits,
            "serverTime": self._spot.server.clock.server_time_ms(),
            "userDataStream": bool(self._subscriptions),
        }

    # --- the user data stream --------------------------------------------------------------

    async def _subscribe(self, call: Call) -> dict[str, int]:
        feed = self._spot.feed_of(call)
        ends_with_session = not call.parameters.has("signature")
        await feed.catch_up()
        if ends_with_session and self._key is None:
            raise ApiError(*NOT_PERMITTED, detail="the session has ended meanwhile")
        if any(feed is each.feed for each in self._subscriptions.values()):
            # Each would get every event.
            raise ApiError(-2035, "User Data Stream subscription already active.")
        number = next(self._numbers)

        def subscriber(events: StreamEvents) -> None:
            if events.gap or not self._is_valid(call.key):
                self._terminate([number])
            else:
                self._push_events(number, events)
            if events.gap:
                # In ccxt, eventStreamTerminated alone wakes no caller.
                self.finish(events.gap)

        # A client that has gone meanwhile cannot end its subscription.
        if not self._has_ended:
            feed.subscribe(EVENTS, subscriber)
            self._subscriptions[number] = _Subscription(feed, subscriber, ends_with_session, call.key)
        return {"subscriptionId": number}

    async def _unsubscribe(self, call: Call) -> dict[str, Any]:
        """Without a number, all subscriptions end."""
        parameters = call.parameters
        numbers = [parameters.number("subscriptionId")] if parameters.has("subscriptionId") else [*self._subscriptions]
        parameters.require_all_read()
        if self._rules and self._subscriptions.keys().isdisjoint(numbers):
            raise ApiError(-2036, "User Data Stream subscription not active.")
        self._terminate(numbers)
        return {}

    async def _list(self, _call: Call) -> list[dict[str, int]]:
        return [{"subscriptionId": number} for number in self._subscriptions]

    def _terminate(self, numbers: list[int]) -> None:
        for number in numbers:
            if ended := self._subscriptions.pop(number, None):
                ended.feed.unsubscribe(EVENTS, ended.subscriber)
                self._push_events(
                    number, StreamEvents([{"e": "eventStreamTerminated", "E": self._spot.server.clock.now_ms()}])
                )

    def _push_events(self, number: int, events: StreamEvents) -> None:
        self.push(events.frames(f'{{"subscriptionId":{number},"event":'))

    def leave(self) -> None:
        """See :class:`WebConnection`.  Orders that are in flight are sent all the same."""
        for read in self._reads:
            read.cancel()
        self._spot.server.on_revoked.discard(self._close_if_revoked)
        self._terminate([*self._subscriptions])
