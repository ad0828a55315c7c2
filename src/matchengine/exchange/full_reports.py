"""Full reports: self-contained execution reports, which carry an order's whole state so that no history is needed.

docs/specifications/layout.md describes the bytes.  A record begins with an ordinary report and :data:`HEAD`.  Optional
parts follow in the order of their bits in ``parts``, except that the fee rounding and the futures part come last.  The
books write most full reports, but the engine, the treasury and the clearing house write their own.
"""

import struct
from collections.abc import Iterator
from enum import IntEnum, StrEnum
from typing import Any, Final

import msgspec

from matchengine.exchange.codec import Attributes, ReportRecord, unpack_attributes
from matchengine.exchange.layout import REPORT, TERMS
from matchengine.exchange.types import WHOLE_RATE, ExecType, OrderFlag, OrdStatus

#: Follows the ordinary report: sequence, index, exchange time, order quantity, entry time, size, parts, order type,
#: time in force, flags, liquidity.  The last byte is 1 if the record has a futures part.
HEAD: Final = struct.Struct("<QQqqqHBBBBBx")
#: Byte offsets of the fields that readers use to scan records without unpacking them.
SEQUENCE_AT: Final = 88
INDEX_AT: Final = 96
SIZE_AT: Final = 128
#: The search keys: exec_type, instrument, account, order_id, cl_ord_id, trade_id, sequence, index, time
SEARCH_FIELDS: Final = struct.Struct("<B7xIIqQ8xq40xqqq")
MIN_FULL_BYTES: Final = REPORT.size + HEAD.size
#: The size of the largest record that the books write: a fill with a notional, a position, attributes, a balance, a
#: settlement, and two text ids of maximum length.
MAX_FULL_BYTES: Final = 448

#: The bits of ``parts``.
HAS_NOTIONAL: Final = 1
HAS_BOOKING: Final = 2
HAS_ATTRIBUTES: Final = 4
HAS_TEXTS: Final = 8
HAS_FEE_ROUNDING: Final = 16
HAS_BALANCE: Final = 32
HAS_SETTLEMENT: Final = 64
HAS_MOVEMENT: Final = 128
#: The sizes of a notional or fee, and of a position.  A position needs more bytes, because every change to a smaller
#: lot size multiplies its number of lots.
AMOUNT_BYTES: Final = 16
POSITION_BYTES: Final = 24
#: asset, free, locked
BALANCE: Final = struct.Struct("<I4x16s16s")
#: paid, received, fee, fee asset, received asset, free, locked
SETTLEMENT: Final = struct.Struct("<16s16s16sII16s16s")
#: amount, kind, length of the source's name, other account, number, the source's name
MOVEMENT: Final = struct.Struct("<16sBB2xIQ16s")
#: The millionths by which the fee was rounded up.  Despite its lower bit, this part follows the balance, settlement and
#: movement, so that readers from before level 8 still find those three at the offsets that they expect.
FEE_ROUNDING: Final = struct.Struct("<I4x")
#: The fields of :class:`FuturesPart`.  This part is always last, and its record has none of the parts about balances.
FUTURES: Final = struct.Struct("<HBxHHQq" + 10 * "16s")
#: The number of leading fields in FUTURES that are plain integers rather than 16-byte amounts.
_FUTURES_NUMBERS: Final = 6

#: The bits of ``flags`` besides POST_ONLY.  WAITS marks an untriggered stop; SELF_TRADE_BITS hold the SelfTrade value.
WAITS: Final = 1
SELF_TRADE_BITS: Final = 7 * OrderFlag.SELF_TRADE
#: The flags of a command that full reports repeat: self-trade prevention and post-only.
CHOICES: Final = SELF_TRADE_BITS | OrderFlag.POST_ONLY

#: ExecType (FIX 150) of a full report that answers an order status query.  Feeds never carry this type.
ORDER_STATUS: Final = ord("I")

