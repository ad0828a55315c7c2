"""Check: why the house rejects an order or an amendment, or NONE.  The books check the rest afterwards.

The order of the rules is part of the replicated behaviour, because only the first broken one is reported.

The house lists the attributes and conditions that it accepts, so a new one is refused in contracts until the house
knows its meaning.
"""

from typing import Final

from msgspec.structs import replace

from matchengine.exchange.books import Books
from matchengine.exchange.codec import Attributes, CommandRecord, Conditions, FuturesTerms
from matchengine.exchange.full_reports import CHOICES, SELF_TRADE_BITS
from matchengine.exchange.futures import triggers
from matchengine.exchange.futures.contracts import Contract
from matchengine.exchange.futures.limits import Limits
from matchengine.exchange.futures.state import State
from matchengine.exchange.futures.wallets import BUY, OPPOSITE, SIGN, BookOrder, ConditionalOrder, Position, margin_for
from matchengine.exchange.types import (
    MAX_INT64,
    STOP_FLAGS,
    AttributeFlag,
    ConditionFlag,
    FuturesFlag,
    Limit,
    OrderFlag,
    OrdType,
    Phase,
    PositionSide,
    Reason,
    Rule,
    SelfTrade,
    TimeInForce,
    Trail,
)

#: Of one account, as at Binance.
MAX_CONDITIONAL_ORDERS: Final = 200

NO_REASON: Final = Reason.NONE
NO_TERMS: Final = FuturesTerms()
STOPS: Final = (OrdType.STOP, OrdType.STOP_LIMIT)
#: The scope of an amendment or a cancellation.
SCOPE_FLAGS: Final = FuturesFlag.ONLY_BOOK | FuturesFlag.ONLY_CONDITIONAL

_LIMITS: Final = (OrdType.LIMIT, OrdType.STOP_LIMIT)
_ORD_TYPES: Final = frozenset(OrdType)
_POSITION_SIDES: Final = frozenset(PositionSide)
_TIMES_IN_FORCE: Final = (TimeInForce.DAY, TimeInForce.GTC, TimeInForce.IOC, TimeInForce.FOK, TimeInForce.GTD)
_LASTING: Final = (TimeInForce.GTC, TimeInForce.GTD)
_CONDITIONAL_FLAGS: Final = (
    FuturesFlag.REDUCE_ONLY | FuturesFlag.CLOSE_POSITION | FuturesFlag.BY_MARK | FuturesFlag.ENDS_WITH_POSITION
)
#: Contracts refuse a conditional order with any other attribute flag.
_ACCEPTED_ATTRIBUTE_FLAGS: Final = AttributeFlag.TAKE_PROFIT | AttributeFlag.ACTIVATION
#: LINKED and CANCEL_FIRST would tie a command to another one, between which the house has to act.
_ACCEPTED_CONDITION_FLAGS: Final = (
    ConditionFlag.ONLY_NEW
    | ConditionFlag.ONLY_PARTIALLY_FILLED
    | ConditionFlag.ONLY_LOWER
    | ConditionFlag.REJECT_IF_REACHED
    | ConditionFlag.ALLOW_CANCEL_FAILURE
    | ConditionFlag.CANCEL_IF_TOO_FAST
)
#: Bits that mean nothing in spot either are left to the books, which have another reason for them.
_UNDEFINED_CONDITION_FLAGS: Final = ~sum(ConditionFlag)
_HARMLESS_CONDITIONS: Final = (None, Conditions(), Conditions(ConditionFlag.REJECT_IF_REACHED))
#: In ten-thousandths: what Binance adds to the ask for a market buy, and to the last price for a sell.
_MARKET_BUY_PREMIUM: Final = 10_005
_SELL_PREMIUM: Final = 10_015
_WHOLE_PREMIUM: Final = 10_000
#: In ten-thousandths of the mark: the last price counts up to this for the margin of a sell.
_HIGHEST_LAST_PRICE: Final = 10_100


def accepts_conditions(command: CommandRecord) -> bool:
    """Whether a command has only conditions that the house can leave to the books."""
    given = command.conditions
    if given is None:
        return True
    return given == Conditions(
        flags=given.flags & (_ACCEPTED_CONDITION_FLAGS | _UNDEFINED_CONDITION_FLAGS),
        order_id=given.order_id,
        orig_cl_ord_id=given.orig_cl_ord_id,
        other_leg_price=given.other_leg_price,
        max_orders=given.max_orders,
        max_stop_orders=given.max_stop_orders,
        max_oco_pairs=given.max_oco_pairs,
    )


def book_attributes(given: Attributes) -> Attributes:
    """The attributes that an order in the book can have.  A conditional order passes them on when it triggers."""
    return Attributes(expire_time=given.expire_time)


