"""What browser pages and WebSocket clients at one web gateway cost the nodes, also if they or the gateway hang.

Two equal clusters differ by a tenth, so there is only one.  The speed of a virtual machine changes as much within a
second, so there are many pieces of a recorded flow, one for each case in a round.  Each is measured behind a lead-in,
without a pause between them: feeds and clients then have their steady pace.
"""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import math
import os
import random
import statistics
import time
from collections import Counter
from collections.abc import AsyncIterator, Mapping, Sequence
from enum import StrEnum
from pathlib import Path
from typing import NamedTuple

import grpc

from benchmarks.cluster import running_cluster
from benchmarks.flow import BATCH, batches_of_pass, list_pass, load_normal, send_batches
from benchmarks.web_processes import Audience, confine, kept_busy, used_s
from matchengine.cluster.local import LocalCluster
from matchengine.v1.exchange_pb2 import TotalsRequest
from matchengine.v1.exchange_pb2_grpc import MarketDataStub
from matchengine.venue.client.exchange import ExchangeClient

#: So many pages, and as many other clients.
CLIENTS = 100
#: Batches of a piece.  A long one is nearly the whole flow, so it has the work that a gateway does once a second.
#: What hangs gets short ones, after which it can go on: the nodes still remember the trades.
LONG_PIECE = 1800
SHORT_PIECE = 200
#: Batches of a lead-in.  That of clients that hang is longer than what a gateway writes to them.
LEAD_IN = 120
LONG_LEAD_IN = 300
#: The lead-in after which the feeds of a gateway that hangs have filled their windows.
HUNG_LEAD_IN = 1200
#: How long clients may take to get the last trades of a piece, and how often they are asked.
TIMEOUT_S = 10.0
LOOK_S = 0.01


class Case(StrEnum):
    """What is measured.  Processes hang by SIGSTOP, from the first batch of the lead-in on."""

    ALONE = "no gateway"
    READING = "all clients read"
    #: A gateway follows its markets for their candles in any case.
    LEFT = "all clients have left"
    HUNG_CLIENTS = "all clients hang"
    HUNG_GATEWAY = "the gateway begins to hang"
    LONG_HUNG_GATEWAY = "the gateway has hung for a while"


_LIVING = (Case.ALONE, Case.READING, Case.LEFT)
_HANGING = (Case.ALONE, Case.READING, Case.HUNG_CLIENTS, Case.HUNG_GATEWAY, Case.LONG_HUNG_GATEWAY)


class Piece(NamedTuple):
    """How long it took, and the processor time of each process."""

    took_s: float
    used_s: dict[str, float]


class Processors(NamedTuple):
    """Those of the nodes and their trader, and those of the gateway and its clients."""

    exchange: Sequence[int]
    web: Sequence[int]


async def main(data: Path, seconds: float) -> None:
    """Print for each case the throughput, the processor time, and what the clients have got, within ``seconds``."""
    commands = load_normal(data)
    if commands is None:
        return
    every = sorted(os.sched_getaffinity(0))
    if half := len(every) // 2:
        print(f"the gateway and its clients on {half} of {len(every)} processors, nodes and trader on the others")
        with kept_busy(every[:half]):
            await _compare_all(commands, Processors(every[half:], every[:half]), 0.6 * seconds)
    print("everything on the same processors")
    await _compare_all(commands, Processors(every, every), 0.4 * seconds)


async def _compare_all(commands: bytes, processors: Processors, seconds: float) -> None:
    async with running_cluster() as cluster, ExchangeClient(cluster.addresses) as client:
        with contextlib.ExitStack() as stack:
            stack.callback(confine, [os.getpid()], os.sched_getaffinity(0))
            bench = Bench(cluster, client, stack, processors)
            await bench.prepare(commands)
            await _compare(bench, _LIVING, LONG_PIECE, seconds / 2)
            await _compare(bench, _HANGING, SHORT_PIECE, seconds / 2)


