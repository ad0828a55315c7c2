"""Check: why a command is rejected, or NO_REASON.

The order of the rules is part of the replicated behaviour, because only the first broken one is reported.
"""

from __future__ import annotations

from itertools import pairwise
from typing import Final

import msgspec

from matchengine.exchange import levels
from matchengine.exchange.bounds import HIGHEST_LIMITS, is_rule_value
from matchengine.exchange.codec import Attributes, Conditions
from matchengine.exchange.reference.accounts import INSTRUMENT_LIMITS
from matchengine.exchange.reference.commands import IMMEDIATE, LASTING, NO_ATTRIBUTES, STOPS, DecodedCommand
from matchengine.exchange.reference.funds import cost, is_fee_rate, own_hold
from matchengine.exchange.reference.order_book import OrderBook
from matchengine.exchange.reference.orders import (
    AT_MARKET,
    BUY,
    NO_REASON,
    SELL,
    WHOLE_PRICE,
    Order,
    can_pair,
    opposite,
)
from matchengine.exchange.reference.rules import DAILY
from matchengine.exchange.reference.state import State
from matchengine.exchange.types import (
    GATEWAY_REASONS,
    MAX_FLOATING_OFFSET,
    MAX_INT64,
    MAX_PARTS,
    AttributeFlag,
    CommandType,
    ConditionFlag,
    Limit,
    OrderFlag,
    OrdType,
    Peg,
    Phase,
    Reason,
    Rule,
    SelfTrade,
    TimeInForce,
    Trail,
)

#: The exchange keeps these itself: no command sets them.
_KEPT_RULES: Final = (Rule.AUCTION_END, Rule.DUE, Rule.TOP_BID, Rule.TOP_ASK, Rule.DAY_END)
_KEPT_LIMITS: Final = (Limit.ORDERS, Limit.SECOND, Limit.RATE)
_ORD_TYPES: Final = frozenset(OrdType)
_PEGS: Final = frozenset(Peg)
_BY_AMOUNT: Final = Attributes(flags=AttributeFlag.BY_AMOUNT)
_STATUSES: Final = ConditionFlag.ONLY_NEW | ConditionFlag.ONLY_PARTIALLY_FILLED
#: The flags that the conditions of a command may have, by its type.
_CONDITION_FLAGS: Final[dict[int, int]] = {
    CommandType.NEW: ConditionFlag.LINKED | ConditionFlag.REJECT_IF_REACHED,
    CommandType.CANCEL: ConditionFlag.LINKED | _STATUSES,
    CommandType.REDUCE: ConditionFlag.LINKED | _STATUSES,
    CommandType.REPLACE: ConditionFlag.LINKED | _STATUSES | ConditionFlag.REJECT_IF_REACHED | ConditionFlag.ONLY_LOWER,
}
#: The same for a NEW that cancels an order first.
_CANCEL_FIRST_FLAGS: Final = (
    ConditionFlag.CANCEL_FIRST
    | ConditionFlag.ALLOW_CANCEL_FAILURE
    | ConditionFlag.CANCEL_IF_TOO_FAST
    | ConditionFlag.REJECT_IF_REACHED
    | _STATUSES
)


