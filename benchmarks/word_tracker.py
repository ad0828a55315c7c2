"""The benchmark of raft-grpc-example: Go's hammer at three nodes of the word tracker."""

import asyncio
import json
import signal
import sys
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from functools import partial
from subprocess import DEVNULL, PIPE, CompletedProcess, Popen, run
from tempfile import TemporaryFile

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
#: Go's programs wait forever for a server that does not listen.
_TIMEOUT_S = 60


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
    async with AsyncExitStack() as stack:
        directory = stack.enter_context(quiet_directory())
        for number, address in enumerate(addresses):
            (directory / f"node{number}").mkdir()
            flags = [f"--raft_id=node{number}", f"--address={address}", f"--raft_data_dir={directory}"]
            if address == first:
                flags.append("--raft_bootstrap")
            await stack.enter_async_context(_running([*program, *flags]))
        for number, address in enumerate(others, 1):
            await _until_done(address, "state")
            await _until_done(first, "verify_leader")
            await _until_done(first, "add_voter", f"node{number}", address, "0")
        return await _loads(plan, addresses)


async def _at_empty_handler(plan: Plan) -> dict[str, Figures]:
    addresses = free_addresses(1)
    async with _running([sys.executable, str(ROOT / "benchmarks" / "empty_handler.py"), *addresses]):
        return await _loads(plan, addresses)


@asynccontextmanager
async def _running(command: list[str], output: int = DEVNULL) -> AsyncIterator[Popen]:
    """A process that ends with the context.  If it has failed by then, the error has its messages.

    A user's program does not have the gRPC settings of this one.
    """
    with TemporaryFile("w+") as log:
        # uvloop's own subprocesses fork, which gRPC's threads do not allow.
        process = await asyncio.to_thread(Popen, command, env=users_environment(), stdout=output, stderr=log)
        with process:
            try:
                yield process
            finally:
                exit_code = process.poll()
                process.kill()
                if exit_code:
                    log.seek(0)
                    raise RuntimeError(f"{' '.join(command)} has failed with exit code {exit_code}: {log.read()}")


async def _completed(command: list[str]) -> CompletedProcess[bytes]:
    return await asyncio.to_thread(run, command, capture_output=True, check=False, timeout=_TIMEOUT_S)


async def _until_done(*words: str) -> None:
    for _ in range(_ATTEMPTS):
        done = await _completed([str(GO_PROGRAMS / "raftadmin"), *words])
        if done.returncode == 0 and b"error" not in done.stderr:
            return
        await asyncio.sleep(0.1)
    raise RuntimeError(f"raftadmin {' '.join(words)} has failed: {done.stderr.decode()}")


async def _loads(plan: Plan, addresses: list[str]) -> dict[str, Figures]:
    command = [str(GO_PROGRAMS / "hammer"), f"--addresses=multi:///{','.join(addresses)}"]
    warm_up = await _completed([*command, "--count=100"])
    warm_up.check_returncode()
    figures = {}
    for workers in _WORKERS:
        async with _running([*command, f"--workers={workers}", "--count=0"], PIPE) as process:
            await asyncio.sleep(plan.seconds)
            process.send_signal(signal.SIGINT)
            report = json.loads(await asyncio.to_thread(process.stdout.read))
        figures[f"{workers} {'worker' if workers == 1 else 'workers'}"] = {"words/s": report["per_second"]}
    return figures
