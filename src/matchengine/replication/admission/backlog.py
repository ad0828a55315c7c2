"""Detects calls that are still queued inside gRPC, so that their commands can join the same group commit.

``grpc.aio`` delivers one queued call at a time, and each takes several iterations of the event loop.  So a group commit
would carry only a few commands, however many callers wait. gRPC does not expose its queue, but while the queue is not
empty, each call begins within a few iterations of the previous one.
"""

import asyncio
from collections.abc import Callable
from typing import Final

#: The number of event loop iterations within which gRPC begins a queued call.
_TURNS: Final = 8
#: How long a group commit waits for the request of a call that has begun.
_REQUEST_S: Final = 0.004


class Backlog:
    """Tracks one server's calls that have a single request; see :class:`ingress.contracts.CallBacklog`."""

    def __init__(self) -> None:
        #: How many calls have received their request, or have ended without one.
        self.arrived = 0
        self._arriving: set[object] = set()
        #: The callbacks that wait for the next request, each with its timeout timer.
        self._waiting: dict[Callable[[bool], None], asyncio.TimerHandle] = {}

    def begin(self, call: object) -> None:
        """A call has begun, and its request is being read."""
        self._arriving.add(call)

    def end(self, call: object) -> None:
        """The call's request has arrived, or never will."""
        self._arriving.discard(call)
        self.arrived += 1
        while self._waiting:
            done, timer = self._waiting.popitem()
            timer.cancel()
            asyncio.get_running_loop().call_soon(done, True)

    def await_next_call(self, done: Callable[[bool], None]) -> None:
        """See :class:`ingress.contracts.CallBacklog`."""
        self._look(done, self.arrived, _TURNS)

    def _look(self, done: Callable[[bool], None], arrived: int, turns: int) -> None:
        loop = asyncio.get_running_loop()
        if self.arrived != arrived:
            done(True)
        elif self._arriving:
            self._waiting[done] = loop.call_later(_REQUEST_S, self._give_up, done)
        elif turns:
            loop.call_soon(self._look, done, arrived, turns - 1)
        else:
            done(False)

    def _give_up(self, done: Callable[[bool], None]) -> None:
        del self._waiting[done]
        self._arriving.clear()  # otherwise one slow caller would delay every group commit
        done(False)
