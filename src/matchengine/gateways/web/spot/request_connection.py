"""Spot's WebSocket API at ``/ws-api/v3``, which also carries the user data stream."""

from collections.abc import Awaitable, Callable, Mapping
from itertools import count
from typing import Any, Final, NamedTuple

from matchengine.gateways.web.server.api_errors import NOT_PERMITTED, ApiError
from matchengine.gateways.web.server.binance_requests import check_as_binance
from matchengine.gateways.web.server.binance_sockets import SocketRules
from matchengine.gateways.web.server.call import Call
from matchengine.gateways.web.server.lacking import METHODS, lacking
from matchengine.gateways.web.server.page_limits import is_page, signed_client
from matchengine.gateways.web.server.request_connection import LOGON, RequestConnection
from matchengine.gateways.web.server.shared_feed import StreamEvents, Subscriber
from matchengine.gateways.web.server.signatures import ApiKey
from matchengine.gateways.web.spot.account_feed import EVENTS, PAGE_EVENTS, AccountFeed
from matchengine.gateways.web.spot.operations import OPERATIONS, WEIGHTS
from matchengine.gateways.web.spot.spot import Spot

_OPERATIONS: Final = {operation.name: operation for operation in OPERATIONS if operation.name}
_SUBSCRIBE: Final = "userDataStream.subscribe"
_SUBSCRIBE_SIGNED: Final = "userDataStream.subscribe.signature"
_UNSUBSCRIBE: Final = "userDataStream.unsubscribe"


class _Subscription(NamedTuple):
    feed: AccountFeed
    subscriber: Subscriber
    ends_with_session: bool
    key: ApiKey | None


class SpotRequests(RequestConnection[Spot]):
    """See :class:`RequestConnection`."""

    version_prefix = "v3/"
    _operations = _OPERATIONS
    _weights = WEIGHTS
    _hmac_remedy = f"sign each request, and get user data with {_SUBSCRIBE_SIGNED}"

    def __init__(self, client: str, spot: Spot, *, tells_limits: bool = True, rules: SocketRules | None = None) -> None:
        super().__init__(client, spot, tells_limits=tells_limits, rules=rules)
        self._stream = PAGE_EVENTS if is_page(client) else EVENTS
        self._numbers = count()
        self._subscriptions: dict[int, _Subscription] = {}

    def _own_methods(self) -> dict[str, Callable[[Call], Awaitable[Any]]]:
        return super()._own_methods() | {
            "session.subscriptions": self._list,
            _SUBSCRIBE: self._subscribe,
            _SUBSCRIBE_SIGNED: self._subscribe,
            _UNSUBSCRIBE: self._unsubscribe,
        }

    def _close_if_revoked(self) -> None:
        keys = (self._key, *(each.key for each in self._subscriptions.values()))
        if not all(map(self._is_valid, filter(None, keys))):
            self._terminate([*self._subscriptions])
            self._close_as_revoked()

    async def _answer_own(self, method: str, call: Call) -> Any:
        if method != _UNSUBSCRIBE:  # the others have no parameters
            call.parameters.require_all_read()
        return await super()._answer_own(method, call)

    def _require_method(self, method: str) -> None:
        if method in METHODS:
            raise lacking(f"the method {method}")
        super()._require_method(method)

    def _is_signed(self, method: str) -> bool:
        return method == _SUBSCRIBE_SIGNED or super()._is_signed(method)

    def _call_of(self, method: str, values: Mapping[str, Any], texts: dict[str, str]) -> Call:
        if self._rules:
            check_as_binance(method, texts, is_signed=self._is_signed(method))
        call = super()._call_of(method, values, texts)
        if method != _SUBSCRIBE:
            return call
        if self._key is None:
            raise ApiError(-1002, "You are not authorized to execute this request.", 401, detail=f"send {LOGON} first")
        return call._replace(account=self._key.account, client=signed_client(self.client, self._key), key=self._key)

    def _end_session(self) -> None:
        super()._end_session()
        self._terminate([number for number, each in self._subscriptions.items() if each.ends_with_session])

    async def _status(self, call: Call) -> dict[str, Any]:
        return await super()._status(call) | {"userDataStream": bool(self._subscriptions)}

    # --- the user data stream --------------------------------------------------------------

    async def _subscribe(self, call: Call) -> dict[str, int]:
        feed = self._product.feed_of(call)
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
            feed.subscribe(self._stream, subscriber)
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
                ended.feed.unsubscribe(self._stream, ended.subscriber)
                self._push_events(
                    number, StreamEvents([{"e": "eventStreamTerminated", "E": self._server.clock.now_ms()}])
                )

    def _push_events(self, number: int, events: StreamEvents) -> None:
        self.push(events.frames(f'{{"subscriptionId":{number},"event":'))

    def leave(self) -> None:
        """See :class:`WebConnection`."""
        super().leave()
        self._terminate([*self._subscriptions])
