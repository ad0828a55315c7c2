"""Which instruments a client is told of.  Only a request for all of them walks the delisted ones."""

from collections.abc import Sequence
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from matchengine.exchange.instruments import Instrument
    from matchengine.exchange.matching_engine import MatchingEngine
    from matchengine.v1 import exchange_pb2 as pb

#: A gateway learns this many of the latest instruments even if they are delisted, so that a late order is rejected as
#: INSTRUMENT_DELISTED and not as UNKNOWN_INSTRUMENT.
_RECENT_INSTRUMENTS: Final = 4096


def requested_instruments(engine: MatchingEngine, request: pb.InstrumentsRequest) -> Sequence[Instrument]:
    """The instruments that pass the request's filters, in a sequence that later listings do not change."""
    if request.index_only:
        return ()
    if not request.symbol:
        return engine.listed_instruments() if request.listed_only else tuple(engine.instruments)
    if not request.listed_only:
        return engine.instruments_with_symbol(request.symbol)
    latest = engine.find_instrument(request.symbol)
    return () if latest is None or engine.is_delisted(latest.number) else (latest,)


def lacking_instruments(engine: MatchingEngine, known: pb.KnownListing, max_count: int) -> Sequence[Instrument]:
    """The next instruments for a client that packs its own batches."""
    last_old = len(engine.instruments) - _RECENT_INSTRUMENTS if known.accepts_gaps else 0
    if known.instruments >= last_old:
        return engine.instruments[known.instruments : known.instruments + max_count]
    old = [each for each in engine.listed_instruments() if known.instruments < each.number <= last_old]
    return [*old, *engine.instruments[last_old : last_old + max_count]][:max_count]
