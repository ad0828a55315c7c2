"""The proxy's record of what a bot has asked and what it was told.  Times are in seconds since the epoch."""

import re
from collections.abc import Iterator, Mapping
from decimal import Decimal
from typing import Final, NamedTuple

import msgspec

from matchengine.bot_testing.embedded.faults.products import SPOT, Product, ProductMarket, Route, product_of
from matchengine.gateways.web.server.actions import Action, Subject

#: A request that arrives so soon after something has happened may have been under way by then.
UNDER_WAY_S: Final = 1.0
#: The name under which the user data stream is recorded.
USER_DATA: Final = "user data"
#: The kinds of events at which a fault can aim: an order is filled on its arrival, or after it has rested.
IMMEDIATE_FILL: Final = "immediate fill"
LATER_FILL: Final = "later fill"
#: Parameters that a bot may change when it means the same request.
_INCIDENTAL: Final = frozenset(
    ("apiKey", "signature", "listenKey", "timestamp", "recvWindow", "newOrderRespType", "returnRateLimits")
)
_OPEN_STATUSES: Final = ("NEW", "PENDING_NEW", "PARTIALLY_FILLED", "TRIGGERING")
#: Stands for the fills of an order of which a status says only that it can fill no more.
_ALL_FILLS: Final = Decimal("Infinity")
_DEFAULT_WINDOW_S: Final = 5.0
_NUMBER: Final = re.compile(r"[0-9]{1,20}(\.[0-9]{1,20})?")
#: A larger time is in microseconds.
_MAX_MS: Final = 10**14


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
    #: Its ``recvWindow``.
    window_s: float = _DEFAULT_WINDOW_S

    @property
    def product(self) -> Product:
        """Spot or futures."""
        return product_of(self.operation)

    @property
    def route(self) -> Route:
        """What it asks for."""
        return self.product.route(self.operation)

    @property
    def market(self) -> ProductMarket:
        """The one that it names, or all of its product."""
        return ProductMarket(self.product, self.terms.get("symbol", ""))

    @property
    def side(self) -> str:
        """The side of its order in upper case, or ``""``."""
        return self.terms.get("side", "").upper()

    @property
    def position_side(self) -> str:
        """BOTH, unless it is a futures order in hedge mode."""
        return self.terms.get("positionSide", "BOTH")

    @property
    def is_order(self) -> bool:
        """Whether it asks for new orders."""
        return self.route.action in (Action.PLACE, Action.REPLACE)

    @property
    def is_cancel(self) -> bool:
        """Whether it asks only that orders be cancelled."""
        return self.route.action in (Action.CANCEL, Action.CANCEL_ALL)

    @property
    def is_cancel_all(self) -> bool:
        """Whether it asks that all orders in a market be cancelled, or all conditional ones."""
        return self.route.action is Action.CANCEL_ALL

    @property
    def is_replacement(self) -> bool:
        """Whether it asks for a new order in place of another one."""
        return self.route.action is Action.REPLACE

    @property
    def changes_orders(self) -> bool:
        """Whether it asks that open orders be cancelled, replaced or amended."""
        return self.is_cancel or self.route.action in (Action.REPLACE, Action.AMEND)

    @property
    def named_ids(self) -> set[str]:
        """The exchange's ids by which it names existing orders."""
        return self.values_of("orderId", "cancelOrderId", "algoId", "orderIdList")

    @property
    def named_client_ids(self) -> set[str]:
        """The client ids by which it names existing orders or lists."""
        named = self.values_of("origClientOrderId", "cancelOrigClientOrderId", "clientAlgoId", "origClientOrderIdList")
        return named | {*self.client_ids} if self.is_cancel and self.is_list else named

    def values_of(self, *names: str) -> set[str]:
        """The values of some parameters, which may be lists.  ccxt writes the names of lists in lower case."""
        texts = [self.terms.get(name) or self.terms.get(name.lower()) for name in names]
        return {str(value) for text in texts if text for value in list_in(text) or [text]}

    @property
    def is_list(self) -> bool:
        """Whether it is about order lists."""
        return self.route.subject is Subject.LIST

    @property
    def is_conditional(self) -> bool:
        """Whether it is about the conditional orders of futures."""
        return self.route.subject is Subject.CONDITIONAL

    @property
    def order_count(self) -> int:
        """How many new orders it asks for."""
        return 2 if self.is_list else len(list_in(self.terms.get("batchOrders", ""))) or 1

    @property
    def is_immediate(self) -> bool:
        """Whether it asks for an order that never rests."""
        ends_at_once = self.terms.get("type") == "MARKET" or self.terms.get("timeInForce") in ("IOC", "FOK")
        return ends_at_once and not self.is_conditional

    @property
    def closes_position(self) -> bool:
        """Whether it asks for a conditional order that closes whatever position there is."""
        return self._is_set("closePosition")

    @property
    def only_reduces(self) -> bool:
        """Whether it asks for an order that cannot open a position."""
        closing_side = {"LONG": "SELL", "SHORT": "BUY"}.get(self.position_side)
        closes_in_hedge_mode = closing_side is not None and self.side == closing_side
        return closes_in_hedge_mode or self.closes_position or self._is_set("reduceOnly")

    def _is_set(self, flag: str) -> bool:
        return self.terms.get(flag, "").lower() == "true"

    @property
    def is_query(self) -> bool:
        """Whether it asks for the state of one order."""
        return self.route.action is Action.QUERY and not self.is_list

    @property
    def is_duplicate(self) -> bool:
        """Whether the exchange has refused its order because of an open one."""
        return self.error in self.product.duplicates

    @property
    def has_placed(self) -> bool:
        """Whether the exchange has accepted new orders."""
        return self.is_order and self.status == 200

    @property
    def kind(self) -> str:
        """Of an order or a cancel, such as ``STOP_LOSS SELL``.  A bot often has separate code for each kind."""
        if self.is_cancel:
            subject = "" if self.route.subject is Subject.ORDER else self.route.subject.name.lower()
            words = [subject, "cancel-all" if self.is_cancel_all else "cancel"]
        else:
            words = [
                "cancelReplace" if self.is_replacement else "",
                "reduce-only" if self.only_reduces else "",
                "list" if self.is_list else self.terms.get("type", ""),
                self.terms.get("timeInForce", "") if self.is_immediate else "",
                self.side,
            ]
        return " ".join(filter(None, words))

    @property
    def window_end_s(self) -> float:
        """After this time, the exchange no longer executes it."""
        signed_s = time_in(self.timestamp) or self.arrived_s
        return min(signed_s, self.arrived_s) + self.window_s


