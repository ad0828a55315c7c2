"""What browser pages and WebSocket clients at one web gateway cost the nodes, also if they or the gateway hang.

Two equal clusters differ by a tenth, so there is only one.  The same piece of a recorded flow goes through it again and
again, once for each case in a round.  A gateway and its clients are started before a piece and ended after it.

Trades are sent in rounds, so some work for a piece is done after its last answer.  The processor time for that is added
to the time of the piece.

The speed of a virtual machine can halve from one piece to the next.  The leader serves no feed here, and does nearly
the same work in each piece, so its processor time tells that speed.  Throughput is compared by the clock, and in units
of that time.  The second figure is more exact, but lacks what the leader itself pays.  In units of the trader's time it
has that as well, and is less exact.
"""

from __future__ import annotations

import asyncio
import contextlib
import math
import multiprocessing
import os
import random
import signal
import statistics
import time
from collections import Counter
from collections.abc import AsyncIterator, Callable, Iterable, Iterator, Mapping, Sequence
from enum import StrEnum
from multiprocessing.connection import Connection
from pathlib import Path
from typing import NamedTuple

import grpc

from benchmarks import web_clients
from benchmarks.cluster import running_cluster
from benchmarks.flow import BATCH, batches_of_pass, list_pass, load_normal, send_batches
from matchengine.cli.main import main as command_line
from matchengine.client.exchange import ExchangeClient
from matchengine.cluster.folders import work_folder
from matchengine.cluster.local import LocalCluster
from matchengine.cluster.processes import free_addresses
from matchengine.exchange.layout import COMMAND
from matchengine.v1.exchange_pb2 import TotalsRequest
from matchengine.v1.exchange_pb2_grpc import MarketDataStub

#: So many pages, and as many other clients.
CLIENTS = 100
#: Batches of a piece, which are more than the nodes remember, and those before it, with which new connections warm up.
PIECE = 600
WARM_UP = 60
#: How long the work for a piece may go on after it, at least and at most, and how often the clients are asked.
REST_S = 0.12
PATIENCE_S = 2.0
LOOK_S = 0.02

#: It begins the cluster.  The two feeds of a new gateway begin at the other nodes.
_LEADER = "node1"
#: A new interpreter would take longer to start than a piece takes.
_FORKS = multiprocessing.get_context("forkserver")
_PRELOADED = [__name__, "matchengine.cli.web", "matchengine.web.server", "uvloop"]


class Case(StrEnum):
    """What is measured.  Processes hang by SIGSTOP, from the first batch of a piece on."""

    ALONE = "no gateway"
    #: Shows how exact the method is.
    ALONE_AGAIN = "no gateway again"
    READING = "all clients read"
    #: A gateway follows its markets for their candles in any case.
    LEFT = "all clients have left"
    HUNG_CLIENTS = "all clients hang"
    HUNG_GATEWAY = "the gateway hangs"


class Piece(NamedTuple):
    """How long it took, the processor time of each process, and what the clients have got."""

    took_s: float
    used_s: dict[str, float]
    got: Counter[str]


class Processors(NamedTuple):
    """Those of the nodes and their trader, and those of the gateway and its clients."""

    exchange: Sequence[int]
    web: Sequence[int]


async def main(data: Path, rounds: int) -> None:
    """Print for each case the throughput, the processor time, and what the clients have got."""
    commands = load_normal(data)
    if commands is None:
        return
    every = sorted(os.sched_getaffinity(0))
    print(f"everything on the same {len(every)} processors")
    await compare(commands, Processors(every, every), list(Case), rounds)
    if half := len(every) // 2:
        print(f"the gateway and its clients on {half} of them, the nodes and their trader on the others")
        with kept_busy(every[:half]):
            await compare(commands, Processors(every[half:], every[:half]), list(Case), rounds)


@contextlib.contextmanager
def kept_busy(processors: Sequence[int]) -> Iterator[None]:
    """Run a loop on each of these processors whenever nothing else does.

    Processors of a virtual machine may share a core, so that one is slower while the other does any work.
    """
    loops = [multiprocessing.get_context("spawn").Process(target=_spin, args=(each,)) for each in processors]
    try:
        for loop in loops:
            loop.start()
        yield
    finally:
        for loop in filter(lambda loop: loop.pid is not None, loops):
            loop.kill()
            loop.join()


