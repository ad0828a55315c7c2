"""The stream of one feed, which continues at another node when its own is lost.

Rules of this file.  A response shows only that the feed was current at the time that its :class:`Lag` gives it.  The
cluster's position is probed while events come, and when the stream has not been current for a while.  A node cannot
answer that linearizable read if it is paused, out of reach, behind, or cut off from the majority.  A stream in doubt
moves if another node answers first, and fails when it has not been current for the timeout.  Only one stream is open at
a time.
"""

import asyncio
import math
from collections.abc import Awaitable, Callable
from typing import Any, Final

from grpc.aio import EOF

from matchengine.errors import MatchEngineError, NoLeaderError
from matchengine.replication.client.nodes.batching_channel import stub_on
from matchengine.replication.client.nodes.cluster_check import confirm_cluster
from matchengine.replication.client.nodes.connecting import pause
from matchengine.replication.client.nodes.known_nodes import KnownNodes
from matchengine.replication.client.reads.node_loop import NodeLoop, UnservedError, error_after_timeout
from matchengine.replication.client.reads.route import ReadRoute
from matchengine.v1.exchange_pb2_grpc import MarketDataStub
from matchengine.venue.client.lag import Lag

#: Without updates, nodes send an empty response every four seconds.  After this time it is overdue.
HEARTBEAT_S: Final = 5.0
#: A stream that is silent for this time is left, even if its node answers probes.
SILENCE_S: Final = 12
#: How often a silent stream that follows the leader looks whether there is another one.
_LOOK_S: Final = 0.25
#: How the error after the timeout begins.
_GIVEN_UP: Final = "no node could serve the feed within {:g} s; "


