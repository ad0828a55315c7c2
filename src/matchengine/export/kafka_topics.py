"""The topics of an export in Kafka; docs/kafka.md describes them.

Rules of this file.  Every change is one transaction that ends with the position.  That is a record of a compacted
topic, because the offsets of a consumer group expire.  A connection fences all earlier ones and commits a claim before
it reads the position, so the last position before the claim is final.
"""

from __future__ import annotations

import secrets
import socket
from collections import Counter
from contextlib import suppress
from typing import Final

import msgspec

from matchengine.errors import DataDirError, RefusedError
from matchengine.export.following import ExportPosition
from matchengine.export.kafka_connection import KafkaConnection
from matchengine.export.kafka_records import KEYS, KafkaRecords
from matchengine.export.target import BreakKind, ExportWriter
from matchengine.venue.client.drop_copy import LogEntries

SCHEMA_VERSION: Final = 1
#: The position is looked for so many offsets before the claim, and then so many times as far.
_LOOK_BACK: Final = 16


class ExporterClaim:
    """What an exporter keeps between connections: its name, and the offset of its last commit, if any.

    Kafka fences a producer whose transaction has timed out like one that has a successor.  Claims tell which it was.
    """

    def __init__(self) -> None:
        self.value = msgspec.json.encode({"host": socket.gethostname(), "run": secrets.token_hex(8)})
        self.offset: int | None = None


class _StoredPosition(msgspec.Struct):
    schema_version: int
    generation: int
    cluster: str
    log_index: str
    time_ns: str


def position_topic(prefix: str) -> str:
    """The topic with the position, the claim and the breaks."""
    return f"{prefix}.position"


class KafkaTopics(ExportWriter):
    """The topics with this ``prefix``.  Methods raise KafkaException."""

    def __init__(self, connection: KafkaConnection, prefix: str, claim: ExporterClaim) -> None:
        self.position = ExportPosition()
        self.generation = 1
        self._connection = connection
        self._topics = {kind: f"{prefix}.{kind}" for kind in KEYS}
        self._positions = position_topic(prefix)
        self._claim = claim

    async def open(self) -> None:
        """Create the topics, take them over, and read the position.

        RefusedError if another exporter has taken them from this one, DataDirError if they are unfit.
        """
        for topic in self._topics.values():
            await self._require_topic(topic, -1, "delete", "only the last event of each key would stay")
        await self._require_topic(self._positions, 1, "compact", "the position would expire")
        if stored := await self._position_before(await self._take_over()):
            self.generation, self.position = self._decode(stored)
            return
        for topic in self._topics.values():
            if await self._connection.was_written(topic):
                raise DataDirError(
                    f"{topic} has records, but {self._positions} has no position, so events could come twice; "
                    "delete all topics of this export, or use another --prefix"
                )
        await self._move(self.position)

    async def add(self, entries: LogEntries, cluster: str) -> Counter[str]:
        """See :class:`ExportWriter`."""
        written, records = Counter[str](), KafkaRecords(entries, self.generation)
        for kind, key, value in records:
            await self._connection.send(self._topics[kind], key, value)
            written[kind] += 1
        await self._move(ExportPosition(cluster, entries.index, records.time or self.position.time))
        return written

    async def skip(self, kind: BreakKind, to: ExportPosition, complete_since: int = 0) -> None:
        """See :class:`ExportWriter`."""
        event = {
            "kind": kind,
            "generation": self.generation,
            "cluster": self.position.cluster,
            "after_index": str(self.position.index),
            "next_cluster": to.cluster,
            "next_after_index": str(to.index),
            "complete_since_ns": str(complete_since) if complete_since else None,
        }
        key = f"break/{self.generation}/{self.position.index}"
        await self._connection.send(self._positions, key, msgspec.json.encode(event), partition=0)
        self.generation += kind == "cluster"
        await self._move(to)

    async def _require_topic(self, topic: str, partitions: int, policy: str, otherwise: str) -> None:
        if not await self._connection.partitions(topic):
            await self._connection.create(topic, partitions, {"cleanup.policy": policy})
        elif (found := await self._connection.setting(topic, "cleanup.policy")) != policy:
            raise DataDirError(f"{topic} has cleanup.policy={found}, so {otherwise}; set it to {policy}")

    async def _take_over(self) -> int:
        """Returns the offset of the claim."""
        claim = self._claim
        if claim.offset is not None:
            last = (await self._connection.read(self._positions, claim.offset)).get(b"exporter")
            if last and last != claim.value:
                raise RefusedError(
                    f"another exporter has taken over {self._positions}: {last.decode(errors='replace')[:200]}. "
                    "Run only one for each --prefix"
                )
        await self._connection.fence()
        claim.offset = await self._connection.commit(self._positions, "exporter", claim.value)
        return claim.offset

    async def _position_before(self, end: int) -> bytes | None:
        """Search from the end, because compaction may leave days of positions."""
        span = _LOOK_BACK
        while True:
            values = await self._connection.read(self._positions, max(0, end - span), end)
            if b"position" in values or span >= end:
                return values.get(b"position")
            span *= _LOOK_BACK

    def _decode(self, value: bytes) -> tuple[int, ExportPosition]:
        with suppress(ValueError, msgspec.DecodeError):
            stored = msgspec.json.decode(value, type=_StoredPosition)
            if stored.schema_version == SCHEMA_VERSION:
                return stored.generation, ExportPosition(stored.cluster, int(stored.log_index), int(stored.time_ns))
        raise DataDirError(
            f"{self._positions} has the position {value.decode(errors='replace')[:200]}, but this matchengine writes "
            f"schema version {SCHEMA_VERSION}; use the matchengine that has written it, or another --prefix"
        )

    async def _move(self, to: ExportPosition) -> None:
        stored = _StoredPosition(SCHEMA_VERSION, self.generation, to.cluster, str(to.index), str(to.time))
        self._claim.offset = await self._connection.commit(self._positions, "position", msgspec.json.encode(stored))
        self.position = to
