"""The proxy's record of what a bot has asked and what it was told.  Times are in seconds since the epoch."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Final

import msgspec

#: A request that arrives so soon after something has happened may have been under way by then.
UNDER_WAY_S: Final = 1.0
#: The name under which the user data stream is recorded.
USER_DATA: Final = "user data"
#: Parameters that a bot may change when it means the same request.
_INCIDENTAL: Final = frozenset(
    ("apiKey", "signature", "timestamp", "recvWindow", "newOrderRespType", "returnRateLimits")
)
_PLACING: Final = ("POST /api/v3/order", "order.place", "orderList.place", "order.cancelReplace")
_TESTING: Final = "POST /api/v3/order/test"
_CANCELLING: Final = ("DELETE /api/v3/o", "order.cancel", "orderList.cancel", "openOrders.cancelAll")
_QUERYING: Final = ("GET /api/v3/order", "order.status")
_BALANCES: Final = ("GET /api/v3/account", "account.status")


class BotRequest(msgspec.Struct, omit_defaults=True):
    """A request by REST, whose ``operation`` is method and path, or by the WebSocket API."""

    operation: str
    terms: dict[str, str]
    arrived_s: float
    #: The client ids that the bot has chosen for new orders.
    client_ids: tuple[str, ...] = ()
    #: Of the gateway's answer; 0 if there is none.
    status: int = 0
    #: The orders that this answer names.
    order_ids: tuple[int, ...] = ()
    #: Its ``msg``, if it is an error.
    error: str = ""
    #: When the bot was sent this answer.
    answered_s: float = 0
    #: When it was left without.
    lost_s: float = 0
    #: The proxy has answered with status 429, and the time to wait.
    retry_after_s: int = 0
    #: As the bot has sent it; a request without a signature has none.
    timestamp: str = ""
    #: The proxy has answered with the error -1021.
    is_ahead: bool = False
    #: The proxy has kept it from the exchange.
    is_dropped: bool = False

    @property
    def is_order(self) -> bool:
        """Whether it asks for new orders."""
        return self.operation.startswith(_PLACING) and self.operation != _TESTING

    @property
    def is_cancel(self) -> bool:
        """Whether it asks only that orders be cancelled."""
        return self.operation.startswith(_CANCELLING) and not self.is_order

    @property
    def is_query(self) -> bool:
        """Whether it asks for the state of one order."""
        return self.operation in _QUERYING

    @property
    def has_placed(self) -> bool:
        """Whether the exchange has accepted new orders."""
        return self.is_order and self.status == 200

    @property
    def has_balances(self) -> bool:
        """Whether the answer has the account's balances."""
        return self.operation in _BALANCES and self.status == 200


class AccountNews(msgspec.Struct, frozen=True):
    """An answer or an event that tells the bot about orders or balances, as they were at ``as_of_s`` or later."""

    as_of_s: float
    sent_s: float
    order_ids: tuple[int, ...] = ()
    has_balances: bool = False


class BotStream(msgspec.Struct):
    """A subscription to a market stream or to :data:`USER_DATA`."""

    name: str
    opened_s: float
    #: When it was cut or fell silent; 0 if it is open, or if the bot has ended it.
    broken_s: float = 0


class BotTraffic(msgspec.Struct):
    """The requests in the order of their arrival, the events of the user data stream, and the subscriptions."""

    requests: list[BotRequest] = []
    events: list[AccountNews] = []
    streams: list[BotStream] = []

    def news(self) -> list[AccountNews]:
        """All that the bot was told about its account."""
        told = (each for each in self.requests if each.answered_s and (each.order_ids or each.has_balances))
        return self.events + [
            AccountNews(each.arrived_s, each.answered_s, each.order_ids, each.has_balances) for each in told
        ]


def request_of(operation: str, parameters: Mapping[str, object], now_s: float) -> BotRequest:
    """A request that arrives, without its key and signature."""
    texts = {name: str(value) for name, value in parameters.items() if name not in _INCIDENTAL}
    # Others name an order that is to be cancelled.
    names = [name for name in texts if name.endswith("ClientOrderId") and not name.startswith(("orig", "cancel"))]
    client_ids = tuple(texts.pop(name) for name in names)
    return BotRequest(operation, texts, now_s, client_ids, timestamp=str(parameters.get("timestamp", "")))


def error_in(answer: object) -> str:
    """The text of an error in decoded JSON, by REST or by WebSocket."""
    match answer:
        case {"msg": str(text)} | {"error": {"msg": str(text)}}:
            return text
    return ""


def order_ids_in(answer: object) -> Iterator[int]:
    """Each ``orderId`` in decoded JSON."""
    if isinstance(answer, dict):
        if isinstance(order_id := answer.get("orderId"), int):
            yield order_id
        answer = [*answer.values()]
    if isinstance(answer, list):
        for part in answer:
            yield from order_ids_in(part)


def news_of(event: Mapping[str, object], now_s: float) -> AccountNews:
    """What an event of the user data stream tells."""
    order_id = event.get("i")
    order_ids = (order_id,) if isinstance(order_id, int) else ()
    return AccountNews(now_s, now_s, order_ids, event.get("e") == "outboundAccountPosition")
