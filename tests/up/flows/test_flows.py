"""The past and the order flows of a venue, on a node in this process."""

import asyncio
import time
from contextlib import aclosing, asynccontextmanager
from decimal import Decimal

import pytest
from tests.tools.replay.test_replay_lobster_files import write as write_lobster_day

from matchengine.cluster.processes import free_addresses
from matchengine.errors import InputError
from matchengine.exchange.types import MAX_INT64
from matchengine.replication.config import NodeConfig
from matchengine.replication.host.raft_node import RaftNode
from matchengine.replication.server import serve
from matchengine.replication.sessions import SessionMachine
from matchengine.testing import Venue
from matchengine.up.flows.clock import VenueClock
from matchengine.up.flows.flows import RecordedOrders, SimulatedTraders
from matchengine.up.flows.market_access import ClusterAccess
from matchengine.up.flows.node_access import NodeAccess, ReadFloor
from matchengine.up.flows.past import found_in_the_past
from matchengine.up.flows.price_mover import PriceMover
from matchengine.up.flows.recording import read_recorded_flow
from matchengine.up.traders.agents import OrderGrid
from matchengine.up.traders.market import order_grid
from matchengine.up.venue_file.changes import apply
from matchengine.up.venue_file.plan import plan
from matchengine.up.venue_file.reading import read_venue
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client.exchange import BUY, SELL, ExchangeClient, ExchangeReader
from matchengine.venue.exchange_machine import RecordedExchange
from matchengine.venue.journal.retention import Retention
from matchengine.venue.server import exchange_services

MINUTE = 60 * 10**9
VENUE = """
assets = { USD.decimals = 8, BTC.decimals = 8 }
accounts.alice = { number = 1, funds = { USD = "100000", BTC = "1" } }

[instruments.BTCUSD]
base = "BTC"
quote = "USD"
lot = "0.00001"
min_amount = "500"
price_steps = "0:0.01 1000:0.5"
flow = { price = "60000", volatility = 0.1, past = "40m" }
"""


class Founder:
    """The first node of a venue, which is started in this process."""

    def __init__(self, directory):
        (directory / "venue.toml").write_text(VENUE)
        self.file = read_venue(directory / "venue.toml")
        self.place = NodeConfig("node1", free_addresses(1)[0], directory / "node1", bootstrap=True)
        self.events = []

    def traders(self):
        bookmark = self.file.path.with_name("BTCUSD.value")
        return SimulatedTraders("BTCUSD", self.file.instruments[0].flow, bookmark, self.events.append)

    async def turn(self, flow, seconds):
        """One turn by gRPC, as in an ordinary venue; returns the reasons of its rejections."""
        access = ClusterAccess([self.place.address])
        flow.follow(access, VenueClock(0), is_live=False)
        try:
            assert await flow.look()
            return [*await flow.turn(seconds)]
        finally:
            await access.close()

    async def declare(self):
        await apply(await plan(self.file, self.place.address, self.file.path.with_name("keys.json")))

    @asynccontextmanager
    async def running(self):
        config = NodeConfig("node1", self.place.address, self.place.data_dir, bootstrap=True)
        node = RaftNode(config, SessionMachine(RecordedExchange(retention=Retention())), [serve(exchange_services)])
        self.node = node
        await node.start()
        try:
            async with ExchangeClient(config.address) as client, ExchangeReader(config.address) as reader:
                await self.declare()
                yield client, reader
        finally:
            await node.stop()


@pytest.mark.ci
async def test_a_past_has_candles_and_its_traders_go_on_after_a_halt(tmp_path):
    founder = Founder(tmp_path)

    async def interrupted():
        await founder.declare()
        raise asyncio.CancelledError

    with pytest.raises(asyncio.CancelledError):
        await found_in_the_past(founder.place, [founder.traders()], interrupted, founder.events.append, time.time_ns)
    assert not founder.place.data_dir.exists()
    before = time.time_ns()
    await found_in_the_past(founder.place, [founder.traders()], founder.declare, founder.events.append, lambda: before)
    after = time.time_ns()

    async with founder.running() as (client, reader):
        trades = (await reader.past_trades("BTCUSD")).trades
        assert before - 40 * MINUTE < trades[0].exchange_time < trades[-1].exchange_time <= after
        assert len((await reader.candles("BTCUSD", "1m")).candles) == 40

        await client.set_rules("BTCUSD", phase=pb.PHASE_HALTED, cancel_orders=True)
        flow = founder.traders()
        flowing = asyncio.create_task(flow.run([founder.place.address]))
        try:
            await flow.has_begun.wait()
            flow.jump(2)
            await client.set_rules("BTCUSD", phase=pb.PHASE_CONTINUOUS)
            async with aclosing(reader.trades("BTCUSD")) as live:
                await anext(live)
            reports = await client.market_order("BTCUSD", BUY, "0.2", cl_ord_id=1)
        finally:
            flowing.cancel()
            await asyncio.wait([flowing])
    last = [report for report in reports if report.account == 1][-1]
    assert last.ord_status == "2"
    assert float(last.last_px) == pytest.approx(2 * float(trades[-1].price), rel=0.01)
    assert [event for event in founder.events if event.event == "flow"] == []


