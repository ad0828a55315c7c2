"""Which instruments a client is told of."""

import pytest

from matchengine.exchange.types import Listing
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client import request_batches
from matchengine.venue.server import instrument_lists, market_data
from matchengine.venue.server.instrument_rules import pack_instrument
from matchengine.venue.server.instrument_status import wire_instrument


@pytest.fixture
def engine(exchange_node):
    """Of the instruments A, B, C, B and D, numbers 1 and 4 are listed."""
    engine = exchange_node.machine.inner.engine
    engine.raise_level(exchange_node.machine.levels.machine)
    for number, symbol in enumerate("ABCBD", 1):
        engine.execute(pack_instrument(symbol, "1", "1"), 1)
        if number not in (1, 4):
            engine.execute(pack_instrument(symbol, "1", "1", Listing.DELIST), 1)
    return engine


@pytest.mark.usefixtures("engine")
@pytest.mark.parametrize(
    ("symbol", "listed_only", "numbers"),
    [("", False, [1, 2, 3, 4, 5]), ("", True, [1, 4]), ("B", False, [2, 4]), ("B", True, [4]), ("C", True, [])],
)
async def test_a_node_filters_the_instruments(exchange_node, monkeypatch, symbol, listed_only, numbers):
    monkeypatch.setattr(market_data, "_FEW_INSTRUMENTS", 2)
    monkeypatch.setattr(market_data, "_DEFINITIONS_PER_TURN", 2)
    service = market_data.MarketDataService(exchange_node)
    request = pb.InstrumentsRequest(symbol=symbol, listed_only=listed_only, with_sequences=True)
    found = await service.Instruments(request, None)
    assert [each.instrument for each in found.instruments] == numbers
    assert len(found.sequences) == len(numbers)


def test_a_new_gateway_learns_only_the_listed_and_the_latest_instruments(engine, monkeypatch):
    monkeypatch.setattr(instrument_lists, "_RECENT_INSTRUMENTS", 1)
    listing = request_batches.Listing()
    for _ in range(2):
        lacking = instrument_lists.lacking_instruments(engine, listing.known, 2)
        listing.learn(pb.Listing(instruments=[wire_instrument(engine, each) for each in lacking]))
    assert {symbol: each.number for symbol, each in listing.by_symbol.items()} == {"A": 1, "B": 4, "D": 5}
    assert listing.known.instruments == 5
    assert [each.number for each in instrument_lists.lacking_instruments(engine, pb.KnownListing(), 3)] == [1, 2, 3]
