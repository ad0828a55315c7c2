"""Write the pages of the documentation site: those of this repository, and references that are made from the program.

python docs/site_pages.py DIRECTORY

The README is the first page. The lists below its heading "Documentation" are the parts of the site's table of contents.
"""

from __future__ import annotations

import os
import re
import shutil
import sys
from importlib import import_module
from pathlib import Path

from cyclopts import Argument

from matchengine.cli.main import app, import_commands
from matchengine.cli.node import PREFIX
from matchengine.util.printable import json_line

ROOT = Path(__file__).resolve().parents[1]
DECISIONS = ROOT / "docs/internals/adr"
LINK = re.compile(r"\]\(([^)#:\s]+)(#[^)\s]*)?\)")
#: What is public: see the head of ``matchengine/__init__.py``.
MODULES = (
    "matchengine",
    "matchengine.sync",
    "matchengine.store",
    "matchengine.client",
    "matchengine.data",
    "matchengine.exchange.codec",
    "matchengine.cluster.local",
    "matchengine.service",
    "matchengine.cli.serving",
    "matchengine.testing",
    "matchengine.testing.simulator",
)


def site_places() -> dict[Path, str]:
    """Where each page of the repository is in the site."""
    front = {ROOT / "README.md": "index.md"}
    others = {ROOT / name: name.lower() for name in ("CHANGELOG.md", "CONTRIBUTING.md")}
    docs = {path: str(path.relative_to(ROOT / "docs")) for path in sorted((ROOT / "docs").rglob("*.md"))}
    return {**front, **others, **docs, DECISIONS: "internals/adr/index.md"}


def page_text(page: Path, places: dict[Path, str], directory: Path) -> str:
    """The text of a page. Files that are not pages are copied, so that readers can download them."""
    here = os.path.dirname(places[page])

    def moved(link: re.Match[str]) -> str:
        target = Path(os.path.normpath(page.parent / link[1]))
        if target in places:
            place = places[target]
        elif target.is_dir():
            return f"] (`{target.relative_to(ROOT)}`)"
        else:
            place = f"files/{target.relative_to(ROOT)}"
            (directory / place).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(target, directory / place)
        return f"]({os.path.relpath(place, here)}{link[2] or ''})"

    return LINK.sub(moved, page.read_text(encoding="utf-8"))


def contents(readme: str) -> str:
    """The tables of contents of the site's parts: the pages that the README lists, and the generated ones."""
    _, _, lists = readme.partition("\n## Documentation\n")
    trees = []
    for title, text in re.findall(r"^### (.*?)\n(.*?)(?=^##|\Z)", lists, re.DOTALL | re.MULTILINE):
        linked = dict.fromkeys(link for link, _ in LINK.findall(text) if link.endswith(".md"))
        pages = [*linked, *GENERATED.get(title, ())]
        trees += ["", "```{toctree}", ":hidden:", f":caption: {title}", "", *pages, "```", ""]
    return "\n".join(trees)


def command_line() -> str:
    """Every command with its options, as its ``--help`` has them."""
    import_commands()
    text = app.generate_docs().replace("# matchengine\n", "# Command line\n", 1)
    # The site has its own table of contents beside the page.
    return re.sub(r"^## Table of Contents\n.*?(?=^\*\*)", "", text, flags=re.DOTALL | re.MULTILINE)


def configuration() -> str:
    """Every setting of a node: its key in a file, its variable, its values and its default."""
    arguments = app["node"].assemble_argument_collection(parse_docstring=True)
    rows = [row(argument) for argument in arguments if argument.name not in ("--config", "--print-config")]
    return CONFIGURATION + "\n".join(["| key | value | default | meaning |", "| --- | --- | --- | --- |", *rows, ""])


CONFIGURATION = f"""# Configuration of a node

Each option of `matchengine node` can also stand in the file that `--config` names, and in a variable of the
environment: `--data-dir DIR` is the key `data_dir` and the variable `{PREFIX}DATA_DIR`. Options take precedence over
variables, and variables over the file. `--print-config` prints the result.
[Deployment](guides/deployment.md#settings) has an example.

"""


def row(argument: Argument) -> str:
    """A line of the table of settings."""
    kinds = argument.get_choices() or (argument.hint.__name__,)
    values = " or ".join(VALUES.get(kind, f"`{kind}`") for kind in kinds)
    default = argument.field_info.default
    shown = "required" if argument.required else f"`{json_line(default)}`" if default not in (None, "") else ""
    key = argument.name.lstrip("-").replace("-", "_")
    return f"| `{key}` | {values} | {shown} | {help_of(argument)} |"


VALUES = {"str": "text", "Path": "path", "bool": "`true` or `false`", "int": "number"}


def help_of(argument: Argument) -> str:
    """One line of text."""
    return " ".join((argument.parameter.help or "").split())


def python_names() -> str:
    """The public names with their docstrings, which are in reStructuredText; each where it comes first."""
    parts = ["Python\n======"]
    shown: list[object] = []
    for module in map(import_module, MODULES):
        known = [name for name in module.__all__ if any(getattr(module, name) is earlier for earlier in shown)]
        shown += [getattr(module, name) for name in module.__all__]
        parts.append(f"{module.__name__}\n{'-' * len(module.__name__)}")
        parts.append(f".. automodule:: {module.__name__}\n   :members:\n   :exclude-members: {', '.join(known)}")
    return "\n\n".join([*parts, ""])


GENERATED = {
    "Reference": {"command-line.md": command_line, "configuration.md": configuration, "python.rst": python_names},
}


def main(directory: Path) -> None:
    """Replace the directory by the pages of the site."""
    shutil.rmtree(directory, ignore_errors=True)
    places = site_places()
    texts = {place: page_text(page, places, directory) for page, place in places.items() if page != DECISIONS}
    texts["internals/adr/index.md"] = "# Design decisions\n\n```{toctree}\n:glob:\n\n*\n```\n"
    texts["index.md"] += contents(texts["index.md"])
    for place, make in ((place, make) for pages in GENERATED.values() for place, make in pages.items()):
        texts[place] = make()
    for place, text in texts.items():
        (directory / place).parent.mkdir(parents=True, exist_ok=True)
        (directory / place).write_text(text, encoding="utf-8")


if __name__ == "__main__":
    main(Path(sys.argv[1]))
