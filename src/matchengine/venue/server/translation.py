"""Translates between typed messages with decimal strings and packed records of ticks and lots.

A string that cannot be translated does not fail the call.  Its reason goes into the record's
``invalid`` field, so the reject passes through the log and keeps its position among the answers.
"""

from __future__ import annotations

import asyncio
import re
from collections.abc import Callable, Sequence
from itertools import groupby
from operator import itemgetter
from typing import TYPE_CHECKING, Final, TypeAlias, cast

from matchengine.exchange.client_ids import FIRST_TEXT, number_of, pack_text
from matchengine.exchange.codec import (
    ANSWER_HEADER_BYTES,
    COMMAND_BYTES,
    REPORT_BYTES,
    Attributes,
    CommandRecord,
    answer_header,
    exec_types,
    pack_batch,
    unpack_reports,
)
from matchengine.exchange.decimals import (
    format_offset,
    format_price,
    format_quantity,
    format_trail,
    parse_price,
    parse_quantity,
)
from matchengine.exchange.gateway_sessions import pack_ordered_changes
from matchengine.exchange.grants import pack_traders
from matchengine.exchange.instruments import Instrument
from matchengine.exchange.layout import (
    KIND_ORDERS,
    KIND_SESSION_ORDERS,
    KIND_TEXT_ORDERS,
)
from matchengine.exchange.levels import EVERY_ROUTE_LEVEL
from matchengine.exchange.types import FLOATING, CommandType, ExecType, OrderFlag, OrdStatus, Reason, TimeInForce, Trail
from matchengine.replication.ingress.request_errors import InvalidArgumentError
from matchengine.util.answers import Answer, head, pieces
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.server.batches import check_size
from matchengine.venue.server.gateway_sessions import ordered_changes
from matchengine.venue.server.node_exchange import engine_of, level_of
from matchengine.venue.typed_records import ReportNames, fill_in_report, wire_time_in_force

if TYPE_CHECKING:
    from matchengine.exchange.matching_engine import MatchingEngine
    from matchengine.exchange.queries import OpenOrder
    from matchengine.replication.host.raft_node import RaftNode


#: FIX's numbers, but for DAY: 0 is the default of a message.
_TIMES_IN_FORCE: Final = {
    pb.TIME_IN_FORCE_AT_THE_OPENING: TimeInForce.AT_THE_OPENING,
    pb.TIME_IN_FORCE_AT_THE_CLOSE: TimeInForce.AT_THE_CLOSE,
    pb.TIME_IN_FORCE_GTC: TimeInForce.GTC,
    pb.TIME_IN_FORCE_IOC: TimeInForce.IOC,
    pb.TIME_IN_FORCE_FOK: TimeInForce.FOK,
    pb.TIME_IN_FORCE_GTD: TimeInForce.GTD,
    pb.TIME_IN_FORCE_DAY: TimeInForce.DAY,
}

#: For percentages with up to two decimals.
_PERCENT: Final = Instrument(0, "%", 2, 0, 1, 1)
#: The engine rejects this kind of stop price with INVALID_STOP_PRICE, which a record cannot have in ``invalid``.
_UNKNOWN_TRAIL: Final = 255
#: Translating this many takes half a millisecond.  Between two such portions a node does other work.
REPORTS_AT_ONCE: Final = 128


class Translator:
    """Translates by the instruments that the local engine knows."""

    def __init__(self, node: RaftNode) -> None:
        self._node = node

    def pack(self, commands: Sequence[pb.Command], *, has_sessions: bool = False, has_key: bool = False) -> bytes:
        """One batch; raises InvalidArgumentError when it is too large for a log entry.

        ``has_sessions`` says whether any of the commands changes the session of a gateway.  With ``has_key``, the
        client of a gateway can ask for the answer itself, so the batch counts as one for traders even if none is named.
        """
        batch = _Batch(engine_of(self._node), level_of(self._node))
        records = [_COMMANDS[command.WhichOneof("command")](command, batch).pack() for command in commands]
        body, rest = b"".join(records), b"".join(batch.texts)
        kind = KIND_TEXT_ORDERS if rest else KIND_ORDERS
        if has_sessions:
            changes = ordered_changes(commands, records)
            kind, rest = KIND_SESSION_ORDERS, pack_ordered_changes(changes) + rest
        packed = pack_batch(body, kind) + rest
        traders = [command.trader for command in commands]
        if (has_key or any(traders)) and batch.level >= EVERY_ROUTE_LEVEL:
            packed = pack_traders(_shares(traders, records), packed)
        check_size("commands", len(packed))
        return packed

    def add_reports(self, response: pb.SubmitResponse, reports: bytes) -> None:
        """Add packed reports, whole ones, to an answer."""
        engine = engine_of(self._node)
        names = ReportNames(engine.instrument, engine.text_id)
        # Each is made in its place: protobuf would copy a finished one by writing and parsing it.
        add = response.reports.add
        for report in unpack_reports(reports):
            fill_in_report(add(), report, names)


