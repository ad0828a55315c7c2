"""Pins the public surface of a release; docs/internals/releasing.md has the command.

A file of pins has a line for each thing: its section, its name, and facts about it, with tabs between them.  A later
program keeps every fact.  Only those that begin with ``!`` are demands on the user, and it may have no new ones.
"""

import sys
import tempfile
from collections import defaultdict
from pathlib import Path

import surface_of_code as code
import surface_of_output as output
from exchange_under_test import Exchange
from surface_of_backtests import backtest_answers
from surface_of_futures import futures_answers

PINS = Path(__file__).with_name("pins")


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


def pinned(file, section):
    """The same, as a release had them."""
    rows = (line.split("\t") for line in file.read_text().splitlines())
    return {name: facts for kind, name, *facts in rows if kind == section}


def breaks(old, new):
    """What the surface ``old`` has promised, and ``new`` does not keep."""
    found = {f"{name} is gone" for name in old.keys() - new.keys()}
    for name in old.keys() & new.keys():
        found |= {f"{name} has lost {fact}" for fact in old[name] if fact[0] != "!" and fact not in new[name]}
        found |= {f"{name} requires {fact[1:]}" for fact in new[name] if fact[0] == "!" and fact not in old[name]}
    return found


if __name__ == "__main__":
    found = {section: surface(look()) for section, look in SECTIONS.items()}
    rows = [(section, name, *facts) for section, things in found.items() for name, facts in sorted(things.items())]
    (PINS / f"{sys.argv[1]}.tsv").write_text("".join("\t".join(row) + "\n" for row in rows))
