"""Methods that change an account's settings, move its margin, and open its user data stream."""

from collections.abc import Mapping
from typing import Any, Final

from matchengine.gateways.web.futures import errors
from matchengine.gateways.web.futures.commands import execute
from matchengine.gateways.web.futures.futures import Futures
from matchengine.gateways.web.futures.order_requests import position_side_of, symbol_of
from matchengine.gateways.web.server.api_errors import ApiError, wrong
from matchengine.gateways.web.server.call import Call
from matchengine.gateways.web.server.lacking import lacking
from matchengine.gateways.web.server.numbers import short
from matchengine.gateways.web.server.page_limits import is_page
from matchengine.gateways.web.server.parameters import Parameters
from matchengine.gateways.web.server.signatures import ApiKey
from matchengine.v1 import exchange_pb2 as pb

_SUCCESS: Final = {"code": 200, "msg": "success"}
_IS_ISOLATED: Final = {"ISOLATED": True, "CROSSED": False}
#: By the parameter ``type``: whether margin is added to a position, or money goes into the futures wallet.
_IS_INWARDS: Final = {"1": True, "2": False}
#: The same for the names of a universal transfer.
TRANSFER_TYPES: Final = {"MAIN_UMFUTURE": True, "UMFUTURE_MAIN": False}


def _required_flag(parameters: Parameters, name: str) -> bool:
    parameters.text(name)
    return parameters.flag(name)


async def _set(futures: Futures, call: Call, own_errors: errors.Errors, **setting: Any) -> None:
    # A frozen clock signs equal requests with equal bytes, and an earlier response would leave another setting.
    await execute(futures, call.as_new(), "setting", call.command(**setting), own_errors)


async def set_leverage(futures: Futures, call: Call) -> dict[str, Any]:
    """Choose the leverage in a contract."""
    symbol = symbol_of(call.parameters)
    leverage = call.parameters.number("leverage")
    await _set(futures, call, errors.OF_LEVERAGE, symbol=symbol, set_leverage=pb.SetLeverage(leverage=leverage))
    name = call.parameters.text("symbol")
    (contract,) = (await futures.server.reader.contracts(symbol)).contracts
    caps = [bracket.cap for bracket in contract.terms.brackets if bracket.max_leverage >= leverage]
    return {"symbol": name, "leverage": leverage, "maxNotionalValue": short(caps[-1] if caps else "")}


async def set_margin_type(futures: Futures, call: Call) -> Mapping[str, Any]:
    """Choose cross or isolated margin in a contract."""
    symbol = symbol_of(call.parameters)
    is_isolated = call.parameters.choice(
        "marginType", _IS_ISOLATED, ApiError(-4044, "The margin type cannot be empty.")
    )
    setting = pb.SetMarginType(isolated=is_isolated)
    await _set(futures, call, errors.OF_MARGIN_TYPE, symbol=symbol, set_margin_type=setting)
    return _SUCCESS


async def set_position_mode(futures: Futures, call: Call) -> Mapping[str, Any]:
    """Choose one-way or hedge mode."""
    setting = pb.SetPositionMode(hedge_mode=_required_flag(call.parameters, "dualSidePosition"))
    await _set(futures, call, errors.OF_POSITION_MODE, set_position_mode=setting)
    return _SUCCESS


async def set_asset_mode(futures: Futures, call: Call) -> None:
    """Refuse both modes of assets: one is lacking, and every account has the other."""
    await futures.server.require_grant(call)
    if _required_flag(call.parameters, "multiAssetsMargin"):
        raise lacking("multiAssetsMargin true", "all contracts are settled in one asset")
    raise ApiError(-4171, "Adjusted asset Mode is currently set and does not need to be adjusted repeatedly.")


# --- money ---------------------------------------------------------------------------------


def _signed_amount(parameters: Parameters, *, is_inwards: bool) -> str:
    amount = parameters.decimal_text("amount")
    return amount if is_inwards else f"-{amount}"


async def move_margin(futures: Futures, call: Call) -> dict[str, Any]:
    """Add margin to an isolated position, or take some back."""
    parameters = call.parameters
    is_added = parameters.choice("type", _IS_INWARDS)
    amount = _signed_amount(parameters, is_inwards=is_added)
    move = pb.MoveMargin(position_side=position_side_of(parameters), amount=amount)
    command = call.command(symbol=symbol_of(parameters), move_margin=move)
    await execute(futures, call, "margin", command, errors.OF_ADDED_MARGIN if is_added else errors.OF_REMOVED_MARGIN)
    return {
        "amount": float(parameters.text("amount")),
        "code": 200,
        "msg": "Successfully modify position margin.",
        "type": int(parameters.text("type")),
    }


def is_transfer_inwards(parameters: Parameters, types: Mapping[str, bool]) -> bool:
    """Whether the ``type`` of a transfer is that into the futures wallet; ApiError for Binance's other wallets."""
    kind = parameters.text("type")
    if kind not in types:
        raise lacking(f"other transfers, such as of the type {kind[:40]!r}", f"it has {' and '.join(types)}")
    return types[kind]


async def transfer(futures: Futures, call: Call, types: Mapping[str, bool] = _IS_INWARDS) -> dict[str, int]:
    """Move money between the spot balance and the futures wallet."""
    parameters = call.parameters
    amount = _signed_amount(parameters, is_inwards=is_transfer_inwards(parameters, types))
    asset = parameters.text("asset")
    listing = await futures.market_data.table.read_listing()
    # All contracts have the same asset.
    if not listing.symbols or asset != listing.markets[listing.symbols[0]].contract_asset:
        detail = wrong("asset", asset, "is not the asset of the contracts")
        raise ApiError(-3027, "Not a valid margin asset.", detail=detail)
    command = call.command(futures_transfer=pb.FuturesTransfer(amount=amount))
    reports = await execute(futures, call, "transfer", command, errors.OF_TRANSFERS)
    return {"tranId": reports[-1].sequence}


# --- listen keys ---------------------------------------------------------------------------


async def _granted_key(futures: Futures, call: Call) -> ApiKey:
    await futures.server.require_grant(call)
    assert call.key is not None
    return call.key


async def open_stream(futures: Futures, call: Call) -> dict[str, str]:
    """The listen key of the API key, which then lasts for 60 minutes."""
    key = await _granted_key(futures, call)
    return {"listenKey": await futures.listen_keys.open(key, is_page=is_page(call.client))}


async def renew_stream(futures: Futures, call: Call) -> dict[str, str]:
    """Let the listen key last for another 60 minutes."""
    key = await _granted_key(futures, call)
    await futures.listen_keys.find(call.parameters.peek("listenKey"))  # it may be from before a restart
    if name := await futures.listen_keys.renew(key):
        return {"listenKey": name}
    raise ApiError(-1125, "This listenKey does not exist.", detail="POST /fapi/v1/listenKey returns a new one")


async def close_stream(futures: Futures, call: Call) -> dict[str, str]:
    """End the listen key."""
    key = await _granted_key(futures, call)
    await futures.listen_keys.close(key)
    if feed := futures.accounts.find((key.account, key.trader)):
        await feed.end_expired_streams()
    return {}
