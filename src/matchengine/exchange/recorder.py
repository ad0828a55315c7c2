"""The stage behind the kernel that makes full reports of a batch's commands and reports.

This file is the definition.  ``fast_recorder.pyx`` has the same class, and writes the same bytes.

Rules of this file.  The recorder sees every report, in order, and asks the kernel nothing: a batch may have changed an
order, a fee or a position many times before its first report is read.
"""

from __future__ import annotations

import struct
from collections.abc import Callable, Iterator
from typing import Final

import msgspec
from msgspec.structs import astuple, replace

from matchengine.exchange.client_ids import FIRST_TEXT
from matchengine.exchange.codec import (
    BATCH_HEADER_BYTES,
    COMMAND_BYTES,
    Attributes,
    CommandRecord,
    ReportRecord,
    unpack_commands,
    unpack_reports,
)
from matchengine.exchange.full_reports import (
    AMOUNT_BYTES,
    HAS_ATTRIBUTES,
    HAS_NOTIONAL,
    POSITION_BYTES,
    SELF_TRADE_BITS,
    WAITS,
    FullReport,
    Liquidity,
)
from matchengine.exchange.layout import MAX_ACCOUNTS, TERMS
from matchengine.exchange.snapshot import ACCOUNT, RECORDED_PER_BLOCK
from matchengine.exchange.types import FLOATING, CommandType, ExecType, OrderFlag, OrdStatus, OrdType, Reason, Rule

#: order id, quantity, entry time, time of the last report, parts, order type, time in force, flags
#:
#: The parts follow as in a full report.
RECORDED_ORDER: Final = struct.Struct("<QqqqBBBB")
#: Among those parts: the order has had fills that are not known.
LACKS_FILLS: Final = 16

_CHOICES: Final = SELF_TRADE_BITS | OrderFlag.POST_ONLY
_REJECTIONS: Final = (ExecType.REJECTED, ExecType.CANCEL_REJECTED)
_MILLION: Final = 1_000_000
_POSITIONS: Final = 256**POSITION_BYTES


class RecordedOrder(msgspec.Struct, frozen=True, gc=False):
    """What full reports say about an open order beyond its reports; ``notional`` is None if a fill is not known."""

    order_id: int = 0
    quantity: int = 0
    entry_time: int = 0
    update_time: int = 0
    ord_type: int = 0
    time_in_force: int = 0
    flags: int = 0
    notional: int | None = 0
    attributes: Attributes | None = None

    def pack(self) -> bytes:
        """Its record in a snapshot."""
        parts, rest = LACKS_FILLS if self.notional is None else 0, b""
        if self.notional:
            parts |= HAS_NOTIONAL
            rest += self.notional.to_bytes(AMOUNT_BYTES, "little")
        if self.attributes is not None:
            parts |= HAS_ATTRIBUTES
            rest += self.attributes.pack()
        fields = astuple(self)
        return RECORDED_ORDER.pack(*fields[:4], parts, *fields[4:7]) + rest

    def completed(self, report: ReportRecord, index: int, time: int, **others: object) -> FullReport:
        """A report with what is known of this order; ``others`` are further fields."""
        return FullReport(
            *astuple(report), index=index, exchange_time=time, order_qty=self.quantity, entry_time=self.entry_time,
            ord_type=self.ord_type, time_in_force=self.time_in_force, flags=self.flags,
            cum_notional=self.notional or None, attributes=self.attributes, **others,  # type: ignore[misc, arg-type]
        )  # fmt: skip


_NO_ORDER: Final = RecordedOrder()


def unpack_recorded(records: bytes) -> Iterator[RecordedOrder]:
    """The orders in whole records; ValueError for one that cannot be."""
    at = 0
    while at < len(records):
        order = _unpack_order(records, at)
        record = b"" if order is None else order.pack()
        # Packed again, it has other bytes if a part is cut short, or a bit is set that has no meaning.
        if order is None or not records.startswith(record, at):
            raise ValueError(f"snapshot: the recorded order at byte {at} of a block cannot be")
        at += len(record)
        yield order


def _unpack_order(records: bytes, at: int) -> RecordedOrder | None:
    try:
        order_id, quantity, *times, parts, ord_type, time_in_force, flags = RECORDED_ORDER.unpack_from(records, at)
        start = at + RECORDED_ORDER.size
        end = start + (AMOUNT_BYTES if parts & HAS_NOTIONAL else 0)
        attributes = Attributes(*TERMS.unpack_from(records, end)[1:]) if parts & HAS_ATTRIBUTES else None
    except struct.error:
        return None
    notional = int.from_bytes(records[start:end], "little")
    # No order trades more than 2^63 lots at 2^63 ticks.
    if min(order_id, quantity) <= 0 or min(times) < 0 or notional >> 126 or flags & ~(_CHOICES | WAITS):
        return None
    if not OrdType.MARKET <= ord_type <= OrdType.STOP_LIMIT or time_in_force > 7:
        return None
    known = None if parts & LACKS_FILLS else notional
    return RecordedOrder(order_id, quantity, times[0], times[1], ord_type, time_in_force, flags, known, attributes)