class Checks:
    """Nothing here changes the state, but that a message counts for its account's rate, whatever becomes of it."""

    def __init__(self, state: State) -> None:
        self._state = state
        #: What was needed and what was available, at the last check of funds.
        self.shortfall = 0, 0

    def gateway(self, command: DecodedCommand) -> Reason:
        """What a gateway or the grants have found; it comes before all other rules."""
        if not command.invalid:
            return NO_REASON
        if command.invalid == Reason.ACCOUNT_NOT_GRANTED and self._state.level >= levels.GRANTS:
            return Reason.ACCOUNT_NOT_GRANTED
        return Reason(command.invalid) if command.invalid in GATEWAY_REASONS else Reason.UNKNOWN_COMMAND

    # --- new orders ------------------------------------------------------------------------

    def new_order(self, command: DecodedCommand) -> Reason:
        """The rules that a new order has to keep before it gets a price."""
        return self._form(command) or self._admission(command) or self._phase(command)

    def filters(self, command: DecodedCommand) -> Reason:
        """Why the instrument does not take a new order, whatever its book and the account have."""
        if reason := self._form(command) or self._phase(command):
            return reason
        # The book gives a pegged order its price, and one with an amount its quantity.
        price = 0 if command.attributes and command.attributes.peg else command.price
        quantity = 0 if command.has(AttributeFlag.BY_AMOUNT) else command.quantity
        return self._state.books[command.instrument].rules.fault(price, price, quantity, quantity)

    def _form(self, command: DecodedCommand) -> Reason:
        return self.gateway(command) or self._kind(command) or self._numbers(command) or self._attributes(command)

    def _kind(self, command: DecodedCommand) -> Reason:
        is_basic = self._state.level < levels.ORDER_ATTRIBUTES
        if command.flags and (is_basic or not _has_flags_of_new(command)):
            return Reason.INVALID_FLAGS
        if command.instrument not in self._state.books:
            return Reason.UNKNOWN_INSTRUMENT
        if command.side not in (BUY, SELL):
            return Reason.INVALID_SIDE
        if command.ord_type not in _ORD_TYPES or (is_basic and command.is_stop):
            return Reason.INVALID_ORD_TYPE
        return NO_REASON if self._has_time_in_force(command) else Reason.INVALID_TIME_IN_FORCE

    def _has_time_in_force(self, command: DecodedCommand) -> bool:
        level, time_in_force = self._state.level, command.time_in_force
        if level < levels.ORDER_ATTRIBUTES:
            return time_in_force in (TimeInForce.GTC, TimeInForce.IOC)
        if time_in_force in LASTING:
            return True
        if time_in_force in IMMEDIATE:
            return not command.is_stop
        if time_in_force not in (TimeInForce.AT_THE_OPENING, TimeInForce.AT_THE_CLOSE) or command.is_stop:
            return False
        return level >= (levels.RULES_AND_LIMITS if command.has_limit else levels.MARKET_AUCTIONS)

    def _numbers(self, command: DecodedCommand) -> Reason:
        if not command.has_limit:
            if command.price:
                return Reason.PRICE_NOT_ALLOWED
        elif command.price < 0:
            return Reason.PRICE_NEGATIVE
        elif not command.price and not (command.attributes and command.attributes.peg):
            return Reason.PRICE_ZERO
        return _fault_of_quantity(command.quantity) or (NO_REASON if command.cl_ord_id else Reason.INVALID_CL_ORD_ID)

    def _attributes(self, command: DecodedCommand) -> Reason:
        given = command.attributes or NO_ATTRIBUTES
        display, least = given.display_quantity, command.min_quantity
        if command.has(AttributeFlag.BY_AMOUNT):
            if given != _BY_AMOUNT or command.ord_type != OrdType.MARKET or command.time_in_force == TimeInForce.FOK:
                return Reason.TERMS_NOT_ALLOWED
        elif not _has_right_stop(command, given, self._state.level):
            return Reason.INVALID_STOP_PRICE
        if display and (display < 0 or not command.can_rest or self._has_too_many_parts(command.quantity, display)):
            return Reason.INVALID_DISPLAY_QUANTITY
        if least and (not 0 < least <= command.quantity or command.is_stop or command.is_post_only):
            return Reason.INVALID_MIN_QUANTITY
        if given.expire_time <= self._state.time if command.time_in_force == TimeInForce.GTD else given.expire_time:
            return Reason.INVALID_EXPIRE_TIME
        if (given.peg or given.peg_offset) and not self._can_peg(command, given):
            return Reason.INVALID_PEG
        return NO_REASON

    def _has_too_many_parts(self, quantity: int, display: int) -> bool:
        return self._state.level >= levels.BOUNDED_ICEBERGS and quantity > display * MAX_PARTS > 0

    def _can_peg(self, command: DecodedCommand, given: Attributes) -> bool:
        level = self._state.level
        if not given.peg or given.peg not in _PEGS or command.ord_type != OrdType.LIMIT:
            return False
        if not command.floating_peg:
            return True
        # A floating peg lasts, and has nothing for which it would have to be in the book.
        if level < levels.HIDDEN_ORDERS or given.display_quantity or given.min_quantity or given.oco_leg:
            return False
        # Of two such orders that meet, one has to take.
        if level >= levels.STRICT_POST_ONLY and command.is_post_only:
            return False
        return command.lasts and abs(given.peg_offset) <= MAX_FLOATING_OFFSET

    def _admission(self, command: DecodedCommand) -> Reason:
        if self._state.find(command.account, command.cl_ord_id):
            return Reason.DUPLICATE_CL_ORD_ID
        return Reason.TOO_MANY_ACCOUNTS if self._is_one_too_many(command.account) else NO_REASON

    def _phase(self, command: DecodedCommand) -> Reason:
        if self._is_delisted(command.instrument):
            return Reason.INSTRUMENT_DELISTED
        return NO_REASON if self._fits_phase(command) else Reason.NOT_IN_THIS_PHASE

    def _is_one_too_many(self, account: int) -> bool:
        accounts = self._state.accounts
        is_bounded = self._state.level >= levels.BOUNDED_ACCOUNTS or account not in accounts.sequences
        return is_bounded and not accounts.has_room_for(account)

    def _is_delisted(self, instrument: int) -> bool:
        return instrument != 0 and self._state.books[instrument].rules.is_delisted

    def _fits_phase(self, command: DecodedCommand) -> bool:
        rules, given = self._state.books[command.instrument].rules, command.attributes
        is_for_close = command.time_in_force == TimeInForce.AT_THE_CLOSE
        # There are no best prices while orders are collected.  One whose price follows them can wait.
        needs_trade = given and (
            command.min_quantity or given == _BY_AMOUNT or (given.peg and not command.floating_peg)
        )
        if needs_trade and (not rules.is_continuous or is_for_close):
            return False
        if is_for_close and self._state.level < levels.HIDDEN_ORDERS:
            return rules[Rule.PHASE] == Phase.CLOSING_AUCTION
        accepted = rules.accepted
        if command.ord_type == OrdType.MARKET and self._state.level >= levels.MARKET_AUCTIONS:
            return command.time_in_force in accepted.market_times_in_force
        return command.ord_type in accepted.ord_types and command.time_in_force in accepted.times_in_force

    def priced_order(self, command: DecodedCommand, book: OrderBook, order: Order) -> Reason:
        """Why the instrument, its book or the account does not take a new order at its price."""
        given, valued_at = command.attributes or NO_ATTRIBUTES, book.valued_at(order, self._state.level)
        if reason := book.rules.fault(order.price, valued_at, order.leaves, order.leaves):
            return reason
        if given.trail and not order.stop:
            return Reason.INVALID_STOP_PRICE
        if command.conditions and (reason := _conditions_of_new(command, command.conditions, book)):
            return reason
        leg = self.oco_leg(command)
        if given.oco_leg and not leg:
            return Reason.INVALID_PARTNER
        return (
            self._account(order, valued_at, order.leaves, order.leaves, leg)
            or self._funds(book, order, leg.held if leg else 0, is_larger=True)
            or self._post_only(command, book, order)
        )

    def oco_leg(self, command: DecodedCommand) -> Order | None:
        """The order that a command names as its other OCO leg, if it can be that."""
        leg = command.attributes and self._state.find(command.account, command.attributes.oco_leg)
        if not leg or not command.lasts or leg.peg or leg.oco_leg or leg.cum or leg.is_for_auction:
            return None
        if not can_pair(command.is_stop, bool(leg.stop), self._state.level):
            return None
        return leg if (leg.instrument, leg.side) == (command.instrument, command.side) else None

    def _account(self, order: Order, valued_at: int, quantity: int, leaves: int, leg: Order | None = None) -> Reason:
        """The limits of the account, for an order that asks for a quantity of which ``leaves`` would be open.

        ``leg`` is the other OCO leg of a new order.
        """
        state, accounts, is_new = self._state, self._state.accounts, not order.order_id
        if position := accounts.positions.get((order.account, order.instrument)):
            exposure = (position.bought - position.sold) * (1 if order.side == BUY else -1) + leaves
            if state.level >= levels.OPEN_EXPOSURE:
                reserved = accounts.reserved.get((order.account, order.instrument, order.side), 0)
                exposure += reserved - (0 if is_new else order.leaves)
            if 0 < position.max_position < exposure and state.level >= levels.LEGS_COUNT_ONCE:
                exposure -= self._counted_twice(order) + (min(leaves, leg.leaves) if leg else 0)
            if 0 < position.max_order_quantity < quantity:
                return Reason.QUANTITY_OUT_OF_LIMITS
            if 0 < position.max_order_amount < valued_at * quantity:
                return Reason.AMOUNT_OUT_OF_LIMITS
            if 0 < position.max_position < exposure:
                return Reason.POSITION_OUT_OF_LIMITS
        if not accounts.limits:
            return NO_REASON
        if accounts.limit(order.account, Limit.BLOCKED):
            return Reason.ACCOUNT_BLOCKED
        if is_new and 0 < accounts.limit(order.account, Limit.MAX_ORDERS) <= len(state.orders_of(order.account)):
            return Reason.TOO_MANY_ORDERS
        return accounts.count_message(order.account, state.time)

    def _counted_twice(self, order: Order) -> int:
        """The smaller legs of the account's OCO pairs on an order's side, of which only one leg can trade."""
        state, place = self._state, (order.instrument, order.side)
        later_legs = (each for each in state.orders_of(order.account) if 0 < each.oco_leg < each.order_id)
        pairs = ((each, state.orders[each.oco_leg]) for each in later_legs if (each.instrument, each.side) == place)
        return sum(min(one.leaves, other.leaves) for one, other in pairs)

    def _funds(self, book: OrderBook, order: Order, held: int, *, is_larger: bool) -> Reason:
        """Whether the account can pay for an order as it would be, where it and its OCO leg hold so much now.

        The leg's own hold is within that, so it need not be counted.  ``is_larger`` also holds for a new order.
        """
        if not (assets := book.assets):
            return NO_REASON
        needed = own_hold(assets, order)
        if order.side == BUY and not order.price and not order.stop:
            # It would follow the book to any price, and no hold covers that.
            if order.is_floating:
                return Reason.PRICE_ZERO
            # A market order holds nothing, and buys while the money lasts.  It needs that at the first price.
            lowest = int(self._state.level >= levels.PAYABLE_ORDERS)
            price = book.best(SELL) if book.rules.is_continuous else book.last_price or lowest
            needed = cost(assets, book.rules[Rule.TAKER_FEE], price * order.leaves) if is_larger else 0
        available = self._state.funds.spendable(assets, order) + held
        self.shortfall = needed, available
        return Reason.INSUFFICIENT_FUNDS if needed > available else NO_REASON

    def _post_only(self, command: DecodedCommand, book: OrderBook, order: Order) -> Reason:
        price = command.is_post_only and not order.stop and book.taking_price(order)
        return Reason.POST_ONLY_WOULD_TRADE if price and self.would_take(book, order.side, price) else NO_REASON

    def would_take(self, book: OrderBook, side: int, price: int) -> int:
        """The price of the first order for which a post-only order cannot have this one, or 0."""
        level = self._state.level
        # If hidden orders count, the answer tells where they are.
        pegs = book.peg_prices(opposite(side), level) if level < levels.STRICT_POST_ONLY else []
        found = book.first_maker(opposite(side), pegs, price)
        return abs(found[0]) if found else 0

    # --- amendments ------------------------------------------------------------------------

    def only_reduces(self, command: DecodedCommand, order: Order) -> bool:
        """Whether a REPLACE counts as a reduction: less quantity, at the same price and in the same place."""
        if self._state.level < levels.LENIENT_CHANGES or command.flags & OrderFlag.LOSE_PLACE:
            return False
        price, leaves = command.replacement(order)
        return leaves < order.leaves and price == order.price and not command.attributes

    def amendment(self, command: DecodedCommand, order: Order) -> Reason:
        """The rules for the form of a CANCEL, REDUCE or REPLACE."""
        if reason := self.gateway(command):
            return reason
        if command.orig_cl_ord_id != order.cl_ord_id:
            return Reason.ORDER_IDS_DIFFER
        if command.has_condition(ConditionFlag.ONLY_NEW if order.cum else ConditionFlag.ONLY_PARTIALLY_FILLED):
            return Reason.WRONG_ORDER_STATUS
        if given := command.attributes:
            may_move_stop = command.type == CommandType.REPLACE and self._state.level >= levels.STOP_AMENDMENTS
            if not may_move_stop or given != Attributes(stop_price=given.stop_price):
                return Reason.TERMS_NOT_ALLOWED
        if command.type == CommandType.REPLACE:
            return self._replaced_numbers(command, order) or self._replaced_order(command, order)
        if command.flags:
            return Reason.INVALID_FLAGS
        return _fault_of_quantity(command.quantity) if command.type == CommandType.REDUCE else NO_REASON

    def _replaced_numbers(self, command: DecodedCommand, order: Order) -> Reason:
        is_basic = self._state.level < levels.ORDER_ATTRIBUTES
        if command.self_trade > SelfTrade.DECREMENT or (is_basic and command.flags >= OrderFlag.SELF_TRADE):
            return Reason.INVALID_FLAGS
        if command.flags & OrderFlag.KEEP_PRICE:
            if command.price:
                return Reason.PRICE_NOT_ALLOWED
        elif command.price <= 0:
            return Reason.PRICE_NEGATIVE if command.price else Reason.PRICE_ZERO
        if command.flags & OrderFlag.KEEP_QUANTITY:
            return Reason.QUANTITY_NOT_ALLOWED if command.quantity else NO_REASON
        # The whole quantity of an order, filled part included, must fit into 64 bits.
        if command.replacement(order)[1] + order.cum > MAX_INT64:
            return Reason.QUANTITY_OVERFLOW
        return _fault_of_quantity(command.quantity)

    def _replaced_order(self, command: DecodedCommand, order: Order) -> Reason:
        level, (_, leaves) = self._state.level, command.replacement(order)
        if level >= levels.STRICT_POST_ONLY and command.is_post_only and (order.is_floating or order.peg == AT_MARKET):
            return Reason.INVALID_FLAGS
        # An order that waits does not trade now.
        has_no_effect = command.is_post_only or (command.self_trade and level < levels.LENIENT_CHANGES)
        if level >= levels.STRICT_STOP_AMENDMENTS and order.stop and has_no_effect:
            return Reason.INVALID_FLAGS
        if (self._state.find(command.account, command.cl_ord_id) or order) is not order:
            return Reason.DUPLICATE_CL_ORD_ID
        # It is a market order, or will be one when its stop price is reached.
        if (order.stop or order.peg == AT_MARKET) and not order.price and command.price:
            return Reason.PRICE_NOT_ALLOWED
        if command.attributes and (command.stop_of(order) <= 0 or not order.stop or order.distance or order.is_reached):
            return Reason.INVALID_STOP_PRICE
        if command.has_condition(ConditionFlag.ONLY_LOWER) and leaves >= order.leaves:
            return Reason.QUANTITY_INCREASED if leaves > order.leaves else Reason.QUANTITY_UNCHANGED
        if command.has_condition(ConditionFlag.REJECT_IF_REACHED) and command.attributes:
            book, stop = self._state.books[order.instrument], command.stop_of(order)
            if _is_reached(book, stop, opposite(order.side) if order.is_take_profit else order.side):
                return Reason.STOP_PRICE_REACHED
        if leaves > order.leaves and self._has_too_many_parts(leaves, order.display):
            return Reason.INVALID_DISPLAY_QUANTITY
        if leaves > order.leaves and order.oco_leg and level >= levels.MATCHED_LEGS:
            return Reason.INVALID_PARTNER
        return NO_REASON

    def reduction(self, book: OrderBook, order: Order, leaves: int) -> Reason:
        """Why the instrument does not let an order be reduced to so much."""
        return book.rules.below_minimum(order.price, self._whole(order, leaves))

    def _whole(self, order: Order, leaves: int) -> int:
        """The quantity by which an amended order is held to the minimums, or 0 if it is not."""
        return leaves + order.cum if leaves > 0 and self._state.level >= levels.AMENDED_MINIMUMS else 0

    def replacement(self, command: DecodedCommand, book: OrderBook, order: Order) -> Reason:
        """Why the instrument, its book or the account does not take a REPLACE that does more than to reduce."""
        if not book.rules.accepted.ord_types:
            return Reason.NOT_IN_THIS_PHASE
        price, leaves = command.replacement(order)
        changed = msgspec.structs.replace(order, price=price, leaves=max(leaves, 0), stop=command.stop_of(order))
        changed.hold_price = book.hold_price(changed)
        leg = self._state.orders.get(order.oco_leg)
        is_larger = leaves > order.leaves and self._state.level >= levels.PAYABLE_ORDERS
        valued_at, quantity = book.valued_at(changed, self._state.level), command.quantity or order.leaves
        return (
            book.rules.fault(price, valued_at, quantity, self._whole(order, leaves))
            or self._account(order, valued_at, quantity, leaves)
            or self._funds(book, changed, order.held + (leg.held if leg else 0), is_larger=is_larger)
            or self._post_only(command, book, changed)
        )

    # --- conditions ------------------------------------------------------------------------

    def conditions(self, command: DecodedCommand, given: Conditions) -> Reason:
        """Why a command with conditions is rejected before it looks for an order, or cancels one."""
        if not _has_right_conditions(command, given):
            return Reason.TERMS_NOT_ALLOWED
        if given.has_limits and (reason := self._open_orders(command, given)):
            return reason
        if not command.has_condition(ConditionFlag.CANCEL_FIRST):
            return NO_REASON
        is_too_fast = self._state.accounts.has_used_up_rate(command.account, self._state.time)
        must_wait = is_too_fast and not command.has_condition(ConditionFlag.CANCEL_IF_TOO_FAST)
        return self.filters(command) or (Reason.TOO_FAST if must_wait else NO_REASON)

    def _open_orders(self, command: DecodedCommand, given: Conditions) -> Reason:
        """The first limit that a new order would exceed.  An order that it is to cancel first still counts."""
        present = [each for each in self._state.orders_of(command.account) if each.instrument == command.instrument]
        added = 2 if given.max_oco_pairs else 1
        if 0 < given.max_orders < len(present) + added:
            return Reason.MAX_ORDERS_REACHED
        # Orders count as they were sent: also a stop that is triggered, and a second leg that has outlasted the first.
        if 0 < given.max_oco_pairs <= sum(bool(each.attributes and each.attributes.oco_leg) for each in present):
            return Reason.MAX_OCO_PAIRS_REACHED
        if command.is_stop and 0 < given.max_stop_orders <= sum(each.ord_type in STOPS for each in present):
            return Reason.MAX_STOP_ORDERS_REACHED
        return NO_REASON

    # --- mass cancellations ----------------------------------------------------------------

    def mass_cancel(self, command: DecodedCommand, *, is_timed: bool) -> Reason:
        """The rules for an account that cancels its orders, now or at a later time."""
        state = self._state
        if reason := self._scope(command) or (self._timer(command) if is_timed else NO_REASON):
            return reason
        if self._is_delisted(command.instrument):
            return Reason.INSTRUMENT_DELISTED
        # An account that was admitted beyond the limit can still get rid of its orders.
        takes_room = is_timed or command.account not in state.accounts.sequences
        if state.level >= levels.BOUNDED_ACCOUNTS and takes_room and self._is_one_too_many(command.account):
            return Reason.TOO_MANY_ACCOUNTS
        return NO_REASON

    def operator_cancel(self, command: DecodedCommand) -> Reason:
        """The rules for an operator who cancels the orders of all accounts in an instrument."""
        if reason := self._scope(command):
            return reason
        if not command.instrument:
            return Reason.UNKNOWN_INSTRUMENT
        return Reason.INSTRUMENT_DELISTED if self._is_delisted(command.instrument) else NO_REASON

    def _scope(self, command: DecodedCommand) -> Reason:
        return self._target(command) or (NO_REASON if command.side in (0, BUY, SELL) else Reason.INVALID_SIDE)

    def _target(self, command: DecodedCommand) -> Reason:
        """The rules for a command without flags that names an instrument, or all (0)."""
        if reason := self.gateway(command):
            return reason
        if command.flags:
            return Reason.INVALID_FLAGS
        return Reason.UNKNOWN_INSTRUMENT if command.instrument > len(self._state.books) else NO_REASON

    def _timer(self, command: DecodedCommand) -> Reason:
        """Only a whole account can have one."""
        delay = (command.attributes or NO_ATTRIBUTES).expire_time
        if command.instrument or command.side or command.attributes != Attributes(expire_time=delay):
            return Reason.TERMS_NOT_ALLOWED
        return NO_REASON if 0 <= delay <= MAX_INT64 - self._state.time else Reason.INVALID_EXPIRE_TIME

    # --- rules and limits ------------------------------------------------------------------

    def rule(self, command: DecodedCommand) -> Reason:
        """The rules for a SET_RULE, but for those of tick tables."""
        rule, value = command.side, command.price
        if reason := self._target(command):
            return reason
        if not command.instrument:
            return Reason.UNKNOWN_INSTRUMENT
        is_kept = rule in _KEPT_RULES or (rule == Rule.PHASE and value == Phase.DELISTED)
        if is_kept or not is_rule_value(rule, value, self._state.level):
            return Reason.INVALID_RULE
        book = self._state.books[command.instrument]
        if rule in (Rule.MAKER_FEE, Rule.TAKER_FEE) and not is_fee_rate(book.assets, value):
            return Reason.INVALID_RULE
        if rule in DAILY and value and book.rules[Rule.CALENDAR]:
            return Reason.INVALID_RULE
        return Reason.INSTRUMENT_DELISTED if book.rules.is_delisted else NO_REASON

    def limit(self, command: DecodedCommand) -> Reason:
        """The rules for a SET_LIMIT."""
        highest = dict.fromkeys(INSTRUMENT_LIMITS, MAX_INT64) if command.instrument else HIGHEST_LIMITS
        if reason := self._target(command):
            return reason
        if command.side in _KEPT_LIMITS or not 0 <= command.price <= highest.get(command.side, -1):
            return Reason.INVALID_LIMIT
        if self._is_delisted(command.instrument):
            return Reason.INSTRUMENT_DELISTED
        return Reason.TOO_MANY_ACCOUNTS if self._is_one_too_many(command.account) else NO_REASON


