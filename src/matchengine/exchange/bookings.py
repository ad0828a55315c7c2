"""Posts the balance changes that the engine makes outside matching: funding, busts and futures transfers.

Rules of this file.  A balance changes here only through a full report's movements, so the journal accounts for every
unit.
"""

from msgspec.structs import replace

from matchengine.exchange.books import Books
from matchengine.exchange.full_reports import BalancePart, FullReport, MovementPart
from matchengine.exchange.movements import movements
from matchengine.exchange.types import ExecType


def movement_report(
    account: int, asset: int, movement: MovementPart, *, command: int = 0, instrument: int = 0, trade_id: int = 0
) -> FullReport:
    """A report of the type MOVEMENT, for :meth:`Bookings.book`."""
    return FullReport(
        ExecType.MOVEMENT, 0, command=command, instrument=instrument, account=account, trade_id=trade_id,
        balance=BalancePart(asset, 0, 0), movement=movement,
    )  # fmt: skip


class Bookings:
    """The postings of one batch, made at the feature level ``level``, exchange time ``time`` and log ``index``."""

    def __init__(self, books: Books, level: int, time: int, index: int) -> None:
        self.books = books
        self.level = level
        self._time = time
        self._index = index
        #: The packed full reports.  Even for the largest batch they take less than 1 MiB.
        self.reports: list[bytes] = []

    def book(self, report: FullReport) -> None:
        """Post the movements of a validated report, and record the report with its sequence number and balances."""
        books, account = self.books, report.account
        sequence = books.next_sequence(account)
        for row in movements(report):
            books.post(account, row.asset, row.amount - row.reserved, row.reserved)
        balance, settlement = report.balance, report.settlement
        if balance is not None:
            behind = books.balance(account, balance.asset)
            balance = BalancePart(balance.asset, behind.free, behind.locked)
        if settlement is not None:
            behind = books.balance(account, settlement.received_asset)
            settlement = replace(settlement, free=behind.free, locked=behind.locked)
        place = {"sequence": sequence, "index": self._index, "exchange_time": self._time}
        self.reports.append(replace(report, **place, balance=balance, settlement=settlement).pack())
