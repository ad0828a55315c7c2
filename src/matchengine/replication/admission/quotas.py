"""Per-client quotas for calls, sessions, subscriptions, and pauses of the state machine.

All clients share one node, so a client without limits could starve the others.  Open calls, sessions and subscriptions
are plain counters.  Rates use the generic cell rate algorithm (GCRA), a token bucket that stores one timestamp per
client: the theoretical arrival time, at which the client's bucket will be full again.  Each unit of work moves that
time ahead.  A client whose time is more than the burst ahead of the clock is delayed by the excess, or refused if that
delay is too long.  :class:`ClientRate` applies the algorithm to counts, and :class:`Turn` to seconds of work.

The quotas for bytes are in :mod:`.request_memory`, so that pure modules can import them.
"""

import asyncio
import time
from collections import Counter
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from contextlib import asynccontextmanager, contextmanager
from typing import Final

from matchengine.errors import BusyError
from matchengine.replication.admission.caller import CALLER, CLIENT
from matchengine.replication.admission.request_memory import NodeMemory, RequestMemory
from matchengine.replication.auth.identity import is_client
from matchengine.replication.sessions import SessionAnswer, SessionMachine
from matchengine.util.shielding import shield

#: Once this many clients are tracked, a new client triggers a sweep that drops all clients whose bucket is full.
_MAX_CLIENTS: Final = 8192
#: A client above its rate is delayed by up to this time, and refused if it would have to wait longer.
_MAX_DELAY_S: Final = 1.0
#: The burst for calls, in seconds' worth of the rate.  Clients need it when they start, for example.
_BURST_S: Final = 1.0

#: The long-run fraction of time for which one client may pause the state machine, and its burst in seconds of pause.
PAUSE_SHARE: Final = 0.1
PAUSE_BURST_S: Final = 0.05
#: The smaller fraction of time that one client may spend on copies of the state or on snapshots.  Both delay every
#: command: a copy by its pause, and a snapshot by its fsyncs.
COPY_SHARE: Final = 0.01
#: The cap on the extra delay that ``COPY_SHARE`` imposes on the client, because a large copy is rare anyway.
_MAX_COPY_DELAY_S: Final = 2.0
#: A client that would have to wait longer than this for its next pause is refused.
MAX_PAUSE_DELAY_S: Final = 10.0


class ClientRate:
    """A per-client rate limiter (GCRA): ``limit`` units a second, with a burst of ``burst_s`` seconds' worth.

    A ``limit`` of 0 disables it.  :meth:`take` may delay or refuse the work that it charges for; :meth:`charge` does
    neither.
    """

    def __init__(self, limit: int, clock: Callable[[], float] = time.monotonic, burst_s: float = 0.0) -> None:
        self._limit = limit
        self._clock = clock
        self._burst_s = burst_s
        #: Each client's theoretical arrival time: when its bucket will be full again if it does nothing more.
        self._due: dict[str, float] = {}

    def take(self, client: str, count: float = 1) -> float | None:
        """Charge ``count`` units to the client, and return how many seconds it must wait before the work begins.

        Returns None, and charges nothing, if the wait would exceed ``_MAX_DELAY_S``.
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
        """Charge ``count`` units without checking the limit; this may delay the client's next :meth:`take`."""
        if not self._limit:
            return
        now = self._clock()
        due = max(self._due.get(client, now), now)
        if len(self._due) >= _MAX_CLIENTS and client not in self._due:
            self._due = {name: until for name, until in self._due.items() if until > now}
        self._due[client] = due + count / self._limit


class CallLimits:
    """Limits each client to ``calls`` new calls a second and ``open_calls`` in flight; 0 disables either limit.

    ``memory`` is the limit of each client's :class:`RequestMemory` in bytes, and ``total`` is the node's memory for all
    clients.  Every successful :meth:`begin` must be followed by one :meth:`end` with the same ``size``.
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
        """Admit a call, and return how many seconds it must wait before it is served.

        ``size`` is the size of its request, or 0 for a request stream, which accounts for its own memory.  ``is_paced``
        says that :meth:`pace` has already charged the call.  Raises BusyError if the client has reached a limit or the
        node has no room for the request; do not call :meth:`end` then.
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
        memory.start(size)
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
        """Count calls against the client's rate, without delaying or refusing them."""
        if client:
            self._rate.charge(client, calls)

    @contextmanager
    def further_calls(self, client: str, wanted: int) -> Iterator[int]:
        """Reserve open-call slots for up to ``wanted`` calls that an admitted call carries; yields how many it got."""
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
        """The memory account of a client, which must have a call in flight."""
        return self._memory[client]

    def end(self, client: str, size: int = 0) -> None:
        """Release the slot and the memory that :meth:`begin` reserved for a call."""
        self._open[client] -= 1
        self._memory[client].finish_and_release(size)
        if not self._open[client]:
            del self._open[client], self._memory[client]


