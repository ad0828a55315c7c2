"""What an account can pay for, after "Bankruptcy price" in docs/reference/futures.md.

Rules of this file.  It shares no code with the clearing house.  It never solves for a bankruptcy price, but compares
the exact cost at a given price with the stake.
"""

from fractions import Fraction
from math import ceil, floor, inf

from ledger_accounts import MILLION


def must_pay(account, contract):
    return bool(contract.mark) and not account.is_exempt


def equity(position):
    contract = position.contract
    return position.wallet + floor(position.lots * contract.mark * contract.worth) - position.cost


def cross_equity(account):
    return account.cross + sum(map(equity, account.crossed()))


def stake(account, contract):
    if not must_pay(account, contract):
        return inf
    isolated = [each for each in account.positions_in(contract) if each.is_isolated]
    return max(cross_equity(account), 0) + sum(map(equity, isolated))


def cost_of_a_lot(order, price, fee_rate):
    contract = order.position.contract
    loss = order.sign * (price - contract.mark)
    return (loss + Fraction(price * fee_rate, MILLION)) * contract.worth


def costly_orders(account, contract, side):
    """The cost of each resting order that would cost something."""
    own = [order for each in account.positions_in(contract) for order in each.resting() if order.side == side]
    costs = {order: order.leaves * cost_of_a_lot(order, order.price, contract.maker_fee) for order in own}
    return {order: cost for order, cost in costs.items() if cost > 0}


def next_to_cancel(account, contract, side):
    """The best resting order of a side that costs more than the stake, or None."""
    costs = costly_orders(account, contract, side)
    if not costs or sum(costs.values()) <= stake(account, contract):
        return None
    return min(costs, key=lambda order: (-order.sign * order.price, order.order_id))


def bound_of(order):
    contract = order.position.contract
    outwards = ceil if order.sign > 0 else floor
    return outwards(contract.mark * (1 + Fraction(order.sign, 20)) / contract.tick) * contract.tick


def next_forbidden(position, side):
    """The best resting order of a side that a frozen account cannot keep, or None."""
    own = [order for order in position.resting() if order.side == side]
    ahead = 0
    for order in sorted(own, key=lambda order: (-order.sign * order.price, order.order_id)):
        ahead += order.leaves
        could_open = ahead > order.opposed and not order.is_reduce_only
        if could_open or order.sign * (order.price - bound_of(order)) > 0:
            return order
    return None


class Budget:
    """What an incoming order may cost.  It is fixed before the first fill."""

    def __init__(self, order):
        account = order.position.account
        contract = order.position.contract
        self._order = order
        self._lots = order.leaves
        self._stake = stake(account, contract)
        if order.may_self_trade:
            self._stake -= ceil(sum(costly_orders(account, contract, order.other_side).values()))
        self._bound = None
        if account.is_frozen or (must_pay(account, contract) and not order.price):
            self._bound = bound_of(order)

    def allows(self, price):
        is_within_bound = self._bound is None or self._order.sign * (self._bound - price) >= 0
        return is_within_bound and self._can_pay(price)

    def ends_at_the_bound(self):
        """Whether the bound of a market order comes no later than its bankruptcy price."""
        return self._bound is not None and self._can_pay(self._bound)

    def _can_pay(self, price):
        fee_rate = self._order.position.contract.taker_fee
        return self._lots * cost_of_a_lot(self._order, price, fee_rate) <= self._stake

    def stops_the_order(self):
        """Whether the order's next fill would be beyond its bankruptcy price or its bound."""
        price = self._order.next_price()
        return bool(self._order.leaves and price) and not self.allows(price)
