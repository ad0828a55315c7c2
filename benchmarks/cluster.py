"""What all parts share: the sizes of a run, a temporary cluster, and the processes beside it."""

import asyncio
import os
import sys
import time
from collections import deque
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Iterator
from contextlib import asynccontextmanager, contextmanager
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from subprocess import PIPE, Popen

import psutil

from benchmarks.deep_flow import deep_flow
from benchmarks.flow import DEEP, FUTURES, ROOT, SYMBOL, Flow, settings
from benchmarks.futures_flow import futures_settings
from benchmarks.loops import elapsed_ms
from benchmarks.pages import Figures, Result, of_release
from benchmarks.releases import THIS, Release
from matchengine.cluster.directories import work_directory
from matchengine.cluster.local import ClusterEngine, LocalCluster, engine_of
from matchengine.cluster.processes import ChildProcess, NodeProcess, free_addresses, node_command
from matchengine.exchange.codec import ANSWER_HEADER_BYTES, answer_header, unpack_report
from matchengine.exchange.layout import KIND_ORDERS, MONEY_KINDS
from matchengine.exchange.money_codec import unpack_outcomes
from matchengine.replication.client.client import Client
from matchengine.replication.client.commands.session import WINDOW
from matchengine.venue.client.exchange import ExchangeClient

GO_PROGRAMS = ROOT / "build" / "engine"
NEEDS_GO = "needs Go"
BACKENDS = {"native backend": ClusterEngine.MATCHENGINE, "HashiCorp backend": ClusterEngine.HASHICORP}
Rows = AsyncIterator[tuple[str, Result]]


@dataclass(frozen=True)
class Plan:
    """The flow of a run, the release beside this one, and the size of each measurement."""

    flow: Flow
    beside: Release | None = None
    seconds: float = 2.0
    kills: int = 2
    resting_orders: int = 1_000_000
    kept_reports: int = 20_000_000
    store_keys: int = 100_000
    positions: int = 10_000
    listed_markets: int = 10_000
    delisted_markets: int = 40_000
    traded_markets: int = 1000
    redeemed_markets: int = 10_000
    holders: int = 100_000
    burst_s: float = 20.0
    scanned_prices: int = 50_000
    recorded_rows: int = 1_000_000
    #: The current round, from 1.
    round: int = 1

    @property
    def warm_up_s(self) -> float:
        return self.seconds / 5

    @property
    def brief(self) -> Plan:
        """For figures that vary little from call to call."""
        return replace(self, seconds=self.seconds / 2)

    def load(self, name: str) -> tuple[list[bytes], list[bytes]]:
        """The batches that prepare the flow of this name, and those that are measured."""
        if name == FUTURES:
            return futures_settings(), self.flow.batches[name]
        book, batches = deep_flow(self.resting_orders) if name == DEEP else ([], self.flow.batches[name])
        return settings() + book, batches

    def in_turn[T](self, rivals: Iterable[T]) -> list[T]:
        """The rivals in the order of this round.  It is reversed in even rounds, so that none always runs first."""
        return [*rivals][:: 1 if self.round % 2 else -1]


async def compared(plan: Plan, measure: Callable[[Release], Awaitable[Figures]]) -> Figures:
    """Like :func:`compared_rows`, for one row."""

    async def one_row(release: Release) -> dict[str, Figures]:
        return {"": await measure(release)}

    return (await compared_rows(plan, one_row))[""]


async def compared_rows(plan: Plan, measure: Callable[[Release], Awaitable[dict[str, Figures]]]) -> dict[str, Figures]:
    """The figures of this version by row, with those of the earlier release if there is one."""
    if plan.beside is None:
        return await measure(THIS)
    rows = {release: await measure(release) for release in plan.in_turn((THIS, plan.beside))}
    return {row: rows[THIS][row] | of_release(plan.beside.name, theirs) for row, theirs in rows[plan.beside].items()}


@contextmanager
def quiet_directory() -> Iterator[Path]:
    """A temporary directory, once the disk has finished the writes and deletions of earlier measurements."""
    os.sync()
    with work_directory(None) as directory:
        yield directory


def cpu_s(pids: Iterable[int]) -> float:
    """The CPU time that these processes have used so far."""
    times = [psutil.Process(pid).cpu_times() for pid in pids]
    return sum(each.user + each.system for each in times)


def has_go_programs() -> bool:
    """Whether ``make engine`` has built them."""
    return (GO_PROGRAMS / "matchengine-hashicorp").exists()


