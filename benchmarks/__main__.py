"""Run the benchmarks, and write their figures into the manual, benchmarks/README.md and the README.

Without names of parts, the group "main" is measured and written.  Named parts and groups are only printed, unless
--write is given.  Writing needs an idle machine and at least five rounds, except for the parts "counts" and "costs",
each of which is named alone.  Example: python -m benchmarks batches fix
"""

import argparse
import os
import platform
import sys
from datetime import UTC, datetime
from importlib.util import find_spec
from pathlib import Path

from benchmarks import (
    backtest,
    batches,
    bots,
    callers,
    costs,
    counts,
    distance,
    engines,
    etcd,
    fix,
    futures,
    history,
    journal,
    latency,
    markets,
    order_books,
    overload,
    readers,
    recordings,
    recovery,
    redemptions,
    single_orders,
    snapshot_waits,
    stores,
    wide_reads,
    word_tracker,
)
from benchmarks.cluster import Plan
from benchmarks.flow import ROOT, full_flow, generated_flow
from benchmarks.pages import comparison, missing_figures, rewrite, table
from benchmarks.releases import earlier_release, this_version
from benchmarks.rounds import MAX_BUSY_CORES, Record, busy_cores, measure
from matchengine.cli.loop import run
from matchengine.replication.host.run_node import calm_the_collector

#: A part is an asynchronous generator of (row, {column: figure} or a reason), and has a block of its name in a page.
GROUPS = {
    "main": {
        "order_book": order_books.beside_peers,
        "recordings": recordings.to_tables_and_books,
        "bots": bots.requests,
        "fix": fix.orders,
        "single": single_orders.clients,
        "latency": latency.curves,
        "distance": distance.round_trips,
        "overload": overload.bursts,
        "batches": batches.cluster,
        "failover": recovery.failover,
        "book": recovery.large_book,
        "markets": markets.new_and_old,
        "reads": wide_reads.wide_reads,
        "backtest": backtest.wakes,
        "futures": futures.beside_spot,
    },
    "extra": {
        "engine": engines.speed,
        "history": history.candles,
        "polling": history.polling,
        "positions": futures.positions,
        "ended": redemptions.many_markets,
        "payout": redemptions.one_payout,
        "journal": journal.large_journal,
        "hammer": word_tracker.hammer,
        "exchange_core": engines.exchange_core,
        "etcd": etcd.single_writes,
        "store": stores.writes_and_reads,
        "callers": callers.of_one_client,
        "keys": stores.many_keys,
        "snapshots": stores.snapshots,
        "pauses": snapshot_waits.longest_waits,
        "nonvoters": readers.nonvoters,
        "growth": journal.growth,
    },
}
COUNTS = "counts"
COSTS = "costs"
#: These parts measure no time, so one round on a busy machine is enough.
COUNTED = {COUNTS: counts.instructions, COSTS: costs.of_commands}
PARTS = GROUPS["main"] | GROUPS["extra"] | COUNTED
MIN_ROUNDS = 5
_CHART = (
    "![Median and 99th percentile of latency against offered load, for REST, FIX and binary order entry](latency.svg)"
)
#: These parts bring candles, orders or commands of their own.
_WITHOUT_FLOW = (
    "order_book",
    "recordings",
    "history",
    "polling",
    "backtest",
    "markets",
    "reads",
    "callers",
    "pauses",
    "distance",
    "overload",
    "ended",
    "payout",
)
#: The figures of these parts vary so little that their third digit counts.
_PRECISE = (COSTS, "distance")


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(prog="python -m benchmarks", description=__doc__)
    groups = "; ".join(f"{group}: {', '.join(parts)}" for group, parts in GROUPS.items())
    parser.add_argument(
        "parts", nargs="*", metavar="PART", help=f"{COUNTS}, {COSTS}, a part or a group of parts ({groups})"
    )
    parser.add_argument("--rounds", type=int, help=f"default: {MIN_ROUNDS}, or 1 with --quick")
    output = parser.add_mutually_exclusive_group()
    output.add_argument("--quick", action="store_true", help="tiny runs, which only show that the parts work")
    output.add_argument("--write", action="store_true", help="write the figures of the named parts into their pages")
    parser.add_argument("--beside", metavar="RELEASE", help="a commit, or a directory with a .venv, to compare with")
    parser.add_argument("--resume", metavar="FILE", type=Path, help="continue the run that saved this file")
    return parser


def _options(parser: argparse.ArgumentParser, arguments: list[str]) -> argparse.Namespace:
    """The checked options, with their defaults, and with the parts in place of their groups."""
    options = parser.parse_args(arguments)
    if options.rounds is not None and options.rounds < 1:
        parser.error(f"--rounds: {options.rounds} is less than 1")
    options.write |= not (options.parts or options.quick)
    counted = [part for part in options.parts if part in COUNTED]
    options.is_timed = not counted
    min_rounds = MIN_ROUNDS if options.is_timed else 1
    options.rounds = options.rounds or (1 if options.quick else min_rounds)
    options.parts = [*dict.fromkeys(part for name in options.parts or ["main"] for part in GROUPS.get(name, [name]))]
    if unknown := [part for part in options.parts if part not in PARTS]:
        parser.error(f"PART: {unknown[0]!r} is not one of {', '.join([*GROUPS, *PARTS])}")
    if counted and len(options.parts) > 1:
        parser.error(f"PART: {counted[0]} has flows of its own; name it alone")
    if options.write and options.rounds < min_rounds:
        parser.error(f"--rounds: the pages need at least {MIN_ROUNDS} rounds; name some parts to only print them")
    if "latency" in options.parts and not find_spec("matplotlib"):
        parser.error("latency: the chart needs matplotlib, which make bench installs")
    try:
        options.beside = earlier_release(options.beside) if options.beside else None
    except ValueError as error:
        parser.error(f"--beside: {error}")
    return options


