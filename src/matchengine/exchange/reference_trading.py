"""How orders trade in the reference book: with one that comes, in auctions, and when prices reach them."""

from __future__ import annotations

from matchengine.exchange.layout import BOOK_UPDATE
from matchengine.exchange.levels import REPORTED_ADMISSIONS
from matchengine.exchange.reference_auction import auction_price
from matchengine.exchange.reference_records import FOR_CLOSE, ReferenceCommand, ReferenceOrder, trailed
from matchengine.exchange.reference_state import ReferenceState
from matchengine.exchange.types import (
    MAX_INT64,
    MAX_SHARES,
    ExecType,
    OrdStatus,
    Phase,
    Reason,
    Rule,
    SelfTrade,
    Side,
    UpdateAction,
)

#: In which phases orders for the opening and those for the close stay in the book.
_OPENING = (Phase.PRE_OPEN, Phase.OPENING_AUCTION)
_CLOSING = (Phase.CLOSING_AUCTION,)


class ReferenceTrading(ReferenceState):
    """What :class:`~matchengine.exchange.reference_book.ReferenceEngine` does once a command is accepted."""

    def _bounds(self, taker: ReferenceOrder) -> tuple[int, int, int]:
        """How far the taker may trade in its direction: by the collar, by the largest amount, and by the bands."""
        _, best = self._best(taker.instrument, taker.side)
        sign = 1 if taker.side == Side.BUY else -1
        collar, (low, high) = self.rules.get(taker.instrument, Rule.COLLAR), self._band(taker.instrument)
        collared = sign * best + collar if collar and not taker.now and best else MAX_INT64
        ceiling = self._highest_price(taker) if taker.side == Side.BUY and not taker.now else MAX_INT64
        return collared, ceiling, high if taker.side == Side.BUY else -low

    def _within_reach(self, taker: ReferenceOrder) -> list[ReferenceOrder]:
        """The orders with which the taker can trade before a rule of the instrument stops it."""
        sign, bounds = 1 if taker.side == Side.BUY else -1, self._bounds(taker)
        makers = self._meets(taker.instrument, taker.side, taker.now)
        is_barred = makers and self._is_barred(makers[0])
        return [] if is_barred else [maker for maker in makers if sign * maker.now <= min(bounds)]

    def _is_barred(self, maker: ReferenceOrder) -> bool:
        """Whether the first order that a taker meets is itself outside the band, so that the taker trades with none."""
        low, high = self._band(maker.instrument)
        return self.level > 4 and (maker.now < low if maker.side == Side.SELL else maker.now > high)

    def _enter(self, command: ReferenceCommand, taker: ReferenceOrder) -> Reason:
        """Trade an order that comes; one whose price follows the book may find none, and then it waits."""
        taker.floated = self._price_of_taker(taker)
        if taker.peg and not taker.floated:
            return Reason.NONE
        return self._take(command, taker, command.self_trade)

    def _take(self, command: ReferenceCommand, taker: ReferenceOrder, self_trade: int) -> Reason:
        """Trade an order that is not in the book; the rule for which the rest of it has to be cancelled, or none."""
        stopped = self._trade(command, taker, self_trade)
        if taker.cum or not taker.leaves:
            self._end_partner(command, taker)
        return stopped

    def _trade(self, command: ReferenceCommand, taker: ReferenceOrder, self_trade: int) -> Reason:
        """See :meth:`_take`."""
        # What the taker does to the best prices does not move the orders that it meets.
        self._find_prices()
        sign = 1 if taker.side == Side.BUY else -1
        collared, ceiling, banded = self._bounds(taker)
        if (makers := self._makers(taker, banded)) and self._is_barred(makers[0]):
            return self._meet_band(command, taker)
        shared = 0
        while taker.leaves and (makers := self._makers(taker, min(collared, ceiling, banded))):
            maker = makers[0]
            # The band ends all trading, the collar only this order, so the band is asked first.
            if sign * maker.now > banded:
                return self._meet_band(command, taker)
            if sign * maker.now > min(collared, ceiling):
                return Reason.AMOUNT_OUT_OF_LIMITS if sign * maker.now > ceiling else Reason.BEYOND_COLLAR
            equals = [other for other in makers if not other.peg and other.price == maker.price]
            is_own = self_trade and self.accounts.owner(maker.account) == self.accounts.owner(taker.account)
            if not maker.peg and self.rules.get(taker.instrument, Rule.PRO_RATA) and maker.price != shared:
                if self._is_top(maker) and not is_own:
                    self._fill(command, taker, maker, min(taker.leaves, maker.shown))
                    continue
                shared = maker.price
                for other, share in self._shares(taker, equals, self_trade):
                    self._fill(command, taker, other, share)
                continue
            if is_own:
                self._prevent(command, taker, maker, SelfTrade(self_trade))
                continue
            self._fill(command, taker, maker, min(taker.leaves, maker.shown))
        return Reason.NONE

    def _meet_band(self, command: ReferenceCommand, taker: ReferenceOrder) -> Reason:
        """Begin a volatility auction, if the taker will be in it; otherwise why the rest of it is cancelled."""
        is_for_book = not taker.is_immediate and not taker.peg
        begins = is_for_book and not self.rules.get(taker.instrument, Rule.CANCEL_BEYOND_BAND)
        if begins or self.level < 4:
            self._begin_phase(command, taker.instrument, Phase.VOLATILITY_AUCTION)
            return Reason.NONE
        # One that is not in the book waits behind the other side.
        return Reason.NONE if taker.peg else Reason.BEYOND_BAND

    def _makers(self, taker: ReferenceOrder, reach: int) -> list[ReferenceOrder]:
        """The orders that the taker meets; beyond its reach only those in the book, which may begin an auction."""
        sign = 1 if taker.side == Side.BUY else -1
        makers = self._meets(taker.instrument, taker.side, taker.now)
        return [maker for maker in makers if not maker.peg or sign * maker.now <= reach]

    def _shares(
        self, taker: ReferenceOrder, makers: list[ReferenceOrder], self_trade: int
    ) -> list[tuple[ReferenceOrder, int]]:
        """What each of the makers at one price gets of a taker that is smaller than all of them together."""
        total = sum(maker.shown for maker in makers)
        # There can be at most MAX_SHARES of this size.
        least = max(self.rules.get(taker.instrument, Rule.MIN_SHARE), -(-taker.leaves // MAX_SHARES))
        # Then all of them are filled, one after the other.
        if taker.leaves >= total:
            return []
        shares = [(maker, taker.leaves * maker.shown // total) for maker in makers]
        owner = self.accounts.owner(taker.account)
        return [
            (maker, share)
            for maker, share in shares
            if share >= least and not (self_trade and self.accounts.owner(maker.account) == owner)
        ]

    def _fill(self, command: ReferenceCommand, taker: ReferenceOrder, maker: ReferenceOrder, quantity: int) -> None:
        """Both trade at the maker's price, which was in the book first."""
        self._note_trade(taker.instrument, maker.now, quantity)
        if self.level > 4:
            self._keep_reached()  # the next trade may go the other way
        self._last_trade_id += 1
        for order in (taker, maker):
            order.leaves -= quantity
            order.cum += quantity
            status = OrdStatus.PARTIALLY_FILLED if order.leaves else OrdStatus.FILLED
            trade = (self._last_trade_id, maker.now, quantity)
            self._report(command, order, ExecType.TRADE, status, trade=trade)
        self._tell_trade(maker, quantity)
        self._take_shown(command, maker, quantity)

    def _tell_trade(self, maker: ReferenceOrder, quantity: int) -> None:
        """The update for a trade, which does not name an unseen order."""
        if maker.peg:
            place = (maker.instrument, 0, maker.now, quantity, self._last_trade_id)
            self.updates.append(BOOK_UPDATE.pack(UpdateAction.UNSEEN, maker.side, 0, *place))
        else:
            self._update(UpdateAction.TRADED, maker, quantity, self._last_trade_id)

    def _prevent(
        self, command: ReferenceCommand, taker: ReferenceOrder, maker: ReferenceOrder, self_trade: SelfTrade
    ) -> None:
        """Orders of one account lose quantity instead of trading."""
        # The choice of the newer order counts, as at Binance, Coinbase and CME.
        common = min(taker.leaves, maker.leaves)
        taker_loss, maker_loss = {
            SelfTrade.CANCEL_NEWEST: (taker.leaves, 0),
            SelfTrade.CANCEL_OLDEST: (0, maker.leaves),
            SelfTrade.CANCEL_BOTH: (taker.leaves, maker.leaves),
            SelfTrade.DECREMENT: (common, common),
        }[self_trade]
        for order, loss in ((taker, taker_loss), (maker, maker_loss)):
            if not loss:
                continue
            if order is taker:
                taker.leaves -= loss
            elif loss == maker.leaves:
                self._remove(maker)
                maker.leaves = 0
            else:
                self._lower(maker, maker.leaves - loss)
            ended = (ExecType.CANCELED, OrdStatus.CANCELED)
            kind = (ExecType.RESTATED, order.status) if order.leaves else ended
            self._report(command, order, *kind, Reason.SELF_TRADE_PREVENTED, is_asked=False)
            if order is maker and not order.leaves:
                self._end_partner(command, order)

    def _cancel(
        self, command: ReferenceCommand, order: ReferenceOrder, reason: Reason, *, is_asked: bool = True
    ) -> None:
        order.leaves = 0
        self._report(command, order, ExecType.CANCELED, OrdStatus.CANCELED, reason, is_asked=is_asked)
        self._end_partner(command, order)

    def _end_partner(self, command: ReferenceCommand, order: ReferenceOrder) -> None:
        """One of two partners has traded, was triggered or has ended: cancel the other one."""
        if order.partner:
            # Parted first, or the two would cancel each other without end.
            partner, order.partner = order.partner, None
            partner.partner = None
            self._remove(partner)
            self._cancel(command, partner, Reason.PARTNER_DONE, is_asked=False)

    # --- phases and auctions ---------------------------------------------------------------

    def _begin_phase(self, command: ReferenceCommand, instrument: int, phase: Phase) -> None:
        # Orders that were collected cross the book.
        must_cross = phase == Phase.CONTINUOUS or (phase == Phase.CLOSED and self.rules.accepted(instrument).ord_types)
        was_closing = self.rules.get(instrument, Rule.PHASE) == Phase.CLOSING_AUCTION
        is_next_day = was_closing and phase in _OPENING
        is_other_auction = self.level > 3 and phase in (*_OPENING, Phase.CLOSING_AUCTION)
        self.rules.begin_phase(instrument, phase, self.time)
        if must_cross:
            self._auction(command, instrument)
        if must_cross or phase == Phase.CLOSED or is_next_day or is_other_auction:
            self._end_auction_orders(command, instrument)
        if phase == Phase.CLOSING_AUCTION:
            self._admit(command, instrument)

    def _for_close(self, instrument: int) -> list[ReferenceOrder]:
        """The orders that wait for the closing auction."""
        waiting = [order for order in self.unseen if order.peg == FOR_CLOSE and order.instrument == instrument]
        return sorted(waiting, key=lambda order: order.group_rank)

    def _admit(self, command: ReferenceCommand, instrument: int) -> None:
        """Put the orders into the book that have waited for the closing auction, behind the others."""
        for order in self._for_close(instrument):
            self.unseen.remove(order)
            order.peg = 0
            if self.level < 4:
                order.expire_time = (
                    0  # so it could trade next morning, if there was no leader at the end of the auction
                )
            self._queue(order)
            if self.level >= REPORTED_ADMISSIONS:
                self._report(command, order, ExecType.TRIGGERED, OrdStatus.NEW, is_asked=False)

    def _auction(self, command: ReferenceCommand, instrument: int) -> None:
        """Let all orders that cross trade at one price."""
        buyers, sellers = ([(order.price, order.leaves) for order in self._side(instrument, side)] for side in Side)
        # Below level 3, the price of an auction may lie between two steps.
        rounded = (
            (lambda price, side: self.rules.rounded(instrument, price, side))
            if self.level > 2
            else (lambda price, _: price)
        )
        price = auction_price(buyers, sellers, self.last_prices[instrument], rounded)
        if price and self.rules.get(instrument, Rule.STATIC_BAND):
            self.rules.set(instrument, Rule.REFERENCE_PRICE, price)
        while price:
            # Who trades is decided by price and time, as always.  The auction only sets the price.
            bids, asks = self._side(instrument, Side.BUY), self._side(instrument, Side.SELL)
            if not bids or not asks or bids[0].price < asks[0].price:
                break
            self._cross(command, bids[0], asks[0], price)

    def _end_auction_orders(self, command: ReferenceCommand, instrument: int) -> None:
        """End orders that were only for another auction, and at the end of the day those that have waited for one."""
        phase = self.rules.get(instrument, Rule.PHASE)
        orders = [order for side in Side for order in self._side(instrument, side) if order.is_for_auction]
        orders = [order for order in orders if phase not in (_OPENING if order.is_for_opening else _CLOSING)]
        if phase == Phase.CLOSED:
            orders += self._for_close(instrument)
        for order in orders:
            self._remove(order)
            order.leaves = 0
            status = (ExecType.EXPIRED, OrdStatus.EXPIRED, Reason.AUCTION_REMAINDER)
            self._report(command, order, *status, is_asked=False)

    def _cross(self, command: ReferenceCommand, bid: ReferenceOrder, ask: ReferenceOrder, price: int) -> None:
        """Two orders in the book trade at the price of an auction."""
        quantity = min(bid.shown, ask.shown)
        self._note_trade(bid.instrument, price, quantity)
        self._last_trade_id += 1
        place = (bid.instrument, 0, price, quantity, self._last_trade_id)
        self.updates.append(BOOK_UPDATE.pack(UpdateAction.CROSSED, Side.BUY, 0, *place))
        for order in (bid, ask):
            order.leaves -= quantity
            order.cum += quantity
            status = OrdStatus.PARTIALLY_FILLED if order.leaves else OrdStatus.FILLED
            trade = (self._last_trade_id, price, quantity)
            self._report(command, order, ExecType.TRADE, status, Reason.AUCTION, trade)
        for order in (bid, ask):
            # The update of the trade has the price of the auction, which need not be that of the order.
            self._update(UpdateAction.REDUCED, order, quantity)
            self._take_shown(command, order, quantity)

    def _take_shown(self, command: ReferenceCommand, maker: ReferenceOrder, quantity: int) -> None:
        """A part of an order in the book has traded; if nothing is shown any more, the next part queues again."""
        maker.shown -= quantity
        if not maker.shown:
            (self.unseen if maker.peg else self.orders).remove(maker)
            if maker.leaves:
                # The next part queues behind the others, as at TSX and CME.
                self._queue(maker)
        self._end_partner(command, maker)

    # --- triggers --------------------------------------------------------------------------

    def _trigger(self, command: ReferenceCommand) -> None:
        """Let the orders trade that prices have reached or brought together, one after the other."""
        self._trigger_stops(command)
        # The trade of two unseen orders may reach stops, and these come before the next two.
        while self._match_unseen(command):
            self._trigger_stops(command)

    def _match_unseen(self, command: ReferenceCommand) -> bool:
        """Let the later one of two unseen orders take if the best prices have brought them together."""
        self._find_prices()
        for instrument in range(1, len(self.instruments) + 1):
            sides = [self._unseen_side(instrument, side) for side in Side]
            if not all(sides) or sides[0][0].now < sides[1][0].now:
                continue
            # The later one takes, as if it had come just now.
            maker, taker = sorted((sides[0][0], sides[1][0]), key=lambda order: order.place)
            # A phase or a band may keep them apart.
            if maker in self._within_reach(taker):
                self.unseen.remove(taker)
                self._take(command, taker, taker.self_trade)
                if taker.leaves:
                    self._queue(taker)
                return True
        return False

    def _trigger_stops(self, command: ReferenceCommand) -> None:
        """Let the orders whose stop price was reached trade, one after the other: each may reach more."""
        while reached := self._reached():
            order = min(reached, key=lambda order: order.stop_rank)
            self.waiting.remove(order)
            order.stop = order.distance = 0
            self._report(command, order, ExecType.TRIGGERED, OrdStatus.NEW, is_asked=False)
            self._end_partner(command, order)
            # It was valued at its stop price when it came, and the book may be far from that now.
            is_too_large = self._valued_at(order) > self._highest_price(order)
            stopped = Reason.AMOUNT_OUT_OF_LIMITS if is_too_large else self._take(command, order, order.self_trade)
            if order.leaves and order.price and not stopped:
                self._queue(order)
            elif order.leaves:
                self._cancel(command, order, stopped or Reason.MARKET_REMAINDER, is_asked=False)

    def _reached(self) -> list[ReferenceOrder]:
        """The orders whose stop price was reached, when all stop prices have followed the last trades."""
        for order in sorted(self.waiting, key=lambda order: order.trail_rank):
            last = self.last_prices[order.instrument]
            if order.distance and (last > order.mark if order.side == Side.SELL else last < order.mark):
                self._last_place += 1
                order.place = order.turn = self._last_place
                order.mark, order.stop = last, trailed(order.side, last, order.distance)
        self._keep_reached()
        return [order for order in self.waiting if self._is_reached(order) and self._is_continuous(order)]

    def raise_level(self, level: int) -> None:
        """See :meth:`BaseEngine.raise_level`."""
        super().raise_level(level)
        self._keep_reached()  # level 3 has left some of them waiting
        for order in self.orders:
            is_before_opening = self.rules.get(order.instrument, Rule.PHASE) in _OPENING
            # Level 3 did not tell them from those for the close, which are not in the book now.
            order.is_for_opening |= level > 4 and order.is_for_auction and is_before_opening

    def _keep_reached(self) -> None:
        """Let stops that are reached, but not triggered yet, be triggered by any price, in the order of now."""
        for order in sorted(self.waiting, key=lambda order: order.stop_rank):
            is_first = order.queued_stop == order.first_stop
            # From level 5 on, the next trade may also be that of another stop, which goes the other way.
            is_kept = self.level > 4 or (self.level > 3 and not self._is_continuous(order))
            if is_kept and self._is_reached(order) and not is_first:
                self._last_place += 1
                order.place = self._last_place
                order.is_reached, order.distance = True, 0

    def _is_continuous(self, order: ReferenceOrder) -> bool:
        return self.rules.get(order.instrument, Rule.PHASE) == Phase.CONTINUOUS

    def _is_reached(self, order: ReferenceOrder) -> bool:
        last, stop = self.last_prices[order.instrument], order.queued_stop
        return bool(last) and (last >= stop if order.side == Side.BUY else last <= stop)
