"""Funding: what longs and shorts pay each other at fixed times."""

from collections.abc import Iterator
from operator import attrgetter

from matchengine.exchange.futures.contracts import KEPT_FUNDINGS, WHOLE_FUNDING_RATE, PastFunding, cut
from matchengine.exchange.futures.reports import Reports
from matchengine.exchange.futures.state import ContractMarket, State
from matchengine.exchange.types import FuturesEvent


def pay_funding(state: State, reports: Reports, market: ContractMarket) -> Iterator[None]:
    """Let each position of a contract pay or receive, and plan the next time; it can pause wherever it yields."""
    contract = market.contract
    due = contract.last_funding_time(state.time)
    contract.plan_funding(state.time)
    # After a repair of the clock, a time can come again.
    if state.is_fair and any(each.time == due for each in contract.fundings):
        return
    paid_in = 0
    for key in sorted(market.open_positions):
        position = market.open_positions[key]
        payment = cut(position.notional() * contract.funding_rate, WHOLE_FUNDING_RATE)
        if payment:
            state.credit(position.wallet, -payment)
            if position.is_isolated:
                state.isolate(position, -payment)
            reports.event(FuturesEvent.FUNDING, position, -payment)
            paid_in += payment
        yield
    # Each payment is cut by itself, so they need not add up to 0.
    if paid_in:
        fund = state.wallets[contract.terms.fund_account]
        state.credit(fund, paid_in)
        reports.event(FuturesEvent.FUNDING, fund, paid_in)
    contract.fundings.append(PastFunding(due, contract.funding_rate, contract.mark))
    if state.is_fair:
        # A time that a wrong clock has reached early is then remembered until it has really passed.
        contract.fundings.sort(key=attrgetter("time"))
    del contract.fundings[:-KEPT_FUNDINGS]
