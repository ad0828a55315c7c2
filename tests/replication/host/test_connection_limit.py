"""A flood of connections ends itself, and clients that trade keep theirs."""

import asyncio
import errno
import resource
import socket
import struct
from contextlib import ExitStack, closing, suppress
from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock

import pytest

from matchengine.replication.admission import accepted_connections, connection_limit
from matchengine.replication.admission.accepted_connections import AcceptedConnections, OpenConnection
from matchengine.replication.admission.connection_limit import ConnectionLimit, hosts_to_hold, most_connections, surplus
from matchengine.replication.admission.held_hosts import HeldHosts


def connections(*received):
    return [OpenConnection(handle, ("10.0.0.1", 1000 + handle), size) for handle, size in enumerate(received)]


def test_nothing_ends_up_to_the_limit():
    assert surplus(connections(0, 0, 0, 0, 0, 0, 0, 0), 8) == []


def test_those_that_have_sent_the_least_end_until_there_is_room():
    ended = surplus(connections(500, 0, 900, 40, 0, 700, 800, 600, 300), 8)
    assert [connection.handle for connection in ended] == [1, 4]


def test_a_host_is_held_for_many_connections_that_have_sent_nothing():
    others = [OpenConnection(handle, ("10.0.0.2", handle), 0) for handle in range(256)]
    assert hosts_to_hold(connections(*[100] * 3000, *[0] * 256) + others, 4096) == {}
    assert hosts_to_hold(connections(*[0] * 257) + others, 4096) == {"10.0.0.1": "257 of them have sent nothing"}


def test_a_host_is_held_if_it_has_most_of_too_many_connections():
    others = [OpenConnection(handle, (f"10.0.1.{handle}", 1), 1) for handle in range(65)]
    assert hosts_to_hold(connections(*[1] * 128), 128) == {}
    assert hosts_to_hold(connections(*[1] * 64) + others, 128) == {}
    assert list(hosts_to_hold(connections(*[1] * 65) + others, 128)) == ["10.0.0.1"]


def test_a_node_at_work_looks_as_soon_as_its_descriptors_grow(monkeypatch):
    monkeypatch.setattr(connection_limit, "_LOOK_S", 3600)
    monkeypatch.setattr(connection_limit, "_GLANCE_S", 0)

    async def scenario(stack):
        server = stack.enter_context(socket.create_server(("127.0.0.1", 0)))
        accepted, held = stack.enter_context(AcceptedConnections(server.getsockname()[1])), asyncio.Queue()
        limit = ConnectionLimit(accepted, SimpleNamespace(hold=lambda host, *_: held.put_nowait(host)), 512)
        limit._is_at_work = True
        task = asyncio.create_task(limit.keep())
        await asyncio.sleep(0)
        for _ in range(33):
            stack.enter_context(socket.create_connection(server.getsockname()))
            stack.enter_context(server.accept()[0])
        assert await asyncio.wait_for(held.get(), 60) == "127.0.0.1"
        # For a socket that listens, this field is how many connections may wait.
        assert struct.unpack_from("28xI", server.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, 32)) == (512,)
        task.cancel()

    with ExitStack() as stack:
        asyncio.run(scenario(stack))


def test_an_idle_node_looks_after_each_pause_also_after_a_shortened_one(monkeypatch):
    pauses = AsyncMock(side_effect=[None, TimeoutError])
    monkeypatch.setattr(connection_limit, "next_look", pauses)
    accepted = Mock(handles=Mock(return_value=()), next_handle=lambda: 3)
    with pytest.raises(TimeoutError):
        asyncio.run(ConnectionLimit(accepted, None, 512).keep())
    assert accepted.handles.call_count == 2


@pytest.mark.parametrize(("files", "most"), [(1024, 512), (20_000, 4096), (resource.RLIM_INFINITY, 4096)])
def test_half_of_the_files_are_for_the_node(files, most, monkeypatch):
    monkeypatch.setattr(resource, "getrlimit", lambda _: (files, files))
    assert most_connections(4096) == most


def test_idle_connections_end_and_those_of_traders_stay(monkeypatch, caplog):
    monkeypatch.setattr(connection_limit, "_LOOK_S", 0.01)
    with ExitStack() as stack:
        server, other = (stack.enter_context(socket.create_server(("127.0.0.1", 0))) for _ in range(2))

        def connect(to):
            client = stack.enter_context(socket.create_connection(to.getsockname()))
            client.setblocking(False)
            return client, stack.enter_context(to.accept()[0])

        traders = [connect(server) for _ in range(3)]
        for client, _ in traders:
            client.send(b"an order")
        idle, elsewhere = [connect(server) for _ in range(9)], connect(other)
        asyncio.run(keep_until_end(server.getsockname()[1], idle[0][0]))
        assert [has_ended(client) for client, _ in traders] == [False] * 3
        assert sum(has_ended(client) for client, _ in idle) == 5
        assert not has_ended(elsewhere[0])
    assert caplog.messages == ["ended 5 idle connections, 5 of them from 127.0.0.1: the limit is 8"]


async def keep(port, wanted):
    with AcceptedConnections(port) as accepted, closing(HeldHosts(accepted)) as held:
        await ConnectionLimit(accepted, held, wanted).keep()


async def keep_until_end(port, client):
    task = asyncio.create_task(keep(port, 8))
    async with asyncio.timeout(60):
        assert await asyncio.get_running_loop().sock_recv(client, 1) == b""
    task.cancel()
    with suppress(asyncio.CancelledError):
        await task


def has_ended(client):
    try:
        return client.recv(1) == b""
    except BlockingIOError:
        return False


def test_an_error_of_the_system_does_not_end_the_watch(monkeypatch):
    looks = []

    def fail(_):
        looks.append(1)
        raise OSError(errno.ENFILE, "Too many open files in system")

    monkeypatch.setattr(connection_limit, "_LOOK_S", 0)
    monkeypatch.setattr(accepted_connections.os, "listdir", fail)

    async def watch():
        task = asyncio.create_task(keep(1, 8))
        while len(looks) < 3 and not task.done():  # noqa: ASYNC110 - it looks as often as this test
            await asyncio.sleep(0)
        task.cancel()

    asyncio.run(watch())
    assert len(looks) == 3
