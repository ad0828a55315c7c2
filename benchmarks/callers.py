"""Writes and linearizable reads of callers that share one client of a user's machine."""

import asyncio
import json
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from functools import partial
from subprocess import PIPE, Popen, check_output

from benchmarks.cluster import BACKENDS, NEEDS_GO, Plan, Rows, can_run, compared_rows, quiet_directory
from benchmarks.flow import ROOT
from benchmarks.pages import Figures
from benchmarks.releases import Release
from matchengine.cluster.local import ClusterEngine
from matchengine.cluster.processes import free_addresses

_PROGRAM = str(ROOT / "benchmarks" / "callers_pass.py")


async def of_one_client(plan: Plan) -> Rows:
    """Each release runs its own nodes and its own client."""
    for name, backend in BACKENDS.items():
        if not can_run(backend):
            yield name, NEEDS_GO
            continue
        rows = await compared_rows(plan, partial(asyncio.to_thread, _rates, plan.brief, backend))
        for load, figures in rows.items():
            yield f"{load}, {name}", figures


def _rates(plan: Plan, backend: ClusterEngine, release: Release) -> dict[str, Figures]:
    with machine_nodes(backend, release) as addresses:
        command = release.python(_PROGRAM, "client", addresses, str(plan.warm_up_s), str(plan.seconds))
        return json.loads(check_output(command))


@contextmanager
def machine_nodes(backend: ClusterEngine, release: Release) -> Iterator[str]:
    """The addresses of three new nodes of the machine ``Texts``, with commas between them."""
    addresses = ",".join(free_addresses(3))
    with quiet_directory() as directory, ExitStack() as nodes:
        for number in range(3):
            command = release.python(_PROGRAM, "node", addresses, str(number), str(directory), backend)
            node = nodes.enter_context(Popen(command, stdin=PIPE))
            nodes.callback(node.kill)
        yield addresses
