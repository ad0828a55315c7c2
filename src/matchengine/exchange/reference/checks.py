"""Check: validation and pre-trade risk checks, each of which returns a rejection reason or NO_REASON.

A command may break several rules, but only the first is reported.  The order of the checks is therefore part of the
replicated behaviour.
"""

from itertools import pairwise
from typing import Final

import msgspec

from matchengine.exchange import levels
from matchengine.exchange.bounds import HIGHEST_LIMITS, LIMIT_UNITS, OWN_RATES, can_set_rule, is_rule_value
from matchengine.exchange.codec import Attributes, Conditions
from matchengine.exchange.fee_rates import is_fee_rate
from matchengine.exchange.full_reports import SELF_TRADE_BITS
from matchengine.exchange.queries import InstrumentAssets, Position
from matchengine.exchange.reference.commands import IMMEDIATE, LASTING, NO_ATTRIBUTES, STOPS, DecodedCommand
from matchengine.exchange.reference.funds import Shortfall, cost, own_hold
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
    NO_OWN_RATE,
    STOP_FLAGS,
    VALID_ATTRIBUTE_FLAGS,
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

#: The exchange maintains these limits itself: no command may set them.
_KEPT_LIMITS: Final = (Limit.ORDERS, Limit.SECOND, Limit.RATE)
_ORD_TYPES: Final = frozenset(OrdType)
_PEGS: Final = frozenset(Peg)
_AUCTIONS: Final = (TimeInForce.AT_THE_OPENING, TimeInForce.AT_THE_CLOSE)
_STATUSES: Final = ConditionFlag.ONLY_NEW | ConditionFlag.ONLY_PARTIALLY_FILLED
#: The condition flags that each command type allows.
_CONDITION_FLAGS: Final[dict[int, int]] = {
    CommandType.NEW: ConditionFlag.LINKED | ConditionFlag.REJECT_IF_REACHED,
    CommandType.CANCEL: ConditionFlag.LINKED | _STATUSES,
    CommandType.REDUCE: ConditionFlag.LINKED | _STATUSES,
    CommandType.REPLACE: ConditionFlag.LINKED | _STATUSES | ConditionFlag.REJECT_IF_REACHED | ConditionFlag.ONLY_LOWER,
}
#: The condition flags allowed on a NEW that cancels another order first.
_CANCEL_FIRST_FLAGS: Final = (
    ConditionFlag.CANCEL_FIRST
    | ConditionFlag.ALLOW_CANCEL_FAILURE
    | ConditionFlag.CANCEL_IF_TOO_FAST
    | ConditionFlag.REJECT_IF_REACHED
    | _STATUSES
)


