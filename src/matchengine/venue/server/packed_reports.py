"""Full reports as records, with the instruments and assets that a client needs to translate them."""

from typing import TYPE_CHECKING

from matchengine.exchange.full_reports import unpack_full_report
from matchengine.venue.journal.loops import loops
from matchengine.venue.server.balances import assets_of, wire_asset
from matchengine.venue.server.instrument_status import wire_instrument

if TYPE_CHECKING:
    from matchengine.exchange.instruments import Instrument
    from matchengine.exchange.matching_engine import MatchingEngine
    from matchengine.exchange.queries import Asset
    from matchengine.v1 import exchange_pb2 as pb


def set_packed(packed: pb.PackedReports, records: bytes, engine: MatchingEngine) -> None:
    """Put full reports into an empty message."""
    instruments, assets = named_in(engine, records)
    packed.full = records
    packed.instruments.extend([wire_instrument(engine, each) for each in instruments])
    packed.assets.extend(map(wire_asset, assets.values()))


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
