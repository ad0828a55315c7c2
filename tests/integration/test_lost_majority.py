"""A venue goes through the recovery of docs/guides/recovery.md while its programs run, and its lost nodes return."""

import asyncio
import json
from contextlib import AsyncExitStack, contextmanager

import psycopg
import pyarrow.parquet as pq
import pytest
from deployment import Deployment, grant_accounts, issue_certificates
from exchange_under_test import COMMAND
from released_client import released_client
from running_gateway import KEYS, LIMIT
from running_nodes import SOURCES, cluster_of, started

from async_waiting import until
from matchengine import BUY, WrongClusterError
from matchengine.cluster.processes import PROGRAM, ChildProcess
from matchengine.gateways.web.server.keys import issue_key
from matchengine.replication.auth.directory import TlsDirectory
from matchengine.replication.transport.grpc_endpoints import service_channel
from matchengine.v1.exchange_pb2 import TotalsRequest
from matchengine.v1.exchange_pb2_grpc import MarketDataStub
from postgres_server import postgres_server, query
from signed_requests import rest_request

pytestmark = pytest.mark.ci


class Venue:
    """ALICE offers by FIX, and a bot buys on the web, so that each round makes one trade."""

    def __init__(self, deployment, web, fix):
        self.web = web
        self.key = issue_key(deployment.directory / KEYS, 11)
        self.alice = deployment.fix_client("ALICE", fix)
        self.trades = 0

    async def trade(self):
        self.trades += 1
        await asyncio.to_thread(self._offer, f"offer-{self.trades}")
        terms = LIMIT | {"symbol": "ACME", "side": "BUY", "quantity": 1, "price": 10, "recvWindow": 60_000}
        request = rest_request("POST", "order", self.key, **terms)

        async def is_filled():  # the same request is executed once
            return (await asyncio.to_thread(request.send, self.web)).body.get("status") == "FILLED"

        await until(is_filled, pause_s=0.2)

    def _offer(self, name):
        self.alice.order(name, 2, 1, "10", symbol="ACME")
        while (report := self.alice.expect(1)[0]).get(11) != name:
            pass
        assert report.get(150) == "0", report.fields

    async def log_on(self):
        """With the numbers of its last connection: a gateway that took the cluster for a restored one would refuse."""
        self.alice.disconnect()
        await until(lambda: asyncio.to_thread(self.alice.log_on), despite=(OSError, AssertionError), pause_s=0.2)


@contextmanager
def exporters(cluster, directory, database):
    nodes = ["--addresses", ",".join(cluster.addresses), "--tls", cluster.tls]
    commands = {
        "export": ["postgres", database],
        "archive": ["--dir", str(directory / "archive"), "--every=0"],
    }
    running = [
        ChildProcess(name, [*PROGRAM, name, *words, *nodes], directory / f"{name}.log")
        for name, words in commands.items()
    ]
    try:
        for each in running:
            each.start()
        yield running
    finally:
        for each in running:
            each.kill()


async def are_exported(trades, running, directory, database):
    def counts():
        for each in running:
            assert each.running, each.last_words()
        files = (directory / "archive" / "all" / "trades").rglob("*.parquet")
        return query(database, "SELECT count(*) FROM matchengine.trades")[0][0], sum(
            pq.read_metadata(each).num_rows for each in files
        )

    await until(lambda: counts() == (trades, trades), pause_s=0.2, despite=(OSError, psycopg.Error), timeout_s=60)


async def recover(cluster):
    """All nodes stop, and the first becomes the only voter.  Returns the others."""
    survivor, *lost = cluster.nodes
    await cluster.caught_up(survivor)
    for node in cluster.nodes:
        node.freeze()  # so that none gets ahead
    for node in cluster.nodes:
        node.kill()
    (survivor.data_dir / "peers.json").write_text(json.dumps([{"id": survivor.id, "address": survivor.address}]))
    survivor.start()
    await until(lambda: leader_among(cluster, [survivor]))
    return lost


async def leader_among(cluster, nodes):
    statuses = [await cluster.admin.try_status(node.address) for node in nodes]
    return next((status for status in statuses if status and status.role == "leader"), None)


async def test_gateways_and_exporters_go_on_and_belong_to_the_successor_alone(tmp_path):
    certificates = issue_certificates(tmp_path)
    async with AsyncExitStack() as stack:
        database = stack.enter_context(postgres_server()).new_database()
        cluster = await stack.enter_async_context(started(cluster_of(SOURCES, 3, tmp_path, certificates=certificates)))
        await cluster.let_lead(cluster.nodes[0])
        deployment = Deployment(tmp_path, certificates, cluster.addresses)
        async with deployment.operator() as operator:
            await operator.add_instrument("ACME", "1", "1")
            await grant_accounts(operator)
        web = await stack.enter_async_context(deployment.web_gateway(COMMAND))
        fix = await stack.enter_async_context(deployment.fix_gateway(COMMAND))
        running = stack.enter_context(exporters(cluster, tmp_path, database))
        venue = Venue(deployment, web, fix)
        stack.callback(venue.alice.disconnect)
        await venue.log_on()
        await venue.trade()
        await are_exported(1, running, tmp_path, database)
        old = (await leader_among(cluster, cluster.nodes)).cluster_id

        lost = await recover(cluster)
        await venue.log_on()
        await venue.trade()
        await are_exported(2, running, tmp_path, database)

        for node in lost:
            node.start()
        assert (await until(lambda: leader_among(cluster, lost))).cluster_id == old
        await venue.trade()
        await are_exported(3, running, tmp_path, database)
        with pytest.raises(WrongClusterError):
            await deployment.operator().open()

        # The survivor finds its journal again, and restarted exporters find the successor among the three addresses.
        for process in (cluster.nodes[0], *running):
            process.kill()
            process.start()
            await until(lambda: leader_among(cluster, cluster.nodes[:1]))
        await venue.log_on()
        await venue.trade()
        await are_exported(4, running, tmp_path, database)
        assert query(database, "SELECT count(*) FROM matchengine.export_breaks WHERE kind = 'cluster'") == [(0,)]
        async with service_channel(lost[0].address, TlsDirectory(cluster.tls)) as channel:
            totals = await MarketDataStub(channel).Totals(TotalsRequest())
        assert (totals.orders, totals.trades) == (2, 1)


async def test_a_client_of_0_10_stays_open_through_a_recovery(tmp_path, sources_of):
    async with started(cluster_of(SOURCES, 3, tmp_path)) as cluster:
        await cluster.let_lead(cluster.nodes[0])
        async with released_client(sources_of("0.10.0"), cluster.addresses, "") as client:
            await client.add_instrument("ACME", "1", "1")
            await recover(cluster)
            assert (await leader_among(cluster, cluster.nodes[:1])).predecessors
            assert (await client.new_order("ACME", BUY, "1", "10", cl_ord_id=1))[0].exec_type == "0"
