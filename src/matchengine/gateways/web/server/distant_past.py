"""What a venue can tell its gateway about the time before a market's first trade."""

from typing import Protocol

from matchengine.v1.futures_pb2 import Contract, PastFunding
from matchengine.v1.journal_pb2 import Candle


class DistantPast(Protocol):
    """The history of one market that the exchange has not traded.  All times are the venue's."""

    def candles(self, since_ms: int, end_ms: int, length_ms: int, limit: int) -> list[Candle]:
        """The first sums of a period, as the journal would have them: in spans of one length from ``since_ms`` on."""

    def price_before(self, time_ms: int) -> str:
        """The last price before a time; "" if the history begins later."""

    def fundings(self, contract: Contract) -> list[PastFunding]:
        """The fundings that the contract would have if the exchange had traded the whole history."""
