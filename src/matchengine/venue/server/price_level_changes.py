"""A book by price as messages: all levels, or those that have changed."""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING, Final, TypeAlias

from matchengine.exchange.checksum import LEVELS, book_checksum
from matchengine.exchange.decimals import format_price, format_quantity
from matchengine.exchange.kernel.changed_prices import changed_prices
from matchengine.exchange.layout import BOOK_UPDATE
from matchengine.exchange.queries import Level
from matchengine.exchange.types import Side
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.server.book_changes import BookChanges, Reading
from matchengine.venue.server.market_data import add_levels

if TYPE_CHECKING:
    from matchengine.exchange.instruments import Instrument
    from matchengine.exchange.matching_engine import MatchingEngine
    from matchengine.venue.journal.records import Step

#: Changes of more bytes are not read, because the whole book costs less.
_MOST_BYTES: Final = 1024 * 1024
#: So many changed levels are never too many to be sent one by one.
_FEW: Final = 100
_LEVELS_PER_SLICE: Final = 1000

#: Bids and asks.
BothSides: TypeAlias = tuple[list[Level], list[Level]]


class PriceLevelChanges(BookChanges[BothSides, BothSides, pb.BookResponse]):
    """See :class:`BookChanges`."""

    _read_bytes = _MOST_BYTES

    def _best(self, engine: MatchingEngine, number: int, most: int) -> BothSides:
        return engine.depth(number, most)

    def _size(self, content: BothSides) -> int:
        return sum(map(len, content))

    def _is_far_behind(self, engine: MatchingEngine, number: int, reports: int) -> bool:
        # A report makes about one update.
        return reports * BOOK_UPDATE.size > _MOST_BYTES

    def _change(self, engine: MatchingEngine, instrument: Instrument, steps: list[Step]) -> Reading[BothSides] | None:
        # Levels are sent as they are now, so the steps have to lead there.
        if steps and steps[-1].sequence != engine.book_sequence(instrument.number):
            return None
        bids, asks = map(set, changed_prices(b"".join([step.records for step in steps])))
        count = len(bids) + len(asks)
        # Most levels of a busy book come and go: soon more of them have changed than it has.
        if count > _FEW and self._size(engine.depth(instrument.number, count)) < count:
            return None
        return self._read(engine, instrument, _levels_at(engine, instrument.number, bids, asks))

    def _checksum(self, engine: MatchingEngine, instrument: Instrument) -> int:
        bids, asks = engine.depth(instrument.number, LEVELS)
        return book_checksum(_texts(instrument, asks), _texts(instrument, bids))

    def _slices(self, content: BothSides) -> Iterator[BothSides]:
        bids, asks = content
        for start in range(0, max(len(bids), len(asks), 1), _LEVELS_PER_SLICE):
            end = start + _LEVELS_PER_SLICE
            yield bids[start:end], asks[start:end]

    def _message(self, instrument: Instrument, part: BothSides, *, whole: bool) -> pb.BookResponse:
        response = pb.BookResponse()
        add_levels(response, instrument, *part)
        return response


def _levels_at(engine: MatchingEngine, number: int, bids: set[int], asks: set[int]) -> BothSides:
    """The present state of the levels at these prices."""
    return (
        [(price, *engine.price_level(number, Side.BUY, price)) for price in sorted(bids, reverse=True)],
        [(price, *engine.price_level(number, Side.SELL, price)) for price in sorted(asks)],
    )


def _texts(instrument: Instrument, levels: list[Level]) -> Iterator[tuple[str, str]]:
    return ((format_price(instrument, price), format_quantity(instrument, quantity)) for price, quantity, _ in levels)
