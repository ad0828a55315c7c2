"""Large writes that many clients get."""

import asyncio
import json
import os
import random
import socket
import ssl
from contextlib import AsyncExitStack, closing
from types import SimpleNamespace

import pytest
from test_market_feeds import turns
from test_market_streams import gateway_of
from websockets.asyncio.client import connect

from matchengine.cli.loop import run
from matchengine.cluster.processes import free_addresses
from matchengine.gateways.web import server, socket_protocol
from matchengine.gateways.web.shared_writes import SharedWrites
from matchengine.gateways.web.socket_protocol import SocketProtocol
from matchengine.replication.auth.authority import found_authority
from matchengine.replication.auth.identity import AccessRole, Identity

pytestmark = pytest.mark.skipif(not hasattr(os, "memfd_create"), reason="only Linux has it")


def delivered(shared, frames):
    """What a socket with little room has got, and what is left to send."""
    near, far = socket.socketpair()
    with near, far:
        near.setblocking(False)
        near.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 40_000)
        rest = shared.send(frames, near.fileno())
        near.close()
        with far.makefile("rb") as received:
            return received.read(), bytes(rest)


def test_frames_that_another_socket_has_got_are_sent_from_a_file():
    chance = random.Random(1)
    small, large = [b"a", chance.randbytes(40_000)], [b"b", chance.randbytes(400_000)]
    with closing(SharedWrites()) as shared:
        for frames in (small, large):
            assert delivered(shared, frames) == (b"", b"".join(frames))
        assert delivered(shared, [*small]) == (b"".join(small), b"")
        sent, rest = delivered(shared, large)
        assert (bool(sent), bool(rest), sent + rest) == (True, True, b"".join(large))


def test_without_a_file_all_is_left_to_send(monkeypatch):
    def refuse(_name):
        raise OSError("too many open files")

    monkeypatch.setattr(os, "memfd_create", refuse)
    frames = [bytes(40_000)]
    with closing(SharedWrites()) as shared:
        assert [delivered(shared, frames) for _ in range(2)] == [(b"", frames[0])] * 2


def test_frames_do_not_overtake_what_waits_in_the_transport():
    written, frames = [], [bytes(40_000)]
    near, far = socket.socketpair()
    with near, far, closing(SharedWrites()) as shared:
        transport = SimpleNamespace(is_closing=bool, get_write_buffer_size=lambda: 1, write=written.append)
        protocol = SimpleNamespace(
            close_sent=False, transport=transport, _bytes_since_ping=0, _plain_socket=near.fileno()
        )
        for _ in range(2):
            SocketProtocol.write(protocol, frames, shared)
    assert written == frames * 2


@pytest.mark.parametrize("runner", [asyncio.run, run], ids=["asyncio", "the loop of commands"])
@pytest.mark.parametrize("has_tls", [False, True])
def test_clients_that_read_late_get_large_rounds_in_order(tmp_path, monkeypatch, runner, has_tls):
    scheme, certificate, trust = "ws", None, None
    if has_tls:
        directory = found_authority(tmp_path, 1).issue(Identity(AccessRole.NODE, "a"), (), 1)
        scheme, certificate, trust = (
            "wss",
            server.certificate_in(str(directory)),
            ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT),
        )
        trust.check_hostname, trust.verify_mode = False, ssl.CERT_NONE
    make_server = server._server
    monkeypatch.setattr(server, "_server", lambda gateway, _none: make_server(gateway, certificate))
    sent, sendfile = [], os.sendfile
    monkeypatch.setattr(os, "sendfile", lambda *what: sent.append(what) or sendfile(*what))

    async def use():
        gateway, (address,) = gateway_of("ACME"), free_addresses(1)
        gateway.close = turns
        monkeypatch.setattr(server, "WebGateway", lambda _settings: gateway)
        listening = server.listen(address)
        listening.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 16_384)
        async with server.serving(gateway.settings, listening), AsyncExitStack() as stack, asyncio.timeout(60):
            url = f"{scheme}://{address}/ws/acme@trade"
            clients = [await stack.enter_async_context(connect(url, ssl=trust)) for _ in range(3)]
            for client in clients:
                await client.send('{"method": "LIST_SUBSCRIPTIONS"}')
                await client.recv()
            for first in range(0, 300, 30):
                gateway.trades["ACME"].publish_all("trade", [[n, "x" * 2000] for n in range(first, first + 30)])
                gateway.backlog._flush()
            for client in clients:
                assert [json.loads(await client.recv())[0] for _ in range(300)] == list(range(300))

    runner(use())
    assert bool(sent) != has_tls


def test_rounds_leave_out_a_client_that_hangs_until_it_reads_again(monkeypatch):
    monkeypatch.setattr(socket_protocol, "_PING_AFTER_BYTES", 2500)
    written, write = [], SocketProtocol.write

    async def use():
        gateway, (address,) = gateway_of("ACME"), free_addresses(1)
        gateway.close = turns
        monkeypatch.setattr(server, "WebGateway", lambda _settings: gateway)
        async with (
            server.serving(gateway.settings, server.listen(address)),
            connect(f"ws://{address}/ws/acme@trade") as client,
            asyncio.timeout(15),  # sooner than the gateway's regular ping
        ):
            await client.send('{"method": "LIST_SUBSCRIPTIONS"}')
            await client.recv()
            monkeypatch.setattr(SocketProtocol, "write", lambda *what: written.append(len(what[1])) or write(*what))
            client.transport.pause_reading()
            # The buffers of the system have room for all of it.
            for number in range(20):
                gateway.trades["ACME"].publish_all("trade", [[number, "x" * 1000]])
                gateway.backlog._flush()
            assert written == [1] * 6, "a ping follows the third, and the next one is due after the sixth"
            client.transport.resume_reading()
            assert [json.loads(await client.recv())[0] for _ in range(20)] == list(range(20))
            assert written[6:] == [14], "one round trip carries all that has waited"

    run(use())


def test_a_client_is_not_blamed_for_pongs_that_the_gateway_does_not_read():
    def is_overdue(*, read_paused):
        protocol = SimpleNamespace(_lacks_pong=True, _bytes_since_ping=2**30, read_paused=read_paused)
        return SocketProtocol.is_pong_overdue.fget(protocol)

    assert (is_overdue(read_paused=False), is_overdue(read_paused=True)) == (True, False)
