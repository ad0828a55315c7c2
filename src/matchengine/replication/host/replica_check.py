"""Compares this replica with the voters' replicas, logs differences, and stops a replica that a majority outvotes.

Members exchange their recent checksums whenever they compare their clocks.  The checksum of the responses is cheap at
any state size and load, but misses differences that never show in a response.  The state hash misses nothing, but it
pauses the machine, and can only be compared at the same index.  So a node computes it automatically only if the state
is small and no entries are arriving.

Rules of this file.  A node stops only if it has sessions, and is outvoted by a majority of all voters.
Only voters that run the same version and have answered in the same round count towards that majority.  So a majority is
still running after the node stops.
"""

import asyncio
import contextlib
import logging
from collections.abc import Callable, Mapping
from functools import cached_property
from typing import Final

from matchengine.errors import DivergedError
from matchengine.replication.contracts.state_machine import begin_state_hash, bytes_to_copy
from matchengine.replication.host.diverged_mark import mark_diverged
from matchengine.replication.host.measurements import Measurements, keep_recent
from matchengine.replication.host.outvoting import Checksums, Point, Verdict, differences, outvoted
from matchengine.replication.host.peer_calls import LocalMember
from matchengine.replication.host.program_digest import program_digest
from matchengine.replication.host.snapshot_pause import expected_pause_s
from matchengine.replication.raft.types import Index, ServerId
from matchengine.replication.replica.snapshot_policy import LONG_PAUSE_S
from matchengine.replication.sessions import SessionMachine
from matchengine.v1.cluster_pb2 import Checksum

logger = logging.getLogger(__name__)

#: The state is hashed after this many seconds without an entry.
_QUIET_S: Final = 5.0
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
    """Compares the replica of ``group``, which ``stop(error)`` stops.  All methods run on the group's event loop."""

    def __init__(self, group: LocalMember, measurements: Measurements, stop: Callable[[DivergedError], None]) -> None:
        self._group = group
        self._measurements = measurements
        self._stop = stop
        #: The members and kinds of checksum for which the last comparison has found a difference.
        self._differing: set[tuple[ServerId, str]] = set()

    @property
    def checksums(self) -> dict[str, Checksum]:
        """This node's recent checksums by kind, as ``cluster.proto`` describes them."""
        machine = self._group.machine
        # Below the minimum level, equal states may have different hashes.
        is_replaying = isinstance(machine, SessionMachine) and not machine.levels.covers(machine.min_levels)
        state_hashes = {} if is_replaying else self._measurements.state_hashes
        return {"state": self._message(state_hashes), "results": self._message(self._measurements.answers.by_index)}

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

    async def keep_hashing(self) -> None:
        """Hash a small state whenever the node has become idle, until cancelled."""
        group = self._group
        tried_at = 0
        while True:
            applied = group.applied
            await asyncio.sleep(_QUIET_S)
            is_quiet = group.applied == applied and group.machine_is_readable
            if is_quiet and applied != tried_at:
                tried_at = applied
                with contextlib.suppress(Exception):  # the machine's own code may raise anything
                    await self._hash_if_small()

    async def _hash_if_small(self) -> None:
        group, machine = self._group, self._group.machine
        size = max(self._measurements.largest_snapshot_bytes, bytes_to_copy(machine))
        # The state may have grown a lot since the last snapshot, and all nodes would pause for it at the same time.
        is_small = size <= _MAX_STATE_BYTES and expected_pause_s(machine, self._measurements) < LONG_PAUSE_S
        if is_small and len((await group.status()).configuration.servers) > 1:
            self.note_state_hash(*await group.examine_copy(lambda: begin_state_hash(machine)))


def _by_point(messages: Mapping[str, Checksum]) -> Checksums:
    found: dict[Point, bytes] = {}
    for kind, message in messages.items():
        if message.at:
            values = {**message.earlier, message.at: message.value}
            found |= {Point(at, kind): value for at, value in values.items()}
    return found
