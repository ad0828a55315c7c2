"""Why the manual wants a command about futures to be rejected.

Each function returns all reasons that apply, since the manual does not rank them.  A reason's value is what its report
must show as needed and available, or None.
"""

from fractions import Fraction

from ledger_accounts import cut, rounded_up

from matchengine.exchange.types import FuturesFlag, PositionSide, Reason, Side


def order_refusals(order):
    """Of a new order, also a conditional or a triggered one."""
    position = order.position
    reasons = {}
    if position.contract.is_halted:
        reasons[Reason.NOT_IN_THIS_PHASE] = None
    has_wrong_mode = position.account.is_hedged == (position.side == PositionSide.BOTH)
    would_open_a_hedged_position = order.is_reduce_only and position.side == order.side
    if has_wrong_mode or would_open_a_hedged_position:
        return reasons | {Reason.WRONG_POSITION_SIDE: None}
    if order.stop is not None:
        return reasons | _conditional_refusals(order)
    if order.is_reduce_only:
        least = order.leaves if order.order_id else 1
        return reasons if order.reducible() >= least else reasons | {Reason.NOTHING_TO_REDUCE: None}
    if order.opens() and not order.closes_at_once():
        reasons |= restrictions(position)
    if position.account.is_exempt:
        return reasons
    contract = position.contract
    if contract.value(order.leaves + order.filled, order.price or contract.mark) < contract.min_notional:
        reasons[Reason.AMOUNT_OUT_OF_LIMITS] = None
    return reasons if order.closes_at_once() else reasons | _opening_refusals(order)


def restrictions(position):
    """Why a position can only be reduced."""
    reasons = {}
    if position.account.is_frozen:
        reasons[Reason.ACCOUNT_FROZEN] = None
    if not (position.contract.is_pinned or position.account.is_exempt):
        reasons[Reason.NO_MARK] = None
    return reasons


def becomes_ioc(order):
    """Whether an order that could rest is accepted only because it closes at once."""
    is_checked = order.takes_margin and not order.position.account.is_exempt
    is_restricted = order.takes_margin and order.opens() and restrictions(order.position)
    return not order.is_immediate and bool(is_restricted or (is_checked and _opening_refusals(order)))


def amendment_refusals(order, amended):
    """Of an order's new price and quantity, which are checked as if the order had been cancelled."""
    leaves = order.leaves
    order.leaves = 0
    reasons = order_refusals(amended)
    order.leaves = leaves
    return reasons


def _conditional_refusals(order):
    reasons = {}
    if not order.is_reduce_only and order.leaves > order.opposed:
        reasons |= restrictions(order.position)
    if order.stop.is_reached:
        reasons[Reason.STOP_PRICE_REACHED] = None
    if order.flags & FuturesFlag.ENDS_WITH_POSITION and not order.opposed:
        reasons[Reason.NOTHING_TO_REDUCE] = None
    for other in order.position.orders.values():
        both_close = order.flags & other.flags & FuturesFlag.CLOSE_POSITION and other.stop is not None
        if both_close and other.side == order.side and other.stop.direction == order.stop.direction:
            reasons[Reason.DUPLICATE_CLOSE] = None
    return reasons


def _opening_refusals(order):
    if not order.opens():
        return {}
    position = order.position
    contract = position.contract
    account = position.account
    value = _assumed_value(order)
    at_the_mark = contract.value(order.leaves, contract.mark)
    open_loss = max(order.sign * (value - at_the_mark), 0)
    if order.side == Side.SELL:
        at_the_last_price = min(contract.value(order.leaves, contract.last), cut(at_the_mark * Fraction("1.01")))
        value = max(value, at_the_mark, cut(at_the_last_price * Fraction("1.0015")))
    exposure = position.exposure(order.side, value)
    reasons = {}
    other_exposure = sum(other.exposure() for other in account.positions_in(contract) if other is not position)
    if exposure + other_exposure > contract.cap(position.leverage):
        reasons[Reason.BEYOND_BRACKET] = None
    needed = position.margin(exposure) - position.margin(position.exposure()) + open_loss
    if needed > account.available:
        reasons[Reason.INSUFFICIENT_MARGIN] = needed, account.available
    return reasons


def _assumed_value(order):
    """What an order is taken to be worth for its open loss."""
    contract = order.position.contract
    if order.price:
        return contract.value(order.leaves, order.price)
    opposite = contract.book(order.other_side)
    best = opposite[0].price if opposite else contract.mark
    if order.side == Side.BUY:
        return cut(contract.value(order.leaves, best) * Fraction("1.0005"))
    return contract.value(order.leaves, max(best, contract.mark))


def leverage_refusals(account, contract, leverage):
    if not contract.cap(leverage):
        return {Reason.INVALID_LEVERAGE: None}
    positions = account.positions_in(contract)
    reasons = {}
    before = account.leverage(contract)
    if leverage > before and sum(position.exposure() for position in positions) > contract.cap(leverage):
        reasons[Reason.BEYOND_BRACKET] = None
    if leverage < before and any(position.is_isolated and position.lots for position in positions):
        reasons[Reason.LEVERAGE_OF_ISOLATED] = None
    needed = sum(rounded_up(each.exposure(), leverage) - each.margin(each.exposure()) for each in positions)
    if needed > account.available:
        reasons[Reason.INSUFFICIENT_MARGIN] = needed, account.available
    return reasons


def switch_refusals(positions, *, is_unchanged):
    """Of another margin type or position mode, which concerns these positions."""
    reasons = {}
    if is_unchanged:
        reasons[Reason.SETTING_UNCHANGED] = None
    if any(position.orders for position in positions):
        reasons[Reason.ORDERS_ARE_OPEN] = None
    if any(position.lots for position in positions):
        reasons[Reason.POSITION_IS_OPEN] = None
    return reasons


def movement_refusals(amount, inwards, outwards):
    """Of an amount that may be at most ``inwards``, or below 0 at most ``outwards``."""
    if not amount:
        return {Reason.INVALID_AMOUNT: None}
    limit = inwards if amount > 0 else max(outwards, 0)
    return {Reason.NOT_TRANSFERABLE: (abs(amount), limit)} if abs(amount) > limit else {}
