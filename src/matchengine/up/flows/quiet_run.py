"""Writes the trades of many candles without waiting for each, while they concern no user.

An entry has the time at which it was proposed, so each candle needs an entry of its own.  Waiting for its answer, and
replacing the book, would cost far more than its trades do.

Rules of this file.  A run makes the trades that :class:`price_mover.PriceMover` would make, and declines all others.
Nothing is awaited between its view and its end, so its entries are adjacent in the log.  The first of them removes the
book, and the last one lays it again: no user's order can meet the empty book.  Reads wait for the last one too,
because the clock already shows its time.
"""

import asyncio
import math
from collections.abc import Sequence
from decimal import Decimal

from matchengine.exchange.codec import CommandRecord
from matchengine.exchange.decimals import marks_per_tick
from matchengine.exchange.types import CommandType, OrdType, Side, TimeInForce
from matchengine.replication.contracts.backend import Outcome
from matchengine.up.flows.contract_index import ContractIndex
from matchengine.up.flows.mark_path import MarkPath
from matchengine.up.flows.market_access import MarketView, batches_of
from matchengine.up.flows.mover_batch import USUAL_MODEL, MarketModel, book_lots, cancellations, standard_book
from matchengine.up.flows.node_access import NodeAccess, answer_in, pack_marks, rejections
from matchengine.up.flows.price_mover import provide
from matchengine.up.venue_file.model import first_account


class QuietRun:
    """A run in the market of ``view``, which is a private view of ``access``.  Prices are ticks, quantities lots."""

    def __init__(self, access: NodeAccess, view: MarketView, index: ContractIndex | None) -> None:
        if index:
            index.observe(view.rules.instrument, access.pinned_mark_now(view.rules.instrument))
            view = view._replace(index_price=index.price)
        self._index = index
        self._access = access
        self._view = view
        self._clear_prices = view.clear_prices()
        self._instrument = view.status.instrument.instrument
        self._maker = first_account(self._instrument)
        self._taker = self._maker + 1
        #: Where the entries so far leave the price.
        self.last_price = view.last_price
        self._outcomes: list[asyncio.Future[Outcome]] = []
        self._lacks_book = False
        self._traded_lots = 0
        self._highest = 0
        #: That of the last trade, around which the book is laid.
        self._model = USUAL_MODEL
        self._maker_funds = self._funds_of(self._maker)
        self._taker_funds = self._funds_of(self._taker)
        #: The account, the lots and the notional for which the funds were too small.
        self._shortages: list[tuple[int, int, int]] = []

    def _funds_of(self, account: int) -> tuple[float, float]:
        """What it can spend with any fee: of the base asset in lots, and of the quote asset in ticks times lots."""
        listed = self._view.status.instrument
        if not listed.HasField("assets"):
            return math.inf, math.inf
        free = self._access.free_balances_now(account)
        lot = Decimal(listed.lot_size)
        lots = free.get(listed.assets.base, 0) / lot
        notional = free.get(listed.assets.quote, 0) / (lot * Decimal(listed.tick_size))
        return int(lots) // 2, int(notional) // 2

    def write(
        self, trades: Sequence[tuple[int, int]], model: MarketModel, mark_path: MarkPath | None, *, with_book: bool
    ) -> bool:
        """Propose the prices and lots of a turn, and after the last turn the book too; False if the run declines."""
        low, _ = min(trades)
        high, _ = max(trades)
        is_clear = low in self._clear_prices and high in self._clear_prices
        traded_lots = self._traded_lots + sum(lots for _, lots in trades)
        highest = max(self._highest, high)
        if not (is_clear and self._are_plain(trades) and self._can_pay(traded_lots, low, highest, model)):
            return False
        commands = [] if self._lacks_book else cancellations(self._instrument)
        self.move_index([price for price, _ in trades], mark_path)
        for price, lots in trades:
            self._cross(commands, price, lots)
        self._traded_lots = traded_lots
        self._highest = highest
        self._model = model
        self._lacks_book = not with_book
        if with_book:
            commands += self._book()
        self._outcomes += map(self._access.propose_quietly, batches_of(commands))
        return True

    def move_index(self, path: Sequence[int], mark_path: MarkPath | None) -> None:
        """Propose the marks of a contract for these prices."""
        instrument = self._view.rules.instrument
        if self._index and (moves := self._index.moves_for(instrument, path, mark_path)):
            self._outcomes.append(self._access.propose_quietly(pack_marks(instrument, moves)))

    def are_clear(self, marks: Sequence[int]) -> bool:
        """Whether a contract's mark can move between these values and concern no user."""
        tick = marks_per_tick(self._view.rules.instrument)
        return not self._view.risks.has_price_within(min(marks) // tick, max(marks) // tick + 1)

    def _are_plain(self, trades: Sequence[tuple[int, int]]) -> bool:
        """Whether the rules allow each trade as one order, without a step on the way to it."""
        rules = self._view.rules
        before = self.last_price
        for price, lots in trades:
            is_on_table = rules.allows(price) and rules.rounded(price, 1) == price
            is_one_order = rules.min_lots(price) <= lots <= rules.max_lots(price)
            needs_step = rules.band and abs(price - before) > rules.band_step
            if needs_step or not (is_on_table and is_one_order and rules.is_in_static_band(price)):
                return False
            before = price
        return True

    def _can_pay(self, traded_lots: int, low: int, highest: int, model: MarketModel) -> bool:
        """Whether the funds suffice even if all trades go one way.  If not, :meth:`wait` makes a deposit."""
        rules = self._view.rules
        max_lots = rules.max_lots(low)
        offered_lots = 2 * sum(min(lots, max_lots) for lots in book_lots(rules, low, model))
        for account, lots, (base, quote) in (
            (self._maker, traded_lots + offered_lots, self._maker_funds),
            (self._taker, traded_lots, self._taker_funds),
        ):
            if lots > base or lots * highest > quote:
                self._shortages.append((account, lots, lots * highest))
        return not self._shortages

    def _cross(self, commands: list[CommandRecord], price: int, lots: int) -> None:
        """Add an order of the maker, and one of the taker that fills it."""
        is_rising = price > self.last_price
        self.last_price = price
        for account, side, time_in_force in (
            (self._maker, Side.SELL if is_rising else Side.BUY, TimeInForce.GTC),
            (self._taker, Side.BUY if is_rising else Side.SELL, TimeInForce.IOC),
        ):
            order = CommandRecord(
                CommandType.NEW,
                side=side,
                ord_type=OrdType.LIMIT,
                time_in_force=time_in_force,
                instrument=self._instrument,
                account=account,
                cl_ord_id=len(commands) + 1,
                price=price,
                quantity=lots,
            )
            commands.append(order)

    def _book(self) -> list[CommandRecord]:
        return standard_book(self._view, self.last_price, self._model)

    def end(self, *, with_book: bool) -> None:
        """Propose the book, if the run has removed it and somebody may look at it."""
        if self._lacks_book and with_book:
            self._outcomes += map(self._access.propose_quietly, batches_of(self._book()))
        if self._outcomes:
            self._access.hold_reads()

    async def wait(self) -> set[str]:
        """Wait until all entries are executed; returns the reasons of the orders that were rejected."""
        outcomes = await asyncio.gather(*self._outcomes)
        if self._shortages:
            await provide(self._access, self._view.status.instrument, self._shortages)
        return {reason for outcome in outcomes for reason in rejections(answer_in(outcome))}
