"""The rules of futures: positions and wallets add up, and margin is required when it is due, and only then.

The machine without restarts, by which nodes are judged otherwise, would make the same mistakes as they do.  Here, what
is right is worked out from the operator's commands and from the reports, without the arithmetic of the clearing house.
"""

from collections import defaultdict
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Final, NamedTuple

from matchengine.exchange.codec import CommandRecord, answer_header, batch_header, unpack_batch
from matchengine.exchange.full_reports import FullReport, FuturesPart
from matchengine.exchange.futures.audit import FuturesAudit
from matchengine.exchange.futures.contracts import DEFAULT_FUNDING_RATE, WHOLE_FUNDING_RATE, Bracket
from matchengine.exchange.futures.state import State
from matchengine.exchange.instruments import Instrument
from matchengine.exchange.layout import KIND_RULES
from matchengine.exchange.queries import Asset
from matchengine.exchange.types import (
    WHOLE_RATE,
    ExecType,
    FuturesCommand,
    FuturesEvent,
    FuturesFlag,
    OrdType,
    Reason,
    Side,
    TimeInForce,
)
from matchengine.replication.raft.types import Entry
from matchengine.testing.simulator.checkers import Checker
from matchengine.testing.simulator.context import Context
from matchengine.testing.simulator.executions import Executions
from matchengine.testing.simulator.invariants import Seen
from matchengine.testing.simulator.listing_rules import last_reports
from matchengine.testing.simulator.market_operator import FUND
from matchengine.testing.simulator.money_rules import audited
from matchengine.testing.simulator.oracle import Oracle
from matchengine.testing.simulator.simulated_process import SimulatedProcess
from matchengine.venue.exchange_machine import RecordedExchange

_OUTSIDE_THE_BOOK: Final = FuturesFlag.CONDITIONAL | FuturesFlag.LIQUIDATION


class _Batch(NamedTuple):
    """A batch that a node has just executed, and its clearing house now."""

    data: bytes
    answer: bytes
    reports: Sequence[FullReport]
    state: State


class _FuturesChecker(Checker):
    """Reads each batch once, in the order of the log, if the cluster trades contracts."""

    def __init__(self, context: Context, seen: Seen, oracle: Oracle) -> None:
        super().__init__(context, seen, oracle)
        self._executions = Executions()

    def executed(self, process: SimulatedProcess, entry: Entry, answer: bytes) -> None:
        """See :class:`Checker`."""
        if not self.context.has_futures or not self._executions.add(process, entry):
            return
        # Some node has executed every entry before, so this is the first time in the order of the log.
        exchange = process.user
        assert isinstance(exchange, RecordedExchange)
        engine = exchange.engine
        if engine.futures.markets:
            self._read(process, _Batch(entry.data, answer, last_reports(exchange, entry), engine.futures))

    def _read(self, process: SimulatedProcess, batch: _Batch) -> None:
        raise NotImplementedError


class AuditedFutures(_FuturesChecker):
    """The checks of :class:`FuturesAudit` hold after every batch, and nodes have what the reports add up to."""

    name = "futures"

    def __init__(self, context: Context, seen: Seen, oracle: Oracle) -> None:
        super().__init__(context, seen, oracle)
        self._instruments: dict[int, Instrument] = {}
        self._assets: dict[int, Asset] = {}
        self._audit = FuturesAudit(self._instruments.get, self._assets.get)

    def _read(self, process: SimulatedProcess, batch: _Batch) -> None:
        for number, market in batch.state.markets.items():
            self._instruments[number] = market.contract.instrument
            self._assets[market.contract.asset.number] = market.contract.asset
        with audited(self, process):
            self._audit.feed(batch.reports)
            self._audit.compare(batch.state)
        for report in batch.reports:
            if what := _counted_as(report):
                self.context.count(f"futures: {what}")

    def settled(self, process: SimulatedProcess) -> None:
        """See :class:`Checker`."""
        if self.context.has_futures and isinstance(process.user, RecordedExchange):
            with audited(self, process):
                self._audit.compare(process.user.engine.futures)
            process.user.engine.check()


