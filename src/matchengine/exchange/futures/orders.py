"""The life of orders in contracts: entering, amending, cancelling, triggering, and cutting reduce-only orders."""

from collections.abc import Generator, Iterable, Iterator

from msgspec.structs import replace

from matchengine.exchange.books import BatchOutcome, Books
from matchengine.exchange.client_ids import pack_text
from matchengine.exchange.codec import Attributes, CommandRecord
from matchengine.exchange.full_reports import ORDER_STATUS, WAITS, FullReport, with_futures
from matchengine.exchange.futures import checks, reach, restrictions, solvency, triggers
from matchengine.exchange.futures.checks import NO_TERMS, SCOPE_FLAGS, Checks
from matchengine.exchange.futures.clearing import Clearing, first_report
from matchengine.exchange.futures.contracts import Contract
from matchengine.exchange.futures.limits import Limits, can_rest
from matchengine.exchange.futures.reports import Reports, conditional_report, position_part
from matchengine.exchange.futures.state import State
from matchengine.exchange.futures.wallets import SIGN, BookOrder, ConditionalOrder, Position, TrailGroup, Wallet
from matchengine.exchange.types import (
    CommandType,
    ConditionFlag,
    ExecType,
    FuturesFlag,
    OrdStatus,
    OrdType,
    Reason,
    TimeInForce,
)


