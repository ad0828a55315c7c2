"""Leases as a value in a machine's state.

Rules of this file.  A lease never ends before its time to live has passed since its last renewal.  Time alone does not
end it, because the holder cannot renew while the leader takes a snapshot or there is no leader.  Only a leader that
works sends a timer's command.  That command must find the lease unrenewed at three checks, and the next one ends it.
Each wait begins at the check before it, so a pause of any length uses up at most one wait.

Users' snapshots hold these classes, and replicas of different releases must agree: the fields and the times are fixed.
"""

from bisect import bisect_left, bisect_right, insort
from operator import itemgetter
from typing import ClassVar, Final

from msgspec import UNSET, Struct, UnsetType, field

from matchengine.errors import RejectedError
from matchengine.replication.raft.types import Entry

_MIN_TTL_MS: Final = 100
_MAX_TTL_MS: Final = 365 * 24 * 3600 * 1000
#: The checks lie in the second half of the time to live, which a lease that is renewed in time never reaches.
_CHECKS: Final = 3
#: A holder finds the leader within seconds, so a long lease needs no longer waits.
_MAX_WAIT_NS: Final = 5_000_000_000
#: One pass over a list costs about as much as inserting this many items one by one.
_INSERTS_PER_PASS: Final = 256


class Countdown(Struct, gc=False):
    """The time of one lease.  The store keeps its own records with these fields in their place."""

    ttl_ms: int
    #: The time of its next check, or of its end.
    deadline_ns: int = 0
    #: The checks since its last renewal; unset for none.
    checks: int | UnsetType = UNSET


