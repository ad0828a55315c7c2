"""Finds the contracts of a ranked venue in which friends can pass money to each other.

One friend rests an order away from the mark, and the other trades through the book up to it.  That gains nothing if
the accounts together cannot fill the makers' quotes, and if within those quotes the fee takes more than the gain.
"""

from collections.abc import Iterator
from decimal import Decimal
from math import ceil

from matchengine.exchange.types import WHOLE_RATE
from matchengine.up.traders.agents import MarketSettings, farthest_quote
from matchengine.up.venue_file.model import InstrumentEntry, SimulatedFlow, VenueFile


def contest_warnings(venue: VenueFile) -> Iterator[str]:
    """One for each such contract, with the settings that it lacks."""
    contracts = [each for each in venue.instruments if each.contract] if venue.up.ranking else []
    for contract in contracts:
        if remedies := [*_remedies(venue, contract)]:
            yield (
                f"{contract.symbol}: friends can pass money to each other here, and so win the ranking; "
                f"to prevent it, {', and '.join(remedies)}"
            )


def _remedies(venue: VenueFile, contract: InstrumentEntry) -> Iterator[str]:
    flow = contract.flow
    if not isinstance(flow, SimulatedFlow):
        yield "give it a flow of simulated traders"
        return
    price_ticks = int(Decimal(flow.price) / Decimal(contract.tick))
    fee = ceil(WHOLE_RATE * farthest_quote(price_ticks) / price_ticks)
    terms = contract.contract or {}
    if min(terms.get("maker_fee", 0), terms.get("taker_fee", 0)) < fee:
        yield f"set maker_fee and taker_fee to {fee} or more"
    own_rates = (rate for each in venue.accounts for rate in each.fees.get(contract.symbol, {}).values())
    if any(rate is not None and rate < fee for rate in own_rates):
        yield f"give no account a rate below {fee} in fees.{contract.symbol}"
    limits = [Decimal(each.limits.get(contract.symbol, {}).get("max_position") or 0) for each in venue.accounts]
    if not all(limits):
        yield f"give every account a limit {contract.symbol}.max_position"
        return
    # An account can trade from its largest long position to its largest short one.
    notional = 2 * sum(limits) * Decimal(flow.price)
    size = ceil(notional / MarketSettings(flow.seed, flow.volatility, flow.rate, account=0).quoted_units)
    if flow.size < size:
        yield f"set flow.size to {size} or more"
