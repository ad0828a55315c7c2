"""The rounds of a run, the file that keeps their samples, and the check that the machine is idle."""

import asyncio
import json
import os
import sys
import time
import traceback
from collections import Counter
from collections.abc import Callable
from contextlib import aclosing
from dataclasses import dataclass, field, replace
from pathlib import Path

from benchmarks.cluster import Plan, Rows
from benchmarks.pages import Result, Samples

#: Only a part that hangs takes so long for its next row.
ROW_TIMEOUT_S = 1800
#: A part is given up when it has failed so often.
_MAX_FAILURES = 2
#: How many cores an idle machine may use, in the quietest of a few probes.
MAX_BUSY_CORES = 0.15
_PROBES, _PROBE_S = 5, 2


@dataclass
class Record:
    """The finished rounds of each part.  Rounds can be combined only if their ``setup`` is the same."""

    path: Path
    setup: dict[str, object]
    rounds: dict[str, list[list[tuple[str, Result]]]] = field(default_factory=dict)

    def load(self) -> None:
        """Read the rounds of an earlier run; raises OSError, or ValueError if that run had another setup."""
        saved = json.loads(self.path.read_text())
        for name, value in self.setup.items():
            if (earlier := saved.get("setup", {}).get(name)) != value:
                raise ValueError(f"{self.path} was measured with {name} = {earlier!r}, and this run has {value!r}")
        self.rounds = saved["rounds"]

    def add(self, part: str, rows: list[tuple[str, Result]]) -> None:
        """Add a round, and save the file."""
        self.rounds.setdefault(part, []).append(rows)
        self.path.parent.mkdir(parents=True, exist_ok=True)
        unfinished = self.path.with_suffix(".new")
        unfinished.write_text(json.dumps({"setup": self.setup, "rounds": self.rounds}))
        unfinished.replace(self.path)

    def count(self, part: str) -> int:
        return len(self.rounds.get(part, ()))

    def samples(self, part: str) -> Samples:
        samples: Samples = {}
        for rows in self.rounds[part]:
            for row, result in rows:
                samples.setdefault(row, []).append(result)
        return samples


async def measure(plan: Plan, parts: dict[str, Callable[[Plan], Rows]], rounds: int, record: Record) -> Counter[str]:
    """Add rounds until each part has this many or is given up; returns how often each part has failed.

    The parts take turns, because the speed of a machine drifts.
    """
    began, failures = time.monotonic(), Counter()
    while due := [part for part in parts if record.count(part) < rounds and failures[part] < _MAX_FAILURES]:
        for part in due:
            number, outcome = record.count(part) + 1, ""
            try:
                record.add(part, await _collect(parts[part](replace(plan, round=number))))
            except Exception:  # noqa: BLE001 - the other parts continue
                traceback.print_exc()
                failures[part] += 1
                outcome = " FAILED"
            print(f"{time.monotonic() - began:4.0f} s  round {number}  {part}{outcome}", file=sys.stderr)
    return failures


async def _collect(rows: Rows) -> list[tuple[str, Result]]:
    """The rows of one round; raises TimeoutError if the part hangs."""
    collected = []
    async with asyncio.timeout(ROW_TIMEOUT_S) as timeout, aclosing(rows):
        async for row in rows:
            collected.append(row)
            timeout.reschedule(asyncio.get_running_loop().time() + ROW_TIMEOUT_S)
    return collected


def busy_cores() -> float:
    """How many cores the machine uses while this process sleeps."""
    lowest = float("inf")
    for _ in range(_PROBES):
        before = _busy_s()
        time.sleep(_PROBE_S)
        if (lowest := min(lowest, (_busy_s() - before) / _PROBE_S)) <= MAX_BUSY_CORES:
            break
    return lowest


def _busy_s() -> float:
    user, nice, system, _idle, _io_wait, *others = map(int, Path("/proc/stat").read_text().split()[1:9])
    return (user + nice + system + sum(others)) / os.sysconf("SC_CLK_TCK")