_FIXED: Final = struct.Struct(REPORT.format + HEAD.format[1:])
_REPORT_FIELDS: Final = len(ReportRecord.__struct_fields__)
#: Where ``size`` is among the fields of ``_FIXED``; ``parts`` follows it.
_SIZE: Final = _REPORT_FIELDS + 5
_PARTS_AT: Final = SIZE_AT + 2
_HAS_FUTURES_AT: Final = MIN_FULL_BYTES - 1
#: Unpacks ``_FIXED`` without ``size`` and ``parts``, which are not fields of a FullReport.
_unpack_fields: Final = struct.Struct(_FIXED.format.replace("HB", "3x")).unpack_from
_number: Final = int.from_bytes
#: The combined size of the balance, settlement and movement parts, indexed by their three bits.
_MONEY_BYTES: Final = [
    sum(part.size for bit, part in enumerate((BALANCE, SETTLEMENT, MOVEMENT)) if bits >> bit & 1) for bits in range(8)
]


class ReportType(StrEnum):
    """A report's ``exec_type`` in the protocol: the :class:`~.types.ExecType` codes and ORDER_STATUS, as strings."""

    NEW = chr(ExecType.NEW)
    CANCELED = chr(ExecType.CANCELED)
    REPLACED = chr(ExecType.REPLACED)
    REJECTED = chr(ExecType.REJECTED)
    CANCEL_REJECTED = chr(ExecType.CANCEL_REJECTED)
    EXPIRED = chr(ExecType.EXPIRED)
    RESTATED = chr(ExecType.RESTATED)
    TRADE = chr(ExecType.TRADE)
    TRADE_CANCEL = chr(ExecType.TRADE_CANCEL)
    TRIGGERED = chr(ExecType.TRIGGERED)
    MOVEMENT = chr(ExecType.MOVEMENT)
    ALL_CANCELED = chr(ExecType.ALL_CANCELED)
    ORDER_STATUS = chr(ORDER_STATUS)


class ReportStatus(StrEnum):
    """The ``ord_status`` of a report in the protocol: the codes of :class:`~.types.OrdStatus`, as strings."""

    NEW = chr(OrdStatus.NEW)
    PARTIALLY_FILLED = chr(OrdStatus.PARTIALLY_FILLED)
    FILLED = chr(OrdStatus.FILLED)
    CANCELED = chr(OrdStatus.CANCELED)
    REJECTED = chr(OrdStatus.REJECTED)
    EXPIRED = chr(OrdStatus.EXPIRED)


#: The types of the reports that reject a command.  The feed of an account does not have them.
REJECTIONS: Final = frozenset({ReportType.REJECTED, ReportType.CANCEL_REJECTED})


class Liquidity(IntEnum):
    """LastLiquidityInd (FIX 851): whether a fill added liquidity, removed it, or came from an auction."""

    NONE = 0
    MAKER = 1
    TAKER = 2
    AUCTION = 4


class BalancePart(msgspec.Struct, frozen=True, gc=False):
    """The account's balance of an asset after the report.

    For an order, this is the asset that it pays with.  For a bust, it is the asset that the fill had received.
    """

    asset: int
    free: int
    locked: int

    def pack(self) -> bytes:
        """Return the packed part."""
        return BALANCE.pack(self.asset, *_unsigned(self.free, self.locked))


class SettlementPart(msgspec.Struct, frozen=True, gc=False):
    """The amounts that a fill paid and received, both before the fee.  A negative fee is a rebate.

    ``free`` and ``locked`` are the balance of the received asset after the fill.
    """

    paid: int
    received: int
    fee: int
    fee_asset: int
    received_asset: int
    free: int
    locked: int

    def pack(self) -> bytes:
        """Return the packed part."""
        paid, received, free, locked = _unsigned(self.paid, self.received, self.free, self.locked)
        return SETTLEMENT.pack(paid, received, pack_amount(self.fee), self.fee_asset, self.received_asset, free, locked)


