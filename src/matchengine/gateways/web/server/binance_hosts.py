"""The product that a client of streams means, if it has called the gateway by one of Binance's host names."""

import re
from typing import Final

#: Also those of the testnets and the demo, such as stream.binancefuture.com and demo-fstream.binance.com.
_OF_FUTURES: Final = re.compile(r"([\w-]*fstream[\w-]*\.binance|[\w.-]+\.binancefuture)\.com(:\d+)?", re.IGNORECASE)
_OF_BINANCE: Final = re.compile(r"[\w.-]+\.binance\.(com|us|vision)(:\d+)?", re.IGNORECASE)


def is_futures_host(host: str) -> bool:
    """Whether the header Host names a host of the streams of futures."""
    return bool(_OF_FUTURES.fullmatch(host))


def is_spot_host(host: str) -> bool:
    """Whether the header Host names any other host of Binance."""
    return bool(_OF_BINANCE.fullmatch(host)) and not is_futures_host(host)
