"""Turns full reports into ledger rows, which feeds, statements, exports and the audit all use.

Rules of this file.  An account's rows in an asset add up to its balance, free plus locked.  The rows with one trade id
add up to 0 in each asset, and so do the two rows of a transfer.  A deposit, a posted withdrawal, a redemption and
a transfer to or from a futures wallet have no offsetting row, because the money enters or leaves the spot balances.  An
order's hold is not a movement: it only shifts funds between free and locked.
"""

from struct import Struct
from typing import Final

import msgspec

from matchengine.exchange.full_reports import BalancePart, FullReport, MovementPart, SettlementPart, pack_amount
from matchengine.exchange.types import ExecType, MovementKind

#: account, asset, instrument, other account, sequence, index, exchange time, order id, trade id, number,
#: amount, balance, reserved, kind, 1 if there is another account, length of the source's name, the source's name
MOVEMENT_ROW: Final = Struct("<IIIIQQqQQQ16s16s16sBBB5x16s")

_BETWEEN_ACCOUNTS: Final = (MovementKind.TRANSFER, MovementKind.FEE, MovementKind.COVER)
#: The factors that turn a withdrawal report's amount into its row's ``amount`` and ``reserved``.
_WITHDRAWALS: Final[dict[int, tuple[int, int]]] = {
    MovementKind.WITHDRAWAL_RESERVED: (0, -1),
    MovementKind.WITHDRAWAL_POSTED: (1, 1),
    MovementKind.WITHDRAWAL_VOIDED: (0, -1),
}


class Movement(msgspec.Struct, frozen=True, gc=False, repr_omit_defaults=True):
    """One change of one balance, in the asset's smallest unit; ``kind`` is a :class:`~.types.MovementKind`.

    ``amount`` is the change of free plus locked, so it is 0 if a withdrawal is reserved or voided; ``reserved`` is the
    change of the amount that withdrawals have locked.  ``free`` and ``locked`` are the balance after this change.
    The fields from ``sequence`` to ``trade_id`` are copied from the full report that records the change.  ``source``
    and ``number`` identify a deposit, a transfer or a withdrawal; in a redemption, they are the symbol and the number
    of the redeemed asset.
    """

    account: int
    asset: int
    kind: int
    amount: int
    free: int
    locked: int
    sequence: int
    index: int
    exchange_time: int
    instrument: int
    order_id: int
    trade_id: int
    reserved: int = 0
    other_account: int | None = None
    source: str = ""
    number: int = 0

    def pack(self) -> bytes:
        """Return it as a :data:`MOVEMENT_ROW`."""
        amounts = map(pack_amount, (self.amount, self.free + self.locked, self.reserved))
        source = self.source.encode()
        return MOVEMENT_ROW.pack(
            self.account, self.asset, self.instrument, self.other_account or 0,
            self.sequence, self.index, self.exchange_time, self.order_id, self.trade_id, self.number,
            *amounts, self.kind, self.other_account is not None, len(source), source,
        )  # fmt: skip


def movements(report: FullReport) -> list[Movement]:
    """The rows of a report, in their order; most reports have none.

    If a trade was settled in assets, each of its fill and bust reports has a row for the amount paid, a row for the
    amount received, and a row for the fee unless that is 0.  A report of the type MOVEMENT has one row, unless it is a
    futures event.
    """
    if report.balance is not None and report.settlement is not None:
        return _settled(report, report.balance, report.settlement)
    if report.balance is not None and report.movement is not None:
        return [_moved(report, report.balance, report.movement)]
    return []


def _references(report: FullReport) -> tuple[int, int, int, int, int, int]:
    return report.sequence, report.index, report.exchange_time, report.instrument, report.order_id, report.trade_id


def _moved(report: FullReport, balance: BalancePart, moved: MovementPart) -> Movement:
    amount, reserved = (factor * moved.amount for factor in _WITHDRAWALS.get(moved.kind, (1, 0)))
    other = moved.other_account if moved.kind in _BETWEEN_ACCOUNTS else None
    return Movement(
        report.account, balance.asset, moved.kind, amount, balance.free, balance.locked,
        *_references(report), reserved, other, moved.source, moved.number,
    )  # fmt: skip


def _settled(report: FullReport, paying: BalancePart, settled: SettlementPart) -> list[Movement]:
    is_bust = report.exec_type == ExecType.TRADE_CANCEL
    kind = MovementKind.BUST if is_bust else MovementKind.TRADE
    changes = [(paying.asset, kind, -settled.paid), (settled.received_asset, kind, settled.received)]
    if settled.fee:
        # In a bust, a fee refund comes first: the party may need it to pay, and no row may show a negative balance.
        changes.insert(0 if is_bust and settled.fee < 0 else 2, (settled.fee_asset, MovementKind.FEE, -settled.fee))
    # The report has only the final balances, so work backwards to find the balance after each row.
    behind = {paying.asset: (paying.free, paying.locked), settled.received_asset: (settled.free, settled.locked)}
    rows, references = [], _references(report)
    for asset, why, amount in reversed(changes):
        free, locked = behind[asset]
        rows.append(Movement(report.account, asset, why, amount, free, locked, *references))
        behind[asset] = free - amount, locked
    return rows[::-1]
