"""Checks and shortens answers, and translates open orders, which are in ticks and lots, to decimal strings."""

from __future__ import annotations

import asyncio
import re
from typing import TYPE_CHECKING, Final, cast

from matchengine.exchange.client_ids import FIRST_TEXT
from matchengine.exchange.codec import (
    ANSWER_HEADER_BYTES,
    REPORT_BYTES,
    answer_header,
    exec_types,
)
from matchengine.exchange.decimals import (
    format_offset,
    format_price,
    format_quantity,
    format_trail,
)
from matchengine.exchange.layout import (
    KIND_ORDERS,
)
from matchengine.exchange.types import FLOATING, ExecType, OrdStatus
from matchengine.replication.ingress.request_errors import InvalidArgumentError
from matchengine.util.answers import Answer, head, pieces
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.typed_records import wire_time_in_force

if TYPE_CHECKING:
    from matchengine.exchange.matching_engine import MatchingEngine
    from matchengine.exchange.queries import OpenOrder


#: Translating this many takes half a millisecond.  Between two such portions a node does other work.
REPORTS_AT_ONCE: Final = 128


def require_reports(sequence: int, answer: Answer) -> None:
    """Raise InvalidArgumentError unless ``answer`` belongs to a batch of orders."""
    if answer_header(head(answer, ANSWER_HEADER_BYTES)).kind != KIND_ORDERS:
        raise InvalidArgumentError(f"sequence: {sequence} was used for another command, which took effect")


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
        take_profit=order.is_take_profit,
        activation_price=format_price(instrument, order.activation_price) if order.activation_price else "",
    )
