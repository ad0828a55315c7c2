"""Translates an open order with its terms to the answer of a query."""

from __future__ import annotations

from typing import TYPE_CHECKING, cast

from matchengine.exchange.client_ids import FIRST_TEXT
from matchengine.exchange.decimals import format_price, format_quantity
from matchengine.exchange.types import FLOATING, OrdStatus, TimeInForce
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.server.translation import format_offset, format_trail

if TYPE_CHECKING:
    from matchengine.exchange.matching_engine import MatchingEngine
    from matchengine.exchange.queries import OpenOrder


def wire_order(engine: MatchingEngine, order: OpenOrder, index: int) -> pb.OrderResponse:
    """The order as it is at the entry ``index``."""
    instrument = engine.instruments[order.instrument - 1]
    # Protobuf keeps 0 for a value that is missing.
    time_in_force = pb.TIME_IN_FORCE_DAY if order.time_in_force == TimeInForce.DAY else order.time_in_force
    return pb.OrderResponse(
        found=True,
        order_id=order.order_id,
        account=order.account,
        cl_ord_id=order.cl_ord_id,
        text_id=engine.client_ids.text(order.account, order.cl_ord_id) if order.cl_ord_id >= FIRST_TEXT else "",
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
        time_in_force=cast("pb.TimeInForce", time_in_force),
        expire_time=order.expire_time,
        display_quantity=format_quantity(instrument, order.display) if order.display else "",
        trail=format_trail(instrument, order.trail),
        self_trade=cast("pb.SelfTrade", order.self_trade),
        partner_order_id=order.partner,
    )
