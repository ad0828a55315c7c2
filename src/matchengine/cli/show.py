"""Answers as text for the terminal and as JSON."""

import sys
from collections.abc import Mapping, Sequence
from datetime import UTC, datetime
from typing import Any, Final

from google.protobuf.json_format import MessageToDict
from google.protobuf.message import Message
from rich.console import Console
from rich.table import Table
from rich.text import Text

from matchengine.exchange.full_reports import REJECTIONS, ReportStatus, ReportType
from matchengine.util.printable import json_line, printable
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client import arguments
from matchengine.venue.client.complete_reports import report_of
from matchengine.venue.decoder.words import position_side_name

_EXEC_TYPES: Final[Mapping[str, str]] = {
    ReportType.NEW: "new",
    ReportType.CANCELED: "canceled",
    ReportType.REPLACED: "replaced",
    ReportType.REJECTED: "rejected",
    ReportType.CANCEL_REJECTED: "cancel rejected",
    ReportType.EXPIRED: "expired",
    ReportType.RESTATED: "restated",
    ReportType.TRADE: "trade",
    ReportType.TRADE_CANCEL: "busted",
    ReportType.TRIGGERED: "triggered",
}
_ORD_STATUSES: Final[Mapping[str, str]] = {
    ReportStatus.NEW: "new",
    ReportStatus.PARTIALLY_FILLED: "partially filled",
    ReportStatus.FILLED: "filled",
    ReportStatus.CANCELED: "canceled",
    ReportStatus.REJECTED: "rejected",
    ReportStatus.EXPIRED: "expired",
}
_SIDES: Final = {pb.SIDE_UNSPECIFIED: "", pb.SIDE_BUY: "buy ", pb.SIDE_SELL: "sell "}
_LIQUIDITIES: Final = {pb.LIQUIDITY_MAKER: ("maker",), pb.LIQUIDITY_TAKER: ("taker",)}
#: Width of a table that is written to a file or a pipe.
_WIDE: Final = 160


def to_json(message: Message) -> str:
    """A protobuf message as one line of JSON, with all fields under their names in the protocol."""
    fields = MessageToDict(message, preserving_proto_field_name=True, always_print_fields_with_no_presence=True)
    return json_line(fields)


def show_reports(reports: Sequence[pb.Report], *, as_json: bool, sent: str = "") -> bool:
    """Print execution reports; returns False if one of them is a rejection.

    ``sent`` is the order as the user gave it.  A rejection shows that, because its report has no malformed values.
    """
    for report in reports:
        print(to_json(report) if as_json else _report_line(report, sent))
    return not any(report.exec_type in REJECTIONS for report in reports)


def _report_line(report: pb.Report, sent: str) -> str:
    if report.exec_type == ReportType.ALL_CANCELED:
        return f"{report.canceled_orders} orders canceled"
    if report.exec_type == ReportType.MOVEMENT:
        return _futures_event_line(report) if report.futures.event else _movement_line(report)
    what = _EXEC_TYPES.get(report.exec_type, report.exec_type)
    is_about_order = any((report.order_id, report.cl_ord_id, report.orig_cl_ord_id, report.text_id, report.side))
    if sent and not is_about_order:
        return f"{what:<15} {sent}  {report.reason}"
    return _order_line(report, what, sent)


