"""Match: how an order trades with those that rest, and how it rests and ends itself."""

from __future__ import annotations

import heapq
from collections.abc import Generator, Iterable, Iterator
from operator import itemgetter
from typing import NamedTuple

from matchengine.exchange import levels
from matchengine.exchange.full_reports import Liquidity
from matchengine.exchange.reference.funds import affordable, fee_of, fill_fee
from matchengine.exchange.reference.order_book import NO_TRADES, OrderBook, PegPrices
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


class Reach(NamedTuple):
    """How far a taker may trade, as keys of the makers' prices."""

    collar: int
    funds: int
    notional: int
    band: int

    def reason(self, key: int) -> Reason:
        """Why a taker stops at a key that is within the band, but beyond the rest."""
        if key > self.notional:
            return Reason.AMOUNT_OUT_OF_LIMITS
        return Reason.INSUFFICIENT_FUNDS if key > self.funds else Reason.BEYOND_COLLAR


class Matching:
    """A taker is open, and in no queue."""

    def __init__(self, state: State, reports: Reports) -> None:
        self._state = state
        self._reports = reports
        #: Whether the present taker has yet to trade.
        self._is_first_trade = False

    # --- resting and ending ----------------------------------------------------------------

    def rest(self, book: OrderBook, order: Order) -> None:
        """Put an order at the end of its queue."""
        if order.peg:
            self._state.last_turn = order.place = self._state.last_turn + 1
            order.shown = order.leaves
        elif not order.stop:
            if book.rules[Rule.TOP_ORDER]:
                _note_top(book, order)
            order.shown = min(_part_to_show(book, order), order.leaves) if order.display else order.leaves
            self._reports.update(UpdateAction.ADDED, order, order.shown)
        book.add(order)

    def leave(self, book: OrderBook, taker: Order, stopped: Reason) -> None:
        """Let what a taker has left rest, or cancel it; ``stopped`` is what :meth:`take` has returned."""
        if not taker.leaves:
            return
        is_market = not (taker.price or taker.stop or taker.peg)
        can_wait = self._can_wait(taker) and not book.rules.is_continuous
        if stopped:
            self.cancel(taker, stopped)
        elif is_market and not can_wait:
            self.cancel(taker, Reason.MARKET_REMAINDER)
        elif taker.is_immediate:
            self.cancel(taker, Reason.IOC_REMAINDER)
        else:
            taker.peg = AT_MARKET if is_market else taker.peg
            self.rest(book, taker)

    def _can_wait(self, taker: Order) -> bool:
        """Whether a taker would be in an auction that began now."""
        has_price = bool(taker.price) or self._state.level >= levels.MARKET_AUCTIONS
        return has_price and not taker.is_immediate and not taker.peg

    def withdraw(self, book: OrderBook, order: Order) -> None:
        """Take an order out of its queue."""
        book.remove(order)
        if not order.stop and not order.peg:
            self._reports.update(UpdateAction.DELETED, order, order.shown)

    def lower(self, book: OrderBook, order: Order, leaves: int) -> None:
        """Leave less of an order in its place; an iceberg shows as much as before, as long as it can."""
        if not order.stop and leaves < order.shown:
            if not order.peg:
                self._reports.update(UpdateAction.REDUCED, order, order.shown - leaves)
            book.show_less(order, order.shown - leaves)
        self._state.set_leaves(order, leaves)

    def lower_oco_leg(self, order: Order) -> None:
        """An order has lost quantity without a trade: the other OCO leg, which stands for the same, has no more."""
        leg = self._state.orders.get(order.oco_leg)
        if leg and 0 < order.leaves < leg.leaves and self._state.level >= levels.MATCHED_LEGS:
            self.lower(self._state.books[leg.instrument], leg, order.leaves)
            self._reports.order(leg, ExecType.RESTATED, leg.status)

    def cancel(self, order: Order, reason: Reason, named: int = 0) -> None:
        """End an order that is in no queue; ``named`` is the id by which a command has asked for that."""
        self._state.set_leaves(order, 0)
        self._reports.order(order, ExecType.CANCELED, OrdStatus.CANCELED, reason, named=named)
        self.end_oco_leg(order)

    def expire(self, book: OrderBook, order: Order, reason: Reason) -> None:
        """End a resting order whose time or auction is over."""
        self.withdraw(book, order)
        self._state.set_leaves(order, 0)
        self._reports.order(order, ExecType.EXPIRED, OrdStatus.EXPIRED, reason)
        self.end_oco_leg(order)

    def end_oco_leg(self, order: Order) -> None:
        """One of two OCO legs has traded, was triggered or has ended: cancel the other one."""
        if leg := self.unlink(order):
            self.withdraw(self._state.books[leg.instrument], leg)
            self.cancel(leg, Reason.PARTNER_DONE)

    def unlink(self, order: Order) -> Order | None:
        """Part an order from its OCO leg, which is to be cancelled; returns that, if there is one."""
        if not order.oco_leg:
            return None
        leg = self._state.orders[order.oco_leg]
        self._state.outrun_leg(order)
        order.oco_leg = leg.oco_leg = 0
        return leg

    # --- taking ----------------------------------------------------------------------------

    def take(self, book: OrderBook, taker: Order, limit: int, self_trade: int) -> Generator[None, None, Reason]:
        """Trade up to a price (0: any); returns the rule for which the rest has to be cancelled, or none."""
        side, stopped = opposite(taker.side), NO_REASON
        yield from self.cancel_outliers(book, taker, limit)
        # What the taker does to the best prices does not move the orders that it meets.
        pegs = book.peg_prices(side, self._state.level)
        if book.first_maker(side, pegs, limit):
            stopped = yield from self._trade(book, taker, limit, self_trade, pegs)
        if taker.cum or not taker.leaves:
            self.end_oco_leg(taker)
        return stopped

    def cancel_outliers(self, book: OrderBook, taker: Order, limit: int) -> Iterator[None]:
        """Cancel the best makers while they are beyond a band that begins no auction: they would bar all trading."""
        if book.rules[Rule.CANCEL_BEYOND_BAND] and self._state.level >= levels.CANCELLED_OUTLIERS:
            while (found := book.first_maker(opposite(taker.side), [], limit)) and self.is_barred(book, found):
                self.withdraw(book, found[1])
                self.cancel(found[1], Reason.BEYOND_BAND)
                yield

    def _trade(
        self, book: OrderBook, taker: Order, limit: int, self_trade: int, pegs: PegPrices
    ) -> Generator[None, None, Reason]:
        side, reach, shared = opposite(taker.side), self.reach(book, taker, limit), 0
        self._is_first_trade = True
        if self.is_barred(book, book.first_maker(side, pegs, limit, reach.band)):
            return self._meet_band(book, taker)
        # Beyond its reach the taker meets only displayed orders, which may begin an auction.
        while taker.leaves and (found := book.first_maker(side, pegs, limit, min(reach))):
            key, maker = found
            # The band ends all trading, the collar only this order, so the band is asked first.
            if key > reach.band:
                return self._meet_band(book, taker)
            if key > min(reach):
                return reach.reason(key)
            if taker.budget is not None and not self._fit_budget(taker, taker.budget // abs(key)):
                break
            if not (quantity := self._payable(taker, abs(key))):
                return Reason.INSUFFICIENT_FUNDS
            is_own = self._is_own(taker, maker, self_trade)
            is_shared = book.rules[Rule.PRO_RATA] and not maker.peg and key != shared
            if is_shared and (is_own or not _is_top(book, maker)):
                shared = key
                yield from self._share(book, taker, maker, quantity, self_trade)
            elif is_own:
                self._prevent(book, taker, maker, self_trade)
                yield
            else:
                yield from self._fill(book, taker, maker, abs(key), min(quantity, maker.shown))
        return NO_REASON

    def _fit_budget(self, taker: Order, most: int) -> bool:
        """Lower an order by amount to the lots that its budget is worth at the next price; whether it goes on."""
        # Without any fill it is not filled, but cancelled.
        if most < taker.leaves and (most or taker.cum):
            self._state.set_leaves(taker, most)
            self._reports.order(taker, ExecType.RESTATED, taker.status if most else OrdStatus.FILLED)
        return most > 0

    def _payable(self, taker: Order, price: int) -> int:
        """How much of what it has left a taker can pay for in one fill: all, unless it buys without a hold."""
        most = self._state.buying_power(taker)
        return taker.leaves if most is None else min(taker.leaves, most // price)

    def reach(self, book: OrderBook, taker: Order, limit: int) -> Reach:
        """How far the rules let a taker with a limit (0: none) trade."""
        side, (low, high) = opposite(taker.side), book.band()
        collar, best, funds = book.rules[Rule.COLLAR], book.best(side), MAX_INT64
        is_market_buy = taker.side == BUY and not limit
        # Below that level, each lot of an order with a minimum has to be paid for out of its own part of the money.
        if book.assets and is_market_buy and taker.least and self._state.level < levels.PAYABLE_ORDERS:
            share = self._state.funds.spendable(book.assets, taker) // taker.leaves
            funds = affordable(book.assets, book.rules[Rule.TAKER_FEE], share)
        return Reach(
            price_key(side, best) + collar if collar and best and not limit else MAX_INT64,
            funds,
            self.highest_price(taker) if is_market_buy else MAX_INT64,
            high if taker.side == BUY else -low,
        )

    def highest_price(self, order: Order) -> int:
        """The highest price at which an order is within the maximum notionals of its instrument and its account."""
        most = self._state.level >= levels.MARKET_NOTIONAL and self._state.max_notional(order)
        return most // order.leaves if most else MAX_INT64

    def is_barred(self, book: OrderBook, first: tuple[int, Order] | None) -> bool:
        """Whether the first order that a taker meets is itself outside the band, so that the taker trades with none."""
        if not first or self._state.level < levels.TWO_SIDED_BANDS:
            return False
        (key, maker), (low, high) = first, book.band()
        return key < (-high if maker.side == BUY else low)

    def _meet_band(self, book: OrderBook, taker: Order) -> Reason:
        """Begin a volatility auction, if the taker will be in it; otherwise why the rest of it is cancelled."""
        if self._state.level >= levels.PAYABLE_ORDERS and not self._payable(taker, book.best(opposite(taker.side))):
            return Reason.INSUFFICIENT_FUNDS
        takes_part = self._can_wait(taker) and not book.rules[Rule.CANCEL_BEYOND_BAND]
        if takes_part or self._state.level < levels.CANCELLING_BANDS:
            self.set_phase(book, Phase.VOLATILITY_AUCTION)
            return NO_REASON
        # A hidden order waits behind the other side.
        return NO_REASON if taker.peg else Reason.BEYOND_BAND

    def set_phase(self, book: OrderBook, phase: Phase) -> None:
        """Let an instrument have a phase, without any effect on its orders."""
        time, level = self._state.time, self._state.level
        if phase != book.rules[Rule.PHASE]:
            self._reports.phase(book.instrument, phase)
            # The statistics of a day can be read until the next one begins.
            if book.rules[Rule.PHASE] == Phase.CLOSED and level >= levels.TRADING_DAYS:
                book.set_statistics(time, NO_TRADES)
        book.rules.begin_phase(phase, time)
        book.plan(time, level)

    def _is_own(self, taker: Order, maker: Order, self_trade: int) -> bool:
        return self_trade != SelfTrade.ALLOWED and self._state.accounts.have_one_owner(taker.account, maker.account)

    def _share(self, book: OrderBook, taker: Order, first: Order, quantity: int, self_trade: int) -> Iterator[None]:
        """Pro rata: the orders at the best price share a taker's quantity, if they have more together."""
        side = book.sides[first.side]
        total, shares = side.depth[first.price], []
        # There can be at most MAX_SHARES of this size.
        least = max(book.rules[Rule.MIN_SHARE], -(-quantity // MAX_SHARES))
        for maker in side.displayed.at(first.key) if quantity < total else ():
            share = quantity * maker.shown // total
            if share >= least and not self._is_own(taker, maker, self_trade):
                shares.append((maker, share))
            yield
        for maker, share in shares:
            # Where the fee of each fill is rounded up, the money may end before the shares do.
            if not (payable := self._payable(taker, maker.price)):
                return
            yield from self._fill(book, taker, maker, maker.price, min(share, payable))

    def _prevent(self, book: OrderBook, taker: Order, maker: Order, self_trade: int) -> None:
        """Orders of one owner lose quantity instead of trading."""
        # The choice of the newer order counts, as at Binance, Coinbase and CME.
        common = min(taker.leaves, maker.leaves)
        taker_loss, maker_loss = {
            SelfTrade.CANCEL_NEWEST: (taker.leaves, 0),
            SelfTrade.CANCEL_OLDEST: (0, maker.leaves),
            SelfTrade.CANCEL_BOTH: (taker.leaves, maker.leaves),
            SelfTrade.DECREMENT: (common, common),
        }[SelfTrade(self_trade)]
        if taker_loss:
            self._state.set_leaves(taker, taker.leaves - taker_loss)
            kind = (ExecType.RESTATED, taker.status) if taker.leaves else (ExecType.CANCELED, OrdStatus.CANCELED)
            self._reports.order(taker, *kind, Reason.SELF_TRADE_PREVENTED)
            self.lower_oco_leg(taker)
        if maker_loss == maker.leaves:
            self.withdraw(book, maker)
            self.cancel(maker, Reason.SELF_TRADE_PREVENTED)
        elif maker_loss:
            self.lower(book, maker, maker.leaves - maker_loss)
            self._reports.order(maker, ExecType.RESTATED, maker.status, Reason.SELF_TRADE_PREVENTED)
            self.lower_oco_leg(maker)

    def can_fill(self, book: OrderBook, taker: Order) -> Generator[None, None, bool]:
        """Whether a new order would trade as much at once as it must."""
        yield from self.cancel_outliers(book, taker, taker.price)
        return (yield from self._finds_enough(book, taker)) and (yield from self._can_pay(book, taker))

    def _can_pay(self, book: OrderBook, taker: Order) -> Generator[None, None, bool]:
        """Whether a market buy can pay for the cheapest lots that it must trade, which are there."""
        left, wanted = self._state.buying_power(taker), taker.least
        if left is None or self._state.level < levels.PAYABLE_ORDERS:
            return True
        hidden = [_priced(book, *each) for each in book.peg_prices(SELL, self._state.level)]
        displayed = ((maker.price, maker) for maker in book.sides[SELL].displayed)
        for price, maker in heapq.merge(displayed, *hidden, key=itemgetter(0)):
            lots = 0 if self._is_own(taker, maker, taker.self_trade) else min(wanted, maker.leaves)
            left, wanted = left - price * lots, wanted - lots
            if not wanted:
                break
            yield
        return left >= 0

    def _finds_enough(self, book: OrderBook, taker: Order) -> Generator[None, None, bool]:
        side, limit, self_trade, quantity = opposite(taker.side), taker.price, taker.self_trade, taker.least
        pegs, reach = book.peg_prices(side, self._state.level), self.reach(book, taker, limit)
        first = book.first_maker(side, pegs, limit, reach.band)
        if not first or self.is_barred(book, first):
            return False
        last = min(*reach, price_key(side, limit) if limit else MAX_INT64)
        # At an order of its owner the taker loses quantity.  What it can have before is only sure in the book.
        ends_at_own, hidden, found = self_trade != SelfTrade.CANCEL_OLDEST, 0, 0
        for price, maker in (maker for each in pegs for maker in _priced(book, *each)):
            if price_key(side, price) <= last:
                if not self._is_own(taker, maker, self_trade):
                    hidden += maker.leaves
                elif ends_at_own:
                    return False
            yield
        displayed = book.sides[side].displayed
        for key in displayed.ordered_keys():
            if key > last:
                break
            # The next parts of icebergs queue behind all orders of their price.
            next_parts = 0
            for maker in displayed.at(key):
                if not self._is_own(taker, maker, self_trade):
                    found, next_parts = found + maker.shown, next_parts + maker.leaves - maker.shown
                elif ends_at_own:
                    return found + (next_parts if self._state.level < levels.SURE_FILLS else 0) >= quantity
                if found >= quantity:
                    return True
                yield
            found += next_parts
        return found + hidden >= quantity

    # --- trades ----------------------------------------------------------------------------

    def _fill(self, book: OrderBook, taker: Order, maker: Order, price: int, quantity: int) -> Iterator[None]:
        """Both trade at the maker's price, which was there first."""
        trade_id = self._note_trade(book, price, quantity)
        # The next trade may go the other way.
        if book.waiting and self._state.level >= levels.STOPS_KEPT_ALWAYS:
            yield from keep_reached_stops(book)
            # A taker's prices only get worse, so its first and its last trade are the highest and the lowest.
            is_extreme = self._is_first_trade and self._state.level >= levels.TRAILS_IN_SWEEPS
            # For a stop that this trade activates, it is the first one.
            activates = self._state.level >= levels.LOSS_ACTIVATIONS and next_to_activate(book)
            if is_extreme or activates:
                yield from follow_last_price(book, self._state.level)
        self._is_first_trade = False
        if taker.budget is not None:
            taker.budget -= price * quantity
        self._execute(book, taker, trade_id, price, quantity, Liquidity.TAKER)
        self._execute(book, maker, trade_id, price, quantity, Liquidity.MAKER)
        if maker.peg:
            trade = Fill(trade_id, price, quantity)
            self._reports.trade_beside_book(UpdateAction.UNSEEN, maker.side, book.instrument, trade)
        else:
            self._reports.update(UpdateAction.TRADED, maker, quantity, trade_id)
        self._take_shown(book, maker, quantity)
        yield

    def cross(self, book: OrderBook, bid: Order, ask: Order, price: int) -> None:
        """Two orders trade at the price of an auction."""
        quantity = min(bid.shown, ask.shown)
        trade_id = self._note_trade(book, price, quantity)
        self._reports.trade_beside_book(UpdateAction.CROSSED, BUY, book.instrument, Fill(trade_id, price, quantity))
        for order in (bid, ask):
            self._execute(book, order, trade_id, price, quantity, Liquidity.AUCTION)
        for order in (bid, ask):
            # The update of the trade has the price of the auction, which need not be that of the order.
            if not order.peg:
                self._reports.update(UpdateAction.REDUCED, order, quantity)
            self._take_shown(book, order, quantity)

    def _note_trade(self, book: OrderBook, price: int, quantity: int) -> int:
        """Returns the id of the trade."""
        state = self._state
        if state.level >= levels.SEQUENCES:
            book.note_trade(state.time, state.level, price, quantity)
        state.last_trade_id += 1
        return state.last_trade_id

    def _execute(
        self, book: OrderBook, order: Order, trade_id: int, price: int, quantity: int, liquidity: Liquidity
    ) -> None:
        """One side of a trade: release what was reserved for it, settle it, and report it."""
        state, assets, rules = self._state, book.assets, book.rules
        state.outrun_leg(order)
        is_running, paid, fee, exact_fee = state.level >= levels.RUNNING_FEES, None, 0, 0
        # Before the hold falls, because it depends on the rounding.
        if assets and is_running:
            fee = state.funds.running_fee(assets, rules, order, price, quantity, liquidity)
        elif assets:
            fee = fill_fee(assets, rules, order.side, price, quantity, liquidity)
        state.set_leaves(order, order.leaves - quantity)
        order.cum += quantity
        if order.notional is not None:
            order.notional += price * quantity
        if assets:
            paid = state.funds.settle(assets, order, price, quantity, fee)
        else:
            rate = rules[Rule.TAKER_FEE if liquidity == Liquidity.TAKER else Rule.MAKER_FEE]
            exact_fee = price * quantity * rate if is_running else fee_of(price * quantity, rate) * WHOLE_RATE
        quote_fee = fee if assets and paid and paid.fee_asset == assets.quote else 0
        booking = state.accounts.settle(order, price, quantity, exact_fee, quote_fee) if rules[Rule.POSITIONS] else None
        status = OrdStatus.PARTIALLY_FILLED if order.leaves else OrdStatus.FILLED
        reason = Reason.AUCTION if liquidity == Liquidity.AUCTION else NO_REASON
        fill = Fill(trade_id, price, quantity, liquidity, booking, paid)
        self._reports.order(order, ExecType.TRADE, status, reason, fill=fill)
        if assets and paid and paid.fee:
            state.funds.post(assets.fee_account, paid.fee_asset, paid.fee)
            self._reports.fee(assets.fee_account, order, trade_id, paid)

    def _take_shown(self, book: OrderBook, maker: Order, quantity: int) -> None:
        """A part of a resting order has traded."""
        book.show_less(maker, quantity)
        if not maker.shown:
            book.remove(maker)
            if maker.leaves:
                # The next part of an iceberg queues behind the others, as at TSX and CME.
                self.rest(book, maker)
        self.end_oco_leg(maker)


def _priced(book: OrderBook, price: int, orders: Iterable[Order]) -> Iterator[tuple[int, Order]]:
    """The floating pegs that can trade while their peg has a price, each after its own price."""
    return ((allowed, order) for order in orders if (allowed := book.allowed(order, price)))


def _top_rule(order: Order) -> Rule:
    return Rule.TOP_BID if order.side == BUY else Rule.TOP_ASK


def _is_top(book: OrderBook, order: Order) -> bool:
    """Whether it is the order that has made the best price, and the instrument prefers that."""
    return bool(book.rules[Rule.TOP_ORDER]) and book.rules[_top_rule(order)] == order.order_id


def _note_top(book: OrderBook, order: Order) -> None:
    """Note whether an order makes the best price of its side, which it may lose with its place."""
    displayed = book.sides[order.side].displayed
    is_better = not displayed or order.key < displayed.first_key()
    if is_better or _is_top(book, order):
        book.rules[_top_rule(order)] = order.order_id if is_better else 0


def _part_to_show(book: OrderBook, order: Order) -> int:
    """What an iceberg shows; once it has traded, a seed may choose from half of that up to all."""
    seed = book.rules[Rule.REFRESH_SEED]
    if not seed or not order.cum:
        return order.display
    # The formula is replicated behaviour: every node has to show the same part.
    mixed: int = order.order_id % 2**32 * 0x5851F42D ^ seed
    mixed = (mixed ^ mixed >> 31 ^ order.cum) % 2**32 * 0x5851F42D
    return order.display - (mixed >> 16) % (order.display // 2 + 1)
