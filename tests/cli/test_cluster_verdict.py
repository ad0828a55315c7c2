"""The verdict of ``cluster status`` on a table of states, and the probe that lets passing states pass."""

import itertools

import grpc
import pytest

from matchengine.cli.cluster_advice import troubles_of
from matchengine.cli.cluster_verdict import quorum_line, verdict_of
from matchengine.replication.client.admin import probing
from matchengine.replication.client.admin.probing import probe_cluster
from matchengine.v1.cluster_pb2 import StatusResponse
from matchengine.wire.raft_admin_pb2 import GetConfigurationResponse

Server = GetConfigurationResponse.Server


def node(role="follower", voters="abc", *, index=9, term=2, nonvoters="", is_go=False, **more):
    """What a node answers: its status, its configuration, and whether it is a Go program."""
    indexes = {"last_index": index, "commit_index": index, "applied_index": index}
    status = StatusResponse(role=role, term=term, last_contact_ms=0, **indexes, **more)
    servers = [Server(id=name, address=f"{name}:1") for name in voters]
    servers += [Server(id=name, address=f"{name}:1", suffrage=Server.NONVOTER) for name in nonvoters]
    return status, GetConfigurationResponse(servers=servers), is_go


def failure(code):
    return grpc.aio.AioRpcError(code, grpc.aio.Metadata(), grpc.aio.Metadata())


class Network:
    """An ``Admin`` of nodes by host.  The first letter of a host is the node's id, so ``a2`` is a copy of ``a``."""

    def __init__(self, nodes):
        self.nodes = nodes

    def answers_at(self, address):
        host = address.removesuffix(":1")
        if host not in self.nodes:
            raise failure(grpc.StatusCode.UNAVAILABLE)
        return self.nodes[host]

    async def status(self, address, **_options):
        status, _, is_go = self.answers_at(address)
        if is_go:
            raise failure(grpc.StatusCode.UNIMPLEMENTED)
        status.id = address[0]
        return status

    async def configuration(self, address):
        return self.answers_at(address)[1]

    async def stats(self, address):
        status = self.answers_at(address)[0]
        numbers = {"term": status.term, "last_log_index": status.last_index, "commit_index": status.commit_index}
        return {"state": status.role.title(), "last_contact": "0"} | {key: str(n) for key, n in numbers.items()}


async def look(network, timeout_s=0):
    return await probe_cluster(network, [f"{host}:1" for host in network.nodes], timeout_s, with_hashes=False)


def trio(**changes):
    return {"a": node("leader"), "b": node(), "c": node()} | changes


OLD = {"cluster_id": "old"}
NEW = {"cluster_id": "new", "predecessors": ["old"]}
STATES = {
    "healthy": (trio(), 0, ""),
    "two leaders": (trio(c=node("leader", "c", term=3)), 1, "2 nodes lead: a in term 2, c in term 3"),
    "two leaders in one term": (trio(c=node("leader")), 1, "2 nodes lead: a in term 2, c in term 2"),
    "a follower is ahead": (trio(b=node(index=12)), 1, "b is ahead of the leader: it has committed entry 12"),
    "a forgotten peers.json": (trio(c=node(voters="c")), 1, "a has the voters a, b, c\nc has the voters c\n"),
    "another suffrage": (trio(c=node(voters="ac", nonvoters="b")), 1, "c has the voters a, c and the non-voters b"),
    "a member has yet to get a change": (trio(c=node(voters="ab", index=5)), 0, ""),
    "a removed node runs": (trio(d=node("pre_candidate", "abcd", index=5)), 0, ""),
    "lost nodes have yet to elect": (
        {"a": node("leader", "a"), "b": node("pre_candidate", index=5), "c": node("pre_candidate", index=5)},
        1,
        "a has the voters a\nb has the voters a, b, c",
    ),
    "a clone": (trio(b2=node()), 1, "2 nodes have the id b: b:1, b2:1"),
    "two Go leaders": (trio(a=node("leader", is_go=True), c=node("leader", is_go=True)), 1, "2 nodes lead"),
    "a Go follower is ahead": (trio(b=node(index=12, is_go=True)), 1, "b is ahead of the leader"),
    "a Go follower has other members": (trio(c=node(voters="c", is_go=True)), 1, "c has the voters c"),
    "a Go leader at two addresses": (trio(a=node("leader", is_go=True), alias=node("leader", is_go=True)), 0, ""),
    "lost nodes beside the successor": (
        {"a": node("leader", "a", **NEW), "b": node("leader", **OLD), "c": node(**OLD)},
        1,
        "the cluster at a:1 the successor of the one at b:1, c:1\nif lost nodes have returned",
    ),
    "the successor beside its cluster": (
        {"a": node("leader", **OLD), "b": node(**OLD), "c": node("leader", "c", **NEW)},
        1,
        "the cluster at c:1 the successor of the one at a:1, b:1",
    ),
    "a recovered cluster": ({"a": node("leader", "a", **NEW)}, 0, ""),
    "one of three": ({"c": node("pre_candidate")}, 1, "start 1 of these: a at a:1, b at b:1."),
    "one of five": ({"c": node("pre_candidate", "abcde")}, 1, "start 2 of these: a at a:1, b at b:1, d at d:1, e at"),
    "a non-voter is no help": (
        {"c": node("pre_candidate", nonvoters="d"), "d": node(nonvoters="d")},
        1,
        "start 1 of these: a at a:1, b at b:1.",
    ),
    "a clone is no help": ({"c": node("pre_candidate"), "c2": node("pre_candidate")}, 1, "2 nodes have the id c"),
    "one voter is down": ({"a": node("leader"), "b": node()}, 4, "voters that do not answer: c"),
}