class Orders:
    """Each method that yields can pause there."""

    def __init__(self, state: State, books: Books, reports: Reports, clearing: Clearing) -> None:
        self._state = state
        self._books = books
        self._reports = reports
        self._clearing = clearing
        self._limits = Limits(books)
        self._checks = Checks(state, books, self._limits)

    # --- new orders --------------------------------------------------------------------------

    def new(self, command: CommandRecord, contract: Contract) -> Iterator[None]:
        """Execute a NEW."""
        if reason := checks.fault_of_form(command, contract):
            self._reports.reject(command, reason)
            return
        position = self._state.position(command.account, contract, (command.futures or NO_TERMS).position_side)
        flags = checks.flags_of(command)
        if reason := checks.fault_of_position_side(position, command.side, flags):
            self._reports.reject(command, reason)
        elif command.ord_type in checks.STOPS:
            self._new_conditional(command, position, flags)
        else:
            order = BookOrder(position, command.side, flags)
            piece = yield from self._match(command, order)
            if isinstance(piece, Reason):
                self._reports.reject(command, piece, self._checks.shortfall)
            else:
                yield from self._clearing.follow(piece, order)

    def _match(self, command: CommandRecord, order: BookOrder) -> Generator[None, None, BatchOutcome | Reason]:
        """Let the books execute a new order, unless the house has a reason against it."""
        lots = command.quantity
        reason = Reason.NONE
        if order.is_reduce_only:
            lots = min(lots, checks.reducible(order.position, command.side, command.price))
            if not lots:
                return Reason.NOTHING_TO_REDUCE
        else:
            reason = self._checks.margin(order.position, command.side, command.price, lots)
        command = replace(command, quantity=lots, futures=None)
        # As at Binance, only a reduce-only order may be below the minimum notional.
        if self._state.is_fair and reason != Reason.AMOUNT_OUT_OF_LIMITS:
            return (yield from self._match_cleared(command, order, reason))
        return reason or (yield from self._clearing.match(command.pack()))

    def _match_cleared(
        self, command: CommandRecord, order: BookOrder, reason: Reason
    ) -> Generator[None, None, BatchOutcome | Reason]:
        """Hold an order to its limits and its bankruptcy price; ``reason`` is what the check of margin has found."""
        position = order.position
        is_triggered = bool(order.linked_order_id)
        is_exit = self._limits.closes_at_once(command, position)
        if not is_triggered:
            reason = reason or self._limits.new_order(command, order)
        if is_exit and not is_triggered:
            if too_fast := self._count_message(command.account):
                return too_fast
            reason = reason or self._limits.resting_exit(command, position)
        if reason and not is_exit:
            return reason
        if reason and can_rest(command):
            # Only what closes at once may pass a limit.
            command = replace(command, time_in_force=TimeInForce.IOC, attributes=None)
        is_frozen = command.account in self._state.frozen
        clearance = reach.of_new_order(command, position, is_unlimited=is_exit or is_triggered, is_frozen=is_frozen)
        return (yield from self._clearing.match(_without_counts(command).pack(), clearance=clearance))

    def _count_message(self, account: int) -> Reason:
        """Count an order for the account's rate that the books do not count."""
        if not self._state.is_fair:
            return Reason.NONE
        return Reason(self._books.count_message(account, self._state.time))

    def count_conditional(self, wallet: Wallet) -> None:
        """Tell the books how many places under its limit of open orders an account's conditional orders hold."""
        if self._state.is_fair:
            self._books.set_outside_orders(wallet.account, wallet.conditional_count)

    def _new_conditional(self, command: CommandRecord, position: Position, flags: int) -> None:
        # Readers take an order without an open quantity for one that has ended.
        kept = replace(command, quantity=command.quantity or 1, conditions=None, futures=None, orig_cl_ord_id=0)
        text_id = self._books.text(command.account, command.cl_ord_id)
        order = ConditionalOrder(0, position, kept, flags, text_id, self._state.time)
        given = triggers.attributes_of(order)
        if given.trail and not given.activation_price:
            order.group = TrailGroup(triggers.followed_price(order))
        if reason := self._checks.conditional_order(order) or self._count_message(command.account):
            self._reports.reject(command, reason)
            return
        order.order_id = self._books.lend_order_id()
        add_conditional(self._state, order)
        report = conditional_report(order, ExecType.NEW)
        self._reports.write(replace(report, sequence=self._reports.next_sequence(command.account)))
        self.count_conditional(position.wallet)

    # --- amendments and cancellations --------------------------------------------------------

    def find(self, command: CommandRecord) -> int:
        """The id of the order in a contract that a CANCEL, REDUCE or REPLACE names, or 0."""
        state = self._state
        scope = (command.futures or NO_TERMS).flags
        order_id = command.conditions.order_id if command.conditions else 0
        if order_id:
            waiting = state.conditional_orders.get(order_id)
        else:
            waiting = state.conditional_names.get((command.account, command.orig_cl_ord_id))
            order_id = self._books.order_id(command.account, command.orig_cl_ord_id)
        if waiting and not scope & FuturesFlag.ONLY_BOOK and _is_named(waiting.position, command):
            return waiting.order_id
        resting = state.orders.get(order_id)
        if resting and not scope & FuturesFlag.ONLY_CONDITIONAL and _is_named(resting.position, command):
            return order_id
        return 0

    def amend(self, command: CommandRecord) -> Iterator[None]:
        """Execute a CANCEL, REDUCE or REPLACE."""
        order_id = self.find(command)
        if not order_id:
            self._reports.reject(command, Reason.UNKNOWN_ORDER)
        elif reason := self._fault_of_amendment(command, order_id):
            self._reports.reject_amendment(command, self.status(order_id, 0), reason, self._checks.shortfall)
        elif waiting := self._state.conditional_orders.get(order_id):
            report = self._remove(waiting, ExecType.CANCELED, OrdStatus.CANCELED)
            self._write_ending(replace(report, orig_cl_ord_id=report.cl_ord_id, orig_text_id=report.text_id))
        else:
            needs_clearance = self._state.is_fair and command.type == CommandType.REPLACE
            order = self._state.orders[order_id]
            is_frozen = command.account in self._state.frozen
            clearance = reach.of_amendment(command, order, is_frozen=is_frozen) if needs_clearance else None
            piece = yield from self._clearing.match(replace(command, futures=None).pack(), clearance=clearance)
            yield from self._clearing.follow(piece)

    def _fault_of_amendment(self, command: CommandRecord, order_id: int) -> Reason:
        if (command.futures or NO_TERMS).flags & ~SCOPE_FLAGS:
            return Reason.INVALID_FLAGS
        if not checks.accepts_conditions(command):
            return Reason.NOT_FOR_CONTRACTS
        if waiting := self._state.conditional_orders.get(order_id):
            return _fault_of_conditional_cancel(command, waiting)
        if command.type != CommandType.REPLACE:
            return Reason.NONE
        return self._checks.amendment(command, self._state.orders[order_id])

    def cancel_all(self, command: CommandRecord) -> Iterator[None]:
        """Execute an account's CANCEL_ALL, which may also be for spot orders."""
        scope = (command.futures or NO_TERMS).flags
        plain = replace(command, futures=None)
        is_immediate = plain.attributes is None
        is_well_formed = not plain.flags and plain.conditions is None and plain.side in (0, *SIGN)
        if scope not in (0, FuturesFlag.ONLY_BOOK, FuturesFlag.ONLY_CONDITIONAL):
            self._reports.reject(command, Reason.INVALID_FLAGS)
            return
        has_own_timer = self._state.is_fair and command.instrument
        if plain.attributes is not None and is_well_formed and has_own_timer:
            self._set_timer(command, plain.attributes.delay_ns)
            return
        if not (is_immediate and is_well_formed):
            yield from self._clearing.pass_on(plain.pack())
            return
        wallet = self._state.wallet(command.account)
        count = 0
        if scope != FuturesFlag.ONLY_BOOK:
            count += yield from self.cancel_conditional(wallet.sorted_positions(), command.instrument, command.side)
        is_for_books = scope != FuturesFlag.ONLY_CONDITIONAL
        if is_for_books and command.instrument and self._state.is_fair:
            # The books would walk through the orders of all accounts to find these.
            count += yield from self._clearing.cancel(self._named_by_mass_cancel(command, wallet))
            is_for_books = False
        if is_for_books:
            piece = yield from self._clearing.match(plain.pack())
            yield from self._clearing.follow(piece, more_canceled=count)
        elif self._books.has_room_for(command.account):
            self._write_all_canceled(command, count)
        else:
            self._reports.reject(command, Reason.TOO_MANY_ACCOUNTS)

    def _set_timer(self, command: CommandRecord, delay_ns: int) -> None:
        if reason := self._checks.cancel_timer(command, delay_ns):
            self._reports.reject(command, reason)
            return
        timers = self._state.markets[command.instrument].cancel_timers
        if delay_ns:
            timers.set(command.account, high=self._state.time + delay_ns)
        else:
            timers.discard(command.account)
        self._write_all_canceled(command, 0)

    def cancel_by_timer(self, account: int, contract: Contract) -> Iterator[None]:
        """Cancel an account's orders in the book of a contract.  Its stops stay, and protect its position."""
        command = CommandRecord(CommandType.CANCEL_ALL, instrument=contract.number, account=account)
        count = yield from self._clearing.cancel(self._named_by_mass_cancel(command, self._state.wallet(account)))
        self._write_all_canceled(command, count)

    def _write_all_canceled(self, command: CommandRecord, count: int) -> None:
        report = FullReport(
            exec_type=ExecType.ALL_CANCELED,
            ord_status=OrdStatus.CANCELED,
            side=command.side,
            instrument=command.instrument,
            account=command.account,
            cum_qty=count,
        )
        if self._state.is_fair:
            report = replace(report, cl_ord_id=command.cl_ord_id)
        self._write_ending(report)

    def _named_by_mass_cancel(self, command: CommandRecord, wallet: Wallet) -> Iterator[BookOrder]:
        contract = self._state.markets[command.instrument].contract
        for side in SIGN:
            if command.side in (0, side):
                yield from self._state.resting(wallet, contract, side)

    def cancel_conditional(
        self, positions: Iterable[Position], instrument: int = 0, side: int = 0
    ) -> Generator[None, None, int]:
        """Cancel the conditional orders of positions, in one instrument and on one side or all; returns how many."""
        count = 0
        for position in positions:
            if instrument not in (0, position.contract.number):
                continue
            for order in [*position.conditional_orders.values()]:
                if side in (0, order.command.side):
                    self._write_ending(self._remove(order, ExecType.CANCELED, OrdStatus.CANCELED))
                    count += 1
                    yield
        return count

    def expire(self, order: ConditionalOrder, reason: Reason) -> None:
        """End a conditional order that nobody has cancelled, unless it has ended already."""
        if order.order_id in self._state.conditional_orders:
            self._write_ending(replace(self._remove(order, ExecType.EXPIRED, OrdStatus.EXPIRED), reason=reason))

    def _remove(self, order: ConditionalOrder, exec_type: ExecType, status: OrdStatus) -> FullReport:
        """Take a conditional order out of the state; returns its last report, without a sequence."""
        state = self._state
        del state.conditional_orders[order.order_id]
        del state.conditional_names[order.command.account, order.command.cl_ord_id]
        del order.position.conditional_orders[order.order_id]
        order.position.conditional_lots[order.command.side] -= order.plain_lots
        self.count_conditional(order.position.wallet)
        market = state.markets[order.command.instrument]
        if not order.position.conditional_orders:
            market.conditional_keys.remove(order.position.key)
        market.triggers_of(order).remove(order)
        state.expiries.discard(order.order_id)
        report = conditional_report(order, exec_type)
        return replace(report, ord_status=status, leaves_qty=0, flags=report.flags & ~WAITS)

    def _write_ending(self, report: FullReport) -> None:
        self._reports.write(replace(report, sequence=self._reports.next_sequence(report.account)))

    # --- after each command ------------------------------------------------------------------

    def trigger(self, waiting: ConditionalOrder) -> Iterator[None]:
        """Let a conditional order enter its order, unless it has ended since it triggered."""
        if waiting.order_id not in self._state.conditional_orders:
            return
        account = waiting.command.account
        report = self._remove(waiting, ExecType.TRIGGERED, OrdStatus.EXPIRED)
        # Its last report precedes those of the new order, and yet tells what has become of that order.
        report = replace(report, sequence=self._reports.next_sequence(account))
        if waiting.text_id:
            self._books.add_texts(pack_text(account, waiting.text_id))
        order = BookOrder(waiting.position, waiting.command.side, waiting.flags, waiting.order_id)
        if order.position.closable(order.side) and self._state.restriction(order.position):
            # Even a stop that would reverse the position still protects it.
            order.flags |= FuturesFlag.REDUCE_ONLY
        piece = yield from self._match(_entered_by(waiting), order)
        if isinstance(piece, Reason):
            self._reports.write(replace(report, exec_type=ExecType.EXPIRED, reason=piece))
            return
        first = first_report(piece)
        if first.exec_type == ExecType.REJECTED:
            self._reports.write(replace(report, exec_type=ExecType.EXPIRED, reason=first.reason))
            return
        assert report.futures is not None
        self._reports.write(replace(report, futures=replace(report.futures, linked_order_id=first.order_id)))
        yield from self._clearing.follow(piece, order)

    def cancel_forbidden(self, position: Position) -> Iterator[None]:
        """Cancel the resting orders that a position cannot have while it can only be reduced."""
        orders = restrictions.forbidden_orders(self._state, position)
        yield from self._clearing.cancel(orders, self._state.restriction(position))

    def cut_reduce_only(self, position: Position) -> Iterator[None]:
        """Cut the reduce-only orders of a position, so that no sweep through the book can let one of them open."""
        reductions = []
        for side in SIGN:
            reductions += yield from _excess_of_reduce_only(position, side)
        yield from self._clearing.reduce(reductions, Reason.NOTHING_TO_REDUCE)

    def cancel_unpayable(self, wallet: Wallet) -> Iterator[None]:
        """Cancel the resting orders for whose fills an account could not pay."""
        if solvency.watch_orders(self._state, wallet):
            return
        orders = solvency.unpayable_orders(self._state, wallet)
        yield from self._clearing.cancel(orders, Reason.INSUFFICIENT_FUNDS)
        solvency.watch_orders(self._state, wallet)

    # --- queries -----------------------------------------------------------------------------

    def status(self, order_id: int, index: int) -> bytes:
        """See :meth:`matchengine.exchange.books.OpenOrders.order_status`."""
        if waiting := self._state.conditional_orders.get(order_id):
            report = conditional_report(waiting, ORDER_STATUS)
            return replace(report, index=index, exchange_time=waiting.entry_time).pack()
        record = self._books.order_status(order_id, index)
        order = self._state.orders.get(order_id)
        if order is None:
            return record
        return with_futures(
            record, position_part(order.position, flags=order.flags, linked_order_id=order.linked_order_id)
        )


