"""``matchengine trace``: where the time of an entry goes."""

from statistics import median
from typing import Annotated

from rich.table import Table

from matchengine.cli.exits import Exit
from matchengine.cli.loop import run
from matchengine.cli.options import DEFAULT_ADDRESSES, Addresses, Json, Tls, whole
from matchengine.cli.show import console, to_json
from matchengine.replication.client.admin import Admin, at_leader
from matchengine.v1.cluster_pb2 import TraceResponse


def trace(
    *,
    count: Annotated[int, whole(1, 1000)] = 20,
    addresses: Addresses = DEFAULT_ADDRESSES,
    tls: Tls = "",
    json: Json = False,
) -> int:
    """Measure how long a log entry takes to be appended, written to each disk, committed and executed.

    Example: `matchengine trace --count 100`

    The leader replicates no-op entries, one at a time. They queue with the clients' commands like any other entry.
    Times are in milliseconds since the entry was proposed.

    Parameters
    ----------
    count
        Number of log entries to measure. With `--json`, each entry is printed on its own line.

    """

    async def ask(admin: Admin, leader: str) -> list[TraceResponse]:
        return [await admin.trace(leader) for _ in range(count)]

    found = run(at_leader(addresses, tls, ask))
    if json:
        for each in found:
            print(to_json(each))
        return Exit.OK
    console().print(_table([*map(_steps, found)]))
    return Exit.OK


def _steps(trace: TraceResponse) -> dict[str, float]:
    """What happened to the entry, with the milliseconds after its proposal."""
    steps = {"in the log": trace.logged_us}
    if trace.HasField("durable_us"):
        steps[f"on the disk of {trace.node}"] = trace.durable_us
    for follower, at in sorted(trace.acknowledged_us.items()):
        steps[f"on the disk of {follower}"] = at
    steps |= {"committed": trace.committed_us, "executed": trace.executed_us}
    return {step: at / 1000 for step, at in steps.items()}


def _table(traces: list[dict[str, float]]) -> Table:
    table = Table("entry", box=None, pad_edge=False)
    for header in ("median", "slowest"):
        table.add_column(header, justify="right")
    for step in dict.fromkeys(step for steps in traces for step in steps):
        times = [steps[step] for steps in traces if step in steps]
        table.add_row(step, f"{median(times):.2f} ms", f"{max(times):.2f} ms")
    return table
