"""The port of HashiCorp's process bounds its connections, and asks each of them for a certificate."""

from __future__ import annotations

import asyncio
import socket
from contextlib import ExitStack

import pytest
from library_nodes import PATIENCE_S, Words

from matchengine import Node, NodeConfig
from matchengine.cluster.processes import free_addresses
from matchengine.security.contexts import client_context
from matchengine.security.folder import TlsFolder
from matchengine.security.identity import ANY_NODE

CONNECTIONS = 8


@pytest.fixture
def at_port(certificates, go_programs, tmp_path):
    """Runs ``use(connect, greet)`` beside a node: the first makes a silent connection, the second one with TLS."""
    (address,) = free_addresses(1)
    context = client_context(TlsFolder(certificates / "ours" / "tom"))
    engine = {"engine": "hashicorp", "engine_program": go_programs["go"] / "matchengine-hashicorp"}
    config = NodeConfig(
        "a", address, tmp_path / "a", tls=certificates / "ours" / "a", connections=CONNECTIONS, **engine
    )

    def connect():
        return stack.enter_context(socket.create_connection(tuple(address.split(":")), PATIENCE_S))

    def greet(session=None):
        secured = stack.enter_context(context.wrap_socket(connect(), server_hostname=ANY_NODE, session=session))
        assert secured.recv(100)  # the settings of HTTP/2, which come behind a ticket
        return secured

    async def run(use):
        async with Node(config, Words()):
            return await asyncio.to_thread(use, connect, greet)

    with ExitStack() as stack:
        yield lambda use: asyncio.run(run(use))


def test_idle_connections_end_and_others_stay(at_port):
    def use(connect, greet):
        earlier = greet()
        idle = [connect() for _ in range(3 * CONNECTIONS)]
        greet()
        assert {each.recv(1) for each in idle[:-CONNECTIONS]} == {b""}
        earlier.sendall(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + bytes.fromhex("000000040000000000"))
        assert earlier.recv(100)

    at_port(use)


def test_a_session_of_tls_cannot_be_resumed(at_port):
    assert not at_port(lambda _, greet: greet(greet().session).session_reused)
