"""The quotas of each client: its calls, its sessions, its subscriptions, and its pauses of the state machine.

The quotas for bytes are in :mod:`.request_memory`, which pure modules import.
"""

from __future__ import annotations

import asyncio
import time
from collections import Counter
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from contextlib import asynccontextmanager, contextmanager
from typing import Final, TypeVar

from matchengine.errors import BusyError
from matchengine.replication.admission.caller import CALLER, CLIENT
from matchengine.replication.admission.request_memory import NodeMemory, RequestMemory
from matchengine.replication.auth.identity import is_client
from matchengine.replication.sessions import SessionAnswer, SessionMachine
from matchengine.util.shielding import shield

T = TypeVar("T")

#: Clients that are remembered; those that have nothing to wait for are forgotten first.
_MAX_CLIENTS: Final = 8192
#: A client that is ahead of its rate is delayed up to this time; beyond it, it is refused.
_MAX_DELAY_S: Final = 1.0
#: A client may make the calls of this many seconds at once, as when it starts.
_BURST_S: Final = 1.0

#: The part of the time for which one client may pause the state machine in the long run, and the seconds at once.
PAUSE_SHARE: Final = 0.1
PAUSE_BURST_S: Final = 0.05
#: Every command waits for a copy of the state, or for the syncs of a snapshot, so a client may have either made only
#: for this part of the time.  That adds no more than this many seconds to its wait: a large one is rare anyway.
COPY_SHARE: Final = 0.01
_MAX_COPY_DELAY_S: Final = 2.0
#: A client that would have to wait longer for its next pause is refused.
MAX_PAUSE_DELAY_S: Final = 10.0


class ClientRate:
    """Lets each client do ``limit`` things a second, 0: any number; those of ``burst_s`` seconds may come at once."""

    def __init__(self, limit: int, clock: Callable[[], float] = time.monotonic, burst_s: float = 0.0) -> None:
        self._limit = limit
        self._clock = clock
        self._burst_s = burst_s
        #: When each client will have kept to its rate, if it does nothing more.
        self._due: dict[str, float] = {}

    def take(self, client: str, count: float = 1) -> float | None:
        """Count what a client does; returns the time to wait before it is done, in seconds.

        Returns None, and counts nothing, if that is too long.
        """
        if not self._limit:
            return 0.0
        now = self._clock()
        wait_s = max(self._due.get(client, now) - now - self._burst_s, 0.0)
        if wait_s > _MAX_DELAY_S:
            return None
        self.charge(client, count)
        return wait_s

    def charge(self, client: str, count: float) -> None:
        """Count what a client has done already; what it does next waits for that."""
        if not self._limit:
            return
        now = self._clock()
        due = max(self._due.get(client, now), now)
        if len(self._due) >= _MAX_CLIENTS and client not in self._due:
            self._due = {name: until for name, until in self._due.items() if until > now}
        self._due[client] = due + count / self._limit