def _counted_as(report: FullReport) -> str:
    """What a report shows that a run has reached, or ""."""
    part = report.futures
    if part is None:
        return "commands without margin" if report.reason == Reason.INSUFFICIENT_MARGIN else ""
    if report.exec_type == ExecType.MOVEMENT:
        return FuturesEvent(report.ord_status).name.lower()
    if report.exec_type == ExecType.TRIGGERED:
        return "triggers"
    if report.reason == Reason.NOTHING_TO_REDUCE and not part.flags & FuturesFlag.CONDITIONAL:
        return "reduce-only cuts"
    if report.exec_type != ExecType.TRADE or report.account == FUND:
        return ""
    if part.flags & FuturesFlag.LIQUIDATION:
        return "isolated liquidations" if part.flags & FuturesFlag.ISOLATED else "cross liquidations"
    return "reduce-only fills" if part.flags & FuturesFlag.REDUCE_ONLY else "fills"


# --- margin --------------------------------------------------------------------------------


@dataclass
class _Contract:
    """``unit`` is the amount that one tick times one lot is worth; ``orders`` has the last report of each open one."""

    unit: int
    marks_per_tick: int
    brackets: Sequence[Bracket] = ()
    last_price: int = 0
    mark: int = 0
    is_pinned: bool = False
    has_fixed_marks: bool = False
    funding_rate: int = DEFAULT_FUNDING_RATE
    orders: dict[int, FullReport] = field(default_factory=dict)

    def follow_last_price(self) -> None:
        """Below the level FIXED_MARKS, a mark that is not pinned is the last price."""
        if not (self.is_pinned or self.has_fixed_marks):
            self.mark = self.last_price * self.marks_per_tick

    def value(self, lots: int) -> int:
        return _cut(lots * self.mark * self.unit, self.marks_per_tick)

    def maintenance_margin(self, lots: int) -> int:
        """Each part of the notional counts at the rate of its own bracket, as income does for a tax."""
        rest = abs(self.value(lots))
        margin = floor = 0
        for bracket in self.brackets[:-1]:
            within = min(rest, bracket.cap - floor)
            margin += within * bracket.maintenance_rate
            rest -= within
            floor = bracket.cap
        return (margin + rest * self.brackets[-1].maintenance_rate) // WHOLE_RATE


@dataclass(eq=False)
class _Position:
    """``told`` is from its last report; ``orders`` are as those of its contract."""

    contract: _Contract
    told: FuturesPart
    leverage: int
    orders: dict[int, FullReport] = field(default_factory=dict)

    @property
    def is_isolated(self) -> bool:
        return bool(self.told.flags & FuturesFlag.ISOLATED)

    def closable(self, side: int) -> int:
        return max(-self.told.position if side == Side.BUY else self.told.position, 0)

    def profit(self) -> int:
        contract = self.contract
        exact = self.told.position * contract.mark * contract.unit - self.told.cost * contract.marks_per_tick
        return _cut(exact, contract.marks_per_tick)

    def initial_margin(self, side: int = 0, value: int = 0) -> int:
        """With a further order of this side and value."""
        worth = defaultdict[int, int](int, {side: value})
        for order in self.orders.values():
            assert order.futures is not None
            if not order.futures.flags & FuturesFlag.REDUCE_ONLY:
                worth[order.side] += order.price * order.leaves_qty * self.contract.unit
        notional = self.contract.value(self.told.position)
        return self.margin_for(max(abs(notional + worth[Side.BUY]), abs(notional - worth[Side.SELL])))

    def margin_for(self, exposure: int) -> int:
        return (exposure + self.leverage - 1) // self.leverage


