"""``peers.json`` in the data directory of a node that starts."""

import json
import logging

import pytest
from backend_nodes import leads

from matchengine.cluster.processes import free_addresses
from matchengine.errors import RecoveryError
from matchengine.replication.config import NodeConfig
from matchengine.replication.host.raft_node import RaftNode
from matchengine.replication.raft.types import Configuration, Restored, Server
from matchengine.replication.storage.storage import open_storage


class Total:
    """Adds numbers up."""

    def __init__(self):
        self.total = 0

    def apply(self, entries):
        self.total += sum(int(entry.data) for entry in entries)
        return [b"%d" % self.total] * len(entries)

    def snapshot(self):
        return iter([b"%d" % self.total])

    def restore(self, chunks):
        self.total = int(b"".join(chunks))


@pytest.fixture
async def stranded(tmp_path):
    """The configuration of a node that had three members and holds 1 + 2 + 3; the others are lost."""
    config = NodeConfig("a", free_addresses(1)[0], tmp_path / "a", bootstrap=True)
    node = await led(config)
    for number in (b"1", b"2", b"3"):
        await node.propose(number)
    await node.stop()
    return config


async def led(config):
    node = RaftNode(config, Total())
    await node.start()
    await leads(node)
    return node


def force(config, peers):
    (config.data_dir / "peers.json").write_text(peers if isinstance(peers, str) else json.dumps(peers))


def restored(config):
    storage = open_storage(config.data_dir, config.id)
    try:
        return storage.restore()
    finally:
        storage.close()


@pytest.mark.ci
async def test_the_node_goes_on_with_its_state_and_the_members_that_were_forced(stranded, caplog):
    """The file is good for one start: a later one begins with what has happened since."""
    last = restored(stranded).entries[-1]
    other = {"id": "b", "address": "127.0.0.1:1", "non_voter": True}
    force(stranded, [{"id": "a", "address": stranded.address}, other])

    async def live(expected):
        node = await led(stranded)
        await node.barrier()
        assert node.machine.total == expected
        assert [server.id for server in (await node.status()).configuration.servers] == ["a", "b"]
        await node.propose(b"4")
        await node.stop()

    with caplog.at_level(logging.WARNING):
        await live(6)
    assert f"a at {stranded.address}, b at 127.0.0.1:1 without a vote" in caplog.text
    assert f"entries 1 to {last.index} (term {last.term}) of this node are committed now" in caplog.text
    assert "committed entries that only lost nodes had are lost" in caplog.text
    assert {path.name for path in stranded.data_dir.glob("peers*")} == {"peers.json.applied"}
    await live(10)


@pytest.mark.ci
async def test_the_older_form_serves_a_node_whose_id_is_its_address(tmp_path):
    address = free_addresses(1)[0]
    config = NodeConfig(address, address, tmp_path / "a", bootstrap=True)
    node = await led(config)
    await node.propose(b"7")
    await node.stop()
    force(config, [address])
    node = await led(config)
    await node.barrier()
    assert node.machine.total == 7
    await node.stop()


@pytest.mark.parametrize(
    ("peers", "text"),
    [
        ("[{]", "Expecting property name"),
        ([{"id": "b", "address": "127.0.0.1:1"}], "id: 'a', the id of this node, is missing"),
        (["127.0.0.1:1"], "id: 'a', the id of this node, is missing"),
        (
            [{"id": "a", "address": "127.0.0.1:1"}],
            "address of 'a': expected '127.0.0.1:[0-9]+', the address of this node, got '127.0.0.1:1'",
        ),
        (
            [{"id": "a", "address": "ADDRESS"}, {"id": "b", "address": "h"}],
            "address of 'b': 'h' is not of the form host:",
        ),
        ([{"id": "a", "address": "ADDRESS", "voter": False}], "unknown field `voter`"),
    ],
)
@pytest.mark.ci
async def test_a_node_that_cannot_take_them_refuses_to_start_and_changes_nothing(stranded, peers, text):
    before = restored(stranded)
    force(stranded, json.dumps(peers).replace("ADDRESS", stranded.address) if isinstance(peers, list) else peers)
    for _ in range(2):
        with pytest.raises(RecoveryError, match=f"peers.json: .*{text}"):
            await RaftNode(stranded, Total()).start()
    assert restored(stranded) == before
    (stranded.data_dir / "peers.json").unlink()
    assert await total_of(stranded) == 6


async def total_of(config):
    node = await led(config)
    await node.barrier()
    total = node.machine.total
    await node.stop()
    return total


async def test_a_node_without_a_state_has_nothing_to_recover(tmp_path):
    config = NodeConfig("a", free_addresses(1)[0], tmp_path / "a", bootstrap=True)
    open_storage(config.data_dir, "a").close()
    force(config, [{"id": "a", "address": config.address}])
    with pytest.raises(RecoveryError, match="nothing to recover: this node has neither entries nor a snapshot"):
        await RaftNode(config, Total()).start()
    assert restored(config) == Restored()


@pytest.mark.ci
async def test_an_exception_of_the_machine_leaves_all_as_it_was(stranded):
    before = restored(stranded)
    force(stranded, [{"id": "a", "address": stranded.address}])

    class Broken(Total):
        def snapshot(self):
            yield b"1"
            raise RuntimeError("no more")

    with pytest.raises(RuntimeError, match="no more"):
        await RaftNode(stranded, Broken()).start()
    assert restored(stranded) == before
    assert await total_of(stranded) == 6
    assert restored(stranded).snapshot.configuration == Configuration((Server("a", stranded.address),))
