"""Report: the output of a batch, for its three audiences.

The sender gets execution reports in the response.  If the batch is recorded, full reports add the order's details and
balances, and book updates feed the market data.
"""

from collections import Counter
from typing import Final

import msgspec
from msgspec.structs import asdict, replace

from matchengine.exchange import levels
from matchengine.exchange.books import BatchOutcome, answer_in_chunks, in_chunks
from matchengine.exchange.codec import (
    ReportRecord,
    shortfall_fields,
)
from matchengine.exchange.full_reports import (
    CHOICES,
    MAX_FULL_BYTES,
    ORDER_STATUS,
    POSITION_BYTES,
    BalancePart,
    FullReport,
    Liquidity,
    MovementPart,
    SettlementPart,
)
from matchengine.exchange.layout import BOOK_UPDATE
from matchengine.exchange.reference.accounts import Booking
from matchengine.exchange.reference.commands import DecodedCommand
from matchengine.exchange.reference.funds import Shortfall, fee_of, paid_asset
from matchengine.exchange.reference.orders import BUY, NO_REASON, SELL, Order
from matchengine.exchange.reference.state import State
from matchengine.exchange.types import (
    WHOLE_RATE,
    CommandType,
    ExecType,
    MovementKind,
    OrdStatus,
    Reason,
    UpdateAction,
)

#: The number of distinct values that the position field of a full report can hold.
_POSITIONS: Final = 256**POSITION_BYTES
#: The value of the unused field of a book update.
_RESERVED: Final = 0


class Fill(msgspec.Struct, gc=False):
    """One side of a trade."""

    trade_id: int = 0
    price: int = 0
    quantity: int = 0
    liquidity: int = Liquidity.NONE
    #: Only in an instrument that keeps positions.
    booking: Booking | None = None
    #: Only in an instrument with assets.
    settlement: SettlementPart | None = None


_NO_FILL: Final = Fill()
_NO_SHORTFALL: Final = Shortfall()
#: A placeholder for reports that do not refer to an order.
_NO_ORDER: Final = Order(
    order_id=0,
    account=0,
    cl_ord_id=0,
    instrument=0,
    side=0,
    price=0,
    leaves=0,
    ord_type=0,
    time_in_force=0,
)