class Checks:
    """Validates commands.  The only state that a check changes is the account's rate limiter.

    A message that passes the rate limiter counts against the rate, even if a later check rejects it.
    """

    def __init__(self, state: State) -> None:
        self._state = state
        #: The funds needed and available at the last INSUFFICIENT_FUNDS rejection.
        self.shortfall = Shortfall()

    def gateway(self, command: DecodedCommand) -> Reason:
        """The rejection reason that a gateway or an access check has put in the command's ``invalid`` field, if any.

        A value that is not allowed in that field gives UNKNOWN_COMMAND.
        """
        if not command.invalid:
            return NO_REASON
        if command.invalid == Reason.ACCOUNT_NOT_GRANTED and self._state.level >= levels.GRANTS:
            return Reason.ACCOUNT_NOT_GRANTED
        if command.invalid in GATEWAY_REASONS:
            return Reason(command.invalid)
        return Reason.UNKNOWN_COMMAND

    # --- new orders ------------------------------------------------------------------------

    def new_order(self, command: DecodedCommand) -> Reason:
        """Run the checks that come before a new order's price or quantity is derived from the book."""
        return self._form(command) or self._admission(command) or self._phase(command)

    def filters(self, command: DecodedCommand) -> Reason:
        """Check a new order's fields, and its instrument's phase and limits, but not the book or the account."""
        reason = self._form(command) or self._phase(command)
        if reason:
            return reason
        # The price of a pegged order and the quantity of an order by amount depend on the book, so skip them here.
        price = 0 if command.peg else command.price
        quantity = 0 if command.has(AttributeFlag.BY_AMOUNT) else command.quantity
        rules = self._state.books[command.instrument].rules
        return rules.fault(price, valued_at=price, quantity=quantity, whole=quantity)

    def _form(self, command: DecodedCommand) -> Reason:
        return self.gateway(command) or self._kind(command) or self._numbers(command) or self._attributes(command)

    def _kind(self, command: DecodedCommand) -> Reason:
        is_basic = self._state.level < levels.ORDER_ATTRIBUTES
        has_unknown_flags = command.flags and (is_basic or not _has_flags_of_new(command))
        if has_unknown_flags:
            return Reason.INVALID_FLAGS
        if command.instrument not in self._state.books:
            return Reason.UNKNOWN_INSTRUMENT
        if command.side not in (BUY, SELL):
            return Reason.INVALID_SIDE
        needs_higher_level = is_basic and command.is_stop
        if command.ord_type not in _ORD_TYPES or needs_higher_level:
            return Reason.INVALID_ORD_TYPE
        return NO_REASON if self._has_time_in_force(command) else Reason.INVALID_TIME_IN_FORCE

    def _has_time_in_force(self, command: DecodedCommand) -> bool:
        level = self._state.level
        time_in_force = command.time_in_force
        if level < levels.ORDER_ATTRIBUTES:
            return time_in_force in (TimeInForce.GTC, TimeInForce.IOC)
        if time_in_force in LASTING:
            return True
        if time_in_force in IMMEDIATE:
            return not command.is_stop
        if time_in_force not in _AUCTIONS or command.is_stop:
            return False
        if command.has_limit:
            return level >= levels.RULES_AND_LIMITS
        return level >= levels.MARKET_AUCTIONS

    def _numbers(self, command: DecodedCommand) -> Reason:
        if not command.has_limit:
            if command.price:
                return Reason.PRICE_NOT_ALLOWED
        elif command.price < 0:
            return Reason.PRICE_NEGATIVE
        elif not command.price and not command.peg:
            return Reason.PRICE_ZERO
        if command.quantity <= 0:
            return _fault_of_quantity(command.quantity)
        return NO_REASON if command.cl_ord_id else Reason.INVALID_CL_ORD_ID

    def _attributes(self, command: DecodedCommand) -> Reason:
        given = command.attributes or NO_ATTRIBUTES
        is_by_amount = command.has(AttributeFlag.BY_AMOUNT)
        if given.flags & ~VALID_ATTRIBUTE_FLAGS:
            return Reason.TERMS_NOT_ALLOWED if is_by_amount else Reason.INVALID_STOP_PRICE
        if is_by_amount:
            if not _can_be_by_amount(command, given, self._state.level):
                return Reason.TERMS_NOT_ALLOWED
        elif not _has_right_stop(command, given, self._state.level):
            return Reason.INVALID_STOP_PRICE
        if given.display_quantity and not self._can_display(command, given.display_quantity):
            return Reason.INVALID_DISPLAY_QUANTITY
        if command.min_quantity and not _can_have_minimum(command):
            return Reason.INVALID_MIN_QUANTITY
        if not self._has_right_expire_time(command, given):
            return Reason.INVALID_EXPIRE_TIME
        is_pegged = given.peg or given.peg_offset
        if is_pegged and not self._can_peg(command, given):
            return Reason.INVALID_PEG
        return NO_REASON

    def _can_display(self, command: DecodedCommand, display: int) -> bool:
        if display < 0 or not command.can_rest:
            return False
        return not self._has_too_many_parts(command.quantity, display)

    def _has_too_many_parts(self, quantity: int, display: int) -> bool:
        is_bounded = display > 0 and self._state.level >= levels.BOUNDED_ICEBERGS
        return is_bounded and quantity > display * MAX_PARTS

    def _has_right_expire_time(self, command: DecodedCommand, given: Attributes) -> bool:
        if command.time_in_force == TimeInForce.GTD:
            return given.expire_time > self._state.time
        return not given.expire_time

    def _can_peg(self, command: DecodedCommand, given: Attributes) -> bool:
        level = self._state.level
        has_known_peg = given.peg and given.peg in _PEGS
        if not has_known_peg or command.ord_type != OrdType.LIMIT:
            return False
        if not command.floating_peg:
            return True
        # A floating peg is hidden, so it cannot have a display quantity, a minimum quantity or an OCO leg.  It must
        # also be able to wait, with a time in force of DAY, GTC or GTD.
        needs_book = given.display_quantity or given.min_quantity or given.oco_leg
        if needs_book or level < levels.HIDDEN_ORDERS:
            return False
        # When two floating pegs come to cross, one of them must be the aggressor, so neither can be post-only.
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
        if self._fits_phase(command):
            return NO_REASON
        has_ended = self._state.books[command.instrument].rules.has_ended(self._state.time)
        return Reason.PAST_CLOSING_TIME if has_ended else Reason.NOT_IN_THIS_PHASE

    def _is_one_too_many(self, account: int) -> bool:
        accounts = self._state.accounts
        is_bounded = self._state.level >= levels.BOUNDED_ACCOUNTS or account not in accounts.sequences
        return is_bounded and not accounts.has_room_for(account)

    def _is_delisted(self, instrument: int) -> bool:
        return instrument != 0 and self._state.books[instrument].rules.is_delisted

    def _fits_phase(self, command: DecodedCommand) -> bool:
        rules = self._state.books[command.instrument].rules
        is_for_close = command.time_in_force == TimeInForce.AT_THE_CLOSE
        # An order that waits for an auction does not trade on arrival, so it cannot depend on the current best prices.
        is_collected = is_for_close or not rules.is_continuous
        if is_collected and _needs_best_prices(command):
            return False
        if is_for_close and self._state.level < levels.HIDDEN_ORDERS:
            return rules[Rule.PHASE] == Phase.CLOSING_AUCTION
        accepted = rules.accepted
        if command.ord_type == OrdType.MARKET and self._state.level >= levels.MARKET_AUCTIONS:
            return command.time_in_force in accepted.market_times_in_force
        return command.ord_type in accepted.ord_types and command.time_in_force in accepted.times_in_force

    def priced_order(self, command: DecodedCommand, book: OrderBook, order: Order) -> Reason:
        """Check a new order, once it has its price, against the instrument, the book and the account."""
        given = command.attributes or NO_ATTRIBUTES
        valued_at = book.valued_at(order, self._state.level)
        limited_lots = 0 if self._state.is_unlimited else order.leaves
        reason = book.rules.fault(order.price, valued_at, quantity=limited_lots, whole=order.leaves)
        if reason:
            return reason
        if given.trail and not order.stop:
            return Reason.INVALID_STOP_PRICE
        if command.conditions:
            reason = _conditions_of_new(command, command.conditions, book)
            if reason:
                return reason
        leg = self.oco_leg(command)
        if given.oco_leg and not leg:
            return Reason.INVALID_PARTNER
        held = leg.held if leg else 0
        return (
            self._account(order, valued_at, quantity=limited_lots, leaves=order.leaves, leg=leg)
            or self._funds(book, order, held, is_larger=True)
            or self._post_only(command, book, order)
        )

    def oco_leg(self, command: DecodedCommand) -> Order | None:
        """The open order that a command names as its other OCO leg; None if the two cannot be paired."""
        if not command.attributes or not command.lasts:
            return None
        leg = self._state.find(command.account, command.attributes.oco_leg)
        if not leg:
            return None
        is_used = leg.oco_leg or leg.cum
        is_special = leg.peg or leg.is_for_auction
        if is_used or is_special:
            return None
        if not can_pair(command.is_stop, bool(leg.stop), self._state.level):
            return None
        is_alike = leg.instrument == command.instrument and leg.side == command.side
        return leg if is_alike else None

    def _account(self, order: Order, valued_at: int, quantity: int, leaves: int, leg: Order | None = None) -> Reason:
        """Check the account's risk limits for an order of ``quantity``, of which ``leaves`` would be open.

        ``leg`` is the other OCO leg of a new order.
        """
        state = self._state
        accounts = state.accounts
        position = accounts.positions.get((order.account, order.instrument))
        if position:
            if 0 < position.max_order_quantity < quantity:
                return Reason.QUANTITY_OUT_OF_LIMITS
            if 0 < position.max_order_amount < valued_at * quantity:
                return Reason.AMOUNT_OUT_OF_LIMITS
            must_check_position = position.max_position and not state.clearance
            if must_check_position and self._exceeds_position(position, order, leaves, leg):
                return Reason.POSITION_OUT_OF_LIMITS
        if not accounts.limits and not accounts.frozen:
            return NO_REASON
        if accounts.limit(order.account, Limit.BLOCKED):
            return Reason.ACCOUNT_BLOCKED
        # In a contract, the clearing house decides what a frozen account may do.
        if order.account in accounts.frozen and not state.clearance:
            return Reason.ACCOUNT_FROZEN
        if state.is_unlimited:
            return NO_REASON
        is_new = not order.order_id
        open_orders = len(state.orders_of(order.account)) + accounts.outside_orders.get(order.account, 0)
        max_orders = accounts.limit(order.account, Limit.MAX_ORDERS)
        if is_new and 0 < max_orders <= open_orders:
            return Reason.TOO_MANY_ORDERS
        return accounts.count_message(order.account, state.time)

    def _exceeds_position(self, position: Position, order: Order, leaves: int, leg: Order | None) -> bool:
        """Whether the position could exceed its limit if the order had ``leaves`` open."""
        state = self._state
        net_bought = position.bought - position.sold
        exposure = net_bought if order.side == BUY else -net_bought
        exposure += leaves
        if state.level >= levels.OPEN_EXPOSURE:
            exposure += state.accounts.reserved.get((order.account, order.instrument, order.side), 0)
            # The reserved total already includes an amended order's current open quantity.
            if order.order_id:
                exposure -= order.leaves
        # Finding the OCO pairs scans the account's orders, so do it only if the limit would otherwise be exceeded.
        if exposure > position.max_position and state.level >= levels.LEGS_COUNT_ONCE:
            exposure -= self._counted_twice(order)
            if leg:
                exposure -= min(leaves, leg.leaves)
        return 0 < position.max_position < exposure

    def _counted_twice(self, order: Order) -> int:
        """The quantity by which the account's OCO pairs overstate its exposure in the order's instrument and side.

        Only one leg of a pair can trade, so this is the sum of the smaller legs.
        """
        total = 0
        for other in self._state.orders_of(order.account):
            is_later_leg = 0 < other.oco_leg < other.order_id
            is_alike = other.instrument == order.instrument and other.side == order.side
            if is_later_leg and is_alike:
                total += min(other.leaves, self._state.orders[other.oco_leg].leaves)
        return total

    def _funds(self, book: OrderBook, order: Order, held: int, *, is_larger: bool) -> Reason:
        """Check that the account can pay for a new order, or for an order as amended.

        ``held`` is the current hold of the order and its OCO leg, and counts as available.  That hold already covers
        the leg, so only the order's own need is checked.  ``is_larger`` is true for a new order and, from the level
        PAYABLE_ORDERS on, for an amendment that raises the quantity.
        """
        assets = book.assets
        if not assets:
            return NO_REASON
        if order.stop or not order.pays_as_it_goes:
            needed = own_hold(assets, order)
        elif order.is_floating:
            # A floating buy without a limit could follow the book to any price, so no hold can cover it.
            return Reason.PRICE_ZERO
        elif is_larger:
            needed = self._cost_at_first_price(book, assets, order)
        else:
            needed = 0
        available = self._state.funds.spendable(assets, order) + held
        if needed <= available:
            return NO_REASON
        self.shortfall = Shortfall(needed=needed, available=available)
        return Reason.INSUFFICIENT_FUNDS

    def _cost_at_first_price(self, book: OrderBook, assets: InstrumentAssets, order: Order) -> int:
        """The funds required to accept a market buy or a buy by amount, which then stops if the funds run out."""
        if book.rules.is_continuous:
            price = book.best(SELL)
        elif self._state.level >= levels.PAYABLE_ORDERS:
            price = max(book.last_price, 1)
        else:
            price = book.last_price
        return cost(assets, self._state.taker_rate(order), price * order.leaves, self._state.credited_to(order))

    def _post_only(self, command: DecodedCommand, book: OrderBook, order: Order) -> Reason:
        if not command.is_post_only or order.stop:
            return NO_REASON
        price = book.taking_price(order)
        if price and self.would_take(book, order.side, price):
            return Reason.POST_ONLY_WOULD_TRADE
        return NO_REASON

    def would_take(self, book: OrderBook, side: int, price: int) -> int:
        """The price of the first resting order that a post-only order at ``price`` would trade with, or 0."""
        level = self._state.level
        # From the level STRICT_POST_ONLY on, hidden orders are ignored, because the response would reveal their prices.
        pegs = book.peg_prices(opposite(side), level) if level < levels.STRICT_POST_ONLY else []
        found = book.first_maker(opposite(side), pegs, price)
        return found.price if found else 0

    # --- amendments ------------------------------------------------------------------------

    def only_reduces(self, command: DecodedCommand, order: Order) -> bool:
        """Whether a REPLACE is a pure reduction: less quantity, the same prices, and time priority kept.

        Always False below the level LENIENT_CHANGES.
        """
        if self._state.level < levels.LENIENT_CHANGES or command.flags & OrderFlag.LOSE_PLACE:
            return False
        keeps_prices = command.new_price(order) == order.price and not command.attributes
        return keeps_prices and command.new_leaves(order) < order.leaves

    def amendment(self, command: DecodedCommand, order: Order) -> Reason:
        """Check that a CANCEL, REDUCE or REPLACE is well formed and applies to its order."""
        if command.invalid:
            return self.gateway(command)
        if command.orig_cl_ord_id != order.cl_ord_id:
            return Reason.ORDER_IDS_DIFFER
        if command.conditions and not _has_required_status(command, order):
            return Reason.WRONG_ORDER_STATUS
        if command.attributes and not self._only_moves_stop(command, command.attributes):
            return Reason.TERMS_NOT_ALLOWED
        if command.type == CommandType.REPLACE:
            return (
                self._replaced_numbers(command, order)
                or self._replaced_flags(command, order)
                or self._replaced_order(command, order)
            )
        if command.flags:
            return Reason.INVALID_FLAGS
        if command.type == CommandType.REDUCE:
            return _fault_of_quantity(command.quantity)
        return NO_REASON

    def _only_moves_stop(self, command: DecodedCommand, given: Attributes) -> bool:
        """Whether an amendment's attributes are only a new stop price on a REPLACE, the one attribute allowed."""
        may_move_stop = command.type == CommandType.REPLACE and self._state.level >= levels.STOP_AMENDMENTS
        return may_move_stop and given == Attributes(stop_price=given.stop_price)

    def _replaced_numbers(self, command: DecodedCommand, order: Order) -> Reason:
        is_basic = self._state.level < levels.ORDER_ATTRIBUTES
        has_later_flags = is_basic and command.flags >= OrderFlag.SELF_TRADE
        if command.self_trade > SelfTrade.DECREMENT or has_later_flags:
            return Reason.INVALID_FLAGS
        if command.flags & OrderFlag.KEEP_PRICE:
            if command.price:
                return Reason.PRICE_NOT_ALLOWED
        elif command.price <= 0:
            return Reason.PRICE_NEGATIVE if command.price else Reason.PRICE_ZERO
        if command.flags & OrderFlag.KEEP_QUANTITY:
            return Reason.QUANTITY_NOT_ALLOWED if command.quantity else NO_REASON
        # The total quantity (FIX's OrderQty, which includes the fills) must fit into 64 bits.
        if command.new_leaves(order) + order.cum > MAX_INT64:
            return Reason.QUANTITY_OVERFLOW
        return _fault_of_quantity(command.quantity)

    def _replaced_flags(self, command: DecodedCommand, order: Order) -> Reason:
        """Check that the post-only flag and the self-trade prevention of a REPLACE suit its order."""
        level = self._state.level
        has_no_fixed_price = order.is_floating or order.peg == AT_MARKET
        if command.is_post_only and has_no_fixed_price and level >= levels.STRICT_POST_ONLY:
            return Reason.INVALID_FLAGS
        if order.stop and level >= levels.STRICT_STOP_AMENDMENTS:
            # An untriggered stop does not trade when it is replaced, so these flags would have no effect.
            is_prevention_ignored = command.self_trade and level < levels.LENIENT_CHANGES
            if command.is_post_only or is_prevention_ignored:
                return Reason.INVALID_FLAGS
        return NO_REASON

    def _replaced_order(self, command: DecodedCommand, order: Order) -> Reason:
        """Check that a REPLACE's new client id, prices and quantity are valid for this order."""
        namesake = self._state.find(command.account, command.cl_ord_id)
        if namesake and namesake is not order:
            return Reason.DUPLICATE_CL_ORD_ID
        # A market order that waits for an auction, or a stop that becomes a market order when triggered.
        is_market = not order.price and (order.stop or order.peg == AT_MARKET)
        if is_market and command.price:
            return Reason.PRICE_NOT_ALLOWED
        if command.attributes and not _can_move_stop(order, command.new_stop(order)):
            return Reason.INVALID_STOP_PRICE
        leaves = command.new_leaves(order)
        if command.has_condition(ConditionFlag.ONLY_LOWER) and leaves >= order.leaves:
            return Reason.QUANTITY_INCREASED if leaves > order.leaves else Reason.QUANTITY_UNCHANGED
        if command.attributes and command.has_condition(ConditionFlag.REJECT_IF_REACHED):
            book = self._state.books[order.instrument]
            if _is_reached(book, command.new_stop(order), order.stop_side):
                return Reason.STOP_PRICE_REACHED
        if leaves > order.leaves:
            if self._has_too_many_parts(leaves, order.display):
                return Reason.INVALID_DISPLAY_QUANTITY
            if order.oco_leg and self._state.level >= levels.MATCHED_LEGS:
                return Reason.INVALID_PARTNER
        return NO_REASON

    def reduction(self, book: OrderBook, order: Order, leaves: int) -> Reason:
        """Check that an order reduced to ``leaves`` still meets the instrument's minimums."""
        return book.rules.below_minimum(order.price, self._whole(order, leaves))

    def _whole(self, order: Order, leaves: int) -> int:
        """The total quantity of an amended order, to check against the minimums; 0 if they do not apply."""
        if leaves <= 0 or self._state.level < levels.AMENDED_MINIMUMS:
            return 0
        return leaves + order.cum

    def replacement(self, command: DecodedCommand, book: OrderBook, order: Order) -> Reason:
        """Check a REPLACE that is more than a reduction; nearly the same checks apply as to a new order."""
        if not book.rules.accepted.ord_types:
            return Reason.NOT_IN_THIS_PHASE
        price = command.new_price(order)
        leaves = command.new_leaves(order)
        changed = msgspec.structs.replace(order, price=price, leaves=max(leaves, 0), stop=command.new_stop(order))
        changed.hold_price = book.hold_price(changed)
        held = order.held
        if order.oco_leg:
            held += self._state.orders[order.oco_leg].held
        is_larger = leaves > order.leaves and self._state.level >= levels.PAYABLE_ORDERS
        valued_at = book.valued_at(changed, self._state.level)
        quantity = command.quantity or order.leaves
        return (
            book.rules.fault(price, valued_at, quantity, self._whole(order, leaves))
            or self._account(order, valued_at, quantity, leaves)
            or self._funds(book, changed, held, is_larger=is_larger)
            or self._post_only(command, book, changed)
        )

    # --- conditions ------------------------------------------------------------------------

    def conditions(self, command: DecodedCommand, given: Conditions) -> Reason:
        """The checks of a conditional command that run before it enters, amends or cancels an order."""
        if not _has_right_conditions(command, given):
            return Reason.TERMS_NOT_ALLOWED
        reason = self._open_orders(command, given) if given.has_limits else NO_REASON
        if reason or not command.has_condition(ConditionFlag.CANCEL_FIRST):
            return reason
        reason = self.filters(command)
        if reason:
            return reason
        is_too_fast = self._state.accounts.has_used_up_rate(command.account, self._state.time)
        if is_too_fast and not command.has_condition(ConditionFlag.CANCEL_IF_TOO_FAST):
            return Reason.TOO_FAST
        return NO_REASON

    def _open_orders(self, command: DecodedCommand, given: Conditions) -> Reason:
        """Check a new order against the open-order limits in its conditions, before CANCEL_FIRST cancels anything."""
        present = [each for each in self._state.orders_of(command.account) if each.instrument == command.instrument]
        added = 2 if given.max_oco_pairs else 1
        if 0 < given.max_orders < len(present) + added:
            return Reason.MAX_ORDERS_REACHED
        # Orders count by how they were entered: a triggered stop is still a stop, and a second leg still counts as a
        # pair after the first leg has ended.
        pairs = sum(1 for each in present if each.attributes and each.attributes.oco_leg)
        if 0 < given.max_oco_pairs <= pairs:
            return Reason.MAX_OCO_PAIRS_REACHED
        stops = sum(1 for each in present if each.ord_type in STOPS)
        if command.is_stop and 0 < given.max_stop_orders <= stops:
            return Reason.MAX_STOP_ORDERS_REACHED
        return NO_REASON

    # --- mass cancellations ----------------------------------------------------------------

    def mass_cancel(self, command: DecodedCommand, *, is_timed: bool) -> Reason:
        """Check an account's mass cancellation, whether immediate or on a timer."""
        state = self._state
        reason = self._scope(command)
        if is_timed and not reason:
            reason = self._timer(command)
        if reason:
            return reason
        if self._is_delisted(command.instrument):
            return Reason.INSTRUMENT_DELISTED
        # An account that was admitted beyond MAX_ACCOUNTS must still be able to cancel its orders.
        takes_room = is_timed or command.account not in state.accounts.sequences
        needs_room = takes_room and state.level >= levels.BOUNDED_ACCOUNTS
        if needs_room and self._is_one_too_many(command.account):
            return Reason.TOO_MANY_ACCOUNTS
        return NO_REASON

    def operator_cancel(self, command: DecodedCommand) -> Reason:
        """Check an operator's cancellation of all accounts' orders in one instrument."""
        reason = self._scope(command)
        if reason:
            return reason
        if not command.instrument:
            return Reason.UNKNOWN_INSTRUMENT
        return Reason.INSTRUMENT_DELISTED if self._is_delisted(command.instrument) else NO_REASON

    def _scope(self, command: DecodedCommand) -> Reason:
        """Check a mass cancellation's instrument and side, either of which may be 0 for all."""
        reason = self._target(command)
        if reason:
            return reason
        return NO_REASON if command.side in (0, BUY, SELL) else Reason.INVALID_SIDE

    def _target(self, command: DecodedCommand) -> Reason:
        """Check that a command has no flags, and names a known instrument or 0 for all."""
        if command.invalid:
            return self.gateway(command)
        if command.flags:
            return Reason.INVALID_FLAGS
        return Reason.UNKNOWN_INSTRUMENT if command.instrument > len(self._state.books) else NO_REASON

    def _timer(self, command: DecodedCommand) -> Reason:
        """Check a cancel-all timer, which must cover the whole account.  The expire time field holds its delay."""
        delay = (command.attributes or NO_ATTRIBUTES).delay_ns
        is_for_whole_account = not command.instrument and not command.side
        if not is_for_whole_account or command.attributes != Attributes(expire_time=delay):
            return Reason.TERMS_NOT_ALLOWED
        return NO_REASON if 0 <= delay <= MAX_INT64 - self._state.time else Reason.INVALID_EXPIRE_TIME

    # --- rules and limits ------------------------------------------------------------------

    def rule(self, command: DecodedCommand) -> Reason:
        """Check a SET_RULE.  The steps of a tick table are checked in :meth:`~.rules.Rules.add_step`."""
        rule = command.setting
        value = command.value
        reason = self._target(command)
        if reason:
            return reason
        if not command.instrument:
            return Reason.UNKNOWN_INSTRUMENT
        if not can_set_rule(rule, value, self._state.level):
            return Reason.INVALID_RULE
        book = self._state.books[command.instrument]
        if rule in (Rule.MAKER_FEE, Rule.TAKER_FEE) and not is_fee_rate(book.assets, value):
            return Reason.INVALID_RULE
        sets_daily_time = rule in DAILY and value
        if sets_daily_time and book.rules[Rule.CALENDAR]:
            return Reason.INVALID_RULE
        if book.rules.is_delisted:
            return Reason.INSTRUMENT_DELISTED
        ends_halt = rule == Rule.PHASE and value != Phase.HALTED
        return Reason.PAST_CLOSING_TIME if ends_halt and book.rules.has_ended(self._state.time) else NO_REASON

    def limit(self, command: DecodedCommand) -> Reason:
        """Check a SET_LIMIT."""
        reason = self._target(command)
        if reason:
            return reason
        if not self._is_limit(command):
            return Reason.INVALID_LIMIT
        if self._is_delisted(command.instrument):
            return Reason.INSTRUMENT_DELISTED
        return Reason.TOO_MANY_ACCOUNTS if self._is_one_too_many(command.account) else NO_REASON

    def _is_limit(self, command: DecodedCommand) -> bool:
        """Whether the command names a limit that may be set, with a value in range."""
        if command.instrument and command.setting in OWN_RATES:
            return self._is_own_rate(command)
        highest: dict[int, int] = dict.fromkeys(LIMIT_UNITS, MAX_INT64) if command.instrument else HIGHEST_LIMITS
        can_be_set = command.setting in highest and command.setting not in _KEPT_LIMITS
        return can_be_set and 0 <= command.value <= highest[command.setting]

    def _is_own_rate(self, command: DecodedCommand) -> bool:
        """Whether an account's own fee rate is valid: the range is the same as for the instrument's rate."""
        state = self._state
        if state.level < levels.ACCOUNT_FEES:
            return False
        if command.value == NO_OWN_RATE:
            return True
        is_in_range = is_rule_value(OWN_RATES[command.setting], command.value, state.level)
        return is_in_range and is_fee_rate(state.books[command.instrument].assets, command.value)


