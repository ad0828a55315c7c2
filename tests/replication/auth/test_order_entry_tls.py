"""Binary order entry with certificates: who may trade there, and whose sessions are whose."""

import asyncio
import itertools
import shutil
import socket
import ssl
from contextlib import asynccontextmanager, suppress

import grpc
import pytest
from backend_nodes import with_order_entry
from library_nodes import TIMEOUT_S

from matchengine import ExchangeClient, ExchangeReader
from matchengine.exchange.layout import BATCH_HEADER, COMMAND, KIND_ORDERS, VERSION
from matchengine.exchange.types import CommandType, OrdType, Side, TimeInForce
from matchengine.replication.auth.contexts import client_context, server_contexts
from matchengine.replication.auth.directory import TlsDirectory
from matchengine.replication.auth.identity import ANY_NODE
from matchengine.replication.ingress.order_frames import (
    MAX_RESPONSE_LENGTH,
    ErrorCode,
    FrameReader,
    Open,
    Orders,
    Resume,
    decode_response,
)
from matchengine.replication.sessions import SessionStatus
from matchengine.replication.transport.grpc_endpoints import service_channel
from matchengine.v1.machine_pb2 import CloseSessionRequest, OpenSessionRequest
from matchengine.v1.machine_pb2_grpc import SessionsStub
from matchengine.venue.server import order_entry_port

ACCOUNT = 7


def order(number):
    terms = OrdType.LIMIT | TimeInForce.GTC << 4
    command = COMMAND.pack(CommandType.NEW, Side.BUY, terms, 0, 1, ACCOUNT, 0, number, 0, 100, 1)
    return BATCH_HEADER.pack(VERSION, KIND_ORDERS, 0, 1) + command


class Market:
    """A node with one instrument, in which tom may act for one account."""

    def __init__(self, certificates, node):
        self.certificates, self.node, self.machine = certificates, node, node.machine
        self.address, self.order_entry = node.config.address, node.config.order_entry

    def client(self, who, **more):
        tls = self.certificates / who
        return ExchangeClient([self.address], tls=tls, timeout_s=TIMEOUT_S, account=ACCOUNT, **more)

    @asynccontextmanager
    async def connect(self, name):
        """Sends a frame of the protocol, and reads the next one."""
        host, _, port = self.order_entry.rpartition(":")
        context = client_context(TlsDirectory(self.certificates / name))
        reader, writer = await asyncio.open_connection(host, int(port), ssl=context, server_hostname=ANY_NODE)
        frames = FrameReader(MAX_RESPONSE_LENGTH)

        async def ask(request):
            writer.write(request.encode())
            while (frame := frames.next()) is None:
                frames.feed(await reader.read(2**16) or pytest.fail("the connection has ended"))
            return decode_response(*frame)

        try:
            yield ask
        finally:
            writer.close()


@pytest.fixture
def open_market(certificates, nodes):
    async def start(**settings):
        node = await nodes.led(tls=certificates / "ours" / "a", **with_order_entry(), **settings)
        market = Market(certificates / "ours", node)
        async with market.client("ada") as ada:
            await ada.add_instrument("ACME", "0.01", "1")
            await ada.grant("tom", [(ACCOUNT, ACCOUNT)])
        return market

    return start


async def test_a_trader_trades_as_over_grpc(open_market):
    market = await open_market()
    async with market.client("tom", order_entry=True, name="desk") as tom:
        answer = await tom.apply(order(1))
        names = [info.name for info in market.machine.listing()]
    async with ExchangeReader([market.address], tls=market.certificates / "tom", account=ACCOUNT) as tom:
        assert (answer.status, [each.cl_ord_id for each in await tom.open_orders()]) == (SessionStatus.OK, [1])
    assert "trader tom/desk" in names


async def test_those_who_may_not_trade_are_refused_with_the_reason(open_market):
    market = await open_market()
    async with market.connect("vera") as ask:
        error = await ask(Open("me"))
    assert (error.code, error.text) == (ErrorCode.REFUSED, "order entry needs the role trader; this is viewer vera")


async def test_a_stranger_gets_no_connection(open_market):
    market = await open_market()
    market.certificates = market.certificates.parent / "theirs"
    with pytest.raises(ssl.SSLCertVerificationError):
        async with market.connect("tom"):
            pass


async def test_connections_that_begin_no_handshake_count_and_end_with_the_port(open_market, monkeypatch):
    monkeypatch.setattr(order_entry_port, "max_connections", lambda _: 1)
    monkeypatch.setattr(order_entry_port, "_REFUSED_CONNECTIONS", 1)
    market = await open_market()
    host, _, port = market.order_entry.rpartition(":")
    silent = [socket.create_connection((host, int(port))) for _ in range(3)]
    silent[0].setblocking(False)
    assert await asyncio.get_running_loop().sock_recv(silent[0], 1) == b""
    async with market.connect("tom") as tom:
        assert (await tom(Open("mine"))).status == SessionStatus.OK
    await market.node.stop()
    for client in silent:
        with client:
            client.setblocking(False)
            assert client.recv(1) == b""


async def test_nobody_goes_on_with_the_session_of_another(open_market):
    market = await open_market()
    async with market.connect("tom") as tom, market.connect("eve") as eve:
        session = (await tom(Open("mine"))).session_id
        assert ((await eve(Resume(session))).status) == SessionStatus.UNKNOWN_SESSION


