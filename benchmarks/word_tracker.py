"""The benchmark of raft-grpc-example: Go's hammer at three nodes of the word tracker."""

from __future__ import annotations

import asyncio
import json
import signal
import sys
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from functools import partial
from subprocess import DEVNULL, PIPE, Popen, run

from benchmarks.cluster import (
    BACKENDS,
    GO_PROGRAMS,
    NEEDS_GO,
    Plan,
    Rows,
    compared_rows,
    has_go_programs,
    quiet_directory,
)
from benchmarks.flow import ROOT
from benchmarks.pages import Figures
from benchmarks.releases import Release
from matchengine.cluster.processes import free_addresses
from matchengine.util.grpc_settings import users_environment

_WORKERS = (1, 10, 64, 256)
_ATTEMPTS = 300


async def hammer(plan: Plan) -> Rows:
    """One cluster runs at a time."""
    if not has_go_programs():
        yield "all nodes", NEEDS_GO
        return

    async def ours(engine: str, release: Release) -> dict[str, Figures]:
        program = release.python(str(release.directory / "examples" / "words.py"), f"--engine={engine}")
        return await _at_cluster(plan, program)

    rivals = {"Go": partial(_at_cluster, plan, [str(GO_PROGRAMS / "wordtracker")])}
    rivals |= {name: partial(compared_rows, plan, partial(ours, engine)) for name, engine in BACKENDS.items()}
    rivals["empty handler"] = partial(_at_empty_handler, plan)
    results = {name: await rivals[name]() for name in plan.in_turn(rivals)}
    for load in results["Go"]:
        for name in rivals:
            yield f"{load}: {name}", results[name][load]


async def _at_cluster(plan: Plan, program: list[str]) -> dict[str, Figures]:
    """The session of the example's page."""
    first, *others = addresses = free_addresses(3)
    with quiet_directory() as directory, ExitStack() as stack:
        for number, address in enumerate(addresses):
            (directory / f"node{number}").mkdir()
            flags = [f"--raft_id=node{number}", f"--address={address}", f"--raft_data_dir={directory}"]
            stack.enter_context(await _started([*program, *flags, *(["--raft_bootstrap"] if address == first else [])]))
        for number, address in enumerate(others, 1):
            await _until_done(address, "state")
            await _until_done(first, "verify_leader")
            await _until_done(first, "add_voter", f"node{number}", address, "0")
        return await _loads(plan, addresses)


async def _at_empty_handler(plan: Plan) -> dict[str, Figures]:
    addresses = free_addresses(1)
    with await _started([sys.executable, str(ROOT / "benchmarks" / "empty_handler.py"), *addresses]):
        return await _loads(plan, addresses)


async def _started(command: list[str], output: int = DEVNULL):
    """A context that ends the process.  A user's program does not have the gRPC settings of this one."""
    # uvloop's own subprocesses fork, which gRPC's threads do not allow.
    return _ended(await asyncio.to_thread(Popen, command, env=users_environment(), stdout=output, stderr=DEVNULL))


@contextmanager
def _ended(process: Popen) -> Iterator[Popen]:
    with process:
        try:
            yield process
        finally:
            process.kill()


async def _until_done(*words: str) -> None:
    for _ in range(_ATTEMPTS):
        done = await asyncio.to_thread(run, [GO_PROGRAMS / "raftadmin", *words], capture_output=True, check=False)
        if done.returncode == 0 and b"error" not in done.stderr:
            return
        await asyncio.sleep(0.1)
    raise RuntimeError(f"raftadmin {' '.join(words)} has failed: {done.stderr.decode()}")


async def _loads(plan: Plan, addresses: list[str]) -> dict[str, Figures]:
    command = [str(GO_PROGRAMS / "hammer"), f"--addresses=multi:///{','.join(addresses)}"]
    await asyncio.to_thread(run, [*command, "--count=100"], capture_output=True, check=True)  # the warm-up
    figures = {}
    for workers in _WORKERS:
        with await _started([*command, f"--workers={workers}", "--count=0"], PIPE) as process:
            await asyncio.sleep(plan.seconds)
            process.send_signal(signal.SIGINT)
            report = json.loads(await asyncio.to_thread(process.stdout.read))
        figures[f"{workers} {'worker' if workers == 1 else 'workers'}"] = {"words/s": report["per_second"]}
    return figures