def _has_flags_of_new(command: DecodedCommand) -> bool:
    can_post = command.ord_type == OrdType.LIMIT and command.can_rest
    others = command.flags - command.self_trade * OrderFlag.SELF_TRADE
    return command.self_trade <= SelfTrade.DECREMENT and others in (0, can_post * OrderFlag.POST_ONLY)


def _has_right_conditions(command: DecodedCommand, given: Conditions) -> bool:
    """Whether each condition applies to the command."""
    is_new = command.type == CommandType.NEW
    if command.type not in _CONDITION_FLAGS or (given.has_limits and not is_new):
        return False
    if given.other_leg_price and not (is_new and command.is_stop and given.other_leg_price > 0):
        return False
    if is_new and command.has_condition(ConditionFlag.CANCEL_FIRST):
        return not given.flags & ~_CANCEL_FIRST_FLAGS
    return not (given.flags & ~_CONDITION_FLAGS[command.type] or given.orig_cl_ord_id or (is_new and given.order_id))


def _conditions_of_new(command: DecodedCommand, conditions: Conditions, book: OrderBook) -> Reason:
    """Why the last price, or the price of its other OCO leg, does not allow a new stop order."""
    given = command.attributes or NO_ATTRIBUTES
    stop = command.activation if given.trail else given.stop_price
    if limit := conditions.other_leg_price:
        if reason := book.rules.fault(limit, limit, command.quantity, command.quantity):
            return reason
        prices = [price for price in (stop, book.last_price, limit) if price]
        if any(low >= high for low, high in pairwise(prices if command.side == SELL else reversed(prices))):
            return Reason.INVALID_LEG_PRICES
    waits_for_profit = given.flags in (AttributeFlag.TAKE_PROFIT, AttributeFlag.ACTIVATION)
    is_reached = _is_reached(book, stop, opposite(command.side) if waits_for_profit else command.side)
    is_refused = is_reached and command.has_condition(ConditionFlag.REJECT_IF_REACHED)
    return Reason.STOP_PRICE_REACHED if is_refused else NO_REASON


