"""What browser pages and WebSocket clients at one web gateway cost the nodes, also if they or the gateway hang.

Pieces of a recorded flow go through two clusters in turn, of which one has the gateway.  Trades are sent in rounds, so
after each piece the clients get time for the rest of them.  That counts as processor time.

Except in the first case, the nodes and their trader have half of the processors, and the gateway and its clients the
other half.  So the figures show what the nodes pay, and not that the clients need processors as well.
"""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import json
import os
import signal
import statistics
import sys
import time
from collections import Counter
from collections.abc import AsyncIterator, Iterator, Sequence
from enum import StrEnum
from pathlib import Path

import grpc

from benchmarks.cluster import cpu_s, running_cluster
from benchmarks.flow import BATCH, list_pass, load_normal_closed, send_listed_pass
from matchengine.client.exchange import ExchangeClient
from matchengine.cluster.folders import work_folder
from matchengine.cluster.local import LocalCluster
from matchengine.cluster.processes import ChildProcess, free_addresses
from matchengine.exchange.layout import COMMAND
from matchengine.v1.exchange_pb2 import TotalsRequest
from matchengine.v1.exchange_pb2_grpc import MarketDataStub

#: So many pages, and as many other clients.
CLIENTS = 100
#: For the cases in which nothing is read.  The others take the whole flow, which is four times what the nodes remember:
#: much of the work for a short piece would be done after it.
PIECE_BYTES = 250 * BATCH * COMMAND.size
#: So many passes fill the buffers between the nodes and a gateway that hangs.
FILLING_PASSES = 5
PASS = 2
#: Of one case.  The clients answer no pings, so the gateway would drop them after 40 s.
SECONDS = 24.0
#: How long the clients may take for the rest of a piece, and how often they are asked.
PATIENCE_S = 2.0
LOOK_S = 0.02


class Case(StrEnum):
    """What is measured; processes hang by SIGSTOP."""

    SHARED = "all clients read, on the processors of the nodes"
    READING = "all clients read"
    #: A gateway follows its markets for their candles in any case, so the other cluster has one as well.
    HUNG_CLIENTS = "all clients hang, beside a gateway whose clients have left"
    HUNG_GATEWAY = "the gateway hangs"


async def main(data: Path) -> None:
    """Print for each case the throughput, the processor time, and what the clients have got."""
    commands = load_normal_closed(data)
    if commands is not None:
        for case in Case:
            await _measure(case, commands)


class Market:
    """A cluster; ``rates`` has the messages per second of each piece, and ``used_s`` the processor time of all."""

    def __init__(self, cluster: LocalCluster, client: ExchangeClient) -> None:
        self.cluster = cluster
        self.client = client
        self.pids = {"nodes": [node.pid for node in cluster.nodes]}
        self.rates: list[float] = []
        self.used_s: dict[str, float] = {}
        self.messages = 0

    async def send(self, piece: bytes) -> None:
        """Send and measure the next piece."""
        before = {name: cpu_s(pids) for name, pids in self.pids.items()}
        began = time.perf_counter()
        messages = await send_listed_pass(self.client, piece, PASS)
        self.rates.append(messages / (time.perf_counter() - began))
        self.messages += messages
        await self._settle()
        self.used_s = {n: self.used_s.get(n, 0.0) + cpu_s(pids) - before[n] for n, pids in self.pids.items()}

    async def _settle(self) -> None:
        """Wait until the work for a piece is done, so that the other cluster does not pay for it."""
        await asyncio.sleep(LOOK_S)

    def __str__(self) -> str:
        used = ", ".join(f"{name} {1e6 * used_s / self.messages:.2f}" for name, used_s in self.used_s.items())
        return f"{statistics.median(self.rates):,.0f} messages/s; µs of processor time for each: {used}"


class ReadMarket(Market):
    """One whose ``readers`` take everything.  They are stopped between its pieces, so that pages ask for nothing."""

    def __init__(self, cluster: LocalCluster, client: ExchangeClient, readers: asyncio.subprocess.Process) -> None:
        super().__init__(cluster, client)
        self._readers = readers
        self._trades = self._heard = self._trades_in_time = 0
        self._waits_s: list[float] = []

    async def send(self, piece: bytes) -> None:
        """See :class:`Market`."""
        self._readers.send_signal(signal.SIGCONT)
        await super().send(piece)
        self._readers.send_signal(signal.SIGSTOP)

    async def _settle(self) -> None:
        began = time.monotonic()
        heard, trades = (await _got(self._readers))["trades"], await _trades(self.cluster)
        self._trades_in_time += heard - self._heard
        # Trades that were missing after earlier pieces are not waited for again.
        while heard - self._heard < trades - self._trades and time.monotonic() < began + PATIENCE_S:
            await super()._settle()
            heard = (await _got(self._readers))["trades"]
        self._heard, self._trades = heard, trades
        self._waits_s.append(time.monotonic() - began)
        await super()._settle()

    def __str__(self) -> str:
        share, wait_ms = self._trades_in_time / self._trades, 1000 * statistics.median(self._waits_s)
        return f"{super().__str__()}\n  {share:.0%} of trades came during a piece; waited {wait_ms:.0f} ms for more"


