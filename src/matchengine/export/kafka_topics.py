"""The topics of an export in Kafka; docs/specifications/exports.md describes them.

Rules of this file.  Every change is one transaction that ends with the position.  That is a record of a compacted
topic, because the offsets of a consumer group expire.  Before its first change, a connection fences all earlier ones,
commits a claim and reads the position again, because only the last position before the claim is final.  Until then an
exporter disturbs no other, so it can be refused without harm.  The position has the id of each topic, and counts only
for the topic with that id.  A topic may appear at any moment, so its settings are checked when its id is first seen.
"""

import secrets
import socket
from collections import Counter
from collections.abc import Callable, Collection
from contextlib import suppress
from typing import Final

import msgspec

from matchengine.errors import DataDirError, RefusedError
from matchengine.export.following import ExportPosition
from matchengine.export.kafka_connection import KafkaConnection
from matchengine.export.kafka_records import KEYS, KafkaRecords
from matchengine.export.target import NO_ROWS, BreakKind, ExportWriter, PositionMovedError, RowsEnd, TargetAwayError
from matchengine.util.decoded_types import prepared
from matchengine.venue.client.drop_copy import LogEntries

SCHEMA_VERSION: Final = 1
#: The position is looked for this many offsets before the claim, and then this many times as far.
_LOOK_BACK: Final = 16
#: An export outlives the journal, whereas brokers keep records for a week by default.
_KEEP_EVENTS: Final = {"retention.ms": "-1", "retention.bytes": "-1"}
#: The topic of this kind is created with its first record.  So an export from before futures needs neither the right to
#: create a topic nor the journal from its beginning, as it would for a topic that was deleted.
_ON_DEMAND: Final = "futures"


class ExporterClaim:
    """What an exporter keeps between connections: its name, and the offset of its last commit, if any.

    Kafka fences a producer whose transaction has timed out like one that has a successor.  Claims tell which it was.
    """

    def __init__(self) -> None:
        self.value = msgspec.json.encode({"host": socket.gethostname(), "run": secrets.token_hex(8)})
        self.offset: int | None = None


class _StoredPosition(msgspec.Struct, omit_defaults=True):
    schema_version: int
    generation: int
    cluster: str
    log_index: str
    time_ns: str
    #: Earlier releases neither write nor read these.
    topic_ids: dict[str, str] = {}
    refills: dict[str, RowsEnd] = {}


def position_topic(prefix: str) -> str:
    """The topic with the position, the claim and the breaks."""
    return f"{prefix}.position"


