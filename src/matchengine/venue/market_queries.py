"""What nodes and gateways agree on about a ``MarketQuery`` of exchange.proto."""

from typing import Final

#: In one query, so that it fits a message of reads, and its rows fit a response.
MAX_MARKETS: Final = 2048
