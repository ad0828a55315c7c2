"""A leader that is too busy refuses a command for certain, on whichever way it comes."""

import asyncio

import pytest
from library_nodes import Cluster, Words

from matchengine import NotSentError
from overloaded import overloaded


@pytest.mark.parametrize("request_id", [None, "x"])
async def test_a_refused_command_has_no_effect_and_its_client_continues(tmp_path, request_id):
    async with Cluster(tmp_path, "a") as cluster:
        await cluster.start(machine=Words)
        node = await cluster.leader()
        async with node.client() as client:
            assert await client.apply("a", request_id="first") == 1
            with overloaded(node._raft):
                calls = [client.apply("a", request_id=request_id) for _ in range(3)]
                errors = await asyncio.gather(*calls, return_exceptions=True)
                assert await client.apply("a", request_id="first") == 1
                assert await node.apply("a") == 2
            assert [type(error) for error in errors] == 3 * [NotSentError]
            assert "too busy" in str(errors[0])
            assert await client.apply("a", request_id=request_id) == 3


@pytest.mark.parametrize("request_id", [None, "x"])
async def test_a_forwarded_command_is_refused_too(tmp_path, request_id):
    async with Cluster(tmp_path, "ab") as cluster:
        await cluster.start(machine=Words)
        leader = await cluster.leader()
        follower = next(node for node in cluster.nodes.values() if node is not leader)
        assert await follower.apply("a", forward=True) == 1
        with overloaded(leader._raft), pytest.raises(NotSentError):
            await follower.apply("a", request_id=request_id, forward=True)
        assert await follower.apply("a", request_id=request_id, forward=True) == 2