def _has_flags_of_new(command: DecodedCommand) -> bool:
    """Whether a NEW has valid flags: a known self-trade prevention, and post-only only on a limit that can rest."""
    if command.self_trade > SelfTrade.DECREMENT:
        return False
    others = command.flags & ~SELF_TRADE_BITS
    if others == OrderFlag.POST_ONLY:
        return command.ord_type == OrdType.LIMIT and command.can_rest
    return not others


def _can_be_by_amount(command: DecodedCommand, given: Attributes, level: int) -> bool:
    others = msgspec.structs.replace(given, flags=given.flags & STOP_FLAGS)
    if others != NO_ATTRIBUTES:
        return False
    if command.ord_type == OrdType.LIMIT:
        # An order by amount cannot rest, because a resting order needs a fixed quantity.
        return command.time_in_force == TimeInForce.IOC and level >= levels.LIMITED_AMOUNTS
    return command.ord_type == OrdType.MARKET and command.time_in_force != TimeInForce.FOK


def _can_have_minimum(command: DecodedCommand) -> bool:
    trades_at_once = not command.is_stop and not command.is_post_only
    return trades_at_once and 0 < command.min_quantity <= command.quantity


def _needs_best_prices(command: DecodedCommand) -> bool:
    """Whether a new order needs the best bid and offer on arrival.  A floating peg does not: it can wait for them."""
    is_priced_once = command.peg and not command.floating_peg
    return bool(command.min_quantity or command.has(AttributeFlag.BY_AMOUNT) or is_priced_once)


