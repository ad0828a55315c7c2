"""Who has led the cluster, as the page is told it."""

import asyncio
from types import SimpleNamespace

import grpc

from matchengine.gateways.web.desk import cluster_watch
from matchengine.replication.client.admin.member_status import ClusterStatus, MemberStatus
from matchengine.replication.client.nodes.channel_pool import ClusterIdentity
from matchengine.replication.client.nodes.server_role import MemberRole
from matchengine.v1.exchange_pb2 import TotalsResponse


async def test_a_time_without_a_leader_is_not_counted_for_the_last_one(monkeypatch):
    seen = [None, ("a", 2), ("a", 2), None, None, ("b", 3), ("a", 2), None, ("b", 3), None, ("c", 1), ("c", 1)]

    async def probe_cluster(*_arguments, **_options):
        found, leader = ClusterStatus(), seen.pop(0)
        if leader:
            found.note([MemberStatus("a:1", leader[0], MemberRole.LEADER, leader[1])])
        return found

    monkeypatch.setattr(cluster_watch, "probe_cluster", probe_cluster)
    watch = cluster_watch.ClusterWatch(["a:1"], "", ClusterIdentity())
    watch._totals_of = lambda _leader: asyncio.sleep(0)
    while seen:
        await watch._ask(with_hashes=False)
    assert [each["id"] for each in watch._answer()["leaders"]] == ["a", "", "b", "", "b", "", "c"]


async def test_a_distant_leader_gets_more_time_for_its_totals_and_a_near_one_less_again(monkeypatch):
    needed_s = 3
    timeouts_s = []

    async def totals(_request, timeout):  # noqa: ASYNC109 - as a stub of gRPC
        timeouts_s.append(timeout)
        if timeout < needed_s:
            raise grpc.aio.AioRpcError(grpc.StatusCode.DEADLINE_EXCEEDED, grpc.aio.Metadata(), grpc.aio.Metadata())
        clock.now_s += needed_s
        return TotalsResponse()

    clock = SimpleNamespace(now_s=0, monotonic=lambda: clock.now_s, time_ns=int)
    monkeypatch.setattr(cluster_watch, "time", clock)
    monkeypatch.setattr(cluster_watch, "MarketDataStub", lambda _channel: SimpleNamespace(Totals=totals))
    watch = cluster_watch.ClusterWatch(["127.0.0.1:1"], "", ClusterIdentity())
    leader = MemberStatus("127.0.0.1:1", "a", MemberRole.LEADER, 1)
    assert [await watch._totals_of(leader) is not None for _ in range(4)] == [False, False, True, True]
    needed_s = 0
    for _ in range(2):
        await watch._totals_of(leader)
    assert timeouts_s == [1, 2, 4, 4, 4, 1]
    await watch.close()
