"""A web gateway warns of a feature level without idempotency keys only if the cluster really is at one."""

import asyncio

import pytest

from async_waiting import until
from matchengine.gateways.web.desk import cluster_watch
from matchengine.replication.client.nodes.channel_pool import Channels, ClusterIdentity
from matchengine.replication.contracts.levels import MIN_LIBRARY_LEVEL
from matchengine.v1.cluster_pb2 import FeatureLevels, StatusResponse


@pytest.mark.parametrize(
    ("fields", "warnings"),
    [
        ({"role": "follower"}, 0),
        ({"role": "leader", "last_index": 3, "applied_index": 2}, 0),
        ({"role": "leader", "last_index": 9, "applied_index": 9}, 1),
        ({"role": "follower", "last_index": 9, "active_levels": FeatureLevels(library=3)}, 1),
    ],
    ids=["waits to be founded", "is being founded", "has no level", "has an old level"],
)
async def test_the_warning_at_a_node_that(fields, warnings, monkeypatch, caplog):
    asked = []

    async def try_status(_channels, address, *_):
        asked.append(address)
        return StatusResponse(newest_levels=FeatureLevels(library=MIN_LIBRARY_LEVEL), **fields)

    monkeypatch.setattr(Channels, "try_status", try_status)
    monkeypatch.setattr(cluster_watch, "_PAUSE_S", 0.001)
    watch = cluster_watch.ClusterWatch(["127.0.0.1:1"], "", ClusterIdentity())
    identifying = asyncio.create_task(watch.identify())
    await until(lambda: len(asked) > 10)
    identifying.cancel()
    await watch.close()
    assert caplog.text.count("`matchengine cluster upgrade`") == warnings
