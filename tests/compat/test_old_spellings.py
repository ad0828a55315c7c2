"""Old spellings do what they did, warn at the line that uses them, and are in no document but the changelog."""

import contextlib
import importlib
import pickle
import pkgutil
import re
import subprocess
import sys
from pathlib import Path

import pytest
from exchange_under_test import COMMAND, ENVIRONMENT
from library_nodes import Cluster
from surface_of_code import PUBLIC

import matchengine
from command_line import run_here
from matchengine import BUY, MachineError, NotLeaderError, Role, compat
from matchengine.replication.raft.proposals import ChangeKind, ChangeMembership
from matchengine.replication.raft.ready import SoftState
from matchengine.testing import Venue
from matchengine.testing.simulator import ExchangeWorkload, Plan, run

ROOT = Path(__file__).resolve().parents[2]


@contextlib.contextmanager
def deprecated(text):
    with pytest.warns(DeprecationWarning, match=re.escape(text)) as caught:
        yield caught
    assert {each.filename for each in caught} == {__file__}


def execute(line):
    """The names that a line of this file would define."""
    names = {}
    exec(compile(line, __file__, "exec"), names)
    return names


# --- modules and names -------------------------------------------------------------------------


@pytest.mark.parametrize(("old", "new"), compat.MOVED.items())
def test_a_moved_name_is_the_object_of_its_successor(old, new):
    (module, _, name), (successor, _, new_name) = old.partition(":"), new.partition(";")[0].partition(":")
    # Warnings are errors here, so a successor that has moved as well fails.
    home = importlib.import_module(successor)
    if not name and hasattr(home, "__all__"):
        name = new_name = home.__all__[0]
    if not name and hasattr(home, "__path__"):
        # A package may have nothing but modules.
        submodules = (each.name for each in pkgutil.iter_modules(home.__path__))
        submodule = next(each for each in submodules if f"{module}.{each}" not in compat.MOVED)
        module, home = f"{module}.{submodule}", importlib.import_module(f"{successor}.{submodule}")
    if not name:
        name = new_name = next(each for each in dir(home) if each[0] != "_")
    expected = getattr(home, new_name)
    with deprecated(f"{module}.{name} is deprecated"):
        assert execute(f"from {module} import {name}")[name] is expected


def test_a_moved_module_can_be_imported_in_every_way():
    with deprecated("use matchengine.HASHICORP"):
        assert execute("import matchengine.raft.config\nx = matchengine.raft.config.HASHICORP")["x"].name == "hashicorp"
    with deprecated("use matchengine.FAST"):
        assert execute("from matchengine.raft import config\nx = config.FAST")["x"] is matchengine.FAST
    with deprecated("matchengine.raft.config."):
        assert execute("from matchengine.raft.config import *")["Timing"] is matchengine.Timing
    with deprecated("use matchengine.SnapshotPolicy"):
        assert pickle.loads(b"cmatchengine.node.policy\nSnapshotPolicy\n.") is matchengine.SnapshotPolicy


def test_a_warning_names_the_public_place_of_every_name_that_has_one():
    public = {}
    for module in map(importlib.import_module, PUBLIC):
        for name in module.__all__:
            public.setdefault((name, id(getattr(module, name))), set()).add(f"{module.__name__}.{name}")
    checked = set()
    for old, new in compat.MOVED.items():
        for name, found in [] if ":" in old else [*vars(importlib.import_module(new)).items()]:
            if (places := public.get((name, id(found)))) and name not in vars(importlib.import_module(old)):
                with deprecated(f"{old}.{name} is deprecated") as caught:
                    getattr(sys.modules[old], name)
                assert str(caught[0].message).rpartition("use ")[2] in places
                checked |= places
    assert {"matchengine.client.channel_target", "matchengine.service.retriable", "matchengine.data.book"} <= checked


def test_a_package_takes_its_modules_along():
    with deprecated("use matchengine.replication.raft.ready.SoftState"):
        assert execute("from matchengine.raft.ready import SoftState")["SoftState"] is SoftState


@pytest.mark.parametrize(("old", "new", "name"), [("keys", "server.keys", "issue_key"), ("server", "serving", "serve")])
def test_a_module_is_found_after_its_package_has_got_folders(old, new, name):
    home = importlib.import_module(f"matchengine.gateways.web.{new}")
    with deprecated(f"use {home.__name__}.{name}"):
        assert execute(f"from matchengine.web.{old} import {name}")[name] is getattr(home, name)


def test_an_old_module_does_not_hide_the_function_of_its_name():
    execute("import matchengine.service.retriable")
    assert callable(execute("from matchengine.service import retriable")["retriable"])


def test_a_whole_package_can_move(monkeypatch):
    monkeypatch.setitem(compat.MOVED, "matchengine.gone.deep.types", "matchengine.replication.raft.types")
    monkeypatch.setattr(matchengine, "gone", None, raising=False)
    with deprecated("use matchengine.Entry"):
        assert execute("from matchengine.gone.deep.types import Entry")["Entry"] is matchengine.Entry
    for name in ("gone", "gone.deep", "gone.deep.types"):
        del sys.modules[f"matchengine.{name}"]


@pytest.mark.parametrize(
    "line",
    [
        "import matchengine.raft.configs",
        "import matchengine.node.nothing",
        "from matchengine.raft.config import NOTHING",
        "from matchengine.client import Nothing",
    ],
)
def test_what_never_was_cannot_be_imported(line):
    with pytest.raises(ImportError, match=r"(?i)nothing|configs"):
        execute(line)


