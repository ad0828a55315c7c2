"""The texts of the program are in plain English, and its core explains itself: see docs/style.md."""

from __future__ import annotations

import ast
import io
import re
import tokenize
from collections.abc import Iterator
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[2]
PACKAGE = ROOT / "src" / "matchengine"
PAGES = [*ROOT.glob("*.md"), *ROOT.glob("docs/**/*.md"), *ROOT.glob("proto/**/*.proto"), *PACKAGE.glob("web/page/*.*s")]
PROGRAMS = [*ROOT.glob("examples/*.py"), *ROOT.glob("benchmarks/*.py")]
GO = [path for path in ROOT.glob("engines/**/*.go") if not path.name.endswith(".pb.go")]

#: Phrases that need a second reading.  "There is no X", "is no longer", "0 for no limit" and "stands for no" are fine.
AWKWARD = re.compile(
    r"""
    (?<!there\ )\b(?:is\ no\ (?!longer)|are\ no\ (?!longer|part\ of))
    | (?<!stands\ )(?<!\b0\ )(?<!\bnil\ )(?<!""\ )\bfor\ no\b
    | \bas\ no\b
    | \b(?:is|are)\ none\ of\b
    | \b(?:nobody|whoever|manieth)\b
    | \bin\ vain\b
    | \bone's\ own\b
    """,
    re.IGNORECASE | re.VERBOSE,
)
#: Comment lines in 100 lines of code; the numbers may only rise.
LEAST_COMMENTS = {"raft": 7.7, "exchange": 6.0}


def sources() -> list[Path]:
    """Files of the package that people write."""
    return [path for path in sorted(PACKAGE.rglob("*.py")) if not path.name.endswith(("_pb2.py", "_pb2_grpc.py"))]


def package_of(path: Path) -> str:
    return path.relative_to(PACKAGE).parts[0].removesuffix(".py")


def comments(path: Path) -> Iterator[str]:
    tokens = tokenize.generate_tokens(io.StringIO(path.read_text()).readline)
    return (token.string for token in tokens if token.type == tokenize.COMMENT)


def texts(path: Path) -> Iterator[str]:
    """Comments, docstrings and all other string literals, each on one line."""
    yield from comments(path)
    for node in ast.walk(ast.parse(path.read_text())):
        if isinstance(node, ast.Constant) and isinstance(node.value, str):
            yield " ".join(node.value.split())


def test_texts_are_plain() -> None:
    assert [
        (path.name, match.group(), text)
        for path in [*sources(), *PROGRAMS]
        for text in texts(path)
        for match in AWKWARD.finditer(text)
    ] == []


@pytest.mark.parametrize("page", PAGES, ids=lambda page: page.name)
def test_pages_are_plain(page: Path) -> None:
    # Examples in fenced blocks are read as well; code within a line is not.
    lines = [line for line in page.read_text().splitlines() if not line.startswith("```")]
    text = re.sub(r"`[^`]*`", "", " ".join(" ".join(lines).split()))
    assert [match.group() for match in AWKWARD.finditer(text)] == []


def test_go_files_are_plain() -> None:
    # Without the marks of comments, so that a phrase is found across two lines.
    found = {path.name: AWKWARD.findall(" ".join(path.read_text().replace("//", " ").split())) for path in GO}
    assert found
    assert {name: phrases for name, phrases in found.items() if phrases} == {}


@pytest.mark.parametrize(
    ("text", "is_awkward"),
    [
        ("'x' is no number", True),
        ("2 is none of 0, 1, 3", True),
        ("waited 5 s in vain", True),
        ("Whoever reads this", True),
        ("brackets are no markup", True),
        ("bytes that are no command", True),
        ("TypeError for no query", True),
        ("it counts as no vote", True),
        ("there is no leader", False),
        ("the node is no longer a member", False),
        ("there are no trades", False),
        ("the sessions are no longer open", False),
        ("0 for no limit", False),
        ("slot 0 stands for no order", False),
        ("2 is not one of 0, 1, 3", False),
    ],
)
def test_the_pattern_knows_plain_from_awkward(text: str, is_awkward: bool) -> None:
    assert bool(AWKWARD.search(text)) is is_awkward


def is_prose(comment: str) -> bool:
    """Neither a ruler nor an instruction to a tool."""
    return not comment.startswith(("# ---", "# noqa", "# type:", "# pragma"))


@pytest.mark.parametrize(("package", "least"), LEAST_COMMENTS.items())
def test_the_core_is_commented(package: str, least: float) -> None:
    paths = [path for path in sources() if package_of(path) == package]
    lines = sum(len(path.read_text().splitlines()) for path in paths)
    prose = sum(is_prose(comment) for path in paths for comment in comments(path))
    assert 100 * prose / lines >= least
