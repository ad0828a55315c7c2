"""A cluster whose nodes are far apart is upgraded under load, by the steps of docs/guides/upgrade.md."""

from contextlib import asynccontextmanager

import pytest
from running_nodes import acme_client, certificates_for, cluster_of, started, upgrade
from tests.integration.link_process import links_to
from tests.integration.test_rolling_upgrade import (
    NEWEST,
    agree,
    reached,
    run_as_operator,
    trading,
)

from git_history import PREVIOUS
from matchengine.cluster.processes import free_addresses

pytestmark = pytest.mark.nightly

ROUND_TRIP_S = 0.08
BATCH_SIZE = 200


@asynccontextmanager
async def distant_cluster(program, directory):
    """Each node's address is that of a slow link, which its peers, the trader and the operator all cross."""
    targets = free_addresses(3)
    async with links_to(targets, ROUND_TRIP_S) as addresses:
        certificates = certificates_for(directory)
        cluster = cluster_of(program, 3, directory, certificates=certificates, addresses=addresses)
        for node, target in zip(cluster.nodes, targets, strict=True):
            node.words += ["--listen", target]
        async with started(cluster):
            yield cluster


async def upgraded_with_the_leader_last(cluster, trader):
    async def is_healthy():
        return (await run_as_operator(cluster, "cluster", "status")).code == 0

    waiting = [*cluster.nodes]
    while waiting:
        await cluster.until("`cluster status` exits with 0", is_healthy)
        leader = await cluster.leader()
        node = next((each for each in waiting if each is not leader), leader)
        waiting.remove(node)
        await upgrade(cluster, node)
        await trader.progress()


async def test_nothing_is_lost_or_doubled_while_distant_nodes_are_upgraded(tmp_path, sources_of):
    program = sources_of(PREVIOUS)
    async with (
        distant_cluster(program, tmp_path) as cluster,
        acme_client(cluster, PREVIOUS, program) as client,
        trading(client, batch_size=BATCH_SIZE) as trader,
    ):
        await trader.progress()
        await upgraded_with_the_leader_last(cluster, trader)
        await reached(cluster, NEWEST)
        await trader.progress()
        await agree(cluster, trader)
    print(f"{trader.orders} orders; the longest pause between two responses was {trader.longest_pause_s:.2f} s")
