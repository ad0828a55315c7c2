"""Users of a contract in real time can neither empty its book, nor delay its mark, nor replay its flow."""

from decimal import Decimal

import pytest
from tests.up.flows.live_venue import LiveVenue

from matchengine import BUY, IOC, SELL
from matchengine.testing import Venue
from matchengine.up.flows.contract_index import ContractIndex
from matchengine.up.flows.market_access import MarkMove
from matchengine.up.flows.node_access import NodeAccess

BTC = "BTCUSDT-PERP"
MARKET = """
assets.USDT.decimals = 8
contracts.BTCUSDT.tick = "0.1"
contracts.BTCUSDT.lot = "0.001"
contracts.BTCUSDT.max_quantity = "1000"
contracts.BTCUSDT.brackets = [{ cap = "100000000", max_leverage = 20, maintenance_rate = 4000 }]
accounts.selfish = { number = 1, futures = "3000000" }
accounts.other = { number = 2, futures = "10000" }
"""
TRADERS = 'contracts.BTCUSDT.flow = { price = "60000", rate = 10 }'


@pytest.fixture(params=["traders", "candles"])
def live_flow(request, tmp_path):
    path = tmp_path / "candles.csv"
    path.write_text("".join(f"{1_700_000_040_000 + 60_000 * at},60000,60100,59900,60000,0\n" for at in range(3)))
    return TRADERS if request.param == "traders" else f"contracts.BTCUSDT.flow.candles = '{path}'"


def contract(venue):
    return venue.reader("other").contracts(BTC).contracts[0]


def test_a_sweep_ends_near_the_mark_and_loses_money(live_flow):
    with LiveVenue(MARKET, live_flow, clock_start="2030-01-07") as venue:
        selfish = venue.client("selfish")
        for side, stop, limit in (SELL, "59400", "58000"), (BUY, "60600", "62000"):
            venue.advance(seconds=1)
            venue.client("other").market_order(BTC, side, "0.1", stop_price=stop, cl_ord_id=stop)
            selfish.new_order(BTC, side, "200", limit, time_in_force=IOC, cl_ord_id=limit)
            swept = contract(venue)
            assert 0.0025 < abs(float(swept.last_price) / float(swept.mark_price) - 1) < 0.0035
        assert sum(fill.quantity for fill in venue.fills("selfish")) == 400
        assert venue.wallet("selfish").balance < 2_930_000
        assert len(venue.conditional_orders("other")) == 2


def test_unbacked_stops_change_neither_the_marks_nor_the_book(live_flow, monkeypatch):
    seen = []
    move = ContractIndex.move

    async def watched_move(index, access, instrument, path, mark_path=None):
        view = await access.view(BTC)
        seen[-1].append((path, view.bids, view.asks))
        await move(index, access, instrument, path, mark_path)

    monkeypatch.setattr(ContractIndex, "move", watched_move)
    for distances in (), range(1, 11):
        seen.append([])
        with LiveVenue(MARKET, live_flow, clock_start="2030-01-07") as venue:
            client = venue.client("other")
            mark = Decimal(contract(venue).mark_price)
            for distance in distances:
                for side, price in (BUY, f"{mark + distance:.1f}"), (SELL, f"{mark - distance:.1f}"):
                    client.new_order(BTC, side, "1000", price, stop_price=price, by_mark=True, cl_ord_id=price)
            assert len(venue.conditional_orders("other")) == 2 * len(distances)
            for _ in range(5):
                venue.advance(seconds=1)
            assert len(venue.conditional_orders("other")) < 20
    assert seen[0] == seen[1]


def test_a_pin_between_a_flows_read_and_its_mark_stays(live_flow, monkeypatch):
    set_marks = NodeAccess.set_marks

    async def set_marks_after_an_operator(access, instrument, moves):
        monkeypatch.setattr(NodeAccess, "set_marks", set_marks)
        await set_marks(access, instrument, [MarkMove(replaced=0, mark=59_000 * 10**8)])
        await set_marks(access, instrument, moves)

    with LiveVenue(MARKET, live_flow, clock_start="2030-01-07") as venue:
        monkeypatch.setattr(NodeAccess, "set_marks", set_marks_after_an_operator)
        venue.advance(seconds=5)
        assert Decimal(contract(venue).mark_price) == 59_000


def test_a_mark_replaces_only_the_pin_that_it_names():
    with Venue(MARKET, clock_start="2030-01-07") as venue:
        operator = venue.client("other")
        for price, replacing, pinned in ("100", "1", 100), ("200", "1", 100), ("300", "100", 300), ("400", "", 400):
            operator.set_mark(BTC, price, replacing=replacing)
            assert Decimal(contract(venue).mark_price) == pinned


@pytest.mark.parametrize("is_live", [False, True])
def test_an_unpredictable_flow_repeats_only_in_a_test_venue(is_live):
    kind = LiveVenue if is_live else Venue
    runs = [[], []]
    for marks in runs:
        with kind(MARKET, TRADERS, "contracts.BTCUSDT.flow.unpredictable = true", clock_start="2030-01-07") as venue:
            for _ in range(4):
                venue.advance(seconds=1)
                marks.append(contract(venue).mark_price)
    assert (runs[0] != runs[1]) == is_live
