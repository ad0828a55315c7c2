"""The state and the formulas of the independent ledger, after docs/reference/futures.md.

Rules of this file.  It shares no code with the clearing house, and follows the manual and not the source.  It stores
nothing that it can calculate.  Prices are counted in the 8th decimal, quantities in lots, and amounts in the asset's
smallest unit.
"""

from dataclasses import dataclass, field
from fractions import Fraction
from typing import NamedTuple

from matchengine.exchange.types import FuturesFlag, PositionSide, Side

MILLION = 10**6
#: Of a mark price, and of a funding rate.
ONE = 10**8


def cut(numerator, denominator=1):
    """A quotient, cut towards zero."""
    whole = abs(numerator) // denominator
    return whole if numerator >= 0 else -whole


def rounded_up(numerator, denominator):
    return -(-numerator // denominator)


def sign_of(side):
    return 1 if side == Side.BUY else -1


class Bracket(NamedTuple):
    cap: int
    max_leverage: int
    rate: int


@dataclass(eq=False)
class Contract:
    number: int
    tick: int
    #: What one lot is worth at the price 1.
    worth: Fraction
    maker_fee: int
    taker_fee: int
    fee_account: int
    min_notional: int
    brackets: list[Bracket]
    funding_interval: int
    next_funding: int
    funding_rate: int = ONE // 10_000
    last: int = 0
    mark: int = 0
    is_pinned: bool = False
    is_halted: bool = False
    #: All its open orders by id, in the order of their time priority.
    orders: dict[int, Order] = field(default_factory=dict)

    def value(self, lots, price):
        return cut(lots * price * self.worth.numerator, self.worth.denominator)

    def open_loss(self, signed_lots, price):
        return max(self.value(signed_lots, price) - self.value(signed_lots, self.mark), 0)

    def maintenance(self, notional):
        amount = 0
        bracket = self.brackets[0]
        for following in self.brackets[1:]:
            if notional > bracket.cap:
                amount += cut(bracket.cap * (following.rate - bracket.rate), MILLION)
                bracket = following
        return cut(notional * bracket.rate, MILLION) - amount

    def cap(self, leverage):
        """The last cap that allows a leverage, or 0."""
        return max((bracket.cap for bracket in self.brackets if 1 <= leverage <= bracket.max_leverage), default=0)

    def book(self, side):
        """The resting orders of one side, in the order in which they would trade."""
        orders = [order for order in self.orders.values() if order.side == side and order.stop is None]
        return sorted(orders, key=lambda order: -sign_of(side) * order.price)


@dataclass(eq=False)
class Stop:
    """When a conditional order triggers."""

    #: 1 if it waits for a rise, and -1 for a fall.
    direction: int
    price: int = 0
    #: In hundredths of a percent.
    trail: int = 0
    activation: int = 0
    #: The best price since a trailing stop became active.
    best: int = 0
    is_reached: bool = False
    #: The position that the order would reduce has been closed.
    is_orphaned: bool = False

    def follow(self, price):
        if self.activation and self.direction * (price - self.activation) > 0:
            return
        self.activation = 0
        is_new_best = not self.best or self.direction * (price - self.best) < 0
        if self.trail and is_new_best:
            self.best = price
            self.price = price + self.direction * rounded_up(price * self.trail, 10_000)
        if self.direction * (price - self.price) >= 0:
            self.is_reached = True


@dataclass(eq=False)
class Order:
    position: Position
    side: int
    #: 0 for a market order.
    price: int
    leaves: int
    flags: int
    cl_ord_id: int
    expire_time: int = 0
    stop: Stop | None = None
    filled: int = 0
    order_id: int = 0
    #: A market, IOC or FOK order.
    is_immediate: bool = False
    may_self_trade: bool = True

    @property
    def other_side(self):
        return Side.BUY + Side.SELL - self.side

    @property
    def sign(self):
        return sign_of(self.side)

    @property
    def is_reduce_only(self):
        closes_a_hedged_position = self.position.side not in (PositionSide.BOTH, self.side)
        return closes_a_hedged_position or bool(self.flags & (FuturesFlag.REDUCE_ONLY | FuturesFlag.CLOSE_POSITION))

    @property
    def takes_margin(self):
        return self.stop is None and not self.is_reduce_only

    @property
    def opposed(self):
        """The quantity of the position, if the order is opposite to it."""
        return max(-self.sign * self.position.lots, 0)

    def next_price(self):
        """The best opposite price if the order meets it, or 0."""
        opposite = self.position.contract.book(self.other_side)
        if not opposite:
            return 0
        best = opposite[0].price
        is_met = not self.price or self.sign * (self.price - best) >= 0
        return best if is_met else 0

    def closes_at_once(self):
        is_new_in_the_book = self.stop is None and not self.order_id
        if not is_new_in_the_book or self.leaves > self.opposed:
            return False
        return self.is_immediate or bool(self.next_price())

    def opens(self):
        offered = sum(other.leaves for other in self.position.resting() if other.side == self.side)
        return self.leaves > self.opposed - offered

    def reducible(self):
        """What a reduce-only order may have open.  An order that is not in the book is behind all at its price."""
        ahead = 0
        is_older = True
        for other in self.position.resting():
            if other is self:
                is_older = False
            elif other.side == self.side and self.price:
                is_better = self.sign * (other.price - self.price) > 0
                wins_a_tie = is_older or not other.is_reduce_only
                if is_better or (other.price == self.price and wins_a_tie):
                    ahead += other.leaves
        return max(self.opposed - ahead, 0)


@dataclass(eq=False)
class Position:
    account: Account
    contract: Contract
    side: int
    lots: int = 0
    cost: int = 0
    break_even_cost: int = 0
    realized: int = 0
    wallet: int = 0
    has_margin_call: bool = False
    orders: dict[int, Order] = field(default_factory=dict)

    @property
    def is_isolated(self):
        return self.contract in self.account.isolated

    @property
    def leverage(self):
        return self.account.leverage(self.contract)

    @property
    def notional(self):
        return self.contract.value(self.lots, self.contract.mark)

    @property
    def profit(self):
        worth = self.contract.worth
        return cut(self.lots * self.contract.mark * worth.numerator - self.cost * worth.denominator, worth.denominator)

    @property
    def maintenance(self):
        return self.contract.maintenance(abs(self.notional))

    def resting(self):
        return [order for order in self.orders.values() if order.stop is None]

    def exposure(self, side=0, value=0):
        """The exposure, perhaps with one more order's value on a side."""
        values = {0: 0, Side.BUY: 0, Side.SELL: 0, side: value}
        for order in self.orders.values():
            if order.takes_margin:
                values[order.side] += self.contract.value(order.leaves, order.price)
        return max(abs(self.notional + values[Side.BUY]), abs(self.notional - values[Side.SELL]))

    def margin(self, notional):
        return rounded_up(notional, self.leverage)

    @property
    def position_margin(self):
        return self.margin(abs(self.notional))

    @property
    def order_margin(self):
        return self.margin(self.exposure()) - self.position_margin

    @property
    def removable(self):
        return min(self.wallet - self.maintenance, self.wallet + self.profit - self.position_margin)

    def fill(self, signed_lots, price, fee_rate):
        """Book a fill, and return its realised profit and its fee."""
        value = self.contract.value
        fee = cut(value(abs(signed_lots), price) * fee_rate, MILLION)
        self.account.cross -= fee
        self.break_even_cost += value(signed_lots, price) + fee
        profit = 0
        if signed_lots * self.lots < 0:
            closed = -signed_lots if abs(signed_lots) < abs(self.lots) else self.lots
            profit = self._close(closed, price)
            signed_lots += closed
        if signed_lots:
            self._open(signed_lots, price, fee_rate)
        return profit, fee

    def _close(self, signed_lots, price):
        cost = cut(self.cost * abs(signed_lots), abs(self.lots))
        released = cut(self.wallet * abs(signed_lots), abs(self.lots))
        profit = self.contract.value(signed_lots, price) - cost
        if signed_lots == self.lots:
            self.break_even_cost = 0
            self.has_margin_call = False
            for order in self.orders.values():
                if order.stop is not None and order.opposed:
                    order.stop.is_orphaned = True
        self.lots -= signed_lots
        self.cost -= cost
        self.wallet -= released
        self.realized += profit
        self.account.cross += profit + released
        return profit

    def _open(self, signed_lots, price, fee_rate):
        value = self.contract.value(signed_lots, price)
        fee = cut(abs(value) * fee_rate, MILLION)
        if not self.lots:
            self.break_even_cost = value + fee
        self.lots += signed_lots
        self.cost += value
        if self.is_isolated:
            moved = max(self.margin(abs(value)) + self.contract.open_loss(signed_lots, price) - fee, 0)
            self.wallet += moved
            self.account.cross -= moved


@dataclass(eq=False)
class Account:
    number: int
    spot: int = 0
    cross: int = 0
    is_hedged: bool = False
    is_exempt: bool = False
    is_frozen: bool = False
    isolated: set[Contract] = field(default_factory=set)
    leverages: dict[Contract, int] = field(default_factory=dict)
    positions: dict[tuple[Contract, int], Position] = field(default_factory=dict)

    def leverage(self, contract):
        return self.leverages.get(contract) or min(20, contract.brackets[0].max_leverage)

    def position(self, contract, side):
        if (contract, side) not in self.positions:
            self.positions[contract, side] = Position(self, contract, side)
        return self.positions[contract, side]

    def positions_in(self, contract):
        """Its positions in a contract, or with None in all."""
        return [position for position in self.positions.values() if contract in (None, position.contract)]

    def orders(self):
        return [order for position in self.positions.values() for order in position.orders.values()]

    def crossed(self):
        return [position for position in self.positions.values() if not position.is_isolated]

    @property
    def wallet(self):
        return self.cross + sum(position.wallet for position in self.positions.values())

    @property
    def available(self):
        order_margin = sum(position.order_margin for position in self.positions.values())
        return max(self.cross + sum(each.profit - each.position_margin for each in self.crossed()) - order_margin, 0)

    @property
    def withdrawable(self):
        order_margin = sum(position.order_margin for position in self.positions.values() if position.is_isolated)
        maintenance = sum(position.maintenance for position in self.crossed())
        return max(min(self.available, self.cross - order_margin - maintenance), 0)

    def pools(self):
        """Each isolated position, and all cross positions together."""
        held = [position for position in self.positions.values() if position.lots]
        pools = [Pool(self, each, each.wallet, [each]) for each in held if each.is_isolated]
        if crossed := [each for each in held if not each.is_isolated]:
            pools.append(Pool(self, None, self.cross, crossed))
        return pools


class Pool(NamedTuple):
    """Open positions that share one equity."""

    account: Account
    #: None for the cross positions.
    isolated: Position | None
    wallet: int
    positions: list[Position]

    @property
    def doomed_orders(self):
        """The orders that its liquidation ends."""
        if self.isolated:
            return [*self.isolated.orders.values()]
        orders = self.account.orders()
        return [order for order in orders if not order.position.is_isolated or order.takes_margin]

    @property
    def equity(self):
        return self.wallet + sum(position.profit for position in self.positions)

    @property
    def maintenance(self):
        return sum(position.maintenance for position in self.positions)

    def takeover_price(self, position):
        shift = Fraction(max(-self.equity, 0), sum(abs(each.notional) for each in self.positions))
        tick = position.contract.tick
        mark = position.contract.mark
        if position.lots > 0:
            return rounded_up(mark * (1 + shift), tick) * tick
        return max(mark * (1 - shift) // tick, 1) * tick
