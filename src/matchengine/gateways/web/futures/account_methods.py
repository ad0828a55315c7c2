"""Methods that read an account's futures wallet, its positions and its settings."""

import asyncio
from collections.abc import Iterator
from decimal import Decimal
from typing import Any, Final

from matchengine.gateways.web.futures.futures import Futures
from matchengine.gateways.web.futures.history import chosen_symbol
from matchengine.gateways.web.futures.order_answers import POSITION_SIDE_NAMES
from matchengine.gateways.web.market.markets import PERPETUAL, futures_name
from matchengine.gateways.web.server.call import Call
from matchengine.gateways.web.server.numbers import fixed, milliseconds, plain, short, total
from matchengine.v1 import exchange_pb2 as pb
from matchengine.v1.futures_pb2 import ContractSettings, FuturesPosition, WalletResponse
from matchengine.venue.client.account_fees import fees_in

#: The totals of an account, each with the field of its only asset.
_TOTALS: Final = {
    "totalInitialMargin": "initialMargin",
    "totalMaintMargin": "maintMargin",
    "totalWalletBalance": "walletBalance",
    "totalUnrealizedProfit": "unrealizedProfit",
    "totalMarginBalance": "marginBalance",
    "totalPositionInitialMargin": "positionInitialMargin",
    "totalOpenOrderInitialMargin": "openOrderInitialMargin",
    "totalCrossWalletBalance": "crossWalletBalance",
    "totalCrossUnPnl": "crossUnPnl",
    "availableBalance": "availableBalance",
    "maxWithdrawAmount": "maxWithdrawAmount",
}
_OF_BALANCE: Final = (
    "asset",
    "crossWalletBalance",
    "crossUnPnl",
    "availableBalance",
    "maxWithdrawAmount",
    "marginAvailable",
    "updateTime",
)


def _sum(*amounts: str) -> str:
    return fixed(total(*(Decimal(each or 0) for each in amounts)))


def _asset(wallet: WalletResponse) -> dict[str, Any]:
    return {
        "asset": wallet.asset,
        "walletBalance": fixed(wallet.wallet),
        "unrealizedProfit": fixed(wallet.unrealized_profit),
        "marginBalance": _sum(wallet.wallet, wallet.unrealized_profit),
        "maintMargin": fixed(wallet.maintenance_margin),
        "initialMargin": _sum(wallet.position_margin, wallet.order_margin),
        "positionInitialMargin": fixed(wallet.position_margin),
        "openOrderInitialMargin": fixed(wallet.order_margin),
        "crossWalletBalance": fixed(wallet.cross_wallet),
        "crossUnPnl": fixed(wallet.cross_unrealized_profit),
        "availableBalance": fixed(wallet.available),
        "maxWithdrawAmount": fixed(wallet.withdrawable),
        "marginAvailable": True,
        "updateTime": milliseconds(wallet.update_time),
    }


def _totals(wallet: WalletResponse) -> dict[str, Any]:
    asset = _asset(wallet)
    return {name: asset[field] for name, field in _TOTALS.items()} | {"assets": [asset] if wallet.asset else []}


def _is_served(symbol: str, chosen: str) -> bool:
    return symbol == chosen if chosen else symbol.endswith(PERPETUAL)


def _all_positions(wallet: WalletResponse, symbol: str = "") -> Iterator[tuple[FuturesPosition, ContractSettings]]:
    """The positions of the account's mode in every contract, also the empty ones."""
    held = {(each.symbol, each.position_side): each for each in wallet.positions}
    sides = (pb.POSITION_SIDE_LONG, pb.POSITION_SIDE_SHORT) if wallet.hedge_mode else (pb.POSITION_SIDE_BOTH,)
    for settings in wallet.settings:
        if _is_served(settings.symbol, symbol):
            for side in sides:
                empty = FuturesPosition(symbol=settings.symbol, position_side=side, quantity="0")
                yield held.get((settings.symbol, side), empty), settings


