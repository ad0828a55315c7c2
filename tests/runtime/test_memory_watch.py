"""Which connections end when a node has too much in memory."""

import asyncio
from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock

import pytest

from matchengine.runtime import memory_watch
from matchengine.runtime.accepted_connections import OpenConnection
from matchengine.runtime.memory_watch import MemoryWatch, heaviest

MIB = 2**20


def ended(**clients):
    """For each client: its open calls, the MiB that it has sent, and those that calls have read."""
    names = {
        OpenConnection(n, ("10.0.0.1", n), sent * MIB): name for n, (name, (_, sent, _)) in enumerate(clients.items())
    }
    calls = {
        connection.name: SimpleNamespace(count=clients[name][0], read=clients[name][2] * MIB)
        for connection, name in names.items()
        if clients[name][0]
    }
    return [names[connection] for connection in heaviest(names, calls)]


def test_those_with_the_most_unread_bytes_end():
    assert ended(gateway=(3, 5000, 4999), first=(100, 400, 0), second=(100, 300, 0), third=(20, 80, 0)) == [
        "first",
        "second",
    ]


def test_an_old_connection_counts_no_more_than_its_calls_can_hold():
    assert ended(old=(1, 5000, 0), loud=(10, 40, 0)) == ["loud"]


def test_many_calls_count_without_any_bytes():
    assert ended(trader=(2, 0, 0), follower=(1000, 0, 0)) == ["follower"]


def test_peers_and_clients_that_hold_little_stay():
    assert ended(peer=(0, 5000, 0), trader=(2, 70, 70)) == []


@pytest.mark.parametrize(
    ("host", "name"),
    [("::ffff:10.0.0.1", "ipv4:10.0.0.1:7"), ("10.0.0.1", "ipv4:10.0.0.1:7"), ("::1", "ipv6:%5B::1%5D:7")],
)
def test_a_connection_has_the_name_that_grpc_gives_it(host, name):
    assert OpenConnection(3, (host, 7), 0).name == name


def test_a_state_above_the_limit_does_not_end_a_gateway_again_and_again(monkeypatch, caplog):
    gateway, resident = OpenConnection(3, ("10.0.0.1", 7), 0), Mock()
    accepted = Mock(among=AsyncMock(return_value=[gateway]))
    monkeypatch.setattr(memory_watch, "resident_bytes", resident)
    for pause in ("_SHORTEST_S", "_LONGEST_S"):
        monkeypatch.setattr(memory_watch, pause, 0)
    monkeypatch.setattr(memory_watch, "_trim", lambda: None)
    watch = MemoryWatch(accepted, {gateway.name: SimpleNamespace(count=64, read=0)}, 1600 * MIB)

    def ends(*mebibytes):
        """How often the gateway is ended while the watch sees these sizes."""
        accepted.end.reset_mock()
        resident.side_effect = [*(size * MIB for size in mebibytes), EOFError]
        with pytest.raises(EOFError):
            asyncio.run(watch.keep())
        return accepted.end.call_count

    assert ends(*[2000] * 40) == memory_watch._ATTEMPTS
    assert caplog.messages[-1] == "the process needs 2000 MiB for itself, and the limit is 1600: raise --memory"
    assert ends(*[2100] * 10) == 0
    assert ends(2101, 2101, 2000) == 1, "clients are still bounded"
    assert ends(1000, 1600, 1601, 1601, 1000) == 1, "the limit holds again when the state has shrunk"
