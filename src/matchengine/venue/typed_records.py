"""Packed reports and trades with decimal strings.  A node translates them for its client, or the client does."""

from collections.abc import Callable, Iterable, Mapping
from itertools import compress
from types import MappingProxyType
from typing import TYPE_CHECKING, Any, Final, cast

import msgspec

from matchengine.exchange.client_ids import FIRST_TEXT
from matchengine.exchange.codec import MAX_SHORTFALL, Attributes, ReportRecord, shortfall
from matchengine.exchange.decimals import (
    format_amount,
    format_avg_px,
    format_fee,
    format_offset,
    format_price,
    format_quantity,
    format_rare_units,
    format_trail,
    format_units,
)
from matchengine.exchange.full_reports import REJECTIONS as REJECTIONS  # noqa: PLC0414 - for the web gateway
from matchengine.exchange.full_reports import WAITS, FullReport
from matchengine.exchange.full_reports import ReportStatus as ReportStatus  # noqa: PLC0414
from matchengine.exchange.full_reports import ReportType as ReportType  # noqa: PLC0414
from matchengine.exchange.instruments import Instrument
from matchengine.exchange.layout import TRADE
from matchengine.exchange.queries import Asset
from matchengine.exchange.types import FLOATING, AttributeFlag, ExecType, Reason
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.journal.loops import loops
from matchengine.venue.typed_futures import write_futures

if TYPE_CHECKING:
    from google.protobuf.internal.containers import RepeatedCompositeFieldContainer

    from matchengine.v1.journal_pb2 import TradePage

#: As a number, which is quicker to compare.
_ALL_CANCELED: Final = int(ExecType.ALL_CANCELED)
_MOVEMENT: Final = int(ExecType.MOVEMENT)
_REASONS: Final = {int(reason): reason.name if reason else "" for reason in Reason}
#: The fields of an order's state that an ``OrderResponse`` and a ``Report`` share.
ORDER_STATE: Final = (
    *("order_id", "account", "cl_ord_id", "text_id", "symbol", "side"),
    *("price", "leaves_qty", "cum_qty", "ord_status", "reason", "index"),
)

type NamedAsset = Asset | pb.Asset
#: By their numbers.
type Assets = Mapping[int, NamedAsset]
NO_ASSETS: Final[Assets] = MappingProxyType({})
type _FindAsset = Callable[[int], NamedAsset]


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

    exec_type: str = ""
    ord_status: str = ""
    side: int = 0
    reason: str = ""
    command: int = 0
    symbol: str = ""
    account: int = 0
    order_id: int = 0
    cl_ord_id: int = 0
    orig_cl_ord_id: int = 0
    trade_id: int = 0
    price: str = ""
    last_px: str = ""
    last_qty: str = ""
    leaves_qty: str = ""
    cum_qty: str = ""
    index: int = 0
    exchange_time: int = 0
    canceled_orders: int = 0
    text_id: str = ""
    orig_text_id: str = ""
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
    stop_price: str = ""
    display_quantity: str = ""
    min_quantity: str = ""
    expire_time: int = 0
    post_only: bool = False
    self_trade: int = 0
    trail: str = ""
    peg: int = 0
    peg_offset: str = ""
    floating: bool = False
    partner: int = 0
    waiting: bool = False
    take_profit: bool = False
    activation_price: str = ""
    fee_asset: str = ""
    text: str = ""
    balances: list[pb.Balance] = []
    change: pb.BalanceChange | None = None
    by_amount: bool = False
    busted: bool = False
    futures: pb.FuturesReport | None = None

    def message(self) -> pb.Report:
        """The same as a message."""
        return pb.Report(**_set_fields(self))


def _set_fields(row: ReportRow) -> dict[str, Any]:
    # Writing a 0 into a message takes as long as any other value, and most fields have none.
    return dict(compress(zip(_ROW_FIELDS, values := msgspec.structs.astuple(row), strict=True), values))


_ROW_FIELDS: Final = ReportRow.__struct_fields__

#: A node writes the reports of a response straight into its messages.
type _Target = ReportRow | pb.Report


def row_of(report: pb.Report) -> ReportRow:
    """A message as a row."""
    row = ReportRow(**{field.name: value for field, value in report.ListFields()})
    row.balances = [*row.balances]
    return row


def client_id(order: ReportRow | pb.OrderResponse) -> str:
    """The client order id as its owner wrote it."""
    return order.text_id or str(order.cl_ord_id)


def is_open(report: ReportRow) -> bool:
    """Whether the order can still trade after this report."""
    return bool(report.leaves_qty.strip("0."))


