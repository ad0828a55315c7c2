"""One id, one process: on either backend, a copy of a running node does not start, and a node that has moved does."""

import json
import shutil
import socket
import time

import pytest
from backend_nodes import ALONE, Journal, Nodes, leads
from tests.replication.conftest import on_each_backend

from async_waiting import until
from matchengine.cluster.processes import free_addresses
from matchengine.errors import DataDirError
from matchengine.replication.auth.identity import AccessRole, Identity
from matchengine.replication.raft.proposals import ChangeKind, ChangeMembership
from matchengine.replication.sessions import SessionMachine

pytestmark = on_each_backend

REFUSAL = "already runs at .* `matchengine backup` and `matchengine restore`"


@pytest.fixture
async def staging(nodes, tmp_path):
    """The nodes that start from copies."""
    async with Nodes(tmp_path / "staging", nodes.engine) as staging:
        yield staging


def program():
    return SessionMachine(Journal())


def copy(node, staging):
    target = staging.directory / node.config.id
    return shutil.copytree(node.config.data_dir, target, ignore=shutil.ignore_patterns("run", "*.tmp"))


async def original(nodes, **more):
    """The only node of a cluster, at rest, whose directory has the cluster's identity."""
    node = await nodes.led(machine=program(), timing=ALONE, **more)
    await until(lambda: node.group.backend.cluster_id)
    await node.barrier()
    return node


def listening_at(address):
    """A socket that takes connections and never answers."""
    host, port = address.split(":")
    return socket.create_server((host, int(port)))


@pytest.mark.ci
async def test_no_copy_of_a_running_cluster_starts_and_its_leader_keeps_the_lead(nodes, staging):
    leader = await nodes.led(machine=program())
    members = [leader, *[await nodes.join(leader, name, machine=program()) for name in "bc"]]
    index = await leader.barrier()
    for member in members:
        await member.wait_applied(index)
        await until(lambda member=member: member.group.backend.cluster_id)
    term = (await leader.status()).term
    for member in members:
        copy(member, staging)
        with pytest.raises(DataDirError, match=REFUSAL):
            await staging.start(member.config.id, machine=program())
    await leader.barrier()
    assert (await leader.status()).term == term


async def test_a_copy_that_announces_the_address_of_its_original_is_refused(nodes, staging):
    node = await original(nodes)
    copy(node, staging)
    with pytest.raises(DataDirError, match=REFUSAL):
        await staging.start(machine=program(), address=node.config.address, listen=free_addresses(1)[0])


async def test_a_copy_is_refused_before_its_peers_file_is_applied(nodes, staging):
    directory = copy(await original(nodes), staging)
    (address,) = free_addresses(1)
    (directory / "peers.json").write_text(json.dumps([{"id": "a", "address": address}]))
    files = set(directory.rglob("*"))
    with pytest.raises(DataDirError, match=REFUSAL):
        await staging.start(machine=program(), address=address)
    assert set(directory.rglob("*")) == files


async def test_a_copy_is_refused_with_certificates(nodes, staging, tmp_path):
    pytest.importorskip("cryptography", reason="cryptography is not installed; it makes the certificates")
    from matchengine.replication.auth.authority import found_authority

    found_authority(tmp_path / "certificates", 30).issue(Identity(AccessRole.NODE, "a"), (), 30)
    tls = tmp_path / "certificates" / "a"
    copy(await original(nodes, tls=tls), staging)
    with pytest.raises(DataDirError, match=REFUSAL):
        await staging.start(machine=program(), tls=tls)


async def test_a_copy_is_refused_without_an_identity_and_with_the_members_in_a_snapshot(nodes, staging):
    node = await nodes.led(timing=ALONE, trailing_entries=0)
    await node.propose(b"x")
    await node.snapshot()
    assert node.cluster_id == ""
    copy(node, staging)
    with pytest.raises(DataDirError, match=REFUSAL):
        await staging.start()


async def test_a_node_that_has_moved_is_warned_of_copies_and_is_then_sought_at_its_new_address(nodes, staging, caplog):
    await (await original(nodes)).stop()
    moved = await nodes.start(machine=program(), timing=ALONE)
    assert "If its directory is a copy, stop this node" in caplog.text
    await leads(moved)
    await moved.change_membership(ChangeMembership(ChangeKind.ADD_VOTER, "a", moved.config.address))
    copy(moved, staging)
    with pytest.raises(DataDirError, match=f"already runs at {moved.config.address}"):
        await staging.start(machine=program())


@pytest.mark.parametrize("has_cluster", [True, False])
async def test_a_node_moves_although_a_stranger_with_its_id_has_its_old_address(nodes, staging, has_cluster):
    node = await original(nodes)
    await node.stop()
    if has_cluster:
        await original(staging, address=node.config.address)
    else:
        await staging.start(machine=program(), address=node.config.address)
    await leads(await nodes.start(machine=program(), timing=ALONE))


async def test_a_node_moves_while_its_old_process_is_ending(nodes, staging):
    node = await original(nodes)
    await node.shutdown(2)
    copy(node, staging)
    await leads(await staging.start(machine=program(), timing=ALONE))


@pytest.mark.ci
async def test_a_node_moves_although_its_old_address_is_silent(nodes):
    node = await original(nodes)
    await node.stop()
    with listening_at(node.config.address):
        await leads(await nodes.start(machine=program(), timing=ALONE))


async def test_a_silent_proxy_in_front_of_a_node_hardly_delays_its_restart(nodes):
    address, listen = free_addresses(2)
    await (await original(nodes, address=address, listen=listen)).stop()
    with listening_at(address):
        began = time.monotonic()
        await nodes.start(machine=program(), address=address, listen=listen)
        assert time.monotonic() - began < 2
