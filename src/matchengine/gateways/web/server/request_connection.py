"""What the WebSocket APIs of spot and futures share: requests, responses and the session.

Rules of this file.  Requests begin in the order in which they came, and a logon or logout takes effect before it first
waits.  So a client need not wait for its answer before it sends the next request.
"""

import asyncio
from collections.abc import Awaitable, Callable, Mapping
from http import HTTPStatus
from time import monotonic_ns
from typing import Any, Final, Protocol, cast
from weakref import WeakSet

from matchengine.gateways.measurements import OK
from matchengine.gateways.web.server.api_errors import NOT_PERMITTED, ApiError, missing
from matchengine.gateways.web.server.binance_sockets import SocketRules
from matchengine.gateways.web.server.binance_weights import AddressWeights, Weight
from matchengine.gateways.web.server.call import Call
from matchengine.gateways.web.server.connection import POLICY_VIOLATION, WebConnection, parse_request
from matchengine.gateways.web.server.long_lists import with_encoded_lists
from matchengine.gateways.web.server.operations import ApiOperation, Part, logged_on_call, public_call, signed_call
from matchengine.gateways.web.server.outcome import STOPPED, failure_of, outcome_of
from matchengine.gateways.web.server.parameters import Parameters, texts_of
from matchengine.gateways.web.server.signatures import ApiKey, payloads_of

LOGON: Final = "session.logon"
SESSION_WEIGHTS: Final[dict[str, Weight]] = {LOGON: 2, "session.status": 2, "session.logout": 2}
#: Requests of one connection that are in flight; further ones are not read meanwhile.
_AT_ONCE: Final = 32


class LimitedPart(Part, Protocol):
    """Spot or futures, which have separate limits."""

    weights: AddressWeights

    def order_limits(self, account: int | None = None) -> list[dict[str, Any]]:
        """The limits of orders as Binance announces them, with what an ``account`` has used of them."""


