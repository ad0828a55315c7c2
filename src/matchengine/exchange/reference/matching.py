"""Match: how an incoming order trades against the book, and how orders rest and end.

The incoming order is the taker (the aggressor), and the resting orders are the makers.  The taker sweeps the other side
in price-time priority, or pro rata where the instrument says so, until it is filled or is stopped by its limit, its
funds, its maximum notional, a collar, a price band, self-trade prevention or the clearing house's worst price, or until
no maker is left.  Its remainder then rests or is cancelled.
"""

import heapq
from collections.abc import Generator, Iterable, Iterator
from operator import attrgetter
from typing import Final, NamedTuple

from matchengine.exchange import levels
from matchengine.exchange.books import Clearance
from matchengine.exchange.full_reports import Liquidity
from matchengine.exchange.queries import InstrumentAssets
from matchengine.exchange.reference.accounts import Booking
from matchengine.exchange.reference.funds import affordable, fee_of, fill_fee, running_fee
from matchengine.exchange.reference.order_book import NO_TRADES, OrderBook, PegPrices, PricedOrder
from matchengine.exchange.reference.orders import AT_MARKET, BUY, NO_REASON, SELL, Order, opposite, price_key
from matchengine.exchange.reference.reports import Fill, Reports
from matchengine.exchange.reference.state import State
from matchengine.exchange.reference.stops import follow_last_price, keep_reached_stops, next_to_activate
from matchengine.exchange.types import (
    MAX_INT64,
    MAX_SHARES,
    WHOLE_RATE,
    ExecType,
    OrdStatus,
    Phase,
    Reason,
    Rule,
    SelfTrade,
    UpdateAction,
)

#: The multiplier of the hash that picks the size of an iceberg's next slice.
_MULTIPLIER: Final = 0x5851F42D


class Reach(NamedTuple):
    """The four bounds on how far a taker may sweep, each as a price key of the makers' side."""

    collar: int
    funds: int
    notional: int
    band: int

    @property
    def last_key(self) -> int:
        """The key of the worst price that all four bounds allow."""
        return min(self)

    def reason(self, key: int, clearance: Clearance | None) -> Reason:
        """Why a taker stops at a key that is within the band, but beyond another bound."""
        if key > self.notional:
            return Reason.AMOUNT_OUT_OF_LIMITS
        if key > self.funds:
            return clearance.reason if clearance else Reason.INSUFFICIENT_FUNDS
        return Reason.BEYOND_COLLAR


