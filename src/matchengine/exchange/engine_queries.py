"""The engine's read-only queries about instruments, orders, accounts and money."""

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from itertools import repeat
from operator import attrgetter
from typing import Final

from matchengine.exchange import layout
from matchengine.exchange.books import Books, OpenOrders
from matchengine.exchange.client_ids import FIRST_TEXT
from matchengine.exchange.fee_rates import FeeRates, charged_rate
from matchengine.exchange.full_reports import FullReport, unpack_full_report
from matchengine.exchange.futures.house import ClearingHouse
from matchengine.exchange.futures.state import State
from matchengine.exchange.instruments import (
    Instrument,
    InstrumentTable,
)
from matchengine.exchange.money_codec import FundingRequest, MoneyOutcome
from matchengine.exchange.queries import (
    Asset,
    AuctionResult,
    Balance,
    DaySummary,
    InstrumentAssets,
    Level,
    OpenOrder,
    Position,
    Quote,
    RedeemedProfit,
    Redemption,
)
from matchengine.exchange.recent_trades import median_price
from matchengine.exchange.redemptions import HOLDERS_PER_ENTRY
from matchengine.exchange.treasury import Treasury
from matchengine.exchange.types import (
    MAX_INT64,
    Limit,
    Phase,
    Rule,
    Side,
)

#: Price levels or orders fetched per call.  No other thread runs while the kernel reads a page, so pages are limited.
_PAGE: Final = 8192

#: Exclusive upper bounds of account numbers and client order ids.
_ACCOUNTS: Final = 2**32
_IDS: Final = 2**64


