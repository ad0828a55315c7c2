"""The port of HashiCorp's process bounds its connections, and asks each of them for a certificate."""

import asyncio
import socket
import ssl
from contextlib import ExitStack

import pytest
from library_nodes import TIMEOUT_S, Words

from matchengine import Node, NodeConfig
from matchengine.cluster.processes import free_addresses
from matchengine.replication.auth.contexts import client_context
from matchengine.replication.auth.directory import TlsDirectory
from matchengine.replication.auth.identity import ANY_NODE

pytestmark = pytest.mark.ci

CONNECTIONS = 8
PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + bytes.fromhex("000000040000000000")


@pytest.fixture
async def at_port(certificates, go_programs, tmp_path):
    """``await at_port(use)`` runs ``use(connect, greet)`` beside a node, in a thread.

    ``connect`` makes a silent connection, and ``greet`` one with TLS.
    """
    (address,) = free_addresses(1)
    contexts = {name: client_context(TlsDirectory(certificates / "ours" / name)) for name in ("tom", "b")}
    for context in contexts.values():
        context.set_alpn_protocols(["h2"])  # gRPC ends a connection without it
    engine = {"engine": "hashicorp", "engine_program": go_programs["go"] / "matchengine-hashicorp"}
    config = NodeConfig(
        "a", address, tmp_path / "a", tls=certificates / "ours" / "a", connections=CONNECTIONS, **engine
    )

    def connect():
        return stack.enter_context(socket.create_connection(tuple(address.split(":")), TIMEOUT_S))

    def greet(session=None, name="tom"):
        context = contexts[name]
        secured = stack.enter_context(context.wrap_socket(connect(), server_hostname=ANY_NODE, session=session))
        assert secured.recv(100)  # the settings of HTTP/2, which come behind a ticket
        return secured

    with ExitStack() as stack:
        async with Node(config, Words()):
            yield lambda use: asyncio.to_thread(use, connect, greet)


async def test_idle_connections_end_and_others_stay(at_port):
    def use(connect, greet):
        earlier = greet()
        idle = [connect() for _ in range(3 * CONNECTIONS)]
        greet()
        assert {each.recv(1) for each in idle[:-CONNECTIONS]} == {b""}
        earlier.sendall(PREFACE)
        assert earlier.recv(100)

    await at_port(use)


async def test_strangers_that_send_much_do_not_displace_a_client(at_port):
    context, hello = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT), ssl.MemoryBIO()
    context.set_alpn_protocols(["h2", *["x" * 200] * 50])
    with pytest.raises(ssl.SSLWantReadError):
        context.wrap_bio(ssl.MemoryBIO(), hello, server_hostname=ANY_NODE).do_handshake()
    long_hello = hello.read()

    def use(connect, greet):
        client = greet()
        for _ in range(2 * CONNECTIONS):
            stranger = connect()
            stranger.sendall(long_hello)
            assert stranger.recv(1)
        client.sendall(PREFACE)
        assert client.recv(100)

    await at_port(use)


async def test_clients_that_send_much_do_not_displace_a_peer(at_port):
    many_settings = PREFACE[:-9] + bytes.fromhex("001770040000000000" + "ff0000000000" * 1000)

    def use(_, greet):
        peer = greet(name="b")
        for _ in range(2 * CONNECTIONS):
            client = greet()
            client.sendall(many_settings)
            assert client.recv(100)
        peer.sendall(PREFACE)
        assert peer.recv(100)

    await at_port(use)


async def test_a_session_of_tls_cannot_be_resumed(at_port):
    assert not await at_port(lambda _, greet: greet(greet().session).session_reused)
