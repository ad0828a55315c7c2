"""What an account has in futures: its wallet, its positions and their orders, and the margin that they need.

Rules of this file.  Prices are in ticks, quantities in lots, and amounts in the smallest unit of the settlement asset.
A quantity, a cost and a notional are below 0 for a short position.
"""

from collections.abc import Iterator, Sequence
from typing import Final

import msgspec

from matchengine.exchange.codec import CommandRecord
from matchengine.exchange.futures.alarms import Alarms
from matchengine.exchange.futures.contracts import Contract, cut
from matchengine.exchange.futures.ladder import Ladder
from matchengine.exchange.types import WHOLE_RATE, FuturesFlag, Side

DEFAULT_LEVERAGE: Final = 20
#: See :attr:`Position.key`.
KEYS_PER_ACCOUNT: Final = 4

BUY: Final = int(Side.BUY)
SELL: Final = int(Side.SELL)
#: What a fill of each side does to a position.
SIGN: Final = {BUY: 1, SELL: -1}
OPPOSITE: Final = {BUY: SELL, SELL: BUY}


def margin_for(exposure: int, leverage: int) -> int:
    """The initial margin, which Binance rounds up."""
    return -(-exposure // leverage)


class BookOrder(msgspec.Struct, eq=False):
    """An order of a contract in the books, as their last report has it; ``flags`` are FuturesFlag bits."""

    position: Position
    side: int
    flags: int
    #: The conditional order that has entered it, or 0.
    linked_order_id: int = 0
    order_id: int = 0
    cl_ord_id: int = 0
    price: int = 0
    leaves: int = 0
    cum: int = 0

    @property
    def is_reduce_only(self) -> bool:
        """Whether it must never enlarge its position."""
        return bool(self.flags & FuturesFlag.REDUCE_ONLY)


class TrailGroup(msgspec.Struct, eq=False):
    """Active trailing stops with one side, one unit of distance and one best price, which move as one."""

    #: The best price since they became active, as a mark.
    best: int
    #: The id of the stop that began the group, once it waits.
    number: int = 0
    #: The stops' distances, as the high bounds of their ids.
    distances: Alarms = msgspec.field(default_factory=Alarms)


class ConditionalOrder(msgspec.Struct, eq=False):
    """A stop order that waits in the house; ``command`` has its attributes, and ``flags`` are FuturesFlag bits."""

    order_id: int
    position: Position
    command: CommandRecord
    flags: int
    text_id: str
    entry_time: int
    #: Only an active trailing stop has one.
    group: TrailGroup | None = None

    @property
    def best(self) -> int:
        """The best price since a trailing stop became active, as a mark, or 0."""
        return self.group.best if self.group else 0

    @property
    def plain_lots(self) -> int:
        """Its quantity, or 0 if it is reduce-only."""
        return 0 if self.flags & FuturesFlag.REDUCE_ONLY else self.command.quantity


class Wallet:
    """An account's cross wallet, its choices, and every position that it has had."""

    __slots__ = (
        "account",
        "cross",
        "is_exempt",
        "is_hedged",
        "isolated",
        "leverages",
        "positions",
        "unearned",
        "update_time",
    )

    def __init__(self, account: int, unearned: int | None = None) -> None:
        self.account = account
        self.cross = 0
        #: Its net transfers and the fees that it has collected; None in a wallet from below the level PROFIT_TOTALS.
        self.unearned = unearned
        self.update_time = 0
        self.is_hedged = False
        self.is_exempt = False
        #: By the numbers of contracts.
        self.leverages: dict[int, int] = {}
        self.isolated: set[int] = set()
        #: By the number of the contract and the position side.
        self.positions: dict[tuple[int, int], Position] = {}

    def leverage(self, contract: Contract) -> int:
        """The leverage in force."""
        return min(self.leverages.get(contract.number, DEFAULT_LEVERAGE), contract.max_leverage)

    def positions_in(self, contract: Contract) -> list[Position]:
        """Its positions in one contract."""
        return [each for each in self.positions.values() if each.contract is contract]

    def ladders(self, contract: Contract, side: int) -> Iterator[Ladder]:
        """The ladders that have its orders on one side of a contract."""
        for position in self.positions_in(contract):
            for ladder in position.plain[side], position.reduce_only[side]:
                if ladder.lots:
                    yield ladder

    def sorted_positions(self) -> list[Position]:
        """All its positions, by contract and position side."""
        return [self.positions[key] for key in sorted(self.positions)]

    @property
    def conditional_count(self) -> int:
        """The number of its conditional orders."""
        return sum([len(each.conditional_orders) for each in self.positions.values()])

    @property
    def total(self) -> int:
        """The cross wallet and all isolated wallets together."""
        return self.cross + sum([each.isolated_wallet for each in self.positions.values()])

    def available(self) -> int:
        """What new orders can use."""
        spare = self.cross
        for position in self._positions_in_use():
            if position.is_isolated:
                spare -= position.order_margin()
            else:
                spare += position.unrealized_profit() - position.initial_margin()
        return max(spare, 0)

    def withdrawable(self) -> int:
        """What can leave the cross wallet, to which no unrealised profit adds."""
        spare = self.cross
        for position in self._positions_in_use():
            spare -= position.order_margin() if position.is_isolated else position.maintenance_margin()
        return max(min(spare, self.available()), 0)

    def _positions_in_use(self) -> list[Position]:
        return [each for each in self.positions.values() if each.lots or each.orders]

    def margin_groups(self) -> list[MarginGroup]:
        """Each open isolated position by itself, and then all open cross positions together."""
        held = [each for each in self.sorted_positions() if each.lots]
        groups = [MarginGroup(each.isolated_wallet, [each]) for each in held if each.is_isolated]
        if crossed := [each for each in held if not each.is_isolated]:
            groups.append(MarginGroup(self.cross, crossed))
        return groups


class Position:
    """One side of an account in a contract, which may be flat; ``side`` is a PositionSide."""

    __slots__ = (
        "break_even_cost",
        "conditional_lots",
        "conditional_orders",
        "contract",
        "cost",
        "has_margin_call",
        "isolated_wallet",
        "lots",
        "orders",
        "plain",
        "realized_profit",
        "reduce_only",
        "side",
        "update_time",
        "wallet",
    )

    def __init__(self, wallet: Wallet, contract: Contract, side: int) -> None:
        self.wallet = wallet
        self.contract = contract
        self.side = side
        self.lots = 0
        self.cost = 0
        #: What all fills since it was opened have cost, with their fees.
        self.break_even_cost = 0
        self.realized_profit = 0
        self.isolated_wallet = 0
        self.update_time = 0
        self.has_margin_call = False
        #: Both by order id, the oldest first.
        self.orders: dict[int, BookOrder] = {}
        self.conditional_orders: dict[int, ConditionalOrder] = {}
        #: By side: the lots of its conditional orders that are not reduce-only.
        self.conditional_lots = {BUY: 0, SELL: 0}
        #: By side: its reduce-only orders in the book, and its other ones.
        self.reduce_only = {side: Ladder(sign) for side, sign in SIGN.items()}
        self.plain = {side: Ladder(sign) for side, sign in SIGN.items()}

    @property
    def key(self) -> int:
        """A number that tells it from the other positions in its contract, and sorts them by account."""
        return self.wallet.account * KEYS_PER_ACCOUNT + self.side

    @property
    def is_isolated(self) -> bool:
        """Whether it has a wallet of its own."""
        return self.contract.number in self.wallet.isolated

    @property
    def leverage(self) -> int:
        """The leverage in force."""
        return self.wallet.leverage(self.contract)

    def restate(self, order: BookOrder, price: int, leaves: int) -> None:
        """Give one of its orders another price and open quantity."""
        ladders = self.reduce_only if order.is_reduce_only else self.plain
        for ladder in ladders[order.side], self.contract.depth[order.side]:
            if order.leaves:
                ladder.remove(order.order_id, order.price)
            if leaves:
                ladder.add(order.order_id, price, leaves)
        order.price = price
        order.leaves = leaves

    def open_lots(self, side: int) -> int:
        """The lots of all its orders on one side of the book."""
        return self.plain[side].lots + self.reduce_only[side].lots

    def open_value(self, side: int) -> int:
        """The worth of its orders on one side of the book, except the reduce-only ones."""
        return self.plain[side].notional * self.contract.unit

    def closable(self, side: int) -> int:
        """The lots that fills of one side can close."""
        return max(-SIGN[side] * self.lots, 0)

    def notional(self) -> int:
        """Its worth at the mark."""
        return self.contract.value(self.lots, self.contract.mark)

    def unrealized_profit(self) -> int:
        """What closing it at the mark would realise."""
        contract = self.contract
        exact = self.lots * contract.mark * contract.unit - self.cost * contract.marks_per_tick
        return cut(exact, contract.marks_per_tick)

    def exposure(self, more_bids: int = 0, more_asks: int = 0) -> int:
        """The largest notional that its orders can lead to, together with further orders of this worth."""
        notional = self.notional()
        after_bids = notional + self.open_value(BUY) + more_bids
        after_asks = notional - self.open_value(SELL) - more_asks
        return max(abs(after_bids), abs(after_asks))

    def initial_margin(self) -> int:
        """For the position and its orders."""
        return margin_for(self.exposure(), self.leverage)

    def position_margin(self) -> int:
        """The part of the initial margin that is not for orders."""
        return margin_for(abs(self.notional()), self.leverage)

    def order_margin(self) -> int:
        """The rest of the initial margin."""
        return self.initial_margin() - self.position_margin()

    def maintenance_margin(self) -> int:
        """The equity at which it is liquidated."""
        return self.contract.maintenance_margin(abs(self.notional()))

    def removable_margin(self) -> int:
        """What its isolated wallet can give back."""
        above_maintenance = self.isolated_wallet - self.maintenance_margin()
        above_initial = self.isolated_wallet + self.unrealized_profit() - self.position_margin()
        return max(min(above_maintenance, above_initial), 0)

    def open_loss(self, side: int, lots: int, value: int) -> int:
        """What lots that trade for ``value`` lose at once against the mark."""
        mark = self.contract.mark
        if not mark:
            return 0
        return max(SIGN[side] * (value - self.contract.value(lots, mark)), 0)


class MarginGroup(msgspec.Struct, frozen=True):
    """Open positions that one wallet backs, and that are liquidated together."""

    backing: int
    positions: Sequence[Position]

    def equity(self) -> int:
        """The wallet and the unrealised profit."""
        return self.backing + sum([each.unrealized_profit() for each in self.positions])

    def maintenance_margin(self) -> int:
        """The sum for its positions."""
        return sum([each.maintenance_margin() for each in self.positions])


class LiquidationMarks:
    """The marks at which a wallet's positions are liquidated.  Each margin group is added up once for all of them."""

    def __init__(self, wallet: Wallet) -> None:
        #: By position: what its group has above the maintenance margin, and the group's positions in its contract.
        self._groups: dict[Position, tuple[int, list[Position]]] = {}
        for group in [] if wallet.is_exempt else wallet.margin_groups():
            spare = group.equity() - group.maintenance_margin()
            by_contract: dict[int, list[Position]] = {}
            for position in group.positions:
                legs = by_contract.setdefault(position.contract.number, [])
                legs.append(position)
                self._groups[position] = spare, legs

    def of(self, position: Position) -> int:
        """The mark at which a position is liquidated while the other marks stay; 0 if there is none."""
        if position not in self._groups:
            return 0
        spare, legs = self._groups[position]
        contract = position.contract
        backing = spare - sum(each.unrealized_profit() - each.maintenance_margin() + each.cost for each in legs)
        mark = contract.mark
        # The brackets are those at the result.  The margin is convex, so each round gets at least one bracket nearer.
        for _ in range(len(legs) * len(contract.terms.brackets) + 1):
            previous = mark
            mark = _liquidation_mark_in_brackets(contract, legs, backing, mark)
            if mark == previous:
                break
        return mark


def _liquidation_mark_in_brackets(contract: Contract, legs: Sequence[Position], backing: int, mark: int) -> int:
    """Binance's formula, with the brackets that the legs have at ``mark``."""
    dividend = backing * WHOLE_RATE
    divisor = 0
    for leg in legs:
        at = contract.bracket_of(contract.value(abs(leg.lots), mark))
        dividend += contract.exact_amounts[at]
        divisor += abs(leg.lots) * contract.terms.brackets[at].maintenance_rate - leg.lots * WHOLE_RATE
    if dividend * divisor <= 0:
        return 0
    return cut(abs(dividend) * contract.marks_per_tick, abs(divisor) * contract.unit)
