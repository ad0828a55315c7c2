"""Linearizable reads that bypass the log (ReadIndex, thesis section 6.4).

A leader may have been deposed without knowing it, so it confirms its leadership with a round of heartbeats before it
serves a read.

Rules of this file.  A read belongs to a round that begins after the read has arrived.  A round is confirmed once a
majority of the voters has answered, in the current term, requests that were made after it began.  Many reads share a
round.  Every append is tagged with the newest round's number, so any later append makes up for a lost heartbeat.
Up to two rounds may be in flight without waiting.  Beyond that, one more may start per tick, up to ``MAX_ROUNDS``.
"""

from collections import deque

import msgspec

from matchengine.replication.raft.types import Index

#: Up to this many rounds may be in flight without waiting for a tick.  On a local network, more would only add
#: heartbeats.
_PROMPT_ROUNDS = 2
#: The limit on rounds in flight.  At one round per 10 ms tick, it covers a round trip of 320 ms.
MAX_ROUNDS = 32


class _Round(msgspec.Struct, frozen=True, gc=False):
    number: int
    index: Index
    keys: tuple[int, ...]


class ReadRounds:
    """The reads of one leader.  ``newest`` is the number of the newest round."""

    __slots__ = ("_has_waited", "_rounds", "_waiting", "newest")

    def __init__(self) -> None:
        self.newest = 0
        self._waiting: list[int] = []
        self._rounds: deque[_Round] = deque()
        #: Whether a tick has passed since the newest round began.
        self._has_waited = False

    def add(self, key: int) -> None:
        """A read arrived."""
        self._waiting.append(key)

    def tick(self) -> None:
        """Allow one more round, so that new reads need not wait a whole round trip to distant voters first."""
        self._has_waited = True

    @property
    def can_begin(self) -> bool:
        """Whether reads are waiting and another round may start."""
        max_rounds = MAX_ROUNDS if self._has_waited else _PROMPT_ROUNDS
        return bool(self._waiting) and len(self._rounds) < max_rounds

    @property
    def are_unconfirmed(self) -> bool:
        """Whether any round is still waiting for a quorum."""
        return bool(self._rounds)

    def begin(self, commit: Index) -> None:
        """Begin a round for all waiting reads; they may be served once ``commit`` is applied."""
        self.newest += 1
        self._has_waited = False
        self._rounds.append(_Round(self.newest, commit, tuple(self._waiting)))
        # Later reads need a new round: this round's responses cannot prove that we still led when those reads arrived.
        self._waiting.clear()

    def confirm(self, number: int) -> list[tuple[int, Index]]:
        """Rounds up to ``number`` are confirmed; returns their reads as (key, index)."""
        ready: list[tuple[int, Index]] = []
        # An answer to a later request also shows that this server still led after the earlier rounds began.
        while self._rounds and self._rounds[0].number <= number:
            done = self._rounds.popleft()
            ready += [(key, done.index) for key in done.keys]
        return ready

    def give_up(self) -> list[int]:
        """Leadership is lost: returns the keys of all reads that are not confirmed."""
        return [key for done in self._rounds for key in done.keys] + self._waiting