def can_run(backend: ClusterEngine) -> bool:
    return backend is ClusterEngine.MATCHENGINE or has_go_programs()


@asynccontextmanager
async def running_cluster(
    backend: ClusterEngine = ClusterEngine.MATCHENGINE,
    *,
    order_entry: bool = False,
    voters: int = 3,
    nonvoters: int = 0,
    release: Release = THIS,
) -> AsyncIterator[tuple[LocalCluster, ExchangeClient]]:
    """New voters with one instrument, and a client of theirs; everything is gone afterwards.

    The nodes of another ``release`` take only ``order_entry`` of the other options, and ``nonvoters`` only the backend.
    """
    with quiet_directory() as directory:
        cluster = LocalCluster(voters, directory, backend, order_entry=order_entry)
        if release is not THIS:
            cluster.nodes = [_ReleasedNode(release, node, directory) for node in cluster.nodes]
        try:
            await cluster.start()
            for number, address in enumerate(free_addresses(nonvoters), 4):
                engine = engine_of(backend, number)
                await cluster.add_nonvoter(
                    NodeProcess(f"node{number}", address, directory, bootstrap=False, engine=engine)
                )
            async with ExchangeClient(cluster.addresses) as client:
                await client.add_instrument(SYMBOL, "1", "1")
                yield cluster, client
        finally:
            await cluster.stop()


class _ReleasedNode(ChildProcess):
    """A node of another release, in the place of one of ours."""

    def __init__(self, release: Release, node: NodeProcess, directory: Path) -> None:
        is_founder = node.id == "node1"
        _, *arguments = node_command(node.id, node.address, directory / node.id, bootstrap=is_founder, profile="fast")
        arguments += ["--order-entry", node.order_entry] if node.order_entry else []
        super().__init__(node.id, release.python(*arguments), node.log)
        self.address = node.address


@asynccontextmanager
async def program(module: str, *arguments: str) -> AsyncIterator[Popen]:
    """A process of a module of the benchmarks, with pipes to and from it."""
    command = (sys.executable, "-m", f"benchmarks.{module}", *arguments)
    # uvloop's own subprocesses fork, which gRPC's threads do not allow.
    with await asyncio.to_thread(Popen, command, cwd=ROOT, stdin=PIPE, stdout=PIPE, bufsize=0) as process:
        try:
            yield process
            if process.poll() is not None:
                raise RuntimeError(f"benchmarks/{module}.py has ended by itself")
        finally:
            process.kill()


@asynccontextmanager
async def slow_links(targets: list[str], round_trip_s: float) -> AsyncIterator[list[str]]:
    """The address of a link to each target.  The links have their own process, because a load would delay them."""
    async with program("links", str(round_trip_s), *targets) as process:
        yield (await asyncio.to_thread(process.stdout.readline)).decode().split()


@asynccontextmanager
async def batch_client(cluster: LocalCluster, preparation: list[bytes], window: int = WINDOW) -> AsyncIterator[Client]:
    """A client that has sent the preparation, but for the first instrument, which every cluster has.

    It puts batches of any kind into the log, also at earlier releases.  An ExchangeClient packs no text ids.
    """
    async with Client(cluster.addresses, window=window) as client:
        await submit_all(client, preparation[1:])
        yield client


async def submit_all(client: Client, batches: Iterable[bytes]) -> list[float]:
    """Keep the client's window full; returns the milliseconds from sending each batch to its response."""
    answers, took_ms = deque(), []

    def note(sent: float, _answer: asyncio.Future[bytes]) -> None:
        took_ms.append(elapsed_ms(sent))

    for batch in batches:
        answers.append(await client.submit(batch))
        answers[-1].add_done_callback(partial(note, time.perf_counter()))
        while answers and answers[0].done():
            check_answer(answers.popleft().result())
    for answer in answers:
        check_answer(await answer)
    return took_ms


def check_answer(answer: bytes) -> None:
    """A batch that is refused as a whole would cost nothing, and orders without their funds little."""
    header = answer_header(answer)
    if header.kind == KIND_ORDERS and header.count == 1:
        raise RuntimeError(f"a batch was answered with {unpack_report(answer, ANSWER_HEADER_BYTES)}")
    if header.kind in MONEY_KINDS and (refused := [each for each in unpack_outcomes(answer) if each.reason]):
        raise RuntimeError(f"a batch was answered with {refused[0]}")
