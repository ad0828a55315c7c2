"""The store's state machine: keys, leases, and a queue of leases for each lock.

Rules of this file.  A lease's id is the revision at which it was granted, and a lock passes from lease to lease in the
order of their ids.  The id of the holder's lease therefore only rises, and is the lock's fencing token.

A lease never ends before its time to live has passed since its last renewal.  From library level 7 on, time alone does
not end it, because the holder cannot renew while the leader takes a snapshot or there is no leader.  Only a leader that
works sends :class:`Expire`.  That command must find the lease unrenewed at three checks, and the next one ends it.
Each wait begins at the check before it, so a pause of any length uses up at most one wait.
"""

from bisect import bisect_left, bisect_right, insort
from collections.abc import Callable
from operator import itemgetter
from typing import Any, Final, Literal
from weakref import WeakValueDictionary

from msgspec import UNSET, Struct, UnsetType, field

from matchengine import Machine, RejectedError, query, timer

MAX_KEY_LENGTH: Final = 1024
MIN_TTL_MS: Final = 100
MAX_TTL_MS: Final = 365 * 24 * 3600 * 1000
#: One pass over a list costs about as much as deleting this many of its items one by one.
_DELETES_PER_PASS: Final = 256
#: The library level from which leases are checked before they end.
LEASE_CHECKS: Final = 7
#: The checks lie in the second half of the time to live, which a lease that is renewed in time never reaches.
_CHECKS: Final = 3
#: A holder finds the leader within seconds, so a long lease needs no longer waits.
_MAX_WAIT_NS: Final = 5_000_000_000


class _Command(Struct, tag=True, omit_defaults=True, forbid_unknown_fields=True):
    """A misspelt condition must not be ignored, so unknown fields are rejected."""


class Put(_Command):
    """Set a key, which is deleted when ``lease`` ends.  Returns the new revision.

    If ``if_revision`` or ``if_value`` does not match, it changes nothing and returns 0; a missing key has revision 0.
    The command is rejected if ``fence`` is given and is not the token of a lock's current holder.
    """

    key: str
    value: str
    lease: int = 0
    if_revision: int | None = None
    fence: int | None = None
    if_value: str | None = None


class Delete(_Command):
    """Delete a key, with the same conditions as :class:`Put`.  Returns the number of deleted keys."""

    key: str
    if_revision: int | None = None
    fence: int | None = None


class DeletePrefix(_Command):
    """Delete all keys that start with ``prefix``.  Returns the number of deleted keys."""

    prefix: str
    fence: int | None = None


class Grant(_Command):
    """Create a lease, which expires ``ttl_ms`` after its last :class:`KeepAlive`.  Returns its id."""

    ttl_ms: int


class Acquire(_Command):
    """Create a lease that waits for the lock ``name``, and then holds it until the lease ends.  Returns its id."""

    name: str
    ttl_ms: int
    value: str = ""
    #: A unique string that the client chooses, for :class:`Release`.
    owner: str = ""


class Release(_Command):
    """End the leases with which ``owner`` holds or awaits the lock ``name``.  Returns how many were ended.

    Unlike :class:`Revoke`, it works for a client that has not received the response to its :class:`Acquire`.
    """

    name: str
    owner: str


class KeepAlive(_Command):
    """Renew a lease for its full time to live.  Returns 1, or 0 if the lease has ended."""

    lease: int


class Revoke(_Command):
    """End a lease, which deletes its keys and releases its lock.  Returns 1, or 0 if it had already ended."""

    lease: int


class Expire(_Command):
    """Check the leases that are due, and end those that have had all their checks.  Returns 0.

    Below library level 7 there are no checks, and every command first ends the expired leases.
    """


Command = Put | Delete | DeletePrefix | Grant | Acquire | Release | KeepAlive | Revoke | Expire


class KeyValue(Struct, frozen=True, gc=False):
    """A key with its value, the revision of its last change, and the id of its lease or 0."""

    key: str
    value: str
    revision: int
    lease: int = 0


