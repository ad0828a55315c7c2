"""Which instruments a client is told of.  Only a request for them walks the delisted or the redeemed ones."""

from bisect import bisect_right
from collections.abc import Sequence
from operator import attrgetter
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
    if request.with_redeemed and not (request.symbol or request.listed_only):
        return tuple(engine.instruments[request.after_instrument :])
    chosen = _chosen_instruments(engine, request)
    return chosen[bisect_right(chosen, request.after_instrument, key=attrgetter("number")) :]


def _chosen_instruments(engine: MatchingEngine, request: pb.InstrumentsRequest) -> Sequence[Instrument]:
    if not request.symbol:
        return engine.listed_instruments() if request.listed_only else engine.unredeemed_instruments()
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
