"""Which sessions a leader finds idle, which entry ends them, and which endings every node reports once."""

from collections.abc import Iterable, Iterator, Sequence

import pytest

from matchengine.replication.ingress.session_expiry import SessionExpiry
from matchengine.replication.raft.types import Entry
from matchengine.replication.sessions import (
    EndReason,
    SessionLimits,
    SessionMachine,
    SessionStatus,
    command_envelope,
    decode_answer,
    end_session_envelope,
    keep_alive_envelope,
    open_envelope,
    raise_levels_envelope,
)

SECOND = 10**9
IDLE_NS = 60 * SECOND


class Echo:
    def apply(self, entries: Sequence[Entry]) -> Sequence[bytes]:
        return [entry.data for entry in entries]

    def snapshot(self) -> Iterator[bytes]:
        return iter(())

    def restore(self, chunks: Iterable[bytes]) -> None:
        assert list(chunks) == []


class Node:
    """Its log is applied at once; its clock is set by the test."""

    def __init__(self) -> None:
        self.machine = SessionMachine(Echo(), SessionLimits(answer_bytes=1000, answer_bytes_per_session=500))
        self.now_ns = 1000 * SECOND
        self.index = 0
        self.put(raise_levels_envelope(self.machine.newest_levels))
        self.expiry = SessionExpiry(self.machine, IDLE_NS)

    def put(self, data: bytes, at: int = 0) -> int:
        self.index += 1
        (answer,) = self.machine.apply([Entry(self.index, 1, data=data, appended_at=at)])
        return decode_answer(answer).value

    def passes(self, time_ns: int) -> bytes | None:
        """The entry that ends idle sessions after this time, in which the node looks for them at its intervals."""
        while time_ns > self.expiry.interval_ns:
            self.stands_still(self.expiry.interval_ns)
            time_ns -= self.expiry.interval_ns
        return self.stands_still(time_ns)

    def stands_still(self, time_ns: int) -> bytes | None:
        """The same if it does not look meanwhile."""
        self.now_ns += time_ns
        return self.expiry.expire(self.now_ns)


@pytest.fixture
def node() -> Node:
    return Node()


def test_a_session_without_entries_expires_by_the_leaders_own_clock(node):
    node.put(open_envelope("idle", 7), at=2**62)
    node.put(open_envelope("busy", 8), at=5)
    assert node.passes(0) is None
    assert node.passes(IDLE_NS // 2) is None
    node.put(keep_alive_envelope(8), at=0)
    assert node.passes(IDLE_NS // 2) is None
    envelope = node.passes(1)
    assert envelope is not None
    assert node.put(envelope) == 1
    assert node.machine.standing(7) is SessionStatus.EXPIRED
    assert node.machine.standing(8) is SessionStatus.OK
    assert node.passes(1) is None


def test_a_new_leader_gives_every_session_its_whole_time(node):
    node.put(open_envelope("idle", 7))
    node.passes(0)
    assert node.passes(IDLE_NS) is None
    node.expiry.leadership_changed()
    assert node.passes(IDLE_NS) is None
    assert node.passes(IDLE_NS + 1) is not None


def test_a_process_that_stood_still_ends_no_session(node):
    """Clients have not been idle: nobody has heard them."""
    node.put(open_envelope("busy", 7))
    assert node.passes(IDLE_NS // 2) is None
    assert node.stands_still(10 * IDLE_NS) is None
    assert node.expiry.idle_times_ns(node.now_ns)[7] < IDLE_NS
    assert node.passes(IDLE_NS) is not None


def test_idle_times_are_as_new_as_the_question(node):
    node.put(open_envelope("a", 7))
    node.passes(0)
    later = node.now_ns + 4 * SECOND
    assert node.expiry.idle_times_ns(later) == {7: 4 * SECOND}
    node.put(keep_alive_envelope(7))
    assert node.expiry.idle_times_ns(later) == {7: 0}


def test_each_ending_is_reported_once(node):
    for session in (7, 8, 9, 10):
        node.put(open_envelope(f"c{session}", session))
    node.put(command_envelope(7, 1, 0, bytes(700)))
    node.put(command_envelope(8, 1, 0, bytes(700)))
    node.put(end_session_envelope(4))
    evicted, ended = node.expiry.new_endings()
    assert (evicted.number, evicted.reason) == (2, EndReason.EVICTED)
    assert (ended.number, ended.reason) == (4, EndReason.ENDED_BY_OPERATOR)
    assert node.expiry.new_endings() == []


def test_what_ended_before_a_restart_is_not_reported_again(node):
    node.put(open_envelope("a", 7))
    node.put(end_session_envelope(2))
    expiry = SessionExpiry(node.machine, IDLE_NS)
    expiry.begin_reports_after(node.machine.endings()[-1].index)
    assert expiry.new_endings() == []
    node.put(open_envelope("b", 8))
    node.put(end_session_envelope(4))
    assert [ending.number for ending in expiry.new_endings()] == [4]
