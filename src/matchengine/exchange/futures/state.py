"""What the stages of the clearing house work on, and what queries read."""

from collections import deque
from collections.abc import Iterator
from collections.abc import Set as AbstractSet
from heapq import merge
from typing import Final

from matchengine.exchange.futures.alarms import Alarms
from matchengine.exchange.futures.contracts import Contract, cut
from matchengine.exchange.futures.triggers import Triggers
from matchengine.exchange.futures.wallets import (
    BUY,
    SELL,
    SIGN,
    BookOrder,
    ConditionalOrder,
    Position,
    Wallet,
    margin_for,
)
from matchengine.exchange.types import WHOLE_RATE, FuturesFlag, Reason

_ENDS_WITH_POSITION: Final = int(FuturesFlag.ENDS_WITH_POSITION)


class ContractMarket:
    """A contract with the open positions and the alarms in it."""

    def __init__(self, contract: Contract) -> None:
        self.contract = contract
        #: By their keys.
        self.open_positions: dict[int, Position] = {}
        #: The keys of the positions that have conditional orders.
        self.conditional_keys: set[int] = set()
        #: The lots of all long positions.
        self.open_interest = 0
        #: The marks at which open positions need another look, by their keys.
        self.margin_alarms = Alarms()
        #: The marks at which the resting orders of accounts need another look, by account.
        self.order_alarms = Alarms()
        #: The times at which the resting orders of accounts are cancelled, by account.
        self.cancel_timers = Alarms()
        self.last_price_triggers = Triggers()
        self.mark_triggers = Triggers()

    def triggers_of(self, order: ConditionalOrder) -> Triggers:
        """The triggers of the price that an order follows."""
        return self.mark_triggers if order.flags & FuturesFlag.BY_MARK else self.last_price_triggers


