"""Every lock between threads comes from ``util.locks``, so that Ctrl-C cannot leave it held."""

import ast
from pathlib import Path

import pytest

SOURCES = Path(__file__).resolve().parents[2] / "src"
MODULES = {"threading", "_thread"}
BARE_LOCKS = {"Lock", "RLock", "allocate_lock", "Condition", "Semaphore", "BoundedSemaphore", "Barrier"}


def is_bare_lock(node: ast.AST) -> bool:
    match node:
        case ast.Attribute(value=ast.Name(id=module), attr=name):
            return module in MODULES and name in BARE_LOCKS
        case ast.ImportFrom(module=module, names=names):
            return module in MODULES and any(each.name in BARE_LOCKS for each in names)
    return False


def lines_with_bare_locks(source: str) -> list[int]:
    return [node.lineno for node in ast.walk(ast.parse(source)) if is_bare_lock(node)]


def test_only_a_safe_lock_holds_a_bare_one() -> None:
    found = set()
    for path in SOURCES.rglob("*.py"):
        source = path.read_text(encoding="utf-8")
        # The code inside a tested bot imports nothing from this package.
        if "inside" in path.relative_to(SOURCES).parts:
            continue
        if any(module in source for module in MODULES) and lines_with_bare_locks(source):
            found.add(path.relative_to(SOURCES).as_posix())
    # The book's compiled calls take its bare lock, and its Python takes a SafeLock around the same one.
    assert found == {"matchengine/util/locks.py", "matchengine/book/core.py"}


@pytest.mark.parametrize("line", ["lock = threading.Lock()", "from threading import RLock", "_thread.allocate_lock()"])
def test_a_bare_lock_is_found(line: str) -> None:
    assert lines_with_bare_locks(line) == [1]
