"""Makes the voters take long snapshots one at a time, and not while they lead.

During a snapshot, a node applies nothing and answers its peers late, because the snapshot holds the interpreter lock.
As long as this affects only one follower at a time, the cluster is not slowed down.

Rules of this file.  A voter claims the turn before its final check with the others, so two voters that can reach each
other never both get the turn.  It then announces the turn, so that its silence is not mistaken for a failure.  Every
wait has a timeout, after which the snapshot is taken anyway: only latency depends on the turns.  Each timeout grows
with the round trips that its step needs, so that a distant voter does not look like a slow one.
"""

import asyncio
import logging
import math
import time
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Final, Protocol

from matchengine.errors import MatchEngineError, NothingNewError, StoppedError, UnstorableStateError
from matchengine.replication.host.peer_calls import LocalMember
from matchengine.replication.host.successors import catch_up_timeout_s
from matchengine.replication.raft.nearness import Contender, choose_successor
from matchengine.replication.raft.types import Index, Server
from matchengine.replication.replica.snapshot_policy import (
    DEFAULT_POLICY,
    LONG_PAUSE_S,
    SnapshotPolicy,
    stretched_policy,
)
from matchengine.v1.cluster_pb2 import SnapshotTurnRequest, SnapshotTurnResponse

logger = logging.getLogger(__name__)

#: Asks a voter with a timeout in seconds; returns None if it does not answer, or its version has no turns.
type AskVoter = Callable[[Server, SnapshotTurnRequest, float], Awaitable[SnapshotTurnResponse | None]]

_POLL_S: Final = 0.25
#: The timeout for one step of a turn is twice the expected pause, and at least this long.
_MIN_STEP_S: Final = 5.0
#: A turn's length in steps: one to hand over, one to catch up, and the rest for the snapshot, which takes longer on a
#: busy computer.
_STEPS_PER_TURN: Final = 6
#: A former leader stays responsive for this time, so that it can redirect its clients.
_REDIRECT_S: Final = 0.5
#: Enough for two attempts to hand over, each with a new connection, a read of the successor, and an election.
_ROUND_TRIPS_PER_STEP: Final = 24


class SnapshottingMember(LocalMember, Protocol):
    """What :class:`SnapshotTurns` needs from its :class:`~host.group.Group`."""

    def now_ns(self) -> int:
        """The stamp for an entry; 0 while the node's clock is not confirmed."""
        ...

    async def snapshot(self) -> Index:
        """Take a snapshot now."""
        ...


class _OtherVoters:
    """The voters that take part in one turn.  A voter that fails to answer within ``timeout_s`` is not asked again."""

    def __init__(self, servers: list[Server], ask: AskVoter, timeout_s: float) -> None:
        self._all = servers
        self._answering = servers
        self._ask = ask
        self._timeout_s = timeout_s

    def forget_failures(self) -> None:
        self._answering = self._all

    async def ask(self, request: SnapshotTurnRequest) -> dict[Server, SnapshotTurnResponse]:
        servers = self._answering
        responses = await asyncio.gather(*(self._ask(server, request, self._timeout_s) for server in servers))
        answered = {server: each for server, each in zip(servers, responses, strict=True) if each is not None}
        self._answering = list(answered)
        return answered


