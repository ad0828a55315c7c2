"""What the calls of each connection amount to, for the watches that end harmful connections."""

from __future__ import annotations

import asyncio
import time
from collections import deque
from collections.abc import Callable
from contextvars import ContextVar
from typing import Any, Final

from matchengine.security.client_rate import ClientRate

#: Calls a second that a connection may give up before they are served; twice as many may come at once.
_GIVEN_UP: Final = 100
_MOST_FLOODS: Final = 64


class CallsOfConnection:
    """The ``count`` of a connection's open calls, and the bytes ``read`` of requests since it last had none."""

    def __init__(self) -> None:
        self.count = 0
        self.read = 0


_CURRENT: Final[ContextVar[CallsOfConnection | None]] = ContextVar("calls_of_connection", default=None)


class OpenCalls:
    """Counts the calls of clients by connection, from their first frame.  A connection has gRPC's name for it."""

    def __init__(self, clock: Callable[[], float] = time.monotonic) -> None:
        self.by_connection: dict[str, CallsOfConnection] = {}
        self._given_up = ClientRate(_GIVEN_UP, clock, burst_s=1.0)
        self._floods: asyncio.Queue[str] = asyncio.Queue(_MOST_FLOODS)
        #: The newest of them: their calls go on arriving after they were ended.
        self._reported: deque[str] = deque(maxlen=_MOST_FLOODS)

    def begin(self, connection: str) -> None:
        """Count the call that this task serves until the task ends, which is when the client has taken its answer."""
        calls = self.by_connection.get(connection)
        if calls is None:
            calls = self.by_connection[connection] = CallsOfConnection()
        calls.count += 1
        _CURRENT.set(calls)
        task = asyncio.current_task()
        assert task is not None
        task.add_done_callback(lambda _: self._end(connection))

    def give_up(self, connection: str) -> None:
        """The client has ended a call before it was served."""
        if self._given_up.take(connection) is None and connection not in self._reported and not self._floods.full():
            self._reported.append(connection)
            self._floods.put_nowait(connection)

    async def next_flood(self) -> str:
        """Wait for a connection that begins calls and gives them up all the time.

        These cost the node as much as others, and no limit holds them back, because their client does not wait.
        """
        return await self._floods.get()

    def _end(self, connection: str) -> None:
        calls = self.by_connection[connection]
        calls.count -= 1
        if not calls.count:
            del self.by_connection[connection]


def counting(decode: Callable[[bytes], Any] | None) -> Callable[[bytes], Any]:
    """``decode`` for requests, whose bytes count as read; None leaves them as they are."""

    def count(data: bytes) -> Any:
        calls = _CURRENT.get()
        if calls is not None:
            calls.read += len(data)
        return data if decode is None else decode(data)

    return count