@pytest.mark.parametrize(("has_bookmark", "price"), [(True, 120_000), (False, 900_000)])
async def test_one_trade_before_a_restart_does_not_move_the_value(tmp_path, has_bookmark, price):
    """A directory of an earlier release has no bookmark, and continues from its last price."""
    founder = Founder(tmp_path)

    async def trade(jump):
        flow = founder.traders()
        flow.jump(jump)
        await founder.turn(flow, 0.5)

    async with founder.running() as (client, reader):
        await trade(2)
        await client.set_rules("BTCUSD", phase=pb.PHASE_HALTED, cancel_orders=True)
        await client.set_rules("BTCUSD", phase=pb.PHASE_CONTINUOUS)
        for cl_ord_id, side in enumerate((BUY, SELL), 1):
            await client.new_order("BTCUSD", side, "0.001", "900000", cl_ord_id=cl_ord_id)
        assert Decimal((await reader.instrument_status("BTCUSD")).last_price) == 900_000
        if not has_bookmark:
            (tmp_path / "BTCUSD.value").unlink()
        await trade(1)
        assert float((await reader.depth("BTCUSD")).bids[0].price) == pytest.approx(price, rel=0.01)


async def test_a_recording_meets_the_orders_of_users_and_goes_on_where_it_was(tmp_path):
    founder, orders = Founder(tmp_path), tmp_path / "orders.csv"
    orders.write_text(
        "action,cl_ord_id,side,price,quantity,time_in_force\n"
        "new,a,sell,900,1,\nnew,b,sell,900.001,1,\nnew,c,sell,901,2,\nreduce,c,,,0.5,\n"
    )

    async def play(seconds):
        recording = read_recorded_flow(orders, "csv")
        flow = RecordedOrders("BTCUSD", recording, 2, tmp_path / "played", founder.events.append)
        return await founder.turn(flow, seconds)

    async with founder.running() as (client, reader):
        await client.new_order("BTCUSD", BUY, "1", "900", cl_ord_id=1)
        assert await play(0.006) == ["PRICE_TOO_PRECISE"]
        assert not (await reader.order(cl_ord_id=1)).found
        assert not (await reader.depth("BTCUSD")).asks
        assert await play(1) == []
        assert [(Decimal(ask.price), Decimal(ask.quantity)) for ask in (await reader.depth("BTCUSD")).asks] == [
            (901, 1.5)
        ]
        assert (await play(1), len(founder.events)) == ([], 1)
    assert "BTCUSD: the recording has ended" in founder.events[0].text


@pytest.mark.parametrize("form", ["csv", "lobster"])
async def test_recorded_orders_lose_the_fills_that_a_user_gets_after_a_restart(tmp_path, form):
    founder = Founder(tmp_path)
    day = tmp_path / "day"
    day.mkdir()
    if form == "csv":
        rows = ["new,1,sell,900,1,gtc", "new,2,sell,900,3,gtc", "new,3,buy,900,2,ioc"]
        header = "action,cl_ord_id,side,price,quantity,time_in_force,time,message,unexplained"
        (day / "orders.csv").write_text("\n".join([header, *(f"{row},1,1,0" for row in rows)]))
    else:
        events = ["1,1,1,1", "1.01,1,2,3", "1.02,4,1,1", "1.02,4,2,1"]
        (day / "X_message_1.csv").write_text("\n".join(f"{event},9000000,-1" for event in events))
        (day / "X_orderbook_1.csv").write_text("\n".join(f"9000000,{size},-9999999999,0" for size in (1, 4, 3, 2)))

    async def play(seconds):
        recording = read_recorded_flow(day / "orders.csv" if form == "csv" else day, form)
        return await founder.turn(RecordedOrders("BTCUSD", recording, 1, tmp_path / "played", print), seconds)

    async with founder.running() as (client, reader):
        assert await play(0.015) == []
        assert (tmp_path / "played").read_text() == "2"
        await client.deposit(1, "BTC", "2")
        await client.new_order("BTCUSD", SELL, "2", "899", cl_ord_id=1)
        assert await play(1) == []
        (ask,) = (await reader.depth("BTCUSD")).asks
        assert (Decimal(ask.price), Decimal(ask.quantity), ask.orders) == (900, 2, 1)


