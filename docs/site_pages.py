"""Write the pages of this repository as the source of the documentation site.

python -m docs.site_pages DIRECTORY

The README is the first page. Each section of docs/README.md is a part of the site's table of contents.
"""

import posixpath
import re
import shutil
import sys
from collections.abc import Callable, Iterable
from functools import cache
from os.path import normpath
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]
DECISIONS = ROOT / "docs/internals/adr"
#: The place of docs/README.md.
MAP = "manual.md"
LINK = re.compile(r"\]\((?P<page>[^)#:\s]+)(?P<anchor>#[^)\s]*|)\)")
CODE_BLOCK = re.compile(r"(^```.*?^```)", re.DOTALL | re.MULTILINE)


def written_places() -> dict[Path, str]:
    """Where each page of the repository is in the site."""
    return {
        ROOT / "README.md": "index.md",
        ROOT / "CHANGELOG.md": "changelog.md",
        ROOT / "CONTRIBUTING.md": "contributing.md",
        ROOT / "SECURITY.md": "security-policy.md",
        **{path: path.relative_to(ROOT / "docs").as_posix() for path in sorted(ROOT.glob("docs/**/*.md"))},
        ROOT / "docs/README.md": MAP,
        ROOT / "benchmarks/README.md": "internals/benchmarks.md",
        **{path: f"appendix/{path.name}" for path in sorted(ROOT.glob("tests/exchange/examples/*.md"))},
    }


@cache
def link_places() -> dict[Path, str]:
    """The page of the site to which a link to each of these paths leads."""
    return {**written_places(), DECISIONS: "internals/adr/index.md"}


def with_site_links(text: str, base: Path, place: str, directory: Path) -> str:
    """The text of the page at ``place``, whose links start at ``base``.

    Files that are not pages are copied into ``directory``, so that readers can download them.
    """
    places = link_places()

    def moved(link: re.Match[str]) -> str:
        target = Path(normpath(base / link[1]))
        if target in places:
            linked = places[target]
        elif target.is_dir():
            return f"] (`{target.relative_to(ROOT).as_posix()}`)"
        else:
            linked = f"files/{target.relative_to(ROOT).as_posix()}"
            (directory / linked).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(target, directory / linked)
        return f"]({posixpath.relpath(linked, posixpath.dirname(place) or '.')}{link['anchor']})"

    return replace_links(text, moved)


def replace_links(text: str, replace: Callable[[re.Match[str]], str]) -> str:
    """Blocks of code stay as they are, because ``class Order[Value](Struct)`` looks like a link."""
    pieces = CODE_BLOCK.split(text)
    pieces[::2] = [LINK.sub(replace, prose) for prose in pieces[::2]]
    return "".join(pieces)


def parts(manual: str, places: Iterable[str]) -> dict[str, list[str]]:
    """The pages of each part of the site.  A page that the map does not list joins the part of its folder."""
    unplaced = [place for place in places if place not in ("index.md", MAP)]
    found: dict[str, list[str]] = {}
    for title, text in re.findall(r"^## (.*?)\n(.*?)(?=^##|\Z)", manual, re.DOTALL | re.MULTILINE):
        for link, _ in LINK.findall(text):
            if link in unplaced:
                unplaced.remove(link)
                found.setdefault(title, []).append(link)
    for place in unplaced:
        if place.count("/") == 1:  # decisions and Python modules have their own tables of contents
            found.setdefault(posixpath.dirname(place).title(), []).append(place)
    return found


def toctree(pages: Iterable[str], *options: str) -> str:
    """A table of contents for Sphinx."""
    return "\n".join(["", "```{toctree}", *options, "", *pages, "```", ""])


def main(directory: Path) -> None:
    """Replace the directory by the pages of the site."""
    shutil.rmtree(directory, ignore_errors=True)
    texts = {"internals/adr/index.md": "# Design decisions\n" + toctree(["*"], ":glob:")}
    for page, place in written_places().items():
        texts[place] = with_site_links(page.read_text(encoding="utf-8"), page.parent, place, directory)
    texts["generated/python.md"] += toctree(["python/*"], ":hidden:", ":glob:")
    texts["index.md"] += toctree([MAP], ":hidden:")
    for title, pages in parts(texts[MAP], texts).items():
        texts["index.md"] += toctree(pages, ":hidden:", f':caption: "{title}"')
    for place, text in texts.items():
        (directory / place).parent.mkdir(parents=True, exist_ok=True)
        (directory / place).write_text(text, encoding="utf-8")


if __name__ == "__main__":
    main(Path(sys.argv[1]))