def _spin(processor: int) -> None:
    os.sched_setaffinity(0, [processor])
    os.sched_setscheduler(0, os.SCHED_IDLE, os.sched_param(0))
    parent = os.getppid()
    while os.getppid() == parent:
        sum(range(100_000))


async def compare(commands: bytes, processors: Processors, cases: Sequence[Case], rounds: int) -> None:
    """Send a piece for each case in each round, and compare all cases with the first."""
    _FORKS.set_forkserver_preload(_PRELOADED)
    pieces: dict[Case, list[Piece]] = {case: [] for case in cases}
    async with running_cluster() as cluster, ExchangeClient(cluster.addresses) as client:
        market = Market(cluster, client, commands[: (WARM_UP + PIECE) * BATCH * COMMAND.size], processors)
        every = os.sched_getaffinity(0)
        _confine(market.pids.values(), processors.exchange)
        try:
            await market.measure(Case.ALONE)  # the nodes take their memory
            chance = random.Random(0)
            for _ in range(rounds):
                # Snapshots come every few pieces, and in a fixed order they would always meet the same cases.
                for case in chance.sample(cases, len(cases)):
                    pieces[case].append(await market.measure(case))
        finally:
            _confine([os.getpid()], every)
    for case in cases:
        _show(case, pieces[case], pieces[cases[0]])


class Market:
    """A cluster through which ``commands`` go, each time for a new instrument."""

    def __init__(self, cluster: LocalCluster, client: ExchangeClient, commands: bytes, processors: Processors) -> None:
        self.pids = {**{node.id: node.pid for node in cluster.nodes}, "trader": os.getpid()}
        self._cluster = cluster
        self._client = client
        self._commands = commands
        self._processors = processors
        self._number = 1

    async def measure(self, case: Case) -> Piece:
        """Send a piece, and cancel the orders that it leaves open."""
        self._number += 1
        symbol = await list_pass(self._client, self._number)
        batches = list(batches_of_pass(self._commands, self._number))
        trades = await self._trades()
        async with self._followers(case, symbol) as (web, clients):
            await send_batches(self._client, batches[:WARM_UP])
            await self._rest(clients, trades)
            if case in (Case.HUNG_CLIENTS, Case.HUNG_GATEWAY):
                os.kill(web["clients" if case is Case.HUNG_CLIENTS else "gateway"], signal.SIGSTOP)
            piece = await self._send(batches[WARM_UP:], web, clients if case is Case.READING else None, trades)
        self._client.account = self._number
        await self._client.cancel_all()
        return piece

    async def _send(
        self, batches: list[bytes], web: Mapping[str, int], readers: Connection | None, trades: int
    ) -> Piece:
        pids = {**self.pids, **web}
        before, began = _used_s(pids), time.perf_counter()
        await send_batches(self._client, batches)
        took_s, answered = time.perf_counter() - began, _used_s(pids)
        got = await self._rest(readers, trades)
        after = _used_s(pids)
        exchange, others = self._processors
        late_s = sum(after[name] - answered[name] for name in (pids if exchange == others else self.pids))
        return Piece(took_s + late_s / len(exchange), {name: after[name] - before[name] for name in pids}, got)

    async def _rest(self, readers: Connection | None, trades: int) -> Counter[str]:
        """Wait for the work that is left; ``trades`` were made before the readers began."""
        end, made = time.monotonic() + PATIENCE_S, await self._trades() - trades
        await asyncio.sleep(REST_S)
        if readers is None:
            return Counter()
        while (got := await _got(readers))["trades"] < made and time.monotonic() < end:  # noqa: ASYNC110 - no event
            await asyncio.sleep(LOOK_S)
        return got + Counter(made=made)

    async def _trades(self) -> int:
        async with grpc.aio.insecure_channel(self._cluster.addresses[0]) as channel:
            return int((await MarketDataStub(channel).Totals(TotalsRequest())).trades)

    @contextlib.asynccontextmanager
    async def _followers(self, case: Case, symbol: str) -> AsyncIterator[tuple[dict[str, int], Connection | None]]:
        """The processes of a case beside the exchange, and the way to ask its clients."""
        if case in (Case.ALONE, Case.ALONE_AGAIN):
            yield {}, None
            return
        (address,), (ours, theirs) = free_addresses(1), _FORKS.Pipe()
        with work_folder(None) as folder, ours, contextlib.ExitStack() as running:
            command = ["web", "--listen", address, "--log-level", "warning", "--keys", str(folder / "keys")]
            command += ["--addresses", ",".join(self._cluster.addresses)]
            # All clients have one address here.
            command += ["--max-client-connections", "1000", "--max-requests", "4096", "--max-client-weight", "0"]
            web = {"gateway": running.enter_context(self._process(command_line, command))}
            with theirs:
                clients = self._process(web_clients.main, address, symbol, 1 if case is Case.LEFT else CLIENTS, theirs)
                web["clients"] = running.enter_context(clients)
            await _got(ours)
            if case is Case.LEFT:
                os.kill(web.pop("clients"), signal.SIGKILL)
            yield web, None if case is Case.LEFT else ours

    @contextlib.contextmanager
    def _process(self, function: Callable[..., object], *arguments: object) -> Iterator[int]:
        process = _FORKS.Process(target=function, args=arguments)
        process.start()
        try:
            assert process.pid is not None
            _confine([process.pid], self._processors.web)
            yield process.pid
        finally:
            process.kill()
            process.join()


