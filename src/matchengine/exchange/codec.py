"""Packs and unpacks commands, batches, answers and reports by named fields.

docs/specifications/layout.md describes the bytes.  Prices are ticks and quantities are lots.  Packing a command or a
report with a value that does not fit its field raises ValueError, and so does unpacking a batch or an answer that does
not have the layout.  Other functions may raise ``struct.error``.  Only the exchange checks whether a command is valid.

Rules of this file.  Only this package uses the structs of ``layout.py`` for these records.  Compiled code uses
``kernel/records.pxd``, and NumPy code uses the dtypes in ``book/rows.py`` and ``book/replays.py``.  Code that scans
many records may read single fields without unpacking the rest, such as a record's type, which is its first byte, or the
fields whose offsets ``full_reports.py`` defines.  The names that ``__all__`` leaves out are internal to matchengine.
"""

import struct
from collections.abc import Container, Iterator
from itertools import compress, repeat, starmap
from operator import ne
from typing import Any, Final

import msgspec

from matchengine.exchange.layout import (
    ANSWER_HEADER,
    BATCH_HEADER,
    COMMAND,
    CONDITION_RECORD,
    CONDITIONS_MARK,
    FUTURES_MARK,
    FUTURES_RECORD,
    INSTRUMENT,
    INSTRUMENT_ANSWER,
    KIND_INSTRUMENT,
    KIND_ORDERS,
    KIND_RULES,
    KIND_SESSION_ORDERS,
    KIND_TEXT_ORDERS,
    MAX_COMMANDS,
    REPORT,
    TERMS,
    TERMS_FLAGS_AT,
    VERSION,
)
from matchengine.exchange.types import (
    SHORTFALL_REASONS,
    AttributeFlag,
    CommandType,
    ConditionFlag,
    ExecType,
    OrderFlag,
    OrdStatus,
    OrdType,
    Peg,
    Reason,
    SelfTrade,
    Side,
    TimeInForce,
    Trail,
)

__all__ = [
    "MAX_COMMANDS",
    "AnswerHeader",
    "AttributeFlag",
    "Attributes",
    "CommandRecord",
    "CommandType",
    "ConditionFlag",
    "Conditions",
    "ExecType",
    "FuturesTerms",
    "OrdStatus",
    "OrdType",
    "OrderFlag",
    "Peg",
    "Reason",
    "ReportRecord",
    "SelfTrade",
    "Side",
    "TimeInForce",
    "Trail",
    "answer_header",
    "pack_answer",
    "pack_batch",
    "shortfall",
    "unpack_answer",
    "unpack_batch",
    "unpack_reports",
]

BATCH_HEADER_BYTES: Final = BATCH_HEADER.size
ANSWER_HEADER_BYTES: Final = ANSWER_HEADER.size
#: The size of a command record.  Records of attributes, futures terms and conditions have the same size.
COMMAND_BYTES: Final = COMMAND.size
REPORT_BYTES: Final = REPORT.size

_KINDS_WITH_COMMANDS: Final = (KIND_ORDERS, KIND_RULES, KIND_TEXT_ORDERS, KIND_SESSION_ORDERS)
_ATTRIBUTES: Final = struct.Struct(TERMS.format.replace("x", "B"))
#: The largest amount that a rejection for insufficient funds can report; larger amounts are capped to it.
MAX_SHORTFALL: Final = 2**96 - 1
#: The decimals of the amount in a TRANSFER or MOVE_MARGIN command, regardless of the asset's own decimals.
AMOUNT_DECIMALS: Final = 18
_WHOLE_AMOUNT: Final[int] = 10**AMOUNT_DECIMALS
#: The bytes of ``trade_id``, ``last_px`` and ``last_qty``.
_TRADE_FIELDS: Final = struct.Struct("<Qqq")
#: The range of each field type, by its :mod:`struct` code; ``n`` is our own code for four bits.
_RANGES: Final = {
    "n": range(16),
    "B": range(2**8),
    "H": range(2**16),
    "i": range(-(2**31), 2**31),
    "I": range(2**32),
    "q": range(-(2**63), 2**63),
    "Q": range(2**64),
}