class SessionLimit:
    """Limits each client with a certificate to ``limit`` sessions; 0 disables the limit.

    The leader enforces this before it proposes, so it is not a replicated rule.  A new session counts from before its
    entry is proposed until that entry has an outcome, even if the client has given up.  ``read_index`` is the node's
    read barrier.
    """

    def __init__(self, limit: int, read_index: Callable[[], Awaitable[object]]) -> None:
        self._limit = limit
        self._read_index = read_index
        self._opening: Counter[str] = Counter()
        #: For each waiting client, an event that is set once none of the client's sessions is still being opened.
        self._settled: dict[str, asyncio.Event] = {}

    async def admit(self, machine: SessionMachine, open_one: Callable[[], Awaitable[SessionAnswer]]) -> SessionAnswer:
        """Return the answer of ``open_one()``; raises BusyError if the caller is at its limit in ``machine``."""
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
            await self._read_index()  # a new leader may not yet have applied its predecessors' OPEN entries
            count = machine.count_of(caller)
            if count >= self._limit:
                raise BusyError(
                    f"sessions: {caller} has {self._limit}, the limit for one client (--client-sessions of the node); "
                    "close those that are not needed (`matchengine session list`)"
                )
            if count + self._opening[caller] < self._limit:
                return
            # The sum may count a session twice: a session appears in the machine before it leaves ``_opening``.  So
            # wait and recount.
            await self._settled.setdefault(caller, asyncio.Event()).wait()


class Subscriptions:
    """Limits feeds and watches to ``client_limit`` per client and ``limit`` in total; 0 disables either limit."""

    def __init__(self, client_limit: int, limit: int) -> None:
        self._client_limit = client_limit
        self._limit = limit
        self._counts: Counter[str] = Counter()
        #: The number of open subscriptions of all clients.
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
    """Serializes one client's expensive work, and limits it to ``PAUSE_SHARE`` of the time (GCRA).

    Do the work inside :meth:`taken`, and charge its duration with :meth:`timed`, :meth:`spend` or
    :meth:`spend_on_snapshot`.  The charge delays the client's next piece of work.  Long snapshots may exceed the share,
    because the delay after them is capped.
    """

    def __init__(self) -> None:
        self._lock = asyncio.Lock()
        #: The theoretical arrival time: when the client will have paid off its past work.
        self._due_s = 0.0

    def timed[T](self, query: Callable[[], T], *, is_copy: bool = False) -> Callable[[], T]:
        """Wrap ``query`` to charge its CPU time, at ``COPY_SHARE`` if ``is_copy``; it may run on any thread."""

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
        """Charge a snapshot's duration.  Commands continue meanwhile, but the snapshot's fsyncs delay log writes."""
        self.spend(PAUSE_SHARE * min(seconds / COPY_SHARE, seconds + _MAX_COPY_DELAY_S))

    def spend(self, seconds: float) -> None:
        """Charge ``seconds`` of work at ``PAUSE_SHARE``."""
        self._due_s = max(self._due_s, time.monotonic()) + seconds / PAUSE_SHARE

    @asynccontextmanager
    async def taken(self, client: str) -> AsyncIterator[None]:
        """Wait until the client's earlier work has ended and its budget allows more.

        Raises BusyError if the wait for the budget would exceed ``MAX_PAUSE_DELAY_S``.
        """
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
        """Whether the client is idle and has paid off its work, so that this object can be dropped."""
        return not self._lock.locked() and self._due_s <= time.monotonic()


class Pauses:
    """Limits how long each client may pause the state machine; the node's own work has no limit.

    State hashes, backups and large reads need a pause.  With a large state they take a good part of a second, and a
    client that repeated them back to back would leave no time for commands.
    """

    def __init__(self) -> None:
        self._turns: dict[str, Turn] = {}

    @asynccontextmanager
    async def turn(self) -> AsyncIterator[Turn]:
        """Wait until the current call's client may pause the machine; raises BusyError if the wait is too long."""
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