def _position(position: FuturesPosition) -> dict[str, Any]:
    """The fields that all forms of a position have."""
    is_isolated = position.isolated
    return {
        "symbol": futures_name(position.symbol),
        "positionSide": POSITION_SIDE_NAMES[position.position_side],
        "positionAmt": position.quantity,
        "notional": fixed(position.notional),
        "isolatedMargin": _sum(position.isolated_wallet, position.unrealized_profit) if is_isolated else fixed(""),
        "isolatedWallet": fixed(position.isolated_wallet),
        "updateTime": milliseconds(position.update_time),
    }


def _margins(position: FuturesPosition) -> dict[str, str]:
    return {
        "initialMargin": _sum(position.position_margin, position.order_margin),
        "maintMargin": fixed(position.maintenance_margin),
    }


def _parts_of_margin(position: FuturesPosition) -> dict[str, str]:
    return {
        "positionInitialMargin": fixed(position.position_margin),
        "openOrderInitialMargin": fixed(position.order_margin),
        "bidNotional": fixed(position.bid_notional),
        "askNotional": fixed(position.ask_notional),
    }


def _risk(position: FuturesPosition, mark: str) -> dict[str, Any]:
    return {
        **_position(position),
        "entryPrice": fixed(position.entry_price),
        "breakEvenPrice": fixed(position.break_even_price),
        "markPrice": fixed(mark),
        "unRealizedProfit": fixed(position.unrealized_profit),
        "liquidationPrice": fixed(position.liquidation_price),
    }


async def _wallet(futures: Futures, call: Call, symbol: str = "") -> WalletResponse:
    """With the positions and settings of one contract at least, or of all."""
    return await futures.server.reader_of(call).wallet(symbol=symbol)


async def _rights(futures: Futures, call: Call) -> dict[str, Any]:
    limits = (await futures.server.reader_of(call).account_status(omit_settled=True, omit_positions=True)).limits
    rights = {"canTrade": not limits.blocked, "canDeposit": True, "canWithdraw": True}
    return {"feeTier": 0, **rights, "multiAssetsMargin": False, "tradeGroupId": -1, "updateTime": 0}


# --- the wallet and the positions ----------------------------------------------------------


async def account_v2(futures: Futures, call: Call) -> dict[str, Any]:
    """The wallet, with a position in every contract."""
    wallet, rights = await asyncio.gather(_wallet(futures, call), _rights(futures, call))
    positions = [
        {
            **_position(position),
            **_margins(position),
            **_parts_of_margin(position),
            "unrealizedProfit": fixed(position.unrealized_profit),
            "entryPrice": fixed(position.entry_price),
            "breakEvenPrice": fixed(position.break_even_price),
            "leverage": str(settings.leverage),
            "isolated": settings.isolated,
            "maxNotional": short(settings.max_notional),
        }
        for position, settings in _all_positions(wallet)
    ]
    return {**rights, "feeBurn": False, **_totals(wallet), "positions": positions}


async def account_v3(futures: Futures, call: Call) -> dict[str, Any]:
    """The wallet, with the positions that have a quantity or open orders."""
    wallet = await _wallet(futures, call)
    positions = [
        {**_position(position), **_margins(position), "unrealizedProfit": fixed(position.unrealized_profit)}
        for position in wallet.positions
        if _is_served(position.symbol, "")
    ]
    return {**_totals(wallet), "positions": positions}


async def balances(futures: Futures, call: Call) -> list[dict[str, Any]]:
    """The wallet, as a list of its assets."""
    wallet = await futures.server.reader_of(call).wallet(omit_positions=True)
    asset = _asset(wallet)
    row = {"accountAlias": str(call.account), "balance": asset["walletBalance"]}
    return [row | {name: asset[name] for name in _OF_BALANCE}] if wallet.asset else []


