"""Pins the public surface of the last release; docs/internals/releasing.md has the command.

The file in pins/ has a line for each thing: its section, its name, and facts about it, with tabs between them.  A later
program keeps every fact.  Only those that begin with ``!`` are demands on the user, and it may have no new ones.
"""

import re
import sys
import tempfile
from collections import defaultdict
from pathlib import Path

import surface_of_code as code
import surface_of_output as output
from exchange_under_test import Exchange
from surface_of_backtests import backtest_answers
from surface_of_futures import futures_answers

ROOT = Path(__file__).resolve().parents[2]
#: It is named after the release's commit.
(PIN,) = Path(__file__).with_name("pins").glob("*.tsv")


def running(ask):
    with tempfile.TemporaryDirectory() as directory, Exchange(Path(directory)) as exchange:
        yield from ask(exchange)


SECTIONS = {
    "python": lambda: code.python_names(sorted(code.public_places())),
    "command": code.commands,
    "grpc": code.grpc_names,
    "route": code.routes,
    "output": lambda: running(output.answers),
    "slow": lambda: running(output.slow_answers),
    "venue": lambda: running(output.venue_answers),
    "control": lambda: running(output.control_answers),
    "futures": lambda: running(futures_answers),
    "backtest": lambda: running(backtest_answers),
}


def surface(pairs):
    """All facts about each thing."""
    things = defaultdict(dict)
    for name, facts in pairs:
        things[name].update(dict.fromkeys(facts))
    return {name: list(facts) for name, facts in things.items()}


def pinned(section):
    """The same, as the release had them."""
    rows = (line.split("\t") for line in PIN.read_text().splitlines())
    return {name: facts for kind, name, *facts in rows if kind == section}


def breaks(old, new):
    """What the surface ``old`` has promised, and ``new`` does not keep."""
    found = {f"{name} is gone" for name in old.keys() - new.keys()}
    for name in old.keys() & new.keys():
        found |= {f"{name} has lost {fact}" for fact in old[name] if fact[0] != "!" and fact not in new[name]}
        found |= {f"{name} requires {fact[1:]}" for fact in new[name] if fact[0] == "!" and fact not in old[name]}
    return found


def manual():
    """The text of the pages for users."""
    pages = [page for page in ROOT.glob("docs/**/*.md") if not page.is_relative_to(ROOT / "docs/internals")]
    return "\n".join(page.read_text(encoding="utf-8") for page in (ROOT / "README.md", *pages))


def shown_names(things, text):
    """The Python names and members that ``text`` shows as code, after a backtick or a dot."""
    words = set(re.findall(r"(?<=[`.])\w+", text))

    def is_shown(dotted):
        return all(word in words or word.startswith("__") for word in dotted.split("."))

    return {
        name: [fact for fact in facts if not fact.startswith(".") or is_shown(fact[1:])]
        for name, facts in things.items()
        if is_shown(name.partition(":")[2])
    }


def shown_commands(things, text):
    """The commands and flags that ``text`` shows."""
    flags = set(re.findall(r"(?<![\w-])--?[\w-]+", text))
    return {
        name: [fact for fact in facts if not fact.startswith("-") or re.split("[=:]", fact)[0] in flags]
        for name, facts in things.items()
        if name in text
    }


def record(commit, found):
    """Replace the pin with the surface ``found``, by section, without the names that the manual does not show."""
    text = manual()
    shown = found | {"python": shown_names(found["python"], text), "command": shown_commands(found["command"], text)}
    rows = [(section, name, *facts) for section, things in shown.items() for name, facts in sorted(things.items())]
    PIN.unlink()
    PIN.with_stem(commit).write_text("".join("\t".join(row) + "\n" for row in rows))


if __name__ == "__main__":
    record(sys.argv[1], {section: surface(look()) for section, look in SECTIONS.items()})
