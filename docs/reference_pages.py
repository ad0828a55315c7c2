"""Write the pages of the manual that are made from what the program declares: ``make reference`` does this.

python -m docs.reference_pages DIRECTORY

Rules of this file.  The pages are committed, so they must not depend on the computer or on the version of Python.
Their links start at the root of the repository, until a page is written.
"""

import ast
import inspect
import posixpath
import re
import shutil
import sys
from collections.abc import Iterable, Iterator, Sequence
from functools import cache
from pathlib import Path
from typing import NamedTuple

from cyclopts import Argument

from docs import python_pages, site_pages
from matchengine.cli.main import app, import_commands
from matchengine.cli.node import PREFIX
from matchengine.exchange.types import Reason
from matchengine.export import monitor
from matchengine.up.venue_file import keys
from matchengine.util.printable import json_line

PACKAGE = Path(__file__).resolve().parents[1] / "src/matchengine"


def table(header: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    """A table in Markdown."""
    lines = [header, ["---"] * len(header), *rows]
    return "".join(f"| {' | '.join(cells)} |\n" for cells in lines)


# --- commands --------------------------------------------------------------------------------


class OptionGroup(NamedTuple):
    """Options that many commands share, and a command that has them in their usual form."""

    options: tuple[str, ...]
    command: str


OPTION_GROUPS = {
    "Connection": OptionGroup(("--addresses", "--tls"), "cancel"),
    "Account": OptionGroup(("--account",), "cancel"),
    "Period": OptionGroup(("--from", "--to"), "movements"),
    "Venue": OptionGroup(("--file",), "test halt"),
    "JSON": OptionGroup(("--json",), "cancel"),
    "CSV": OptionGroup(("--csv",), "movements"),
}
COMMON_OPTIONS = """## Common options

Each command names the groups that it takes. If an option has another meaning or default there, the command lists it.

"""


def command_line() -> str:
    """Every command with its options.  Those that many commands share are listed once."""
    introduction, *sections = re.split(r"^(?=#+ matchengine )", help_texts(), flags=re.MULTILINE)
    groups = {name: usual_entries(group, sections) for name, group in OPTION_GROUPS.items()}
    listed = [f"### {name}\n\n{''.join(entries)}\n" for name, entries in groups.items()]
    return "".join([introduction, COMMON_OPTIONS, *listed, *(with_groups(section, groups) for section in sections)])


def option_entries(section: str) -> dict[str, str]:
    """The list item of each option in a command's section, by the option's first name."""
    entries = re.finditer(r"^\* `(--[\w-]+).*\n(?: +.*\n)*", section, re.MULTILINE)
    return {entry[1]: entry[0] for entry in entries}


def usual_entries(group: OptionGroup, sections: Iterable[str]) -> list[str]:
    """The list items of a group's options."""
    (section,) = (each for each in sections if each.lstrip("# ").startswith(f"matchengine {group.command}\n"))
    return [option_entries(section)[option] for option in group.options]


def with_groups(section: str, groups: dict[str, list[str]]) -> str:
    """A command's section, with a link in place of each group whose list items it has word for word."""
    own = set(option_entries(section).values())
    taken = [name for name, entries in groups.items() if own.issuperset(entries)]
    if not taken:
        return section
    for name in taken:
        for entry in groups[name]:
            section = section.replace(entry, "")
    without_empty_list = section.rstrip().removesuffix("**Parameters**:").rstrip()
    links = ", ".join(f"[{name}](#{name.lower()})" for name in taken)
    return f"{without_empty_list}\n\n**Common options**: {links}\n\n"


def help_texts() -> str:
    """Every command with all its options, as its ``--help`` has them."""
    import_commands()
    text = app.generate_docs().replace("# matchengine\n", "# Command line\n", 1)
    # Unlike --help, cyclopts does not pass the program's rule for defaults on to the commands within a group.
    text = re.sub(r' \*\[default: (""|\(\))\]\*', "", text)
    # It also takes such a command's name from how Python was started, and replaces only the first word of that.
    text = re.sub(r"^(matchengine [a-z -]+) -m [\w.]+", r"\1", text, flags=re.MULTILINE)
    # The groups of commands that follow link to each of them.
    return re.sub(r"^## Table of Contents\n.*?(?=^\*\*)", "", text, flags=re.DOTALL | re.MULTILINE)


@cache
def options_of(command: str) -> dict[str, Argument]:
    """The options of a command such as "instrument set", by the keys that stand for them in a file."""
    _, (*_, found), _ = app.parse_commands(command.split())
    arguments = found.assemble_argument_collection(parse_docstring=True)
    return {key_of(argument.name): argument for argument in arguments}


def key_of(option: str) -> str:
    """``data_dir`` for ``--data-dir``."""
    return option.lstrip("-").replace("-", "_")


def help_of(argument: Argument) -> str:
    """One line of text."""
    return " ".join((argument.parameter.help or "").split())


CONFIGURATION = f"""# Settings of a node

Each option of `matchengine node` can also stand in the file that `--config` names, and in a variable of the
environment: `--data-dir DIR` is the key `data_dir` and the variable `{PREFIX}DATA_DIR`. Options take precedence over
variables, and variables over the file. `--print-config` prints the result.
[Deployment](docs/guides/deployment.md#settings) has an example.

"""
VALUES = {"str": "text", "Path": "path", "bool": "`true` or `false`", "int": "number"}


def configuration() -> str:
    """Every setting of a node: its key in a file, its values and its default."""
    rows = [setting(key, option) for key, option in options_of("node").items() if key not in ("config", "print_config")]
    return CONFIGURATION + table(("key", "value", "default", "meaning"), rows)


def setting(key: str, option: Argument) -> list[str]:
    """A row of the table of settings."""
    kinds = option.get_choices() or (option.hint.__name__,)
    values = " or ".join(VALUES.get(kind, f"`{kind}`") for kind in kinds)
    default = option.field_info.default
    if option.required:
        shown = "required"
    elif default in (None, ""):
        shown = ""
    else:
        shown = f"`{json_line(default)}`"
    return [f"`{key}`", values, shown, help_of(option)]


# --- venue files -----------------------------------------------------------------------------

VENUE_FILE = """# Keys of a venue file

This page lists the keys of a [venue file](docs/guides/venue.md). Settings have the same names and units as the
command-line options. A *decimal* is a string such as `"0.01"` or an integer, never a float. Paths are relative to the
file's directory. If you omit a rule or a limit that has no default, `apply` leaves it as it is.
"""


def venue_file() -> str:
    """Every table of a venue file with its keys."""
    parts = [VENUE_FILE]
    for each in key_tables():
        parts.append(f"## {each.heading}\n\n{each.text}\n")
        rows = [(f"`{name}`", key.kind, key.default, meaning_of(name, key)) for name, key in each.keys.items()]
        if rows:
            parts.append(table(("key", "type", "default", "meaning"), rows))
    return "\n".join(parts)


def key_tables() -> list[keys.KeyTable]:
    """The tables in the order of their declarations."""
    return [value for value in vars(keys).values() if isinstance(value, keys.KeyTable)]


def meaning_of(name: str, key: keys.Key) -> str:
    """A key's own text, after the help of its option if it has one."""
    if not key.option_of:
        return key.meaning
    text = help_of(options_of(key.option_of)[name])
    with_keys = re.sub(r"`(--[a-z-]+)`", lambda option: f"`{key_of(option[1])}`", text)
    return f"{with_keys} {key.meaning}".strip()


# --- reasons ---------------------------------------------------------------------------------

REASONS = """# Reasons

A report names a reason when a command was rejected, or when an order ended without a request. Typed reports contain the
name, and [packed reports](docs/specifications/layout.md#report-88-bytes) the number. The numbers never change. The
exchange runs its checks [in a fixed order](docs/specifications/layout.md#reasons), and reports the first that fails.

The outcome of a deposit, transfer or withdrawal can also name `INVALID_INSTRUCTION`: an argument
[does not fit its field](docs/reference/money.md#invalid-instructions). That reason has no number, because a packed
request cannot have such a fault.

"""


def reasons() -> str:
    """Every reason with its number."""
    meanings = reason_meanings()
    rows = [(str(reason.value), f"`{reason.name}`", meanings[reason.name]) for reason in Reason]
    return REASONS + table(("number", "name", "meaning"), rows)


def reason_meanings() -> dict[str, str]:
    """The ``#:`` comment above each reason, by the reason's name."""
    members = re.findall(r"((?:^ +#: .*\n)*)^ +(\w+) = \d+$", inspect.getsource(Reason), re.MULTILINE)
    return {name: " ".join(comment.replace("#:", "").split()) for comment, name in members}


# --- metrics ---------------------------------------------------------------------------------

METRICS = """# Metrics

[Monitoring](docs/guides/monitoring.md) shows how to collect these metrics. Apart from the usual `process_` metrics,
all names begin with `matchengine_`, which the tables omit. Below each name are its type and its labels.
"""
#: The calls that declare a metric.  Their arguments are its name, its help text, its value and its labels.
DECLARING_CALLS = ("family", "counters", "durations", "add_metric")


class Metric(NamedTuple):
    """A metric as the source declares it; the name lacks the prefix."""

    name: str
    kind: str
    labels: tuple[str, ...]
    meaning: str


def metrics() -> str:
    """Every metric, by the part of the program that serves it."""
    parts = [METRICS]
    for heading, found in metrics_by_part().items():
        parts += [f"## {heading}\n", table(("metric", "meaning"), map(metric_row, sorted(found)))]
    return "\n".join(parts)


def metric_row(metric: Metric) -> tuple[str, str]:
    """The type and the labels stand below the name, because more columns would leave no room for the meaning."""
    labels = ", ".join(f"`{label}`" for label in metric.labels)
    kind = f"{metric.kind} by {labels}" if labels else metric.kind
    return f"`{metric.name}`<br>{kind}", metric.meaning


def metrics_by_part() -> dict[str, list[Metric]]:
    """The metrics, by the heading under which they stand."""
    return {
        "Every node": metrics_in(PACKAGE / "replication/server"),
        "Nodes of an exchange": metrics_in(PACKAGE / "venue/server"),
        "Gateways": metrics_in(PACKAGE / "gateways"),
        "Exporters and the archive": [
            *(Metric(name, "gauge", (), text) for name, text in monitor.METRICS.items()),
            *metrics_in(PACKAGE / "export"),
        ],
    }


def metrics_in(directory: Path) -> list[Metric]:
    """The metrics that the modules of a directory declare.

    They are read from the source, because a running node shows the labels only of those metrics that have values.
    """
    modules = [ast.parse(path.read_text(encoding="utf-8")) for path in directory.glob("*.py")]
    return [metric for module in modules for metric in declared_metrics(module)]


def declared_metrics(module: ast.Module) -> Iterator[Metric]:
    """A help text is a literal in the call, or the last value of the variable ``text``."""
    nodes = [node for node in ast.walk(module) if isinstance(node, ast.Assign | ast.Call)]
    text = None
    for node in sorted(nodes, key=lambda each: each.lineno):
        if isinstance(node, ast.Assign):
            if ast.unparse(node.targets[0]) == "text":
                text = node.value
            continue
        called = ast.unparse(node.func).rpartition(".")[2]
        if called in DECLARING_CALLS and isinstance(node.args[0], ast.Constant):
            name, meaning, _, *labels = node.args
            yield Metric(
                name.value,
                kind_of(called, name.value),
                tuple(map(ast.literal_eval, labels)),
                ast.literal_eval(text if isinstance(meaning, ast.Name) else meaning),
            )


def kind_of(called: str, name: str) -> str:
    """The type of a metric, in the words of Prometheus."""
    if called == "durations":
        return "histogram"
    return "counter" if name.endswith("_total") else "gauge"


# --- all pages -------------------------------------------------------------------------------

NOTE = "*`make reference` generates this page from the source. Do not edit it.*"


def pages() -> dict[str, str]:
    """The text of each page, by its path in the repository."""
    directory = python_pages.DIRECTORY
    return {
        f"{directory}/commands.md": command_line(),
        f"{directory}/node-settings.md": configuration(),
        f"{directory}/venue-file.md": venue_file(),
        f"{directory}/reasons.md": reasons(),
        f"{directory}/metrics.md": metrics(),
        f"{directory}/python.md": python_pages.index_page(),
        **{python_pages.page_of(module): python_pages.module_page(module) for module in python_pages.PUBLIC_MODULES},
    }


def finished(path: str, text: str) -> str:
    """A page with the note below its title, and with links that start at its own directory."""

    def relative(link: re.Match[str]) -> str:
        is_to_own_section = link["page"] == path and link["anchor"]
        page = "" if is_to_own_section else posixpath.relpath(link["page"], posixpath.dirname(path))
        return f"]({page}{link['anchor']})"

    title, _, body = site_pages.replace_links(text, relative).partition("\n")
    return f"{title}\n\n{NOTE}\n\n{body.strip()}\n"


def main(directory: Path) -> None:
    """Replace the directory by the pages."""
    texts = pages()
    shutil.rmtree(directory, ignore_errors=True)
    for path, text in texts.items():
        file = directory / posixpath.relpath(path, python_pages.DIRECTORY)
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(finished(path, text), encoding="utf-8", newline="\n")


if __name__ == "__main__":
    main(Path(sys.argv[1]))
