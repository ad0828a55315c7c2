"""What the node's half makes of the bridge's connections and answers, without a Raft process."""

import asyncio
import errno
from contextlib import closing
from unittest.mock import AsyncMock

from backend_nodes import Journal

from matchengine.errors import NotLeaderError
from matchengine.replication.backends.hashicorp import bridge_sockets
from matchengine.replication.backends.hashicorp.bridge_frames import BridgeOutcome, Code
from matchengine.replication.backends.hashicorp.hashicorp_backend import HashicorpBackend
from matchengine.replication.config import NodeConfig


def make_backend(directory):
    return HashicorpBackend(NodeConfig("a", "127.0.0.1:1", directory, engine="hashicorp"), Journal(), None)


async def test_a_read_whose_leader_is_replaced_has_no_unknown_outcome(tmp_path):
    engine, found = make_backend(tmp_path), []
    engine.read_index(found.append)
    await asyncio.sleep(0)  # the barrier begins in the next turn
    (number,) = engine._requests._requests
    engine._take_outcome(BridgeOutcome(number, Code.UNKNOWN, 0, b"leadership lost while committing log"))
    assert [type(each.error) for each in found] == [NotLeaderError]


async def test_a_connection_that_finds_no_file_descriptor_is_accepted_later(tmp_path, monkeypatch):
    """Otherwise no snapshot would ever be taken again, and the log would grow."""
    monkeypatch.setattr(bridge_sockets, "_ACCEPT_PAUSE_S", 0)
    no_descriptor = OSError(errno.EMFILE, "Too many open files")
    outcomes = [no_descriptor, ("connection", ""), asyncio.CancelledError]
    monkeypatch.setattr(asyncio.get_running_loop(), "sock_accept", AsyncMock(side_effect=outcomes))
    accepted = asyncio.Queue()
    with closing(bridge_sockets.BridgeSockets(tmp_path / "run", accepted.put, lambda: None)):
        assert await accepted.get() == "connection"