def _has_required_status(command: DecodedCommand, order: Order) -> bool:
    if order.cum:
        return not command.has_condition(ConditionFlag.ONLY_NEW)
    return not command.has_condition(ConditionFlag.ONLY_PARTIALLY_FILLED)


def _can_move_stop(order: Order, stop: int) -> bool:
    waits_for_fixed_price = order.stop > 0 and not order.distance and not order.is_reached
    return waits_for_fixed_price and stop > 0


def _has_right_conditions(command: DecodedCommand, given: Conditions) -> bool:
    """Whether all the ``given`` conditions are allowed on this kind of command."""
    if command.type not in _CONDITION_FLAGS:
        return False
    allowed_flags = _CONDITION_FLAGS[command.type]
    if command.type != CommandType.NEW:
        has_conditions_of_new = given.has_limits or given.other_leg_price or given.orig_cl_ord_id
        return not has_conditions_of_new and not given.flags & ~allowed_flags
    can_have_other_leg = command.is_stop and given.other_leg_price > 0
    if given.other_leg_price and not can_have_other_leg:
        return False
    if command.has_condition(ConditionFlag.CANCEL_FIRST):
        return not given.flags & ~_CANCEL_FIRST_FLAGS
    names_order = given.order_id or given.orig_cl_ord_id
    return not names_order and not given.flags & ~allowed_flags


