"""``matchengine simulate``."""

import secrets
import sys
import time
from typing import Final

import msgspec

from matchengine.cli.exits import Exit
from matchengine.cli.kernel_build import check_kernel
from matchengine.cli.options import Json, Whole
from matchengine.testing.simulator.campaign import Campaign, campaign
from matchengine.testing.simulator.faults import ALL, Fault
from matchengine.testing.simulator.report import command, failure_report, totals
from matchengine.testing.simulator.shrink import shrink
from matchengine.testing.simulator.simulation import DEFAULT_NODES, DEFAULT_STEPS, Plan, Result, named, run
from matchengine.util.printable import json_line

_LONGEST_S: Final = 7 * 86_400
_PROGRESS_S: Final = 10.0


def simulate(
    *,
    seed: Whole | None = None,
    steps: Whole = DEFAULT_STEPS,
    nodes: Whole = DEFAULT_NODES,
    faults: str = "",
    keep: str = "",
    trace: bool = False,
    seconds: float = 60.0,
    seeds: Whole = 0,
    workers: Whole = 1,
    json: Json = False,
) -> int:
    """Simulate clusters under faults, deterministically from a seed, and check every invariant after every step.

    Example: `matchengine simulate --seed 7 --steps 20000 --nodes 3 --faults power,partition,pause`

    With `--seed`, the command runs that one seed. Without it, the command runs new random seeds for `--seconds`, or
    until it has run `--seeds` of them.

    For each failure, it prints the seed, the command that reproduces the failure, the smallest fault schedule that
    still fails, and a trace with a column for each node. The exit code is 0 if every invariant held.

    Parameters
    ----------
    seed
        Seed of the run. The same seed gives the same run on every computer.
    steps
        Number of events to simulate with faults. After that, the faults stop and the cluster must recover.
    nodes
        Number of voters at the start; 0 lets the seed decide.
    faults
        Kinds of faults, separated by commas, such as `power,partition,pause`, or `none`. The default is every kind that
        a cluster must survive.
    keep
        Inject only some of the faults that the seed schedules, given by their numbers and separated by commas. The
        default is all of them.
    trace
        Print the whole trace of the run. Requires `--seed`.
    seconds
        How long to run random seeds, in seconds.
    seeds
        Number of seeds to run, with no time limit. With `--seed`, the seeds are consecutive and start at that seed.
    workers
        Number of processes that run seeds in parallel.
    json
        Print one JSON object.

    """
    check_kernel()
    if not 0 <= nodes <= 9:
        raise ValueError(f"nodes: {nodes} is not from 0 to 9")
    if not 0 < seconds <= _LONGEST_S:
        raise ValueError(f"seconds: {seconds:g} is not above 0 and at most {_LONGEST_S:,}")
    plan = Plan(seed if seed is not None else secrets.randbits(40), steps, nodes, _kinds(faults), _numbers(keep))
    if seed is None or seeds:
        return _run_many(plan, seconds, seeds, max(1, workers), json=json)
    return _run_one(plan, trace=trace, json=json)


def _kinds(faults: str) -> tuple[Fault, ...]:
    if faults == "none":
        return ()
    return named(faults.split(",")) if faults else ALL


def _numbers(keep: str) -> tuple[int, ...] | None:
    if not keep:
        return None
    words = keep.split(",")
    if not all(word.isascii() and word.isdigit() for word in words):
        raise ValueError(f"keep: {keep!r} is not a list of numbers")
    return tuple(map(int, words))


def _run_one(plan: Plan, *, trace: bool, json: bool) -> int:
    started = time.perf_counter()
    result = run(plan, traced=trace)
    took = time.perf_counter() - started
    if json:
        print(json_line(_facts(result)))
    else:
        print(*result.trace, sep="\n", end="\n" if result.trace else "")
        print(*totals(result.simulated_us, result.counts), sep="\n")
        print(f"{result.steps} steps, {result.simulated_us / 1e6 / took:.0f} times real time")
        if result.failure is not None:
            _explain(result)
    return Exit.FAILED if result.failure is not None else Exit.OK


def _facts(result: Result) -> dict[str, object]:
    return {
        "seed": result.plan.seed,
        "failure": str(result.failure) if result.failure else "",
        "command": command(result.plan),
        "steps": result.steps,
        "simulated_s": result.simulated_us / 1e6,
        "counts": result.counts,
        "faults": [list(fault) for fault in result.faults],
    }


def _explain(result: Result) -> None:
    print(f"seed {result.plan.seed} FAILED: {result.failure}\nsearching for a smaller schedule ...", flush=True)
    print(failure_report(result, shrink(result)), flush=True)


def _run_many(plan: Plan, seconds: float, seeds: int, workers: int, *, json: bool) -> int:
    reported_at = time.monotonic()

    def progress(found: Campaign) -> None:
        nonlocal reported_at
        if time.monotonic() - reported_at >= _PROGRESS_S and not json:
            reported_at = time.monotonic()
            failed = ", ".join(str(result.plan.seed) for result in found.failures)
            print(
                f"{found.seeds}{f' of {seeds}' if seeds else ''} seeds, failed: {failed or 'none'}",
                file=sys.stderr,
                flush=True,
            )

    found = campaign(plan, seconds, workers, progress, seeds=seeds)
    if json:
        facts = msgspec.structs.asdict(found) | {"failures": [_facts(r) for r in found.failures], "seed": plan.seed}
        print(json_line(facts))
    else:
        print(f"{found.seeds} seeds from {plan.seed} on, {plan.steps} steps each, {found.cpu_s:.0f} s of CPU time")
        print(*totals(found.simulated_us, found.counts), sep="\n")
        if found.coverage:
            print(f"a sample of {found.covered_seeds} of these seeds reached {found.coverage}")
        for result in found.failures[:3]:
            _explain(result)
        failed = ", ".join(str(result.plan.seed) for result in found.failures)
        print(f"failed seeds: {failed}" if failed else "every rule held", flush=True)
    return Exit.FAILED if found.failures else Exit.OK