def _order_line(report: pb.Report, what: str, sent: str) -> str:
    words = [f"{what:<15} order {_name_of(report) or report.orig_text_id or report.orig_cl_ord_id}"]
    if report.order_id:
        words[0] += f" (exchange id {report.order_id})"
    if sent and report.exec_type in REJECTIONS:
        words.append(sent)
    elif report.symbol:
        # Market orders have no price, and neither have orders that follow the book without a limit.
        words.append(f"{_SIDES[report.side]}{report.symbol}" + (f" @ {report.price}" if report.price else ""))
    if report.exec_type in (ReportType.TRADE, ReportType.TRADE_CANCEL):
        words.append(f"{report.last_qty} @ {report.last_px}, trade {report.trade_id}")
    if _has_quantity(report) and report.exec_type not in (*REJECTIONS, ReportType.TRADE_CANCEL):
        words.append(f"leaves {report.leaves_qty or '0'}, cum {report.cum_qty or '0'}")
    if report.HasField("futures"):
        words += _futures_words(report)
    elif report.position:
        words.append(f"position {report.position}")
    # Scripts read the lines of answers, which have no sequence; without assets they end as in earlier releases.
    if report.fee_asset or report.sequence:
        if report.fee:
            words.append(f"fee {report.fee} {report.fee_asset}".rstrip())
        words += _LIQUIDITIES.get(report.liquidity, ())
    if report.reason:
        words.append(report.reason)
    return "  ".join(words)


def _movement_line(report: pb.Report) -> str:
    change, balance = report.change, report.balances[0]
    kind = _words(pb.ChangeKind.Name(change.kind).removeprefix("CHANGE_KIND_"))
    moved = f"{change.amount} {balance.asset}"
    if change.kind == pb.CHANGE_KIND_REDEMPTION:
        moved += f", of {change.source}"
    elif change.kind != pb.CHANGE_KIND_FUTURES_TRANSFER:
        moved += f", {change.source} {change.number}" if change.source else f", trade {report.trade_id}"
    return f"{kind:<15} {moved}  free {balance.free}, locked {balance.locked}"


def _has_quantity(report: pb.Report) -> bool:
    """A conditional order that closes a whole position reports one lot, which means nothing."""
    return not (report.futures.conditional and report.futures.close_position)


def _futures_words(report: pb.Report) -> list[str]:
    """What a report about an order in a contract adds to its line."""
    futures, words = report.futures, []
    if terms := _futures_attributes(futures):
        words.append(", ".join(terms))
    if report.exec_type == ReportType.TRIGGERED:
        words.append(f"enters exchange id {futures.linked_order_id}")
    if report.exec_type == ReportType.TRADE:
        words.append(f"position {futures.position}, realised {futures.amount}, wallet {futures.wallet}")
    return words


def _futures_attributes(futures: pb.FuturesReport) -> list[str]:
    found = (
        futures.position_side and f"{position_side_name(futures.position_side)} position",
        futures.close_position and "close position",
        futures.reduce_only and not futures.close_position and "reduce only",
        futures.by_mark and "by mark",
        futures.ends_with_position and "ends with position",
        futures.liquidation and "liquidation",
    )
    return [each for each in found if isinstance(each, str)]


def _futures_event_line(report: pb.Report) -> str:
    futures = report.futures
    amount = f"{futures.amount} {futures.asset}"
    match futures.event:
        case pb.FUTURES_EVENT_LEVERAGE:
            outcome = f"{futures.leverage}x"
        case pb.FUTURES_EVENT_MARGIN_TYPE:
            outcome = "isolated" if futures.isolated else "cross"
        case pb.FUTURES_EVENT_POSITION_MODE:
            outcome = "hedge" if futures.hedge_mode else "one-way"
        case pb.FUTURES_EVENT_MARGIN_MOVED:
            outcome = f"{amount}  isolated wallet {futures.isolated_wallet}"
        case pb.FUTURES_EVENT_MARGIN_CALL:
            outcome = f"position {futures.position}, maintenance margin {amount}"
        case _:
            outcome = f"{amount}  futures wallet {futures.wallet}"
    what = _words(pb.FuturesEvent.Name(futures.event).removeprefix("FUTURES_EVENT_"))
    subject = "  ".join(filter(None, (report.symbol, *_futures_attributes(futures), outcome)))
    return f"{what:<15} {subject}"


def _name_of(order: pb.Report | pb.OrderResponse) -> int | str:
    """The client id of an order: its text if that is known, otherwise its number."""
    return order.text_id or order.cl_ord_id


