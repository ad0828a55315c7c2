"""Connections that are too many, ask for nothing, or read no pongs."""

import asyncio
import socket
import ssl
from contextlib import ExitStack, asynccontextmanager, closing, suppress

import pytest

from matchengine.cli.loop import run
from matchengine.cluster.processes import free_addresses
from matchengine.gateways.web import serving as server
from matchengine.gateways.web.server import connection_limits
from matchengine.gateways.web.server.keys import KeyFile
from matchengine.gateways.web.server.limits import WebLimits
from matchengine.gateways.web.server.server import Settings
from matchengine.replication.auth import handshakes
from matchengine.replication.auth.authority import found_authority
from matchengine.replication.auth.identity import AccessRole, Identity

PING = b"GET /api/v3/ping HTTP/1.1\r\nHost: here\r\n\r\n"
UPGRADE = (
    b"GET /ws HTTP/1.1\r\nHost: here\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n"
    b"Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\n\r\n"
)
#: Of the WebSocket protocol; a client has to mask its frames.
PING_FRAME, PONG_FRAME = b"\x89\xfd" + bytes(4 + 125), b"\x8a\x7d" + bytes(125)

pytestmark = pytest.mark.parametrize("runner", [asyncio.run, run], ids=["asyncio", "the loop of commands"])


@pytest.fixture(params=["http", "https"])
def gateway(request, tmp_path, monkeypatch, caplog):
    """Serves with some limits during a block, which gets a function that connects."""
    certificate = trust = None
    if request.param == "https":
        directory = found_authority(tmp_path, 1).issue(Identity(AccessRole.NODE, "a"), (), 1)
        certificate, trust = server.certificate_in(str(directory)), ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        trust.check_hostname, trust.verify_mode = False, ssl.CERT_NONE

    @asynccontextmanager
    async def serving(**limits):
        listening = server.listen(free_addresses(1)[0])
        for size in (socket.SO_SNDBUF, socket.SO_RCVBUF):
            listening.setsockopt(socket.SOL_SOCKET, size, 65_536)

        async def connect(data=b"", tls=trust):
            reader, writer = await asyncio.open_connection(*listening.getsockname(), ssl=tls)
            clients.enter_context(closing(writer)).write(data)
            return reader, writer

        settings = Settings(["a:1"], KeyFile(tmp_path / "keys"), limits=WebLimits(**limits))
        # Sooner than the system and the gateway's own pings would end a connection.
        async with server.serving(settings, listening, certificate), asyncio.timeout(25):
            with ExitStack() as clients:
                yield connect

    yield serving
    # gRPC reports here when a call of the previous test ends after that test has closed its event loop.
    failures = [record.getMessage() for record in caplog.get_records("call") if record.exc_info]
    assert not [message for message in failures if "PollerCompletionQueue" not in message]


async def is_closed(reader):
    with suppress(ConnectionError):
        return await reader.read(1) == b""
    return True


def test_only_clients_that_ask_for_nothing_time_out(gateway, runner, monkeypatch):
    monkeypatch.setattr(connection_limits, "_HEAD_TIMEOUT_S", 0.3)

    async def use():
        async with gateway() as connect:
            subscriber, subscribing = await connect(UPGRADE)
            await subscriber.readuntil(b"\r\n\r\n")
            slow, sending = await connect(b"POST /api/v3/order HTTP/1.1\r\nHost: here\r\nContent-Length: 1\r\n\r\n")
            (silent, _), (half, _), (second, asking) = [await connect(data) for data in (b"", b"GET /api", PING)]
            idle, polling = await connect(PING)
            await idle.readuntil(b"{}")
            await second.readuntil(b"{}")
            asking.write(b"GET /api")
            assert [await is_closed(each) for each in (silent, half, second)] == [True] * 3
            polling.write(PING)
            assert await idle.readuntil(b"{}"), "it has waited for longer than the others"
            sending.write(b"a")
            assert (await slow.readline()).startswith(b"HTTP/1.1 4")
            subscribing.write(PING_FRAME)
            assert await subscriber.readexactly(len(PONG_FRAME)) == PONG_FRAME

    runner(use())


@pytest.mark.parametrize("gateway", ["http"], indirect=True)
def test_a_connection_beyond_all_places_gets_an_error_with_a_code(gateway, runner, monkeypatch):
    monkeypatch.setattr(connection_limits, "MAX_CONNECTIONS", 2)

    async def use():
        async with gateway() as connect:
            await (await connect(PING))[0].readuntil(b"{}")
            answer = await (await connect(PING))[0].read()
            assert (answer[:12], b'{"code":-1008' in answer) == (b"HTTP/1.1 503", True)

    runner(use())


def test_a_head_does_not_grow_until_its_timeout(gateway, runner, monkeypatch):
    monkeypatch.setattr(connection_limits, "_HEAD_TIMEOUT_S", 600)

    async def use():
        async with gateway() as connect:
            reader, writer = await connect(b"GET /api/v3/ping HTTP/1.1\r\n")
            with suppress(ConnectionError):
                for _ in range(100):
                    writer.write(b"Filling: " + b"x" * 10_000 + b"\r\n")
                    await writer.drain()
                    await asyncio.sleep(0)
            assert await is_closed(reader)

    runner(use())


@pytest.mark.parametrize("gateway", ["https"], indirect=True)
def test_a_client_has_to_begin_its_tls_handshake(gateway, runner, monkeypatch):
    monkeypatch.setattr(handshakes, "HANDSHAKE_S", 0.01)

    async def use():
        async with gateway() as connect:
            assert await is_closed((await connect(tls=None))[0])

    runner(use())


@pytest.mark.parametrize("upgrade", [UPGRADE, PING + UPGRADE], ids=["at once", "behind a request"])
def test_websockets_and_other_connections_of_an_address_count_together_until_they_end(gateway, runner, upgrade, caplog):
    async def is_served(connect):
        with suppress(ConnectionError):
            return not await is_closed((await connect(PING))[0])
        return False

    async def use():
        async with gateway(max_client_connections=2) as connect:
            subscriber, subscribing = await connect(upgrade)
            await subscriber.readuntil(b"HTTP/1.1 101")
            assert [await is_served(connect) for _ in range(2)] == [True, False]
            assert "which has 2 open; to allow more, raise --max-client-connections" in caplog.text
            subscribing.write(b"\x88\x80" + bytes(4))  # a closing frame
            await subscriber.read()
            assert any([await is_served(connect) for _ in range(3)])

    runner(use())


def test_a_client_that_reads_no_answers_to_its_pings_is_dropped(gateway, runner):
    async def ping(writer, times):
        for _ in range(times):
            writer.write(PING_FRAME * 100)
            await writer.drain()
            await asyncio.sleep(0)

    async def use():
        async with gateway() as connect:
            reader, writer = await connect(UPGRADE)
            await reader.readuntil(b"\r\n\r\n")
            for _ in range(10):  # more than may wait, but they are read
                await ping(writer, 1)
                assert await reader.readexactly(100 * len(PONG_FRAME)) == PONG_FRAME * 100
            with pytest.raises(ConnectionError):
                await ping(writer, 2000)

    runner(use())
