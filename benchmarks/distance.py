"""The latency of writes and orders in round trips, when the client is beside the leader and both followers are far."""

from collections.abc import AsyncIterator, Sequence
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import replace
from functools import partial

import aetcd

from benchmarks import fix
from benchmarks.bots import BotVenue
from benchmarks.callers_pass import Assign, Texts
from benchmarks.cluster import BACKENDS, NEEDS_GO, Plan, Rows, can_run, program, quiet_directory, slow_links
from benchmarks.distant_node import distant_node
from benchmarks.etcd import NEEDS_ETCD, etcd_leader, has_etcd
from benchmarks.flow import SYMBOL
from benchmarks.loops import Caller, first_requests, open_loop
from benchmarks.pages import MEDIAN, ROUND_TRIP_S, Figures
from benchmarks.releases import THIS
from benchmarks.single_orders import order
from matchengine import ExchangeClient, MachineClient
from matchengine.cluster.local import STEP_S, ClusterEngine, LocalCluster, engine_of
from matchengine.cluster.processes import NodeProcess, free_addresses
from matchengine.replication.client.nodes.channel_pool import Channels
from matchengine.replication.client.nodes.connecting import LeaderFinder

_RATES = (100, 1000)
#: A gateway shares two cores with the nodes and the load, so at higher rates the processors would be measured.
_GATEWAY_RATES = (100, 500)
#: Enough calls in flight for half a second of latency at the highest rate.
_IN_FLIGHT = 500
_SESSIONS = 20
_BOTS = 200
_KEYS = 500
_VALUE = "v" * 48
_WRITE = "a write"
_LARGE_VALUE = "v" * 1000
_LARGE_WRITE = "a write of 1 kB"
_LARGE_RATES = (1000,)
_WORK_S = 0.0004
_WORK_RATES = (800,)
#: Large and slow writes are measured this many times as long, because too small a window shows as a growing queue.
_LONGER = 3


async def round_trips(plan: Plan) -> Rows:
    """One cluster runs at a time.  Each program has a column, and each call has a row for each rate."""
    programs = {name: partial(_ours, backend) for name, backend in BACKENDS.items()} | {"etcd": _etcd}
    results = {name: await programs[name](plan.brief) for name in plan.in_turn(programs)}
    rows: dict[str, Figures] = {}
    for name in programs:
        if isinstance(results[name], str):
            yield name, results[name]
            continue
        for row, figure in results[name].items():
            rows.setdefault(row, {})[name] = figure
    for row in rows.items():
        yield row


async def _measure(plan: Plan, call: str, callers: Sequence[Caller], rates: Sequence[int] = _RATES) -> dict[str, float]:
    """The median latency in round trips, by row."""
    await first_requests(callers)
    medians = {}
    for rate in rates:
        figures = await open_loop(plan, callers, rate, is_random=True)
        medians[f"{call}, {rate:,} a second"] = figures[MEDIAN] / 1000 / ROUND_TRIP_S
    return medians


async def _etcd(plan: Plan) -> dict[str, float] | str:
    if not has_etcd():
        return NEEDS_ETCD
    async with etcd_leader(ROUND_TRIP_S) as address, aetcd.Client(*address.split(":")) as client:

        async def put(number: int) -> None:
            await client.put(_key(number).encode(), _VALUE.encode())

        return await _measure(plan, _WRITE, [put] * _IN_FLIGHT)


def _key(number: int) -> str:
    return f"key-{number % _KEYS}"


async def _ours(backend: ClusterEngine, plan: Plan) -> dict[str, float] | str:
    if not can_run(backend):
        return NEEDS_GO
    return await _writes(plan, backend) | await _forwarded_writes(plan, backend) | await _orders(plan, backend)


async def _writes(plan: Plan, backend: ClusterEngine) -> dict[str, float]:
    async def write(text: str, number: int, *, work_s: float = 0.0, has_id: bool = False) -> None:
        await client.apply(Assign(_key(number), text, work_s), request_id=str(number) if has_id else None)

    async with distant_machine(backend, processes=3) as (addresses, _), MachineClient(Texts, addresses) as client:
        medians = await _measure(plan, _WRITE, [partial(write, _VALUE)] * _IN_FLIGHT)
        for call, caller, rates in (
            ("a write that takes 0.4 ms", partial(write, _VALUE, work_s=_WORK_S), _WORK_RATES),
            (_LARGE_WRITE, partial(write, _LARGE_VALUE), _LARGE_RATES),
            (f"{_LARGE_WRITE} with a request id", partial(write, _LARGE_VALUE, has_id=True), _LARGE_RATES),
        ):
            medians |= await _measure(_longer(plan), call, [caller] * _IN_FLIGHT, rates)
        return medians