class Reports:
    """Collects the output of a batch.  ``position`` is the index of the current command within the batch."""

    def __init__(self, state: State, *, is_recorded: bool) -> None:
        self._state = state
        self._is_recorded = is_recorded
        self.reasons: Counter[int] = Counter()
        self.begin(0)

    def begin(self, index: int) -> None:
        """Start collecting for the batch of the log entry at ``index``."""
        self.position = 0
        self._index = index
        self._notices: tuple[bytes, ...] = ()
        self._reports: list[bytes] = []
        self._full_reports: list[bytes] = []
        self._updates: list[bytes] = []
        self._phases: list[tuple[int, int]] = []
        #: If the batch is recorded, the sequence number before the batch of each instrument with a numbered report.
        self._sequences: dict[int, int] = {}

    def end_notices(self) -> None:
        """Set the reports so far aside as notices: timed events caused them, so they are not part of the response."""
        self._notices = answer_in_chunks(self._reports, self._state.time)
        self._reports = []

    def finish(self) -> BatchOutcome:
        """Return the output of the batch, and reset the collector."""
        books = self._state.books
        sequences = [(instrument, before, books[instrument].sequence) for instrument, before in self._sequences.items()]
        outcome = BatchOutcome(
            answer=answer_in_chunks(self._reports, self._state.time),
            notices=self._notices,
            full_reports=in_chunks(self._full_reports, MAX_FULL_BYTES),
            updates=in_chunks(self._updates, BOOK_UPDATE.size),
            phases=self._phases,
            sequences=sequences,
        )
        self.begin(0)
        return outcome

    # --- reports ---------------------------------------------------------------------------

    def order(
        self,
        order: Order,
        exec_type: ExecType,
        status: OrdStatus,
        reason: Reason = NO_REASON,
        *,
        named: int = 0,
        fill: Fill = _NO_FILL,
    ) -> None:
        """Write an execution report for an order; ``named`` is the OrigClOrdID of the request, if there was one."""
        order.update_time = self._state.time
        # A cancelled or expired order keeps its last OrderQty.
        if order.leaves or status == OrdStatus.FILLED:
            order.quantity = order.leaves + order.cum
        # The first two arguments are positional: with more keywords, CPython would build a dictionary for each call.
        report = ReportRecord(
            exec_type,
            status,
            side=order.side,
            reason=reason,
            command=self.position,
            instrument=order.instrument,
            account=order.account,
            order_id=order.order_id,
            cl_ord_id=order.cl_ord_id,
            orig_cl_ord_id=named,
            trade_id=fill.trade_id,
            price=order.price,
            last_px=fill.price,
            last_qty=fill.quantity,
            leaves_qty=order.leaves,
            cum_qty=order.cum,
        )
        sequence = self._number(order.instrument, order.account)
        balance = self._balance(order) if self._is_recorded else None
        self._write(report, order, sequence, fill, balance)

    def fee(self, account: int, payer: Order, trade_id: int, paid: SettlementPart) -> None:
        """Report a fill's fee to the fee account.

        The report is not part of the batch's response, and does not use up one of the instrument's sequence numbers.
        """
        state = self._state
        sequence = state.accounts.next_sequence(account)
        if self._is_recorded:
            report = FullReport(
                exec_type=ExecType.MOVEMENT,
                ord_status=0,
                command=self.position,
                instrument=payer.instrument,
                account=account,
                trade_id=trade_id,
                sequence=sequence,
                index=self._index,
                exchange_time=state.time,
                balance=state.funds.balance(account, paid.fee_asset),
                movement=MovementPart(amount=paid.fee, kind=MovementKind.FEE, other_account=payer.account),
            )
            self._full_reports.append(report.pack())

    def all_canceled(self, command: DecodedCommand, count: int) -> None:
        """Respond to a mass cancellation; ``cum_qty`` holds the number of cancelled orders."""
        report = ReportRecord(
            exec_type=ExecType.ALL_CANCELED,
            ord_status=OrdStatus.CANCELED,
            side=command.side,
            command=self.position,
            instrument=command.instrument,
            account=command.account,
            cl_ord_id=command.cl_ord_id,
            orig_cl_ord_id=command.orig_cl_ord_id,
            cum_qty=count,
        )
        self._write(report, _NO_ORDER, self._number(command.instrument, command.account))

    def reject(self, command: DecodedCommand, reason: Reason, shortfall: Shortfall = _NO_SHORTFALL) -> None:
        """Reject a command that is not about an open order; ``shortfall`` is used only for INSUFFICIENT_FUNDS."""
        report = ReportRecord(
            exec_type=ExecType.REJECTED,
            ord_status=OrdStatus.REJECTED,
            side=command.side if command.side in (BUY, SELL) else 0,
            reason=reason,
            command=self.position,
            instrument=command.instrument,
            account=command.account,
            cl_ord_id=command.cl_ord_id,
            orig_cl_ord_id=command.orig_cl_ord_id,
            price=command.price,
        )
        order = _NO_ORDER
        if command.type == CommandType.NEW:
            # The full report echoes the fields of the rejected order.
            order = replace(
                _NO_ORDER,
                quantity=command.quantity,
                entry_time=self._state.time,
                ord_type=command.ord_type,
                time_in_force=command.time_in_force,
                flags=command.flags & CHOICES,
                attributes=command.stated_attributes,
            )
        self._write(_with_shortfall(report, shortfall), order)

    def reject_amendment(
        self, command: DecodedCommand, order: Order | None, reason: Reason, shortfall: Shortfall = _NO_SHORTFALL
    ) -> None:
        """Reject a CANCEL, REDUCE or REPLACE, with the state of its order if there is one."""
        if order:
            status = order.status
            instrument = order.instrument
        else:
            status = OrdStatus.REJECTED
            instrument = command.instrument
            order = _NO_ORDER
        report = ReportRecord(
            exec_type=ExecType.CANCEL_REJECTED,
            ord_status=status,
            side=order.side,
            reason=reason,
            command=self.position,
            instrument=instrument,
            account=command.account,
            order_id=order.order_id,
            cl_ord_id=command.cl_ord_id,
            orig_cl_ord_id=command.orig_cl_ord_id,
            price=order.price,
            leaves_qty=order.leaves,
            cum_qty=order.cum,
        )
        self._write(_with_shortfall(report, shortfall), order)

    def status(self, order: Order, index: int) -> bytes:
        """The full report that answers an order status request for an open order."""
        report = ReportRecord(
            exec_type=ORDER_STATUS,
            ord_status=order.status,
            side=order.side,
            instrument=order.instrument,
            account=order.account,
            order_id=order.order_id,
            cl_ord_id=order.cl_ord_id,
            price=order.price,
            leaves_qty=order.leaves,
            cum_qty=order.cum,
        )
        return self._full(report, order, sequence=0, index=index, time=order.update_time).pack()

    def _balance(self, order: Order) -> BalancePart | None:
        """The account's balance in the asset that the order pays with; None in an instrument without assets."""
        assets = self._state.books[order.instrument].assets
        if not assets:
            return None
        return self._state.funds.balance(order.account, paid_asset(assets, order.side))

    def _number(self, instrument: int, account: int) -> int:
        """Advance the instrument's and the account's sequence numbers, and return the account's.

        Rejections are not numbered, so they do not call this.  Below the level SEQUENCES, this only returns 0.
        """
        state = self._state
        if state.level < levels.SEQUENCES:
            return 0
        if instrument:
            book = state.books[instrument]
            if self._is_recorded:
                self._sequences.setdefault(instrument, book.sequence)
            book.sequence += 1
        return state.accounts.next_sequence(account)

    def _write(
        self,
        report: ReportRecord,
        order: Order,
        sequence: int = 0,
        fill: Fill = _NO_FILL,
        balance: BalancePart | None = None,
    ) -> None:
        """Add a report to the response, and keep its full report if the batch is recorded."""
        self._reports.append(report.pack())
        if report.reason:
            self.reasons[int(report.reason)] += 1
        if self._is_recorded:
            full = self._full(report, order, sequence, self._index, self._state.time, fill, balance)
            self._full_reports.append(full.pack())

    def _full(
        self,
        report: ReportRecord,
        order: Order,
        sequence: int,
        index: int,
        time: int,
        fill: Fill = _NO_FILL,
        balance: BalancePart | None = None,
    ) -> FullReport:
        """Build the full report: add the sequence number, the log index, the time and the order's details."""
        texts = self._state.texts
        # A FullReport is a ReportRecord with more fields.
        full = FullReport(
            **asdict(report),
            sequence=sequence,
            index=index,
            exchange_time=time,
            order_qty=order.quantity,
            entry_time=order.entry_time,
            ord_type=order.ord_type,
            time_in_force=order.time_in_force,
            flags=order.flags,
            liquidity=fill.liquidity,
            cum_notional=order.notional or None,
            attributes=order.attributes,
            text_id=texts.get(report.account, report.cl_ord_id),
            orig_text_id=texts.get(report.account, report.orig_cl_ord_id),
            balance=balance,
            settlement=fill.settlement,
        )
        return _with_booking(full, fill.booking) if fill.booking else full

    # --- market data -----------------------------------------------------------------------

    def update(self, action: UpdateAction, order: Order, quantity: int, trade_id: int = 0) -> None:
        """Publish a change of a displayed order."""
        if self._is_recorded:
            self._updates.append(pack_update(action, order, quantity, trade_id))

    def trade_beside_book(self, action: UpdateAction, side: int, instrument: int, fill: Fill) -> None:
        """Publish a trade that names no order: an auction trade, or a trade with a hidden order."""
        if self._is_recorded:
            order_id = 0
            self._updates.append(
                BOOK_UPDATE.pack(
                    action, side, _RESERVED, instrument, order_id, fill.price, fill.quantity, fill.trade_id
                )
            )

    def phase(self, instrument: int, phase: int) -> None:
        """Publish an instrument's change of phase."""
        if self._is_recorded:
            self._phases.append((instrument, int(phase)))


