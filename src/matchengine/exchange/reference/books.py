"""The engine's interface to the reference book.

The engine must be able to run on either the kernel or the reference book, so both implement the ``Books`` contract.
This module maps that contract onto the reference book's state and stages.
"""

from collections import Counter, deque
from collections.abc import Container, Generator, Iterator
from itertools import chain, islice
from typing import Final

from matchengine.exchange import levels
from matchengine.exchange.books import BatchOutcome, Clearance
from matchengine.exchange.codec import REPORT_BYTES, unpack_reports
from matchengine.exchange.fee_rates import charged_rate
from matchengine.exchange.grants import AccountRange, is_within
from matchengine.exchange.instruments import Ratios
from matchengine.exchange.positions import unbooked
from matchengine.exchange.queries import (
    AuctionResult,
    Balance,
    DaySummary,
    InstrumentAssets,
    Level,
    OpenOrder,
    Position,
)
from matchengine.exchange.recent_trades import RecentTrade
from matchengine.exchange.reference import loading
from matchengine.exchange.reference.auction_price import auction_result
from matchengine.exchange.reference.command_flow import CommandFlow
from matchengine.exchange.reference.frozen import FrozenState
from matchengine.exchange.reference.funds import own_hold, paid_asset
from matchengine.exchange.reference.order_book import NO_TRADES, OrderBook
from matchengine.exchange.reference.orders import BUY, SELL, Order, price_key
from matchengine.exchange.reference.phases import OPENING
from matchengine.exchange.reference.relisting import replace_book
from matchengine.exchange.reference.reports import Reports, pack_update
from matchengine.exchange.reference.state import State
from matchengine.exchange.reference.stops import keep_reached_stops
from matchengine.exchange.reference.triggers import reached_stop
from matchengine.exchange.snapshot import ExchangeSnapshotReader
from matchengine.exchange.types import Phase, Reason, Rule, UpdateAction

#: Converts the work budget of ``step`` into yields: the kernel executes about this many commands or fills in the time
#: that the reference book takes between two yields.
_WORK_PER_YIELD: Final = 24
#: How many items (snapshot records, positions, timers or books) a long operation processes between two pauses.
_PIECE: Final = 1024
#: The bytes that a copy of an order takes, including its slot in a list.
_ORDER_BYTES: Final = Order.__basicsize__ + 8


