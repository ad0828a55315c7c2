"""The reference implementation of the exchange, written to be read; tests compare the engine with it.

All open orders are in one list, which is searched and sorted for every command.  Read this file to learn the rules, and
``kernel/matching.py`` to learn how they are made fast.
"""

from __future__ import annotations

import msgspec

from matchengine.exchange.layout import BATCH_HEADER, COMMAND, KIND_ORDERS, KIND_RULES, MAX_ACCOUNTS, TERMS
from matchengine.exchange.levels import LENIENT_CHANGES
from matchengine.exchange.reference_records import (
    FOR_CLOSE,
    ReferenceCommand,
    ReferenceOrder,
    ReferenceTerms,
    limited,
    pegged,
    trailed,
)
from matchengine.exchange.reference_trading import ReferenceTrading
from matchengine.exchange.types import (
    A_DAY,
    GATEWAY_REASONS,
    MAX_FLOATING_OFFSET,
    MAX_INT64,
    MAX_PARTS,
    CommandType,
    ExecType,
    Limit,
    OrderFlag,
    OrdStatus,
    OrdType,
    Phase,
    Reason,
    Rule,
    SelfTrade,
    Side,
    TimeInForce,
)

#: Rules that no command sets.
_COUNTED = (Rule.AUCTION_END, Rule.DUE, Rule.TOP_BID, Rule.TOP_ASK)
#: Rules that are on or off.
_SWITCHES = (
    Rule.POSITIONS,
    Rule.PRO_RATA,
    Rule.REPRICE_POST_ONLY,
    Rule.TOP_ORDER,
    Rule.ANONYMOUS,
    Rule.CANCEL_BEYOND_BAND,
)


