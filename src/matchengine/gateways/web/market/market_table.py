"""Reads many markets at once, and makes an answer about a market only when the market has changed.

Rules of this file.  Each request makes a linearizable read, and an answer is used again only if that read has returned
the very bytes from which it was made.  A market for which a node has no row is read by itself.  A node of 0.11.0 has no
row for any market.
"""

import asyncio
from collections import defaultdict
from collections.abc import Awaitable, Callable, Hashable, Sequence
from functools import partial
from itertools import batched, repeat
from typing import Any, Final, NamedTuple

import msgspec

from matchengine.gateways.web.market.candles import flat
from matchengine.gateways.web.market.listing import Listing, ProductRules
from matchengine.gateways.web.market.market_history import MarketHistory
from matchengine.gateways.web.server.numbers import NS_IN_MS
from matchengine.gateways.web.server.server import Server
from matchengine.v1 import exchange_pb2 as pb
from matchengine.v1.futures_pb2 import Contract
from matchengine.v1.journal_pb2 import Candle, TradeWindow
from matchengine.venue.market_queries import MAX_MARKETS

#: After making so many answers, the gateway serves other requests.
_ANSWERS_PER_TURN: Final = 16
#: The tickers have four windows, whose starts move each minute.
_MAX_STARTS: Final = 8

#: Chooses markets, by their symbols.
type Selection = Callable[[Listing], Sequence[str]]


class Wanted(NamedTuple):
    """What to read of each market.  Its trades are added up from ``window_start_ms`` on, which is a whole second."""

    status: bool = False
    book: bool = False
    contract: bool = False
    window_start_ms: int | None = None
    #: The status has its median price.
    median: bool = False


class Market(msgspec.Struct, frozen=True, gc=False):
    """What was read of a market; each method parses its part.  ``name`` is what the product's clients call it."""

    symbol: str
    name: str
    status_row: bytes
    book_row: bytes
    contract_row: bytes
    window_row: bytes
    window_start_ms: int

    def status(self) -> pb.InstrumentStatusResponse:
        """The instrument, the phase and the rules."""
        return pb.InstrumentStatusResponse.FromString(self.status_row)

    def book(self) -> pb.DepthResponse:
        """The best prices and the last price."""
        return pb.DepthResponse.FromString(self.book_row)

    def contract(self) -> Contract:
        """The terms and the prices of a contract."""
        return Contract.FromString(self.contract_row)

    def window(self) -> tuple[Candle, pb.Trade]:
        """As :meth:`MarketHistory.day`.  The trade has only a price, and a quantity if it is in the window."""
        window = TradeWindow.FromString(self.window_row)
        if window.HasField("sums"):
            return window.sums, window.last
        return flat(self.window_start_ms, window.last.price or "0"), window.last


