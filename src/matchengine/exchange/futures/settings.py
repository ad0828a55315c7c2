"""What an account does without an order: leverage, margin type, position mode, isolated margin and transfers."""

from collections.abc import Sequence

from msgspec.structs import replace

from matchengine.exchange import levels
from matchengine.exchange.bookings import Bookings, movement_report
from matchengine.exchange.books import Books
from matchengine.exchange.codec import AMOUNT_DECIMALS, CommandRecord
from matchengine.exchange.full_reports import MovementPart
from matchengine.exchange.futures.contracts import Contract
from matchengine.exchange.futures.reports import Reports
from matchengine.exchange.futures.state import State
from matchengine.exchange.futures.wallets import Position, Wallet, margin_for
from matchengine.exchange.types import FuturesCommand, FuturesEvent, MovementKind, PositionSide, Reason


class Settings:
    """Each private method executes one type of command, or returns the reason against it and changes nothing."""

    def __init__(self, state: State, books: Books, reports: Reports) -> None:
        self._state = state
        self._books = books
        self._reports = reports
        self._shortfall = 0, 0

    def execute(self, command: CommandRecord) -> None:
        """Execute a trader's :class:`~matchengine.exchange.types.FuturesCommand`, which gets one report."""
        if reason := self._execute(command):
            if reason == Reason.NOT_TRANSFERABLE and not command.instrument:
                # Readers learn the asset of a shortfall from the report's instrument.
                command = replace(command, instrument=self._state.any_contract().number)
            self._reports.reject(command, reason, self._shortfall)

    def _execute(self, command: CommandRecord) -> Reason:
        if command.attributes or command.conditions or command.futures:
            return Reason.TERMS_NOT_ALLOWED
        if not self._books.has_room_for(command.account):
            return Reason.TOO_MANY_ACCOUNTS
        wallet = self._state.wallet(command.account)
        if command.instrument and command.instrument not in self._state.markets:
            return Reason.NOT_A_CONTRACT
        if command.type == FuturesCommand.TRANSFER:
            return self._transfer(command, wallet)
        if command.type == FuturesCommand.SET_POSITION_MODE:
            return self._set_position_mode(command, wallet)
        market = self._state.markets.get(command.instrument)
        if market is None:
            return Reason.NOT_A_CONTRACT
        if command.type == FuturesCommand.SET_LEVERAGE:
            return self._set_leverage(command, wallet, market.contract)
        if command.type == FuturesCommand.SET_MARGIN_TYPE:
            return self._set_margin_type(command, wallet, market.contract)
        return self._move_margin(command, wallet, market.contract)

    def _set_leverage(self, command: CommandRecord, wallet: Wallet, contract: Contract) -> Reason:
        leverage = command.leverage
        if not 1 <= leverage <= contract.max_leverage:
            return Reason.INVALID_LEVERAGE
        positions = wallet.positions_in(contract)
        before = wallet.leverage(contract)
        if leverage > before and sum(each.exposure() for each in positions) > contract.max_notional(leverage):
            return Reason.BEYOND_BRACKET
        if leverage < before and any(each.lots and each.is_isolated for each in positions):
            return Reason.LEVERAGE_OF_ISOLATED
        needed = sum(margin_for(each.exposure(), leverage) - each.initial_margin() for each in positions)
        if self._lacks(needed, wallet.available()):
            return Reason.INSUFFICIENT_MARGIN
        self._state.keep_wallet(wallet).leverages[contract.number] = leverage
        self._confirm(FuturesEvent.LEVERAGE, command, contract)
        return Reason.NONE

    def _set_margin_type(self, command: CommandRecord, wallet: Wallet, contract: Contract) -> Reason:
        if command.is_isolated == (contract.number in wallet.isolated):
            return Reason.SETTING_UNCHANGED
        if reason := _fault_of_change(wallet.positions_in(contract)):
            return reason
        self._state.keep_wallet(wallet).isolated ^= {contract.number}
        self._confirm(FuturesEvent.MARGIN_TYPE, command, contract)
        return Reason.NONE

    def _confirm(self, event: FuturesEvent, command: CommandRecord, contract: Contract) -> None:
        position = self._state.position(command.account, contract, PositionSide.BOTH)
        self._reports.event(event, position, command=command)

    def _set_position_mode(self, command: CommandRecord, wallet: Wallet) -> Reason:
        if command.is_hedged == wallet.is_hedged:
            return Reason.SETTING_UNCHANGED
        # The fund takes over long and short positions alike.
        if wallet.account == self._state.any_contract().terms.fund_account:
            return Reason.WRONG_POSITION_SIDE
        if reason := _fault_of_change([*wallet.positions.values()]):
            return reason
        self._state.keep_wallet(wallet).is_hedged = command.is_hedged
        self._reports.event(FuturesEvent.POSITION_MODE, wallet, command=command)
        return Reason.NONE

    def _move_margin(self, command: CommandRecord, wallet: Wallet, contract: Contract) -> Reason:
        amount = self._amount(command)
        if not amount:
            return Reason.INVALID_AMOUNT
        position = wallet.positions.get((contract.number, command.margin_side))
        if position is None or not position.lots or not position.is_isolated:
            return Reason.NOT_ISOLATED
        if self._lacks(abs(amount), wallet.withdrawable() if amount > 0 else position.removable_margin()):
            return Reason.NOT_TRANSFERABLE
        self._state.isolate(position, amount)
        self._reports.event(FuturesEvent.MARGIN_MOVED, position, amount, command)
        return Reason.NONE

    def _transfer(self, command: CommandRecord, wallet: Wallet) -> Reason:
        state = self._state
        asset = state.any_contract().asset.number
        amount = self._amount(command)
        if not amount:
            return Reason.INVALID_AMOUNT
        most = self._books.balance(wallet.account, asset).free if amount > 0 else state.withdrawable(wallet)
        if self._lacks(abs(amount), most):
            return Reason.NOT_TRANSFERABLE
        bookings = Bookings(self._books, levels.FUTURES, state.time, self._reports.index)
        movement = MovementPart(-amount, MovementKind.FUTURES_TRANSFER)
        bookings.book(movement_report(wallet.account, asset, movement, command=self._reports.command))
        self._reports.add(bookings.reports[0], is_in_answer=False)
        state.transferred += amount
        state.credit_unearned(state.keep_wallet(wallet), amount)
        self._reports.event(FuturesEvent.TRANSFER, wallet, amount, command)
        return Reason.NONE

    def _amount(self, command: CommandRecord) -> int:
        """The amount of a command in units of the asset; 0 if it is no whole number of them."""
        units, rest = divmod(command.amount, 10 ** (AMOUNT_DECIMALS - self._state.any_contract().asset.decimals))
        return 0 if rest else int(units)

    def _lacks(self, needed: int, available: int) -> bool:
        """Whether more is needed than is available; the rejection then tells both."""
        self._shortfall = needed, available
        return needed > available


def _fault_of_change(positions: Sequence[Position]) -> Reason:
    if any(each.orders or each.conditional_orders for each in positions):
        return Reason.ORDERS_ARE_OPEN
    if any(each.lots for each in positions):
        return Reason.POSITION_IS_OPEN
    return Reason.NONE
