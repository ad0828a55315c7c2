"""Tells whether gRPC holds calls that it has not handed over yet, so that their commands can share a round.

``grpc.aio`` hands over one waiting call at a time, and each takes several turns of the event loop.  So a round would
carry only a few commands, however many callers wait.  gRPC does not show its queue, but while that is not empty, the
next call begins within a few turns of the one before.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Final

#: The turns of the event loop in which gRPC begins a call that was waiting.
_TURNS: Final = 8
#: The longest wait for the request of a call that has begun.
_REQUEST_S: Final = 0.004


class Backlog:
    """Follows the calls of one server that have a single request; see :class:`ingress.contracts.CallBacklog`."""

    def __init__(self) -> None:
        #: How many calls have brought their request.
        self.arrived = 0
        self._arriving: set[object] = set()
        #: What waits for the next request, with the timer that ends its wait.
        self._waiting: dict[Callable[[bool], None], asyncio.TimerHandle] = {}

    def begin(self, call: object) -> None:
        """A call has begun, and its request is being read."""
        self._arriving.add(call)

    def end(self, call: object) -> None:
        """Its request has arrived, or never will."""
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
        self._arriving.clear()  # otherwise one slow caller would delay every round
        done(False)
