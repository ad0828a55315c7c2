"""The Backup call: the state at one entry, one backup at a time, and no memory held for a client that does not read."""

import asyncio

import grpc
import pytest

from matchengine.errors import BusyError
from matchengine.replication.server import backups
from matchengine.replication.server.backups import Backups
from matchengine.replication.sessions import SessionMachine
from matchengine.replication.storage.backup_file import read_header, read_state
from matchengine.service import exchange_services
from matchengine.v1.cluster_pb2 import BackupRequest
from matchengine.v1.cluster_pb2_grpc import ClusterStub
from matchengine.venue.client.exchange import BUY, ExchangeClient
from matchengine.venue.exchange_machine import ExchangeStateMachine


async def test_a_backup_has_the_state_and_its_hash(exchange_node, serving, tmp_path):
    async with serving(exchange_node, exchange_services) as channel:
        async with ExchangeClient([exchange_node.served_at]) as client:
            await client.add_instrument("ACME", "0.05", "0.1")
            await client.new_order("ACME", BUY, "1", "2", cl_ord_id=7)
        parts = [part.data async for part in ClusterStub(channel).Backup(BackupRequest())]
        (tmp_path / "x").write_bytes(b"".join(parts))
        header = read_header(tmp_path / "x")
        restored = SessionMachine(ExchangeStateMachine())
        restored.restore(read_state(tmp_path / "x"))
        assert restored.state_hash().hex() == header.state_hash == exchange_node.machine.state_hash().hex()
        assert (header.index, header.node) == (exchange_node.engine.index, "node1")
        assert header.members == ("node1", "node2", "node3")


async def test_without_a_leader_there_is_no_backup(serving, exchange_node, failing):
    exchange_node.lead(False, "", "")
    async with serving(exchange_node) as channel:
        text, _ = await failing(anext(aiter(ClusterStub(channel).Backup(BackupRequest()))), grpc.StatusCode.UNAVAILABLE)
    assert "leader" in text


async def test_a_second_backup_waits_for_the_end_of_the_first(exchange_node):
    begun, go_on, made = asyncio.Event(), asyncio.Event(), Backups(exchange_node)

    async def hold(_):
        begun.set()
        await go_on.wait()

    async def take(_):
        pass

    first = asyncio.create_task(made.send(hold))
    await begun.wait()
    with pytest.raises(BusyError, match="another backup"):
        await made.send(take)
    go_on.set()
    await first
    await made.send(take)


async def test_a_client_that_reads_nothing_loses_its_backup(exchange_node, monkeypatch):
    monkeypatch.setattr(backups, "TAKE_S", 0.01)
    made = Backups(exchange_node)
    with pytest.raises(BusyError, match="took no data"):
        await made.send(lambda _: asyncio.Event().wait())


@pytest.fixture
def large_backups(exchange_node, monkeypatch):
    """Backups whose file is one chunk of 1 MiB."""
    monkeypatch.setattr(backups, "backup_chunks", lambda *_: iter([bytes(2**20)]))
    return Backups(exchange_node)


async def test_a_large_chunk_is_sent_in_parts(large_backups):
    sizes = []

    async def take(part):
        sizes.append(len(part))

    await large_backups.send(take)
    assert sizes == [2**18] * 4


async def test_a_client_gets_time_for_the_parts_that_are_still_on_the_link(large_backups, monkeypatch):
    monkeypatch.setattr(backups, "TAKE_S", 0)
    taken = []

    async def take_the_first_at_once(part):
        if taken:
            for _ in range(5):  # a timeout of 0 s would expire in these turns of the event loop
                await asyncio.sleep(0)
        taken.append(part)

    await large_backups.send(take_the_first_at_once)
    assert len(taken) == 4
