"""Finds the markets of a venue file in which rounding multiplies a fee."""

from collections import ChainMap

from matchengine.up.venue_file.model import InstrumentEntry, SimulatedFlow, VenueFile
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client.account_fees import FEE_NAMES
from matchengine.venue.client.arguments import assets_of
from matchengine.venue.client.fee_rounding import SIZE_RULES, FeeTerms, rounding_warning


def fee_warning(
    venue: VenueFile, entry: InstrumentEntry, status: pb.InstrumentStatusResponse, cluster_decimals: dict[str, int]
) -> str:
    """The warning for an instrument once the file is applied, or "".  What the file omits is as in ``status``."""
    assets = assets_of(status.instrument) | entry.assets
    decimals = ChainMap(cluster_decimals, venue.assets)
    if not all(assets.get(side) in decimals for side in ("base", "quote")):
        return ""
    rules = {name: getattr(status.rules, name) for name in (*SIZE_RULES, *FEE_NAMES, "reference_price")} | entry.rules
    price = status.last_price or rules["reference_price"]
    if isinstance(entry.flow, SimulatedFlow):
        price = entry.flow.price
    rates = [rules[name] for name in FEE_NAMES]
    rates += (rate for account in venue.accounts for rate in account.fees.get(entry.symbol, {}).values())
    return rounding_warning(FeeTerms(entry.symbol, entry.tick, entry.lot, assets, decimals, rules, price), rates)
