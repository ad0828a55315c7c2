"""The instructions for each order in the gateways and the nodes.  Unlike times, they show a loss of a few percent."""

import asyncio
import shutil
from collections import Counter, defaultdict
from collections.abc import Awaitable, Callable
from functools import partial
from itertools import count

import grpc

from benchmarks import bots, fix
from benchmarks.callgrind import NEEDS_VALGRIND, machine_profile
from benchmarks.cluster import Plan, Rows, batch_client, check_answer, running_cluster
from benchmarks.flow import BATCH, DEEP, VENUE, generated_flow
from benchmarks.lockstep import Lockstep, Profile, lockstep
from benchmarks.loops import Caller
from benchmarks.pages import Figures, Samples, of_release, table
from benchmarks.releases import THIS, Release
from matchengine.v1 import machine_pb2 as pb
from matchengine.v1.machine_pb2_grpc import MachineStub, SessionsStub

GATEWAY = "gateway, Python"
NODES = "three nodes, Python"
MACHINE = "one state machine, processor"
_SHARE = "share of the instructions, %"
_COLUMNS = {"fix": GATEWAY, "web": GATEWAY, "node": NODES}
_MANY_BOTS = "300 REST bots"
#: The work of the web gateway, by the beginnings of the paths that do it.  The first row that fits counts.
_WORK = {
    "routing, limits and signatures (`gateways/web/server`)": "matchengine/gateways/web/server/",
    "reading the order, and making the response (the rest of `gateways/web`)": "matchengine/gateways/web/",
    "batches, packed orders and reports (the rest of `matchengine`)": "matchengine/",
    "the HTTP server, aiohttp": ("aiohttp/", "yarl/", "multidict/"),
    "Python's library, and gRPC": "",
}
#: A follower that no majority needs gets the entries of this many waves together.
_WARM_UP_WAVES = 4
#: They last for one heartbeat interval of Raft.
_WAVES = 8
#: On a busy machine, a wave takes seconds.
_LONGEST_WINDOW = "&recvWindow=60000"
#: The callgrind pass takes this many batches.
_BATCHES = 30
_PRINTED_FUNCTIONS = 12

#: The instructions of each function for one order, by load and column.
Profiles = dict[str, dict[str, Profile]]
_numbers = count(1)