@dataclass
class _Account:
    """``positions`` are by contract and position side."""

    cross_wallet: int = 0
    positions: dict[tuple[int, int], _Position] = field(default_factory=dict)

    def available(self) -> int:
        amount = self.cross_wallet
        for each in self.positions.values():
            position_margin = each.margin_for(abs(each.contract.value(each.told.position)))
            amount += position_margin if each.is_isolated else each.profit()
            amount -= each.initial_margin()
        return max(amount, 0)

    def group_of(self, position: _Position) -> list[_Position]:
        """The open positions that share their equity with an open one."""
        if position.is_isolated:
            return [position]
        return [each for each in self.positions.values() if each.told.position and not each.is_isolated]

    def above_maintenance(self, position: _Position) -> int:
        """The equity of an open position's group, minus its maintenance margin."""
        amount = position.told.isolated_wallet if position.is_isolated else self.cross_wallet
        for each in self.group_of(position):
            amount += each.profit() - each.contract.maintenance_margin(each.told.position)
        return amount


class RequiredMargin(_FuturesChecker):
    """After a batch, every position is above its maintenance margin, and none that was has been liquidated.

    No order opens, and no transfer leaves, beyond the available amount; an order that closes at once needs no margin.
    Funding is paid at its rate.
    """

    name = "margin"

    def __init__(self, context: Context, seen: Seen, oracle: Oracle) -> None:
        super().__init__(context, seen, oracle)
        self._contracts: dict[int, _Contract] = {}
        self._accounts = defaultdict[int, _Account](_Account)
        self._exempt = {FUND}
        #: The positions of a group whose liquidation has begun.
        self._doomed: set[_Position] = set()

    def _read(self, process: SimulatedProcess, batch: _Batch) -> None:
        for number, market in batch.state.markets.items():
            listed = market.contract
            contract = self._contracts.setdefault(number, _Contract(listed.unit, listed.marks_per_tick))
            # The desk never lowers the rates, so a liquidation that was due just before a listing is also due after it.
            contract.brackets = listed.terms.brackets
            contract.has_fixed_marks = batch.state.has_fixed_marks
        has_rules = batch_header(batch.data).kind == KIND_RULES
        by_time = _count_by_time(batch) if has_rules else 0
        for report in batch.reports[:by_time]:
            self._follow(process, report)
        if has_rules:
            self._operate(unpack_batch(batch.data))
        for report in batch.reports[by_time:]:
            self._follow(process, report)
        for number, account in self._accounts.items():
            for position in account.positions.values():
                needs_margin = position.told.position and number not in self._exempt
                if needs_margin and (above := account.above_maintenance(position)) <= 0:
                    self.broken(f"at {process.id}, account {number} is left {-above} below its maintenance margin")

    def _operate(self, commands: Sequence[CommandRecord]) -> None:
        for command in commands:
            if command.type == FuturesCommand.SET_MARK:
                contract = self._contracts[command.instrument]
                contract.mark = command.mark or contract.mark
                contract.is_pinned = bool(command.mark)
                contract.follow_last_price()
            elif command.type == FuturesCommand.SET_FUNDING_RATE:
                self._contracts[command.instrument].funding_rate = command.funding_rate
            elif command.type == FuturesCommand.SET_EXEMPT and command.is_exempt:
                self._exempt.add(command.account)
            elif command.type == FuturesCommand.SET_EXEMPT:
                self._exempt.discard(command.account)

    def _follow(self, process: SimulatedProcess, report: FullReport) -> None:
        part = report.futures
        if part is None:
            return
        account = self._accounts[report.account]
        if report.instrument:
            fault = self._follow_position(account, report, part)
        else:
            is_transfer = report.ord_status == FuturesEvent.TRANSFER
            is_too_much = is_transfer and -part.amount > account.available()
            fault = f"takes {-part.amount} out, with {account.available()} available" if is_too_much else ""
        if fault:
            self.broken(f"at {process.id}, in its report {report.sequence}, account {report.account} {fault}")
        account.cross_wallet = part.cross_wallet

    def _follow_position(self, account: _Account, report: FullReport, part: FuturesPart) -> str:
        """Learn from a report in a contract; returns what is wrong with it, or ""."""
        contract = self._contracts[report.instrument]
        place = report.instrument, part.position_side
        position = account.positions.setdefault(place, _Position(contract, part, part.leverage))
        position.told = part
        for each in account.positions.values():
            if each.contract is contract:
                each.leverage = part.leverage
        if report.exec_type == ExecType.MOVEMENT:
            return _fault_of_funding(contract, part) if report.ord_status == FuturesEvent.FUNDING else ""
        if part.flags & _OUTSIDE_THE_BOOK:
            is_liquidation = part.flags & FuturesFlag.LIQUIDATION and report.exec_type == ExecType.NEW
            return self._fault_of_liquidation(report.account, position) if is_liquidation else ""
        if report.exec_type == ExecType.TRADE:
            contract.last_price = report.last_px
            contract.follow_last_price()
        before = position.orders.pop(report.order_id, None)
        contract.orders.pop(report.order_id, None)
        only_lowers = before is not None and before.price == report.price and before.leaves_qty >= report.leaves_qty
        needs_margin = not part.flags & FuturesFlag.REDUCE_ONLY and report.account not in self._exempt
        is_exit = _closes_at_once(position, report)
        is_checked = needs_margin and report.leaves_qty and not (only_lowers or is_exit)
        fault = _fault_of_order(account, position, report) if is_checked else ""
        if report.leaves_qty:
            position.orders[report.order_id] = contract.orders[report.order_id] = report
        return fault

    def _fault_of_liquidation(self, number: int, position: _Position) -> str:
        account = self._accounts[number]
        if number == FUND:
            return ""
        if number in self._exempt:
            return "is liquidated, although it is exempt"
        if position not in self._doomed:
            if (above := account.above_maintenance(position)) > 0:
                return f"is liquidated {above} above its maintenance margin"
            self._doomed.update(account.group_of(position))
        self._doomed.remove(position)
        return ""


