"""The way of a batch through the house.

Rules of this file.  A command for the house is executed by itself, and is settled before the next one, which therefore
sees its fills.  The commands in between go to the books together.  So the result does not depend on the batching.
"""

from collections.abc import Generator, Iterator
from typing import Final

from msgspec.structs import replace

from matchengine.exchange.books import Books
from matchengine.exchange.bounds import OWN_RATES
from matchengine.exchange.codec import BATCH_HEADER_BYTES, CommandRecord, batch_header, split_commands
from matchengine.exchange.futures import restrictions
from matchengine.exchange.futures.clearing import Clearing
from matchengine.exchange.futures.contracts import MAX_FEE, MAX_FUNDING_RATE, Contract
from matchengine.exchange.futures.funding import pay_funding
from matchengine.exchange.futures.liquidation import Liquidations
from matchengine.exchange.futures.orders import Orders
from matchengine.exchange.futures.reports import Reports
from matchengine.exchange.futures.settings import Settings
from matchengine.exchange.futures.state import ContractMarket, State
from matchengine.exchange.layout import KIND_RULES
from matchengine.exchange.types import (
    AMENDMENTS,
    GATEWAY_REASONS,
    OPERATOR_FUTURES_COMMANDS,
    TRADER_FUTURES_COMMANDS,
    CommandType,
    FuturesCommand,
    Limit,
    Phase,
    Reason,
    Rule,
)

#: All other rules would make the books trade without an order, or refuse to cut a reduce-only order.
_RULES_OF_CONTRACTS: Final = (Rule.LOW_PRICE, Rule.HIGH_PRICE, Rule.MAX_QUANTITY, Rule.COLLAR, Rule.ANONYMOUS)
_PHASES_OF_CONTRACTS: Final = (Phase.CONTINUOUS, Phase.HALTED)
_ORDER_COMMANDS: Final = (CommandType.NEW, CommandType.CANCEL_ALL, *AMENDMENTS)