class CallLimits:
    """Lets each client begin ``calls`` a second, and have ``open_calls`` in flight; 0 for any number of either.

    ``memory`` is the bound of its :class:`RequestMemory`, in bytes; ``total`` counts that of all clients.
    """

    def __init__(
        self,
        calls: int,
        open_calls: int,
        memory: int = 0,
        total: NodeMemory | None = None,
        clock: Callable[[], float] = time.monotonic,
    ) -> None:
        self._calls = calls
        self._open_calls = open_calls
        self._rate = ClientRate(calls, clock, _BURST_S)
        self._open: Counter[str] = Counter()
        self._max_bytes = memory
        self._total = total
        self._memory: dict[str, RequestMemory] = {}

    def begin(self, client: str, size: int = 0, *, is_paced: bool = False) -> float:
        """Count a call, which must :meth:`end`; returns the time to wait before it is served, in seconds.

        ``size`` is that of its request, or 0 for a stream of requests, which counts them itself.  Raises BusyError if
        the client has reached a limit; the call has not begun then.  ``is_paced`` if it has passed :meth:`pace`.
        """
        if self._open_calls and self._open[client] >= self._open_calls:
            raise BusyError(
                f"open calls: {client} has {self._open_calls} in flight, the limit for one client "
                "(--client-open-calls of the node)"
            )
        memory = self._memory.get(client) or RequestMemory(self._max_bytes, self._total, client)
        if not memory.has_room(size):
            raise BusyError(
                f"memory: {client} has requests of {self._max_bytes // 2**20} MiB in flight, the limit for one client "
                "(--client-memory of the node)"
            )
        wait_s = 0.0 if is_paced else self.pace(client)
        memory.hold(size)
        memory.take(size)
        self._memory[client] = memory
        self._open[client] += 1
        return wait_s

    def pace(self, client: str, calls: float = 1) -> float:
        """Count calls against the client's rate; returns the time to wait in seconds, or raises BusyError."""
        wait_s = self._rate.take(client, calls)
        if wait_s is None:
            raise BusyError(
                f"calls: {client} makes more than {self._calls} a second, the limit for one client "
                "(--client-calls of the node)"
            )
        return wait_s

    def charge(self, client: str, calls: float) -> None:
        """Count calls that have been served against the client's rate."""
        if client:
            self._rate.charge(client, calls)

    @contextmanager
    def further_calls(self, client: str, wanted: int) -> Iterator[int]:
        """Inside a call that carries ``wanted`` others: how many of them the client's limit lets be open meanwhile."""
        if not (client and self._open_calls):
            yield wanted
            return
        admitted = min(wanted, self._open_calls - self._open[client])
        self._open[client] += admitted
        try:
            yield admitted
        finally:
            self._open[client] -= admitted

    def memory_of(self, client: str) -> RequestMemory:
        """What the requests of a client take that has calls in flight."""
        return self._memory[client]

    def end(self, client: str, size: int = 0) -> None:
        """A call that has begun is over."""
        self._open[client] -= 1
        self._memory[client].give_back(size)
        if not self._open[client]:
            del self._open[client], self._memory[client]


class SessionLimit:
    """Lets each client with a certificate have ``limit`` sessions, 0: any number.  ``read_index`` is the node's.

    This is a rule of the leader, not of the log.  A session counts from before its entry is proposed, and until that
    entry has an outcome, also if its client has given up.
    """

    def __init__(self, limit: int, read_index: Callable[[], Awaitable[object]]) -> None:
        self._limit = limit
        self._read_index = read_index
        self._opening: Counter[str] = Counter()
        #: Set when no session of the client is being opened any more.
        self._settled: dict[str, asyncio.Event] = {}

    async def admit(self, machine: SessionMachine, open_one: Callable[[], Awaitable[SessionAnswer]]) -> SessionAnswer:
        """The answer of ``open_one()``; BusyError if the caller has enough sessions in ``machine``."""
        caller = CALLER.get()
        if not self._limit or not is_client(caller):
            return await open_one()
        await self._require_room(machine, caller)
        self._opening[caller] += 1
        try:
            return await shield(open_one())
        finally:
            self._opening[caller] -= 1
            if not self._opening[caller]:
                del self._opening[caller]
                if settled := self._settled.pop(caller, None):
                    settled.set()

    async def _require_room(self, machine: SessionMachine, caller: str) -> None:
        while True:
            await self._read_index()  # a new leader may not have applied what earlier ones have opened
            count = machine.count_of(caller)
            if count >= self._limit:
                raise BusyError(
                    f"sessions: {caller} has {self._limit}, the limit for one client (--client-sessions of the node); "
                    "close those that are not needed (`matchengine session list`)"
                )
            if count + self._opening[caller] < self._limit:
                return
            # The sum may be too high: a session is in the machine before the call that opens it goes on.
            await self._settled.setdefault(caller, asyncio.Event()).wait()


