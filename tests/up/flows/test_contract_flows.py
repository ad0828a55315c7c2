"""Candles and simulated traders drive a contract, and pause for users' stops and liquidations."""

from decimal import Decimal

import pytest
from tests.up.flows.test_candle_flow import FILE_START, MINUTE

from matchengine import BUY, SELL
from matchengine.bot_testing.embedded.venue import embed_venue
from matchengine.testing import Venue
from matchengine.up.flows.candle_flow import FollowedCandles
from matchengine.up.flows.market_access import ClusterAccess
from matchengine.up.flows.node_access import NodeAccess, ReadFloor
from matchengine.up.venue_file.reading import read_venue
from matchengine.venue.client.exchange import ExchangeClient

pytestmark = pytest.mark.ci

BTC = "BTCUSDT-PERP"
ETH = "ETHUSDT-PERP"
FIXTURE = 'extends = "binance_futures"'


def falling(directory, name, first, step, count=8):
    """The line of a flow whose candles last eight hours, and fall by ``step`` each."""
    opens = [first - step * at for at in range(count)]
    times = [(FILE_START + at * 480 * MINUTE) // 10**6 for at in range(count)]
    rows = (f"{time},{at},{at + 1},{at - step - 1},{at - step},8\n" for time, at in zip(times, opens, strict=True))
    (path := directory / f"{name}.csv").write_text("".join(rows))
    return f"contracts.{name}.flow = {{ candles = '{path}', past = '8h' }}"


def story(*flows):
    """Alice has a stop and bob has none, while two cross positions fall together; what they see afterwards."""
    with Venue(FIXTURE, *flows, clock_start="2030-01-07") as venue:
        alice, bob = venue.client("alice"), venue.client("bob")
        alice.market_order(BTC, BUY, "0.1", cl_ord_id=1)
        alice.market_order(BTC, SELL, "", stop_price="56123.4", close_position=True, cl_ord_id=2)
        bob.market_order(BTC, BUY, "1", cl_ord_id=1)
        if len(flows) > 1:
            bob.market_order(ETH, BUY, "20", cl_ord_id=2)
        venue.advance(hours=48)
        fundings = venue.reader(1).contracts(BTC, with_fundings=True).contracts[0].fundings
        seen = {
            name: [(each.time, each.price, each.is_liquidation) for each in venue.fills(name)]
            for name in ("alice", "bob")
        }
        return seen | {"wallet": venue.wallet("alice").balance, "marks": [each.mark_price for each in fundings]}


@pytest.mark.parametrize("contracts", [1, 2])
def test_an_advance_through_candles_shows_the_same_as_waiting_for_each_turn(tmp_path, monkeypatch, contracts):
    flows = [falling(tmp_path, "BTCUSDT", 60_000, 2000), falling(tmp_path, "ETHUSDT", 3000, 104)][:contracts]
    seen = story(*flows)
    assert seen["alice"][1][1] == Decimal("56123.4")
    assert [is_liquidation for _, _, is_liquidation in seen["bob"]] == [False] * contracts + [True] * contracts
    assert len(set(seen["marks"][-6:])) == 6
    monkeypatch.setattr(FollowedCandles, "write_ahead", lambda _: False)
    assert story(*flows) == seen


def test_simulated_traders_fill_a_large_stop_at_its_trigger():
    flow = 'contracts.BTCUSDT.flow = { price = "60000", volatility = 1, past = "10m" }'
    with Venue(FIXTURE, flow, 'accounts.alice.futures = "1000000"') as venue:
        assert len(venue.reader(1).candles(BTC, "1m").candles) >= 10
        venue.move_price("BTCUSDT", 60_000)
        alice = venue.client("alice")
        alice.market_order(BTC, BUY, "20", stop_price="61000", cl_ord_id=1)
        alice.market_order(BTC, SELL, "20", stop_price="59000", cl_ord_id=2)
        venue.advance(minutes=30)
        fills = venue.fills("alice")
        assert sum(fill.quantity for fill in fills) in (20, 40)
        assert {fill.price for fill in fills} <= {59_000, 61_000}
        book = venue.reader(1).depth(BTC)
        assert book.bids and book.asks


async def test_when_simulated_traders_jump_a_stop_fills_at_the_new_price(tmp_path):
    file = read_venue("venue.toml", FIXTURE, ['contracts.BTCUSDT.flow = { price = "60000", volatility = 0 }'])
    async with embed_venue(file, tmp_path, print) as venue, ExchangeClient(venue.address, account=1) as alice:
        await venue.controls.move_price("BTCUSDT", "60000")
        await alice.market_order(BTC, SELL, "1", stop_price="59000", cl_ord_id=1)
        venue.jump(BTC, 0.9)
        await venue.controls.advance(seconds=5)
        assert [(fill.price, fill.quantity) for fill in await venue.views.fills("alice")] == [(54_000, 1)]


async def test_grpc_and_the_node_itself_show_the_same_market(tmp_path):
    async with (
        embed_venue(read_venue("venue.toml", FIXTURE), tmp_path, print) as venue,
        ExchangeClient(venue.address, account=1) as alice,
    ):
        await venue.controls.move_price("BTCUSDT", "60000")
        await alice.market_order(BTC, SELL, "1", cl_ord_id=1)
        await alice.new_order(BTC, BUY, "0.5", "50000", cl_ord_id=2)
        await alice.market_order(BTC, BUY, "1", trail="2%", cl_ord_id=3)
        remote = ClusterAccess([venue.address])
        views = [await access.view(BTC) for access in (remote, NodeAccess(venue.node, ReadFloor()))]
        await remote.close()
    by_grpc, by_node = ((view.risks, sorted(view.orders)) for view in views)
    assert by_grpc == by_node
    assert (len(views[0].orders), len(views[0].risks.liquidation_prices), views[0].risks.position_lots) == (2, 1, 1000)
