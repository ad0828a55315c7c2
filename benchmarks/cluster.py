"""What all parts share: the sizes of a run, a temporary cluster, and the processes beside it."""

from __future__ import annotations

import asyncio
import json
import sys
from collections import deque
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable
from contextlib import asynccontextmanager
from dataclasses import dataclass, replace
from pathlib import Path
from subprocess import PIPE, Popen

from benchmarks.deep_flow import deep_flow
from benchmarks.flow import DEEP, ROOT, SYMBOL, Flow, settings
from benchmarks.pages import RATIO, Figures, Result
from benchmarks.releases import THIS, Release
from matchengine.cluster.directories import work_directory
from matchengine.cluster.local import ClusterEngine, LocalCluster, engine_of
from matchengine.cluster.processes import ChildProcess, NodeProcess, free_addresses, node_command
from matchengine.exchange.codec import ANSWER_HEADER_BYTES, answer_header, unpack_report
from matchengine.exchange.layout import KIND_ORDERS, MONEY_KINDS
from matchengine.exchange.money_codec import unpack_outcomes
from matchengine.replication.auth.authority import found_authority
from matchengine.replication.auth.identity import AccessRole, Identity
from matchengine.replication.client.client import Client
from matchengine.venue.client.exchange import ExchangeClient

GO_PROGRAMS = ROOT / "build" / "engine"
NEEDS_GO = "needs Go"
BACKENDS = {"native backend": ClusterEngine.MATCHENGINE, "HashiCorp backend": ClusterEngine.HASHICORP}
Rows = AsyncIterator[tuple[str, Result]]


class UnsupportedError(RuntimeError):
    """A release cannot take a load.  That is an error for this version, and an empty cell for an earlier one."""


@dataclass(frozen=True)
class Plan:
    """The flow of a run, the release beside this one, and the size of each measurement."""

    flow: Flow
    beside: Release | None = None
    seconds: float = 2.0
    kills: int = 2
    resting_orders: int = 1_000_000
    kept_reports: int = 20_000_000
    crowds: tuple[int, ...] = (100, 1_000)
    bots: tuple[int, ...] = (1, 30, 300)

    @property
    def warm_up_s(self) -> float:
        return self.seconds / 5

    @property
    def brief(self) -> Plan:
        """For figures that vary little from call to call."""
        return replace(self, seconds=self.seconds / 2)

    def load(self, name: str) -> tuple[list[bytes], list[bytes]]:
        """The batches that prepare the flow of this name, and those that are measured."""
        book, batches = deep_flow(self.resting_orders) if name == DEEP else ([], self.flow.batches[name])
        return settings(name) + book, batches


async def compared(plan: Plan, measure: Callable[[Release], Awaitable[Figures]]) -> Figures:
    """The figures of this version, and directly afterwards the rate of the release beside it."""
    figures = await measure(THIS)
    if plan.beside is None:
        return figures
    try:
        its_figures = await measure(plan.beside)
    except UnsupportedError:
        return figures
    rate = next(iter(figures))
    return figures | {plan.beside.name: its_figures[rate], RATIO: 100 * figures[rate] / its_figures[rate]}


def has_go_programs() -> bool:
    """Whether ``make engine`` has built them."""
    return (GO_PROGRAMS / "matchengine-hashicorp").exists()


def can_run(backend: ClusterEngine) -> bool:
    return backend is ClusterEngine.MATCHENGINE or has_go_programs()


@asynccontextmanager
async def running_cluster(
    backend: ClusterEngine = ClusterEngine.MATCHENGINE,
    *,
    tls: bool = False,
    order_entry: bool = False,
    nonvoters: int = 0,
    release: Release = THIS,
) -> AsyncIterator[tuple[LocalCluster, ExchangeClient]]:
    """Three new voters with one instrument, and a client of theirs; everything is gone afterwards.

    The nodes of another ``release`` take none of the other options, and ``nonvoters`` only the backend.
    """
    with work_directory(None) as directory:
        certificates = _certify(directory / "certificates") if tls else None
        cluster = LocalCluster(3, directory, backend, order_entry=order_entry, certificates=certificates)
        if release is not THIS:
            cluster.nodes = [_ReleasedNode(release, node, directory) for node in cluster.nodes]
        try:
            await cluster.start()
            for number, address in enumerate(free_addresses(nonvoters), 4):
                engine = engine_of(backend, number)
                await cluster.add_nonvoter(
                    NodeProcess(f"node{number}", address, directory, bootstrap=False, engine=engine)
                )
            async with ExchangeClient(cluster.addresses, tls=cluster.tls) as client:
                await client.add_instrument(SYMBOL, "1", "1")
                yield cluster, client
        finally:
            await cluster.stop()


class _ReleasedNode(ChildProcess):
    """A node of another release, in the place of one of ours."""

    def __init__(self, release: Release, node: NodeProcess, directory: Path) -> None:
        is_founder = node.id == "node1"
        _, *arguments = node_command(node.id, node.address, directory / node.id, bootstrap=is_founder, profile="fast")
        super().__init__(node.id, release.python(*arguments), node.log)
        self.address = node.address


def _certify(directory: Path) -> Path:
    authority = found_authority(directory, 365)
    for number in (1, 2, 3):
        authority.issue(Identity(AccessRole.NODE, f"node{number}"), (), 365)
    authority.issue(Identity(AccessRole.ADMIN, "operator"), (), 365)
    return directory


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
async def subscriber(*arguments: str) -> AsyncIterator[Callable[[], Awaitable[Figures]]]:
    """benchmarks/subscriber.py, once its streams have begun, as a function that returns its counts."""
    async with program("subscriber", *arguments) as process:

        async def received() -> Figures:
            process.stdin.write(b"\n")
            return json.loads(await asyncio.to_thread(process.stdout.readline))

        await received()
        yield received


@asynccontextmanager
async def batch_client(cluster: LocalCluster, preparation: list[bytes]) -> AsyncIterator[Client]:
    """A client that has sent the preparation, but for the first instrument, which every cluster has.

    It puts batches of any kind into the log, also at earlier releases.  An ExchangeClient packs no text ids.
    """
    async with Client(cluster.addresses, tls=cluster.tls) as client:
        await submit_all(client, preparation[1:])
        yield client


async def submit_all(client: Client, batches: Iterable[bytes]) -> None:
    """Keep the client's window full, and wait for the last answer."""
    answers = deque()
    for batch in batches:
        answers.append(await client.submit(batch))
        while answers and answers[0].done():
            _check(answers.popleft().result())
    for answer in answers:
        _check(await answer)


def _check(answer: bytes) -> None:
    """A batch that is refused as a whole would cost nothing, and orders without their funds little."""
    header = answer_header(answer)
    if header.kind == KIND_ORDERS and header.count == 1:
        raise RuntimeError(f"a batch was answered with {unpack_report(answer, ANSWER_HEADER_BYTES)}")
    if header.kind in MONEY_KINDS and (refused := [each for each in unpack_outcomes(answer) if each.reason]):
        raise RuntimeError(f"a batch was answered with {refused[0]}")
