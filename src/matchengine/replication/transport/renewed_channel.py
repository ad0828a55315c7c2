"""A channel whose connection can be replaced without recreating its stubs or cancelling calls in flight.

Replacing the connection also speeds up recovery from DNS failures.  A pod that is not running has no DNS record, and
gRPC backs off between lookups for up to two minutes, with no setting to change that.  A new channel resolves the name
at once.

Rules of this file.  A node that is down is dialed only while there are calls for it.  After one failed call, gRPC would
keep reconnecting, and a few dozen such channels use much of a process's CPU time.  So an unused, failing channel is
replaced by a new one, which stays idle until its first call.
"""

import asyncio
import time
from collections.abc import Callable
from functools import partial
from typing import Any, Final, Self
from weakref import WeakSet

import grpc

from matchengine.replication.transport.grpc_threads import note_closed_endpoint
from matchengine.replication.transport.host_names import HostName
from matchengine.replication.transport.stream_status import keep_status

#: How old a channel must be before a new call or ``look_up_again`` replaces it to force a DNS lookup.  Until then,
#: gRPC's own backoff is still short.
_RENEW_S: Final = 5.0
#: How often a replaced channel is polled to see whether its calls have ended.
_POLL_S: Final = 1.0
#: The interval of the check for an unused channel.  A channel that has failed to connect stops dialing after one to
#: two intervals without a call.
_UNUSED_S: Final = 0.5

type _Call = grpc.aio.Call | asyncio.Task[None]


class RenewedChannel:
    """A proxy for the channel that ``make`` returns.

    If the host has a DNS ``name``, a call that finds the channel in TRANSIENT_FAILURE replaces it, at most once every
    ``_RENEW_S``.  ``make`` must dial the name's current target.
    """

    def __init__(
        self,
        make: Callable[[], grpc.aio.Channel],
        clock: Callable[[], float] = time.monotonic,
        *,
        name: HostName | None = None,
    ) -> None:
        self._name = name
        self.has_name = name is not None
        self.make = make
        self._clock = clock
        #: Replaced channels, each with a task that closes it once its calls have ended; closing earlier would cancel
        #: them.
        self._replaced: dict[grpc.aio.Channel, asyncio.Task[None]] = {}
        self._dialing_check: asyncio.TimerHandle | None = None
        self._has_new_calls = False
        self._is_closed = False
        self._use(make())
        for kind in ("unary_unary", "unary_stream", "stream_unary", "stream_stream"):
            setattr(self, kind, partial(self._method, kind))

    def _use(self, channel: grpc.aio.Channel) -> None:
        self.newest = channel
        self._made_at = self._clock()
        self._calls = WeakSet[_Call]()
        self._was_ready = False
        if self._name is not None:
            self._target = self._name.target
            self._name.look_up()

    def replace(self, channel: grpc.aio.Channel) -> None:
        """Route new calls to ``channel``, which must come from ``make``."""
        self._replaced[self.newest] = asyncio.create_task(self._close_after(self.newest, self._calls))
        self._use(channel)

    async def _close_after(self, channel: grpc.aio.Channel, calls: WeakSet[_Call]) -> None:
        while not all(call.done() for call in calls):  # noqa: ASYNC110 - a callback would keep a forgotten call alive
            await asyncio.sleep(_POLL_S)
        await channel.close()
        del self._replaced[channel]

    def look_up_again(self) -> None:
        """Reconnect with a new DNS lookup, because the current connection may lead to the host's old IP address.

        Does nothing if the host has no DNS name, or if the channel is younger than ``_RENEW_S``.
        """
        if self._may_look_up():
            self.replace(self.make())

    def _may_look_up(self) -> bool:
        return self.has_name and self._clock() - self._made_at >= _RENEW_S

    def _method(self, kind: str, *method: Any, **codecs: Any) -> Callable[..., Any]:
        def call(*arguments: Any, **options: Any) -> Any:
            # gRPC would raise the same error, but only after registering the method in freed memory, which can crash
            # the process.
            if self._is_closed:
                raise grpc.aio.UsageError("Channel is closed.")
            if self._may_look_up() and self.newest.get_state() is grpc.ChannelConnectivity.TRANSIENT_FAILURE:
                self.replace(self.make())
            begun = getattr(self.newest, kind)(*method, **codecs)(*arguments, **options)
            if kind.startswith("stream_"):
                keep_status(begun)
            self._add_call(begun)
            return begun

        return call

    async def channel_ready(self) -> None:
        """See :class:`grpc.aio.Channel`.  The wait counts as a call, so the channel keeps dialing."""
        waiting = asyncio.create_task(self.newest.channel_ready())
        self._add_call(waiting)
        await waiting

    def _add_call(self, call: _Call) -> None:
        self._calls.add(call)
        self._has_new_calls = True
        if self._dialing_check is None:
            self._check_dialing_later()

    def _check_dialing_later(self) -> None:
        self._dialing_check = asyncio.get_running_loop().call_later(_UNUSED_S, self._check_dialing)

    def _check_dialing(self) -> None:
        """Replace a channel that keeps reconnecting although no call needs it.

        A channel that loses an established connection needs no check: gRPC leaves it idle until the next call.
        """
        self._dialing_check = None
        if self._name is not None:
            self._follow_name(self._name)
        state = self.newest.get_state()
        # gRPC begins to dial some time after a call, so a channel with a new or waiting call may still look idle.
        is_awaited = state is not grpc.ChannelConnectivity.READY and not all(call.done() for call in self._calls)
        if self._has_new_calls or is_awaited or state is grpc.ChannelConnectivity.CONNECTING:
            self._has_new_calls = False
            self._check_dialing_later()
        elif state is grpc.ChannelConnectivity.TRANSIENT_FAILURE:
            self.replace(self.make())

    def _follow_name(self, name: HostName) -> None:
        """Switch an unconnected channel to the cached IP addresses in a DNS outage, and back to the name afterwards."""
        is_ready = self.newest.get_state() is grpc.ChannelConnectivity.READY
        # Refresh the cached addresses unless the connection has stayed up: the host may have moved.
        if not (is_ready and self._was_ready):
            name.look_up()
        self._was_ready = is_ready
        if not is_ready and name.target != self._target:
            self.replace(self.make())

    async def close(self, grace: float | None = None) -> None:
        """See :class:`grpc.aio.Channel`."""
        self._is_closed = True
        if self._dialing_check is not None:
            self._dialing_check.cancel()
        for waiting in self._replaced.values():
            waiting.cancel()
        for channel in (*self._replaced, self.newest):
            await channel.close(grace)
        note_closed_endpoint()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    def __getattr__(self, name: str) -> Any:
        """Delegate all other attributes to the newest channel."""
        return getattr(self.newest, name)
