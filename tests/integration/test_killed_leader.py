"""Three node processes lose their leader while clients work: nothing is lost, and nothing happens twice.

The tests share the cluster.  Each has an instrument of its own, and the next one finds all nodes running again.
"""

import asyncio
from collections import Counter
from contextlib import aclosing, suppress
from itertools import count

import pytest
from fix_gateway import fix_gateways
from running_nodes import TIMEOUT_S, started

from command_line import run_here
from matchengine import BUY, SELL, ExchangeClient, ExchangeReader, RefusedError, fundings, sync
from matchengine.cluster.local import ClusterEngine, LocalCluster
from matchengine.cluster.processes import PROGRAM, ChildProcess, free_addresses
from matchengine.errors import NoLeaderError
from matchengine.exchange.layout import (
    ANSWER_HEADER,
    BATCH_HEADER,
    COMMAND,
    KIND_ORDERS,
    MAX_BATCH_BYTES,
    MAX_COMMANDS,
    REPORT,
    VERSION,
)
from matchengine.exchange.types import CommandType, ExecType, OrdType, Side, TimeInForce
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client import subscription
from signed_requests import Key, rest_request
from tiers import ci
from waiting import until

#: Clients notice a leader that hangs only by their timeouts, which take seconds.
FAULTS = ["kill", *ci(["freeze"])]
#: Accounts 1 and 2 are those of the FIX sessions.
NUMBERS = count(10, 10)


class Market:
    """An instrument, with a ``maker`` and a ``taker`` that no other test has."""

    def __init__(self, cluster):
        self.cluster, self.addresses = cluster, cluster.addresses
        self.maker = next(NUMBERS)
        self.taker, self.symbol = self.maker + 1, f"S{self.maker}"

    async def list(self):
        async with self.client(self.maker) as client:
            self.number = (await client.add_instrument(self.symbol, "0.01", "1")).instrument
        return self

    def client(self, account, **options):
        return ExchangeClient(self.addresses, account=account, timeout_s=TIMEOUT_S, **options)

    def reader(self, address=None):
        return ExchangeReader(address or self.addresses, account=self.maker, timeout_s=TIMEOUT_S)

    def fail(self, client, fault="kill"):
        """Kill, freeze or terminate the leader of ``client``, without giving its requests time to be answered."""
        leader = self.cluster.node_at(client.session.leader)
        getattr(leader, fault)()
        self.failed = leader

    def typed(self, numbers):
        """Orders to buy one lot at 1.00."""
        terms = {"symbol": self.symbol, "side": BUY, "ord_type": pb.ORD_TYPE_LIMIT, "price": "1.00", "quantity": "1"}
        orders = (pb.NewOrder(cl_ord_id=number, time_in_force=pb.TIME_IN_FORCE_GTC, **terms) for number in numbers)
        return [pb.Command(account=self.maker, new_order=order) for order in orders]

    def packed(self, numbers, account=0, side=Side.BUY, lots=1):
        """The same as a packed batch."""
        head = CommandType.NEW, side, OrdType.LIMIT | TimeInForce.GTC << 4, 0, self.number, account or self.maker, 0
        orders = [COMMAND.pack(*head, number, 0, 100, lots) for number in numbers]
        return BATCH_HEADER.pack(VERSION, KIND_ORDERS, 0, len(orders)) + b"".join(orders)

    async def bids(self):
        async with self.reader() as reader:
            return [
                (level.price, int(level.quantity), level.orders) for level in (await reader.depth(self.symbol)).bids
            ]


@pytest.fixture(scope="module")
async def cluster(tmp_path_factory):
    async with started(LocalCluster(3, tmp_path_factory.mktemp("cluster"), order_entry=True)) as running:
        yield running


@pytest.fixture
async def market(cluster):
    yield await Market(cluster).list()
    await recover(cluster)


async def recover(cluster):
    """All nodes run again, and have the same state."""
    for node in cluster.nodes:
        node.thaw()
        if not node.running:
            node.kill()  # closes the pipe to it
            node.start()
    for node in cluster.nodes:
        await cluster.caught_up(node)
    assert len({status.state_hash for status in await cluster.state_hashes()}) == 1


def assert_consecutive(ids, length):
    """The exchange numbers orders and trades without gaps, so a lost or doubled one would shift all that follow."""
    assert ids == [*range(ids[0], ids[0] + length)]


def reports_in(packed):
    return [*REPORT.iter_unpack(packed[ANSWER_HEADER.size :])]


# --- orders ------------------------------------------------------------------------------------


