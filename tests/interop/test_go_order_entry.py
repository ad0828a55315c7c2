"""The Go client for binary order entry trades through a killed leader: every order once."""

import asyncio
import json

import pytest
from words_cluster import TIMEOUT_S

from matchengine.cluster.local import LocalCluster
from matchengine.venue.client.exchange import ExchangeClient, ExchangeReader

pytestmark = pytest.mark.ci

COUNT = 2000


async def leader_of(cluster):
    return next(cluster.node_at(status.address) for status in await cluster.statuses() if status.role == "leader")


async def trade(cluster, program):
    async with ExchangeClient(cluster.addresses) as client:
        await client.add_instrument("ACME", "0.01", "1")
    ports = ",".join(node.order_entry for node in cluster.nodes)
    process = await asyncio.create_subprocess_exec(
        program,
        *("--addresses", ports, "--count", str(COUNT), "--price", "250"),
        stdout=asyncio.subprocess.PIPE,
        stderr=asyncio.subprocess.PIPE,
    )
    try:
        reports = [json.loads(await process.stdout.readline()) for _ in range(COUNT // 10)]
        (await leader_of(cluster)).kill()
        out, err = await process.communicate()
    finally:
        if process.returncode is None:
            process.kill()
    assert process.returncode == 0, err.decode()
    assert "connects again" in err.decode()
    reports += map(json.loads, out.splitlines())
    found = [(each["sequence"], each["cl_ord_id"], each["order_id"], each["exec_type"]) for each in reports]
    assert found == [(number, number, number, "0") for number in range(1, COUNT + 1)]
    async with ExchangeReader(cluster.addresses) as reader:
        (level,) = (await reader.depth("ACME")).bids
    assert (level.price, level.quantity, level.orders) == ("2.50", str(COUNT), COUNT)


async def test_a_go_client_trades_through_a_killed_leader(tmp_path, go_programs):
    cluster = LocalCluster(3, tmp_path, order_entry=True)
    try:
        await cluster.start()
        await asyncio.wait_for(trade(cluster, go_programs["go"] / "orderentry"), TIMEOUT_S)
    finally:
        await cluster.stop()
