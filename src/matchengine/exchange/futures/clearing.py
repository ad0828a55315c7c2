"""Clear: lets the books execute a piece of a batch, and books what they report about contracts.

Rules of this file.  Every report of the books about a contract passes through :meth:`Clearing.follow`, so the house's
orders are always those of the books.  While a piece is followed, the house writes no report of its own, because the
books have already numbered the rest of the piece.
"""

from collections.abc import Generator, Iterable, Iterator
from itertools import chain
from typing import Final

from msgspec.structs import replace

from matchengine.exchange.books import BatchOutcome, Books, Clearance
from matchengine.exchange.codec import (
    ANSWER_HEADER_BYTES,
    REPORT_BYTES,
    CommandRecord,
    ReportRecord,
    pack_batch,
    unpack_report,
)
from matchengine.exchange.full_reports import split_full_reports, unpack_full_report, with_futures
from matchengine.exchange.futures import solvency
from matchengine.exchange.futures.reports import Reports, position_part
from matchengine.exchange.futures.state import ContractMarket, State
from matchengine.exchange.futures.wallets import BookOrder, Position
from matchengine.exchange.layout import KIND_ORDERS
from matchengine.exchange.types import CommandType, ExecType, FuturesEvent, Reason

#: The kernel does so much work in the time that the house needs between two places where it can pause.
WORK_PER_YIELD: Final = 128

_FILL: Final = int(ExecType.TRADE)
_MOVEMENT: Final = int(ExecType.MOVEMENT)
_ALL_CANCELED: Final = int(ExecType.ALL_CANCELED)
_CANCEL_REJECTED: Final = int(ExecType.CANCEL_REJECTED)


