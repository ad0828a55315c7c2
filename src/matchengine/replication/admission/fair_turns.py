"""Shares the event loop between clients, so that a busy one does not keep quiet ones waiting.

Work is counted in pieces: a call, a request of a stream, a message for a follower.  An order passes the loop about ten
times, and each time it waits for all work that is ready.  So while there are quiet clients, a busy one begins its
pieces in short rounds, and none while a quiet one waits for its answer.

Rules of this file.  No request waits while its client is alone, or among others that are about as busy.  Busy clients
give way for a bounded part of the time, so they go on however many quiet ones there are.
"""

from __future__ import annotations

import asyncio
import math
import time
from collections import deque
from collections.abc import Collection, Hashable
from contextvars import ContextVar
from typing import Final

from matchengine.replication.admission.loop_use import LoopUse

#: A client is busy if it takes more of the loop's time than this.
_BUSY: Final = 0.2
#: Beside it, the others are quiet if they take less than this part of what the busiest one takes.
_QUIET: Final = 0.4
#: Busy clients stay in line for so long after the last piece of a quiet one, in seconds, so that the next one finds no
#: queue.  Short rounds cost them throughput.  If the last two pieces came later than that, the shorter time counts.
_PRESENT_S: Final = 0.1
_RARELY_PRESENT_S: Final = 0.02
#: They give way to one piece for so long at most, in seconds, and may be so far ahead of their share of that.
_WAY_S: Final = 0.005
_WAY_AHEAD_S: Final = 0.05
#: Meanwhile the loop rests in each turn.  A loop that never rests takes the interpreter lock back before the thread
#: that writes the log has woken up, and the order waits for that thread.
_REST_S: Final = 0.00005
#: Busy clients begin their pieces in rounds of about this processor time, in seconds.
_ROUND_S: Final = 0.0006
#: A round has so many turns of the loop for each piece.  gRPC's thread tells the loop of each event by a byte on a
#: socket, of which the loop takes one in each turn.  With more events than turns, the socket fills up, and the thread
#: reads no connection until most of it is free again.
_TURNS_PER_PIECE: Final = 2
#: The most pieces of one client that begin at the same moment.
_AT_ONCE: Final = 8
#: A round of replication for so many clients counts for none of them.
_MANY: Final = 4