def execution_line(report: pb.Report) -> str:
    """A past report in one line, with its number and the time of the exchange in UTC."""
    number = f"{report.sequence}  " if report.sequence else ""
    return f"{number}{moment(report.exchange_time)}  {_report_line(report, '')}"


def open_order_line(order: pb.OrderResponse, *, with_totals: bool = False) -> str:
    """An order that is open, or has ended, in one line; its totals are its quantity and average price."""
    head = f"order {_name_of(order)} of account {order.account} (exchange id {order.order_id})"
    what = f"{_SIDES[order.side]}{order.symbol} @ {_price_and_attributes(order)}"
    last = report_of(order)
    figures = f"leaves {order.leaves_qty}, cum {order.cum_qty}" if _has_quantity(last) else "whole position"
    if with_totals and _has_quantity(last):
        if last.order_qty:
            figures += f" of {last.order_qty}"
        if last.avg_px:
            figures += f", average price {last.avg_px}"
    return f"{head}  {what}  {figures if order.found else f'closed, {figures}  {status_words(order)}'}"


def status_words(order: pb.OrderResponse | pb.Report) -> str:
    """How an order stands or has ended, such as ``canceled FOK_UNFILLED``."""
    last = order.last_report if isinstance(order, pb.OrderResponse) else order
    # A conditional order that has entered another one has the status of an expired order.
    if last.futures.conditional and last.exec_type == ReportType.TRIGGERED:
        return _EXEC_TYPES[ReportType.TRIGGERED]
    return " ".join(filter(None, (_ORD_STATUSES.get(order.ord_status, order.ord_status), order.reason)))


def order_table(orders: Sequence[pb.OrderResponse]) -> Table:
    """Open orders, oldest first."""
    table = Table()
    for header in ("id", "exchange id", "symbol", "side", "price", "leaves", "cum"):
        table.add_column(header, justify="left" if header in ("symbol", "side") else "right")
    for order in sorted(orders, key=lambda order: order.order_id):
        # As Text, because an id may look like markup.
        names = (Text(str(_name_of(order))), str(order.order_id), order.symbol, _SIDES[order.side].strip())
        leaves = order.leaves_qty if _has_quantity(order.last_report) else ""
        table.add_row(*names, _price_and_attributes(order), leaves, order.cum_qty)
    return table


def position_table(positions: Mapping[str, str]) -> Table:
    """What an account has bought less sold, by symbol."""
    table = Table("symbol")
    table.add_column("position", justify="right")
    for symbol, quantity in sorted(positions.items()):
        table.add_row(symbol, quantity)
    return table


def _price_and_attributes(order: pb.OrderResponse) -> str:
    """The price of an order, or what it follows: ``midpoint -0.05, 10.20`` if 10.20 is the furthest one."""
    shown = pb.Report()
    shown.CopyFrom(report_of(order))
    if order.found:
        # A stop price moves and is reached, and the other leg ends, without a change of the attributes.
        shown.stop_price, shown.trail, shown.partner = order.stop_price, order.trail, 0
        shown.take_profit, shown.activation_price = order.take_profit, order.activation_price
    prices = [order.price or "market"]
    if order.peg:
        prices, shown.peg, shown.floating = [_peg(order), order.price], pb.PEG_NONE, False
    words = [*prices, *attributes(shown)]
    if order.partner_order_id:
        words.append(f"or exchange id {order.partner_order_id}")
    return ", ".join(filter(None, words))


def _peg(order: pb.OrderResponse | pb.Report) -> str:
    return f"{_words(pb.Peg.Name(order.peg).removeprefix('PEG_'))} {order.peg_offset}".strip()


