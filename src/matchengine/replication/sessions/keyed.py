"""Commands with an idempotency key, which take effect once in whichever sessions they come; from library level 4 on.

A gateway that gets a request twice, or two gateways, send it as two commands.  The key says that they are one.  Such a
command has :data:`KEYED` in its ``acknowledged``, so it fits every envelope, and its payload begins with::

    16 bytes key | i64 when the request was made, in nanoseconds since the epoch

Rules of this file.  Memory is bounded, so keys are forgotten, the oldest first.  An unknown key is executed only if its
request was made after all that have been forgotten.  So a repetition is refused, however late it comes.

From library level 5 on, a key belongs to the owner of its first command.  The command of another owner is executed
under its :func:`second_name`.  A command without an owner gets the first answer to its key, because older gateways ask
for their answers in that way; and the first answer to such a command is that of every owner.
"""

from __future__ import annotations

from collections import OrderedDict
from hashlib import blake2b
from struct import Struct
from typing import Final, NamedTuple

import msgspec
from msgspec.structs import replace

from matchengine.replication.sessions.envelopes import SessionCommand, SessionStatus, answered_at, encode_answer
from matchengine.replication.sessions.table import SessionLimits
from matchengine.util.answers import Answer, size_of, whole

#: No command that can be executed acknowledges so many answers.
KEYED: Final = 1 << 63
KEY_BYTES: Final = 16
_KEY: Final = Struct(f"<{KEY_BYTES}sq")
#: The web gateway accepts a signature for 61 s, and sends its commands within 8 s more.
KEPT_NS: Final = 90 * 10**9
#: A later time counts as this far ahead of the log's.  Otherwise one wrong clock would have all requests refused.
MAX_AHEAD_NS: Final = 10 * 10**9
#: What a key takes in memory beside its answer.
_OVERHEAD_BYTES: Final = 256


class IdempotencyKey(NamedTuple):
    """The name of a request, of KEY_BYTES that others cannot guess, and when it was made."""

    name: bytes
    made_ns: int


def second_name(name: bytes, owner: int) -> bytes:
    """The name that stands for an owner's key if another owner has used that key first."""
    return blake2b(b"%d" % owner, key=name, digest_size=KEY_BYTES).digest()


def with_key(command: SessionCommand, key: IdempotencyKey) -> SessionCommand:
    """The command as the log has it."""
    payload = _KEY.pack(*key) + command.payload
    return SessionCommand(command.session_id, command.sequence, command.acknowledged | KEYED, payload)


def split_key(command: SessionCommand) -> tuple[SessionCommand, IdempotencyKey | None]:
    """The arguments of :func:`with_key`; a command without a key stays as it is."""
    if command.acknowledged < KEYED or len(command.payload) < _KEY.size:
        return command, None
    payload, key = command.payload[_KEY.size :], IdempotencyKey(*_KEY.unpack_from(command.payload))
    return SessionCommand(command.session_id, command.sequence, command.acknowledged - KEYED, payload), key


class FirstAnswer(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """The answer to the first command with a key, which was executed at the log's time ``executed_ns``."""

    name: bytes
    made_ns: int
    executed_ns: int
    answer: bytes
    owner: int | None = None

    def is_for(self, owner: int | None) -> bool:
        """Whether a command of this owner may get the answer."""
        return owner is None or self.owner in (None, owner)


class FirstAnswers:
    """The answers by their keys.  ``forgotten_ns`` is when the latest request was made whose key is forgotten."""

    def __init__(self, limits: SessionLimits) -> None:
        self.forgotten_ns = 0
        self.kept: OrderedDict[bytes, FirstAnswer] = OrderedDict()
        self._limits = limits
        self._bytes = 0

    def key_of(self, key: IdempotencyKey, owner: int | None) -> IdempotencyKey:
        """The key under which the answer to a command of this owner is kept, or will be."""
        if owner is None:
            return key
        first, second = self.kept.get(key.name), second_name(key.name, owner)
        # The other owner's key is older, and may be forgotten already.
        if second in self.kept or (first is not None and not first.is_for(owner)):
            return IdempotencyKey(second, key.made_ns)
        return key

    def find(self, key: IdempotencyKey, owner: int | None, index: int, place: int) -> Answer | None:
        """The answer to the command at this place of the log, or None if it has to be executed."""
        if (first := self.kept.get(key.name)) is not None:
            return first.answer if first.is_for(owner) else _forgotten(index, place)
        return _forgotten(index, place) if key.made_ns <= self.forgotten_ns else None

    def remember(self, key: IdempotencyKey, owner: int | None, now_ns: int, answer: Answer) -> None:
        """Keep the answer to a command that was executed, and forget what is too old or too much."""
        # One sweep through a large book must not displace the keys of all others.
        is_large = size_of(answer) > self._limits.first_answer_bytes
        kept = _forgotten(*answered_at(answer)) if is_large else answer
        self.add(FirstAnswer(key.name, min(key.made_ns, now_ns + MAX_AHEAD_NS), now_ns, whole(kept), owner))
        while self.kept and self._must_forget(now_ns):
            _, oldest = self.kept.popitem(last=False)
            self._bytes -= _OVERHEAD_BYTES + len(oldest.answer)
            self.forgotten_ns = max(self.forgotten_ns, oldest.made_ns)

    def add(self, first: FirstAnswer) -> None:
        """Add the newest answer, whose key is not here."""
        self.kept[first.name] = first
        self._bytes += _OVERHEAD_BYTES + len(first.answer)

    def turn_back(self, now_ns: int) -> None:
        """The log's time has been set back.  Without this, requests could be refused until it is reached again."""
        self.forgotten_ns = min(self.forgotten_ns, now_ns)
        self.kept = OrderedDict(
            (name, replace(it, made_ns=min(it.made_ns, now_ns + MAX_AHEAD_NS), executed_ns=min(it.executed_ns, now_ns)))
            for name, it in self.kept.items()
        )

    def _must_forget(self, now_ns: int) -> bool:
        oldest = next(iter(self.kept.values()))
        return self._bytes > self._limits.first_answers_bytes or now_ns - oldest.executed_ns > KEPT_NS


def _forgotten(index: int, place: int) -> Answer:
    return encode_answer(SessionStatus.FORGOTTEN, index, place=place)