def _misfit(record: msgspec.Struct, codes: str) -> ValueError:
    """The error for the first field of a record that cannot hold its value."""
    for (field, value), code in zip(msgspec.structs.asdict(record).items(), codes, strict=False):
        first, last = _RANGES[code][0], _RANGES[code][-1]
        if not isinstance(value, int) or not first <= value <= last:
            return ValueError(f"{field}: {value!r} is not a whole number from {first} to {last}")
    raise AssertionError(record)


# --- commands ------------------------------------------------------------------------------


class Attributes(msgspec.Struct, frozen=True, gc=False, repr_omit_defaults=True):
    """The optional attributes of a new order, which travel in a separate record.

    A REPLACE can carry the record too, with only a new ``stop_price``, and so can a CANCEL_ALL, with its delay.

    ``oco_leg`` is the ``cl_ord_id`` of the open order that becomes the other leg of an OCO pair.  ``flags`` contains
    :class:`AttributeFlag` bits.  The record has no spare bytes, so three fields have a second meaning, each with its
    own property: ``stop_price`` is the distance of a stop with a ``trail``, ``min_quantity`` is the activation price of
    a stop with the flag ACTIVATION, and ``expire_time`` is the delay of a CANCEL_ALL.
    """

    trail: int = 0
    peg: int = 0
    peg_offset: int = 0
    stop_price: int = 0
    display_quantity: int = 0
    min_quantity: int = 0
    expire_time: int = 0
    oco_leg: int = 0
    flags: int = 0

    @property
    def trail_distance(self) -> int:
        """The distance of a trailing stop, in the unit that ``trail`` names; 0 for other orders."""
        return self.stop_price if self.trail else 0

    @property
    def signed_trail(self) -> int:
        """The trailing distance as one number: ticks if positive, hundredths of a percent if negative."""
        if self.trail == Trail.PERCENT:
            return -self.stop_price
        return self.stop_price if self.trail else 0

    @property
    def activation_price(self) -> int:
        """The price at which a trailing stop starts to trail, or 0."""
        return self.min_quantity if self.flags & AttributeFlag.ACTIVATION else 0

    @property
    def min_lots(self) -> int:
        """The minimum quantity; 0 if there is none, or if its field holds the activation price."""
        return 0 if self.flags & AttributeFlag.ACTIVATION else self.min_quantity

    @property
    def delay_ns(self) -> int:
        """The time after which a CANCEL_ALL takes effect."""
        return self.expire_time

    def pack(self) -> bytes:
        """Return the packed record, which precedes the command."""
        try:
            trail, peg, *numbers, flags = msgspec.structs.astuple(self)
            return _ATTRIBUTES.pack(CommandType.TERMS, trail, peg, flags, *numbers)
        except struct.error:
            raise _misfit(self, "BBiqqqqQB") from None


def unpack_attributes(records: bytes | memoryview, start: int = 0) -> Attributes:
    """The attributes whose record begins at the byte ``start``."""
    fields = (*TERMS.unpack_from(records, start)[1:], records[start + TERMS_FLAGS_AT])
    return Attributes(*fields)


