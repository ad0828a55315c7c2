"""Redemptions: an asset's markets end, its holders are paid, and its units are destroyed.

One entry for all holders would stall every other market.  So the first entry decides: it retires the asset, halts its
markets, and moves what the holders are owed from the payer into a pot.  That entry and each later payout then do a
bounded part of the work: first they cancel orders and delist, then they fold positions into :mod:`.redeemed_profits`,
and then they pay the accounts that they name.  The leader names them, so that no entry has to search all holders.

Rules of this file.  Only the decision can be refused, and a refusal changes nothing.  From the decision on, only a
payout changes what an account owns of the asset, so the pot covers all payments.  An account is paid in the entry that
destroys its units, so naming it again pays nothing.  Each payment is rounded down, and the payer gets back what is left
of the pot.  The payer's own units are destroyed without a payment.
"""

from collections import Counter
from collections.abc import Callable, Collection, Generator, Iterator, Sequence
from functools import partial
from itertools import batched, chain
from struct import Struct
from typing import Final, NamedTuple

from msgspec.structs import replace

from matchengine.exchange.assets import AssetTable
from matchengine.exchange.bookings import Bookings, movement_report
from matchengine.exchange.books import Books
from matchengine.exchange.busts import RunAhead
from matchengine.exchange.codec import (
    BATCH_HEADER_BYTES,
    COMMAND_BYTES,
    CommandRecord,
    instruments_with_rule,
    pack_batch,
    pack_setting,
)
from matchengine.exchange.decimals import REDEMPTION_DECIMALS
from matchengine.exchange.freezes import Freezes
from matchengine.exchange.full_reports import MovementPart
from matchengine.exchange.funding import Funding
from matchengine.exchange.layout import KIND_RULES, MAX_ACCOUNTS
from matchengine.exchange.money_codec import MoneyOutcome, RedemptionTerms, pack_payout
from matchengine.exchange.queries import Redemption
from matchengine.exchange.redeemed_profits import RedeemedProfits
from matchengine.exchange.redemption_table import RECORD, unpack_record
from matchengine.exchange.types import MAX_AMOUNT_UNITS, CommandType, MovementKind, Phase, Reason, Rule

#: The accounts that the leader names in one entry.  Paying them takes a few milliseconds.
HOLDERS_PER_ENTRY: Final = 500
#: The orders that one entry cancels, besides their OCO legs.  All replicas must agree on this number.
ORDERS_PER_ENTRY: Final = 4096
#: The positions that one entry folds.  All replicas must agree on this number too.
POSITIONS_PER_ENTRY: Final = 1000

_HOLDERS_PER_STEP: Final = 128
_COUNT: Final = Struct("<I")


class MarketControls(NamedTuple):
    """What a redemption needs of the engine.  ``cancel_ahead(batch, reason, most)`` executes a mass cancel."""

    contracts: Collection[int]
    #: The one asset of all contracts, or 0 if there are none.
    contract_asset: int
    run_ahead: RunAhead
    cancel_ahead: Callable[[bytes, Reason, int], Generator[None]]
    delist: Callable[[int], None]


