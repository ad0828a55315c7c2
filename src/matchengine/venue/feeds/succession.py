"""How subscribers of a symbol go on when its instrument is changed, or delisted and listed again.

The sequence of a symbol's latest instrument begins where that of the one before it has ended.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from matchengine.exchange.instruments import Instrument
    from matchengine.exchange.matching_engine import MatchingEngine


def first_behind(engine: MatchingEngine, symbol: str, sequence: int) -> Instrument | None:
    """The earliest instrument with this symbol that has something behind ``sequence``, or None."""
    found, earlier = None, engine.find_instrument(symbol)
    while earlier is not None and engine.book_sequence(earlier.number) > sequence:
        found, earlier = earlier, engine.instrument_before(earlier)
    return found


def has_ended(engine: MatchingEngine, instrument: int, sequence: int) -> bool:
    """Whether nothing will come behind ``sequence`` in this instrument; subscribers then ask for the symbol again."""
    return engine.is_delisted(instrument) and sequence >= engine.book_sequence(instrument)
