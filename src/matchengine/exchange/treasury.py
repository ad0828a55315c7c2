"""Executes the batches about money (assets, funding, busts, freezes, redemptions), and checks that none is lost.

The balances themselves are in the books, which place holds and settle fills as part of matching.
"""

from collections import Counter
from collections.abc import Callable, Generator, Iterator, Mapping, Sequence
from itertools import chain
from typing import Any, Final

from matchengine.exchange import levels
from matchengine.exchange.assets import AssetTable, do_rates_fit
from matchengine.exchange.bookings import Bookings
from matchengine.exchange.books import Books
from matchengine.exchange.busts import Busts, BustSetting
from matchengine.exchange.freezes import Freezes
from matchengine.exchange.full_reports import FullReport
from matchengine.exchange.funding import Funding
from matchengine.exchange.instruments import InstrumentTable
from matchengine.exchange.layout import (
    KIND_ASSET,
    KIND_BUST,
    KIND_FREEZE,
    KIND_FUNDING,
    KIND_FUNDING_GROUP,
    KIND_INSTRUMENT_ASSETS,
    KIND_PAYOUT,
    KIND_REDEMPTION,
)
from matchengine.exchange.money_codec import (
    MoneyOutcome,
    unpack_asset,
    unpack_bust,
    unpack_freeze,
    unpack_funding,
    unpack_funding_group,
    unpack_naming,
    unpack_payout,
    unpack_redemption,
)
from matchengine.exchange.redemptions import MarketControls, Redemptions
from matchengine.exchange.types import Reason

_UNPACK: Final[dict[int, Callable[[bytes], Any]]] = {
    KIND_ASSET: unpack_asset,
    KIND_INSTRUMENT_ASSETS: unpack_naming,
    KIND_FUNDING: unpack_funding,
    KIND_BUST: unpack_bust,
    KIND_FREEZE: unpack_freeze,
    KIND_FUNDING_GROUP: unpack_funding_group,
    KIND_REDEMPTION: unpack_redemption,
    KIND_PAYOUT: unpack_payout,
}
#: The feature levels of the batch kinds that were added after ``BALANCES``.
_LEVELS: Final = {
    KIND_FREEZE: levels.FREEZES,
    KIND_FUNDING_GROUP: levels.FUNDING_GROUPS,
    KIND_REDEMPTION: levels.REDEMPTIONS,
    KIND_PAYOUT: levels.REDEMPTIONS,
}
#: The number of balances that are verified per step.
_BALANCES_PER_STEP: Final = 8192


def _instruments_in(kind: int, requests: Any) -> set[int]:
    """The instruments that an unpacked batch is about."""
    if kind == KIND_INSTRUMENT_ASSETS:
        return {requests.instrument}
    if kind == KIND_BUST:
        reports, _cover = requests
        return {report.instrument for report in reports}
    return set()


