"""A cluster of node processes."""

import pytest

from matchengine.cluster.local import LocalCluster
from matchengine.errors import RefusedError


@pytest.mark.ci
async def test_a_node_joins_although_the_leader_loses_its_majority_meanwhile(tmp_path):
    cluster = LocalCluster(2, tmp_path)
    add_voter, failures = cluster.admin.add_voter, [RefusedError("leadership lost while committing log")]

    async def fail_once(*arguments):
        if failures:
            raise failures.pop()
        return await add_voter(*arguments)

    cluster.admin.add_voter = fail_once
    try:
        await cluster.start()
        await cluster.caught_up(cluster.nodes[1])
    finally:
        await cluster.stop()
    assert (failures) == []