class Subscription:
    """Reads the responses of the streams (grpc.aio.UnaryStreamCall) that ``open_at`` opens at an address.

    With ``follows_leader``, a silent stream is left as soon as ``route`` knows a new leader.
    """

    def __init__(
        self,
        nodes: KnownNodes,
        route: ReadRoute,
        open_at: Callable[[str], Awaitable[Any]],
        lag: Lag,
        *,
        follows_leader: bool,
    ) -> None:
        #: The node of the open stream.
        self.address = ""
        self._nodes = nodes
        self._route = route
        self._loop = asyncio.get_running_loop()
        # Without patience, because a slow node must not cause a second stream.  It is probed instead.
        self._node_loop = NodeLoop(nodes, route, self._attempt, patience_s=None, timeout_error=self._timeout_error)
        self._open_at = open_at
        self._lag = lag
        self._follows_leader = follows_leader
        self._stream: Any = None
        self._has_tried = False
        #: Ends the wait for the present node.
        self._wait = asyncio.timeout(None)
        #: What looks after that node meanwhile.
        self._guards: list[asyncio.TimerHandle | asyncio.Task[None]] = []
        #: The last probe of the open stream.  Its result is the node that has answered first, or ``""``.
        self._probing: asyncio.Task[str] | None = None
        self._next_probe_s = -math.inf
        #: For how long the cluster had been ahead of the last response when that arrived.
        self._behind_s = 0.0

    def __enter__(self) -> None:
        """Use the subscription until the end of the block, and never afterwards."""

    def __exit__(self, *_error: object) -> None:
        self.close()
        # Both lead back here, the timeout through its task's error.  Only the collector would free such a cycle.
        del self._node_loop, self._wait

    async def next_response(self) -> Any:
        """The next response of this node or another one; errors as :meth:`ReadsInTurn.ask`."""
        # Not before the late response is delivered, so that a caller who begins again makes progress.
        if self._behind_s >= self._route.timeout_s:
            raise self._too_slow()
        while True:
            if self.address:
                self._route.choose(self.address)
            _, response = await self._nodes.reads.run(self._node_loop.first_answer())
            if response is not EOF:
                return response
            self.close()

    def heard(self, response: Any, *, is_partial: bool) -> None:
        """Begin the timeout at the time when a response was current.  An update in parts is judged by its last one."""
        now_s = self._loop.time()
        current_s = now_s if is_partial else self._lag.as_of(response, now_s)
        self._behind_s = now_s - current_s
        self._route.heard(current_s)
        if self._lag.needs_probe:
            self._probe_if_due(self.address)

    def postpone(self, absent_s: float) -> None:
        """See :meth:`ReadRoute.postpone`."""
        if absent_s > 0:
            self._route.postpone(absent_s)
            self._lag.postpone(absent_s)

    def close(self) -> None:
        """End the stream; the next response comes from the next node on the route."""
        if self._stream is not None:
            self._stream.cancel()
        if self._probing is not None:
            self._probing.cancel()
        self._stream = None
        self._probing = None
        self.address = ""

    async def _attempt(self, address: str) -> Any:
        """The next response of this node, at which a stream is opened if need be; UnservedError if it is left."""
        is_first = address != self.address
        probe_at_s = self._route.probe_at_s(self._loop.time(), HEARTBEAT_S, is_first=is_first)
        if probe_at_s >= self._route.deadline_s:
            self._node_loop.enforce_deadline()
        probe_timer = self._loop.call_at(probe_at_s, self._on_quiet, address, probe_at_s)
        try:
            async with asyncio.timeout(None) as self._wait:
                if self._follows_leader:
                    self._guards.append(self._loop.call_later(_LOOK_S, self._look_for_leader))
                return await (self._begin(address) if is_first else self._read())
        except TimeoutError:
            self.close()
            raise UnservedError("it hangs") from None
        except BaseException:
            self.close()
            raise
        finally:
            probe_timer.cancel()
            while self._guards:
                self._guards.pop().cancel()

    async def _begin(self, address: str) -> Any:
        self.close()
        if self._has_tried:
            await pause()  # the subscribers of a node that has failed should not all arrive at once
        self._has_tried = True
        self._stream = await self._open_at(address)
        response = await self._read()
        if not await confirm_cluster(address, self._nodes.addresses, self._nodes.channels):
            raise UnservedError("it belongs to another cluster")
        self.address = address
        return response

    async def _read(self) -> Any:
        self._guards.append(self._loop.call_later(SILENCE_S, self._end_attempt))
        return await self._stream.read()

    def _end_attempt(self) -> None:
        """Leave the present node.  An expired timeout interrupts the read without cancelling the subscriber's task."""
        if not self._wait.expired():
            self._wait.reschedule(self._loop.time())

    def _look_for_leader(self) -> None:
        if self._route.has_new_leader():
            self._end_attempt()
        else:
            self._guards.append(self._loop.call_later(_LOOK_S, self._look_for_leader))

    async def _timeout_error(self, nodes: KnownNodes, route: ReadRoute) -> NoLeaderError:
        if self._behind_s >= route.quiet_s(HEARTBEAT_S):
            return self._too_slow()
        return await error_after_timeout(nodes, route, _GIVEN_UP.format(route.timeout_s))

    def _too_slow(self) -> NoLeaderError:
        given_up = _GIVEN_UP.format(self._route.timeout_s)
        return NoLeaderError(f"{given_up}it has fallen behind the cluster: the link or the node is too slow")

    # --- probes ----------------------------------------------------------------------------

    def _on_quiet(self, address: str, due_s: float) -> None:
        self.postpone(self._loop.time() - due_s)  # a timer is late if this process has stood still
        self._node_loop.enforce_deadline()
        self._guards.append(self._loop.create_task(self._hear_witness(address, self._probe_if_due(address))))

    def _probe_if_due(self, address: str) -> asyncio.Task[str]:
        """A new probe, unless the last one is in flight or recent."""
        now_s = self._loop.time()
        if self._probing is None or (self._probing.done() and now_s >= self._next_probe_s):
            self._next_probe_s = now_s + self._route.quiet_s(HEARTBEAT_S) / 2
            self._lag.probe_began(now_s, self._route.timeout_s)
            self._probing = self._loop.create_task(self._probe(self._route.for_probe(address, now_s)))
        return self._probing

    async def _probe(self, route: ReadRoute) -> str:
        node_loop = NodeLoop(self._nodes, route, self._read_at, route.patience_s)
        try:
            witness, position = await self._nodes.reads.run(node_loop.first_answer())
        except MatchEngineError:
            return ""  # the stream's own deadline ends the wait
        self._lag.probe_answered(position)
        return witness

    async def _hear_witness(self, address: str, probing: asyncio.Task[str]) -> None:
        # The next response ends this task, but the responses after it need the probe's answer.
        witness = await asyncio.shield(probing)
        if not witness:
            return
        now_s = self._loop.time()
        is_kept = self._route.vouched(address, witness, now_s, SILENCE_S)
        self._node_loop.enforce_deadline()
        if is_kept:
            due_s = now_s + self._route.quiet_s(HEARTBEAT_S)
            self._guards.append(self._loop.call_at(due_s, self._on_quiet, address, due_s))
        else:
            self._end_attempt()

    async def _read_at(self, address: str) -> int:
        return await self._lag.read(stub_on(self._nodes.channels.get(address), MarketDataStub), SILENCE_S)
