"""The rules of markets that end: nothing trades after the closing time, and a redemption pays each holder once.

The machine without restarts, by which nodes are judged otherwise, would make the same mistakes as they do.  Here, what
is right is worked out from the listings, from the terms of a redemption, and from the balances at its decision.
"""

from collections import Counter
from fractions import Fraction
from typing import Final, NamedTuple

from matchengine.exchange.codec import BATCH_HEADER_BYTES, answer_header, unpack_listed
from matchengine.exchange.decimals import REDEMPTION_DECIMALS
from matchengine.exchange.layout import KIND_PAYOUT, KIND_REDEMPTION, KIND_SPOT_LISTING
from matchengine.exchange.matching_engine import MatchingEngine
from matchengine.exchange.money_codec import MoneyOutcome, RedemptionTerms, unpack_outcomes, unpack_redemption
from matchengine.exchange.movements import Movement, movements
from matchengine.exchange.spot_listing import unpack_spot_listing
from matchengine.exchange.types import ExecType, MovementKind, Reason, Rule
from matchengine.replication.raft.types import Entry, Term
from matchengine.testing.simulator.checkers import Checker
from matchengine.testing.simulator.context import Context
from matchengine.testing.simulator.executions import Executions
from matchengine.testing.simulator.invariants import Seen
from matchengine.testing.simulator.listing_rules import last_reports
from matchengine.testing.simulator.oracle import Oracle
from matchengine.testing.simulator.simulated_process import SimulatedProcess
from matchengine.venue.exchange_machine import RecordedExchange

_TRADING: Final = (ExecType.NEW, ExecType.TRADE)


class ClosedMarkets(Checker):
    """From its closing time on, a market accepts no order, makes no trade, and keeps no order."""

    name = "closing time"

    def __init__(self, context: Context, seen: Seen, oracle: Oracle) -> None:
        super().__init__(context, seen, oracle)
        self._executions = Executions()
        #: By instrument.
        self._closes_at: dict[int, int] = {}

    def executed(self, process: SimulatedProcess, entry: Entry, answer: bytes) -> None:
        """See :class:`Checker`."""
        exchange = process.user
        if not self.context.has_issuer or not self._executions.add(process, entry):
            return
        assert isinstance(exchange, RecordedExchange)
        if answer_header(answer).kind == KIND_SPOT_LISTING:
            self._learn(entry.data, *unpack_listed(answer))
        for report in last_reports(exchange, entry):
            market = report.instrument
            if not 0 < self._closes_at.get(market, 0) <= exchange.engine.time:
                continue
            if report.exec_type in _TRADING:
                self.broken(f"{process.id} reports {ExecType(report.exec_type).name} in {market} after its close")
            # A bust, or a batch that is refused as a whole, need not let time pass in the books.
            has_passed_time = report.reason in (Reason.CLOSING_TIME, Reason.PAST_CLOSING_TIME)
            if has_passed_time and any(exchange.engine.depth(market, 1)):
                self.broken(f"{process.id} keeps orders in {market} after its close")
            self.context.count("orders ended by a closing time", report.reason == Reason.CLOSING_TIME)
            self.context.count("commands after a closing time", report.reason == Reason.PAST_CLOSING_TIME)

    def _learn(self, batch: bytes, number: int, reason: int) -> None:
        listing = unpack_spot_listing(batch[BATCH_HEADER_BYTES:])
        assert listing is not None
        for each in listing.rules:
            if each.rule == Rule.CLOSES_AT and not reason:
                self._closes_at[number] = each.value


class _Move(NamedTuple):
    account: int
    asset: int
    amount: int


class _Decided(NamedTuple):
    """A redemption that was decided in ``term``, and the movements that are still ``due``."""

    terms: RedemptionTerms
    term: Term
    due: Counter[_Move]


