"""Names of market streams, such as ``acme@depth@100ms``."""

from __future__ import annotations

import re
from enum import Enum
from typing import Final, NamedTuple

from matchengine.gateways.web.api_errors import ApiError
from matchengine.gateways.web.candles import INTERVALS


class StreamSource(Enum):
    """The feed that has a stream."""

    TRADES = "trades"
    BOOK = "book"


class StreamName(NamedTuple):
    """The symbol as the client has it, often in lower case, and the name that the feed has for the stream."""

    symbol: str
    source: StreamSource
    stream: str


#: Without the interval between events, which a client may choose for books only.
_SOURCES: Final = {
    **dict.fromkeys(("trade", "aggTrade", "lastTrades", "ticker", "miniTicker"), StreamSource.TRADES),
    **{f"kline_{interval}": StreamSource.TRADES for interval in INTERVALS},
    **dict.fromkeys(("depth", "depth5", "depth10", "depth20", "bookTicker"), StreamSource.BOOK),
}
_PACES: Final = ("", "100ms", "1000ms")


def names_in(address: str) -> list[str]:
    """The names of streams in an address.  A slash separates them, unless it is part of a symbol."""
    return re.findall(r"[^/][^@]*(?:@[^/]*)?", address)


def parse_stream(name: str) -> StreamName:
    """The stream with this name; ApiError if there is none."""
    # From the end, because a symbol may have an "@" as well.
    rest, _, pace = name.rpartition("@")
    if pace not in _PACES:
        rest, pace = name, ""
    symbol, _, stream = rest.rpartition("@")
    if not symbol or stream not in _SOURCES or (pace and not stream.startswith("depth")):
        raise ApiError(2, f"Invalid request: there is no stream {name[:60]!r}")
    return StreamName(symbol, _SOURCES[stream], stream)
