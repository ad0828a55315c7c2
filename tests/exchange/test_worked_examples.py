"""What the pages about orders, auctions and risk show is what happens.

The manual has up to three examples of a rule.  Further cases belong in ``examples/``, under the same heading.
"""

import re
from pathlib import Path

import pytest
from implementations import every_build
from worked_examples import Market, examples

ROOT = Path(__file__).resolve().parents[2]
MANUAL = ROOT / "docs/reference"
APPENDIX = ROOT / "tests/exchange/examples"
NAMES = ("orders.md", "auctions.md", "risk.md")
PAGES = [directory / name for directory in (MANUAL, APPENDIX) for name in NAMES]
EXAMPLES = [example for page in PAGES for example in examples(page.read_text())]


@pytest.mark.parametrize("example", EXAMPLES, ids=lambda example: example.title)
@every_build
def test_a_worked_example(build, example):
    assert Market(build()).play(example) == example.lines


def test_each_example_has_its_own_title():
    assert len({example.title for example in EXAMPLES}) == len(EXAMPLES)


@pytest.mark.parametrize("page", PAGES, ids=lambda page: f"{page.parent.name}/{page.name}")
def test_no_example_is_skipped_for_a_mistake_in_its_form(page):
    text = page.read_text()
    shown = re.findall(r"^(\S.*)\n +(?:book|command|reports) ", text, re.MULTILINE)
    assert shown
    assert [example.title for example in examples(text)] == shown


def headings(page):
    """Those below the title."""
    return re.findall(r"^##+ .*", page.read_text(), re.MULTILINE)


@pytest.mark.parametrize("name", NAMES)
def test_further_examples_stand_under_the_headings_of_their_rules(name):
    further = headings(APPENDIX / name)
    assert further == [heading for heading in headings(MANUAL / name) if heading in further]


def test_most_examples_name_a_listed_document():
    table = (APPENDIX / "sources.md").read_text()
    documents = re.findall(r"^\| ([^|]+) \|", table, re.MULTILINE)[2:]
    sources = [example.source for example in EXAMPLES if example.source]
    assert [source for source in sources if not source.startswith(tuple(documents))] == []
    assert {document for document in documents if not any(source.startswith(document) for source in sources)} == set()
    assert len(sources) > len(EXAMPLES) / 2