@pytest.mark.ci
async def test_the_engine_and_grpc_show_the_same_market_and_move_it_alike(tmp_path):
    founder = Founder(tmp_path)
    async with founder.running() as (client, _):
        near, far = NodeAccess(founder.node, ReadFloor()), ClusterAccess([founder.place.address])
        await PriceMover(far, "BTCUSD").move(["60000"])
        await client.new_order("BTCUSD", BUY, "0.1", "59000", display_quantity="0.02", cl_ord_id=1)
        await client.market_order("BTCUSD", SELL, "0.1", stop_price="58000", cl_ord_id=2)
        await client.market_order("BTCUSD", SELL, "0.1", trail="500", activation_price="61000", cl_ord_id=3)
        for access, price, open_orders in (near, "59500", 3), (far, "58500", 2), (near, "57000", 1):
            await PriceMover(access, "BTCUSD").move([price])
            view, other = await near.view("BTCUSD"), await far.view("BTCUSD")
            assert (view.last_price, len(view.orders)) == (int(price) * 100, open_orders)
            assert view._replace(status=None, rules=None) == other._replace(status=None, rules=None)
            assert await near.free_balances(1) == await far.free_balances(1)
        await far.close()


@pytest.mark.ci
def test_flows_stand_with_a_test_clock_and_trade_the_same_in_each_advance(tmp_path):
    (orders := tmp_path / "orders.csv").write_text(
        "action,cl_ord_id,side,price,quantity\n" + "".join(f"new,{at},buy,5,1\n" for at in range(1, 1501))
    )

    def trade():
        with Venue(f'instruments.ACME.flow = {{ price = "100" }}\ninstruments.TAPE.flow.file = "{orders}"') as venue:
            reader = venue.reader(1)
            assert int(reader.depth("TAPE").bids[0].quantity) == 11
            venue.advance(minutes=10)
            assert int(reader.depth("TAPE").bids[0].quantity) == 1500
            return [candle.close for candle in reader.candles("ACME", "1m").candles]

    closes = trade()
    assert len(closes) >= 10
    assert trade() == closes


def test_a_lobster_day_keeps_its_times_and_prices(tmp_path):
    times_s, row, _ = read_recorded_flow(write_lobster_day(tmp_path / "day"), "lobster")
    assert sorted(times_s) == times_s
    assert (times_s[0], times_s[-1]) == (0, pytest.approx(0.5))
    last = row(len(times_s) - 1)
    assert [last[name] for name in ("action", "side", "price", "quantity")] == ["new", "buy", "0.0990", "9"]


def test_an_empty_recording_is_refused(tmp_path):
    (tmp_path / "orders.csv").write_text("action,cl_ord_id,side,price,quantity\n")
    with pytest.raises(InputError, match="the recording is empty"):
        read_recorded_flow(tmp_path / "orders.csv", "csv")


@pytest.mark.parametrize(
    ("rules", "grid"),
    [
        ({}, OrderGrid(1, 200, MAX_INT64)),
        ({"min_quantity": "1", "max_quantity": "3"}, OrderGrid(1, 1000, 3000)),
        ({"min_amount": "1000", "max_amount": "10000"}, OrderGrid(1, 4000, 10_000)),
        ({"price_steps": "0:0.01 100:0.05 800:0.2 5000:1"}, OrderGrid(20, 200, MAX_INT64)),
        ({"price_digits": 4}, OrderGrid(100, 200, MAX_INT64)),
    ],
)
def test_simulated_orders_keep_to_the_rules_of_their_instrument(rules, grid):
    instrument = pb.Instrument(tick_size="0.01", lot_size="0.001")
    assert order_grid(pb.InstrumentStatusResponse(instrument=instrument, rules=rules), 50_000) == grid