class Recorder:
    """Keeps what the kernel does not know of open orders, and follows its sequences, fees and positions.

    ``seed`` is for the hash tables of the compiled class.  After a MemoryError, a recorder is of no use.
    """

    def __init__(self, seed: int) -> None:  # noqa: ARG002 - see above
        self._orders: dict[int, RecordedOrder] = {}
        #: The sequence of each account, and those for which the kernel has no room to book positions.
        self._accounts: dict[int, int] = {}
        self._unbooked: set[int] = set()
        #: By account and instrument.
        self._positions: dict[tuple[int, int], int] = {}
        #: By instrument and rule.
        self._rules: dict[tuple[int, int], int] = {}
        self._sequences: dict[int, int] = {}
        self._last_trade_id = 0
        self.begin(b"", 0, 0, 0, lambda _account, _number: "")

    # --- a batch -----------------------------------------------------------------------------

    def begin(self, orders: bytes, level: int, index: int, time: int, text: Callable[[int, int], str]) -> None:
        """Begin with a batch of command records, or with none; ``text`` is that of an account's client id."""
        self._level, self._index, self._time, self._text = level, index, time, text
        self._commands = _commands(orders[BATCH_HEADER_BYTES:], level)
        self._reached = 0
        #: The sequences that this batch has moved, as they were before it.
        self._before: dict[int, int] = {}

    def record(self, reports: bytes, start: int, end: int, are_notices: bool) -> bytes:
        """The full reports for the next reports, which are the bytes from ``start`` to ``end``."""
        records = []
        for report in unpack_reports(reports[start:end]):
            command = None if are_notices else self._reach(report.command, report.exec_type == ExecType.REJECTED)
            records.append(self._full(report, command).pack())
        return b"".join(records)

    def finish(self) -> list[tuple[int, int, int]]:
        """End the batch; returns (instrument, its sequence before, and now) for those that it has moved."""
        self._reach(len(self._commands), is_rejected=False)
        return [(number, before, self._sequences[number]) for number, before in self._before.items()]

    def _reach(self, position: int, is_rejected: bool) -> CommandRecord | None:
        """The command at a position.  Rules and limits up to it take effect: accepted ones have no report."""
        for place in range(self._reached, min(position + 1, len(self._commands))):
            command = self._commands[place]
            self._reached = place + 1
            if place == position and is_rejected:
                break
            if command.type == CommandType.SET_RULE:
                self._rules[command.instrument, command.side] = command.price
            elif command.type == CommandType.SET_LIMIT:
                self._admit(command.account)
        return self._commands[position] if position < len(self._commands) else None

    def _full(self, report: ReportRecord, command: CommandRecord | None) -> FullReport:
        order = self._orders.get(report.order_id, _NO_ORDER)
        if command and command.type == CommandType.NEW and report.exec_type in (ExecType.NEW, ExecType.REJECTED):
            order = self._entered(report, command)
        others: dict[str, object] = {}
        if report.exec_type not in _REJECTIONS:
            others["sequence"] = self._count(report)
            if report.exec_type == ExecType.TRADE:
                others |= self._book(report)
            if order.order_id:
                order = self._orders[order.order_id] = _changed(order, report, command, self._time)
                if not report.leaves_qty:
                    del self._orders[order.order_id]
        for field, number in (("text_id", report.cl_ord_id), ("orig_text_id", report.orig_cl_ord_id)):
            if number >= FIRST_TEXT:
                others[field] = self._text(report.account, number)
        return order.completed(report, self._index, self._time, **others)

    def _entered(self, report: ReportRecord, command: CommandRecord) -> RecordedOrder:
        waits = report.exec_type == ExecType.NEW and command.ord_type in (OrdType.STOP, OrdType.STOP_LIMIT)
        flags = command.flags & _CHOICES | (WAITS if waits else 0)
        how = (command.ord_type, command.time_in_force, flags)
        return RecordedOrder(report.order_id, command.quantity, self._time, self._time, *how, 0, command.attributes)

    def _count(self, report: ReportRecord) -> int:
        """Number a report as the kernel does; returns its sequence among those of its account."""
        if not self._level:
            return 0
        if report.instrument:
            sequence = self._sequences.get(report.instrument, 0)
            self._before.setdefault(report.instrument, sequence)
            self._sequences[report.instrument] = sequence + 1
        self._admit(report.account)
        self._accounts[report.account] += 1
        return self._accounts[report.account]

    def _admit(self, account: int) -> None:
        if account not in self._accounts:
            if len(self._accounts) >= MAX_ACCOUNTS:
                self._unbooked.add(account)
            self._accounts[account] = 0

    def _book(self, fill: ReportRecord) -> dict[str, int]:
        """The fields that only a fill has."""
        # The maker's report is the second one of a trade.
        liquidity = Liquidity.MAKER if fill.trade_id == self._last_trade_id else Liquidity.TAKER
        self._last_trade_id = fill.trade_id
        if fill.reason == Reason.AUCTION:
            liquidity = Liquidity.AUCTION
        if not self._rules.get((fill.instrument, Rule.POSITIONS)) or fill.account in self._unbooked:
            return {"liquidity": liquidity}
        rate = self._rules.get((fill.instrument, Rule.TAKER_FEE if liquidity == Liquidity.TAKER else Rule.MAKER_FEE), 0)
        pair = fill.account, fill.instrument
        self.set_position(*pair, self._positions.get(pair, 0) + (fill.last_qty if fill.side == 1 else -fill.last_qty))
        fee = -(-fill.last_px * fill.last_qty * rate // _MILLION)
        return {"liquidity": liquidity, "fee": fee, "position": self._positions[pair]}

    # --- what the kernel knows as well -------------------------------------------------------

    def set_instrument(self, number: int, sequence: int, is_booked: int, maker_fee: int, taker_fee: int) -> None:
        """Take over the sequence and the rules of an instrument."""
        self._sequences[number] = sequence
        for rule, value in ((Rule.POSITIONS, is_booked), (Rule.MAKER_FEE, maker_fee), (Rule.TAKER_FEE, taker_fee)):
            self._rules[number, rule] = value

    def load_accounts(self, records: bytes) -> None:
        """Take over the sequences of accounts, as snapshots have them."""
        for account, sequence in ACCOUNT.iter_unpack(records):
            self._admit(account)
            self._accounts[account] = sequence

    def set_position(self, account: int, instrument: int, lots: int) -> None:
        """Take over what an account has bought less sold."""
        # As the compiled class, which has no more bits.  Only a damaged snapshot gets that far.
        self._positions[account, instrument] = (lots + _POSITIONS // 2) % _POSITIONS - _POSITIONS // 2

    def holders(self, instrument: int) -> list[int]:
        """The accounts that have a position in an instrument."""
        return [account for account, other in self._positions if other == instrument]

    # --- open orders -------------------------------------------------------------------------

    def __len__(self) -> int:
        return len(self._orders)

    def order(self, order_id: int) -> bytes:
        """The record of an open order; KeyError if there is none."""
        return self._orders[order_id].pack()

    def load_orders(self, records: bytes) -> list[int]:
        """Take in orders, in the place of any with their ids; returns the ids, or ValueError if one cannot be."""
        orders = list(unpack_recorded(records))
        self._orders.update((order.order_id, order) for order in orders)
        return [order.order_id for order in orders]

    def bytes_to_copy(self) -> int:
        """How much memory :meth:`freeze` needs."""
        return 8 * len(self._orders)

    def freeze(self) -> Iterator[bytes]:
        """The records of the orders at the time of this call, by id, in blocks that any thread may ask for."""
        return _blocks(list(self._orders.values()))


def _blocks(orders: list[RecordedOrder]) -> Iterator[bytes]:
    orders.sort(key=lambda order: order.order_id)
    for start in range(0, len(orders), RECORDED_PER_BLOCK):
        yield b"".join([order.pack() for order in orders[start : start + RECORDED_PER_BLOCK]])


def _commands(records: bytes, level: int) -> list[CommandRecord]:
    """The commands by position, with the attributes that exist at a level."""
    if not level:
        # A record with attributes is an unknown command there, which has a position.
        starts = range(0, len(records), COMMAND_BYTES)
        return [next(unpack_commands(records[at : at + COMMAND_BYTES]), CommandRecord(0)) for at in starts]
    commands = list(unpack_commands(records))
    for place, command in enumerate(commands):
        if (given := command.attributes) is not None:
            known = given if level > 1 else replace(given, trail=0, peg=0, peg_offset=0, oco_leg=0)
            commands[place] = replace(command, attributes=None if known == Attributes() else known)
    return commands


def _changed(order: RecordedOrder, report: ReportRecord, command: CommandRecord | None, time: int) -> RecordedOrder:
    """An order behind a report that is no rejection."""
    quantity, flags, notional = order.quantity, order.flags, order.notional
    # What is canceled or expires is no longer in the report, and the order keeps its last quantity.
    if report.leaves_qty or report.ord_status == OrdStatus.FILLED:
        quantity = report.leaves_qty + report.cum_qty
    if report.exec_type == ExecType.TRADE and notional is not None:
        notional += report.last_px * report.last_qty
    elif report.exec_type == ExecType.TRIGGERED:
        flags &= ~WAITS
    elif report.exec_type == ExecType.REPLACED and command and command.type == CommandType.REPLACE:
        flags = _replaced_flags(order, command.flags)
    return replace(order, quantity=quantity, update_time=time, flags=flags, notional=notional)


def _replaced_flags(order: RecordedOrder, given: int) -> int:
    """The choices of a REPLACE hold for what the order takes then.  One that can take nothing changes what it names."""
    if not (given & OrderFlag.KEEP_PRICE or order.flags & WAITS):
        return given & _CHOICES
    floats = order.attributes is not None and order.attributes.peg > FLOATING
    kept = order.flags & ~SELF_TRADE_BITS if floats or given & SELF_TRADE_BITS else order.flags
    return kept | given & _CHOICES