async def _forwarded_writes(plan: Plan, backend: ClusterEngine) -> dict[str, float]:
    """The callers need a follower in their own process.  It starts last, when the other two have elected a leader."""

    async def write(number: int) -> None:
        await follower.apply(Assign(_key(number), _LARGE_VALUE), forward=True)

    async with distant_machine(backend, processes=2) as (_, (arguments,)), distant_node(*arguments) as follower:
        medians = await _measure(_longer(plan), f"{_LARGE_WRITE}, forwarded", [write] * _IN_FLIGHT, _LARGE_RATES)
        if follower.is_leader:
            raise RuntimeError("the node that should forward has become the leader")
        return medians


def _longer(plan: Plan) -> Plan:
    return replace(plan, seconds=plan.seconds * _LONGER)


@asynccontextmanager
async def distant_machine(
    backend: ClusterEngine, processes: int
) -> AsyncIterator[tuple[list[str], list[tuple[str, ...]]]]:
    """Three new members behind links, of which the first ``processes`` run.

    Yields the addresses for a client beside the leader, and the arguments of ``distant_node`` for each other member.
    """
    targets = free_addresses(3)
    async with AsyncExitStack() as stack:
        directory = stack.enter_context(quiet_directory())
        links = await stack.enter_async_context(slow_links(targets, ROUND_TRIP_S))
        members = [
            (str(directory), ",".join(links), str(number), target, backend) for number, target in enumerate(targets)
        ]
        for arguments in members[:processes]:
            await stack.enter_async_context(program("distant_node", *arguments))
        yield await _from_beside_the_leader(targets, links), members[processes:]


async def _orders(plan: Plan, backend: ClusterEngine) -> dict[str, float]:
    async with distant_exchange(backend) as cluster, ExchangeClient(cluster.addresses) as client:
        await client.add_instrument(SYMBOL, "1", "1")
        venue = BotVenue(cluster, client, THIS)
        await venue.open_market()
        await venue.fund(range(1, _SESSIONS + 1))

        async def order_with_id(number: int) -> None:
            await order(client, number, request_id=str(number))

        medians = await _measure(plan, "an order", [partial(order, client)] * _IN_FLIGHT)
        medians |= await _measure(plan, "an order with a request id", [order_with_id] * _IN_FLIGHT)
        if backend is ClusterEngine.MATCHENGINE:
            async with fix.sessions_at(cluster, _SESSIONS) as callers:
                medians |= await _measure(plan, "a FIX order", callers * (_IN_FLIGHT // _SESSIONS), _GATEWAY_RATES)
            async with venue.bots(_BOTS, first_account=_SESSIONS + 1) as bots:
                medians |= await _measure(plan, "a REST order", [bot.trade for bot in bots], _GATEWAY_RATES)
        return medians


@asynccontextmanager
async def distant_exchange(backend: ClusterEngine) -> AsyncIterator[LocalCluster]:
    """Three new nodes behind links.  The cluster's addresses are those of a client beside the leader."""
    targets = free_addresses(3)
    with quiet_directory() as directory:
        cluster = LocalCluster(3, directory, backend, addresses=targets)
        async with slow_links(targets, ROUND_TRIP_S) as links:
            addresses = {node.id: link for node, link in zip(cluster.nodes, links, strict=True)}
            members = ",".join(f"{name}={link}" for name, link in addresses.items())
            # HashiCorp Raft does not widen its timeouts by itself.
            profile = "hashicorp" if backend is ClusterEngine.HASHICORP else ""
            settings = {"bootstrap": False, "engine": engine_of(backend, 1), "profile": profile}
            cluster.nodes = [
                NodeProcess(name, link, directory, options=["--members", members, "--listen", target], **settings)
                for (name, link), target in zip(addresses.items(), targets, strict=True)
            ]
            try:
                for node in cluster.nodes:
                    node.start()
                for node, address in zip(cluster.nodes, await _from_beside_the_leader(targets, links), strict=True):
                    node.address = address
                yield cluster
            finally:
                await cluster.stop()


async def _from_beside_the_leader(targets: list[str], links: list[str]) -> list[str]:
    """The addresses at which a client reaches the leader directly, and the followers through their links."""
    channels = Channels()
    try:
        leader = await LeaderFinder(targets, channels).find(STEP_S)
    finally:
        await channels.close()
    return [target if leader in (target, link) else link for target, link in zip(targets, links, strict=True)]