class MovementPart(msgspec.Struct, frozen=True, gc=False):
    """A change of the report's balance; ``kind`` is a :class:`~matchengine.exchange.types.MovementKind`.

    ``amount`` is positive for a credit and negative for a debit.  For a withdrawal that is reserved or voided, it is
    the change of the free balance.  ``source`` and ``number`` identify the funding request, if there was one.
    In a redemption, they are the symbol and the number of the redeemed asset.
    """

    amount: int
    kind: int
    other_account: int = 0
    number: int = 0
    source: str = ""

    def pack(self) -> bytes:
        """Return the packed part."""
        source = self.source.encode()
        return MOVEMENT.pack(pack_amount(self.amount), self.kind, len(source), self.other_account, self.number, source)


class FuturesPart(msgspec.Struct, frozen=True, gc=False, repr_omit_defaults=True):
    """The amounts that a futures report moves, and the account's state afterwards; ``flags`` has FuturesFlag bits.

    ``amount`` is the realised profit of a fill, or the amount of an event.  ``position`` is in lots, and ``mark``
    has :func:`~.decimals.mark_decimals` decimals.  All amounts of money are in the smallest unit of ``asset``.  In a
    report without an instrument, the only amounts that are set are ``amount``, ``wallet`` and ``cross_wallet``.
    """

    flags: int = 0
    position_side: int = 0
    leverage: int = 0
    asset: int = 0
    linked_order_id: int = 0
    mark: int = 0
    amount: int = 0
    fee: int = 0
    wallet: int = 0
    cross_wallet: int = 0
    isolated_wallet: int = 0
    position: int = 0
    cost: int = 0
    break_even_cost: int = 0
    unrealized_profit: int = 0
    realized_profit: int = 0

    def pack(self) -> bytes:
        """Return the packed part."""
        fields = msgspec.structs.astuple(self)
        amounts = [each.to_bytes(AMOUNT_BYTES, "little", signed=True) for each in fields[_FUTURES_NUMBERS:]]
        return FUTURES.pack(*fields[:_FUTURES_NUMBERS], *amounts)


def with_futures(record: bytes, part: FuturesPart) -> bytes:
    """A packed full report with a futures part added."""
    size = (len(record) + FUTURES.size).to_bytes(2, "little")
    head = record[:SIZE_AT] + size + record[_PARTS_AT:_HAS_FUTURES_AT] + b"\x01"
    return head + record[MIN_FULL_BYTES:] + part.pack()


def _unpack_futures(records: bytes | memoryview, at: int) -> FuturesPart:
    fields = FUTURES.unpack_from(records, at)
    amounts = [_number(each, "little", signed=True) for each in fields[_FUTURES_NUMBERS:]]
    return FuturesPart(*fields[:_FUTURES_NUMBERS], *amounts)


def _unsigned(*amounts: int) -> list[bytes]:
    return [amount.to_bytes(AMOUNT_BYTES, "little") for amount in amounts]


def pack_amount(amount: int) -> bytes:
    """The 16 bytes of an amount of an asset, in two's complement."""
    return amount.to_bytes(AMOUNT_BYTES, "little", signed=True)


def unpack_amount(packed: bytes) -> int:
    """The inverse of :func:`pack_amount`."""
    return _number(packed, "little", signed=True)


