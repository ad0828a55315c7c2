"""A host that is held gets no new connection, and nothing else changes."""

import asyncio
import socket
from contextlib import ExitStack, closing

import pytest

from matchengine.replication.admission.accepted_connections import AcceptedConnections
from matchengine.replication.admission.held_hosts import HeldHosts

LOUD, QUIET = "127.0.0.2", "127.0.0.3"


def next_accepted(stack, server, *hosts):
    """Hosts connect in this order; returns the first one that is accepted."""
    clients = [stack.enter_context(socket.socket()) for _ in hosts]
    for client, host in zip(clients, hosts, strict=True):
        client.bind((host, 0))
        client.setblocking(False)
        client.connect_ex(("127.0.0.1", server.getsockname()[1]))
    accepted, peer = server.accept()
    stack.enter_context(accepted)
    for client in clients[:-1]:
        client.close()
    return clients[-1], accepted, peer[0]


@pytest.mark.parametrize("prefix", ["", "::ffff:"])
def test_only_new_connections_of_the_host_are_dropped_until_it_is_released(prefix, caplog):
    """gRPC listens on a socket for IPv6 where there are such."""

    async def scenario(stack):
        server = stack.enter_context(socket.socket(socket.AF_INET6 if prefix else socket.AF_INET))
        server.bind((f"{prefix}127.0.0.1", 0))
        server.listen()
        server.settimeout(60)
        accepted = stack.enter_context(AcceptedConnections(server.getsockname()[1]))
        held = stack.enter_context(closing(HeldHosts(accepted)))
        client, served, host = next_accepted(stack, server, LOUD)
        held.hold(host, 0, "it is loud")
        held.hold(host, 0, "it still is")
        assert next_accepted(stack, server, LOUD, QUIET)[2] == prefix + QUIET
        client.send(b"an order")
        served.settimeout(60)
        assert served.recv(100) == b"an order"
        for _ in range(3):
            await asyncio.sleep(0)
        assert next_accepted(stack, server, LOUD, QUIET)[2] == host

    with ExitStack() as stack:
        asyncio.run(scenario(stack))
    assert caplog.messages == [f"takes no new connections of {prefix}{LOUD} for a while: it is loud"]


def test_a_shorter_hold_does_not_end_a_longer_one():
    async def scenario(stack):
        server = stack.enter_context(socket.create_server(("127.0.0.1", 0)))
        accepted = stack.enter_context(AcceptedConnections(server.getsockname()[1]))
        held = stack.enter_context(closing(HeldHosts(accepted)))
        held.hold(LOUD, 3600, "it floods")
        held.hold(LOUD, 0, "it is silent")
        for _ in range(3):
            await asyncio.sleep(0)
        assert next_accepted(stack, server, LOUD, QUIET)[2] == QUIET

    with ExitStack() as stack:
        asyncio.run(scenario(stack))
