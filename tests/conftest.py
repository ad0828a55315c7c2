"""What all tests share: where the test data are, the Go programs, and repeatable examples."""

import gc
import logging
import operator
import os
import shutil
import signal
from collections.abc import Iterator
from pathlib import Path

import pytest
from hypothesis import settings

import grpc_settings  # noqa: F401 - before any import of grpc
from go_programs import GoPrograms
from grpc_loop import GrpcLoop
from matchengine.cli.kernel_build import is_stale
from matchengine.replication.host.run_node import tune_interpreter
from matchengine.tools.chaos.sandbox import what_is_missing
from matchengine.util.scratch import scratch_path
from searches import VARIABLE, Search, first_seed
from tiers import Cost, broken_rule, half_of, is_moved_to_the_night, tier_of

ROOT = Path(__file__).resolve().parents[1]
DEFAULT_DATA = "../shared/data"
#: An empty value leaves out the tests that read recorded data.
DATA = os.environ.get("MATCHENGINE_DATA", DEFAULT_DATA if (ROOT / DEFAULT_DATA).is_dir() else "")
#: The only reason for a skip that --no-skips accepts, because no script can install the data.
WITHOUT_DATA = "left out without recorded data (see docs/internals/testing.md)"
#: The scans of the source, which ``make check`` runs.
collect_ignore = ["lint"]
STARTED = pytest.StashKey[Cost]()

# A red test must be red for everybody, and a busy machine must not make one: no deadline, the same examples
# everywhere.  HYPOTHESIS_PROFILE=explore looks for new ones.
settings.register_profile("repeatable", deadline=None, derandomize=True, database=None)
settings.register_profile("explore", deadline=None, max_examples=2_000)
settings.load_profile(os.environ.get("HYPOTHESIS_PROFILE", "repeatable"))

# Where a test installs the package for another Python, compiling would take longer than all that runs there.
os.environ.setdefault("MATCHENGINE_COMPILE", "0")


def pytest_addoption(parser: pytest.Parser) -> None:
    """``--rewrite-traces`` writes what the cores say now into the golden traces; review it as a diff."""
    parser.addoption("--rewrite-traces", action="store_true", help="rewrite tests/replication/raft/traces")
    parser.addoption("--no-skips", action="store_true", help="fail a test that lacks a tool, and is skipped")
    parser.addoption("--half", type=int, choices=(1, 2), help="run only this half of the test files")
    parser.addoption("--times", type=Path, metavar="FILE", help="append each test's elapsed and CPU seconds to FILE")


def pytest_configure(config: pytest.Config) -> None:
    """Refuse to test a compiled kernel that is older than its source; let SIGINT interrupt."""
    if is_stale():
        pytest.exit("the compiled kernel is older than its source; run make kernel", returncode=1)
    # What a script starts in the background ignores SIGINT, and so would every process that a test interrupts.
    signal.signal(signal.SIGINT, signal.default_int_handler)
    tune_interpreter()  # most nodes of the tests run in this process
    first_seed()  # before the workers start


def pytest_report_header() -> str:
    return f"searches begin at {VARIABLE}={first_seed()}"


@pytest.hookimpl(wrapper=True)
def pytest_collection() -> Iterator[None]:
    """Look for no garbage among the modules and tests, which stay until the end: it took a third of the time."""
    gc.disable()
    result = yield
    gc.enable()
    gc.freeze()
    gc.set_threshold(10_000)  # simulations take a fifth less time than with 700
    return result