class SnapshotTurns:
    """The turns of ``node``, whose next snapshot will pause it for about ``expected_pause_s()``."""

    def __init__(self, node: SnapshottingMember, expected_pause_s: Callable[[], float], ask: AskVoter) -> None:
        self._node = node
        self._expected_pause_s = expected_pause_s
        self._ask = ask
        self._is_due = asyncio.Event()
        #: The applied index at which the long snapshot became due, which is the node's place in the queue; or 0.
        self._due_index: Index = 0
        self._has_claimed = False
        self._step_s = _MIN_STEP_S
        #: After a turn, replaces the default policy so that the next long snapshot is postponed.
        self._stretched: SnapshotPolicy | None = None
        #: The voter that last announced a turn, and when that turn ends on the monotonic clock.
        self._announced_address = ""
        self._announced_until_s = 0.0

    @property
    def snapshotting_voter(self) -> str:
        """The address of another voter that has the turn, or ``""``."""
        return self._announced_address if time.monotonic() < self._announced_until_s else ""

    @property
    def _longest_round_trip_s(self) -> float:
        return max(self._node.round_trips_s.values(), default=0.0)

    def may_snapshot(self, entries: int, size_bytes: int) -> bool:
        """See :class:`contracts.backend.Listener`."""
        policy = self._stretched
        is_postponed = policy is not None and entries < policy.entries and size_bytes < policy.bytes
        if is_postponed or self._due_index:
            return False
        self._stretched = None
        pause_s = self._expected_pause_s()
        if pause_s < LONG_PAUSE_S:
            return True
        self._step_s = max(_MIN_STEP_S, 2 * pause_s) + _ROUND_TRIPS_PER_STEP * self._longest_round_trip_s
        self._due_index = self._node.applied
        self._is_due.set()
        return False

    async def answer(self, request: SnapshotTurnRequest) -> SnapshotTurnResponse:
        """Note what another voter announces, and return this node's place in the queue."""
        if request.turn_s or request.address == self._announced_address:
            self._announced_address = request.address
            self._announced_until_s = time.monotonic() + request.turn_s
        can_lead = request.needs_successor and bool(self._node.now_ns()) and await self._is_caught_up()
        status = await self._node.status()
        return SnapshotTurnResponse(
            due_index=self._due_index,
            has_claimed=self._has_claimed,
            can_lead=can_lead,
            snapshot_index=status.snapshot_index,
        )

    async def keep_taking(self) -> None:
        """Take a turn whenever a long snapshot is due, until cancelled."""
        while await self._is_due.wait():
            self._is_due.clear()
            with suppress(MatchEngineError):  # the backend is too busy for a status, and the snapshot stays due
                await self._take_turn()
            self._due_index = 0
            self._has_claimed = False

    async def _take_turn(self) -> None:
        node = self._node
        configuration = (await node.status()).configuration
        voters = configuration.voters()
        servers = [each for each in configuration.servers if each.id in voters and each.id != node.config.id]
        if not servers or node.config.id not in voters:
            await self._snapshot()
            return
        others = _OtherVoters(servers, self._ask, self._step_s)
        turn_s = _STEPS_PER_TURN * self._step_s
        await self._within(len(voters) * turn_s, self._claim(others), "its turn")
        self._has_claimed = True
        if (await node.status()).snapshot_index >= self._due_index:
            return  # an operator has asked for a snapshot meanwhile, or the leader has sent one
        await others.ask(SnapshotTurnRequest(address=node.config.address, turn_s=math.ceil(turn_s)))
        await self._within(self._step_s, self._hand_over(others), "another voter to lead")
        await self._snapshot()
        # The next voter may need this one as its successor, or for the majority.
        await self._within(self._step_s, self._catch_up(), "the entries that it has missed")
        await others.ask(SnapshotTurnRequest(address=node.config.address, turn_s=0))
        if node.config.snapshots is DEFAULT_POLICY:
            self._stretched = stretched_policy(self._expected_pause_s())

    async def _within(self, timeout_s: float, step: Awaitable[None], awaited: str) -> None:
        try:
            async with asyncio.timeout(timeout_s):
                await step
        except TimeoutError:
            logger.warning(
                "a long snapshot may delay clients: node %(node)s has waited %(seconds).0f s for %(awaited)s in vain",
                {"node": self._node.config.id, "seconds": timeout_s, "awaited": awaited},
            )

    async def _claim(self, others: _OtherVoters) -> None:
        while True:
            # Only the first voter in the queue claims the turn.  Otherwise the waiting voters would block each other.
            self._has_claimed = await self._is_next(others)
            if self._has_claimed and await self._is_next(others):
                return
            self._has_claimed = False
            await asyncio.sleep(_POLL_S)

    async def _is_next(self, others: _OtherVoters) -> bool:
        if self.snapshotting_voter:
            others.forget_failures()  # that voter may have been silent because its snapshot had just begun
            return False
        own_place = (self._due_index, self._node.config.id)
        for server, response in (await others.ask(SnapshotTurnRequest())).items():
            is_ahead = response.due_index > 0 and (response.due_index, server.id) < own_place
            if is_ahead or response.has_claimed:
                return False
        return not self.snapshotting_voter

    async def _hand_over(self, others: _OtherVoters) -> None:
        node = self._node
        loop = asyncio.get_running_loop()
        patience_ends_s = loop.time() + self._step_s / 2
        while node.is_leader and (responses := await others.ask(SnapshotTurnRequest(needs_successor=True))):
            ready = {server.id: each.snapshot_index for server, each in responses.items() if each.can_lead}
            # Leadership would stay at a distant site once it moved there, so a nearby voter gets time to catch up.
            is_patient = loop.time() < patience_ends_s
            contenders = [
                Contender(
                    server.id,
                    is_up_to_date=server.id in ready or is_patient,
                    round_trip_s=node.round_trips_s.get(server.id, math.inf),
                    # The voter with the newest snapshot can lead longest before it needs a turn itself.
                    merit=ready.get(server.id, -1),
                )
                for server in responses
            ]
            if (successor := choose_successor(contenders)) in ready:
                fields = {"node": node.config.id, "successor": successor}
                logger.info("node %(node)s hands over to %(successor)s before a long snapshot", fields)
                with suppress(MatchEngineError):  # tried again while this node leads
                    await node.transfer_leadership(successor)
            await asyncio.sleep(_REDIRECT_S)

    async def _snapshot(self) -> None:
        try:
            await self._node.snapshot()
        except NothingNewError, StoppedError, UnstorableStateError:
            pass  # the backend logs an unstorable state
        except MatchEngineError as error:
            logger.warning("the snapshot failed: %(error)s", {"error": error})

    async def _catch_up(self) -> None:
        while not await self._is_caught_up():  # noqa: ASYNC110 - a probe
            await asyncio.sleep(_POLL_S)

    async def _is_caught_up(self) -> bool:
        """Whether this node can apply all committed entries within an election timeout, plus network round trips."""
        try:
            async with asyncio.timeout(catch_up_timeout_s(self._node)):
                await self._node.read_index()
        except TimeoutError, MatchEngineError:
            return False
        return True