def _confine(pids: Iterable[int], processors: Iterable[int]) -> None:
    for pid in pids:
        for thread in Path(f"/proc/{pid}/task").iterdir():
            with contextlib.suppress(ProcessLookupError):
                os.sched_setaffinity(int(thread.name), processors)


def _used_s(pids: Mapping[str, int]) -> dict[str, float]:
    """The processor time of each process so far.  /proc has it only in steps of 10 ms."""
    # The number of a process's clock, as clock_getcpuclockid makes it on Linux.
    return {name: time.clock_gettime(~pid << 3 | 2) for name, pid in pids.items()}


async def _got(clients: Connection) -> Counter[str]:
    """The bytes, trades and dropped connections of the clients so far."""
    clients.send(None)
    got: Counter[str] = await asyncio.to_thread(clients.recv)
    return got


def _ratio(pieces: list[Piece], alone: list[Piece], length: Callable[[Piece], float]) -> str:
    """The throughput of pieces as a part of that of their neighbours: the geometric mean, and its standard error."""
    logs = [math.log(length(other) / length(piece)) for piece, other in zip(pieces, alone, strict=True)]
    ratio = math.exp(statistics.mean(logs))
    return f"{ratio:.3f} ± {ratio * statistics.stdev(logs) / math.sqrt(len(logs)):.3f}"


def _show(case: Case, pieces: list[Piece], alone: list[Piece]) -> None:
    by_clock = _ratio(pieces, alone, lambda piece: piece.took_s)
    by_leader = _ratio(pieces, alone, lambda piece: piece.took_s / piece.used_s[_LEADER])
    by_trader = _ratio(pieces, alone, lambda piece: piece.took_s / piece.used_s["trader"])
    messages = len(pieces) * PIECE * BATCH
    used = ", ".join(f"{name} {1e6 * sum(p.used_s[name] for p in pieces) / messages:.2f}" for name in pieces[0].used_s)
    print(
        f"  {case}: {messages / sum(piece.took_s for piece in pieces):,.0f} messages/s, "
        f"{by_clock} by the clock, {by_leader} by the leader's time, {by_trader} by the trader's\n"
        f"    µs of processor time for a message: {used}",
        flush=True,
    )
    if got := sum((piece.got for piece in pieces), Counter[str]()):
        print(
            f"    delivered {got['bytes'] / 1e6:,.0f} MB, and {got['trades']:,} of {got['made']:,} trades to the first "
            f"client; {got['dropped']} connections were ended"
        )
