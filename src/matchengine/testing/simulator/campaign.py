"""Runs many seeds on several processes, and measures the branches that they reach."""

import json
import multiprocessing
import os
import tempfile
import time
from collections import Counter
from collections.abc import Callable, Iterator
from concurrent.futures import FIRST_COMPLETED, ProcessPoolExecutor, wait
from contextlib import contextmanager
from importlib import import_module
from importlib.util import find_spec
from itertools import islice, takewhile
from math import inf
from pathlib import Path
from types import TracebackType
from typing import Any, Final, Self

import msgspec

from matchengine.testing.simulator.simulation import Plan, Result, run
from matchengine.util.interruptible import STEP_S

#: Under a tracer everything is slow, so coverage is taken from a few seeds only, for this part of the time.
_COVERED: Final = 0.2
_SAFE_PATH: Final = "PYTHONSAFEPATH"


class Campaign(msgspec.Struct):
    """The result of a campaign.

    ``coverage`` names the branches of the core that the first ``covered_seeds`` reached, if that was measured.
    """

    seeds: int = 0
    steps: int = 0
    simulated_us: int = 0
    cpu_s: float = 0.0
    counts: Counter[str] = msgspec.field(default_factory=Counter)
    failures: list[Result] = msgspec.field(default_factory=list)
    coverage: str = ""
    covered_seeds: int = 0

    def add(self, result: Result) -> None:
        """Count one more run."""
        self.seeds += 1
        self.steps += result.steps
        self.simulated_us += result.simulated_us
        self.counts.update(result.counts)
        if result.failure is not None:
            self.failures.append(result)


def campaign(
    plan: Plan,
    seconds: float,
    workers: int,
    progress: Callable[[Campaign], None] = lambda _campaign: None,
    *,
    seeds: int = 0,
) -> Campaign:
    """Run ``plan`` with its seed and those after it: for about ``seconds``, or this many ``seeds`` if that is given.

    ``progress`` hears of every run.
    """
    found = Campaign()

    def note(result: Result, cpu_s: float) -> None:
        found.add(result)
        found.cpu_s += cpu_s
        progress(found)

    deadline = inf if seeds else time.monotonic() + seconds
    plans = (msgspec.structs.replace(plan, seed=seed) for seed in range(plan.seed, plan.seed + (seeds or 2**40)))
    covered_until = time.monotonic() + seconds * _COVERED / workers
    with BranchCoverage("matchengine.replication.raft") as coverage:
        for each in plans if coverage.works else ():
            note(*_timed(each))
            if time.monotonic() >= covered_until:
                break
    found.coverage = coverage.text
    found.covered_seeds = found.seeds
    rest = takewhile(lambda _plan: time.monotonic() < deadline, plans)
    if workers == 1:
        for each in rest:
            note(*_timed(each))
        return found
    with _worker_pool(workers) as pool:
        running = {pool.submit(_timed, each) for each in islice(rest, workers)}
        while running:
            done, running = wait(running, timeout=STEP_S, return_when=FIRST_COMPLETED)
            running.update(pool.submit(_timed, each) for each in islice(rest, len(done)))
            for future in done:
                note(*future.result())
    return found


@contextmanager
def _worker_pool(workers: int) -> Iterator[ProcessPoolExecutor]:
    """Workers that import no file of the current directory.  They take no option -P, only its variable."""
    before = os.environ.get(_SAFE_PATH)
    os.environ[_SAFE_PATH] = "1"
    try:
        with ProcessPoolExecutor(workers, mp_context=multiprocessing.get_context("spawn")) as pool:
            yield pool
    finally:
        if before is None:
            del os.environ[_SAFE_PATH]
        else:
            os.environ[_SAFE_PATH] = before


def _timed(plan: Plan) -> tuple[Result, float]:
    started = time.process_time()
    return run(plan), time.process_time() - started


# --- coverage ------------------------------------------------------------------------------


class BranchCoverage:
    """A context; afterwards ``text`` says how many branches were reached, "" where it cannot be measured."""

    def __init__(self, package: str) -> None:
        self.works = find_spec("coverage") is not None
        self.text = ""
        self._package = package
        self._coverage: Any = None

    def __enter__(self) -> Self:
        if self.works:
            module = import_module("coverage")
            self._coverage = module.Coverage(
                data_file=None, branch=True, source_pkgs=[self._package], config_file=False
            )
            self._coverage.set_option("run:disable_warnings", ["module-not-measured", "already-imported"])
            self._coverage.start()
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        if self._coverage is None:
            return
        self._coverage.stop()
        if error is None:
            self.text = self._describe()

    def _describe(self) -> str:
        with tempfile.TemporaryDirectory() as directory:
            place = Path(directory, "coverage.json")
            self._coverage.json_report(outfile=str(place))
            report = json.loads(place.read_text(encoding="utf-8"))
        totals = report["totals"]
        reached, all_of_them = totals["covered_branches"], totals["num_branches"]
        missed = [
            f"{Path(name).name}:{', '.join(str(start) for start, _ in file['missing_branches'])}"
            for name, file in sorted(report["files"].items())
            if file.get("missing_branches")
        ]
        share = 100 * reached / max(1, all_of_them)
        return f"{reached} of {all_of_them} branches of {self._package} ({share:.1f} %); not: {' '.join(missed) or '-'}"