class ReferenceBooks:
    """See :class:`matchengine.exchange.books.Books`, which describes all methods."""

    # ruff: noqa: D102

    def __init__(self, level: int, seed: int, is_recorded: bool) -> None:  # noqa: ARG002 - dictionaries take no seed
        self.state = State(level)
        self._reports = Reports(self.state, is_recorded=is_recorded)
        self._flow = CommandFlow(self.state, self._reports)
        self._batch: Iterator[None] = iter(())

    # --- batches -----------------------------------------------------------------------------

    def add_texts(self, records: bytes) -> bool:
        return self.state.texts.add(records, self.state.find)

    def begin(self, batch: bytes, time: int, index: int) -> None:
        self.state.time = time
        self.state.clearance = None
        self.state.cancel_reason = Reason.NONE
        self.state.max_cancels = 0
        self._reports.begin(index)
        self._batch = self._flow.execute(batch)

    def begin_cleared(self, batch: bytes, time: int, index: int, clearance: Clearance) -> None:
        self.begin(batch, time, index)
        self.state.clearance = clearance

    def begin_cancel(self, batch: bytes, time: int, index: int, reason: Reason, most: int) -> None:
        self.begin(batch, time, index)
        self.state.cancel_reason = reason
        self.state.max_cancels = most

    def set_frozen(self, account: int, *, is_frozen: bool) -> None:
        if is_frozen:
            self.state.accounts.frozen.add(account)
        else:
            self.state.accounts.frozen.discard(account)

    def set_outside_orders(self, account: int, count: int) -> None:
        self.state.accounts.outside_orders[account] = count

    def count_message(self, account: int, time: int) -> int:
        return self.state.accounts.count_message(account, time)

    def step(self, work: int) -> bool:
        for _ in islice(self._batch, work // _WORK_PER_YIELD, None):
            return False  # the batch has paused again after that much work
        return True

    def finish(self) -> BatchOutcome:
        return self._reports.finish()

    def has_anonymous(self) -> bool:
        return bool(self.state.anonymous)

    def own_reports(self, reports: bytes, start: int, granted: list[AccountRange] | None) -> bytes:
        senders = self._flow.senders
        records = reports[start:]
        # Operators see the reports of all accounts.
        if not senders:
            return records
        own = []
        for number, report in enumerate(unpack_reports(records)):
            is_of_sender = report.account == senders[report.command]
            is_anonymous = report.instrument in self.state.anonymous
            may_be_seen = is_of_sender or (not is_anonymous and is_within(granted, report.account))
            if may_be_seen:
                own.append(records[number * REPORT_BYTES : (number + 1) * REPORT_BYTES])
        return b"".join(own)

    # --- instruments and levels --------------------------------------------------------------

    def open_book(self, predecessor: int) -> None:
        book = self.state.open_book()
        if predecessor:
            book.sequence = self.state.books[predecessor].sequence

    def delist(self, instrument: int) -> None:
        self.state.books[instrument].delist(self.state.level)

    def replace_instrument(self, instrument: int, units: Ratios, time: int) -> Generator[None, None, bool]:
        return _in_pieces(replace_book(self.state, self.state.books[instrument], units, time))

    def take_positions(self, instrument: int, most: int) -> list[tuple[int, Position]]:
        positions = self.state.accounts.positions
        newest_first = (account for account, number in reversed(positions) if number == instrument)
        accounts = list(islice(newest_first, most))
        return [(account, positions.pop((account, instrument))) for account in accounts]

    def set_recent_trades(self, instrument: int, trades: list[RecentTrade]) -> None:
        self.state.books[instrument].recent_trades = trades.copy()

    def raise_level(self, level: int, time: int) -> None:
        state = self.state
        before = state.level
        begun = range(before + 1, level + 1)
        state.level = level
        for book in state.books.values():
            # Snapshots of lower levels have no statistics, so a node that restored one lacks the earlier trades.  Reset
            # the statistics, so that all nodes agree.
            if levels.STORED_STATISTICS in begun:
                book.set_statistics(time, NO_TRADES)
            if levels.STOPS_KEPT_IN_AUCTIONS in begun and not book.rules.is_continuous:
                deque(keep_reached_stops(book), maxlen=0)
            # In the pre-open and the opening auction, at-the-close orders wait outside the book, so every displayed
            # auction order is taken to be an at-the-opening order.
            if levels.MARKED_OPENING_ORDERS in begun and book.rules[Rule.PHASE] in OPENING:
                for order in chain(book.sides[BUY].displayed, book.sides[SELL].displayed):
                    order.is_for_opening = order.is_for_auction
            if levels.TRADING_DAYS in begun:
                # Statistics that were reset at midnight must stay reset under the new definition of a day.
                book.set_statistics(time, book.statistics(time, before))
                book.plan_day(time, level)
            book.adopt_reference(level)
        # Below the level RECORDED_ORDERS, snapshots lack an order's history (such as its entry time), so nodes differ
        # in how much of it they know.  Before snapshots begin to store it, every node forgets the details that another
        # node may lack.
        if levels.RECORDED_ORDERS in begun:
            for order in state.orders.values():
                loading.forget_history(state, order, time)

    def end_day_at(self, instrument: int, time: int, *, is_close: bool) -> None:
        rules = self.state.books[instrument].rules
        rules[Rule.DAY_END] = time
        rules.is_closing = is_close

    def turn_back(self, time: int, by: int) -> Iterator[None]:
        return _in_pieces(self._turn_back(time, by))

    def _turn_back(self, time: int, by: int) -> Generator[None]:
        state = self.state
        state.time = time
        for account, at in state.accounts.all_timers():
            state.accounts.set_timer(account, max(at - by, 1))
            yield
        for book in state.books.values():
            book.set_statistics(time, book.statistics(time + by, state.level))
            end = book.rules[Rule.AUCTION_END]
            if end:
                book.rules[Rule.AUCTION_END] = max(end - by, 1)
            book.plan(time, state.level)
            # The closing time may not have been carried out yet.  To do so twice changes nothing.
            if book.rules.has_ended(time):
                book.rules[Rule.DUE] = book.rules[Rule.CLOSES_AT]
            yield

    # --- money -------------------------------------------------------------------------------

    def set_assets(self, instrument: int, assets: InstrumentAssets) -> None:
        self.state.books[instrument].assets = assets
        self.state.accounts.admit(assets.fee_account)

    def assets(self, instrument: int) -> InstrumentAssets | None:
        return self.state.books[instrument].assets

    def balance(self, account: int, asset: int) -> Balance:
        found = self.state.funds.balance(account, asset)
        return Balance(found.free, found.locked)

    def held_assets(self, account: int) -> list[int]:
        return self.state.funds.held_assets(account)

    def holders(self, asset: int, first: int, most: int) -> list[int]:
        return sorted(account for account in self.state.funds.holders(asset) if account >= first)[:most]

    def release_balances(self, asset: int) -> None:
        for holdings in self.state.funds.balances.values():
            holdings.pop(asset, None)

    def all_balances(self) -> Iterator[tuple[int, int, int, int, int]]:
        for (account, asset), holding in self.state.funds.all_holdings():
            yield account, asset, holding.free, holding.locked, holding.reserved

    def post(self, account: int, asset: int, free_change: int, reserved_change: int) -> None:
        self.state.funds.post(account, asset, free_change, reserved_change)

    def next_sequence(self, account: int) -> int:
        return self.state.accounts.next_sequence(account)

    def lend_order_id(self) -> int:
        self.state.last_order_id += 1
        return self.state.last_order_id

    def lend_trade_id(self) -> int:
        self.state.last_trade_id += 1
        return self.state.last_trade_id

    def account_count(self) -> int:
        return len(self.state.accounts.sequences)

    def has_room_for(self, account: int) -> bool:
        return self.state.accounts.has_room_for(account)

    def has_room_for_all(self, accounts: set[int]) -> bool:
        return self.state.accounts.has_room_for_all(accounts)

    def unbook(
        self,
        account: int,
        instrument: int,
        side: int,
        lots: int,
        notional: int,
        exact_fee: int,
        quote_fee: int,
        base_fee: int,
    ) -> None:
        old = self.position(account, instrument)
        if old:
            new = unbooked(old, side, lots, notional, exact_fee, quote_fee, base_fee)
            self.state.accounts.positions[account, instrument] = new

    # --- the state as a whole ----------------------------------------------------------------

    def freeze(self, time: int) -> FrozenState:
        return FrozenState(self.state, time)

    def bytes_to_copy(self) -> int:
        return _ORDER_BYTES * len(self.state.orders)

    def load_accounts(self, reader: ExchangeSnapshotReader) -> Iterator[None]:
        return _in_pieces(loading.load_accounts(self.state, reader))

    def load_orders(self, reader: ExchangeSnapshotReader) -> Iterator[None]:
        return _in_pieces(loading.load_orders(self.state, reader))

    def check(self) -> None:
        state = self.state
        reserved = Counter[tuple[int, int, int]]()
        queued = [order for book in state.books.values() for order in _checked(book)]
        assert sorted(order.order_id for order in queued) == sorted(state.orders), "orders in queues"
        for order in queued:
            assert order.leaves > 0, order
            assert state.find(order.account, order.cl_ord_id) is order, order
            reserved[order.account, order.instrument, order.side] += order.leaves
        assert reserved == state.accounts.reserved, "reserved quantities"
        ending = sorted((order.expire_time, order.order_id) for order in queued if order.expire_time)
        assert ending == [(order.expire_time, order.order_id) for order in state.expiries], "expiries"
        _check_holds(state)

    # --- queries -----------------------------------------------------------------------------

    def totals(self) -> tuple[int, int, int]:
        return len(self.state.orders), self.state.last_order_id, self.state.last_trade_id

    def reasons(self) -> dict[int, int]:
        return dict(self._reports.reasons)

    def next_end(self) -> int:
        return self.state.next_end()

    def levels(self, instrument: int, side: int, after: int, most: int) -> list[Level]:
        orders = self.state.books[instrument].sides[side]
        keys = islice(orders.displayed.ordered_keys(price_key(side, after) if after else None), most)
        return [(abs(key), orders.depth[abs(key)], len(orders.displayed.at(key))) for key in keys]

    def price_level(self, instrument: int, side: int, price: int) -> tuple[int, int]:
        orders = self.state.books[instrument].sides[side]
        return orders.depth.get(price, 0), len(orders.displayed.at(price_key(side, price)))

    def order_ids_at(self, instrument: int, side: int, price: int) -> list[int]:
        displayed = self.state.books[instrument].sides[side].displayed
        return [order.order_id for order in displayed.at(price_key(side, price))]

    def queue(self, instrument: int, side: int, after: int, most: int) -> bytes:
        displayed = self.state.books[instrument].sides[side].displayed
        orders = displayed.after(self.state.orders[after].key, after) if after else displayed
        return b"".join([pack_update(UpdateAction.ADDED, order, order.shown) for order in islice(orders, most)])

    def auction_result(self, instrument: int) -> AuctionResult:
        search = auction_result(self.state, self.state.books[instrument])
        try:
            while True:
                next(search)
        except StopIteration as end:
            result: AuctionResult = end.value
            return result

    def has_orders(self, instrument: int) -> bool:
        return next(iter(self.state.books[instrument]), None) is not None

    def may_trade_at_opening(self, instrument: int) -> bool:
        book = self.state.books[instrument]
        has_hidden = any(side.hidden for side in book.sides.values())
        return book.is_crossed or has_hidden or reached_stop(book) is not None

    def book_sequence(self, instrument: int) -> int:
        return self.state.books[instrument].sequence

    def last_price(self, instrument: int) -> int:
        return self.state.books[instrument].last_price

    def recent_trades(self, instrument: int) -> list[RecentTrade]:
        return self.state.books[instrument].recent_trades.copy()

    def rule(self, instrument: int, rule: int) -> int:
        return self.state.books[instrument].rules[rule]

    def price_steps(self, instrument: int) -> list[tuple[int, int]]:
        return list(self.state.books[instrument].rules.steps)

    def day_statistics(self, instrument: int, time: int) -> DaySummary:
        return self.state.books[instrument].statistics(time, self.state.level)

    def order_id(self, account: int, cl_ord_id: int) -> int:
        order = self.state.find(account, cl_ord_id)
        return order.order_id if order else 0

    def order_count(self, account: int) -> int:
        return len(self.state.orders_of(account))

    def order_ids(self, account: int) -> list[int]:
        return [order.order_id for order in self.state.orders_of(account)]

    def order_page(self, account: int, instrument: int, after: int, most: int) -> list[int]:
        orders = (order for order in self.state.orders_of(account) if instrument in (0, order.instrument))
        return sorted(order.order_id for order in orders if order.order_id > after)[:most]

    def unsorted_orders(self, account: int) -> int:
        return self.order_count(account)

    def order(self, order_id: int, time: int) -> OpenOrder | None:
        order = self.state.orders.get(order_id)
        return self.state.describe(order, time) if order else None

    def order_status(self, order_id: int, index: int) -> bytes:
        return self._reports.status(self.state.orders[order_id], index)

    def text(self, account: int, number: int) -> str:
        return self.state.texts.get(account, number)

    def account_sequence(self, account: int) -> int:
        return self.state.accounts.sequences.get(account, 0)

    def limit(self, account: int, limit: int) -> int:
        return self.state.limit(account, limit)

    def highest_fees(self, account: int, skipped: Container[int]) -> tuple[int, int]:
        listed = (book for book in self.state.books.values() if book.rules[Rule.PHASE] != Phase.DELISTED)
        rates = [self._rates_in_force(account, book) for book in listed if book.instrument not in skipped]
        return max((maker for maker, _ in rates), default=0), max((taker for _, taker in rates), default=0)

    def _rates_in_force(self, account: int, book: OrderBook) -> tuple[int, int]:
        if not (book.assets or book.rules[Rule.POSITIONS]):
            return 0, 0
        own = self.state.accounts.position(account, book.instrument)
        maker = charged_rate(book.assets, own.maker_fee, book.rules[Rule.MAKER_FEE])
        return maker, charged_rate(book.assets, own.taker_fee, book.rules[Rule.TAKER_FEE])

    def has_positions(self, instrument: int) -> bool:
        return any(number == instrument for _, number in reversed(self.state.accounts.positions))

    def position_instruments(self, account: int) -> list[int]:
        return [instrument for instrument in self.state.books if (account, instrument) in self.state.accounts.positions]

    def position(self, account: int, instrument: int) -> Position | None:
        return self.state.accounts.positions.get((account, instrument))


def _in_pieces[Result](work: Generator[None, None, Result]) -> Generator[None, None, Result]:
    """Run a generator, and pass on only one in ``_PIECE`` of its yields."""
    try:
        while True:
            for _ in range(_PIECE):
                next(work)
            yield
    except StopIteration as end:
        result: Result = end.value
        return result


def _check_holds(state: State) -> None:
    held = Counter[tuple[int, int]]()
    for order in state.orders.values():
        assets = state.books[order.instrument].assets
        # An OCO pair shares one hold, so count it once, at the later leg.
        if assets and order.oco_leg < order.order_id:
            leg = state.orders.get(order.oco_leg, order)
            held[order.account, paid_asset(assets, order.side)] += max(own_hold(assets, order), own_hold(assets, leg))
    for place, balance in state.funds.all_holdings():
        assert min(balance.free, balance.reserved) >= 0, (place, balance)
        assert balance.locked == held.pop(place, 0) + balance.reserved, (place, balance)
    assert not any(held.values()), "holds without balances"


def _checked(book: OrderBook) -> list[Order]:
    """The orders of a book; AssertionError if the book's queues or counters disagree with its orders."""
    for side in book.sides.values():
        for queues in (side.displayed, side.stops, side.inactive, *side.hidden.values()):
            ranks = [order.rank for order in queues]
            assert ranks == sorted(ranks), "the order of a queue"
        depth = {
            abs(key): sum(order.shown for order in side.displayed.at(key)) for key in side.displayed.ordered_keys()
        }
        assert depth == side.depth, "depth"
        trailing = {order.order_id for order in side.stops if order.distance}
        assert trailing == {order.order_id for order in side.trailing}, "trailing stops"
    orders = list(book)
    assert book.waiting == sum(1 for order in orders if order.stop or order.peg), "waiting orders"
    assert {order.order_id for order in orders if order.is_for_day} == set(book.day_orders), "orders for the day"
    assert not (book.rules.is_continuous and book.is_crossed), "crossed book"
    return orders
