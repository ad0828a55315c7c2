"""Certificates that expire: the announcement, and the end of what is open."""

import asyncio
import contextlib
import ssl
import time
from types import SimpleNamespace

import grpc
import pytest
from backend_nodes import with_order_entry
from grpc_health.v1.health_pb2 import HealthCheckRequest
from grpc_health.v1.health_pb2_grpc import HealthStub
from tests.replication.conftest import on_each_backend

from async_waiting import until
from matchengine import BUY, ExchangeClient, ExchangeReader, UnauthenticatedError, UnknownOutcomeError
from matchengine.cli.exits import Exit, explained
from matchengine.cluster.processes import free_addresses
from matchengine.exchange.layout import BATCH_HEADER, KIND_ORDERS, VERSION
from matchengine.export.monitor import ExportMonitor
from matchengine.gateways.web import outage_watch
from matchengine.gateways.web.gateway import WebGateway
from matchengine.gateways.web.server.keys import KeyFile
from matchengine.gateways.web.server.server import Settings
from matchengine.replication.auth import directory as directory_module
from matchengine.replication.auth import expiry
from matchengine.replication.auth.contexts import client_context
from matchengine.replication.auth.directory import CERTIFICATE, TlsDirectory, read_credentials
from matchengine.replication.auth.identity import ANY_NODE, AccessRole, Identity
from matchengine.replication.ingress.order_frames import (
    MAX_RESPONSE_LENGTH,
    ErrorCode,
    FrameReader,
    Open,
    decode_response,
)
from matchengine.replication.server.metrics import MetricsPage
from matchengine.replication.sessions import SessionStatus
from matchengine.replication.transport.grpc_endpoints import service_channel

TOM, NODE = Identity(AccessRole.ADMIN, "tom"), Identity(AccessRole.NODE, "a")


@pytest.fixture
def authority(authority_module, tmp_path, monkeypatch):
    """Good for 400 days, and the certificates of tom and node a for 100."""
    monkeypatch.setattr(directory_module, "_POLL_S", 0)
    directory_module._log_once.cache_clear()
    found = authority_module.found_authority(tmp_path / "certs", 400)
    for identity in (TOM, NODE):
        found.issue(identity, (), 100)
    return found


@pytest.fixture
def go_to_day(monkeypatch):
    """Moves the clock by which open connections are judged; handshakes keep the real one."""

    def go(day):
        later = SimpleNamespace(**vars(time) | {"time": lambda: time.time() + day * 86_400})
        monkeypatch.setattr(expiry, "time", later)

    return go


@pytest.fixture
def start(nodes, authority):
    """``await start()`` is the only node of an exchange."""
    return lambda: nodes.led(tls=authority.directory / "a", **with_order_entry())


@pytest.mark.parametrize("days", [1, 36_500])
def test_the_end_is_read_from_a_certificate_with_a_year_of_two_or_four_digits(authority_module, tmp_path, days):
    directory = authority_module.found_authority(tmp_path, days).issue(TOM, (), days)
    assert expiry.end_in_pem((directory / CERTIFICATE).read_bytes()) == read_credentials(directory).ends_at


def test_the_owner_is_warned_four_weeks_ahead_and_once_a_day(authority, go_to_day, caplog):
    tls = TlsDirectory(authority.directory / "tom")
    told = []
    for day in (71, 73, 73, 101, 373):
        go_to_day(day)
        caplog.clear()
        told.append((bool(tls.expired()), [message.split(" on ")[0] for message in caplog.messages]))
    assert told == [
        (False, []),
        (False, ["the certificate of admin tom expires"]),
        (False, []),
        (True, ["the certificate of admin tom expired"]),
        (True, ["the certificate of the authority expires"]),
    ]


def test_of_two_trusted_authorities_the_one_that_has_signed_counts(authority, authority_module):
    ends_at = authority.current.not_valid_after_utc.timestamp()
    renewed = authority_module.found_authority(authority.directory, 900, renew=True)
    assert read_credentials(authority.directory / "a").authority_ends_at == ends_at
    renewed.issue(NODE, (), 100)
    assert (
        read_credentials(authority.directory / "a").authority_ends_at == renewed.current.not_valid_after_utc.timestamp()
    )


@pytest.mark.parametrize(
    ("holder", "code"), [(TOM, grpc.StatusCode.UNAUTHENTICATED), (NODE, grpc.StatusCode.UNAVAILABLE)], ids=str
)
@on_each_backend
async def test_calls_on_an_open_connection_end_with_either_certificate(start, authority, go_to_day, holder, code):
    authority.issue(holder, (), 50)
    tom = TlsDirectory(authority.directory / "tom")
    node = await start()
    async with service_channel(node.config.address, tom) as channel:
        stream = HealthStub(channel).Watch(HealthCheckRequest())
        await stream.read()
        go_to_day(51)
        with pytest.raises(grpc.aio.AioRpcError, match=f"the certificate of {holder} expired on") as ended:
            await stream.read()
        with pytest.raises(grpc.aio.AioRpcError, match=f"the certificate of {holder} expired on") as refused:
            await HealthStub(channel).Check(HealthCheckRequest())
        assert (ended.value.code(), refused.value.code()) == (grpc.StatusCode.UNAVAILABLE, code)


