"""Learners cost a leader little: their answers are no reason to count what the voters have."""

import pytest
from solo import Bench

from matchengine.replication.raft import leadership
from matchengine.replication.raft.proposals import Command
from matchengine.replication.raft.quorum import committable
from matchengine.replication.raft.raft import bootstrap
from matchengine.replication.raft.types import Configuration, Server, Suffrage

VOTERS = ("n1", "n2", "n3")


@pytest.mark.parametrize("count", [0, 16])
def test_learners_do_not_add_to_the_counts_for_an_entry(count: int, monkeypatch: pytest.MonkeyPatch) -> None:
    """The leader counts when its own disk or a voter has the entry."""
    learners = [f"l{number}" for number in range(count)]
    members = [Server(name, f"{name}:1") for name in VOTERS]
    members += [Server(name, f"{name}:1", Suffrage.NONVOTER) for name in learners]
    bench = Bench(restored=bootstrap(Configuration(tuple(members)))).lead()
    bench.accept(*learners)
    counted = []

    def counting(durable: list[int], first_of_term: int) -> int:
        counted.append(durable)
        return committable(durable, first_of_term)

    monkeypatch.setattr(leadership, "committable", counting)
    bench.propose(Command(b"x"))
    bench.accept(*learners, "n2", "n3")
    assert bench.raft.core.log.commit == bench.raft.core.log.last_index
    assert {peer.match for peer in bench.status.peers} == {bench.raft.core.log.last_index}
    assert [len(durable) for durable in counted] == [3] * 3