def _conditional_attributes(given: Attributes) -> Attributes:
    """The attributes that a conditional order can have; :func:`_has_right_stop` checks the flags and the trails."""
    accepted = replace(book_attributes(given), trail=given.trail, stop_price=given.stop_price, flags=given.flags)
    if _has_accepted_flags(given) and given.flags & STOP_FLAGS == AttributeFlag.ACTIVATION:
        return replace(accepted, min_quantity=given.activation_price)
    return accepted


def _has_accepted_flags(given: Attributes) -> bool:
    return not given.flags & ~_ACCEPTED_ATTRIBUTE_FLAGS


def fault_of_form(command: CommandRecord, contract: Contract) -> Reason:
    """The rules for a NEW that do not depend on any state."""
    terms = command.futures or NO_TERMS
    is_conditional = command.ord_type in STOPS
    if command.side not in SIGN:
        return Reason.INVALID_SIDE
    if command.ord_type not in _ORD_TYPES:
        return Reason.INVALID_ORD_TYPE
    if command.time_in_force not in _TIMES_IN_FORCE:
        return Reason.INVALID_TIME_IN_FORCE
    if terms.flags & ~(_CONDITIONAL_FLAGS if is_conditional else FuturesFlag.REDUCE_ONLY):
        return Reason.INVALID_FLAGS
    if terms.position_side not in _POSITION_SIDES:
        return Reason.WRONG_POSITION_SIDE
    if reason := _fault_of_price(command, contract) or _fault_of_quantity(command, terms):
        return reason
    if not accepts_conditions(command):
        return Reason.NOT_FOR_CONTRACTS
    if is_conditional:
        return _fault_of_conditional(command, terms, contract)
    given = command.attributes
    if given is not None and given != book_attributes(given):
        return Reason.NOT_FOR_CONTRACTS
    return NO_REASON


def _fault_of_price(command: CommandRecord, contract: Contract) -> Reason:
    if command.ord_type not in _LIMITS:
        return Reason.PRICE_NOT_ALLOWED if command.price else NO_REASON
    if command.price < 0:
        return Reason.PRICE_NEGATIVE
    if not command.price:
        return Reason.PRICE_ZERO
    return Reason.PRICE_OUT_OF_LIMITS if command.price > contract.highest_price else NO_REASON


def _fault_of_quantity(command: CommandRecord, terms: FuturesTerms) -> Reason:
    if terms.flags & FuturesFlag.CLOSE_POSITION:
        return Reason.QUANTITY_NOT_ALLOWED if command.quantity else NO_REASON
    if command.quantity < 0:
        return Reason.QUANTITY_NEGATIVE
    return NO_REASON if command.quantity else Reason.QUANTITY_ZERO


def _fault_of_conditional(command: CommandRecord, terms: FuturesTerms, contract: Contract) -> Reason:
    """The books see such an order only when it triggers, so its whole form is checked here."""
    given = command.attributes or Attributes()
    if not command.cl_ord_id:
        return Reason.INVALID_CL_ORD_ID
    if command.time_in_force == TimeInForce.DAY:
        return Reason.INVALID_TIME_IN_FORCE
    can_rest = command.ord_type == OrdType.STOP_LIMIT and command.time_in_force in _LASTING
    allowed_flags = CHOICES if can_rest else SELF_TRADE_BITS
    self_trade = (command.flags & SELF_TRADE_BITS) // OrderFlag.SELF_TRADE
    if command.flags & ~allowed_flags or self_trade > SelfTrade.DECREMENT:
        return Reason.INVALID_FLAGS
    if terms.flags & FuturesFlag.CLOSE_POSITION and (command.price or given.trail):
        return Reason.INVALID_FLAGS
    if command.conditions not in _HARMLESS_CONDITIONS:
        return Reason.TERMS_NOT_ALLOWED
    if given != _conditional_attributes(given):
        return Reason.NOT_FOR_CONTRACTS
    if not _has_right_stop(given, contract):
        return Reason.INVALID_STOP_PRICE
    if (command.time_in_force == TimeInForce.GTD) != bool(given.expire_time):
        return Reason.INVALID_EXPIRE_TIME
    return NO_REASON


def _has_right_stop(given: Attributes, contract: Contract) -> bool:
    if not _has_accepted_flags(given):
        return False
    stop_flags = given.flags & STOP_FLAGS
    if given.trail == Trail.PRICE:
        return 0 < given.stop_price <= contract.highest_price and stop_flags in (0, AttributeFlag.TAKE_PROFIT)
    if given.trail not in (Trail.TICKS, Trail.PERCENT):
        return False
    longest = triggers.WHOLE_PRICE - 1 if given.trail == Trail.PERCENT else contract.highest_price
    if not 0 < given.trail_distance <= longest:
        return False
    if stop_flags == AttributeFlag.ACTIVATION:
        return 0 < given.activation_price <= contract.highest_price
    return not stop_flags


