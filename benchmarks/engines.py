"""The matching engine alone, each time in a new process, also beside exchange-core."""

import asyncio
import json
import subprocess
from functools import partial

from benchmarks import flow
from benchmarks.cluster import Plan, Rows, compared
from benchmarks.pages import Figures
from benchmarks.releases import THIS, Release

_PASS = str(flow.ROOT / "benchmarks" / "engine_pass.py")
_DRIVER = str(flow.ROOT / "benchmarks" / "exchange_core" / "Driver.java")
_JARS = flow.ROOT / "build" / "exchange-core"
#: exchange-core's libraries reach into these packages.
_OPENED = ("java.lang", "java.lang.reflect", "java.nio", "sun.nio.ch", "jdk.internal.misc", "jdk.internal.ref")
_PERMISSIONS = (
    "--enable-native-access=ALL-UNNAMED",
    "--sun-misc-unsafe-memory-access=allow",
    *(f"--add-opens=java.base/{each}=ALL-UNNAMED" for each in _OPENED),
)
_JAVA = ("java", "-XX:+UseParallelGC", "-Xms1g", *_PERMISSIONS)


async def speed(plan: Plan) -> Rows:
    """One pass of each flow through a recorded engine, in CPU time."""
    for name in (flow.VENUE, flow.DEEP):
        yield name, await compared(plan, partial(_recorded_pass, plan, name, {}))


async def _recorded_pass(plan: Plan, name: str, trades: dict[str, float], release: Release) -> Figures:
    """``trades`` collects those of each release, because only equal work can be compared."""
    preparation, batches = plan.load(name)
    cost = await _engine_pass(release, preparation, batches, "--recorded")
    trades[release.name] = cost["trades"]
    if len(set(trades.values())) > 1:
        raise RuntimeError(f"{name}: the releases differ in their trades: {trades}")
    return {"messages/s": len(batches) * flow.BATCH / cost["cpu_s"]}


async def exchange_core(plan: Plan) -> Rows:
    """The flow of a venue through both engines."""
    if not any(_JARS.glob("*.jar")):
        yield "exchange-core", "needs `tests/install.sh exchange-core`"
        return
    batches = plan.flow.batches[flow.VENUE]

    async def ours() -> dict[str, Figures]:
        return {THIS.name: await _engine_pass(THIS, flow.settings(), batches) | {"messages": len(batches) * flow.BATCH}}

    async def theirs() -> dict[str, Figures]:
        costs = await fed([*_JAVA, "-cp", f"{_JARS}/*", _DRIVER], batches)
        return {f"exchange-core, {way}": cost for way, cost in costs.items()}

    for engine in plan.in_turn((ours, theirs)):
        for name, cost in (await engine()).items():
            rates = {
                "messages/s": cost["messages"] / cost["wall_s"],
                "per CPU second": cost["messages"] / cost["cpu_s"],
            }
            yield name, rates | {"trades": cost["trades"]}


async def _engine_pass(release: Release, settings: list[bytes], batches: list[bytes], *flags: str) -> Figures:
    """What benchmarks/engine_pass.py prints."""
    return await fed(release.python(_PASS, str(len(settings)), *flags), settings + batches)


async def fed(command: list[str], batches: list[bytes]) -> dict:
    """What a program prints as JSON after it has read the batches."""
    stream = b"".join(part for batch in batches for part in (len(batch).to_bytes(4, "little"), batch))
    done = await asyncio.to_thread(subprocess.run, command, input=stream, stdout=subprocess.PIPE, check=True)
    return json.loads(done.stdout)