class State:
    """All contracts, wallets and orders.  An account has a wallet from its first accepted command on."""

    def __init__(self) -> None:
        #: Whether the level FAIR_CONTRACTS is in force.
        self.is_fair = False
        #: Whether the level PROFIT_TOTALS is in force.
        self.has_profit_totals = False
        #: Whether the level ACCOUNT_FEES is in force.
        self.has_account_fees = False
        #: Whether the level FIXED_MARKS is in force.
        self.has_fixed_marks = False
        #: The treasury's frozen accounts, from the level FROZEN_POSITIONS on.
        self.frozen: AbstractSet[int] = frozenset()
        #: Of the batch under way, or of the last one.
        self.time = 0
        #: By the numbers of their instruments.
        self.markets: dict[int, ContractMarket] = {}
        self.wallets: dict[int, Wallet] = {}
        #: What accounts have transferred in and not out.
        self.transferred = 0
        #: Both by order id.
        self.orders: dict[int, BookOrder] = {}
        self.conditional_orders: dict[int, ConditionalOrder] = {}
        #: By account and client id.
        self.conditional_names: dict[tuple[int, int], ConditionalOrder] = {}
        #: The times at which conditional orders end, by their ids.
        self.expiries = Alarms()
        # What the command under way has left to do.  All of it is empty between batches.
        #: The contracts whose marks have moved, and the accounts whose money or positions have changed.
        self.moved: set[int] = set()
        self.changed: set[int] = set()
        #: The accounts that may be unable to pay for their resting orders.  A rise of the level can leave some.
        self.exposed: set[int] = set()
        #: The positions whose orders may have to reduce and be too large, by contract and key.
        self.crowded: dict[tuple[int, int], Position] = {}
        #: The conditional orders whose positions were closed, and those that have triggered.
        self.orphaned: deque[ConditionalOrder] = deque()
        self.triggered: deque[ConditionalOrder] = deque()

    @property
    def has_work(self) -> bool:
        """Whether the last command has left anything to do."""
        return bool(self.moved or self.changed or self.exposed or self.crowded or self.orphaned or self.triggered)

    @property
    def timer_count(self) -> int:
        """How many cancel timers are running in all contracts."""
        return sum(len(market.cancel_timers) for market in self.markets.values())

    def any_contract(self) -> Contract:
        """A contract, for the asset and the insurance fund, which all of them share."""
        return next(iter(self.markets.values())).contract

    def money(self) -> dict[int, int]:
        """What has left the spot balances for the futures wallets, by asset."""
        return {self.any_contract().asset.number: self.transferred} if self.markets else {}

    def wallet(self, account: int) -> Wallet:
        """An account's wallet.  A new one is part of the state only after :meth:`keep_wallet`."""
        return self.wallets.get(account) or Wallet(account, unearned=0 if self.has_profit_totals else None)

    def keep_wallet(self, wallet: Wallet) -> Wallet:
        """Make a wallet part of the state, and return it."""
        self.wallets[wallet.account] = wallet
        return wallet

    def position(self, account: int, contract: Contract, side: int) -> Position:
        """An account's position.  A new one is part of the state only after :meth:`keep_position`."""
        wallet = self.wallet(account)
        return wallet.positions.get((contract.number, side)) or Position(wallet, contract, side)

    def keep_position(self, position: Position) -> Position:
        """Make a position and its wallet part of the state, and return the position."""
        self.keep_wallet(position.wallet).positions[position.contract.number, position.side] = position
        return position

    def resting(self, wallet: Wallet, contract: Contract, side: int) -> Iterator[BookOrder]:
        """An account's orders on one side of a book, the best price first, and at one price the oldest first."""
        ladders = [map(self.orders.__getitem__, each) for each in wallet.ladders(contract, side)]
        yield from merge(*ladders, key=lambda order: (-SIGN[side] * order.price, order.order_id))

    def restriction(self, position: Position) -> Reason:
        """Why a new order can only reduce a position, or NONE."""
        if position.wallet.account in self.frozen:
            return Reason.ACCOUNT_FROZEN
        needs_mark = self.has_fixed_marks and not position.wallet.is_exempt
        return Reason.NO_MARK if needs_mark and not position.contract.is_pinned else Reason.NONE

    def restriction_of_resting(self, position: Position) -> Reason:
        """The same for resting orders.  They outlast a release, which is how an operator hands a mark to an index."""
        reason = self.restriction(position)
        return Reason.NONE if reason == Reason.NO_MARK and position.contract.is_released else reason

    # --- prices; each method can pause where it yields ---------------------------------------

    def set_last_price(self, market: ContractMarket, ticks: int) -> Iterator[None]:
        """Take the price of a trade."""
        contract = market.contract
        contract.last_price = ticks
        self.triggered += yield from market.last_price_triggers.follow(contract.last_price_as_mark)
        if contract.is_mark_last_price:
            contract.mark = contract.last_price_as_mark
            self.moved.add(contract.number)
            yield from self.follow_mark(market)

    def follow_mark(self, market: ContractMarket) -> Iterator[None]:
        """Show the present mark to the orders that follow it."""
        if mark := market.contract.mark:
            self.triggered += yield from market.mark_triggers.follow(mark)

    # --- money and positions -----------------------------------------------------------------

    def withdrawable(self, wallet: Wallet) -> int:
        """What an account can transfer to its spot balance."""
        # The fund and exempt accounts can owe money, and what they owe must not reach the spot balances.
        return min(wallet.withdrawable(), self.transferred)

    def credit(self, wallet: Wallet, amount: int) -> None:
        """Add to a cross wallet."""
        wallet.cross += amount
        wallet.update_time = self.time
        self.changed.add(wallet.account)

    def credit_unearned(self, wallet: Wallet, amount: int) -> None:
        """Add an amount that is no profit to a cross wallet."""
        self.credit(wallet, amount)
        if wallet.unearned is not None:
            wallet.unearned += amount

    def isolate(self, position: Position, amount: int) -> None:
        """Move an amount from the cross wallet to the wallet of an isolated position."""
        self.credit(position.wallet, -amount)
        position.isolated_wallet += amount
        position.update_time = self.time

    def book_fill(self, position: Position, side: int, price: int, lots: int, fee_rate: int) -> tuple[int, int]:
        """Book one side of a trade; returns the realised profit, and the fee, which the caller gives to somebody."""
        per_lot = price * position.contract.unit
        fee = lots * per_lot * fee_rate // WHOLE_RATE
        closed = min(lots, position.closable(side))
        opened = lots - closed
        opening_fee = opened * per_lot * fee_rate // WHOLE_RATE
        profit = self._close(position, side, closed, per_lot, fee - opening_fee) if closed else 0
        if opened:
            self._open(position, side, opened, per_lot, opening_fee)
        self.credit(position.wallet, profit - fee)
        position.update_time = self.time
        self.note_orders(position)
        return profit, fee

    def _close(self, position: Position, side: int, lots: int, per_lot: int, fee: int) -> int:
        held = abs(position.lots)
        paid = SIGN[side] * lots * per_lot
        cost = cut(position.cost * lots, held)
        profit = -paid - cost
        if position.isolated_wallet:
            self.isolate(position, -cut(position.isolated_wallet * lots, held))
        self.set_lots(position, position.lots + SIGN[side] * lots)
        position.cost -= cost
        position.break_even_cost += paid + fee
        position.realized_profit += profit
        if not position.lots:
            position.break_even_cost = 0
            for order in position.conditional_orders.values():
                if order.flags & _ENDS_WITH_POSITION and order.command.side == side:
                    self.orphaned.append(order)
        return profit

    def _open(self, position: Position, side: int, lots: int, per_lot: int, fee: int) -> None:
        value = lots * per_lot
        self.set_lots(position, position.lots + SIGN[side] * lots)
        position.cost += SIGN[side] * value
        position.break_even_cost += SIGN[side] * value + fee
        if position.is_isolated:
            margin = margin_for(value, position.leverage) + position.open_loss(side, lots, value)
            self.isolate(position, max(margin - fee, 0))

    def set_lots(self, position: Position, lots: int) -> None:
        """Change the quantity of a position."""
        market = self.markets[position.contract.number]
        market.open_interest += max(lots, 0) - max(position.lots, 0)
        position.lots = lots
        if lots:
            market.open_positions[position.key] = position
            return
        market.open_positions.pop(position.key, None)
        market.margin_alarms.discard(position.key)
        position.has_margin_call = False

    def note_exposure(self, wallet: Wallet) -> None:
        """An account's resting orders may cost more, or it may have less to pay for them."""
        must_pay = self.is_fair and not wallet.is_exempt
        if must_pay and any(each.orders for each in wallet.positions.values()):
            self.exposed.add(wallet.account)

    def note_orders(self, position: Position) -> None:
        """The quantity or an order of a position has changed, which may leave orders too large that have to reduce."""
        has_reduce_only = position.reduce_only[BUY].lots or position.reduce_only[SELL].lots
        if has_reduce_only or (position.orders and self.restriction_of_resting(position)):
            self.crowded[position.contract.number, position.key] = position