def flags_of(command: CommandRecord) -> int:
    """The FuturesFlag bits of a new order, with REDUCE_ONLY wherever that follows from its other terms."""
    terms = command.futures or NO_TERMS
    closes_in_hedge_mode = terms.position_side == OPPOSITE[command.side]
    if closes_in_hedge_mode or terms.flags & FuturesFlag.CLOSE_POSITION:
        return terms.flags | FuturesFlag.REDUCE_ONLY
    return terms.flags


def fault_of_position_side(position: Position, side: int, flags: int) -> Reason:
    """Why an order cannot be for this position."""
    if position.wallet.is_hedged == (position.side == PositionSide.BOTH):
        return Reason.WRONG_POSITION_SIDE
    opens_in_hedge_mode = position.side == side
    if opens_in_hedge_mode and flags & FuturesFlag.REDUCE_ONLY:
        return Reason.WRONG_POSITION_SIDE
    return NO_REASON


def leaves_after(command: CommandRecord, order: BookOrder) -> int:
    """What a REPLACE leaves open of an order; 0 or less if the order has traded its new quantity."""
    if command.flags & OrderFlag.KEEP_QUANTITY:
        return order.leaves
    if command.flags & OrderFlag.QUANTITY_IS_LEAVES:
        return command.quantity
    return command.quantity - order.cum


def reducible(position: Position, side: int, price: int) -> int:
    """The lots that a reduce-only order can have, if the account's orders that may be ahead of it are filled first."""
    lots = position.closable(side)
    if price:
        lots -= position.plain[side].at_or_better(price).lots
        lots -= position.reduce_only[side].at_or_better(price).lots
    return max(lots, 0)