@pytest.mark.parametrize("holder", [TOM, NODE], ids=str)
@pytest.mark.ci
async def test_a_connection_for_orders_ends_with_either_certificate(start, authority, go_to_day, holder):
    authority.issue(holder, (), 50)
    context, frames = client_context(TlsDirectory(authority.directory / "tom")), FrameReader(MAX_RESPONSE_LENGTH)
    node = await start()
    host, _, port = node.config.order_entry.rpartition(":")
    reader, writer = await asyncio.open_connection(host, int(port), ssl=context, server_hostname=ANY_NODE)
    writer.write(Open("desk").encode())
    frames.feed(await reader.read(1000))
    go_to_day(51)
    frames.feed(await reader.read())
    writer.close()
    with contextlib.suppress(ssl.SSLError):
        await writer.wait_closed()
    last = [decode_response(*frame) for frame in iter(frames.next, None)][-1]
    assert last.code == ErrorCode.STOPPED
    assert last.text.startswith(f"the certificate of {holder} expired on")


@pytest.mark.parametrize("order_entry", [False, True])
@pytest.mark.ci
async def test_a_client_that_has_renewed_in_time_goes_on(start, authority, go_to_day, order_entry):
    authority.issue(TOM, (), 50)
    tls = authority.directory / "tom"
    node = await start()
    async with ExchangeClient([node.config.address], tls=tls, account=7, order_entry=order_entry) as tom:
        await tom.add_instrument("ACME", "0.01", "1")
        authority.issue(TOM, (), 100)
        go_to_day(51)
        await until(lambda: tom.session.driver.streams > 1)
        assert (await tom.apply(BATCH_HEADER.pack(VERSION, KIND_ORDERS, 0, 0))).status == SessionStatus.OK


async def test_a_client_that_has_not_renewed_is_told_why_it_gets_no_answer(start, authority, go_to_day):
    authority.issue(TOM, (), 50)
    tls = authority.directory / "tom"
    node = await start()
    async with ExchangeClient([node.config.address], tls=tls, account=7) as tom:
        await tom.add_instrument("ACME", "0.01", "1")
        go_to_day(51)
        await until(lambda: not tom.session.driver.is_conversing)
        tom.timeout_s = 0.01
        with pytest.raises(UnknownOutcomeError, match="the certificate of admin tom expired on"):
            await tom.new_order("ACME", BUY, "1", "1.00", cl_ord_id=1)


@pytest.mark.ci
async def test_a_leader_whose_certificate_expires_is_replaced_and_returns_with_a_new_one(authority, go_to_day, nodes):
    for name, days in (("a", 50), ("b", 100), ("c", 100)):
        authority.issue(Identity(AccessRole.NODE, name), (), days)
    a = await nodes.led(tls=authority.directory / "a")
    others = [await nodes.join(a, name, tls=authority.directory / name) for name in "bc"]
    for node in others:
        await node.wait_applied(a.applied)
    go_to_day(51)
    leader = await until(lambda: next((node for node in others if node.is_leader), None))
    outcome = await leader.propose(b"without a")
    assert a.machine.commands == []
    authority.issue(NODE, (), 100)
    await a.wait_applied(outcome.index)


async def test_the_metrics_have_both_dates(start):
    page = (await MetricsPage(await start()).make()).decode()
    lines = (line.split() for line in page.splitlines() if line.startswith("matchengine_certificate"))
    days = {name.split('"')[1]: round((float(value) - time.time()) / 86_400) for name, value in lines}
    assert days == {"node": 100, "authority": 400}


async def test_a_command_exits_with_one_code_whenever_its_certificate_has_expired(
    start, authority, go_to_day, certificates
):
    authority.issue(TOM, (), 50)
    node = await start()
    async with ExchangeReader(node.config.address, tls=authority.directory / "tom") as reader:
        await reader.instruments()
        go_to_day(51)
        with pytest.raises(UnauthenticatedError) as refused:
            await reader.instruments()

    def running():
        raise refused.value

    go_to_day(0)
    assert explained(running)() == explained(TlsDirectory)(certificates / "ours" / "ended") == Exit.USAGE


async def test_an_exporter_publishes_when_its_certificates_expire(authority):
    tom = authority.directory / "tom"
    monitor = ExportMonitor()
    async with monitor.serving(*free_addresses(2), str(tom)):
        (ends,) = [each for each in monitor.collect() if each.name.endswith("certificate_expiry_timestamp_seconds")]
    found = read_credentials(tom)
    published = {sample.labels["certificate"]: sample.value for sample in ends.samples}
    assert published == {"tls": found.ends_at, "tls-authority": found.authority_ends_at}


async def test_a_web_gateway_names_its_expired_certificate_until_the_renewal(
    start, authority, go_to_day, tmp_path, monkeypatch, caplog
):
    monkeypatch.setattr(outage_watch, "_PAUSE_S", 0.01)
    authority.issue(TOM, (), 50)
    node = await start()
    keys = KeyFile(tmp_path / "keys.json")
    gateway = WebGateway(Settings([node.config.address], keys, tls=str(authority.directory / "tom")))
    watch = outage_watch.OutageWatch(gateway)
    reason = "the certificate of admin tom expired"
    async with contextlib.AsyncExitStack() as stack:
        stack.push_async_callback(gateway.close)
        await stack.enter_async_context(watch.running())
        go_to_day(51)
        await until(lambda: f"waiting for the cluster: {reason}" in caplog.text)
        assert reason in await watch.why_not_ready()
        authority.issue(TOM, (), 100)
        await until(lambda: "reaches the cluster again" in caplog.text)
        assert await watch.why_not_ready() == ""
    assert caplog.text.count("waiting for the cluster: ") == 1