class Matching:
    """Trades, rests and ends orders.  While an order is the taker, it is open but in no queue."""

    def __init__(self, state: State, reports: Reports) -> None:
        self._state = state
        self._reports = reports
        #: Whether the current taker's next fill is the first of its sweep.
        self._is_first_trade = False

    # --- resting and ending ----------------------------------------------------------------

    def rest(self, book: OrderBook, order: Order) -> None:
        """Put an order at the end of its queue."""
        if order.peg:
            self._state.last_turn += 1
            order.place = self._state.last_turn
            order.shown = order.leaves
        elif not order.stop:
            if book.rules[Rule.TOP_ORDER]:
                _note_top(book, order)
            order.shown = order.leaves
            if order.display:
                order.shown = min(_part_to_show(book, order), order.leaves)
            self._reports.update(UpdateAction.ADDED, order, order.shown)
        book.add(order)

    def leave(self, book: OrderBook, taker: Order, stopped: Reason) -> None:
        """Rest or cancel a taker's remainder; ``stopped`` is the reason that :meth:`take` returned."""
        if not taker.leaves:
            return
        is_market = not (taker.price or taker.stop or taker.peg)
        waits_for_auction = not book.rules.is_continuous and self._can_wait(taker)
        if stopped:
            self.cancel(taker, stopped)
        elif is_market and not waits_for_auction:
            self.cancel(taker, Reason.MARKET_REMAINDER)
        elif taker.is_immediate:
            self.cancel(taker, Reason.IOC_REMAINDER)
        else:
            if is_market:
                taker.peg = AT_MARKET
            self.rest(book, taker)

    def _can_wait(self, taker: Order) -> bool:
        """Whether a taker's remainder could take part in an auction that began now."""
        has_price = bool(taker.price) or self._state.level >= levels.MARKET_AUCTIONS
        return has_price and not taker.is_immediate and not taker.peg

    def withdraw(self, book: OrderBook, order: Order) -> None:
        """Take an order out of its queue."""
        book.remove(order)
        if not order.stop and not order.peg:
            self._reports.update(UpdateAction.DELETED, order, order.shown)

    def lower(self, book: OrderBook, order: Order, leaves: int) -> None:
        """Reduce an order to ``leaves``, keeping its priority.  An iceberg loses its hidden reserve first."""
        if not order.stop and leaves < order.shown:
            if not order.peg:
                self._reports.update(UpdateAction.REDUCED, order, order.shown - leaves)
            book.show_less(order, order.shown - leaves)
        self._state.set_leaves(order, leaves)

    def lower_oco_leg(self, order: Order) -> None:
        """After an order was reduced without a trade, reduce its other OCO leg to at most the same quantity.

        Does nothing below the level MATCHED_LEGS.
        """
        leg = self._state.orders.get(order.oco_leg)
        if not leg or self._state.level < levels.MATCHED_LEGS:
            return
        if 0 < order.leaves < leg.leaves:
            self.lower(self._state.books[leg.instrument], leg, order.leaves)
            self._reports.order(leg, ExecType.RESTATED, leg.status)

    def cancel(self, order: Order, reason: Reason, named: int = 0) -> None:
        """Cancel an order that is in no queue; ``named`` is the OrigClOrdID of the request, if there was one."""
        self._state.set_leaves(order, 0)
        self._reports.order(order, ExecType.CANCELED, OrdStatus.CANCELED, reason, named=named)
        self.end_oco_leg(order)

    def expire(self, book: OrderBook, order: Order, reason: Reason) -> None:
        """Expire a resting order whose time in force has run out, or whose auction is over."""
        self.withdraw(book, order)
        self._state.set_leaves(order, 0)
        self._reports.order(order, ExecType.EXPIRED, OrdStatus.EXPIRED, reason)
        self.end_oco_leg(order)

    def end_oco_leg(self, order: Order) -> None:
        """One of two OCO legs has traded, was triggered or has ended: cancel the other one."""
        leg = self.unlink(order)
        if leg:
            self.withdraw(self._state.books[leg.instrument], leg)
            self.cancel(leg, Reason.PARTNER_DONE)

    def unlink(self, order: Order) -> Order | None:
        """Dissolve an order's OCO pair, and release the other leg's hold; returns that leg, if there is one."""
        if not order.oco_leg:
            return None
        leg = self._state.orders[order.oco_leg]
        self._state.outrun_leg(order)
        order.oco_leg = 0
        leg.oco_leg = 0
        return leg

    # --- taking ----------------------------------------------------------------------------

    def take(self, book: OrderBook, taker: Order, limit: int, self_trade: int) -> Generator[None, None, Reason]:
        """Match a taker up to ``limit`` (0: no limit); returns the reason to cancel its remainder, or NO_REASON."""
        side = opposite(taker.side)
        stopped = NO_REASON
        yield from self.cancel_outliers(book, taker, limit)
        # Pegs are priced once, before the sweep, so the taker's own fills do not move the pegged orders it meets.
        pegs = book.peg_prices(side, self._state.level)
        if book.first_maker(side, pegs, limit):
            stopped = yield from self._trade(book, taker, limit, self_trade, pegs)
        if taker.cum or not taker.leaves:
            self.end_oco_leg(taker)
        return stopped

    def cancel_outliers(self, book: OrderBook, taker: Order, limit: int) -> Iterator[None]:
        """Cancel the best makers while they are priced through the band, where they would block all trading.

        This applies only to an instrument whose band cancels orders instead of starting a volatility auction.
        """
        if not book.cancels_outliers(self._state.level):
            return
        while first := book.first_maker(opposite(taker.side), [], limit):
            if not self.is_barred(book, first):
                return
            self.withdraw(book, first.order)
            self.cancel(first.order, Reason.BEYOND_BAND)
            yield

    def _trade(
        self, book: OrderBook, taker: Order, limit: int, self_trade: int, pegs: PegPrices
    ) -> Generator[None, None, Reason]:
        side = opposite(taker.side)
        reach = self.reach(book, taker, limit)
        last_key = reach.last_key
        # Each price level is allocated pro rata only once; the remainder is then filled in time priority.
        shared_key = 0
        # A trade with the buyer's own account returns the money, which would pay for the same fill again and again.
        is_spent = False
        self._is_first_trade = True
        if self.is_barred(book, book.first_maker(side, pegs, limit, reach.band)):
            return self._meet_band(book, taker)
        # ``first_maker`` skips hidden orders beyond the taker's reach.  It returns displayed orders even there, because
        # meeting one beyond the band may start a volatility auction.
        while taker.leaves and (first := book.first_maker(side, pegs, limit, last_key)):
            maker = first.order
            price = first.price
            # Check the band first: a breach can stop trading in the instrument, but the other bounds stop only this
            # order.
            if first.key > reach.band:
                return self._meet_band(book, taker)
            if first.key > last_key:
                return reach.reason(first.key, self._state.clearance)
            if taker.budget is not None and not self._fit_budget(taker, taker.budget // price):
                break
            quantity = 0 if is_spent else self._payable(taker, price)
            if not quantity:
                return Reason.INSUFFICIENT_FUNDS
            is_own = self._is_own(taker, maker, self_trade)
            is_pro_rata = book.rules[Rule.PRO_RATA] and not maker.peg and first.key != shared_key
            # Top-order priority: the order that set the best price fills before the rest is allocated pro rata.
            must_share = is_pro_rata and (is_own or not _is_top(book, maker))
            if must_share:
                shared_key = first.key
                yield from self._share(book, taker, maker, quantity, self_trade)
            elif is_own:
                self._prevent(book, taker, maker, self_trade)
                yield
            else:
                is_spent = quantity < maker.shown and self._state.level >= levels.SPENT_FUNDS
                yield from self._fill(book, taker, maker, price, min(quantity, maker.shown))
        return NO_REASON

    def _fit_budget(self, taker: Order, most: int) -> bool:
        """Cut an order by amount to the ``most`` lots that its budget covers; returns whether to keep matching."""
        # If the order has no fill and cannot afford one lot, it must be cancelled later, not reported as filled.
        if not most and not taker.cum:
            return False
        if most < taker.leaves:
            self._state.set_leaves(taker, most)
            status = taker.status if most else OrdStatus.FILLED
            self._reports.order(taker, ExecType.RESTATED, status)
        return most > 0

    def _payable(self, taker: Order, price: int) -> int:
        """The lots that a taker can pay for at ``price``.  Only a market buy or a buy by amount can run short."""
        most = self._state.buying_power(taker)
        if most is None:
            return taker.leaves
        return min(taker.leaves, most // price)

    def reach(self, book: OrderBook, taker: Order, limit: int) -> Reach:
        """The bounds on the sweep of a taker whose limit price is ``limit`` (0: none)."""
        is_market_buy = taker.side == BUY and not limit
        if clearance := self._state.clearance:
            funds = price_key(opposite(taker.side), clearance.worst_price)
        else:
            funds = self._highest_payable_price(book, taker) if is_market_buy else MAX_INT64
        return Reach(
            collar=MAX_INT64 if limit else _collar(book, opposite(taker.side)),
            funds=funds,
            notional=self.highest_price(taker) if is_market_buy else MAX_INT64,
            band=self._band(book, opposite(taker.side)),
        )

    def _band(self, book: OrderBook, side: int) -> int:
        """The key of the worst price on ``side`` at which the bands let a taker trade."""
        low, high = book.band()
        key = high if side == SELL else -low
        best = book.best(side)
        # The first trade will set the reference price, and the rest of its sweep must keep to the band too.
        if best and book.lacks_reference(self._state.level):
            return min(key, price_key(side, best) + book.rules[Rule.STATIC_BAND])
        return key

    def _highest_payable_price(self, book: OrderBook, taker: Order) -> int:
        """The highest price at which a market buy could pay for all its lots; MAX_INT64 if this bound does not apply.

        It applies only below the level PAYABLE_ORDERS, to an order with a minimum quantity or FOK, and only in an
        instrument with assets.
        """
        is_paid_by_lot = taker.least and self._state.level < levels.PAYABLE_ORDERS
        if not book.assets or not is_paid_by_lot:
            return MAX_INT64
        share = self._state.funds.spendable(book.assets, taker) // taker.leaves
        return affordable(book.assets, book.rules[Rule.TAKER_FEE], share)

    def highest_price(self, order: Order) -> int:
        """The highest price at which an order is within the maximum notionals of its instrument and its account.

        Returns MAX_INT64 if neither applies, and below the level MARKET_NOTIONAL.
        """
        if self._state.level < levels.MARKET_NOTIONAL:
            return MAX_INT64
        most = self._state.max_notional(order)
        return most // order.leaves if most else MAX_INT64

    def is_barred(self, book: OrderBook, first: PricedOrder | None) -> bool:
        """Whether the best maker is priced through the band (a bid above it, an ask below it), and blocks takers."""
        if not first or self._state.level < levels.TWO_SIDED_BANDS:
            return False
        low, high = book.band()
        if first.order.side == BUY:
            return first.price > high
        return first.price < low

    def _meet_band(self, book: OrderBook, taker: Order) -> Reason:
        """Handle a band breach: start a volatility auction, or return the reason to cancel the taker's remainder."""
        best = book.best(opposite(taker.side))
        if self._state.level >= levels.PAYABLE_ORDERS and not self._payable(taker, best):
            return Reason.INSUFFICIENT_FUNDS
        takes_part = self._can_wait(taker) and not book.rules[Rule.CANCEL_BEYOND_BAND]
        if takes_part or self._state.level < levels.CANCELLING_BANDS:
            self.set_phase(book, Phase.VOLATILITY_AUCTION)
            return NO_REASON
        # A floating peg is not cancelled: it rests at a price that does not cross the other side.
        return NO_REASON if taker.peg else Reason.BEYOND_BAND

    def set_phase(self, book: OrderBook, phase: Phase) -> None:
        """Change an instrument's phase, without touching its orders."""
        time = self._state.time
        level = self._state.level
        if phase != book.rules[Rule.PHASE]:
            self._reports.phase(book.instrument, phase)
            # A closed instrument still shows the last day's statistics, so reset them when it leaves that phase.
            if book.rules[Rule.PHASE] == Phase.CLOSED and level >= levels.TRADING_DAYS:
                book.set_statistics(time, NO_TRADES)
        book.rules.begin_phase(phase, time)
        book.plan(time, level)

    def _is_own(self, taker: Order, maker: Order, self_trade: int) -> bool:
        return self_trade != SelfTrade.ALLOWED and self._state.accounts.have_one_owner(taker.account, maker.account)

    def _share(self, book: OrderBook, taker: Order, first: Order, quantity: int, self_trade: int) -> Iterator[None]:
        """Allocate a taker's quantity pro rata among the orders at the best price, unless it would fill them all."""
        side = book.sides[first.side]
        total = side.depth[first.price]
        if quantity >= total:
            return
        # This minimum allocation limits the number of fills to MAX_SHARES.
        least = max(book.rules[Rule.MIN_SHARE], (quantity + MAX_SHARES - 1) // MAX_SHARES)
        shares = []
        for maker in side.displayed.at(first.key):
            share = quantity * maker.shown // total
            if share >= least and not self._is_own(taker, maker, self_trade):
                shares.append((maker, share))
            yield
        for maker, share in shares:
            # If each fill's fee is rounded up, the funds may run out before all allocations are filled.
            payable = self._payable(taker, maker.price)
            if not payable:
                return
            yield from self._fill(book, taker, maker, maker.price, min(share, payable))

    def _prevent(self, book: OrderBook, taker: Order, maker: Order, self_trade: int) -> None:
        """Apply self-trade prevention: cancel or decrement the orders instead of matching them."""
        # The taker's mode decides, as at Binance, Coinbase and CME.
        taker_loss = 0
        maker_loss = 0
        if self_trade in (SelfTrade.CANCEL_NEWEST, SelfTrade.CANCEL_BOTH):
            taker_loss = taker.leaves
        if self_trade in (SelfTrade.CANCEL_OLDEST, SelfTrade.CANCEL_BOTH):
            maker_loss = maker.leaves
        if self_trade == SelfTrade.DECREMENT:
            taker_loss = min(taker.leaves, maker.leaves)
            maker_loss = taker_loss
        if taker_loss:
            self._state.set_leaves(taker, taker.leaves - taker_loss)
            if taker.leaves:
                self._reports.order(taker, ExecType.RESTATED, taker.status, Reason.SELF_TRADE_PREVENTED)
            else:
                self._reports.order(taker, ExecType.CANCELED, OrdStatus.CANCELED, Reason.SELF_TRADE_PREVENTED)
            self.lower_oco_leg(taker)
        if maker_loss == maker.leaves:
            self.withdraw(book, maker)
            self.cancel(maker, Reason.SELF_TRADE_PREVENTED)
        elif maker_loss:
            self.lower(book, maker, maker.leaves - maker_loss)
            self._reports.order(maker, ExecType.RESTATED, maker.status, Reason.SELF_TRADE_PREVENTED)
            self.lower_oco_leg(maker)

    def can_fill(self, book: OrderBook, taker: Order) -> Generator[None, None, bool]:
        """Whether a new order can fill its minimum quantity immediately; for FOK, that is the whole order."""
        yield from self.cancel_outliers(book, taker, taker.price)
        has_enough = yield from self._finds_enough(book, taker)
        if not has_enough:
            return False
        return (yield from self._can_pay(book, taker))

    def _can_pay(self, book: OrderBook, taker: Order) -> Generator[None, None, bool]:
        """Whether a market buy can pay for its minimum quantity.  The caller has checked that enough is on offer.

        Always True below the level PAYABLE_ORDERS, where :meth:`_highest_payable_price` bounds the order instead.
        """
        left = self._state.buying_power(taker)
        if left is None or self._state.level < levels.PAYABLE_ORDERS:
            return True
        pegs = book.peg_prices(SELL, self._state.level)
        hidden = [_priced(book, price, orders) for price, orders in pegs]
        displayed = (PricedOrder(maker.key, maker) for maker in book.sides[SELL].displayed)
        wanted = taker.least
        for offer in heapq.merge(displayed, *hidden, key=attrgetter("key")):
            if not self._is_own(taker, offer.order, taker.self_trade):
                lots = min(wanted, offer.order.leaves)
                left -= offer.price * lots
                wanted -= lots
            if not wanted:
                break
            yield
        return left >= 0

    def _finds_enough(self, book: OrderBook, taker: Order) -> Generator[None, None, bool]:
        """Whether the makers within a taker's reach add up to its minimum quantity."""
        side = opposite(taker.side)
        pegs = book.peg_prices(side, self._state.level)
        reach = self.reach(book, taker, taker.price)
        first = book.first_maker(side, pegs, taker.price, reach.band)
        if not first or self.is_barred(book, first):
            return False
        last_key = reach.last_key
        if taker.price:
            last_key = min(last_key, price_key(side, taker.price))
        # In every mode but CANCEL_OLDEST, self-trade prevention cancels or reduces the taker.  If the taker's owner has
        # a hidden order within reach, assume that the taker meets that order before any fill.
        ends_at_own = taker.self_trade != SelfTrade.CANCEL_OLDEST
        hidden = 0
        for price, orders in pegs:
            for maker in _priced(book, price, orders):
                if maker.key <= last_key:
                    if not self._is_own(taker, maker.order, taker.self_trade):
                        hidden += maker.order.leaves
                    elif ends_at_own:
                        return False
                yield
        return (yield from self._finds_displayed(book, taker, last_key, hidden))

    def _finds_displayed(
        self, book: OrderBook, taker: Order, last_key: int, hidden: int
    ) -> Generator[None, None, bool]:
        """Whether the displayed orders up to ``last_key``, then ``hidden`` lots, cover a taker's minimum quantity."""
        displayed = book.sides[opposite(taker.side)].displayed
        found = 0
        for key in displayed.ordered_keys():
            if key > last_key:
                break
            # An iceberg's later slices queue behind all other orders at their price.
            next_parts = 0
            for maker in displayed.at(key):
                if not self._is_own(taker, maker, taker.self_trade):
                    found += maker.shown
                    next_parts += maker.leaves - maker.shown
                elif taker.self_trade != SelfTrade.CANCEL_OLDEST:
                    # The taker stops here and never reaches those slices, but levels below SURE_FILLS count them.
                    if self._state.level < levels.SURE_FILLS:
                        found += next_parts
                    return found >= taker.least
                if found >= taker.least:
                    return True
                yield
            found += next_parts
        return found + hidden >= taker.least

    # --- trades ----------------------------------------------------------------------------

    def _fill(self, book: OrderBook, taker: Order, maker: Order, price: int, quantity: int) -> Iterator[None]:
        """Execute one trade between a taker and a maker at the maker's price."""
        trade_id = self._note_trade(book, price, quantity)
        # Mark the stops that this trade reaches now, because the next trade may move the price back.
        if book.waiting and self._state.level >= levels.STOPS_KEPT_ALWAYS:
            yield from keep_reached_stops(book)
            # A sweep's prices only get worse, so its first and last trades are the extremes that trailing stops need.
            # The last trade is handled after the sweep.
            is_extreme = self._is_first_trade and self._state.level >= levels.TRAILS_IN_SWEEPS
            # A trailing stop that this trade activates starts to trail from this price, even in mid-sweep.
            activates = self._state.level >= levels.LOSS_ACTIVATIONS and next_to_activate(book)
            if is_extreme or activates:
                yield from follow_last_price(book, self._state.level)
        self._is_first_trade = False
        if taker.budget is not None:
            taker.budget -= price * quantity
        taker_rate = self._state.taker_rate(taker)
        # The taker's fee pays for the maker's rebate, so the rebate cannot be larger.
        maker_rate = max(self._state.maker_rate(maker), -taker_rate)
        taker_fee = self._execute(book, taker, Fill(trade_id, price, quantity, Liquidity.TAKER), taker_rate)
        self._execute(book, maker, Fill(trade_id, price, quantity, Liquidity.MAKER), maker_rate, taker_fee)
        if maker.peg:
            trade = Fill(trade_id=trade_id, price=price, quantity=quantity)
            self._reports.trade_beside_book(UpdateAction.UNSEEN, maker.side, book.instrument, trade)
        else:
            self._reports.update(UpdateAction.TRADED, maker, quantity, trade_id)
        self._take_shown(book, maker, quantity)
        yield

    def cross(self, book: OrderBook, bid: Order, ask: Order, price: int) -> None:
        """Execute one trade between a bid and an ask at the auction price."""
        quantity = min(bid.shown, ask.shown)
        trade_id = self._note_trade(book, price, quantity)
        trade = Fill(trade_id=trade_id, price=price, quantity=quantity)
        self._reports.trade_beside_book(UpdateAction.CROSSED, BUY, book.instrument, trade)
        for order in (bid, ask):
            # An auction has no taker to pay for a rebate.
            rate = max(self._state.maker_rate(order), 0)
            self._execute(book, order, Fill(trade_id, price, quantity, Liquidity.AUCTION), rate)
        for order in (bid, ask):
            # The trade's update carries the auction price and names no order, so each order needs its own update.
            if not order.peg:
                self._reports.update(UpdateAction.REDUCED, order, quantity)
            self._take_shown(book, order, quantity)

    def _note_trade(self, book: OrderBook, price: int, quantity: int) -> int:
        """Record a trade in the last price, the recent trades and the day's statistics; returns its id."""
        state = self._state
        state.last_trade_id += 1
        if state.level >= levels.MEDIAN_PRICES:
            book.keep_trade(state.last_trade_id, price, quantity)
        if state.level >= levels.SEQUENCES:
            book.note_trade(state.time, state.level, price, quantity)
        book.adopt_reference(state.level)
        return state.last_trade_id

    def _execute(self, book: OrderBook, order: Order, fill: Fill, rate: int, taker_fee: int = 0) -> int:
        """One side of a trade: release what was reserved for it, settle it, and report it; returns the fee paid."""
        state = self._state
        assets = book.assets
        price = fill.price
        quantity = fill.quantity
        state.outrun_leg(order)
        # Compute the fee before the hold is reduced, because the new hold depends on the fee's rounding.
        fee = self._fee(book, assets, order, fill, rate, taker_fee) if assets else 0
        state.set_leaves(order, order.leaves - quantity)
        order.cum += quantity
        if order.notional is not None:
            order.notional += price * quantity
        if assets:
            fill.settlement = state.funds.settle(assets, order, price, quantity, fee)
        if book.rules[Rule.POSITIONS]:
            fill.booking = self._book_position(book, order, fill, rate)
        status = OrdStatus.PARTIALLY_FILLED if order.leaves else OrdStatus.FILLED
        reason = Reason.AUCTION if fill.liquidity == Liquidity.AUCTION else NO_REASON
        self._reports.order(order, ExecType.TRADE, status, reason, fill=fill)
        paid = fill.settlement
        if assets and paid and paid.fee:
            state.funds.post(assets.fee_account, paid.fee_asset, paid.fee)
            self._reports.fee(assets.fee_account, order, fill.trade_id, paid)
        return fee

    def _fee(
        self, book: OrderBook, assets: InstrumentAssets, order: Order, fill: Fill, rate: int, taker_fee: int
    ) -> int:
        """What an order pays for its next fill in an instrument with assets."""
        state = self._state
        if state.level < levels.RUNNING_FEES:
            return fill_fee(assets, book.rules, order.side, fill.price, fill.quantity, fill.liquidity)
        if state.level >= levels.NEAREST_FEES:
            max_rebate = taker_fee
        else:
            max_rebate = state.funds.balance(assets.fee_account, assets.quote).free
        return running_fee(assets, order, fill.price, fill.quantity, rate, max_rebate)

    def _book_position(self, book: OrderBook, order: Order, fill: Fill, rate: int) -> Booking | None:
        """Add a fill to its account's position.  In an instrument without assets, the fee is recorded but not paid."""
        exact_fee = 0
        quote_fee = 0
        base_fee = 0
        if book.assets and fill.settlement:
            if fill.settlement.fee_asset == book.assets.quote:
                quote_fee = fill.settlement.fee
            else:
                base_fee = fill.settlement.fee
        else:
            notional = fill.price * fill.quantity
            exact_fee = notional * rate
            if self._state.level < levels.RUNNING_FEES:
                exact_fee = fee_of(notional, rate) * WHOLE_RATE
        return self._state.accounts.settle(
            order, fill.price, fill.quantity, exact_fee, quote_fee, base_fee, self._state.level
        )

    def _take_shown(self, book: OrderBook, maker: Order, quantity: int) -> None:
        """Take a fill off a maker's displayed quantity, refresh an iceberg, and cancel the maker's OCO leg."""
        book.show_less(maker, quantity)
        if not maker.shown:
            book.remove(maker)
            if maker.leaves:
                # A refreshed iceberg loses its time priority, as at TSX and CME.
                self.rest(book, maker)
        self.end_oco_leg(maker)


def _priced(book: OrderBook, peg_price: int, orders: Iterable[Order]) -> Iterator[PricedOrder]:
    """The floating pegs of one queue that can trade, each priced from ``peg_price`` and its own limit."""
    for order in orders:
        price = book.allowed(order, peg_price)
        if price:
            yield PricedOrder(price_key(order.side, price), order)


def _collar(book: OrderBook, side: int) -> int:
    """The key of the worst price on ``side`` at which the collar lets a market order trade."""
    collar = book.rules[Rule.COLLAR]
    best = book.best(side)
    if not collar or not best:
        return MAX_INT64
    return price_key(side, best) + collar


def _top_rule(order: Order) -> Rule:
    return Rule.TOP_BID if order.side == BUY else Rule.TOP_ASK


def _is_top(book: OrderBook, order: Order) -> bool:
    """Whether the order has top-order priority: it set the best price, and the instrument rewards that."""
    return bool(book.rules[Rule.TOP_ORDER]) and book.rules[_top_rule(order)] == order.order_id


def _note_top(book: OrderBook, order: Order) -> None:
    """Make an order the top order if it improves the best price; otherwise it loses that status, if it had it."""
    displayed = book.sides[order.side].displayed
    is_better = not displayed or order.key < displayed.first_key()
    if is_better:
        book.rules[_top_rule(order)] = order.order_id
    elif _is_top(book, order):
        book.rules[_top_rule(order)] = 0


def _part_to_show(book: OrderBook, order: Order) -> int:
    """The size of an iceberg's next slice.

    With a refresh seed, slices after the first fill vary pseudo-randomly from half the display quantity to all of it.
    """
    seed = book.rules[Rule.REFRESH_SEED]
    if not seed or not order.cum:
        return order.display
    # The formula is replicated behaviour: every node must compute the same slice size.
    mixed: int = (order.order_id % 2**32 * _MULTIPLIER) ^ seed
    mixed = (mixed ^ (mixed >> 31) ^ order.cum) % 2**32 * _MULTIPLIER
    return order.display - (mixed >> 16) % (order.display // 2 + 1)