class Conditions(msgspec.Struct, frozen=True, gc=False, repr_omit_defaults=True):
    """The conditions under which a command executes, from level 8 on; ``flags`` contains :class:`ConditionFlag` bits.

    ``order_id`` is the exchange's id of the order to cancel or amend.  A NEW that first cancels an order names it by
    ``order_id``, ``orig_cl_ord_id`` or both.  ``other_leg_price`` is the limit price of the OCO leg that follows a new
    stop order.

    From level 9 on, a NEW can limit how many orders, stop orders and OCO pairs its account has open in the instrument,
    the new order included; 0 is no limit.  An order with ``max_oco_pairs`` is taken as the first leg of a pair, and
    counts as two orders.
    """

    flags: int = 0
    order_id: int = 0
    orig_cl_ord_id: int = 0
    other_leg_price: int = 0
    max_orders: int = 0
    max_stop_orders: int = 0
    max_oco_pairs: int = 0

    @property
    def has_limits(self) -> bool:
        """Whether the conditions limit the account's open orders."""
        return bool(self.max_orders or self.max_stop_orders or self.max_oco_pairs)

    def pack(self) -> bytes:
        """Return the packed record, which precedes the command."""
        try:
            return CONDITION_RECORD.pack(CommandType.TERMS, CONDITIONS_MARK, *msgspec.structs.astuple(self))
        except struct.error:
            raise _misfit(self, "IQQqIII") from None


def unpack_conditions(records: bytes, start: int) -> Conditions:
    """The conditions whose record begins at the byte ``start``."""
    return Conditions(*CONDITION_RECORD.unpack_from(records, start)[2:])


class FuturesTerms(msgspec.Struct, frozen=True, gc=False, repr_omit_defaults=True):
    """The extra fields of a command for a futures contract, from level 10 on.

    ``flags`` contains :class:`~.types.FuturesFlag` bits, and ``position_side`` is a :class:`~.types.PositionSide`.
    """

    flags: int = 0
    position_side: int = 0

    def pack(self) -> bytes:
        """Return the packed record, which precedes the command."""
        try:
            return FUTURES_RECORD.pack(CommandType.TERMS, FUTURES_MARK, self.flags, self.position_side)
        except struct.error:
            raise _misfit(self, "HB") from None


def amount_fields(amount: int) -> dict[str, int]:
    """Split an amount in units of 10^-18 into a command's ``price`` (whole part) and ``quantity`` (fraction)."""
    whole, fraction = divmod(amount, _WHOLE_AMOUNT)
    return {"price": whole, "quantity": fraction}


class CommandRecord(msgspec.Struct, frozen=True, gc=False, repr_omit_defaults=True):
    """One command; ``type`` is a :class:`CommandType`.

    ``cl_ord_id`` is the id of a NEW order, or the new id that a REPLACE assigns.  CANCEL, REDUCE and REPLACE name their
    order in ``orig_cl_ord_id``.  ``invalid`` is 0, or a :class:`Reason` for which the exchange must reject the command.
    A reason that gateways may not give becomes UNKNOWN_COMMAND.

    Commands that are not about an order keep their values in ``side``, ``price`` and ``quantity``.  The properties read
    these values by name.
    """

    type: int
    side: int = 0
    ord_type: int = 0
    time_in_force: int = 0
    flags: int = 0
    instrument: int = 0
    account: int = 0
    invalid: int = 0
    cl_ord_id: int = 0
    orig_cl_ord_id: int = 0
    price: int = 0
    quantity: int = 0
    attributes: Attributes | None = None
    conditions: Conditions | None = None
    futures: FuturesTerms | None = None

    @property
    def setting(self) -> int:
        """The Rule of a SET_RULE, or the Limit of a SET_LIMIT."""
        return self.side

    @property
    def value(self) -> int:
        """The new value of the rule or limit."""
        return self.price

    @property
    def step_start(self) -> int:
        """For the rule PRICE_STEP, the lowest price to which the tick size applies."""
        return self.quantity

    @property
    def leverage(self) -> int:
        """The leverage of a SET_LEVERAGE."""
        return self.price

    @property
    def is_isolated(self) -> bool:
        """Whether a SET_MARGIN_TYPE chooses isolated margin instead of cross margin."""
        return bool(self.price)

    @property
    def is_hedged(self) -> bool:
        """Whether a SET_POSITION_MODE chooses hedge mode instead of one-way mode."""
        return bool(self.price)

    @property
    def is_exempt(self) -> bool:
        """Whether a SET_EXEMPT begins the exemption from margin instead of ending it."""
        return bool(self.price)

    @property
    def mark(self) -> int:
        """The mark of a SET_MARK; 0 releases the mark."""
        return self.price

    @property
    def replaced_mark(self) -> int:
        """The pinned mark price that a SET_MARK expects to replace, or 0 for any.

        From level 11 on, the command is ignored if a different mark price is pinned.
        """
        return self.quantity

    @property
    def funding_rate(self) -> int:
        """The rate of a SET_FUNDING_RATE."""
        return self.price

    @property
    def amount(self) -> int:
        """The amount of a TRANSFER or a MOVE_MARGIN, in units of 10^-18."""
        return self.price * _WHOLE_AMOUNT + self.quantity

    @property
    def margin_side(self) -> int:
        """The PositionSide of the position whose margin a MOVE_MARGIN changes."""
        return self.side

    def pack(self) -> bytes:
        """Return the packed command, preceded by the records of its attributes, terms and conditions, if any."""
        try:
            # Order type and time in force share a byte. -1 makes packing fail if the type would spill over.
            how = -1 if self.ord_type > 15 else self.ord_type | self.time_in_force << 4
            record = COMMAND.pack(
                self.type, self.side, how, self.flags, self.instrument, self.account, self.invalid,
                self.cl_ord_id, self.orig_cl_ord_id, self.price, self.quantity,
            )  # fmt: skip
        except struct.error, TypeError:
            raise _misfit(self, "BBnnBIIIQQqq") from None
        if self.conditions is not None:
            record = self.conditions.pack() + record
        if self.futures is not None:
            record = self.futures.pack() + record
        return record if self.attributes is None else self.attributes.pack() + record


