"""This version beside another checkout (``--older``), in process and through three nodes.

Each version has a process with its own client and nodes.  They take short pieces of the same flow in turn, so both see
about the same load of the machine.  Two equal clusters differ by some percent for as long as they run, so each round
has new ones.
"""

from __future__ import annotations

import contextlib
import os
import statistics
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

from benchmarks.exchange_bench import generated_flow
from benchmarks.flow import BATCH, load_normal_closed, pieces_of_passes

ROOT = Path(__file__).resolve().parents[1]
#: Batches of a piece.  Through nodes, many times the window of a client.
PIECE = {"process": 50, "nodes": 249}


def main(data: Path, older: Path | None, rounds: int) -> None:
    """Print both rates and their ratio, for each flow and way."""
    if older is None:
        print("skipped: --older names no checkout")
        return
    normal = load_normal_closed(data)
    if normal is None:
        return
    generated = b"".join(generated_flow(500_000))
    for name, way, commands, passes in (
        ("normal, in process", "process", normal, 1),
        ("generated, in process", "process", generated, 2),
        ("normal, three nodes", "nodes", normal, 2),
    ):
        rates = [pair for _ in range(rounds) for pair in measure((older.resolve(), ROOT), way, commands, passes)]
        print(f"{name}: {summary(rates)}", flush=True)


def measure(checkouts: tuple[Path, Path], way: str, commands: bytes, passes: int) -> list[list[float]]:
    """The messages a second of both versions, for each piece but the first."""
    rates = []
    with contextlib.ExitStack() as stack:
        file = Path(stack.enter_context(tempfile.TemporaryDirectory()), "piece")
        senders = [stack.enter_context(_sender(checkout, way, file, passes)) for checkout in checkouts]
        for piece in pieces_of_passes(commands, passes, PIECE[way]):
            file.write_bytes(b"".join(piece))
            found = [0.0, 0.0]
            for which in (0, 1) if len(rates) % 2 else (1, 0):
                print(PIECE[way], file=senders[which].stdin, flush=True)
                found[which] = PIECE[way] * BATCH / float(senders[which].stdout.readline())
            rates.append(found)
    return rates[1:]


@contextlib.contextmanager
def _sender(checkout: Path, way: str, file: Path, passes: int) -> Iterator[subprocess.Popen[str]]:
    command = [sys.executable, "-P", str(ROOT / "benchmarks" / "versions_sender.py"), way, str(file), str(passes)]
    environment = {**os.environ, "PYTHONPATH": os.pathsep.join(map(str, (checkout / "src", checkout)))}
    with subprocess.Popen(command, env=environment, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as sender:
        if not sender.stdout.readline():
            raise SystemExit(f"the version in {checkout} did not start")
        yield sender


def summary(rates: list[list[float]]) -> str:
    older, this = map(statistics.harmonic_mean, zip(*rates, strict=True))
    low, middle, high = statistics.quantiles(this / older for older, this in rates)
    return (
        f"{this:,.0f} messages/s, older {older:,.0f}: {this / older:.2f} times "
        f"({len(rates)} pieces: median {middle:.2f}, half of them {low:.2f} to {high:.2f})"
    )
