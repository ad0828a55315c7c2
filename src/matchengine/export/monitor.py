"""The metrics and probes of an exporter or an archive: how far it is behind the journal, and whether it is stuck.

Rules of this file.  The monitor asks the nodes on connections of its own, so it keeps measuring while the export waits.
"""

import asyncio
import time
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from typing import Final

from prometheus_client import CollectorRegistry, ProcessCollector, generate_latest
from prometheus_client.core import GaugeMetricFamily, Metric
from prometheus_client.registry import Collector

from matchengine.errors import MatchEngineError
from matchengine.export.following import last_index
from matchengine.gateways.probes import certificate_ends, serving_probes
from matchengine.replication.auth.directory import CredentialsError, TlsDirectory
from matchengine.util.metric_families import family
from matchengine.venue.client.reader import ExchangeReader

#: The help text of each gauge without labels.
METRICS: Final = {
    "export_index": (
        "The log index that the export has reached; for an archive, the index of its slowest table, including buffered "
        "rows."
    ),
    "export_lag_entries": "Log entries after export_index, which the export has yet to process.",
    "export_retained_entries": "Log entries in the longest journal of any node.",
    "export_stalled_seconds": (
        "Time without progress while entries are waiting or the nodes do not respond; otherwise 0."
    ),
}

_POLL_S: Final = 5.0
_TIMEOUT_S: Final = 5.0
#: An export that is stalled for longer is not ready.
_MAX_STALLED_S: Final = 30.0


class ExportMonitor(Collector):
    """Compares the position that :meth:`advance` reports with the journal of the nodes."""

    def __init__(self) -> None:
        self._index: int | None = None
        self._stalled_since_s: float | None = time.monotonic()
        #: From the last answers of the nodes: their newest log index, and how many entries their journal keeps.
        self._last_index: int | None = None
        self._kept_entries: int | None = None
        self._tls: TlsDirectory | None = None

    def advance(self, index: int) -> None:
        """Report that the export has reached this log index.  The same index again does not count as progress."""
        if index != self._index:
            self._index, self._stalled_since_s = index, None

    def note_progress(self) -> None:
        """Report progress of which the log index is not known."""
        self._stalled_since_s = None

    @asynccontextmanager
    async def serving(self, address: str, nodes: str | Sequence[str], tls: str = "") -> AsyncIterator[None]:
        """Serve ``/livez``, ``/readyz`` and ``/metrics`` at ``address``, unless it is empty."""
        if not address:
            yield
            return
        self._tls = TlsDirectory(tls) if tls else None
        registry = CollectorRegistry()
        registry.register(self)
        ProcessCollector(registry=registry)

        async def read_metrics() -> bytes:
            return generate_latest(registry)

        async with serving_probes(address, self._why_not_ready, read_metrics):
            polling = asyncio.create_task(self._keep_polling(nodes, tls))
            try:
                yield
            finally:
                polling.cancel()
                await asyncio.gather(polling, return_exceptions=True)

    def collect(self) -> list[Metric]:
        """Those of the :data:`METRICS` whose values are known, and when the certificates expire."""
        lag = None if self._index is None or self._last_index is None else max(0, self._last_index - self._index)
        values = {
            "export_index": self._index,
            "export_lag_entries": lag,
            "export_retained_entries": self._kept_entries,
            "export_stalled_seconds": self._stalled_s,
        }
        gauges = [
            GaugeMetricFamily(f"matchengine_{name}", METRICS[name], value)
            for name, value in values.items()
            if value is not None
        ]
        ends = certificate_ends("tls", self._tls)
        text = "When a certificate expires; the label is tls, or tls-authority for its authority."
        return [*gauges, family("certificate_expiry_timestamp_seconds", text, ends, "certificate")]

    @property
    def _stalled_s(self) -> float:
        return 0.0 if self._stalled_since_s is None else time.monotonic() - self._stalled_since_s

    async def _why_not_ready(self) -> str:
        if self._tls is not None and (expired := self._tls.expired()):
            return str(expired)
        if self._index is None:
            return "the export has not found its position yet"
        if self._stalled_s > _MAX_STALLED_S:
            return f"the export has been stuck at log index {self._index} for {self._stalled_s:.0f} s; see its output"
        return ""

    async def _keep_polling(self, nodes: str | Sequence[str], tls: str) -> None:
        while True:
            try:
                # A new reader each time, because the export may have moved on to a restored cluster.
                async with ExchangeReader(nodes, tls=tls, timeout_s=_TIMEOUT_S, prefer_nonvoters=False) as reader:
                    is_up_to_date = await self._poll(reader)
            except MatchEngineError, CredentialsError:
                is_up_to_date = False  # the nodes may be trading where this process cannot reach them
            if is_up_to_date:
                self._stalled_since_s = None
            elif self._stalled_since_s is None:
                self._stalled_since_s = time.monotonic()
            await asyncio.sleep(_POLL_S)

    async def _poll(self, reader: ExchangeReader) -> bool:
        """Read how far the journal reaches; returns whether the export has all of it."""
        self._last_index = await last_index(reader)
        statuses = (await reader.journal_status()).values()
        self._kept_entries = max(status.index - status.dropped for status in statuses)
        return self._index is not None and self._index >= self._last_index
