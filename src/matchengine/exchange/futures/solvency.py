"""Keeps accounts from trading at a loss that they cannot pay, and that the insurance fund would pay to their partner.

Rules of this file.  A fill costs an account its fee and its loss against the mark.  An account's stake in a contract is
its cross equity plus the equity of its isolated positions there.  One order sweeps one side of one book, and everybody
is examined before the next order.  So no stake falls below 0 if a taker stops at its bankruptcy price, and if the
resting orders on each side cost at most the stake.

This holds only while no fill moves the mark, as one can below the level FIXED_MARKS.  The alarms are like those
of ``liquidation.py``: they ring early and never late, and looking at an account that can pay changes nothing else.
"""

from collections.abc import Iterator
from typing import Final

from matchengine.exchange.futures.contracts import Contract
from matchengine.exchange.futures.ladder import Sums
from matchengine.exchange.futures.state import State
from matchengine.exchange.futures.wallets import BUY, OPPOSITE, SELL, SIGN, BookOrder, Position, Wallet
from matchengine.exchange.types import MAX_INT64, WHOLE_RATE

#: The worst prices of a taker that nothing stops.
ANY_PRICE: Final = {BUY: MAX_INT64, SELL: 0}
#: What rounding can take from a stake and add to a cost, for each contract.
_ROUNDING_UNITS: Final = 4


def applies_to(position: Position) -> bool:
    """Whether the fills of a position have to be payable."""
    contract = position.contract
    has_steady_mark = bool(contract.mark) and not contract.is_mark_last_price
    return has_steady_mark and not position.wallet.is_exempt


# --- takers ----------------------------------------------------------------------------------


def bankruptcy_price(position: Position, side: int, lots: int, *, may_self_trade: bool) -> int:
    """The worst price at which an account can pay for taking this many lots."""
    if not applies_to(position):
        return ANY_PRICE[side]
    contract = position.contract
    stake = _stake(position.wallet, contract)
    if may_self_trade:
        own = _losing_orders(position.wallet, contract, OPPOSITE[side])
        stake -= _makers_cost(position.wallet, contract, OPPOSITE[side], own)
    price = _price_for_cost(contract, side, lots, stake, contract.taker_fee(position.wallet.account))
    return min(max(price, 0), MAX_INT64)


def _price_for_cost(contract: Contract, side: int, lots: int, cost: int, fee_rate: int) -> int:
    """The worst price at which this many lots cost no more than an amount."""
    sign = SIGN[side]
    worth = lots * contract.unit * contract.mark + sign * cost * contract.marks_per_tick
    per_tick = lots * contract.unit * contract.marks_per_tick * (WHOLE_RATE + sign * fee_rate)
    # Rounded down for a buy, and up for a sell.
    return sign * (sign * worth * WHOLE_RATE // per_tick)


# --- makers ----------------------------------------------------------------------------------


def watch_orders(state: State, wallet: Wallet) -> bool:
    """Whether an account can pay for its resting orders.  If so, alarms ring before any marks can change that."""
    margins = [
        stake - _makers_cost(wallet, contract, side, _losing_orders(wallet, contract, side))
        for contract, side, stake in _quoted_sides(wallet)
    ]
    if not margins:
        return True
    if min(margins) < 0:
        return False
    sizes: dict[Contract, int] = {}
    for position in wallet.positions.values():
        if size := abs(position.lots) + position.open_lots(BUY) + position.open_lots(SELL):
            sizes[position.contract] = sizes.get(position.contract, 0) + size
    share = max(min(margins) // len(sizes) - _ROUNDING_UNITS, 0)
    for contract, size in sizes.items():
        reach = share * contract.marks_per_tick // (size * contract.unit) + 1
        alarms = state.markets[contract.number].order_alarms
        alarms.set(wallet.account, low=contract.mark - reach, high=contract.mark + reach)
    return True


def unpayable_orders(state: State, wallet: Wallet) -> Iterator[BookOrder]:
    """The resting orders without which an account can pay for the others: on each side, from the best price on."""
    for contract, side, stake in _quoted_sides(wallet):
        losing = _losing_orders(wallet, contract, side)
        for order in state.resting(wallet, contract, side):
            if _makers_cost(wallet, contract, side, losing) <= stake:
                break
            losing = Sums(losing.lots - order.leaves, losing.notional - order.leaves * order.price)
            yield order


def _quoted_sides(wallet: Wallet) -> Iterator[tuple[Contract, int, int]]:
    """The contracts and sides in which an account has orders that must be payable, each with the stake."""
    quoting = [each for each in wallet.sorted_positions() if each.orders and applies_to(each)]
    for contract in dict.fromkeys(each.contract for each in quoting):
        stake = _stake(wallet, contract)
        for side in SIGN:
            yield contract, side, stake


def _losing_orders(wallet: Wallet, contract: Contract, side: int) -> Sums:
    """The resting orders whose fills would cost something.  A sweep can end before it reaches the others."""
    lots = 0
    notional = 0
    for ladder in wallet.ladders(contract, side):
        break_even = _price_for_cost(contract, side, 1, 0, contract.maker_fee(wallet.account))
        losing = ladder.at_or_better(break_even + SIGN[side])
        lots += losing.lots
        notional += losing.notional
    return Sums(lots, notional)


def _makers_cost(wallet: Wallet, contract: Contract, side: int, orders: Sums) -> int:
    """What the fills of resting orders would cost, rounded up."""
    at_own_prices = orders.notional * contract.marks_per_tick
    loss = SIGN[side] * (at_own_prices - orders.lots * contract.mark)
    exact = (loss * WHOLE_RATE + at_own_prices * contract.maker_fee(wallet.account)) * contract.unit
    return -(-exact // (contract.marks_per_tick * WHOLE_RATE))


# --- the stake -------------------------------------------------------------------------------


def margin_moves(wallet: Wallet, contract: Contract) -> Iterator[tuple[Position, int]]:
    """What has to move into isolated positions, or out of them, so that no part of a stake is below 0 after fills.

    The caller makes each move before it asks for the next one.
    """
    held = [each for each in wallet.sorted_positions() if each.contract is contract and each.lots]
    for position in held:
        if _equity(position) < 0:
            yield position, -_equity(position)
    for position in held:
        repaid = min(-_cross_equity(wallet), _equity(position))
        if repaid > 0:
            yield position, -repaid


def _stake(wallet: Wallet, contract: Contract) -> int:
    # A debt that a move of a mark has left must not keep an isolated position from closing.
    stake = max(_cross_equity(wallet), 0)
    if contract.number in wallet.isolated:
        stake += sum(map(_equity, wallet.positions_in(contract)))
    return stake


def _cross_equity(wallet: Wallet) -> int:
    return wallet.cross + sum([_equity(each) for each in wallet.positions.values() if not each.is_isolated])


def _equity(position: Position) -> int:
    """Its own wallet and its unrealised profit, rounded down so that nobody gains a fraction of a unit."""
    contract = position.contract
    worth = position.lots * contract.mark * contract.unit // contract.marks_per_tick
    return position.isolated_wallet + worth - position.cost
