"""A temporary cluster of three node processes with one instrument."""

from __future__ import annotations

import time
from collections.abc import AsyncIterator, Iterable
from contextlib import asynccontextmanager, chdir
from pathlib import Path

from matchengine.cluster.directories import work_directory
from matchengine.cluster.local import LocalCluster
from matchengine.venue.client.exchange import ExchangeClient

SYMBOL = "BENCH"


@asynccontextmanager
async def running_cluster(
    size: int = 3, *, order_entry: bool = False, certificates: Path | None = None, checkout: Path | None = None
) -> AsyncIterator[LocalCluster]:
    """Started nodes, of this version or of another ``checkout``; everything is gone afterwards."""
    with work_directory(None) as directory:
        cluster = LocalCluster(size, directory, order_entry=order_entry, certificates=certificates)
        try:
            # Nodes look for the package in their working directory first, then in this checkout, then in PYTHONPATH.
            with chdir(Path.cwd() if checkout is None else checkout / "src"):
                await cluster.start()
            async with ExchangeClient(cluster.addresses, tls=cluster.tls) as client:
                await client.add_instrument(SYMBOL, "0.01", "1")
            yield cluster
        finally:
            await cluster.stop()


def cpu_s(pids: Iterable[int]) -> float:
    """CPU time that running processes have used so far."""
    return sum(map(_process_time_s, pids))


def _process_time_s(pid: int) -> float:
    """By Linux's clock of that process, which counts nanoseconds; 0 if it has ended."""
    try:
        return time.clock_gettime(~pid << 3 | 2)  # the id that clock_getcpuclockid(3) returns
    except OSError:
        return 0.0


def percentile(values: list[float], fraction: float) -> float:
    """The value that ``fraction`` of ``values`` do not exceed."""
    ordered = sorted(values)
    return ordered[min(len(ordered) - 1, int(fraction * len(ordered)))]
