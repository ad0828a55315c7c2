"""What a node has in common with other gRPC servers: interceptors, options, tracing, keepalive and a graceful stop."""

import asyncio
import json
import subprocess
import sys
from contextlib import AsyncExitStack
from functools import partial
from pathlib import Path
from types import SimpleNamespace

import grpc
import pytest
from backend_nodes import ALONE
from library_nodes import TIMEOUT_S, Words, served_by
from tests.replication.auth.conftest import authority_module, certificates  # noqa: F401 - fixtures

from async_waiting import until
from matchengine import Node, NodeConfig
from matchengine.cluster.processes import free_addresses
from matchengine.replication.admission import own_calls
from matchengine.replication.admission.own_calls import OwnCalls
from matchengine.replication.auth.directory import TlsDirectory
from matchengine.replication.transport.grpc_endpoints import service_channel
from matchengine.wire.example_pb2 import AddWordRequest, AddWordResponse
from matchengine.wire.example_pb2_grpc import ExampleServicer, ExampleStub

CODE = grpc.StatusCode


class Intercept(grpc.aio.ServerInterceptor):
    """Serves each call by ``around(behaviour, request, context)``."""

    def __init__(self, around):
        self.around = around

    async def intercept_service(self, continuation, details):
        handler = await continuation(details)
        kind = "unary_stream" if handler.response_streaming else "unary_unary"
        return handler._replace(**{kind: partial(self.around, getattr(handler, kind))})


async def echo(request, _context):
    return request


async def yielding(request, _context):
    yield request
    yield request


async def writing(request, context):
    await context.write(request)
    await context.write(request)


def plain(request, _context):
    yield request
    yield request


def desk(do=echo, follow=yielding):
    def add(_node, server):
        methods = {
            "Do": grpc.unary_unary_rpc_method_handler(do),
            "Follow": grpc.unary_stream_rpc_method_handler(follow),
        }
        server.add_generic_rpc_handlers((grpc.method_handlers_generic_handler("Desk", methods),))
        return ["Desk"]

    return add


@pytest.fixture(params=["matchengine", pytest.param("hashicorp", marks=pytest.mark.ci)])
def engine(request):
    if request.param == "hashicorp":
        request.getfixturevalue("go_programs")
    return request.param


@pytest.fixture
async def start(tmp_path):
    """Starts a lone node with a service; returns the node and a channel."""
    async with AsyncExitStack() as stack:

        async def start(service, *interceptors, server_options=(), **settings):
            config = NodeConfig("a", free_addresses(1)[0], tmp_path, bootstrap=True, timing=ALONE, **settings)
            services = [service] if callable(service) else []
            node = Node(config, Words(), services, interceptors=interceptors, server_options=server_options)
            if not services:
                node.add_service(service)
            await served_by(await stack.enter_async_context(node))
            return node, await stack.enter_async_context(grpc.aio.insecure_channel(config.address))

        yield start


def appending(suffix):
    async def around(behaviour, request, context):
        async for response in behaviour(request, context):
            yield response + suffix

    return Intercept(around)


@pytest.mark.parametrize("follow", [yielding, writing, plain])
async def test_interceptors_see_every_response_in_their_order_and_no_built_in_service(start, follow):
    node, channel = await start(desk(follow=follow), appending(b" outer"), appending(b" inner"))
    assert [each async for each in channel.unary_stream("/Desk/Follow")(b"a")] == [b"a inner outer"] * 2
    async with node.client(timeout_s=TIMEOUT_S) as client:
        assert await client.apply("a") == 1


async def test_an_intercepted_stream_counts_against_the_quota_and_ends_with_its_caller(start):
    has_ended = asyncio.Event()

    async def endless(request, _context):
        try:
            yield request
            await asyncio.Future()
        finally:
            has_ended.set()

    _, channel = await start(desk(follow=endless), appending(b"!"), client_open_calls=1)
    follow = channel.unary_stream("/Desk/Follow")
    call = follow(b"a")
    assert await call.read() == b"a!"
    assert await follow(b"b").code() is CODE.RESOURCE_EXHAUSTED
    call.cancel()
    await until(has_ended.is_set)


async def test_an_interceptor_answers_only_callers_with_the_role(start, certificates):  # noqa: F811
    async def cached(*_):
        return b"secret"

    node, _ = await start(desk(), Intercept(cached), tls=certificates / "ours" / "a")
    for name, code in (("gus", CODE.PERMISSION_DENIED), ("ada", CODE.OK)):
        async with service_channel(node.config.address, TlsDirectory(certificates / "ours" / name)) as channel:
            assert await channel.unary_unary("/Desk/Do")(b"", wait_for_ready=True).code() is code


async def test_an_interceptor_cannot_reach_another_method(start):
    class Redirect(grpc.aio.ServerInterceptor):
        async def intercept_service(self, continuation, details):
            return await continuation(SimpleNamespace(method="/matchengine.v1.Cluster/Status", invocation_metadata=()))

    _, channel = await start(desk(), Redirect())
    assert await channel.unary_unary("/Desk/Do")(b"").code() is CODE.UNIMPLEMENTED


