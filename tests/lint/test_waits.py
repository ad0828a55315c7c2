"""The main thread waits without a timeout only through ``util/interruptible.py``, so that Ctrl-C ends every wait.

The scan knows no types.  It looks for calls that block, and for the sources of futures and queues whose waits do.
"""

import ast
from pathlib import Path

import pytest

SOURCE = Path(__file__).resolve().parents[2] / "src/matchengine"
#: These block if they have no argument, unless they are coroutines.
BLOCKING_METHODS = {"acquire", "communicate", "join", "wait"}
#: By module, the functions that block and the sources of things that do.
BLOCKING_NAMES = {
    "asyncio": {"run_coroutine_threadsafe"},
    "concurrent.futures": {"Future", "as_completed", "wait"},
    "queue": {"Queue", "SimpleQueue"},
    "subprocess": {"call", "check_call", "check_output", "run"},
}
#: They do not run on Windows.
NOT_FOR_WINDOWS = ("tools/chaos/", "replication/backends/hashicorp/")
ALLOWED = {
    "util/interruptible.py": ["asyncio.run_coroutine_threadsafe"],
    # Every holder of a future's lock releases it at once.
    "util/locks.py": ["self.acquire"],
    # They run in a bot, whose threads the end of the backtest wakes.  The last two do not block.
    "bot_testing/backtest/inside/turns.py": ["thread.gate.acquire"],
    "bot_testing/backtest/inside/waits.py": ["self._lock.acquire", "self._lock.acquire"],
    # Each wait for it has a timeout.
    "bot_testing/backtest/player.py": ["queue.SimpleQueue"],
    # Only the disk's thread takes from it.
    "replication/backends/native/disk_thread.py": ["queue.SimpleQueue"],
    # They are coroutines, which a function of that file awaits.
    "bot_testing/drill/run.py": ["venue.wait", "interrupted.wait", "interrupted.wait"],
    # The helper that presses Ctrl-C waits for nothing.
    "util/system/windows.py": ["subprocess.run"],
}


def is_of_asyncio(call):
    return isinstance(call.func, ast.Attribute) and getattr(call.func.value, "id", "") == "asyncio"


def unbounded_waits(text):
    nodes = list(ast.walk(ast.parse(text)))
    imported = {
        alias.asname or alias.name: f"{node.module}.{alias.name}"
        for node in nodes
        if isinstance(node, ast.ImportFrom)
        for alias in node.names
    }
    calls = [node for node in nodes if isinstance(node, ast.Call)]
    coroutines = {node.value for node in nodes if isinstance(node, ast.Await)}
    coroutines |= {each for call in calls if is_of_asyncio(call) for each in call.args}
    found = []
    for call in calls:
        if call in coroutines or any(keyword.arg == "timeout" for keyword in call.keywords):
            continue
        name = ast.unparse(call.func).partition("[")[0]
        name = imported.get(name, name)
        owner, _, last = name.rpartition(".")
        is_blocking_method = last in BLOCKING_METHODS and owner and not call.args
        if is_blocking_method or last in BLOCKING_NAMES.get(owner, ()):
            found.append(name)
    return found


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("thread.join()", ["thread.join"]),
        ("self._process.wait()", ["self._process.wait"]),
        ("asyncio.run_coroutine_threadsafe(work, loop)", ["asyncio.run_coroutine_threadsafe"]),
        ("from concurrent.futures import Future\nFuture[int]()", ["concurrent.futures.Future"]),
        ("from concurrent.futures import wait\nwait(futures)", ["concurrent.futures.wait"]),
        ("thread.join(1), lock.acquire(timeout=1), ''.join(words)", []),
        ("async def f(): await event.wait(), asyncio.create_task(event.wait())", []),
    ],
)
def test_the_check_finds(text, expected):
    assert unbounded_waits(text) == expected


def test_no_wait_keeps_ctrl_c_out():
    paths = {path.relative_to(SOURCE).as_posix(): path for path in SOURCE.rglob("*.py")}
    found = {
        name: unbounded_waits(path.read_bytes()) for name, path in paths.items() if not name.startswith(NOT_FOR_WINDOWS)
    }
    assert {name: waits for name, waits in found.items() if waits} == ALLOWED
