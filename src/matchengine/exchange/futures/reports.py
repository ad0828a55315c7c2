"""Report: collects what the books report for the pieces of a batch, and writes the house's own reports."""

from collections import Counter
from typing import Final

from msgspec.structs import replace

from matchengine.exchange.books import BatchOutcome, Books, answer_in_chunks, in_chunks
from matchengine.exchange.codec import (
    REPORT_BYTES,
    CommandRecord,
    shortfall_fields,
)
from matchengine.exchange.full_reports import (
    CHOICES,
    FUTURES,
    MAX_FULL_BYTES,
    WAITS,
    FullReport,
    FuturesPart,
    unpack_full_report,
)
from matchengine.exchange.futures.state import State
from matchengine.exchange.futures.wallets import SIGN, ConditionalOrder, Position, Wallet
from matchengine.exchange.types import (
    AMENDMENTS,
    SHORTFALL_REASONS,
    CommandType,
    ExecType,
    FuturesEvent,
    FuturesFlag,
    OrdStatus,
    Reason,
)

#: A futures part makes no record longer than this.
_MAX_RECORD_BYTES: Final = MAX_FULL_BYTES + FUTURES.size
_ISOLATED: Final = int(FuturesFlag.ISOLATED)
_HEDGE_MODE: Final = int(FuturesFlag.HEDGE_MODE)


class Reports:
    """``command`` is the position in its batch of the command under way."""

    def __init__(self, state: State, books: Books, *, is_recorded: bool) -> None:
        self._state = state
        self._books = books
        self._is_recorded = is_recorded
        #: How many of the house's own reports have had each reason.
        self.reasons: Counter[int] = Counter()
        self.begin(0)

    def begin(self, index: int) -> None:
        """Begin with the batch of a log entry."""
        self.command = 0
        self.index = index
        self._notices: list[bytes] = []
        self._answer: list[bytes] = []
        self._full_reports: list[bytes] = []
        self._updates: list[bytes] = []
        self._phases: list[tuple[int, int]] = []
        self._sequences: dict[int, tuple[int, int]] = {}

    def end_notices(self) -> None:
        """The reports so far have come about by time, and are no part of the answer."""
        self._notices += self._answer
        self._answer = []

    def finish(self) -> BatchOutcome:
        """Hand out what the batch has caused."""
        outcome = BatchOutcome(
            answer=answer_in_chunks(self._answer, self._state.time),
            notices=answer_in_chunks(self._notices, self._state.time) if self._notices else (),
            full_reports=in_chunks(self._full_reports, _MAX_RECORD_BYTES),
            updates=in_chunks(self._updates, max(map(len, self._updates), default=1)),
            phases=self._phases,
            sequences=[(instrument, before, now) for instrument, (before, now) in self._sequences.items()],
        )
        self.begin(0)
        return outcome

    # --- what the books have written ---------------------------------------------------------

    def add(self, record: bytes, *, is_in_answer: bool = True) -> None:
        """Add a packed report, which is a full one if the exchange is recorded."""
        if is_in_answer:
            self._answer.append(record[:REPORT_BYTES])
        if self._is_recorded:
            self._full_reports.append(record)

    def add_market_data(self, piece: BatchOutcome) -> None:
        """Add all but the reports of a piece."""
        self._updates += piece.updates
        self._phases += piece.phases
        for instrument, before, now in piece.sequences:
            first, _ = self._sequences.get(instrument, (before, now))
            self._sequences[instrument] = first, now

    # --- the house's own reports -------------------------------------------------------------

    def write(self, report: FullReport, *, is_in_answer: bool = True) -> None:
        """Add a report, with the place of the command under way."""
        if report.reason:
            self.reasons[report.reason] += 1
        placed = replace(report, command=self.command, index=self.index, exchange_time=self._state.time)
        self.add(placed.pack(), is_in_answer=is_in_answer)

    def next_sequence(self, account: int) -> int:
        """Count a report to an account, and return its number."""
        return self._books.next_sequence(account)

    def event(
        self, event: FuturesEvent, subject: Wallet | Position, amount: int = 0, command: CommandRecord | None = None
    ) -> None:
        """Tell an account what has happened to its wallet or a position; only a ``command`` gets it in the answer."""
        if isinstance(subject, Position):
            account = subject.wallet.account
            instrument = subject.contract.number
            part = position_part(subject, amount=amount)
        else:
            account = subject.account
            instrument = 0
            part = self._wallet_part(subject, amount)
        report = FullReport(
            exec_type=ExecType.MOVEMENT,
            ord_status=event,
            instrument=instrument,
            account=account,
            sequence=self.next_sequence(account),
            futures=part,
        )
        if command is not None:
            # A leader finds the full report by its short form, which therefore has to tell two commands apart.
            report = replace(report, side=command.side, price=command.price, leaves_qty=command.quantity)
        self.write(report, is_in_answer=command is not None)

    def _wallet_part(self, wallet: Wallet, amount: int) -> FuturesPart:
        return FuturesPart(
            flags=_HEDGE_MODE if wallet.is_hedged else 0,
            asset=self._state.any_contract().asset.number,
            amount=amount,
            wallet=wallet.total,
            cross_wallet=wallet.cross,
        )

    def reject(self, command: CommandRecord, reason: Reason, shortfall: tuple[int, int] = (0, 0)) -> None:
        """Reject a command that is about no open order; ``shortfall`` is what it needs and what is available."""
        is_amendment = command.type in AMENDMENTS
        report = FullReport(
            exec_type=ExecType.CANCEL_REJECTED if is_amendment else ExecType.REJECTED,
            ord_status=OrdStatus.REJECTED,
            instrument=command.instrument,
            account=command.account,
        )
        if command.type == CommandType.NEW:
            report = replace(
                report,
                side=command.side if command.side in SIGN else 0,
                price=command.price,
                order_qty=command.quantity,
                entry_time=self._state.time,
                ord_type=command.ord_type,
                time_in_force=command.time_in_force,
                flags=command.flags & CHOICES,
                attributes=command.attributes,
            )
        self._write_rejection(report, command, reason, shortfall)

    def reject_amendment(
        self, command: CommandRecord, status: bytes, reason: Reason, shortfall: tuple[int, int] = (0, 0)
    ) -> None:
        """Reject a CANCEL, REDUCE or REPLACE of the open order that has this packed ``status``."""
        report = replace(unpack_full_report(status), exec_type=ExecType.CANCEL_REJECTED, futures=None)
        self._write_rejection(report, command, reason, shortfall)

    def _write_rejection(
        self, report: FullReport, command: CommandRecord, reason: Reason, shortfall: tuple[int, int]
    ) -> None:
        report = replace(
            report,
            reason=reason,
            cl_ord_id=command.cl_ord_id,
            orig_cl_ord_id=command.orig_cl_ord_id,
            text_id=self._books.text(command.account, command.cl_ord_id),
            orig_text_id=self._books.text(command.account, command.orig_cl_ord_id),
        )
        if reason in SHORTFALL_REASONS:
            trade_id, last_px, last_qty = shortfall_fields(*shortfall)
            report = replace(report, trade_id=trade_id, last_px=last_px, last_qty=last_qty)
        self.write(report)