async def test_an_interceptor_gets_exceptions_and_only_parsed_requests(start):
    class Failing(ExampleServicer):
        async def AddWord(self, request, context):
            raise KeyError(request.word)

    async def recover(behaviour, request, context):
        fallback = AddWordResponse(commit_index=len(request.word))
        try:
            return await behaviour(request, context)
        except KeyError:
            return fallback

    _, channel = await start(Failing(), Intercept(recover))
    assert (await ExampleStub(channel).AddWord(AddWordRequest(word="abc"))).commit_index == 3
    assert await channel.unary_unary("/Example/AddWord")(b"\xff").code() is CODE.INVALID_ARGUMENT


async def test_a_server_option_replaces_the_default(start):
    async def measure(request, _context):
        return b"%d" % len(request)

    _, channel = await start(desk(measure), server_options=[("grpc.max_receive_message_length", 6_000_000)])
    assert await channel.unary_unary("/Desk/Do")(bytes(5_000_000)) == b"5000000"


def test_unusable_settings_are_refused_at_once(tmp_path):
    config = partial(NodeConfig, "a", "127.0.0.1:1", tmp_path)
    with pytest.raises(TypeError, match=r"interceptors: .* is not an instance"):
        Node(config(), Words(), interceptors=[Intercept])
    with pytest.raises(TypeError, match=r"server_options: 'name' is not a pair"):
        Node(config(), Words(), server_options={"name": 1})
    with pytest.raises(ValueError, match="that nodes send each other"):
        Node(config(), Words(), server_options=[("grpc.max_receive_message_length", 1024)])
    with pytest.raises(ValueError, match="stop_grace_s: -1"):
        config(stop_grace_s=-1)


@pytest.mark.ci
async def test_a_stop_waits_for_own_calls_and_not_for_built_in_streams(start, engine):
    has_begun = asyncio.Event()
    may_return = asyncio.Event()

    async def slow(request, _context):
        has_begun.set()
        await may_return.wait()
        return request

    node, channel = await start(desk(slow), engine=engine, stop_grace_s=2 * TIMEOUT_S)
    health = channel.unary_stream("/grpc.health.v1.Health/Watch")(b"")
    await health.read()
    call = channel.unary_unary("/Desk/Do")(b"a")
    await has_begun.wait()
    stopping = asyncio.create_task(node.stop())
    stopped, _ = await asyncio.wait([stopping], timeout=1)  # longer than the default grace
    assert not stopped
    may_return.set()
    assert await call == b"a"
    await asyncio.wait_for(stopping, TIMEOUT_S)


async def test_a_call_that_arrives_during_the_stop_is_not_begun_and_ends_as_unavailable(start, engine, monkeypatch):
    served = []
    late = []
    drain = OwnCalls.drain

    async def noting(request, _context):
        served.append(request)
        return request

    async def drain_with_a_late_call(calls, _period_s):
        late.append(do(b"late"))
        return await drain(calls, 0.3)

    monkeypatch.setattr(OwnCalls, "drain", drain_with_a_late_call)
    node, channel = await start(desk(noting), engine=engine)
    do = channel.unary_unary("/Desk/Do")
    await do(b"early")
    await node.stop()
    assert await late[0].code() is CODE.UNAVAILABLE
    assert served == [b"early"]


async def test_a_long_call_is_finished_while_a_held_one_is_refused(start, monkeypatch):
    has_begun = asyncio.Event()
    may_return = asyncio.Event()
    late = asyncio.get_running_loop().create_future()
    drain = OwnCalls.drain

    async def slow(request, _context):
        has_begun.set()
        await may_return.wait()
        return request

    async def drain_with_a_late_call(calls, _period_s):
        late.set_result(do(b"late"))
        return await drain(calls, 0.2)

    monkeypatch.setattr(OwnCalls, "drain", drain_with_a_late_call)
    node, channel = await start(desk(slow), stop_grace_s=TIMEOUT_S)
    do = channel.unary_unary("/Desk/Do")
    long = do(b"long")
    await has_begun.wait()
    stopping = asyncio.create_task(node.stop())
    assert await (await late).code() is CODE.UNAVAILABLE
    may_return.set()
    assert await long == b"long"
    await stopping


async def test_a_stop_does_not_wait_for_a_response_that_was_sent_long_ago(monkeypatch):
    calls = OwnCalls()
    with monkeypatch.context() as past:
        past.setattr(own_calls, "time", SimpleNamespace(monotonic=lambda: -2 * TIMEOUT_S))
        await calls.counted(echo)(b"", None)
    assert await asyncio.wait_for(calls.drain(2 * TIMEOUT_S), TIMEOUT_S)


@pytest.mark.nightly
async def test_a_quiet_stream_outlasts_its_pings(start, engine):
    async def quiet(_request, _context):
        await asyncio.Future()

    node, _ = await start(desk(follow=quiet), engine=engine)
    pings = [("grpc.keepalive_time_ms", 6000), ("grpc.http2.max_pings_without_data", 0)]
    async with grpc.aio.insecure_channel(node.config.address, pings) as channel:
        call = channel.unary_stream("/Desk/Follow")(b"")
        with pytest.raises(TimeoutError):  # a stock server hangs up at the fourth ping
            await asyncio.wait_for(call.read(), 33)


@pytest.mark.ci
def test_a_cluster_works_under_opentelemetry_and_sentry_which_see_its_calls(tmp_path):
    command = [sys.executable, Path(__file__).with_name("traced_cluster.py"), tmp_path]
    spans = json.loads(subprocess.check_output(command, timeout=TIMEOUT_S))
    for tool in ("opentelemetry", "sentry"):
        assert "/Example/AddWord" in spans[tool]
        assert not [name for name in spans[tool] if "RaftTransport" in name]
