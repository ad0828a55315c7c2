"""Orders of FIX clients through one gateway: as many as it takes, and one order at a time."""

from __future__ import annotations

import asyncio
import sys
import time
from collections import deque
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager, chdir
from functools import partial
from pathlib import Path
from statistics import median
from typing import Any, Final

from benchmarks.cluster import SYMBOL, cpu_s, percentile, running_cluster
from matchengine.cluster.directories import work_directory
from matchengine.cluster.local import LocalCluster
from matchengine.cluster.processes import ChildProcess, free_addresses
from matchengine.gateways.fix.codec import frame, pack
from matchengine.gateways.fix.times import format_time

ROOT: Final = Path(__file__).resolve().parents[1]
_WARM_UP_S: Final = 2.0
_START_S: Final = 60.0
#: The reports that every order gets once.
_NEW: Final = b"\x01150=0\x01"
#: Sessions, and orders of each that have no report yet.  The light loads run only in the first round.
_FULL_LOAD: Final = (100, 32)
_LIGHT_LOADS: Final = ((100, 1), (1, 1))


class _Run:
    """One run, to which clients report every accepted order."""

    def __init__(self, gateway: int, nodes: list[int], seconds: float) -> None:
        self._pids = ([gateway], nodes)
        self._seconds = seconds
        self._begin = time.perf_counter() + _WARM_UP_S
        self._end = self._begin + seconds
        self._took_ms: list[float] = []
        #: CPU time of the gateway and of all nodes, when the run began and when it had ended.
        self._cpu: list[list[float]] = []

    @property
    def rate(self) -> float:
        """Orders a second."""
        return len(self._took_ms) / self._seconds

    def accepted(self, sent: float) -> bool:
        """Note a report; returns whether to go on."""
        now = time.perf_counter()
        if (not self._cpu and now >= self._begin) or (len(self._cpu) == 1 and now >= self._end):
            self._cpu.append([*map(cpu_s, self._pids)])
        if self._begin <= now < self._end:
            self._took_ms.append((now - sent) * 1000)
        return now < self._end

    def __str__(self) -> str:
        took = self._took_ms
        gateway_us, nodes_us = ((ended - began) * 1e6 / len(took) for began, ended in zip(*self._cpu, strict=True))
        latency = f"p50 {percentile(took, 0.5):.1f} ms, p99 {percentile(took, 0.99):.1f} ms"
        cpu = f"CPU per order: gateway {gateway_us:.0f} us, nodes {nodes_us:.0f} us"
        return f"{self.rate:,.0f} orders/s, {latency}; {cpu}"


class _Client(asyncio.Protocol):
    """Buys and sells in turn at one price, with ``window`` orders in flight."""

    def __init__(self, name: str, window: int, run: _Run, ended: Callable[[], None]) -> None:
        self._header = [(49, name), (56, "MATCHENGINE")]
        self._window, self._run, self._ended = window, run, ended
        self._sent: deque[float] = deque()
        self._number = 0
        self._rest = b""

    def connection_made(self, transport: Any) -> None:
        self._transport = transport
        self._send("A", (98, 0), (108, 30), (141, "Y"))

    def _send(self, kind: str, *fields: tuple[int, Any]) -> None:
        self._number += 1
        now = format_time(time.time_ns())
        if kind == "D":
            fields = (*fields, (60, now))
        self._transport.write(frame(kind, pack([*self._header, (34, self._number), (52, now), *fields])))

    def _order(self) -> None:
        name, side = f"{time.time_ns()}-{self._number}", 1 + self._number % 2
        self._sent.append(time.perf_counter())
        self._send("D", (11, name), (55, SYMBOL), (54, side), (38, 1), (40, 2), (44, "100.00"), (59, 1))

    def data_received(self, data: bytes) -> None:
        data = self._rest + data
        if not self._sent:
            self._rest = b""
            for _ in range(self._window):
                self._order()
            return
        # The mark of a report may be cut in two.
        self._rest = data[-len(_NEW) + 1 :]
        goes_on = True
        for _ in range(data.count(_NEW)):
            goes_on = self._run.accepted(self._sent.popleft())
            self._order()
        if not goes_on:
            self._transport.abort()
            self._ended()


@asynccontextmanager
async def _gateway(
    cluster: LocalCluster, checkout: Path, directory: Path, sessions: int, window: int
) -> AsyncIterator[tuple[ChildProcess, str]]:
    (address,) = free_addresses(1)
    name = f"{sessions}-{window}"
    command = [sys.executable, "-m", "matchengine.cli.main", "fix"]
    command += ["--listen", address, "--until-eof", "--addresses", ",".join(cluster.addresses)]
    for number in range(sessions):
        command += ["--session", f"{name}-{number}={1 + number}"]
    gateway = ChildProcess("gateway", command, directory / f"{name}.log")
    # As nodes do, it looks for the package in its working directory first.
    with chdir(checkout / "src"):
        gateway.start()
    try:
        yield gateway, address
    finally:
        gateway.kill()


async def _connect(address: str, client: Callable[[], asyncio.Protocol]) -> None:
    """Connect as soon as the gateway listens."""
    host, _, port = address.rpartition(":")
    async with asyncio.timeout(_START_S):
        while True:
            try:
                await asyncio.get_running_loop().create_connection(client, host, int(port))
            except ConnectionRefusedError:
                await asyncio.sleep(0.1)
            else:
                return


async def _trade(run: _Run, address: str, sessions: int, window: int) -> None:
    """Trade until the end of the run, with new sessions: old ones would hear again what they have not confirmed."""
    loop = asyncio.get_running_loop()
    ended: list[asyncio.Future[None]] = [loop.create_future() for _ in range(sessions)]
    for number, future in enumerate(ended):
        client = _Client(f"{sessions}-{window}-{number}", window, run, partial(future.set_result, None))
        await _connect(address, lambda client=client: client)
    await asyncio.gather(*ended)


async def _measure(cluster: LocalCluster, checkout: Path, load: tuple[int, int], seconds: float) -> _Run:
    with work_directory(None) as directory:
        async with _gateway(cluster, checkout, directory, *load) as (gateway, address):
            await _connect(address, asyncio.Protocol)
            run = _Run(gateway.pid, [node.pid for node in cluster.nodes], seconds)
            await _trade(run, address, *load)
            return run


async def main(seconds: float, rounds: int, older: Path | None) -> None:
    """Print the rate, the latency and the CPU time of each run.  An ``older`` checkout takes turns with this one."""
    versions = {"": ROOT} if older is None else {"older version, ": older, "this version, ": ROOT}
    rates: dict[str, list[float]] = {label: [] for label in versions}
    for number in range(rounds):
        for label, checkout in versions.items():
            async with running_cluster(checkout=checkout) as cluster:
                for load in (_FULL_LOAD, *(() if number else _LIGHT_LOADS)):
                    run = await _measure(cluster, checkout, load, seconds)
                    print(f"{label}{load[0]} FIX sessions with {load[1]} orders in flight: {run}", flush=True)
                    if load == _FULL_LOAD:
                        rates[label].append(run.rate)
    for label, found in rates.items():
        print(f"{label}median at full load: {median(found):,.0f} orders/s")