class FairTurns:
    """Decides when each piece of work begins.  A client is anything for which work is done, such as a feed.

    Busy clients give way for the part ``share`` of the time at most; with 0, no client is quiet.
    """

    def __init__(self, share: float) -> None:
        self._share = share
        self._use = LoopUse()
        self._waiting: dict[Hashable, deque[asyncio.Future[None]]] = {}
        #: The quiet clients that wait for an answer, and until when the others give way to each.
        self._first: dict[Hashable, float] = {}
        #: When the last piece of a quiet client came, until when busy ones stay in line, and whether it came late.
        self._quiet_at = self._line_until = -math.inf
        self._came_late = False
        #: When the time that was given way so far is within its share.
        self._way_due = 0.0
        #: When the last turn began, if it gave way.
        self._way_since: float | None = None
        self._is_running = False
        #: The first clients that have asked since the last round of replication began.
        self._sharing: set[Hashable] = set()
        #: Of the last round: the pieces of each client, the loop's processor time at its start, and its turns to come.
        self._pieces = 1
        self._round_began_s = 0.0
        self._free_turns = 0

    async def go_on(self, client: Hashable) -> None:
        """Wait until a piece may begin that never goes first: a further answer, or a call in the background."""
        if not self._may_go_on(client):
            await self.wait_in_line(client)

    def ask(self, client: Hashable) -> bool:
        """Count a piece that ``client`` has asked for; returns whether it may begin at once.

        Otherwise it has to :meth:`wait_in_line`.  :meth:`answer` tells its end.
        """
        now = time.monotonic()
        use, most = self._use.begin(client, now), self._use.most(now)
        if len(self._sharing) < _MANY:
            self._sharing.add(client)
        if most <= _BUSY:
            return True
        if use > min(_BUSY, _QUIET * most) or client in self._waiting:
            return now > self._line_until
        if self._share:
            self._go_first(client, now)
        return True

    def _go_first(self, client: Hashable, now: float) -> None:
        is_late = now > self._quiet_at + _PRESENT_S
        self._line_until = now + (_RARELY_PRESENT_S if is_late and self._came_late else _PRESENT_S)
        self._quiet_at, self._came_late = now, is_late
        self._first[client] = now + _WAY_S
        self._run()

    def wait_in_line(self, client: Hashable) -> asyncio.Future[None]:
        """A future that is done when the next piece of ``client`` may begin."""
        turn = asyncio.get_running_loop().create_future()
        self._line_up(client, (turn,))
        return turn

    def count(self, client: Hashable) -> None:
        """What the loop does next is for ``client``, and cannot wait."""
        self._use.begin(client, time.monotonic())

    def replicate(self) -> None:
        """What the loop does next is for the clients that have asked since the last call.

        Many of them keep their order from round to round, so the last one would seem busy if it were counted.
        """
        if len(self._sharing) == _MANY:
            self.count(None)
        self._sharing.clear()

    def answer(self, client: Hashable) -> None:
        """The client has its answer."""
        if self._first.pop(client, None) is not None:
            self.count(None)  # what follows is left over from busy clients

    def give(self, client: Hashable, turns: Collection[asyncio.Future[None]]) -> None:
        """As :meth:`go_on` for many pieces: complete each of ``turns`` when its piece may begin."""
        if not self._may_go_on(client) or len(turns) > _AT_ONCE:
            self._line_up(client, turns)
            return
        for turn in turns:
            _complete(turn)

    @property
    def has_busy_client(self) -> bool:
        """Whether a quiet client would go first now."""
        return self._use.peak > _BUSY and self._use.most(time.monotonic()) > _BUSY

    @property
    def is_giving_way(self) -> bool:
        """Whether busy clients wait until a quiet one has its answer."""
        return bool(self._first)

    def _may_go_on(self, client: Hashable) -> bool:
        now = time.monotonic()
        is_busy = self._use.begin(client, now) > _BUSY or client in self._waiting
        return not is_busy or now > self._line_until

    def _line_up(self, client: Hashable, turns: Collection[asyncio.Future[None]]) -> None:
        self._waiting.setdefault(client, deque()).extend(turns)
        self._run()

    def _run(self) -> None:
        if not self._is_running:
            self._is_running = True
            asyncio.get_running_loop().call_soon(self._next_turn)

    def _next_turn(self) -> None:
        now = time.monotonic()
        if self._must_give_way(now):
            time.sleep(_REST_S)
        elif self._free_turns:
            self._free_turns -= 1
        else:
            self._begin_round(now)
        self._is_running = bool(self._waiting or self._first)
        if self._is_running:
            asyncio.get_running_loop().call_soon(self._next_turn)

    def _must_give_way(self, now: float) -> bool:
        if self._way_since is not None:
            self._way_due = max(self._way_due, self._way_since) + min(now - self._way_since, _WAY_S) / self._share
        has_time = self._way_due <= now + _WAY_AHEAD_S
        self._first = {client: until for client, until in self._first.items() if until > now and has_time}
        self._way_since = now if self._first else None
        return bool(self._first)

    def _begin_round(self, now: float) -> None:
        """Let each client in line begin as many pieces as have kept the last round short."""
        worked_s = time.thread_time()
        is_short = worked_s - self._round_began_s < _ROUND_S
        self._pieces = min(self._pieces + 1, _AT_ONCE) if is_short else max(self._pieces // 2, 1)
        self._round_began_s = worked_s
        for client, turns in tuple(self._waiting.items()):
            self._use.begin(client, now)
            for _ in range(min(self._pieces, len(turns))):
                _complete(turns.popleft())
                self._free_turns += _TURNS_PER_PIECE
            if not turns:
                del self._waiting[client]


def _complete(turn: asyncio.Future[None]) -> None:
    if not turn.done():  # its call may have been cancelled
        turn.set_result(None)


#: Where the work for the caller waits for its turn.  None for calls without limits.
TURNS: Final[ContextVar[FairTurns | None]] = ContextVar("turns", default=None)
