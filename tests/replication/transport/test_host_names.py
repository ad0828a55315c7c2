"""A name server that is away keeps nobody from a node that this process has reached before."""

import socket
import threading

import grpc
import pytest

import waiting
from async_waiting import until
from matchengine.replication.transport import grpc_endpoints, host_names, renewed_channel
from matchengine.replication.transport.host_names import HostName, host_name_of


class NameServer:
    """Gives ``answer``, which is an IP address or the number of an error, once ``is_answering`` is set."""

    def __init__(self):
        self.answer = "127.0.0.1"
        self.is_answering = threading.Event()
        self.is_answering.set()

    def getaddrinfo(self, _host, _port, **_options):
        self.is_answering.wait()
        if isinstance(self.answer, int):
            raise socket.gaierror(self.answer, "")
        family = socket.AF_INET6 if ":" in self.answer else socket.AF_INET
        return [(family, socket.SOCK_STREAM, 0, "", (self.answer, 0))]


@pytest.fixture
def server(monkeypatch):
    server = NameServer()
    monkeypatch.setattr(socket, "getaddrinfo", server.getaddrinfo)
    yield server
    server.is_answering.set()


def target_after(name, server, answer):
    server.answer = answer
    name.look_up()
    name._thread.join()
    return name.target


def test_the_last_address_is_dialed_only_while_the_name_server_is_away(server):
    name = HostName("a.test:7")
    answers = [socket.EAI_AGAIN, "10.0.0.1", socket.EAI_AGAIN, socket.EAI_AGAIN, "fd00::2", socket.EAI_AGAIN]
    assert [target_after(name, server, answer) for answer in answers] == [
        *("a.test:7", "a.test:7", "ipv4:10.0.0.1:7", "ipv4:10.0.0.1:7"),
        *("a.test:7", "ipv6:[fd00::2]:7"),
    ]
    assert target_after(name, server, socket.EAI_NONAME) == "a.test:7"


def test_a_look_up_that_hangs_counts_as_a_name_server_that_is_away(server, monkeypatch):
    monkeypatch.setattr(host_names, "_SILENCE_S", 0)
    name = HostName("a.test:7")
    target_after(name, server, "10.0.0.1")
    server.is_answering.clear()
    name.look_up()
    assert name.target == "ipv4:10.0.0.1:7"
    server.is_answering.set()
    waiting.until(lambda: name.target == "a.test:7", "the name is dialed again")


@pytest.mark.parametrize("address", ["127.0.0.1:1", "[::1]:1", "unix:/run/node"])
def test_these_have_no_name(address):
    assert host_name_of(address) is None


async def test_a_channel_that_cannot_look_its_name_up_reaches_the_last_address(server, monkeypatch):
    monkeypatch.setattr(renewed_channel, "_UNUSED_S", 0.01)
    node = grpc.aio.server()
    address = f"remembered.test:{node.add_insecure_port('127.0.0.1:0')}"
    await node.start()
    connect = grpc_endpoints._new_channel
    # As if gRPC's own look-up had failed.
    unresolved = {address: "127.0.0.1:1"}
    monkeypatch.setattr(grpc_endpoints, "_new_channel", lambda to, *more: connect(unresolved.get(to, to), *more))
    target_after(host_name_of(address), server, "127.0.0.1")
    server.answer = socket.EAI_AGAIN

    async def is_reached():
        with pytest.raises(grpc.aio.AioRpcError) as failure:
            await channel.unary_unary("/no/method")(b"")
        return failure.value.code() is grpc.StatusCode.UNIMPLEMENTED

    async with grpc_endpoints.service_channel(address) as channel:
        await until(is_reached)
    await node.stop(None)
