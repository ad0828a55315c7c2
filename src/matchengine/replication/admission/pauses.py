"""Limits how long one client may keep a node from executing orders.

Some calls need the exchange to stand still: state hashes, backups, and reads of many orders.  With a large book they
take a good part of a second, and a client that repeats them at once would leave no time for orders.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from typing import Final, TypeVar

from matchengine.errors import BusyError
from matchengine.replication.admission.caller import CLIENT

T = TypeVar("T")

#: The part of the time that one client may take in the long run, and what it may take at once, in seconds.
SHARE: Final = 0.1
AT_ONCE_S: Final = 0.05
#: Every order waits for a copy of the state, or for the syncs of a snapshot, so a client may have either made only for
#: this part of the time.  That adds no more than so many seconds to its wait: a large one is rare anyway.
COPY_SHARE: Final = 0.01
_LONGEST_FOR_COPY_S: Final = 2.0
#: A client that would have to wait longer is refused, in seconds.
TIMEOUT_S: Final = 10.0
#: Clients that are remembered; those that have nothing to wait for are forgotten first.
_MOST_CLIENTS: Final = 8192


class Turn:
    """One client's work: one piece at a time."""

    def __init__(self) -> None:
        self._lock = asyncio.Lock()
        #: When the client has made up for its work.
        self._due_s = 0.0

    def timed(self, look: Callable[[], T], *, is_copy: bool = False) -> Callable[[], T]:
        """``look``, whose processor time counts; it may run on any thread."""

        def run() -> T:
            began = time.thread_time()
            try:
                return look()
            finally:
                seconds = time.thread_time() - began
                self.spend(seconds)
                if is_copy:
                    self._due_s += min(seconds / COPY_SHARE - seconds / SHARE, _LONGEST_FOR_COPY_S)

        return run

    def spend_on_snapshot(self, seconds: float) -> None:
        """Count the duration of a snapshot.  Orders go on meanwhile, but their syncs wait for its syncs."""
        self.spend(SHARE * min(seconds / COPY_SHARE, seconds + _LONGEST_FOR_COPY_S))

    def spend(self, seconds: float) -> None:
        """Count work."""
        self._due_s = max(self._due_s, time.monotonic()) + seconds / SHARE

    @asynccontextmanager
    async def taken(self, client: str) -> AsyncIterator[None]:
        """Wait for the end of this client's earlier work, and as long as that has cost the others."""
        async with self._lock:
            wait_s = self._due_s - time.monotonic() - AT_ONCE_S / SHARE
            if wait_s > TIMEOUT_S:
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
    """Gives each client its turns; what the node does by itself has no limit."""

    def __init__(self) -> None:
        self._turns: dict[str, Turn] = {}

    @asynccontextmanager
    async def turn(self) -> AsyncIterator[Turn]:
        """Wait until the client whose call this is may stop the exchange; BusyError if that takes too long."""
        client = CLIENT.get()
        if not client:
            yield Turn()
            return
        if client not in self._turns:
            if len(self._turns) >= _MOST_CLIENTS:
                self._turns = {name: turn for name, turn in self._turns.items() if not turn.is_over}
            self._turns[client] = Turn()
        turn = self._turns[client]
        async with turn.taken(client):
            yield turn