def pack_update(action: UpdateAction, order: Order, quantity: int, trade_id: int = 0) -> bytes:
    """The book update about a displayed order."""
    return BOOK_UPDATE.pack(
        action, order.side, _RESERVED, order.instrument, order.order_id, order.price, quantity, trade_id
    )


def _with_shortfall(rejection: ReportRecord, shortfall: Shortfall) -> ReportRecord:
    """Put the funds needed and available into an INSUFFICIENT_FUNDS rejection, in its three unused fill fields."""
    if rejection.reason != Reason.INSUFFICIENT_FUNDS:
        return rejection
    trade_id, last_px, last_qty = shortfall_fields(shortfall.needed, shortfall.available)
    return replace(rejection, trade_id=trade_id, last_px=last_px, last_qty=last_qty)


def _with_booking(report: FullReport, booking: Booking) -> FullReport:
    """Add the fee, rounded up to a whole unit of notional, and the resulting position to a fill's report."""
    # Wrap the position around to fit its field.  Only a position from a damaged snapshot can be that large.
    position = (booking.position + _POSITIONS // 2) % _POSITIONS - _POSITIONS // 2
    fee = fee_of(booking.exact_fee, rate=1)
    return replace(report, fee=fee, fee_rounding=fee * WHOLE_RATE - booking.exact_fee, position=position)
