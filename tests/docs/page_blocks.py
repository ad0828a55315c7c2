"""The code blocks of README and docs, and whether they are run."""

import re
from dataclasses import dataclass, replace
from pathlib import Path
from textwrap import dedent

ROOT = Path(__file__).resolve().parents[2]
GENERATED_PAGES = sorted(ROOT.glob("docs/generated/**/*.md"))
#: The pages that are written by hand.
PAGES = [
    *sorted(ROOT.glob("*.md")),
    *sorted({*ROOT.glob("docs/**/*.md")} - {*GENERATED_PAGES}),
    ROOT / "benchmarks/README.md",
]
BLOCK = re.compile(
    r"(?:^ *<!-- (?P<mark>[^>]*) -->\n)?"
    r"^(?P<margin> *)```(?P<language>\w*)\n(?P<text>.*?)^(?P=margin)```\n"
    r"(?:\n(?P=margin)```(?P<kind>(?:text)?)\n(?P<output>.*?)^(?P=margin)```\n)?",
    re.DOTALL | re.MULTILINE,
)


@dataclass(frozen=True)
class Block:
    """A fenced block, and what it prints: the block directly below it, if that is ``text`` or has no language.

    Without a language it is an example, in which figures may be others.

    ``mark`` is the comment in the line above it: ``run by FILE``, ``quoted from FILE`` or ``drawing``.
    """

    page: str
    line: int
    language: str
    text: str
    output: str
    is_example: bool
    mark: str

    def changed(self, changes: dict[str, str]) -> Block:
        """The block with other words in the place of some that it has, such as a shorter time."""
        text = self.text
        for shown, real in changes.items():
            assert shown in text, f"{self.page}:{self.line} does not have {shown!r}"
            text = text.replace(shown, real)
        return replace(self, text=text)


def blocks_of(page: Path) -> list[Block]:
    """The blocks of a page in their order."""
    source = page.read_text()
    return [
        Block(
            str(page.relative_to(ROOT)),
            source.count("\n", 0, found.start("language")) + 1,
            found["language"],
            dedent(found["text"]),
            dedent(found["output"] or ""),
            found["kind"] == "",
            " ".join((found["mark"] or "").split()),
        )
        for found in BLOCK.finditer(source)
    ]


def run_by(test_file: str, page: str) -> list[Block]:
    """The blocks of a page whose mark names this file of tests."""
    mark = f"run by {Path(test_file).resolve().relative_to(ROOT)}"
    found = [block for block in blocks_of(ROOT / page) if block.mark == mark]
    assert found, f"{page} has no block that is {mark}"
    return found