def full_rows(
    records: bytes | memoryview,
    instruments: Iterable[Instrument],
    assets: Assets = NO_ASSETS,
    *,
    with_balances: bool = True,
) -> list[ReportRow]:
    """Packed full reports, translated; ValueError for other bytes, LookupError for a missing instrument or asset.

    The balances take a third of the time.
    """
    find = {each.number: each for each in instruments}.get
    return [
        full_row(report, instrument_in(report, find), assets, with_balances=with_balances)
        for report in loops.unpacked(bytes(records))
    ]


def add_reports(reports: RepeatedCompositeFieldContainer[pb.Report], rows: Iterable[ReportRow]) -> None:
    """Add rows to a field of a message."""
    for row in rows:
        reports.add(**_set_fields(row))


def instrument_in(report: ReportRecord, find: Callable[[int], Instrument | None]) -> Instrument | None:
    """The instrument of a report, if it has one; LookupError if that of an order is missing."""
    instrument = find(report.instrument)
    if not report.order_id:
        # A rejection has whatever number its command has named, which an instrument may get later.
        return None if report.reason == Reason.UNKNOWN_INSTRUMENT else instrument
    if instrument is None:
        raise LookupError(f"instrument {report.instrument}")
    return instrument


def full_row(
    report: FullReport, instrument: Instrument | None, assets: Assets = NO_ASSETS, *, with_balances: bool = True
) -> ReportRow:
    """One full report of a feed or of the journal, which may be a movement of money."""
    translate(row := ReportRow(), report, instrument, assets.__getitem__)
    if with_balances:
        add_balances(row, report, assets.__getitem__)
    if (moved := report.movement) is not None and report.balance is not None:
        row.change = pb.BalanceChange(
            kind=cast("pb.ChangeKind", moved.kind),
            amount=format_units(moved.amount, assets[report.balance.asset].decimals),
            other_account=moved.other_account,
            source=moved.source,
            number=moved.number,
        )
    return row


def translate(row: _Target, report: ReportRecord, instrument: Instrument | None, asset: _FindAsset) -> None:
    """Write a report, full or not, into an empty row or message, except for its balances.

    Without an instrument, it has no amounts.
    """
    kind = report.exec_type
    row.exec_type = chr(kind)
    row.side = report.side
    row.account = report.account
    row.order_id = report.order_id
    row.cl_ord_id = report.cl_ord_id
    # Writing a 0 into a message takes as long as any other number, and a large answer has millions of them.
    if report.command:
        row.command = report.command
    if report.orig_cl_ord_id:
        row.orig_cl_ord_id = report.orig_cl_ord_id
    if report.trade_id:
        row.trade_id = report.trade_id
    if instrument is not None:
        row.symbol = instrument.symbol
    of_order = None
    if kind == _ALL_CANCELED:
        row.ord_status = chr(report.ord_status)
        row.canceled_orders = report.cum_qty
    elif kind != _MOVEMENT:
        row.ord_status = chr(report.ord_status)
        of_order = instrument
    if of_order is not None:
        _add_amounts(row, report, of_order)
    if report.reason:
        _add_reason(row, report)
    if isinstance(report, FullReport):
        _add_state(row, report)
        if report.futures is not None:
            _add_futures(row, report, instrument, asset(report.futures.asset))
        if of_order is not None:
            _add_order(row, report, of_order)
            add_fee(row, report, of_order, asset)


def _add_reason(row: _Target, report: ReportRecord) -> None:
    row.reason = reason_name(report.reason)
    if shortfall(report):
        row.trade_id, row.last_px, row.last_qty = 0, "", ""


def _add_futures(row: _Target, report: FullReport, instrument: Instrument | None, asset: NamedAsset) -> None:
    message = pb.FuturesReport() if row.futures is None else row.futures
    write_futures(message, report, instrument, asset.symbol, asset.decimals)
    if isinstance(row, ReportRow):
        row.futures = message


def wire_time_in_force(time_in_force: int) -> int:
    """The number in messages, which keep 0 for a value that is missing."""
    return time_in_force or pb.TIME_IN_FORCE_DAY


def _decimal_id(number: int) -> str:
    return str(number) if 0 < number < FIRST_TEXT else ""


def _add_amounts(row: _Target, report: ReportRecord, instrument: Instrument) -> None:
    tick, price_decimals = instrument.tick_size, instrument.price_decimals
    lot, quantity_decimals = instrument.lot_size, instrument.quantity_decimals
    row.leaves_qty = format_units(report.leaves_qty * lot, quantity_decimals)
    row.cum_qty = format_units(report.cum_qty * lot, quantity_decimals)
    if report.price:
        row.price = format_units(report.price * tick, price_decimals)
    if report.last_qty:
        row.last_px = format_units(report.last_px * tick, price_decimals)
        row.last_qty = format_units(report.last_qty * lot, quantity_decimals)


