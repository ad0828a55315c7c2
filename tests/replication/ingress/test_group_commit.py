"""Commands without a session are proposed in groups, and in their order."""

from manual_scheduler import ManualScheduler
from matchengine.replication.contracts.backend import Outcome
from matchengine.replication.ingress.group_commit import GroupedProposals


class Node:
    def __init__(self, backlog=None) -> None:
        self.scheduler = ManualScheduler()
        self._at_end_of_turn = self.scheduler.at_end_of_turn
        self.log: list[tuple[bytes, bytes]] = []
        self.told: list[tuple[bytes, int]] = []
        self._callbacks = []
        self._proposals = GroupedProposals(self._append, self.scheduler, backlog)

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


def test_a_group_follows_five_milliseconds_after_the_last_one_without_its_outcome():
    node = Node()
    node.turn(b"a")
    for sent, group in ((1, (b"b", b"c")), (3, (b"d",))):
        node.scheduler.advance(0.003)
        node.turn(*group)
        node.scheduler.advance(0.0019)
        assert len(node.log) == sent
        node.scheduler.advance(0.0002)
        assert len(node.log) == sent + len(group)
    node.commit(1, 2, 3, 4)
    assert node.told == [(b"a", 1), (b"b", 2), (b"c", 3), (b"d", 4)]


def test_a_group_that_has_left_on_an_outcome_leaves_no_timer_for_the_next_one():
    node = Node()
    node.turn(b"a")
    assert not node.scheduler.timers
    node.turn(b"b")
    node.scheduler.advance(0.004)
    node.commit(1)
    node.turn(b"c")
    node.scheduler.advance(0.004)
    assert len(node.log) == 2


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


class Calls:
    """A node whose commands come in calls, which the test hands over."""

    def __init__(self):
        self.arrived = 0
        self.waits = []
        self.await_next_call = self.waits.append
        self.node = Node(self)

    def hand_over(self, *commands):
        """One call, with any number of commands."""
        self.arrived += 1
        self.node.turn(*commands)
        if self.waits:
            self.waits.pop()(True)

    def behind_a_round(self):
        """Two calls have come while a group was in flight, which has now ended."""
        for command in (b"first", b"a", b"b"):
            self.hand_over(command)
        self.node.commit(1)
        assert len(self.node.log) == 1


def test_calls_that_wait_share_a_round():
    calls = Calls()
    calls.behind_a_round()
    for _ in range(5):
        calls.hand_over(b"c")
    assert len(calls.node.log) == 1
    calls.waits.pop()(False)
    assert len(calls.node.log) == 8


def test_neither_the_timer_nor_an_outcome_parts_calls_that_are_at_the_node_already():
    calls = Calls()
    for command in (b"first", b"a", b"b"):
        calls.hand_over(command)
    calls.node.scheduler.advance(1)
    calls.node.commit(1)
    calls.hand_over(b"c")
    assert len(calls.node.log) == 1
    calls.waits.pop()(False)
    assert len(calls.node.log) == 4


def test_an_endless_backlog_delays_a_group_by_a_bounded_number_of_calls():
    calls = Calls()
    calls.behind_a_round()
    for _ in range(30):
        calls.hand_over(b"c")
    assert len(calls.node.log) == 1 + 32


def test_a_call_without_a_command_ends_the_wait():
    calls = Calls()
    calls.behind_a_round()
    calls.hand_over()
    assert len(calls.node.log) == 3


def test_a_lone_caller_and_a_stream_never_wait():
    calls = Calls()
    calls.hand_over(b"lone")
    calls.node.turn(b"a", b"b", b"c")
    calls.node.commit(1)
    assert len(calls.node.log) == 4
    assert calls.waits == []