def _machine() -> str:
    lines = Path("/proc/cpuinfo").read_text().splitlines()
    models = [line.partition(":")[2].strip() for line in lines if line.startswith("model name")]
    return (
        f"{len(os.sched_getaffinity(0))} cores ({models[0] if models else platform.machine()}), "
        f"{platform.freedesktop_os_release()['PRETTY_NAME']} and Python {platform.python_version()}"
    )


def _conditions(record: Record, part: str) -> str:
    day = datetime.fromtimestamp(record.path.stat().st_mtime, UTC)
    setup = record.setup
    how = "Counted" if part in COUNTED else f"Measured in {record.count(part)} rounds"
    flow = "" if part in _WITHOUT_FLOW else f" Flow: {setup['flow']}."
    return f"{how} on {day:%Y-%m-%d}, with {setup['machine']}.{flow}"


def _table(record: Record, part: str) -> str:
    samples = record.samples(part)
    if part == COUNTS:
        return counts.tables(samples)
    return table(samples, digits=3 if part in _PRECISE else 2)


def _draw(record: Record, path: Path) -> None:
    from benchmarks.chart import draw

    draw(record.samples("latency"), path)
    print(f"drew {path}", file=sys.stderr)


def _blocks(record: Record, parts: list[str]) -> dict[str, str]:
    """The blocks of the pages that these parts renew, by name."""
    blocks = {}
    # The conditions at the top of the performance page are those of the main group.  Other blocks state their own.
    repeated = GROUPS["main"].keys()
    has_main_group = repeated <= set(parts)
    if has_main_group:
        with_flow = [part for part in repeated if part not in _WITHOUT_FLOW]
        blocks["conditions"] = _conditions(record, min(with_flow, key=record.count))
    for part in parts:
        blocks[part] = _CHART if part == "latency" else _table(record, part)
        if not (has_main_group and part in repeated):
            blocks[part] += f"\n\n{_conditions(record, part)}"
    return blocks


def _write(record: Record, parts: list[str]) -> None:
    """Renew each table whole or not at all, because its rows are compared, and share one line of conditions."""
    complete = []
    for part in parts:
        if reason := missing_figures(record.samples(part)):
            print(f"{part} keeps its old table: {reason}", file=sys.stderr)
        else:
            complete.append(part)
    if blocks := _blocks(record, complete):
        rewrite(ROOT, blocks)
        print(f"wrote the blocks {', '.join(blocks)}", file=sys.stderr)


def _compare(record: Record, parts: list[str]) -> None:
    """Print the comparisons with the earlier release, and save them beside the samples."""
    text = "".join(
        f"The part `{part}`:\n\n{compared}\n\n{_conditions(record, part)}\n\n"
        for part in parts
        if (compared := comparison(record.samples(part), this_version()))
    )
    if not text:
        return
    print(text, end="")
    path = record.path.with_suffix(".md")
    path.write_text(text, encoding="utf-8")
    print(f"saved the comparisons in {path}", file=sys.stderr)


def main(arguments: list[str]) -> None:
    parser = _parser()
    options = _options(parser, arguments)
    if options.write and options.is_timed and (busy := busy_cores()) > MAX_BUSY_CORES:
        sys.exit(
            f"the machine is not idle: other programs use {busy:.2f} cores, and the limit is {MAX_BUSY_CORES}; "
            "stop them, or name some parts without --write to only print their figures"
        )
    if not options.is_timed:
        plan = counts.counted_plan(options.beside)
    elif options.quick:
        sizes = {"seconds": 0.2, "kills": 1, "resting_orders": 10_000, "kept_reports": 200_000, "store_keys": 100}
        sizes |= {"burst_s": 0.3, "scanned_prices": 1000, "redeemed_markets": 50, "holders": 2000}
        sizes |= {"recorded_rows": 5000, "traded_markets": 20}
        plan = Plan(
            generated_flow(10_000), options.beside, positions=100, listed_markets=20, delisted_markets=40, **sizes
        )
    elif all(part in _WITHOUT_FLOW for part in options.parts):
        plan = Plan(generated_flow(0), options.beside)  # preparing the full flow takes half a minute
    else:
        plan = Plan(full_flow(ROOT / os.environ.get("MATCHENGINE_DATA", "../shared/data")), options.beside)
    setup = {"machine": _machine(), "flow": plan.flow.name, "--beside": plan.beside and plan.beside.name}
    path = options.resume or ROOT / "build" / "bench" / f"{datetime.now(UTC):%Y%m%d-%H%M%S}.json"
    record = Record(path, setup | {"--quick": options.quick, "--write": options.write})
    if options.resume:
        try:
            record.load()
        except (OSError, ValueError) as error:
            parser.error(f"--resume: {error}")
    print(f"saving the samples in {path}", file=sys.stderr)
    calm_the_collector()  # a full collection would count as latency
    failures = run(measure(plan, {part: PARTS[part] for part in options.parts}, options.rounds, record))
    finished = [part for part in options.parts if record.count(part) >= options.rounds]
    for part in finished:
        print(f"{part}\n{_table(record, part)}\n")
    _compare(record, finished)
    if options.write:
        _write(record, finished)
    if "latency" in finished:
        _draw(record, ROOT / "docs/reference/latency.svg" if options.write else path.with_suffix(".svg"))
    for part, number in failures.items():
        print(f"{part}: {number} of its rounds failed; see the errors above", file=sys.stderr)
    if missing := [part for part in options.parts if part not in finished]:
        sys.exit(f"not finished: {', '.join(missing)}; repeat the command with --resume {path}")


if __name__ == "__main__":
    main(sys.argv[1:])
