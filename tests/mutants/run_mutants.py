"""Make small mistakes in the source, one at a time, and print those that no test notices: ``make mutants``.

python tests/mutants/run_mutants.py [PART...] [--workers 2] [--json]

The mistakes of a part are a fixed choice among all that :mod:`mistakes` finds in its sources.  Each is made in a
temporary copy of the tree, in which the tests of that part run until one fails.  Mistakes that cannot have a visible
effect are listed with the reason in :mod:`without_effect`, and the next ones take their place.
"""

from __future__ import annotations

import argparse
import json
import os
import resource
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from functools import cache
from pathlib import Path
from queue import SimpleQueue
from typing import NamedTuple

from mistakes import Mistake, mistakes
from without_effect import WITHOUT_EFFECT

ROOT = Path(__file__).resolve().parents[2]
HERE = Path(__file__).resolve().parent


class Part(NamedTuple):
    """``count`` mistakes in the files of ``sources``, without its subdirectories, which ``tests`` should notice.

    The directories and files of ``tests`` run one after another until one fails, so the first should be quick.
    """

    sources: str
    tests: tuple[str, ...]
    count: int


PARTS = {
    "raft": Part("src/matchengine/replication/raft", ("tests/replication/raft",), 50),
    "replica": Part("src/matchengine/replication/replica", ("tests/replication/replica",), 30),
    "storage": Part("src/matchengine/replication/storage", ("tests/replication/storage",), 40),
    "sessions": Part("src/matchengine/replication/sessions", ("tests/replication/sessions",), 30),
    "exchange": Part("src/matchengine/exchange", ("tests/exchange",), 50),
    "reference": Part(
        "src/matchengine/exchange/reference", ("tests/exchange/test_released_histories.py", "tests/exchange"), 60
    ),
    "client": Part(
        "src/matchengine/replication/client",
        ("tests/replication/client", "tests/replication/server", "tests/venue"),
        30,
    ),
}

LEFT_OUT = shutil.ignore_patterns(".*", "*.egg-info", "__pycache__", "build", "dist")
#: Tests of planted bugs expect a fault, and have one more.
SELECTED = "not planted_bug and not broken_rule"
#: For one test: a mutant may make it wait for something that never comes, and a busy machine makes all of them slow.
TEST_TIMEOUT_S = 300
#: The processor time of a mutant's run is bounded by that of the run without mistakes, times this, and some seconds.
#: A mistake that makes an endless loop costs as much.
SLOWDOWN = 2
MORE_CPU_S = 5
#: The bound of that run itself.
MAX_CPU_S = 1_000
#: A loop without an end may also fill the memory.
MAX_BYTES = 4 * 2**30


class Mutant(NamedTuple):
    """A mistake, and the file in which it is made."""

    file: str
    mistake: Mistake

    def __str__(self) -> str:
        return f"{self.file}:{self.mistake}"


@cache
def ranked(part: Part) -> list[Mutant]:
    """All mistakes that could be made in the part's sources, in their fixed order."""
    paths = sorted((ROOT / part.sources).glob("*.py"))
    files = [path.relative_to(ROOT) for path in paths]
    found = [Mutant(str(file), each) for file in files for each in mistakes((ROOT / file).read_bytes())]
    return sorted(found, key=lambda mutant: mutant.mistake.rank)


def mutants_of(part: Part) -> list[Mutant]:
    """The part's fixed choice, in the order of the files."""
    chosen = [mutant for mutant in ranked(part) if mutant.mistake.what not in WITHOUT_EFFECT][: part.count]
    return sorted(chosen, key=lambda mutant: (mutant.file, mutant.mistake.start))


def passed_over(part: Part) -> int:
    """How many mistakes without a visible effect others have replaced in the part's choice."""
    last = max(mutant.mistake.rank for mutant in mutants_of(part))
    return sum(mutant.mistake.rank < last and mutant.mistake.what in WITHOUT_EFFECT for mutant in ranked(part))