def pack_setting(kind: CommandType, name: int, value: int, instrument: int, account: int = 0, start: int = 0) -> bytes:
    """The SET_RULE or SET_LIMIT record for the rule or limit ``name``; a PRICE_STEP applies from ``start`` upwards."""
    return CommandRecord(kind, side=name, instrument=instrument, account=account, price=value, quantity=start).pack()


def instruments_with_rule(records: bytes, rule: int) -> Iterator[int]:
    """The instruments for which these whole records set the ``rule``.  The records need not be valid commands."""
    return (
        instrument
        for kind, name, _, _, instrument, *_ in COMMAND.iter_unpack(records)
        if (kind, name) == (CommandType.SET_RULE, rule)
    )


def unpack_commands(records: bytes) -> Iterator[CommandRecord]:
    """Unpack whole records into commands, each with the attributes, futures terms and conditions that precede it."""
    return (command for command, _ in split_commands(records))


def command_at(records: bytes, position: int) -> CommandRecord:
    """The command at a position, among commands that have one record each."""
    kind, side, how, *others = COMMAND.unpack_from(records, position * COMMAND_BYTES)
    return CommandRecord(kind, side, how & 15, how >> 4, *others)


def split_commands(records: bytes) -> Iterator[tuple[CommandRecord, bytes]]:
    """Like :func:`unpack_commands`, but pairs each command with the bytes of its records."""
    attributes = conditions = futures = None
    first = 0
    for start in range(0, len(records), COMMAND_BYTES):
        kind, side, how, *others = COMMAND.unpack_from(records, start)
        if kind != CommandType.TERMS:
            end = start + COMMAND_BYTES
            fields: tuple[Any, ...] = (*others, attributes, conditions, futures)
            command = CommandRecord(kind, side, how & 15, how >> 4, *fields)
            yield command, records[first:end]
            attributes = conditions = futures = None
            first = end
        elif side == CONDITIONS_MARK:
            conditions = unpack_conditions(records, start)
        elif side == FUTURES_MARK:
            futures = FuturesTerms(*FUTURES_RECORD.unpack_from(records, start)[2:])
        else:
            attributes = unpack_attributes(records, start)


