"""Assets, balances and the state of funding as clients read them."""

from typing import TYPE_CHECKING, Final

from matchengine.exchange.decimals import format_units
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.typed_records import wire_balance

if TYPE_CHECKING:
    from matchengine.exchange.matching_engine import MatchingEngine
    from matchengine.exchange.queries import Asset

#: Of all accounts.  An account with more balances gets a page of its own.
BALANCES_PER_PAGE: Final = 5000
#: In one response; all would not fit a message.
_MAX_WITHDRAWALS: Final = 10_000


def wire_asset(asset: Asset) -> pb.Asset:
    """Its definition."""
    return pb.Asset(asset=asset.number, symbol=asset.symbol, decimals=asset.decimals)


def assets_of(engine: MatchingEngine, instrument: int) -> dict[int, Asset]:
    """The assets in which an instrument is settled, if there are any, by their numbers."""
    if market := engine.futures.markets.get(instrument):
        return {market.contract.asset.number: market.contract.asset}
    named = engine.instrument_assets(instrument)
    return {number: engine.assets[number - 1] for number in (named.base, named.quote)} if named else {}


def account_balances(engine: MatchingEngine, account: int, index: int) -> pb.BalancesResponse:
    """What one account owns at the entry ``index``."""
    assets, held = engine.assets, sorted(engine.balances(account).items())
    rows = (
        wire_balance(account, assets[n - 1], each.free, each.locked) for n, each in held if each.free or each.locked
    )
    return pb.BalancesResponse(
        balances=rows, sequence=engine.account_sequence(account), frozen=engine.is_frozen(account), index=index
    )


def page_of_balances(engine: MatchingEngine, first_account: int, only: Asset | None) -> pb.BalancesResponse:
    """Those of whole accounts.  A full page takes milliseconds, and so belongs on a thread."""
    assets = engine.assets
    rows: list[pb.Balance] = []
    for account in engine.holders(only.number if only else 0, first_account, BALANCES_PER_PAGE + 1):
        held = {only.number: engine.balance(account, only.number)} if only else engine.balances(account)
        if rows and len(rows) + len(held) > BALANCES_PER_PAGE:
            return pb.BalancesResponse(balances=rows, next_account=account)
        rows += [wire_balance(account, assets[n - 1], each.free, each.locked) for n, each in held.items()]
    return pb.BalancesResponse(balances=rows)


def funding_status(engine: MatchingEngine, request: pb.FundingStatusRequest) -> pb.FundingStatusResponse:
    """Of the request's source, or of all if it names none."""
    source = request.source
    assets = engine.assets
    numbers = engine.funding_sources()
    status = pb.FundingStatusResponse(
        next_numbers={source: numbers.get(source, 1)} if source else numbers,
        frozen_accounts=engine.frozen_accounts(),
    )
    if not request.omit_totals:
        totals = engine.asset_totals()
        for asset in engine.listed_assets():
            status.totals[asset.symbol] = format_units(totals[asset.number], asset.decimals)
    status.open_withdrawals = engine.withdrawal_count(source)
    for each in engine.open_withdrawals(source, _MAX_WITHDRAWALS):
        asset = assets[each.asset - 1]
        status.withdrawals.add(
            kind=pb.FUNDING_KIND_WITHDRAW,
            source=each.source,
            number=each.number,
            account=each.account,
            asset=asset.symbol,
            amount=format_units(each.amount, asset.decimals),
        )
    return status
