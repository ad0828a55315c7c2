"""A channel to a host name, which finds the host soon after its name is back.

A pod that does not run has no name.  gRPC then waits longer and longer between look-ups, up to two minutes, and has no
setting for that.  A new channel begins with a look-up.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable
from functools import partial
from typing import Any, Final, Self
from weakref import WeakSet

import grpc

#: Until then, gRPC's own pauses are short.
_RENEW_S: Final = 5.0


class RenewedChannel:
    """Has the methods of the channel that ``make`` returns, and makes another for a call that would fail on it."""

    def __init__(self, make: Callable[[], grpc.aio.Channel], clock: Callable[[], float] = time.monotonic) -> None:
        self._make, self._clock = make, clock
        #: By the open channels.  Closing one would cancel its calls, so it stays until they have ended.
        self._calls: dict[grpc.aio.Channel, WeakSet[grpc.aio.Call]] = {}
        self._closing: set[asyncio.Task[None]] = set()
        self._renew()
        for kind in ("unary_unary", "unary_stream", "stream_unary", "stream_stream"):
            setattr(self, kind, partial(self._method, kind))

    def _renew(self) -> None:
        for channel in [channel for channel, calls in self._calls.items() if all(call.done() for call in calls)]:
            del self._calls[channel]
            closing = asyncio.create_task(channel.close())
            self._closing.add(closing)
            closing.add_done_callback(self._closing.discard)
        self._channel, self._made_at = self._make(), self._clock()
        self._calls[self._channel] = WeakSet()

    def look_up_again(self) -> None:
        """Make new calls on a new connection, because this one may lead to the host's former IP address."""
        if self._is_old():
            self._renew()

    def _is_old(self) -> bool:
        return self._clock() - self._made_at >= _RENEW_S

    def _method(self, kind: str, *method: Any, **codecs: Any) -> Callable[..., Any]:
        def call(*arguments: Any, **options: Any) -> Any:
            if self._is_old() and self._channel.get_state() is grpc.ChannelConnectivity.TRANSIENT_FAILURE:
                self._renew()
            begun = getattr(self._channel, kind)(*method, **codecs)(*arguments, **options)
            self._calls[self._channel].add(begun)
            return begun

        return call

    async def close(self, grace: float | None = None) -> None:
        """See :class:`grpc.aio.Channel`."""
        await asyncio.gather(*self._closing, *(channel.close(grace) for channel in self._calls))

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    def __getattr__(self, name: str) -> Any:
        """Everything else is the newest channel's own."""
        return getattr(self._channel, name)
