"""How far into the book an incoming order may trade, from the level FAIR_CONTRACTS on.

Every order of a frozen account has the bound of market orders.  Otherwise the account could give its whole stake to a
partner, by closing at an absurd price.
"""

from matchengine.exchange.books import Clearance
from matchengine.exchange.codec import CommandRecord
from matchengine.exchange.full_reports import SELF_TRADE_BITS
from matchengine.exchange.futures import checks, solvency
from matchengine.exchange.futures.wallets import OPPOSITE, SIGN, BookOrder, Position
from matchengine.exchange.types import Reason, TimeInForce


def of_new_order(command: CommandRecord, position: Position, *, is_unlimited: bool, is_frozen: bool) -> Clearance:
    """The clearance of a NEW."""
    side = command.side
    may_self_trade = not command.flags & SELF_TRADE_BITS
    worst = solvency.bankruptcy_price(position, side, command.quantity, may_self_trade=may_self_trade)
    is_bounded_market_order = not command.price and solvency.applies_to(position)
    worst, reason = _bounded(position, side, worst, has_bound=is_bounded_market_order or is_frozen)
    if command.time_in_force == TimeInForce.FOK and _offered(command, position, worst) < command.quantity:
        # The books would add up every price within reach to find that out, so no price is within reach.
        worst = solvency.ANY_PRICE[OPPOSITE[side]]
    return Clearance(worst, reason, is_unlimited)


def of_amendment(command: CommandRecord, order: BookOrder, *, is_frozen: bool) -> Clearance:
    """The clearance of a REPLACE."""
    lots = max(checks.leaves_after(command, order), 1)
    # A REPLACE can keep the order's self-trade prevention, which only the books know.
    worst = solvency.bankruptcy_price(order.position, order.side, lots, may_self_trade=True)
    worst, reason = _bounded(order.position, order.side, worst, has_bound=is_frozen)
    return Clearance(worst, reason, is_unlimited=False)


def _bounded(position: Position, side: int, worst: int, *, has_bound: bool) -> tuple[int, Reason]:
    """The nearer of a bankruptcy price and the bound of market orders, and the reason for an order that it stops."""
    bound = position.contract.market_bound(side)
    if has_bound and position.contract.mark and _nearer(side, worst, bound) == bound:
        return bound, Reason.BEYOND_COLLAR
    return worst, Reason.INSUFFICIENT_FUNDS


def _nearer(side: int, price: int, other: int) -> int:
    return min(price, other, key=lambda each: SIGN[side] * each)


def _offered(command: CommandRecord, position: Position, worst: int) -> int:
    """The most lots that a new order could trade at once."""
    makers_side = OPPOSITE[command.side]
    furthest = _nearer(command.side, command.price or worst, worst)
    lots = position.contract.depth[makers_side].at_or_better(furthest).lots
    if command.flags & SELF_TRADE_BITS:
        for own in position.wallet.ladders(position.contract, makers_side):
            lots -= own.at_or_better(furthest).lots
    return lots
