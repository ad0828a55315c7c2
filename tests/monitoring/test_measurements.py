"""What a node measures, and the checksum by which replicas that went apart are found."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from matchengine.errors import NotLeaderError
from matchengine.replication.contracts.backend import Failure, Outcome
from matchengine.replication.contracts.state_machine import Expanding
from matchengine.replication.host import measurements
from matchengine.replication.host.measurements import AnswersCheck, MeasuredMachine, Measurements
from matchengine.replication.raft.ready import SoftState
from matchengine.replication.raft.types import Role
from matchengine.util.histogram import BOUNDS_S, Histogram

MINUTE = 60 * 10**9
LOG = [(minute * MINUTE + second, b"%d.%d" % (minute, second)) for minute in range(1, 6) for second in (0, 7, 59)]


def checked(log, check=None):
    check = check or AnswersCheck()
    for time, answer in log:
        check.add(time, (answer,))
    return check.minute, check.checksum


def test_the_last_whole_minute_is_reported_wherever_a_replica_began():
    minute, checksum = checked(LOG)
    assert minute == 4
    assert checksum
    assert checked(LOG[1:]) == checked(LOG[4:]) == checked(LOG[8:]) == (minute, checksum)
    assert checked(LOG[9:]) == checked(LOG[10:]) == (0, 0)  # no other minute was seen from its beginning


def test_chunks_do_not_matter_and_every_byte_does():
    whole, parts, other = AnswersCheck(), AnswersCheck(), AnswersCheck()
    for time, answer in LOG:
        whole.add(time, (answer,))
        parts.add(time, (answer[:1], answer[1:]))
        other.add(time, (answer.replace(b"4.7", b"4.8"),))
    assert whole.checksum == parts.checksum != other.checksum


def test_a_restore_begins_a_new_minute():
    check = AnswersCheck()
    checked(LOG[:7], check)
    assert check.minute == 2
    check.begin_again()
    assert checked(LOG[8:10], check)[0] == 2  # minute 3 has a gap


@pytest.mark.parametrize(
    ("duration_ns", "bucket"), [(0, 0), (100_000, 0), (100_001, 1), (10 * 10**9, 15), (10**11, 16)]
)
def test_a_bound_belongs_to_its_bucket(duration_ns, bucket):
    histogram = Histogram()
    histogram.add(duration_ns)
    assert histogram.counts.index(1) == bucket
    assert len(histogram.counts) == len(BOUNDS_S) + 1


def test_proposals_are_counted_by_their_outcome():
    measured, outcomes = Measurements(), []
    good, bad = measured.proposal(outcomes.append), measured.proposal(outcomes.append)
    assert measured.pending == 2
    good(Outcome(7))
    bad(Failure(NotLeaderError()))
    assert (measured.pending, sum(measured.commit.counts)) == (0, 1)
    assert measured.failed == {"NotLeaderError": 1}
    assert outcomes[0] == Outcome(7)


def test_the_oldest_entry_without_an_outcome_has_an_age(monkeypatch):
    measured, settle = Measurements(), []
    for now in (10, 30, 70):
        monkeypatch.setattr(measurements, "perf_counter_ns", lambda now=now: now)
        settle.append(measured.proposal(lambda _: None))
    ages = [measured.oldest_pending_ns()]
    for number in (2, 0, 1):
        settle[number](Outcome(7))
        ages.append(measured.oldest_pending_ns())
    assert ages == [60, 60, 40, 0]


def test_changes_of_role_and_of_leader_are_counted():
    measured = Measurements()
    follower, candidate, leader = Role.FOLLOWER, Role.CANDIDATE, Role.LEADER
    states = [(follower, "b"), (candidate, ""), (candidate, ""), (follower, "b"), (candidate, ""), (leader, "a")]
    for term, (role, known) in enumerate(states):
        measured.note(SoftState(role, term, known, ""))
    changes = {roles: count for roles, count in measured.role_changes.items() if count}
    assert changes == {(follower, candidate): 2, (candidate, follower): 1, (candidate, leader): 1}
    assert measured.leader_changes == 2


def test_a_restore_is_shown_while_it_lasts():
    measured, seen = Measurements(), []
    MeasuredMachine(SimpleNamespace(restore=lambda _: seen.append(measured.is_restoring)), measured).restore([])
    assert (seen, measured.is_restoring) == ([True], False)


def test_a_measured_machine_tells_the_engine_how_large_a_compressed_command_is():
    machine = MeasuredMachine(SimpleNamespace(expanded_size=len), Measurements())
    assert isinstance(machine, Expanding)
    assert machine.expanded_size("entry") == 5