@pytest.mark.parametrize(("nodes", "code", "words"), STATES.values(), ids=STATES)
async def test_the_verdict_names_the_cause(nodes, code, words):
    verdict = verdict_of(await look(Network(nodes)))
    assert verdict.code == code
    assert words in "\n".join(verdict.lines)
    assert bool(verdict.lines) == bool(words)


async def test_unrelated_clusters_are_not_taken_for_a_recovery():
    nodes = {"a": node("leader", "a", **NEW), "b": node("leader", "b", cluster_id="other")}
    (line,) = verdict_of(await look(Network(nodes))).lines
    assert "different clusters" in line


async def test_a_clone_is_no_voter():
    found = await look(Network({"b2": node(), **trio()}))
    assert [voter.address for voter in found.voters] == ["a:1", "b:1", "c:1"]
    assert quorum_line(found) == "3 voters, quorum 2; 3 answer, but the nodes contradict each other"


@pytest.mark.parametrize(
    ("running", "line", "blames_network"),
    [("c", "1 answers, so 1 more must start", False), ("bc", "2 answer, but none leads", True)],
)
async def test_the_network_is_blamed_only_if_a_majority_runs(running, line, blames_network):
    found = await look(Network({name: node("pre_candidate") for name in running}))
    assert quorum_line(found) == f"3 voters, quorum 2; {line}"
    assert any("check the network" in trouble for trouble in troubles_of(found)) == blames_network


async def test_the_network_is_not_blamed_if_the_majority_needs_a_voter_that_waits_without_data():
    found = await look(Network({"a": node("pre_candidate"), "c": node(index=1, awaited_voters=["b"])}))
    (trouble,) = troubles_of(found)
    assert trouble.startswith("c: started without data")


async def test_the_leader_is_found_through_a_node_that_does_not_list_it():
    network = Network(trio(c=node(voters="c", leader_id="a", leader_address="a:1")))
    found = await probe_cluster(network, ["c:1"], 0, with_hashes=False)
    assert "the nodes disagree about the membership" in verdict_of(found).lines


class Passing(Network):
    """The nodes are healthy from the third time that c is asked."""

    def __init__(self, nodes):
        super().__init__(nodes)
        self._rounds = itertools.count(1)

    async def status(self, address, **options):
        if address == "c:1" and next(self._rounds) == 3:
            self.nodes = trio()
        return await super().status(address, **options)


@pytest.mark.parametrize("passing", [node("leader", term=1), node(index=12, term=3), node(voters="abcd")])
async def test_a_passing_state_gives_no_alarm(monkeypatch, passing):
    monkeypatch.setattr(probing, "_DOUBT_PAUSE_S", 0)
    assert verdict_of(await look(Passing(trio(c=passing)), 60)) == (0, [])


class Busy(Network):
    """Ten entries are committed between any two answers.  The followers are ``lag`` entries behind."""

    def __init__(self, nodes, lag):
        super().__init__(nodes)
        self._indexes = itertools.count(100, 10)
        self._lag = lag

    async def status(self, address, **options):
        status = StatusResponse()
        status.CopyFrom(await super().status(address, **options))
        index = next(self._indexes) - (0 if status.role == "leader" else self._lag)
        status.last_index = status.commit_index = status.applied_index = index
        return status


async def test_followers_that_answer_later_than_a_busy_leader_are_not_ahead():
    found = await look(Busy(trio(), lag=0))
    assert found.nodes[1].commit_index > found.leader.last_index
    assert verdict_of(found) == (0, [])


async def test_another_membership_is_found_on_a_node_that_is_always_behind(monkeypatch):
    monkeypatch.setattr(probing, "_DOUBT_PAUSE_S", 0)
    found = await look(Busy(trio(c=node(voters="c")), lag=30), 0.5)
    assert "the nodes disagree about the membership" in verdict_of(found).lines