def position_part(
    position: Position, *, flags: int = 0, linked_order_id: int = 0, amount: int = 0, fee: int = 0
) -> FuturesPart:
    """The state of a position and its wallet now, for a report about it or about one of its orders."""
    wallet = position.wallet
    if position.is_isolated:
        flags |= _ISOLATED
    if wallet.is_hedged:
        flags |= _HEDGE_MODE
    return FuturesPart(
        flags=flags,
        position_side=position.side,
        leverage=position.leverage,
        asset=position.contract.asset.number,
        linked_order_id=linked_order_id,
        mark=position.contract.mark,
        amount=amount,
        fee=fee,
        wallet=wallet.total,
        cross_wallet=wallet.cross,
        isolated_wallet=position.isolated_wallet,
        position=position.lots,
        cost=position.cost,
        break_even_cost=position.break_even_cost,
        unrealized_profit=position.unrealized_profit(),
        realized_profit=position.realized_profit,
    )


def conditional_report(order: ConditionalOrder, exec_type: int) -> FullReport:
    """A report that shows a conditional order as it waits."""
    command = order.command
    flags = order.flags | FuturesFlag.CONDITIONAL
    return FullReport(
        exec_type=exec_type,
        ord_status=OrdStatus.NEW,
        side=command.side,
        instrument=command.instrument,
        account=command.account,
        order_id=order.order_id,
        cl_ord_id=command.cl_ord_id,
        price=command.price,
        leaves_qty=command.quantity,
        order_qty=command.quantity,
        entry_time=order.entry_time,
        ord_type=command.ord_type,
        time_in_force=command.time_in_force,
        flags=command.flags | WAITS,
        attributes=command.attributes,
        text_id=order.text_id,
        futures=position_part(order.position, flags=flags),
    )