class ReferenceEngine(ReferenceTrading):
    """Answers as :class:`matchengine.exchange.matching_engine.MatchingEngine` does; its cost grows with the book."""

    def execute(self, batch: bytes, time_ns: int) -> bytes:
        """See :meth:`BaseEngine.execute`."""
        answer, orders = self._receive(batch, time_ns)
        # What comes before the answer are pauses, which this caller does not need.
        return self._execute_orders(orders) if answer is None else next(filter(None, answer))

    def _execute_orders(self, batch: bytes) -> bytes:
        # What comes about by time is reported apart from the answer.
        self._reports = self.notices = []
        self._expire()
        self._reports, position, terms = [], 0, None
        senders: list[int] = []
        for start in range(BATCH_HEADER.size, len(batch), COMMAND.size):
            if self.level and batch[start] == CommandType.TERMS:
                _, trail, peg, offset, *fields, partner = TERMS.unpack_from(batch, start)
                terms = ReferenceTerms(*fields, *((partner, trail, peg, offset) if self.level > 1 else ()))
                continue
            command = ReferenceCommand(position, terms, *COMMAND.unpack_from(batch, start))
            senders.append(command.account)
            if batch[1] == KIND_RULES and command.type == CommandType.SET_LIMIT:
                self._set_limit(command)
            elif batch[1] == KIND_RULES and command.type == CommandType.CANCEL_ALL:
                self._cancel_for_all(command)
            elif batch[1] == KIND_RULES:
                self._set_rule(command)
            else:
                self._execute_one(command)
            self._trigger(command)
            position, terms = position + 1, None
        # Operators see the reports of all accounts.
        return self._answer(KIND_ORDERS, self._reports if batch[1] == KIND_RULES else self._for_senders(senders))

    def _expire(self) -> None:
        """End the orders and begin the phases whose time has come, before the commands of the batch."""
        nothing = ReferenceCommand(0, None, CommandType.NEW, *(10 * (0,)))
        while ending := [order for order in self._all() if 0 < order.expire_time <= self.time]:
            order = min(ending, key=lambda order: (order.expire_time, order.order_id))
            self._remove(order)
            order.leaves = 0
            self._report(nothing, order, ExecType.EXPIRED, OrdStatus.EXPIRED)
            self._end_partner(nothing, order)
            self._trigger(nothing)
        while self.timers and self.timers[0][0] <= self.time:
            _, account = self.timers.pop(0)
            self._cancel_many(msgspec.structs.replace(nothing, account=account))
            self._trigger(nothing)
        # Last of all: an order whose time has passed must not trade in an auction that begins now.
        while due := self.rules.next_due(self.time):
            since, instrument = due
            self._begin_phase(nothing, instrument, self.rules.due_phase(instrument, since, self.time))
            self._trigger(nothing)

    # --- rules of an instrument ------------------------------------------------------------

    def _set_rule(self, command: ReferenceCommand) -> None:
        rule, value = command.side, command.price
        rules = (
            (command.flags, Reason.INVALID_FLAGS),
            (self.instrument(command.instrument) is None, Reason.UNKNOWN_INSTRUMENT),
            (rule not in list(Rule) or rule in _COUNTED or value < 0, Reason.INVALID_RULE),
            (rule > Rule.REFRESH_SEED and self.level < 3, Reason.INVALID_RULE),
            (rule == Rule.CANCEL_BEYOND_BAND and self.level < 4, Reason.INVALID_RULE),
            (rule in (Rule.STATIC_BAND, Rule.REFERENCE_PRICE) and self.level < 6, Reason.INVALID_RULE),
            (rule == Rule.PHASE and value not in set(Phase) - {Phase.DELISTED}, Reason.INVALID_RULE),
            (Rule.CONTINUOUS_AT <= rule <= Rule.CLOSED_AT and value > A_DAY, Reason.INVALID_RULE),
            (rule in _SWITCHES and value > 1, Reason.INVALID_RULE),
            (rule == Rule.PRICE_DIGITS and value > 19, Reason.INVALID_RULE),
            (rule in (Rule.MAKER_FEE, Rule.TAKER_FEE) and value > 1_000_000, Reason.INVALID_RULE),
            (self.is_delisted(command.instrument), Reason.INSTRUMENT_DELISTED),
        )
        reason = self._gateway_fault(command) or next((reason for broken, reason in rules if broken), Reason.NONE)
        if reason is not Reason.NONE:
            self._reject(command, reason)
        elif rule == Rule.PHASE:
            self._begin_phase(command, command.instrument, Phase(value))
        elif rule == Rule.PRICE_STEP:
            if not self.rules.add_step(command.instrument, command.quantity, value):
                self._reject(command, Reason.INVALID_RULE)
        else:
            self.rules.set(command.instrument, rule, value)
            if rule == Rule.TOP_ORDER:
                self.rules.set(command.instrument, Rule.TOP_BID, 0)
                self.rules.set(command.instrument, Rule.TOP_ASK, 0)
            if rule >= Rule.CONTINUOUS_AT:
                self.rules.plan(command.instrument, self.time)

    def _set_limit(self, command: ReferenceCommand) -> None:
        limit, value = command.side, command.price
        rules = (
            (command.flags, Reason.INVALID_FLAGS),
            (command.instrument > len(self.instruments), Reason.UNKNOWN_INSTRUMENT),
            (not self.accounts.is_limit(limit, value, command.instrument), Reason.INVALID_LIMIT),
            (self.is_delisted(command.instrument), Reason.INSTRUMENT_DELISTED),
            (self._is_one_too_many(command.account), Reason.TOO_MANY_ACCOUNTS),
        )
        reason = self._gateway_fault(command) or next((reason for broken, reason in rules if broken), Reason.NONE)
        if reason is not Reason.NONE:
            self._reject(command, reason)
            return
        # An account with a limit is part of the state, even before its first report.
        self.account_sequences.setdefault(command.account, 0)
        self.accounts.set(command.account, limit, value, command.instrument)
        # Otherwise its open orders could still trade.
        if limit == Limit.BLOCKED and value:
            account = command.account
            self._cancel_many(msgspec.structs.replace(command, instrument=0, side=0, account=account))

    def _is_one_too_many(self, account: int) -> bool:
        if account not in self.account_sequences:
            return len(self.account_sequences) >= MAX_ACCOUNTS
        return self.level > 1 and self._is_beyond_limit(account)

    def _execute_one(self, command: ReferenceCommand) -> None:
        self._find_prices()
        if command.type == CommandType.NEW:
            self._new(command)
        elif command.type in (CommandType.CANCEL, CommandType.REDUCE, CommandType.REPLACE):
            self._amend(command)
        elif command.type == CommandType.CANCEL_ALL and self.level:
            self._cancel_all(command)
        else:
            self._reject(command, Reason.UNKNOWN_COMMAND)

    # --- new orders ------------------------------------------------------------------------

    def _new(self, command: ReferenceCommand) -> None:
        reason = self._fault_of_new(command)
        if reason is Reason.NONE:
            command, reason = self._priced(command)
        reason = reason or self._fault_at_present(command)
        if reason is not Reason.NONE:
            self._reject(command, reason)
            return
        self.last_order_id += 1
        order, terms = self._new_order(command), command.terms or ReferenceTerms()
        # The order is acknowledged before it trades, as in FIX, so that a fill refers to a known order.
        self._report(command, order, ExecType.NEW, OrdStatus.NEW)
        if command.time_in_force == TimeInForce.FOK and not self._can_fill(command, order, order.leaves):
            self._cancel(command, order, Reason.FOK_UNFILLED)
            return
        if not self._can_fill(command, order, terms.min_quantity):
            order.partner = self._partner(command) if self.level > 3 else None
            self._cancel(command, order, Reason.MIN_QUANTITY_UNFILLED)
            return
        order.partner = self._partner(command)
        if order.partner:
            order.partner.partner = order
        if order.stop:
            self._last_place += 1
            order.place = order.turn = self._last_place
            if terms.trail:
                order.distance, order.mark = terms.distance, self.last_prices[order.instrument]
                order.stop = trailed(order.side, order.mark, order.distance)
            self.waiting.append(order)
            return
        # A POST_ONLY order never takes, and unseen orders give way to it.
        stopped = Reason.NONE if command.flags & OrderFlag.POST_ONLY else self._enter(command, order)
        if not order.leaves:
            return
        # A remainder of these must not rest in the book.
        if stopped:
            self._cancel(command, order, stopped)
        elif command.ord_type == OrdType.MARKET:
            self._cancel(command, order, Reason.MARKET_REMAINDER)
        elif command.time_in_force == TimeInForce.IOC:
            self._cancel(command, order, Reason.IOC_REMAINDER)
        else:
            self._queue(order)

    def _new_order(self, command: ReferenceCommand) -> ReferenceOrder:
        terms = command.terms or ReferenceTerms()
        return ReferenceOrder(
            self.last_order_id,
            command.account,
            command.cl_ord_id,
            command.instrument,
            command.side,
            command.price,
            command.quantity,
            display=terms.display,
            stop=terms.stop,
            self_trade=command.self_trade,
            expire_time=self._end_of(command),
            is_for_auction=command.is_for_auction,
            is_for_opening=command.time_in_force == TimeInForce.AT_THE_OPENING and self.level > 3,
            is_immediate=command.time_in_force == TimeInForce.IOC or not command.has_limit,
            peg=self._unseen_peg(command),
            peg_offset=terms.peg_offset * bool(terms.floating_peg),
        )

    def _unseen_peg(self, command: ReferenceCommand) -> int:
        """What an order follows or waits for that will not be in the book, or 0."""
        phase = self.rules.get(command.instrument, Rule.PHASE)
        if command.time_in_force == TimeInForce.AT_THE_CLOSE and phase != Phase.CLOSING_AUCTION:
            return FOR_CLOSE
        return command.terms.floating_peg if command.terms else 0

    def _fault_of_new(self, command: ReferenceCommand) -> Reason:
        market, terms = not command.has_limit, command.terms or ReferenceTerms()
        # The order of the rules is part of the replicated behaviour: only the first broken one is reported.
        rules = (
            (command.flags and not self._has_flags_of_new(command), Reason.INVALID_FLAGS),
            (self.instrument(command.instrument) is None, Reason.UNKNOWN_INSTRUMENT),
            (command.side not in list(Side), Reason.INVALID_SIDE),
            (command.ord_type not in ([1, 2, 3, 4] if self.level else [1, 2]), Reason.INVALID_ORD_TYPE),
            (command.time_in_force not in self._times_in_force(command), Reason.INVALID_TIME_IN_FORCE),
            (market and command.price != 0, Reason.PRICE_NOT_ALLOWED),
            (not market and command.price == 0 and not terms.peg, Reason.PRICE_ZERO),
            (not market and command.price < 0, Reason.PRICE_NEGATIVE),
            (command.quantity == 0, Reason.QUANTITY_ZERO),
            (command.quantity < 0, Reason.QUANTITY_NEGATIVE),
            (command.cl_ord_id == 0, Reason.INVALID_CL_ORD_ID),
            (terms.stop < 0 or command.is_stop != bool(terms.stop), Reason.INVALID_STOP_PRICE),
            (terms.trail and not (command.is_stop and terms.has_valid_trail), Reason.INVALID_STOP_PRICE),
            (terms.display < 0 or (terms.display and not command.can_rest), Reason.INVALID_DISPLAY_QUANTITY),
            (self._has_too_many_parts(command.quantity, terms.display), Reason.INVALID_DISPLAY_QUANTITY),
            (not 0 <= terms.min_quantity <= command.quantity, Reason.INVALID_MIN_QUANTITY),
            (
                terms.min_quantity and (command.is_stop or command.flags & OrderFlag.POST_ONLY),
                Reason.INVALID_MIN_QUANTITY,
            ),
            (
                terms.expire_time <= self.time if command.time_in_force == TimeInForce.GTD else terms.expire_time,
                Reason.INVALID_EXPIRE_TIME,
            ),
            (not terms.has_valid_peg or (terms.peg and command.ord_type != OrdType.LIMIT), Reason.INVALID_PEG),
            (terms.floating_peg and not self._can_float(command, terms), Reason.INVALID_PEG),
            (self._find(command.account, command.cl_ord_id) is not None, Reason.DUPLICATE_CL_ORD_ID),
            (self._is_one_too_many(command.account), Reason.TOO_MANY_ACCOUNTS),
            (self.is_delisted(command.instrument), Reason.INSTRUMENT_DELISTED),
            (not self._fits_phase(command), Reason.NOT_IN_THIS_PHASE),
        )
        return self._gateway_fault(command) or next((reason for broken, reason in rules if broken), Reason.NONE)

    def _can_float(self, command: ReferenceCommand, terms: ReferenceTerms) -> bool:
        """Whether an order lasts, and has no terms for which it would have to be in the book."""
        if self.level < 3 or terms.display or terms.min_quantity or terms.partner or not command.lasts:
            return False
        # Of two such orders that meet, one has to take.
        if self.level > 3 and command.flags & OrderFlag.POST_ONLY:
            return False
        return abs(terms.peg_offset) <= MAX_FLOATING_OFFSET

    def _has_too_many_parts(self, quantity: int, display: int) -> bool:
        return self.level > 1 and quantity > display * MAX_PARTS > 0

    def _priced(self, command: ReferenceCommand) -> tuple[ReferenceCommand, Reason]:
        """The command with the price that its order gets from the book, and why it gets none."""
        if self._unseen_peg(command):
            return command, Reason.NONE
        if command.terms and command.terms.peg:
            best = self._best(command.instrument, command.side)
            price = pegged(command.side, command.terms.peg, command.terms.peg_offset, *best)
            price = price and limited(command.side, price, command.price)
            price = self.rules.rounded(command.instrument, price, command.side)
            if not price:
                return command, Reason.NO_PRICE_FOR_PEG
            command = msgspec.structs.replace(command, price=price)
        return self._without_trade(command, command.instrument, command.side), Reason.NONE

    def _without_trade(self, command: ReferenceCommand, instrument: int, side: int) -> ReferenceCommand:
        """The command with a price at which its POST_ONLY order does not trade, if the instrument wants that."""
        makers = self._takes_from(instrument, side, command.price)
        is_wanted = command.flags & OrderFlag.POST_ONLY and self.rules.get(instrument, Rule.REPRICE_POST_ONLY)
        if not is_wanted or not makers:
            return command
        # A price that the order may not have stays, and is rejected.
        if self.level > 3 and self.rules.allowed(instrument, command.price, side) != command.price:
            return command
        price = makers[0].now + (-1 if side == Side.BUY else 1)
        price = self.rules.rounded(instrument, price, side)
        return msgspec.structs.replace(command, price=price or command.price)

    def _takes_from(self, instrument: int, side: int, price: int) -> list[ReferenceOrder]:
        """The orders for which a POST_ONLY order does not get this price."""
        makers = self._meets(instrument, side, price)
        # From level 4 on, unseen orders do not count, or the answer would tell where they are.
        return [maker for maker in makers if self.level < 4 or not maker.peg]

    def _fault_at_present(self, command: ReferenceCommand) -> Reason:
        """Why the instrument, its book or the account does not take a new order now."""
        terms, order = command.terms or ReferenceTerms(), self._new_order(command)
        if terms.trail:
            order.stop = self._trailed(command, terms)
        valued_at = self._valued_at(order)
        rules = (
            *self.rules.limits(command.instrument, command.price, valued_at, command.quantity, is_new=True),
            (terms.trail and not order.stop, Reason.INVALID_STOP_PRICE),
            (terms.partner and not self._partner(command), Reason.INVALID_PARTNER),
        )
        return (
            next((reason for broken, reason in rules if broken), Reason.NONE)
            or self._fault_of_account(
                (command.account, command.instrument, command.side, valued_at, command.quantity, 0)
            )
            or self._fault_of_post_only(command, order)
        )

    def _fault_of_account(
        self, order: tuple[int, int, int, int, int, int], changed: ReferenceOrder | None = None
    ) -> Reason:
        """The first limit that the account would break, or none; the message counts, whatever becomes of it.

        ``changed`` is the order that gets a new price or quantity.
        """
        own = [other for other in self._all() if other.account == order[0]]
        beside = [other for other in own if (other.instrument, other.side) == order[1:3] and other is not changed]
        others = sum(other.leaves for other in beside) if self.level > 2 else 0
        return self.accounts.fault(order, len(own), others, self.time, is_new=changed is None)

    def _fault_of_post_only(self, command: ReferenceCommand, order: ReferenceOrder) -> Reason:
        price = self._price_of_taker(order)
        if not command.flags & OrderFlag.POST_ONLY or not price:
            return Reason.NONE
        would_trade = self._takes_from(order.instrument, order.side, price)
        return Reason.POST_ONLY_WOULD_TRADE if would_trade else Reason.NONE

    def _trailed(self, command: ReferenceCommand, terms: ReferenceTerms) -> int:
        """The stop price of a new order that follows the last trade, or 0 if there is none."""
        last = self.last_prices.get(command.instrument, 0)
        return trailed(command.side, last, terms.distance) if last else 0

    def _partner(self, command: ReferenceCommand) -> ReferenceOrder | None:
        """The order that the command names as partner, if the two can be partners."""
        if not command.terms or not command.terms.partner:
            return None
        partner = self._find(command.account, command.terms.partner)
        if partner is None or not command.lasts or partner.peg:
            return None
        if partner.partner or partner.cum or partner.is_for_auction:
            return None
        # One is in the book and the other one waits: two in the book could both be part of one fill.
        if command.is_stop == bool(partner.stop):
            return None
        return partner if (partner.instrument, partner.side) == (command.instrument, command.side) else None

    def _times_in_force(self, command: ReferenceCommand) -> list[int]:
        if not self.level:
            return [TimeInForce.GTC, TimeInForce.IOC]
        immediate = [] if command.is_stop else [TimeInForce.IOC, TimeInForce.FOK]
        auctions = [TimeInForce.AT_THE_OPENING, TimeInForce.AT_THE_CLOSE]
        has_auctions = self.level > 1 and command.ord_type == OrdType.LIMIT
        return [TimeInForce.DAY, TimeInForce.GTC, TimeInForce.GTD, *immediate, *(auctions if has_auctions else [])]

    def _fits_phase(self, command: ReferenceCommand) -> bool:
        phase, accepted = self.rules.get(command.instrument, Rule.PHASE), self.rules.accepted(command.instrument)
        terms = command.terms or ReferenceTerms()
        is_for_close = command.time_in_force == TimeInForce.AT_THE_CLOSE
        # There are no best prices while orders are collected.  One whose price follows them can wait.
        needs_trade = terms.min_quantity or (terms.peg and not terms.floating_peg)
        if needs_trade and (phase != Phase.CONTINUOUS or is_for_close):
            return False
        if is_for_close and self.level < 3:
            return phase == Phase.CLOSING_AUCTION
        return command.ord_type in accepted.ord_types and command.time_in_force in accepted.times_in_force

    def _end_of(self, command: ReferenceCommand) -> int:
        """When the order expires, or 0; a DAY order does at midnight."""
        # There may be no auction today, and an order for the close is not for that of another day.
        is_for_close = command.time_in_force == TimeInForce.AT_THE_CLOSE and self.level > 3
        if command.time_in_force == TimeInForce.DAY or is_for_close or self._unseen_peg(command) == FOR_CLOSE:
            return MAX_INT64 if self.time > MAX_INT64 - A_DAY else (self.time // A_DAY + 1) * A_DAY
        return command.terms.expire_time if command.terms else 0

    def _has_flags_of_new(self, command: ReferenceCommand) -> bool:
        can_rest = command.ord_type == OrdType.LIMIT and command.can_rest
        allowed = [trade * OrderFlag.SELF_TRADE + post for trade in SelfTrade for post in (0, can_rest * 32)]
        return bool(self.level) and command.flags in allowed

    def _can_fill(self, command: ReferenceCommand, order: ReferenceOrder, quantity: int) -> bool:
        """Whether the order would trade so much at once."""
        makers, owner = self._within_reach(order), self.accounts.owner(order.account)
        own = [maker for maker in makers if command.self_trade and self.accounts.owner(maker.account) == owner]
        if own and command.self_trade != SelfTrade.CANCEL_OLDEST:
            # The order would lose quantity there.  What it can have before is only sure in the book.
            is_unseen = any(maker.peg for maker in own)
            makers = [] if is_unseen else [maker for maker in makers[: makers.index(own[0])] if not maker.peg]
            # Below level 4 hidden parts counted that queue behind the order.
            if self.level > 3:
                return sum(m.shown if m.price == own[0].price else m.leaves for m in makers) >= quantity
        return sum(maker.leaves for maker in makers if maker not in own) >= quantity

    # --- commands on open orders -----------------------------------------------------------

    def _cancel_all(self, command: ReferenceCommand) -> None:
        # The order of the rules is part of the replicated behaviour, as for new orders.
        rules = (
            (command.flags, Reason.INVALID_FLAGS),
            (command.instrument > len(self.instruments), Reason.UNKNOWN_INSTRUMENT),
            (command.side not in (0, *Side), Reason.INVALID_SIDE),
            *(self._rules_of_timers(command) if command.terms and self.level > 1 else ()),
            (self.is_delisted(command.instrument), Reason.INSTRUMENT_DELISTED),
            (
                self.level > 1
                and self._is_one_too_many(command.account)
                and (command.terms or command.account not in self.account_sequences),
                Reason.TOO_MANY_ACCOUNTS,
            ),
        )
        reason = self._gateway_fault(command) or next((reason for broken, reason in rules if broken), Reason.NONE)
        if reason is not Reason.NONE:
            self._reject(command, reason)
            return
        if command.terms and self.level > 1:
            self.timers = [timer for timer in self.timers if timer[1] != command.account]
            if command.terms.expire_time:
                self.timers.append((self.time + command.terms.expire_time, command.account))
                self.timers.sort(key=lambda timer: timer[0])
            self._report_all_canceled(command, 0)
        else:
            self._cancel_many(command)

    def _cancel_for_all(self, command: ReferenceCommand) -> None:
        """An operator cancels the orders of all accounts in an instrument."""
        rules = (
            (command.flags, Reason.INVALID_FLAGS),
            (command.instrument > len(self.instruments), Reason.UNKNOWN_INSTRUMENT),
            (command.side not in (0, *Side), Reason.INVALID_SIDE),
            (self.is_delisted(command.instrument), Reason.INSTRUMENT_DELISTED),
            (not command.instrument, Reason.UNKNOWN_INSTRUMENT),
        )
        reason = self._gateway_fault(command) or next((reason for broken, reason in rules if broken), Reason.NONE)
        if reason is not Reason.NONE:
            self._reject(command, reason)
        else:
            self._cancel_many(command, is_for_all=True)

    def _rules_of_timers(self, command: ReferenceCommand) -> list[tuple[object, Reason]]:
        """Those for the cancellation of all orders at a later time, which only a whole account can have."""
        terms = command.terms or ReferenceTerms()
        others = (
            *(command.instrument, command.side, terms.stop, terms.trail),
            *(terms.display, terms.min_quantity, terms.partner, terms.peg, terms.peg_offset),
        )
        return [
            (any(others), Reason.TERMS_NOT_ALLOWED),
            (not 0 <= terms.expire_time <= MAX_INT64 - self.time, Reason.INVALID_EXPIRE_TIME),
        ]

    def _cancel_many(self, command: ReferenceCommand, *, is_for_all: bool = False) -> None:
        """Cancel all orders of the account, in the order of books, sides, prices and times; waiting ones come last."""
        wanted = []
        waiting = sorted(self.waiting, key=lambda order: (order.instrument, -order.side, order.stop_rank))
        waiting += sorted(self.unseen, key=lambda order: order.group_rank)
        for order in sorted(self.orders, key=lambda order: (order.instrument, order.side, order.rank)) + waiting:
            account = order.account if is_for_all else command.account
            place = (account, command.instrument or order.instrument, command.side or order.side)
            if (order.account, order.instrument, order.side) == place:
                # Its partner is in the same instrument and on the same side, so it is cancelled here as well.
                order.partner = None
                wanted.append(order)
        for order in wanted:
            self._remove(order)
            self._cancel(command, order, Reason.NONE)
        if not is_for_all:
            self._report_all_canceled(command, len(wanted))

    def _report_all_canceled(self, command: ReferenceCommand, count: int) -> None:
        self._count(command.instrument, command.account)
        start = (ExecType.ALL_CANCELED, OrdStatus.CANCELED, command.side, Reason.NONE)
        self._emit(
            (*start, command.position, command.instrument, command.account),
            (0, command.cl_ord_id, command.orig_cl_ord_id, 0),
            (0, 0, 0, 0, count),
        )

    def _amend(self, command: ReferenceCommand) -> None:
        if self._is_refused(command):
            self._reject_amend(command, None, Reason.ACCOUNT_NOT_GRANTED)
            return
        order = self._find(command.account, command.orig_cl_ord_id)
        # The instrument is optional, because account and id are enough to find the order.
        if order is None or command.instrument not in (0, order.instrument):
            self._reject_amend(command, None, Reason.UNKNOWN_ORDER)
            return
        is_judged = command.type == CommandType.REPLACE and not self._only_reduces(command, order)
        if is_judged and command.price > 0 and not order.stop and not order.peg:
            command = self._without_trade(command, order.instrument, order.side)
        reason = self._fault_of_amend(command, order, is_judged=is_judged)
        if reason is not Reason.NONE:
            self._reject_amend(command, order, reason)
        elif command.type == CommandType.CANCEL:
            self._remove(order)
            self._cancel(command, order, Reason.NONE)
        elif command.type == CommandType.REDUCE:
            self._reduce(command, order)
        else:
            self._replace(command, order)

    def _only_reduces(self, command: ReferenceCommand, order: ReferenceOrder) -> bool:
        """Whether a REPLACE counts as a reduction: less quantity, at the same price and in the same place."""
        if self.level < LENIENT_CHANGES or command.flags & (OrderFlag.KEEP_QUANTITY | OrderFlag.LOSE_PLACE):
            return False
        before = order.leaves + (0 if command.flags & OrderFlag.QUANTITY_IS_LEAVES else order.cum)
        return command.quantity < before and (command.price == order.price or command.flags & OrderFlag.KEEP_PRICE > 0)

    def _fault_of_amend(self, command: ReferenceCommand, order: ReferenceOrder, *, is_judged: bool) -> Reason:
        """The first broken rule; those of phases and limits count only if the command ``is_judged``."""
        replace = command.type == CommandType.REPLACE
        priced = replace and not command.flags & OrderFlag.KEEP_PRICE
        resized = replace and not command.flags & OrderFlag.KEEP_QUANTITY
        sized = resized or command.type == CommandType.REDUCE
        flags = [0]
        if replace:
            flags = [flags for flags in range(256 if self.level else 4) if flags // OrderFlag.SELF_TRADE % 8 <= 4]
        changed = msgspec.structs.replace(order, price=command.price if priced else order.price)
        valued_at, quantity = self._valued_at(changed), command.quantity if resized else order.leaves
        # The whole quantity of an order, filled part included, must fit into 64 bits.
        most = MAX_INT64 - order.cum if command.flags & OrderFlag.QUANTITY_IS_LEAVES else MAX_INT64
        left = command.quantity - (0 if command.flags & OrderFlag.QUANTITY_IS_LEAVES else order.cum)
        namesake = self._find(command.account, command.cl_ord_id)
        choices = OrderFlag.POST_ONLY + 7 * OrderFlag.SELF_TRADE * (self.level < LENIENT_CHANGES)
        rules = (
            (command.terms, Reason.TERMS_NOT_ALLOWED),
            (command.flags not in flags, Reason.INVALID_FLAGS),
            (replace and not priced and command.price != 0, Reason.PRICE_NOT_ALLOWED),
            (priced and command.price == 0, Reason.PRICE_ZERO),
            (priced and command.price < 0, Reason.PRICE_NEGATIVE),
            (replace and not resized and command.quantity != 0, Reason.QUANTITY_NOT_ALLOWED),
            (sized and command.quantity == 0, Reason.QUANTITY_ZERO),
            (sized and command.quantity < 0, Reason.QUANTITY_NEGATIVE),
            (resized and command.quantity > most, Reason.QUANTITY_OVERFLOW),
            (
                self.level > 3 and command.flags & OrderFlag.POST_ONLY and order.peg not in (0, FOR_CLOSE),
                Reason.INVALID_FLAGS,
            ),
            # An order that waits does not trade now.
            (replace and order.stop and self.level > 3 and command.flags & choices, Reason.INVALID_FLAGS),
            (replace and namesake is not None and namesake is not order, Reason.DUPLICATE_CL_ORD_ID),
            # It will be a market order when its stop price is reached.
            (priced and order.stop and not order.price, Reason.PRICE_NOT_ALLOWED),
            (
                resized and left > order.leaves and self._has_too_many_parts(left, order.display),
                Reason.INVALID_DISPLAY_QUANTITY,
            ),
            (
                is_judged and not self.rules.accepted(order.instrument).ord_types,
                Reason.NOT_IN_THIS_PHASE,
            ),
            *(self.rules.limits(order.instrument, changed.price, valued_at, quantity, is_new=False) * is_judged),
        )
        reason = self._gateway_fault(command) or next((reason for broken, reason in rules if broken), Reason.NONE)
        if reason or not is_judged:
            return reason
        place = (order.instrument, order.side, valued_at)
        # What is filled already is in the account's position.
        cum = order.cum if resized and not command.flags & OrderFlag.QUANTITY_IS_LEAVES else 0
        return self._fault_of_account((order.account, *place, quantity, cum), order) or (
            Reason.NONE if order.stop else self._fault_of_post_only(command, changed)
        )

    def _reduce(self, command: ReferenceCommand, order: ReferenceOrder) -> None:
        if command.quantity >= order.leaves:
            self._remove(order)
            # Nothing would be left, and an order without a quantity cannot stay.
            self._cancel(command, order, Reason.REDUCED_TO_ZERO)
        else:
            # A smaller order keeps its place, as at CME: those behind it lose nothing.
            self._lower(order, order.leaves - command.quantity)
            self._report(command, order, ExecType.REPLACED, order.status)

    def _replace(self, command: ReferenceCommand, order: ReferenceOrder) -> None:
        # FIX's OrderQty is the whole quantity of the order, including what is filled already.
        left, price = command.quantity, command.price
        if not command.flags & OrderFlag.QUANTITY_IS_LEAVES:
            left -= order.cum
        if command.flags & OrderFlag.KEEP_QUANTITY:
            left = order.leaves
        if command.flags & OrderFlag.KEEP_PRICE:
            price = order.price
        # Price-time priority: an order that asks for more, or at another price, goes to the end of the queue.
        keeps_place = price == order.price and left <= order.leaves and not command.flags & OrderFlag.LOSE_PLACE
        if order.stop:
            keeps_place = left <= order.leaves
        order.cl_ord_id = command.cl_ord_id or order.cl_ord_id
        if (order.peg and self.level > 4) or (order.stop and command.self_trade and self.level >= LENIENT_CHANGES):
            order.self_trade = command.self_trade
        if keeps_place and left > 0:
            self._lower(order, left)
        else:
            self._remove(order)
        # The order was filled beyond its new quantity before the command arrived.
        if left <= 0:
            order.leaves = 0
            self._report(command, order, ExecType.REPLACED, OrdStatus.FILLED)
            self._end_partner(command, order)
            return
        order.price, order.leaves = price, left
        self._report(command, order, ExecType.REPLACED, order.status)
        # At the old price and with no more quantity it cannot meet the other side, so only this case may trade.
        if keeps_place:
            return
        if order.stop:
            self._last_place += 1
            order.place = self._last_place
            self.waiting.append(order)
            return
        # A POST_ONLY order has met nothing.  It might now, because the price of an unseen order may follow its own.
        stopped = Reason.NONE if command.flags & OrderFlag.POST_ONLY else self._enter(command, order)
        if order.leaves and stopped:
            self._cancel(command, order, stopped, is_asked=False)
        elif order.leaves:
            self._queue(order)

    def _gateway_fault(self, command: ReferenceCommand) -> Reason:
        if not command.invalid:
            return Reason.NONE
        if self._is_refused(command):
            return Reason.ACCOUNT_NOT_GRANTED
        return Reason(command.invalid) if command.invalid in GATEWAY_REASONS else Reason.UNKNOWN_COMMAND

    def _is_refused(self, command: ReferenceCommand) -> bool:
        """Whether the command is for an account that its sender may not act for."""
        return self.level > 1 and command.invalid == Reason.ACCOUNT_NOT_GRANTED