class RequestConnection[P: LimitedPart](WebConnection):
    """A client that sends requests.  With ``tells_limits``, answers have ``rateLimits`` unless a request declines."""

    #: A client may put this before the name of a method.
    version_prefix: str
    _operations: Mapping[str, ApiOperation[P]]
    _weights: Mapping[str, Weight]
    #: What a client with an HMAC key can do instead of a logon.
    _hmac_remedy = "sign each request"

    def __init__(self, client: str, product: P, *, tells_limits: bool = True, rules: SocketRules | None = None) -> None:
        super().__init__(client, product.server.backlog, rules)
        self._product = product
        self._server = product.server
        self._tells_limits = tells_limits
        self._connected_ms = self._server.clock.now_ms()
        #: The key of the session, and since when it is that.
        self._key: ApiKey | None = None
        self._logged_on_ms = 0
        self._room = asyncio.Semaphore(_AT_ONCE)
        #: The requests that only read, and therefore end with the connection.
        self._reads = WeakSet[asyncio.Task[Any]]()

    def _own_methods(self) -> dict[str, Callable[[Call], Awaitable[Any]]]:
        """The methods that are about the connection itself.  As an attribute, they would form a cycle with it."""
        return {LOGON: self._log_on, "session.status": self._status, "session.logout": self._log_out}

    async def enter(self) -> None:
        """See :class:`WebConnection`."""
        self._server.on_revoked.add(self._close_if_revoked)

    def _close_if_revoked(self) -> None:
        if self._key is not None and not self._is_valid(self._key):
            self._close_as_revoked()

    def _close_as_revoked(self) -> None:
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
            method = str(request.get("method")).removeprefix(self.version_prefix)
            if not isinstance(values := request.get("params") or {}, dict):
                raise ApiError(-1000, "Invalid request: params is not an object.")
            texts = self._texts_of(values)
            tells_limits = Parameters(texts).flag("returnRateLimits", default=tells_limits)
            texts.pop("returnRateLimits", None)
            with self._server.counting(self._product.weights, self.client, self._weights.get(method), texts):
                self._require_method(method)
                self._require_valid_session(method)
                call = self._call_of(method, values, texts)
                client = call.client
                if method in self._operations:
                    trader = None if self._operations[method].method == "GET" else call.account
                    answering = self._operations[method].answer(self._product, call)
                    if trader is not None:
                        return await answering
                    self._reads.add(cast("asyncio.Task[Any]", asyncio.current_task()))
                    return await with_encoded_lists(await answering)
                call.require_role()
                with self._server.limiter.admitted(client, 1, is_signed=call.key is not None):
                    return await self._answer_own(method, call)

        try:
            status, body = 200, await handle()
            self._server.requests.add(OK, monotonic_ns() - began_ns)
        except Exception as error:  # noqa: BLE001 - every request gets a response
            status, body = failure_of(error)
            self._server.requests.add(outcome_of(status, body["code"]), monotonic_ns() - began_ns)
        except asyncio.CancelledError:
            status, body = STOPPED.status, STOPPED.body()
        orders = [] if trader is None else self._product.order_limits(trader)
        limits: dict[str, Any] = {}
        if tells_limits:
            limits["rateLimits"] = orders + self._server.weight_limits(self._product.weights, self.client, client)
        self.tell({"id": name, "status": status, "result" if status == 200 else "error": body, **limits})
        if status == HTTPStatus.IM_A_TEAPOT:
            self.finish("this address is banned")

    def _texts_of(self, values: Mapping[str, Any]) -> dict[str, str]:
        return texts_of(values)

    async def _answer_own(self, method: str, call: Call) -> Any:
        return await self._own_methods()[method](call)

    def _require_method(self, method: str) -> None:
        if method not in self._operations and method not in self._own_methods():
            raise ApiError(-1000, f"Unknown method {method[:40]!r}.", 404)

    def _require_valid_session(self, method: str) -> None:
        if self._key is not None and not self._is_valid(self._key):
            self._end_session()
            if method != LOGON:
                raise ApiError(*NOT_PERMITTED, detail="the key of this session has been revoked")

    def _is_signed(self, method: str) -> bool:
        return self._operations[method].is_signed if method in self._operations else method == LOGON

    def _call_of(self, method: str, values: Mapping[str, Any], texts: dict[str, str]) -> Call:
        """The call of a request: by its own signature, or else by the key of the session if it needs one."""
        if not self._is_signed(method):
            return public_call(self.client, texts)
        may_use_session = method in self._operations and "signature" not in texts
        if may_use_session and self._key is not None:
            if texts.pop("apiKey", self._key.key) != self._key.key:
                raise missing("signature", "apiKey is not that of this session")
            return logged_on_call(self._server, self.client, self._key, texts)
        return signed_call(self._server, self.client, texts.pop("apiKey", ""), payloads_of(values), texts)

    def _is_valid(self, key: ApiKey | None) -> bool:
        """Whether a key is still there, with the same secret and account."""
        return key is not None and self._server.settings.keys.find(key.key) == key

    # --- the session -----------------------------------------------------------------------

    async def _log_on(self, call: Call) -> dict[str, Any]:
        if self._rules and call.key and not call.key.public_key:
            detail = f"{LOGON} needs an Ed25519 key; {self._hmac_remedy}"
            raise ApiError(-2028, "HMAC-SHA-256 API key is not supported.", detail=detail)
        self._key = call.key
        self._logged_on_ms = self._server.clock.now_ms()
        return await self._status(call)

    async def _log_out(self, call: Call) -> dict[str, Any]:
        self._end_session()
        return await self._status(call)

    def _end_session(self) -> None:
        self._key = None

    async def _status(self, _call: Call) -> dict[str, Any]:
        return {
            "apiKey": self._key.key if self._key else None,
            "authorizedSince": self._logged_on_ms if self._key else None,
            "connectedSince": self._connected_ms,
            "returnRateLimits": self._tells_limits,
            "serverTime": self._server.clock.server_time_ms(),
        }

    def leave(self) -> None:
        """See :class:`WebConnection`.  Orders that are in flight are sent all the same."""
        for read in self._reads:
            read.cancel()
        self._server.on_revoked.discard(self._close_if_revoked)
