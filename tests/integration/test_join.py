"""``matchengine node --join``, ``cluster init``, and what nodes and gateways answer to probes meanwhile."""

import json
import shutil
import signal
import subprocess

import pytest
from tests.integration.conftest import COMMAND, ENVIRONMENT
from tests.integration.kubernetes.kubelet import get

from command_line import run_here
from matchengine.cluster.processes import free_addresses
from tiers import nightly
from waiting import until

pytestmark = pytest.mark.ci


def until_probed(address, readiness):
    until(lambda: get(*address.split(":"), "/readyz") == readiness, f"{address}/readyz is {readiness}")
    assert get(*address.split(":"), "/livez") == 200


class Joiners:
    """Nodes a, b and c with certificates, of which a has the first address."""

    def __init__(self, directory, start_node):
        self.directory, self.start_node = directory, start_node
        free = sorted(free_addresses(6))
        self.addresses, self.probes = (dict(zip("abc", part, strict=True)) for part in (free[:3], free[3:]))
        self.join = ",".join(free[:3])
        self.nodes, self.engine = {}, "matchengine"
        for line in ("ca", "node a", "node b", "node c", "client root --role admin", "client alice --role trader"):
            assert run_here("cert", *line.split(), "--dir", directory / "certs").code == 0

    def start(self, names, readiness, join=""):
        for name in names:
            own = ["--metrics", self.probes[name], "--tls", str(self.directory / "certs" / name)]
            self.nodes[name] = self.start_node(
                name, "--join", join or self.join, *own, address=self.addresses[name], engine=self.engine
            )
        self.until_probed(names, readiness)

    def until_probed(self, names, readiness):
        for name in names:
            until_probed(self.probes[name], readiness)

    def wipe(self, name):
        self.nodes[name].stop(signal.SIGKILL)
        shutil.move(self.directory / name, self.directory / f"{name}-{self.nodes[name].pid}")

    def run(self, line, who="root"):
        return run_here(*line.split(), "--addresses", self.addresses["a"], "--tls", self.directory / "certs" / who)

    def members(self):
        return sorted(each["id"] for each in json.loads(self.run("member list --json").out)["servers"])


@pytest.fixture
def joiners(tmp_path, start_node):
    return Joiners(tmp_path, start_node)


@pytest.mark.parametrize("engine", ["matchengine", *nightly(["hashicorp"])])
def test_a_founder_without_its_data_founds_nothing_and_returns_as_another_member(joiners, engine, request):
    if engine == "hashicorp":
        request.getfixturevalue("go_programs")
    joiners.engine = engine
    joiners.start("abc", 503)
    assert json.loads(joiners.run("cluster init --json").out) == {"founded": True}
    before = joiners.members()
    assert joiners.run("instrument add ACME --tick 1 --lot 1").code == 0

    # With the vote of an empty a, c could lead without what only a and b had.
    joiners.nodes["b"].stop(signal.SIGKILL)
    joiners.wipe("a")
    joiners.until_probed("c", 503)
    joiners.start("a", 503)
    assert json.loads(joiners.run("cluster init --json").out) == {"founded": False}
    assert not (joiners.directory / "a").exists()

    joiners.start("b", 200)
    joiners.until_probed("ac", 200)
    new, *others = joiners.members()
    assert (others, new[:2], new != before[0]) == (before[1:], "a+", True)
    assert "ACME" in joiners.run("instrument list").out


@pytest.mark.parametrize("engine", ["matchengine", *nightly(["hashicorp"])])
def test_a_removed_member_stays_out_until_its_directory_is_empty(joiners, engine, request):
    if engine == "hashicorp":
        request.getfixturevalue("go_programs")
    joiners.engine, joiners.join = engine, joiners.addresses["a"]
    joiners.start("a", 503)
    assert joiners.run("cluster init").code == 0
    joiners.start("bc", 200)
    founder, removed, third = joiners.members()

    # It is down meanwhile, so its own log still has it as a voter.
    joiners.nodes["b"].stop(signal.SIGKILL)
    joiners.join = ",".join(joiners.addresses.values())
    until(lambda: joiners.run(f"member remove {removed}").code == 0, "b is removed")
    joiners.start("b", 503)
    until(
        lambda: f"{removed} was removed from the cluster" in joiners.nodes["b"].last_words(), "b says why it stays out"
    )
    assert joiners.members() == [founder, third]

    joiners.wipe("b")
    joiners.start("b", 200)
    assert len({*joiners.members()} - {founder, removed, third}) == 1


def test_founding_needs_an_admin_and_every_node_of_one_list(joiners):
    joiners.start("ab", 503)
    done = joiners.run("cluster init --timeout 5")
    assert done.code == 3 and joiners.addresses["c"] in done.err
    done = joiners.run("cluster init", who="alice")
    assert done.code == 1 and "needs the role admin" in done.err
    joiners.start("c", 503, join=joiners.addresses["c"])
    done = joiners.run("cluster init")
    assert done.code == 1 and "the same list" in done.err
    assert [node.stop() for node in joiners.nodes.values()] == [0, 0, 0]
    assert not any((joiners.directory / name).exists() for name in "abc")


def test_a_second_process_with_a_members_settings_does_not_evict_it(start_node, tmp_path):
    first, second = start_node("a", "--bootstrap").leads(), start_node("b")
    done = run_here("member", "add", "b", second.address, "--nonvoter", "--addresses", first.address)
    assert "b is a non-voter" in done.out
    done = run_here("member", "add", "a", first.address, "--nonvoter", "--addresses", first.address)
    assert done.code == 1 and "a is a voter" in done.err
    options = ["--id", "b", "--address", second.address, "--listen", free_addresses(1)[0], "--join", first.address]
    command = [*COMMAND, "node", *options, "--data-dir", str(tmp_path / "twin")]
    with subprocess.Popen(command, env=ENVIRONMENT, stderr=subprocess.PIPE, text=True) as twin:
        verdict = next(line for line in twin.stderr if "belongs to b" in line or "replaces" in line)
        twin.kill()
    assert "belongs to b" in verdict


@pytest.mark.parametrize("gateway", ["fix --session ALICE=1", "web"])
def test_a_gateway_lives_without_a_cluster_and_is_ready_only_with_one(gateway, start_node, tmp_path):
    address, listen, probes = free_addresses(3)
    command = [*COMMAND, *gateway.split(), "--addresses", address, "--listen", listen, "--probes", probes]
    with subprocess.Popen(command, env=ENVIRONMENT, cwd=tmp_path) as process:
        try:
            until_probed(probes, 503)
            node = start_node("a", "--bootstrap", address=address)
            until_probed(probes, 200)
            node.stop(signal.SIGKILL)
            until_probed(probes, 503)
        finally:
            process.kill()
