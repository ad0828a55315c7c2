"""Compares this replica with the voters' replicas, logs differences, and stops a replica that a majority outvotes.

Members exchange their recent checksums whenever they compare their clocks.  The checksum of the responses is cheap at
any state size and load, but misses differences that never show in a response.  The state hash misses nothing, but it
pauses the machine, and can only be compared at the same index.  So a node computes it automatically only if the state
is small: after the first entry of each period of log time, which is the same entry on all nodes, and when entries have
ceased, because the log's time then stands still.

Rules of this file.  A node stops only if it has sessions, and is outvoted by a majority of all voters.
Only voters that run the same version and have answered in the same round count towards that majority.  So a majority is
still running after the node stops.
"""

import asyncio
import contextlib
import logging
import time
from collections.abc import Callable, Mapping
from functools import cached_property
from typing import Final

from matchengine.errors import DivergedError, MatchEngineError
from matchengine.replication.contracts.state_machine import begin_state_hash, bytes_to_copy
from matchengine.replication.host.diverged_mark import mark_diverged
from matchengine.replication.host.measurements import Measurements, keep_recent
from matchengine.replication.host.outvoting import Checksums, Point, Verdict, differences, outvoted
from matchengine.replication.host.peer_calls import LocalMember
from matchengine.replication.host.program_digest import program_digest
from matchengine.replication.host.snapshot_pause import expected_pause_s
from matchengine.replication.machines.sizes import estimate_values
from matchengine.replication.raft.types import Index, ServerId
from matchengine.replication.replica.snapshot_policy import LONG_PAUSE_S
from matchengine.replication.sessions import SessionMachine
from matchengine.v1.cluster_pb2 import Checksum

logger = logging.getLogger(__name__)

#: The time between two hashes.  All nodes need the same value, or they would hash after different entries.
_PERIOD_S: Final = 5.0
#: Hashing so many values takes about 50 ms.  Between two entries it keeps the node's thread from sending heartbeats.
_MAX_VALUES_UNDER_LOAD: Final = 50_000
#: The share of its time that a node spends on hashes at most.  A replay passes many periods in a second.
_MAX_SHARE: Final = 0.02
#: The largest state that is hashed without an operator's command.
_MAX_STATE_BYTES: Final = 4 * 1024 * 1024
_DIFFERENCES: Final = {
    "results": "gave different answers in the minute up to entry %(at)d",
    "state": "have different states at entry %(at)d",
}
_REMEDY: Final = (
    "Either the state machine is not deterministic, or the nodes run different versions of it. Keep their directories, "
    "and compare all nodes with `matchengine cluster status` (docs/guides/monitoring.md, Replicas that differ)"
)


