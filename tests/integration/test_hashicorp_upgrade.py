"""Nodes of a release on HashiCorp Raft are upgraded one by one.  Before 0.3.0, timeouts were five times as long."""

import pytest
from running_nodes import acme_client, certificates_for, cluster_of, started, tls_of, upgrade

from git_history import RELEASES, program_at
from go_programs import build
from matchengine.cluster.local import ClusterEngine
from matchengine.venue.client.exchange import BUY, ExchangeClient, ExchangeReader
from tiers import nightly_but_last

pytestmark = pytest.mark.ci

ORDERS = 50


@pytest.mark.parametrize("release", nightly_but_last(RELEASES))
async def test_old_and_new_nodes_lead_each_other(tmp_path, tmp_path_factory, go_programs, release):
    old = program_at(RELEASES[release], tmp_path_factory, ".")
    build(old / "build" / "engine", "./cmd/matchengine-hashicorp", module=old / "engines" / "hashicorp")
    cluster = cluster_of(old / "src", 3, tmp_path, ClusterEngine.HASHICORP, certificates_for(release, tmp_path))
    sent = 0
    async with started(cluster), acme_client(cluster, release, old / "src") as client:
        for node in cluster.nodes:
            await upgrade(cluster, node)
            assert (node.data_dir / "raft").exists()
            for leader in cluster.nodes:
                await cluster.let_lead(leader)
                for _ in range(ORDERS):
                    sent += 1
                    await client.new_order("ACME", BUY, "1", "1", cl_ord_id=sent)
        await cluster.admin.upgrade((await cluster.leader()).address)
        async with (
            ExchangeClient(cluster.addresses, tls=cluster.tls) as operator,
            ExchangeReader(cluster.addresses, tls=tls_of(cluster, "viewer")) as reader,
        ):
            await operator.add_asset("USD", 2)  # it needs level 4.7
            assert [int(bid.quantity) for bid in (await reader.depth("ACME")).bids] == [sent]
        assert len({status.state_hash for status in await cluster.state_hashes()}) == 1
