"""The state of many markets in one response; see ``MarketRows`` in exchange.proto.

Rules of this file.  A row is kept with its mark, which has all that the row was made from, or a sequence that changes
with it.  Each read compares the present marks, so no row is older than the read.  The node applies entries between two
turns of a read, so each row shows one moment, and the rows together may not.
"""

from collections.abc import Callable, Sequence
from functools import partial
from hashlib import blake2b
from itertools import batched
from typing import TYPE_CHECKING, Final

import msgspec

from matchengine.exchange.types import Phase, Rule
from matchengine.replication.server.checks import require_at_most
from matchengine.replication.server.pauses import EventLoopTurns
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.market_queries import MAX_MARKETS
from matchengine.venue.server.contract_views import contract_mark, wire_contract
from matchengine.venue.server.depth_views import add_levels, last_price_of
from matchengine.venue.server.instrument_status import status_mark, status_of, wire_median
from matchengine.venue.server.market_windows import MarketWindows
from matchengine.venue.server.node_exchange import engine_of, recorded_exchange_of

if TYPE_CHECKING:
    from matchengine.exchange.instruments import Instrument
    from matchengine.exchange.matching_engine import MatchingEngine
    from matchengine.replication.host.raft_node import RaftNode

#: After so many markets, the node does other work.
_MARKETS_PER_TURN: Final = 128
_DIGEST_BYTES: Final = 16


class _Column:
    """One kind of row, for each market that was asked for."""

    def __init__(
        self,
        mark_of: Callable[[MatchingEngine, int], object],
        row_of: Callable[[MatchingEngine, Instrument], bytes],
    ) -> None:
        self._mark_of = mark_of
        self._row_of = row_of
        self._kept: dict[int, tuple[object, bytes]] = {}

    def is_current(self, engine: MatchingEngine, instrument: Instrument) -> bool:
        kept = self._kept.get(instrument.number)
        return kept is not None and kept[0] == self._mark_of(engine, instrument.number)

    def rows(self, engine: MatchingEngine, instruments: Sequence[Instrument | None]) -> list[bytes]:
        rows = []
        for instrument in instruments:
            if instrument is None:
                rows.append(b"")
                continue
            mark = self._mark_of(engine, instrument.number)
            kept = self._kept.get(instrument.number)
            if kept is None or kept[0] != mark:
                kept = self._kept[instrument.number] = mark, self._row_of(engine, instrument)
            rows.append(kept[1])
        return rows

    def keep_only(self, numbers: set[int]) -> None:
        self._kept = {number: kept for number, kept in self._kept.items() if number in numbers}


class MarketRows:
    """Answers the queries about many markets."""

    def __init__(self, node: RaftNode, turns: EventLoopTurns) -> None:
        self._node = node
        self._turns = turns
        self._statuses = _Column(status_mark, _status_row)
        self._with_medians = _Column(_median_mark, partial(_status_row, with_median=True))
        self._books = _Column(_book_mark, _book_row)
        self._contracts = _Column(contract_mark, _contract_row)
        exchange = recorded_exchange_of(node)
        self._windows = None if exchange is None else MarketWindows(node, exchange)
        #: The engine's count of listings and the cluster's identity, when the next two were made.
        self._edition: tuple[int, str] | None = None
        self._listed: dict[str, Instrument] = {}
        self._digest = b""

    def listing(self) -> bytes:
        """The field ``listing`` of a response."""
        self._note_listings()
        return self._digest

    def _note_listings(self) -> None:
        engine = engine_of(self._node)
        edition = engine.listings, self._node.cluster_id
        if edition == self._edition:
            return
        self._edition = edition
        self._listed = {each.symbol: each for each in engine.listed_instruments()}
        numbers = [each.number for each in self._listed.values()]
        assets = [engine.instrument_assets(number) for number in numbers]
        content = msgspec.msgpack.encode((self._node.cluster_id, numbers, [*engine.futures.markets]))
        self._digest = blake2b(content + repr(assets).encode(), digest_size=_DIGEST_BYTES).digest()
        for column in self._statuses, self._with_medians, self._books, self._contracts:
            column.keep_only(set(numbers))

    async def fill(self, rows: pb.MarketRows, query: pb.MarketQuery, index: int) -> None:
        """Add the rows that a query asks for, after the linearizable read ``index``."""
        require_at_most("symbols", len(query.symbols), MAX_MARKETS, "markets")
        if self._windows and query.HasField("window_start"):
            await self._windows.prepare(query.symbols, query.window_start, index)
        for turn, symbols in enumerate(batched(query.symbols, _MARKETS_PER_TURN, strict=False)):
            # Waiting for a first turn would split the answers to short reads that have come together.
            if turn:
                async with self._turns.next():
                    await self._fill_some(rows, query, symbols, index)
            else:
                await self._fill_some(rows, query, symbols, index)

    async def _fill_some(self, rows: pb.MarketRows, query: pb.MarketQuery, symbols: Sequence[str], index: int) -> None:
        await self._node.wait_applied(index)
        self._note_listings()
        engine = engine_of(self._node)
        instruments = [*map(self._listed.get, symbols)]
        if query.with_books:
            rows.books.extend(self._books.rows(engine, instruments))
        if query.with_contracts:
            rows.contracts.extend(self._contracts.rows(engine, instruments))
        if query.HasField("window_start"):
            sequences = [engine.book_sequence(each.number) if each else 0 for each in instruments]
            rows.sequences.extend(sequences)
            if self._windows:
                rows.windows.extend(self._windows.rows(instruments, sequences, query.window_start))
            else:
                rows.windows.extend([b""] * len(symbols))
        if query.with_statuses:
            column = self._with_medians if query.with_medians else self._statuses
            rows.statuses.extend(await self._status_rows(column, instruments))

    async def _status_rows(self, column: _Column, instruments: Sequence[Instrument | None]) -> list[bytes]:
        engine = engine_of(self._node)
        listed = filter(None, instruments)
        collecting = (each for each in listed if engine.rule(each.number, Rule.PHASE) != Phase.CONTINUOUS)
        if all(column.is_current(engine, each) for each in collecting):
            return column.rows(engine, instruments)

        def look() -> list[bytes]:
            still_listed = [None if each is None or engine.is_delisted(each.number) else each for each in instruments]
            return column.rows(engine, still_listed)

        # Any number of orders may cross a book.  Count them on a thread, while no entry is applied.
        _, rows = await self._node.examine(look)
        return rows


def _median_mark(engine: MatchingEngine, number: int) -> object:
    return status_mark(engine, number), engine.book_sequence(number), engine.bust_count()


def _status_row(engine: MatchingEngine, instrument: Instrument, *, with_median: bool = False) -> bytes:
    status = status_of(engine, instrument)
    status.median_price = wire_median(engine, instrument) if with_median else ""
    status.ClearField("exchange_time")
    return status.SerializeToString()


def _book_mark(engine: MatchingEngine, number: int) -> int:
    return engine.book_sequence(number)


def _book_row(engine: MatchingEngine, instrument: Instrument) -> bytes:
    book = pb.DepthResponse(sequence=engine.book_sequence(instrument.number))
    book.last_price = last_price_of(engine, instrument)
    add_levels(book, instrument, *engine.depth(instrument.number, 1))
    return book.SerializeToString()


def _contract_row(engine: MatchingEngine, instrument: Instrument) -> bytes:
    market = engine.futures.markets.get(instrument.number)
    return wire_contract(engine, market, with_fundings=False).SerializeToString() if market else b""