class Treasury:
    """The assets, funding requests, frozen accounts, busted trades and redemptions.  Balances are in the books."""

    def __init__(self) -> None:
        self.assets = AssetTable()
        self.freezes = Freezes()
        self.funding = Funding(self.assets, self.freezes)
        self.busts = Busts()
        self.redemptions = Redemptions(self.assets, self.freezes, self.funding)

    def execute(
        self,
        kind: int,
        count: int,
        body: bytes,
        instruments: InstrumentTable,
        bookings: Bookings,
        controls: MarketControls,
    ) -> Generator[None, None, list[MoneyOutcome] | None]:
        """Execute a batch's body in steps; returns an outcome for each request.

        Returns None, and changes nothing, if the body is malformed or its kind needs a higher feature level.
        """
        if bookings.level < _LEVELS.get(kind, levels.BALANCES):
            return None
        try:
            requests = _UNPACK[kind](body)
        except ValueError:
            return None
        if count != (len(requests) if kind in (KIND_FUNDING, KIND_FUNDING_GROUP) else 1):
            return None
        if not _instruments_in(kind, requests).isdisjoint(controls.contracts):
            return [MoneyOutcome(Reason.NOT_FOR_CONTRACTS)]
        if kind == KIND_ASSET:
            symbol, decimals = requests
            return [self.assets.define(symbol, decimals, bookings.level)]
        if kind == KIND_INSTRUMENT_ASSETS:
            return [MoneyOutcome(self.assets.name(requests, instruments, bookings.books), requests.instrument)]
        if kind == KIND_BUST:
            setting = BustSetting(instruments, bookings, self.funding.reserved, controls.run_ahead)
            reports, cover = requests
            return [(yield from self._bust(reports, cover, setting))]
        if kind == KIND_REDEMPTION:
            terms, accounts = requests
            return [(yield from self.redemptions.redeem(terms, accounts, bookings, controls))]
        if kind == KIND_PAYOUT:
            asset, accounts = requests
            return [(yield from self.redemptions.pay_out(asset, accounts, bookings, controls))]
        if kind == KIND_FREEZE:
            account, is_frozen = requests
            return [self.freezes.execute(account, is_frozen=is_frozen)]
        execute = self.funding.execute_group if kind == KIND_FUNDING_GROUP else self.funding.execute_each
        return (yield from execute(requests, bookings))

    def _bust(
        self, reports: Sequence[FullReport], cover: int | None, setting: BustSetting
    ) -> Generator[None, None, MoneyOutcome]:
        if cover in self.freezes.accounts:
            return MoneyOutcome(Reason.ACCOUNT_FROZEN, account=cover)
        for report in reports:
            named = setting.instruments.get(report.instrument) and setting.bookings.books.assets(report.instrument)
            if named and self.assets.has_retired(named):
                retired = named.base if named.base in self.assets.redemptions else named.quote
                return MoneyOutcome(Reason.ASSET_RETIRED, asset=retired)
        return (yield from self.busts.execute(reports, cover, setting))

    def freeze(self, level: int) -> Iterator[bytes]:
        """Copy the state, and return it in snapshot format, in chunks that any thread may read."""
        freezes = (self.freezes.pack(),) if level >= levels.FREEZES else ()
        redemptions = self.redemptions.freeze() if level >= levels.REDEMPTIONS else ()
        return chain(self.assets.freeze(), self.funding.freeze(), (self.busts.pack(),), freezes, redemptions)

    def load(self, level: int, take: Callable[[int], bytes], last_trade_id: int) -> None:
        """Load the output of :meth:`freeze`; ``take(n)`` reads n bytes.  Raises ValueError for invalid data."""
        self.assets.load(level, take)
        self.funding.load(take)
        self.busts.load(take, last_trade_id)
        if level >= levels.FREEZES:
            self.freezes.load(take)
        if level >= levels.REDEMPTIONS:
            self.redemptions.load(take)

    def verify(self, instruments: InstrumentTable, books: Books, in_futures: Mapping[int, int]) -> Iterator[None]:
        """Raise ValueError unless the books agree with assets and withdrawals; it yields after each piece of work.

        Each asset must be conserved, counting the pots of redemptions and the money ``in_futures``, by asset.  No
        balance may be negative, and the reserved amounts must equal the open withdrawals.
        """
        for instrument in instruments.all():
            named = books.assets(instrument.number)
            if named is not None and (
                named != self.assets.fitted(named, instrument)
                or named.base == named.quote
                or not do_rates_fit(books, instrument.number, named)
            ):
                raise ValueError(f"instrument {instrument.number} cannot have {named}")
        withdrawn: Counter[tuple[int, int]] = Counter()
        for each in self.funding.open_withdrawals():
            withdrawn[each.account, each.asset] += each.amount
        self.redemptions.verify(books)
        pots = self.redemptions.pots()
        totals = {asset: in_futures.get(asset, 0) + pots[asset] for asset in self.assets.totals}
        for place, (account, asset, free, locked, reserved) in enumerate(books.all_balances(), 1):
            is_sound = free >= 0 and locked >= reserved == withdrawn.pop((account, asset), 0)
            if not is_sound or asset not in totals:
                raise ValueError(
                    f"account {account} cannot have {free} + {locked} of asset {asset}, {reserved} reserved"
                )
            totals[asset] += free + locked
            if not place % _BALANCES_PER_STEP:
                yield
        for account, asset in withdrawn:
            raise ValueError(f"account {account} has nothing of asset {asset} reserved for its withdrawals")
        for asset, total in totals.items():
            if total != (expected := self.assets.totals[asset]):
                raise ValueError(
                    f"the accounts have {total} of asset {asset}, of which {expected} was paid in and not out"
                )
