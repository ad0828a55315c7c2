"""Run the benchmarks, and write their figures into docs/performance.md, docs/scaling.md and the README.

With names of parts, or with --quick, the figures are only printed, unless --write is given.
Example: python -m benchmarks batches fix
"""

from __future__ import annotations

import argparse
import asyncio
import os
import platform
import sys
import time
from datetime import UTC, datetime
from pathlib import Path

from benchmarks import (
    batches,
    bots,
    distance,
    engines,
    etcd,
    fix,
    go_nodes,
    journal,
    readers,
    recovery,
    single_orders,
    stores,
)
from benchmarks.cluster import Plan
from benchmarks.flow import ROOT, full_flow, generated_flow
from benchmarks.pages import Samples, filled, headlines, rewrite, table
from benchmarks.releases import earlier_release
from matchengine.cli.loop import run

#: The parts of docs/scaling.md.
SCALING = {
    "nonvoters": readers.nonvoters,
    "crowd": readers.crowd,
    "growth": journal.growth,
    "distance": distance.round_trips,
}
#: Each is an asynchronous generator of (row, {column: figure} or a reason), and has a table of its name in a page.
PARTS = {
    "bots": bots.crowds,
    "web": bots.requests,
    "fix": fix.orders,
    "batches": batches.cluster,
    "subscribers": batches.subscribers,
    "drop_copy": batches.drop_copy,
    "journal": journal.large_journal,
    "engine": engines.speed,
    "exchange_core": engines.exchange_core,
    "single": single_orders.clients,
    "etcd": etcd.single_writes,
    "failover": recovery.failover,
    "book": recovery.large_book,
    "go": go_nodes.word_trackers,
    "store": stores.writes_and_reads,
    **SCALING,
}
#: These take too long for every round.
_ONCE = ("subscribers", "drop_copy", "journal", "exchange_core", "book", *SCALING)
LIMIT_S = 900
#: A round begins only if it would end within the limit even if it took so many times as long as the last one.
_MARGIN = 1.25


async def measure(plan: Plan, parts: list[str], rounds: int) -> tuple[dict[str, Samples], int]:
    """The samples of each part, and the number of rounds.  Parts take turns, because a machine's speed drifts."""
    samples: dict[str, Samples] = {part: {} for part in parts}
    began = time.monotonic()

    async def take(some: list[str], number: int) -> None:
        for part in some:
            async for row, figures in PARTS[part](plan):
                samples[part].setdefault(row, []).append(figures)
                print(f"{time.monotonic() - began:4.0f} s  round {number}  {part}: {row}", file=sys.stderr)

    await take([part for part in parts if part in _ONCE], 1)
    for number in range(1, rounds + 1):
        round_began = time.monotonic()
        await take([part for part in parts if part not in _ONCE], number)
        now = time.monotonic()
        if now + _MARGIN * (now - round_began) > began + LIMIT_S:
            break
    return samples, number


def conditions(plan: Plan, rounds: int) -> str:
    """The date, the machine and the flow of this run."""
    lines = Path("/proc/cpuinfo").read_text().splitlines()
    models = [line.partition(":")[2].strip() for line in lines if line.startswith("model name")]
    return (
        f"Measured on {datetime.now(UTC):%Y-%m-%d} with {len(os.sched_getaffinity(0))} cores "
        f"({models[0] if models else platform.machine()}), {platform.freedesktop_os_release()['PRETTY_NAME']} and "
        f"Python {platform.python_version()}.\nRounds: {rounds}. Flow: {plan.flow.name}."
    )


def main(arguments: list[str]) -> None:
    parser = argparse.ArgumentParser(prog="python -m benchmarks", description=__doc__)
    parser.add_argument("parts", nargs="*", metavar="PART", help=", ".join(PARTS))
    parser.add_argument("--rounds", type=int, default=3, choices=range(1, 10), help="fewer if time runs out")
    output = parser.add_mutually_exclusive_group()
    output.add_argument("--quick", action="store_true", help="tiny runs, which only show that the parts work")
    output.add_argument("--write", action="store_true", help="write the tables of the named parts into their pages")
    parser.add_argument(
        "--beside", metavar="RELEASE", help="a commit, or a directory with a built .venv, to compare with"
    )
    options = parser.parse_args(arguments)
    if unknown := [part for part in options.parts if part not in PARTS]:
        parser.error(f"PART: {unknown[0]!r} is not one of {', '.join(PARTS)}")
    try:
        beside = earlier_release(options.beside) if options.beside else None
    except ValueError as error:
        parser.error(f"--beside: {error}")
    if options.quick:
        plan = Plan(
            generated_flow(10_000),
            beside,
            seconds=0.2,
            kills=1,
            resting_orders=10_000,
            kept_reports=200_000,
            crowds=(10,),
            bots=(30,),
        )
    else:
        data = ROOT / os.environ.get("MATCHENGINE_DATA", "../shared/data")
        plan = Plan(full_flow(data), beside)
    measuring = measure(plan, options.parts or [*PARTS], 1 if options.quick else options.rounds)
    # Only a part that hangs takes so long; a slow machine does not lose its first round.
    samples, rounds = run(asyncio.wait_for(measuring, 2 * LIMIT_S))
    blocks = {"conditions": conditions(plan, rounds)} | {part: table(rows) for part, rows in samples.items()}
    print("\n\n".join(f"{name}\n{text}" for name, text in blocks.items()))
    if options.quick or (options.parts and not options.write):
        return
    if options.parts:
        # The conditions at the top of the page remain those of the other parts.
        blocks = {part: f"{blocks[part]}\n\n{blocks['conditions']}" for part in options.parts}
    scaling = {part: blocks.pop(part) for part in SCALING if part in blocks}
    readme = {"headlines": headlines(filled((ROOT / "docs/performance.md").read_text(), blocks))}
    pages = {"docs/performance.md": blocks, "docs/scaling.md": scaling, "README.md": readme}
    rewrite({ROOT / name: own for name, own in pages.items()})
    print(f"wrote {', '.join(name for name, own in pages.items() if own)}", file=sys.stderr)


if __name__ == "__main__":
    main(sys.argv[1:])