async def _measure(case: Case, commands: bytes) -> None:
    async with (
        running_cluster() as plain,
        running_cluster() as cluster,
        ExchangeClient(plain.addresses) as plain_client,
        ExchangeClient(cluster.addresses) as client,
        _gateway(cluster) as (gateway, address),
        _clients(address, await list_pass(client, PASS)) as clients,
        contextlib.AsyncExitStack() as stack,
    ):
        symbol, web = await list_pass(plain_client, PASS), [gateway.pid, clients.pid]
        if case is Case.HUNG_CLIENTS:
            left, its_address = await stack.enter_async_context(_gateway(plain))
            async with _clients(its_address, symbol):
                web.append(left.pid)
        alone = Market(plain, plain_client)
        is_read = case in (Case.SHARED, Case.READING)
        followed = ReadMarket(cluster, client, clients) if is_read else Market(cluster, client)
        exchange = [os.getpid(), *alone.pids["nodes"], *followed.pids["nodes"]]
        followed.pids |= {"gateway": [gateway.pid], "clients": [clients.pid]}
        clients.send_signal(signal.SIGSTOP)
        if case is Case.HUNG_GATEWAY:
            gateway.freeze()
            for _ in range(FILLING_PASSES):
                await send_listed_pass(client, commands, PASS)
        with contextlib.nullcontext() if case is Case.SHARED else _apart(exchange, web):
            await _in_turn(commands, len(commands) if is_read else PIECE_BYTES, (alone, followed))
        clients.send_signal(signal.SIGCONT)
        if case is Case.HUNG_CLIENTS:
            await asyncio.sleep(PATIENCE_S)
        _show(case, alone, followed, await _got(clients), await _trades(cluster))


@contextlib.contextmanager
def _apart(exchange: Sequence[int], web: Sequence[int]) -> Iterator[None]:
    """Give the processes of each side half of the processors, as on two machines."""
    processors = sorted(os.sched_getaffinity(0))
    half = len(processors) // 2
    if not half:
        raise SystemExit("web: this needs two processors")
    _confine(exchange, processors[half:])
    _confine(web, processors[:half])
    try:
        yield
    finally:
        _confine(exchange, processors)  # this process is among them, and starts those of the next case


def _confine(pids: Sequence[int], processors: Sequence[int]) -> None:
    for pid in pids:
        for thread in Path(f"/proc/{pid}/task").iterdir():
            with contextlib.suppress(ProcessLookupError):
                os.sched_setaffinity(int(thread.name), processors)


async def _in_turn(commands: bytes, piece_bytes: int, markets: Sequence[Market]) -> None:
    end = time.monotonic() + SECONDS
    # The flow leaves no order open, so it can be sent again.
    for number, start in enumerate(itertools.cycle(range(0, len(commands), piece_bytes))):
        for market in reversed(markets) if number % 2 else markets:
            await market.send(commands[start : start + piece_bytes])
        if number and time.monotonic() > end:
            break


def _show(case: Case, alone: Market, followed: Market, got: Counter[str], trades: int) -> None:
    ratios = [with_clients / without for with_clients, without in zip(followed.rates, alone.rates, strict=True)]
    low, median, high = statistics.quantiles(ratios, method="inclusive")
    print(
        f"{case}: {median:.2f} of the throughput (half of {len(ratios)} pieces {low:.2f} to {high:.2f}); "
        f"in equal processor time of the nodes {alone.used_s['nodes'] / followed.used_s['nodes']:.2f}\n"
        f"  alone    {alone}\n  followed {followed}\n"
        f"  delivered {got['bytes'] / 1e6:,.0f} MB, and {got['trades']:,} of {trades:,} trades to the first client; "
        f"{got['dropped']} clients were dropped, {got['gaps']} connections ended at a gap",
        flush=True,
    )


async def _trades(cluster: LocalCluster) -> int:
    async with grpc.aio.insecure_channel(cluster.addresses[0]) as channel:
        return int((await MarketDataStub(channel).Totals(TotalsRequest())).trades)


@contextlib.asynccontextmanager
async def _gateway(cluster: LocalCluster) -> AsyncIterator[tuple[ChildProcess, str]]:
    (address,) = free_addresses(1)
    with work_folder(None) as folder:
        command = [sys.executable, "-m", "matchengine.cli.main", "web", "--listen", address]
        command += ["--addresses", ",".join(cluster.addresses), "--keys", str(folder / "keys")]
        # All clients have one address here.
        command += ["--max-client-connections", "1000", "--max-requests", "4096", "--max-client-weight", "0"]
        gateway = ChildProcess("gateway", command, folder / "web.log")

        async def listens() -> bool:
            return "listens at" in gateway.last_words()

        gateway.start()
        try:
            await cluster.until("the gateway listens", listens)
            yield gateway, address
        finally:
            gateway.kill()


@contextlib.asynccontextmanager
async def _clients(address: str, symbol: str) -> AsyncIterator[asyncio.subprocess.Process]:
    """All clients, which follow one market, in a process of their own."""
    command = [sys.executable, "-m", "benchmarks.web_clients", address, symbol, str(CLIENTS)]
    pipe = asyncio.subprocess.PIPE
    clients = await asyncio.create_subprocess_exec(*command, stdin=pipe, stdout=pipe)
    try:
        await _got(clients)
        yield clients
    finally:
        with contextlib.suppress(ProcessLookupError):
            clients.kill()
        await clients.communicate()


async def _got(clients: asyncio.subprocess.Process) -> Counter[str]:
    """The bytes, trades and dropped connections of the clients so far."""
    assert clients.stdin is not None
    assert clients.stdout is not None
    clients.stdin.write(b"\n")
    line = await clients.stdout.readline()
    if not line:
        raise SystemExit("the clients have ended")
    return Counter(json.loads(line))