class Sighting(NamedTuple):
    """What a response or an event says about one order.  A single trade has only its ``trade_id``."""

    order_id: int
    filled: Decimal = Decimal()
    is_open: bool = True
    trade_id: int = 0
    list_id: int = -1


class AccountNews(msgspec.Struct, frozen=True):
    """A response to a signed ``request``, or else an event, that the bot was sent."""

    request: BotRequest | None
    #: When the gateway had made it.
    read_s: float
    sent_s: float
    sightings: tuple[Sighting, ...] = ()
    #: The length of a response that is a list.
    rows: int = 0
    #: It says that the orders which the request names are not open, or do not exist.
    is_denial: bool = False
    #: See :func:`fill_in`.
    fill: str = ""


class BotStream(msgspec.Struct):
    """A subscription to a market stream or to :data:`USER_DATA`."""

    name: str
    opened_s: float
    #: When it was cut or fell silent; 0 if it is open, or if the bot has ended it.
    broken_s: float = 0
    product: Product = SPOT

    @property
    def full_name(self) -> str:
        """Tells it from the stream with that name in the other product."""
        return self.product.stream_prefix + self.name

    def may_belong_to(self, product: Product) -> bool:
        """Whether its events may be about that product.  Spot's address for market streams serves contracts too."""
        has_shared_address = self.product is SPOT and self.name != USER_DATA
        return has_shared_address or product is self.product


class BotTraffic(msgspec.Struct):
    """The requests in the order of their arrival, the news in the order of its delivery, and the subscriptions."""

    requests: list[BotRequest] = []
    news: list[AccountNews] = []
    streams: list[BotStream] = []


def request_of(operation: str, parameters: Mapping[str, object], now_s: float) -> BotRequest:
    """A request that arrives, without its key and signature.  A batch of orders has the terms of the first one."""
    texts = {name: str(value) for name, value in parameters.items() if name not in _INCIDENTAL}
    batch = [each for each in list_in(texts.get("batchOrders", "")) if isinstance(each, dict)]
    orders = [{name: str(value) for name, value in each.items() if value != ""} for each in batch]
    client_ids = tuple(client_id for each in (texts, *orders) for client_id in _take_client_ids(operation, each))
    if orders:
        texts |= orders[0]
    timestamp = str(parameters.get("timestamp", ""))
    window_s = number_in(str(parameters.get("recvWindow", ""))) / 1000 or _DEFAULT_WINDOW_S
    return BotRequest(operation, texts, now_s, client_ids, timestamp=timestamp, window_s=window_s)


def _take_client_ids(operation: str, texts: dict[str, str]) -> list[str]:
    """Remove those of new orders from the parameters.  Others name an order that exists."""
    names = [name for name in texts if name.endswith("ClientOrderId") and not name.startswith(("orig", "cancel"))]
    if "clientAlgoId" in texts and product_of(operation).route(operation).action is Action.PLACE:
        names.append("clientAlgoId")
    return [texts.pop(name) for name in names]