@pytest.fixture
def port(certificates, tmp_path):
    """The contexts of a port, and the directory with its files, at which it looks again each time."""
    directory = shutil.copytree(certificates / "ours" / "a", tmp_path / "a")
    times = iter(range(0, 1000, 2))
    return server_contexts(TlsDirectory(directory, lambda: next(times))), directory


def shake_hands(server, client, session=None):
    """The client's side of a connection; raises ssl.SSLError if one of the two does not accept the other."""
    to_server, to_client = ssl.MemoryBIO(), ssl.MemoryBIO()
    calling = client.wrap_bio(to_client, to_server, server_hostname=ANY_NODE, session=session)
    ends = [calling, server.wrap_bio(to_server, to_client, server_side=True)]
    while ends:
        try:
            ends[0].do_handshake()
            ends.pop(0)
        except ssl.SSLWantReadError:
            ends.reverse()
    return calling


def test_new_connections_use_the_newest_files(certificates, port):
    contexts, directory = port

    def accepted(name):
        with suppress(ssl.SSLError):
            return bool(shake_hands(contexts(), client_context(TlsDirectory(certificates / name / "tom"))))
        return False

    assert contexts().num_tickets == 0, "a client could resume a session after the end of its certificate"
    assert (accepted("ours"), accepted("theirs")) == (True, False)
    for file in (certificates / "theirs" / "a").iterdir():
        shutil.copy(file, directory)
    assert (accepted("ours"), accepted("theirs")) == (False, True)


def test_the_last_good_files_stay_in_force_without_grpc(certificates, tmp_path):
    times = iter(range(0, 1000, 2))
    node, tom = (
        TlsDirectory(shutil.copytree(certificates / "ours" / name, tmp_path / name), lambda: next(times))
        for name in ("a", "tom")
    )
    contexts = server_contexts(node)
    (node.directory / "tls.key").touch()
    assert node.current, "the port for gRPC has the new files first"
    for tls in (node, tom):
        shutil.copy(certificates / "ours" / "ada" / "tls.key", tls.directory)
    assert shake_hands(contexts(), client_context(tom)).getpeercert()


@pytest.mark.parametrize("version", [ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3])
def test_no_session_is_resumed_whose_authority_is_retired(certificates, port, version, tmp_path):
    contexts, directory = port
    client = client_context(TlsDirectory(shutil.copytree(certificates / "ours" / "tom", tmp_path / "tom")))
    client.maximum_version = version
    client.check_hostname, client.verify_mode = False, ssl.CERT_NONE
    session = shake_hands(contexts(), client).session
    for file in (certificates / "theirs" / "a").iterdir():
        shutil.copy(file, directory)
    with pytest.raises(ssl.SSLCertVerificationError):
        shake_hands(contexts(), client, session)


async def test_the_sessions_of_a_certificate_are_limited_whatever_their_names_and_ports(open_market):
    market = await open_market(client_sessions=1)
    async with service_channel(market.address, TlsDirectory(market.certificates / "tom")) as channel:
        stub = SessionsStub(channel)
        calls = [stub.Open(OpenSessionRequest(client_name=f"desk-{n}")) for n in range(20)]
        (opened,) = [await call for call in calls if await call.code() is not grpc.StatusCode.RESOURCE_EXHAUSTED]
        async with market.connect("tom") as tom, market.connect("eve") as eve:
            refused, other = await tom(Open("more")), await eve(Open("more"))
        await stub.Close(CloseSessionRequest(session_id=opened.session_id))
        again = await stub.Open(OpenSessionRequest())
    assert refused.code == ErrorCode.BUSY
    assert refused.text.startswith("sessions: trader tom has 1, the limit for one client (--client-sessions")
    assert other.status == again.status == SessionStatus.OK


async def test_binary_requests_count_in_the_memory_of_the_node(open_market):
    market = await open_market(request_memory=1)
    memory = market.node.request_memory
    async with market.connect("tom") as tom, market.connect("eve") as eve:
        await tom(Open("desk"))
        memory.hold("trader tom", 2**19)
        refused, other, used = await tom(Orders(1, 0, 0, order(1))), await eve(Open("desk")), memory.used
    assert refused.text.startswith("request memory: trader tom would hold")
    assert (other.status, used) == (SessionStatus.OK, 2**19)


@pytest.mark.parametrize("order_entry", [False, True])
async def test_orders_that_find_no_memory_are_repeated_and_executed_once(open_market, monkeypatch, order_entry):
    market = await open_market()
    memory, requests = market.node.request_memory, itertools.count()
    hold = memory.hold

    def refuse_some(client, size):
        hold(client, 2**30 if size and next(requests) in (5, 15) else size)

    async with market.client("tom", order_entry=order_entry) as tom:
        monkeypatch.setattr(memory, "hold", refuse_some)
        answers = await asyncio.gather(*(tom.apply(order(number)) for number in range(1, 21)))
    assert next(requests) > 20
    assert {answer.status for answer in answers} == {SessionStatus.OK}
    await market.node.stop()
    engine = market.machine.inner.engine
    assert [each.cl_ord_id for each in engine.open_orders(ACCOUNT)] == list(range(1, 21))
    assert (engine.reasons(), memory.used) == ({}, 0)
