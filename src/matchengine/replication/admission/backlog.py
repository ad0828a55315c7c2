"""Detects calls that are still queued inside gRPC, so that their commands can join the same group commit.

``grpc.aio`` delivers one queued call at a time, and each takes several iterations of the event loop.  So a group commit
would carry only a few commands, however many callers wait. gRPC does not expose its queue, but while the queue is not
empty, each call begins within a few iterations of the previous one.
"""

import asyncio
from collections.abc import Callable
from time import perf_counter
from typing import Final

#: The number of event loop iterations within which gRPC begins a queued call.
_TURNS: Final = 8
#: How long a group commit waits for the request of a call that has begun.
_REQUEST_S: Final = 0.004
#: A pause is a tenth of the work before it, so commands keep at least half of the time.
_MAX_PAUSE_FACTOR: Final = 9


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

    def after_pause(self, pause_s: float, resume: Callable[[], None]) -> None:
        """Call ``resume()`` after the pause, which lasts longer while calls are queued."""
        asyncio.get_running_loop().call_later(pause_s, self.after_queued_calls, pause_s, resume)

    def after_queued_calls(self, pause_s: float, resume: Callable[[], None]) -> None:
        """Call ``resume()`` in a later turn, once no call is queued, or after a multiple of ``pause_s``.

        A call that is queued in gRPC uses up its time unseen, and cannot be refused before it has arrived.
        """
        # Not the loop's clock, which may stand still during a turn.
        latest_s = perf_counter() + _MAX_PAUSE_FACTOR * pause_s

        def look(has_call_come: bool) -> None:
            if has_call_come and perf_counter() < latest_s:
                self.await_next_call(look)
            else:
                resume()

        self.await_next_call(look)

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
