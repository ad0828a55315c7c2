"""Names of market streams, such as ``acme@depth@100ms``."""

import re
from typing import Final, NamedTuple

from matchengine.gateways.web.market.candles import INTERVALS
from matchengine.gateways.web.server.api_errors import ApiError
from matchengine.gateways.web.server.lacking import lacking

#: A plus sign that is not escaped arrives as a space.
_LACKING: Final = re.compile(rf".+@(referencePrice|blockTrade|kline_({'|'.join(INTERVALS)})@[+ ]08:00)")


class StreamName(NamedTuple):
    """The symbol as the client has it, often in lower case, and the name that the feed has for the stream.

    A stream of all markets has no symbol.
    """

    symbol: str
    stream: str
    is_of_book: bool


#: The windows of the streams of rolling tickers.
ROLLING_SIZES: Final = ("1h", "4h", "1d")
_ROLLING: Final = tuple(f"ticker_{size}" for size in ROLLING_SIZES)
#: Without the interval between events, which a client may choose for books only.
_OF_BOOKS: Final = ("depth", "depth5", "depth10", "depth20", "bookTicker")
_OF_TRADES: Final = (
    "trade",
    "aggTrade",
    "lastTrades",
    "avgPrice",
    "ticker",
    "miniTicker",
    *_ROLLING,
    *(f"kline_{it}" for it in INTERVALS),
)
_PACES: Final = ("", "100ms", "1000ms")
#: Ends a feed's name for a stream of a book that has one event in a second.
SLOW: Final = "@1000ms"
#: Binance has retired ``!ticker@arr``.  python-binance appends a pace.
_OF_ALL_MARKETS: Final = {
    f"!{stream}@arr{pace}": stream for stream in ("miniTicker", *_ROLLING) for pace in ("", "@1000ms", "@3000ms")
}
#: The most characters that a symbol takes in a stream's name.  A listen key is longer.
_LONGEST_SYMBOL: Final = 32 + len("_perpetual")
#: A stream of one symbol, or else anything up to the next slash, such as a listen key or ``!bookTicker``.
_NAME: Final = re.compile(rf"(?![/!])[^@]{{1,{_LONGEST_SYMBOL}}}@[^/]*|[^/]+")


def names_in(address: str) -> list[str]:
    """The names of streams in an address.  A slash separates them, unless it is part of a symbol."""
    return _NAME.findall(address)


def parse_stream(name: str) -> StreamName:
    """The stream with this name; ApiError if there is none."""
    if name in _OF_ALL_MARKETS:
        return StreamName("", _OF_ALL_MARKETS[name], is_of_book=False)
    if _LACKING.fullmatch(name):
        raise lacking(f"the stream {name[:60]!r}")
    # From the end, because a symbol may have an "@" as well.
    rest, _, pace = name.rpartition("@")
    if pace not in _PACES:
        rest = name
        pace = ""
    symbol, _, stream = rest.rpartition("@")
    if not symbol or stream not in _OF_BOOKS + _OF_TRADES or (pace and not stream.startswith("depth")):
        raise ApiError(2, f"Invalid request: there is no stream {name[:60]!r}")
    return StreamName(symbol, stream, is_of_book=stream in _OF_BOOKS)


def parse_binance_stream(name: str) -> StreamName:
    """The stream that has this name at Binance, with its pace there; ApiError if there is none."""
    found = parse_stream(name)
    if found.symbol != found.symbol.lower():
        raise ApiError(2, f"Invalid request: the symbol in {name[:60]!r} is not in lower case")
    if found.stream == "lastTrades" or name.endswith("@"):
        raise ApiError(2, f"Invalid request: Binance has no stream {name[:60]!r}")
    is_slow = found.stream.startswith("depth") and not name.endswith("@100ms")
    return found._replace(stream=found.stream + SLOW) if is_slow else found
