"""Names of the streams of Binance's futures, and the paths under which they are served."""

import re
from collections.abc import Iterable
from typing import Final

from matchengine.gateways.web.futures.listen_keys import LISTEN_KEY
from matchengine.gateways.web.futures.market_feeds import CONTINUOUS
from matchengine.gateways.web.market.candles import INTERVALS
from matchengine.gateways.web.market.market_feeds import KLINE
from matchengine.gateways.web.market.stream_names import StreamName, names_in
from matchengine.gateways.web.server.api_errors import ApiError
from matchengine.gateways.web.server.lacking import lacking

#: Not a path of Binance's.  Some clients choose between its paths only at its own host, and take one address elsewhere.
ALL_MARKET_DATA: Final = "fstream"
#: The first part of a connection's path, with the categories of its streams: books, other market data, or user data.
BASES: Final = {
    "public": ("public",),
    "market": ("market",),
    "private": ("private",),
    ALL_MARKET_DATA: ("public", "market"),
}
#: Begins the names of the streams of marks.
MARK: Final = "markPrice"

_INTERVAL: Final = "|".join(INTERVALS)
_OF_BOOKS: Final = re.compile(r"(.+)@(?:(depth(?:5|10|20)?)(?:@(?:0|100|250|500)ms)?|(bookTicker))")
_OF_TRADES: Final = re.compile(rf"(.+)@(trade|aggTrade|ticker|miniTicker|{KLINE}(?!1s)(?:{_INTERVAL})|{MARK}(?:@1s)?)")
_CONTINUOUS: Final = re.compile(rf"(.+)_perpetual@continuousKline_({_INTERVAL})")
_OF_ALL_MARKETS: Final = {
    "!ticker@arr": "ticker",
    "!miniTicker@arr": "miniTicker",
    "!markPrice@arr": MARK,
    "!markPrice@arr@1s": f"{MARK}@1s",
}
_LACKING: Final = re.compile(
    r"!(bookTicker|contractInfo|forceOrder@arr|assetIndex@arr)|.+@(forceOrder|compositeIndex|assetIndex|rpiDepth.*)"
)


def names_in_query(query: Iterable[tuple[str, str]]) -> list[str]:
    """The streams that the query of an address names.  ``events`` selects among those of the listen key before it."""
    names: list[str] = []
    for parameter, value in query:
        if not value:
            continue
        if parameter == "streams":
            names += names_in(value)
        elif parameter == "listenKey":
            names.append(value)
        elif parameter == "events" and names:
            names[-1] += f"@{value}"
    return names


def parse_stream(name: str, base: str) -> StreamName:
    """The stream with this name; ApiError if there is none, or if it is not served under ``base``."""
    if LISTEN_KEY.fullmatch(name.partition("@")[0]):
        found = StreamName("", name, is_of_book=False)
        needed = "private"
    else:
        found = _parse_market_stream(name)
        needed = "public" if found.is_of_book or found.stream == "trade" else "market"
    if needed not in BASES[base]:
        raise ApiError(2, f"Invalid request: the stream {name[:60]!r} is under /{needed}, and not at this address")
    return found


def _parse_market_stream(name: str) -> StreamName:
    # Clients name the usual pace of marks too, and Binance's SDK leaves the "@" if it has none.
    plain = name.removesuffix("@3s").removesuffix("@")
    if plain in _OF_ALL_MARKETS:
        return StreamName("", _OF_ALL_MARKETS[plain], is_of_book=False)
    if found := _OF_BOOKS.fullmatch(plain):
        return StreamName(found[1], found[2] or found[3], is_of_book=True)
    if found := _OF_TRADES.fullmatch(plain):
        return StreamName(found[1], found[2], is_of_book=False)
    if found := _CONTINUOUS.fullmatch(plain):
        return StreamName(found[1], KLINE + found[2] + CONTINUOUS, is_of_book=False)
    if _LACKING.fullmatch(plain):
        raise lacking(f"the stream {name[:60]!r}")
    raise ApiError(2, f"Invalid request: there is no stream {name[:60]!r}")