@pytest.mark.parametrize("fault", FAULTS)
async def test_every_order_in_flight_is_executed_once(market, fault):
    async with market.client(market.maker) as client:
        reports = await client.send(market.typed(range(1, 11)))
        waiting = [await client.submit(market.typed(range(first, first + 10))) for first in range(11, 111, 10)]
        singly = (client.new_order(market.symbol, BUY, "1", "1.00", cl_ord_id=number) for number in range(111, 211))
        callers = [asyncio.create_task(call) for call in singly]
        await asyncio.sleep(0)
        market.fail(client, fault)
        reports += [report for answer in await asyncio.gather(*waiting) for report in answer.reports]
        reports += [report for caller in callers for report in await caller]
        assert client.session.leader != market.failed.address
    assert_consecutive([report.order_id for report in reports], 210)
    assert await market.bids() == [("1.00", 210, 210)]


@pytest.mark.ci
async def test_calls_of_every_kind_find_the_new_leader(market):
    symbol = market.symbol
    async with market.client(market.maker) as client, market.reader() as reader:
        await client.send(market.typed(range(1, 21)))
        assert (await reader.order(cl_ord_id=20)).leaves_qty == "1"
        market.fail(client)
        quote = await reader.quote(symbol, SELL, "3")
        assert (quote.amount, quote.sufficient) == ("3.00", True)
        assert [r.exec_type for r in await client.new_order(symbol, SELL, "5", "1.00", cl_ord_id=900)][:2] == ["0", "F"]
        assert (await client.new_order(symbol, SELL, "8", "1.50", cl_ord_id=901))[0].leaves_qty == "8"
        assert (await client.reduce(symbol, 901, "3"))[0].leaves_qty == "5"
        assert (await client.replace(symbol, 901, "6", "1.40"))[0].price == "1.40"
        assert (await client.cancel(901))[0].exec_type == "4"
        assert (await client.market_order(symbol, SELL, "2", cl_ord_id=902))[1].last_px == "1.00"
        assert symbol in [each.symbol for each in (await reader.instruments()).instruments]
        with pytest.raises(RefusedError, match="NONE"):
            await reader.depth("NONE")
        with pytest.raises(RefusedError, match="split the batch"):
            await client.submit(bytes(MAX_BATCH_BYTES + 1))
        with pytest.raises(RefusedError, match="from 1 to"):
            await client.submit([])


async def trade_by_binary_order_entry(market, fault):
    def without_async():
        with sync.ExchangeClient(market.addresses, order_entry=True, timeout_s=TIMEOUT_S) as blocking:
            return blocking.apply(market.packed([901, 902]))

    async with market.client(market.maker, order_entry=True) as client:
        answers = [await client.apply(market.packed(range(1, 11)))]
        assert answers[0].exchange_time > 0
        with pytest.raises(TypeError, match="takes packed batches only"):
            await client.new_order(market.symbol, BUY, "1", "1.00", cl_ord_id=900)
        waiting = [await client.submit(market.packed(range(first, first + 10))) for first in range(11, 301, 10)]
        market.fail(client, fault)
        answers += [await client.apply(market.packed(range(301, 311)))]
        answers[1:1] = await asyncio.gather(*waiting)
        assert client.session.leader != market.failed.address
    answers.append(await asyncio.to_thread(without_async))
    assert_consecutive([report[7] for answer in answers for report in reports_in(answer.packed)], 312)
    assert await market.bids() == [("1.00", 312, 312)]


@pytest.mark.parametrize("fault", FAULTS)
@pytest.mark.ci
async def test_every_order_of_binary_order_entry_is_executed_once(market, fault):
    await trade_by_binary_order_entry(market, fault)


@pytest.mark.ci
async def test_a_node_on_hashicorp_raft_takes_binary_order_entry_over(tmp_path, go_programs):
    async with started(LocalCluster(3, tmp_path, ClusterEngine.MIXED, order_entry=True)) as mixed:
        await trade_by_binary_order_entry(await Market(mixed).list(), "kill")
        await recover(mixed)


@pytest.mark.parametrize("is_packed", [True, False])
@pytest.mark.ci
async def test_an_answer_of_many_slices_arrives_once_and_in_order(market, is_packed):
    """One order sweeps a large book, and the leader is killed as soon as the first slice is here."""
    numbers = range(1, 30_001)
    order = pb.NewOrder(cl_ord_id=1, symbol=market.symbol, side=BUY, ord_type=pb.ORD_TYPE_MARKET)
    order.time_in_force, order.quantity = pb.TIME_IN_FORCE_IOC, str(len(numbers))
    typed = [pb.Command(account=market.taker, new_order=order)]
    async with market.client(market.maker) as maker, market.client(market.taker) as taker:
        for first in range(0, len(numbers), MAX_COMMANDS):
            await maker.apply(market.packed(numbers[first : first + MAX_COMMANDS], side=Side.SELL))
        await taker.cancel(1)  # it has a stream from now on
        slices, streams = [], taker.session.streams
        async for part in taker.slices(market.packed([1], market.taker, lots=len(numbers)) if is_packed else typed):
            if not slices:
                market.fail(taker)
            slices.append(part)
        assert taker.session.streams > streams
        assert {report.exec_type for report in await taker.cancel(1)} == {"9"}
    if is_packed:
        packed = b"".join(part.packed for part in slices)
        assert ANSWER_HEADER.unpack_from(packed)[3] == 2 * len(numbers) + 1
        accepted, *fills = ((ExecType(each[0]), each[6], each[10], each[8]) for each in reports_in(packed))
    else:
        assert max(len(part.reports) for part in slices) <= 1024
        reports = (report for part in slices for report in part.reports)
        accepted, *fills = ((ExecType(ord(r.exec_type)), r.account, r.trade_id, r.cl_ord_id) for r in reports)
    assert accepted[0] == ExecType.NEW
    assert fills == [
        (ExecType.TRADE, account, trade_id, name)
        for trade_id, number in enumerate(numbers, fills[0][2])
        for account, name in ((market.taker, 1), (market.maker, number))
    ]


