"""Write the pages of the documentation site: those of this repository, and references that are made from the program.

python docs/site_pages.py DIRECTORY

The README is the first page. Each row of its tables below "Documentation" is a part of the site's table of contents.
"""

from __future__ import annotations

import posixpath
import re
import shutil
import sys
from collections.abc import Iterable
from os.path import normpath
from pathlib import Path

from reference_pages import GENERATED

ROOT = Path(__file__).resolve().parents[1]
DECISIONS = ROOT / "docs/internals/adr"
LINK = re.compile(r"\]\(([^)#:\s]+)(#[^)\s]*)?\)")


def written_places() -> dict[Path, str]:
    """Where each page of the repository is in the site."""
    return {
        ROOT / "README.md": "index.md",
        ROOT / "CHANGELOG.md": "changelog.md",
        ROOT / "CONTRIBUTING.md": "contributing.md",
        ROOT / "SECURITY.md": "security-policy.md",
        **{path: path.relative_to(ROOT / "docs").as_posix() for path in sorted(ROOT.glob("docs/**/*.md"))},
        ROOT / "benchmarks/README.md": "internals/benchmarks.md",
        **{path: f"appendix/{path.name}" for path in sorted(ROOT.glob("tests/exchange/examples/*.md"))},
    }


def link_places() -> dict[Path, str]:
    """The page of the site to which a link to each of these paths leads."""
    generated = {source: page.place for source, page in GENERATED.items()}
    return {**written_places(), **generated, DECISIONS: "internals/adr/index.md"}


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
        return f"]({posixpath.relpath(linked, posixpath.dirname(place) or '.')}{link[2] or ''})"

    return LINK.sub(moved, text)


def parts(index: str, places: Iterable[str]) -> dict[str, list[str]]:
    """The pages of each part of the site.  A page that the README does not list joins the part of its folder."""
    _, _, lists = index.partition("\n## Documentation\n")
    unplaced = [place for place in places if place != "index.md"]
    found: dict[str, list[str]] = {}
    for title, text in re.findall(r"^### (.*?)\n(.*?)(?=^##|\Z)", lists, re.DOTALL | re.MULTILINE):
        for topic, links in re.findall(r"^\| (.*?) \| (.*) \|$", text, re.MULTILINE):
            for link, _ in LINK.findall(links):
                if link in unplaced:
                    unplaced.remove(link)
                    found.setdefault(f"{title}: {topic}", []).append(link)
    for place in unplaced:
        if place.count("/") == 1:  # the decisions have their own table of contents
            found.setdefault(posixpath.dirname(place).title(), []).append(place)
    return found


def main(directory: Path) -> None:
    """Replace the directory by the pages of the site."""
    shutil.rmtree(directory, ignore_errors=True)
    texts = {"internals/adr/index.md": "# Design decisions\n\n```{toctree}\n:glob:\n\n*\n```\n"}
    for page, place in written_places().items():
        texts[place] = with_site_links(page.read_text(encoding="utf-8"), page.parent, place, directory)
    for place, make in GENERATED.values():
        texts[place] = with_site_links(make(), ROOT, place, directory)
    for title, pages in parts(texts["index.md"], texts).items():
        texts["index.md"] += "\n".join(["", "```{toctree}", ":hidden:", f':caption: "{title}"', "", *pages, "```", ""])
    for place, text in texts.items():
        (directory / place).parent.mkdir(parents=True, exist_ok=True)
        (directory / place).write_text(text, encoding="utf-8")


if __name__ == "__main__":
    main(Path(sys.argv[1]))
