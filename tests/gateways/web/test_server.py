"""The socket at which the gateway listens, and clients there that read late or never."""

import asyncio
import json
import socket
import ssl

import pytest
from websockets.asyncio.client import connect

from matchengine.cli.loop import run
from matchengine.cluster.processes import free_addresses
from matchengine.gateways.web import application
from matchengine.gateways.web import serving as server
from matchengine.gateways.web.server.keys import KeyFile
from matchengine.gateways.web.server.server import Settings
from matchengine.gateways.web.serving import listen, serving
from matchengine.gateways.web.spot.request_connection import SpotRequests
from matchengine.replication.auth.authority import found_authority
from matchengine.replication.auth.identity import AccessRole, Identity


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
@pytest.mark.parametrize("scheme", ["ws", "wss"])
def test_a_client_that_was_behind_gets_all_that_has_waited(tmp_path, monkeypatch, runner, scheme):
    certificate = trust = None
    if scheme == "wss":
        directory = found_authority(tmp_path, 1).issue(Identity(AccessRole.NODE, "a"), (), 1)
        certificate, trust = server.certificate_in(str(directory)), ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        trust.check_hostname, trust.verify_mode = False, ssl.CERT_NONE

    async def flood(client, _text):
        for number in range(100):
            client.tell({"number": number, "filling": "x" * 100_000})

    async def use():
        (address,) = free_addresses(1)
        async with (
            serving(Settings(["a:1"], KeyFile(tmp_path / "keys")), listen(address), certificate),
            connect(f"{scheme}://{address}/ws-api/v3", ssl=trust) as client,
            asyncio.timeout(60),
        ):
            await client.send("")
            assert [json.loads(await client.recv())["number"] for _ in range(100)] == list(range(100))

    monkeypatch.setattr(SpotRequests, "received", flood)
    runner(use())


async def test_a_client_that_hangs_is_dropped_and_nothing_waits_for_it(tmp_path, monkeypatch):
    (address,), left, answers = free_addresses(1), asyncio.Event(), []

    async def flood(client, _text):
        for number in range(300):
            answers.append(number)
            client.tell({"filling": "x" * 100_000})
            await asyncio.sleep(0)

    monkeypatch.setattr(SpotRequests, "received", flood)
    monkeypatch.setattr(SpotRequests, "leave", lambda _: left.set())
    async with serving(Settings(["a:1"], KeyFile(tmp_path / "keys")), listen(address)) as gateway:
        client = await connect(f"ws://{address}/ws-api/v3")
        client.transport.pause_reading()
        await client.send("")
        await asyncio.wait_for(left.wait(), 15)  # sooner than a ping or the system would end it
        assert (len(answers) < 300, gateway.server.backlog._total) == (True, 0)
        client.transport.abort()


async def test_a_gateway_that_stops_tells_its_websockets(tmp_path):
    (address,) = free_addresses(1)
    async with serving(Settings(["a:1"], KeyFile(tmp_path / "keys")), listen(address)):
        client = await connect(f"ws://{address}/ws")
    await client.wait_closed()
    assert client.close_code == 1012


def request(line, *headers, body=b""):
    return b"\r\n".join((line + b" HTTP/1.1", b"Host: here", b"Connection: close", *headers, b"", body))


ORDER = b"POST /api/v3/order?signature=secret"
REQUESTS = {
    "HEAD": (request(b"HEAD /api/v3/ping"), b"200", b"Content-Length: 2\r\n"),
    "no such path": (request(b"GET /page/../%ff"), b"404", b'"code":-1020'),
    "a WebSocket's path": (request(b"GET /ws"), b"404", b'"code":-1020'),
    "another method": (request(b"PATCH /api/v3/order"), b"405", b"Allow: DELETE, GET, HEAD, POST\r\n"),
    "an offer of HTTP/2": (
        request(b"GET /api/v3/ping", b"Connection: Upgrade", b"Upgrade: h2c", b"Content-Length: 7", body=b"a=1&a=2"),
        b"400",
        b"Duplicate values",
    ),
    "Expect": (request(ORDER, b"Expect: 100-continue", b"Content-Length: 1", body=b"a"), b"100", b'"code":-2014'),
    "a long header": (request(ORDER, b"Cookie: " + b"x" * 16_000), b"401", b'"code":-2014'),
    "a long body": (request(ORDER, b"Content-Length: 65537", body=b"x" * 65_537), b"413", b'"code":-1101'),
    "a long line": (request(ORDER + b"x" * 17_000), b"400", b""),
    "a space": (request(ORDER + b" x"), b"400", b""),
    "no UTF-8 in the query": (request(ORDER + b"&timestamp=1&a=\xff", b"X-MBX-APIKEY: \xff"), b"4", b""),
    "a broken chunk": (request(ORDER, b"Transfer-Encoding: chunked", body=b"x\r\n"), b"400", b""),
}


@pytest.mark.parametrize(("sent", "status", "part"), REQUESTS.values(), ids=REQUESTS)
async def test_unusual_requests_get_a_response_and_no_line_in_the_log(tmp_path, caplog, sent, status, part):
    listening = listen(free_addresses(1)[0])
    async with serving(Settings(["a:1"], KeyFile(tmp_path / "keys")), listening), asyncio.timeout(60):
        reader, writer = await asyncio.open_connection(*listening.getsockname())
        writer.write(sent)
        response = await reader.read()
        writer.close()
    assert response[9:].startswith(status) and part in response, response
    assert not caplog.text


@pytest.mark.ci
async def test_a_client_has_to_finish_the_body_of_its_request(tmp_path, monkeypatch):
    monkeypatch.setattr(application, "_BODY_TIMEOUT_S", 0.01)

    listening = listen(free_addresses(1)[0])
    async with serving(Settings(["a:1"], KeyFile(tmp_path / "keys")), listening):
        reader, writer = await asyncio.open_connection(*listening.getsockname())
        writer.write(b"POST /api/v3/order HTTP/1.1\r\nHost: here\r\nContent-Length: 2\r\n\r\n")
        assert (await asyncio.wait_for(reader.read(), 20)).startswith(b"HTTP/1.1 408")
        writer.close()
