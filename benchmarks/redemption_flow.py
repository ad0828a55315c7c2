"""The packed commands for the benchmarks of redemptions.  Market n trades an asset of its own, and counts from 0."""

from collections.abc import Iterator, Sequence

from benchmarks.flow import SYMBOL, limit_order, parts_of
from matchengine.exchange import codec
from matchengine.exchange.codec import BATCH_HEADER_BYTES, Side
from matchengine.exchange.decimals import REDEMPTION_DECIMALS
from matchengine.exchange.funding import REMEMBERED_OUTCOMES
from matchengine.exchange.money_codec import (
    AssetNaming,
    FundingRequest,
    RedemptionTerms,
    pack_asset,
    pack_funding,
    pack_redemption,
)
from matchengine.exchange.spot_listing import RuleSetting, SpotListing
from matchengine.exchange.types import MovementKind, Rule
from matchengine.venue.server.instrument_rules import pack_instrument

CURRENCY = "USD"
#: The asset and the symbol of market 0.
SHARE = "Q0"
#: It sells the shares, and pays for them at the end.
PAYER = 1
TRADERS = range(2, 52)
_CASH = 1
#: The numbers of market 0, as an asset and as an instrument.
_FIRST = 2
_CENTS = 10**12


def opening(buyers: Sequence[int] = TRADERS) -> list[bytes]:
    """The instrument that every cluster has, the currency, and funds."""
    deposits = (_deposit(account, _CASH, _CENTS) for account in (PAYER, *buyers))
    return [pack_instrument(SYMBOL, "1", "1"), pack_asset(CURRENCY, 2), *map(pack_funding, parts_of(deposits))]


def remembered_fundings() -> list[bytes]:
    """Enough deposits to fill the table of outcomes, which then stops growing."""
    return [*map(pack_funding, parts_of([_deposit(PAYER, _CASH, 1)] * REMEMBERED_OUTCOMES))]


def ended_markets(numbers: range) -> Iterator[bytes]:
    """Each market is listed, traded and redeemed."""
    for number in numbers:
        yield from _traded_market(number, TRADERS)
        yield redemption(number, TRADERS)


def many_holders(count: int) -> list[bytes]:
    """A venue in which this many accounts have bought a share in market 0."""
    buyers = range(TRADERS.start, TRADERS.start + count)
    return [*opening(buyers), *_traded_market(0, buyers)]


def redemption(number: int, holders: Sequence[int] = ()) -> bytes:
    """The batch that redeems the shares of a market at 1, and names its first holders."""
    return pack_redemption(RedemptionTerms(_FIRST + number, 10**REDEMPTION_DECIMALS, _CASH, PAYER), holders)


def _traded_market(number: int, buyers: Sequence[int]) -> Iterator[bytes]:
    symbol = f"Q{number}"
    asset = instrument = _FIRST + number
    definition = pack_instrument(symbol, "1", "1")[BATCH_HEADER_BYTES:]
    yield pack_asset(symbol, 0)
    yield SpotListing(definition, AssetNaming(0, asset, _CASH, PAYER), rules=(RuleSetting(Rule.POSITIONS, 1),)).pack()
    yield pack_funding([_deposit(PAYER, asset, len(buyers))])
    terms = {"instrument": instrument, "cl_ord_id": 1, "price": 1}
    orders = [limit_order(Side.SELL, account=PAYER, quantity=len(buyers), **terms)]
    orders += [limit_order(Side.BUY, account=account, quantity=1, **terms) for account in buyers]
    for part in parts_of(orders):
        yield codec.pack_batch(b"".join(each.pack() for each in part))


def _deposit(account: int, asset: int, amount: int) -> FundingRequest:
    return FundingRequest(MovementKind.DEPOSIT, "bank", account=account, asset=asset, amount=amount)