class Leases[K: int | str](Struct, gc=False):
    """Leases that end unless they are renewed, as a field of a :class:`Machine`.  Their keys are strings or integers.

    Declare ``leases: Leases[str] = msgspec.field(default_factory=Leases)``, return :meth:`next_check` from a
    :func:`timer`, and call :meth:`expire` for that timer's command.  ``key in leases`` says whether a lease lasts.

    After a pause of the cluster, however long, a holder that had renewed in time has half of its time to live, but at
    most 15 s, for its next renewal.  A clock that is set back ends no lease, and revives none.
    """

    MIN_TTL_MS: ClassVar[int] = _MIN_TTL_MS
    MAX_TTL_MS: ClassVar[int] = _MAX_TTL_MS

    countdowns: dict[K, Countdown] = field(default_factory=dict)
    #: The deadline and the key of each lease, in ascending order.
    deadlines: list[tuple[int, K]] = field(default_factory=list)
    #: The log's time at the last call.
    stamp_ns: int = 0
    #: The clock for deadlines: the sum of the forward steps of the log's time.  If a leader's clock jumps back, this
    #: clock neither goes back nor pauses.
    elapsed_ns: int = 0
    #: Without checks, time alone ends a lease, also in a pause.  The store needs that to replay its old logs.
    has_checks: bool = True

    def __contains__(self, key: K) -> bool:
        return key in self.countdowns

    def __len__(self) -> int:
        return len(self.countdowns)

    def grant(self, key: K, ttl_ms: int, entry: Entry) -> None:
        """Begin a lease that lasts ``ttl_ms`` from its last renewal, in place of any lease with this key.

        Here and in the other methods, ``entry`` is the machine's ``self.entry``.  Raises RejectedError, and changes
        nothing, unless ``ttl_ms`` is an integer from 100 ms to 365 days.
        """
        if type(ttl_ms) is not int:
            raise RejectedError(f"ttl_ms: {ttl_ms!r} is not an int; round it")
        if not _MIN_TTL_MS <= ttl_ms <= _MAX_TTL_MS:
            raise RejectedError(f"ttl_ms: {ttl_ms} is not from {_MIN_TTL_MS} to {_MAX_TTL_MS}")
        if key in self.countdowns:
            self.drop(key)
        countdown = self.countdowns[key] = Countdown(ttl_ms)
        self._start(key, countdown, entry)

    def renew(self, key: K, entry: Entry) -> bool:
        """Give a lease its full time to live again.  Returns False if it has ended, or was never granted."""
        countdown = self.countdowns.get(key)
        if countdown is None:
            return False
        del self.deadlines[bisect_left(self.deadlines, (countdown.deadline_ns, key))]
        self._start(key, countdown, entry)
        return True

    def drop(self, key: K) -> bool:
        """End a lease at once.  Returns False if it has ended, or was never granted."""
        countdown = self.countdowns.pop(key, None)
        if countdown is None:
            return False
        del self.deadlines[bisect_left(self.deadlines, (countdown.deadline_ns, key))]
        return True

    def expire(self, entry: Entry) -> dict[K, Countdown]:
        """End the leases whose holders have stayed silent, and return them by their keys, the earliest first.

        Call it only for the command of :meth:`next_check`.  Clients' commands also enter the log during a pause, so
        they do not show that a holder could have renewed.
        """
        now_ns = self.pass_time(entry)
        count = bisect_right(self.deadlines, now_ns, key=itemgetter(0))
        if not count:
            return {}
        ended = {}
        checked = []
        for _, key in self.deadlines[:count]:
            countdown = self.countdowns[key]
            if countdown.checks == _CHECKS or not self.has_checks:
                ended[key] = self.countdowns.pop(key)
            else:
                countdown.checks = 1 if countdown.checks is UNSET else countdown.checks + 1
                countdown.deadline_ns = now_ns + _wait_ns(countdown.ttl_ms)
                checked.append((countdown.deadline_ns, key))
        del self.deadlines[:count]
        _insert(self.deadlines, checked)
        return ended

    def next_check[C](self, command: C) -> tuple[int, C] | None:
        """Return the result for a :func:`timer`: when :meth:`expire` is due, and ``command``; None without leases."""
        if not self.deadlines:
            return None
        return self.log_time_ns(self.deadlines[0][0]), command

    def pass_time(self, entry: Entry) -> int:
        """Advance the leases' clock, which never goes back, and return its time in nanoseconds.

        Granting, renewing and expiring do this too.  After the leader's clock was set back, expiry is late by up to
        that step until one of these calls, so a machine with other commands calls this method for each of them.
        """
        stamp_ns = entry.appended_at
        if stamp_ns:  # 0: the entry has no time
            if stamp_ns > self.stamp_ns:
                self.elapsed_ns += stamp_ns - self.stamp_ns
            self.stamp_ns = stamp_ns
        return self.elapsed_ns

    def log_time_ns(self, elapsed_ns: int) -> int:
        """Convert a time on the clock of :meth:`pass_time` to the time that a :func:`timer` returns."""
        return self.stamp_ns + elapsed_ns - self.elapsed_ns

    def _start(self, key: K, countdown: Countdown, entry: Entry) -> None:
        countdown.deadline_ns = self.pass_time(entry) + countdown.ttl_ms * 1_000_000
        if self.has_checks:
            countdown.deadline_ns -= _CHECKS * _wait_ns(countdown.ttl_ms)
            countdown.checks = UNSET
        insort(self.deadlines, (countdown.deadline_ns, key))


def _wait_ns(ttl_ms: int) -> int:
    """The time from a check to the next one, or to the end."""
    wait_ns = ttl_ms * 1_000_000 // (2 * _CHECKS)
    return wait_ns if wait_ns < _MAX_WAIT_NS else _MAX_WAIT_NS  # noqa: FURB136 - min is slower


def _insert[K: int | str](ordered: list[tuple[int, K]], items: list[tuple[int, K]]) -> None:
    """Insert items into a sorted list.  Each insertion moves the rest of the list, so many items go in one pass."""
    if len(items) <= _INSERTS_PER_PASS:
        for item in items:
            insort(ordered, item)
    else:
        span = slice(bisect_left(ordered, min(items)), bisect_right(ordered, max(items)))
        ordered[span] = sorted(ordered[span] + items)
