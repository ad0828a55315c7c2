"""The price levels of a book as clients read them."""

from collections.abc import Iterable
from typing import TYPE_CHECKING

from matchengine.exchange.decimals import format_price, format_quantity
from matchengine.exchange.types import MAX_INT64
from matchengine.v1 import exchange_pb2 as pb

if TYPE_CHECKING:
    from matchengine.exchange.instruments import Instrument
    from matchengine.exchange.matching_engine import MatchingEngine
    from matchengine.exchange.queries import Level


def last_price_of(engine: MatchingEngine, instrument: Instrument) -> str:
    """The ``last_price`` of a book."""
    return format_price(instrument, price) if (price := engine.last_price(instrument.number)) else "0"


def add_levels(
    response: pb.DepthResponse | pb.BookResponse, instrument: Instrument, bids: Iterable[Level], asks: Iterable[Level]
) -> None:
    """Add levels with decimal strings to a response."""
    # Each is made in its place: protobuf would copy a finished one by writing and parsing it.
    for levels, add in ((bids, response.bids.add), (asks, response.asks.add)):
        for price, quantity, orders in levels:
            add(
                price=format_price(instrument, price),
                quantity=format_quantity(instrument, quantity),
                orders=orders,
                price_ticks=price,
                quantity_lots=min(quantity, MAX_INT64),
            )
