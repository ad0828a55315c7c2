"""Contracts as clients read them."""

from bisect import bisect_left
from collections.abc import Iterator, Sequence
from heapq import merge
from itertools import islice
from operator import attrgetter
from typing import TYPE_CHECKING, Final

from matchengine.exchange.decimals import format_mark, format_price, format_quantity, format_rare_units
from matchengine.exchange.futures.contracts import FUNDING_DECIMALS, Contract, PastFunding
from matchengine.exchange.types import MAX_INT64, WHOLE_RATE
from matchengine.v1 import futures_pb2 as pb
from matchengine.venue.server.instrument_status import wire_instrument

if TYPE_CHECKING:
    from matchengine.exchange.futures.state import ContractMarket
    from matchengine.exchange.matching_engine import MatchingEngine

_TIME: Final = attrgetter("time")


def wire_amount(contract: Contract, units: int) -> str:
    """An amount of a contract's asset."""
    return format_rare_units(units, contract.asset.decimals)


def wire_contract(engine: MatchingEngine, market: ContractMarket, *, with_fundings: bool) -> pb.Contract:
    """The terms and the prices of a contract."""
    contract = market.contract
    instrument = contract.instrument
    message = pb.Contract(
        instrument=wire_instrument(engine, instrument),
        terms=_wire_terms(contract),
        mark_price=format_mark(instrument, contract.mark) if contract.mark else "",
        is_pinned=contract.is_pinned,
        last_price=format_price(instrument, contract.last_price) if contract.last_price else "",
        funding_rate=format_rare_units(contract.funding_rate, FUNDING_DECIMALS),
        next_funding_time=contract.funding_time,
        open_interest=format_quantity(instrument, market.open_interest),
        highest_price=format_price(instrument, contract.highest_price),
        largest_position=format_quantity(instrument, contract.largest_position),
        highest_own_taker_fee=contract.highest_own_taker_fee(),
    )
    if with_fundings:
        message.fundings.extend(_wire_funding(contract, each) for each in contract.fundings)
    return message


def _wire_funding(contract: Contract, funding: PastFunding) -> pb.PastFunding:
    rate = format_rare_units(funding.rate, FUNDING_DECIMALS)
    return pb.PastFunding(
        time=funding.time, funding_rate=rate, mark_price=format_mark(contract.instrument, funding.mark)
    )


def page_of_fundings(contracts: Sequence[Contract], query: pb.FundingQuery) -> pb.FundingPage:
    """The fundings of these contracts that a query asks for."""
    to_time = query.to_time if query.HasField("to_time") else MAX_INT64

    def of_one(contract: Contract) -> Iterator[tuple[PastFunding, Contract]]:
        # After a repair of the exchange's time, they are not in order.
        past = sorted(contract.fundings, key=_TIME)
        places = range(bisect_left(past, query.from_time, key=_TIME), bisect_left(past, to_time, key=_TIME))
        return ((past[place], contract) for place in (reversed(places) if query.newest else places))

    step = -1 if query.newest else 1
    merged = merge(*map(of_one, contracts[::step]), key=lambda each: each[0].time, reverse=query.newest)
    page = pb.FundingPage()
    for funding, contract in [*islice(merged, query.limit)][::step]:
        page.fundings.append(_wire_funding(contract, funding))
        page.symbols.append(contract.instrument.symbol)
    return page


def contract_mark(engine: MatchingEngine, number: int) -> object:
    """All that can change in an instrument's :func:`wire_contract` without its fundings; None if it is no contract."""
    market = engine.futures.markets.get(number)
    if market is None:
        return None
    contract = market.contract
    prices = contract.mark, contract.is_pinned, contract.last_price
    funding = contract.funding_rate, contract.funding_time
    return contract.terms, prices, funding, market.open_interest, contract.highest_own_taker_fee()


def _wire_terms(contract: Contract) -> pb.ContractTerms:
    terms = contract.terms
    message = pb.ContractTerms(
        asset=contract.asset.symbol,
        fund_account=terms.fund_account,
        fee_account=terms.fee_account,
        maker_fee=terms.maker_fee,
        taker_fee=terms.taker_fee,
        min_notional=wire_amount(contract, terms.min_notional) if terms.min_notional else "",
        funding_hours=terms.funding_hours,
    )
    for bracket, exact_amount in zip(terms.brackets, contract.exact_amounts, strict=True):
        message.brackets.add(
            cap=wire_amount(contract, bracket.cap),
            max_leverage=bracket.max_leverage,
            maintenance_rate=bracket.maintenance_rate,
            maintenance_amount=wire_amount(contract, exact_amount // WHOLE_RATE),
        )
    return message
