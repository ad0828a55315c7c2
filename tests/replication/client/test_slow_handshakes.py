"""A client lets a slow handshake finish, because the next one would be no faster."""

import asyncio

import pytest

from matchengine.replication.client.contracts import ATTEMPT_S
from matchengine.replication.client.nodes.channel_pool import Channels
from waiting import TIMEOUT_S

#: The frame with which a server of HTTP/2 ends the handshake.
EMPTY_SETTINGS = bytes.fromhex("000000 04 00 00000000")


@pytest.mark.ci
async def test_a_client_connects_to_a_slow_node_at_the_first_attempt():
    connections = []

    def greet_late(_reader, writer):
        connections.append(writer)
        asyncio.get_running_loop().call_later(1.5 * ATTEMPT_S, writer.write, EMPTY_SETTINGS)

    channels = Channels()
    async with await asyncio.start_server(greet_late, "127.0.0.1", 0) as server:
        host, port = server.sockets[0].getsockname()
        try:
            await asyncio.wait_for(channels.get(f"{host}:{port}").channel_ready(), TIMEOUT_S)
        finally:
            await channels.close()
            for connection in connections:
                connection.close()
    assert len(connections) == 1