class CommandFlow:
    """``senders`` has the account of each command of the last batch."""

    def __init__(self, state: State, books: Books, reports: Reports) -> None:
        self._state = state
        self._books = books
        self._reports = reports
        self._clearing = Clearing(state, books, reports)
        self.orders = Orders(state, books, reports, self._clearing)
        self._liquidations = Liquidations(state, books, reports, self._clearing, self.orders)
        self._settings = Settings(state, books, reports)
        self.senders: list[int] = []

    def execute(self, batch: bytes, *, is_anything_due: bool) -> Iterator[None]:
        """Let happen what is due, then execute the commands; it can pause wherever it yields."""
        if is_anything_due:
            yield from self._pass_time()
            self._reports.end_notices()
        kind = batch_header(batch).kind
        self.senders = []
        passed_on: list[bytes] = []
        for position, (command, records) in enumerate(self._commands_of(batch)):
            self.senders.append(command.account)
            is_for_house = self._is_operation(command) if kind == KIND_RULES else self._is_for_house(command)
            if not is_for_house:
                passed_on.append(records)
                continue
            if passed_on:
                yield from self._clearing.pass_on(b"".join(passed_on), kind)
                passed_on.clear()
            self._reports.command = position
            if command.invalid:
                self._reports.reject(command, _reason_of_gateway(command))
            else:
                yield from self._operate(command, records) if kind == KIND_RULES else self._execute(command)
                yield from self._settle()
            self._reports.command = position + 1
            yield
        if passed_on:
            yield from self._clearing.pass_on(b"".join(passed_on), kind)

    def _commands_of(self, batch: bytes) -> Iterator[tuple[CommandRecord, bytes]]:
        """Each command with its records.  The books do not know the client ids that conditional orders have taken."""
        for command, records in split_commands(batch[BATCH_HEADER_BYTES:]):
            names_an_order = command.type in (CommandType.NEW, CommandType.REPLACE) and not command.invalid
            if names_an_order and (command.account, command.cl_ord_id) in self._state.conditional_names:
                duplicate = replace(command, invalid=Reason.DUPLICATE_CL_ORD_ID)
                yield duplicate, duplicate.pack()
            else:
                yield command, records

    def _pass_time(self) -> Iterator[None]:
        state = self._state
        yield from self._clearing.pass_on(b"")
        for order_id in state.expiries.take_ringing(state.time):
            self.orders.expire(state.conditional_orders[order_id], Reason.NONE)
            yield
        for market in state.markets.values():
            for account in market.cancel_timers.take_ringing(state.time):
                yield from self.orders.cancel_by_timer(account, market.contract)
                yield
            if market.contract.funding_time <= state.time:
                yield from pay_funding(state, self._reports, market)
        yield from self._settle()

    def _settle(self) -> Iterator[None]:
        """Do what the last command has left to do.  A liquidation comes before a stop that the same move triggers."""
        state = self._state
        while state.has_work:
            yield from self._liquidations.examine()
            while state.orphaned:
                self.orders.expire(state.orphaned.popleft(), Reason.POSITION_CLOSED)
                yield
            for key in sorted(state.crowded):
                yield from self.orders.cancel_forbidden(state.crowded[key])
                yield from self.orders.cut_reduce_only(state.crowded[key])
                yield
            for account in sorted(state.exposed):
                yield from self.orders.cancel_unpayable(state.wallets[account])
                yield
            state.crowded.clear()
            state.exposed.clear()
            if state.triggered:
                yield from self.orders.trigger(state.triggered.popleft())
                yield

    # --- traders -----------------------------------------------------------------------------

    def _is_for_house(self, command: CommandRecord) -> bool:
        if command.type in TRADER_FUTURES_COMMANDS:
            return True
        if command.type not in _ORDER_COMMANDS:
            return False
        if command.futures is not None or command.instrument in self._state.markets:
            return True
        if command.instrument or command.account not in self._state.wallets:
            return False
        # These need not name an instrument.
        if command.type in AMENDMENTS:
            return bool(self.orders.find(command))
        return command.type == CommandType.CANCEL_ALL

    def _execute(self, command: CommandRecord) -> Iterator[None]:
        market = self._state.markets.get(command.instrument)
        if command.type in TRADER_FUTURES_COMMANDS:
            self._settings.execute(command)
        elif market is not None and command.type == CommandType.NEW:
            yield from self.orders.new(command, market.contract)
        elif market is None and (command.instrument or command.type == CommandType.NEW):
            self._reports.reject(command, Reason.NOT_A_CONTRACT)
        elif command.type == CommandType.CANCEL_ALL:
            yield from self.orders.cancel_all(command)
        else:
            yield from self.orders.amend(command)

    # --- operators ---------------------------------------------------------------------------

    def _is_operation(self, command: CommandRecord) -> bool:
        if command.type == CommandType.SET_LIMIT:
            return command.account in self._state.wallets or self._sets_own_rate(command)
        return command.type in OPERATOR_FUTURES_COMMANDS or command.instrument in self._state.markets

    def _sets_own_rate(self, limit: CommandRecord) -> bool:
        """Whether a SET_LIMIT is about an account's fee rate in a contract."""
        return self._state.has_account_fees and limit.setting in OWN_RATES and limit.instrument in self._state.markets

    def _operate(self, command: CommandRecord, records: bytes) -> Iterator[None]:
        market = self._state.markets.get(command.instrument)
        reason = Reason.NONE
        if command.type == CommandType.SET_LIMIT and market and self._sets_own_rate(command):
            reason = yield from self._set_own_rate(market.contract, command, records)
        elif command.type == CommandType.SET_LIMIT:
            yield from self._set_limit(command, records)
        elif command.type == FuturesCommand.SET_EXEMPT:
            reason = self._set_exempt(command.account, is_exempt=command.is_exempt)
        elif market is None:
            reason = Reason.NOT_A_CONTRACT
        elif command.type == FuturesCommand.SET_MARK:
            reason = yield from self._set_mark(market, command.mark, command.replaced_mark)
        elif command.type == FuturesCommand.SET_FUNDING_RATE:
            reason = _set_funding_rate(market, command.funding_rate)
        elif command.type == CommandType.CANCEL_ALL:
            yield from self._cancel_for_operator(command, records)
        elif _is_rule_of_contracts(command.setting, command.value):
            yield from self._clearing.pass_on(records, KIND_RULES)
            yield from self._follow_mark(market)
        else:
            reason = Reason.NOT_FOR_CONTRACTS
        if reason:
            self._reports.reject(command, reason)

    def _set_limit(self, command: CommandRecord, records: bytes) -> Iterator[None]:
        yield from self._clearing.pass_on(records, KIND_RULES)
        if self._books.limit(command.account, Limit.BLOCKED):
            yield from self.orders.cancel_conditional(self._state.wallets[command.account].sorted_positions())

    def _set_own_rate(
        self, contract: Contract, command: CommandRecord, records: bytes
    ) -> Generator[None, None, Reason]:
        if command.value > MAX_FEE:
            return Reason.INVALID_LIMIT
        yield from self._clearing.pass_on(records, KIND_RULES)
        kept = self._books.position(command.account, contract.number)
        rates = (kept.maker_fee, kept.taker_fee) if kept else (None, None)
        contract.set_own_rates(command.account, *rates)
        wallet = self._state.wallet(command.account)
        if rates != (None, None):
            # The loader of a snapshot looks only for the rates of accounts that have a wallet.
            self._state.keep_wallet(wallet)
        self._state.note_exposure(wallet)
        return Reason.NONE

    def _cancel_for_operator(self, command: CommandRecord, records: bytes) -> Iterator[None]:
        yield from self._clearing.pass_on(records, KIND_RULES)
        if not command.flags:
            positions = dict.fromkeys(order.position for order in self._state.conditional_orders.values())
            yield from self.orders.cancel_conditional(positions, command.instrument, command.side)

    def _set_exempt(self, account: int, *, is_exempt: bool) -> Reason:
        state = self._state
        if not is_exempt and account == state.any_contract().terms.fund_account:
            return Reason.INVALID_LIMIT
        has_unvalued_position = any(
            each.lots and not each.contract.mark for each in state.wallet(account).positions.values()
        )
        if has_unvalued_position and not is_exempt:
            return Reason.NO_MARK
        wallet = state.keep_wallet(state.wallet(account))
        if wallet.is_exempt != is_exempt:
            for position in wallet.positions.values():
                position.has_margin_call = False
        wallet.is_exempt = is_exempt
        state.changed.add(account)
        restrictions.note_forbidden(state, wallet)
        return Reason.NONE

    def _set_mark(self, market: ContractMarket, mark: int, replaced_mark: int) -> Generator[None, None, Reason]:
        if not 0 <= mark <= market.contract.highest_mark:
            return Reason.PRICE_OUT_OF_LIMITS
        has_other_pin = replaced_mark and market.contract.pinned_mark not in (0, replaced_mark)
        if has_other_pin and self._state.is_fair:
            return Reason.NONE
        if mark and not market.contract.is_pinned:
            # Resting orders have no alarms without a mark, or while it is the last price.
            for wallet in self._state.wallets.values():
                self._state.note_exposure(wallet)
                yield
        market.contract.set_mark(mark)
        restrictions.note_frozen(self._state)
        self._state.moved.add(market.contract.number)
        yield from self._follow_mark(market)
        return Reason.NONE

    def _follow_mark(self, market: ContractMarket) -> Iterator[None]:
        # An order that triggered during a halt would be rejected, and leave its position without a stop.
        if self._books.rule(market.contract.number, Rule.PHASE) == Phase.CONTINUOUS:
            yield from self._state.follow_mark(market)


def _set_funding_rate(market: ContractMarket, rate: int) -> Reason:
    if abs(rate) > MAX_FUNDING_RATE:
        return Reason.INVALID_RULE
    market.contract.funding_rate = rate
    return Reason.NONE


def _is_rule_of_contracts(rule: int, value: int) -> bool:
    if rule == Rule.PHASE:
        return value in _PHASES_OF_CONTRACTS
    # To remove a rule that a contract cannot have changes nothing.
    return rule in _RULES_OF_CONTRACTS or not value


def _reason_of_gateway(command: CommandRecord) -> Reason:
    """What a gateway or the grants have found."""
    is_known = command.invalid in GATEWAY_REASONS or command.invalid == Reason.ACCOUNT_NOT_GRANTED
    return Reason(command.invalid) if is_known else Reason.UNKNOWN_COMMAND