async def _compare(bench: Bench, cases: Sequence[Case], batches: int, seconds: float) -> None:
    """Begin rounds of pieces of so many ``batches`` for so long, at least three; compare all cases with the first."""
    print(f"  pieces of {batches * BATCH:,} messages", flush=True)
    end, chance = time.monotonic() + seconds, random.Random(0)
    for got in bench.delivered.values():
        got.clear()
    pieces: dict[Case, list[Piece]] = {case: [] for case in cases}
    for _ in itertools.takewhile(lambda done: done < 3 or time.monotonic() < end, itertools.count()):
        # Snapshots come every few pieces, and in a fixed order they would always meet the same cases.
        for case in chance.sample(cases, len(cases)):
            pieces[case].append(await bench.measure(case, batches))
    for case in cases:
        _show(case, pieces[case], pieces[cases[0]], batches, bench.delivered[case])
    if Case.HUNG_CLIENTS in cases:
        print(
            f"  {Case.HUNG_CLIENTS}, compared with reading: {_ratio(pieces[Case.HUNG_CLIENTS], pieces[Case.READING])}"
        )


class Market:
    """The instrument and the account of this ``number``, through which ``commands`` go again and again."""

    def __init__(self, client: ExchangeClient, commands: bytes, number: int, symbol: str) -> None:
        self.symbol = symbol
        self._client = client
        self._number = number
        self._batches = list(batches_of_pass(commands, number))
        self._sent = 0

    async def take(self, count: int) -> list[bytes]:
        """The next batches.  At the end of the flow, its open orders are cancelled, and it begins again."""
        if self._sent + count >= len(self._batches):
            self._client.account, self._sent = self._number, 0
            await self._client.cancel_all()
        self._sent += count
        return self._batches[self._sent - count : self._sent]


