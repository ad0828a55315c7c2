"""The part of a venue file that redemptions have left.  A retired asset can never be listed or deposited again."""

from collections.abc import Collection, Mapping
from contextlib import suppress

from msgspec.structs import replace

from matchengine.errors import RefusedError
from matchengine.up.venue_file.model import AccountEntry, VenueFile
from matchengine.venue.client.exchange import ExchangeReader


async def retired_assets(venue: VenueFile, reader: ExchangeReader) -> list[str]:
    """The file's assets whose redemption has begun."""
    retired: list[str] = []
    # The currency of the latest redemption is still listed, so a cluster that lists nothing has redeemed nothing.
    if not (venue.assets and await reader.assets()):
        return retired
    for symbol in venue.assets:
        with suppress(RefusedError):
            retired.append((await reader.redemption(symbol)).asset)
    return retired


def without(venue: VenueFile, assets: Collection[str]) -> VenueFile:
    """The file without these assets, their instruments, and what accounts have in either."""
    ended = {
        each.symbol
        for each in venue.instruments
        if each.assets.get("base") in assets or each.assets.get("quote") in assets
    }

    def remaining(account: AccountEntry) -> AccountEntry:
        funds = _omit(account.funds, assets)
        return replace(account, funds=funds, limits=_omit(account.limits, ended), fees=_omit(account.fees, ended))

    return replace(
        venue,
        assets=_omit(venue.assets, assets),
        instruments=tuple(each for each in venue.instruments if each.symbol not in ended),
        accounts=tuple(map(remaining, venue.accounts)),
    )


def _omit[T](by_symbol: Mapping[str, T], symbols: Collection[str]) -> dict[str, T]:
    return {symbol: value for symbol, value in by_symbol.items() if symbol not in symbols}
