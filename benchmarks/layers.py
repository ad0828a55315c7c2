"""CPU time of a message in each layer of each process, for large batches and for single orders.

The times of processes and threads are the kernel's accounts; only their division among the layers is sampled.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import time
from collections import Counter
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import NamedTuple

from benchmarks.cluster import SYMBOL, running_cluster
from benchmarks.flow import load_normal, send_pass
from benchmarks.sampling import MISSING, PERIOD_S, Sample, position, samples, sampling
from benchmarks.small_orders_client import WAYS, call
from matchengine.cluster.local import LocalCluster
from matchengine.cluster.processes import process_stat
from matchengine.venue.client.exchange import ExchangeClient

_CALLERS = 64
_ACCOUNT = 1
_CLOCK_TICKS = os.sysconf("SC_CLK_TCK")
_SYNCING, _REST, _SAMPLING = "log: syncing", "rest", "taking the samples"
#: Parts of the paths of each layer's files, compiled or not.  The time of all other files belongs to their callers.
_LAYERS = {
    "client": ("/matchengine/client/",),
    "gRPC and event loop": ("/grpc/", "/uvloop/", "asyncio"),
    "protobuf": ("/google/",),
    "compression": ("/matchengine/compression.py",),
    "service and edge": ("/matchengine/service/", "/matchengine/edge/"),
    "sessions": ("/matchengine/sessions/",),
    "Raft core and replica": (
        "/matchengine/raft/",
        "/matchengine/replica/",
        "/matchengine/engines/",
        "/matchengine/runtime/",
    ),
    "transport encoding": ("/matchengine/transport/",),
    "log: writing": ("/matchengine/storage/",),
    _SYNCING: (),
    "matching and reports": ("/matchengine/exchange/",),
    _REST: ("/benchmarks/",),
    _SAMPLING: (),
}


def _layer_of(sample: Sample) -> str:
    """The layer that the thread was in, or that had called what it was in."""
    for file, function in sample.stack:
        if function in ("fdatasync", "fsync"):
            return _SYNCING
        for layer, parts in _LAYERS.items():
            if any(part in file for part in parts):
                return layer
    return _REST


class _Process:
    """CPU time and samples of one process from now on."""

    def __init__(self, directory: Path, pid: int) -> None:
        self._directory, self._pid = directory, pid
        self._begin, self._cpu_s, self._threads_s = self._now()

    def _now(self) -> tuple[int, float, dict[int, float]]:
        cpu_s = (process_stat(self._pid, 11) + process_stat(self._pid, 12)) / _CLOCK_TICKS
        threads_s: dict[int, float] = {}
        for thread in Path(f"/proc/{self._pid}/task").iterdir():
            with contextlib.suppress(OSError):  # it has just ended
                threads_s[int(thread.name)] = int((thread / "schedstat").read_text().split()[0]) / 1e9
        return position(self._directory, self._pid), cpu_s, threads_s

    def end(self) -> _Usage:
        """What the process has used."""
        end, cpu_s, threads_s = self._now()
        taken = list(samples(self._directory, self._pid, self._begin, end))
        used_s = {thread: total_s - self._threads_s.get(thread, 0.0) for thread, total_s in threads_s.items()}
        return _Usage(cpu_s - self._cpu_s, len(taken), _by_layer(cpu_s - self._cpu_s, used_s, taken))


class _Usage(NamedTuple):
    """CPU time of one process during a run."""

    cpu_s: float
    samples: int
    layers_s: Counter[str]


def _by_layer(cpu_s: float, threads_s: dict[int, float], taken: list[Sample]) -> Counter[str]:
    """Divide the time of each thread among its samples; that of threads without any is rest."""
    counts = Counter(sample.thread for sample in taken)
    layers_s = Counter[str]()
    for sample in taken:
        layers_s[_layer_of(sample)] += threads_s.get(sample.thread, 0.0) / counts[sample.thread] - sample.took_s
        layers_s[_SAMPLING] += sample.took_s
    layers_s[_REST] += cpu_s - sum(layers_s.values())
    return layers_s


async def main(data: Path, seconds: float) -> None:
    """Print a table for batches of 1,000 and one for 64 clients that each send one order at a time."""
    if MISSING:
        print(f"skipped: {MISSING}")
        return
    if (commands := load_normal(data)) is None:
        return

    async def batches(cluster: LocalCluster) -> int:
        async with ExchangeClient(cluster.addresses) as client:
            return await send_pass(client, commands, 2)

    async def single_orders(cluster: LocalCluster) -> int:
        async with WAYS["a client each"](",".join(cluster.addresses), _ACCOUNT, SYMBOL, _CALLERS) as sends:
            until = time.perf_counter() + seconds
            return sum(map(len, await asyncio.gather(*(call(send, i, until) for i, send in enumerate(sends, 1)))))

    with sampling() as directory:
        async with running_cluster() as cluster:
            await _measure("`normal` in batches of 1,000", directory, cluster, batches)
            await _measure(f"{_CALLERS} clients with one order at a time", directory, cluster, single_orders)


async def _measure(
    title: str, directory: Path, cluster: LocalCluster, send: Callable[[LocalCluster], Awaitable[int]]
) -> None:
    leader = next(s.address for s in await cluster.statuses() if s and s.role == "leader")
    followers = [node.pid for node in cluster.nodes if node.address != leader]
    processes = [_Process(directory, pid) for pid in (os.getpid(), cluster.node_at(leader).pid, *followers)]
    messages = await send(cluster)
    usages = [process.end() for process in processes]
    count = sum(usage.samples for usage in usages)
    accounted = count * PERIOD_S / sum(usage.cpu_s for usage in usages)
    print(f"{title}: microseconds of CPU time per message\n")
    print(_table([usage.layers_s for usage in usages], messages))
    print(
        f"\n{messages:,} messages; {count:,} samples of {PERIOD_S * 1000:g} ms are {accounted:.0%} of the CPU time\n",
        flush=True,
    )


def _table(processes: list[Counter[str]], messages: int) -> str:
    """Columns for the client, the leader, each follower and all; a row for each layer and their sum."""
    rows = {layer: [process[layer] for process in processes] for layer in _LAYERS}
    rows["sum"] = [sum(process.values()) for process in processes]
    digits = 2 if sum(rows["sum"]) / messages < 10e-6 else 0
    lines = ["| layer | client | leader | follower | follower | all |", "| --- | --- | --- | --- | --- | --- |"]
    for layer, seconds in rows.items():
        figures = (f"{1e6 * each / messages:.{digits}f}" for each in (*seconds, sum(seconds)))
        lines.append(f"| {layer} | {' | '.join(figures)} |")
    return "\n".join(lines)