def marks_of(item: pytest.Item) -> set[str]:
    return {mark.name for mark in item.iter_markers()}


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Runs first, because ``-m`` has to see the added marks."""
    for item in items:
        if is_moved_to_the_night(item.nodeid, marks_of(item)):
            item.add_marker(pytest.mark.nightly)
    if half := config.getoption("--half"):
        config.hook.pytest_deselected(items=[item for item in items if half_of(item.nodeid) != half])
        items[:] = [item for item in items if half_of(item.nodeid) == half]


def spent() -> Cost:
    times = os.times()
    return Cost(times.user + times.system + times.children_user + times.children_system, times.elapsed)


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_protocol(item: pytest.Item) -> None:
    item.stash[STARTED] = spent()


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item: pytest.Item) -> Iterator[None]:
    report = yield
    if report.when == "teardown" and item.path.parent.name not in collect_ignore:
        cost = Cost(*map(operator.sub, spent(), item.stash[STARTED], strict=True))
        report.broken_rule = broken_rule(tier_of(marks_of(item)), cost)
        report.times_row = f"{cost.elapsed_s:.2f}\t{cost.cpu_s:.2f}\t{item.nodeid}\n"
    return failed_if_skipped(item.config, report)


@pytest.hookimpl(wrapper=True)
def pytest_make_collect_report(collector: pytest.Collector) -> Iterator[None]:
    return failed_if_skipped(collector.config, (yield))


def is_left_out(skipped_report) -> bool:
    return skipped_report.longrepr[-1].endswith(WITHOUT_DATA)


def failed_if_skipped(config, report):
    if report.skipped and config.getoption("--no-skips") and not is_left_out(report):
        report.outcome, report.longrepr = "failed", f"--no-skips: {report.longrepr[-1]}"
    return report


@pytest.fixture(scope="session")
def anyio_backend() -> tuple[str, dict[str, object]]:
    """anyio's plugin runs the async tests and fixtures, on asyncio only."""
    return "asyncio", {"loop_factory": GrpcLoop}


@pytest.fixture
def tmp_path(tmp_path: Path, request: pytest.FixtureRequest) -> Path:
    """Nothing in the directory of a quick test waits for the disk, unless the test is marked ``synced``."""
    if tier_of(marks_of(request.node)) != "quick" or "synced" in marks_of(request.node):
        return tmp_path
    scratch = scratch_path(tmp_path / "tmp")
    scratch.mkdir(0o700)
    return scratch


@pytest.fixture
def search(request: pytest.FixtureRequest) -> Iterator[Search]:
    """Yields fresh seeds; see ``searches.py``."""
    search = Search(lambda text: request.node.user_properties.append(("counted", text)))
    yield search
    if search.seed is not None:
        print(f"the search has stopped at the seed {search.seed}; {VARIABLE}={search.seed} begins there")


@pytest.fixture(autouse=True)
def _own_log() -> Iterator[None]:
    """Stop writing the log where a command wrote it that ran in the test: its stderr is closed afterwards."""
    root = logging.getLogger()
    level, before = root.level, root.handlers[:]
    yield
    root.setLevel(level)
    for handler in root.handlers[:]:
        if handler not in before:
            root.removeHandler(handler)


@pytest.fixture(scope="session")
def shared_data() -> Path:
    """The directory of recorded test data."""
    if not DATA:
        pytest.skip(WITHOUT_DATA)
    if not (directory := ROOT / DATA).is_dir():
        pytest.skip(f"no test data at {directory}; MATCHENGINE_DATA names another place")
    return directory


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter) -> None:
    """Print what tests have counted with ``record_property("counted", text)``, and the slow and left-out tests.

    A slow test does not fail, because a busy machine must not make a test red.
    """
    counted = [
        f"{report.nodeid.rpartition('::')[2]}: {value}"
        for report in terminalreporter.getreports("passed")
        for name, value in report.user_properties
        if name == "counted"
    ]
    too_slow = [
        f"{report.nodeid}: {report.broken_rule}"
        for report in terminalreporter.getreports("")
        if getattr(report, "broken_rule", "")
    ]
    left_out = [report.nodeid for report in terminalreporter.getreports("skipped") if is_left_out(report)]
    for title, lines in ("counted", counted), ("too slow for their tier", too_slow), (WITHOUT_DATA, left_out):
        if lines:
            terminalreporter.section(title)
            terminalreporter.write_line("\n".join(sorted(lines)))
    # A worker of xdist has a summary too, and the main process has the same reports again.
    is_worker = hasattr(terminalreporter.config, "workerinput")
    path = terminalreporter.config.getoption("--times")
    if path and not is_worker:
        with path.open("a", encoding="utf-8") as file:
            file.writelines(getattr(report, "times_row", "") for report in terminalreporter.getreports(""))


@pytest.fixture(scope="session")
def go_programs() -> GoPrograms:
    """Directories of the Go programs by kind of node."""
    if shutil.which("go") is None:
        pytest.skip("Go is not installed; it builds the nodes on HashiCorp Raft")
    programs = GoPrograms()
    programs["go"]  # what the tests of the engine look for in the directory
    return programs


@pytest.fixture(scope="session")
def namespaces() -> None:
    if missing := what_is_missing():
        pytest.skip(missing)
