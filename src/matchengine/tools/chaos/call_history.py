"""The history of all calls of the clients, with their results."""

import time
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Final, NamedTuple, cast

import msgspec

from matchengine.exchange.codec import Attributes, CommandRecord, pack_setting
from matchengine.exchange.types import (
    FLOATING,
    CommandType,
    ExecType,
    Limit,
    OrderFlag,
    OrdType,
    Rule,
    Side,
    TimeInForce,
    Trail,
)
from matchengine.testing.linearizability import Operation
from matchengine.v1 import exchange_pb2 as pb

PRICE_DECIMALS: Final = 2
TICK_SIZE: Final = "0.01"
LOT_SIZE: Final = "1"
#: For DAY orders and those for the closing auction, the time is midnight.
_ENDING: Final = (TimeInForce.DAY, TimeInForce.GTD, TimeInForce.AT_THE_CLOSE)
#: What a BookCommand has in common with the codec's.
_SAME_FIELDS: Final = frozenset(CommandRecord.__struct_fields__).difference(
    ("instrument", "invalid", "attributes", "conditions", "futures")
)


class BookCommand(msgspec.Struct, frozen=True, gc=False):
    """One command in ticks and lots; :mod:`matchengine.exchange.codec` describes the fields."""

    type: CommandType
    account: int
    cl_ord_id: int = 0
    orig_cl_ord_id: int = 0
    side: int = 0
    ord_type: int = 0
    time_in_force: int = 0
    flags: int = 0
    price: int = 0
    quantity: int = 0
    #: The stop price, or its distance from the last trade if there is a ``trail``.
    stop: int = 0
    trail: int = 0
    display: int = 0
    min_quantity: int = 0
    expire_time: int = 0
    partner: int = 0
    peg: int = 0
    peg_offset: int = 0
    #: The new client id as a text, whose number ``cl_ord_id`` is.
    text: str = ""

    @property
    def may_end_by_time(self) -> bool:
        """Whether it makes an order that no command ends, but the exchange's time."""
        return self.type == CommandType.NEW and self.time_in_force in _ENDING

    def records(self, instrument: int) -> bytes:
        """The packed records, equal to the service's translation of :meth:`message`."""
        attributes = Attributes(
            trail=self.trail,
            peg=self.peg,
            peg_offset=self.peg_offset,
            stop_price=self.stop,
            display_quantity=self.display,
            min_quantity=self.min_quantity,
            expire_time=self.expire_time,
            oco_leg=self.partner,
        )
        return CommandRecord(
            **{field: getattr(self, field) for field in _SAME_FIELDS},
            instrument=0 if self.type == CommandType.CANCEL else instrument,
            attributes=None if attributes == Attributes() else attributes,
        ).pack()

    def message(self, symbol: str) -> pb.Command:
        """The typed message, with decimal strings."""
        if self.type == CommandType.NEW:
            return pb.Command(account=self.account, new_order=self._new_order(symbol))
        if self.type == CommandType.CANCEL:
            return pb.Command(account=self.account, cancel=pb.CancelOrder(orig_cl_ord_id=self.orig_cl_ord_id))
        if self.type == CommandType.CANCEL_ALL:
            return pb.Command(account=self.account, cancel_all=pb.CancelAll(symbol=symbol))
        if self.type == CommandType.REDUCE:
            reduce = pb.ReduceOrder(orig_cl_ord_id=self.orig_cl_ord_id, quantity=str(self.quantity))
            return pb.Command(account=self.account, symbol=symbol, reduce=reduce)
        replace = pb.ReplaceOrder(
            orig_cl_ord_id=self.orig_cl_ord_id,
            cl_ord_id=0 if self.text else self.cl_ord_id,
            text_id=self.text,
            price=decimal_price(self.price),
            quantity=decimal_quantity(self.quantity),
            quantity_is_leaves=bool(self.flags & OrderFlag.QUANTITY_IS_LEAVES),
            lose_place=bool(self.flags & OrderFlag.LOSE_PLACE),
        )
        return pb.Command(account=self.account, symbol=symbol, replace=replace)

    def _new_order(self, symbol: str) -> pb.NewOrder:
        return pb.NewOrder(
            cl_ord_id=0 if self.text else self.cl_ord_id,
            text_id=self.text,
            symbol=symbol,
            side=cast("pb.Side", self.side),
            ord_type=cast("pb.OrdType", self.ord_type),
            # A message has another number for DAY, because 0 is its default.
            time_in_force=cast("pb.TimeInForce", self.time_in_force or pb.TIME_IN_FORCE_DAY),
            price=decimal_price(self.price),
            quantity=decimal_quantity(self.quantity),
            stop_price="" if self.trail else decimal_price(self.stop),
            trail=self._trail_text(),
            display_quantity=decimal_quantity(self.display),
            min_quantity=decimal_quantity(self.min_quantity),
            expire_time=self.expire_time,
            post_only=bool(self.flags & OrderFlag.POST_ONLY),
            self_trade=cast("pb.SelfTrade", self.flags // OrderFlag.SELF_TRADE % 8),
            partner=self.partner,
            peg=cast("pb.Peg", self.peg % FLOATING),
            floating=self.peg > FLOATING,
            peg_offset=self._peg_offset_text(),
        )

    def _trail_text(self) -> str:
        if not self.trail:
            return ""
        distance = decimal_price(self.stop)
        return f"{distance}%" if self.trail == Trail.PERCENT else distance

    def _peg_offset_text(self) -> str:
        distance = decimal_price(abs(self.peg_offset))
        return f"-{distance}" if self.peg_offset < 0 else distance


class Submit(msgspec.Struct, frozen=True, gc=False, tag=True):
    """A batch of commands on one instrument; the result is a tuple of :class:`SeenReport`.

    ``time`` is that of the exchange when it was executed, in nanoseconds since the epoch.  Without an answer, it is the
    time of the call, which is not later.
    """

    commands: tuple[BookCommand, ...]
    time: int = 0


class Setting(msgspec.Struct, frozen=True, gc=False, tag=True):
    """An operator's command that sets a rule of the instrument, or a limit of an account in it; without a result."""

    name: Rule | Limit
    value: int
    account: int = 0

    @property
    def is_band(self) -> bool:
        """Whether it sets a rule that may begin a volatility auction."""
        return self.name is Rule.BAND or self.name is Rule.STATIC_BAND

    def records(self, instrument: int) -> bytes:
        """The packed records: a new PRICE_STEP comes behind one that removes the old steps."""
        kind = CommandType.SET_RULE if isinstance(self.name, Rule) else CommandType.SET_LIMIT
        values = [0, self.value] if self.name is Rule.PRICE_STEP and self.value else [self.value]
        return b"".join(pack_setting(kind, self.name, value, instrument, self.account) for value in values)


class Lapse(msgspec.Struct, frozen=True, gc=False, tag=True):
    """All orders of an account are cancelled, because it has not been heard of for a while; the outcome is unknown."""

    account: int


class Expiry(msgspec.Struct, frozen=True, gc=False, tag=True):
    """Orders end whose ``time`` has come, in nanoseconds since the epoch; the outcome is unknown.

    The next command for any instrument does that, or else the leader.
    """

    time: int


class Depth(msgspec.Struct, frozen=True, gc=False, tag=True):
    """A read of the book; the result is (bids, asks), each with (price, quantity, orders) per price level."""

    levels: int


class OrderQuery(msgspec.Struct, frozen=True, gc=False, tag=True):
    """A read of one order; the result is (side, price, leaves, cum), or None if it is not open."""

    account: int
    cl_ord_id: int


class Follow(msgspec.Struct, frozen=True, gc=False, tag=True):
    """The end of all feeds of the instrument; the result is the book by order, or None without a subscriber."""


type CallArguments = Submit | Setting | Lapse | Expiry | Depth | OrderQuery | Follow
type DepthLevels = tuple[tuple[int, int, int], ...]
#: (price, quantity) of each order of one side, the first to trade first.
type PriceQueue = tuple[tuple[int, int], ...]


class SeenReport(NamedTuple):
    """A report in ticks and lots.  It has no order id or trade id, because those depend on the other instruments."""

    exec_type: int
    ord_status: int
    side: int
    reason: str
    command: int
    account: int
    cl_ord_id: int
    orig_cl_ord_id: int
    price: int
    last_px: int
    last_qty: int
    leaves_qty: int
    #: In the report that ends a mass cancel, the number of cancelled orders.
    cum_qty: int


class CallRefused(msgspec.Struct, frozen=True, gc=False):
    """A refused read.  The model never returns it, so it always counts as a violation."""

    reason: str


class MissingEvent(msgspec.Struct, frozen=True, gc=False):
    """Why a call does not fit what subscribers have seen.

    ``event`` should come next in the feed; at the end, it comes and should not.
    """

    feed: str
    event: object
    is_end: bool = False


type CallResult = (
    tuple[SeenReport, ...]
    | tuple[DepthLevels, DepthLevels]
    | tuple[PriceQueue, PriceQueue]
    | tuple[int, int, int, int]
    | CallRefused
    | MissingEvent
    | None
)


class CommandReply(msgspec.Struct, frozen=True, gc=False):
    """An acknowledged batch: log index, reports, the order and trade id of each report, place in the entry, time."""

    index: int
    reported: tuple[SeenReport, ...]
    order_ids: tuple[int, ...]
    trade_ids: tuple[int, ...]
    place: int = 0
    time: int = 0


class OrderLeft(msgspec.Struct, frozen=True, gc=False):
    """An order that is open in the end, in the book or waiting."""

    symbol: str
    order_id: int
    leaves: int


class Record:
    """One operation; its outcome is unknown until :meth:`end` is called."""

    __slots__ = ("_operation", "answer", "symbol")

    def __init__(self, symbol: str, client: int, call: CallArguments) -> None:
        self.symbol = symbol
        self.answer: CommandReply | None = None
        start = time.monotonic_ns()
        if isinstance(call, Expiry):
            # All clocks are those of one machine.
            start += call.time - time.time_ns()
        self._operation: Operation[CallArguments, CallResult] = Operation(client, start, call)

    @property
    def operation(self) -> Operation[CallArguments, CallResult]:
        """The operation with its current result."""
        return self._operation

    def end(self, result: CallResult, answer: CommandReply | None = None) -> None:
        """Record the answer."""
        begun, call = self._operation, self._operation.call
        if isinstance(call, Submit) and answer is not None:
            call = Submit(call.commands, answer.time)
        self._operation = Operation(begun.client, begun.start, call, time.monotonic_ns(), result)
        self.answer = answer


class CallHistory:
    """All operations by instrument."""

    def __init__(self) -> None:
        self.by_symbol: dict[str, list[Record]] = {}

    def begin(self, symbol: str, client: int, call: CallArguments) -> Record:
        """Record the start of a call."""
        record = Record(symbol, client, call)
        self.by_symbol.setdefault(symbol, []).append(record)
        return record

    def forget(self, record: Record) -> None:
        """Remove a call that had no effect and no answer."""
        self.by_symbol[record.symbol].remove(record)

    def records(self) -> Iterable[Record]:
        """All operations."""
        for records in self.by_symbol.values():
            yield from records

    def write(self, path: Path) -> None:
        """Write all operations as JSON, one per line, with their instrument."""
        with path.open("wb") as file:
            for record in self.records():
                file.write(msgspec.json.encode((record.symbol, record.operation)) + b"\n")


# --- as text ---------------------------------------------------------------------------------


def words(value: object) -> str:
    """A call, a result or a state in one line."""
    if isinstance(value, Submit):
        return "; ".join(_command_words(command) for command in value.commands)
    if isinstance(value, Setting):
        return f"SET {value.name.name} {value.value}" + (f" of {value.account}" if value.account else "")
    if isinstance(value, Lapse):
        return f"LAPSE {value.account}"
    if isinstance(value, Expiry):
        return f"EXPIRE {value.time}"
    if isinstance(value, Depth):
        return f"DEPTH {value.levels}"
    if isinstance(value, OrderQuery):
        return f"ORDER {value.account}/{value.cl_ord_id}"
    if isinstance(value, MissingEvent):
        event = words((value.event,))
        return f"the end of the {value.feed}, not {event}," if value.is_end else f"{event} next in the {value.feed}"
    if isinstance(value, tuple) and value and all(isinstance(each, SeenReport) for each in value):
        return "; ".join(_row_words(reported) for reported in value)
    return repr(value)


def _command_words(command: BookCommand) -> str:
    name = f"{command.account}/{command.cl_ord_id or command.orig_cl_ord_id}"
    if command.type == CommandType.CANCEL:
        return f"CANCEL {name}"
    if command.type == CommandType.CANCEL_ALL:
        return f"CANCEL ALL {command.account}"
    if command.type == CommandType.REDUCE:
        return f"REDUCE {name} by {command.quantity}"
    if command.type == CommandType.REPLACE:
        return f"REPLACE {command.account}/{command.orig_cl_ord_id} as {name} {command.quantity} at {command.price}"
    kind = TimeInForce(command.time_in_force).name if command.price else OrdType.MARKET.name
    terms = {
        "stop": command.stop,
        "showing": command.display,
        "at least": command.min_quantity,
        "until": command.expire_time,
        "or": command.partner,
        "peg": command.peg,
        "flags": command.flags,
    }
    more = "".join(f", {term} {value}" for term, value in terms.items() if value)
    return f"{Side(command.side).name} {name} {command.quantity} at {command.price} {kind}{more}"


def _row_words(report: SeenReport) -> str:
    name = f"{report.account}/{report.cl_ord_id or report.orig_cl_ord_id}"
    said = f"{ExecType(report.exec_type).name} {name} {report.reason}".strip()
    traded = f" {report.last_qty} at {report.last_px}" if report.last_qty else ""
    return f"{said}{traded}, {report.leaves_qty} left and {report.cum_qty} done at {report.price}"


# --- from decimal strings to ticks and lots --------------------------------------------------


def answer_of(response: pb.SubmitResponse) -> CommandReply:
    """Translate an answer to a batch."""
    reports = response.reports
    return CommandReply(
        response.index,
        tuple(map(row_of, reports)),
        tuple(report.order_id for report in reports),
        tuple(report.trade_id for report in reports),
        response.place,
        response.exchange_time,
    )


def depth_of(response: pb.DepthResponse) -> tuple[DepthLevels, DepthLevels]:
    """Translate a book."""
    return _levels(response.bids), _levels(response.asks)


def order_of(response: pb.OrderResponse) -> tuple[int, int, int, int] | None:
    """Translate an open order; None if there is none."""
    if not response.found:
        return None
    return (response.side, price_of(response.price), int(response.leaves_qty), int(response.cum_qty))


def open_order_of(response: pb.OrderResponse) -> OrderLeft:
    """Translate an open order of a list."""
    return OrderLeft(response.symbol, response.order_id, quantity_of(response.leaves_qty))


def row_of(report: pb.Report) -> SeenReport:
    """Translate a report."""
    return SeenReport(
        exec_type=ord(report.exec_type),
        ord_status=ord(report.ord_status),
        side=int(report.side),
        reason=report.reason,
        command=report.command,
        account=report.account,
        cl_ord_id=report.cl_ord_id,
        orig_cl_ord_id=report.orig_cl_ord_id,
        price=price_of(report.price),
        last_px=price_of(report.last_px),
        last_qty=quantity_of(report.last_qty),
        leaves_qty=quantity_of(report.leaves_qty),
        cum_qty=quantity_of(report.cum_qty) or report.canceled_orders,
    )


def _levels(levels: Sequence[pb.Level]) -> DepthLevels:
    return tuple((price_of(level.price), int(level.quantity), level.orders) for level in levels)


def price_of(price: str) -> int:
    """``"1.05"`` is 105, and an empty price is 0."""
    whole, _, fraction = price.partition(".")
    return int(whole + fraction.ljust(PRICE_DECIMALS, "0")) if price else 0


def quantity_of(quantity: str) -> int:
    """``""`` is 0."""
    return int(quantity) if quantity else 0


def decimal_price(ticks: int) -> str:
    """Nothing for 0, which stands for no price."""
    return f"{ticks // 10**PRICE_DECIMALS}.{ticks % 10**PRICE_DECIMALS:0{PRICE_DECIMALS}}" if ticks else ""


def decimal_quantity(lots: int) -> str:
    """Nothing for 0."""
    return str(lots) if lots else ""
