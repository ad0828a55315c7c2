"""The rule of money: no unit is made, lost, paid twice or stranded.

The machine without restarts, by which nodes are judged otherwise, would make the same mistakes as they do.  Here, what
is right is worked out from the instructions with their answers and from the fills; the audit works out the holds.
"""

from collections import Counter, defaultdict
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

from matchengine.exchange.codec import BATCH_HEADER_BYTES, answer_header
from matchengine.exchange.full_reports import FullReport
from matchengine.exchange.layout import (
    KIND_BUST,
    KIND_FUNDING,
    KIND_FUNDING_GROUP,
    KIND_INSTRUMENT,
    KIND_INSTRUMENT_ASSETS,
    KIND_SPOT_LISTING,
)
from matchengine.exchange.matching_engine import MatchingEngine
from matchengine.exchange.money_audit import ImbalanceError, MoneyAudit
from matchengine.exchange.money_codec import FundingRequest, MoneyOutcome, unpack_funding, unpack_outcomes
from matchengine.exchange.queries import InstrumentAssets
from matchengine.exchange.types import ExecType, FuturesEvent, MovementKind, Reason, Side
from matchengine.replication.raft.types import Entry
from matchengine.testing.simulator.checkers import Checker
from matchengine.testing.simulator.context import Context
from matchengine.testing.simulator.executions import Executions
from matchengine.testing.simulator.invariants import Seen
from matchengine.testing.simulator.listing_rules import last_reports
from matchengine.testing.simulator.oracle import Oracle
from matchengine.testing.simulator.simulated_process import SimulatedProcess
from matchengine.venue.exchange_machine import RecordedExchange

#: Amounts by account and asset.
type _Amounts = Counter[tuple[int, int]]

_ENDINGS: Final = (MovementKind.WITHDRAWAL_POSTED, MovementKind.WITHDRAWAL_VOIDED)


