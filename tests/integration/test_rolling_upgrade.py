"""Clusters of releases are upgraded as docs/guides/upgrade.md says, and reach the newest level by themselves."""

import asyncio
import contextlib
import re
import shutil
import time

import pytest
from exchange_under_test import get
from released_client import released_client
from running_nodes import (
    SOURCES,
    RunningNode,
    acme_client,
    certificates_for,
    client_for,
    cluster_of,
    started,
    tls_of,
    upgrade,
)
from tests.integration.conftest import run_process

from git_history import PREVIOUS, RELEASES
from matchengine.cluster.local import ClusterEngine
from matchengine.cluster.processes import free_addresses
from matchengine.errors import RefusedError
from matchengine.exchange.matching_engine import IS_COMPILED
from matchengine.replication.auth.directory import TlsDirectory
from matchengine.replication.contracts.levels import PREVIOUS_RELEASE, Levels, min_levels, newest_levels
from matchengine.replication.transport.grpc_endpoints import service_channel
from matchengine.v1 import exchange_pb2 as pb
from matchengine.v1.exchange_pb2_grpc import MarketDataStub
from matchengine.venue.client import fundings
from matchengine.venue.client.exchange import BUY, SELL, ExchangeClient, ExchangeReader
from matchengine.venue.exchange_machine import ExchangeStateMachine
from tiers import nightly

pytestmark = pytest.mark.ci

NEWEST = newest_levels(ExchangeStateMachine())
MINIMUM = min_levels(ExchangeStateMachine())
ENGINES = [ClusterEngine.MATCHENGINE, ClusterEngine.HASHICORP]
BATCH = 5
#: Between two batches: orders come in all the while, and leave the machine to the nodes that start.
PAUSE_S = 0.02
#: So many batches take several times as long as a leader needs to notice that it may raise the level.
LONG_ENOUGH = 150


def channel_to(cluster, address, name):
    """A channel that shows the certificate with this name."""
    tls = tls_of(cluster, name)
    return service_channel(address, TlsDirectory(tls) if tls else None)


async def levels_of(cluster):
    """The levels at the nodes that answer."""
    return {Levels(s.active_levels.library, s.active_levels.machine) for s in await cluster.statuses() if s}


async def reached(cluster, levels):
    async def is_reached():
        return await levels_of(cluster) == {levels}

    await cluster.until(f"all nodes are at {levels}", is_reached)


