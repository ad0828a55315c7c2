"""Exports the journal to a target, through outages of the nodes and of the target.

Rules of this file.  The exporter keeps nothing that counts: after every interruption it reads the position from the
target again.  It passes a gap, or goes on with another cluster, only if the operator has named that very one.  Rows
that the target has lost are written again before any new ones, so that they stay in order.
"""

import asyncio
import math
import time
from collections import Counter
from collections.abc import Callable, Sequence
from contextlib import aclosing
from dataclasses import replace
from functools import partial
from typing import Final

import msgspec

from matchengine.errors import (
    GapError,
    HistoryChangedError,
    NoLeaderError,
    RefusedError,
    WrongClusterError,
    cluster_name,
)
from matchengine.export.following import (
    ExportPosition,
    has_history_of,
    index_behind,
    journal_after,
    last_index,
    portions,
)
from matchengine.export.target import ExportTarget, ExportWriter, PositionMovedError, RowsEnd, TargetAwayError
from matchengine.replication.client.nodes.channel_pool import ClusterIdentity
from matchengine.venue.client.drop_copy import LogEntries
from matchengine.venue.client.journal_queries import no_longer_kept
from matchengine.venue.client.reader import ExchangeReader

#: How the operator names a cluster that has no identity.
NO_IDENTITY: Final = "none"
_RETRY_S: Final = 1.0


class ExportSettings(msgspec.Struct, frozen=True):
    """See ``matchengine export``.  ``timeout_s`` is how long the target or the nodes may be away."""

    once: bool = False
    timeout_s: float = math.inf
    accept_gap: int | None = None
    accept_cluster: str = ""


class ExportProgress(msgspec.Struct, frozen=True):
    """How many rows of each kind this run has written, and how far the export is."""

    written: dict[str, int]
    position: ExportPosition


