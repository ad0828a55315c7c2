"""Single orders from many clients, each with one order at a time: gRPC streams beside binary order entry.

With ``older``, a checkout of another version, the same clients also use the streams of that version's nodes.
"""

from __future__ import annotations

import asyncio
import math
import time
from collections.abc import Awaitable, Callable
from contextlib import AsyncExitStack
from pathlib import Path
from statistics import median
from typing import Any, TypeAlias

import grpc

from benchmarks.cluster import percentile, running_cluster
from matchengine.cluster.local import LocalCluster
from matchengine.cluster.processes import NodeProcess, process_stat
from matchengine.exchange.layout import BATCH_HEADER, COMMAND, KIND_ORDERS, VERSION
from matchengine.exchange.types import CommandType, OrdType, Side, TimeInForce
from matchengine.replication.ingress.order_frames import (
    MAX_RESPONSE_LENGTH,
    Close,
    FrameReader,
    FrameType,
    Open,
    Orders,
)
from matchengine.v1.exchange_pb2 import SubmitRequest
from matchengine.v1.exchange_pb2_grpc import OrderEntryStub
from matchengine.v1.machine_pb2 import CloseSessionRequest, OpenSessionRequest
from matchengine.v1.machine_pb2_grpc import SessionsStub

_Way: TypeAlias = Callable[[NodeProcess, int, "_Run"], Awaitable[None]]

_BINARY = "binary order entry"
_WARM_UP_S = 1.0
_TERMS = OrdType.LIMIT | TimeInForce.GTC << 4


def _order(account: int, number: int) -> bytes:
    side = Side.BUY if number % 2 else Side.SELL
    order = COMMAND.pack(CommandType.NEW, side, _TERMS, 0, 1, account, 0, number, 0, 10_000 + number % 10, 1)
    return BATCH_HEADER.pack(VERSION, KIND_ORDERS, 0, 1) + order


class _Run:
    """One run, to which clients report every answer; ``rate`` is 0 for as many orders a second as possible."""

    def __init__(self, cluster: LocalCluster, seconds: float, clients: int, rate: float = 0) -> None:
        self._begin = time.perf_counter() + _WARM_UP_S
        self._end = self._begin + seconds
        #: Time between two orders of one client, or 0 to send as soon as it has its answer.
        self.pause_s = clients / rate if rate else 0.0
        self._seconds = seconds
        self._took_ms: list[float] = []
        self._pids = [node.pid for node in cluster.nodes]
        #: CPU time of the nodes when the run began and when it had ended, in hundredths of a second.
        self._nodes_cpu: list[int] = []

    def answered(self, sent: float) -> bool:
        """Note an answer; returns whether to go on."""
        now = time.perf_counter()
        if now >= (self._begin, self._end, math.inf)[len(self._nodes_cpu)]:
            self._nodes_cpu.append(sum(process_stat(pid, 11) + process_stat(pid, 12) for pid in self._pids))
        if self._begin <= now < self._end:
            self._took_ms.append((now - sent) * 1000)
        return now < self._end

    @property
    def rate(self) -> float:
        """Orders a second."""
        return len(self._took_ms) / self._seconds

    def __str__(self) -> str:
        took = self._took_ms
        began, ended = self._nodes_cpu
        return (
            f"{self.rate:,.0f}/s, p50 {percentile(took, 0.5):.1f} ms, p99 {percentile(took, 0.99):.1f} ms; "
            f"CPU of the nodes {(ended - began) * 10_000 / len(took):.0f} us an order"
        )