class PaidHolders(Checker):
    """A redemption makes exactly the movements that its decision implies, and a refusal makes none.

    The asset moves in no other way after the decision, and a repeated request gets the first one's outcome.
    """

    name = "redemptions"

    def __init__(self, context: Context, seen: Seen, oracle: Oracle) -> None:
        super().__init__(context, seen, oracle)
        self._executions = Executions()
        #: By asset.
        self._decided: dict[int, _Decided] = {}

    def executed(self, process: SimulatedProcess, entry: Entry, answer: bytes) -> None:
        """See :class:`Checker`."""
        exchange = process.user
        if not self.context.has_issuer or not self._executions.add(process, entry):
            return
        assert isinstance(exchange, RecordedExchange)
        rows = [row for report in last_reports(exchange, entry) for row in movements(report)]
        for row in rows:
            if row.asset in self._decided and row.kind != MovementKind.REDEMPTION:
                self.broken(f"{process.id} moves a redeemed asset: {row}")
        rows = [row for row in rows if row.kind == MovementKind.REDEMPTION]
        kind = answer_header(answer).kind
        if kind == KIND_REDEMPTION:
            self._request(exchange.engine, entry, rows, *unpack_outcomes(answer))
        for row in rows:
            self._tick_off(process, row)
        if kind in (KIND_REDEMPTION, KIND_PAYOUT):
            (outcome,) = unpack_outcomes(answer)
            self._check_progress(process, exchange.engine, outcome.asset)
        if kind == KIND_PAYOUT and rows:
            self.context.count("payouts")
            self.context.count("payouts by a later leader", entry.term != self._decided[rows[0].number].term)

    def restored(self, process: SimulatedProcess) -> None:
        """See :class:`Checker`."""
        if isinstance(process.user, RecordedExchange) and process.user.engine.unfinished_redemptions():
            self.context.count("restores in a redemption")

    def settled(self, process: SimulatedProcess) -> None:
        """See :class:`Checker`."""
        if isinstance(process.user, RecordedExchange):
            for asset in self._decided:
                self._check_progress(process, process.user.engine, asset)

    def _request(self, engine: MatchingEngine, entry: Entry, rows: list[Movement], outcome: MoneyOutcome) -> None:
        terms, _ = unpack_redemption(entry.data[BATCH_HEADER_BYTES:])
        if first := self._decided.get(terms.asset):
            right = (Reason.NONE, True) if terms == first.terms else (Reason.OTHER_TERMS, False)
            if (outcome.reason, outcome.is_repeat) != right:
                self.broken(f"{terms} gets {outcome} after {first.terms}")
            self.context.count("repeated redemptions")
        elif outcome.reason or outcome.is_repeat:
            # The issuer gives no other cause for a refusal.
            is_short = outcome.reason == Reason.INSUFFICIENT_FUNDS
            is_short = is_short and engine.balance(terms.payer, terms.currency).free < _pot(engine, terms)
            if not is_short or engine.redemption(terms.asset):
                self.broken(f"{terms} is the first request, and gets {outcome}")
            self.context.count("refused redemptions")
        else:
            self._decided[terms.asset] = _Decided(terms, entry.term, _due(engine, terms, rows))
            self.context.count("redemptions")

    def _tick_off(self, process: SimulatedProcess, row: Movement) -> None:
        decided = self._decided.get(row.number)
        move = _Move(row.account, row.asset, row.amount)
        if decided is None or not decided.due[move]:
            self.broken(f"{process.id} books {move} for asset {row.number}, which is not due")
        else:
            decided.due[move] -= 1

    def _check_progress(self, process: SimulatedProcess, engine: MatchingEngine, asset: int) -> None:
        redemption = engine.redemption(asset)
        if asset in self._decided and redemption is None:
            self.broken(f"{process.id} has forgotten the redemption of asset {asset}")
        if redemption is not None and redemption.is_finished and (due := [*+self._decided[asset].due]):
            self.broken(f"{process.id} has finished the redemption of asset {asset} without {due}")


def _units(engine: MatchingEngine, asset: int) -> Counter[int]:
    """What each account owns of an asset.  The rule of money has checked these balances."""
    return Counter({account: free + locked for account, of, free, locked, _ in engine.all_balances() if of == asset})


def _worth(engine: MatchingEngine, terms: RedemptionTerms, units: int) -> int:
    whole_units = Fraction(units, 10 ** engine.assets[terms.asset - 1].decimals)
    price = Fraction(terms.price, 10**REDEMPTION_DECIMALS)
    return int(whole_units * price * 10 ** engine.assets[terms.currency - 1].decimals)


def _pot(engine: MatchingEngine, terms: RedemptionTerms) -> int:
    """What the payer needs for a redemption that has not begun."""
    units = _units(engine, terms.asset)
    return _worth(engine, terms, units.total() - units[terms.payer])


def _due(engine: MatchingEngine, terms: RedemptionTerms, rows: list[Movement]) -> Counter[_Move]:
    """All movements of a redemption, whose first entry has just made the movements ``rows``."""
    units = _units(engine, terms.asset)
    for row in rows:
        if row.asset == terms.asset:
            units[row.account] -= row.amount
    pot = _worth(engine, terms, units.total() - units[terms.payer])
    payments = {account: _worth(engine, terms, owned) for account, owned in units.items() if account != terms.payer}
    moves = (
        _Move(terms.payer, terms.currency, -pot),
        *(_Move(account, terms.asset, -owned) for account, owned in units.items()),
        *(_Move(account, terms.currency, payment) for account, payment in payments.items()),
        _Move(terms.payer, terms.currency, pot - sum(payments.values())),
    )
    return Counter(move for move in moves if move.amount)