class ReplicaCheck:
    """Compares the replica of ``group``, which ``stop(error)`` stops.  All methods run on the group's event loop.

    ``on_hash(index, digest)`` gets each hash of a small state.  Without it, a node that is alone computes none.
    """

    def __init__(
        self,
        group: LocalMember,
        measurements: Measurements,
        stop: Callable[[DivergedError], None],
        on_hash: Callable[[Index, bytes], None] | None = None,
    ) -> None:
        self._group = group
        self._measurements = measurements
        self._stop = stop
        self._on_hash = on_hash
        self._needs_hashes = False
        #: The period of log time of the last entry.
        self._period = 0
        #: The monotonic time before which no hash begins under load.
        self._rests_until_s = 0.0
        #: The hashes that have begun under load: each has its index, and the function that finishes it.
        self._begun: asyncio.Queue[tuple[Index, Callable[[], bytes]]] = asyncio.Queue(1)
        #: The members and kinds of checksum for which the last comparison has found a difference.
        self._differing: set[tuple[ServerId, str]] = set()

    @property
    def checksums(self) -> dict[str, Checksum]:
        """This node's recent checksums by kind, as ``cluster.proto`` describes them."""
        state_hashes = self._measurements.state_hashes if self._are_hashes_comparable else {}
        return {"state": self._message(state_hashes), "results": self._message(self._measurements.answers.by_index)}

    @property
    def _are_hashes_comparable(self) -> bool:
        """Below the minimum level, equal states may have different hashes."""
        machine = self._group.machine
        return not isinstance(machine, SessionMachine) or machine.levels.covers(machine.min_levels)

    def _message(self, values: Mapping[int, bytes]) -> Checksum:
        earlier = dict(values)
        at = max(earlier, default=0)
        value = earlier.pop(at, b"")
        return Checksum(at=at, value=value, earlier=earlier, program=self._program)

    @cached_property
    def _program(self) -> bytes:
        machine = self._group.machine
        return program_digest(machine) if isinstance(machine, SessionMachine) else b""

    # --- comparing -------------------------------------------------------------------------

    def compare(self, told: Mapping[ServerId, Mapping[str, Checksum]], voter_count: int) -> None:
        """Compare this replica with what the other voters have ``told`` in one round."""
        own = _by_point(self.checksums)
        witnesses = {}
        for member, messages in told.items():
            theirs = _by_point(messages)
            self._log_differences(member, own, theirs)
            if all(message.program == self._program for message in messages.values()):
                witnesses[member] = theirs
        has_sessions = isinstance(self._group.machine, SessionMachine)
        if has_sessions and (verdict := outvoted(own, witnesses, voter_count)):
            # Write the mark first, because a stopping node releases its directory.  A leader does not transfer
            # leadership, because it might send its wrong state to bring the successor up to date.
            self._stop(mark_diverged(self._group.config, self._described(verdict)))

    def _log_differences(self, member: ServerId, own: Checksums, theirs: Checksums) -> None:
        """Log each kind of difference once, until the two are equal again."""
        differing = differences(own, theirs)
        for kind in sorted({point.kind for point in own.keys() & theirs.keys()}):
            at = next((point.at for point in differing if point.kind == kind), None)
            if at is None:
                self._differing.discard((member, kind))
            elif (member, kind) not in self._differing:
                self._differing.add((member, kind))
                text = f"replicas differ: nodes %(node)s and %(member)s {_DIFFERENCES[kind]}. {_REMEDY}"
                logger.error(text, {"node": self._group.config.id, "member": member, "at": at})

    def _described(self, verdict: Verdict) -> str:
        difference = _DIFFERENCES[verdict.point.kind] % {"at": verdict.point.at}
        nodes = f"node {self._group.config.id} and the voters {', '.join(verdict.majority)}"
        return f"this replica differs from a majority: {nodes} {difference}"

    # --- hashing ---------------------------------------------------------------------------

    def note_state_hash(self, index: Index, digest: bytes) -> None:
        """Record the state's hash at ``index`` for later comparisons; ``digest`` is empty if the machine has none."""
        if digest:
            keep_recent(self._measurements.state_hashes, index, digest)

    def executed(self, index: Index, time_ns: int) -> None:
        """Begin to hash a small state if the entry ``index``, with the log time ``time_ns``, has begun a period."""
        period = time_ns // round(_PERIOD_S * 1e9)
        if period == self._period:
            return
        self._period = period
        if not self._needs_hashes or self._begun.full() or time.monotonic() < self._rests_until_s:
            return
        began_s = time.thread_time()
        with contextlib.suppress(Exception):  # the machine's own code may raise anything
            if self._may_hash() and self._has_few_values():
                self._begun.put_nowait((index, begin_state_hash(self._group.machine)))
        self._rests_until_s = time.monotonic() + (time.thread_time() - began_s) / _MAX_SHARE

    async def keep_hashing(self) -> None:
        """Finish the hashes that have begun under load, and hash a small state that is idle, until cancelled."""
        group = self._group
        tried_at = 0
        while True:
            applied = group.applied
            with contextlib.suppress(MatchEngineError):  # the backend is busy, or stopping
                self._needs_hashes = self._on_hash is not None or len((await group.status()).configuration.servers) > 1
            with contextlib.suppress(Exception):  # the machine's own code may raise anything
                if begun := await self._next_begun():
                    index, finish = begun
                    self._note_own_hash(index, await asyncio.to_thread(finish))
                elif group.applied == applied != tried_at and group.machine_is_readable:
                    tried_at = applied
                    await self._hash_if_small()

    async def _next_begun(self) -> tuple[Index, Callable[[], bytes]] | None:
        """The next hash that begins under load; None if none does within a period."""
        try:
            return await asyncio.wait_for(self._begun.get(), _PERIOD_S)
        except TimeoutError:
            return None

    async def _hash_if_small(self) -> None:
        if self._needs_hashes and self._may_hash():
            self._note_own_hash(*await self._group.examine_copy(lambda: begin_state_hash(self._group.machine)))

    def _note_own_hash(self, index: Index, digest: bytes) -> None:
        self.note_state_hash(index, digest)
        if digest and self._on_hash is not None:
            self._on_hash(index, digest)

    def _may_hash(self) -> bool:
        machine = self._group.machine
        size = max(self._measurements.largest_snapshot_bytes, bytes_to_copy(machine))
        # The state may have grown a lot since the last snapshot, and all nodes would pause for it at the same time.
        is_small = size <= _MAX_STATE_BYTES and expected_pause_s(machine, self._measurements) < LONG_PAUSE_S
        return is_small and self._are_hashes_comparable

    def _has_few_values(self) -> bool:
        """Whether a :class:`matchengine.Machine` is quickly hashed; any other machine is judged by its bytes."""
        machine = self._group.machine
        if not isinstance(machine, SessionMachine) or machine.codec is None:
            return True
        return estimate_values(machine.inner) <= _MAX_VALUES_UNDER_LOAD


def _by_point(messages: Mapping[str, Checksum]) -> Checksums:
    found: dict[Point, bytes] = {}
    for kind, message in messages.items():
        if message.at:
            values = {**message.earlier, message.at: message.value}
            found |= {Point(at, kind): value for at, value in values.items()}
    return found
