"""What the node's half makes of the bridge's connections and answers, without a Raft process."""

import asyncio
import errno

from backend_nodes import Journal

from matchengine.errors import NotLeaderError
from matchengine.replication.backends.hashicorp import hashicorp_backend
from matchengine.replication.backends.hashicorp.bridge_frames import BridgeOutcome, Code
from matchengine.replication.backends.hashicorp.hashicorp_backend import HashicorpBackend
from matchengine.replication.config import NodeConfig


def make_backend(directory):
    return HashicorpBackend(NodeConfig("a", "127.0.0.1:1", directory, engine="hashicorp"), Journal(), None)


async def test_a_read_whose_leader_is_replaced_has_no_unknown_outcome(tmp_path):
    engine, found = make_backend(tmp_path), []
    engine._loop = asyncio.get_running_loop()
    engine.read_index(found.append)
    await asyncio.sleep(0)  # the barrier begins in the next turn
    (number,) = engine._requests
    engine._take_outcome(BridgeOutcome(number, Code.UNKNOWN, 0, b"leadership lost while committing log"))
    assert [type(each.error) for each in found] == [NotLeaderError]


class CrowdedLoop:
    """Has no file descriptor for the first connection."""

    def __init__(self):
        self.outcomes = [OSError(errno.EMFILE, "Too many open files"), ("connection", "")]

    async def sock_accept(self, _):
        outcome = self.outcomes.pop(0)
        if isinstance(outcome, OSError):
            raise outcome
        return outcome


async def test_a_connection_that_finds_no_file_descriptor_is_accepted_later(tmp_path, monkeypatch):
    """Otherwise no snapshot would ever be taken again, and the log would grow."""
    monkeypatch.setattr(hashicorp_backend, "_ACCEPT_PAUSE_S", 0)
    engine, accepted = make_backend(tmp_path), asyncio.get_running_loop().create_future()
    engine._loop, engine._listener_socket, engine._greet = CrowdedLoop(), None, lambda connection: connection
    engine._background = accepted.set_result
    accepting = asyncio.create_task(engine._accept())
    await asyncio.wait([accepting, accepted], return_when=asyncio.FIRST_COMPLETED)
    accepting.cancel()
    assert (accepted.done() and accepted.result()) == "connection"