def add_conditional(state: State, order: ConditionalOrder) -> None:
    """Let an accepted conditional order wait."""
    state.conditional_orders[order.order_id] = order
    state.conditional_names[order.command.account, order.command.cl_ord_id] = order
    state.keep_position(order.position).conditional_orders[order.order_id] = order
    order.position.conditional_lots[order.command.side] += order.plain_lots
    market = state.markets[order.command.instrument]
    market.conditional_keys.add(order.position.key)
    market.triggers_of(order).add(order)
    if expire_time := triggers.attributes_of(order).expire_time:
        state.expiries.set(order.order_id, high=expire_time)


def _excess_of_reduce_only(position: Position, side: int) -> Generator[None, None, list[tuple[BookOrder, int]]]:
    """The reduce-only orders of one side that could open, the best price first, each with its excess lots."""
    found = []
    ladder = position.reduce_only[side]
    up_to_order = ladder.lots
    # From the worst price on: if an order fits into the position, so do all that are ahead of it.
    for order_id in reversed(ladder):
        order = position.orders[order_id]
        # At one price, any plain order of the account may be ahead of a reduce-only one.
        ahead = position.plain[side].at_or_better(order.price).lots
        excess = ahead + up_to_order - position.closable(side)
        if excess <= 0:
            break
        found.append((order, min(excess, order.leaves)))
        up_to_order -= order.leaves
        yield
    return found[::-1]


