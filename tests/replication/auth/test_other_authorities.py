"""Certificates from the real openssl: the manual's recipe works, and a refusal names what is wrong with a variation."""

import asyncio
import re
import shutil
import subprocess

import pytest
import yaml
from backend_nodes import ALONE
from tests.docs.page_blocks import run_by

from matchengine import Machine, MachineClient, Node, NodeConfig, NoLeaderError, RefusedError
from matchengine.cluster.processes import free_addresses
from matchengine.replication.auth import directory
from matchengine.replication.client.admin import Admin
from matchengine.replication.client.nodes.channel_pool import Channels
from matchengine.replication.host import majority_check

pytestmark = [pytest.mark.ci, pytest.mark.skipif(not shutil.which("openssl"), reason="openssl is not installed")]

RECIPE, RESOURCE = (block.text for block in run_by(__file__, "docs/guides/security.md"))
P256, OWN_NAME = "-newkey ec -pkeyopt ec_paramgen_curve:P-256", ",DNS:nodeA.nodes.matchengine"


class Sum(Machine[int, int]):
    total: int = 0

    def execute(self, number: int) -> int:
        self.total += number
        return self.total


@pytest.fixture
def site(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    run(RECIPE)


def run(script):
    subprocess.run(["bash", "-ec", script], check=True, capture_output=True)


def issue_again(old, new, name="nodeA"):
    """Run the recipe for one certificate, with a change; nodeB is made like nodeA."""
    script = re.sub(r"^openssl req.*\n.*\n", "", RECIPE, flags=re.MULTILINE)
    script = re.sub(rf"^issue {'nodeA' if name == 'alice' else 'alice'}.*", "", script, flags=re.MULTILINE)
    assert old in script
    run(script.replace(old, new).replace("nodeA", name))


def node(name="nodeA", **more):
    config = NodeConfig(name, free_addresses(1)[0], name, tls=f"certs/{name}", timing=ALONE, **more)
    return Node(config, Sum())


async def add_one(address, timeout_s=60):
    async with MachineClient(Sum, address, tls="certs/alice", timeout_s=timeout_s) as client:
        return await client.apply(1)


@pytest.mark.parametrize(
    ("old", "new"),
    [("P-256", "P-384"), (P256, "-newkey rsa:2048"), (OWN_NAME, ",DNS:*.nodes.matchengine")],
)
async def test_nodes_and_clients_work_with_the_recipe(site, old, new):
    issue_again(old, new, "nodeB")
    async with node(bootstrap=True) as first, node("nodeB") as second:
        assert await add_one(first.config.address) == 1
        await first.add_nonvoter("nodeB", second.config.address)
        async with asyncio.timeout(60):
            while second.machine.total != 1:  # noqa: ASYNC110
                await asyncio.sleep(0.01)
        assert await add_one(second.config.address) == 2


def test_the_resource_for_cert_manager_asks_for_the_names_of_the_recipe():
    spec = yaml.safe_load(RESOURCE)["spec"]
    names = [*(f"URI:{uri}" for uri in spec["uris"]), *(f"DNS:{name}" for name in spec["dnsNames"])]
    assert f" {','.join(names)}\n" in RECIPE


@pytest.mark.parametrize(
    ("old", "new", "fault"),
    [
        (",DNS:nodes.matchengine", "", "lacks the DNS name nodes.matchengine"),
        (OWN_NAME, "", "lacks the DNS name nodeA.nodes.matchengine"),
        ("URI:spiffe://matchengine/node/nodeA,", "", "0 URIs; .* spiffe://matchengine/ROLE/NAME"),
        ("P-256", "P-521", "its key is P-521, and gRPC accepts only"),
        (P256, "-newkey ed25519", "its key is Ed25519, and gRPC accepts only"),
        ("serverAuth,clientAuth", "serverAuth", "needs the extended key usage clientAuth"),
        ("serverAuth,clientAuth", "clientAuth", "needs the extended key usages serverAuth and clientAuth"),
    ],
)
def test_a_node_refuses_a_faulty_certificate_at_its_start_and_as_a_renewal(site, caplog, monkeypatch, old, new, fault):
    monkeypatch.setattr(directory, "_POLL_S", 0)
    running = directory.TlsDirectory("certs/nodeA")
    before = running.current
    issue_again(old, new)
    assert running.current is before
    assert re.search(f"{fault}.* stay in force", caplog.text)
    members = dict(zip(("nodeA", "nodeB"), free_addresses(2), strict=True))
    with pytest.raises(ValueError, match=fault):
        Node(NodeConfig("nodeA", members["nodeA"], "data", tls="certs/nodeA", members=members), Sum())


async def test_a_node_without_its_own_name_works_alone_and_is_not_added_as_a_voter(site, monkeypatch):
    monkeypatch.setattr(majority_check, "WAIT_S", 0.3)
    for name in ("nodeA", "nodeB"):
        issue_again(OWN_NAME, "", name)
    async with node(bootstrap=True) as first, node("nodeB") as second:
        assert await add_one(first.config.address) == 1
        with pytest.raises(RefusedError, match=r"lacks the DNS name nodeB\.nodes\.matchengine"):
            await first.add_voter("nodeB", second.config.address)


async def test_who_adds_a_running_node_of_another_authority_learns_that_its_certificate_is_the_reason(
    site, tmp_path, monkeypatch
):
    channels = Channels(tmp_path / "certs/alice")
    (tmp_path / "other").mkdir()
    monkeypatch.chdir(tmp_path / "other")
    run(RECIPE)
    async with node("nodeA") as foreign:
        with pytest.raises(RefusedError, match=r"the certificate of the node at \S+ is not accepted"):
            await Admin(channels).until_joinable("", "nodeA", foreign.config.address, 0.2)
    await channels.close()


@pytest.mark.parametrize(("old", "new", "key"), [("P-256", "P-521", "P-521"), (P256, "-newkey ed25519", "Ed25519")])
async def test_a_client_learns_that_its_key_is_the_reason(site, old, new, key):
    issue_again(old, new, "alice")
    async with node(bootstrap=True) as first:
        with pytest.raises(NoLeaderError, match=f"does not accept the certificate shown to it .*: its key is {key}"):
            await add_one(first.config.address, timeout_s=0.3)
