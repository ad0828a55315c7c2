"""Compares this replica with those of the voters, and logs when they differ.

Members exchange two checksums whenever they compare their clocks.  That of the answers, which the metrics have too,
costs next to nothing at any size and under any load, but covers only whole minutes, and misses a difference that no
answer shows.  The state hash, which ``cluster status`` compares, misses nothing, but pauses the machine and needs equal
indexes.  So it is computed only for a small state, and while no commands arrive.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import Mapping
from typing import Final

from matchengine.replication.contracts.state_machine import begin_state_hash, bytes_to_copy
from matchengine.replication.host.measurements import Measurements
from matchengine.replication.host.peer_calls import LocalMember
from matchengine.replication.raft.types import ServerId
from matchengine.v1.cluster_pb2 import Checksum

logger = logging.getLogger(__name__)

#: The state is hashed after so many seconds without an entry.
_QUIET_S: Final = 5.0
#: The largest state that is hashed without an operator's command.
_MAX_STATE_BYTES: Final = 4 * 1024 * 1024
_DIFFERENCES: Final = {
    "answers": "gave different answers in minute %(at)d of the log's time",
    "state": "have different states at entry %(at)d",
}
_REMEDY: Final = (
    "Either the state machine is not deterministic, or the nodes run different versions of it. Keep their directories, "
    "and compare all nodes with `matchengine cluster status` (docs/guides/monitoring.md, Replicas that differ)"
)


class ReplicaCheck:
    """The checksums of ``group``.  All methods run on its event loop."""

    def __init__(self, group: LocalMember, measurements: Measurements) -> None:
        self._group = group
        self._measurements = measurements
        self._state = Checksum()
        #: Whether the last comparison has found a difference, by member and kind of checksum.
        self._differs: dict[tuple[ServerId, str], bool] = {}

    @property
    def checksums(self) -> dict[str, Checksum]:
        """The latest checksum of each kind that this node has."""
        answers = self._measurements.answers
        found = {"answers": Checksum(at=answers.minute, value=answers.checksum.to_bytes(4)), "state": self._state}
        return {kind: checksum for kind, checksum in found.items() if checksum.at and checksum.value}

    def compare(self, member: ServerId, theirs: Mapping[str, Checksum]) -> None:
        """Log a difference from the checksums of ``member``; once, until the two are equal again."""
        for kind, own in self.checksums.items():
            if kind in theirs and theirs[kind].at == own.at:
                differs = theirs[kind].value != own.value
                if differs and not self._differs.get((member, kind)):
                    text = f"replicas differ: nodes %(node)s and %(member)s {_DIFFERENCES[kind]}. {_REMEDY}"
                    logger.error(text, {"node": self._group.config.id, "member": member, "at": own.at})
                self._differs[member, kind] = differs

    async def keep_hashing(self) -> None:
        """Runs beside the node, until cancelled."""
        group = self._group
        while True:
            applied = group.applied
            await asyncio.sleep(_QUIET_S)
            if group.applied == applied != self._state.at and group.machine_is_readable:
                with contextlib.suppress(Exception):  # the machine's own code may raise anything
                    await self._hash_if_small()

    async def _hash_if_small(self) -> None:
        group, machine = self._group, self._group.machine
        size = max(self._measurements.largest_snapshot_bytes, bytes_to_copy(machine))
        if size <= _MAX_STATE_BYTES and len((await group.status()).configuration.servers) > 1:
            self._state = Checksum(at=group.applied)  # a hash that fails is not tried again
            index, digest = await group.examine_copy(lambda: begin_state_hash(machine))
            self._state = Checksum(at=index, value=digest)
