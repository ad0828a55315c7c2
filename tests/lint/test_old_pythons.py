"""The files that run in somebody else's Python work in the version that ``pyproject.toml`` names for them."""

import ast
import re
import subprocess
import sys
import tomllib
from collections.abc import Iterator
from pathlib import Path

import pytest

type Version = tuple[int, int]

ROOT = Path(__file__).resolve().parents[2]
SETTINGS = tomllib.loads((ROOT / "pyproject.toml").read_text(encoding="utf-8"))
TARGETS = SETTINGS["tool"]["ruff"]["per-file-target-version"]
BOT_TESTING = ROOT / "src" / "matchengine" / "bot_testing"
#: The name of ``bot_start.inside`` in a bot's process.
INSIDE = "matchengine_inside"
#: The directories from which an absolute import can take one of our files, apart from the importer's own.
IMPORT_ROOTS = [ROOT / each for each in SETTINGS["tool"]["pytest"]["ini_options"]["pythonpath"]]
FIRST_WITH_UNIONS = (3, 10)


def files_of(pattern: str) -> list[Path]:
    """Unlike ``Path.glob``, ruff takes alternatives in braces."""
    if braces := re.search(r"\{(.*?)\}", pattern):
        return [path for each in braces[1].split(",") for path in files_of(pattern.replace(braces[0], each, 1))]
    return sorted(path for path in ROOT.glob(pattern) if path.suffix == ".py")


OLD_FILES = {path: (3, int(target[3:])) for pattern, target in TARGETS.items() for path in files_of(pattern)}


# --- syntax ------------------------------------------------------------------------------


def newer_syntax(source: str, version: Version) -> str:
    """ruff's complaints.  ``ast.parse`` accepts newer f-strings and more, whatever version it is asked for."""
    options = ["--isolated", "--no-cache", "--select=F821", "--quiet", f"--target-version=py3{version[1]}"]
    command = [sys.executable, "-m", "ruff", "check", *options, "-"]
    check = subprocess.run(command, input=source, capture_output=True, encoding="utf-8", check=False)
    return check.stdout + check.stderr


# --- annotations -------------------------------------------------------------------------


def annotations_in(tree: ast.Module) -> Iterator[ast.expr]:
    for node in ast.walk(tree):
        for field in ("annotation", "returns"):
            if annotation := getattr(node, field, None):
                yield annotation


def defers_annotations(tree: ast.Module) -> bool:
    futures = [node for node in tree.body if isinstance(node, ast.ImportFrom) and node.module == "__future__"]
    return any(name.name == "annotations" for node in futures for name in node.names)


def unions_with_none(tree: ast.Module) -> Iterator[ast.expr]:
    """Outside annotations only ``None`` shows that the operands of ``|`` are types."""
    deferred = {node for annotation in annotations_in(tree) for node in ast.walk(annotation)}
    for node in ast.walk(tree):
        is_union = isinstance(node, ast.BinOp) and isinstance(node.op, ast.BitOr)
        if is_union and node not in deferred and "None" in (ast.unparse(node.left), ast.unparse(node.right)):
            yield node


def evaluated_types(source: str, version: Version) -> list[int]:
    """The lines of types that this version evaluates, and may refuse: unions, later names, classes without ``[]``."""
    tree = ast.parse(source)
    found = []
    if not defers_annotations(tree):
        found += [each for each in annotations_in(tree) if not isinstance(each, ast.Constant)]
    if version < FIRST_WITH_UNIONS:
        found += unions_with_none(tree)
    return sorted({node.lineno for node in found})


# --- imports -----------------------------------------------------------------------------


def imported_names(tree: ast.Module) -> Iterator[tuple[int, str]]:
    """The number of leading dots and the name of each module that may be imported."""
    for node in ast.walk(tree):
        match node:
            case ast.Import():
                yield from ((0, each.name) for each in node.names)
            case ast.ImportFrom():
                yield from ((node.level, f"{node.module or ''}.{each.name}".lstrip(".")) for each in node.names)
            case ast.Call(func=ast.Name("import_module") | ast.Attribute(attr="import_module")):
                if isinstance(name := node.args[0], ast.Constant):
                    yield 0, name.value