class _Client(asyncio.Protocol):
    """One connection for binary order entry."""

    def __init__(self, account: int, run: _Run, ended: Callable[[], None]) -> None:
        self._account, self._run, self._ended = account, run, ended
        self._frames = FrameReader(MAX_RESPONSE_LENGTH)
        self._number = 0
        self._due = 0.0

    def connection_made(self, transport: Any) -> None:
        self._transport = transport
        transport.write(Open("bench").encode())

    def _send(self) -> None:
        self._number += 1
        self._sent = self._due if self._run.pause_s else time.perf_counter()
        self._transport.write(Orders(self._number, self._number - 1, 0, _order(self._account, self._number)).encode())

    def data_received(self, data: bytes) -> None:
        self._frames.feed(data)
        while (frame := self._frames.next()) is not None:
            assert frame[0] != FrameType.ERROR, frame[1]
            if frame[0] == FrameType.SESSION:
                self._due = time.perf_counter() + self._run.pause_s * (self._account % 100) / 100
            elif not self._run.answered(self._sent):
                self._transport.write(Close().encode())
                self._transport.close()
                self._ended()
                return
            self._next()

    def _next(self) -> None:
        """An order that is due is measured from its time on, however late the client sends it."""
        pause_s = self._run.pause_s
        self._due += pause_s
        late_s = time.perf_counter() - self._due
        if pause_s and late_s < 0:
            asyncio.get_running_loop().call_later(-late_s, self._send)
        else:
            self._send()


async def _binary(leader: NodeProcess, clients: int, run: _Run) -> None:
    host, _, port = leader.order_entry.rpartition(":")
    loop = asyncio.get_running_loop()
    done: list[asyncio.Future[None]] = [loop.create_future() for _ in range(clients)]
    for account, future in enumerate(done):
        await loop.create_connection(
            lambda account=account, future=future: _Client(account, run, lambda: future.set_result(None)),  # type: ignore[misc]
            host,
            int(port),
        )
    await asyncio.gather(*done)


async def _streams(leader: NodeProcess, clients: int, run: _Run) -> None:
    await asyncio.gather(*(_stream(leader.address, account, run) for account in range(clients)))


async def _stream(leader: str, account: int, run: _Run) -> None:
    options = (("grpc.use_local_subchannel_pool", 1),)
    async with grpc.aio.insecure_channel(leader, options=options) as channel:
        session = (await SessionsStub(channel).Open(OpenSessionRequest(client_name="bench"))).session_id
        stream = OrderEntryStub(channel).Stream()
        number, goes_on = 0, True
        while goes_on:
            number += 1
            sent = time.perf_counter()
            packed = _order(account, number)
            await stream.write(
                SubmitRequest(session_id=session, sequence=number, acknowledged=number - 1, packed=packed, slices=True)
            )
            await stream.read()
            goes_on = run.answered(sent)
        stream.cancel()
        await SessionsStub(channel).Close(CloseSessionRequest(session_id=session))


async def main(seconds: float, rounds: int, older: Path | None) -> None:
    """Print each way at full speed, in turn, and binary order entry at half of its rate."""
    async with AsyncExitStack() as stack:
        cluster = await stack.enter_async_context(running_cluster(order_entry=True))
        ways = {"gRPC streams": (cluster, _streams), _BINARY: (cluster, _binary)}
        if older is not None:
            older_nodes = await stack.enter_async_context(running_cluster(checkout=older))
            ways = {"gRPC streams, older": (older_nodes, _streams), **ways}
        for clients in (64, 256):
            rates: dict[str, list[float]] = {name: [] for name in ways}
            for _ in range(rounds):
                for name, (nodes, way) in ways.items():
                    rates[name].append(await _measure(name, nodes, way, clients, _Run(nodes, seconds, clients)))
            half = _Run(cluster, seconds, clients, median(rates[_BINARY]) / 2)
            await _measure(f"{_BINARY} at half of its rate", cluster, _binary, clients, half)
            _compare(clients, rates)


async def _measure(name: str, cluster: LocalCluster, way: _Way, clients: int, run: _Run) -> float:
    await way(await cluster.leader(), clients, run)
    print(f"{clients} clients, {name}: {run}", flush=True)
    return run.rate


def _compare(clients: int, rates: dict[str, list[float]]) -> None:
    """Print how much faster than the first way the others were, as the median over the rounds."""
    first, *others = rates
    for name in others:
        ratio = median(rate / base for rate, base in zip(rates[name], rates[first], strict=True))
        print(f"{clients} clients, {name}: {median(rates[name]):,.0f}/s, {ratio:.2f} times {first}", flush=True)
