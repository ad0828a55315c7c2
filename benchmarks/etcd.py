"""Single durable writes: puts to three nodes of etcd, and orders to three of ours, from the same Go client."""

import asyncio
import json
import subprocess
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, closing, nullcontext, suppress
from http.client import HTTPConnection

from benchmarks.cluster import Plan, Rows, quiet_directory, running_cluster, slow_links
from benchmarks.flow import ROOT
from benchmarks.pages import MEDIAN, Figures
from matchengine.cluster.processes import ChildProcess, free_addresses

NEEDS_ETCD = "needs `tests/install.sh etcd`"
_ETCD = ROOT / "build" / "etcd" / "usr" / "bin" / "etcd"
_WRITERS = ROOT / "build" / "etcd" / "writers"
_CLIENTS = {"1 client": 1, "64 clients": 64, "256 clients": 256}
_TIMEOUT_S = 30
_POLL_S = 0.05


def has_etcd() -> bool:
    return _WRITERS.exists()


async def single_writes(plan: Plan) -> Rows:
    """One cluster runs at a time, and the clients talk to its leader."""
    if not has_etcd():
        yield "single writes", NEEDS_ETCD
        return
    rates = {}
    for protocol, leader in plan.in_turn((("order-entry", _our_leader), ("etcd", etcd_leader))):
        async with leader() as address:
            rates[protocol] = {row: await _write(plan, protocol, address, each) for row, each in _CLIENTS.items()}
    for row in _CLIENTS:
        orders, puts = rates["order-entry"][row], rates["etcd"][row]
        figures = {"orders/s": orders["per_second"], MEDIAN: orders["p50_ms"]}
        yield row, figures | {"etcd, puts/s": puts["per_second"], f"etcd, {MEDIAN}": puts["p50_ms"]}


@asynccontextmanager
async def _our_leader() -> AsyncIterator[str]:
    async with running_cluster(order_entry=True) as (cluster, _):
        yield (await cluster.leader()).order_entry


async def _write(plan: Plan, protocol: str, address: str, clients: int) -> Figures:
    command = [_WRITERS, f"--protocol={protocol}", f"--address={address}", f"--clients={clients}"]
    command += [f"--warm-up={plan.warm_up_s}s", f"--duration={plan.seconds}s"]
    done = await asyncio.to_thread(subprocess.run, command, stdout=subprocess.PIPE, check=True)
    return json.loads(done.stdout)


@asynccontextmanager
async def etcd_leader(round_trip_s: float = 0) -> AsyncIterator[str]:
    """The address of the leader of three new nodes, which have etcd's defaults and this round trip between them."""
    targets = free_addresses(3)
    links = slow_links(targets, round_trip_s) if round_trip_s else nullcontext(targets)
    async with links as advertised, _leader_of(targets, advertised) as leader:
        yield leader


@asynccontextmanager
async def _leader_of(targets: list[str], advertised: list[str]) -> AsyncIterator[str]:
    """The nodes listen for each other at the ``targets``, and call each other at the ``advertised`` addresses."""
    addresses = free_addresses(3)
    peers = {f"node{number}": f"http://{address}" for number, address in enumerate(advertised, 1)}
    members = ",".join(f"{name}={peer}" for name, peer in peers.items())
    with quiet_directory() as directory:
        nodes = []
        for (name, peer), target, address in zip(peers.items(), targets, addresses, strict=True):
            flags = [f"--name={name}", f"--data-dir={directory / name}", f"--initial-cluster={members}"]
            flags += [f"--listen-peer-urls=http://{target}", f"--initial-advertise-peer-urls={peer}"]
            flags += [f"--listen-client-urls=http://{address}", f"--advertise-client-urls=http://{address}"]
            nodes.append(ChildProcess(name, [str(_ETCD), *flags], directory / f"{name}.log"))
        try:
            for node in nodes:
                node.start()
            async with asyncio.timeout(_TIMEOUT_S):
                while not (leaders := [each for each in addresses if await asyncio.to_thread(_leads, each)]):
                    if ended := [node.last_words() for node in nodes if not node.running]:
                        raise RuntimeError(f"a node of etcd has ended: {ended[0]}")
                    await asyncio.sleep(_POLL_S)
            yield leaders[0]
        finally:
            for node in nodes:
                node.kill()


def _leads(address: str) -> bool:
    with suppress(OSError), closing(HTTPConnection(address, timeout=1)) as connection:
        connection.request("GET", "/metrics")
        return b"\netcd_server_is_leader 1\n" in connection.getresponse().read()
    return False