# --- batches -------------------------------------------------------------------------------


class BatchHeader(msgspec.Struct, frozen=True, gc=False):
    """The header of a batch; ``count`` is the number of its records."""

    version: int
    kind: int
    reserved: int
    count: int


def pack_batch_header(kind: int, count: int) -> bytes:
    """The header of a batch of any kind."""
    return BATCH_HEADER.pack(VERSION, kind, 0, count)


def batch_header(batch: bytes) -> BatchHeader:
    """Unpack the header of a batch without validating its values."""
    if len(batch) < BATCH_HEADER_BYTES:
        raise ValueError(f"batch: {len(batch)} bytes are fewer than the {BATCH_HEADER_BYTES} of the header")
    return BatchHeader(*BATCH_HEADER.unpack_from(batch))


def pack_batch(records: bytes, kind: int = KIND_ORDERS) -> bytes:
    """Return a batch of the concatenated ``records``.  A node accepts up to MAX_COMMANDS, counting TERMS records."""
    count, rest = divmod(len(records), COMMAND_BYTES)
    if rest:
        raise ValueError(f"records: {len(records)} bytes are not whole commands of {COMMAND_BYTES}")
    return BATCH_HEADER.pack(VERSION, kind, 0, count) + records


def unpack_batch(batch: bytes) -> list[CommandRecord]:
    """Return the commands of a batch.  A report's ``command`` is an index into this list."""
    header = batch_header(batch)
    if header.version != VERSION or header.kind not in _KINDS_WITH_COMMANDS:
        raise ValueError(f"batch: version {header.version}, kind {header.kind} is not version {VERSION} with commands")
    end = BATCH_HEADER_BYTES + header.count * COMMAND_BYTES
    if len(batch) < end or (len(batch) > end and header.kind in (KIND_ORDERS, KIND_RULES)):
        raise ValueError(f"batch: {len(batch)} bytes do not hold {header.count} commands of {COMMAND_BYTES}")
    return list(unpack_commands(batch[BATCH_HEADER_BYTES:end]))


class Definition(msgspec.Struct, frozen=True, gc=False):
    """The instrument definition in a batch of KIND_INSTRUMENT; the sizes are in units of 10^-decimals."""

    symbol: bytes
    price_decimals: int
    quantity_decimals: int
    tick_size: int
    lot_size: int
    listing: int = 0


def pack_definition(definition: Definition) -> bytes:
    """The batch that adds, changes or delists an instrument."""
    symbol, price_decimals, quantity_decimals, tick, lot, listing = msgspec.structs.astuple(definition)
    record = INSTRUMENT.pack(price_decimals, quantity_decimals, len(symbol), listing, tick, lot)
    return b"".join((pack_batch_header(KIND_INSTRUMENT, 1), record, symbol))


def unpack_definition(batch: bytes) -> Definition:
    """The inverse of :func:`pack_definition`."""
    start = BATCH_HEADER_BYTES + INSTRUMENT.size
    if len(batch) <= start:
        raise ValueError(f"batch: {len(batch)} bytes are too few for an instrument")
    price_decimals, quantity_decimals, _, listing, tick, lot = INSTRUMENT.unpack_from(batch, BATCH_HEADER_BYTES)
    return Definition(batch[start:], price_decimals, quantity_decimals, tick, lot, listing)


# --- answers and reports -------------------------------------------------------------------