def _conditions_of_new(command: DecodedCommand, conditions: Conditions, book: OrderBook) -> Reason:
    """Check a new stop order against the last price and the price of its other OCO leg.

    That leg's price, with this order's quantity, must also meet the instrument's limits.
    """
    given = command.attributes or NO_ATTRIBUTES
    stop = command.activation if given.trail else given.stop_price
    limit = conditions.other_leg_price
    if limit:
        reason = book.rules.fault(limit, valued_at=limit, quantity=command.quantity, whole=command.quantity)
        if reason:
            return reason
        # For a sell, the stop price must be below the last price, and the other leg above it.  A buy is the reverse.
        rising = [price for price in (stop, book.last_price, limit) if price]
        if command.side == BUY:
            rising.reverse()
        if any(low >= high for low, high in pairwise(rising)):
            return Reason.INVALID_LEG_PRICES
    waits_for_profit = given.flags & STOP_FLAGS in (AttributeFlag.TAKE_PROFIT, AttributeFlag.ACTIVATION)
    stop_side = opposite(command.side) if waits_for_profit else command.side
    if command.has_condition(ConditionFlag.REJECT_IF_REACHED) and _is_reached(book, stop, stop_side):
        return Reason.STOP_PRICE_REACHED
    return NO_REASON


def _is_reached(book: OrderBook, stop: int, side: int) -> bool:
    """Whether the last price would trigger a stop-loss order with this stop price and side."""
    if not stop or not book.last_price:
        return False
    return book.last_price >= stop if side == BUY else book.last_price <= stop


