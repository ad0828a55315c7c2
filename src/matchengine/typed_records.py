"""Packed reports and trades with decimal strings.  A node translates them for its client, or the client does."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Any, Final, NamedTuple

import msgspec

from matchengine.exchange.client_ids import FIRST_TEXT
from matchengine.exchange.decimals import format_price, format_quantity, format_units
from matchengine.exchange.instruments import Instrument
from matchengine.exchange.layout import TRADE
from matchengine.exchange.types import ExecType, Reason
from matchengine.v1 import exchange_pb2 as pb

#: As a number, which is quicker to compare.
_ALL_CANCELED: Final = int(ExecType.ALL_CANCELED)
_REASONS: Final = {int(reason): reason.name if reason else "" for reason in Reason}


class TradeRow(msgspec.Struct, gc=False):
    """The fields of the message ``Trade``, in an object that is many times quicker to make and to read."""

    trade_id: int
    price: str
    quantity: str
    taker_side: pb.Side
    index: int
    exchange_time: int

    def message(self) -> pb.Trade:
        """The same as a message."""
        return pb.Trade(**msgspec.structs.asdict(self))


def trade_rows(packed: bytes, instrument: Instrument) -> list[TradeRow]:
    """Packed trades of an instrument, translated."""
    tick, price_decimals = instrument.tick_size, instrument.price_decimals
    lot, quantity_decimals = instrument.lot_size, instrument.quantity_decimals
    return [
        TradeRow(
            trade_id,
            format_units(ticks * tick, price_decimals),
            format_units(lots * lot, quantity_decimals),
            side,
            index,
            time,
        )
        for trade_id, ticks, lots, index, time, side in TRADE.iter_unpack(packed)
    ]


def add_trades(response: pb.TradesResponse, trades: Iterable[TradeRow]) -> None:
    """Add trades to a response as messages."""
    add = response.trades.add
    for trade in trades:
        add(**msgspec.structs.asdict(trade))


class ReportNames(NamedTuple):
    """What the numbers in reports stand for: ``instrument(number)``, and ``text(account, client id)``."""

    instrument: Callable[[int], Instrument | None]
    text: Callable[[int, int], str]


def reason_name(reason: int) -> str:
    """Name of a reason, ``""`` for none; the number for one that only newer nodes know."""
    return _REASONS.get(reason, str(reason))


def fill_in_report(report: pb.Report, fields: tuple[Any, ...], names: ReportNames) -> None:
    """See :data:`matchengine.exchange.layout.REPORT` for the fields, which are numbers."""
    (
        exec_type, ord_status, side, reason, command, number, account, order_id, cl_ord_id, orig, trade_id,
        price, last_px, last_qty, leaves_qty, cum_qty,
    ) = fields  # fmt: skip
    report.exec_type = chr(exec_type)
    report.ord_status = chr(ord_status)
    report.side = side
    report.command = command
    report.account = account
    report.order_id = order_id
    report.cl_ord_id = cl_ord_id
    # Writing a 0 takes as long as any other number, and a large answer has millions of them.
    if orig:
        report.orig_cl_ord_id = orig
    if trade_id:
        report.trade_id = trade_id
    if reason:
        report.reason = reason_name(reason)
    if cl_ord_id >= FIRST_TEXT or orig >= FIRST_TEXT:
        report.text_id = names.text(account, cl_ord_id)
        report.orig_text_id = names.text(account, orig)
    instrument = names.instrument(number)
    if exec_type == _ALL_CANCELED:
        report.canceled_orders = cum_qty
        report.symbol = "" if instrument is None else instrument.symbol
    elif instrument is not None:
        _fill_in_amounts(report, instrument, price, last_px, last_qty, leaves_qty, cum_qty)


def _fill_in_amounts(
    report: pb.Report, instrument: Instrument, price: int, last_px: int, last_qty: int, leaves_qty: int, cum_qty: int
) -> None:
    """Add symbol, prices and quantities.  A price or a last quantity of 0 means that there is none."""
    report.symbol = instrument.symbol
    report.leaves_qty = format_quantity(instrument, leaves_qty)
    report.cum_qty = format_quantity(instrument, cum_qty)
    if price:
        report.price = format_price(instrument, price)
    if last_qty:
        report.last_px = format_price(instrument, last_px)
        report.last_qty = format_quantity(instrument, last_qty)
