"""Slow ticks for a whole cluster without traffic; see ``docs/adr/0014-an-idle-cluster-slows-its-clocks.md``.

Rules of this file.  A follower has slow ticks only while a call of its leader is open.  The leader has them only while
all other members hold such a call, because a follower with normal ticks would miss its heartbeats.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Iterator
from typing import Any, Final

import grpc

from matchengine.replication.backends.native.rest import Rest
from matchengine.replication.backends.native.ticker import Ticker
from matchengine.replication.raft.types import Role
from matchengine.replication.replica.replica import Replica
from matchengine.replication.transport.network import GrpcNetwork
from matchengine.replication.transport.pending import BROKEN
from matchengine.v1.cluster_pb2 import HoldRequest, HoldResponse
from matchengine.v1.cluster_pb2_grpc import QuiescenceStub

#: The time between two heartbeats of a quiescent cluster.
_HEARTBEAT_MS: Final = 400
#: How long the leader rests before it asks, and how long it waits before it asks again.
_IDLE_MS: Final = 3000
#: The same for a follower to agree.  It is shorter, because the follower hears of the last commit later.
_FOLLOWER_IDLE_MS: Final = 1000


class Quiescence:
    """Both sides of the service ``Quiescence``, for one node."""

    def __init__(self, replica: Replica, rest: Rest, ticker: Ticker, network: GrpcNetwork) -> None:
        self._replica = replica
        self._core = replica.core
        self._rest = rest
        self._ticker = ticker
        self._network = network
        self._slowdown = max(_HEARTBEAT_MS // self._core.config.timing.heartbeat_interval_ms, 1)
        self._loop = asyncio.get_running_loop()
        #: Exists while this node asks for quiescence or is in it; setting it ends that.
        self._ended: asyncio.Event | None = None
        self._leading: asyncio.Task[None] | None = None
        self._ask_at = 0.0
        self._has_stopped = False

    def look(self) -> None:
        """Begin or end quiescence, after the core's ticks and events."""
        if self._ended is not None:
            if not (self._is_idle(_FOLLOWER_IDLE_MS) and self._is_settled()):
                self._ended.set()
        elif self._is_idle(_IDLE_MS) and self._may_ask():
            self._ended = asyncio.Event()
            self._leading = self._loop.create_task(self._lead(self._ended))

    def stop(self) -> None:
        """End the calls, for which the server would wait."""
        self._has_stopped = True
        if self._ended is not None:
            self._ended.set()

    def _is_idle(self, ms: int) -> bool:
        core = self._core
        # Widened timeouts are forgotten after a number of ticks, which would take minutes.
        return (
            self._rest.has_lasted(ms)
            and core.pace.election_timeout == core.ticks.election_timeout
            and not self._has_stopped
        )

    @contextlib.contextmanager
    def _slow_ticks(self) -> Iterator[None]:
        self._ticker.slow_down(self._slowdown)
        try:
            yield
        finally:
            self._ticker.slow_down(1)

    # --- the leader ------------------------------------------------------------------------

    def _may_ask(self) -> bool:
        return self._core.role is Role.LEADER and self._loop.time() >= self._ask_at and self._is_settled()

    def _is_settled(self) -> bool:
        """Whether no transfer runs, and all followers have the whole log and answer in time; True on a follower."""
        status, late = self._replica.status(), 2 * self._core.ticks.heartbeat_interval
        # Commands are refused until a transfer ends, and its time limit is counted in ticks.
        return not status.transfer_target and all(
            peer.match == status.last_index and peer.last_contact < late for peer in status.peers
        )

    async def _lead(self, ended: asyncio.Event) -> None:
        core = self._core
        others = [server for server in core.membership.latest.servers if server.id != core.id]
        request = HoldRequest(term=core.term)
        calls = [QuiescenceStub(self._network.urgent_channel(server)).Hold(request) for server in others]
        for call in calls:
            call.add_done_callback(lambda _: ended.set())
        holding = self._loop.create_task(self._hold_when_confirmed(calls, ended))
        try:
            await ended.wait()
        finally:
            for call in calls:
                call.cancel()
            await holding
            self._ask_at = self._loop.time() + _IDLE_MS / 1000
            self._ended = None

    async def _hold_when_confirmed(self, calls: list[Any], ended: asyncio.Event) -> None:
        with contextlib.suppress(*BROKEN):  # the end of any call sets ``ended``
            for call in calls:
                if await call.read() is grpc.aio.EOF:
                    return
            # A read sends a heartbeat to all voters at once.  The later ones are then due together, in one wake-up.
            self._replica.read_index(lambda _: None)
            with self._slow_ticks():
                await ended.wait()

    # --- a follower ------------------------------------------------------------------------

    async def Hold(self, request: HoldRequest, context: grpc.aio.ServicerContext[Any, Any]) -> None:  # noqa: N802
        """See ``proto/matchengine/v1/cluster.proto``."""
        follows = self._core.role is Role.FOLLOWER and self._core.term == request.term
        if self._ended is not None or not follows or not self._is_idle(_FOLLOWER_IDLE_MS):
            return
        self._ended = asyncio.Event()
        try:
            with self._slow_ticks():
                await context.write(HoldResponse())
                await self._ended.wait()
        finally:
            self._ended = None
