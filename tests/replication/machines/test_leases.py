"""``Leases`` in a user's machine.  tests/store has the same rules through the store, and on nodes."""

import msgspec
import pytest

from matchengine import Entry, Leases, Machine, RejectedError, timer
from matchengine.testing import CheckedMachine

START_NS = 1_800_000_000 * 10**9


def at(seconds):
    return Entry(1, 1, appended_at=START_NS + round(seconds * 10**9))


def end_s(leases, key, working_from_s=0):
    """When the timer ends the lease ``key``, under a leader that works from that time on."""
    for _ in range(10):
        due_ns, _ = leases.next_check(None)
        now_s = max((due_ns - START_NS) / 10**9, working_from_s)
        if key in leases.expire(at(now_s)):
            return now_s
    raise AssertionError("the lease does not end")


def test_a_lease_lasts_from_its_last_renewal_and_an_ended_one_stays_ended():
    leases = Leases()
    leases.grant("a", 6000, at(0))
    assert leases.renew("a", at(2))
    assert (end_s(leases, "a"), "a" in leases, len(leases)) == (8, False, 0)
    assert not leases.renew("a", at(8))
    assert leases.next_check(None) is None


def test_a_second_grant_replaces_the_lease_and_a_drop_leaves_no_timer():
    leases = Leases()
    leases.grant("a", 6000, at(0))
    leases.grant("a", 12_000, at(1))
    leases.grant("b", 600, at(1))
    assert [leases.drop("b"), leases.drop("b")] == [True, False]
    assert end_s(leases, "a") == 13


@pytest.mark.parametrize(("ttl_ms", "left_s"), [(6000, 3), (3_600_000, 15)])
def test_a_pause_leaves_the_holder_time_to_renew(ttl_ms, left_s):
    leases = Leases()
    leases.grant("a", ttl_ms, at(0))
    assert end_s(leases, "a", working_from_s=100_000) == 100_000 + left_s


def test_a_clock_that_is_set_back_neither_shortens_nor_prolongs_a_lease():
    leases = Leases()
    leases.grant("a", 6000, at(100))
    assert leases.pass_time(at(102)) == leases.pass_time(at(40))
    assert end_s(leases, "a") == 44


@pytest.mark.parametrize(("ttl_ms", "rule"), [(99, "99 is not from 100 to"), (1000.0, "1000.0 is not an int")])
def test_a_bad_time_is_rejected_and_changes_nothing(ttl_ms, rule):
    leases = Leases()
    leases.grant("a", 6000, at(0))
    before = msgspec.json.encode(leases)
    with pytest.raises(RejectedError, match=f"ttl_ms: {rule}"):
        leases.grant("a", ttl_ms, at(1))
    assert msgspec.json.encode(leases) == before


class Seats(Machine[int | None, None]):
    """A number takes that seat for a minute."""

    leases: Leases[int] = msgspec.field(default_factory=Leases)
    freed: list[int] = []

    def execute(self, seat):
        if seat is None:
            self.freed += self.leases.expire(self.entry)
        else:
            self.leases.grant(seat, 60_000, self.entry)

    @timer
    def next_check(self):
        return self.leases.next_check(None)


def test_leases_survive_a_snapshot_at_every_step():
    seats = Seats()
    checked = CheckedMachine(seats, now_ns=START_NS)
    for seat in (10, 9):
        checked.apply(seat)
        checked.advance(1)
    checked.advance(57.9)
    assert seats.freed == []
    checked.advance(1.1)
    assert seats.freed == [10, 9]


def test_the_stored_form_is_fixed():
    seats = Seats()
    checked = CheckedMachine(seats, now_ns=1)
    checked.apply(7)
    checked.advance(45)
    assert msgspec.json.encode(seats.leases) == (
        b'{"countdowns":{"7":{"ttl_ms":60000,"deadline_ns":50000000001,"checks":1}},"deadlines":[[50000000001,7]],'
        b'"stamp_ns":45000000001,"elapsed_ns":45000000001,"has_checks":true}'
    )