class Checks:
    """The rules that depend on the state.  Nothing here changes it."""

    def __init__(self, state: State, books: Books, limits: Limits) -> None:
        self._state = state
        self._limits = limits
        self._books = books
        #: What was needed and what was available, at the last check of margin.
        self.shortfall = 0, 0

    def conditional_order(self, order: ConditionalOrder) -> Reason:
        """Why a well-formed conditional order cannot wait."""
        command = order.command
        position = order.position
        given = triggers.attributes_of(order)
        if 0 != given.expire_time <= order.entry_time:
            return Reason.INVALID_EXPIRE_TIME
        if self._books.order_id(command.account, command.cl_ord_id):
            return Reason.DUPLICATE_CL_ORD_ID
        if not self._books.has_room_for(command.account):
            return Reason.TOO_MANY_ACCOUNTS
        if self._books.rule(command.instrument, Rule.PHASE) != Phase.CONTINUOUS:
            return Reason.NOT_IN_THIS_PHASE
        if self._books.limit(command.account, Limit.BLOCKED):
            return Reason.ACCOUNT_BLOCKED
        could_open = order.plain_lots > position.closable(command.side)
        if could_open and (restriction := self._state.restriction(position)):
            return restriction
        if position.wallet.conditional_count >= MAX_CONDITIONAL_ORDERS:
            return Reason.MAX_STOP_ORDERS_REACHED
        if order.flags & FuturesFlag.CLOSE_POSITION and _has_same_close(order):
            return Reason.DUPLICATE_CLOSE
        may_wait_for_entry = not self._state.is_fair and position.open_lots(OPPOSITE[command.side])
        has_or_expects_position = position.closable(command.side) or may_wait_for_entry
        if order.flags & FuturesFlag.ENDS_WITH_POSITION and not has_or_expects_position:
            return Reason.NOTHING_TO_REDUCE
        if given.trail and not (order.best or triggers.activation_price(order)):
            return Reason.INVALID_STOP_PRICE
        price = triggers.followed_price(order)
        if price and triggers.is_reached(order, price):
            return Reason.STOP_PRICE_REACHED
        return self._limits.conditional_order(order) if self._state.is_fair else NO_REASON

    def cancel_timer(self, command: CommandRecord, delay_ns: int) -> Reason:
        """Why a CANCEL_ALL cannot set the timer of its contract, which is for both sides of the book."""
        is_for_whole_book = not command.side and (command.futures or NO_TERMS).flags != FuturesFlag.ONLY_CONDITIONAL
        if not is_for_whole_book or command.attributes != Attributes(expire_time=delay_ns):
            return Reason.TERMS_NOT_ALLOWED
        if not 0 <= delay_ns <= MAX_INT64 - self._state.time:
            return Reason.INVALID_EXPIRE_TIME
        return NO_REASON if self._books.has_room_for(command.account) else Reason.TOO_MANY_ACCOUNTS

    def amendment(self, command: CommandRecord, order: BookOrder) -> Reason:
        """Why an order in the book cannot have what a REPLACE gives it."""
        price = order.price if command.flags & OrderFlag.KEEP_PRICE else command.price
        leaves = leaves_after(command, order)
        is_invalid_or_filled = price <= 0 or leaves <= 0
        only_lowers = price == order.price and leaves <= order.leaves
        if is_invalid_or_filled or only_lowers:
            return NO_REASON
        position = order.position
        if price > position.contract.highest_price:
            return Reason.PRICE_OUT_OF_LIMITS
        before = replace(order)
        position.restate(order, order.price, 0)
        if not order.is_reduce_only:
            reason = self.margin(position, order.side, price, leaves, order.cum)
            if self._state.is_fair and leaves > before.leaves:
                reason = reason or self._limits.position(position, order.side, leaves)
        elif leaves > reducible(position, order.side, price):
            reason = Reason.NOTHING_TO_REDUCE
        else:
            reason = NO_REASON
        position.restate(order, before.price, before.leaves)
        return reason

    def margin(self, position: Position, side: int, price: int, lots: int, filled: int = 0) -> Reason:
        """Why an account cannot have an order that is not reduce-only; ``price`` is 0 for a market order."""
        contract = position.contract
        opens = lots > position.closable(side) - position.open_lots(side)
        restriction = self._state.restriction(position) if opens else NO_REASON
        # An opposite position does not count, because other orders can close it while this one rests.
        reachable = max(SIGN[side] * position.lots, 0) + position.open_lots(side) + lots
        if opens and reachable > contract.largest_position:
            return Reason.POSITION_OUT_OF_LIMITS
        if position.wallet.is_exempt:
            return restriction
        value = price * lots * contract.unit if price else self._market_value(contract, side, lots)
        if not value:
            return restriction or Reason.NO_LIQUIDITY
        # A market order counts at the mark, and an amended order with its filled part.
        notional = price * (lots + filled) * contract.unit or contract.value(lots, contract.mark) or value
        if notional < contract.terms.min_notional:
            return Reason.AMOUNT_OUT_OF_LIMITS
        if not opens:
            return NO_REASON
        return restriction or self._cost(position, side, lots, value)

    def _cost(self, position: Position, side: int, lots: int, value: int) -> Reason:
        """Why an account cannot open this many lots for this value."""
        contract = position.contract
        if side == BUY:
            exposure = position.exposure(more_bids=value)
        else:
            at_mark = contract.value(lots, contract.mark)
            at_last_price = contract.last_price * lots * contract.unit
            if self._state.is_fair:
                # Otherwise one trade at an absurd price would keep all other accounts from selling.
                at_last_price = min(at_last_price, at_mark * _HIGHEST_LAST_PRICE // _WHOLE_PREMIUM)
            with_premium = at_last_price * _SELL_PREMIUM // _WHOLE_PREMIUM
            exposure = position.exposure(more_asks=max(value, at_mark, with_premium))
        leverage = position.leverage
        other_sides = [each for each in position.wallet.positions_in(contract) if each is not position]
        if exposure + sum([each.exposure() for each in other_sides]) > contract.max_notional(leverage):
            return Reason.BEYOND_BRACKET
        added_margin = max(margin_for(exposure, leverage) - position.initial_margin(), 0)
        needed = added_margin + position.open_loss(side, lots, value)
        available = position.wallet.available()
        self.shortfall = needed, available
        return Reason.INSUFFICIENT_MARGIN if needed > available else NO_REASON

    def _market_value(self, contract: Contract, side: int, lots: int) -> int:
        """What Binance assumes that a market order trades for, whatever the depth; 0 without a book and a mark."""
        at_mark = contract.value(lots, contract.mark)
        at_best_price = 0
        for price, _, _ in self._books.levels(contract.number, OPPOSITE[side], 0, 1):
            at_best_price = lots * price * contract.unit
        if side == BUY:
            return (at_best_price or at_mark) * _MARKET_BUY_PREMIUM // _WHOLE_PREMIUM
        return max(at_best_price, at_mark)


def _has_same_close(order: ConditionalOrder) -> bool:
    """Whether the position has an order of this side and kind, stop or take-profit, that closes all of it."""
    kind = triggers.attributes_of(order).flags & STOP_FLAGS
    for other in order.position.conditional_orders.values():
        closes_on_same_side = other.flags & FuturesFlag.CLOSE_POSITION and other.command.side == order.command.side
        if closes_on_same_side and triggers.attributes_of(other).flags & STOP_FLAGS == kind:
            return True
    return False