class FullReport(ReportRecord, frozen=True, gc=False, repr_omit_defaults=True):
    """An execution report together with its position in the log and the state of its order.

    A rejection has the ``sequence`` 0.  ``ord_type`` is 0 if there is no order, and ``entry_time`` is 0 if it is
    unknown.  ``cum_notional`` and ``fee`` are in ticks times lots.  ``cum_notional`` is None if the order has no fill,
    or if an earlier fill is unknown.  ``fee`` and ``position`` are None unless this is a fill booked to a position, or
    the bust of such a fill.  ``fee`` has been rounded up by ``fee_rounding`` millionths.  ``text_id`` and
    ``orig_text_id`` are empty for numeric client ids.

    In an instrument with assets, the reports of an order have a ``balance``, except for rejections and status reports.
    A fill also has a ``settlement``, with the fee.  The bust of a fill from before the instrument had assets has
    neither.  In a futures contract, the reports of an order have ``futures`` instead, except for rejections.
    """

    sequence: int = 0
    index: int = 0
    exchange_time: int = 0
    order_qty: int = 0
    entry_time: int = 0
    ord_type: int = 0
    time_in_force: int = 0
    flags: int = 0
    liquidity: int = 0
    cum_notional: int | None = None
    fee: int | None = None
    position: int | None = None
    attributes: Attributes | None = None
    text_id: str = ""
    orig_text_id: str = ""
    balance: BalancePart | None = None
    settlement: SettlementPart | None = None
    movement: MovementPart | None = None
    fee_rounding: int = 0
    futures: FuturesPart | None = None

    @property
    def exact_fee(self) -> int:
        """``fee`` without its rounding, in millionths of a tick times a lot; 0 if there is none."""
        return (self.fee or 0) * WHOLE_RATE - self.fee_rounding

    @property
    def self_trade(self) -> int:
        """The order's :class:`~matchengine.exchange.types.SelfTrade`."""
        return (self.flags & SELF_TRADE_BITS) // OrderFlag.SELF_TRADE

    @property
    def is_post_only(self) -> bool:
        """Whether the order is post-only."""
        return bool(self.flags & OrderFlag.POST_ONLY)

    def pack(self) -> bytes:
        """Return the packed full report."""
        parts, rest = 0, b""
        if self.cum_notional is not None:
            parts |= HAS_NOTIONAL
            rest += self.cum_notional.to_bytes(AMOUNT_BYTES, "little")
        if self.fee is not None and self.position is not None:
            parts |= HAS_BOOKING
            rest += self.fee.to_bytes(AMOUNT_BYTES, "little")
            rest += self.position.to_bytes(POSITION_BYTES, "little", signed=True)
        if self.attributes is not None:
            parts |= HAS_ATTRIBUTES
            rest += self.attributes.pack()
        if self.text_id or self.orig_text_id:
            parts |= HAS_TEXTS
            rest += bytes([len(self.text_id), len(self.orig_text_id)]) + (self.text_id + self.orig_text_id).encode()
            rest += bytes(-len(rest) % 8)
        for bit, part in (HAS_BALANCE, self.balance), (HAS_SETTLEMENT, self.settlement), (HAS_MOVEMENT, self.movement):
            if part is not None:
                parts |= bit
                rest += part.pack()
        if self.fee_rounding:
            parts |= HAS_FEE_ROUNDING
            rest += FEE_ROUNDING.pack(self.fee_rounding)
        fields = msgspec.structs.astuple(self)
        record = _FIXED.pack(*fields[:_SIZE], MIN_FULL_BYTES + len(rest), parts, *fields[_SIZE : _SIZE + 4]) + rest
        return record if self.futures is None else with_futures(record, self.futures)


def unpack_full_reports(records: bytes | memoryview) -> Iterator[FullReport]:
    """Unpack concatenated full reports; raises ValueError at the first malformed record."""
    at = 0
    while at < len(records):
        report, at = _unpack(records, at)
        yield report


def unpack_full_report(records: bytes | memoryview, start: int = 0) -> FullReport:
    """The full report that begins at the byte ``start``."""
    return _unpack(records, start)[0]


def split_full_reports(records: bytes) -> Iterator[bytes]:
    """Split concatenated full reports into single records, without unpacking them."""
    at = 0
    while at < len(records):
        end = _end(records, at)
        yield records[at:end]
        at = end


def count_full_reports(records: bytes | memoryview) -> int:
    """Count concatenated full reports, without unpacking them."""
    at = count = 0
    while at < len(records):
        at = _end(records, at)
        count += 1
    return count


def moved_assets(record: bytes) -> tuple[int, ...]:
    """The assets that one record's settlement or movement affects, read without unpacking the rest."""
    parts = record[_PARTS_AT]
    end = len(record) - FEE_ROUNDING.size * bool(parts & HAS_FEE_ROUNDING)
    settlement = end - MOVEMENT.size * bool(parts & HAS_MOVEMENT) - SETTLEMENT.size * bool(parts & HAS_SETTLEMENT)
    balance = settlement - BALANCE.size
    if not parts & (HAS_SETTLEMENT | HAS_MOVEMENT) or balance < MIN_FULL_BYTES:
        return ()
    paid = BALANCE.unpack_from(record, balance)[0]
    return (paid, SETTLEMENT.unpack_from(record, settlement)[4]) if parts & HAS_SETTLEMENT else (paid,)


