"""The leader's decision about overload: which command goes to the log next, and which is refused.

A command in the log cannot be taken back, and every answer waits behind it.  So the log gets only enough work to keep
the machine busy.  Further commands wait here, where they can still be refused, and their clients take turns.

Rules of this file.  A command is refused only when its time has run out, or would before its answer: an estimate that
is too high makes commands wait, and refuses none.  A command without a time is never refused.  The commands of a
session leave in their order, refused ones included.  There is no timer, because commands wait only while the log has
work, whose end brings the next decision.
"""

from collections import OrderedDict, deque
from collections.abc import Callable, Hashable
from enum import Enum, auto
from heapq import heappop, heappush
from itertools import count
from math import inf, isfinite
from typing import Final

import msgspec

from matchengine.replication.sessions.work import WorkCost

#: The work in the log, beside that which only travels.  It has to outlast a slow write to the disk.
LOG_WORK_S: Final = 0.25
#: Turns are given in rounds of this much work, which share an entry.  Otherwise the end of one command would make room
#: for just one other, and each would pay for an entry of its own.  Several rounds fit in the log, so that one is
#: executed while others commit.
ROUND_WORK_S: Final = LOG_WORK_S / 2
#: The most memory for waiting commands, and what each takes beside its bytes.
_MAX_BYTES: Final = 64 * 1024 * 1024
_OVERHEAD_BYTES: Final = 512


class Verdict(Enum):
    """How a command's wait ends."""

    GO = auto()
    TOO_LATE = auto()
    #: There is no memory for it, or its client has sent it again.
    DROPPED = auto()


class Waiting(msgspec.Struct, eq=False):
    """A command of ``client``; ``decide`` is called once.  ``sequence`` is 0 if the command has no session yet."""

    client: Hashable
    sequence: int
    size_bytes: int
    answer_by_s: float
    decide: Callable[[Verdict], None] | None
    is_too_late: bool = False


class Turns:
    """The commands that wait for room in the log.  Their times are by the clock ``now_s``."""

    def __init__(self, cost: WorkCost, now_s: Callable[[], float]) -> None:
        self.cost = cost
        self._now_s = now_s
        #: The work that has had its turn, and has no outcome yet.  Whoever reduces it calls :meth:`advance`.
        self.units_ahead = 0
        #: The waiting commands by client, beginning with the client whose turn is next.
        self.lines: OrderedDict[Hashable, deque[Waiting]] = OrderedDict()
        #: A heap.  It may still have commands that have left.
        self._by_time: list[tuple[float, int, Waiting]] = []
        self._numbers = count()
        self._bytes = 0
        self._is_advancing = False

    def answer_by_s(self, left_s: float) -> float:
        """When a command that arrives now with this remaining time needs its answer."""
        return self._now_s() + left_s if isfinite(left_s) else inf

    def must_wait(self, units: int, *, can_expire: bool) -> bool:
        """Whether a command has to :meth:`join`.  One that cannot expire waits only so as not to starve others."""
        if self.lines:
            return True
        return can_expire and (self.units_ahead + units) * self.cost.mean_s > LOG_WORK_S

    def join(self, waiting: Waiting) -> None:
        """Let a command wait for its turn, which may come at once."""
        self._bytes += waiting.size_bytes + _OVERHEAD_BYTES
        if self._bytes > _MAX_BYTES:
            self._decide(waiting, Verdict.DROPPED)
            return
        line = self.lines.setdefault(waiting.client, deque())
        # A client that has lost its stream repeats its commands, which must not wait behind their first copies.
        copies = []
        while waiting.sequence and line and line[-1].sequence >= waiting.sequence:
            copies.append(line.pop())
        line.append(waiting)
        if waiting.answer_by_s < inf:
            heappush(self._by_time, (waiting.answer_by_s, next(self._numbers), waiting))
        for copy in reversed(copies):
            self._decide(copy, Verdict.DROPPED)
        self.advance()

    def advance(self) -> None:
        """Refuse the commands whose time is up, and give turns while the log has room."""
        if self._is_advancing or not self.lines:
            return
        self._is_advancing = True
        try:
            self._refuse_until(self._answered_s(0))
            max_work_s = LOG_WORK_S + 2 * self.cost.commit_s()
            while self.lines and self._work_ahead_s() < max_work_s:
                self._give_round()
        finally:
            self._is_advancing = False
        if not self.lines:
            self._by_time.clear()

    def _work_ahead_s(self) -> float:
        return self.units_ahead * self.cost.mean_s

    def _give_round(self) -> None:
        full_s = self._work_ahead_s() + ROUND_WORK_S
        while self.lines and self._work_ahead_s() < full_s:
            self._give_turn()

    def _answered_s(self, units: int) -> float:
        """The earliest time of the answer to a command with this work, if it goes to the log now."""
        return self._now_s() + self.cost.commit_s() + (self.units_ahead + units) * self.cost.least_s()

    def _give_turn(self) -> None:
        client, line = next(iter(self.lines.items()))
        waiting = line[0]
        answered_s = self._answered_s(self.cost.units_of(waiting.size_bytes))
        if waiting.answer_by_s < answered_s:
            self._refuse(waiting)
            return
        # A refusal passes through the log too, and behind this command it would come too late.
        self._refuse_until(answered_s)
        if line and line[0] is waiting:
            line.popleft()
            self.lines.move_to_end(client)
            self._decide(waiting, Verdict.GO)
            self._pass_refused(client)

    def _refuse_until(self, time_s: float) -> None:
        while self._by_time and self._by_time[0][0] < time_s:
            *_, waiting = heappop(self._by_time)
            if waiting.decide is not None:
                self._refuse(waiting)

    def _refuse(self, waiting: Waiting) -> None:
        waiting.is_too_late = True
        if not waiting.sequence:
            self._decide(waiting, Verdict.TOO_LATE)
        self._pass_refused(waiting.client)

    def _pass_refused(self, client: Hashable) -> None:
        """Remove the refused commands from the front of a line, and the line if it is empty."""
        line = self.lines[client]
        while line and line[0].is_too_late:
            self._decide(line.popleft(), Verdict.TOO_LATE)
        if not line:
            del self.lines[client]

    def _decide(self, waiting: Waiting, verdict: Verdict) -> None:
        decide = waiting.decide
        if decide is not None:
            waiting.decide = None  # the heap must not keep the command in memory
            self._bytes -= waiting.size_bytes + _OVERHEAD_BYTES
            decide(verdict)
