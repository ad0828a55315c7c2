"""What the command refuses before it listens."""

import asyncio
import json
import socket

import pytest
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from private_keys import pem_of
from running_gateway import RunningGateway, WebCaller
from websockets.asyncio.client import connect
from websockets.exceptions import InvalidStatus

from matchengine.cli.exits import Exit
from matchengine.cli.main import main
from matchengine.cluster.local import LocalCluster
from matchengine.cluster.processes import free_addresses
from matchengine.gateways.web import serving as server
from matchengine.gateways.web.server.keys import KeyFile, issue_key, read_keys
from matchengine.gateways.web.server.server import Settings


@pytest.mark.parametrize(
    ("options", "code", "text"),
    [
        (["--listen", "0.0.0.0:1"], Exit.USAGE, "give --https DIR, or --insecure"),
        (["--listen", "nowhere"], Exit.USAGE, "not of the form host:port"),
    ],
)
def test_addresses_are_checked(options, code, text, tmp_path, capsys):
    assert main(["web", "--keys", str(tmp_path / "keys"), *options]) == code
    assert text in capsys.readouterr().err


def test_a_port_in_use_is_told(tmp_path, capsys):
    with socket.create_server(("127.0.0.1", 0)) as taken:
        address = f"127.0.0.1:{taken.getsockname()[1]}"
        assert main(["web", "--keys", str(tmp_path / "keys"), "--listen", address]) == Exit.FAILED
    assert f"--listen: cannot bind {address}: the port is in use" in capsys.readouterr().err


def test_a_printed_key_is_in_the_file(tmp_path, capsys):
    path = tmp_path / "keys"
    assert main(["access", "key", "7", "--keys", str(path), "--json"]) == Exit.OK
    printed = json.loads(capsys.readouterr().out)
    (kept,) = read_keys(path)
    assert (kept.account, kept.key, kept.secret) == (printed["account"], printed["apiKey"], printed["secret"])


def test_a_key_may_have_a_public_key_and_be_an_operators(tmp_path, capsys, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "public.pem").write_text(pem := pem_of(Ed25519PrivateKey.generate()), newline="\r\n")
    assert main(["access", "key", "--operator", "teacher", "--public-key", "public.pem"]) == Exit.OK
    (kept,) = read_keys(tmp_path / "web-keys.json")
    assert (kept.owner, kept.public_key, "secret  " in capsys.readouterr().out) == ("operator teacher", pem, False)
    for wrong, text in (("", "either ACCOUNT or --operator"), ("7 --public-key web-keys.json", "not an Ed25519")):
        assert main(["access", "key", *wrong.split()]) == Exit.USAGE
        assert text in capsys.readouterr().err


def test_the_file_of_a_key_is_told(tmp_path, capsys, monkeypatch):
    """A gateway that was started in another directory does not know the key."""
    monkeypatch.chdir(tmp_path)
    assert main(["access", "key", "7"]) == Exit.OK
    assert str(tmp_path / "web-keys.json") in capsys.readouterr().out


def test_only_the_named_key_is_revoked(tmp_path, capsys):
    path = tmp_path / "keys"
    revoked, kept = issue_key(path, 7), issue_key(path, 7)
    codes = [main(["access", "revoke-key", revoked.key, "--keys", str(path)]) for _ in range(2)]
    assert (codes, read_keys(path)) == ([Exit.OK, Exit.FAILED], [kept])
    assert "is not in this file" in capsys.readouterr().err


@pytest.mark.ci
async def test_sigterm_ends_a_gateway_with_0_as_soon_as_its_port_is_open(tmp_path):
    gateway = RunningGateway(tmp_path, free_addresses(1))
    host, port = gateway.address.split(":")

    async def is_open():
        with socket.socket() as probe:
            return probe.connect_ex((host, int(port))) == 0

    gateway.start()
    try:
        await LocalCluster(0, tmp_path).until("the port is open", is_open)
        assert gateway.stop() == 0
    finally:
        gateway.kill()


async def test_a_request_that_waits_while_the_gateway_stops_gets_an_unknown_outcome(tmp_path, monkeypatch, caplog):
    monkeypatch.setattr(server, "_TIMEOUT_S", 0)
    client = WebCaller(tmp_path, *free_addresses(1))

    is_waiting = asyncio.Semaphore(0)

    async def hang(_query):
        is_waiting.release()
        await asyncio.Event().wait()

    settings = Settings(free_addresses(1), KeyFile(tmp_path / "keys"))
    async with server.serving(settings, server.listen(client.address)) as gateway:
        gateway.server.reader.markets = hang
        asking = asyncio.create_task(asyncio.to_thread(client.get, "/api/v3/exchangeInfo"))
        stream = asyncio.ensure_future(connect(f"ws://{client.address}/ws/acme@trade"))
        for _ in range(2):
            await is_waiting.acquire()
    with pytest.raises(InvalidStatus, match="503"):
        await stream
    assert (await asking)["code"] == -1007
    assert not [record for record in caplog.records if record.exc_info]
