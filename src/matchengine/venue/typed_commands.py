"""Packs commands with decimal strings.  A gateway does that itself, and the leader does it for other clients.

Rules of this file.  The result depends only on the commands and the instruments, so it is the same wherever it is
made.  A string that cannot be translated does not fail the batch.  Its reason goes into the record's ``invalid``
field, so the reject passes through the log and keeps its position among the answers.
"""

from collections.abc import Callable, Sequence
from itertools import accumulate, groupby
from operator import attrgetter, itemgetter
from typing import Final

from msgspec.structs import replace

from matchengine.exchange.client_ids import FIRST_TEXT, number_of, pack_text
from matchengine.exchange.codec import COMMAND_BYTES, Attributes, CommandRecord, Conditions, pack_batch
from matchengine.exchange.decimals import parse_budget, parse_price, parse_quantity
from matchengine.exchange.gateway_sessions import (
    MAX_NAME_BYTES,
    GatewaySession,
    OrderedChange,
    SessionAction,
    SessionChange,
    is_session_name,
    pack_ordered_changes,
)
from matchengine.exchange.grants import pack_traders
from matchengine.exchange.instruments import Instrument
from matchengine.exchange.layout import KIND_ORDERS, KIND_SESSION_ORDERS, KIND_TEXT_ORDERS
from matchengine.exchange.types import (
    FLOATING,
    AttributeFlag,
    CommandType,
    ConditionFlag,
    FuturesCommand,
    OrderFlag,
    Reason,
    ReplaceFlag,
    TimeInForce,
    Trail,
)
from matchengine.replication.ingress.request_errors import InvalidArgumentError
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.order_attributes import ATTRIBUTES
from matchengine.venue.typed_futures import packed_amount, packed_position_side, packed_terms

#: The latest instrument with a symbol, also if it is delisted.
type FindInstrument = Callable[[str], Instrument | None]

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

_STATUSES: Final = {
    pb.REQUIRED_STATUS_ANY: 0,
    pb.REQUIRED_STATUS_NEW: ConditionFlag.ONLY_NEW,
    pb.REQUIRED_STATUS_PARTIALLY_FILLED: ConditionFlag.ONLY_PARTIALLY_FILLED,
}
#: The other flags have the names of their fields.
_CONDITION_FLAGS: Final = {flag.name.lower(): int(flag) for flag in ConditionFlag}
#: The engine rejects this flag.
_UNKNOWN_CONDITION: Final = 2**31
#: For a client id that is not valid, and a symbol that is not listed: with 0, the command would accept any.
_NO_NAME, _NO_INSTRUMENT = 2**64 - 1, 2**32 - 1

#: Protobuf's enums are open, so a client can send any number.  These are the largest that the record's fields hold:
#: a byte for the side, four bits for the order type, and three bits for the self-trade prevention.
_MAX_SIDE: Final = 0xFF
_MAX_ORD_TYPE: Final = 0b1111
_MAX_SELF_TRADE: Final = 0b111
#: In ticks; the record has a signed field of 32 bits.
_MAX_PEG_OFFSET: Final = 2**31 - 1
#: Values that fit the record, and that the engine rejects.
_UNKNOWN_TIME_IN_FORCE: Final = 0b1111
_UNKNOWN_PEG: Final = 0xFF

#: For percentages with up to two decimals.
_PERCENT: Final = Instrument(0, "%", 2, 0, 1, 1)
#: The engine rejects this kind of stop price with INVALID_STOP_PRICE, which a record cannot have in ``invalid``.
_UNKNOWN_TRAIL: Final = 255
_ACTIONS: Final = frozenset(SessionAction)
_attributes_of: Final = attrgetter(*ATTRIBUTES)
_limits_of: Final = attrgetter("max_orders", "max_stop_orders", "max_oco_pairs")

#: The instrument, the first reason against a price or a quantity, and both in its units.
type _Amounts = tuple[int, int, int, int]
_NO_AMOUNT: Final = (0, Reason.NONE)
#: As numbers: to look up a member of an enum takes as long as to read a field of an order.
_NEW, _CANCEL = int(CommandType.NEW), int(CommandType.CANCEL)
_REDUCE, _REPLACE = int(CommandType.REDUCE), int(CommandType.REPLACE)
_POST_ONLY, _SELF_TRADE = int(OrderFlag.POST_ONLY), int(OrderFlag.SELF_TRADE)


