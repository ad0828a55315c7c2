"""Clusters with certificates: who is taken for whom, and new certificates while clients trade."""

import asyncio
import shutil
import socket
from typing import Self

import grpc
import pytest
from library_nodes import TIMEOUT_S, Cluster, Words

from command_line import run_here
from matchengine import ForbiddenError, MachineClient, Node, NodeConfig, NoLeaderError, SessionRefusedError, query
from matchengine.cluster.processes import free_addresses
from matchengine.replication.auth import directory as directory_module
from matchengine.replication.auth import probe
from matchengine.replication.auth.directory import TlsDirectory
from matchengine.replication.auth.identity import AccessRole, Identity
from matchengine.replication.transport.grpc_endpoints import peer_channel
from matchengine.replication.transport.wire import make_header
from matchengine.wire import raft_transport_pb2 as pb
from matchengine.wire.raft_transport_pb2_grpc import RaftTransportStub

IDS = ("a", "b", "c")


@pytest.fixture
def look_always(monkeypatch):
    monkeypatch.setattr(directory_module, "_POLL_S", 0)


@pytest.fixture
def own_certificates(certificates, tmp_path):
    """Certificates that a test may change."""
    return shutil.copytree(certificates / "ours", tmp_path / "certificates")


async def restart(cluster, name):
    """Returns when the others have accepted the node again, and it them."""
    await cluster.nodes[name].stop()
    await cluster.start(name)
    directory, here = cluster.certificates / "tom", [cluster.members[name]]
    async with MachineClient(Words, here, tls=directory, timeout_s=TIMEOUT_S) as client:
        await client.query(Words.count, "word")


@pytest.mark.ci
async def test_the_authority_is_replaced_while_clients_trade(own_certificates, authority_module, tmp_path, look_always):
    before = shutil.copytree(own_certificates / "tom", tmp_path / "old")
    cluster = Cluster(tmp_path, IDS, own_certificates)
    async with cluster:
        await cluster.start()
        async with cluster.client("tom") as client:
            count = 0

            async def trade():
                nonlocal count
                for _ in range(3):
                    count += 1
                    assert await client.apply("word") == count
                    assert await client.query(Words.count, "word") == count

            await trade()
            authority = authority_module.found_authority(own_certificates, 30, renew=True)
            await trade()
            for name in IDS:
                authority.issue(Identity(AccessRole.NODE, name), (), 30)
                await trade()
            authority.issue(Identity(AccessRole.TRADER, "tom"), (), 30)
            for name in ("ada", "vera", "fay", "gus", "eve", "ended"):
                shutil.rmtree(own_certificates / name)
            await trade()
            assert authority.retire() == 1
            await trade()
            leader = await cluster.leader()
            await restart(cluster, next(name for name in IDS if cluster.nodes[name] is not leader))
            await restart(cluster, leader.config.id)
            await trade()
            with pytest.raises(NoLeaderError):
                await MachineClient(Words, cluster.addresses, tls=before, timeout_s=0.5).open()


async def asked(channel, sender):
    """The status and the text of a vote that is asked for as ``sender``."""
    request = pb.RequestVoteRequest(rpc_header=make_header(sender, "127.0.0.1:1"), term=9**9, candidate=b"127.0.0.1:1")
    async with channel:
        try:
            await RaftTransportStub(channel).RequestVote(request, timeout=TIMEOUT_S)
        except grpc.aio.AioRpcError as error:
            return error.code(), error.details()
    return grpc.StatusCode.OK, ""


async def test_a_node_speaks_for_itself_only_and_is_dialled_by_its_id(certificates, tmp_path):
    cluster = Cluster(tmp_path, IDS, certificates / "ours")
    own = TlsDirectory(certificates / "ours" / "b")
    async with cluster.make("a"), cluster.make("c"):  # an empty node answers only after it has asked another founder
        address = cluster.members["a"]
        code, text = await asked(peer_channel(address, own, "a"), "c")
        assert (code, text) == (
            grpc.StatusCode.UNKNOWN,
            "rpc_header.id: 'c' is not 'b', for whom the certificate is",
        )
        assert (await asked(peer_channel(address, own, "a"), "b"))[0] is grpc.StatusCode.OK
        code, text = await asked(peer_channel(address, own, "c"), "b")
        assert code is grpc.StatusCode.UNAVAILABLE
        assert "Hostname Verification Check failed" in text