def counted_plan(beside: Release | None) -> Plan:
    """The flows are small, because counting is slow, and generated, so that they are the same everywhere."""
    return Plan(generated_flow(_BATCHES * BATCH // 2 + BATCH), beside, resting_orders=50_000)


def _divided(profile: Profile, orders: int) -> Profile:
    return Counter({function: instructions / orders for function, instructions in profile.items()})


async def _count(turns: Lockstep, send: Callable[[], Awaitable[object]], orders: int) -> dict[str, Profile]:
    """The profiles for one of the ``orders`` that each call of ``send`` sends."""
    # The first order opens sessions and fills caches.
    await send()
    profiles = defaultdict[str, Profile](Counter)
    with turns.stopped():
        for _ in range(_WARM_UP_WAVES):
            await turns.wave(send)
        for _ in range(_WAVES):
            for command, profile in (await turns.wave(send)).items():
                profiles[_COLUMNS[command]].update(profile)
    return {column: _divided(profiles[column], _WAVES * orders) for column in (GATEWAY, NODES) if column in profiles}


async def _count_callers(turns: Lockstep, callers: list[Caller]) -> dict[str, Profile]:
    async def send() -> None:
        await asyncio.gather(*[call(next(_numbers)) for call in callers])

    return await _count(turns, send, len(callers))


async def _fix_loads(release: Release) -> Profiles:
    with lockstep(release) as turns:
        async with fix.sessions(10, release=turns.release) as callers:
            # This load comes first, because the gateway logs out sessions that are silent for long.
            many = await _count_callers(turns, callers * 32)
            lone = await _count_callers(turns, callers[:1])
    return {"a lone FIX order": lone, "10 FIX sessions, 32 orders in flight each": many}


async def _rest_loads(release: Release) -> Profiles:
    with lockstep(release) as turns:
        async with bots.running_venue(release=turns.release) as venue, venue.bots(300) as traders:
            await venue.client.close()  # its keep-alives would be work for the nodes
            callers = [partial(trader.trade, more=_LONGEST_WINDOW) for trader in traders]
            many = await _count_callers(turns, callers)
            lone = await _count_callers(turns, callers[:1])
    return {"a lone REST order": lone, _MANY_BOTS: many}


async def _futures_load(release: Release) -> Profiles:
    """Many orders at once would take several steps, between which followers pause, so their work would come late."""
    with lockstep(release) as turns:
        async with bots.running_venue(release=turns.release, kind=bots.FuturesVenue) as venue, venue.bots(1) as (bot,):
            await venue.client.close()
            lone = await _count_callers(turns, [partial(bot.trade, more=_LONGEST_WINDOW)])
    return {"a lone REST order in a contract": lone}


async def _count_batches(turns: Lockstep, leader: str, batches: list[bytes]) -> dict[str, Profile]:
    """Over a bare stream, because a client would check on a leader that takes so long."""
    sequences = count(1)
    async with grpc.aio.insecure_channel(leader) as channel:
        session_id = (await SessionsStub(channel).Open(pb.OpenSessionRequest())).session_id
        stream = MachineStub(channel).ApplyStream()

        async def send() -> None:
            sequence = next(sequences)
            numbers = {"session_id": session_id, "sequence": sequence, "acknowledged": sequence - 1}
            await stream.write(pb.ApplyRequest(command=batches[sequence - 1], **numbers))
            check_answer((await stream.read()).answer)

        return await _count(turns, send, BATCH)


async def _batch_load(plan: Plan, name: str, release: Release) -> Profiles:
    settings, batches = plan.load(name)
    with lockstep(release) as turns:
        async with running_cluster(release=turns.release) as (nodes, exchange):
            await exchange.close()
            async with batch_client(nodes, settings):
                leader = await nodes.leader()
            # A follower may still be applying the settings, which is no work for the counted orders.
            for node in nodes.nodes:
                await nodes.caught_up(node)
            profiles = await _count_batches(turns, leader.address, batches)
    if shutil.which("valgrind"):
        profiles[MACHINE] = _divided(await machine_profile(release, settings, batches[:_BATCHES]), _BATCHES * BATCH)
    return {f"large batches, {name}": profiles}


def _totals(profiles: dict[str, Profile]) -> Figures:
    return {column: profile.total() for column, profile in profiles.items()}


def _shares(profile: Profile) -> dict[str, Figures]:
    shares = dict.fromkeys(_WORK, 0.0)
    total = profile.total()
    for function, instructions in profile.items():
        work = next(work for work, paths in _WORK.items() if function.startswith(paths))
        shares[work] += 100 * instructions / total
    return {work: {_SHARE: share} for work, share in shares.items()}


def _without_directories(profile: Profile) -> Profile:
    """A file may have moved between two versions."""
    merged = Counter[str]()
    for function, instructions in profile.items():
        merged[function.rpartition("/")[2]] += instructions
    return merged


def largest_differences(ours: Profile, theirs: Profile) -> list[str]:
    """A line for each of the functions that differ most, with the difference and both counts."""
    ours = _without_directories(ours)
    theirs = _without_directories(theirs)
    differences = {function: ours[function] - theirs[function] for function in sorted(ours | theirs)}
    largest = sorted(differences, key=lambda function: -abs(differences[function]))[:_PRINTED_FUNCTIONS]
    return [f"{differences[each]:+9.1f} {ours[each]:9.1f} {theirs[each]:9.1f}  {each}" for each in largest]


def _print_functions(title: str, ours: Profile, theirs: Profile | None) -> None:
    if theirs is None:
        head = "the functions with the most instructions"
        lines = [f"{instructions:9.1f}  {function}" for function, instructions in ours.most_common(_PRINTED_FUNCTIONS)]
    else:
        head = "the difference, this version, and the other"
        lines = largest_differences(ours, theirs)
    print(f"{title}: {head}", *lines, "", sep="\n")


async def instructions(plan: Plan) -> Rows:
    """Also prints the functions that cost most, or that differ most from the other release."""
    batches = [partial(_batch_load, plan, name) for name in (VENUE, DEEP)]
    for measure in (_fix_loads, _rest_loads, _futures_load, *batches):
        ours = await measure(THIS)
        is_compared = plan.beside and (measure is not _futures_load or plan.beside.has_futures())
        theirs = await measure(plan.beside) if is_compared else {}
        for load, profiles in ours.items():
            for column, profile in profiles.items():
                _print_functions(f"{load}; {column}", profile, theirs[load][column] if theirs else None)
            yield load, _totals(profiles) | (of_release(plan.beside.name, _totals(theirs[load])) if theirs else {})
        if _MANY_BOTS in ours:
            for row in _shares(ours[_MANY_BOTS][GATEWAY]).items():
                yield row
    if not shutil.which("valgrind"):
        yield MACHINE, NEEDS_VALGRIND


def tables(samples: Samples) -> str:
    """The counts, and the shares of the web gateway's work."""
    loads = {row: results for row, results in samples.items() if row not in _WORK}
    shares = {row: results for row, results in samples.items() if row in _WORK}
    return f"{table(loads, digits=3)}\n\nThe gateway of {_MANY_BOTS} spends them as follows.\n\n{table(shares)}"
