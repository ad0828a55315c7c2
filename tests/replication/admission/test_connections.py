"""Which connections end when a node has too many, or too much in memory."""

import asyncio
import errno
import resource
import socket
from contextlib import ExitStack
from functools import partial
from unittest.mock import AsyncMock, Mock

import pytest

from matchengine.replication.admission import connections, memory_limit, sockets
from matchengine.replication.admission.connections import PortLimits, max_connections
from matchengine.replication.admission.memory_limit import MemoryLimit, OpenConnection
from matchengine.replication.admission.sockets import AcceptedSocket, AcceptedSockets

MIB = 2**20


class Port:
    """A listening socket, and the limit of 8 connections for it."""

    def __init__(self, stack, *, has_certificates=True):
        self._stack = stack
        self._server = stack.enter_context(socket.create_server(("127.0.0.1", 0)))
        self.sockets = stack.enter_context(AcceptedSockets(self._server.getsockname()[1]))
        self.limits = PortLimits(8, 0, has_certificates=has_certificates)

    def connect(self, data=b""):
        client = self._stack.enter_context(socket.create_connection(self._server.getsockname()))
        self._stack.enter_context(self._server.accept()[0])
        client.sendall(data)
        client.setblocking(False)
        return client

    async def check(self):
        await self.limits.check_count(self.sockets)


@pytest.fixture
def new_port():
    with ExitStack() as stack:
        yield partial(Port, stack)


def name_of(client):
    return "ipv4:{}:{}".format(*client.getsockname())


def count_ended(clients):
    def has_ended(client):
        try:
            return client.recv(1) == b""
        except BlockingIOError:
            return False

    return sum(map(has_ended, clients))


@pytest.mark.parametrize(("files", "most"), [(1024, 512), (20_000, 4096), (resource.RLIM_INFINITY, 4096)])
def test_half_of_the_files_are_for_the_node(files, most, monkeypatch):
    monkeypatch.setattr(resource, "getrlimit", lambda _: (files, files))
    assert max_connections(4096) == most


async def test_above_the_limit_idle_connections_end_and_those_of_traders_stay(new_port, caplog):
    port, elsewhere = new_port(), new_port().connect()
    traders, idle = [port.connect(b"an order") for _ in range(3)], [port.connect() for _ in range(5)]
    await port.check()
    assert count_ended(idle) == 0
    idle += [port.connect() for _ in range(4)]
    await port.check()
    assert (count_ended(idle), count_ended([*traders, elsewhere])) == (5, 0)
    assert caplog.messages == ["ended 5 idle connections, 5 of them from 127.0.0.1: the limit is 8"]


async def test_the_connection_of_a_member_stays_however_many_of_nodes_have_come_and_gone(new_port):
    port = new_port()
    member, clients = port.connect(), [port.connect(b"more than the member") for _ in range(9)]
    port.limits.calls.of_nodes |= {name_of(member), *(f"ipv4:127.0.0.2:{number}" for number in range(5000))}
    await port.check()
    assert port.limits.calls.of_nodes == {name_of(member)}
    for each in await port.limits.of_clients(port.sockets):
        each.end()
    assert (count_ended([member]), count_ended(clients)) == (0, 9)


@pytest.mark.parametrize(("has_certificates", "strangers"), [(False, []), (True, [("127.0.0.1", 0)])])
async def test_only_with_certificates_a_connection_without_calls_is_known_to_be_no_member(
    new_port, has_certificates, strangers
):
    port = new_port(has_certificates=has_certificates)
    caller, _ = port.connect(), port.connect()

    async def call():
        port.limits.calls.begin(name_of(caller), "trader tom")
        return sorted((each.client, each.calls) for each in await port.limits.of_clients(port.sockets))

    assert await asyncio.create_task(call()) == [*strangers, ("trader tom", 1)]
    await asyncio.sleep(0)  # for the callbacks of the task
    assert not port.limits.calls.counts


@pytest.mark.parametrize(
    ("host", "name"),
    [("::ffff:10.0.0.1", "ipv4:10.0.0.1:7"), ("10.0.0.1", "ipv4:10.0.0.1:7"), ("::1", "ipv6:%5B::1%5D:7")],
)
def test_a_connection_has_the_name_that_grpc_gives_it(host, name):
    assert AcceptedSocket(3, (host, 7), 0).name == name


async def test_the_limit_holds_when_no_descriptor_is_left_for_listing_them(new_port, monkeypatch):
    port = new_port()
    idle = [port.connect() for _ in range(9)]
    monkeypatch.setattr(sockets, "os", Mock(wraps=sockets.os, listdir=Mock(side_effect=OSError(errno.EMFILE, ""))))
    monkeypatch.setattr(resource, "getrlimit", lambda _: (idle[-1].fileno() + 100,) * 2)
    await port.check()
    assert count_ended(idle) == 2


async def test_a_check_that_fails_is_repeated(caplog):
    check = AsyncMock(side_effect=[OSError(errno.ENOMEM, "no memory"), asyncio.CancelledError])
    with pytest.raises(asyncio.CancelledError):
        await connections._poll(check, 0)
    assert caplog.messages == ["could not check the limits of connections and memory"]


class Process:
    """Has a limit of 1,600 MiB."""

    def __init__(self, monkeypatch):
        monkeypatch.setattr(memory_limit, "resident_bytes", self._resident)
        monkeypatch.setattr(memory_limit, "gc", Mock())
        monkeypatch.setattr(MemoryLimit, "POLL_S", 0)
        self._limit = MemoryLimit(1600 * MIB)
        self._limit.ports.append(self._connections)

    async def ends(self, own, returning=(), **clients):
        """The clients that a check ends; each has calls and MiB.  Those in ``returning`` connect again at once."""
        self._own, self._open, self._ended, self._returning = own, clients, set(), returning
        await self._limit.check()
        return self._ended

    def _resident(self):
        return (self._own + sum(held for _, held in self._open.values())) * MIB

    async def _connections(self):
        return [OpenConnection(name, calls, partial(self._end, name)) for name, (calls, _) in self._open.items()]

    def _end(self, name):
        self._ended.add(name)
        if name not in self._returning:
            del self._open[name]


async def test_above_the_memory_limit_the_client_with_the_most_calls_goes_first(monkeypatch):
    process = Process(monkeypatch)
    assert not await process.ends(100, trader=(1, 1), greedy=(500, 1499))
    assert await process.ends(100, trader=(1, 1), greedy=(500, 1500)) == {"greedy"}


async def test_a_decoy_with_many_calls_does_not_raise_the_threshold(monkeypatch, caplog):
    assert await Process(monkeypatch).ends(100, ["decoy"], decoy=(900, 0), hidden=(10, 2000)) == {"decoy", "hidden"}
    assert "raise --memory" not in caplog.text


async def test_a_state_above_the_limit_does_not_end_a_gateway_again_and_again(monkeypatch, caplog):
    process = Process(monkeypatch)
    assert await process.ends(2000, gateway=(2, 2)) == {"gateway"}
    assert caplog.messages[-1] == "the process needs 2000 MiB for itself, and the limit is 1600: raise --memory"
    assert not await process.ends(2098, gateway=(2, 2))
    assert await process.ends(2000, greedy=(50, 101), gateway=(2, 2)) == {"greedy"}, "clients are still bounded"
    assert not await process.ends(1000, gateway=(2, 2))
    assert await process.ends(1000, greedy=(50, 601)) == {"greedy"}, "the limit holds again when the state has shrunk"
