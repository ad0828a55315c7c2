"""The account with which a bot starts, as lines of a venue file.

Rules of this file.  The user has written options and no venue file, so each value is checked here, in their terms.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Iterable
from typing import Final

from matchengine.backtest.file_symbols import Pair
from matchengine.errors import InputError
from matchengine.gateways.web.market.markets import futures_name
from matchengine.replication.ingress.request_errors import InvalidArgumentError
from matchengine.venue_file.model import MARGIN_TYPES, FuturesSettings, VenueFile
from matchengine.venue_file.rehearsal import Rehearsal

_ACCOUNT: Final = "accounts.alice"
_USUAL_FUNDS: Final = "10000"
#: Quote assets of which the usual funds are a fortune.
_COINS: Final = ("BTC", "ETH", "BNB")
#: Of an asset that only the funds have.
_DECIMALS: Final = 8


def usual_funds(pairs: Iterable[Pair], on_warning: Callable[[str], None]) -> dict[str, str]:
    """The same amount of each quote asset."""
    funds = {pair.quote: _USUAL_FUNDS for pair in pairs}
    for coin in _COINS:
        if coin in funds:
            on_warning(
                f"the account starts with {int(_USUAL_FUNDS):,} {coin}, beside which any result looks small; "
                f"give what the bot really has of each asset with --funds, such as --funds {coin}=1"
            )
    return funds


def lines_of_funds(funds: dict[str, str], file: VenueFile, on_warning: Callable[[str], None]) -> list[str]:
    """The funds in the futures wallet if the file has contracts, and otherwise in spot."""
    for asset, amount in funds.items():
        _check_funds(asset, amount, file)
    # The built-in files give the account USDT in spot.
    amounts: dict[str, str | bool] = {"funds.USDT": False}
    declarations = []
    traded = {each.assets.get(side) for each in file.instruments for side in ("base", "quote")}
    for asset, amount in funds.items():
        if file.contract_asset:
            amounts["futures"] = amount
            continue
        amounts[f"funds.{asset}"] = amount
        if asset not in file.assets:
            declarations.append(f"assets.{asset}.decimals = {_DECIMALS}")
        if asset not in traded:
            on_warning(f"--funds {asset}={amount}: no file has candles of {asset}, so the result counts it as 0")
    return declarations + [f"{_ACCOUNT}.{key} = {json.dumps(amount)}" for key, amount in amounts.items()]


def _check_funds(asset: str, amount: str, file: VenueFile) -> None:
    option = f"--funds {asset}={amount}"
    if file.contract_asset not in ("", asset):
        raise InputError(f"{option}: contracts are settled in {file.contract_asset}; other assets need a venue file")
    exchange = Rehearsal()
    try:
        exchange.add_asset(asset, file.assets.get(asset, _DECIMALS))
        exchange.amount(asset, amount)
    except (ValueError, InvalidArgumentError) as error:
        raise InputError(f"{option}: {error}") from None


def lines_of_settings(settings: FuturesSettings, file: VenueFile) -> list[str]:
    """Those settings of futures that are given."""
    given = {key: value for key, value in settings._asdict().items() if value is not None}
    if not file.contract_asset:
        # One-way mode is what a command without --hedge-mode passes.
        if key := next((key for key, value in given.items() if value is not False), ""):
            raise InputError(f"--{key.replace('_', '-')} is a setting of contracts; add --futures, or leave it out")
        return []
    if settings.margin_type not in (None, *MARGIN_TYPES):
        raise InputError(f"--margin-type {settings.margin_type!r} is not {' or '.join(MARGIN_TYPES)}")
    if settings.leverage is not None:
        _check_leverage(settings.leverage, file)
    return [f"{_ACCOUNT}.{key} = {json.dumps(value)}" for key, value in given.items()]


def _check_leverage(leverage: int, file: VenueFile) -> None:
    for each in file.instruments:
        if not 1 <= leverage <= each.max_leverage:
            raise InputError(
                f"--leverage {leverage} is not from 1 to {each.max_leverage}, the range of {futures_name(each.symbol)}"
            )
