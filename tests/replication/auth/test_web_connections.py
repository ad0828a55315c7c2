"""Connections of web clients that ask for nothing."""

from __future__ import annotations

import asyncio
import signal
import socket
from contextlib import asynccontextmanager

import pytest

pytest.importorskip("uvicorn", reason="the web gateway's packages are not installed")

from starlette.applications import Starlette
from starlette.routing import WebSocketRoute

from matchengine.cluster.processes import free_addresses
from matchengine.gateways.web import http_connections, server
from matchengine.gateways.web.connection import Backlog, WebConnection
from matchengine.gateways.web.gateway import Settings
from matchengine.gateways.web.http_connections import HttpConnection
from matchengine.gateways.web.keys import KeyFile
from matchengine.gateways.web.server import certificate_in, listen, serve
from matchengine.replication.auth.contexts import client_context
from matchengine.replication.auth.directory import TlsDirectory
from matchengine.replication.auth.identity import ANY_NODE

PING = b"GET /api/v3/ping HTTP/1.1\r\nHost: here\r\n\r\n"
UPGRADE = (
    b"GET /ws HTTP/1.1\r\nHost: here\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n"
    b"Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\n\r\n"
)
#: Of the WebSocket protocol; a client has to mask its frames.
PING_FRAME, PONG_FRAME = bytes([0x89, 0x80, 0, 0, 0, 0]), bytes([0x8A, 0])


@asynccontextmanager
async def gateway(directory, certificate=None):
    """The host and the port of a gateway."""
    (address,) = free_addresses(1)
    settings = Settings(["127.0.0.1:1"], KeyFile(directory / "keys"))
    serving = asyncio.create_task(serve(settings, listen(address), certificate))
    host, _, port = address.partition(":")
    yield host, int(port)
    signal.raise_signal(signal.SIGTERM)
    await serving


def test_a_client_has_to_ask_for_something_soon(tmp_path, monkeypatch):
    monkeypatch.setattr(http_connections, "REQUEST_S", 0.01)

    async def scenario():
        async with gateway(tmp_path) as place:
            reader, writer = await asyncio.open_connection(*place)
            assert await reader.read() == b""
            writer.close()

    asyncio.run(asyncio.wait_for(scenario(), 20))


@pytest.mark.parametrize(
    "part", [b"GET /api", b"POST /api/v3/order HTTP/1.1\r\nHost: here\r\nContent-Length: 2\r\n\r\n"]
)
def test_a_client_has_to_finish_each_request(tmp_path, monkeypatch, caplog, part):
    made, received = [], asyncio.Event()
    connect, receive = HttpConnection.connection_made, HttpConnection.data_received
    monkeypatch.setattr(HttpConnection, "connection_made", lambda *of: (made.append(of[0]), connect(*of))[1])

    def data_received(connection, data):
        receive(connection, data)
        if data == part:
            received.set()

    monkeypatch.setattr(HttpConnection, "data_received", data_received)

    async def scenario():
        async with gateway(tmp_path) as place:
            reader, writer = await asyncio.open_connection(*place)
            writer.write(PING)
            assert (await reader.readuntil(b"{}")).startswith(b"HTTP/1.1 200")
            writer.write(part)
            await received.wait()
            made[0]._look()
            assert not writer.is_closing()
            made[0]._look()
            assert await reader.read() == b""
            writer.close()

    asyncio.run(asyncio.wait_for(scenario(), 20))
    assert "Traceback" not in caplog.text


@pytest.mark.parametrize("has_tls", [False, True])
def test_only_clients_that_have_asked_for_nothing_are_disconnected(certificates, tmp_path, monkeypatch, has_tls):
    made = []
    connect = HttpConnection.connection_made
    monkeypatch.setattr(HttpConnection, "connection_made", lambda *of: (made.append(of[0]), connect(*of))[1])
    tls = {"ssl": client_context(TlsDirectory(certificates / "ours" / "tom")), "server_hostname": ANY_NODE}

    async def scenario():
        certificate = certificate_in(str(certificates / "ours" / "a")) if has_tls else None
        async with gateway(tmp_path, certificate) as place:
            clients = [await asyncio.open_connection(*place, **(tls if has_tls else {})) for _ in range(3)]
            await use(*clients)
            for _, writer in clients:
                writer.close()

    async def use(first, second, third):
        (asks, asking), (hears, following), (silence, _) = first, second, third
        asking.write(PING)
        assert (await asks.readuntil(b"{}")).startswith(b"HTTP/1.1 200")
        following.write(UPGRADE)
        assert (await hears.readuntil(b"\r\n\r\n")).startswith(b"HTTP/1.1 101")
        for connection in made:
            connection._look()
        assert await silence.read() == b""
        asking.write(PING)
        assert (await asks.readuntil(b"{}")).startswith(b"HTTP/1.1 200")
        following.write(PING_FRAME)
        assert await hears.readexactly(2) == PONG_FRAME

    asyncio.run(asyncio.wait_for(scenario(), 20))
    assert len(made) == 3


class Listener(WebConnection):
    async def received(self, text):
        raise AssertionError(text)

    def leave(self):
        pass


def test_a_websocket_that_is_dropped_ends_although_its_client_does_not_read(tmp_path, monkeypatch):
    async def scenario():
        made, ended = asyncio.Queue(), asyncio.Event()

        async def serve_listener(websocket):
            listener = Listener(websocket, Backlog())
            made.put_nowait(listener)
            await listener.serve()
            ended.set()

        application = Starlette(routes=[WebSocketRoute("/ws", serve_listener)])
        monkeypatch.setattr(server, "make_application", lambda _: application)
        async with gateway(tmp_path) as place:
            with socket.create_connection(place) as client:
                client.sendall(UPGRADE)
                listener = await made.get()
                listener.push(bytes(2**24), is_urgent=True)  # more than the system keeps for a connection
                assert listener._backlog._total, "what the client has not taken waits"
                listener.drop()
                await ended.wait()

    asyncio.run(asyncio.wait_for(scenario(), 20))