def _count_by_time(batch: _Batch) -> int:
    """How many reports of a batch of rules precede the first one in its answer, which has none about money."""
    places = [at for at, report in enumerate(batch.reports) if report.exec_type != ExecType.MOVEMENT]
    answered = answer_header(batch.answer).count
    return places[-answered] if answered else len(batch.reports)


def _fault_of_funding(contract: _Contract, part: FuturesPart) -> str:
    due = -_cut(contract.value(part.position) * contract.funding_rate, WHOLE_FUNDING_RATE)
    return "" if part.amount == due else f"gets {part.amount} of funding, not {due}"


def _closes_at_once(position: _Position, order: FullReport) -> bool:
    """A limit order that lacks margin has to become IOC, so an order that can rest is never excused."""
    is_immediate = order.ord_type == OrdType.MARKET or order.time_in_force in (TimeInForce.IOC, TimeInForce.FOK)
    return is_immediate and order.leaves_qty <= position.closable(order.side)


def _fault_of_order(account: _Account, position: _Position, order: FullReport) -> str:
    """A market order counts with the least that the clearing house may assume for it."""
    contract = position.contract
    sign = 1 if order.side == Side.BUY else -1
    ahead = sum(each.leaves_qty for each in position.orders.values() if each.side == order.side)
    if order.leaves_qty <= position.closable(order.side) - ahead:
        return ""
    at_mark = contract.value(order.leaves_qty)
    if order.ord_type != OrdType.MARKET:
        value = order.price * order.leaves_qty * contract.unit
    elif order.side == Side.BUY:
        best_ask = min((each.price for each in contract.orders.values() if each.side == Side.SELL), default=0)
        value = best_ask * order.leaves_qty * contract.unit
    else:
        value = at_mark
    open_loss = max(sign * (value - at_mark), 0) if contract.mark else 0
    needed = position.initial_margin(order.side, value) - position.initial_margin() + open_loss
    available = account.available()
    return f"opens an order that needs {needed}, with {available} available" if needed > available else ""


def _cut(dividend: int, divisor: int) -> int:
    return abs(dividend) // divisor * (1 if dividend > 0 else -1)