async def positions_v2(futures: Futures, call: Call) -> list[dict[str, Any]]:
    """The positions in one contract or in all, also the empty ones, with the account's settings."""
    symbol = await chosen_symbol(futures, call)
    wallet, contracts = await asyncio.gather(_wallet(futures, call, symbol), futures.contracts(futures_name(symbol)))
    marks = {contract.instrument.symbol: contract.mark_price for contract in contracts}
    return [
        {
            **_risk(position, position.mark_price or marks.get(position.symbol, "")),
            "leverage": str(settings.leverage),
            "maxNotionalValue": short(settings.max_notional),
            "marginType": "isolated" if settings.isolated else "cross",
            "isAutoAddMargin": "false",
        }
        for position, settings in _all_positions(wallet, symbol)
    ]


async def positions_v3(futures: Futures, call: Call) -> list[dict[str, Any]]:
    """The positions that have a quantity or open orders, in one contract or in all."""
    symbol = await chosen_symbol(futures, call)
    wallet = await _wallet(futures, call, symbol)
    return [
        {
            **_risk(position, position.mark_price),
            **_margins(position),
            **_parts_of_margin(position),
            "marginAsset": wallet.asset,
            "adl": 0,
        }
        for position in wallet.positions
        if _is_served(position.symbol, symbol)
    ]


# --- settings and terms --------------------------------------------------------------------


async def position_mode(futures: Futures, call: Call) -> dict[str, bool]:
    """Whether the account is in hedge mode."""
    wallet = await futures.server.reader_of(call).wallet(omit_positions=True)
    return {"dualSidePosition": wallet.hedge_mode}


async def switched_off(futures: Futures, call: Call, name: str) -> dict[str, bool]:
    """A setting that no account has."""
    await futures.server.require_grant(call)
    return {name: False}


async def account_settings(futures: Futures, call: Call) -> dict[str, Any]:
    """What the account may do, and its modes."""
    rights, mode = await asyncio.gather(_rights(futures, call), position_mode(futures, call))
    return rights | mode


async def symbol_settings(futures: Futures, call: Call) -> list[dict[str, Any]]:
    """The account's leverage and margin type in one contract or in all."""
    symbol = await chosen_symbol(futures, call)
    return [
        {
            "symbol": futures_name(settings.symbol),
            "marginType": "ISOLATED" if settings.isolated else "CROSSED",
            "isAutoAddMargin": False,
            "leverage": settings.leverage,
            "maxNotionalValue": short(settings.max_notional),
        }
        for settings in (await _wallet(futures, call, symbol)).settings
        if _is_served(settings.symbol, symbol)
    ]


def _number(amount: str) -> int | float:
    text = short(amount)
    return float(text) if "." in text else int(text)


async def brackets(futures: Futures, call: Call) -> list[dict[str, Any]]:
    """The brackets of one contract or of all; every account has the same."""
    await futures.server.require_grant(call)
    found = []
    for contract in await futures.contracts(call.parameters.optional("symbol")):
        rows = []
        floor = "0"
        for number, bracket in enumerate(contract.terms.brackets, 1):
            row = {
                "bracket": number,
                "initialLeverage": bracket.max_leverage,
                "notionalCap": _number(bracket.cap),
                "notionalFloor": _number(floor),
                "maintMarginRatio": bracket.maintenance_rate / 1_000_000,
                "cum": float(bracket.maintenance_amount or 0),
            }
            rows.append(row)
            floor = bracket.cap
        found.append({"symbol": futures_name(contract.instrument.symbol), "brackets": rows})
    return found


async def commission(futures: Futures, call: Call) -> dict[str, str]:
    """The account's fee rates in a contract."""
    name = call.parameters.text("symbol")
    own = await futures.server.reader_of(call).account_status(omit_settled=True, symbol=name + PERPETUAL)
    (contract,) = await futures.contracts(name)
    rates = fees_in(own, contract.instrument.symbol) or contract.terms
    return {
        "symbol": name,
        "makerCommissionRate": plain(Decimal(rates.maker_fee).scaleb(-6)),
        "takerCommissionRate": plain(Decimal(rates.taker_fee).scaleb(-6)),
        # The venue takes no RPI orders.
        "rpiCommissionRate": "0",
    }


async def order_rate(futures: Futures, call: Call) -> list[dict[str, Any]]:
    """The account's limits of orders at this gateway."""
    await futures.server.require_grant(call)
    return futures.order_limits()