def attributes(report: pb.Report) -> list[str]:
    """Those of an order's attributes that are not the usual ones."""
    time_in_force = ""
    if report.time_in_force == pb.TIME_IN_FORCE_GTD:
        time_in_force = f"until {moment(report.expire_time)}"
    elif report.time_in_force not in (pb.TIME_IN_FORCE_UNSPECIFIED, pb.TIME_IN_FORCE_GTC):
        time_in_force = _words(pb.TimeInForce.Name(report.time_in_force).removeprefix("TIME_IN_FORCE_"))
    found = (
        report.peg and f"peg {_peg(report)}",
        report.floating and "floating",
        report.stop_price and f"{'take profit' if report.take_profit else 'stop'} {report.stop_price}",
        report.trail and f"trail {report.trail}",
        report.activation_price and f"from {report.activation_price}",
        report.display_quantity and f"showing {report.display_quantity}",
        report.min_quantity and f"at least {report.min_quantity}",
        time_in_force,
        report.post_only and "post only",
        report.self_trade and _words(pb.SelfTrade.Name(report.self_trade)),
        report.partner and "OCO leg",
        *_futures_attributes(report.futures),
    )
    return [each for each in found if isinstance(each, str) and each]


def _words(name: str) -> str:
    return name.lower().replace("_", " ")


def trade_line(symbol: str, trade: pb.Trade) -> str:
    """A trade in one line, with the time of the exchange in UTC."""
    time = datetime.fromtimestamp(trade.exchange_time / 1e9, UTC).strftime("%H:%M:%S.%f")
    taker = f"taker {_SIDES[trade.taker_side].strip()}" if trade.taker_side else "auction"
    return f"{time}  {symbol}  {trade.quantity} @ {trade.price}  {taker}"


def moment(time_ns: int) -> str:
    """Date and time, UTC, of nanoseconds since the epoch."""
    return datetime.fromtimestamp(time_ns / 1e9, UTC).strftime("%Y-%m-%d %H:%M:%S.%f")


def phase_name(phase: int) -> str:
    """A phase of an instrument in words."""
    return arguments.phase_name(phase).replace("-", " ")


def clock(time_ns: int) -> str:
    """The time of day, UTC, of nanoseconds since the epoch or since midnight."""
    return datetime.fromtimestamp(time_ns / 1e9, UTC).strftime("%H:%M:%S")


def ladder(symbol: str, asks: Sequence[pb.Level], bids: Sequence[pb.Level]) -> Table:
    """A book as a table: asks above bids, best prices in the middle."""
    return _ladder(symbol, "orders", *([(o.price, o.quantity, o.orders) for o in side] for side in (asks, bids)))


def queue_ladder(symbol: str, asks: Sequence[pb.BookOrder], bids: Sequence[pb.BookOrder]) -> Table:
    """A book with each of its orders; those that trade first are in the middle."""
    return _ladder(symbol, "exchange id", *([(o.price, o.quantity, o.order_id) for o in side] for side in (asks, bids)))


def _ladder(symbol: str, last: str, asks: list[tuple[str, str, int]], bids: list[tuple[str, str, int]]) -> Table:
    table = Table(title=symbol, title_justify="left")
    for header, colour in (("bid", "green"), ("price", "bold"), ("ask", "red"), (last, "dim")):
        table.add_column(header, justify="right", style=colour)
    for price, quantity, number in reversed(asks):
        table.add_row("", price, quantity, str(number))
    table.add_section()
    for price, quantity, number in bids:
        table.add_row(quantity, price, "", str(number))
    return table


class _PlainConsole(Console):
    """Shows texts as they are, and all of them.

    Control characters are escaped, and brackets are not markup.  What is too long for its column goes on in the next
    line, because the beginning of a number would be of no use.
    """

    def render_str(self, text: str, **options: Any) -> Text:
        """Called for each text that is printed, also for each cell of a table."""
        return super().render_str(printable(text), **{**options, "markup": False, "emoji": False, "overflow": "fold"})


def console() -> Console:
    """The console for tables."""
    return _PlainConsole(highlight=False, width=None if sys.stdout.isatty() else _WIDE)