def _end(records: bytes | memoryview, start: int) -> int:
    left = len(records) - start
    size = records[start + SIZE_AT] | records[start + SIZE_AT + 1] << 8 if left >= MIN_FULL_BYTES else 0
    if not MIN_FULL_BYTES <= size <= left or size % 8:
        raise ValueError(f"full reports: the {left} bytes from {start} on do not begin with a whole record")
    return start + size


def _unpack(records: bytes | memoryview, start: int) -> tuple[FullReport, int]:
    """Unpack one full report; returns it and its end offset.  Unknown trailing parts are skipped."""
    end = _end(records, start)
    parts, rest = records[start + _PARTS_AT], start + MIN_FULL_BYTES
    notional = fee = position = attributes = None
    text = orig_text = ""
    at = rest
    if parts & HAS_NOTIONAL:
        at += AMOUNT_BYTES
        notional = _number(records[rest:at], "little")
    if parts & HAS_BOOKING:
        fee = _number(records[at : at + AMOUNT_BYTES], "little")
        at += AMOUNT_BYTES + POSITION_BYTES
        position = _number(records[at - POSITION_BYTES : at], "little", signed=True)
    if parts & HAS_ATTRIBUTES:
        at += TERMS.size
        if at <= end:
            attributes = unpack_attributes(records, at - TERMS.size)
    if parts & HAS_TEXTS:
        first = at = at + 2
        if at <= end:
            length = records[first - 2]
            at += length + records[first - 1]
            if at <= end:
                texts = str(records[first:at], "ascii")
                text, orig_text = texts[:length], texts[length:]
    balance = settlement = movement = None
    if parts >= HAS_BALANCE:
        first = at + (start - at) % 8
        at = first + _MONEY_BYTES[parts // HAS_BALANCE]
        if at <= end:
            balance, settlement, movement = _unpack_money(records, first, parts)
    if at > end:
        raise ValueError(f"full reports: {end - rest} bytes do not hold the parts {parts:#x} of a record")
    rounding = 0
    if parts & HAS_FEE_ROUNDING and (at := at + (start - at) % 8) + FEE_ROUNDING.size <= end:
        (rounding,) = FEE_ROUNDING.unpack_from(records, at)
    has_futures = records[start + _HAS_FUTURES_AT] and at + FUTURES.size <= end
    futures = _unpack_futures(records, end - FUTURES.size) if has_futures else None
    optional = notional, fee, position, attributes, text, orig_text, balance, settlement, movement, rounding, futures
    return FullReport(*_unpack_fields(records, start) + optional), end


def _unpack_money(records: bytes | memoryview, at: int, parts: int) -> tuple[Any, ...]:
    """Unpack the parts ``balance``, ``settlement`` and ``movement``; an absent part is None."""
    balance = settlement = movement = None
    if parts & HAS_BALANCE:
        asset, free, locked = BALANCE.unpack_from(records, at)
        balance = BalancePart(asset, _number(free, "little"), _number(locked, "little"))
        at += BALANCE.size
    if parts & HAS_SETTLEMENT:
        paid, received, fee, fee_asset, asset, free, locked = SETTLEMENT.unpack_from(records, at)
        settlement = SettlementPart(
            _number(paid, "little"),
            _number(received, "little"),
            _number(fee, "little", signed=True),
            fee_asset,
            asset,
            _number(free, "little"),
            _number(locked, "little"),
        )
        at += SETTLEMENT.size
    if parts & HAS_MOVEMENT:
        amount, kind, length, other, number, source = MOVEMENT.unpack_from(records, at)
        movement = MovementPart(unpack_amount(amount), kind, other, number, str(source[:length], "ascii"))
    return balance, settlement, movement