@pytest.mark.ci
def test_no_document_has_an_old_spelling():
    moved = compat.MOVED.keys() - {"matchengine.client", "matchengine.service"}  # these have lost submodules only
    spellings = [re.escape(old.replace(":", ".")) + r"\b(?!\.\w)" for old in moved]
    spellings += [rf"--{flag}\b|\b{flag}=" for flags in compat.FLAGS.values() for flag in flags]
    spellings += [rf"\bNode\.{name}\b" for name in vars(compat.OldNodeMembers) if name[0] != "_"]
    pages = [*ROOT.glob("*.md"), *ROOT.glob("docs/**/*.md"), *ROOT.glob("examples/*.py")]
    found = {page.name: re.findall("|".join(spellings), page.read_text()) for page in pages}
    assert {name: old for name, old in found.items() if old and name != "CHANGELOG.md"} == {}


# --- members of Node ---------------------------------------------------------------------------


class Recorder:
    def __init__(self):
        self.seen = []

    def apply(self, entries):
        self.seen += [(entry.index, entry.data, entry.extensions) for entry in entries]
        return [entry.data.upper() for entry in entries]

    def snapshot(self):
        return iter([])

    def restore(self, chunks):
        raise AssertionError("there is no snapshot")


@pytest.fixture
async def cluster(tmp_path):
    """The node b is not a member."""
    nodes = Cluster(tmp_path, "ab")
    await nodes.start("a", machine=Recorder, bootstrap=True)
    yield nodes
    await nodes.stop()


@pytest.mark.ci
async def test_a_node_executes_proposals_in_their_order(cluster):
    node = await cluster.leader()
    with deprecated("Node.propose"):
        futures = [node.propose(b"x"), node.propose(b"y", b"more"), node.propose(b"z")]
    with deprecated("Node.barrier"):
        index = await node.barrier()
    x, y, z = (future.result() for future in futures)
    assert (x.result, y.result, z.result) == (b"X", b"Y", b"Z")
    assert node.machine.seen == [(x.index, b"x", b""), (y.index, b"y", b"more"), (z.index, b"z", b"")]
    with deprecated("Node.confirm_read_index"):
        assert await node.confirm_read_index() >= index > z.index
    with deprecated("Node.wait_applied"):
        assert await node.wait_applied(index) >= index
    with deprecated("Node.machine_is_readable"):
        assert node.machine_is_readable is True
    with deprecated("use node.read_index()"):
        from matchengine.service.reads import reach_read_index
    assert await reach_read_index(node) >= index

    (other,) = await cluster.start("b", machine=Recorder, bootstrap=False)
    with deprecated("Node.change_membership"):
        await node.change_membership(ChangeMembership(ChangeKind.ADD_NONVOTER, "b", other.config.address))
    assert [server.id for server in (await node.status()).configuration.servers] == ["a", "b"]
    with deprecated("Node.propose"), pytest.raises(NotLeaderError):
        await other.propose(b"x")
    with deprecated("Node.shutdown"):
        await other.shutdown(0)
    await other.wait_stopped()

    told = []
    node.on_leadership(told.append)
    with deprecated("Node.soft_state_changed"):
        node.soft_state_changed(SoftState(Role.FOLLOWER, 9, "", ""))
    assert told == [False]
    with deprecated("Node.stopped"):
        node.stopped(MachineError("on purpose"))
    with pytest.raises(MachineError, match="on purpose"):
        await node.wait_stopped()


# --- arguments, flags and keys -----------------------------------------------------------------


def test_a_workload_needs_no_parameter_known():
    class Old(ExchangeWorkload):
        def command(self, chance, client, number):
            return super().command(chance, client, number)

    with deprecated("Old.command(chance, client, number)"):
        result = run(Plan(seed=1, steps=1_000), Old())
    assert result.failure is None
    assert result.counts["acknowledged"]


@pytest.fixture(scope="module")
def venue():
    with Venue("instruments.ACME = {}") as running:
        yield running


async def test_the_argument_ioc(venue):
    async with venue.async_client(1) as client:
        with deprecated("use time_in_force=IOC"):
            sent = [await client.new_order("ACME", BUY, "1", "1", cl_ord_id=7, ioc=ioc) for ioc in (True, False)]
    assert [reports[-1].reason for reports in sent] == ["IOC_REMAINDER", ""]


@pytest.mark.ci
def test_the_flag_ioc_warns_a_person_too(venue):
    words = f"submit ACME buy 1 1 --ioc --json --addresses {venue.address}".split()
    done = subprocess.run([*COMMAND, *words], env=ENVIRONMENT, capture_output=True, text=True, check=True)
    assert "IOC_REMAINDER" in done.stdout
    assert done.stderr.endswith("DeprecationWarning: --ioc is deprecated; use --tif ioc\n")
    assert run_here(*words, "--tif", "fok").code == 2
    assert "--ioc" not in run_here("submit", "--help").out


def test_the_status_has_its_old_keys(venue):
    node = run_here("cluster", "status", "--json", "--addresses", venue.address).last
    assert all(node[key] == node[f"{key}_index"] for key in ("last", "commit", "applied", "snapshot"))
    assert node["applied"] > 0
    assert node["last_contact"] == "0 ms"
