"""What the engine sees of the clearing house.  ``command_flow.py`` has the way of a batch.

While any contract is listed, the engine gives every batch to the house instead of the books, and asks it about open
orders.  A batch that cannot concern a contract goes straight to the books, and Python takes no step for its commands.
"""

from collections.abc import Iterator
from collections.abc import Set as AbstractSet
from itertools import islice
from typing import Final

from matchengine.exchange import levels
from matchengine.exchange.books import BatchOutcome, Books
from matchengine.exchange.codec import (
    BATCH_HEADER_BYTES,
    REPORT_BYTES,
    command_types,
    has_futures_terms,
    record_accounts,
    record_client_ids,
    record_instruments,
    unpack_report,
)
from matchengine.exchange.full_reports import SELF_TRADE_BITS
from matchengine.exchange.futures import restrictions, solvency, triggers
from matchengine.exchange.futures.clearing import WORK_PER_YIELD
from matchengine.exchange.futures.command_flow import CommandFlow
from matchengine.exchange.futures.contracts import Contract
from matchengine.exchange.futures.reports import Reports
from matchengine.exchange.futures.state import ContractMarket, State
from matchengine.exchange.futures.wallets import BUY, ConditionalOrder
from matchengine.exchange.grants import AccountRange, is_within
from matchengine.exchange.queries import OpenOrder
from matchengine.exchange.types import AMENDMENTS, AttributeFlag, CommandType, OrderFlag, Reason, Rule

#: The types of the records in a batch of spot orders.
_SPOT_TYPES: Final = bytes([CommandType.NEW, CommandType.CANCEL_ALL, CommandType.TERMS, *AMENDMENTS])


