"""Checks the movements of redemptions, for :mod:`.money_audit`.

Reports do not show a redemption's price.  But the pot is the worth of all units, rounded down, so a holder's share of
the pot bounds its payment to within one smallest unit.
"""

from collections import Counter
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass

from matchengine.exchange.movements import Movement
from matchengine.exchange.queries import Redemption


@dataclass(slots=True)
class _Pot:
    """The ``payer`` has put ``whole`` aside for ``units`` of the asset, and ``left`` of it has not been paid."""

    payer: int
    currency: int
    units: int
    whole: int
    left: int


class RedemptionAudit:
    """Follows the pots.  ``totals`` has the sum of the balances by asset, and ``owned(account, asset)`` one of them."""

    def __init__(self, totals: Mapping[int, int], owned: Callable[[int, int], int]) -> None:
        self._totals = totals
        self._owned = owned
        #: By the number of the redeemed asset.
        self._pots: dict[int, _Pot] = {}
        # Of the current batch, by redeemed asset and account.
        self._destroyed = Counter[tuple[int, int]]()
        self._paid = Counter[tuple[int, int]]()

    def begin_with(self, unfinished: Iterable[Redemption]) -> None:
        """Start from the redemptions of a snapshot."""
        for each in unfinished:
            self._pots[each.asset] = _Pot(each.payer, each.currency, each.units, each.paid + each.pot, each.pot)

    def in_pots(self, currency: int) -> int:
        """How much of an asset is set aside for holders."""
        return sum(pot.left for pot in self._pots.values() if pot.currency == currency)

    def add(self, row: Movement) -> str:
        """Note a movement of the kind REDEMPTION, which the balances already include; returns a fault, or ""."""
        redeemed = row.number
        pot = self._pots.get(redeemed)
        if row.asset == redeemed:
            self._destroyed[redeemed, row.account] -= row.amount
            return "it leaves units of the redeemed asset" if self._owned(row.account, redeemed) else ""
        if pot is None and row.amount < 0:
            units = self._totals[redeemed] - self._owned(row.account, redeemed)
            self._pots[redeemed] = _Pot(row.account, row.asset, units, -row.amount, -row.amount)
            return ""
        if pot is None or row.asset != pot.currency or not 0 < row.amount <= pot.left:
            return f"the pot of asset {redeemed} cannot pay {row.amount} of asset {row.asset}"
        pot.left -= row.amount
        self._paid[redeemed, row.account] += row.amount
        return ""

    def end_batch(self) -> str:
        """Check the payments of the batch, and the pots of the assets that are gone; returns a fault, or ""."""
        touched = self._destroyed.keys() | self._paid.keys()
        for redeemed, account in touched:
            pot = self._pots.get(redeemed)
            if pot is None or account == pot.payer:
                continue
            units = self._destroyed[redeemed, account]
            paid = self._paid[redeemed, account]
            is_share = units * pot.whole < (paid + 1) * pot.units and paid * pot.units < units * (pot.whole + 1)
            if not is_share:
                return (
                    f"asset {redeemed}: account {account} was paid {paid} for {units} units, "
                    f"but all {pot.units} units are worth {pot.whole}"
                )
        self._destroyed.clear()
        self._paid.clear()
        for redeemed in {redeemed for redeemed, _ in touched if not self._totals[redeemed]}:
            if (pot := self._pots.pop(redeemed, None)) and pot.left:
                return f"asset {redeemed}: all units are destroyed, but {pot.left} is left in its pot"
        return ""