def _is_reached(book: OrderBook, stop: int, side: int) -> bool:
    """Whether the last trade would trigger a stop-loss order of this side."""
    return bool(stop and book.last_price) and (book.last_price >= stop if side == BUY else book.last_price <= stop)


def _has_right_stop(command: DecodedCommand, given: Attributes, level: int) -> bool:
    """Whether an order has a stop price just if it is a stop order, and trail and flags that fit it."""
    if not command.is_stop:
        return not (given.stop_price or given.trail or given.flags)
    if not given.trail:
        return given.stop_price > 0 and given.flags in (0, AttributeFlag.TAKE_PROFIT)
    is_after_loss = given.flags == AttributeFlag.ACTIVATION | AttributeFlag.AFTER_LOSS
    is_activated = given.flags == AttributeFlag.ACTIVATION or (is_after_loss and level >= levels.LOSS_ACTIVATIONS)
    has_right_flags = not given.flags or (is_activated and command.activation > 0)
    return given.stop_price > 0 and _is_trail(given) and has_right_flags


def _is_trail(given: Attributes) -> bool:
    return given.trail == Trail.TICKS or (given.trail == Trail.PERCENT and given.stop_price < WHOLE_PRICE)


def _fault_of_quantity(quantity: int) -> Reason:
    if quantity > 0:
        return NO_REASON
    return Reason.QUANTITY_NEGATIVE if quantity else Reason.QUANTITY_ZERO
