"""Which connections end when a node has too much in memory."""

import asyncio
from unittest.mock import AsyncMock, Mock

import pytest

from matchengine.replication.admission import memory_watch
from matchengine.replication.admission.accepted_connections import OpenConnection
from matchengine.replication.admission.grpc_holders import grpc_holders
from matchengine.replication.admission.memory_watch import Holder, MemoryWatch, heaviest
from matchengine.replication.admission.open_calls import CallsOfConnection, OpenCalls

MIB = 2**20
LIMIT_MIB = 1600


def estimates(*, has_certificates=False, **clients):
    """The MiB for each host, from its open calls, the MiB that it has sent, and those that calls have read."""
    calls, connections = OpenCalls(), []
    calls.note_node("ipv4:peer:1")
    for host, (count, sent, read) in clients.items():
        connections.append(OpenConnection(3, (host, 1), sent * MIB))
        if count:
            its_calls = calls.by_connection[connections[-1].name] = CallsOfConnection("")
            its_calls.count, its_calls.read = count, read * MIB
    accepted = Mock(among=AsyncMock(return_value=connections))
    holders = asyncio.run(grpc_holders(accepted, calls, has_certificates=has_certificates))
    return {holder.client: holder.size // MIB for holder in holders}


def test_a_connection_counts_with_its_calls_and_its_unread_bytes():
    found = estimates(gateway=(3, 5000, 4999), loud=(100, 400, 0), follower=(1000, 0, 0))
    assert found == {"gateway": 1, "loud": 403, "follower": 31}


def test_an_old_connection_counts_no_more_than_its_calls_can_hold():
    assert estimates(old=(1, 5000, 0)) == {"old": 16}


def test_only_with_certificates_a_connection_without_calls_is_known_to_be_no_peer():
    assert estimates(peer=(0, 5000, 0), other=(0, 4, 0)) == {}
    assert estimates(peer=(0, 5000, 0), other=(0, 4, 0), has_certificates=True) == {"other": 4}


def test_many_small_connections_of_one_client_end_before_a_larger_one_of_another():
    holders = [Holder("trader", 5, print), *[Holder("many", 1, print)] * 100, Holder("large", 50, print)]
    assert sorted(holder.client for holder in heaviest(holders, 20)) == ["large", *["many"] * 85]


@pytest.mark.parametrize(
    ("host", "name"),
    [("::ffff:10.0.0.1", "ipv4:10.0.0.1:7"), ("10.0.0.1", "ipv4:10.0.0.1:7"), ("::1", "ipv6:%5B::1%5D:7")],
)
def test_a_connection_has_the_name_that_grpc_gives_it(host, name):
    assert OpenConnection(3, (host, 7), 0).name == name


class Process:
    """Has ``own`` MiB, and connections: for each, its estimate and the MiB that it holds."""

    def __init__(self, monkeypatch):
        self.own, self.open, self.ended = 0, {}, []
        monkeypatch.setattr(memory_watch, "resident_bytes", self._resident)
        for name, value in (("_SHORTEST_S", 0), ("_LONGEST_S", 0), ("_trim", lambda: None), ("gc", Mock())):
            monkeypatch.setattr(memory_watch, name, value)
        self.watch = MemoryWatch(LIMIT_MIB * MIB)
        self.watch.ports.append(self._holders)

    def run(self, own, connections, returning=()):
        """The clients that are ended in a hundred looks; those in ``returning`` connect again at once."""
        self.own, self.open, self.ended, self._returning, self._looks = own, dict(connections), [], returning, 100
        with pytest.raises(EOFError):
            asyncio.run(self.watch.keep())
        return set(self.ended)

    def _resident(self):
        self._looks -= 1
        if not self._looks:
            raise EOFError
        return (self.own + sum(held for _, held in self.open.values())) * MIB

    async def _holders(self):
        def end(name):
            self.ended.append(name)
            if name not in self._returning:
                del self.open[name]

        return [Holder(name, size * MIB, lambda name=name: end(name)) for name, (size, _) in self.open.items()]


def test_decoys_do_not_raise_the_bound(monkeypatch, caplog):
    connections = {"decoy": (9000, 0), "hidden": (10, 2000), "trader": (1, 1)}
    assert Process(monkeypatch).run(100, connections, returning=["decoy"]) == {"decoy", "hidden"}
    assert "raise --memory" not in caplog.text


def test_a_state_above_the_limit_does_not_end_a_gateway_again_and_again(monkeypatch, caplog):
    process, gateway = Process(monkeypatch), {"gateway": (2, 2)}
    assert process.run(2000, gateway) == {"gateway"}
    assert caplog.messages[-1] == "the process needs 2000 MiB for itself, and the limit is 1600: raise --memory"
    assert not process.run(2098, gateway)
    assert process.run(2000, {"loud": (101, 101), **gateway}) == {"loud"}, "clients are still bounded"
    assert not process.run(1000, gateway)
    assert process.run(1000, {"loud": (601, 601)}) == {"loud"}, "the limit holds again when the state has shrunk"