def _add_state(row: _Target, report: FullReport) -> None:
    row.index, row.exchange_time = report.index, report.exchange_time
    row.sequence, row.entry_time, row.text_id = report.sequence, report.entry_time, report.text_id
    name, orig = report.cl_ord_id, report.orig_cl_ord_id
    if orig and (name >= FIRST_TEXT or orig >= FIRST_TEXT):
        row.text_id, row.orig_text_id = report.text_id or _decimal_id(name), report.orig_text_id or _decimal_id(orig)
    if report.ord_type:
        row.ord_type, row.time_in_force = report.ord_type, wire_time_in_force(report.time_in_force)
    if report.flags:
        row.post_only, row.self_trade, row.waiting = report.is_post_only, report.self_trade, bool(report.flags & WAITS)


def _add_order(row: _Target, report: FullReport, instrument: Instrument) -> None:
    if report.order_qty:
        row.order_qty = format_quantity(instrument, report.order_qty)
    if report.cum_notional is not None and report.cum_qty:
        row.cum_notional = format_amount(instrument, report.cum_notional)
        row.avg_px = format_avg_px(instrument, report.cum_notional, report.cum_qty)
    if report.position is not None:
        row.position = format_quantity(instrument, report.position)
    if report.attributes is not None:
        _add_attributes(row, report.attributes, instrument)


def add_fee(row: _Target, fill: FullReport, instrument: Instrument, asset: _FindAsset) -> None:
    """Write the fee and the liquidity, if the report is a fill or its bust."""
    if fill.liquidity:
        row.liquidity = fill.liquidity
    if fill.settlement is not None:
        charged = asset(fill.settlement.fee_asset)
        row.fee, row.fee_asset = format_units(fill.settlement.fee, charged.decimals), charged.symbol
    elif fill.futures is not None and fill.liquidity:
        charged = asset(fill.futures.asset)
        row.fee, row.fee_asset = format_rare_units(fill.futures.fee, charged.decimals), charged.symbol
    elif fill.fee is not None:
        row.fee = format_fee(instrument, -fill.exact_fee if fill.exec_type == ExecType.TRADE_CANCEL else fill.exact_fee)


def add_balances(row: _Target, report: FullReport, asset: _FindAsset) -> None:
    """Write what the account has after a report of the assets that its order pays and receives."""
    if (held := report.balance) is not None:
        row.balances.append(wire_balance(report.account, asset(held.asset), held.free, held.locked))
    if (settled := report.settlement) is not None:
        row.balances.append(wire_balance(report.account, asset(settled.received_asset), settled.free, settled.locked))


def wire_balance(account: int, asset: NamedAsset, free: int, locked: int) -> pb.Balance:
    """What an account has of an asset."""
    decimals = asset.decimals
    return pb.Balance(
        account=account,
        asset=asset.symbol,
        free=format_rare_units(free, decimals),
        locked=format_rare_units(locked, decimals),
    )


def shortfall_text(asset: NamedAsset, needed: int, available: int) -> str:
    """Why an order or a funding has not got its funds."""

    def named(units: int) -> str:
        amount = f"{format_units(units, asset.decimals)} {asset.symbol}"
        return f"at least {amount}" if units == MAX_SHORTFALL else amount

    return f"needs {named(needed)}, and {named(available)} is available"


def _add_attributes(row: _Target, attributes: Attributes, instrument: Instrument) -> None:
    if attributes.trail:
        row.trail = format_trail(instrument, attributes.signed_trail)
    elif stop := attributes.stop_price:
        row.stop_price = format_price(instrument, stop)
    if attributes.display_quantity:
        row.display_quantity = format_quantity(instrument, attributes.display_quantity)
    if flags := attributes.flags:
        row.take_profit, row.by_amount = bool(flags & AttributeFlag.TAKE_PROFIT), bool(flags & AttributeFlag.BY_AMOUNT)
    if flags & AttributeFlag.AFTER_LOSS:
        row.stop_price = format_price(instrument, attributes.activation_price)
    elif flags & AttributeFlag.ACTIVATION:
        row.activation_price = format_price(instrument, attributes.activation_price)
    elif attributes.min_quantity:
        row.min_quantity = format_quantity(instrument, attributes.min_quantity)
    row.peg, row.floating = attributes.peg % FLOATING, attributes.peg > FLOATING
    row.peg_offset = format_offset(instrument, attributes.peg_offset)
    row.expire_time, row.partner = attributes.expire_time, attributes.oco_leg


def reason_name(reason: int) -> str:
    """Name of a reason, ``""`` for none; the number for one that only newer nodes know."""
    return _REASONS.get(reason, str(reason))
