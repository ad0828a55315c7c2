"""Everything that a release has offered is still there, and can be used as before."""

import re
from functools import cache

import pytest
import surface_of_code as code
import surface_of_output as output
from release_pins import PINS, SECTIONS, breaks, pinned, surface

import git_history
import matchengine
from matchengine import compat
from matchengine.cli.main import app
from missing import require_packages
from tiers import ci

RELEASES = sorted(PINS.glob("*.tsv"))
PAGE = git_history.ROOT / "docs/reference/releases.md"
ACCEPTED = {
    # It is taken among the terms; test_old_spellings.py sends such an order.
    "2d6f9aa: matchengine.client.exchange:ExchangeClient.new_order has lost ioc",
    "2d6f9aa: matchengine.client.exchange:ExchangeClient.new_order has lost ioc=False",
    # The next release has promised other defaults.  The old values can be given.
    "2d6f9aa: matchengine:Client has lost window=32",
    "2d6f9aa: matchengine.client:Client has lost window=32",
    "2d6f9aa: matchengine.client.exchange:ExchangeClient has lost window=32",
    "2d6f9aa: matchengine replay has lost --window=32",
    "2d6f9aa: matchengine.testing.simulator:Plan has lost nodes=3",
    "2d6f9aa: matchengine simulate has lost --nodes=3",
    # The default is still all kinds, of which there are more now.  The old value can be given.
    (
        "263a4f69: matchengine drill has lost "
        "--faults='lost-answer,slow-answers,dropped-streams,rate-limit,halt,price-gap,killed-leader'"
    ),
    (
        "b9d11634: matchengine drill has lost --faults='lost-answer,slow-answers,dropped-streams,rate-limit,halt,"
        "price-gap,killed-leader,lost-cancel,silent-streams,clock-offset'"
    ),
    *(
        f"{release}: matchengine drill has lost --faults='lost-answer,slow-answers,dropped-streams,rate-limit,halt,"
        "price-gap,killed-leader,lost-cancel,silent-streams,clock-offset,lost-request,unknown-order,request-weight'"
        for release in ("4223b48a", "b7b1b2f4")
    ),
    # These were type variables, which no manual has shown.
    *(
        f"{release}: matchengine.testing.linearizability:{name} is gone"
        for release in git_history.RELEASES.values()
        for name in ("C", "C_contra", "K", "R", "S")
    ),
    # A bot may compute for longer now.  The old value can be given.
    "faf2a2ca: matchengine backtest has lost --timeout=6",
    # More connections fit now.  The old value can be given.
    *(
        f"{release}: matchengine web has lost --max-client-connections=300"
        for release in ("7f92ef4c", "263a4f69", "b9d11634", "4223b48a", "b7b1b2f4", "faf2a2ca")
    ),
    # An amendment that does not name a protection keeps it now.  The old values can be given.
    *(
        f"{release}: {name} has lost {default}"
        for release in ("2d6f9aa", "7f92ef4c", "263a4f69")
        for name, defaults in (
            ("matchengine:ExchangeClient.replace", ("post_only=False", "self_trade=0")),
            ("matchengine.client.exchange:ExchangeClient.replace", ("post_only=False", "self_trade=0")),
            ("matchengine.sync:ExchangeClient.replace", ("post_only=False", "self_trade=0")),
            ("matchengine replace", ("--post-only=False", "--self-trade='allowed'")),
        )
        for default in defaults
    ),
}
OF_PROCESSES = ("output", "slow", "venue", "control", "futures", "backtest")


def offered(section, old):
    """The surface of this program.  A name counts wherever it can be imported, even if it is no longer exported."""
    if section == "python":
        return surface(code.python_names({re.match(r"[^:]*:\w*", name)[0] for name in old}))
    return surface(SECTIONS[section]())


@pytest.mark.parametrize("section", [*(name for name in SECTIONS if name not in OF_PROCESSES), *ci(OF_PROCESSES)])
def test_nothing_of_a_release_is_gone(section):
    if section == "backtest":
        require_packages("ccxt", "time_machine")
    promised = {release.stem: pinned(release, section) for release in RELEASES}
    assert any(promised.values())
    new = offered(section, {name for old in promised.values() for name in old})
    found = {f"{release}: {each}" for release, old in promised.items() for each in breaks(old, new)}
    assert not found - ACCEPTED, "\n".join(sorted(found - ACCEPTED))


def test_every_release_is_listed():
    assert {release.stem for release in RELEASES} <= set(git_history.RELEASES.values())
    assert dict(re.findall(r"^\| ([\d.]+) \| `(\w+)` ", PAGE.read_text(), re.MULTILINE)) == git_history.RELEASES


def test_the_page_lists_the_public_modules():
    listed = re.findall(r"^\| `(matchengine[\w.]*)` \|", PAGE.read_text(), re.MULTILINE)
    assert tuple(listed) == compat.PUBLIC_MODULES


@cache
def python_pins(prefix):
    return {name: facts for name, facts in pinned(PINS / "2d6f9aa.tsv", "python").items() if name.startswith(prefix)}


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
    name = "matchengine.client:NoLeaderError"
    monkeypatch.delitem(compat.MOVED, name)
    assert breaks(python_pins(name), offered("python", [name])) == {f"{name} is gone"}


def test_a_lost_flag_is_noticed(monkeypatch):
    name, submit = "matchengine submit", app["submit"]
    monkeypatch.setattr(submit, "default_command", submit.default_command.__wrapped__)
    old = {name: pinned(PINS / "2d6f9aa.tsv", "command")[name]}
    assert f"{name} has lost --ioc" in breaks(old, surface(code.commands(submit, name)))


def test_a_lost_key_or_label_is_noticed():
    old = {"book": output.keys({"bids": [{"price": "1", "orders": 1}], "index": 7})}
    new = {"book": output.keys({"bids": [{"price": 1, "more": 1}], "index": 8})}
    assert breaks(old, new) == {"book has lost .bids.price:text", "book has lost .bids.orders:number"}
    name = "matchengine_role"
    old = {name: pinned(PINS / "7f92ef4c.tsv", "output")[name]}
    new = surface(output.metrics(f'# TYPE {name} gauge\n{name}{{state="leader"}} 1.0\n'))
    assert breaks(old, new) == {f"{name} has lost role"}