@pytest.mark.ci
async def test_a_leader_that_is_asked_to_stop_hands_over(market):
    async with market.client(market.maker) as client:
        market.fail(client, "terminate")
        await client.send(market.typed([1]))
        await asyncio.to_thread(until, lambda: not market.failed.running, "the node has ended")
        await client.send(market.typed([2]))
    assert market.failed.exit_code == 0
    assert await market.bids() == [("1.00", 2, 2)]


# --- feeds, the journal and money --------------------------------------------------------------

FILLS = 40


async def take_one_lot_at_a_time(market, fault="kill"):
    async with market.client(market.taker) as taker:
        for number in range(FILLS):
            if number == FILLS // 2:
                market.fail(taker, fault)
            await taker.new_order(market.symbol, BUY, "1", "1.00", cl_ord_id=number + 1)


async def offer(market):
    async with market.client(market.maker) as maker:
        await maker.new_order(market.symbol, SELL, "1000", "1.00", cl_ord_id=7)


async def collect(feed, is_enough):
    found = []
    async with aclosing(feed):
        async for each in feed:
            found.append(each)
            if is_enough(found):
                break
    return found


@pytest.mark.parametrize("fault", FAULTS)
@pytest.mark.ci
async def test_subscribers_are_told_every_fill_once(market, fault, monkeypatch):
    monkeypatch.setattr(subscription, "SILENCE_S", 6)
    await offer(market)
    # With the leader first, it is the node that serves them.
    leader = await market.cluster.leader()
    async with market.reader(sorted(market.addresses, key=leader.address.__ne__)) as reader:
        offers = (int(book.asks[0].quantity) async for book in reader.follow(market.symbol))
        async with asyncio.timeout(TIMEOUT_S):
            reports, trades, offered, _ = await asyncio.gather(
                collect(reader.reports(after=0), lambda found: found[-1].cum_qty == str(FILLS)),
                collect(reader.trades(market.symbol, after=0), lambda found: len(found) == FILLS),
                collect(offers, lambda found: found[-1] == 1000 - FILLS),
                take_one_lot_at_a_time(market, fault),
            )
    told = [(report.exec_type, report.cl_ord_id, report.cum_qty) for report in reports]
    assert told == [("0", 7, "0"), *(("F", 7, str(cum)) for cum in range(1, FILLS + 1))]
    assert [trade.trade_id for trade in trades] == [report.trade_id for report in reports[1:]]
    assert offered == sorted(offered, reverse=True)


@pytest.mark.ci
async def test_the_journal_of_every_node_has_every_trade(market):
    await offer(market)
    await take_one_lot_at_a_time(market)
    await recover(market.cluster)
    for address in market.addresses:
        async with market.reader(address) as reader:
            trades = (await reader.past_trades(market.symbol)).trades
        assert_consecutive([trade.trade_id for trade in trades], FILLS)


@pytest.mark.ci
async def test_money_moves_once(market):
    """Deposits and trades are in flight together."""
    base, quote, fees = f"B{market.maker}", f"Q{market.maker}", market.maker + 2
    async with market.client(market.maker) as maker, market.client(market.taker) as taker, market.reader() as reader:
        await maker.add_asset(base, 0)
        await maker.add_asset(quote, 2)
        await maker.set_assets(market.symbol, base, quote, fee_account=fees, max_fee=10_000)
        await maker.set_rules(market.symbol, taker_fee=10_000)
        await maker.fund([fundings.deposit(market.maker, base, "1000"), fundings.deposit(market.taker, quote, "100")])
        await offer(market)
        calls = [maker.fund([fundings.deposit(market.taker, quote, "1")]) for _ in range(FILLS)]
        calls += [taker.new_order(market.symbol, BUY, "1", "1.00", cl_ord_id=n + 1) for n in range(FILLS)]
        waiting = [*map(asyncio.create_task, calls)]
        await waiting[0]
        market.fail(maker)
        await asyncio.gather(*waiting)
        owned = {
            (b.account, b.asset): (b.free, b.locked) async for b in reader.all_balances() if b.asset in (base, quote)
        }
    assert owned == {
        (market.maker, base): ("0", "960"),
        (market.maker, quote): ("40.00", "0.00"),
        (market.taker, base): ("40", "0"),
        (market.taker, quote): ("99.60", "0.00"),
        (fees, quote): ("0.40", "0.00"),
    }


