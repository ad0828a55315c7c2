"""When the commands of a crowd go to the backend."""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable

from hand_scheduler import HandScheduler

from matchengine.replication.ingress.grouping import Grouping, GroupingLimits

LIMITS = GroupingLimits(crowd=4, busy_s=1, pauses=3)


class Node:
    """Its groups are done when the test says so."""

    def __init__(self) -> None:
        self.loop = HandScheduler()
        self.in_flight: deque[set] = deque()
        self.grouping = Grouping(lambda: self.in_flight.append(self.grouping.begin()), self.loop, LIMITS)

    def turn(self, clients: Iterable[str]) -> None:
        for client in clients:
            self.grouping.add(client)
        self.loop.end_turn()

    def commit(self) -> None:
        self.grouping.end(self.in_flight.popleft(), lambda: None)

    @property
    def groups(self) -> list[str]:
        return ["".join(sorted(group)) for group in self.in_flight]


def with_a_late_client() -> Node:
    """a to d have just been answered, and e has missed their group."""
    node = Node()
    node.turn("abcd")
    node.turn("e")
    assert node.groups == ["abcd"], "a crowd has one group in flight"
    node.commit()
    return node


def test_few_clients_have_two_groups_in_flight_and_wait_for_no_others():
    node = Node()
    for clients in ("a", "bbbbbb", "c"):
        node.turn(clients)
    assert node.groups == ["a", "b"]
    node.commit()
    assert (node.groups, node.loop.after_pause) == (["b", "c"], [])


def test_a_crowd_goes_together_as_soon_as_all_of_it_has_sent_again():
    node = with_a_late_client()
    node.turn("abc")
    assert node.groups == []
    node.turn("d")
    assert (node.groups, node.loop.groups) == (["abcde"], 2)


def test_a_quiet_client_does_not_wait_for_a_crowd_that_gives_way_to_it():
    node = with_a_late_client()
    node.loop.has_quiet_client = True
    node.turn("q")
    assert node.groups == ["eq"]


def test_a_node_with_little_to_do_waits_for_one_pause():
    node = with_a_late_client()
    node.turn("a")
    node.loop.end_pause(worked_s=0.9)
    assert node.groups == ["ae"]


def test_a_busy_node_waits_longer_but_not_for_ever():
    node = with_a_late_client()
    for _ in range(LIMITS.pauses):
        assert node.groups == []
        node.loop.end_pause(worked_s=1)
    assert (node.groups, node.loop.after_pause) == (["e"], [])


def test_the_work_of_all_pauses_counts_together():
    """The clients may have had the processor in one of them."""
    node = with_a_late_client()
    node.loop.end_pause(worked_s=2)
    node.loop.end_pause(worked_s=0)
    assert node.groups == []


def test_a_crowd_that_has_left_does_not_delay_the_next_client():
    node = Node()
    node.turn("abcd")
    node.commit()
    node.loop.end_pause()
    node.turn("a")
    assert node.groups == ["a"]


def test_the_pause_of_an_earlier_group_does_not_end_the_wait():
    node = with_a_late_client()
    node.turn("abcd")
    node.commit()
    node.turn("a")
    node.loop.end_pause()
    assert node.groups == []
    node.loop.end_pause()
    assert node.groups == ["a"]


def waits(node: Node, groups: Iterable[str]) -> str:
    """Answer the group in flight while the next one has sent, for each group: w if it had to wait, else a point."""
    found = ""
    for clients in groups:
        node.turn(clients)
        node.commit()
        found += "." if node.groups else "w"
        while node.loop.after_pause:
            node.loop.end_pause()
    return found


def test_clients_that_send_at_their_own_pace_are_seldom_awaited():
    node = Node()
    node.turn("abcd")
    skipped = "." * LIMITS.unawaited
    assert waits(node, ["efgh", "abcd"] * 18) == f"{'w' * LIMITS.failures}{skipped}w{skipped}w."


def test_a_crowd_that_comes_back_once_is_awaited_again():
    node = Node()
    node.turn("abcd")
    assert waits(node, ["efgh", "abcd", "aefgh", "bcd", "efgh", "abcd", "efgh"]) == "wwwwww."
