"""The cost of the hop through the Go process of a node on HashiCorp Raft: calls through it, and directly.

There is one node, so both paths differ only in this hop.
"""

from __future__ import annotations

import statistics
import time
from collections import deque
from itertools import islice
from pathlib import Path

import grpc

from benchmarks.cluster import percentile
from benchmarks.flow import BATCH, batches_of_pass, load_normal
from matchengine.cluster.directories import work_directory
from matchengine.cluster.local import LocalCluster
from matchengine.replication.client.channel_pool import Channels
from matchengine.v1.cluster_pb2 import StatusRequest
from matchengine.v1.cluster_pb2_grpc import ClusterStub
from matchengine.v1.exchange_pb2 import SubmitRequest
from matchengine.v1.exchange_pb2_grpc import OrderEntryStub
from matchengine.v1.machine_pb2 import SESSION_STATUS_OK, OpenSessionRequest
from matchengine.v1.machine_pb2_grpc import SessionsStub
from matchengine.venue.client.exchange import ExchangeClient

_CALLS = 1_000
_BATCHES = 600
_WINDOW = 32
_ROUNDS = 4


async def main(data: Path) -> None:
    """Print the medians over some rounds, which alternate between both ways."""
    commands = load_normal(data)
    if commands is None:
        return
    with work_directory(None) as directory:
        cluster = LocalCluster(1, directory, "hashicorp")
        try:
            await cluster.start()
            node = cluster.nodes[0]
            ways = {
                "through the Go process": node.address,
                "straight": f"unix:{directory / node.id / 'run' / 'services'}",
            }
            await _compare(cluster, ways, commands)
        finally:
            await cluster.stop()


async def _compare(cluster: LocalCluster, ways: dict[str, str], commands: bytes) -> None:
    calls: dict[str, list[float]] = {way: [] for way in ways}
    rates: dict[str, list[float]] = {way: [] for way in ways}
    channels = Channels()
    number = 0
    async with ExchangeClient(cluster.addresses) as client:
        for _ in range(_ROUNDS):
            for way, address in ways.items():
                number += 1
                await client.add_instrument(f"PASS{number}", "1", "1")
                channel = channels.get(address)
                calls[way] += await _unary(channel)
                rates[way].append(await _stream(channel, list(islice(batches_of_pass(commands, number), _BATCHES))))
    await channels.close()
    for way in ways:
        print(
            f"{way}: a status p50 {percentile(calls[way], 0.5):.0f} us, p99 {percentile(calls[way], 0.99):.0f} us; "
            f"a stream {statistics.median(rates[way]):,.0f} messages/s"
        )


async def _unary(channel: grpc.aio.Channel) -> list[float]:
    """Microseconds of each call."""
    status = ClusterStub(channel).Status
    took = []
    for _ in range(_CALLS):
        began = time.perf_counter()
        await status(StatusRequest())
        took.append((time.perf_counter() - began) * 1e6)
    return took


async def _stream(channel: grpc.aio.Channel, batches: list[bytes]) -> float:
    """Messages per second, with a window of batches in flight."""
    session = (await SessionsStub(channel).Open(OpenSessionRequest(client_name="bench"))).session_id
    stream = OrderEntryStub(channel).Stream()
    in_flight: deque[int] = deque()
    began = time.perf_counter()
    for sequence, batch in enumerate(batches, 1):
        while len(in_flight) >= _WINDOW:
            await _answer(stream, in_flight.popleft())
        request = SubmitRequest(
            session_id=session, sequence=sequence, acknowledged=sequence - 1 - len(in_flight), packed=batch
        )
        await stream.write(request)
        in_flight.append(sequence)
    while in_flight:
        await _answer(stream, in_flight.popleft())
    elapsed = time.perf_counter() - began
    stream.cancel()
    return len(batches) * BATCH / elapsed


async def _answer(stream: grpc.aio.StreamStreamCall, sequence: int) -> None:
    answer = await stream.read()
    if answer.sequence != sequence or answer.status != SESSION_STATUS_OK:
        raise SystemExit(f"batch {sequence}: {answer.sequence} {answer.status}")
