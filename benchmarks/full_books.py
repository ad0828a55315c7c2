"""A million orders over a thousand instruments on three nodes: memory, snapshot, restore, and heartbeats meanwhile."""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections.abc import AsyncIterator

import grpc

from benchmarks.cluster import running_cluster
from benchmarks.memory import resident
from matchengine.cluster.local import LocalCluster
from matchengine.exchange.layout import BATCH_HEADER, COMMAND, KIND_ORDERS, MAX_COMMANDS, VERSION
from matchengine.exchange.types import CommandType, OrdType, Side, TimeInForce
from matchengine.venue.client.exchange import ExchangeClient
from matchengine.wire import raft_transport_pb2 as pb
from matchengine.wire.raft_transport_pb2_grpc import RaftTransportStub

INSTRUMENTS = 1_000
ACCOUNTS = 997  # a prime, so that each account trades in all instruments
#: Prices of one side of a book.
PRICES = 100
_LIMIT_GTC = OrdType.LIMIT | TimeInForce.GTC << 4
_PAUSE_S = 0.01
_TIMEOUT_S = 120.0
_RECONNECT_SOON = [("grpc.initial_reconnect_backoff_ms", 100), ("grpc.max_reconnect_backoff_ms", 100)]


async def main(orders: int) -> None:
    """Print the figures; other clients trade meanwhile, and the longest wait of one is printed as well."""
    async with running_cluster() as cluster, ExchangeClient(cluster.addresses, timeout_s=_TIMEOUT_S) as client:
        for number in range(2, INSTRUMENTS + 1):
            await client.add_instrument(f"I{number}", "1", "1")
        await _fill(client, orders)
        print(f"{orders:,} orders, {INSTRUMENTS:,} instruments, {ACCOUNTS:,} accounts: MiB {await resident(cluster)}")
        await _snapshot(cluster)
        print(f"after the snapshots: MiB {await resident(cluster)}")
        await _restore(cluster)


async def _fill(client: ExchangeClient, orders: int) -> None:
    answers = []
    for start in range(0, orders, MAX_COMMANDS):
        records = [_order(number) for number in range(start, min(orders, start + MAX_COMMANDS))]
        packed = BATCH_HEADER.pack(VERSION, KIND_ORDERS, 0, len(records)) + b"".join(records)
        answers.append(await client.submit(packed))
    await asyncio.gather(*answers)


def _order(number: int) -> bytes:
    """Bids stand below all offers."""
    instrument, price = number % INSTRUMENTS + 1, number // INSTRUMENTS % PRICES + 1
    side = Side.BUY if number // INSTRUMENTS % 2 else Side.SELL
    place = (instrument, number % ACCOUNTS + 1, 0, number + 1, 0)
    return COMMAND.pack(CommandType.NEW, side, _LIMIT_GTC, 0, *place, price if side == Side.BUY else 1_000 + price, 10)


async def _snapshot(cluster: LocalCluster) -> None:
    """On the leader, which answers heartbeats and clients meanwhile."""
    leader = next(s.address for s in await cluster.statuses() if s and s.role == "leader")
    waits: list[float] = []
    trading = asyncio.create_task(_trade(cluster, waits))
    try:
        await asyncio.sleep(1.0)
        async with _watched(cluster, leader, "snapshot of the leader"):
            await cluster.admin.snapshot(leader)
    finally:
        trading.cancel()
        await asyncio.gather(trading, return_exceptions=True)
    print(f"  longest wait of a client {1000 * max(waits):.0f} ms")


async def _trade(cluster: LocalCluster, waits: list[float]) -> None:
    async with ExchangeClient(cluster.addresses, account=ACCOUNTS + 1) as client:
        cl_ord_id = 0
        while True:
            cl_ord_id += 1
            began = time.perf_counter()
            await client.new_order("I2", Side.BUY, "1", "1", cl_ord_id=cl_ord_id)
            waits.append(time.perf_counter() - began)
            await asyncio.sleep(_PAUSE_S)


async def _restore(cluster: LocalCluster) -> None:
    """Kill a follower that has a snapshot, and start it."""
    victim = next(s.address for s in await cluster.statuses() if s and s.role == "follower")
    async with _watched(cluster, victim, "snapshot of a follower"):
        await cluster.admin.snapshot(victim)
    node = cluster.node_at(victim)
    async with _watched(cluster, victim, "restart with a restore"):
        node.kill()
        node.start()
        await cluster.caught_up(node)


@contextlib.asynccontextmanager
async def _watched(cluster: LocalCluster, address: str, what: str) -> AsyncIterator[None]:
    """Print how long the block takes, how the node at ``address`` answers heartbeats, and whether a term begins."""
    term = await _term(cluster)
    async with grpc.aio.insecure_channel(address, _RECONNECT_SOON) as channel:
        has_ended, began = asyncio.Event(), time.perf_counter()
        beating = asyncio.create_task(_beat(channel, has_ended))
        try:
            yield
        except BaseException:
            beating.cancel()
            raise
        took = time.perf_counter() - began
        has_ended.set()
        connected, answers = await beating
    print(
        f"{what}: {took:.2f} s; {len(answers)} heartbeats from {connected - began:.2f} s on, "
        f"slowest answer {1000 * max(answers):.0f} ms; {await _term(cluster) - term} elections",
        flush=True,
    )


async def _beat(channel: grpc.aio.Channel, has_ended: asyncio.Event) -> tuple[float, list[float]]:
    """When the node was connected, and the seconds that each heartbeat took from then on; none may fail."""
    # Of a past term: the Raft core answers it, but it does not replace the leader's and so cannot prevent an election.
    header = pb.RPCHeader(protocol_version=3, id=b"benchmark", addr=b"127.0.0.1:1")
    request, stub = pb.AppendEntriesRequest(rpc_header=header, term=1), RaftTransportStub(channel)
    await channel.channel_ready()
    connected, answers = time.perf_counter(), list[float]()
    while not (answers and has_ended.is_set()):
        began = time.perf_counter()
        await stub.AppendEntries(request, timeout=_TIMEOUT_S)
        answers.append(time.perf_counter() - began)
        await asyncio.sleep(_PAUSE_S)
    return connected, answers


async def _term(cluster: LocalCluster) -> int:
    return max(status.term for status in await cluster.statuses() if status)