def _has_right_stop(command: DecodedCommand, given: Attributes, level: int) -> bool:
    """Whether a stop order has a valid stop price, trail and stop flags.  Other orders must have none of them."""
    stop_flags = given.flags & STOP_FLAGS
    if not command.is_stop:
        return not (given.stop_price or given.trail or stop_flags)
    if given.stop_price <= 0:
        return False
    if not given.trail:
        return stop_flags in (0, AttributeFlag.TAKE_PROFIT)
    if not _is_trail(given):
        return False
    if not stop_flags:
        return True
    if stop_flags == AttributeFlag.ACTIVATION | AttributeFlag.AFTER_LOSS:
        return command.activation > 0 and level >= levels.LOSS_ACTIVATIONS
    return command.activation > 0 and stop_flags == AttributeFlag.ACTIVATION


def _is_trail(given: Attributes) -> bool:
    """Whether a trailing stop has a known unit, and a distance below 100 % if the unit is percent."""
    if given.trail == Trail.PERCENT:
        return given.trail_distance < WHOLE_PRICE
    return given.trail == Trail.TICKS


def _fault_of_quantity(quantity: int) -> Reason:
    if quantity > 0:
        return NO_REASON
    return Reason.QUANTITY_NEGATIVE if quantity else Reason.QUANTITY_ZERO
