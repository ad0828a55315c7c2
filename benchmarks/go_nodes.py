"""The word tracker of raft-grpc-example on three Go nodes and on three of ours, under the same Go client.

Both take the same flags, and have HashiCorp Raft's default timeouts.
"""

from __future__ import annotations

import asyncio
import json
import signal
import subprocess
import sys
import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from benchmarks.cluster import GO_PROGRAMS, NEEDS_GO, Plan, Rows, has_go_programs
from benchmarks.flow import ROOT
from matchengine.cluster.directories import work_directory
from matchengine.cluster.processes import ChildProcess, free_addresses

_PROGRAMS = {
    "Go": [str(GO_PROGRAMS / "wordtracker")],
    "matchengine": [sys.executable, str(ROOT / "examples" / "words.py")],
}
_WORKERS = (1, 10, 64, 256)
_TIMEOUT_S = 30


async def word_trackers(plan: Plan) -> Rows:
    """One cluster runs at a time."""
    if not has_go_programs():
        yield "word tracker", NEEDS_GO
        return
    rows = {workers: {} for workers in _WORKERS}
    for name, program in _PROGRAMS.items():
        async with _cluster(program) as target:
            for workers, figures in rows.items():
                result = await asyncio.to_thread(_hammer, target, workers, 0.75 * plan.seconds)
                figures |= {f"{name}, words/s": result["per_second"], f"{name}, ms, median": result["p50_ms"]}
    for workers, figures in rows.items():
        yield f"{workers} in flight", figures


@asynccontextmanager
async def _cluster(program: list[str]) -> AsyncIterator[str]:
    """The target of three new nodes."""
    addresses = {f"node{number}": address for number, address in enumerate(free_addresses(3), 1)}
    target = "multi:///" + ",".join(addresses.values())
    with work_directory(None) as directory:
        nodes = []
        for name, address in addresses.items():
            flags = [f"--raft_id={name}", f"--address={address}", f"--raft_data_dir={directory}"]
            flags += [] if nodes else ["--raft_bootstrap"]
            nodes.append(ChildProcess(name, [*program, *flags], directory / f"{name}.log"))
        try:
            for node in nodes:
                node.start()
            for node in nodes[1:]:
                while not await asyncio.to_thread(_add_voter, target, node.id, addresses[node.id]):
                    if ended := [each.last_words() for each in nodes if not each.running]:
                        raise RuntimeError(f"a node has ended: {ended[0]}")
            yield target
        finally:
            for node in nodes:
                node.kill()


def _add_voter(target: str, name: str, address: str) -> bool:
    command = (GO_PROGRAMS / "raftadmin", "--leader", target, "add_voter", name, address, "0")
    done = subprocess.run(command, capture_output=True, check=False, timeout=_TIMEOUT_S)
    return done.returncode == 0 and b"error:" not in done.stderr


def _hammer(target: str, workers: int, seconds: float) -> dict[str, float]:
    command = (GO_PROGRAMS / "hammer", f"--addresses={target}", f"--workers={workers}", "--count=0")
    with subprocess.Popen(command, stdout=subprocess.PIPE) as hammer:
        try:
            time.sleep(seconds)
            hammer.send_signal(signal.SIGINT)
            return json.loads(hammer.communicate(timeout=_TIMEOUT_S)[0])
        finally:
            hammer.kill()