# --- gateways ----------------------------------------------------------------------------------


@pytest.mark.ci
async def test_every_fix_order_is_executed_once_although_its_gateway_dies_too(market, tmp_path):
    """Orders that trade at once and are gone: the exchange would execute them again."""
    names, symbol = [f"a{number}" for number in range(200)], market.symbol
    with fix_gateways(market.cluster, tmp_path, 2) as (first, second):
        alice, bob = await first.client("ALICE"), await first.client("BOB")
        bob.order("offer", 2, 1_000, "99.95", symbol=symbol)
        await asyncio.to_thread(bob.expect, 1)
        for name in names:
            alice.order(name, 1, 1, "99.95", symbol=symbol)
            if name == "a50":
                (await market.cluster.leader()).kill()
                await asyncio.to_thread(alice.expect, 102)
            if name == "a150":
                await asyncio.to_thread(alice.expect, 2)
                first.kill()
        alice.order("bad", 1, 1, "99.955", symbol=symbol)
        await second.back(alice)
        while alice.reported("8") != ["bad"]:
            await asyncio.to_thread(alice.expect, 1)
        assert Counter(alice.reported("0")) == Counter(alice.reported("F")) == Counter(names)

        await second.back(bob)
        while len(bob.reported("F")) < len(names):
            await asyncio.to_thread(bob.expect, 1)
    fills = {message.get(17): int(message.get(14)) for message in bob.messages if message.get(150) == "F"}
    assert [*fills.values()] == list(range(1, len(names) + 1))
    async with market.reader() as reader:
        assert (await reader.for_account(2).order(cl_ord_id="offer")).cum_qty == str(len(names))


@pytest.mark.ci
async def test_a_signed_web_order_is_executed_once_although_it_comes_again_at_another_leader(market, tmp_path):
    (listen,), keys = free_addresses(1), tmp_path / "keys.json"
    key = (await asyncio.to_thread(run_here, "access", "key", market.taker, "--keys", keys, "--json")).last
    options = ["--listen", listen, "--keys", str(keys), "--addresses", ",".join(market.addresses), "--until-eof"]
    gateway = ChildProcess("web", [*PROGRAM, "web", *options], tmp_path / "web.log")

    def signed(name):
        order = {"symbol": market.symbol, "side": "BUY", "type": "MARKET", "quantity": 1, "newClientOrderId": name}
        return rest_request("POST", "order", Key(key["apiKey"], key["secret"]), **order, recvWindow=60_000)

    def send(request):
        return request.send(listen).body["orderId"]

    async def listens():
        assert gateway.running, gateway.last_words()
        with suppress(ConnectionRefusedError):
            return await asyncio.to_thread(send, signed("first"))

    gateway.start()
    try:
        await offer(market)
        await market.cluster.until("the gateway listens", listens)
        requests = [signed(name) for name in ("before", "during")]
        before = await asyncio.to_thread(send, requests[0])
        (await market.cluster.leader()).kill()
        answers = await asyncio.gather(*(asyncio.to_thread(send, request) for request in requests))
    finally:
        gateway.kill()
    assert answers == [before, before + 1]
    async with market.reader() as reader:
        assert (await reader.order(cl_ord_id=7)).cum_qty == "3"


@pytest.mark.ci
async def test_every_feed_fails_at_a_node_that_is_cut_off_from_the_majority(market):
    """The node runs, and keeps its streams open until their next heartbeat."""
    await offer(market)
    async with market.client(market.taker) as taker:
        await taker.new_order(market.symbol, BUY, "1", "1.00", cl_ord_id=1)
    own, *others = market.cluster.nodes
    async with ExchangeReader(own.address, account=market.maker, timeout_s=6) as reader, asyncio.timeout(TIMEOUT_S):
        streams = [
            reader.trades(market.symbol, after=0),
            reader.reports(after=0),
            aiter(reader.follow(market.symbol)),
            reader.follow_status(market.symbol),
            reader.drop_copy(),
        ]
        await asyncio.gather(*map(anext, streams))
        for node in others:
            node.freeze()
        ends = await asyncio.gather(*(collect(each, lambda _: False) for each in streams), return_exceptions=True)
    assert [type(each) for each in ends] == [NoLeaderError] * len(streams)
