"""The watches over a port together: they keep no peer out, and none ends the others."""

import asyncio
import socket
from contextlib import ExitStack
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from matchengine.replication.admission import port_watch
from matchengine.replication.admission.connection_limit import ConnectionLimit
from matchengine.replication.admission.memory_watch import MemoryWatch
from matchengine.replication.admission.open_calls import OpenCalls

OWN = "127.0.0.3"


async def watch_until(done, server, peer=""):
    servers = [SimpleNamespace(id="a", address=f"{OWN}:1"), SimpleNamespace(id="b", address=peer)]
    status = AsyncMock(return_value=SimpleNamespace(configuration=SimpleNamespace(servers=servers)))
    config = SimpleNamespace(id="a", connections=100, memory=2**20, tls="")
    watch = port_watch.PortWatch(config, status)
    watching = asyncio.gather(watch.over_memory(), watch.over_grpc(server.getsockname()[1], OpenCalls()))
    await asyncio.wait((done, watching), timeout=60, return_when=asyncio.FIRST_COMPLETED)
    watching.cancel()
    await asyncio.gather(watching, return_exceptions=True)
    return done.result()


def first_accepted(server, *hosts):
    with ExitStack() as stack:
        for host in hosts:
            client = stack.enter_context(socket.socket())
            client.bind((host, 0))
            client.setblocking(False)
            client.connect_ex(server.getsockname())
        accepted, (host, _) = server.accept()
        accepted.close()
        return host


@pytest.mark.parametrize(
    ("peer", "source"), [("127.0.0.2:1", "127.0.0.2"), ("127.0.0.2:1", "127.0.0.1"), ("localhost:1", "127.0.0.1")]
)
def test_a_flood_from_the_host_of_a_peer_does_not_keep_the_peer_out(peer, source, monkeypatch):
    async def scenario(server):
        done = asyncio.get_running_loop().create_future()

        async def flood(limit):
            for host in (OWN, source):
                limit._held.hold(host, 3600, "it floods")
            while source in limit._held._releases:  # noqa: ASYNC110 - no event tells it
                await asyncio.sleep(0)
            limit._held.hold(source, 3600, "it floods again")
            done.set_result(first_accepted(server, OWN, source, "127.0.0.4"))

        monkeypatch.setattr(ConnectionLimit, "keep", flood)
        return await watch_until(done, server, peer)

    with socket.create_server(("127.0.0.1", 0)) as server:
        assert asyncio.run(scenario(server)) == source


def test_a_watch_that_fails_is_logged_and_begins_again(monkeypatch, caplog):
    monkeypatch.setattr(port_watch, "_RETRY_S", 0)

    async def scenario(server):
        done, failures = asyncio.get_running_loop().create_future(), [RuntimeError("can't start new thread")]

        async def keep(_):
            if failures:
                raise failures.pop()
            done.set_result(True)
            await asyncio.Event().wait()

        monkeypatch.setattr(MemoryWatch, "keep", keep)
        return await watch_until(done, server)

    with socket.create_server(("127.0.0.1", 0)) as server:
        assert asyncio.run(scenario(server))
    assert caplog.messages == ["a watch over the connections has failed, and begins again"]