def _without_counts(command: CommandRecord) -> CommandRecord:
    """A NEW without the conditions for which the books would count all orders of its account again."""
    if command.conditions is None:
        return command
    return replace(command, conditions=replace(command.conditions, max_orders=0, max_stop_orders=0, max_oco_pairs=0))


def _is_named(position: Position, command: CommandRecord) -> bool:
    return position.wallet.account == command.account and command.instrument in (0, position.contract.number)


def _fault_of_conditional_cancel(command: CommandRecord, order: ConditionalOrder) -> Reason:
    if command.type != CommandType.CANCEL:
        return Reason.NOT_FOR_CONTRACTS
    if command.orig_cl_ord_id not in (0, order.command.cl_ord_id):
        return Reason.ORDER_IDS_DIFFER
    if command.conditions and command.conditions.flags & ConditionFlag.ONLY_PARTIALLY_FILLED:
        return Reason.WRONG_ORDER_STATUS
    return Reason.NONE


def _entered_by(order: ConditionalOrder) -> CommandRecord:
    """The NEW that a conditional order sends when it triggers."""
    command = order.command
    if order.flags & FuturesFlag.CLOSE_POSITION:
        command = replace(command, quantity=order.position.contract.largest_position)
    passed_on = checks.book_attributes(triggers.attributes_of(order))
    if command.ord_type == OrdType.STOP:
        time_in_force = TimeInForce.FOK if command.time_in_force == TimeInForce.FOK else TimeInForce.IOC
        command = replace(command, ord_type=OrdType.MARKET, time_in_force=time_in_force)
        passed_on = replace(passed_on, expire_time=0)
    else:
        command = replace(command, ord_type=OrdType.LIMIT)
    return replace(command, attributes=None if passed_on == Attributes() else passed_on)
