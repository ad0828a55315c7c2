"""Idempotency keys, which deduplicate commands across sessions; from library level 4 on.

If a client retries a request, at the same gateway or another, the request becomes two commands, which sequence numbers
cannot match up.  A shared key marks them as duplicates.  Such a command sets the flag :data:`KEYED` in its
``acknowledged`` field, so it needs no new kind of envelope.  Its payload begins with::

    16 bytes key | i64 when the request was made, in nanoseconds since the epoch

Rules of this file.  Memory is bounded, so keys are evicted, oldest first.  A command with an unknown key is executed
only if its request was made after every request whose key was evicted.  So a duplicate is not executed, however late it
comes, provided that no clock was more than :data:`MAX_AHEAD_NS` ahead and the log's time was not set back.  The *log's
time* is the highest entry timestamp so far; only an explicit repair sets it back.

A command may have an *owner*, such as an account, which the state machine reads from it.  From library level 5 on, a
key belongs to the owner of the first command that used it.  Another owner's command with that key is executed under the
key's :func:`second_name`.  A command without an owner gets the key's cached answer, whoever owns the key, because that
is how gateways fetch their answers.  If the first command had no owner, every owner gets its answer.

From library level 6 on, the requests in a command's :class:`RequestTable` have keys too.  They share one namespace with
the keys of whole commands.

A request id has no time of its own, so a late repetition of a forgotten id is executed again.  From library level 10
on, an id that leaves the cache therefore waits among the :class:`OldIds`.  A gateway's key does not.
"""

from bisect import bisect_right
from collections import deque
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from hashlib import blake2b
from itertools import chain, filterfalse, repeat
from math import inf
from operator import attrgetter
from struct import Struct
from typing import Final, NamedTuple

import msgspec
from msgspec.structs import replace

from matchengine.replication.contracts.state_machine import Divisible
from matchengine.replication.sessions.envelopes import (
    ANSWER,
    SESSION_OK,
    SessionCommand,
    SessionStatus,
    answered_at,
    encode_answer,
)
from matchengine.replication.sessions.request_table import (
    KEY_BYTES,
    NO_OWNER,
    PRIVATE,
    KeyName,
    RequestTable,
    Size,
    parts_of,
)
from matchengine.replication.sessions.table import SessionLimits
from matchengine.util.answers import Answer, behind, chunks_of, size_of, whole

#: The bit in ``acknowledged`` that marks a command with an idempotency key.  No real acknowledgement is this large.
KEYED: Final = 1 << 63
_KEY: Final = Struct(f"<{KEY_BYTES}sq")
#: The bytes that a key adds to its command.
KEY_SIZE: Final = _KEY.size
#: How long a key is kept, unless the memory limit evicts it sooner.  The web gateway accepts a signature for 61 s, and
#: sends its commands within another 8 s, so a key outlives every retry of a signed request.
KEPT_NS: Final = 90 * 10**9
#: How long a request id is kept, unless the memory for old ids is full.
ID_KEPT_NS: Final = 24 * 3600 * 10**9
#: A key's stored request time is at most this far ahead of the log's time.  Otherwise, evicting one key whose time came
#: from a fast clock would move ``forgotten_ns`` into the future, and all requests would be refused.
MAX_AHEAD_NS: Final = 10 * 10**9
#: The memory that a key needs in addition to its answer.
OVERHEAD_BYTES: Final = 256
#: Cached answers are grouped into spans (:class:`_Span`) by request time, at this resolution, so that the leader can
#: total the recent keys quickly.
_SPAN_NS: Final = 10**8


class IdempotencyKey(NamedTuple):
    """A request's name, KEY_BYTES long, and the time at which the request was made."""

    name: bytes
    made_ns: int


def second_name(name: bytes, owner: int) -> bytes:
    """The name under which an owner's key is stored if another owner has used the same key first."""
    return blake2b(b"%d" % owner, key=name, digest_size=KEY_BYTES).digest()


def with_key(command: SessionCommand, key: IdempotencyKey) -> SessionCommand:
    """Encode the key into the command, as it is stored in the log."""
    payload = _KEY.pack(*key) + command.payload
    return SessionCommand(command.session_id, command.sequence, command.acknowledged | KEYED, payload)


def split_key(command: SessionCommand) -> tuple[SessionCommand, IdempotencyKey | None]:
    """The inverse of :func:`with_key`; a command without a key is returned unchanged, with None."""
    if command.acknowledged < KEYED or len(command.payload) < _KEY.size:
        return command, None
    payload, key = command.payload[_KEY.size :], IdempotencyKey(*_KEY.unpack_from(command.payload))
    return SessionCommand(command.session_id, command.sequence, command.acknowledged - KEYED, payload), key


