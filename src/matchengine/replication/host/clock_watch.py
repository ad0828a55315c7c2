"""Compares a node's clock with those of the voters, and keeps a wrong one from stamping entries.

Rules of this file.  Every stamp is checked against the last comparison.  Followers compare as well, so a new leader
need not wait.  What a leader proposes without a confirmed clock waits, in its order, until the clock is confirmed or
another node leads.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import time
from collections import deque
from collections.abc import Callable, Mapping
from typing import Final, TypeAlias

import grpc

from matchengine.errors import BusyError, MatchEngineError, NotLeaderError
from matchengine.replication.contracts.backend import Done, Failure
from matchengine.replication.host.peer_calls import LocalMember, is_from
from matchengine.replication.raft.types import Server, ServerId
from matchengine.replication.replica.clock_comparison import (
    ClockReading,
    Comparison,
    compare_clocks,
    is_wrong,
    offset_text,
)
from matchengine.replication.sessions import SessionMachine
from matchengine.v1.cluster_pb2 import Checksum, ReadClockRequest
from matchengine.v1.cluster_pb2_grpc import PeerStub

logger = logging.getLogger(__name__)

#: The pause between two comparisons; that of a node without one; that of a leader whose proposals wait.
_INTERVAL_S, _FIRST_S, _RETRY_S = 5.0, 1.0, 0.1
#: Time limit for a voter to tell its time.
_ASK_S: Final = 3.0
#: A node that has not asked for so long was paused, or its steady clock has jumped with the other one.
_VALID_NS: Final = 15_000_000_000
#: As many as a backend takes.
_MAX_WAITING: Final = 65_536
#: The latest time that an entry can have.
_NEVER_NS: Final = 2**63 - 1

#: The checksums that each voter has sent with its time.
_Told: TypeAlias = dict[ServerId, Mapping[str, Checksum]]


class ClockWatch:
    """The clock of ``node``; ``on_checksums`` gets the checksums of each round, and the number of voters."""

    def __init__(self, node: LocalMember, on_checksums: Callable[[_Told, int], None]) -> None:
        self._node = node
        self._on_checksums = on_checksums
        self._comparison: Comparison | None = None
        self._valid_until_ns = 0
        self._waiting: deque[tuple[Callable[[], None], Done]] = deque()
        #: Set when this node may be a leader whose clock is not confirmed.
        self._doubt = asyncio.Event()
        self._was_wrong = False

    def read_ns(self) -> int:
        """The machine's wall clock, right or wrong."""
        return time.time_ns()

    def stamp_ns(self) -> int:
        """The time for an entry; 0, which stands for none, unless the clock is confirmed."""
        now_ns, steady_ns, found = self.read_ns(), time.monotonic_ns(), self._comparison
        if found is None or steady_ns > self._valid_until_ns or is_wrong(now_ns - steady_ns - found.base_ns):
            return 0
        return now_ns

    def deadlines_in_log(self, deadlines_ns: list[int]) -> list[int]:
        """The latest stamps with which commands meet deadlines of the machine's clock."""
        return deadlines_ns

    def overdue_before_ns(self) -> int:
        """A command may be past its deadline if :meth:`deadlines_in_log` has made that earlier than this time."""
        return self.read_ns()

    @property
    def offset_ns(self) -> int | None:
        """How far the clock is ahead of the cluster's time; None before the first comparison."""
        return None if self._comparison is None else self._own_base_ns() - self._comparison.base_ns

    def _own_base_ns(self) -> int:
        return self.read_ns() - time.monotonic_ns()

    # --- proposals -------------------------------------------------------------------------

    @property
    def must_wait(self) -> bool:
        """Whether a proposal cannot go to the backend now."""
        return bool(self._waiting) or not self.stamp_ns()

    def hold(self, propose: Callable[[], None], done: Done) -> None:
        """Leader only: call ``propose()`` when the clock is confirmed, or ``done`` with a refusal."""
        if len(self._waiting) >= _MAX_WAITING:
            done(Failure(BusyError(f"{_MAX_WAITING} proposals wait until the voters have confirmed this node's clock")))
            return
        self._waiting.append((propose, done))
        self._doubt.set()

    def leadership_changed(self, leading: bool) -> None:
        """Act at once: a leader with a wrong clock gives way before a client has to wait for it."""
        self._doubt.set()
        while self._waiting and not leading:
            self._waiting.popleft()[1](Failure(NotLeaderError()))

    async def settle_doubts(self) -> None:
        """Runs beside the node, until cancelled."""
        while await self._doubt.wait():
            self._doubt.clear()
            await self._settle()

    async def _settle(self) -> None:
        """Until this leader's clock is confirmed, or another node leads."""
        if self._was_wrong:
            await self._give_way()
        while self._node.is_leader and self.must_wait:
            await self._compare(is_urgent=True)
            while self._waiting and self.stamp_ns():
                self._waiting.popleft()[0]()
            await self._give_way()
            if self.must_wait:
                await asyncio.sleep(_RETRY_S)

    async def _give_way(self) -> None:
        for voter in self._comparison.right_voters if self._comparison else ():
            if self._node.is_leader and not self.stamp_ns():
                with contextlib.suppress(MatchEngineError):  # the next voter, or the next turn
                    await self._node.transfer_leadership(voter)

    # --- comparing -------------------------------------------------------------------------

    async def keep_comparing(self) -> None:
        """Runs beside the node, until cancelled."""
        while True:
            await self._compare(is_urgent=False)
            self._doubt.set()
            await asyncio.sleep(_INTERVAL_S if self._comparison else _FIRST_S)

    async def _compare(self, *, is_urgent: bool) -> None:
        """Ask the voters, and put the result in force."""
        try:
            configuration = (await self._node.status()).configuration
        except MatchEngineError:
            return
        own_id, voters = self._node.config.id, configuration.voters()
        answers: dict[ServerId, ClockReading | None] = {}
        checksums: _Told = {}
        others = [server for server in configuration.servers if server.id in voters and server.id != own_id]
        asking = [asyncio.create_task(self._ask(server, answers, checksums, is_urgent)) for server in others]
        try:
            for answered in asyncio.as_completed(asking):
                await answered
                if is_urgent and (found := self._judge(voters, answers)) and found.has_majority:
                    break  # a voter that hangs must not delay a new leader
        finally:
            for task in asking:
                task.cancel()
        found, steady_ns = self._judge(voters, answers), time.monotonic_ns()
        # While the voters are silent, a clock that has run steadily since it was confirmed stays so.
        if found is not None or steady_ns <= self._valid_until_ns:
            self._valid_until_ns = steady_ns + _VALID_NS
        if found is not None:
            self._log(self._own_base_ns() - found.base_ns, found.base_ns - (self._comparison or found).base_ns)
            self._comparison = found
        self._on_checksums(checksums, len(voters))

    async def _ask(
        self, server: Server, answers: dict[ServerId, ClockReading | None], checksums: _Told, is_urgent: bool
    ) -> None:
        channel = self._node.links.to(server).urgent
        asked_ns = time.monotonic_ns()
        try:
            told = await PeerStub(channel).ReadClock(ReadClockRequest(), timeout=_ASK_S)
        except grpc.aio.AioRpcError as error:
            is_older = error.code() is grpc.StatusCode.UNIMPLEMENTED  # or one of HashiCorp's own
            # Having led all this time, the node has a majority: HashiCorp Raft votes also for a node that hangs.
            hangs = error.code() is grpc.StatusCode.DEADLINE_EXCEEDED and is_urgent and self._node.is_leader
            if is_older or (hangs and not is_wrong(self.offset_ns or 0)):
                answers[server.id] = None
        else:
            # Another node may have taken its former IP address.
            if is_from(told, server, self._node.cluster_id):
                answers[server.id] = ClockReading(told.time_ns, asked_ns, time.monotonic_ns())
                checksums[server.id] = told.checksums

    def _judge(
        self, voters: tuple[ServerId, ...], answers: Mapping[ServerId, ClockReading | None]
    ) -> Comparison | None:
        machine = self._node.machine
        log_base_ns = (machine.time if isinstance(machine, SessionMachine) else 0) - time.monotonic_ns()
        return compare_clocks(self._node.config.id, self._own_base_ns(), voters, answers, log_base_ns)

    def _log(self, offset_ns: int, jump_ns: int) -> None:
        fields = {"node": self._node.config.id, "offset": offset_text(offset_ns), "seconds": jump_ns / 1e9}
        if is_wrong(offset_ns) and not self._was_wrong:
            logger.error("the clock of node %(node)s is %(offset)s; the node does not lead until it is set", fields)
        elif self._was_wrong and not is_wrong(offset_ns):
            logger.info("the clock of node %(node)s agrees with the cluster's time again", fields)
        elif is_wrong(jump_ns) and not self._was_wrong:
            text = "the clock of node %(node)s has jumped by %(seconds)+.1f s, and no majority contradicts it"
            logger.warning(text, fields)
        self._was_wrong = is_wrong(offset_ns)


class GivenClock(ClockWatch):
    """Stamps entries with the time of ``now_ns``.  The node is the only voter, so no other clock has to agree."""

    def __init__(
        self, node: LocalMember, on_checksums: Callable[[_Told, int], None], now_ns: Callable[[], int]
    ) -> None:
        super().__init__(node, on_checksums)
        self._now_ns = now_ns

    def read_ns(self) -> int:
        """See :class:`ClockWatch`."""
        return self._now_ns()

    def stamp_ns(self) -> int:
        """See :class:`ClockWatch`."""
        return self._now_ns()

    def deadlines_in_log(self, deadlines_ns: list[int]) -> list[int]:
        """See :class:`ClockWatch`.  A window is real time, which stamps do not show, so it is judged on arrival."""
        now_ns = time.time_ns()
        return [_NEVER_NS if now_ns <= deadline_ns else 1 for deadline_ns in deadlines_ns]

    def overdue_before_ns(self) -> int:
        """See :class:`ClockWatch`.  The log does not show when a window ends, so any of them may have ended."""
        return _NEVER_NS + 1

    async def keep_comparing(self) -> None:
        """See :class:`ClockWatch`."""
