"""The source uses nothing that Windows or macOS lacks, except in ``util/system``.

What each system has comes from the stubs of the standard library that mypy ships.  ``make check`` runs mypy itself for
both systems; this scan also knows the calls that exist everywhere and work only on some systems.
"""

import ast
import re
import sys
from functools import cache
from importlib.util import find_spec
from pathlib import Path
from types import SimpleNamespace

import pytest

SOURCE = Path(__file__).resolve().parents[2] / "src"
SYSTEM = SOURCE / "matchengine/util/system"
STUBS = Path(find_spec("mypy").origin).parent / "typeshed/stdlib"
#: They refuse to start where they cannot work, so only their imports have to succeed everywhere.
NOT_FOR_WINDOWS = ("matchengine/tools/chaos/", "matchengine/replication/backends/hashicorp/")
#: These exist on Windows, and fail or do something else there.
TRAPS = {
    *("os.kill", "os.rename", "os.fsync", "os.symlink", "ctypes.CDLL", "socket.SO_REUSEADDR"),
    *("sys.platform", "os.name", "platform.system"),
}
TRAP_ATTRIBUTES = {"add_signal_handler", "create_unix_server", "create_unix_connection", "symlink_to", "st_blocks"}
TRAP_KEYWORDS = {"pass_fds", "start_new_session", "preexec_fn", "process_group", "reuse_port"}
#: They run in a bot's own Python, which cannot import ``util.system``.
IN_A_BOT = {
    "matchengine/bot_testing/backtest/inside/descriptor_waits.py": ["sys.platform", "sys.platform"],
    "matchengine/bot_testing/backtest/inside/file_times.py": ["os.name"],
    "matchengine/bot_testing/backtest/inside/file_uses.py": ["os.name"],
    "matchengine/bot_testing/backtest/inside/link.py": ["sys.platform"],
    "matchengine/bot_testing/backtest/inside/processes.py": ["os.register_at_fork", "sys.platform"],
}


def defined(statements, platform):
    """The names that the statements of a stub define on a platform."""
    here = {"sys": SimpleNamespace(platform=platform, version_info=sys.version_info)}
    for statement in statements:
        if isinstance(statement, ast.If):
            holds = eval(ast.unparse(statement.test), here)
            yield from defined(statement.body if holds else statement.orelse, platform)
        elif isinstance(statement, ast.FunctionDef | ast.AsyncFunctionDef | ast.ClassDef):
            yield statement.name
        elif isinstance(statement, ast.AnnAssign):
            yield statement.target.id
        elif isinstance(statement, ast.Assign):
            yield from (target.id for target in statement.targets)
        elif isinstance(statement, ast.ImportFrom):
            yield from (alias.asname for alias in statement.names if alias.asname == alias.name)


@cache
def names_by_platform(module):
    stubs = [path for path in (STUBS / f"{module}.pyi", STUBS / module / "__init__.pyi") if path.exists()]
    body = ast.parse(stubs[0].read_bytes()).body if stubs else []
    return [set(defined(body, platform)) for platform in ("linux", "darwin", "win32")]


def is_missing_module(module):
    names = names_by_platform(module)
    return any(names) and not all(names)


def is_unportable(dotted):
    module, _, name = dotted.partition(".")
    found = [name in names for names in names_by_platform(module)]
    return dotted in TRAPS or (any(found) and not all(found))


def unportable(text, *, only_at_import=False):
    """What a module uses that one of the three systems lacks."""
    found = []
    waiting = [ast.parse(text)]
    while waiting:
        node = waiting.pop()
        if only_at_import and isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef):
            continue
        waiting += ast.iter_child_nodes(node)
        if isinstance(node, ast.Import):
            found += [alias.name for alias in node.names if is_missing_module(alias.name)]
        elif isinstance(node, ast.ImportFrom):
            found += filter(is_unportable, (f"{node.module}.{alias.name}" for alias in node.names))
        elif isinstance(node, ast.Attribute):
            owner = getattr(node.value, "id", "")
            is_of_library = owner in sys.stdlib_module_names
            if node.attr in TRAP_ATTRIBUTES or (is_of_library and is_unportable(ast.unparse(node))):
                found.append(ast.unparse(node))
        elif isinstance(node, ast.keyword) and node.arg in TRAP_KEYWORDS:
            found.append(node.arg)
    return found


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("import fcntl", "fcntl"),
        ("import msvcrt", "msvcrt"),
        ("from resource import getrlimit", "resource.getrlimit"),
        ("def f(): os.pread(1, 2, 3)", "os.pread"),
        ("os.posix_fallocate", "os.posix_fallocate"),
        ("signal.SIGHUP", "signal.SIGHUP"),
        ("socket.AF_UNIX", "socket.AF_UNIX"),
        ("loop.add_signal_handler(1, stop)", "loop.add_signal_handler"),
        ("Popen(command, pass_fds=[3])", "pass_fds"),
        ("sys.platform == 'win32'", "sys.platform"),
    ],
)
def test_the_check_finds(text, expected):
    assert unportable(f"import os, signal\nos.getpid(), signal.SIGINT\n{text}") == [expected]


def test_only_util_system_knows_the_system():
    found = {}
    for path in SOURCE.rglob("*.py"):
        name = path.relative_to(SOURCE).as_posix()
        is_generated = re.search(r"_pb2(_grpc)?\.py$", name)
        if path.parent != SYSTEM and not is_generated:
            found[name] = unportable(path.read_bytes(), only_at_import=name.startswith(NOT_FOR_WINDOWS))
    assert len(found) > 500
    assert {name: uses for name, uses in found.items() if uses} == IN_A_BOT


def interface(path):
    """The public names of a module, and the parameters of its functions."""
    names = {}
    for statement in ast.parse(path.read_bytes()).body:
        if isinstance(statement, ast.FunctionDef):
            names[statement.name] = ast.unparse(statement.args)
        elif isinstance(statement, ast.AnnAssign):
            names[statement.target.id] = ast.unparse(statement.annotation)
    return {name: form for name, form in names.items() if not name.startswith("_")}


def test_both_systems_offer_the_same():
    assert "try_lock" in interface(SYSTEM / "posix.py")
    assert interface(SYSTEM / "windows.py") == interface(SYSTEM / "posix.py")
