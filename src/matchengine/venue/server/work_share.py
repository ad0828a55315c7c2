"""Limits what those who follow a node cost those who trade with it."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

#: The part of a busy event loop's processor time that subscribers may take in the long run, and what they take of the
#: time on the clock beside that, however little the loop has to do.
SHARE: Final = 0.06
#: The same for the reports of accounts with one subscriber and few updates at a time.  They cannot be more than the
#: orders of these accounts cause, and those who trade have to hear of their fills before they go on.
TRADERS_SHARE: Final = 0.5
#: The same for packed trades.  They have a share of their own, so that they do not wait behind books and reports.
TRADES_SHARE: Final = 0.15
LEAST_SHARE: Final = 0.005
#: What it takes to send a message, and each of its bytes, with the work of gRPC and of the system.
_SEND_S: Final = 0.0001
_BYTE_S: Final = 3e-9
#: So many seconds of work need not wait.
AT_ONCE_S: Final = 0.02
#: A node is busy if its event loop runs for more than this part of the time, or if processors are scarce: if the loop
#: waits for one for more than this part of the time that it runs.  Both are measured over so many seconds.
BUSY: Final = 0.25
SCARCE: Final = 0.5
_PERIOD_S: Final = 0.05
#: The shortest pause: waking up costs a busy machine as much as a small message.
_PAUSE_S: Final = 0.02
#: Where Linux tells how long this thread has run, and how long it has waited for a processor, in nanoseconds.
_SCHEDULED: Final = "/proc/thread-self/schedstat"


class WorkShare:
    """Lets subscribers of a busy node wait once their messages have taken more than their ``share`` of its time.

    Those who wait fall behind.  They then get fewer and larger changes, or are told of a gap.

    All is measured in processor time: where nodes and clients share a machine, a node gets only a part of the time, and
    what subscribers take of the rest would be missing from the others.
    """

    def __init__(self, share: float = SHARE) -> None:
        self._share = share
        #: What subscribers had earned when their work so far would have been within their share.
        self._spent_s = 0.0
        #: One subscriber after the other, so that each gets a message in its turn.
        self._turns = asyncio.Lock()
        self._is_busy = True
        #: At the last look: the time, how long the event loop had run, and how long it had waited for a processor.
        self._looked_at = self._ran_s = self._waited_s = 0.0

    @contextmanager
    def working(self) -> Iterator[None]:
        """Count the time of this block, which must not wait for anything."""
        began, earned_s = time.thread_time(), self._earned_s()
        try:
            yield
        finally:
            self._spent_s = max(self._spent_s, earned_s - AT_ONCE_S) + time.thread_time() - began

    def count_packed(self, size_bytes: int) -> None:
        """Count the sending of packed records.  It costs more than finding them, and gRPC's threads do much of it."""
        self._spent_s += _SEND_S + size_bytes * _BYTE_S

    async def wait(self) -> None:
        """Wait until there is time for more."""
        if self._owed_s() > 0:
            async with self._turns:
                while self._owed_s() > 0 and self._has_much_to_do():  # noqa: ASYNC110 - no event tells it
                    await asyncio.sleep(min(max(self._owed_s() / (self._share + LEAST_SHARE), _PAUSE_S), _PERIOD_S))
                # An idle node forgives the rest.  Otherwise the work of quiet hours would stop all feeds in a busy one.
                self._spent_s = min(self._spent_s, self._earned_s())

    @property
    def is_used_up(self) -> bool:
        """Whether subscribers have to wait now."""
        return self._is_busy and self._owed_s() > 0

    def _owed_s(self) -> float:
        return self._spent_s - self._earned_s()

    def _earned_s(self) -> float:
        """How long subscribers may have worked so far, on this thread."""
        return self._share * time.thread_time() + LEAST_SHARE * time.monotonic()

    def _has_much_to_do(self) -> bool:
        now = time.monotonic()
        if now >= self._looked_at + _PERIOD_S:
            ran_s, waited = time.thread_time(), waited_s()
            ran = ran_s - self._ran_s
            self._is_busy = ran > BUSY * (now - self._looked_at) or waited - self._waited_s > SCARCE * ran
            self._looked_at, self._ran_s, self._waited_s = now, ran_s, waited
        return self._is_busy


def waited_s() -> float:
    """How long this thread has waited for a processor so far; 0 where the system does not tell."""
    try:
        with open(_SCHEDULED, "rb", buffering=0) as file:
            return int(file.read().split()[1]) / 1e9
    except (OSError, IndexError):
        return 0.0
