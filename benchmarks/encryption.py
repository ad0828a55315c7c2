"""What TLS costs: a recorded flow through two clusters, one with certificates and one without, in turn.

The flow is cut into short pieces, and each goes through both clusters at once after the other.  So both see the same
orders, and about the same load of the machine.  Two equal clusters differ by some percent for as long as they run, so
there are several pairs of them.
"""

from __future__ import annotations

import statistics
import tempfile
import time
from pathlib import Path

from benchmarks.cluster import cpu_s, running_cluster
from benchmarks.flow import BATCH, list_pass, load_normal_closed, pieces_of_passes, send_batches
from matchengine.cluster.local import LocalCluster
from matchengine.replication.auth.authority import found_authority
from matchengine.replication.auth.identity import AccessRole, Identity
from matchengine.venue.client.exchange import ExchangeClient

#: Batches of a piece: many times the window of a client, so that the load lasts.
PIECE = 249
#: The first pieces warm up both clusters.
WARM_UP = 2
PASSES = 3
PAIRS = 4


async def main(data: Path) -> None:
    """Print the throughput and the processor time of both, and the ratios."""
    commands = load_normal_closed(data)
    if commands is None:
        return
    with tempfile.TemporaryDirectory() as directory:
        certificates = Path(directory) / "certificates"
        _certify(certificates)
        _show([piece for _ in range(PAIRS) for piece in await _measure_new_pair(commands, certificates)])


async def _measure_new_pair(commands: bytes, certificates: Path) -> list[list[tuple[float, float]]]:
    async with (
        running_cluster() as plain,
        running_cluster(certificates=certificates) as encrypted,
        ExchangeClient(plain.addresses) as without,
        ExchangeClient(encrypted.addresses, tls=encrypted.tls) as with_tls,
    ):
        return await _measure(commands, ((plain, without), (encrypted, with_tls)))


def _certify(directory: Path) -> None:
    authority = found_authority(directory, 1)
    nodes = (Identity(AccessRole.NODE, f"node{n}") for n in (1, 2, 3))
    for identity in (*nodes, Identity(AccessRole.ADMIN, "operator")):
        authority.issue(identity, (), 1)


async def _measure(
    commands: bytes, clusters: tuple[tuple[LocalCluster, ExchangeClient], ...]
) -> list[list[tuple[float, float]]]:
    """For each piece and cluster, the time and the processor time of client and nodes, in microseconds a message."""
    for _, client in clusters:
        for number in range(2, PASSES + 2):
            await list_pass(client, number)
    pieces: list[list[tuple[float, float]]] = []
    for batches in pieces_of_passes(commands, PASSES, PIECE):
        taken = [(0.0, 0.0)] * 2
        # Each cluster is the first for every other piece.
        for which in (0, 1) if len(pieces) % 2 else (1, 0):
            cluster, client = clusters[which]
            nodes = [node.pid for node in cluster.nodes]
            began, ran_s = time.perf_counter(), time.process_time() + cpu_s(nodes)
            await send_batches(client, batches)
            ran_s = time.process_time() + cpu_s(nodes) - ran_s
            taken[which] = (1e6 * (time.perf_counter() - began) / (PIECE * BATCH), 1e6 * ran_s / (PIECE * BATCH))
        pieces.append(taken)
    return pieces[WARM_UP:]


def _show(pieces: list[list[tuple[float, float]]]) -> None:
    for which, name in enumerate(("without TLS", "with TLS")):
        elapsed, ran = (statistics.median(piece[which][field] for piece in pieces) for field in (0, 1))
        print(f"{name:11} {1e6 / elapsed:9,.0f} messages/s, {ran:.2f} µs of processor time each")
    throughput, ran = (statistics.median(piece[0][field] / piece[1][field] for piece in pieces) for field in (0, 1))
    print(f"with TLS, {throughput:.2f} of the throughput; in equal processor time {ran:.2f} ({len(pieces)} pieces)")
