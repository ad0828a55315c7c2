"""What a node measures, and the checksum by which replicas that went apart are found."""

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
TIMES = [minute * MINUTE + second for minute in range(1, 6) for second in (0, 7, 59)]
LOG = [(index, time, b"answer %d" % index) for index, time in enumerate(TIMES, 1)]


def fed(log, check=None):
    check = check or AnswersCheck()
    for index, time, answer in log:
        check.add(index, time, (answer,))
    return check


def after_restore(log, check=None):
    check = check or AnswersCheck()
    check.begin_again()
    return fed(log, check)


def last_minute(check):
    return check.minute, check.checksum


def test_the_last_whole_minute_is_reported_wherever_a_replica_began():
    minute, checksum = last_minute(fed(LOG))
    assert minute == 4
    assert checksum
    assert {last_minute(after_restore(LOG[first:])) for first in (1, 4, 8)} == {(minute, checksum)}
    # No other minute was seen from its beginning.
    assert {last_minute(after_restore(LOG[first:])) for first in (9, 10)} == {(0, 0)}


def test_chunks_do_not_matter_and_every_byte_does():
    whole, parts, chunked, other = AnswersCheck(), AnswersCheck(), AnswersCheck(), AnswersCheck()
    for index, time, answer in LOG:
        whole.add(index, time, (answer,))
        parts.add(index, time, (answer[:1], answer[1:]))
        chunked.add(index, time, [(answer[:1], answer[1:])])
        other.add(index, time, (answer.replace(b"11", b"12"),))
    assert whole.checksum == parts.checksum == chunked.checksum != other.checksum


def test_a_restore_begins_a_new_minute():
    check = fed(LOG[:7])
    assert check.minute == 2
    assert after_restore(LOG[8:10], check).minute == 2  # minute 3 has a gap
    assert list(check.by_index) == [10]


def test_equal_replicas_have_equal_checksums_at_an_index_wherever_they_began_and_ended():
    assert list(fed(LOG).by_index) == [3, 6, 9, 12, 15]
    for end in range(1, len(LOG) + 1):
        whole = fed(LOG[:end]).by_index
        assert end in whole
        for first in range(end):
            assert after_restore(LOG[first:end]).by_index.items() <= whole.items()


def test_a_minute_that_comes_again_after_a_repair_of_the_time_has_a_checksum_of_its_own():
    check = fed([(1, MINUTE, b"a"), (2, 9 * MINUTE, b"b"), (3, MINUTE, b"c"), (4, 2 * MINUTE, b"d")])
    assert check.by_index[1] == fed([(1, MINUTE, b"a")]).by_index[1] != check.by_index[3]


def test_only_recent_minutes_are_kept():
    check = fed((index, index * MINUTE, b"") for index in range(1, 101))
    assert list(check.by_index) == list(range(84, 101))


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
