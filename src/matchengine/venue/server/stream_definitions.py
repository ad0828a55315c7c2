"""The instruments and assets that a stream of packed batches defines for its client."""

from collections.abc import Iterable, Sequence
from contextlib import suppress
from typing import TYPE_CHECKING, Final

from matchengine.exchange import codec, layout, money_codec
from matchengine.exchange.spot_listing import unpack_spot_listing
from matchengine.venue.server.balances import wire_asset
from matchengine.venue.server.instrument_status import wire_instrument
from matchengine.venue.server.packed_reports import named_in

if TYPE_CHECKING:
    from matchengine.exchange.matching_engine import MatchingEngine
    from matchengine.v1.journal_pb2 import BatchesResponse
    from matchengine.venue.journal.records import ExecutedBatch

#: A stream begins with all instruments and assets if the exchange has at most this many of each.
_MAX_IN_ADVANCE: Final = 4096


class StreamDefinitions:
    """Defines each instrument and asset once: in advance, or at a large exchange when a batch first names it."""

    def __init__(self, engine: MatchingEngine) -> None:
        self._engine = engine
        self._instruments: set[int] = set()
        self._assets: set[int] = set()

    def add_to(self, response: BatchesResponse, batches: Sequence[ExecutedBatch]) -> None:
        """Add the definitions that the client lacks for these batches."""
        engine = self._engine
        if max(len(engine.instruments), len(engine.assets)) <= _MAX_IN_ADVANCE:
            new_instruments = range(len(self._instruments) + 1, len(engine.instruments) + 1)
            new_assets = range(len(self._assets) + 1, len(engine.assets) + 1)
            self._define(response, new_instruments, new_assets)
            return
        for batch in batches:
            # The journal also has the commands that were refused as malformed.
            with suppress(ValueError):
                self._define(response, *_named_by_operator(batch.command))
            for chunk in batch.reports:
                instruments, assets = named_in(engine, chunk)
                self._define(response, [each.number for each in instruments], assets)

    def _define(self, response: BatchesResponse, instruments: Iterable[int], assets: Iterable[int]) -> None:
        for number in instruments:
            if number not in self._instruments and (instrument := self._engine.instrument(number)):
                self._instruments.add(number)
                response.instruments.append(wire_instrument(self._engine, instrument))
        for number in assets:
            if number not in self._assets and (asset := self._engine.asset(number)):
                self._assets.add(number)
                response.assets.append(wire_asset(asset))


def _named_by_operator(command: bytes) -> tuple[list[int], list[int]]:
    """The numbers of the instruments and of the assets in a command that, unlike an order, may have no report."""
    body = command[codec.BATCH_HEADER_BYTES :]
    match codec.batch_header(command).kind:
        case layout.KIND_RULES if len(body) % codec.COMMAND_BYTES == 0:
            return [each.instrument for each in codec.unpack_commands(body)], []
        case layout.KIND_SPOT_LISTING if listing := unpack_spot_listing(body):
            return [], [listing.naming.base, listing.naming.quote] if listing.naming else []
        case layout.KIND_INSTRUMENT_ASSETS:
            naming = money_codec.unpack_naming(body)
            return [naming.instrument], [naming.base, naming.quote]
        case layout.KIND_FUNDING | layout.KIND_FUNDING_GROUP:
            return [], [each.asset for each in money_codec.unpack_funding(body)]
        case layout.KIND_REDEMPTION:
            terms, _ = money_codec.unpack_redemption(body)
            return [], [terms.asset, terms.currency]
        case layout.KIND_BUST:
            fills, _ = money_codec.unpack_bust(body)
            return [each.instrument for each in fills], []
    return [], []