class ClearingHouse:
    """See :class:`matchengine.exchange.books.OpenOrders`, which describes the methods that have no docstring here."""

    # ruff: noqa: D102

    def __init__(self, books: Books, state: State, *, is_recorded: bool) -> None:
        self.state = state
        self._books = books
        self._reports = Reports(state, books, is_recorded=is_recorded)
        self._flow = CommandFlow(state, books, self._reports)
        #: The rest of the batch under way; None if that has gone straight to the books.
        self._batch: Iterator[None] | None = None

    def set_level(self, level: int, frozen: AbstractSet[int]) -> None:
        """Put a feature level in force, in a state that is new, restored or of a lower level.

        ``frozen`` is the set in which the treasury keeps the frozen accounts.
        """
        state = self.state
        state.is_fair = level >= levels.FAIR_CONTRACTS
        state.has_profit_totals = level >= levels.PROFIT_TOTALS
        state.has_account_fees = level >= levels.ACCOUNT_FEES
        state.has_fixed_marks = level >= levels.FIXED_MARKS
        if level >= levels.FROZEN_POSITIONS:
            state.frozen = frozen
        for market in state.markets.values():
            market.contract.has_fixed_marks = state.has_fixed_marks
        if not state.is_fair:
            return
        for wallet in state.wallets.values():
            self._flow.orders.count_conditional(wallet)
            # A lower level may have accepted such orders.  The next batch cancels them.
            if not solvency.watch_orders(state, wallet):
                state.exposed.add(wallet.account)
            restrictions.note_forbidden(state, wallet)

    def note_freezes(self) -> bool:
        """Accounts may have been frozen; returns whether a batch has to follow, which cancels orders of theirs."""
        restrictions.note_frozen(self.state)
        return bool(self.state.frozen and self.state.crowded)

    # --- contracts ---------------------------------------------------------------------------

    def fault_of(self, wanted: Contract) -> Reason:
        """Why a contract cannot be listed, or cannot be the listed one with other terms."""
        if reason := wanted.fault():
            return reason
        if not self.state.markets:
            return Reason.NONE
        shared = self.state.any_contract().terms
        if (wanted.terms.asset, wanted.terms.fund_account) != (shared.asset, shared.fund_account):
            return Reason.INVALID_CONTRACT
        listed = self.state.markets.get(wanted.number)
        return (
            Reason.DUPLICATE_INSTRUMENT if listed and listed.contract.instrument != wanted.instrument else Reason.NONE
        )

    def list_contract(self, wanted: Contract, time: int) -> None:
        """Add a contract, or give the listed one its terms.  A batch has to follow, which examines its positions."""
        state = self.state
        market = state.markets.setdefault(wanted.number, ContractMarket(wanted))
        market.contract.set_terms(wanted.terms)
        market.contract.has_fixed_marks = state.has_fixed_marks
        market.contract.plan_funding(time)
        state.keep_wallet(state.wallet(wanted.terms.fund_account)).is_exempt = True
        state.changed.update(state.wallets)

    def turn_back(self, time: int, by: int) -> None:
        """Exchange time has fallen ``by`` so much, to ``time``."""
        for market in self.state.markets.values():
            market.contract.plan_funding(time)
            for account, due in market.cancel_timers.highs():
                market.cancel_timers.set(account, high=max(due - by, 1))

    def reasons(self) -> dict[int, int]:
        """How many of the house's own reports have had each reason."""
        return dict(self._reports.reasons)

    # --- batches -----------------------------------------------------------------------------

    def begin(self, batch: bytes, time: int, index: int) -> None:
        self.state.time = time
        is_anything_due = self.next_end() <= time or self.state.has_work
        if is_anything_due or self._may_concern_contracts(batch[BATCH_HEADER_BYTES:]):
            self._reports.begin(index)
            self._batch = self._flow.execute(batch, is_anything_due=is_anything_due)
        else:
            self._batch = None
            self._books.begin(batch, time, index)

    def _may_concern_contracts(self, records: bytes) -> bool:
        instruments = set(record_instruments(records))
        if not self.state.markets.keys().isdisjoint(instruments):
            return True
        if command_types(records).translate(None, _SPOT_TYPES) or has_futures_terms(records):
            return True
        accounts = record_accounts(records)
        if 0 in instruments and not self.state.wallets.keys().isdisjoint(accounts):
            return True
        taken = self.state.conditional_names
        return bool(taken) and not taken.keys().isdisjoint(zip(accounts, record_client_ids(records), strict=True))

    def step(self, work: int) -> bool:
        if self._batch is None:
            return self._books.step(work)
        return next(islice(self._batch, work // WORK_PER_YIELD, None), True) is True

    def finish(self) -> BatchOutcome:
        return self._books.finish() if self._batch is None else self._reports.finish()

    def own_reports(self, reports: bytes, start: int, granted: list[AccountRange] | None) -> bytes:
        if self._batch is None:
            return self._books.own_reports(reports, start, granted)
        own = []
        for at in range(start, len(reports), REPORT_BYTES):
            report = unpack_report(reports, at)
            is_senders = report.account == self._flow.senders[report.command]
            if is_senders or (is_within(granted, report.account) and not self._is_anonymous(report.instrument)):
                own.append(reports[at : at + REPORT_BYTES])
        return b"".join(own)

    def _is_anonymous(self, instrument: int) -> bool:
        return bool(self._books.rule(instrument, Rule.ANONYMOUS))

    def next_end(self) -> int:
        fundings = [market.contract.funding_time for market in self.state.markets.values()]
        timers = [market.cancel_timers.first_high() for market in self.state.markets.values() if market.cancel_timers]
        return min(filter(None, (self._books.next_end(), self.state.expiries.first_high(), *fundings, *timers)))

    # --- open orders, with the conditional ones ----------------------------------------------

    def order_id(self, account: int, cl_ord_id: int) -> int:
        waiting = self.state.conditional_names.get((account, cl_ord_id))
        return waiting.order_id if waiting else self._books.order_id(account, cl_ord_id)

    def order_count(self, account: int) -> int:
        return self._books.order_count(account) + self.state.wallet(account).conditional_count

    def order_page(self, account: int, instrument: int, after: int, most: int) -> list[int]:
        ids = self._books.order_page(account, instrument, after, most)
        for position in self.state.wallet(account).positions.values():
            if position.conditional_orders and instrument in (0, position.contract.number):
                ids += [order_id for order_id in position.conditional_orders if order_id > after]
        return sorted(ids)[:most]

    def order(self, order_id: int, time: int) -> OpenOrder | None:
        waiting = self.state.conditional_orders.get(order_id)
        return _described(waiting) if waiting else self._books.order(order_id, time)

    def order_status(self, order_id: int, index: int) -> bytes:
        return self._flow.orders.status(order_id, index)

    def text(self, account: int, number: int) -> str:
        # The books forget the texts of orders that are not open there.
        waiting = self.state.conditional_names.get((account, number))
        return waiting.text_id if waiting else self._books.text(account, number)


def _described(order: ConditionalOrder) -> OpenOrder:
    command = order.command
    given = triggers.attributes_of(order)
    marks_per_tick = order.position.contract.marks_per_tick
    # A trailing stop can trigger between two ticks, which a trade reaches only at the further one.
    stop_price, rest = divmod(triggers.trigger_price(order), marks_per_tick)
    if rest and command.side == BUY:
        stop_price += 1
    return OpenOrder(
        order_id=order.order_id,
        account=command.account,
        cl_ord_id=command.cl_ord_id,
        instrument=command.instrument,
        side=command.side,
        price=command.price,
        leaves_qty=command.quantity,
        cum_qty=0,
        stop_price=max(stop_price, 1),
        time_in_force=command.time_in_force,
        expire_time=given.expire_time,
        trail=given.signed_trail,
        self_trade=(command.flags & SELF_TRADE_BITS) // OrderFlag.SELF_TRADE,
        is_take_profit=bool(given.flags & AttributeFlag.TAKE_PROFIT),
        activation_price=triggers.activation_price(order) // marks_per_tick,
    )
