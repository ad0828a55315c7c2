"""Checks a command without sending it: reads its order and its instrument, and applies the reference book's rules."""

from collections.abc import Awaitable
from decimal import Decimal
from typing import Final

from msgspec.structs import replace

from matchengine.errors import ForbiddenError
from matchengine.exchange.bounds import RULE_UNITS
from matchengine.exchange.client_ids import number_of
from matchengine.exchange.decimals import PARSERS
from matchengine.exchange.instruments import Instrument
from matchengine.exchange.levels import NEWEST_LEVEL
from matchengine.exchange.reference.checks import Checks
from matchengine.exchange.reference.commands import decode
from matchengine.exchange.reference.rules import Rules
from matchengine.exchange.reference.state import State
from matchengine.exchange.types import Rule
from matchengine.replication.client.nodes.refusals import UnknownNameError
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client.feed_batches import instrument_of
from matchengine.venue.client.packed_pages import open_rows
from matchengine.venue.client.reader import ExchangeReader
from matchengine.venue.client.tick_table import TickTable
from matchengine.venue.typed_commands import pack_commands
from matchengine.venue.typed_records import reason_name

_STOPS: Final = (pb.ORD_TYPE_STOP, pb.ORD_TYPE_STOP_LIMIT)


async def find_order(reader: ExchangeReader, symbol: str, order_id: int, client_id: str) -> pb.OrderResponse:
    """An order of the reader's account, open or not, in ``symbol`` or with ``""`` in any; else it has no ``order_id``.

    It may have another client id by now.  A read that fails raises its error, because it says nothing about the order.
    """
    if not (order_id or number_of(client_id)):
        return pb.OrderResponse()
    try:
        found = await reader.order(order_id=order_id, cl_ord_id=0 if order_id else client_id, symbol=symbol)
    except ForbiddenError:
        if not order_id:
            raise
        await reader.last_report()  # raises the same, unless only the order is that of another account
        return pb.OrderResponse()
    if not (found.found or found.ord_status):
        return pb.OrderResponse(known_since=found.known_since)
    return found if found.account == reader.account and symbol in ("", found.symbol) else pb.OrderResponse()


async def if_listed[T](reading: Awaitable[T], nothing: T) -> T:
    """The result of a read about a symbol, or ``nothing`` if the node says that the symbol is not listed."""
    try:
        return await reading
    except UnknownNameError:
        return nothing


async def read_status(reader: ExchangeReader, symbol: str) -> pb.InstrumentStatusResponse | None:
    """The rules and the last price of an instrument; None if it is not listed."""
    return await if_listed(reader.instrument_status(symbol), None)


async def exceeded_limit(reader: ExchangeReader, command: pb.Command) -> str:
    """The reason for which the exchange would reject a new order for its limits of open orders; or ``""``."""
    wanted, order = command.conditions, command.new_order
    if not (wanted.max_orders or wanted.max_stop_orders or wanted.max_oco_pairs):
        return ""
    pages = reader.order_pages(packed=True, symbol=order.symbol)
    present = [row async for page in pages for row in open_rows(page)]
    added = 2 if wanted.max_oco_pairs else 1
    if 0 < wanted.max_orders < len(present) + added:
        return "MAX_ORDERS_REACHED"
    if 0 < wanted.max_oco_pairs <= sum(bool(each.partner) for each in present):
        return "MAX_OCO_PAIRS_REACHED"
    if order.ord_type in _STOPS and 0 < wanted.max_stop_orders <= sum(each.ord_type in _STOPS for each in present):
        return "MAX_STOP_ORDERS_REACHED"
    return ""


def has_valid_id(order: pb.NewOrder) -> bool:
    """Whether the order has a client id that the exchange accepts."""
    return bool(order.cl_ord_id or number_of(order.text_id))


def is_reached(order: pb.NewOrder, last_price: str) -> bool:
    """Whether the last trade has reached the stop price of an order whose numbers are valid."""
    stop_price = order.stop_price or order.activation_price
    if not (stop_price and last_price):
        return False
    waits_for_rise = (order.side == pb.SIDE_BUY) != bool(order.take_profit or order.activation_price)
    return Decimal(last_price) >= Decimal(stop_price) if waits_for_rise else Decimal(last_price) <= Decimal(stop_price)


def broken_rule(order: pb.NewOrder, status: pb.InstrumentStatusResponse) -> str:
    """The reason for which an instrument rejects an order, whatever its book and the account have; or ``""``."""
    state = State(NEWEST_LEVEL)
    state.time, book = status.exchange_time, state.open_book()
    instrument = replace(instrument_of(status.instrument), number=book.instrument)
    _set_rules(book.rules, status.rules, instrument)
    book.rules.steps = TickTable(status).ranges
    typed = pb.Command(new_order=order)
    # The books know client ids by their numbers.
    typed.new_order.cl_ord_id, typed.new_order.text_id = order.cl_ord_id or number_of(order.text_id), ""
    (command,) = decode(pack_commands([typed], lambda _symbol: instrument), state.level)
    return reason_name(Checks(state).filters(command))


def _set_rules(rules: Rules, typed: pb.InstrumentRules, instrument: Instrument) -> None:
    rules[Rule.PHASE] = typed.phase
    rules[Rule.CLOSES_AT] = typed.closes_at
    for field, value in typed.ListFields():
        if field.number in RULE_UNITS:
            rules[field.number] = PARSERS[RULE_UNITS[Rule(field.number)]](instrument, value)[0]
