"""The store's state machine: keys, leases, and a queue of leases for each lock.

Rules of this file.  A lease's id is the revision at which it was granted, and a lock passes from lease to lease in the
order of their ids.  The id of the holder's lease therefore only rises, and is the lock's fencing token.

The time of leases is the work of :class:`matchengine.Leases`.  Snapshots and hashes of all releases have its fields
among the store's own, so the store keeps them there, and wraps them in a ``Leases`` for each command.
"""

from bisect import bisect_left, bisect_right, insort
from collections.abc import Callable
from typing import Any, Final, Literal
from weakref import WeakValueDictionary

from msgspec import UNSET, Struct, UnsetType, field

from matchengine import Entry, Leases, Machine, RejectedError, query, timer

MAX_KEY_LENGTH: Final = 1024
#: One pass over a list costs about as much as deleting this many of its items one by one.
_DELETES_PER_PASS: Final = 256
#: The library level from which leases are checked before they end.
LEASE_CHECKS: Final = 7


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
    """A countdown of :class:`matchengine.Leases`, and what the lease holds."""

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
        entry = self.entry
        has_checks = entry.library_level >= LEASE_CHECKS
        leases = self._as_leases(has_checks)
        self.elapsed_ns = leases.pass_time(entry)
        self.stamp_ns = leases.stamp_ns
        if not has_checks or type(command) is Expire:
            self._free(leases.expire(entry))
        # The patterns capture no fields, which would take a tenth of a command's time.
        match command:
            case Put():
                return self._put(command)
            case Grant():
                return self._grant(leases, _Lease(command.ttl_ms), entry)
            case Acquire():
                _check_key("name", command.name)
                return self._grant(leases, _Lease(command.ttl_ms, command.name, command.value, command.owner), entry)
            case KeepAlive():
                return int(leases.renew(command.lease, entry))
            case Delete():
                _check_key("key", command.key)
                self._check_fence(command.fence)
                if self._has_revision(command.key, command.if_revision) and command.key in self.values:
                    return self._delete([command.key])
            case Release():
                _check_key("owner", command.owner)
                queue = self.queues.get(command.name, ())
                return self._revoke(leases, [each for each in queue if self.leases[each].owner == command.owner])
            case Revoke() if command.lease in self.leases:
                return self._revoke(leases, [command.lease])
            case DeletePrefix():
                _check_key("prefix", command.prefix)
                self._check_fence(command.fence)
                return self._delete(self.keys[slice(*self._span(command.prefix))])
        return 0

    @timer
    def next_expiry(self) -> tuple[int, Command] | None:
        """Return when the next lease is due for a check or for its end, so that the leader sends :class:`Expire`."""
        return self._as_leases().next_check(Expire())

    def fence_off_old_cluster(self, now_ns: int) -> None:
        """Release all locks, and continue with revisions and tokens above those that the old cluster can have issued.

        :func:`matchengine.restore` calls this.  A backup does not know what was issued after it, and a fixed step would
        repeat tokens when one backup is restored twice.  So the revision jumps to the time in microseconds, which runs
        faster than any store counts.
        """
        self.revision = max(self.revision, now_ns // 1000)
        # The old cluster may have passed a lock on since the backup, so a holder in the backup must not hold it again.
        self._revoke(self._as_leases(), [lease_id for lease_id, lease in self.leases.items() if lease.lock])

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
        _remove(self.keys, keys)
        for key in keys:
            if lease := self.values.pop(key).lease:
                del self.leases[lease].keys[key]
        return len(keys)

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

    def _as_leases(self, has_checks: bool = True) -> Leases[int]:
        """It changes ``leases`` and ``deadlines`` in place, and has a copy of the clock."""
        countdowns: Any = self.leases
        return Leases(countdowns, self.deadlines, self.stamp_ns, self.elapsed_ns, has_checks)

    def _grant(self, leases: Leases[int], lease: _Lease, entry: Entry) -> int:
        lease_id = self.revision + 1
        leases.grant(lease_id, lease.ttl_ms, entry)
        lease.deadline_ns = leases.countdowns[lease_id].deadline_ns
        self.leases[lease_id] = lease
        self.revision = lease_id
        if lease.lock:
            self.queues.setdefault(lease.lock, []).append(lease_id)
        return lease_id

    def _revoke(self, leases: Leases[int], lease_ids: list[int]) -> int:
        ended = {}
        for lease_id in lease_ids:
            ended[lease_id] = self.leases[lease_id]
            leases.drop(lease_id)
        self._free(ended)
        return len(ended)

    def _free(self, ended: dict[int, Any]) -> None:
        """Free the keys and locks of ended leases together, so that each list is changed once."""
        if not ended:
            return
        keys = [key for lease in ended.values() for key in lease.keys]
        self.revision += sum(bool(lease.keys) for lease in ended.values())
        _remove(self.keys, keys)
        for key in keys:
            del self.values[key]
        for name in {lease.lock for lease in ended.values() if lease.lock}:
            self.queues[name] = [each for each in self.queues[name] if each not in ended]
            if not self.queues[name]:
                del self.queues[name]


def _remove(ordered: list[str], items: list[str]) -> None:
    """Remove items from a sorted list.  Each ``del`` moves the rest of the list, so many items go in one pass."""
    if len(items) <= _DELETES_PER_PASS:
        for item in items:
            del ordered[bisect_left(ordered, item)]
    else:
        removed = set(items)
        span = slice(bisect_left(ordered, min(items)), bisect_right(ordered, max(items)))
        ordered[span] = [item for item in ordered[span] if item not in removed]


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
