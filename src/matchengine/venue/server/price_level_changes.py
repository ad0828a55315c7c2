"""A book by price as messages: all levels, or those that have changed."""

from collections.abc import Iterator
from struct import Struct
from typing import TYPE_CHECKING, Final

from matchengine.exchange.checksum import LEVELS, book_checksum
from matchengine.exchange.decimals import format_price, format_quantity
from matchengine.exchange.layout import BOOK_UPDATE
from matchengine.exchange.queries import Level
from matchengine.exchange.types import Side, UpdateAction
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.server.book_changes import BookChanges, Reading
from matchengine.venue.server.depth_views import add_levels

if TYPE_CHECKING:
    from matchengine.exchange.instruments import Instrument
    from matchengine.exchange.matching_engine import MatchingEngine
    from matchengine.venue.journal.records import Step

#: Changes of more bytes are not read, because the whole book costs less.
_MAX_BYTES: Final = 1024 * 1024
_LEVELS_PER_SLICE: Final = 1000
#: The price of an auction, or of a hidden order, need not be one in the book.
_BESIDE_THE_BOOK: Final = (UpdateAction.CROSSED, UpdateAction.UNSEEN)
#: The action and the side of a book update as one number, and its price.
_CHANGE: Final = Struct("<H14xq16x")

#: Bids and asks.
type BothSides = tuple[list[Level], list[Level]]


class PriceLevelChanges(BookChanges[BothSides, BothSides, pb.BookResponse]):
    """See :class:`BookChanges`."""

    _read_bytes = _MAX_BYTES

    def _best(self, engine: MatchingEngine, number: int, most: int) -> BothSides:
        return engine.depth(number, most)

    def _size(self, content: BothSides) -> int:
        return sum(map(len, content))

    def _is_far_behind(self, engine: MatchingEngine, number: int, reports: int) -> bool:
        # A report makes about one update.
        return reports * BOOK_UPDATE.size > _MAX_BYTES

    def _change(self, engine: MatchingEngine, instrument: Instrument, steps: list[Step]) -> Reading[BothSides] | None:
        # Levels are sent as they are now, so the steps have to lead there.
        if steps and steps[-1].sequence != engine.book_sequence(instrument.number):
            return None
        # Also if the whole book has fewer levels: after a whole book, a gateway's clients have to begin again.
        bids, asks = changed_prices(b"".join([step.records for step in steps]))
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


def changed_prices(updates: bytes) -> tuple[set[int], set[int]]:
    """Those of the bids and those of the asks in packed book updates of one instrument."""
    prices: dict[int, set[int]] = {Side.BUY: set(), Side.SELL: set()}
    # Most updates repeat a price, and are dropped before the loop.
    for head, price in set(_CHANGE.iter_unpack(updates)):
        if head & 0xFF not in _BESIDE_THE_BOOK:
            prices[head >> 8].add(price)
    return prices[Side.BUY], prices[Side.SELL]


def _levels_at(engine: MatchingEngine, number: int, bids: set[int], asks: set[int]) -> BothSides:
    """The present state of the levels at these prices."""
    return (
        [(price, *engine.price_level(number, Side.BUY, price)) for price in sorted(bids, reverse=True)],
        [(price, *engine.price_level(number, Side.SELL, price)) for price in sorted(asks)],
    )


def _texts(instrument: Instrument, levels: list[Level]) -> Iterator[tuple[str, str]]:
    return ((format_price(instrument, price), format_quantity(instrument, quantity)) for price, quantity, _ in levels)
