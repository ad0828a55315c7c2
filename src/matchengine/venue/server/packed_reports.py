"""Full reports as records, with the instruments and assets that a client needs to translate them."""

from typing import TYPE_CHECKING

from matchengine.exchange.full_reports import unpack_full_report
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.journal.loops import loops
from matchengine.venue.server.balances import assets_of, wire_asset
from matchengine.venue.server.instrument_status import wire_instrument

if TYPE_CHECKING:
    from matchengine.exchange.instruments import Instrument
    from matchengine.exchange.matching_engine import MatchingEngine
    from matchengine.exchange.queries import Asset


def set_packed(packed: pb.PackedReports, records: bytes, engine: MatchingEngine) -> None:
    """Put full reports into an empty message."""
    instruments, assets = named_in(engine, records)
    packed.full = records
    packed.instruments.extend([wire_instrument(engine, each) for each in instruments])
    packed.assets.extend(map(wire_asset, assets.values()))


class OrderPacker:
    """:func:`set_packed` for open orders, which may be in a thousand instruments.  It translates each of those once."""

    def __init__(self) -> None:
        #: The engine's count of listings, for which the next two hold.
        self._listings = -1
        #: By number: a serialized PackedReports with only the instrument, and the numbers of its assets.
        self._instruments: dict[int, tuple[bytes, list[int]]] = {}
        self._assets: dict[int, bytes] = {}

    def fill(self, packed: pb.PackedReports, records: bytes, engine: MatchingEngine) -> None:
        """Put the records of orders that are open now into an empty message."""
        if self._listings != engine.listings:
            self._listings = engine.listings
            self._instruments = {}
            self._assets = {}
        numbers, _ = loops.instruments_in(records)
        named = [self._instruments.get(number) or self._translate(engine, number) for number in sorted(numbers)]
        assets = {number: self._assets[number] for _, own in named for number in own}
        packed.MergeFromString(b"".join([*(instrument for instrument, _ in named), *assets.values()]))
        packed.full = records

    def _translate(self, engine: MatchingEngine, number: int) -> tuple[bytes, list[int]]:
        assets = assets_of(engine, number)
        for each in assets.values():
            self._assets[each.number] = pb.PackedReports(assets=[wire_asset(each)]).SerializeToString()
        message = pb.PackedReports(instruments=[wire_instrument(engine, engine.instruments[number - 1])])
        self._instruments[number] = message.SerializeToString(), [*assets]
        return self._instruments[number]


def named_in(engine: MatchingEngine, records: bytes) -> tuple[list[Instrument], dict[int, Asset]]:
    """The instruments and the assets that full reports name."""
    numbers, others = loops.instruments_in(records)
    assets = {}
    for report in map(unpack_full_report, others):
        if money := report.balance or report.futures:
            assets[money.asset] = engine.assets[money.asset - 1]
    instruments = [found for number in sorted(numbers) if (found := engine.instrument(number)) is not None]
    for each in instruments:
        assets |= assets_of(engine, each.number)
    return instruments, assets
