"""The calls of one client are limited, in a second and in flight, and no other client notices it."""

import asyncio
from types import SimpleNamespace

import grpc
import pytest
from backend_nodes import of_exchange
from grpc_health.v1.health_pb2 import HealthCheckRequest
from grpc_health.v1.health_pb2_grpc import HealthStub

from matchengine.errors import BusyError
from matchengine.replication.admission import quotas
from matchengine.replication.admission.caller import CALLER
from matchengine.replication.admission.quotas import CallLimits, ClientRate, SessionLimit
from matchengine.replication.auth.directory import TlsDirectory
from matchengine.replication.transport.grpc_endpoints import service_channel
from matchengine.v1.cluster_pb2 import StatusRequest
from matchengine.v1.cluster_pb2_grpc import ClusterStub

BUSY = grpc.StatusCode.RESOURCE_EXHAUSTED


class Clock:
    now = 100.0

    def __call__(self):
        return self.now


def test_what_comes_at_once_waits_only_beyond_the_burst():
    clock = Clock()
    rate = ClientRate(10, clock, burst_s=1.0)
    assert [rate.take("tom") for _ in range(13)] == pytest.approx([0.0] * 11 + [0.1, 0.2])
    assert [rate.take("tom", 9), rate.take("tom"), rate.take("eve")] == [pytest.approx(0.3), None, 0.0]
    clock.now += 2
    assert rate.take("tom") == 0.0


def test_clients_that_keep_to_their_rate_are_forgotten(monkeypatch):
    monkeypatch.setattr(quotas, "_MAX_CLIENTS", 2)
    clock = Clock()
    rate = ClientRate(1, clock)
    rate.take("tom")
    clock.now += 2
    rate.take("eve")
    rate.take("ada")
    assert set(rate._due) == {"eve", "ada"}


def test_calls_are_counted_until_they_end():
    limits = CallLimits(0, 2)
    assert [limits.begin("tom"), limits.begin("tom"), limits.begin("eve")] == [0.0] * 3
    with pytest.raises(BusyError, match="open calls: tom has 2 in flight, the limit for one client"):
        limits.begin("tom")
    limits.end("tom")
    assert limits.begin("tom") == 0.0
    for client in ("tom", "tom", "eve"):
        limits.end(client)
    assert not limits._open


def test_requests_without_an_answer_are_counted_by_their_size():
    limits = CallLimits(0, 0, 100)
    limits.begin("tom")  # a stream, which counts its requests itself
    limits.begin("tom", 90)
    with pytest.raises(BusyError, match="memory: tom has requests of 0 MiB in flight, the limit for one client"):
        limits.begin("tom", 11)
    assert limits.begin("eve", 1000) == 0.0  # a single request may be larger than the bound
    limits.end("tom", 90)
    limits.begin("tom", 100)
    for client, size in (("tom", 100), ("tom", 0), ("eve", 1000)):
        limits.end(client, size)
    assert not limits._memory


async def called(channel):
    """The status of a call, and the text of its failure."""
    try:
        await ClusterStub(channel).Status(StatusRequest(), timeout=20)
    except grpc.aio.AioRpcError as error:
        return error.code(), error.details()
    return grpc.StatusCode.OK, ""


async def judge(nodes, tls, first, second, **limits):
    """What a client gets for thirty calls beside an open stream, and then another client for one."""
    address = (await nodes.led(tls=tls, **of_exchange(), **limits)).config.address
    async with service_channel(address, first) as loud, service_channel(address, second) as quiet:
        watch = HealthStub(loud).Watch(HealthCheckRequest())
        await watch.read()
        return await asyncio.gather(*(called(loud) for _ in range(30))), await called(quiet)


@pytest.mark.parametrize("limit", ["calls", "open calls"])
@pytest.mark.parametrize("is_secure", [False, True])
async def test_only_the_client_beyond_a_limit_is_refused(limit, is_secure, request, nodes, monkeypatch):
    """Without certificates, each connection is a client."""
    monkeypatch.setattr(quotas, "_MAX_DELAY_S", 0.0)
    tls, first, second = "", None, None
    if is_secure:
        ours = request.getfixturevalue("certificates") / "ours"
        tls, first, second = ours / "a", TlsDirectory(ours / "tom"), TlsDirectory(ours / "eve")
    settings = {"client_calls": 1} if limit == "calls" else {"client_calls": 0, "client_open_calls": 1}
    loud, quiet = await judge(nodes, tls, first, second, **settings)
    refused = [text for code, text in loud if code is BUSY]
    assert refused
    assert all(text.startswith(f"{limit}: {'trader tom' if is_secure else 'ipv4:127.0.0.1:'}") for text in refused)
    assert all(f"(--client-{limit.replace(' ', '-')} of the node)" in text for text in refused)
    assert quiet == (grpc.StatusCode.OK, "")


async def test_nodes_have_no_limit(certificates, nodes):
    ours = certificates / "ours"
    node = TlsDirectory(ours / "b")
    settings = {"client_calls": 1, "client_open_calls": 1}
    calls, _ = await judge(nodes, ours / "a", node, node, **settings)
    assert {code for code, _ in calls} == {grpc.StatusCode.OK}


@pytest.mark.parametrize("is_applied", [False, True])
@pytest.mark.parametrize("most", [1, 2])
async def test_a_session_counts_once_while_it_is_being_opened_for_a_caller_that_has_given_up(most, is_applied):
    sessions, has_read, proposed, decided = set(), asyncio.Event(), asyncio.Event(), asyncio.Event()

    async def read_index():
        has_read.set()

    async def open_one(number):
        if is_applied:
            sessions.add(number)
        proposed.set()
        await decided.wait()
        sessions.add(number)

    CALLER.set("trader tom")
    limit, machine = SessionLimit(most, read_index), SimpleNamespace(count_of=lambda _: len(sessions))
    first = asyncio.create_task(limit.admit(machine, lambda: open_one(1)))
    await proposed.wait()
    first.cancel()
    has_read.clear()
    second = asyncio.create_task(limit.admit(machine, lambda: open_one(2)))
    await has_read.wait()
    decided.set()
    await asyncio.wait([first, second])
    assert (len(sessions), isinstance(second.exception(), BusyError)) == (most, most == 1)
