"""The account with which a bot starts.

Rules of this file.  The user has written options and no venue file, so each value is checked here, in their terms.
"""

from collections.abc import Callable, Iterable
from typing import Final

from msgspec.structs import replace

from matchengine.bot_testing.backtest.file_symbols import Pair
from matchengine.errors import InputError
from matchengine.gateways.web.market.markets import futures_name
from matchengine.replication.ingress.request_errors import InvalidArgumentError
from matchengine.up.venue_file.model import MARGIN_TYPES, FuturesSettings, VenueFile
from matchengine.up.venue_file.rehearsal import Rehearsal

_ACCOUNT: Final = "alice"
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


def with_funds(file: VenueFile, funds: dict[str, str], on_warning: Callable[[str], None]) -> VenueFile:
    """The account has only these funds: in its futures wallet if the file has contracts, and otherwise in spot."""
    amounts = {asset: _parse_funds(asset, amount, file) for asset, amount in funds.items()}
    if file.contract_asset:
        return _with_account(file, funds={}, futures=amounts[file.contract_asset])
    traded = {each.assets.get(side) for each in file.instruments for side in ("base", "quote")}
    for asset, amount in funds.items():
        if asset not in traded:
            on_warning(f"--funds {asset}={amount}: no file has candles of {asset}, so the result counts it as 0")
    new_assets = {asset: _DECIMALS for asset in funds if asset not in file.assets}
    return _with_account(replace(file, assets=file.assets | new_assets), funds=amounts)


def _with_account(file: VenueFile, **fields: object) -> VenueFile:
    accounts = (replace(each, **fields) if each.name == _ACCOUNT else each for each in file.accounts)
    return replace(file, accounts=tuple(accounts))


def _parse_funds(asset: str, amount: str, file: VenueFile) -> str:
    option = f"--funds {asset}={amount}"
    if file.contract_asset not in ("", asset):
        raise InputError(f"{option}: contracts are settled in {file.contract_asset}; other assets need a venue file")
    exchange = Rehearsal()
    try:
        exchange.add_asset(asset, file.assets.get(asset, _DECIMALS))
        return exchange.amount(asset, amount)
    except (ValueError, InvalidArgumentError) as error:
        raise InputError(f"{option}: {error}") from None


def with_settings(file: VenueFile, settings: FuturesSettings) -> VenueFile:
    """The account has these settings of futures."""
    given = {key: value for key, value in settings._asdict().items() if value is not None}
    if not file.contract_asset:
        # One-way mode is what a command without --hedge-mode passes.
        if key := next((key for key, value in given.items() if value is not False), ""):
            raise InputError(f"--{key.replace('_', '-')} is a setting of contracts; add --futures, or leave it out")
        return file
    if settings.margin_type not in (None, *MARGIN_TYPES):
        raise InputError(f"--margin-type {settings.margin_type!r} is not {' or '.join(MARGIN_TYPES)}")
    if settings.leverage is not None:
        _check_leverage(settings.leverage, file)
    return _with_account(file, settings=settings)


def _check_leverage(leverage: int, file: VenueFile) -> None:
    for each in file.instruments:
        if not 1 <= leverage <= each.max_leverage:
            raise InputError(
                f"--leverage {leverage} is not from 1 to {each.max_leverage}, the range of {futures_name(each.symbol)}"
            )