class ConservedMoney(Checker):
    """Each account has what answers and fills have told, and locked is what its orders and withdrawals need.

    An instruction that is sent again gets its first outcome, a group moves all or nothing, and a trade is busted once.
    """

    name = "money"

    def __init__(self, context: Context, seen: Seen, oracle: Oracle) -> None:
        super().__init__(context, seen, oracle)
        self._executions = Executions()
        #: Those of each instrument before the next batch.
        self._assets: dict[int, InstrumentAssets | None] = {}
        self._audit = MoneyAudit(self._assets.get)
        self._owned: _Amounts = Counter()
        #: The first request with each number, and with each end of a withdrawal; and the reason in its outcome.
        self._first: dict[tuple[int, bool], tuple[FundingRequest, int]] = {}
        self._withdrawals: dict[int, FundingRequest] = {}
        #: What each trade has moved for its parties.
        self._trades = defaultdict[int, _Amounts](Counter)
        #: The fees of each trade by instrument and asset, because another account may have to refund them.
        self._fees = defaultdict[int, Counter[tuple[int, int]]](Counter)
        self._busted: set[int] = set()

    def executed(self, process: SimulatedProcess, entry: Entry, answer: bytes) -> None:
        """See :class:`Checker`."""
        exchange = process.user
        if not self.context.has_money or not self._executions.add(process, entry):
            return
        # Some node has executed every entry before, so this is the first time in the order of the log.
        assert isinstance(exchange, RecordedExchange)
        engine, reports = exchange.engine, last_reports(exchange, entry)
        with audited(self, process):
            self._audit.feed(reports, entry.level)
        for report in reports:
            self._learn(report)
        kind = answer_header(answer).kind
        if kind == KIND_FUNDING_GROUP:
            self._check_group([Reason(each.reason) for each in unpack_outcomes(answer)])
        if kind in (KIND_FUNDING, KIND_FUNDING_GROUP):
            for told in zip(unpack_funding(entry.data[BATCH_HEADER_BYTES:]), unpack_outcomes(answer), strict=True):
                self._fund(*told)
        elif kind == KIND_BUST:
            self._bust(engine, *unpack_outcomes(answer))
        elif kind in (KIND_INSTRUMENT, KIND_INSTRUMENT_ASSETS, KIND_SPOT_LISTING):
            self._assets |= {each.number: engine.instrument_assets(each.number) for each in engine.instruments}
        self._compare(process, engine)

    def settled(self, process: SimulatedProcess) -> None:
        """See :class:`Checker`."""
        if self.context.has_money and isinstance(process.user, RecordedExchange):
            self._compare(process, process.user.engine)

    # --- what was told ---------------------------------------------------------------------

    def _learn(self, report: FullReport) -> None:
        self.context.count("orders without funds", report.reason == Reason.INSUFFICIENT_FUNDS)
        if report.balance and report.movement and report.movement.kind == MovementKind.COVER:
            covered = max(report.movement.amount, 0)  # from the report to the receiver, so that both sides are equal
            self._owned[report.account, report.balance.asset] += covered
            self._owned[report.movement.other_account, report.balance.asset] -= covered
        elif report.balance and report.movement and report.movement.kind == MovementKind.REDEMPTION:
            # The rule of redemptions knows the right amounts.
            self._owned[report.account, report.balance.asset] += report.movement.amount
        elif report.futures and (report.exec_type, report.ord_status) == (ExecType.MOVEMENT, FuturesEvent.TRANSFER):
            self._owned[report.account, report.futures.asset] -= report.futures.amount
        elif report.exec_type == ExecType.TRADE and (assets := self._assets.get(report.instrument)):
            assert report.settlement is not None
            lots, fee = report.last_qty * (1 if report.side == Side.BUY else -1), report.settlement.fee
            fee_asset = assets.base if assets.is_fee_received and report.side == Side.BUY else assets.quote
            for place, amount in (
                ((report.account, assets.base), lots * assets.base_per_lot),
                ((report.account, assets.quote), -lots * report.last_px * assets.quote_per_amount),
                ((report.account, fee_asset), -fee),
            ):
                self._owned[place] += amount
                self._trades[report.trade_id][place] += amount
            self._owned[assets.fee_account, fee_asset] += fee
            self._fees[report.trade_id][report.instrument, fee_asset] += fee
            self.context.count("settled fills")

    def _bust(self, engine: MatchingEngine, outcome: MoneyOutcome) -> None:
        if not outcome.reason:
            if outcome.number in self._busted:
                self.broken(f"trade {outcome.number} is busted twice")
            self._busted.add(outcome.number)
            self._owned.subtract(self._trades[outcome.number])
            for (instrument, asset), fee in self._fees[outcome.number].items():
                self._owned[self._refunding_account(engine, instrument), asset] -= fee
            self.context.count("busts")

    def _refunding_account(self, engine: MatchingEngine, instrument: int) -> int:
        """The fee account of the symbol's latest instrument with the same assets."""
        traded = self._assets[instrument]
        assert traded is not None
        symbols = {each.number: each.symbol for each in engine.instruments}
        listings = [self._assets.get(number) for number in sorted(symbols) if symbols[number] == symbols[instrument]]
        *_, latest = (each for each in listings if each and (each.base, each.quote) == (traded.base, traded.quote))
        self.context.count("refunds by a later fee account", latest.fee_account != traded.fee_account)
        return latest.fee_account

    def _check_group(self, reasons: list[Reason]) -> None:
        is_refused = any(reasons)
        has_one_cause = reasons.count(Reason.NOT_ATTEMPTED) == len(reasons) - 1
        if is_refused and not (all(reasons) and has_one_cause):
            self.broken(f"a group that is all or nothing gets {[reason.name for reason in reasons]}")
        self.context.count("groups: refused" if is_refused else "groups: executed")

    def _fund(self, request: FundingRequest, outcome: MoneyOutcome) -> None:
        if request.number:
            self._fund_numbered(request, outcome)
        elif not outcome.reason:
            self._move(request)

    def _fund_numbered(self, request: FundingRequest, outcome: MoneyOutcome) -> None:
        key = request.number, request.kind in _ENDINGS
        if key in self._first:
            first, reason = self._first[key]
            other = Reason.WITHDRAWAL_ENDED if request.kind in _ENDINGS else Reason.NUMBER_REUSED
            if (outcome.reason, outcome.is_repeat) != ((reason, True) if request == first else (other, False)):
                self.broken(f"{request} gets {outcome}, and {first} has got {Reason(reason).name}")
            self.context.count("repeated instructions")
        elif request.kind not in _ENDINGS and request.number > 1 and (request.number - 1, False) not in self._first:
            if outcome.reason != Reason.NUMBER_SKIPPED:
                self.broken(f"{request} skips a number, and gets {outcome}")
        elif outcome.is_repeat or outcome.reason in (Reason.NUMBER_SKIPPED, Reason.NUMBER_REUSED, Reason.DONE_BEFORE):
            self.broken(f"{request} is the next instruction, and gets {outcome}")
        elif request.kind not in _ENDINGS:
            self._first[key] = request, outcome.reason
            if not outcome.reason:
                self._move(request)
        elif bool(outcome.reason) == (request.number in self._withdrawals):
            self.broken(f"{request} gets {outcome}, and the open withdrawals are {sorted(self._withdrawals)}")
        elif not outcome.reason:
            self._first[key] = request, outcome.reason
            self._move(request)

    def _move(self, request: FundingRequest) -> None:
        kind = MovementKind(request.kind)
        moved = self._withdrawals.pop(request.number) if kind in _ENDINGS else request
        if kind == MovementKind.DEPOSIT:
            self._owned[moved.account, moved.asset] += moved.amount
        elif kind in (MovementKind.TRANSFER, MovementKind.WITHDRAWAL_POSTED):
            self._owned[moved.account, moved.asset] -= moved.amount
        if kind == MovementKind.TRANSFER:
            self._owned[moved.other_account, moved.asset] += moved.amount
        elif kind == MovementKind.WITHDRAWAL_RESERVED:
            self._withdrawals[request.number] = request
        self.context.count(f"funding: {kind.name.lower()}")

    # --- what a node has -------------------------------------------------------------------

    def _compare(self, process: SimulatedProcess, engine: MatchingEngine) -> None:
        balances = engine.all_balances()
        with audited(self, process):
            self._audit.compare(balances)
        withdrawn: _Amounts = Counter()
        for each in self._withdrawals.values():
            withdrawn[each.account, each.asset] += each.amount
        found = {(account, asset): (free + locked, reserved) for account, asset, free, locked, reserved in balances}
        for account, asset in sorted({*found, *self._owned}):
            has, right = found.get((account, asset), (0, 0)), (self._owned[account, asset], withdrawn[account, asset])
            if has != right:
                self.broken(f"at {process.id}, account {account} has and withdraws {has} of asset {asset}, not {right}")


@contextmanager
def audited(rule: Checker, process: SimulatedProcess) -> Iterator[None]:
    """What an audit finds in the block breaks the rule."""
    try:
        yield
    except ImbalanceError as error:
        rule.broken(f"at {process.id}, {error}")
