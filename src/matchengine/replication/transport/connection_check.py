"""Detects and replaces a silently dead connection, as behind a proxy that acknowledges bytes but forwards none.

Rules of this file.  A connection is replaced only if it stays silent while the node responds on a new one, so a slow
node keeps its connections.  Calls in flight stay on the old connection, except that those inside ``until_replaced`` are
interrupted.  A client dials a second connection only while the first is silent, and backs off exponentially if that
does not help.  Probes are RPCs rather than HTTP/2 pings, because nodes disconnect clients that ping often.
"""

import asyncio
import random
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from typing import Final
from weakref import WeakValueDictionary

import grpc

from matchengine.replication.transport.renewed_channel import RenewedChannel
from matchengine.util.work_in_flight import wait_until_done

#: Not Status, because probes would then hold up the search for a leader.
PROBE: Final = "/grpc.health.v1.Health/Check"
#: A second connection is dialed when the probe has had no response for this long.
_SILENT_S: Final = 2.0
#: The timeout for the new connection's handshake and probe.
_DIAL_S: Final = 5.0
#: Extra time for the old connection's probe: a node that resumes after a stall answers both probes, in either order.
_GRACE_S: Final = 0.5
#: The bounds of the pause between two checks.  The pause doubles while the node is silent or slow, and
#: jitter shortens it by up to half.
_MIN_REST_S: Final = 2.0
_MAX_REST_S: Final = 16.0
#: How many clients on one event loop may dial the same node concurrently.
_MAX_DIALING: Final = 16
_turns = WeakValueDictionary[tuple[asyncio.AbstractEventLoop, str], asyncio.Semaphore]()


class ConnectionCheck:
    """Checks the connection of ``channel`` to ``address``, and calls ``on_replaced`` after replacing it."""

    def __init__(self, address: str, channel: RenewedChannel, on_replaced: Callable[[], None]) -> None:
        self._address = address
        self._channel = channel
        self._on_replaced = on_replaced
        self._is_doubted = False
        self._is_closed = False
        #: Whether a call inside :meth:`until_replaced` has completed during this check.  Then the connection works, and
        #: the probe may just be queued behind other calls on a slow link.
        self._has_served = False
        self._rest_s = _MIN_REST_S
        self._task: asyncio.Task[None] | None = None
        self._waits: set[asyncio.Timeout] = set()

    def doubt(self) -> None:
        """Schedule a check of the connection: now, or after the pause that follows the previous check."""
        self._is_doubted = True
        is_running = self._task is not None and not self._task.done()
        if not (is_running or self._is_closed):
            self._task = asyncio.create_task(self._run())

    @asynccontextmanager
    async def until_replaced(self) -> AsyncIterator[None]:
        """Interrupt the block with TimeoutError if the connection is replaced.

        A block that completes normally counts as proof that the connection works.
        """
        async with asyncio.timeout(None) as limit:
            self._waits.add(limit)
            try:
                yield
                self._has_served |= limit in self._waits
            finally:
                self._waits.discard(limit)

    async def close(self) -> None:
        """Cancel a running check, and close the connection that it has dialed."""
        self._is_closed = True
        if self._task is not None and self._task.cancel():
            await wait_until_done([self._task])
        # The traceback of the cancelled task refers to its probe, whose call would keep the connection open.
        self._task = None

    async def _run(self) -> None:
        clock = asyncio.get_running_loop().time
        # Only a READY channel needs checking: gRPC itself reconnects once it knows that a connection is down.
        while self._is_doubted and self._channel.get_state() is grpc.ChannelConnectivity.READY:
            began_s = clock()
            old_connection = self._channel.newest
            has_answered = await self._check()
            is_prompt = clock() - began_s < _SILENT_S or self._channel.newest is not old_connection
            self._rest_s = _MIN_REST_S if has_answered and is_prompt else min(2 * self._rest_s, _MAX_REST_S)
            if has_answered:
                self._is_doubted = False
            await asyncio.sleep(self._rest_s * random.uniform(0.5, 1))

    async def _check(self) -> bool:
        """Return whether the node has answered on either connection; False if the old connection's probe fails."""
        self._is_doubted = False
        self._has_served = False
        probe = asyncio.create_task(_is_answered(self._channel.newest))
        try:
            await wait_until_done([probe], timeout_s=_SILENT_S)
            turn = _turns.setdefault((asyncio.get_running_loop(), self._address), asyncio.Semaphore(_MAX_DIALING))
            async with turn:
                return probe.result() if probe.done() else await self._dial_beside(probe)
        finally:
            probe.cancel()

    async def _dial_beside(self, old_probe: asyncio.Task[bool]) -> bool:
        """Probe a new connection, and switch to it if it answers while the old one stays silent.

        Returns whether the node has answered on either connection; False if ``old_probe`` fails.
        """
        spare = self._channel.make()
        new_probe = asyncio.create_task(_is_answered(spare))
        try:
            await wait_until_done([old_probe, new_probe], timeout_s=_DIAL_S, return_when=asyncio.FIRST_COMPLETED)
            is_node_alive = new_probe.done() and new_probe.result()
            if is_node_alive:
                await wait_until_done([old_probe], timeout_s=_GRACE_S)
            if old_probe.done():
                return old_probe.result()
            if self._has_served:
                return True
            if is_node_alive:
                self._replace(spare)
            return is_node_alive
        finally:
            new_probe.cancel()
            if spare is not self._channel.newest:
                await spare.close()

    def _replace(self, spare: grpc.aio.Channel) -> None:
        self._channel.replace(spare)
        self._on_replaced()
        while self._waits:
            self._waits.pop().reschedule(0)


async def _is_answered(channel: grpc.aio.Channel) -> bool:
    """Wait for the node's response, which may be a refusal; False for UNAVAILABLE, as when the connection fails."""
    try:
        probe: grpc.aio.UnaryUnaryMultiCallable[bytes, bytes] = channel.unary_unary(PROBE)
        await probe(b"")
    except grpc.aio.AioRpcError as error:
        return error.code() is not grpc.StatusCode.UNAVAILABLE
    return True
