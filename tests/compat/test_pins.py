"""Everything that the manual of the last release shows is still there, and can be used as before."""

import re
from functools import cache

import pytest
import surface_of_code as code
import surface_of_output as output
from docs.python_pages import PUBLIC_MODULES
from release_pins import PIN, SECTIONS, breaks, pinned, shown_commands, shown_names, surface

import git_history
import matchengine
from matchengine.cli.main import app
from missing import require_packages
from tiers import ci

PAGE = git_history.ROOT / "docs/reference/releases.md"
OF_PROCESSES = ("output", "slow", "venue", "control", "futures", "backtest")


def offered(section, old):
    """The surface of this program.  A name counts wherever it can be imported, even if it is no longer exported."""
    if section == "python":
        return surface(code.python_names({re.match(r"[^:]*:\w*", name)[0] for name in old}))
    return surface(SECTIONS[section]())


@pytest.mark.parametrize("section", [*(name for name in SECTIONS if name not in OF_PROCESSES), *ci(OF_PROCESSES)])
def test_nothing_of_the_last_release_is_gone(section):
    if section == "backtest":
        require_packages("ccxt", "time_machine")
    promised = pinned(section)
    assert promised
    found = breaks(promised, offered(section, promised))
    assert not found, "\n".join(sorted(found))


def test_the_pin_is_of_the_last_release():
    assert PIN.stem == git_history.RELEASES[git_history.PREVIOUS]


def test_every_release_is_listed():
    assert dict(re.findall(r"^\| ([\d.]+) \| `(\w+)` ", PAGE.read_text(), re.MULTILINE)) == git_history.RELEASES


def test_the_page_lists_the_public_modules():
    listed = re.findall(r"^\| `(matchengine[\w.]*)` \|", PAGE.read_text(), re.MULTILINE)
    assert tuple(listed) == PUBLIC_MODULES


@cache
def python_pins(prefix):
    return {name: facts for name, facts in pinned("python").items() if name.startswith(prefix)}


async def transfer_to_another_name(self, voter=None): ...
async def transfer_by_keyword(self, *, target=None): ...
async def transfer_with_a_demand(self, target=None, *, timeout_s): ...
async def transfer_with_another_default(self, target=""): ...
async def transfer_with_an_option(self, target=None, timeout_s=1): ...
def transfer_at_once(self, target=None): ...


@pytest.mark.parametrize(
    ("method", "faults"),
    [
        (transfer_to_another_name, {"has lost 1:target", "has lost target=None"}),
        (transfer_by_keyword, {"has lost 1:target"}),
        (transfer_with_a_demand, {"requires timeout_s"}),
        (transfer_with_another_default, {"has lost target=None"}),
        (transfer_at_once, {"has lost async"}),
        (None, {"is gone"}),
        (transfer_with_an_option, set()),
    ],
)
def test_a_changed_method_is_noticed(monkeypatch, method, faults):
    name = "matchengine:Node.transfer_leadership"
    monkeypatch.setattr(matchengine.Node, "transfer_leadership", method)
    old = python_pins(name)
    assert breaks(old, offered("python", old)) == {f"{name} {fault}" for fault in faults}


def test_a_lost_name_is_noticed(monkeypatch):
    name = "matchengine.exchange.codec:pack_batch"
    monkeypatch.delattr(name.replace(":", "."))
    assert breaks(python_pins(name), offered("python", [name])) == {f"{name} is gone"}


def test_a_lost_flag_is_noticed():
    name = "matchengine submit"
    old = {name: pinned("command")[name]}
    assert f"{name} has lost --tif" in breaks(old, surface(code.commands(app["cancel"], name)))


def test_only_what_the_manual_shows_is_pinned():
    text = "`Node` has `node.start()`, and a hidden part.  Run `matchengine node --id a`."
    names = {"m:Node": ["1:config", ".start", ".hidden", ".__len__"], "m:Node.hidden": [], "m:Other": []}
    assert shown_names(names, text) == {"m:Node": ["1:config", ".start", ".__len__"]}
    commands = {"matchengine node": ["--id", "--id='a'", "--inside", "--inside=False"], "matchengine other": []}
    assert shown_commands(commands, text) == {"matchengine node": ["--id", "--id='a'"]}


def test_a_lost_key_or_label_is_noticed():
    old = {"book": output.keys({"bids": [{"price": "1", "orders": 1}], "index": 7})}
    new = {"book": output.keys({"bids": [{"price": 1, "more": 1}], "index": 8})}
    assert breaks(old, new) == {"book has lost .bids.price:text", "book has lost .bids.orders:number"}
    name = "matchengine_role"
    old = {name: pinned("output")[name]}
    new = surface(output.metrics(f'# TYPE {name} gauge\n{name}{{state="leader"}} 1.0\n'))
    assert breaks(old, new) == {f"{name} has lost role"}
