"""A read waits for the leader's index, for its own node to reach it, and for a moment between two commands."""

import pytest

from matchengine.errors import NotLeaderError
from matchengine.replication.ingress.linearizable_read import read_index
from matchengine.testing.simulator.coroutines import Coroutines, SimulatedResult


class Node:
    """Each wait ends when the test settles ``waited``."""

    def __init__(self, *, is_leader=True, leader_address=""):
        self.is_leader = is_leader
        self.leader_address = leader_address
        self.machine_is_readable = True
        self.applied = 5
        self.asked = []
        self.waited = None

    def _wait(self, *question):
        self.asked.append(question)
        self.waited = SimulatedResult()
        return self.waited

    def confirm_read_index(self):
        return self._wait("confirm")

    def ask_read_index(self, leader_address):
        return self._wait("ask", leader_address)

    def reach(self, index):
        return self._wait("reach", index)


class Reader:
    """A read in flight; ``index`` is what it has returned."""

    def __init__(self, node):
        self.node = node
        self.index = None
        self._coroutines = Coroutines()
        self._coroutines.start(self._read())

    async def _read(self):
        self.index = await read_index(self.node)

    def settle(self, result=0):
        self.node.waited.settle(result)
        self._coroutines.run()


@pytest.mark.parametrize(
    ("node", "first"),
    [(Node(), ("confirm",)), (Node(is_leader=False, leader_address="h:1"), ("ask", "h:1"))],
    ids=["leader", "follower"],
)
def test_a_read_has_the_index_of_the_state_that_it_sees(node, first):
    """Entries may be applied between the event that the read waits for and its turn."""
    read = Reader(node)
    read.settle(7)
    assert node.asked == [first, ("reach", 7)]
    assert read.index is None
    node.applied = 9
    read.settle()
    assert read.index == 9


def test_a_read_waits_again_while_the_machine_is_busy():
    node = Node()
    read = Reader(node)
    read.settle(7)
    node.machine_is_readable = False
    read.settle()
    assert read.index is None
    node.machine_is_readable, node.applied = True, 8
    read.settle()
    assert read.index == 8
    assert node.asked == [("confirm",), ("reach", 7), ("reach", 7)]


def test_without_a_leader_there_is_no_read():
    with pytest.raises(NotLeaderError):
        Reader(Node(is_leader=False))
