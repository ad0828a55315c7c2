"""Connections that do not come to the end of their TLS handshake."""

import asyncio
import socket
import ssl
from contextlib import ExitStack, asynccontextmanager, contextmanager, suppress

import pytest

from matchengine.gateways.fix import gateway as fix_gateway
from matchengine.replication.auth import handshakes
from matchengine.replication.auth.contexts import client_context, server_contexts
from matchengine.replication.auth.directory import TlsDirectory
from matchengine.replication.auth.handshakes import Handshakes
from matchengine.replication.auth.identity import ANY_NODE


def new_uvloop():
    return pytest.importorskip("uvloop").new_event_loop()


#: Nodes use uvloop if they can.
on_each_loop = pytest.mark.parametrize(
    "anyio_backend", ["asyncio", ("asyncio", {"loop_factory": new_uvloop})], ids=["asyncio", "uvloop"]
)


class Echo(asyncio.Protocol):
    """Answers with the same."""

    def connection_made(self, transport):
        self.transport = transport

    def data_received(self, data):
        self.transport.write(data)


@asynccontextmanager
async def listening(make_protocol):
    """The address of a server."""
    server = await asyncio.get_running_loop().create_server(make_protocol, "127.0.0.1", 0)
    try:
        yield server.sockets[0].getsockname()
    finally:
        server.close()


@pytest.fixture
def contexts(certificates):
    return server_contexts(TlsDirectory(certificates / "ours" / "a"))


@contextmanager
def silent(address, count):
    """Clients that say nothing."""
    with ExitStack() as stack:
        clients = [stack.enter_context(socket.create_connection(address)) for _ in range(count)]
        for client in clients:
            client.setblocking(False)
        yield clients


async def end_of(client):
    """Return when the other side has ended the connection."""
    with suppress(ConnectionResetError):
        assert await asyncio.get_running_loop().sock_recv(client, 1) == b""


async def shake_hands(address, directory, data):
    """Connect, and send ``data`` in one piece with the end of the handshake; returns the answer."""
    loop = asyncio.get_running_loop()
    received, sent = ssl.MemoryBIO(), ssl.MemoryBIO()
    tls = client_context(TlsDirectory(directory)).wrap_bio(received, sent, server_hostname=ANY_NODE)
    with socket.create_connection(address) as connection:
        connection.setblocking(False)

        async def until_done(step):
            while True:
                try:
                    return step()
                except ssl.SSLWantReadError:
                    await loop.sock_sendall(connection, sent.read())
                    received.write(await loop.sock_recv(connection, 2**16))

        await until_done(tls.do_handshake)
        tls.write(data)
        return await until_done(lambda: tls.read(100))


@on_each_loop
async def test_what_comes_with_the_end_of_a_handshake_is_not_lost(contexts, certificates):
    port = Handshakes(contexts, Echo, lambda: 1)
    async with listening(port) as address:
        assert await shake_hands(address, certificates / "ours" / "tom", b"hello") == b"hello"
        with pytest.raises((ssl.SSLError, OSError)):
            await shake_hands(address, certificates / "theirs" / "tom", b"hello")
        for handshake in tuple(port._open):
            await asyncio.wait([handshake._task])
        assert not port._open


@on_each_loop
async def test_the_oldest_handshakes_end_if_there_are_too_many(contexts, certificates):
    async with listening(Handshakes(contexts, Echo, lambda: 2)) as address:
        with silent(address, 3) as clients:
            await end_of(clients[0])
            assert await shake_hands(address, certificates / "ours" / "tom", b"hello") == b"hello"
            await end_of(clients[1])
            with pytest.raises(BlockingIOError):
                clients[2].recv(1)


@on_each_loop
async def test_a_handshake_that_takes_too_long_ends(contexts, monkeypatch):
    monkeypatch.setattr(handshakes, "HANDSHAKE_S", 0.01)
    async with listening(Handshakes(contexts, Echo, lambda: 1)) as address:
        with silent(address, 1) as (client,):
            await end_of(client)


@on_each_loop
async def test_a_connection_ends_while_the_files_cannot_be_read():
    def unreadable():
        raise FileNotFoundError

    port = Handshakes(unreadable, Echo, lambda: 1)
    async with listening(port) as address:
        with silent(address, 1) as (client,):
            await end_of(client)
    assert not port._open


async def test_a_fix_gateway_counts_handshakes(certificates, monkeypatch):
    monkeypatch.setattr(fix_gateway, "_MAX_STRANGERS", 1)
    directory = str(certificates / "ours" / "a")
    gateway = fix_gateway.FixGateway(fix_gateway.GatewayConfig("", "EXCHANGE", {}, "", client_tls=directory))
    async with listening(gateway._make_link) as address:
        with silent(address, 2) as clients:
            await end_of(clients[0])