def require_reports(sequence: int, answer: Answer) -> None:
    """Raise InvalidArgumentError unless ``answer`` belongs to a batch of orders."""
    if answer_header(head(answer, ANSWER_HEADER_BYTES)).kind != KIND_ORDERS:
        raise InvalidArgumentError(f"sequence: {sequence} was used for another command, which took effect")


# --- commands ------------------------------------------------------------------------------

#: The instrument, the first reason against a price or a quantity, and both in its units.
_Amounts: TypeAlias = tuple[int, int, int, int]
_NO_AMOUNT: Final = (0, Reason.NONE)
#: As numbers: to look up a member of an enum takes as long as to read a field of an order.
_NEW, _CANCEL, _REPLACE = int(CommandType.NEW), int(CommandType.CANCEL), int(CommandType.REPLACE)
_POST_ONLY, _SELF_TRADE = int(OrderFlag.POST_ONLY), int(OrderFlag.SELF_TRADE)


class _Batch:
    """What the commands of one batch have in common; ``texts`` collects the records of new client ids."""

    def __init__(self, engine: MatchingEngine, level: int) -> None:
        self.engine = engine
        self.level = level
        self.texts: list[bytes] = []

    def amounts(self, symbol: str, price: str | None, quantity: str | None) -> _Amounts:
        """``price`` or ``quantity`` is None where a command has none."""
        instrument = self.engine.find_instrument(symbol)
        if instrument is None:
            return 0, Reason.UNKNOWN_INSTRUMENT, 0, 0
        ticks, reason = _NO_AMOUNT if price is None else parse_price(instrument, price)
        lots, reason = (0, reason) if reason or quantity is None else parse_quantity(instrument, quantity)
        return instrument.number, reason, ticks, lots

    def new_name(self, account: int, number: int, text: str) -> int:
        """As :func:`order_name`, for an id that an order gets; the exchange has to learn it if it is a text."""
        if not text:
            return number
        named = order_name(number, text, self.level)
        if named >= FIRST_TEXT:
            self.texts.append(pack_text(account, text))
        return named


