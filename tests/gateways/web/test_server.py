"""The socket at which the gateway listens, and a client there that reads late."""

import asyncio
import json
import socket

import pytest
from websockets.asyncio.client import connect

from matchengine.cli.loop import run
from matchengine.cluster.processes import free_addresses
from matchengine.gateways.web import connection
from matchengine.gateways.web.gateway import Settings
from matchengine.gateways.web.keys import KeyFile
from matchengine.gateways.web.request_connection import RequestConnection
from matchengine.gateways.web.server import listen, serving


@pytest.mark.skipif(not hasattr(socket, "TCP_USER_TIMEOUT"), reason="only Linux has it")
def test_the_system_ends_connections_that_take_nothing(monkeypatch):
    unsent = getattr(socket, "TCP_NOTSENT_LOWAT", 25)
    monkeypatch.delattr(socket, "TCP_NOTSENT_LOWAT", raising=False)  # as in the Python of conda-forge
    with listen(free_addresses(1)[0]) as listening, socket.create_connection(listening.getsockname()):
        accepted, _ = listening.accept()
        with accepted:
            assert accepted.getsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT) == 30_000
            assert accepted.getsockopt(socket.IPPROTO_TCP, unsent) == 512 * 1024


@pytest.mark.parametrize("runner", [asyncio.run, run], ids=["asyncio", "the loop of commands"])
def test_a_client_that_was_behind_gets_all_that_has_waited(tmp_path, monkeypatch, runner):
    async def flood(client, _text):
        while not client._waiting:
            client.tell({"filling": "x" * 100_000})
        client.tell({})

    async def use():
        (address,) = free_addresses(1)
        async with (
            serving(Settings(["a:1"], KeyFile(tmp_path / "keys")), listen(address)),
            connect(f"ws://{address}/ws-api/v3") as client,
            asyncio.timeout(60),
        ):
            await client.send("")
            while json.loads(await client.recv()):
                pass

    monkeypatch.setattr(RequestConnection, "received", flood)
    runner(use())


def test_a_client_that_reads_no_answers_to_its_pings_is_dropped(tmp_path, monkeypatch):
    monkeypatch.setattr(connection, "_MOST_BYTES", 1)

    async def use():
        (address,) = free_addresses(1)
        listening = listen(address)
        for size in (socket.SO_SNDBUF, socket.SO_RCVBUF):
            listening.setsockopt(socket.SOL_SOCKET, size, 65_536)
        async with serving(Settings(["a:1"], KeyFile(tmp_path / "keys")), listening):
            client = await connect(f"ws://{address}/ws", ping_interval=None)
            client.transport.pause_reading()
            client.transport.write((b"\x89\xfd" + bytes(4 + 125)) * 100_000)
            # Sooner than the system and the gateway's own pings would end it.
            await asyncio.wait_for(client.wait_closed(), 25)

    asyncio.run(use())
