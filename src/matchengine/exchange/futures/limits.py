"""What an operator's limits mean in a contract, from the level FAIR_CONTRACTS on.

Rules of this file.  The books keep the limits, but know neither positions nor conditional orders.  A conditional order
is checked when it is placed, and not again.  An order that closes at once passes every limit that this file checks.
"""

from typing import Final

from matchengine.exchange.books import Books
from matchengine.exchange.codec import CommandRecord
from matchengine.exchange.futures import triggers
from matchengine.exchange.futures.wallets import BUY, OPPOSITE, SIGN, BookOrder, ConditionalOrder, Position
from matchengine.exchange.types import Limit, OrderFlag, Reason, Rule, TimeInForce

_IMMEDIATE: Final = (TimeInForce.IOC, TimeInForce.FOK)


def can_rest(command: CommandRecord) -> bool:
    """Whether what a new order does not trade at once stays in the book."""
    return bool(command.price) and command.time_in_force not in _IMMEDIATE


class Limits:
    """Each check returns the reason of the first limit that an order exceeds, or NONE.  None changes the state."""

    def __init__(self, books: Books) -> None:
        self._books = books

    def closes_at_once(self, command: CommandRecord, position: Position) -> bool:
        """Whether a new order is at most as large as the position that it closes, and does not wait for a partner."""
        if command.quantity > position.closable(command.side) or command.flags & OrderFlag.POST_ONLY:
            return False
        if not can_rest(command):
            return True
        best = self._best_opposite(command)
        return bool(best) and SIGN[command.side] * (command.price - best) >= 0

    def new_order(self, command: CommandRecord, order: BookOrder) -> Reason:
        """The limits for an order in the book that only the house can check."""
        position = order.position
        if command.conditions and command.conditions.max_orders:
            resting = sum(len(each.orders) for each in position.wallet.positions_in(position.contract))
            if resting >= command.conditions.max_orders:
                return Reason.MAX_ORDERS_REACHED
        if order.is_reduce_only:
            return Reason.NONE
        closed = 0 if can_rest(command) else position.closable(command.side)
        return self.position(position, command.side, command.quantity - closed)

    def resting_exit(self, command: CommandRecord, position: Position) -> Reason:
        """The limits that the books would check, for an order that closes at once and whose rest could stay."""
        valued_at = command.price if command.side == BUY else self._best_opposite(command)
        return self._size(command, valued_at) or self._open_orders(position)

    def conditional_order(self, order: ConditionalOrder) -> Reason:
        """All limits but the rate.  A reduce-only order closes what is there, however many orders have built that."""
        command = order.command
        position = order.position
        is_too_low = 0 < command.price < self._books.rule(command.instrument, Rule.LOW_PRICE)
        is_too_high = 0 < self._books.rule(command.instrument, Rule.HIGH_PRICE) < command.price
        if is_too_low or is_too_high:
            return Reason.PRICE_OUT_OF_LIMITS
        if not order.plain_lots:
            return self._open_orders(position)
        stop_price = triggers.trigger_price(order) // position.contract.marks_per_tick
        is_limit_buy = command.side == BUY and command.price
        valued_at = command.price if is_limit_buy else max(command.price, stop_price)
        return (
            self._size(command, valued_at)
            or self.position(position, command.side, command.quantity)
            or self._open_orders(position)
        )

    def position(self, position: Position, side: int, added_lots: int) -> Reason:
        """The maximum position.  An opposite position does not count, because it can be closed while orders wait."""
        limits = self._books.position(position.wallet.account, position.contract.number)
        if limits is None:
            return Reason.NONE
        held = position.closable(OPPOSITE[side])
        reachable = held + position.plain[side].lots + position.conditional_lots[side] + max(added_lots, 0)
        return Reason.POSITION_OUT_OF_LIMITS if 0 < limits.max_position < reachable else Reason.NONE

    def _size(self, command: CommandRecord, valued_at: int) -> Reason:
        if 0 < self._books.rule(command.instrument, Rule.MAX_QUANTITY) < command.quantity:
            return Reason.QUANTITY_OUT_OF_LIMITS
        limits = self._books.position(command.account, command.instrument)
        if limits is None:
            return Reason.NONE
        if 0 < limits.max_order_quantity < command.quantity:
            return Reason.QUANTITY_OUT_OF_LIMITS
        if 0 < limits.max_order_amount < valued_at * command.quantity:
            return Reason.AMOUNT_OUT_OF_LIMITS
        return Reason.NONE

    def _open_orders(self, position: Position) -> Reason:
        wallet = position.wallet
        count = self._books.order_count(wallet.account) + wallet.conditional_count
        is_full = 0 < self._books.limit(wallet.account, Limit.MAX_ORDERS) <= count
        return Reason.TOO_MANY_ORDERS if is_full else Reason.NONE

    def _best_opposite(self, command: CommandRecord) -> int:
        for price, _, _ in self._books.levels(command.instrument, OPPOSITE[command.side], 0, 1):
            return price
        return 0