def list_in(text: str) -> list[object]:
    """The elements of a parameter that is a list in JSON; empty if it is none."""
    try:
        return msgspec.json.decode(text, type=list[object])
    except msgspec.DecodeError, RecursionError:
        return []


def number_in(text: str) -> float:
    """The value of a parameter; 0 if it is no number."""
    if not _NUMBER.fullmatch(text):
        return 0
    # A float would round a large order id.
    return int(text) if text.isdigit() else float(text)


def time_in(text: str) -> float:
    """The seconds of a parameter that is a time in milliseconds or microseconds; 0 if it is none."""
    number = number_in(text)
    return number / 1_000_000 if number > _MAX_MS else number / 1000


def error_in(answer: object) -> str:
    """The text of an error in decoded JSON, by REST or by WebSocket.  Successes of futures have the code 200."""
    match answer:
        case {"code": int(code), "msg": str(text)} | {"error": {"code": int(code), "msg": str(text)}} if code < 0:
            return text
    return ""


def _objects_in(answer: object) -> Iterator[dict[str, object]]:
    if isinstance(answer, dict):
        yield answer
        answer = [*answer.values()]
    if isinstance(answer, list):
        for part in answer:
            yield from _objects_in(part)


def order_ids_in(answer: object) -> Iterator[int]:
    """Each ``orderId`` and ``algoId`` in decoded JSON."""
    ids = (each.get("orderId", each.get("algoId")) for each in _objects_in(answer))
    return (order_id for order_id in ids if isinstance(order_id, int))


def _sightings_in(fields: Mapping[str, object]) -> Iterator[Sighting]:
    match fields:
        case {"orderId": int(order_id), "executedQty": str(filled), "status": status} | {
            "i": int(order_id),
            "z": str(filled),
            "X": status,
        }:
            yield Sighting(order_id, Decimal(filled), status in _OPEN_STATUSES)
        case {"algoId": int(order_id), "algoStatus": status} | {"aid": int(order_id), "X": status}:
            yield Sighting(order_id, is_open=status in _OPEN_STATUSES)
            entered_id = int(number_in(str(fields.get("actualOrderId") or fields.get("ai"))))
            if entered_id:
                yield Sighting(entered_id, _ALL_FILLS, is_open=False) if status == "FINISHED" else Sighting(entered_id)
        case {"algoId": int(order_id), "msg": "success"}:
            yield Sighting(order_id, is_open=False)
        case {"orderId": int(order_id), "id": int(trade_id)} | {
            "e": "TRADE_LITE",
            "i": int(order_id),
            "t": int(trade_id),
        }:
            yield Sighting(order_id, trade_id=trade_id)
        case {"orderId": int(order_id)}:
            yield Sighting(order_id)
        case {"orderListId": int(list_id), "listOrderStatus": status, "orders": legs}:
            is_open = status != "ALL_DONE"
            fills = Decimal() if is_open else _ALL_FILLS
            yield from (Sighting(order_id, fills, is_open, list_id=list_id) for order_id in order_ids_in(legs))


def news_of(request: BotRequest | None, content: object, read_s: float, sent_s: float, fill: str = "") -> AccountNews:
    """What the decoded JSON of a response tells, or without a ``request`` an event of the user data stream."""
    objects = [*_objects_in(content)]
    result = content.get("result") if isinstance(content, dict) else content
    denials = request.product.denials if request else ()
    return AccountNews(
        request,
        read_s,
        sent_s,
        sightings=tuple(sighting for each in objects for sighting in _sightings_in(each)),
        rows=len(result) if isinstance(result, list) else 0,
        is_denial=any(each.get("code") in denials for each in objects),
        fill=fill,
    )


def fill_in(event: object, *, follows_an_order: bool) -> str:
    """:data:`IMMEDIATE_FILL` or :data:`LATER_FILL` for the first event that tells of a fill, and else "".

    In spot, only the fill that completes an order counts.  In futures ``TRADE_LITE`` comes first, or the new position
    if the bot selects its events.  Neither has the order's age, so a fill is immediate if it ``follows_an_order``.
    """
    match event:
        case {"e": "executionReport", "X": "FILLED", "O": entered_ms, "T": filled_ms}:
            return IMMEDIATE_FILL if filled_ms == entered_ms else LATER_FILL
        case {"e": "TRADE_LITE"} | {"e": "ACCOUNT_UPDATE", "a": {"m": "ORDER"}}:
            return IMMEDIATE_FILL if follows_an_order else LATER_FILL
    return ""