def pack_commands(commands: Sequence[pb.Command], find: FindInstrument, *, has_key: bool = False) -> bytes:
    """One batch of any size; InvalidArgumentError for the session of a gateway that is not valid.

    With ``has_key``, the client of a gateway can ask for the answer itself, so the batch counts as one for traders even
    if none is named.
    """
    batch = _Batch(find)
    records = [_record(command, batch).pack() for command in commands]
    rest = b"".join(batch.texts)
    kind = KIND_TEXT_ORDERS if rest else KIND_ORDERS
    if changes := _ordered_changes(commands, records):
        kind, rest = KIND_SESSION_ORDERS, pack_ordered_changes(changes) + rest
    packed = pack_batch(b"".join(records), kind) + rest
    traders = [command.trader for command in commands]
    if has_key or any(traders):
        return pack_traders(_shares(traders, records), packed)
    return packed


class _Batch:
    """What the commands of one batch have in common; ``texts`` collects the records of new client ids."""

    def __init__(self, find: FindInstrument) -> None:
        self.find = find
        self.texts: list[bytes] = []

    def amounts(self, symbol: str, price: str | None, quantity: str | None) -> _Amounts:
        """``price`` or ``quantity`` is None where a command has none."""
        instrument = self.find(symbol)
        if instrument is None:
            return 0, Reason.UNKNOWN_INSTRUMENT, 0, 0
        ticks, reason = _NO_AMOUNT if price is None else parse_price(instrument, price)
        lots, reason = (0, reason) if reason or quantity is None else parse_quantity(instrument, quantity)
        return instrument.number, reason, ticks, lots

    def new_name(self, account: int, number: int, text: str) -> int:
        """As :func:`_order_name`, for an id that an order gets; the exchange has to learn it if it is a text."""
        if not text:
            return number
        named = _order_name(number, text)
        if named >= FIRST_TEXT:
            self.texts.append(pack_text(account, text))
        return named