class MarketTable:
    """The markets of a product in one cluster.  ``listing`` is what the latest read has found, at ``listed_s``."""

    def __init__(self, server: Server, history: MarketHistory, product: ProductRules) -> None:
        self._server = server
        self._history = history
        self._new_listing = partial(Listing, product, server.settings.quote)
        self.listing = self._new_listing()
        self.listed_s = -float("inf")
        #: By kind and symbol: each answer, after the market from which it was made.
        self._answers = defaultdict[Hashable, dict[str, tuple[Market, Any]]](dict)
        #: The windows that were read by themselves, each after its sequence; by start and symbol.
        self._single_windows: dict[int, dict[str, tuple[int, bytes]]] = {}

    # --- the listing -----------------------------------------------------------------------

    async def read_listing(self) -> Listing:
        """The present listing.  It costs little while it is the same."""
        listing, _ = await self._read_listing_with(pb.MarketQuery())
        return listing

    def renew(self, instruments: Sequence[pb.Instrument]) -> None:
        """Take all instruments of the exchange."""
        if instruments is not self.listing.instruments:
            self._note(self._new_listing(instruments))

    async def _read_listing_with(self, query: pb.MarketQuery) -> tuple[Listing, pb.InstrumentsResponse]:
        # Another read may replace the listing meanwhile, even by an older one.
        listing = self.listing
        query.known_listing = listing.digest
        response = await self._server.reader.markets(query)
        if not listing.digest or response.markets.listing != listing.digest:
            # A copy, because a part of the response would keep all its rows in memory.
            instruments = pb.InstrumentsResponse(instruments=response.instruments).instruments
            listing = self._new_listing(instruments, response.markets.listing)
        self._note(listing)
        return listing, response

    def _note(self, listing: Listing) -> None:
        self.listed_s = asyncio.get_running_loop().time()
        if listing is self.listing:
            return
        self.listing = listing
        for answers in self._answers.values():
            for symbol in answers.keys() - listing.markets.keys() - listing.hidden:
                del answers[symbol]

    # --- rows ------------------------------------------------------------------------------

    async def read_all(self, select: Selection, wanted: Wanted) -> list[Market]:
        """The markets that ``select`` chooses among those that are listed now."""
        symbols = select(self.listing)
        listing, response = await self._read_listing_with(_query(symbols[:MAX_MARKETS], wanted))
        if not response.HasField("markets"):
            sequences = dict(zip((each.symbol for each in response.instruments), response.sequences, strict=True))
            symbols = select(listing)
            return await self._complete(symbols, wanted, pb.MarketRows(sequences=[sequences[each] for each in symbols]))
        if select(listing) != symbols:
            return await self.read(select(listing), wanted)
        first = await self._complete(symbols[:MAX_MARKETS], wanted, response.markets)
        return first + await self.read(symbols[MAX_MARKETS:], wanted)

    async def read(self, symbols: Sequence[str], wanted: Wanted) -> list[Market]:
        """Markets by their symbols; RefusedError for one that is not listed."""
        markets = []
        for some in batched(symbols, MAX_MARKETS, strict=False):
            response = await self._server.reader.markets(_query(some, wanted))
            markets += await self._complete(some, wanted, response.markets)
        return markets

    async def _complete(self, symbols: Sequence[str], wanted: Wanted, rows: pb.MarketRows) -> list[Market]:
        """The markets of a response, with the rows that it lacks."""
        nothing = [b""] * len(symbols)
        read_status = partial(self._read_status, with_median=wanted.median)
        statuses = await self._column(symbols, rows.statuses, read_status) if wanted.status else nothing
        books = await self._column(symbols, rows.books, self._read_book) if wanted.book else nothing
        contracts = await self._contracts(symbols, rows.contracts) if wanted.contract else nothing
        start_ms = wanted.window_start_ms
        windows = nothing if start_ms is None else await self._windows(symbols, rows, start_ms)
        names = map(self.listing.name_of, symbols)
        return [*map(Market, symbols, names, statuses, books, contracts, windows, repeat(start_ms or 0))]

    async def _column(
        self, symbols: Sequence[str], sent: Sequence[bytes], read: Callable[[str], Awaitable[bytes]]
    ) -> list[bytes]:
        rows = [*sent[:]] or [b""] * len(symbols)
        if all(rows):
            return rows
        lacking = [symbol for symbol, row in zip(symbols, rows, strict=True) if not row]
        found = iter(await self._server.read_each(lacking, read))
        return [row or next(found) for row in rows]

    async def _read_status(self, symbol: str, *, with_median: bool) -> bytes:
        return _row_of(await self._server.reader.instrument_status(symbol, with_median=with_median))

    async def _read_book(self, symbol: str) -> bytes:
        return _row_of(await self._server.reader.depth(symbol, 1))

    async def _contracts(self, symbols: Sequence[str], sent: Sequence[bytes]) -> list[bytes]:
        """A pair has no row, and a contract is never delisted."""
        if sent or self.listing.perpetuals.keys().isdisjoint(symbols):
            return [*sent] or [b""] * len(symbols)
        found = await self._server.reader.contracts()
        rows = {each.instrument.symbol: each.SerializeToString() for each in found.contracts}
        return [rows.get(symbol, b"") for symbol in symbols]

    async def _windows(self, symbols: Sequence[str], rows: pb.MarketRows, start_ms: int) -> list[bytes]:
        sent: Sequence[bytes] = rows.windows[:]
        distant_pasts = self._server.settings.distant_pasts
        if sent and distant_pasts:
            # The nodes do not know these candles.
            sent = [b"" if symbol in distant_pasts else row for symbol, row in zip(symbols, sent, strict=True)]
        if sent and all(sent):
            return [*sent]
        sequences = dict(zip(symbols, rows.sequences, strict=True)) if rows.sequences else {}
        return await self._column(symbols, sent, lambda each: self._read_window(each, start_ms, sequences.get(each)))

    async def _read_window(self, symbol: str, start_ms: int, sequence: int | None) -> bytes:
        known = self._single_windows.setdefault(start_ms, {})
        if len(self._single_windows) > _MAX_STARTS:
            del self._single_windows[next(iter(self._single_windows))]
        if symbol in known and known[symbol][0] == sequence:
            return known[symbol][1]
        sums, last = await self._history.day(symbol, start_ms, sequence)
        last = pb.Trade(price=last.price, quantity=last.quantity)
        row = TradeWindow(sums=sums, last=last).SerializeToString()
        if sequence is not None:
            known[symbol] = sequence, row
        return row

    # --- answers ---------------------------------------------------------------------------

    async def answers[T](self, kind: Hashable, markets: Sequence[Market], make: Callable[[Market], T]) -> list[T]:
        """``make(market)`` for each market.  Requests of the same ``kind`` share the results, so change none."""
        kept = self._answers[kind]
        found = []
        made = 0
        for market in markets:
            known = kept.get(market.symbol)
            if known is None or known[0] != market:
                known = kept[market.symbol] = market, make(market)
                made += 1
                if made % _ANSWERS_PER_TURN == 0:
                    await asyncio.sleep(0)
            found.append(known[1])
        return found


def _query(symbols: Sequence[str], wanted: Wanted) -> pb.MarketQuery:
    start_ms = wanted.window_start_ms
    return pb.MarketQuery(
        symbols=symbols,
        with_statuses=wanted.status,
        with_medians=wanted.median,
        with_books=wanted.book,
        with_contracts=wanted.contract,
        window_start=None if start_ms is None else start_ms * NS_IN_MS,
    )


def _row_of(response: pb.InstrumentStatusResponse | pb.DepthResponse) -> bytes:
    response.index = 0
    response.exchange_time = 0
    return response.SerializeToString()
