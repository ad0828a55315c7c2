"""Commands without a session are proposed in groups, and in their order."""

from __future__ import annotations

from matchengine.replication.contracts.backend import Outcome
from matchengine.replication.ingress.group_commit import GroupedProposals


class Node:
    def __init__(self) -> None:
        self._at_end_of_turn = []
        self.log: list[tuple[bytes, bytes]] = []
        self.told: list[tuple[bytes, int]] = []
        self._callbacks = []
        self._proposals = GroupedProposals(self._append, self._at_end_of_turn.append)

    def _append(self, data, done, extensions) -> None:
        self.log.append((data, extensions))
        self._callbacks.append(done)

    def arrive(self, data: bytes, extensions: bytes = b"") -> None:
        self._proposals.propose(data, lambda outcome: self.told.append((data, outcome.index)), extensions)

    def turn(self, *commands: bytes) -> None:
        for data in commands:
            self.arrive(data)
        while self._at_end_of_turn:
            self._at_end_of_turn.pop(0)()

    def commit(self, *indexes: int) -> None:
        for index in indexes:
            self._callbacks[index - 1](Outcome(index))


def test_a_group_ends_with_its_last_command_and_the_next_one_goes_then():
    node = Node()
    node.turn(b"a", b"b", b"c")
    node.turn(b"d")
    node.commit(1, 2)
    node.turn(b"e")
    assert len(node.log) == 3
    node.commit(3)
    assert node.told == [(b"a", 1), (b"b", 2), (b"c", 3)]
    assert b"".join(data for data, _ in node.log) == b"abcde"


def test_a_large_command_goes_at_once_and_overtakes_nothing():
    node = Node()
    node.arrive(b"a", b"x")
    node.arrive(b"b", bytes(4095))
    assert node.log == [(b"a", b"x"), (b"b", bytes(4095))]


def test_commands_that_fill_an_append_go_at_once():
    node = Node()
    for _ in range(129):
        node.arrive(b"a")
    assert len(node.log) == 128
