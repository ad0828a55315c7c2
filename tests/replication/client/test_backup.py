"""Which node a backup comes from; the nodes are only what they say of themselves."""

from io import BytesIO

import pytest

from matchengine.errors import MatchEngineError, RefusedError
from matchengine.replication.client.admin.backup import backup_sources, fetch_backup
from matchengine.v1.cluster_pb2 import StatusResponse
from matchengine.wire.raft_admin_pb2 import GetConfigurationResponse


class Cluster:
    """Stands in for Admin.  All nodes have applied the same; ``a`` leads.

    ``parts`` has what each node sends of its backup, which ends with an error if that is the last part.
    """

    def __init__(self, **parts):
        self.parts = parts

    async def configuration(self, _address):
        return GetConfigurationResponse(servers=[GetConfigurationResponse.Server(id=n, address=n) for n in self.parts])

    async def try_status(self, address):
        return StatusResponse(id=address, role="leader" if address == "a" else "follower", applied_index=7)

    async def backup(self, address):
        for part in self.parts[address]:
            if isinstance(part, Exception):
                raise part
            yield part


async def fetched(cluster):
    file = BytesIO()
    await fetch_backup(cluster, ["a"], file)
    return file.getvalue()


CUT_OFF = RefusedError("there is no leader")


@pytest.mark.parametrize(
    ("b", "c", "backup"),
    [
        ([b"1", b"b"], [b"1", b"c"], b"1b"),
        ([CUT_OFF], [b"1", b"c"], b"1c"),
        ([CUT_OFF], [CUT_OFF], b"1a"),
    ],
    ids=["a follower", "the follower that knows the leader", "the leader"],
)
async def test_a_backup_comes_from(b, c, backup):
    assert await fetched(Cluster(a=[b"1", b"a"], b=b, c=c)) == backup


async def test_a_backup_that_breaks_off_is_not_continued_by_another_node():
    with pytest.raises(MatchEngineError, match="b died"):
        await fetched(Cluster(a=[b"1", b"a"], b=[b"1", MatchEngineError("b died")]))


async def test_without_any_backup_the_leader_says_why():
    with pytest.raises(RefusedError, match="too old"):
        await fetched(Cluster(a=[RefusedError("too old")], b=[CUT_OFF]))


@pytest.mark.parametrize(
    ("reached", "sources"),
    [
        ({"port1": "a", "port2": "b"}, ["port2", "port1"]),
        ({"port1": "a", "a": "a", "b": "b"}, ["b", "port1"]),
        ({"port1": "a", "port2": "removed"}, ["port1"]),
    ],
    ids=["only published ports", "each node once", "only members"],
)
async def test_members_are_found_at_the_given_addresses_too(reached, sources):
    class Published(Cluster):
        async def try_status(self, address):
            return await super().try_status(reached[address]) if address in reached else None

    assert await backup_sources(Published(a=[], b=[]), ["port1", "port2"]) == sources
