"""The matching engine alone, each time in a new process: its speed, and the memory of an order."""

from __future__ import annotations

import asyncio
import json
import subprocess

from benchmarks import flow
from benchmarks.cluster import Plan, Rows
from benchmarks.pages import Figures
from benchmarks.releases import THIS, Release

_PASS = str(flow.ROOT / "benchmarks" / "engine_pass.py")


async def speed(plan: Plan) -> Rows:
    """One pass of the flow, in CPU time."""
    for name, batches in plan.flow.batches.items():
        messages, settings = len(batches) * flow.BATCH, flow.settings(name)
        ours = await _engine_pass(THIS, settings, batches)
        figures = {"messages/s": messages / ours["cpu_s"]}
        if plan.beside is not None:
            theirs = await _engine_pass(plan.beside, settings, batches)
            if theirs["trades"] != ours["trades"]:
                raise RuntimeError(f"{name}: {plan.beside.name} has {theirs['trades']} trades, not {ours['trades']}")
            figures |= plan.beside.compared(figures["messages/s"], messages / theirs["cpu_s"])
        recorded = await _engine_pass(THIS, settings, batches, "--recorded")
        yield name, figures | {"recorded, as in a node": messages / recorded["cpu_s"]}


async def _engine_pass(release: Release, settings: list[bytes], batches: list[bytes], *flags: str) -> Figures:
    """What benchmarks/engine_pass.py prints."""
    return await _fed(release.python(_PASS, str(len(settings)), *flags), settings + batches)


async def _fed(command: list[str], batches: list[bytes]) -> Figures:
    """What a program prints as JSON after it has read the batches."""
    stream = b"".join(part for batch in batches for part in (len(batch).to_bytes(4, "little"), batch))
    done = await asyncio.to_thread(subprocess.run, command, input=stream, stdout=subprocess.PIPE, check=True)
    return json.loads(done.stdout)