async def test_each_message_of_a_pipeline_has_the_id_of_the_certificate(certificates, tmp_path):
    cluster = Cluster(tmp_path, IDS, certificates / "ours")
    async with cluster.make("a"), cluster.make("c"):  # an empty node answers only after it has asked another founder
        channel = peer_channel(cluster.members["a"], TlsDirectory(certificates / "ours" / "b"), "a")
        async with channel:
            stream = RaftTransportStub(channel).AppendEntriesPipeline()
            for sender in ("b", "c"):
                await stream.write(pb.AppendEntriesRequest(rpc_header=make_header(sender, "h:1"), term=1))
            assert (await stream.read()).term >= 1
            with pytest.raises(grpc.aio.AioRpcError, match="'c' is not 'b'"):
                await stream.read()


@pytest.mark.parametrize(("name", "problem"), [("b", "is for node b, not for node a"), ("ada", "is for admin ada")])
def test_a_node_needs_a_certificate_of_its_own(certificates, tmp_path, name, problem):
    config = NodeConfig("a", "127.0.0.1:1", tmp_path, tls=certificates / "ours" / name)
    with pytest.raises(ValueError, match=f"{problem}.*`matchengine cert node a` makes one"):
        Node(config, Words())


@pytest.mark.ci
async def test_what_a_client_may_not_do_is_an_error_that_names_the_role(certificates, tmp_path):
    cluster = Cluster(tmp_path, IDS, certificates / "ours")
    async with cluster.make("a"), cluster.make("b"):
        await cluster.leader()
        async with cluster.client("vera") as viewer:
            with pytest.raises(SessionRefusedError, match="need the role trader or funder; this is viewer vera"):
                await viewer.apply("x")


class OpenWords(Words):
    @query
    def copy(self) -> Self:
        return super().copy()


@pytest.mark.ci
@pytest.mark.parametrize(
    ("machine", "name", "is_allowed"),
    [(Words, "vera", False), (Words, "tom", False), (Words, "ada", True), (OpenWords, "vera", True)],
)
async def test_the_whole_state_needs_an_admin_unless_it_is_offered(certificates, tmp_path, machine, name, is_allowed):
    (address,) = free_addresses(1)
    config = NodeConfig("a", address, tmp_path, bootstrap=True, tls=certificates / "ours" / "a")
    client = MachineClient(machine, address, tls=certificates / "ours" / name, timeout_s=TIMEOUT_S)
    async with Node(config, machine()) as node, client:
        await node.apply("word", forward=True)
        assert (await node.query(machine.copy)).counts == {"word": 1}
        alone = await asyncio.gather(client.query(machine.copy), return_exceptions=True)
        count, *others = await asyncio.gather(
            client.query(machine.count, "word"),
            client.query(machine.copy),
            anext(client.watch(machine.copy)),
            return_exceptions=True,
        )
    assert count == 1
    assert [type(each) for each in (*alone, *others)] == 3 * [machine if is_allowed else ForbiddenError]


@pytest.mark.ci
def test_a_client_learns_that_tls_is_why_no_node_answers(certificates, tmp_path, portal):
    cluster, no_certificate = (
        Cluster(tmp_path, "a", certificates / "ours"),
        "talks TLS, and this client has no certificate",
    )
    reasons = {"": no_certificate, certificates / "theirs" / "tom": "certificate of the node at .* is not accepted"}
    with portal.wrap_async_context_manager(cluster):
        portal.call(cluster.start)
        for directory, reason in reasons.items():
            client = MachineClient(Words, cluster.addresses, tls=directory, timeout_s=1)
            with pytest.raises(NoLeaderError, match=reason):
                portal.call(client.open)
            with pytest.raises(NoLeaderError, match=reason):
                portal.call(client.query, Words.count, "word")
            portal.call(client.close)
        status = run_here("cluster", "status", "--addresses", *cluster.addresses)
    assert status.code == 3
    assert no_certificate in status.err


def test_a_node_that_hangs_is_not_taken_for_one_without_tls(certificates, monkeypatch):
    monkeypatch.setattr(probe, "_SHORT_S", 0.05)
    with socket.create_server(("127.0.0.1", 0)) as silent:
        address = f"127.0.0.1:{silent.getsockname()[1]}"
        for directory in ("", str(certificates / "ours" / "tom")):
            assert probe.explain_silence(address, directory) == ""
