"""Nodes with TLS and default settings, each behind a link with a round trip of 300 ms and 5 Mbit/s."""

import asyncio
import time
from contextlib import AsyncExitStack, asynccontextmanager
from uuid import NAMESPACE_OID, uuid5

import pytest
from benchmarks.slow_link import SlowLink
from deployment import issue_certificates

from async_waiting import until
from matchengine.cluster.local import LocalCluster
from matchengine.cluster.processes import NodeProcess, free_addresses
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client.exchange import ExchangeClient, ExchangeReader
from tiers import nightly
from waiting import TIMEOUT_S

pytestmark = pytest.mark.ci

ROUND_TRIP_S = 0.3
BYTES_PER_S = 5_000_000 / 8
BURST_ORDERS = 60_000
MIN_BURST_BYTES = 2_000_000


@asynccontextmanager
async def cluster_behind_links(directory, **settings):
    """The cluster, and the link of each node.  The test's own calls do not cross the links."""
    certificates = issue_certificates(directory)
    cluster = LocalCluster(3, directory, certificates=certificates)
    async with AsyncExitStack() as stack:
        links = {}
        for node in cluster.nodes:
            links[node.id] = await stack.enter_async_context(SlowLink(node.address, ROUND_TRIP_S, BYTES_PER_S))
        members = ",".join(f"{name}={link.address}" for name, link in links.items())
        stack.push_async_callback(cluster.stop)
        for number, (name, link) in enumerate(links.items()):
            options = ["--members", members, "--listen", link.target]
            tls = str(certificates / name)
            node = NodeProcess(name, link.address, directory, bootstrap=False, tls=tls, options=options, **settings)
            node.address = link.target
            cluster.nodes[number] = node
            node.start()
        yield cluster, links


def bid(number):
    # The log is compressed, so ids that look random make the burst large.
    name = str(uuid5(NAMESPACE_OID, str(number)))
    terms = {"ord_type": pb.ORD_TYPE_LIMIT, "time_in_force": pb.TIME_IN_FORCE_GTC}
    order = pb.NewOrder(symbol="ACME", side=pb.SIDE_BUY, quantity="1", price="10", text_id=name, **terms)
    return pb.Command(account=1, new_order=order)


# HashiCorp Raft does not widen its timeouts, and the default ones are shorter than this round trip.
@pytest.mark.parametrize(("engine", "profile"), [("matchengine", ""), *nightly([("hashicorp", "hashicorp")])])
async def test_a_cluster_forms_commits_a_burst_and_fails_over(tmp_path, request, engine, profile):
    if engine == "hashicorp":
        request.getfixturevalue("go_programs")
    # Made beforehand, because the links stand still while this event loop computes.
    batches = [[*map(bid, range(first, first + 500))] for first in range(1, BURST_ORDERS, 500)]
    async with cluster_behind_links(tmp_path, engine=engine, profile=profile) as (cluster, links):
        await cluster.leader()
        async with ExchangeClient(cluster.addresses, tls=cluster.tls, timeout_s=TIMEOUT_S) as client:
            await client.add_instrument("ACME", "1", "1")

            await asyncio.gather(*map(client.send, batches))
            assert len({status.state_hash for status in await cluster.state_hashes()}) == 1
            carried_bytes = sorted(link.to_server.carried_bytes for link in links.values())
            assert carried_bytes[-2] >= MIN_BURST_BYTES

            (await cluster.leader()).kill()
            await client.send([bid(BURST_ORDERS + 1)])
        async with ExchangeReader(cluster.addresses, tls=cluster.tls, timeout_s=TIMEOUT_S) as reader:
            assert [int(level.quantity) for level in (await reader.depth("ACME")).bids] == [BURST_ORDERS + 1]


async def test_a_link_delays_the_handshake_and_the_data_and_shares_its_rate():
    """Only lower bounds, which hold on a busy machine too."""
    received = []

    async def read_all(reader, writer):
        received.append(await reader.read())
        writer.close()

    (target,) = free_addresses(1)
    data = bytes(range(256)) * 400
    async with await asyncio.start_server(read_all, *target.split(":")), SlowLink(target, 0.2, len(data) * 4) as link:
        began_s = time.monotonic()
        for _ in range(2):
            _, writer = await asyncio.open_connection(*link.address.split(":"))
            writer.write(data)
            writer.close()
        await until(lambda: received == [data, data])
    # 0.2 s for the handshake, 0.5 s for the bytes, and 0.1 s on the way.
    assert time.monotonic() - began_s > 0.7
