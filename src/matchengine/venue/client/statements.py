"""The statement of an account for a period, from pages of its movements.

Rules of this file.  Amounts are added as whole numbers of their asset's unit, because Decimal would round them.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import AsyncIterable, Awaitable, Callable, Sequence
from typing import Final

import msgspec

from matchengine.exchange.decimals import format_units
from matchengine.v1 import exchange_pb2 as pb
from matchengine.v1.journal_pb2 import Movement, MovementPage

#: In the order of the fields of a line.  A withdrawal that is reserved or voided changes no balance.
_KINDS: Final = (
    pb.CHANGE_KIND_DEPOSIT,
    pb.CHANGE_KIND_WITHDRAWAL_POSTED,
    pb.CHANGE_KIND_TRANSFER,
    pb.CHANGE_KIND_TRADE,
    pb.CHANGE_KIND_FEE,
    pb.CHANGE_KIND_BUST,
    pb.CHANGE_KIND_COVER,
)


class StatementLine(msgspec.Struct, frozen=True):
    """One asset in a statement, as decimal strings: ``opening`` plus the seven sums is ``closing``.

    Balances are free and locked together.  A sum is below 0 if the account has given more than it has got.
    """

    account: int
    asset: str
    opening: str
    deposits: str
    withdrawals: str
    transfers: str
    trades: str
    fees: str
    busts: str
    covers: str
    closing: str


async def statement(
    account: int,
    assets: Sequence[pb.Asset],
    balances: Sequence[pb.Balance],
    period: AsyncIterable[MovementPage],
    first_later: Callable[[str], Awaitable[Sequence[Movement]]],
) -> list[StatementLine]:
    """A line for each of ``assets`` that has a balance or a movement in the period.

    ``balances`` have been read before ``period``.  ``first_later(asset)`` finds the first movement behind it, if any.
    """
    openings, sums = dict[str, int](), Counter[tuple[str, int]]()
    async for page in period:
        for row in page.movements:
            openings.setdefault(row.asset, _before(row))
            sums[row.asset, row.kind] += _units(row.amount)
    present, lines = {each.asset: _units(each.free) + _units(each.locked) for each in balances}, []
    for asset in assets:
        if (opening := openings.get(asset.symbol)) is None:
            later = await first_later(asset.symbol)
            if not (opening := _before(later[0]) if later else present.get(asset.symbol, 0)):
                continue
        amounts = [opening, *(sums[asset.symbol, kind] for kind in _KINDS)]
        texts = (format_units(amount, asset.decimals) for amount in (*amounts, sum(amounts)))
        lines.append(StatementLine(account, asset.symbol, *texts))
    return lines


def _before(row: Movement) -> int:
    return _units(row.balance) - _units(row.amount)


def _units(amount: str) -> int:
    """Nodes write all decimals of the asset."""
    return int(amount.replace(".", ""))