class Holder(Struct, frozen=True):
    """The holder of a lock, or the leader of an election: its fencing token, and the value that it has announced."""

    token: int
    value: str


class _Lease(Struct):
    ttl_ms: int
    lock: str = ""
    value: str = ""
    owner: str = ""
    #: The time of its next check, or of its end.
    deadline_ns: int = 0
    #: A set that has the same order on all nodes.
    keys: dict[str, None] = field(default_factory=dict)
    #: The checks since its last renewal.  Unset for none, so that snapshots and hashes of lower levels stay the same.
    checks: int | UnsetType = UNSET

    @property
    def wait_ns(self) -> int:
        """The time from a check to the next one, or to the end."""
        return min(self.ttl_ms * 1_000_000 // (2 * _CHECKS), _MAX_WAIT_NS)


class Store(Machine[Command, int]):
    """A key-value store with leases and locks.  Run it with ``Node(config, Store())``."""

    revision: int = 0
    values: dict[str, KeyValue] = field(default_factory=dict)
    #: The keys in ascending order, for prefixes.
    keys: list[str] = field(default_factory=list)
    leases: dict[int, _Lease] = field(default_factory=dict)
    #: The deadline and the id of each lease, in ascending order.
    deadlines: list[tuple[int, int]] = field(default_factory=list)
    #: The leases of each lock.  The first holds it, and the others wait.
    queues: dict[str, list[int]] = field(default_factory=dict)
    #: The time of the last command.
    stamp_ns: int = 0
    #: The clock for deadlines: the sum of the forward steps of the log's time.  If a leader's clock jumps back, this
    #: clock neither goes back nor pauses.
    elapsed_ns: int = 0

    def execute(self, command: Command) -> int:
        """Execute one command, as its class describes.  Time passes even if the command is rejected."""
        self._pass_time(self.entry.appended_at)
        if self.entry.library_level < LEASE_CHECKS:
            self._revoke(self._due_leases())
        elif isinstance(command, Expire):
            self._check_leases(self._due_leases())
        match command:
            case Put():
                return self._put(command)
            case Delete(key, if_revision, fence):
                _check_key("key", key)
                self._check_fence(fence)
                return self._delete([key]) if self._has_revision(key, if_revision) and key in self.values else 0
            case DeletePrefix(prefix, fence):
                _check_key("prefix", prefix)
                self._check_fence(fence)
                return self._delete(self.keys[slice(*self._span(prefix))])
            case Grant(ttl_ms):
                return self._grant(_Lease(ttl_ms))
            case Acquire(name, ttl_ms, value, owner):
                _check_key("name", name)
                return self._grant(_Lease(ttl_ms, name, value, owner))
            case Release(name, owner):
                _check_key("owner", owner)
                return self._revoke([each for each in self.queues.get(name, ()) if self.leases[each].owner == owner])
            case KeepAlive(lease) if lease in self.leases:
                _remove(self.deadlines, [(self.leases[lease].deadline_ns, lease)])
                self._set_deadline(lease)
                return 1
            case Revoke(lease) if lease in self.leases:
                return self._revoke([lease])
        return 0

    @timer
    def next_expiry(self) -> tuple[int, Command] | None:
        """Return when the next lease is due for a check or for its end, so that the leader sends :class:`Expire`."""
        if not self.deadlines:
            return None
        return self.stamp_ns + self.deadlines[0][0] - self.elapsed_ns, Expire()

    # --- queries ---------------------------------------------------------------------------

    @query
    def get(self, key: str) -> KeyValue | None:
        """Return the key with its value, or None if it does not exist."""
        return self.values.get(key)

    @query
    def get_prefix(self, prefix: str, after: str = "", limit: int | None = None) -> list[KeyValue]:
        """Return up to ``limit`` keys that start with ``prefix`` and are greater than ``after``, in order."""
        if limit is not None and limit < 1:
            raise ValueError(f"limit: {limit} is not at least 1")
        start, end = self._span(prefix)
        start = max(start, bisect_right(self.keys, after))
        return [self.values[key] for key in self.keys[start : end if limit is None else min(end, start + limit)]]

    @query
    def holder(self, name: str) -> Holder | None:
        """Return the lock's holder, or None."""
        queue = self.queues.get(name)
        return Holder(queue[0], self.leases[queue[0]].value) if queue else None

    @query
    def standing(self, token: int) -> Literal["holds", "waits", "ended"]:
        """Return whether a lease from :class:`Acquire` holds its lock, waits for it, or has ended."""
        lease = self.leases.get(token)
        if lease is None or not lease.lock:
            return "ended"
        return "holds" if self.queues[lease.lock][0] == token else "waits"

    def query_version(self, method: Callable[..., Any], *arguments: Any) -> object:
        """Return a version for :meth:`get_prefix`: setting a key changes its mark, and deleting one its count."""
        is_subclass = type(self) is not Store  # which may set keys without dropping their marks
        if method is not Store.get_prefix or is_subclass:
            return None
        prefix = arguments[0]
        start, end = self._span(prefix)
        return _mark_of(self.values, prefix), end - start

    # --- keys ------------------------------------------------------------------------------

    def _span(self, prefix: str) -> tuple[int, int]:
        """Where the keys that start with ``prefix`` begin and end in ``keys``."""
        return bisect_left(self.keys, prefix), bisect_right(self.keys, prefix, key=lambda key: key[: len(prefix)])

    def _put(self, put: Put) -> int:
        _check_key("key", put.key)
        self._check_fence(put.fence)
        if put.lease and put.lease not in self.leases:
            raise RejectedError(f"lease: {put.lease} has ended, or was never granted")
        old = self.values.get(put.key)
        if not self._has_revision(put.key, put.if_revision) or put.if_value not in (None, old.value if old else None):
            return 0
        if old is None:
            insort(self.keys, put.key)
        elif old.lease:
            del self.leases[old.lease].keys[put.key]
        if put.lease:
            self.leases[put.lease].keys[put.key] = None
        self.revision += 1
        self.values[put.key] = KeyValue(put.key, put.value, self.revision, put.lease)
        _drop_marks(self.values, put.key)
        return self.revision

    def _delete(self, keys: list[str]) -> int:
        self.revision += bool(keys)
        self._forget(keys)
        return len(keys)

    def _forget(self, keys: list[str]) -> None:
        _remove(self.keys, keys)
        for key in keys:
            if lease := self.values.pop(key).lease:
                del self.leases[lease].keys[key]

    def _has_revision(self, key: str, revision: int | None) -> bool:
        if revision is None:
            return True
        if revision < 0:
            raise RejectedError(f"if_revision: {revision} is negative; 0 stands for a missing key")
        return revision == (self.values[key].revision if key in self.values else 0)

    def _check_fence(self, token: int | None) -> None:
        if token is not None and self.standing(token) != "holds":
            raise RejectedError(f"fence: {token} is not the token of a lock's present holder")

    # --- leases ----------------------------------------------------------------------------

    def _pass_time(self, stamp_ns: int) -> None:
        if stamp_ns:  # 0: the entry has no time
            self.elapsed_ns += max(0, stamp_ns - self.stamp_ns)
            self.stamp_ns = stamp_ns

    def _due_leases(self) -> list[int]:
        count = bisect_right(self.deadlines, self.elapsed_ns, key=itemgetter(0))
        return [lease_id for _, lease_id in self.deadlines[:count]]

    def _check_leases(self, lease_ids: list[int]) -> None:
        self._revoke([each for each in lease_ids if self.leases[each].checks == _CHECKS])
        checked = {each: self.leases[each] for each in lease_ids if each in self.leases}
        _remove(self.deadlines, [(lease.deadline_ns, each) for each, lease in checked.items()])
        for lease in checked.values():
            lease.checks = 1 if lease.checks is UNSET else lease.checks + 1
            lease.deadline_ns = self.elapsed_ns + lease.wait_ns
        _insert(self.deadlines, [(lease.deadline_ns, each) for each, lease in checked.items()])

    def _grant(self, lease: _Lease) -> int:
        if not MIN_TTL_MS <= lease.ttl_ms <= MAX_TTL_MS:
            raise RejectedError(f"ttl_ms: {lease.ttl_ms} is not from {MIN_TTL_MS} to {MAX_TTL_MS}")
        self.revision += 1
        self.leases[self.revision] = lease
        self._set_deadline(self.revision)
        if lease.lock:
            self.queues.setdefault(lease.lock, []).append(self.revision)
        return self.revision

    def _revoke(self, lease_ids: list[int]) -> int:
        """End the leases together, so that each list is changed once.  Each lease with keys counts as a revision."""
        if not lease_ids:
            return 0
        leases = [self.leases[each] for each in lease_ids]
        self.revision += sum(bool(lease.keys) for lease in leases)
        self._forget([key for lease in leases for key in lease.keys])
        _remove(self.deadlines, [(self.leases.pop(each).deadline_ns, each) for each in lease_ids])
        for name in {lease.lock for lease in leases if lease.lock}:
            self.queues[name] = [each for each in self.queues[name] if each in self.leases]
            if not self.queues[name]:
                del self.queues[name]
        return len(lease_ids)

    def _set_deadline(self, lease_id: int) -> None:
        lease = self.leases[lease_id]
        lease.deadline_ns = self.elapsed_ns + lease.ttl_ms * 1_000_000
        if self.entry.library_level >= LEASE_CHECKS:
            lease.deadline_ns -= _CHECKS * lease.wait_ns
            lease.checks = UNSET
        insort(self.deadlines, (lease.deadline_ns, lease_id))


def _remove[T: (str, tuple[int, int])](ordered: list[T], items: list[T]) -> None:
    """Remove items from a sorted list.  Each ``del`` moves the rest of the list, so many items go in one pass."""
    if len(items) <= _DELETES_PER_PASS:
        for item in items:
            del ordered[bisect_left(ordered, item)]
    else:
        removed = set(items)
        span = slice(bisect_left(ordered, min(items)), bisect_right(ordered, max(items)))
        ordered[span] = [item for item in ordered[span] if item not in removed]


def _insert[T: (str, tuple[int, int])](ordered: list[T], items: list[T]) -> None:
    """Insert items into a sorted list; many of them in one pass, as in :func:`_remove`."""
    if len(items) <= _DELETES_PER_PASS:
        for item in items:
            insort(ordered, item)
    else:
        span = slice(bisect_left(ordered, min(items)), bisect_right(ordered, max(items)))
        ordered[span] = sorted(ordered[span] + items)


def _check_key(name: str, key: str) -> None:
    if not 1 <= len(key) <= MAX_KEY_LENGTH:
        raise RejectedError(f"{name}: {key[:40]!r} has {len(key)} characters, not from 1 to {MAX_KEY_LENGTH}")


# --- marks of watched prefixes -------------------------------------------------------------
# No result depends on them, and they differ from node to node, so they are not fields of the store.


class _Marks(Struct, weakref=True):
    """The marks of one store."""

    #: Held so that no other dict gets its id.
    values: dict[str, KeyValue]
    by_prefix: WeakValueDictionary[str, _Mark] = field(default_factory=WeakValueDictionary)


class _Mark(Struct, eq=False, weakref=True):
    """Stands for a prefix until a key with that prefix is set.  It lives while a watch holds it."""

    owner: _Marks


#: By the id of a store's ``values``.  Restoring a snapshot replaces that dict, and so all marks.
_MARKS: Final[WeakValueDictionary[int, _Marks]] = WeakValueDictionary()


def _mark_of(values: dict[str, KeyValue], prefix: str) -> _Mark:
    marks = _MARKS.get(id(values)) or _MARKS.setdefault(id(values), _Marks(values))
    return marks.by_prefix.setdefault(prefix, _Mark(marks))


def _drop_marks(values: dict[str, KeyValue], key: str) -> None:
    if marks := _MARKS.get(id(values)):
        for prefix in [*filter(key.startswith, marks.by_prefix)]:
            marks.by_prefix.pop(prefix, None)