class Trader:
    """Sends a batch now and then until it is stopped; every third order takes from the book."""

    def __init__(self, client, batch_size=BATCH):
        self.client = client
        self.batch_size = batch_size
        self.orders = 0
        self.reports = []
        #: Between two responses, without the time for which the trader was told to pause.
        self.longest_pause_s = 0.0
        self._answered = asyncio.Condition()
        self._going = asyncio.Event()
        self._going.set()
        self._idle = False
        self._stopped = False

    async def run(self):
        since_s = time.monotonic()
        while not self._stopped:
            batch = [self._order(self.orders + n) for n in range(1, self.batch_size + 1)]
            self.reports += await self.client.send(batch)
            self.longest_pause_s = max(self.longest_pause_s, time.monotonic() - since_s)
            async with self._answered:
                self.orders += self.batch_size
                self._idle = not self._going.is_set()
                self._answered.notify_all()
            await self._going.wait()
            since_s = time.monotonic()
            await asyncio.sleep(PAUSE_S)

    def _order(self, number):
        order = pb.NewOrder(
            cl_ord_id=number,
            symbol="ACME",
            side=SELL if number % 3 == 0 else BUY,
            ord_type=pb.ORD_TYPE_LIMIT,
            time_in_force=pb.TIME_IN_FORCE_GTC,
            price="1.00",
            quantity="1",
        )
        return pb.Command(account=self.client.account, new_order=order)

    async def progress(self, batches=20):
        """Wait until so many more have been answered."""
        target = self.orders + batches * self.batch_size
        async with self._answered:
            await self._answered.wait_for(lambda: self.orders >= target)

    async def pause(self):
        """Send nothing more; returns when all has been answered."""
        self._going.clear()
        async with self._answered:
            await self._answered.wait_for(lambda: self._idle)

    def resume(self):
        self._idle = False
        self._going.set()

    def stop(self):
        self._stopped = True
        self._going.set()

    def assert_each_order_once(self, orders_before=0):
        """The exchange numbers orders without gaps, so a lost or doubled one would shift all that follow."""
        accepted = [report.order_id for report in self.reports if report.exec_type == "0"]
        assert len(accepted) == self.orders
        if orders_before is not None:  # otherwise others trade too
            assert accepted == list(range(orders_before + 1, orders_before + self.orders + 1))
        trades = sum(report.exec_type == "F" for report in self.reports)
        assert trades == 2 * (self.orders // 3)


async def run_as_operator(cluster, *words):
    options = ["--addresses", ",".join(cluster.addresses), "--tls", cluster.tls]
    return await asyncio.to_thread(run_process, *words, *options)


@contextlib.asynccontextmanager
async def trading(client, orders_before=0, batch_size=BATCH):
    """A trader sends orders during the block, each of which is executed once."""
    trader = Trader(client, batch_size)
    async with asyncio.TaskGroup() as tasks:
        tasks.create_task(trader.run())
        yield trader
        trader.stop()
    trader.assert_each_order_once(orders_before)


async def agree(cluster, trader):
    await trader.pause()
    await assert_book_is_as_told(cluster, trader)
    trader.resume()


async def assert_book_is_as_told(cluster, trader):
    """All nodes have the same state, and the book is the one that the answers tell of."""
    hashes = await cluster.state_hashes()
    assert len({status.state_hash for status in hashes}) == 1
    async with ExchangeReader(cluster.addresses, tls=tls_of(cluster, "viewer")) as reader:
        (level,) = (await reader.depth("ACME")).bids
    assert int(level.quantity) == trader.orders - 2 * (trader.orders // 3)


async def mixed(cluster, trader, new_node):
    """An upgraded node leads older ones, is killed under load, and comes back; the level stays."""
    await cluster.let_lead(new_node)
    await trader.progress(LONG_ENOUGH)
    assert await levels_of(cluster) == {MINIMUM}
    with pytest.raises(RefusedError, match=f"level {NEWEST} cannot be put in force, {MINIMUM} stays:") as refused:
        await cluster.admin.upgrade(new_node.address, NEWEST)
    older = [f"  {n.id} at {n.address} executes up to {MINIMUM}" for n in cluster.nodes if n is not new_node]
    assert str(refused.value).splitlines()[1:] == older
    new_node.kill()
    await trader.progress()
    new_node.start()
    await cluster.caught_up(new_node)


async def upgraded(cluster, trader, *, leader_first):
    """Move every node to the newer version, with a snapshot and a log behind it."""
    await trader.progress()
    for node in cluster.nodes:
        with contextlib.suppress(RefusedError):  # its policy has just taken one
            await cluster.admin.snapshot(node.address)
    await trader.progress()
    for moved in range(len(cluster.nodes)):
        leader = await cluster.leader()
        waiting = [node for node in cluster.nodes if node.program != SOURCES]
        node = next((n for n in waiting if (n is leader) is leader_first), waiting[0])
        await upgrade(cluster, node)
        await trader.progress()
        if moved == 0:
            await mixed(cluster, trader, node)


# --- an instrument in which nothing happens during the upgrade -------------------------------

BUYER, SELLER, FEES = 2, 3, 4
#: Account, side, quantity, price and terms; the first two trade.
STANDING = [
    (SELLER, SELL, "10", "10.01", {"display_quantity": "3"}),
    (BUYER, BUY, "4", "10.01", {}),
    (SELLER, SELL, "5", "10.01", {}),
    (BUYER, BUY, "7", "9.90", {"time_in_force": pb.TIME_IN_FORCE_GTD, "expire_time": 2**62}),
    (BUYER, BUY, "7", "10.60", {"stop_price": "10.50", "partner": 4}),
    (BUYER, BUY, "2", "9.80", {"peg": pb.PEG_PRIMARY, "floating": True}),
    (SELLER, SELL, "6", "9.00", {"trail": "0.55%"}),
]


async def stand(client):
    """Leave positions with fees, and open orders of many kinds."""
    await client.add_instrument("WIDGET", "0.01", "1")
    await client.set_rules("WIDGET", positions=True, maker_fee=200, taker_fee=500)
    for number, (client.account, *order, terms) in enumerate(STANDING, 1):
        accepted, *_ = await client.new_order("WIDGET", *order, cl_ord_id=number, **terms)
        assert accepted.exec_type == "0", accepted


async def standing(cluster, address):
    """The book, the positions and the open orders at a node of any release, without what depends on the moment."""
    async with channel_to(cluster, address, "operator") as channel:
        stub = MarketDataStub(channel)
        depth = await stub.Depth(pb.DepthRequest(symbol="WIDGET"))
        found = [*depth.bids, *depth.asks, depth.sequence]
        for account in (BUYER, SELLER):
            for position in (await stub.Account(pb.AccountRequest(account=account))).positions:
                position.ClearField("instrument")  # releases up to 0.8.0 give only the symbol
                found.append(position)
            for order in (await stub.OpenOrders(pb.OpenOrdersRequest(account=account))).orders:
                for field in ("index", "known_since", "last_report"):
                    order.ClearField(field)
                found.append(order)
    return found


async def given_money(cluster):
    """The instrument gets assets once its orders are gone, and its positions go on."""
    async with (
        ExchangeClient(cluster.addresses, tls=cluster.tls) as client,
        ExchangeClient(cluster.addresses, tls=tls_of(cluster, "payments")) as funder,
        ExchangeReader(cluster.addresses, tls=cluster.tls, account=BUYER) as reader,
    ):
        await client.add_asset("USD", 2)
        await client.add_asset("WIDGET", 0)
        with pytest.raises(RefusedError, match="ORDERS_ARE_OPEN"):
            await client.set_assets("WIDGET", "WIDGET", "USD", fee_account=FEES, max_fee=500)
        await client.set_rules("WIDGET", cancel_orders=True)
        await client.set_assets("WIDGET", "WIDGET", "USD", fee_account=FEES, max_fee=500)
        await funder.fund([fundings.deposit(BUYER, "USD", "2000"), fundings.deposit(SELLER, "WIDGET", "40")])
        for client.account, *order in (SELLER, SELL, "40", "9.90"), (BUYER, BUY, "100", "10.00"):
            await client.new_order("WIDGET", *order, cl_ord_id=100)
        assert {(each.account, each.asset, each.free, each.locked) async for each in reader.all_balances()} == {
            (BUYER, "USD", "1003.50", "600.30"),
            (BUYER, "WIDGET", "40", "0"),
            (SELLER, "USD", "395.92", "0.00"),
            (FEES, "USD", "0.28", "0.00"),
        }
        assert [position.quantity for position in (await reader.account_status()).positions] == ["44"]
    assert len({status.state_hash for status in await cluster.state_hashes()}) == 1


async def shut_out(cluster, old_program):
    """The older version is not added, and stops where it could not be asked: as a new member, and on its directory."""
    last_words = f"executes up to {MINIMUM}"
    leader = await cluster.leader()
    asked, silent = (
        RunningNode(name, address, leader.data_dir.parent, program=old_program, tls=tls_of(cluster, name))
        for name, address in zip(("node4", "node5"), free_addresses(2), strict=True)
    )
    asked.start()
    try:
        await cluster.until("the older node answers", lambda: cluster._answers(asked))
        with pytest.raises(
            RefusedError, match=f"executes feature levels up to {MINIMUM}, and the cluster's is {NEWEST}"
        ):
            await cluster.admin.add_nonvoter(leader.address, asked.id, asked.address)
        await cluster.admin.add_nonvoter(leader.address, silent.id, silent.address)
        silent.start()
        assert await asyncio.to_thread(silent.ended) == 1
        assert last_words in silent.last_words()
    finally:
        asked.kill()
        silent.kill()
    await cluster.admin.remove_server(leader.address, silent.id)
    former = next(node for node in cluster.nodes if node is not leader)
    await asyncio.to_thread(former.stop)
    former.program = old_program
    former.start()
    assert await asyncio.to_thread(former.ended) == 1
    assert last_words in former.last_words()


# --- one node at a time ----------------------------------------------------------------------


def test_the_previous_release_is_the_last_one():
    assert PREVIOUS_RELEASE == PREVIOUS


@pytest.mark.parametrize("engine", ENGINES)
@pytest.mark.parametrize("order", ["leader last", *nightly(["leader first"])])
async def test_a_rolling_upgrade_loses_nothing_and_ends_at_the_newest_level(tmp_path, previous_sources, engine, order):
    cluster = cluster_of(previous_sources, 3, tmp_path, engine, certificates_for(tmp_path))
    async with started(cluster), acme_client(cluster, PREVIOUS, previous_sources) as client:
        await reached(cluster, MINIMUM)  # the minimum is the newest level of the previous release
        async with ExchangeClient(cluster.addresses, tls=cluster.tls) as operator:
            await stand(operator)
        stood = await standing(cluster, (await cluster.leader()).address)
        async with trading(client, len(STANDING)) as trader:
            await upgraded(cluster, trader, leader_first=order == "leader first")
            await reached(cluster, NEWEST)
            await trader.progress()
            await agree(cluster, trader)
        for address in cluster.addresses:
            assert await standing(cluster, address) == stood
        await given_money(cluster)
        await shut_out(cluster, previous_sources)


@pytest.mark.parametrize("engine", ENGINES)
async def test_a_cluster_that_one_follower_holds_says_so_and_goes_back(tmp_path, previous_sources, engine):
    cluster = cluster_of(previous_sources, 3, tmp_path, engine, certificates_for(tmp_path))
    leader, _, holder = cluster.nodes
    holder.todays_words = ["--feature-level", str(MINIMUM)]
    async with started(cluster), acme_client(cluster, PREVIOUS, previous_sources) as client, trading(client) as trader:
        for node in cluster.nodes:
            await upgrade(cluster, node)
        await cluster.let_lead(leader)
        await trader.progress(LONG_ENOUGH)
        assert await levels_of(cluster) == {MINIMUM}
        done = await run_as_operator(cluster, "cluster", "status")
        assert f"the level is held by feature_level on {holder.id} ({MINIMUM})" in done.out, done.out + done.err
        _, metrics = await asyncio.to_thread(get, leader.option("--metrics"), "/metrics")
        assert "\nmatchengine_feature_level_behind 1" in metrics

        await cluster.admin.snapshot(leader.address)
        await trader.progress()
        for node in cluster.nodes:
            await upgrade(cluster, node, previous_sources)
            await trader.progress()
        await agree(cluster, trader)


@pytest.mark.nightly
async def test_a_cluster_that_was_never_raised_rises_to_the_minimum_under_a_new_leader(tmp_path, sources_of):
    program = sources_of(PREVIOUS)
    cluster = cluster_of(program, 3, tmp_path)
    founder, new, _ = cluster.nodes
    founder.words += ["--feature-level", "8.13"]
    async with started(cluster), released_client(program, cluster.addresses, "") as client:
        await client.add_instrument("ACME", "0.01", "1")
        async with trading(client) as trader:
            await upgrade(cluster, new)
            await trader.progress(LONG_ENOUGH)
            assert await levels_of(cluster) == {Levels(8, 13)}
            await cluster.let_lead(new)
            await reached(cluster, MINIMUM)
            await trader.progress()
            await agree(cluster, trader)


@pytest.mark.nightly
@pytest.mark.skipif(not IS_COMPILED, reason="the kernel is not compiled; run `make kernel`")
async def test_kernel_reference_book_and_release_agree_while_the_level_rises(tmp_path, sources_of):
    cluster = cluster_of(SOURCES, 3, tmp_path, certificates=certificates_for(tmp_path))
    kernel, reference, released = cluster.nodes
    kernel.words += ["--feature-level", str(MINIMUM)]
    reference.program = shutil.copytree(SOURCES, tmp_path / "plain", ignore=shutil.ignore_patterns("*.so"))
    released.program = sources_of(PREVIOUS)
    async with started(cluster), acme_client(cluster, PREVIOUS, released.program) as client, trading(client) as trader:
        await trader.progress()
        await agree(cluster, trader)
        await upgrade(cluster, released)
        done = await run_as_operator(cluster, "cluster", "upgrade")
        assert done.out.startswith(f"feature level {NEWEST} is in force since index"), done.out + done.err
        await trader.progress()
        await agree(cluster, trader)
    assert '"kernel":"plain Python' in reference.log.read_text()


# --- by a full stop --------------------------------------------------------------------------

FULL_STOP = "stop all nodes, and then start them with this version"
#: 0.1.0 has no positions.
WITH_POSITIONS = [release for release in RELEASES if release not in ("0.1.0", PREVIOUS)]


async def refused_beside_the_others(cluster, node):
    """The node does not start with today's program, and can go on with its old one."""
    old_program = node.program
    assert await asyncio.to_thread(node.stop) == 0
    node.program = SOURCES
    node.start()
    assert await asyncio.to_thread(node.ended) != 0
    assert FULL_STOP in node.last_words()
    node.program = old_program
    node.start()
    await cluster.caught_up(node)


@pytest.mark.parametrize("release", ["0.9.0", *nightly(each for each in WITH_POSITIONS if each != "0.9.0")])
async def test_an_older_cluster_refuses_a_mixture_and_is_upgraded_by_a_full_stop(tmp_path, sources_of, release):
    program = sources_of(release)
    cluster = cluster_of(program, 3, tmp_path, certificates=certificates_for(tmp_path))
    async with started(cluster):
        async with acme_client(cluster, release, program) as client:
            async with client_for(release, program, cluster.addresses, cluster.tls) as operator:
                await stand(operator)
            stood = await standing(cluster, (await cluster.leader()).address)
            async with trading(client, len(STANDING)) as trader:
                await trader.progress()
                await cluster.admin.snapshot(cluster.nodes[0].address)
                await refused_beside_the_others(cluster, cluster.nodes[-1])
                await trader.progress()
        for node in cluster.nodes:
            assert await asyncio.to_thread(node.stop) == 0
        for node in cluster.nodes:
            node.program = SOURCES
            node.start()
        await reached(cluster, NEWEST)
        await assert_book_is_as_told(cluster, trader)
        for address in cluster.addresses:
            assert await standing(cluster, address) == stood
        await given_money(cluster)
    logs = "".join(node.log.read_text() for node in cluster.nodes)
    assert re.search(r'is in force since index.*"before":', logs)


async def test_an_empty_node_stops_under_a_leader_of_an_older_release(tmp_path, sources_of):
    async with started(cluster_of(sources_of("0.10.0"), 1, tmp_path)) as cluster:
        new = RunningNode("node2", *free_addresses(1), tmp_path)
        new.start()
        try:
            await cluster.admin.add_nonvoter(cluster.addresses[0], new.id, new.address)
            assert await asyncio.to_thread(new.ended) != 0
        finally:
            new.kill()
        assert FULL_STOP in new.last_words()