def _shares(traders: Sequence[str], records: Sequence[bytes]) -> list[tuple[str, int]]:
    """Each trader of neighbouring commands, with the number of their records."""
    runs = groupby(zip(traders, records, strict=True), itemgetter(0))
    return [(trader, sum(len(each) for _, each in run) // COMMAND_BYTES) for trader, run in runs]


def _order_name(number: int, text: str) -> int:
    """The number of an order's client id, which is given as a number or as a text; 0 if the text is not valid."""
    return number_of(text) if text else number


def _fault_of_optional_name(text: str) -> Reason:
    """The reason against a text where the id may be omitted: the exchange would take its number, 0, for that."""
    return Reason.INVALID_CL_ORD_ID if text and not number_of(text) else Reason.NONE


def _flags(order: pb.NewOrder) -> int:
    return (
        (order.take_profit and AttributeFlag.TAKE_PROFIT)
        | (AttributeFlag.ACTIVATION if order.activation_price else 0)
        | (AttributeFlag.BY_AMOUNT if order.amount else 0)
    )


def _trails_after_loss(order: pb.NewOrder) -> bool:
    """Whether the stop price of an order is where it starts to trail.  Three terms share the field for that price."""
    is_field_free = not (order.activation_price or order.min_quantity)
    return bool(order.trail and order.stop_price) and is_field_free


def _new_order(command: pb.Command, batch: _Batch) -> CommandRecord:
    # Each field is read once, because that makes a new object each time.
    order, account = command.new_order, command.account
    text, ord_type = order.price, order.ord_type
    has_price = text or not (ord_type in (pb.ORD_TYPE_MARKET, pb.ORD_TYPE_STOP) or order.peg)
    size = order.quantity
    has_size = size or not command.futures.close_position
    instrument, invalid, price, quantity = batch.amounts(
        order.symbol, text if has_price else None, size if has_size else None
    )
    attributes = None
    if any(_attributes_of(order)):
        if order.amount:
            invalid, price, quantity = _budget(order, batch)
        attributes, invalid = _attributes(order, batch, invalid)
    side = order.side
    self_trade = order.self_trade
    flags = _POST_ONLY if order.post_only else 0
    if self_trade:
        flags |= _SELF_TRADE * _fitted(self_trade, _MAX_SELF_TRADE)
    # Every order passes here, so two calls of _fitted are written out.
    return CommandRecord(
        _NEW,
        side=side if 0 <= side <= _MAX_SIDE else 0,
        ord_type=ord_type if 0 <= ord_type <= _MAX_ORD_TYPE else 0,
        time_in_force=_TIMES_IN_FORCE.get(order.time_in_force, _UNKNOWN_TIME_IN_FORCE),
        flags=flags,
        instrument=instrument,
        account=account,
        invalid=invalid,
        cl_ord_id=batch.new_name(account, order.cl_ord_id, order.text_id),
        price=price,
        quantity=quantity,
        attributes=attributes,
    )


def _budget(order: pb.NewOrder, batch: _Batch) -> tuple[int, int, int]:
    """The first reason against an order with an amount, its price, and the amount in the place of its quantity."""
    instrument = batch.find(order.symbol)
    _, invalid, price, _ = batch.amounts(order.symbol, order.price or None, None)
    if instrument is None or invalid:
        return invalid, 0, 0
    budget, reason = parse_budget(instrument, order.amount)
    return Reason.QUANTITY_MALFORMED if order.quantity else reason, price, budget


def _attributes(order: pb.NewOrder, batch: _Batch, invalid: int) -> tuple[Attributes, int]:
    """The attributes of an order, and the first reason against the order or them."""
    instrument = batch.find(order.symbol)
    is_after_loss = _trails_after_loss(order)
    trail = int(Trail.PRICE)
    offset = 0
    # The stop price, or the distance of a trailing stop.
    stop = 0
    display_quantity = 0
    # The minimum quantity, or the price at which a stop starts to trail.  The record has one field for both.
    minimum_or_start = 0
    if instrument is not None:
        if order.peg_offset:
            offset, reason = _peg_offset(instrument, order.peg_offset)
            invalid = invalid or reason
        if order.trail and order.stop_price and not is_after_loss:
            trail = _UNKNOWN_TRAIL
        elif order.trail:
            trail, stop, reason = _trail(instrument, order.trail)
            invalid = invalid or reason
        if order.activation_price and order.min_quantity:
            trail = _UNKNOWN_TRAIL
        if is_after_loss:
            minimum_or_start, reason = parse_price(instrument, order.stop_price)
            invalid = invalid or reason
        elif order.stop_price:
            stop, reason = parse_price(instrument, order.stop_price)
            invalid = invalid or reason
        if order.display_quantity:
            display_quantity, reason = parse_quantity(instrument, order.display_quantity)
            invalid = invalid or reason
        if order.min_quantity:
            minimum_or_start, reason = parse_quantity(instrument, order.min_quantity)
            invalid = invalid or reason
        if order.activation_price:
            minimum_or_start, reason = parse_price(instrument, order.activation_price)
            invalid = invalid or reason
    invalid = invalid or _fault_of_optional_name(order.partner_text_id)
    flags = _flags(order)
    if is_after_loss:
        flags |= AttributeFlag.ACTIVATION | AttributeFlag.AFTER_LOSS
    attributes = Attributes(
        trail=trail,
        peg=_peg(order),
        peg_offset=offset,
        stop_price=stop,
        display_quantity=display_quantity,
        min_quantity=minimum_or_start,
        expire_time=order.expire_time,
        oco_leg=_order_name(order.partner, order.partner_text_id),
        flags=flags,
    )
    return attributes, invalid


def _peg(order: pb.NewOrder) -> int:
    """The peg of the record, which also says whether the order floats."""
    return order.peg + FLOATING * order.floating if 0 <= order.peg < FLOATING else _UNKNOWN_PEG


def _peg_offset(instrument: Instrument, text: str) -> tuple[int, Reason]:
    """The ticks between a pegged price and the order's, which may be below 0."""
    ticks, reason = parse_price(instrument, text.removeprefix("-"))
    if reason is Reason.PRICE_ZERO:
        return 0, Reason.NONE
    if ticks > _MAX_PEG_OFFSET:
        return 0, Reason.PRICE_OVERFLOW
    return -ticks if text.startswith("-") else ticks, reason


def _trail(instrument: Instrument, text: str) -> tuple[Trail, int, Reason]:
    """The distance at which a stop price follows: "0.25", or "1.5%" of the price."""
    if not text.endswith("%"):
        return (Trail.TICKS, *parse_price(instrument, text))
    return (Trail.PERCENT, *parse_price(_PERCENT, text[:-1]))


def _cancel_all(command: pb.Command, batch: _Batch) -> CommandRecord:
    request, timer = command.cancel_all, None
    number, invalid, _, _ = batch.amounts(request.symbol, None, None) if request.symbol else (0, Reason.NONE, 0, 0)
    if request.HasField("after"):
        timer = Attributes(expire_time=request.after)
    return CommandRecord(
        CommandType.CANCEL_ALL,
        side=_fitted(request.side, _MAX_SIDE),
        instrument=number,
        account=command.account,
        invalid=invalid,
        attributes=timer,
    )


def _cancel(command: pb.Command, _batch: _Batch) -> CommandRecord:
    cancel = command.cancel
    target = _order_name(cancel.orig_cl_ord_id, cancel.orig_text_id)
    return CommandRecord(_CANCEL, account=command.account, orig_cl_ord_id=target)


def _reduce(command: pb.Command, batch: _Batch) -> CommandRecord:
    number, invalid, _, lots = batch.amounts(command.symbol, None, command.reduce.quantity)
    target = _order_name(command.reduce.orig_cl_ord_id, command.reduce.orig_text_id)
    return CommandRecord(
        _REDUCE, instrument=number, account=command.account, invalid=invalid, orig_cl_ord_id=target, quantity=lots
    )


def _replace(command: pb.Command, batch: _Batch) -> CommandRecord:
    change = command.replace
    keeps_price = not change.price
    keeps_quantity = not change.quantity
    instrument, invalid, price, quantity = batch.amounts(
        command.symbol, None if keeps_price else change.price, None if keeps_quantity else change.quantity
    )
    attributes = None
    if change.stop_price:
        _, reason, stop, _ = batch.amounts(command.symbol, change.stop_price, None)
        attributes, invalid = Attributes(stop_price=stop), invalid or reason
    choices = (
        ReplaceFlag.SET_CHOICES * change.set_choices
        | ReplaceFlag.KEEP_POST_ONLY * change.keep_post_only
        | ReplaceFlag.KEEP_SELF_TRADE * change.keep_self_trade
    )
    flags = (
        OrderFlag.QUANTITY_IS_LEAVES * change.quantity_is_leaves
        | OrderFlag.LOSE_PLACE * change.lose_place
        | OrderFlag.KEEP_PRICE * keeps_price
        | OrderFlag.KEEP_QUANTITY * keeps_quantity
        | _POST_ONLY * change.post_only
        | _SELF_TRADE * _fitted(change.self_trade, _MAX_SELF_TRADE)
    )
    return CommandRecord(
        _REPLACE,
        ord_type=choices,
        flags=flags,
        instrument=instrument,
        account=command.account,
        invalid=invalid or _fault_of_optional_name(change.text_id),
        cl_ord_id=batch.new_name(command.account, change.cl_ord_id, change.text_id),
        orig_cl_ord_id=_order_name(change.orig_cl_ord_id, change.orig_text_id),
        price=price,
        quantity=quantity,
        attributes=attributes,
    )


def _record(command: pb.Command, batch: _Batch) -> CommandRecord:
    kind = command.WhichOneof("command")
    # Clients of 0.11.0 wrap some commands in these fields.
    if kind in ("newer", "conditional", "limited"):
        return _record(getattr(command, kind), batch)
    record = _COMMANDS[kind](command, batch)
    if command.HasField("futures"):
        record = replace(record, futures=packed_terms(command.futures))
    return _with_conditions(record, command, batch) if command.HasField("conditions") else record


def _with_conditions(record: CommandRecord, command: pb.Command, batch: _Batch) -> CommandRecord:
    given, is_new, name = command.conditions, record.type == _NEW, 0
    # At most one of these is there.
    for old in (given.cancel_first,) if is_new else (command.cancel, command.replace, command.reduce):
        stand_in = _NO_NAME if given.order_id and old.orig_text_id else 0
        name = name or _order_name(old.orig_cl_ord_id, old.orig_text_id) or stand_in
    flags = _STATUSES.get(given.required_status, _UNKNOWN_CONDITION)
    flags += sum([_CONDITION_FLAGS.get(field.name, 0) for field, _ in given.ListFields()])
    if is_new:
        _, reason, leg_price, _ = batch.amounts(command.new_order.symbol, given.other_leg_price or None, None)
        conditions = Conditions(flags, given.order_id, name, leg_price, *_limits_of(given))
        return replace(record, invalid=record.invalid or reason, conditions=conditions)
    if command.symbol:
        record = replace(record, instrument=batch.amounts(command.symbol, None, None)[0] or _NO_INSTRUMENT)
    flags |= _UNKNOWN_CONDITION if given.other_leg_price or any(_limits_of(given)) else 0
    return replace(record, orig_cl_ord_id=name, conditions=Conditions(flags, given.order_id))


def _in_contract(command: pb.Command, batch: _Batch, kind: FuturesCommand, **fields: int) -> CommandRecord:
    instrument = batch.find(command.symbol)
    if instrument is None:
        return CommandRecord(kind, account=command.account, invalid=Reason.UNKNOWN_INSTRUMENT)
    return replace(CommandRecord(kind, instrument=instrument.number, account=command.account), **fields)


def _set_leverage(command: pb.Command, batch: _Batch) -> CommandRecord:
    return _in_contract(command, batch, FuturesCommand.SET_LEVERAGE, price=command.set_leverage.leverage)


def _set_margin_type(command: pb.Command, batch: _Batch) -> CommandRecord:
    return _in_contract(command, batch, FuturesCommand.SET_MARGIN_TYPE, price=int(command.set_margin_type.isolated))


def _move_margin(command: pb.Command, batch: _Batch) -> CommandRecord:
    side = packed_position_side(command.move_margin.position_side)
    return _in_contract(
        command, batch, FuturesCommand.MOVE_MARGIN, side=side, **packed_amount(command.move_margin.amount)
    )


def _set_position_mode(command: pb.Command, _batch: _Batch) -> CommandRecord:
    is_hedged = command.set_position_mode.hedge_mode
    return CommandRecord(FuturesCommand.SET_POSITION_MODE, account=command.account, price=int(is_hedged))


def _futures_transfer(command: pb.Command, _batch: _Batch) -> CommandRecord:
    record = CommandRecord(FuturesCommand.TRANSFER, account=command.account)
    return replace(record, **packed_amount(command.futures_transfer.amount))


def _nothing(command: pb.Command, _batch: _Batch) -> CommandRecord:
    """A command without content: the engine rejects type 0."""
    return CommandRecord(0, account=command.account)


_COMMANDS: Final[dict[str | None, Callable[[pb.Command, _Batch], CommandRecord]]] = {
    "new_order": _new_order,
    "cancel": _cancel,
    "reduce": _reduce,
    "replace": _replace,
    "cancel_all": _cancel_all,
    "set_leverage": _set_leverage,
    "set_margin_type": _set_margin_type,
    "move_margin": _move_margin,
    "set_position_mode": _set_position_mode,
    "futures_transfer": _futures_transfer,
    None: _nothing,
}


def _fitted(value: int, limit: int) -> int:
    """The value of an open protobuf enum, or 0 if the record's field cannot hold it."""
    return value if 0 <= value <= limit else 0


# --- sessions of gateways ------------------------------------------------------------------


def _ordered_changes(commands: Sequence[pb.Command], records: Sequence[bytes]) -> list[OrderedChange]:
    """The changes that stand at commands, each of which has its ``records``; raises InvalidArgumentError."""
    found: list[OrderedChange] = []
    starts, free = [0, *accumulate(map(len, records))], 0
    for position in [place for place, command in enumerate(commands) if command.HasField("session")]:
        command = commands[position]
        if position < free:
            raise InvalidArgumentError(f"session: command {position} belongs to that of an earlier command")
        free = position + command.session_commands
        if free > len(commands):
            # The others would be executed even if another gateway has the session.
            raise InvalidArgumentError(
                f"session_commands: {command.session_commands} are more than the {len(commands) - position} left"
            )
        first, end = starts[position] // COMMAND_BYTES, starts[free] // COMMAND_BYTES
        found.append((first, end - first, session_change(SessionAction.STORE, command.session)))
    return found


def session_change(action: int, session: pb.GatewaySession) -> SessionChange:
    """A change as the exchange has it; raises InvalidArgumentError."""
    if action not in _ACTIONS:
        raise InvalidArgumentError(f"action: {action} is not one of 1, 2 and 3")
    if not is_session_name(session.name):
        raise InvalidArgumentError(
            f"name: {session.name[:MAX_NAME_BYTES]!r} is not 1 to {MAX_NAME_BYTES} printable ASCII characters"
        )
    numbers = (session.epoch, session.next_in, session.next_out, session.answered, session.reported)
    return SessionChange(SessionAction(action), session.name, GatewaySession(*numbers, session.began, session.cluster))
