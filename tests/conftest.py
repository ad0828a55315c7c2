"""What all tests share: where the test data are, the Go programs, and repeatable examples."""

from __future__ import annotations

import gc
import logging
import os
import shutil
import signal
import zlib
from collections.abc import Iterator
from pathlib import Path

import pytest
from hypothesis import settings

import grpc_settings  # noqa: F401 - before any import of grpc
from go_programs import GoPrograms
from long_tests import skip_marked
from matchengine.cli.kernel_build import is_stale
from matchengine.replication.host.run_node import tune_interpreter
from matchengine.tools.chaos.sandbox import what_is_missing
from missing import skip_unless_required

ROOT = Path(__file__).resolve().parents[1]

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
    parser.addoption("--skip", action="append", default=[], help="skip the tests with this mark: long or exhaustive")


def pytest_configure(config: pytest.Config) -> None:
    """Refuse to test a compiled kernel that is older than its source; let SIGINT interrupt."""
    if is_stale():
        pytest.exit("the compiled kernel is older than its source; run make kernel", returncode=1)
    # What a script starts in the background ignores SIGINT, and so would every process that a test interrupts.
    signal.signal(signal.SIGINT, signal.default_int_handler)
    tune_interpreter()  # most nodes of the tests run in this process


@pytest.hookimpl(wrapper=True)
def pytest_collection() -> Iterator[None]:
    """Look for no garbage among the modules and tests, which stay until the end: it took a third of the time."""
    gc.disable()
    result = yield
    gc.enable()
    gc.freeze()
    gc.set_threshold(10_000)  # simulations take a fifth less time than with 700
    return result


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Spread the tests that wait for processes among those that compute, so that the processors are always busy.

    The last fifth of the others comes at the end, where a long test would leave the other workers idle.
    """
    for mark in config.getoption("--skip"):
        skip_marked(items, mark)
    waiting = [item for item in items if item.get_closest_marker("integration")]
    # In a fixed order that mixes the files: those of one file often wait, or compute, all at the same time.
    waiting.sort(key=lambda item: zlib.crc32(item.nodeid.encode()))
    others = [item for item in items if not item.get_closest_marker("integration")]
    step = len(others) * 4 // 5 // max(1, len(waiting))
    items.clear()
    for number, item in enumerate(waiting):
        items += [item, *others[number * step : (number + 1) * step]]
    items += others[len(waiting) * step :]


@pytest.fixture(scope="session")
def anyio_backend() -> str:
    """anyio's plugin runs the async tests and fixtures, on asyncio only."""
    return "asyncio"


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
    """The directory of test data; without it a test is skipped, or fails where the data are required."""
    directory = ROOT / os.environ.get("MATCHENGINE_DATA", "../shared/data")
    if directory.is_dir():
        return directory
    reason = f"no test data at {directory}; MATCHENGINE_DATA names another place"
    if os.environ.get("MATCHENGINE_REQUIRE_DATA") == "1":
        pytest.fail(reason)
    pytest.skip(reason)


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter) -> None:
    """Print what tests have counted: ``record_property("counted", text)``."""
    lines = [
        f"{report.nodeid.rpartition('::')[2]}: {value}"
        for report in terminalreporter.getreports("passed")
        for name, value in report.user_properties
        if name == "counted"
    ]
    if lines:
        terminalreporter.section("counted")
        for line in sorted(lines):
            terminalreporter.write_line(line)


@pytest.fixture(scope="session")
def go_programs() -> GoPrograms:
    """Directories of the Go programs by kind of node; without Go a test is skipped, or fails where Go is required."""
    if shutil.which("go") is None:
        reason = "Go is not installed; it builds the nodes on HashiCorp Raft"
        if os.environ.get("MATCHENGINE_REQUIRE_GO") == "1":
            pytest.fail(reason)
        pytest.skip(reason)
    programs = GoPrograms()
    programs["go"]  # what the tests of the engine look for in the directory
    return programs


@pytest.fixture(scope="session")
def namespaces() -> None:
    """Network namespaces; without them a test is skipped, or fails where they are required."""
    if missing := what_is_missing():
        skip_unless_required("MATCHENGINE_REQUIRE_NETNS", missing)
