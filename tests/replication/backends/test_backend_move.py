"""Nodes are replaced one by one, each by one of another kind under a new id, while orders come in."""

import asyncio
from itertools import count

import pytest

from matchengine.cluster.local import LocalCluster
from matchengine.cluster.processes import NodeProcess, free_addresses
from matchengine.venue.client.exchange import BUY, ExchangeClient, ExchangeReader

pytestmark = pytest.mark.ci

#: The founder and the second become HashiCorp Raft's, the third stays ours, and the first newcomer becomes ours again.
JOURNEY = ("hashicorp", "hashicorp", "matchengine", "matchengine")
IN_FLIGHT = 20


async def replace_all(cluster, directory, addresses):
    for number, (backend, address) in enumerate(zip(JOURNEY, addresses, strict=True), 4):
        new = NodeProcess(f"node{number}", address, directory, bootstrap=False, engine=backend)
        await cluster.replace(cluster.nodes[0], new)


async def bid_while(moving, client):
    """The ids of the orders.  One that was executed twice would be rejected, because its id is taken."""
    ids, sent = count(1), []
    while not moving.done():
        some = [next(ids) for _ in range(IN_FLIGHT)]
        answers = await asyncio.gather(*(client.new_order("ACME", BUY, "1", "1", cl_ord_id=each) for each in some))
        assert {report.exec_type for reports in answers for report in reports} == {"0"}
        sent += some
        await asyncio.wait([moving], timeout=0.02)
    return sent


async def move(directory):
    cluster, later = LocalCluster(3, directory), free_addresses(len(JOURNEY))
    try:
        await cluster.start()
        async with ExchangeClient([*cluster.addresses, *later]) as client:
            await client.add_instrument("ACME", "1", "1")
            async with asyncio.TaskGroup() as group:
                sent = await bid_while(group.create_task(replace_all(cluster, directory, later)), client)
        async with ExchangeReader(cluster.addresses) as reader:
            (bid,) = (await reader.depth("ACME")).bids
        assert int(bid.quantity) == len(sent) > len(JOURNEY) * IN_FLIGHT
        assert cluster.addresses == later[1:]
        assert len({status.state_hash for status in await cluster.state_hashes()}) == 1
    finally:
        await cluster.stop()


async def test_nothing_is_lost_or_doubled_while_nodes_move_to_the_other_backend_and_back(go_programs, tmp_path):
    await move(tmp_path)