class EngineQueries:
    """The queries of :class:`~.matching_engine.MatchingEngine`, which owns the state."""

    _books: Books
    _house: ClearingHouse
    #: The clearing house while any contract is listed, and otherwise the books.
    _orders: OpenOrders
    _table: InstrumentTable
    _treasury: Treasury
    _time: int

    # --- what is listed ----------------------------------------------------------------------

    @property
    def instruments(self) -> Sequence[Instrument]:
        """All instruments, without a copy; number n is at position n - 1."""
        return self._table.all()

    def listed_instruments(self) -> tuple[Instrument, ...]:
        """The instruments that are not delisted, in the order of their numbers."""
        return self._table.listed()

    def unredeemed_instruments(self) -> list[Instrument]:
        """The instruments whose base asset has no finished redemption, in the order of their numbers."""
        instruments = self._table.all()
        delisted = [instruments[number - 1] for number in self._treasury.assets.all_past_markets()]
        return sorted([*self._table.listed(), *delisted], key=attrgetter("number"))

    def instruments_with_symbol(self, symbol: str) -> list[Instrument]:
        """All instruments that have had this symbol, the oldest first."""
        return self._table.with_symbol(symbol)

    def instrument(self, number: int) -> Instrument | None:
        """The instrument with this number, or None."""
        return self._table.get(number)

    def find_instrument(self, symbol: str) -> Instrument | None:
        """The latest instrument with this symbol, or None."""
        return self._table.find(symbol)

    def instrument_before(self, instrument: Instrument) -> Instrument | None:
        """The previous, delisted instrument with the same symbol, or None."""
        return self._table.before(instrument)

    def is_delisted(self, instrument: int) -> bool:
        """Whether there is such an instrument, and it has been delisted."""
        return self._table.get(instrument) is not None and self._books.rule(instrument, Rule.PHASE) == Phase.DELISTED

    @property
    def futures(self) -> State:
        """The contracts, wallets and positions of the clearing house, which the caller must not change."""
        return self._house.state

    # --- queries about an instrument, which raise KeyError for an unknown one ------------------

    def _known(self, instrument: int) -> int:
        if self._table.get(instrument) is None:
            raise KeyError(instrument)
        return instrument

    def depth(self, instrument: int, levels: int) -> tuple[list[Level], list[Level]]:
        """The best ``levels`` price levels of each side, as (bids, asks); a level is (price, quantity, orders)."""
        self._known(instrument)
        return self._best_levels(instrument, Side.BUY, levels), self._best_levels(instrument, Side.SELL, levels)

    def _best_levels(self, instrument: int, side: int, most: int) -> list[Level]:
        found: list[Level] = []
        while (wanted := min(most - len(found), _PAGE)) > 0:
            page = self._books.levels(instrument, side, found[-1][0] if found else 0, wanted)
            found += page
            if len(page) < wanted:
                break
        return found

    def price_level(self, instrument: int, side: int, price: int) -> tuple[int, int]:
        """The displayed quantity and the number of orders at a price."""
        self._known(instrument)
        return self._books.price_level(instrument, Side(side), price) if 0 < price <= MAX_INT64 else (0, 0)

    def orders_at(self, instrument: int, side: int, price: int) -> list[OpenOrder]:
        """The displayed orders at a price, from the front of its queue."""
        order_ids = self._books.order_ids_at(self._known(instrument), side, price)
        return [*filter(None, map(self.order_by_id, order_ids))]

    def quantity_ahead(self, order: OpenOrder) -> int | None:
        """The displayed quantity ahead of an open order at its price; None if the order is not displayed."""
        order_ids = self._books.order_ids_at(order.instrument, order.side, order.price) if order.price else []
        if order.order_id not in order_ids:
            return None
        place = order_ids.index(order.order_id)
        if not place:
            return 0
        # The books can only list a queue from a given order onwards, so subtract that tail from the level's total.
        total, _ = self._books.price_level(order.instrument, order.side, order.price)
        rest = self._books.queue(order.instrument, order.side, order_ids[place - 1], len(order_ids) - place)
        shown: list[int] = [quantity for *_, quantity, _trade_id in layout.BOOK_UPDATE.iter_unpack(rest)]
        return total - sum(shown)

    def queue(self, instrument: int, side: int, most: int = MAX_INT64) -> tuple[bytes, ...]:
        """Up to ``most`` displayed orders of a side, in price-time priority.

        The result is chunks of :data:`~.layout.BOOK_UPDATE` records that would add these orders to an empty book.
        """
        self._known(instrument)
        pages, after, update = [], 0, layout.BOOK_UPDATE
        while most > 0 and (page := self._books.queue(instrument, Side(side), after, min(most, _PAGE))):
            pages.append(page)
            most -= len(page) // update.size
            *_, after, _price, _quantity, _trade_id = update.unpack_from(page, -update.size)
        return tuple(pages)

    def quote(self, instrument: int, side: int, quantity: int) -> Quote:
        """The cost of buying (side 1), or the proceeds of selling (side 2), ``quantity`` lots against the book now.

        Only displayed quantities count.  The time taken grows with the number of price levels reached.  The levels are
        read in pages, between which other threads can run.
        """
        quote = self._quote(instrument, side, quantity, MAX_INT64)
        assert quote is not None
        return quote

    def short_quote(self, instrument: int, side: int, quantity: int) -> Quote | None:
        """Like :meth:`quote`, but limited to a few milliseconds; None if the quote spans too many price levels."""
        return self._quote(instrument, side, quantity, _PAGE)

    def _quote(self, instrument: int, side: int, quantity: int, most: int) -> Quote | None:
        self._known(instrument)
        opposite = Side.SELL if side == Side.BUY else Side.BUY
        amount, missing, price, reached = 0, quantity, 0, 0
        # Most quotes end at one of the first levels, so the pages begin small.
        while missing > 0 and (page := self._books.levels(instrument, opposite, price, min(reached + 4, _PAGE))):
            for price, offered, _ in page:
                reached += 1
                if offered >= missing:
                    return Quote(amount + price * missing, quantity, sufficient=True) if reached <= most else None
                amount += price * offered
                missing -= offered
            if reached > most:
                return None
        return Quote(amount, quantity - missing, not missing)

    def auction_result(self, instrument: int) -> AuctionResult:
        """The indicative result if the book were uncrossed now; the time taken grows with the crossing orders."""
        return self._books.auction_result(self._known(instrument))

    def book_sequence(self, instrument: int) -> int:
        """The last sequence number that an instrument has given to a report.

        From level 1 on, reports are numbered without gaps, for each instrument and for each account.  Rejections have
        no number.  Reports of movements and busts, and those that the clearing house writes itself, are numbered only
        for their account.
        """
        return self._books.book_sequence(self._known(instrument))

    def last_price(self, instrument: int) -> int:
        """The price of the last trade, or 0."""
        return self._books.last_price(self._known(instrument))

    def median_price(self, instrument: int) -> int:
        """The median price of the latest trades, or 0 if it is unknown; see :mod:`.recent_trades`."""
        return median_price(self._books.recent_trades(self._known(instrument)), self.is_busted)

    def rule(self, instrument: int, rule: Rule) -> int:
        """The value of an instrument's rule, or 0."""
        return self._books.rule(self._known(instrument), rule)

    def rules(self, instrument: int, rules: Iterable[Rule]) -> list[int]:
        """The values of several rules, in a third of the time that :meth:`rule` takes for each."""
        return [*map(self._books.rule, repeat(self._known(instrument)), rules)]

    def price_steps(self, instrument: int) -> list[tuple[int, int]]:
        """The tick table, as (from price, step), in ticks."""
        return self._books.price_steps(self._known(instrument))

    def day_statistics(self, instrument: int) -> DaySummary:
        """The open, high, low and volume of the trading day; see :class:`~.queries.DaySummary`."""
        return self._books.day_statistics(self._known(instrument), self._time)

    # --- queries about orders and accounts ---------------------------------------------------

    def order(self, account: int, cl_ord_id: int) -> OpenOrder | None:
        """The account's open order with this client order id, or None."""
        if not (0 <= account < _ACCOUNTS and 0 <= cl_ord_id < _IDS):
            return None
        return self.order_by_id(self._orders.order_id(account, cl_ord_id))

    def order_by_id(self, order_id: int) -> OpenOrder | None:
        """The open order with this exchange-assigned order id, or None."""
        return self._orders.order(order_id, self._time) if 0 < order_id <= MAX_INT64 else None

    def order_count(self, account: int) -> int:
        """The number of the account's open orders."""
        return self._orders.order_count(account) if 0 <= account < _ACCOUNTS else 0

    def open_orders(self, account: int, after: int = 0, most: int = MAX_INT64, symbol: str = "") -> list[OpenOrder]:
        """Up to ``most`` of the account's open orders above the id ``after``, oldest first; of one or all symbols."""
        order_ids = self._order_page(account, after, most, symbol)
        return [order for each in order_ids if (order := self._orders.order(each, self._time)) is not None]

    def has_few_orders(self, account: int, after: int, most: int, symbol: str) -> bool:
        """Whether :meth:`open_orders` finds no more than ``most`` orders, and needs at most a millisecond for that."""
        must_sort_many = self._may_have_orders(account, after) and self._books.unsorted_orders(account) > _PAGE
        return not must_sort_many and len(self._order_page(account, after, most + 1, symbol)) <= most

    def _order_page(self, account: int, after: int, most: int, symbol: str) -> list[int]:
        # Only the latest instrument with a symbol can have open orders.
        instrument = self._table.find(symbol)
        if (symbol and instrument is None) or not self._may_have_orders(account, after):
            return []
        # Ids rise, so the lowest one is the oldest order.
        return self._orders.order_page(account, instrument.number if instrument else 0, after, most)

    def _may_have_orders(self, account: int, after: int) -> bool:
        _, last_order_id, _ = self._books.totals()
        return 0 <= account < _ACCOUNTS and after < last_order_id

    def order_status(self, order: OpenOrder, index: int = 0) -> FullReport:
        """A full report with the state of an order that is open now.

        It has the type :data:`~.full_reports.ORDER_STATUS`, no sequence, and the time of the order's last report, or
        0 if that is not known.
        """
        return unpack_full_report(self.packed_status(order, index))

    def packed_status(self, order: OpenOrder, index: int = 0) -> bytes:
        """The packed form of :meth:`order_status`."""
        return self._orders.order_status(order.order_id, index)

    def text_id(self, account: int, number: int) -> str:
        """The text of an account's client order id, or "" if it is not known any more."""
        if number < FIRST_TEXT:
            return str(number) if number else ""
        return self._orders.text(account, number) if 0 <= account < _ACCOUNTS and number < _IDS else ""

    def account_count(self) -> int:
        """How many accounts count towards :data:`~.layout.MAX_ACCOUNTS`."""
        return self._books.account_count()

    def account_sequence(self, account: int) -> int:
        """The sequence number of the account's last numbered report; 0 if it has had none."""
        return self._books.account_sequence(account) if 0 <= account < _ACCOUNTS else 0

    def limit(self, account: int, limit: Limit) -> int:
        """The value of an account-wide limit, or 0."""
        return self._books.limit(account, limit) if 0 <= account < _ACCOUNTS else 0

    def position(self, account: int, instrument: int) -> Position | None:
        """The account's position and limits in an instrument, or None.

        Fills change the position only while the instrument's rule POSITIONS is set.
        """
        is_known = 0 <= account < _ACCOUNTS and self._table.get(instrument) is not None
        return self._books.position(account, instrument) if is_known else None

    def positions(self, account: int) -> dict[int, Position]:
        """All of the account's positions, those in delisted instruments too, in the order of the instruments."""
        numbers = self._books.position_instruments(account) if 0 <= account < _ACCOUNTS else []
        return {number: position for number in sorted(numbers) if (position := self._books.position(account, number))}

    def fee_rates(self, account: int, instrument: int) -> FeeRates:
        """The account's own rates, clamped to what the instrument allows, or else the instrument's rates.

        Raises KeyError for an unknown instrument.
        """
        if market := self.futures.markets.get(instrument):
            return FeeRates(maker=market.contract.maker_fee(account), taker=market.contract.taker_fee(account))
        assets = self.instrument_assets(instrument)
        own = self.position(account, instrument)
        return FeeRates(
            maker=charged_rate(assets, own.maker_fee if own else None, self.rule(instrument, Rule.MAKER_FEE)),
            taker=charged_rate(assets, own.taker_fee if own else None, self.rule(instrument, Rule.TAKER_FEE)),
        )

    def highest_spot_fees(self, account: int) -> FeeRates:
        """The highest rates that the account pays in any listed instrument that is no contract."""
        return FeeRates(*self._books.highest_fees(account, self.futures.markets))

    # --- queries about money; assets are known by their numbers, and amounts are in their smallest units ---

    @property
    def assets(self) -> Sequence[Asset]:
        """All assets, without a copy; number n is at position n - 1."""
        return self._treasury.assets.all()

    def listed_assets(self) -> Collection[Asset]:
        """The assets without a finished redemption, in the order of their numbers, and without a copy."""
        return self._treasury.assets.listed()

    def asset(self, number: int) -> Asset | None:
        """The asset with this number, or None."""
        return self._treasury.assets.get(number)

    def find_asset(self, symbol: str) -> Asset | None:
        """The asset with this symbol, or None."""
        return self._treasury.assets.find(symbol)

    def asset_totals(self) -> Mapping[int, int]:
        """The total of each asset, without a copy: deposits less posted withdrawals and redeemed units."""
        return self._treasury.assets.totals

    def instrument_assets(self, instrument: int) -> InstrumentAssets | None:
        """An instrument's settlement assets and fee settings, or None; KeyError for an unknown instrument."""
        return self._books.assets(self._known(instrument))

    def balance(self, account: int, asset: int) -> Balance:
        """The account's balance of an asset; zeros if either is unknown."""
        return self._books.balance(account, asset) if 0 <= account < _ACCOUNTS and self.asset(asset) else Balance(0, 0)

    def balances(self, account: int) -> dict[int, Balance]:
        """The account's non-zero balances, by asset."""
        assets = self._books.held_assets(account) if 0 <= account < _ACCOUNTS else []
        return {asset: self._books.balance(account, asset) for asset in sorted(assets)}

    def all_balances(self) -> list[tuple[int, int, int, int, int]]:
        """All non-zero balances, sorted, each as (account, asset, free, locked, reserved for withdrawals)."""
        return sorted(row for row in self._books.all_balances() if any(row[2:]))

    def funding_sources(self) -> Mapping[str, int]:
        """The next expected request number of each known funding source, without a copy."""
        return self._treasury.funding.next_numbers

    def funding_outcome(self, request: FundingRequest) -> MoneyOutcome | None:
        """The outcome that a retry of exactly this request would get, or None if none is remembered."""
        return self._treasury.funding.first_outcome(request)

    def open_withdrawals(self, source: str = "", most: int | None = None) -> list[FundingRequest]:
        """Up to ``most`` reservations of one or all sources that are neither posted nor voided, the oldest first."""
        return self._treasury.funding.open_withdrawals(source, most)

    def withdrawal_count(self, source: str = "") -> int:
        """The number of open withdrawals of one or all sources."""
        return self._treasury.funding.withdrawal_count(source)

    def reserved(self, account: int, asset: int) -> int:
        """The amount of an asset that the account's open withdrawals have locked."""
        return self._treasury.funding.reserved(account, asset)

    def is_frozen(self, account: int) -> bool:
        """Whether the money of an account is frozen."""
        return account in self._treasury.freezes.accounts

    def frozen_accounts(self) -> list[int]:
        """All accounts whose money is frozen, in rising order."""
        return sorted(self._treasury.freezes.accounts)

    def holders(self, asset: int, first: int = 0, most: int = MAX_INT64) -> list[int]:
        """The ``most`` lowest accounts from ``first`` on that own any of an asset, or with 0 of any asset."""
        return self._books.holders(asset, first, most)

    def redemption(self, asset: int) -> Redemption | None:
        """The redemption of an asset, which may be unfinished; None unless the asset is retired."""
        return self._treasury.assets.redemptions.get(asset)

    def redeemed_profits(self, account: int) -> list[RedeemedProfit]:
        """The sums into which redemptions have folded the account's positions."""
        return self._treasury.redemptions.profits.of(account)

    def unfinished_redemptions(self) -> list[Redemption]:
        """The redemptions that need more payouts, the oldest first."""
        return self._treasury.redemptions.unfinished()

    def payouts(self, holders_per_entry: int = HOLDERS_PER_ENTRY) -> Iterator[bytes]:
        """The next batches for the leader to log, if a redemption is unfinished.  More may be due after them."""
        return self._treasury.redemptions.payouts(self._books, holders_per_entry)

    def bust_count(self) -> int:
        """How many trades were ever busted."""
        return len(self._treasury.busts)

    def is_busted(self, trade_id: int) -> bool:
        """Whether a trade was busted."""
        return trade_id in self._treasury.busts
