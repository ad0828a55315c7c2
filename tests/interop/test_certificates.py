"""Nodes on HashiCorp Raft with certificates, in one cluster with ours."""

import asyncio
import os
import subprocess
import sys
from contextlib import AsyncExitStack, ExitStack, contextmanager, suppress
from pathlib import Path

import grpc
import pytest
from backend_nodes import Nodes, of_exchange
from library_nodes import TIMEOUT_S
from tests.replication.auth.conftest import authority_module, certificates  # noqa: F401 - fixtures

from matchengine import HASHICORP, ExchangeClient
from matchengine.cluster.processes import free_addresses
from matchengine.replication.auth.directory import TlsDirectory
from matchengine.replication.client.admin import Admin
from matchengine.replication.client.nodes.channel_pool import Channels
from matchengine.replication.transport.grpc_endpoints import peer_channel, service_channel
from matchengine.venue.client.exchange import BUY
from matchengine.wire import raft_admin_pb2 as admin
from matchengine.wire.example_pb2 import AddWordRequest, GetWordsRequest
from matchengine.wire.example_pb2_grpc import ExampleStub
from matchengine.wire.raft_admin_pb2_grpc import RaftAdminStub
from matchengine.wire.raft_transport_pb2 import RequestVoteRequest, RPCHeader
from matchengine.wire.raft_transport_pb2_grpc import RaftTransportStub

pytestmark = pytest.mark.ci

ROOT = Path(__file__).resolve().parents[2]


async def test_both_backends_replicate_one_exchange(certificates, tmp_path, go_programs):  # noqa: F811 - the fixture
    """A node of each backend; each leads once, and roles are checked at both."""
    ours = certificates / "ours"
    members = dict(zip("ab", free_addresses(2), strict=True))
    async with Nodes(tmp_path) as starter, AsyncExitStack() as stack:
        nodes = {}
        for name, engine in (("a", "hashicorp"), ("b", "matchengine")):
            settings = {"address": members[name], "bootstrap": name == "a", "tls": ours / name, "timing": HASHICORP}
            nodes[name] = await starter.start(name, engine=engine, **settings, **of_exchange())
        channels = {name: service_channel(members["a"], TlsDirectory(ours / name)) for name in ("ada", "vera", "b")}
        for channel in channels.values():
            stack.push_async_callback(channel.close)
        client = await stack.enter_async_context(
            ExchangeClient(list(members.values()), tls=ours / "ada", account=1, timeout_s=TIMEOUT_S)
        )
        await client.add_instrument("ACME", "0.01", "1")
        await Admin(Channels(ours / "ada")).add_voter(members["a"], "b", members["b"])
        found = []
        for number, (leader, follower) in enumerate((("a", "b"), ("b", "a")), 1):
            found.append((await client.new_order("ACME", BUY, "1", "1.00", cl_ord_id=number))[0].exec_type)
            await nodes[leader].transfer_leadership(follower)
        # What a client writes into the metadata counts for nothing.
        forged = (("matchengine-caller", "spiffe://matchengine/admin/ada"),)
        for request, metadata in ((admin.SnapshotRequest(), ()), (admin.SnapshotRequest(), forged)):
            with pytest.raises(grpc.aio.AioRpcError, match="needs the role admin; this is viewer vera"):
                await RaftAdminStub(channels["vera"]).Snapshot(request, metadata=metadata)
        await RaftAdminStub(channels["ada"]).Snapshot(admin.SnapshotRequest())
        vote = RequestVoteRequest(rpc_header=RPCHeader(protocol_version=3, id=b"c", addr=b"c:1"), term=9)
        for name, text in (("ada", "this needs the certificate of a node"), ("b", 'calls itself \\\\?"c')):
            with pytest.raises(grpc.aio.AioRpcError, match=text):
                await RaftTransportStub(channels[name]).RequestVote(vote)
    assert found == ["0", "0"]


@contextmanager
def running(command):
    environment = {**os.environ, "PYTHONPATH": str(ROOT / "src")}
    with subprocess.Popen(command, env=environment, stderr=subprocess.PIPE) as process:
        try:
            yield process
        finally:
            process.kill()


async def test_a_word_tracker_in_go_and_ours_are_one_cluster(certificates, tmp_path, go_programs):  # noqa: F811 - the fixture
    """HashiCorp's node founds the cluster, and ours takes over."""
    ours = certificates / "ours"
    go, python = free_addresses(2)
    flags = [f"--raft_data_dir={tmp_path}", "--raft_bootstrap"]
    programs = [
        [str(go_programs["go"] / "wordtracker"), "--raft_id=a", f"--address={go}", f"--tls={ours / 'a'}", *flags],
        [
            *(sys.executable, str(ROOT / "examples" / "words.py"), "--raft-id=b", f"--address={python}"),
            *(f"--tls={ours / 'b'}", f"--raft-data-dir={tmp_path}"),
        ],
    ]

    async def asked(call, is_good=bool):
        """The answer, once there is a good one."""
        async with asyncio.timeout(TIMEOUT_S):
            while True:
                with suppress(grpc.aio.AioRpcError):
                    answer = await call()
                    if is_good(answer):
                        return answer
                await asyncio.sleep(0.05)

    async def main():
        tls = TlsDirectory(ours / "b")
        async with peer_channel(go, tls, "a") as leader, service_channel(python, tls) as follower:
            await asked(lambda: ExampleStub(leader).AddWord(AddWordRequest(word="certificates"), timeout=5))
            future = await RaftAdminStub(leader).AddVoter(admin.AddVoterRequest(id="b", address=python))
            assert (await RaftAdminStub(leader).Await(future)).error == ""
            # Otherwise it may not be there in time for the transfer.
            await asked(
                lambda: RaftAdminStub(follower).AppliedIndex(admin.AppliedIndexRequest()), lambda a: a.index > 1
            )
            future = await RaftAdminStub(leader).LeadershipTransfer(admin.LeadershipTransferRequest())
            assert (await RaftAdminStub(leader).Await(future)).error == ""
            await asked(lambda: ExampleStub(follower).AddWord(AddWordRequest(word="authorities"), timeout=5))
            return (await ExampleStub(follower).GetWords(GetWordsRequest())).best_words

    with ExitStack() as stack:
        for command in programs:
            stack.enter_context(running(command))
        assert sorted(await main())[1:] == ["authorities", "certificates"]