class Exporter:
    """An export to ``target``.

    ``on_progress`` is called after each transaction, and every few seconds without one.  ``on_notice`` gets what an
    operator should know, such as the reason for a wait.
    """

    def __init__(
        self,
        target: ExportTarget,
        settings: ExportSettings,
        on_progress: Callable[[ExportProgress], None],
        on_notice: Callable[[str], None],
    ) -> None:
        self._target = target
        self._settings = settings
        self._on_progress = on_progress
        self._on_notice = on_notice
        self._written = Counter[str]()
        #: Since when nothing works, and the last reason that was told.
        self._away_since_s: float | None = None
        self._reason = ""
        #: By generation, the end of the log when this run first saw it.  Otherwise each retry would move the goal.
        self._goals: dict[int, int] = {}

    async def run(self, addresses: str | Sequence[str], tls: str = "") -> None:
        """Export until cancelled, or with ``once`` until now.

        GapError at a gap, RefusedError for another cluster, StorageError if the target refuses or stays away, and
        NoLeaderError if the nodes do.
        """
        while True:
            try:
                async with self._target.connect(partial(self._wait_for, self._target.name)) as writer:
                    await self._export(writer, addresses, tls)
            except PositionMovedError:
                self._away_since_s = None
                self._tell("another exporter is writing to the same target; no row is duplicated, but one is enough")
            except HistoryChangedError:
                pass  # the next round compares the stored position, and names the remedy if written rows are affected
            except NoLeaderError as error:
                self._wait_for("the nodes", error)
            except TargetAwayError as error:
                self._wait_for(self._target.name, error)
            else:
                return
            await asyncio.sleep(_RETRY_S)

    async def _export(self, writer: ExportWriter, addresses: str | Sequence[str], tls: str) -> None:
        while True:
            async with ExchangeReader(addresses, tls=tls, cluster=ClusterIdentity(writer.position.cluster)) as own:
                try:
                    if await has_history_of(own, writer.position):
                        if not writer.refills:
                            return await self._follow(own, writer)
                        await self._refill(own, writer)
                        continue
                    found = own.cluster.id
                except WrongClusterError as error:
                    # Without an identity of its own, the export has only met addresses of several clusters.
                    if not writer.position.cluster:
                        raise
                    found = error.found
            async with ExchangeReader(addresses, tls=tls, cluster=ClusterIdentity(found)) as other:
                await self._change_cluster(other, writer)

    async def _follow(self, reader: ExchangeReader, writer: ExportWriter) -> None:
        end = await last_index(reader)
        # After a recovery, the log may end before the goal.
        until = min(end, self._goals.setdefault(writer.generation, end)) if self._settings.once else None
        self._report(writer.position)
        async with aclosing(journal_after(reader, writer.position, until)) as journal:
            async for entries in journal:
                if entries.complete_since:
                    await self._pass_gap(entries, reader.cluster.id, writer)
                elif (reader.cluster.id, entries.index) != (writer.position.cluster, writer.position.index):
                    self._written += await writer.add(entries, reader.cluster.id)
                elif entries.index < end:
                    continue  # an empty response does not show that the target takes rows again
                self._end_wait()
                self._report(writer.position)

    async def _refill(self, reader: ExchangeReader, writer: ExportWriter) -> None:
        """Bring the kinds that are furthest behind up to the next ones, or up to the position."""
        first = min(writer.refills.values())
        kinds = sorted(kind for kind, end in writer.refills.items() if end == first)
        names = " and ".join(kinds)
        self._tell(f"{self._target.name} is missing the {names} after log index {first.log_index}; writing them again")
        self._report(ExportPosition(writer.position.cluster, first.log_index))
        if first.generation < writer.generation:
            earlier = LogEntries(first.log_index, await writer.generation_start(), [], {})
            lost = GapError(f"{names} before generation {writer.generation}: only the previous cluster had them")
            await self._pass_lost_rows(kinds, earlier, lost, writer)
            return
        position = RowsEnd(writer.generation, writer.position.index)
        until = min(end for end in (*writer.refills.values(), position) if end > first).log_index
        stream = reader.drop_copy(after=first.log_index, until=until, updates=True, gaps=True)
        async with aclosing(portions(stream)) as journal:
            async for entries in journal:
                if entries.complete_since:
                    gap = replace(entries, index=min(entries.index, until))
                    lost = no_longer_kept(f"{names} of log entries {gap.after + 1} to {gap.index}", gap.complete_since)
                    await self._pass_lost_rows(kinds, gap, lost, writer)
                elif entries.index > entries.after:
                    self._written += await writer.refill(kinds, entries)
                    self._end_wait()
                self._report(ExportPosition(writer.position.cluster, min(entries.index, until)))

    async def _pass_lost_rows(self, kinds: list[str], gap: LogEntries, lost: GapError, writer: ExportWriter) -> None:
        self._require_acceptance(gap, lost)
        await writer.refill(kinds, gap, is_gap=True)
        self._tell(f"{lost}; the export continues without them, and records the gap in {self._target.breaks}")

    async def _pass_gap(self, gap: LogEntries, cluster: str, writer: ExportWriter) -> None:
        lost = no_longer_kept(f"log entries {gap.after + 1} to {gap.index}", gap.complete_since)
        is_start = not gap.after and writer.generation == 1
        if not is_start:
            self._require_acceptance(gap, lost)
        after_gap = ExportPosition(cluster, gap.index, writer.position.time)
        await writer.skip("start" if is_start else "gap", after_gap, gap.complete_since)
        verb = "starts" if is_start else "continues"
        self._tell(f"{lost}; the export {verb} after them, and records that in {self._target.breaks}")

    def _require_acceptance(self, gap: LogEntries, lost: GapError) -> None:
        if gap.after != self._settings.accept_gap:
            other_node = "If another node still has them, add it to --addresses. " if gap.complete_since else ""
            raise GapError(
                f"{lost}; they are missing from {self._target.name}. {other_node}"
                f"To continue without them, run the export with --accept-gap {gap.after}",
                gap.complete_since,
            )

    async def _change_cluster(self, reader: ExchangeReader, writer: ExportWriter) -> None:
        old, found = writer.position, reader.cluster.id
        if self._settings.accept_cluster != (found or NO_IDENTITY):
            raise RefusedError(
                f"{self._target.name} has rows from {cluster_name(old.cluster)} that the nodes do not have; the nodes "
                f"belong to {cluster_name(found)}. Correct --addresses, or use another {self._target.option}. If the "
                f"cluster was restored or recovered, continue the export with --accept-cluster {found or NO_IDENTITY}"
            )
        await writer.skip("cluster", ExportPosition(found, await index_behind(reader, old)))
        self._tell(
            f"the export continues with {cluster_name(found)} as generation {writer.generation}, "
            f"and records the change in {self._target.breaks}"
        )

    def _report(self, position: ExportPosition) -> None:
        written = {kind: self._written[kind] for kind in self._target.kinds}
        self._on_progress(ExportProgress(written, position))

    def _wait_for(self, what: str, error: Exception) -> None:
        """Say why the export waits; raises the error once that has taken too long."""
        if self._away_since_s is None:
            self._away_since_s = time.monotonic()
        if time.monotonic() - self._away_since_s >= self._settings.timeout_s:
            raise error from None
        self._tell(f"waiting for {what}: {error}")

    def _end_wait(self) -> None:
        if self._away_since_s is not None:
            self._away_since_s = None
            self._tell("the export has resumed")

    def _tell(self, text: str) -> None:
        if text != self._reason:
            self._reason = text
            self._on_notice(text)
