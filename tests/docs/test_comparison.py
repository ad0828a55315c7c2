"""The tests behind the table of features exist."""

import re
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]


def rows(page, heading):
    """The cells of the first table behind a heading."""
    text = (ROOT / page).read_text()
    table = re.search(r"^\|.*?(?=^[^|])", text[text.index(heading) :], re.DOTALL | re.MULTILINE)[0]
    return [[cell.strip() for cell in line.split("|")[1:-1]] for line in table.splitlines()[2:]]


def exists(test):
    """Whether a worked example has this title, or a file this test."""
    where, _, name = test.partition(": ")
    if where == "example":
        return any(f"\n{name}\n  " in page.read_text() for page in ROOT.glob("docs/*.md"))
    return re.search(rf"^(async )?def {name}\(", (ROOT / where).read_text(), re.MULTILINE) is not None


def test_each_feature_of_ours_has_a_test():
    ours = [feature for feature, cell, *_ in rows("docs/comparison.md", "## Features") if cell == "●"]
    tests = dict(rows("docs/comparison.md", "## Our tests"))
    assert list(tests) == ours
    assert [test for cell in tests.values() for test in cell.split("; ") if not exists(test)] == []
    assert not exists("example: A rule without an example")
