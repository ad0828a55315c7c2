"""Packed reports and trades with decimal strings.  A node translates them for its client, or the client does."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from itertools import compress
from types import MappingProxyType
from typing import TYPE_CHECKING, Any, Final, NamedTuple, Protocol, TypeAlias, cast

import msgspec

from matchengine.exchange.client_ids import FIRST_TEXT
from matchengine.exchange.codec import MAX_SHORTFALL, Attributes, ReportRecord, shortfall, unpack_reports
from matchengine.exchange.decimals import (
    format_amount,
    format_avg_px,
    format_fee,
    format_offset,
    format_price,
    format_quantity,
    format_trail,
    format_units,
)
from matchengine.exchange.full_reports import WAITS, FullReport, unpack_full_reports
from matchengine.exchange.instruments import Instrument
from matchengine.exchange.layout import TRADE
from matchengine.exchange.types import FLOATING, AttributeFlag, ExecType, Reason, Trail
from matchengine.v1 import exchange_pb2 as pb

if TYPE_CHECKING:
    from google.protobuf.internal.containers import RepeatedCompositeFieldContainer

    from matchengine.v1.journal_pb2 import TradePage

#: As a number, which is quicker to compare.
_ALL_CANCELED: Final = int(ExecType.ALL_CANCELED)
_MOVEMENT: Final = int(ExecType.MOVEMENT)
_REASONS: Final = {int(reason): reason.name if reason else "" for reason in Reason}


class NamedAsset(Protocol):
    """An asset of the exchange, or its message."""

    @property
    def symbol(self) -> str:
        """What users call it."""

    @property
    def decimals(self) -> int:
        """Its smallest unit is ten to the minus this."""


#: By their numbers.
Assets: TypeAlias = Mapping[int, NamedAsset]
NO_ASSETS: Final[Assets] = MappingProxyType({})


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


def add_trades(response: pb.TradesResponse | TradePage, trades: Iterable[TradeRow]) -> None:
    """Add trades to a response as messages."""
    add = response.trades.add
    for trade in trades:
        add(**msgspec.structs.asdict(trade))


class ReportRow(msgspec.Struct, gc=False):
    """The fields of the message ``Report``, in an object that is many times quicker to make and to read."""

    exec_type: str
    ord_status: str
    side: int
    reason: str
    symbol: str
    account: int
    order_id: int
    cl_ord_id: int
    orig_cl_ord_id: int
    text_id: str
    orig_text_id: str
    trade_id: int
    price: str
    last_px: str
    last_qty: str
    leaves_qty: str
    cum_qty: str
    exchange_time: int
    index: int = 0
    command: int = 0
    canceled_orders: int = 0
    sequence: int = 0
    position: str = ""
    order_qty: str = ""
    entry_time: int = 0
    cum_notional: str = ""
    avg_px: str = ""
    fee: str = ""
    liquidity: int = 0
    ord_type: int = 0
    time_in_force: int = 0
    post_only: bool = False
    self_trade: int = 0
    stop_price: str = ""
    display_quantity: str = ""
    min_quantity: str = ""
    expire_time: int = 0
    trail: str = ""
    peg: int = 0
    peg_offset: str = ""
    floating: bool = False
    partner: int = 0
    waiting: bool = False
    take_profit: bool = False
    activation_price: str = ""
    by_amount: bool = False
    busted: bool = False
    fee_asset: str = ""
    text: str = ""
    balances: Sequence[pb.Balance] = ()
    change: pb.BalanceChange | None = None

    def message(self) -> pb.Report:
        """The same as a message."""
        return pb.Report(**_set_fields(self))


def _set_fields(row: ReportRow) -> dict[str, Any]:
    # Writing a 0 into a message takes as long as any other value, and most fields have none.
    return dict(compress(zip(_ROW_FIELDS, values := msgspec.structs.astuple(row), strict=True), values))


_ROW_FIELDS: Final = ReportRow.__struct_fields__

#: Both have the fields of a row.
AnyReport: TypeAlias = ReportRow | pb.Report


def brief_rows(packed: pb.PackedReports, instruments: Iterable[Instrument]) -> list[ReportRow]:
    """The reports in the ``parts`` that nodes without a journal send; LookupError if a text or a place is missing."""
    known, texts, rows = {each.number: each for each in instruments}, dict(packed.texts), []
    for part in packed.parts:
        index, time = part.index, part.exchange_time
        for each in unpack_reports(part.records):
            report = FullReport(**msgspec.structs.asdict(each), index=index, exchange_time=time)
            rows.append(row := full_row(report, _instrument_of(report, known)))
            if row.cl_ord_id >= FIRST_TEXT or row.orig_cl_ord_id >= FIRST_TEXT:
                row.text_id, row.orig_text_id = texts[row.cl_ord_id], texts[row.orig_cl_ord_id]
    for place, position in packed.positions.items():
        rows[place].position = position
    return rows


def full_rows(
    records: bytes | memoryview, instruments: Iterable[Instrument], assets: Assets = NO_ASSETS
) -> list[ReportRow]:
    """Packed full reports, translated; ValueError for other bytes, LookupError for a missing instrument or asset."""
    known = {each.number: each for each in instruments}
    return [full_row(report, _instrument_of(report, known), assets) for report in unpack_full_reports(records)]


def add_reports(reports: RepeatedCompositeFieldContainer[pb.Report], rows: Iterable[ReportRow]) -> None:
    """Add rows to a field of a message."""
    for row in rows:
        reports.add(**_set_fields(row))


def _instrument_of(report: FullReport, known: Mapping[int, Instrument]) -> Instrument | None:
    if report.order_id:
        return known[report.instrument]
    # A rejection has whatever number its command has named, which an instrument may get later.
    return None if report.reason == Reason.UNKNOWN_INSTRUMENT else known.get(report.instrument)


def full_row(report: FullReport, instrument: Instrument | None, assets: Assets = NO_ASSETS) -> ReportRow:
    """One full report, translated.  Without an instrument, it has no prices and no quantities."""
    name, orig, text, orig_text = report.cl_ord_id, report.orig_cl_ord_id, report.text_id, report.orig_text_id
    if orig and (name >= FIRST_TEXT or orig >= FIRST_TEXT):
        text, orig_text = text or _decimal_id(name), orig_text or _decimal_id(orig)
    reason = reason_name(report.reason) if report.reason else ""
    row = ReportRow(
        chr(report.exec_type), chr(report.ord_status), report.side, reason, instrument.symbol if instrument else "",
        report.account, report.order_id, name, orig, text, orig_text, report.trade_id, "", "", "", "", "",
        report.exchange_time, report.index, report.command, 0, report.sequence, "", "", report.entry_time, "", "", "",
        report.liquidity, report.ord_type, wire_time_in_force(report.time_in_force) if report.ord_type else 0,
    )  # fmt: skip
    if report.flags:
        row.post_only, row.self_trade, row.waiting = report.is_post_only, report.self_trade, bool(report.flags & WAITS)
    if report.exec_type == _ALL_CANCELED:
        row.canceled_orders = report.cum_qty
    elif report.exec_type == _MOVEMENT:
        row.ord_status = ""
    elif instrument is not None:
        _add_amounts(row, report, instrument)
        if report.attributes is not None:
            _add_attributes(row, report.attributes, instrument)
    if report.balance is not None:
        _add_money(row, report, assets)
    elif reason and shortfall(report):
        row.trade_id, row.last_px, row.last_qty = 0, "", ""
    return row


def wire_time_in_force(time_in_force: int) -> int:
    """The number in messages, which keep 0 for a value that is missing."""
    return time_in_force or pb.TIME_IN_FORCE_DAY


def _decimal_id(number: int) -> str:
    return str(number) if 0 < number < FIRST_TEXT else ""


def _add_amounts(row: ReportRow, report: FullReport, instrument: Instrument) -> None:
    tick, price_decimals = instrument.tick_size, instrument.price_decimals
    lot, quantity_decimals = instrument.lot_size, instrument.quantity_decimals
    row.leaves_qty = format_units(report.leaves_qty * lot, quantity_decimals)
    row.cum_qty = format_units(report.cum_qty * lot, quantity_decimals)
    if report.order_qty:
        row.order_qty = format_units(report.order_qty * lot, quantity_decimals)
    if report.price:
        row.price = format_units(report.price * tick, price_decimals)
    if report.last_qty:
        row.last_px = format_units(report.last_px * tick, price_decimals)
        row.last_qty = format_units(report.last_qty * lot, quantity_decimals)
    if report.cum_notional is not None and report.cum_qty:
        row.cum_notional = format_amount(instrument, report.cum_notional)
        row.avg_px = format_avg_px(instrument, report.cum_notional, report.cum_qty)
    if report.fee is not None and report.position is not None:
        fee = -report.exact_fee if report.exec_type == ExecType.TRADE_CANCEL else report.exact_fee
        row.fee, row.position = format_fee(instrument, fee), format_quantity(instrument, report.position)


def _add_money(row: ReportRow, report: FullReport, assets: Assets) -> None:
    held, settled, moved = report.balance, report.settlement, report.movement
    assert held is not None
    row.balances = balances = [wire_balance(report.account, assets[held.asset], held.free, held.locked)]
    if settled is not None:
        balances.append(wire_balance(report.account, assets[settled.received_asset], settled.free, settled.locked))
        charged = assets[settled.fee_asset]
        row.fee, row.fee_asset = format_units(settled.fee, charged.decimals), charged.symbol
    if moved is not None:
        row.change = pb.BalanceChange(
            kind=cast("pb.ChangeKind", moved.kind),
            amount=format_units(moved.amount, assets[held.asset].decimals),
            other_account=moved.other_account,
            source=moved.source,
            number=moved.number,
        )


def wire_balance(account: int, asset: NamedAsset, free: int, locked: int) -> pb.Balance:
    """What an account has of an asset."""
    free_text, locked_text = format_units(free, asset.decimals), format_units(locked, asset.decimals)
    return pb.Balance(account=account, asset=asset.symbol, free=free_text, locked=locked_text)


def shortfall_text(asset: NamedAsset, needed: int, available: int) -> str:
    """Why an order or a funding has not got its funds."""

    def named(units: int) -> str:
        return f"{'at least ' * (units == MAX_SHORTFALL)}{format_units(units, asset.decimals)} {asset.symbol}"

    return f"needs {named(needed)}, and {named(available)} is available"


def _add_attributes(row: ReportRow, attributes: Attributes, instrument: Instrument) -> None:
    stop = attributes.stop_price
    if attributes.trail:
        row.trail = format_trail(instrument, -stop if attributes.trail == Trail.PERCENT else stop)
    elif stop:
        row.stop_price = format_price(instrument, stop)
    if attributes.display_quantity:
        row.display_quantity = format_quantity(instrument, attributes.display_quantity)
    if flags := attributes.flags:
        row.take_profit, row.by_amount = bool(flags & AttributeFlag.TAKE_PROFIT), bool(flags & AttributeFlag.BY_AMOUNT)
    if flags & AttributeFlag.ACTIVATION:
        row.activation_price = format_price(instrument, attributes.min_quantity)
    elif attributes.min_quantity:
        row.min_quantity = format_quantity(instrument, attributes.min_quantity)
    row.peg, row.floating = attributes.peg % FLOATING, attributes.peg > FLOATING
    row.peg_offset = format_offset(instrument, attributes.peg_offset)
    row.expire_time, row.partner = attributes.expire_time, attributes.oco_leg


class ReportNames(NamedTuple):
    """What the numbers in reports stand for: ``instrument(number)``, and ``text(account, client id)``.

    ``paid_with(instrument, side)`` is the asset that an order holds.
    """

    instrument: Callable[[int], Instrument | None]
    text: Callable[[int, int], str]
    paid_with: Callable[[int, int], NamedAsset | None]


def reason_name(reason: int) -> str:
    """Name of a reason, ``""`` for none; the number for one that only newer nodes know."""
    return _REASONS.get(reason, str(reason))


def fill_in_report(typed: pb.Report, report: ReportRecord, names: ReportNames) -> None:
    """Translate a report of an answer into an empty message, which is quicker than by way of a row."""
    typed.exec_type = chr(report.exec_type)
    typed.ord_status = chr(report.ord_status)
    typed.side = report.side  # type: ignore[assignment]
    typed.command = report.command
    typed.account = report.account
    typed.order_id = report.order_id
    typed.cl_ord_id = report.cl_ord_id
    # Writing a 0 takes as long as any other number, and a large answer has millions of them.
    if report.orig_cl_ord_id:
        typed.orig_cl_ord_id = report.orig_cl_ord_id
    if report.reason:
        typed.reason = reason_name(report.reason)
        if lacking := shortfall(report):
            if asset := names.paid_with(report.instrument, report.side):
                typed.text = shortfall_text(asset, *lacking)
            report = msgspec.structs.replace(report, trade_id=0, last_px=0, last_qty=0)
    if report.trade_id:
        typed.trade_id = report.trade_id
    if report.cl_ord_id >= FIRST_TEXT or report.orig_cl_ord_id >= FIRST_TEXT:
        typed.text_id = names.text(report.account, report.cl_ord_id)
        typed.orig_text_id = names.text(report.account, report.orig_cl_ord_id)
    instrument = names.instrument(report.instrument)
    if report.exec_type == _ALL_CANCELED:
        typed.canceled_orders = report.cum_qty
        typed.symbol = "" if instrument is None else instrument.symbol
    elif instrument is not None:
        typed.symbol = instrument.symbol
        typed.leaves_qty = format_quantity(instrument, report.leaves_qty)
        typed.cum_qty = format_quantity(instrument, report.cum_qty)
        if report.price:
            typed.price = format_price(instrument, report.price)
        if report.last_qty:
            typed.last_px = format_price(instrument, report.last_px)
            typed.last_qty = format_quantity(instrument, report.last_qty)