class ReportRecord(msgspec.Struct, frozen=True, gc=False, repr_omit_defaults=True):
    """One execution report; ``command`` is the position of its command in the batch.

    A trade produces two reports with the same ``trade_id``: first the taker's, then the maker's.  In an auction, the
    buyer's report comes first.
    """

    exec_type: int
    ord_status: int
    side: int = 0
    reason: int = 0
    command: int = 0
    instrument: int = 0
    account: int = 0
    order_id: int = 0
    cl_ord_id: int = 0
    orig_cl_ord_id: int = 0
    trade_id: int = 0
    price: int = 0
    last_px: int = 0
    last_qty: int = 0
    leaves_qty: int = 0
    cum_qty: int = 0

    def pack(self) -> bytes:
        """Return the packed report."""
        try:
            return REPORT.pack(*msgspec.structs.astuple(self))
        except struct.error:
            raise _misfit(self, REPORT.format[1:]) from None


def shortfall(report: ReportRecord) -> tuple[int, int] | None:
    """Return (needed, available) if the report rejects a command for lack of funds or margin, and otherwise None.

    The amounts are in the asset's smallest unit.  Such a report stores them in place of ``trade_id``, ``last_px`` and
    ``last_qty``.
    """
    is_rejection = report.exec_type in (ExecType.REJECTED, ExecType.CANCEL_REJECTED)
    if not is_rejection or report.reason not in SHORTFALL_REASONS:
        return None
    both = int.from_bytes(_TRADE_FIELDS.pack(report.trade_id, report.last_px, report.last_qty), "little")
    return both & MAX_SHORTFALL, both >> 96


def shortfall_fields(needed: int, available: int) -> tuple[int, int, int]:
    """Encode a :func:`shortfall` as the ``trade_id``, ``last_px`` and ``last_qty`` of a rejection."""
    both = min(needed, MAX_SHORTFALL) | min(available, MAX_SHORTFALL) << 96
    return _TRADE_FIELDS.unpack(both.to_bytes(_TRADE_FIELDS.size, "little"))


class AnswerHeader(msgspec.Struct, frozen=True, gc=False):
    """The header of an answer; ``count`` is its number of records, and the time is in nanoseconds since the epoch."""

    version: int
    kind: int
    reserved: int
    count: int
    exchange_time: int


def pack_answer_header(kind: int, count: int, exchange_time: int) -> bytes:
    """The header of an answer of any kind."""
    return ANSWER_HEADER.pack(VERSION, kind, 0, count, exchange_time)


def answer_header(answer: bytes) -> AnswerHeader:
    """Return the header of an answer, given the answer or its first slice."""
    if len(answer) < ANSWER_HEADER_BYTES:
        raise ValueError(f"answer: {len(answer)} bytes are too few for the header of {ANSWER_HEADER_BYTES}")
    return AnswerHeader(*ANSWER_HEADER.unpack_from(answer))


def pack_answer(reports: bytes, exchange_time: int) -> bytes:
    """Return an answer that contains the concatenated packed ``reports``."""
    return pack_answer_header(KIND_ORDERS, _count(reports), exchange_time) + reports


def unpack_answer(answer: bytes) -> Iterator[ReportRecord]:
    """Return an iterator over the reports of a complete answer, in the order of execution."""
    header = answer_header(answer)
    if header.version != VERSION or header.kind != KIND_ORDERS:
        raise ValueError(f"answer: version {header.version}, kind {header.kind} is not version {VERSION}, kind 1")
    if len(answer) != ANSWER_HEADER_BYTES + header.count * REPORT_BYTES:
        raise ValueError(f"answer: {len(answer)} bytes do not hold {header.count} reports of {REPORT_BYTES}")
    return unpack_reports(memoryview(answer)[ANSWER_HEADER_BYTES:])


def unpack_reports(reports: bytes | memoryview) -> Iterator[ReportRecord]:
    """Return an iterator over packed reports without a header, as packed feeds deliver them."""
    _count(reports)
    return starmap(ReportRecord, REPORT.iter_unpack(reports))


def _count(reports: bytes | memoryview) -> int:
    if len(reports) % REPORT_BYTES:
        raise ValueError(f"reports: {len(reports)} bytes are not whole reports of {REPORT_BYTES}")
    return len(reports) // REPORT_BYTES


