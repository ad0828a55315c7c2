"""An independent ledger of futures, which checks the journal against docs/reference/futures.md.

It reads each batch, works out which reports have to follow, and takes them from the journal one by one.  It accepts
as given only the matching: who traded with whom, and what the time in force or self-trade prevention removed.  Where
several things are due and the manual does not rank them, the journal may choose.

Rules of this file.  It shares no code with the clearing house, and follows the manual and not the source.  It knows the
commands of ``futures_tools.random_history``.
"""

import struct
from collections import Counter, deque
from dataclasses import replace
from fractions import Fraction
from functools import partial
from itertools import islice

import ledger_checks as checks
import ledger_stakes as stakes
from ledger_accounts import ONE, Account, Bracket, Contract, Order, Stop, cut

from matchengine.exchange import layout
from matchengine.exchange.codec import AMOUNT_DECIMALS, Attributes, FuturesTerms, batch_header, shortfall, unpack_batch
from matchengine.exchange.full_reports import SELF_TRADE_BITS
from matchengine.exchange.money_codec import unpack_asset, unpack_freeze, unpack_funding
from matchengine.exchange.types import (
    AttributeFlag,
    CommandType,
    ExecType,
    FuturesCommand,
    FuturesEvent,
    FuturesFlag,
    Limit,
    OrdType,
    Phase,
    PositionSide,
    Reason,
    Rule,
    Side,
    TimeInForce,
)

AN_HOUR = 3600 * 10**9
#: asset, fund, fee account, maker fee, taker fee, funding hours, number of brackets, minimum notional
TERMS = struct.Struct("<5IBB2x16s")
#: cap, maximum leverage, maintenance rate
BRACKET = struct.Struct("<16sII")
REJECTIONS = (ExecType.REJECTED, ExecType.CANCEL_REJECTED)
#: With these the books remove all or part of an order while they match.
MATCHING_REASONS = frozenset(
    {Reason.IOC_REMAINDER, Reason.MARKET_REMAINDER, Reason.FOK_UNFILLED, Reason.SELF_TRADE_PREVENTED}
)


class DisagreementError(AssertionError):
    """The journal differs from what the manual says."""


