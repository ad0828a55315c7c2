"""Levels up to the minimum are only replayed, so code that serves clients knows nothing of them."""

import ast
from pathlib import Path

import pytest

from matchengine.exchange import levels as machine_levels
from matchengine.replication.contracts import levels as library_levels

PACKAGE = Path(__file__).resolve().parents[2] / "src" / "matchengine"
#: The code that replays logs, or reads stored data.
REPLAYING = (
    "exchange/",
    "replication/backends/stored_classes.py",
    "replication/contracts/levels.py",
    "replication/machines/",
    "replication/sessions/",
    "store/machine.py",
    "tools/audit/",
    "venue/exchange_machine.py",
    "venue/journal/",
    "venue/journal_keeper.py",
)
GENERATED = ("v1/", "wire/")
LEVEL_NAMES = {"level", "library_level"}
LEVEL_FIELDS = {"library", "machine"}


def old_features(module, minimum):
    numbers = {name: value for name, value in vars(module).items() if name.isupper() and isinstance(value, int)}
    bounds = ("MIN_", "NEWEST_", "_")
    return {name for name, level in numbers.items() if level <= minimum and not name.startswith(bounds)}


OLD_FEATURES = {
    machine_levels.__name__: old_features(machine_levels, machine_levels.MIN_LEVEL),
    library_levels.__name__: old_features(library_levels, library_levels.MIN_LIBRARY_LEVEL),
}


def is_level(node):
    if isinstance(node, ast.Call):
        return ast.unparse(node.func) == "level_of"
    if not isinstance(node, ast.Attribute):
        return False
    is_of_levels = node.attr in LEVEL_FIELDS and ast.unparse(node.value).endswith("levels")
    return is_of_levels or node.attr in LEVEL_NAMES


def is_number(node):
    return isinstance(node, ast.Constant) and isinstance(node.value, int)


def knows_old_level(node):
    match node:
        case ast.ImportFrom(module=module, names=names):
            return not OLD_FEATURES.get(module, set()).isdisjoint(name.name for name in names)
        case ast.Attribute(value=ast.Name(id="levels"), attr=name):
            return any(name in features for features in OLD_FEATURES.values())
        case ast.Compare(left=left, comparators=others):
            return any(map(is_level, [left, *others])) and any(map(is_number, [left, *others]))
        case ast.Call(func=ast.Name(id="require_level"), keywords=keywords):
            return any(is_number(keyword.value) for keyword in keywords)
    return False


def lines_with_old_levels(source):
    return [node.lineno for node in ast.walk(ast.parse(source)) if knows_old_level(node)]


def test_only_replaying_code_knows_a_level_up_to_the_minimum():
    sources = {path.relative_to(PACKAGE).as_posix(): path for path in PACKAGE.rglob("*.py")}
    found = [
        f"{name}:{line}"
        for name, path in sorted(sources.items())
        if not name.startswith(REPLAYING + GENERATED) and "level" in (text := path.read_text(encoding="utf-8"))
        for line in lines_with_old_levels(text)
    ]
    assert found == []


@pytest.mark.parametrize(
    "source",
    [
        "from matchengine.exchange.levels import NEWEST_LEVEL, SPENT_FUNDS",
        "from matchengine.replication.contracts.levels import DEADLINES",
        "needed = levels.FUTURES",
        "status.active_levels.library > 0",
        "1 < entry.level",
        "level_of(node) >= 7",
        "require_level(node, 'feeds', machine=1)",
    ],
)
def test_an_old_level_is_found(source):
    assert lines_with_old_levels(source) == [1]
