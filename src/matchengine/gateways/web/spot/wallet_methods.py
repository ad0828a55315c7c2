"""The methods under ``/sapi`` with which programs check their key and their wallet before they trade.

No key can deposit or withdraw: the operator moves all money.
"""

import asyncio
from decimal import Decimal
from operator import attrgetter
from typing import Any, Final

from matchengine.gateways.web.market.listing import Listing
from matchengine.gateways.web.market.market_table import MarketTable, Wanted
from matchengine.gateways.web.server.call import Call
from matchengine.gateways.web.server.numbers import ZERO, fixed, total
from matchengine.gateways.web.spot.balances import read_account
from matchengine.gateways.web.spot.spot import Spot

_NO_RIGHTS: Final = (
    *("enableWithdrawals", "enableInternalTransfer", "enableFixApiTrade"),
    *("enableFixReadOnly", "enableMargin", "enableVanillaOptions", "enablePortfolioMarginTrading"),
)
_NO_PRODUCTS: Final = ("isMarginEnabled", "isOptionsEnabled", "isPortfolioMarginRetailEnabled")
_NOTHING: Final = fixed(ZERO)
_EMPTY: Final = {"free": _NOTHING, "locked": _NOTHING}
#: Money is only free or locked, and ``locked`` includes reserved withdrawals.
_OTHER_STATES: Final = dict.fromkeys(("freeze", "withdrawing", "ipoable"), _NOTHING)


async def _is_blocked(spot: Spot, call: Call) -> bool:
    """Whether the account's new orders are rejected.  The nodes refuse the read if the account is not granted."""
    status = await spot.server.reader_of(call).account_status(omit_settled=True, omit_positions=True)
    return status.limits.blocked


async def _has_futures(spot: Spot) -> bool:
    await spot.market_data.symbols()
    return bool(spot.market_data.hidden)


async def key_rights(spot: Spot, call: Call) -> dict[str, Any]:
    """What the key may do.  The key file does not record when it was made."""
    status = await spot.server.reader_of(call).account_status(omit_settled=True, omit_positions=True)
    may_trade = not status.limits.blocked
    has_futures = await _has_futures(spot)
    rights = {
        "enableReading": True,
        "enableSpotAndMarginTrading": may_trade and not status.frozen,
        "enableFutures": may_trade and has_futures,
        "permitsUniversalTransfer": has_futures,
    }
    return {"ipRestrict": False, "createTime": 0, **rights, **dict.fromkeys(_NO_RIGHTS, False)}


async def account_status(spot: Spot, call: Call) -> dict[str, str]:
    """Whether the account is blocked, as a text."""
    return {"data": "Blocked" if await _is_blocked(spot, call) else "Normal"}


async def trading_status(spot: Spot, call: Call) -> dict[str, Any]:
    """Whether the account is blocked.  Only an operator begins and ends that, so there are no triggers or times."""
    automatic = {"plannedRecoverTime": 0, "triggerCondition": {}, "indicators": {}, "updateTime": 0}
    return {"data": {"isLocked": await _is_blocked(spot, call), **automatic}}


async def products(spot: Spot, call: Call) -> dict[str, Any]:
    """The account's tier of fees and its other products."""
    await spot.server.require_grant(call)
    return {"vipLevel": 0, "isFutureEnabled": await _has_futures(spot), **dict.fromkeys(_NO_PRODUCTS, False)}


async def fees_in_bnb(spot: Spot, call: Call) -> dict[str, bool]:
    """Whether fees are paid in BNB at a discount; they never are."""
    await spot.server.require_grant(call)
    return {"spotBNBBurn": False, "interestBNBBurn": False}


async def _wallet(spot: Spot, call: Call) -> tuple[dict[str, dict[str, str]], Listing]:
    """The balance of every asset by its name, also of those that only a market names, and the listing."""
    (_, rows), listing = await asyncio.gather(
        read_account(spot.server.reader_of(call), spot.server.settings.quote), spot.market_data.table.read_listing()
    )
    empty = dict.fromkeys(listing.traded_assets, _EMPTY)
    return empty | {row.pop("asset"): row for row in rows}, listing


async def coins(spot: Spot, call: Call) -> list[dict[str, Any]]:
    """All assets with the account's balances."""
    balances, listing = await _wallet(spot, call)
    traded = listing.traded_assets
    closed = {"depositAllEnable": False, "withdrawAllEnable": False, "networkList": [], "isLegalMoney": False}
    others = _OTHER_STATES | {"ipoing": _NOTHING, "storage": _NOTHING}
    return [
        {"coin": name, "name": name, "trading": name in traded, **balance, **others, **closed}
        for name, balance in balances.items()
    ]


async def asset_details(spot: Spot, call: Call) -> dict[str, Any]:
    """The terms of deposits and withdrawals of one asset or of all."""
    asset = call.parameters.optional("asset")
    terms = {"minWithdrawAmount": _NOTHING, "withdrawFee": 0, "depositStatus": False, "withdrawStatus": False}
    if asset and asset in (await spot.market_data.table.read_listing()).traded_assets:
        await spot.server.require_grant(call)
        return {asset: terms}
    balances, _ = await _wallet(spot, call)
    return {name: terms for name in balances if asset in ("", name)}


def _asked_for(call: Call) -> tuple[str, bool]:
    """The asset that a request for balances names, if any, and whether it needs their values."""
    asked = call.parameters.optional("asset"), call.parameters.flag("needBtcValuation")
    call.parameters.require_all_read()
    return asked


async def owned_assets(spot: Spot, call: Call) -> list[dict[str, str]]:
    """The balances above 0, of one asset or of all."""
    asset, needs_value = _asked_for(call)
    table = spot.market_data.table
    (_, balances), listing = await asyncio.gather(
        read_account(spot.server.reader_of(call), spot.server.settings.quote, omit_zeros=True), table.read_listing()
    )
    places = listing.traded_assets
    rates = await _rates_in_btc(table, listing) if needs_value else {}
    rows = []
    for balance in sorted(balances, key=lambda each: places.get(each["asset"], len(places))):
        name = balance["asset"]
        if asset in ("", name) and (owned := total(Decimal(balance["free"]), Decimal(balance["locked"]))) > 0:
            value = f"{owned * rates.get(name, ZERO):.8f}"
            rows.append({**balance, **_OTHER_STATES, "btcValuation": value})
    return rows


async def funding_assets(spot: Spot, call: Call) -> list[dict[str, str]]:
    """The balances in Binance's wallet for payments, which no account has."""
    _asked_for(call)
    await spot.server.require_grant(call)
    return []


async def _rates_in_btc(table: MarketTable, listing: Listing) -> dict[str, Decimal]:
    """The value of each asset at last prices, by its market with BTC or else through one other asset."""
    markets = await table.read_all(attrgetter("symbols"), Wanted(book=True))
    last_prices = await table.answers("last price", markets, lambda market: Decimal(market.book().last_price))
    pairs = [listing.pairs.get(market.symbol) for market in markets]
    prices = {(pair.base, pair.quote): price for pair, price in zip(pairs, last_prices, strict=True) if pair and price}
    prices |= {(quote, base): 1 / price for (base, quote), price in prices.items()}
    direct = {asset: price for (asset, other), price in prices.items() if other == "BTC"}
    indirect = {asset: price * direct[other] for (asset, other), price in prices.items() if other in direct}
    return indirect | direct | {"BTC": Decimal(1)}