class Subscriptions:
    """Lets each client have ``client_limit`` feeds and watches, and all clients ``limit``; 0 for any number."""

    def __init__(self, client_limit: int, limit: int) -> None:
        self._client_limit = client_limit
        self._limit = limit
        self._counts: Counter[str] = Counter()
        #: How many are open.
        self.count = 0

    @contextmanager
    def counted(self) -> Iterator[None]:
        """Count a stream while it is open; BusyError if there are too many."""
        client = CLIENT.get()
        if client and 0 < self._client_limit <= self._counts[client]:
            raise BusyError(
                f"subscriptions: {client} has {self._client_limit}, the limit for one client "
                "(--client-subscriptions of the node)"
            )
        if 0 < self._limit <= self.count:
            raise BusyError(
                f"subscriptions: {self._limit} are open, the limit for all clients "
                "(--subscriptions of the node); use another node"
            )
        self.count += 1
        self._counts[client] += 1
        try:
            yield
        finally:
            self.count -= 1
            self._counts[client] -= 1
            if not self._counts[client]:
                del self._counts[client]


class Turn:
    """One client's work: one piece at a time."""

    def __init__(self) -> None:
        self._lock = asyncio.Lock()
        #: When the client has made up for its work.
        self._due_s = 0.0

    def timed(self, query: Callable[[], T], *, is_copy: bool = False) -> Callable[[], T]:
        """``query``, whose processor time counts; it may run on any thread."""

        def run() -> T:
            began = time.thread_time()
            try:
                return query()
            finally:
                seconds = time.thread_time() - began
                self.spend(seconds)
                if is_copy:
                    self._due_s += min(seconds / COPY_SHARE - seconds / PAUSE_SHARE, _MAX_COPY_DELAY_S)

        return run

    def spend_on_snapshot(self, seconds: float) -> None:
        """Count the duration of a snapshot.  Orders go on meanwhile, but their syncs wait for its syncs."""
        self.spend(PAUSE_SHARE * min(seconds / COPY_SHARE, seconds + _MAX_COPY_DELAY_S))

    def spend(self, seconds: float) -> None:
        """Count work."""
        self._due_s = max(self._due_s, time.monotonic()) + seconds / PAUSE_SHARE

    @asynccontextmanager
    async def taken(self, client: str) -> AsyncIterator[None]:
        """Wait for the end of this client's earlier work, and as long as that has cost the others."""
        async with self._lock:
            wait_s = self._due_s - time.monotonic() - PAUSE_BURST_S / PAUSE_SHARE
            if wait_s > MAX_PAUSE_DELAY_S:
                raise BusyError(
                    f"standstills: {client} has taken more of this node's time than one client may; "
                    f"try again in {wait_s:.0f} s, or ask another node"
                )
            await asyncio.sleep(max(wait_s, 0.0))
            yield

    @property
    def is_over(self) -> bool:
        """Whether nothing of this client has to be remembered."""
        return not self._lock.locked() and self._due_s <= time.monotonic()


class Pauses:
    """Limits how long each client may pause the state machine; what the node does by itself has no limit.

    State hashes, backups and large reads need a pause.  With a large state they take a good part of a second, and a
    client that repeated them at once would leave no time for commands.
    """

    def __init__(self) -> None:
        self._turns: dict[str, Turn] = {}

    @asynccontextmanager
    async def turn(self) -> AsyncIterator[Turn]:
        """Wait until the client whose call this is may pause the machine; BusyError if that takes too long."""
        client = CLIENT.get()
        if not client:
            yield Turn()
            return
        if client not in self._turns:
            if len(self._turns) >= _MAX_CLIENTS:
                self._turns = {name: turn for name, turn in self._turns.items() if not turn.is_over}
            self._turns[client] = Turn()
        turn = self._turns[client]
        async with turn.taken(client):
            yield turn