def _shares(traders: Sequence[str], records: Sequence[bytes]) -> list[tuple[str, int]]:
    """Each trader of neighbouring commands, with the number of their records."""
    runs = groupby(zip(traders, records, strict=True), itemgetter(0))
    return [(trader, sum(len(each) for _, each in run) // COMMAND_BYTES) for trader, run in runs]


def order_name(number: int, text: str, level: int) -> int:
    """The number of an order's client id, which is given as a number or as a text; 0 if the text is not valid."""
    if not text:
        return number
    named = number_of(text)
    # Below its level the exchange would not learn the text.
    return named if named < FIRST_TEXT or level > 1 else 0


def _fault_of_optional_name(text: str, level: int) -> Reason:
    """The reason against a text where the id may be omitted: the exchange would take its number, 0, for that."""
    return Reason.INVALID_CL_ORD_ID if text and not order_name(0, text, level) else Reason.NONE


def _has_attributes(order: pb.NewOrder) -> bool:
    prices = order.stop_price or order.trail or order.display_quantity or order.min_quantity
    oco_leg = order.partner or order.partner_text_id
    return bool(prices or order.expire_time or oco_leg or order.peg or order.peg_offset or order.floating)


def _level_of_attributes(order: pb.NewOrder) -> int:
    """The machine level from which on an order can have its attributes."""
    if order.floating:
        return 3
    return 2 if order.partner or order.partner_text_id or order.trail or order.peg or order.peg_offset else 1


def _new_order(command: pb.Command, batch: _Batch) -> CommandRecord:
    # Each field is read once, because that makes a new object each time.
    order, account = command.new_order, command.account
    text, ord_type = order.price, order.ord_type
    has_price = text or not (ord_type in (pb.ORD_TYPE_MARKET, pb.ORD_TYPE_STOP) or order.peg)
    instrument, invalid, price, quantity = batch.amounts(order.symbol, text if has_price else None, order.quantity)
    attributes = None
    if _has_attributes(order):
        # Below their level they would be taken for a command, or not be seen.  The exchange rejects other new values.
        if batch.level >= _level_of_attributes(order):
            attributes, invalid = _attributes(order, batch.engine, batch.level, invalid)
        else:
            invalid = Reason.UNKNOWN_COMMAND
    side, name = _small(order.side, 255), batch.new_name(account, order.cl_ord_id, order.text_id)
    kind, time_in_force = _small(ord_type, 15), _TIMES_IN_FORCE.get(order.time_in_force, 15)
    self_trade = order.self_trade
    flags = _POST_ONLY * order.post_only | (self_trade and _small(self_trade, 7)) * _SELF_TRADE
    # By position, because keywords slow the leader down measurably.
    return CommandRecord(
        _NEW, side, kind, time_in_force, flags, instrument, account, invalid, name, 0, price, quantity, attributes
    )


def _attributes(order: pb.NewOrder, engine: MatchingEngine, level: int, invalid: int) -> tuple[Attributes, int]:
    """The attributes of an order, and the first reason against the order or them."""
    instrument = engine.find_instrument(order.symbol)
    amounts, trail, offset = [0, 0, 0], int(Trail.PRICE), 0
    if instrument is not None:
        if order.peg_offset:
            offset, reason = _peg_offset(instrument, order.peg_offset)
            invalid = invalid or reason
        if order.trail and order.stop_price:
            trail = _UNKNOWN_TRAIL
        elif order.trail:
            trail, amounts[0], reason = _trail(instrument, order.trail)
            invalid = invalid or reason
        for place, text, parse in (
            (0, order.stop_price, parse_price),
            (1, order.display_quantity, parse_quantity),
            (2, order.min_quantity, parse_quantity),
        ):
            if text:
                amounts[place], reason = parse(instrument, text)
                invalid = invalid or reason
    oco_leg = order_name(order.partner, order.partner_text_id, level)
    invalid = invalid or _fault_of_optional_name(order.partner_text_id, level)
    stop, display, least = amounts
    return Attributes(trail, _peg(order), offset, stop, display, least, order.expire_time, oco_leg), invalid


def _peg(order: pb.NewOrder) -> int:
    """The peg of the record; 255, which the engine rejects, for an unknown one."""
    return order.peg + FLOATING * order.floating if 0 <= order.peg < FLOATING else 255


def _peg_offset(instrument: Instrument, text: str) -> tuple[int, Reason]:
    """The ticks between a pegged price and the order's, which may be below 0."""
    ticks, reason = parse_price(instrument, text.removeprefix("-"))
    if reason is Reason.PRICE_ZERO:
        return 0, Reason.NONE
    if ticks >= 2**31:
        return 0, Reason.PRICE_OVERFLOW
    return -ticks if text.startswith("-") else ticks, reason


def _trail(instrument: Instrument, text: str) -> tuple[Trail, int, Reason]:
    """The distance at which a stop price follows: "0.25", or "1.5%" of the price."""
    if not text.endswith("%"):
        return (Trail.TICKS, *parse_price(instrument, text))
    return (Trail.PERCENT, *parse_price(_PERCENT, text[:-1]))


def _cancel_all(command: pb.Command, batch: _Batch) -> CommandRecord:
    request, number, invalid, level = command.cancel_all, 0, Reason.NONE, batch.level
    if request.symbol:
        instrument = batch.engine.find_instrument(request.symbol)
        number, invalid = (0, Reason.UNKNOWN_INSTRUMENT) if instrument is None else (instrument.number, invalid)
    timer = None
    if request.HasField("after"):
        timer = Attributes(expire_time=request.after) if level > 1 else None
        invalid = invalid if level > 1 else Reason.UNKNOWN_COMMAND
    side = _small(request.side, 255)
    return CommandRecord(
        CommandType.CANCEL_ALL, side, instrument=number, account=command.account, invalid=invalid, attributes=timer
    )


def _cancel(command: pb.Command, batch: _Batch) -> CommandRecord:
    cancel = command.cancel
    target = order_name(cancel.orig_cl_ord_id, cancel.orig_text_id, batch.level)
    return CommandRecord(_CANCEL, account=command.account, orig_cl_ord_id=target)


def _reduce(command: pb.Command, batch: _Batch) -> CommandRecord:
    number, invalid, _, lots = batch.amounts(command.symbol, None, command.reduce.quantity)
    target = order_name(command.reduce.orig_cl_ord_id, command.reduce.orig_text_id, batch.level)
    return CommandRecord(
        CommandType.REDUCE,
        instrument=number,
        account=command.account,
        invalid=invalid,
        orig_cl_ord_id=target,
        quantity=lots,
    )


def _replace(command: pb.Command, batch: _Batch) -> CommandRecord:
    change, level = command.replace, batch.level
    keeps_price = bool(level) and not change.price
    keeps_quantity = bool(level) and not change.quantity
    instrument, invalid, price, quantity = batch.amounts(
        command.symbol, None if keeps_price else change.price, None if keeps_quantity else change.quantity
    )
    flags = (
        OrderFlag.QUANTITY_IS_LEAVES * change.quantity_is_leaves
        | OrderFlag.LOSE_PLACE * change.lose_place
        | OrderFlag.KEEP_PRICE * keeps_price
        | OrderFlag.KEEP_QUANTITY * keeps_quantity
        | _POST_ONLY * change.post_only
        | _SELF_TRADE * _small(change.self_trade, 7)
    )
    return CommandRecord(
        _REPLACE,
        flags=flags,
        instrument=instrument,
        account=command.account,
        invalid=invalid or _fault_of_optional_name(change.text_id, level),
        cl_ord_id=batch.new_name(command.account, change.cl_ord_id, change.text_id),
        orig_cl_ord_id=order_name(change.orig_cl_ord_id, change.orig_text_id, level),
        price=price,
        quantity=quantity,
    )


def _nothing(command: pb.Command, _batch: _Batch) -> CommandRecord:
    """A command without content: the engine rejects type 0."""
    return CommandRecord(0, account=command.account)


_COMMANDS: Final[dict[str | None, Callable[[pb.Command, _Batch], CommandRecord]]] = {
    "new_order": _new_order,
    "cancel": _cancel,
    "reduce": _reduce,
    "replace": _replace,
    "cancel_all": _cancel_all,
    None: _nothing,
}


def _small(value: int, limit: int) -> int:
    """The value of an open protobuf enum, or 0 if the record's field cannot hold it; the engine rejects 0."""
    return value if 0 <= value <= limit else 0


# --- brief answers -------------------------------------------------------------------------
# Answers for clients that hear of their orders in the feeds of the accounts.

#: Types of reports that are not in the feed of an account, or end a command there.
_OUTCOMES: Final = re.compile(b"[%c%c%c]" % (ExecType.REJECTED, ExecType.CANCEL_REJECTED, ExecType.ALL_CANCELED))
#: Looking at so many reports takes less than a millisecond; a node does other work in between.
_AT_ONCE: Final = 8192


async def brief(answer: Answer) -> bytes:
    """The answer to a batch of orders with only the rejections and the ends of mass cancellations."""
    kept = [head(answer, ANSWER_HEADER_BYTES)]
    for place, data in enumerate(pieces(answer, _AT_ONCE * REPORT_BYTES, ANSWER_HEADER_BYTES)):
        if place:
            await asyncio.sleep(0)
        found = [each.start() * REPORT_BYTES for each in _OUTCOMES.finditer(exec_types(data))]
        kept += [data[start : start + REPORT_BYTES] for start in found]
    return b"".join(kept)


# --- open orders ---------------------------------------------------------------------------
# Translates an open order with its attributes to the answer of a query.


def wire_order(engine: MatchingEngine, order: OpenOrder, index: int) -> pb.OrderResponse:
    """The order as it is at the entry ``index``."""
    instrument = engine.instruments[order.instrument - 1]
    return pb.OrderResponse(
        found=True,
        order_id=order.order_id,
        account=order.account,
        cl_ord_id=order.cl_ord_id,
        text_id=engine.text_id(order.account, order.cl_ord_id) if order.cl_ord_id >= FIRST_TEXT else "",
        symbol=instrument.symbol,
        side=cast("pb.Side", order.side),
        price=format_price(instrument, order.price) if order.price else "",
        stop_price=format_price(instrument, order.stop_price) if order.stop_price else "",
        leaves_qty=format_quantity(instrument, order.leaves_qty),
        cum_qty=format_quantity(instrument, order.cum_qty),
        index=index,
        ord_status=chr(OrdStatus.PARTIALLY_FILLED if order.cum_qty else OrdStatus.NEW),
        peg=cast("pb.Peg", order.peg % FLOATING),
        peg_offset=format_offset(instrument, order.peg_offset),
        time_in_force=cast("pb.TimeInForce", wire_time_in_force(order.time_in_force)),
        expire_time=order.expire_time,
        display_quantity=format_quantity(instrument, order.display) if order.display else "",
        trail=format_trail(instrument, order.trail),
        self_trade=cast("pb.SelfTrade", order.self_trade),
        partner_order_id=order.partner,
    )
