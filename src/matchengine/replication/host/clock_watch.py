"""Compares a node's clock with those of the voters, and keeps a wrong one from stamping entries.

Rules of this file.  Every timestamp is checked against the last comparison.  Followers compare their clocks too, so
that a new leader need not wait.  While a leader's clock is unconfirmed, its proposals are queued in order, until the
clock is confirmed or another node leads.
"""

import asyncio
import contextlib
import logging
import time
from collections import deque
from collections.abc import Callable, Mapping
from typing import Final

import grpc

from matchengine.errors import BusyError, MatchEngineError, NotLeaderError
from matchengine.replication.contracts.backend import Done, Failure
from matchengine.replication.host.peer_calls import LocalMember, is_from
from matchengine.replication.host.successors import find_successor
from matchengine.replication.raft.types import Server, ServerId
from matchengine.replication.replica.clock_comparison import (
    ClockReading,
    Comparison,
    compare_clocks,
    is_wrong,
    offset_text,
)
from matchengine.replication.sessions import SessionMachine
from matchengine.util.work_in_flight import as_completed
from matchengine.v1.cluster_pb2 import Checksum, ReadClockRequest
from matchengine.v1.cluster_pb2_grpc import PeerStub

logger = logging.getLogger(__name__)

#: The time between comparisons: normally, until the first one has succeeded, and while a leader's proposals wait.
_INTERVAL_S, _FIRST_S, _RETRY_S = 5.0, 1.0, 0.1
#: The timeout for reading a voter's clock.
_ASK_S: Final = 3.0
#: How long a comparison stays valid.  A longer gap means that the process was suspended, or that its monotonic clock
#: jumped together with the wall clock.
_VALID_NS: Final = 15_000_000_000
#: The maximum number of queued proposals, which equals a backend's own limit.
_MAX_WAITING: Final = 65_536
#: The latest time that an entry can have.
_NEVER_NS: Final = 2**63 - 1

#: The checksums that each voter has sent with its time.
type _Told = dict[ServerId, Mapping[str, Checksum]]


class ClockWatch:
    """The clock of ``node``.  After each round, ``on_checksums`` gets the voters' checksums and their number."""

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
        """The computer's wall clock, whether or not it is correct."""
        return time.time_ns()

    def stamp_ns(self) -> int:
        """The timestamp for an entry, or 0 if the clock is not confirmed."""
        now_ns, steady_ns, found = self.read_ns(), time.monotonic_ns(), self._comparison
        if found is None or steady_ns > self._valid_until_ns or is_wrong(now_ns - steady_ns - found.base_ns):
            return 0
        return now_ns

    def deadlines_in_log(self, deadlines_ns: list[int]) -> list[int]:
        """Convert wall-clock deadlines to log time: for each, the latest timestamp that still meets it."""
        return deadlines_ns

    def overdue_before_ns(self) -> int:
        """The log time before which a deadline from :meth:`deadlines_in_log` may have passed."""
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
        """Check the clock at once, so that a leader with a wrong clock hands over before any client has to wait."""
        self._doubt.set()
        while self._waiting and not leading:
            self._waiting.popleft()[1](Failure(NotLeaderError()))

    async def settle_doubts(self) -> None:
        """Confirm the clock or hand over whenever a leader has reason to doubt it, until cancelled."""
        while await self._doubt.wait():
            self._doubt.clear()
            await self._settle()

    async def _settle(self) -> None:
        """Compare clocks and try to hand over, until this leader's clock is confirmed or another node leads."""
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
        untried = list(self._comparison.right_voters if self._comparison else ())
        while untried and self._must_give_way:
            voter = untried[0]  # any voter with a right clock is better than this leader
            with contextlib.suppress(MatchEngineError):  # try the next voter, or retry in the next round
                voter = await find_successor(self._node, untried) or voter
                if self._must_give_way:
                    await self._node.transfer_leadership(voter)
            untried.remove(voter)

    @property
    def _must_give_way(self) -> bool:
        return self._node.is_leader and not self.stamp_ns()

    # --- comparing -------------------------------------------------------------------------

    async def keep_comparing(self) -> None:
        """Compare the clocks periodically, until cancelled."""
        while True:
            await self._compare(is_urgent=False)
            self._doubt.set()
            await asyncio.sleep(_INTERVAL_S if self._comparison else _FIRST_S)

    async def _compare(self, *, is_urgent: bool) -> None:
        """Read the voters' clocks, and adopt the result of the comparison."""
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
            for answered in as_completed(asking):
                await answered
                if is_urgent and (found := self._judge(voters, answers)) and found.has_majority:
                    break  # a voter that hangs must not delay a new leader
        finally:
            for task in asking:
                task.cancel()
        found, steady_ns = self._judge(voters, answers), time.monotonic_ns()
        # If too few voters answer, a confirmed clock stays confirmed for as long as it runs steadily.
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
            is_go_program = error.code() is grpc.StatusCode.UNIMPLEMENTED
            # HashiCorp Raft's process still votes while its node hangs.  A node that has led throughout the timeout
            # still has a majority, so it counts such a voter as present, but without a time.
            hangs = error.code() is grpc.StatusCode.DEADLINE_EXCEEDED and is_urgent and self._node.is_leader
            if is_go_program or (hangs and not is_wrong(self.offset_ns or 0)):
                answers[server.id] = None
        else:
            # Another node may have taken over the voter's former IP address.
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
        """See :class:`ClockWatch`.  Deadlines are in real time and stamps are not, so each is judged on arrival."""
        now_ns = time.time_ns()
        return [_NEVER_NS if now_ns <= deadline_ns else 1 for deadline_ns in deadlines_ns]

    def overdue_before_ns(self) -> int:
        """See :class:`ClockWatch`.  The log does not have the real deadlines, so any of them may have passed."""
        return _NEVER_NS + 1

    async def keep_comparing(self) -> None:
        """See :class:`ClockWatch`."""
