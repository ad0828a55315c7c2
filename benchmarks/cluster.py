"""What all parts share: the sizes of a run, and a temporary cluster."""

from __future__ import annotations

from collections import deque
from collections.abc import AsyncIterator, Iterable
from contextlib import asynccontextmanager
from dataclasses import dataclass
from pathlib import Path

from benchmarks.flow import ROOT, SYMBOL, Flow
from benchmarks.pages import Result
from benchmarks.releases import Release
from matchengine.cluster.directories import work_directory
from matchengine.cluster.local import ClusterEngine, LocalCluster
from matchengine.cluster.processes import ChildProcess, NodeProcess, node_command
from matchengine.exchange.codec import ANSWER_HEADER_BYTES, answer_header, unpack_report
from matchengine.exchange.layout import KIND_ORDERS, MONEY_KINDS
from matchengine.exchange.money_codec import unpack_outcomes
from matchengine.replication.auth.authority import found_authority
from matchengine.replication.auth.identity import AccessRole, Identity
from matchengine.replication.client.client import Client
from matchengine.venue.client.exchange import ExchangeClient

GO_PROGRAMS = ROOT / "build" / "engine"
NEEDS_GO = "needs Go"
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

    @property
    def warm_up_s(self) -> float:
        return self.seconds / 5


def has_go_programs() -> bool:
    """Whether ``make engine`` has built them."""
    return (GO_PROGRAMS / "matchengine-hashicorp").exists()


@asynccontextmanager
async def running_cluster(
    backend: ClusterEngine = ClusterEngine.MATCHENGINE,
    *,
    tls: bool = False,
    order_entry: bool = False,
    release: Release | None = None,
) -> AsyncIterator[tuple[LocalCluster, ExchangeClient]]:
    """Three new nodes with one instrument, and a client of theirs; everything is gone afterwards.

    The nodes of another ``release`` take none of the other options.
    """
    with work_directory(None) as directory:
        certificates = _certify(directory / "certificates") if tls else None
        cluster = LocalCluster(3, directory, backend, "fast", order_entry=order_entry, certificates=certificates)
        if release is not None:
            cluster.nodes = [_ReleasedNode(release, node, directory) for node in cluster.nodes]
        try:
            await cluster.start()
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
async def batch_client(cluster: LocalCluster, settings: list[bytes]) -> AsyncIterator[Client]:
    """A client that has sent the settings, but for the first instrument, which every cluster has.

    It puts batches of any kind into the log, also at earlier releases.  An ExchangeClient packs no text ids.
    """
    async with Client(cluster.addresses, tls=cluster.tls) as client:
        await submit_all(client, settings[1:])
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
