"""The markets of a ranking, delisted ones included, and the prices at which positions in them count."""

from bisect import bisect_left
from collections.abc import Collection, Sequence
from decimal import Decimal
from itertools import accumulate
from typing import Final

import msgspec

from matchengine.errors import BusyError, GapError, RefusedError
from matchengine.gateways.web.market.markets import ListedMarket, is_spot, market_of
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client.reader import ExchangeReader

_MARK_TRADES: Final = 100


class Mark(msgspec.Struct, frozen=True):
    """A price, which is empty without a trade.  ``lack`` says why it is not the median of all the latest trades."""

    price: str
    lack: str = ""


async def mark_of(reader: ExchangeReader, status: pb.InstrumentStatusResponse, *, is_relisted: bool = False) -> Mark:
    """The median price of a market's latest trades.  For trades from below level 12, it comes from the journal."""
    if median := status.median_price or status.instrument.final_median_price:
        return Mark(median)
    if not status.last_price:
        return Mark("")
    if is_relisted:
        # The journal finds trades by their symbol, and would mix those of the two markets.
        return Mark(status.last_price, "it was listed again, so its marks are its last prices")
    return await _mark_from_journal(reader, status.instrument.symbol, status.last_price)


async def _mark_from_journal(reader: ExchangeReader, symbol: str, last_price: str) -> Mark:
    try:
        page = await reader.past_trades(symbol, newest=True, limit=_MARK_TRADES)
    except BusyError:
        raise
    except GapError, RefusedError:
        return Mark(last_price, "they are no longer in the journal, so its mark is its last price")
    trades = sorted((each for each in page.trades if not each.busted), key=lambda each: Decimal(each.price))
    volumes = [*accumulate(Decimal(each.quantity) for each in trades)]
    price = trades[bisect_left(volumes, volumes[-1] / 2)].price if trades else last_price
    is_cut = page.complete_since and len(page.trades) < _MARK_TRADES
    return Mark(price, "they are no longer in the journal, so its mark comes from fewer trades" if is_cut else "")


class DelistedMarkets:
    """The delisted markets, redeemed ones too.  They never change, so rankings share them, and read only the news."""

    def __init__(self, quote: str) -> None:
        self._quote = quote
        self._count = 0
        self._listed: set[int] = set()
        self.by_number: dict[int, ListedMarket] = {}
        #: The last market between two assets that has traded.
        self.by_pair: dict[frozenset[str], ListedMarket] = {}
        #: The number of the first market that was priced in each asset.
        self.first_by_quote: dict[str, int] = {}
        #: The number of the last instrument with each symbol, which may still be listed.
        self.last_by_symbol: dict[str, int] = {}

    async def update(self, reader: ExchangeReader, listed: Sequence[pb.Instrument]) -> None:
        """Read the instruments from the first one on that is new, or is not ``listed`` any more."""
        ended = self._listed - {each.instrument for each in listed}
        after = min(ended, default=self._count + 1) - 1
        instruments = (await reader.instruments(with_redeemed=True, after=after)).instruments
        self._count = after + len(instruments)
        self._listed = {number for number in self._listed if number <= after}
        for each in instruments:
            self.last_by_symbol[each.symbol] = each.instrument
            if not each.delisted:
                self._listed.add(each.instrument)
            elif is_spot(each):
                self._add(each)

    def _add(self, instrument: pb.Instrument) -> None:
        number = instrument.instrument
        status = pb.InstrumentStatusResponse(instrument=instrument, last_price=instrument.final_price)
        market = self.by_number[number] = market_of(status, self._quote)
        self.first_by_quote[market.quote] = min(number, self.first_by_quote.get(market.quote, number))
        if instrument.final_price:
            self.by_pair[frozenset((market.base, market.quote))] = market

    def is_current(self, listed: Sequence[pb.Instrument], traded: Collection[int], quotes: set[str]) -> bool:
        """Whether the same instruments are still ``listed``, and it knows all that accounts have traded.

        That is the numbers in ``traded``, and a delisted market for each of the ``quotes`` of redeemed markets.
        """
        is_known = max(traded, default=0) <= self._count and quotes <= self.first_by_quote.keys()
        return is_known and self._listed == {each.instrument for each in listed}


def number_of(market: ListedMarket) -> int:
    """The number of a market's instrument.  A symbol can be listed again, but a number is never reused."""
    return market.status.instrument.instrument
