"""The flags of an order's attributes are compared under a mask, so that a new flag leaves the others their meaning."""

import re
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[2]
#: The names that the source gives to attributes.
FLAGS = r"\b(given|others|sent|attributes|attributes_of\(\w+\))\.flags"
WHOLE_FIELD = re.compile(rf"{FLAGS} (==|!=|<|>|in |not in )|(==|!=|\b(not|if|and)) [\w.]*{FLAGS}(?! &)")


def test_no_source_compares_the_whole_field():
    found = [
        f"{path.relative_to(ROOT)}:{number}"
        for suffix in ("py", "pyx", "pxd")
        for path in (ROOT / "src").rglob(f"*.{suffix}")
        for number, line in enumerate(path.read_text(encoding="utf-8").splitlines(), 1)
        if ".flags" in line and WHOLE_FIELD.search(line)
    ]
    assert found == []


@pytest.mark.parametrize(
    "line",
    [
        "return given.flags in (0, BY_AMOUNT)",
        "if state.attributes.flags == TAKE_PROFIT:",
        "return kind != triggers.attributes_of(order).flags",
        "if not given.flags:",
    ],
)
def test_a_comparison_of_the_whole_field_is_found(line):
    assert WHOLE_FIELD.search(line)
