"""Nodes of the release 7f92ef4c on HashiCorp Raft, whose timeouts were five times as long, are upgraded one by one."""

import asyncio

import pytest
from fleet import Fleet
from tests.integration.conftest import MACHINE_LEVEL_6, SOURCES

from git_history import program_at
from go_programs import build
from matchengine.venue.client.exchange import BUY, ExchangeClient, ExchangeReader

pytestmark = [pytest.mark.integration, pytest.mark.exhaustive]

ORDERS = 50


def test_old_and_new_nodes_lead_each_other(tmp_path, tmp_path_factory, monkeypatch, go_programs):
    old, module = (program_at(MACHINE_LEVEL_6, tmp_path_factory, name) for name in ("src", "engines/hashicorp"))
    build(old.parent / "build" / "engine", "./cmd/matchengine-hashicorp", module=module)
    monkeypatch.setenv("MATCHENGINE_NODE_ENGINE", "hashicorp")

    async def scenario():
        cluster, sent = Fleet(3, tmp_path, old), 0
        try:
            await cluster.start()
            async with ExchangeClient(cluster.addresses, timeout_s=120) as client:
                await client.add_instrument("ACME", "1", "1")
                for node in cluster.nodes:
                    await cluster.move(node, SOURCES)
                    assert (node.data_dir / "raft").exists()
                    for leader in cluster.nodes:
                        await cluster.let_lead(leader)
                        for _ in range(ORDERS):
                            sent += 1
                            await client.new_order("ACME", BUY, "1", "1", cl_ord_id=sent)
            async with ExchangeReader(cluster.addresses) as reader:
                assert [int(bid.quantity) for bid in (await reader.depth("ACME")).bids] == [sent]
            assert len({status.state_hash for status in await cluster.state_hashes()}) == 1
        finally:
            await cluster.stop()

    asyncio.run(scenario())
