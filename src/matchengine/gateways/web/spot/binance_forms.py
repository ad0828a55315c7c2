"""Gives responses and events about orders and balances exactly Binance's form, for a gateway with ``as_binance``.

Rules of this file.  Each method about orders names the form of its response with :func:`binance_form`.  A form takes
the JSON of :mod:`.order_answers` and returns a changed copy, as the last step before a client gets it.
"""

from collections.abc import Awaitable, Callable, Iterable, Iterator
from functools import wraps
from typing import Any, Concatenate, Final, Protocol

from matchengine.gateways.web.server.binance_ids import LIST_IDS
from matchengine.gateways.web.server.numbers import fixed
from matchengine.gateways.web.spot.cancel_ids import CancelIds

type Fields = dict[str, Any]

_ZERO: Final = fixed("0")
_DECIMALS: Final = 8
_LIST_FIELDS: Final = (
    *("orderListId", "contingencyType", "listStatusType", "listOrderStatus", "listClientOrderId"),
    *("transactionTime", "symbol", "orders"),
)
_WITHOUT_LIMIT: Final = ("MARKET", "STOP_LOSS", "TAKE_PROFIT")


class _Product(Protocol):
    as_binance: bool


type _Method[S: _Product, **P, T] = Callable[Concatenate[S, P], Awaitable[T]]


def binance_form[T, S: _Product, **P](form: Callable[[T], T]) -> Callable[[_Method[S, P, T]], _Method[S, P, T]]:
    """A decorator for a method whose response passes through ``form`` if the gateway has ``as_binance``."""

    async def converted(response: Awaitable[T]) -> T:
        return form(await response)

    def decorate(method: _Method[S, P, T]) -> _Method[S, P, T]:
        @wraps(method)
        def respond(spot: S, /, *arguments: P.args, **options: P.kwargs) -> Awaitable[T]:
            response = method(spot, *arguments, **options)
            return converted(response) if spot.as_binance else response

        return respond

    return decorate


# --- responses -----------------------------------------------------------------------------


def rows(form: Callable[[Fields], Fields]) -> Callable[[list[Fields]], list[Fields]]:
    """The form of a response whose rows each have ``form``."""
    return lambda response: [*map(form, response)]


def with_list_id(fields: Fields) -> Fields:
    """A fill or an order list, of which only the id of the list differs."""
    return fields | {"orderListId": LIST_IDS.to_client(fields["orderListId"])}


def order(fields: Fields) -> Fields:
    """An order, without the prices that the exchange has worked out for a peg or a trail."""
    shown = with_list_id(fields)
    if "peggedPrice" in shown:
        shown["price"] = _ZERO
    trails_from_entry = "trailingTime" in shown
    if trails_from_entry and "stopPrice" in shown:
        shown["stopPrice"] = _ZERO
    return shown


def list_with_reports(fields: Fields) -> Fields:
    """An order list that was placed or cancelled."""
    listed = with_list_id({name: fields[name] for name in _LIST_FIELDS})
    return listed | {"orderReports": [*map(order, fields["orderReports"])]}


def canceled(fields: Fields) -> Fields:
    """A cancelled order.  For a leg, Binance responds only with its list."""
    is_leg = fields["orderListId"] > 0
    return list_with_reports(fields) if is_leg else order(fields)


def amended(fields: Fields) -> Fields:
    """An amended order, and its list if it has one."""
    shown = fields | {"amendedOrder": _without(order(fields["amendedOrder"]), "origQuoteOrderQty")}
    if listed := fields.get("listStatus"):
        shown["listStatus"] = _without(with_list_id(listed), "listStatusType", "transactionTime")
    return shown


def account(fields: Fields) -> Fields:
    """An account with its balances."""
    return fields | {"balances": [*map(_balance, fields["balances"])]}


def _balance(row: Fields) -> Fields:
    return row | {"free": _spendable(row["free"]), "locked": _spendable(row["locked"])}


def _without(fields: Fields, *names: str) -> Fields:
    return {name: value for name, value in fields.items() if name not in names}


def _spendable(balance: str) -> str:
    """A balance rounded down to Binance's decimals, so that a bot can use it as the amount of an order."""
    whole, _, fraction = balance.partition(".")
    return f"{whole}.{fraction[:_DECIMALS]}"


# --- events --------------------------------------------------------------------------------


def events_of_entry(events: Iterable[Fields], cancel_ids: CancelIds) -> Iterator[Fields]:
    """The user data events of one log entry.  As at Binance, the balances come once, after all other events."""
    position: Fields = {}
    balances: dict[str, Fields] = {}
    for event in events:
        if event["e"] == "outboundAccountPosition":
            position = event
            for row in event["B"]:
                balances[row["a"]] = row | {"f": _spendable(row["f"]), "l": _spendable(row["l"])}
        elif event["e"] == "executionReport":
            yield _execution_report(event, cancel_ids)
        elif event["e"] == "listStatus":
            yield event | {"g": LIST_IDS.to_client(event["g"])}
        else:
            yield event
    if position:
        yield position | {"B": [*balances.values()]}


def _execution_report(fields: Fields, cancel_ids: CancelIds) -> Fields:
    event = fields | {"g": LIST_IDS.to_client(fields["g"])}
    if event["x"] == "CANCELED":
        event["c"] = cancel_ids.of_order(event["i"])
    # "M" means nothing, but a parser that ignores the case of keys takes it for "m".
    event["M"] = event["x"] == "TRADE"
    is_pegged = "gp" in event
    if is_pegged:
        event["p"] = _ZERO
    never_rests = event["o"] in _WITHOUT_LIMIT or event["f"] in ("IOC", "FOK")
    if event["x"] == "TRADE" and never_rests:
        event["w"] = False
    return event