class KafkaTopics(ExportWriter):
    """The topics with this ``prefix``.  Methods raise KafkaException, and DataDirError for an unfit topic.

    ``on_notice`` is told of each topic that will delete its events.
    """

    def __init__(
        self, connection: KafkaConnection, prefix: str, claim: ExporterClaim, on_notice: Callable[[str], None]
    ) -> None:
        self.position = ExportPosition()
        self.generation = 1
        self.refills = {}
        self._connection = connection
        self._topics = {kind: f"{prefix}.{kind}" for kind in KEYS}
        #: The topics that have to exist, by kind.
        self._required = {kind: topic for kind, topic in self._topics.items() if kind != _ON_DEMAND}
        self._positions = position_topic(prefix)
        self._claim = claim
        self._on_notice = on_notice
        self._has_taken_over = False
        #: The position as it was read, and the ids of the topics that existed then.
        self._stored: bytes | None = None
        self._ids: dict[str, str] = {}
        #: Whether a topic is missing, or its id is not in the position yet.
        self._has_new_topics = False

    async def open(self) -> None:
        """Read the position, or begin an export.

        RefusedError if another exporter has taken the topics from this one, DataDirError if they are unfit.
        """
        has_positions = bool(await self._connection.partitions(self._positions))
        # Before any change, so that a refusal does no harm.
        await self._learn_topics()
        if not has_positions:
            await self._connection.create(self._positions, 1, {"cleanup.policy": "compact"})
        if self._claim.offset is None:
            self._stored = await self._position_before(await self._connection.end_offset(self._positions))
        if self._stored is None:
            self._stored = await self._take_over()
        await self._learn_topics()
        if self._stored is not None:
            await self._load(self._decode(self._stored))
            return
        for topic in self._topics.values():
            if await self._connection.was_written(topic):
                raise DataDirError(
                    f"{topic} has records, but {self._positions} has no position, so events could be duplicated; "
                    "delete all topics of this export, or use another --prefix"
                )
        await self._create_topics()

    async def add(self, entries: LogEntries, cluster: str) -> Counter[str]:
        """See :class:`ExportWriter`."""
        await self._begin()
        records = KafkaRecords(entries, self.generation)
        written = await self._send(KEYS, records)
        await self._move(ExportPosition(cluster, entries.index, records.time or self.position.time))
        return written

    async def skip(self, kind: BreakKind, to: ExportPosition, complete_since: int = 0) -> None:
        """See :class:`ExportWriter`."""
        await self._begin()
        await self._record(kind, RowsEnd(self.generation, self.position.index), to, complete_since)
        self.generation += kind == "cluster"
        await self._move(to)

    async def refill(self, kinds: Collection[str], entries: LogEntries, *, is_gap: bool = False) -> Counter[str]:
        """See :class:`ExportWriter`."""
        await self._begin()
        written = await self._send(kinds, KafkaRecords(entries, self.generation))
        for kind in kinds if is_gap else ():
            to = ExportPosition(self.position.cluster, entries.index)
            await self._record(f"lost_{kind}", self.refills[kind], to, entries.complete_since, f"/{kind}")
        self._advance_refills(kinds, entries.index)
        await self._move(self.position)
        return written

    async def generation_start(self) -> int:
        """See :class:`ExportWriter`."""
        for key, value in (await self._connection.read(self._positions, 0)).items():
            is_earlier_break = key and key.startswith(f"break/{self.generation - 1}/".encode())
            if is_earlier_break and value and (event := msgspec.json.decode(value))["kind"] == "cluster":
                return int(event["next_after_index"])
        return 0

    # --- the topics ------------------------------------------------------------------------

    async def _learn_topics(self) -> None:
        """Note the ids of the topics that exist now, once the new ones among them have proved fit."""
        ids = await self._identities()
        for topic, identity in ids.items():
            if self._ids.get(topic) != identity:
                await self._check_topic(topic)
        self._ids = ids

    async def _check_topic(self, topic: str) -> None:
        if topic == self._positions:
            await self._require_policy(topic, "compact", "the position would expire")
            return
        settings = await self._require_policy(topic, "delete", "only the last event of each key would be kept")
        limits = [f"{name}={settings[name]}" for name, keep in _KEEP_EVENTS.items() if settings.get(name, keep) != keep]
        if limits:
            found = " and ".join(limits)
            self._on_notice(f"{topic} has {found}, so Kafka deletes older events; use -1 to keep all events")

    async def _require_policy(self, topic: str, policy: str, otherwise: str) -> dict[str, str]:
        """Returns all settings of the topic."""
        settings = await self._connection.settings(topic)
        if (found := settings["cleanup.policy"]) != policy:
            raise DataDirError(f"{topic} has cleanup.policy={found}, so {otherwise}; set it to {policy}")
        return settings

    async def _identities(self) -> dict[str, str]:
        optional = [topic for kind, topic in self._topics.items() if kind not in self._required]
        return await self._connection.identities([*self._topics.values(), self._positions], optional)

    async def _create_topics(self) -> None:
        """Create those that are missing, and commit their ids before they get any record."""
        for topic in self._required.values():
            if topic not in self._ids:
                await self._create(topic)
        await self._learn_topics()
        await self._move(self.position)

    async def _create_on_demand(self, topic: str) -> None:
        """Create a topic within a transaction.  No position has another id for it, so it may get records at once."""
        await self._create(topic)
        await self._check_topic(topic)
        self._ids |= await self._connection.identities([topic])

    async def _create(self, topic: str) -> None:
        await self._connection.create(topic, -1, {"cleanup.policy": "delete", **_KEEP_EVENTS})

    async def _load(self, stored: _StoredPosition) -> None:
        """Take the position, and plan to refill each topic that is not the one it was written for."""
        self.generation, self.refills = stored.generation, stored.refills
        self.position = ExportPosition(stored.cluster, int(stored.log_index), int(stored.time_ns))
        # If the position itself is in another topic now, all of them were copied, as to new brokers.
        known = stored.topic_ids if stored.topic_ids.get(self._positions) == self._ids.get(self._positions) else {}
        self._required |= {kind: topic for kind, topic in self._topics.items() if topic in stored.topic_ids}
        for kind, topic in self._required.items():
            if topic in self._ids and known.get(topic) in (None, self._ids[topic]):
                continue
            if await self._connection.was_written(topic):
                raise RefusedError(
                    f"{topic} was deleted and recreated, and now has records that {self._positions} does not account "
                    "for; delete the topic again, and the next run will rewrite its events"
                )
            if (self.generation, self.position.index) > NO_ROWS:
                self.refills[kind] = NO_ROWS
        self._has_new_topics = any(known.get(topic, "") != self._ids.get(topic) for topic in self._required.values())

    # --- transactions ----------------------------------------------------------------------

    async def _begin(self) -> None:
        """Make sure that the position and the topics are still as they were read."""
        if not self._has_taken_over and await self._take_over() != self._stored:
            raise PositionMovedError
        if changed := sorted((await self._identities()).items() ^ self._ids.items()):
            raise TargetAwayError(f"Kafka: {changed[0][0]} was deleted or created while the export was running")
        if self._has_new_topics:
            await self._create_topics()
            self._has_new_topics = False

    async def _send(self, kinds: Collection[str], records: KafkaRecords) -> Counter[str]:
        written = Counter[str]()
        for kind, key, value in records:
            if kind in kinds:
                if (topic := self._topics[kind]) not in self._ids:
                    await self._create_on_demand(topic)
                await self._connection.send(topic, key, value)
                written[kind] += 1
        return written

    async def _record(self, kind: str, end: RowsEnd, to: ExportPosition, complete_since: int, suffix: str = "") -> None:
        event = {
            "kind": kind,
            "generation": end.generation,
            "cluster": self.position.cluster,
            "after_index": str(end.log_index),
            "next_cluster": to.cluster,
            "next_after_index": str(to.index),
            "complete_since_ns": str(complete_since) if complete_since else None,
        }
        key = f"break/{end.generation}/{end.log_index}{suffix}"
        await self._connection.send(self._positions, key, msgspec.json.encode(event), partition=0)

    async def _take_over(self) -> bytes | None:
        """Returns the final position of the exporters before this one."""
        claim = self._claim
        if claim.offset is not None:
            last = (await self._connection.read(self._positions, claim.offset)).get(b"exporter")
            if last and last != claim.value:
                raise RefusedError(
                    f"another exporter has taken over {self._positions}: {last.decode(errors='replace')[:200]}. "
                    "Run only one exporter for each --prefix"
                )
        await self._connection.fence()
        claim.offset = await self._connection.commit(self._positions, "exporter", claim.value)
        self._has_taken_over = True
        return await self._position_before(claim.offset, claim.offset)

    async def _position_before(self, end: int, wait_for: int = -1) -> bytes | None:
        """Search from the end, because compaction may leave days of positions."""
        span = _LOOK_BACK
        while True:
            values = await self._connection.read(self._positions, max(0, end - span), wait_for)
            if b"position" in values or span >= end:
                return values.get(b"position")
            span *= _LOOK_BACK

    def _decode(self, value: bytes) -> _StoredPosition:
        with suppress(msgspec.DecodeError):
            stored = msgspec.json.decode(value, type=prepared(_StoredPosition))
            if stored.schema_version == SCHEMA_VERSION and stored.log_index.isdecimal() and stored.time_ns.isdecimal():
                return stored
        raise DataDirError(
            f"{self._positions} has the position {value.decode(errors='replace')[:200]}, but this matchengine writes "
            f"schema version {SCHEMA_VERSION}; use the version of matchengine that wrote it, or another --prefix"
        )

    async def _move(self, to: ExportPosition) -> None:
        stored = _StoredPosition(
            SCHEMA_VERSION, self.generation, to.cluster, str(to.index), str(to.time), self._ids, self.refills
        )
        self._claim.offset = await self._connection.commit(self._positions, "position", msgspec.json.encode(stored))
        self.position = to
