"""What the pages about orders, auctions and risk show is what happens."""

from __future__ import annotations

import re
from pathlib import Path

import pytest
from implementations import every_build
from worked_examples import Market, examples

DOCS = Path(__file__).resolve().parents[2] / "docs/reference"
PAGES = {name: (DOCS / f"{name}.md").read_text() for name in ("orders", "auctions", "risk")}
EXAMPLES = [example for page in PAGES.values() for example in examples(page)]


@pytest.mark.parametrize("example", EXAMPLES, ids=lambda example: example.title)
@every_build
def test_a_worked_example(build, example):
    assert Market(build()).play(example) == example.lines


def test_there_are_many_examples_and_each_has_its_own_title():
    assert len({example.title for example in EXAMPLES}) == len(EXAMPLES) >= 120


def test_most_examples_name_a_document_that_the_page_lists():
    documents = re.findall(r"^\| ([^|]+) \|", PAGES["orders"].partition("## Sources")[2], re.MULTILINE)[2:]
    sources = [example.source for example in EXAMPLES if example.source]
    assert [source for source in sources if not source.startswith(tuple(documents))] == []
    assert {document for document in documents if not any(source.startswith(document) for source in sources)} == set()
    assert len(sources) > len(EXAMPLES) / 2