class Tree:
    """A copy of the project in which files are changed and tests run."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        shutil.copytree(ROOT, directory, ignore=LEFT_OUT)
        data = ROOT / os.environ.get("MATCHENGINE_DATA", "../shared/data")
        self._environment = {
            **os.environ,
            "PYTHONPATH": os.pathsep.join([str(directory / "src"), str(HERE)]),
            "PYTHONDONTWRITEBYTECODE": "",
            "MATCHENGINE_DATA": str(data),
        }

    @contextmanager
    def changed(self, mutant: Mutant) -> Iterator[None]:
        """The mistake is there meanwhile; the file looks old, so that Python does not take its cached code."""
        path = self.directory / mutant.file
        source, times = path.read_bytes(), path.stat()
        path.write_bytes(mutant.mistake.made_in(source))
        os.utime(path, (0, 0))
        try:
            yield
        finally:
            path.write_bytes(source)
            os.utime(path, ns=(times.st_atime_ns, times.st_mtime_ns))

    def run(self, tests: str, cpu_s: int) -> tuple[bool, str]:
        """Whether all of ``tests`` pass, each process in ``cpu_s`` of processor time; and what pytest printed."""
        cache = self.directory.parent / f"cache-{tests.replace('/', '-')}"
        options = ["-x", "-q", "-k", SELECTED, f"--timeout={TEST_TIMEOUT_S}"]
        options += ["-p", "quickest_first", "-o", f"cache_dir={cache}"]
        with subprocess.Popen(
            [sys.executable, "-m", "pytest", *options, tests],
            cwd=self.directory,
            env=self._environment,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
        ) as process:
            resource.prlimit(process.pid, resource.RLIMIT_CPU, (cpu_s, cpu_s))
            resource.prlimit(process.pid, resource.RLIMIT_AS, (MAX_BYTES, MAX_BYTES))
            output = process.communicate()[0]
        return process.returncode == 0, output


class Campaign:
    """Runs mutants in several trees at a time."""

    def __init__(self, directory: Path, workers: int) -> None:
        self._trees: SimpleQueue[Tree] = SimpleQueue()
        for number in range(workers):
            self._trees.put(Tree(directory / f"tree-{number}"))
        self._pool = ThreadPoolExecutor(workers)

    def survivors(self, part: Part, mutants: Sequence[Mutant]) -> Iterator[tuple[Mutant, bool]]:
        """Each mutant, and whether it survives; RuntimeError if the tests fail without any mistake."""
        bounds = {tests: SLOWDOWN * self._cpu_without_mistakes(tests) + MORE_CPU_S for tests in part.tests}
        return zip(mutants, self._pool.map(lambda mutant: self._survives(bounds, mutant), mutants), strict=True)

    def _cpu_without_mistakes(self, tests: str) -> int:
        before = resource.getrusage(resource.RUSAGE_CHILDREN)
        with self._tree() as tree:
            passed, output = tree.run(tests, MAX_CPU_S)
        if not passed:
            raise RuntimeError(f"{tests} fail without a mistake:\n{output[-3000:]}")
        after = resource.getrusage(resource.RUSAGE_CHILDREN)
        return int(after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime)

    def _survives(self, cpu_s: dict[str, int], mutant: Mutant) -> bool:
        """Whether all tests pass, each directory or file in its time."""
        with self._tree() as tree, tree.changed(mutant):
            return all(tree.run(tests, bound)[0] for tests, bound in cpu_s.items())

    @contextmanager
    def _tree(self) -> Iterator[Tree]:
        tree = self._trees.get()
        try:
            yield tree
        finally:
            self._trees.put(tree)


def run(parts: dict[str, Part], workers: int) -> dict[str, dict[str, object]]:
    """How many mutants there were, and which survived, by part; each is printed to stderr as it ends."""
    found: dict[str, dict[str, object]] = {}
    chosen = {name: mutants_of(part) for name, part in parts.items()}
    with tempfile.TemporaryDirectory() as directory:
        campaign = Campaign(Path(directory), workers)
        for name, mutants in chosen.items():
            survivors = []
            for number, (mutant, survives) in enumerate(campaign.survivors(parts[name], mutants), 1):
                survivors += [str(mutant)] * survives
                verdict = "SURVIVES" if survives else "noticed"
                print(f"{name} {number}/{len(mutants)} {verdict}: {mutant}", file=sys.stderr, flush=True)
            found[name] = {
                "mutants": len(mutants),
                "survivors": survivors,
                "without_effect": passed_over(parts[name]),
            }
    return found


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__.partition("\n")[0])
    parser.add_argument("parts", nargs="*", metavar="PART", help=f"of {', '.join(PARTS)}; all unless some are named")
    parser.add_argument("--workers", type=int, default=2, help="mutants at a time")
    parser.add_argument("--json", action="store_true", help="print the result as JSON")
    chosen = parser.parse_args()
    unknown = set(chosen.parts) - set(PARTS)
    if unknown:
        parser.error(f"no such part: {', '.join(sorted(unknown))}")
    found = run({name: part for name, part in PARTS.items() if name in (chosen.parts or PARTS)}, chosen.workers)
    if chosen.json:
        print(json.dumps(found, indent=2))
        return 0
    for name, result in found.items():
        noticed = result["mutants"] - len(result["survivors"])
        print(f"{name}: {noticed} of {result['mutants']} noticed, {result['without_effect']} without effect")
        for survivor in result["survivors"]:
            print(f"  {survivor}")
    return 0


if __name__ == "__main__":
    sys.exit(main())