class Ledger:
    """``counts`` has how often each thing has happened."""

    def __init__(self):
        self.accounts = {}
        self.contracts = {}
        self.counts = Counter()
        self._fund = None
        self._decimals = 0
        self._instruments = 0
        self._time = 0
        self._net_transfers = 0
        self._journal = deque()

    def account(self, number):
        if number not in self.accounts:
            self.accounts[number] = Account(number)
        return self.accounts[number]

    def transferable(self, account):
        """The withdrawable amount for a transfer, and as it is shown."""
        return min(account.withdrawable, self._net_transfers)

    def check(self, batch, time, reports):
        """Book a batch, and raise DisagreementError unless these are its full reports."""
        self._time = time
        self._journal = deque(filter(self._is_about_futures, reports))
        self._settle()
        kind = batch_header(batch).kind
        body = batch[layout.BATCH_HEADER.size :]
        if kind == layout.KIND_ASSET:
            _, self._decimals = unpack_asset(body)
        elif kind == layout.KIND_FUNDING:
            for deposit in unpack_funding(body):
                self.account(deposit.account).spot += deposit.amount
        elif kind == layout.KIND_FREEZE:
            number, is_frozen = unpack_freeze(body)
            self.account(number).is_frozen = is_frozen
            self._settle()
        elif kind == layout.KIND_CONTRACT:
            self._list(body)
        elif kind == layout.KIND_INSTRUMENT:
            self._instruments += 1
        else:
            for command in unpack_batch(batch):
                self._execute(command, is_operator=kind == layout.KIND_RULES)
                self._settle()
        if self._journal:
            raise DisagreementError(f"nothing explains {self._journal[0]}")
        positions = [each for account in self.accounts.values() for each in account.positions.values()]
        money = sum(account.wallet for account in self.accounts.values()) - sum(each.cost for each in positions)
        if money != self._net_transfers:
            raise DisagreementError(f"the wallets minus the costs are {money}, and not {self._net_transfers}")

    # --- the journal -----------------------------------------------------------------------

    def _is_about_futures(self, report):
        if report.exec_type in REJECTIONS:
            is_spot = report.instrument and report.instrument not in self.contracts
            return not is_spot and report.reason != Reason.UNKNOWN_ORDER
        return report.futures is not None

    def _peek(self, expected):
        if not self._journal:
            raise DisagreementError(f"the journal lacks {expected}")
        return self._journal[0]

    def _take(self, **fields):
        report = self._peek(fields)
        _compare(report, report, fields)
        return self._journal.popleft()

    def _take_state(self, account, position=None, *, amount=0, fee=0, **fields):
        """Take the next report, which must have these fields and the state of this account and position."""
        report = self._take(account=account.number, **fields)
        state = {"amount": amount, "fee": fee, "wallet": account.wallet, "cross_wallet": account.cross}
        if position is not None:
            _compare(report, report, {"instrument": position.contract.number})
            state |= {
                "position_side": position.side,
                "leverage": position.leverage,
                "mark": position.contract.mark,
                "position": position.lots,
                "cost": position.cost,
                "break_even_cost": position.break_even_cost,
                "isolated_wallet": position.wallet,
                "unrealized_profit": position.profit,
                "realized_profit": position.realized,
            }
        _compare(report, report.futures, state)
        return report

    def _take_event(self, event, account, position=None, amount=0):
        self._take_state(account, position, amount=amount, exec_type=ExecType.MOVEMENT, ord_status=event)

    def _take_order(self, exec_type, order, **fields):
        """Take a report about an order, and forget the order if nothing of it is open."""
        position = order.position
        if order.order_id:
            fields["order_id"] = order.order_id
        if not order.leaves:
            position.orders.pop(order.order_id, None)
            position.contract.orders.pop(order.order_id, None)
        fields |= {"side": order.side, "price": order.price // position.contract.tick}
        fields |= {"leaves_qty": order.leaves, "cum_qty": order.filled}
        return self._take_state(position.account, position, exec_type=exec_type, **fields)

    def _end(self, order, exec_type, reason=Reason.NONE):
        order.leaves = 0
        return self._take_order(exec_type, order, reason=reason)

    def _end_all(self, orders, reason=Reason.NONE):
        by_id = {order.order_id: order for order in orders}
        while by_id:
            report = self._peek(f"the cancellation of the orders {[*by_id]}")
            if report.order_id not in by_id:
                raise DisagreementError(f"the orders {[*by_id]} must be cancelled before {report}")
            order = by_id.pop(report.order_id)
            expires = order.stop is not None and reason == Reason.LIQUIDATED
            self._end(order, ExecType.EXPIRED if expires else ExecType.CANCELED, reason)

    def _is_refused(self, reasons):
        """Take the rejection of a command, if there are reasons for one."""
        if not reasons:
            return False
        report = self._take()
        is_justified = report.exec_type in REJECTIONS and report.reason in reasons
        if not is_justified or shortfall(report) != reasons[report.reason]:
            raise DisagreementError(f"expected a rejection for {reasons}, not {shortfall(report)} in {report}")
        self.counts["rejections"] += 1
        self.counts[Reason(report.reason).name] += 1
        return True

    # --- commands --------------------------------------------------------------------------

    def _list(self, body):
        _, fund, fee_account, maker_fee, taker_fee, hours, count, minimum = TERMS.unpack_from(body)
        end = TERMS.size + count * BRACKET.size
        rows = BRACKET.iter_unpack(body[TERMS.size : end])
        price_decimals, quantity_decimals, _, _, tick, lot = layout.INSTRUMENT.unpack_from(body, end)
        self._instruments += 1
        number = self._instruments
        self._fund = self.account(fund)
        self._fund.is_exempt = True
        self.contracts[number] = Contract(
            number,
            tick=tick * ONE // 10**price_decimals,
            worth=Fraction(lot * 10**self._decimals, 10**quantity_decimals * ONE),
            maker_fee=maker_fee,
            taker_fee=taker_fee,
            fee_account=fee_account,
            min_notional=int.from_bytes(minimum, "little"),
            brackets=[Bracket(int.from_bytes(cap, "little"), leverage, rate) for cap, leverage, rate in rows],
            funding_interval=hours * AN_HOUR,
            next_funding=self._next_multiple(hours * AN_HOUR),
        )

    def _next_multiple(self, interval):
        return (self._time // interval + 1) * interval

    def _execute(self, command, *, is_operator):
        account = self.account(command.account)
        contract = self.contracts.get(command.instrument)
        if is_operator:
            self._operate(command, account, contract)
        elif command.type == CommandType.NEW:
            if contract is not None:
                self._enter(command, account, contract)
        elif command.type == CommandType.CANCEL_ALL:
            self._cancel_all(command, account)
        elif command.type in (CommandType.CANCEL, CommandType.REDUCE, CommandType.REPLACE):
            self._amend(command, account)
        elif command.type in (FuturesCommand.TRANSFER, FuturesCommand.MOVE_MARGIN):
            self._move(command, account, contract)
        else:
            self._set(command, account, contract)

    def _operate(self, command, account, contract):
        value = command.price
        match command.type, command.side:
            case FuturesCommand.SET_EXEMPT, _:
                account.is_exempt = bool(value)
            case FuturesCommand.SET_FUNDING_RATE, _:
                contract.funding_rate = value
            case FuturesCommand.SET_MARK, _:
                contract.is_pinned = bool(value)
                contract.mark = value or contract.mark
                _follow(contract)
            case CommandType.SET_RULE, Rule.PHASE:
                contract.is_halted = value == Phase.HALTED
                _follow(contract)
            case CommandType.CANCEL_ALL, _:
                self._end_all(contract.orders.values())
            case CommandType.SET_LIMIT, Limit.BLOCKED:
                if value:
                    self._end_all(account.orders())
            case _:
                raise NotImplementedError(command)

    def _set(self, command, account, contract):
        value = command.price
        positions = account.positions_in(contract)
        if command.type == FuturesCommand.SET_LEVERAGE:
            if not self._is_refused(checks.leverage_refusals(account, contract, value)):
                account.leverages[contract] = value
                self._take_event(FuturesEvent.LEVERAGE, account)
        elif command.type == FuturesCommand.SET_MARGIN_TYPE:
            is_unchanged = value == (contract in account.isolated)
            if not self._is_refused(checks.switch_refusals(positions, is_unchanged=is_unchanged)):
                account.isolated ^= {contract}
                self._take_event(FuturesEvent.MARGIN_TYPE, account)
        else:
            reasons = checks.switch_refusals(positions, is_unchanged=value == account.is_hedged)
            if value and account is self._fund:
                reasons[Reason.WRONG_POSITION_SIDE] = None
            if not self._is_refused(reasons):
                account.is_hedged = bool(value)
                self._take_event(FuturesEvent.POSITION_MODE, account)

    def _move(self, command, account, contract):
        amount = (command.price * 10**AMOUNT_DECIMALS + command.quantity) // 10 ** (AMOUNT_DECIMALS - self._decimals)
        if command.type == FuturesCommand.TRANSFER:
            if not self._is_refused(checks.movement_refusals(amount, account.spot, self.transferable(account))):
                account.spot -= amount
                account.cross += amount
                self._net_transfers += amount
                self._take_event(FuturesEvent.TRANSFER, account, amount=amount)
            return
        position = account.position(contract, command.side)
        reasons = checks.movement_refusals(amount, account.withdrawable, position.removable)
        if not (position.is_isolated and position.lots):
            reasons = {Reason.NOT_ISOLATED: None}
        if not self._is_refused(reasons):
            self._move_margin(position, amount)

    def _move_margin(self, position, amount):
        position.account.cross -= amount
        position.wallet += amount
        self._take_event(FuturesEvent.MARGIN_MOVED, position.account, position, amount)

    def _cancel_all(self, command, account):
        scope = command.futures.flags if command.futures else 0
        orders = [order for order in account.orders() if command.instrument in (0, order.position.contract.number)]
        if scope:
            orders = [order for order in orders if (order.stop is None) == (scope == FuturesFlag.ONLY_BOOK)]
        self._end_all(orders)

    def _amend(self, command, account):
        order_id = command.conditions.order_id if command.conditions else 0
        if order_id:
            named = [order for order in account.orders() if order.order_id == order_id]
        else:
            named = [order for order in account.orders() if order.cl_ord_id == command.orig_cl_ord_id]
        if not named:
            return
        (order,) = named
        if command.type == CommandType.CANCEL:
            self._end(order, ExecType.CANCELED)
        elif order.stop is not None:
            self._is_refused({Reason.NOT_FOR_CONTRACTS: None})
        elif command.type == CommandType.REPLACE:
            self._replace(order, command.price * order.position.contract.tick, max(command.quantity - order.filled, 0))
        elif command.quantity < order.leaves:
            self._replace(order, order.price, order.leaves - command.quantity)
        else:
            self._end(order, ExecType.CANCELED, Reason.REDUCED_TO_ZERO)

    def _replace(self, order, price, leaves):
        # With a new price it is no reduction, even if nothing would be left.
        if not leaves and price != order.price and order.position.contract.is_halted:
            self._is_refused({Reason.NOT_IN_THIS_PHASE: None})
            return
        if not leaves or (price == order.price and leaves <= order.leaves):
            order.leaves = leaves
            self._take_order(ExecType.REPLACED, order)
            return
        amended = replace(order, price=price, leaves=leaves, may_self_trade=True)
        if not self._is_refused(checks.amendment_refusals(order, amended)):
            self._admit(amended, ExecType.REPLACED)

    def _enter(self, command, account, contract):
        terms = command.futures or FuturesTerms()
        attributes = command.attributes or Attributes()
        position = account.position(contract, terms.position_side)
        price = command.price * contract.tick
        order = Order(
            position, command.side, price, command.quantity, terms.flags, command.cl_ord_id, attributes.expire_time
        )
        order.is_immediate = not price or command.time_in_force in (TimeInForce.IOC, TimeInForce.FOK)
        order.may_self_trade = not command.flags & SELF_TRADE_BITS
        if command.ord_type in (OrdType.STOP, OrdType.STOP_LIMIT):
            order.stop = _stop_of(order, attributes)
        if terms.flags & FuturesFlag.CLOSE_POSITION:
            order.leaves = 1
        if not self._is_refused(checks.order_refusals(order)):
            self._admit(order, ExecType.NEW)

    # --- orders that trade -----------------------------------------------------------------

    def _admit(self, order, exec_type):
        """Put an accepted order behind all others, and book what the books then do with it."""
        may_be_cut = exec_type == ExecType.NEW and order.is_reduce_only and order.stop is None
        if may_be_cut and order.leaves > order.reducible():
            order.leaves = order.reducible()
            self.counts["cuts on entry"] += 1
        report = self._take_order(exec_type, order, cl_ord_id=order.cl_ord_id)
        if order.closes_at_once() and checks.becomes_ioc(order):
            _compare(report, report, {"time_in_force": TimeInForce.IOC})
            self.counts["exits that become IOC"] += 1
        elif not order.is_immediate and report.time_in_force == TimeInForce.IOC:
            raise DisagreementError(f"an order that may rest has become IOC in {report}")
        order.order_id = report.order_id
        contract = order.position.contract
        for orders in contract.orders, order.position.orders:
            orders.pop(order.order_id, None)
            orders[order.order_id] = order
        if order.stop is None:
            self._match(order)

    def _match(self, order):
        contract = order.position.contract
        budget = stakes.Budget(order)
        traders = {}
        fees = 0
        while self._journal:
            report = self._journal[0]
            if report.exec_type == ExecType.TRADE:
                price = report.last_px * contract.tick
                if not budget.allows(price):
                    raise DisagreementError(f"an order trades beyond its bankruptcy price in {report}")
                traders |= {fill.account: self.account(fill.account) for fill in islice(self._journal, 2)}
                fees += self._trade(order, report.last_qty, price)
            elif report.reason in MATCHING_REASONS and report.order_id in contract.orders:
                removed = contract.orders[report.order_id]
                removed.leaves = report.leaves_qty
                self._take_order(report.exec_type, removed)
            else:
                break
        if budget.stops_the_order() and budget.ends_at_the_bound():
            self._end(order, ExecType.CANCELED, Reason.BEYOND_COLLAR)
        elif budget.stops_the_order():
            self._end(order, ExecType.CANCELED, Reason.INSUFFICIENT_FUNDS)
            self.counts["stops at the bankruptcy price"] += 1
        if fees:
            collector = self.account(contract.fee_account)
            collector.cross += fees
            self._take_event(FuturesEvent.FEE, collector, amount=fees)
        for account in traders.values():
            if contract in account.isolated and stakes.must_pay(account, contract):
                self._make_up_debts(account, contract)

    def _make_up_debts(self, account, contract):
        held = sorted((each for each in account.positions_in(contract) if each.lots), key=_name)
        for position in held:
            if (debt := -stakes.equity(position)) > 0:
                self._move_margin(position, debt)
                self.counts["isolated debts made up"] += 1
        for position in held:
            if (debt := min(-stakes.cross_equity(account), stakes.equity(position))) > 0:
                self._move_margin(position, -debt)
                self.counts["cross debts made up"] += 1

    def _trade(self, taker, lots, price):
        """Book both fills of a trade, and return their fees."""
        contract = taker.position.contract
        contract.last = price
        fees = self._fill(taker, lots, price, contract.taker_fee)
        maker = contract.orders.get(self._peek("the maker's fill").order_id)
        if maker is None:
            raise DisagreementError(f"no open order has {self._journal[0]}")
        fees += self._fill(maker, lots, price, contract.maker_fee)
        self.counts["fills"] += 2
        _follow(contract)
        return fees

    def _fill(self, order, lots, price, fee_rate):
        if order.is_reduce_only and lots > order.opposed:
            raise DisagreementError(f"a reduce-only order opens a position in {self._journal[0]}")
        profit, fee = order.position.fill(order.sign * lots, price, fee_rate)
        order.leaves -= lots
        order.filled += lots
        ticks = price // order.position.contract.tick
        self._take_order(ExecType.TRADE, order, amount=profit, fee=fee, last_qty=lots, last_px=ticks)
        return fee

    # --- what the exchange does by itself --------------------------------------------------

    def _settle(self):
        """Take reports until nothing is due.  Conditional orders trigger only when nothing else is."""
        while (
            duties := (self._timers() | self._forbidden() | self._cuts() | self._unpayable() | self._risks())
            or self._triggers()
        ):
            report = self._peek([*duties])
            subjects = [subject for subject in _subjects(report) if subject in duties]
            if not subjects:
                raise DisagreementError(f"one of {[*duties]} is due before {report}")
            duties[subjects[0]]()

    def _orders(self):
        return [order for contract in self.contracts.values() for order in contract.orders.values()]

    def _timers(self):
        duties = {}
        for contract in self.contracts.values():
            if contract.next_funding <= self._time:
                if self._held(contract):
                    duties["funding", contract.number] = partial(self._pay_funding, contract)
                else:
                    contract.next_funding = self._next_multiple(contract.funding_interval)
        for order in self._orders():
            if 0 < order.expire_time <= self._time:
                duties["order", order.order_id, Reason.NONE] = partial(self._end, order, ExecType.EXPIRED)
        return duties

    def _held(self, contract):
        return [each for account in self.accounts.values() for each in account.positions_in(contract) if each.lots]

    def _pay_funding(self, contract):
        contract.next_funding = self._next_multiple(contract.funding_interval)
        unpaid = {(position.account.number, position.side): position for position in self._held(contract)}
        rest = 0
        while unpaid:
            report = self._peek(f"the funding of {[*unpaid]}")
            position = unpaid.pop((report.account, report.futures and report.futures.position_side), None)
            if position is None:
                raise DisagreementError(f"the funding of {[*unpaid]} is due before {report}")
            paid = cut(position.notional * contract.funding_rate, ONE)
            rest += paid
            if position.is_isolated:
                position.wallet -= paid
            else:
                position.account.cross -= paid
            self._take_event(FuturesEvent.FUNDING, position.account, position, -paid)
            self.counts["funding payments"] += 1
        if rest:
            self._fund.cross += rest
            self._take_event(FuturesEvent.FUNDING, self._fund, amount=rest)

    def _forbidden(self):
        duties = {}
        for position, side in {(order.position, order.side) for order in self._orders()}:
            if position.account.is_frozen and (order := stakes.next_forbidden(position, side)):
                duties["order", order.order_id, Reason.ACCOUNT_FROZEN] = partial(self._cancel_forbidden, order)
        return duties

    def _cancel_forbidden(self, order):
        self._end(order, ExecType.CANCELED, Reason.ACCOUNT_FROZEN)
        self.counts["orders of frozen accounts"] += 1

    def _cuts(self):
        duties = {}
        for order in self._orders():
            if order.stop is None:
                if order.is_reduce_only and order.leaves > order.reducible():
                    duties["order", order.order_id, Reason.NOTHING_TO_REDUCE] = partial(self._cut, order)
            elif order.flags & FuturesFlag.ENDS_WITH_POSITION and order.stop.is_orphaned:
                duties["order", order.order_id, Reason.POSITION_CLOSED] = partial(self._end_with_position, order)
        return duties

    def _cut(self, order):
        order.leaves = order.reducible()
        self._take_order(ExecType.REPLACED if order.leaves else ExecType.CANCELED, order)
        self.counts["cuts in the book"] += 1

    def _end_with_position(self, order):
        self._end(order, ExecType.EXPIRED, Reason.POSITION_CLOSED)
        self.counts["ends with the position"] += 1

    def _unpayable(self):
        duties = {}
        quoted = {(order.position.account, order.position.contract, order.side) for order in self._orders()}
        for account, contract, side in quoted:
            if stakes.must_pay(account, contract) and (order := stakes.next_to_cancel(account, contract, side)):
                duties["order", order.order_id, Reason.INSUFFICIENT_FUNDS] = partial(self._cancel_unpayable, order)
        return duties

    def _cancel_unpayable(self, order):
        self._end(order, ExecType.CANCELED, Reason.INSUFFICIENT_FUNDS)
        self.counts["unpayable orders"] += 1

    def _risks(self):
        duties = {}
        for account in self.accounts.values():
            if account.is_exempt:
                continue
            pools = account.pools()
            if account.cross < 0 and not pools:
                duties["cover", account.number] = partial(self._cover, account)
            for pool in pools:
                equity = pool.equity
                maintenance = pool.maintenance
                if 5 * maintenance < 4 * equity:
                    for position in pool.positions:
                        position.has_margin_call = False
                elif maintenance >= equity:
                    concerned = pool.positions + [order.position for order in pool.doomed_orders]
                    duties |= {("liquidation", *_name(each)): partial(self._liquidate, pool) for each in concerned}
                else:
                    uncalled = [each for each in pool.positions if not each.has_margin_call]
                    duties |= {("margin call", *_name(each)): partial(self._call, each) for each in uncalled}
        return duties

    def _call(self, position):
        position.has_margin_call = True
        self._take_event(FuturesEvent.MARGIN_CALL, position.account, position, position.maintenance)
        self.counts["margin calls"] += 1

    def _liquidate(self, pool):
        account = pool.account
        prices = {position: pool.takeover_price(position) for position in pool.positions}
        kept = account.cross if pool.isolated else 0
        self.counts["isolated liquidations" if pool.isolated else "cross liquidations"] += 1
        self.counts["bankruptcies"] += pool.equity < 0
        self._end_all(pool.doomed_orders, Reason.LIQUIDATED)
        for position in sorted(pool.positions, key=_name):
            self._take_over(position, prices[position])
        self._clear(account, account.cross - kept)

    def _take_over(self, position, price):
        lots = abs(position.lots)
        side = Side.SELL if position.lots > 0 else Side.BUY
        closing = Order(position, side, price, lots, flags=0, cl_ord_id=0)
        taken = self._fund.position(position.contract, PositionSide.BOTH)
        taking = replace(closing, position=taken, side=closing.other_side)
        for order in closing, taking:
            report = self._take_order(ExecType.NEW, order)
            _compare(report, report, {"text_id": f"autoclose-{report.order_id}"})
        for order in closing, taking:
            self._fill(order, lots, price, fee_rate=0)

    def _cover(self, account):
        self._clear(account, account.cross)
        self.counts["covered wallets"] += 1

    def _clear(self, account, amount):
        if amount:
            account.cross -= amount
            self._fund.cross += amount
            self._take_event(FuturesEvent.INSURANCE_CLEAR, account, amount=-amount)
            self._take_event(FuturesEvent.INSURANCE_CLEAR, self._fund, amount=amount)

    def _triggers(self):
        reached = [order for order in self._orders() if order.stop is not None and order.stop.is_reached]
        return {("trigger", order.order_id): partial(self._trigger, order) for order in reached}

    def _trigger(self, conditional):
        order = replace(conditional, stop=None, order_id=0)
        if order.flags & FuturesFlag.CLOSE_POSITION:
            order.leaves = order.opposed
        if order.opposed and checks.restrictions(order.position):
            order.flags |= FuturesFlag.REDUCE_ONLY
        self.counts["triggers"] += 1
        if reasons := checks.order_refusals(order):
            given = self._journal[0].reason
            self._end(conditional, ExecType.EXPIRED, given if given in reasons else min(reasons))
            self.counts["triggers refused"] += 1
        else:
            self._end(conditional, ExecType.TRIGGERED)
            self._admit(order, ExecType.NEW)


def _compare(report, record, expected):
    wrong = {name: value for name, value in expected.items() if getattr(record, name, None) != value}
    if wrong:
        raise DisagreementError(f"expected {wrong} in {report}")


def _name(position):
    return position.account.number, position.contract.number, position.side


def _subjects(report):
    """The keys of the duties that can begin with a report."""
    if report.futures is None:
        return []
    position = report.account, report.instrument, report.futures.position_side
    if report.exec_type == ExecType.MOVEMENT:
        subjects = {
            FuturesEvent.FUNDING: [("funding", report.instrument)],
            FuturesEvent.MARGIN_CALL: [("margin call", *position)],
            FuturesEvent.INSURANCE_CLEAR: [("cover", report.account)],
        }
        return subjects.get(report.ord_status, [])
    if report.reason == Reason.LIQUIDATED or report.futures.flags & FuturesFlag.LIQUIDATION:
        return [("liquidation", *position)]
    return [("order", report.order_id, report.reason), ("trigger", report.order_id)]


def _watched(order):
    contract = order.position.contract
    return contract.mark if order.flags & FuturesFlag.BY_MARK else contract.last


def _stop_of(order, attributes):
    """The trigger of a new conditional order; it counts as reached also if it would activate at once."""
    tick = order.position.contract.tick
    direction = -order.sign if attributes.flags & AttributeFlag.TAKE_PROFIT else order.sign
    if attributes.trail:
        stop = Stop(direction, trail=attributes.stop_price, activation=attributes.min_quantity * tick)
    else:
        stop = Stop(direction, price=attributes.stop_price * tick)
    stop.follow(_watched(order))
    if attributes.flags & AttributeFlag.ACTIVATION and not stop.activation:
        stop.is_reached = True
    return stop


def _follow(contract):
    """Show the current prices to a contract's conditional orders."""
    if not contract.is_halted:
        for order in contract.orders.values():
            if order.stop is not None:
                order.stop.follow(_watched(order))