class Redemptions:
    """Executes redemptions, and keeps their records in ``assets``."""

    def __init__(self, assets: AssetTable, freezes: Freezes, funding: Funding) -> None:
        self._assets = assets
        self._freezes = freezes
        self._funding = funding
        self._records = assets.redemptions
        #: The assets whose redemption is not finished, the oldest first.
        self._unfinished: dict[int, None] = {}
        self.profits = RedeemedProfits()

    def unfinished(self) -> list[Redemption]:
        """The redemptions that need more payouts, the oldest first."""
        return [self._records[asset] for asset in self._unfinished]

    def pots(self) -> Counter[int]:
        """The money that is set aside for holders, by currency."""
        pots = Counter[int]()
        for each in self.unfinished():
            pots[each.currency] += each.pot
        return pots

    def payouts(self, books: Books, holders_per_entry: int) -> Iterator[bytes]:
        """The next batches of the oldest unfinished redemption: one for its markets, or enough for all its holders."""
        asset = next(iter(self._unfinished), None)
        if asset is None:
            return iter(())
        holders = books.holders(asset, 0, MAX_ACCOUNTS) if self._have_markets_ended(asset, books) else []
        pages = batched(holders, holders_per_entry, strict=False) if holders else [()]
        return (pack_payout(asset, accounts) for accounts in pages)

    def _have_markets_ended(self, asset: int, books: Books) -> bool:
        """Whether all markets of an asset are delisted, and have no positions."""
        return not self._assets.markets(asset) and not any(map(books.has_positions, self._assets.past_markets(asset)))

    def would_resume(self, batch: bytes) -> bool:
        """Whether a batch of rules sets the phase of a market that a redemption has halted."""
        body = batch[BATCH_HEADER_BYTES:]
        if not self._unfinished or len(body) % COMMAND_BYTES:
            return False
        halted = {number for asset in self._unfinished for number in self._assets.markets(asset)}
        return not halted.isdisjoint(instruments_with_rule(body, Rule.PHASE))

    def _worth(self, terms: RedemptionTerms | Redemption, units: int) -> int:
        """What these units are paid, rounded down to the currency's smallest unit."""
        asset = self._assets.all()[terms.asset - 1]
        currency = self._assets.all()[terms.currency - 1]
        worth: int = units * terms.price * 10**currency.decimals // 10 ** (REDEMPTION_DECIMALS + asset.decimals)
        return worth

    def _owed_units(self, terms: RedemptionTerms | Redemption, books: Books) -> int:
        """The units of all accounts but the payer."""
        own = books.balance(terms.payer, terms.asset)
        return self._assets.totals[terms.asset] - own.free - own.locked

    def _book(self, bookings: Bookings, redeemed: int, account: int, asset: int, amount: int) -> None:
        if amount:
            symbol = self._assets.all()[redeemed - 1].symbol
            movement = MovementPart(amount, MovementKind.REDEMPTION, number=redeemed, source=symbol)
            bookings.book(movement_report(account, asset, movement))

    # --- the decision ------------------------------------------------------------------------

    def redeem(
        self, terms: RedemptionTerms, accounts: Sequence[int], bookings: Bookings, controls: MarketControls
    ) -> Generator[None, None, MoneyOutcome]:
        """Decide a redemption unless that has been done, and go on as :meth:`pay_out` does."""
        if earlier := self._records.get(terms.asset):
            if (earlier.price, earlier.currency, earlier.payer) != (terms.price, terms.currency, terms.payer):
                return MoneyOutcome(Reason.OTHER_TERMS, asset=terms.asset)
            outcome = yield from self.pay_out(terms.asset, accounts, bookings, controls)
            return replace(outcome, is_repeat=True)
        # An auction that is due may still change the payer's balances.
        yield from controls.run_ahead(pack_batch(b""))
        if refusal := self._refusal(terms, bookings.books, controls):
            return refusal
        yield from self._decide(terms, bookings, controls)
        yield from self._advance(terms.asset, accounts, bookings)
        return MoneyOutcome(Reason.NONE, asset=terms.asset)

    def _refusal(self, terms: RedemptionTerms, books: Books, controls: MarketControls) -> MoneyOutcome | None:
        asset = terms.asset
        currency = terms.currency
        if asset not in self._assets.totals or currency not in self._assets.totals:
            return MoneyOutcome(Reason.UNKNOWN_ASSET)
        if asset == currency:
            return MoneyOutcome(Reason.INVALID_ASSET)
        if currency in self._records:
            return MoneyOutcome(Reason.ASSET_RETIRED, asset=currency)
        if (user := self._user_of(asset, books, controls)) is not None:
            return MoneyOutcome(Reason.ASSET_IN_USE, user, asset=asset)
        if self._funding.has_withdrawals(asset):
            return MoneyOutcome(Reason.WITHDRAWALS_ARE_OPEN, asset=asset)
        owed = min(self._worth(terms, self._owed_units(terms, books)), MAX_AMOUNT_UNITS)
        if owed and terms.payer in self._freezes.accounts:
            return MoneyOutcome(Reason.ACCOUNT_FROZEN, account=terms.payer)
        available = books.balance(terms.payer, currency).free
        if available < owed:
            return MoneyOutcome(Reason.INSUFFICIENT_FUNDS, 0, terms.payer, currency, owed, available)
        return None

    def _user_of(self, asset: int, books: Books, controls: MarketControls) -> int | None:
        """A listed instrument that is priced in the asset, or 0 if a redemption is paid in it, or else None."""
        for number in self._assets.markets(asset):
            if (named := books.assets(number)) and named.quote == asset:
                return number
        if asset == controls.contract_asset:
            return min(controls.contracts)
        return 0 if asset in self.pots() else None

    def _decide(self, terms: RedemptionTerms, bookings: Bookings, controls: MarketControls) -> Generator[None]:
        units = self._owed_units(terms, bookings.books)
        pot = self._worth(terms, units)
        self._records[terms.asset] = Redemption(
            terms.asset, terms.currency, terms.payer, price=terms.price, units=units, units_left=units, pot=pot
        )
        self._unfinished[terms.asset] = None
        for number in self._assets.markets(terms.asset):
            halt = pack_setting(CommandType.SET_RULE, Rule.PHASE, Phase.HALTED, number)
            yield from controls.run_ahead(pack_batch(halt, KIND_RULES))
        yield from self._end_markets(terms.asset, bookings.books, controls)
        # Last, because the reports of cancels come before those of bookings, and an account's have to be in sequence.
        self._book(bookings, terms.asset, terms.payer, terms.currency, -pot)

    # --- payouts -----------------------------------------------------------------------------

    def pay_out(
        self, asset: int, accounts: Sequence[int], bookings: Bookings, controls: MarketControls
    ) -> Generator[None, None, MoneyOutcome]:
        """Do the next part of a redemption.  The ``accounts`` are ignored until its markets have ended."""
        if asset in self._unfinished:
            yield from self._end_markets(asset, bookings.books, controls)
            yield from self._advance(asset, accounts, bookings)
        return MoneyOutcome(Reason.NONE if asset in self._records else Reason.UNKNOWN_ASSET, asset=asset)

    def _advance(self, asset: int, accounts: Sequence[int], bookings: Bookings) -> Generator[None]:
        """If the markets have ended: pay the accounts, and finish if no units are left."""
        if not self._have_markets_ended(asset, bookings.books):
            return
        for page in batched(accounts, _HOLDERS_PER_STEP, strict=False):
            self._pay(self._records[asset], page, bookings)
            yield
        if not self._assets.totals[asset]:
            self._finish(self._records[asset], bookings)

    def _end_markets(self, asset: int, books: Books, controls: MarketControls) -> Generator[None]:
        """Cancel the next orders in the asset's markets, delist those that have none left, and fold positions."""
        left = ORDERS_PER_ENTRY
        for number in self._assets.markets(asset):
            if left > 0 and books.has_orders(number):
                # What is due comes first, and has its own reasons.
                yield from controls.run_ahead(pack_batch(b""))
                before = books.totals()[0]
                cancel = CommandRecord(CommandType.CANCEL_ALL, instrument=number)
                yield from controls.cancel_ahead(pack_batch(cancel.pack(), KIND_RULES), Reason.ASSET_RETIRED, left)
                left -= before - books.totals()[0]
            if not books.has_orders(number):
                controls.delist(number)
        if not self._assets.markets(asset):
            # The positions get the share of the entry's time that the cancels have left.
            self._fold_positions(self._records[asset], books, POSITIONS_PER_ENTRY * max(left, 0) // ORDERS_PER_ENTRY)
            yield

    def _fold_positions(self, redemption: Redemption, books: Books, most: int) -> None:
        left = most
        for number in self._assets.past_markets(redemption.asset):
            named = books.assets(number)
            assert named is not None
            positions = books.take_positions(number, left)
            self.profits.add(positions, named, redemption.currency, partial(self._worth, redemption))
            left -= len(positions)

    def _pay(self, redemption: Redemption, accounts: Sequence[int], bookings: Bookings) -> None:
        asset = redemption.asset
        holders = units_redeemed = paid = 0
        for account in accounts:
            # Nothing is locked: the asset has neither orders nor withdrawals.
            units = bookings.books.balance(account, asset).free
            self._assets.totals[asset] -= units
            self._book(bookings, asset, account, asset, -units)
            if units and account != redemption.payer:
                payment = self._worth(redemption, units)
                self._book(bookings, asset, account, redemption.currency, payment)
                holders += 1
                units_redeemed += units
                paid += payment
        self._records[asset] = replace(
            redemption,
            holders=redemption.holders + holders,
            units_left=redemption.units_left - units_redeemed,
            paid=redemption.paid + paid,
            pot=redemption.pot - paid,
        )

    def _finish(self, redemption: Redemption, bookings: Bookings) -> None:
        self._book(bookings, redemption.asset, redemption.payer, redemption.currency, redemption.pot)
        self._records[redemption.asset] = replace(redemption, pot=0, is_finished=True)
        del self._unfinished[redemption.asset]
        self._assets.delist(redemption.asset)
        bookings.books.release_balances(redemption.asset)

    # --- snapshots ---------------------------------------------------------------------------

    def freeze(self) -> Iterator[bytes]:
        """Copy the records, and return them in snapshot format, in chunks that any thread may read."""
        return chain((_COUNT.pack(len(self._records)), self._records.pack()), self.profits.freeze())

    def load(self, take: Callable[[int], bytes]) -> None:
        """Load the output of :meth:`freeze`; ``take(n)`` reads n bytes.  Raises ValueError for invalid data."""
        known = self._assets.totals
        for _ in range(_COUNT.unpack(take(_COUNT.size))[0]):
            each = unpack_record(take(RECORD.size))
            amounts = each.price, each.units, each.units_left, each.paid, each.pot
            are_assets = each.asset in known and each.currency in known and each.asset != each.currency
            are_amounts = 0 <= min(amounts) <= max(amounts) < MAX_AMOUNT_UNITS
            if not (are_assets and are_amounts) or each.asset in self._records:
                raise ValueError(f"snapshot: {each} appears twice, or is not valid")
            self._records[each.asset] = each
            if each.is_finished:
                self._assets.delist(each.asset)
            else:
                self._unfinished[each.asset] = None
        self.profits.load(self._assets, take)

    def verify(self, books: Books) -> None:
        """Raise ValueError unless each redemption has left nothing behind, or can still be finished."""
        for asset, each in self._records.items():
            if each.is_finished:
                is_sound = not (
                    self._assets.totals[asset] or each.units_left or each.pot or self._assets.markets(asset)
                )
            else:
                is_sound = self._can_finish(each, books)
            if not is_sound:
                raise ValueError(f"the balances or the markets of asset {asset} do not fit {each}")

    def _can_finish(self, redemption: Redemption, books: Books) -> bool:
        asset = redemption.asset
        return (
            redemption.units_left == self._owed_units(redemption, books)
            and redemption.pot >= self._worth(redemption, redemption.units_left)
            and redemption.currency not in self._records
            and not self._funding.has_withdrawals(asset)
            and all(books.rule(number, Rule.PHASE) == Phase.HALTED for number in self._assets.markets(asset))
        )