def files_along(directory: Path, parts: list[str]) -> Iterator[Path]:
    """The files that Python runs to import a name from this directory."""
    for part in parts:
        directory /= part
        yield from (each for each in (directory / "__init__.py", directory.with_suffix(".py")) if each.is_file())


def own_imports(source: str, path: Path) -> set[Path]:
    found = set()
    is_script = not path.with_name("__init__.py").exists()
    for level, name in imported_names(ast.parse(source)):
        parts = name.split(".")
        if level:
            found.update(files_along(path.parents[level - 1], parts))
        elif parts[0] == INSIDE:
            found.update(files_along(BOT_TESTING / "bot_start" / "inside", parts[1:]))
        elif parts[0] not in sys.stdlib_module_names:
            for root in [path.parent, *IMPORT_ROOTS] if is_script else IMPORT_ROOTS:
                found.update(files_along(root, parts))
    return found


def newer_imports(source: str, path: Path, version: Version) -> list[Path]:
    return sorted(each for each in own_imports(source, path) if each not in OLD_FILES or OLD_FILES[each] > version)


# --- the tests ---------------------------------------------------------------------------


@pytest.mark.parametrize("pattern", TARGETS)
def test_each_pattern_names_files(pattern: str) -> None:
    assert files_of(pattern)


def test_all_that_runs_inside_a_bot_is_listed_for_the_oldest_python() -> None:
    assert {OLD_FILES.get(path) for path in BOT_TESTING.glob("**/inside/**/*.py")} == {(3, 9)}


@pytest.mark.parametrize("path", OLD_FILES, ids=lambda path: path.relative_to(ROOT).as_posix())
def test_a_file_suits_its_python(path: Path) -> None:
    source = path.read_text(encoding="utf-8")
    version = OLD_FILES[path]
    assert not newer_syntax(source, version)
    assert not evaluated_types(source, version), "add `from __future__ import annotations`, or quote an alias"
    assert not newer_imports(source, path, version)


@pytest.mark.parametrize(
    "source",
    [
        "try: pass\nexcept OSError, ValueError: pass",
        "match 1:\n    case 1: pass",
        "type Name = str",
        "def first[T](each): pass",
        'f"{"nested"}"',
        't"template"',
        "ExceptionGroup",
    ],
)
def test_newer_syntax_is_found(source: str) -> None:
    assert newer_syntax(source, (3, 9))


@pytest.mark.parametrize(
    ("source", "lines"),
    [
        ("def read(size: int | str): pass", [1]),
        ("class Node:\n    def next(self) -> Node: pass", [2]),
        ("from __future__ import annotations\nsize: int | None\nSize = int | None", [3]),
    ],
)
def test_evaluated_types_are_found(source: str, lines: list[int]) -> None:
    assert evaluated_types(source, (3, 9)) == lines


@pytest.mark.parametrize(
    ("source", "importer"),
    [
        ("import matchengine.errors", BOT_TESTING / "backtest" / "inside" / "link.py"),
        ("from ..figures import MIN_DAYS", BOT_TESTING / "backtest" / "inside" / "link.py"),
        ("from .. import figures", BOT_TESTING / "backtest" / "inside" / "link.py"),
        ("import_module('matchengine')", BOT_TESTING / "backtest" / "inside" / "link.py"),
        ("import careful_bot", ROOT / "examples" / "trend_bot.py"),
        ("import cues", ROOT / "tests" / "bots" / "nautilus_bot.py"),
    ],
)
def test_imports_of_newer_files_are_found(source: str, importer: Path) -> None:
    assert newer_imports(source, importer, (3, 9))