class FirstAnswer(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """The answer to the first command with a key, which was executed at the log's time ``executed_ns``."""

    name: bytes
    #: When the request was made.  If a node made the key from a request id (``server/request_ids.py``), the digits
    #: below a millisecond hold a checksum of the command, unless :attr:`is_time_capped` is true.
    made_ns: int
    executed_ns: int
    answer: bytes
    owner: int | None = None
    #: From library level 10 on: whether this was one of a command's requests, whose answer was too large as a whole.
    is_split: bool = False

    @property
    def names(self) -> Sequence[bytes]:
        """The key names under which this answer is stored."""
        return (self.name,)

    @property
    def is_time_capped(self) -> bool:
        """Whether ``made_ns`` was replaced because it was too far ahead, as after a repair of time."""
        return self.made_ns == self.executed_ns + MAX_AHEAD_NS

    def is_for(self, owner: int | None) -> bool:
        """Whether a command of this owner may get the answer."""
        return owner is None or self.owner in (None, owner)


class SharedAnswer(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """The answer to a command with several requests.  It is stored whole, and split only if a request is retried.

    ``made_ns`` is the time of the latest request.  The lists are columns of the command's :class:`RequestTable`,
    without the requests that were not executed.
    """

    names: list[KeyName]
    made_ns: int
    executed_ns: int
    answer: bytes
    owners: list[int]
    sizes: list[Size]


type KeptAnswer = FirstAnswer | SharedAnswer


class _Span(NamedTuple):
    """The answers from ``position`` up to the next span.  All their requests were made before ``end_ns``."""

    position: int
    end_ns: int


class OldIds:
    """The answers to request ids that have left the cache, oldest first.

    Ids of requests in a table, which are orders, come fast, and an order can still be found by its own id.  So these
    are evicted before the others, which are fundings and the commands of a user's machine.
    """

    def __init__(self) -> None:
        self.of_requests: deque[KeptAnswer] = deque()
        self.of_commands: deque[KeptAnswer] = deque()
        self._bytes = 0

    def __iter__(self) -> Iterator[KeptAnswer]:
        return chain(self.of_requests, self.of_commands)

    def queue_for(self, kept: KeptAnswer) -> deque[KeptAnswer]:
        """The queue in which such an answer waits."""
        is_request = isinstance(kept, SharedAnswer) or kept.is_split
        return self.of_requests if is_request else self.of_commands

    def add(self, kept: KeptAnswer) -> None:
        """Append ``kept`` as the newest answer."""
        self.queue_for(kept).append(kept)
        self._bytes += bytes_of(kept)

    def evict(self, now_ns: int, limits: SessionLimits) -> Iterator[KeptAnswer]:
        """Remove and yield the answers that are too old, and then those that exceed the memory limit."""
        left = limits.aged_keys_at_once or inf
        for queue in (self.of_commands, self.of_requests):
            while queue and left > 0 and now_ns - queue[0].executed_ns > ID_KEPT_NS:
                left -= len(queue[0].names)
                yield self._pop(queue)
        while self._bytes > limits.old_ids_bytes:
            yield self._pop(self.of_requests or self.of_commands)

    def _pop(self, queue: deque[KeptAnswer]) -> KeptAnswer:
        self._bytes -= bytes_of(queue[0])
        return queue.popleft()


class FirstAnswers:
    """The deduplication cache: the first answer for each idempotency key.

    ``forgotten_ns`` is the latest request time among the keys that have left ``in_order``, unless :meth:`turn_back` has
    lowered it.  Only the commands of a ``divisible`` machine can have several requests.

    An answer's position is a prefix sum: the number of bytes that were added before it.  Positions differ from node to
    node.  They let a new leader total the size of the recent keys without visiting each key.
    """

    def __init__(self, limits: SessionLimits, divisible: Divisible | None = None) -> None:
        self.forgotten_ns = 0
        self.divisible = divisible
        #: The cached answers, oldest first.
        self.in_order: deque[KeptAnswer] = deque()
        self.old_ids = OldIds()
        self._by_name: dict[bytes, KeptAnswer] = {}
        self.limits = limits
        self._bytes = 0
        self._end_position = 0
        self._spans: deque[_Span] = deque()

    # --- counting --------------------------------------------------------------------------

    @property
    def newest_span(self) -> int:
        """The position of the span that has the newest answer."""
        return self._spans[-1].position if self._spans else self._end_position

    def first_span_since(self, since_ns: int) -> int:
        """The position of the first span that may hold a request from ``since_ns`` or later, else the end position."""
        number = bisect_right(self._spans, since_ns, key=attrgetter("end_ns"))
        return self._spans[number].position if number < len(self._spans) else self._end_position

    def bytes_from(self, position: int) -> int:
        """The total bytes of the cached answers from this position on, including their keys."""
        return min(self._end_position - position, self._bytes)

    def oldest_id_ns(self, queue: deque[KeptAnswer]) -> int | None:
        """When the oldest id for a queue of ``old_ids`` was executed; None if any such id is among the recent keys."""
        with suppress(IndexError):  # another thread may evict the last one
            oldest = (queue or self.in_order)[0]
            if self._is_id(oldest) and self.old_ids.queue_for(oldest) is queue:
                return oldest.executed_ns
        return None

    def unknown_among(self, names: Iterable[bytes]) -> list[bytes]:
        """The names under which no answer is kept."""
        return list(filterfalse(self._by_name.__contains__, names))

    def kept_under(self, names: Iterable[bytes]) -> Iterable[KeptAnswer]:
        """The cached answers for these names, without duplicates, and without splitting shared answers."""
        return {id(kept): kept for kept in map(self._by_name.get, names) if kept is not None}.values()

    # --- finding ---------------------------------------------------------------------------

    def are_unknown(self, names: Sequence[bytes]) -> bool:
        """Whether no answer is kept under any of these names, and no name is there twice."""
        return self._by_name.keys().isdisjoint(names) and len(set(names)) == len(names)

    def are_new(self, names: Sequence[bytes], made_times: Sequence[int]) -> bool:
        """Whether all these keys, of which there must be at least one, are certainly unused.

        Second names need no check: one is used only after its key, and a request of an evicted key is not new.
        """
        return min(made_times) > self.forgotten_ns and self.are_unknown(names)

    def key_of(self, key: IdempotencyKey, owner: int | None) -> IdempotencyKey:
        """The key under which the answer to a command of this owner is kept, or will be."""
        if owner is None:
            return key
        first = self.kept_for(key.name)
        second = second_name(key.name, owner)
        # Check the second name on its own: the other owner's key is older, and may have been evicted already.
        if second in self._by_name or (first is not None and not first.is_for(owner)):
            return IdempotencyKey(second, key.made_ns)
        return key

    def find(self, key: IdempotencyKey, owner: int | None, index: int, place: int) -> Answer | None:
        """The cached answer for this key, or None for a new key.

        If the key may have been evicted, or belongs to another owner, returns FORGOTTEN with ``index`` and ``place``.
        """
        if (first := self.kept_for(key.name)) is not None:
            return first.answer if first.is_for(owner) else _forgotten(index, place)
        return _forgotten(index, place) if key.made_ns <= self.forgotten_ns else None

    def kept_for(self, name: bytes) -> FirstAnswer | None:
        """The first answer for the key with this name; None if the key is unknown."""
        kept = self._by_name.get(name)
        if not isinstance(kept, SharedAnswer):
            return kept
        request = kept.names.index(name)
        (answer,) = self._divided(kept.answer, [parts_of(kept.sizes)[request]])
        return FirstAnswer(name, kept.made_ns, kept.executed_ns, answer, _owner(kept.owners[request]))

    def _divided(self, answer: Answer, wanted: Sequence[range]) -> list[bytes]:
        """Extract the ``wanted`` requests' answers from a command's answer; an oversized one becomes FORGOTTEN."""
        assert self.divisible is not None
        index, place = answered_at(answer)
        max_bytes = self.limits.first_answer_bytes - ANSWER.size
        parts = self.divisible.partial_answers(chunks_of(behind(answer, ANSWER.size)), wanted, max_bytes)
        return [
            whole(_forgotten(index, place) if part is None else encode_answer(SESSION_OK, index, part, place))
            for part in parts
        ]

    # --- keeping and forgetting ------------------------------------------------------------

    def remember(
        self, key: IdempotencyKey, owner: int | None, now_ns: int, answer: Answer, *, is_split: bool = False
    ) -> None:
        """Cache the answer to an executed command, and evict the keys that are too old or exceed the memory limit.

        An oversized answer is cached as FORGOTTEN.  From library level 8 on, some old keys may be left for later calls.
        """
        # One huge answer, as from an order that sweeps a large book, must not evict everyone else's keys.
        is_large = size_of(answer) > self.limits.first_answer_bytes
        kept = _forgotten(*answered_at(answer)) if is_large else answer
        self.add(FirstAnswer(key.name, min(key.made_ns, now_ns + MAX_AHEAD_NS), now_ns, whole(kept), owner, is_split))
        self._forget(now_ns)

    def remember_all(self, table: RequestTable, now_ns: int, answer: Answer) -> None:
        """Like :meth:`remember`, for all requests of a command.  Their keys must all be new."""
        if size_of(answer) <= self.limits.first_answer_bytes:
            made_ns = min(max(table.made_times), now_ns + MAX_AHEAD_NS)
            self.add(SharedAnswer(table.keys, made_ns, now_ns, whole(answer), table.owners, table.sizes))
            self._forget(now_ns)
            return
        # Too large to cache whole.  Split it, so that only the oversized answers are dropped.
        answers = self._divided(answer, parts_of(table.sizes))
        is_split = self.limits.old_ids_bytes > 0  # the snapshots of lower levels have no such field
        for name, made_ns, owner, own in zip(table.keys, table.made_times, table.owners, answers, strict=True):
            self.remember(IdempotencyKey(name, made_ns), _owner(owner), now_ns, own, is_split=is_split)

    def add(self, kept: KeptAnswer) -> None:
        """Append ``kept`` as the newest answer; no other cached answer may have any of its key names."""
        self.in_order.append(kept)
        self._by_name.update(zip(kept.names, repeat(kept)))
        if not self._spans or kept.made_ns >= self._spans[-1].end_ns:
            self._spans.append(_Span(self._end_position, (kept.made_ns // _SPAN_NS + 1) * _SPAN_NS))
        size_bytes = bytes_of(kept)
        self._bytes += size_bytes
        self._end_position += size_bytes

    def add_old_id(self, kept: KeptAnswer) -> None:
        """Like :meth:`add`, for an answer that has left the cache."""
        self.old_ids.add(kept)
        self._by_name.update(zip(kept.names, repeat(kept)))

    def turn_back(self, now_ns: int) -> None:
        """Cap all stored times after a repair has set the log's time back to ``now_ns``.

        Otherwise new requests could be refused until the clock reaches the old time again.
        """
        self.forgotten_ns = min(self.forgotten_ns, now_ns)
        earlier = self.in_order
        self.in_order = deque()
        self._spans.clear()
        self._bytes = 0
        for kept in earlier:
            self.add(_not_after(now_ns, kept))
        old_ids = self.old_ids
        self.old_ids = OldIds()
        for kept in old_ids:
            self.add_old_id(_not_after(now_ns, kept))

    def _forget(self, now_ns: int) -> None:
        left = self.limits.aged_keys_at_once or inf
        while self.in_order and (self._is_too_full() or (left > 0 and self._has_aged(now_ns))):
            oldest = self.in_order.popleft()
            left -= len(oldest.names)
            self._bytes -= bytes_of(oldest)
            self.forgotten_ns = max(self.forgotten_ns, oldest.made_ns)
            if self._is_id(oldest):
                self.old_ids.add(oldest)
                for evicted in self.old_ids.evict(now_ns, self.limits):
                    self._drop_names(evicted)
            else:
                self._drop_names(oldest)
        oldest_position = self._end_position - self._bytes
        while len(self._spans) > 1 and self._spans[1].position <= oldest_position:
            self._spans.popleft()

    def _drop_names(self, kept: KeptAnswer) -> None:
        # A deque of length 0 consumes the iterator in C, which is faster than a Python loop.
        deque(map(self._by_name.pop, kept.names), maxlen=0)

    def _is_id(self, kept: KeptAnswer) -> bool:
        """Only a divisible machine has gateways.  A client's table of ids begins with a row that has no id."""
        return self.divisible is None or kept.names[-1].startswith(PRIVATE)

    def _is_too_full(self) -> bool:
        return self._bytes > self.limits.first_answers_bytes

    def _has_aged(self, now_ns: int) -> bool:
        return now_ns - self.in_order[0].executed_ns > KEPT_NS


def _not_after(now_ns: int, kept: KeptAnswer) -> KeptAnswer:
    made_ns = min(kept.made_ns, now_ns + MAX_AHEAD_NS)
    return replace(kept, made_ns=made_ns, executed_ns=min(kept.executed_ns, now_ns))


def _owner(number: int) -> int | None:
    return None if number == NO_OWNER else number


def bytes_of(kept: KeptAnswer) -> int:
    """The bytes that an answer and its keys count against the cache's memory limit."""
    return OVERHEAD_BYTES * len(kept.names) + len(kept.answer)


def _forgotten(index: int, place: int) -> Answer:
    return encode_answer(SessionStatus.FORGOTTEN, index, place=place)