def unpack_report(reports: bytes, start: int = 0) -> ReportRecord:
    """The report that begins at the byte ``start``."""
    return ReportRecord(*REPORT.unpack_from(reports, start))


def pack_listed(number: int, reason: int) -> bytes:
    """The answer record for an instrument definition: the instrument's number, or 0 and the reason for the refusal."""
    return INSTRUMENT_ANSWER.pack(number, reason)


def unpack_listed(answer: bytes) -> tuple[int, int]:
    """Read the instrument number and the reason that :func:`pack_listed` packed, given the whole answer."""
    number, reason = INSTRUMENT_ANSWER.unpack_from(answer, ANSWER_HEADER_BYTES)
    return number, reason


# --- one field of many records -------------------------------------------------------------
# Most of these use strided views instead of a Python loop.  The views have the native byte order, which on x86 and ARM
# is little-endian, like the layout.

#: Offsets in a command.
_INSTRUMENT, _ACCOUNT, _INVALID, _CL_ORD_ID = 4, 8, 12, 16
#: Offsets in a report.
_REPORT_COMMAND, _REPORT_ACCOUNT = 4, 12
_WORD: Final = struct.Struct("<I")


def command_types(records: bytes) -> bytes:
    """The type byte of each record, including TERMS records."""
    return records[::COMMAND_BYTES]


def are_commands(records: bytes) -> Iterator[bool]:
    """For each record, whether it is a command rather than a TERMS record."""
    return map(ne, command_types(records), repeat(CommandType.TERMS))


def record_accounts(records: bytes) -> list[int]:
    """The account of each command, and a meaningless number for each other record."""
    return memoryview(records).cast("I")[_ACCOUNT // 4 :: COMMAND_BYTES // 4].tolist()


def record_instruments(records: bytes) -> list[int]:
    """The instrument of each command, and a meaningless number for each other record."""
    return memoryview(records).cast("I")[_INSTRUMENT // 4 :: COMMAND_BYTES // 4].tolist()


def record_client_ids(records: bytes) -> list[int]:
    """The ``cl_ord_id`` of each command, and a meaningless number for each other record."""
    return memoryview(records).cast("Q")[_CL_ORD_ID // 8 :: COMMAND_BYTES // 8].tolist()


def has_futures_terms(records: bytes) -> bool:
    """Whether any record may hold futures terms.  A command with an invalid side can give a false positive."""
    return FUTURES_MARK in records[1::COMMAND_BYTES]


def command_accounts(records: bytes) -> set[int]:
    """The accounts of all commands in the records."""
    return set(compress(record_accounts(records), are_commands(records)))


def mark_not_granted(records: bytearray, start: int, count: int, accounts: Container[int] | None = None) -> None:
    """Mark the commands in ``count`` records from the byte ``start`` for rejection with ACCOUNT_NOT_GRANTED.

    With ``accounts``, only the commands of those accounts are marked.
    """
    for at in range(start, start + count * COMMAND_BYTES, COMMAND_BYTES):
        # A TERMS record has other fields at these offsets.
        if records[at] != CommandType.TERMS and (
            accounts is None or _WORD.unpack_from(records, at + _ACCOUNT)[0] in accounts
        ):
            _WORD.pack_into(records, at + _INVALID, Reason.ACCOUNT_NOT_GRANTED)


def exec_types(reports: bytes) -> bytes:
    """The type of each report."""
    return reports[::REPORT_BYTES]


def report_commands(reports: memoryview) -> memoryview:
    """A view of the ``command`` of each report."""
    return reports.cast("I")[_REPORT_COMMAND // 4 :: REPORT_BYTES // 4]


def report_accounts(reports: bytes) -> set[int]:
    """The accounts that reports are about."""
    return set(memoryview(reports).cast("I")[_REPORT_ACCOUNT // 4 :: REPORT_BYTES // 4])
