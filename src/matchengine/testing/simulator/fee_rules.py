"""The rule of fees: each fill is charged at its account's own rate, or else at the instrument's.

The machine without restarts, by which nodes are judged otherwise, would make the same mistakes as they do.  Here, the
own rates are worked out from the operator's commands and their answers.
"""

from collections.abc import Iterator, Mapping
from typing import NamedTuple

from matchengine.exchange.bounds import OWN_RATES
from matchengine.exchange.codec import ANSWER_HEADER_BYTES, REPORT_BYTES, batch_header, unpack_batch, unpack_report
from matchengine.exchange.full_reports import FullReport, Liquidity
from matchengine.exchange.layout import KIND_RULES
from matchengine.exchange.matching_engine import MatchingEngine
from matchengine.exchange.queries import InstrumentAssets
from matchengine.exchange.types import NO_OWN_RATE, WHOLE_RATE, CommandType, ExecType, FuturesFlag, Limit, Rule, Side
from matchengine.replication.raft.types import Entry
from matchengine.testing.simulator.checkers import Checker
from matchengine.testing.simulator.context import Context
from matchengine.testing.simulator.executions import Executions
from matchengine.testing.simulator.invariants import Seen
from matchengine.testing.simulator.listing_rules import last_reports
from matchengine.testing.simulator.oracle import Oracle
from matchengine.testing.simulator.simulated_process import SimulatedProcess
from matchengine.venue.exchange_machine import RecordedExchange


class _Tariff(NamedTuple):
    """What is charged in an instrument with ``assets``, or in a contract, whose tick times lot is worth ``unit``."""

    #: By limit; and the accounts' own, by account and limit.
    rates: Mapping[int, int]
    own_rates: Mapping[tuple[int, int], int]
    assets: InstrumentAssets | None = None
    unit: int = 0

    def rate(self, account: int, limit: Limit) -> int:
        rate = self.own_rates.get((account, limit), self.rates[limit])
        if self.assets is None:
            return rate
        return max(rate, 0) if self.assets.is_fee_received else min(rate, self.assets.max_fee)

    def allows(self, fill: FullReport, taker: int) -> bool:
        """Whether a fill has the right fee, in a trade of the account ``taker``."""
        rate = self.rate(fill.account, _limit_of(fill))
        if fill.futures:
            return fill.futures.fee == fill.last_px * fill.last_qty * self.unit * rate // WHOLE_RATE
        assert self.assets is not None
        assert fill.settlement is not None
        if self.assets.is_fee_received and fill.side == Side.BUY:
            amount = fill.last_qty * self.assets.base_per_lot
        else:
            amount = fill.last_px * fill.last_qty * self.assets.quote_per_amount
        max_rebate = 0 if fill.liquidity == Liquidity.AUCTION else self.rate(taker, Limit.TAKER_FEE)
        exact = amount * max(rate, -max_rebate)
        # An order's fees are rounded together, and a rebate is capped by the taker's fee.
        return exact - WHOLE_RATE < fill.settlement.fee * WHOLE_RATE < max(exact, 0) + WHOLE_RATE


class ChargedFees(Checker):
    """Each fill pays the rate that its account has at that time, and no rebate exceeds the rate of the taker."""

    name = "fees"

    def __init__(self, context: Context, seen: Seen, oracle: Oracle) -> None:
        super().__init__(context, seen, oracle)
        self._executions = Executions()
        #: By symbol, because the rates outlive a change of tick or lot.
        self._own_rates: dict[str, dict[tuple[int, int], int]] = {}
        #: By instrument, before the next batch.
        self._tariffs: dict[int, _Tariff] = {}

    def executed(self, process: SimulatedProcess, entry: Entry, answer: bytes) -> None:
        """See :class:`Checker`."""
        if not self.context.has_own_rates or not self._executions.add(process, entry):
            return
        # Some node has executed every entry before, so this is the first time in the order of the log.
        exchange = process.user
        assert isinstance(exchange, RecordedExchange)
        self._learn(exchange.engine, entry.data, answer)
        before = self._tariffs
        self._tariffs = dict(self._read_tariffs(exchange.engine))
        fills = [each for each in last_reports(exchange, entry) if _is_charged(each)]
        takers = {each.trade_id: each.account for each in fills if each.liquidity == Liquidity.TAKER}
        for fill in fills:
            # What is due by the clock trades before a batch's commands, and an auction that they end trades after them.
            tariffs = [each[fill.instrument] for each in (before, self._tariffs) if fill.instrument in each]
            if not any(each.allows(fill, takers.get(fill.trade_id, fill.account)) for each in tariffs):
                self.broken(f"at {process.id}, account {fill.account} pays a wrong fee in trade {fill.trade_id}")
            is_own = (fill.account, _limit_of(fill)) in tariffs[0].own_rates
            self.context.count(f"{'futures: ' if fill.futures else ''}fills at own rates", is_own)

    def _learn(self, engine: MatchingEngine, batch: bytes, answer: bytes) -> None:
        listed = {each.number: each.symbol for each in engine.listed_instruments()}
        self._own_rates = {symbol: self._own_rates.get(symbol, {}) for symbol in listed.values()}
        if batch_header(batch).kind != KIND_RULES:
            return
        reports = [unpack_report(answer, at) for at in range(ANSWER_HEADER_BYTES, len(answer), REPORT_BYTES)]
        rejected = {each.command for each in reports if each.exec_type == ExecType.REJECTED}
        for place, command in enumerate(unpack_batch(batch)):
            if command.type != CommandType.SET_LIMIT or command.setting not in OWN_RATES or place in rejected:
                continue
            own_rates = self._own_rates[listed[command.instrument]]
            if command.value == NO_OWN_RATE:
                own_rates.pop((command.account, command.setting), None)
            else:
                own_rates[command.account, command.setting] = command.value
            has_orders = any(each.instrument == command.instrument for each in engine.open_orders(command.account))
            self.context.count("rates changed under resting orders", has_orders)

    def _read_tariffs(self, engine: MatchingEngine) -> Iterator[tuple[int, _Tariff]]:
        for instrument in engine.listed_instruments():
            number = instrument.number
            own_rates = dict(self._own_rates[instrument.symbol])
            if market := engine.futures.markets.get(number):
                terms = market.contract.terms
                rates = _by_limit(terms.maker_fee, terms.taker_fee)
                yield number, _Tariff(rates, own_rates, unit=market.contract.unit)
            elif assets := engine.instrument_assets(number):
                rates = _by_limit(engine.rule(number, Rule.MAKER_FEE), engine.rule(number, Rule.TAKER_FEE))
                yield number, _Tariff(rates, own_rates, assets)


def _by_limit(maker_fee: int, taker_fee: int) -> dict[int, int]:
    return {Limit.MAKER_FEE: maker_fee, Limit.TAKER_FEE: taker_fee}


def _limit_of(fill: FullReport) -> Limit:
    return Limit.TAKER_FEE if fill.liquidity == Liquidity.TAKER else Limit.MAKER_FEE


def _is_charged(report: FullReport) -> bool:
    """Whether it is a fill that moves money, and no liquidation."""
    if report.exec_type != ExecType.TRADE:
        return False
    return not report.futures.flags & FuturesFlag.LIQUIDATION if report.futures else report.settlement is not None