class Bench:
    """Sends pieces through a cluster, beside processes that ``stack`` ends."""

    def __init__(
        self, cluster: LocalCluster, client: ExchangeClient, stack: contextlib.ExitStack, processors: Processors
    ) -> None:
        #: What the clients have got of whole pieces with their lead-ins, and how long these took.
        self.delivered = {case: Counter[str]() for case in Case}
        self._pids = {**{node.id: node.pid for node in cluster.nodes}, "trader": os.getpid()}
        self._cluster = cluster
        self._client = client
        self._stack = stack
        self._processors = processors

    async def prepare(self, commands: bytes) -> None:
        """List the markets, and start two gateways with their clients."""
        client, stack, web = self._client, self._stack, self._processors.web
        markets = [Market(client, commands, number, await list_pass(client, number)) for number in (2, 3, 4)]
        self._quiet, self._read, self._left = markets
        confine(self._pids.values(), self._processors.exchange)
        for market in markets:  # the nodes take their memory, and the books grow
            await send_batches(client, await market.take(SHORT_PIECE + LEAD_IN))
        self._leavers = Audience(stack, web, self._cluster.addresses, self._left.symbol, 0)
        self._readers = Audience(stack, web, self._cluster.addresses, self._read.symbol, CLIENTS)
        for audience in (self._readers, self._leavers):
            await audience.begin()

    async def measure(self, case: Case, batches: int) -> Piece:
        """Send a piece of so many batches."""
        match case:
            case Case.ALONE:
                return await self._send(self._quiet, {}, batches)
            case Case.LEFT:
                async with self._leavers.following():
                    return await self._send(self._left, self._leavers.pids, batches)
            case Case.LONG_HUNG_GATEWAY:
                return await self._send_beside_hung_gateway(batches)
        return await self._send_to_readers(case, batches)

    async def _send_beside_hung_gateway(self, batches: int) -> Piece:
        """A new gateway each time: the nodes forget trades meanwhile, for which it would end its connections."""
        with contextlib.ExitStack() as stack:
            audience = Audience(stack, self._processors.web, self._cluster.addresses, self._quiet.symbol, 1)
            await audience.begin()
            async with audience.following():
                with audience.gateway.hanging():
                    return await self._send(self._quiet, audience.pids, batches, HUNG_LEAD_IN)

    async def _send_to_readers(self, case: Case, batches: int) -> Piece:
        """After the piece, all processes go on, and the clients have to get every trade."""
        readers = self._readers
        hung = {Case.HUNG_CLIENTS: readers.clients, Case.HUNG_GATEWAY: readers.gateway}.get(case)
        lead_in = LONG_LEAD_IN if case is Case.HUNG_CLIENTS else LEAD_IN
        async with readers.following(), self._counted(case, readers) as before:
            trades = before["trades"] - await self._trades()
            with hung.hanging() if hung else contextlib.nullcontext():
                piece = await self._send(self._read, readers.pids, batches, lead_in)
            answered = time.monotonic()
            trades += await self._trades()
            while (got := await readers.got())["trades"] != trades:
                if got["dropped"] or time.monotonic() > answered + TIMEOUT_S:
                    raise SystemExit(f"{case}: {got['trades']} of {trades} trades; {got['dropped']} connections ended")
                await asyncio.sleep(LOOK_S)
            self.delivered[case]["late_ms"] += round(1000 * (time.monotonic() - answered))
        return piece

    @contextlib.asynccontextmanager
    async def _counted(self, case: Case, audience: Audience) -> AsyncIterator[Counter[str]]:
        """Add to ``delivered`` what the clients get during the block, which is given what they have got before."""
        before = await audience.got()
        yield before
        self.delivered[case] += await audience.got() - before

    async def _send(self, market: Market, web: Mapping[str, int], count: int, lead_in: int = LEAD_IN) -> Piece:
        pids, batches = {**self._pids, **web}, await market.take(lead_in + count)
        marks: list[Piece] = []

        def mark(_answer: object = None) -> None:
            marks.append(Piece(time.perf_counter(), used_s(pids)))

        for batch in batches[:lead_in]:
            answer = await self._client.submit(batch)
        answer.add_done_callback(mark)
        await send_batches(self._client, batches[lead_in:])
        mark()
        began, ended = marks
        return Piece(ended.took_s - began.took_s, {name: ended.used_s[name] - began.used_s[name] for name in pids})

    async def _trades(self) -> int:
        async with grpc.aio.insecure_channel(self._cluster.addresses[0]) as channel:
            return int((await MarketDataStub(channel).Totals(TotalsRequest())).trades)


def _ratio(pieces: list[Piece], others: list[Piece]) -> str:
    """The throughput of pieces as a part of that of their neighbours: the geometric mean, and its standard error."""
    logs = [math.log(other.took_s / piece.took_s) for piece, other in zip(pieces, others, strict=True)]
    ratio = math.exp(statistics.mean(logs))
    return f"{ratio:.3f} ± {ratio * statistics.stdev(logs) / math.sqrt(len(logs)):.3f}"


def _show(case: Case, pieces: list[Piece], alone: list[Piece], batches: int, got: Counter[str]) -> None:
    messages = len(pieces) * batches * BATCH
    used = ", ".join(f"{name} {1e6 * sum(p.used_s[name] for p in pieces) / messages:.3f}" for name in pieces[0].used_s)
    rate = messages / sum(piece.took_s for piece in pieces)
    print(f"  {case} ({len(pieces)} pieces): {rate:,.0f} messages/s, {_ratio(pieces, alone)}")
    print(f"    µs of processor time for a message: {used}", flush=True)
    if got:
        late = f", the last ones {got['late_ms'] / len(pieces):.0f} ms after each piece" if got["late_ms"] else ""
        print(
            f"    delivered {got['bytes'] / 1e6:,.0f} MB, and {got['trades']:,} trades to the first client{late}; "
            f"{got['dropped']} connections were ended"
        )
