"""Run parts of the nightly checks, each with its own installations: ``make nightly PART="rules flows"``."""

import argparse
import json
import os
import subprocess
import sys
import time
from pathlib import Path
from typing import NamedTuple

ROOT = Path(__file__).resolve().parents[1]

#: Workers for each processor.  Tests that wait for elections and processes leave room for a second worker.
COMPUTING = 1
WAITING = 2
#: One test at a time, because it needs the machine to itself.
ALONE = 0


class Part(NamedTuple):
    """Nightly tests by their paths below ``tests/``, names for ``tests/install.sh``, and further targets of make."""

    paths: str
    workers: int
    tools: str = ""
    targets: str = ""


#: A test belongs to the first part that has its path, and the last part has all paths.
PARTS = {
    "sim": Part("testing/simulator", COMPUTING, tools="newest-python"),
    "memory": Part("exchange/test_sanitizers.py fuzz", COMPUTING, targets="fuzz hostile"),
    "rules": Part("exchange venue", COMPUTING, tools="go"),
    "flows": Part("up/flows", COMPUTING),
    "releases": Part("compat", WAITING, tools="go"),
    "upgrades": Part("interop integration/*_upgrade.py", WAITING, tools="go java"),
    "programs": Part(
        "bots bot_testing/backtest", WAITING, tools="go bot-pythons freqtrade nautilus hummingbot node-binance xchange"
    ),
    "drills": Part("bot_testing/drill examples", WAITING, tools="go grpc-js"),
    "gateways": Part("gateways bot_testing/embedded", WAITING),
    "platforms": Part("platforms", ALONE, tools="wine qemu"),
    "power": Part("integration/test_power_cuts.py", ALONE, tools="guest"),
    "deployment": Part("integration export", COMPUTING, tools="go java nginx kubernetes"),
    "chaos": Part("tools/chaos", ALONE, tools="go java", targets="chaos"),
    "network": Part("network", ALONE, tools="go dnsmasq"),
    "package": Part("docs house", COMPUTING, tools="go java prometheus valgrind"),
    "library": Part(".", COMPUTING, tools="go"),
}

#: A skip fails, so these tests are left out.  The first needs a Docker engine, and "platforms" runs the others in Wine.
NOT_ON_THIS_SYSTEM = (
    "integration/test_compose.py::test_the_containers_come_up_and_there_is_a_market",
    "platforms/test_laptop.py::test_chaos_says_that_it_needs_linux",
    "platforms/test_laptop.py::test_the_hashicorp_backend_says_that_it_needs_another_system",
)


def paths_of(name):
    patterns = PARTS[name].paths.split()
    return [path.relative_to(ROOT) for pattern in patterns for path in sorted(ROOT.glob(f"tests/{pattern}"))]


def selection_of(name):
    """The arguments with which pytest selects the tests of a part."""
    names = list(PARTS)
    taken = [path for earlier in names[: names.index(name)] for path in paths_of(earlier)]
    return [
        *("-m", "nightly"),
        *map(str, paths_of(name)),
        *(f"--ignore={path}" for path in taken),
        *(f"--deselect=tests/{test}" for test in NOT_ON_THIS_SYSTEM),
    ]


def succeeds(*command):
    return subprocess.run(command, cwd=ROOT, check=False).returncode == 0


def install(part):
    return succeeds("tests/install.sh", "system") and succeeds("tests/install.sh", "clients", *part.tools.split())


def check(name, processors):
    part = PARTS[name]
    options = ["--no-skips", "--durations=10"]
    if part.workers != ALONE:
        options += [f"--numprocesses={part.workers * processors}", "--dist=worksteal"]
    results = [succeeds(sys.executable, "-m", "pytest", *options, *selection_of(name))]
    results += [succeeds("make", target) for target in part.targets.split()]
    return all(results)


class Result(NamedTuple):
    name: str
    has_passed: bool
    installing_s: float
    checking_s: float

    def __str__(self):
        verdict = "passed" if self.has_passed else "FAILED"
        times = f"in {self.checking_s / 60:4.1f} min, after {self.installing_s / 60:.1f} min of installing"
        return f"{self.name:<10} {verdict} {times}"


def run(name, processors):
    print(f"--- the part {name} begins", flush=True)
    began_s = time.monotonic()
    is_installed = install(PARTS[name])
    installed_s = time.monotonic()
    has_passed = is_installed and check(name, processors)
    return Result(name, has_passed, installed_s - began_s, time.monotonic() - installed_s)


def main(words):
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("parts", nargs="*", metavar="PART", help=f"by default all: {', '.join(PARTS)}")
    parser.add_argument("--processors", type=int, default=os.cpu_count())
    parser.add_argument("--names", action="store_true", help="print the names of the parts as JSON, and run nothing")
    arguments = parser.parse_args(words)
    if unknown := [name for name in arguments.parts if name not in PARTS]:
        parser.error(f"PART: {unknown[0]!r} is not one of {', '.join(PARTS)}")
    if arguments.names:
        print(json.dumps(list(PARTS)))
        return 0
    results = [run(name, arguments.processors) for name in arguments.parts or PARTS]
    print("--- the parts of the night", *results, sep="\n")
    return 0 if all(result.has_passed for result in results) else 1


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