class Clearing:
    """The house's only way to the orders in the books."""

    def __init__(self, state: State, books: Books, reports: Reports) -> None:
        self._state = state
        self._books = books
        self._reports = reports
        #: Of the piece that is followed: its last trade, and its fees by the accounts that get them.
        self._trade_id = 0
        self._fees: dict[int, int] = {}
        #: For each account, an isolated position whose fill in that piece may have left a debt.
        self._isolated: dict[int, Position] = {}

    def match(
        self, records: bytes, kind: int = KIND_ORDERS, clearance: Clearance | None = None
    ) -> Generator[None, None, BatchOutcome]:
        """Let the books execute command records.  Unless they reject all, the caller has to follow the result."""
        batch = pack_batch(records, kind)
        if clearance:
            self._books.begin_cleared(batch, self._state.time, self._reports.index, clearance)
        else:
            self._books.begin(batch, self._state.time, self._reports.index)
        while not self._books.step(WORK_PER_YIELD):
            yield
        return self._books.finish()

    def pass_on(self, records: bytes, kind: int = KIND_ORDERS) -> Iterator[None]:
        """Let the books execute commands of the batch as they are, beginning with the command under way."""
        yield from self.follow((yield from self.match(records, kind)))

    def reduce(self, reductions: Iterable[tuple[BookOrder, int]], reason: Reason) -> Generator[None, None, int]:
        """Take this many lots off each order, or without a reason all of them; returns the number of orders."""
        records = []
        for order, lots in reductions:
            account = order.position.wallet.account
            kind = CommandType.REDUCE if reason else CommandType.CANCEL
            records.append(CommandRecord(kind, account=account, orig_cl_ord_id=order.cl_ord_id, quantity=lots).pack())
            yield
        if records:
            yield from self.follow((yield from self.match(b"".join(records))), reason=reason)
        return len(records)

    def cancel(self, orders: Iterable[BookOrder], reason: Reason = Reason.NONE) -> Generator[None, None, int]:
        """Cancel orders, without a reason if their account has asked for that; returns their number."""
        return self.reduce(((order, order.leaves) for order in orders), reason)

    def follow(
        self,
        piece: BatchOutcome,
        entered: BookOrder | None = None,
        *,
        reason: Reason | None = None,
        more_canceled: int = 0,
    ) -> Iterator[None]:
        """Book the reports of a piece, and add them to those of the batch.

        ``entered`` is the order that the piece has added.  With a ``reason``, the piece is the house's own, and belongs
        to the command under way.  ``more_canceled`` orders of the house count in the report of a mass cancellation.
        """
        markets = self._state.markets
        first_command = self._reports.command
        for written in _records(piece):
            report = unpack_report(written)
            record = written
            if reason == Reason.NONE:
                record = _of_mass_cancel(record, first_command)
            elif reason:
                record = _restated(record, command=first_command, reason=reason)
            elif first_command:
                record = _restated(record, command=first_command + report.command)
            if more_canceled and report.exec_type == _ALL_CANCELED:
                record = _restated(record, cum_qty=report.cum_qty + more_canceled)
            changes_order = report.order_id and report.exec_type != _CANCEL_REJECTED
            if changes_order and report.instrument in markets:
                market = markets[report.instrument]
                if report.exec_type == _FILL and report.last_px != market.contract.last_price:
                    yield from self._state.set_last_price(market, report.last_px)
                record = self._book(market, report, record, entered)
            self._reports.add(record, is_in_answer=report.exec_type != _MOVEMENT)
            yield
        self._reports.add_market_data(piece)
        self._pay_fees()
        yield from self._cover_debts()

    def _book(self, market: ContractMarket, report: ReportRecord, record: bytes, entered: BookOrder | None) -> bytes:
        """Book a report about an order in a contract; returns its record with the futures part."""
        state = self._state
        order = state.orders.get(report.order_id)
        if order is None:
            assert entered is not None
            order = state.orders[report.order_id] = entered
            order.order_id = report.order_id
            state.keep_position(order.position).orders[report.order_id] = order
        position = order.position
        position.restate(order, report.price, report.leaves_qty)
        order.cl_ord_id = report.cl_ord_id
        order.cum = report.cum_qty
        if not order.leaves:
            del state.orders[report.order_id]
            del position.orders[report.order_id]
        elif not market.contract.is_mark_last_price:
            state.note_exposure(position.wallet)
        state.note_orders(position)
        profit, fee = self._book_fill(market, order, report) if report.exec_type == _FILL else (0, 0)
        if len(record) == REPORT_BYTES:
            return record
        part = position_part(position, flags=order.flags, linked_order_id=order.linked_order_id, amount=profit, fee=fee)
        return with_futures(record, part)

    def _book_fill(self, market: ContractMarket, order: BookOrder, fill: ReportRecord) -> tuple[int, int]:
        contract = market.contract
        terms = contract.terms
        # The taker's report comes first.
        is_maker = fill.trade_id == self._trade_id
        self._trade_id = fill.trade_id
        rate = contract.maker_fee(fill.account) if is_maker else contract.taker_fee(fill.account)
        profit, fee = self._state.book_fill(order.position, fill.side, fill.last_px, fill.last_qty, rate)
        if fee:
            self._fees[terms.fee_account] = self._fees.get(terms.fee_account, 0) + fee
        position = order.position
        if self._state.is_fair and position.is_isolated and solvency.applies_to(position):
            self._isolated[position.wallet.account] = position
        return profit, fee

    def _cover_debts(self) -> Iterator[None]:
        for filled in self._isolated.values():
            for position, amount in solvency.margin_moves(filled.wallet, filled.contract):
                self._state.isolate(position, amount)
                self._reports.event(FuturesEvent.MARGIN_MOVED, position, amount)
            yield
        self._isolated.clear()

    def _pay_fees(self) -> None:
        for account, fees in self._fees.items():
            wallet = self._state.keep_wallet(self._state.wallet(account))
            self._state.credit_unearned(wallet, fees)
            self._reports.event(FuturesEvent.FEE, wallet, fees)
        self._fees.clear()


def first_report(piece: BatchOutcome) -> ReportRecord:
    """The first report in the answer to a command that has one."""
    return unpack_report(next(_short_records(piece.answer)))


def _records(piece: BatchOutcome) -> Iterator[bytes]:
    """All reports of a piece: the full ones if the books record them."""
    if piece.full_reports:
        return chain.from_iterable(map(split_full_reports, piece.full_reports))
    return chain(_short_records(piece.notices), _short_records(piece.answer))


def _short_records(answer: tuple[bytes, ...]) -> Iterator[bytes]:
    start = ANSWER_HEADER_BYTES
    for chunk in answer:
        for at in range(start, len(chunk), REPORT_BYTES):
            yield chunk[at : at + REPORT_BYTES]
        start = 0


def _of_mass_cancel(record: bytes, command: int) -> bytes:
    """The report of the house's own CANCEL, as a part of a mass cancellation, which names no order."""
    if len(record) == REPORT_BYTES:
        return _restated(record, command=command, orig_cl_ord_id=0)
    return replace(unpack_full_report(record), command=command, orig_cl_ord_id=0, orig_text_id="").pack()


def _restated(record: bytes, **fields: int) -> bytes:
    """A short or full report with other values in its first part."""
    return replace(unpack_report(record), **fields).pack() + record[REPORT_BYTES:]
