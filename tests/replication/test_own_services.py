"""A servicer of the user's, as protoc generates it, and its callers, which know only gRPC."""

import asyncio
import json
import sys
import threading
from importlib import import_module
from pathlib import Path
from types import SimpleNamespace

import grpc
import pytest
from library_nodes import TIMEOUT_S, Cluster, Words
from tests.replication.auth.conftest import authority_module, certificates  # noqa: F401 - fixtures

from async_waiting import until
from matchengine import MachineClient, RefusedError, RejectedError
from matchengine.client import may_retry
from matchengine.service import caller_identity
from protos import generate

CODE = grpc.StatusCode


@pytest.fixture(scope="module")
def tally(tmp_path_factory):
    """The generated names."""
    directory = tmp_path_factory.mktemp("tally")
    generate(Path(__file__).with_name("tally.proto"), directory)
    sys.path.append(str(directory))
    try:
        return SimpleNamespace(**vars(import_module("tally_pb2")) | vars(import_module("tally_pb2_grpc")))
    finally:
        sys.path.remove(str(directory))


def async_servicer(tally, node):
    class Servicer(tally.TallyServicer):
        async def Add(self, word, context):
            if word.text == "forbidden":
                await context.abort(CODE.OUT_OF_RANGE, "not this one")
            context.set_trailing_metadata((("seen", dict(context.invocation_metadata()).get("note", "")),))
            count = await node.apply(word.text, request_id=word.request_id or None)
            return tally.Count(count=count, caller=caller_identity())

        async def Get(self, word, context):
            return tally.Count(count=await node.query(Words.count, word.text))

        async def AddAll(self, words, context):
            return tally.Count(count=sum([await node.apply(word.text) async for word in words]))

        async def AddLetters(self, word, context):
            for letter in word.text.split(","):
                yield tally.Count(count=await node.apply(letter))

        async def AddEach(self, words, context):
            async for word in words:
                await context.write(tally.Count(count=await node.apply(word.text)))

    return Servicer()


def plain_servicer(tally, node):
    class Servicer(tally.TallyServicer):
        def Add(self, word, context):
            if word.text == "forbidden":
                context.abort(CODE.OUT_OF_RANGE, "not this one")
            context.set_trailing_metadata((("seen", dict(context.invocation_metadata()).get("note", "")),))
            count = node.apply_blocking(word.text, request_id=word.request_id or None)
            return tally.Count(count=count, caller=caller_identity())

        def Get(self, word, context):
            return tally.Count(count=node.query_blocking(Words.count, word.text))

        def AddAll(self, words, context):
            return tally.Count(count=sum(node.apply_blocking(word.text) for word in words))

        def AddLetters(self, word, context):
            for letter in word.text.split(","):
                yield tally.Count(count=node.apply_blocking(letter))

        def AddEach(self, words, context):
            for word in words:
                yield tally.Count(count=node.apply_blocking(word.text))

    return Servicer()


each_servicer = pytest.mark.parametrize("servicer", [async_servicer, plain_servicer])


@pytest.fixture(params=["matchengine", pytest.param("hashicorp", marks=pytest.mark.ci)])
def engine(request):
    if request.param == "hashicorp":
        request.getfixturevalue("go_programs")
    return request.param


@pytest.fixture
async def lone(tmp_path, tally):
    """Starts one node with the servicer that a function makes; returns the node and a stub."""
    async with Cluster(tmp_path, "a") as cluster, grpc.aio.insecure_channel(cluster.addresses[0]) as channel:

        async def start(servicer=async_servicer):
            node = cluster.make("a")
            node.add_service(servicer(tally, node))
            await node.start()
            return await cluster.leader(), tally.TallyStub(channel)

        yield start


async def failure_of(call):
    with pytest.raises(grpc.aio.AioRpcError) as failed:
        await call
    return failed.value


@each_servicer
async def test_every_kind_of_method_applies_and_queries(lone, tally, servicer):
    _, stub = await lone(servicer)
    a = tally.Word(text="a")
    call = stub.Add(a, metadata=(("note", "hello"),))
    assert (await call).count == 1
    assert (await call.trailing_metadata())["seen"] == "hello"
    assert (await stub.AddAll(iter([a, a]))).count == 2 + 3
    assert [each.count async for each in stub.AddLetters(tally.Word(text="a,b"))] == [4, 1]
    assert [each.count async for each in stub.AddEach(iter([a, a]))] == [5, 6]
    assert (await stub.Get(a)).count == 6


@each_servicer
async def test_a_rejection_is_final_also_in_a_stream(lone, tally, servicer):
    _, stub = await lone(servicer)
    stream = stub.AddLetters(tally.Word(text="a,"))
    assert (await stream.read()).count == 1
    for error in (await failure_of(stub.Add(tally.Word())), await failure_of(stream.read())):
        assert (error.code(), error.details()) == (CODE.FAILED_PRECONDITION, "a word has letters")
        assert error.trailing_metadata()["matchengine-reason"] == "rejected"
        assert not may_retry(error)


async def test_a_rejection_with_a_long_text_stays_final(lone, tally):
    class Talker(tally.TallyServicer):
        async def Add(self, word, context):
            raise RejectedError("ü" * 50_000)

    _, stub = await lone(lambda *_: Talker())
    error = await failure_of(stub.Add(tally.Word()))
    assert (error.code(), set(error.details())) == (CODE.FAILED_PRECONDITION, {"ü"})


@each_servicer
async def test_a_handlers_own_status_ends_it(lone, tally, servicer):
    node, stub = await lone(servicer)
    error = await failure_of(stub.Add(tally.Word(text="forbidden")))
    assert (error.code(), error.details()) == (CODE.OUT_OF_RANGE, "not this one")
    assert (await node.query(Words.copy)).counts == {}
    assert (await failure_of(stub.Forgotten(tally.Word()))).code() is CODE.UNIMPLEMENTED


async def test_a_request_that_cannot_be_parsed_is_invalid(lone):
    node, _ = await lone(plain_servicer)
    async with grpc.aio.insecure_channel(node.config.address) as channel:
        assert (await failure_of(channel.unary_unary("/tally.Tally/Add")(b"\xff"))).code() is CODE.INVALID_ARGUMENT


async def test_a_handlers_mistake_is_logged_with_its_remedy(lone, tally, caplog):
    class Careless(tally.TallyServicer):
        def __init__(self, _tally, node):
            self.node = node

        async def Add(self, word, context):
            await self.node.apply(word)

        async def Get(self, word, context):
            await self.node.query(self.node.machine.count, word.text)

    _, stub = await lone(Careless)
    for method, remedy in ((stub.Add, "copy the fields of a protobuf message"), (stub.Get, "pass Words.count")):
        error = await failure_of(method(tally.Word()))
        assert (error.code(), error.details()) == (CODE.UNKNOWN, "the handler has raised TypeError")
        assert remedy in caplog.text


def test_the_packages_own_clients_refuse_a_guests_certificate(certificates):  # noqa: F811
    with pytest.raises(ValueError, match="is for guest gus, who may call only your own services"):
        MachineClient(Words, "127.0.0.1:1", tls=certificates / "ours" / "gus")


async def test_the_wrong_kind_of_apply_fails_and_names_the_right_one(lone, tally):
    class Confused(tally.TallyServicer):
        def __init__(self, _tally, node):
            self.node = node

        def Add(self, word, context):
            self.node.apply(word.text)
            return tally.Count()

        async def Get(self, word, context):
            return tally.Count(count=self.node.query_blocking(Words.count, word.text))

    _, stub = await lone(Confused)
    assert "call apply_blocking" in (await failure_of(stub.Add(tally.Word(text="a")))).details()
    assert "await query instead" in (await failure_of(stub.Get(tally.Word(text="a")))).details()


async def test_idle_plain_streams_delay_no_other_call_and_end_with_their_callers(lone, tally):
    def handlers():
        return sum(thread.name == "handler" for thread in threading.enumerate())

    _, stub = await lone(plain_servicer)
    streams = [stub.AddEach() for _ in range(50)]
    await until(lambda: handlers() >= len(streams))
    assert (await stub.Add(tally.Word(text="a"))).count == 1
    for stream in streams:
        stream.cancel()
    await until(lambda: not handlers())


async def test_a_plain_handler_learns_that_its_caller_has_gone_and_cannot_keep_the_node_running(lone, tally):
    has_begun, has_gone, may_return = (threading.Event() for _ in range(3))

    class Stuck(tally.TallyServicer):
        def Add(self, word, context):
            context.add_callback(lambda: context.is_active() or has_gone.set())
            has_begun.set()
            may_return.wait(TIMEOUT_S)

    node, stub = await lone(lambda *_: Stuck())
    call = stub.Add(tally.Word())
    await until(has_begun.is_set)
    call.cancel()
    await until(has_gone.is_set)
    async with asyncio.timeout(TIMEOUT_S / 2):
        await node.stop()
    may_return.set()


async def test_a_plain_function_may_pass_the_call_on_to_a_coroutine(lone, tally):
    def passing_on(tally, node):
        servicer = async_servicer(tally, node)
        add = servicer.Add
        servicer.Add = lambda word, context: add(word, context)  # noqa: PLW0108 - it is not a coroutine function
        return servicer

    _, stub = await lone(passing_on)
    assert (await stub.Add(tally.Word(text="a"))).count == 1
    assert (await failure_of(stub.Add(tally.Word(text="forbidden")))).code() is CODE.OUT_OF_RANGE


async def test_mistakes_in_adding_a_service_name_their_remedy(tmp_path, tally):
    async with Cluster(tmp_path, "a") as cluster:
        node = cluster.make("a")
        with pytest.raises(TypeError, match=r"object does not derive from a generated class"):
            node.add_service(object())
        with pytest.raises(TypeError, match="TallyServicer is a class; pass an instance"):
            node.add_service(tally.TallyServicer)
        with pytest.raises(ValueError, match=r"role: 'node' is not one of .*guest"):
            node.add_service(tally.TallyServicer(), role="node")
        with pytest.raises(TypeError, match="pass a servicer to add_service"):
            type(node)(node.config, Words(), [tally.TallyServicer()])
        with pytest.raises(TypeError, match="has returned None; return the full names"):
            await type(node)(node.config, Words(), [lambda _node, _server: None]).start()
        await node.start()
        with pytest.raises(RefusedError, match="has started already"):
            node.add_service(tally.TallyServicer())


ROUND_ROBIN = {"loadBalancingConfig": [{"round_robin": {}}]}
RETRIES = {
    "maxAttempts": 5,
    "initialBackoff": "0.01s",
    "maxBackoff": "0.01s",
    "backoffMultiplier": 1,
    "retryableStatusCodes": ["UNAVAILABLE"],
}


@pytest.mark.ci
@pytest.mark.parametrize(
    "rule",
    [{"healthCheckConfig": {"serviceName": "tally.Tally"}}, {"methodConfig": [{"name": [{}], "retryPolicy": RETRIES}]}],
    ids=["health", "retries"],
)
async def test_a_node_that_has_joined_serves_and_a_stock_channel_finds_the_leader(tmp_path, tally, engine, rule):
    async with Cluster(tmp_path, "ab") as cluster:
        first, second = cluster.make("a", bootstrap=True, engine=engine), cluster.make("b", engine=engine)
        for node in (first, second):
            node.add_service(async_servicer(tally, node))
            await node.start()
        await cluster.leader()
        await first.add_nonvoter("b", second.config.address)
        await until(lambda: second.leader_address)
        word = tally.Word(text="a")

        async def named_leader():
            error = await failure_of(tally.TallyStub(channel).Add(word))
            assert error.code() is CODE.UNAVAILABLE
            return error.trailing_metadata().get("matchengine-leader")

        async with grpc.aio.insecure_channel(second.config.address) as channel:
            # On a busy computer, a node can be without a leader for a moment.
            assert await until(named_leader) == first.config.address
            await first.apply("a")
            assert (await tally.TallyStub(channel).Get(word)).count == 1

        options = [("grpc.service_config", json.dumps(ROUND_ROBIN | rule))]
        async with grpc.aio.insecure_channel(f"ipv4:{','.join(cluster.addresses)}", options) as channel:
            stub = tally.TallyStub(channel)
            await until(lambda: stub.Add(word, wait_for_ready=True), despite=grpc.aio.AioRpcError)
            assert [(await stub.Add(word)).count for _ in range(20)] == list(range(3, 23))


def channel_of(directory, address):
    """As the guide describes it."""
    files = [(directory / name).read_bytes() for name in ("ca.crt", "tls.key", "tls.crt")]
    rule = ROUND_ROBIN | {"healthCheckConfig": {"serviceName": "tally.Tally"}}
    options = [("grpc.ssl_target_name_override", "nodes.matchengine"), ("grpc.service_config", json.dumps(rule))]
    return grpc.aio.secure_channel(address, grpc.ssl_channel_credentials(*files), options)


@each_servicer
@pytest.mark.parametrize(
    ("role", "admitted"),
    [
        ({}, ["admin ada"]),
        ({"role": "trader"}, ["trader tom", "admin ada"]),
        ({"role": "guest"}, ["guest gus", "viewer vera", "trader tom", "admin ada"]),
    ],
)
@pytest.mark.ci
async def test_the_owner_chooses_who_may_call(tmp_path, tally, certificates, engine, servicer, role, admitted):  # noqa: F811
    async with Cluster(tmp_path, "a", certificates / "ours") as cluster:
        node = cluster.make("a", bootstrap=True, engine=engine)
        node.add_service(servicer(tally, node), **role)
        await node.start()
        await cluster.leader()
        answers = []
        for name in ("gus", "vera", "tom", "ada"):
            async with channel_of(certificates / "ours" / name, node.config.address) as channel:
                call = tally.TallyStub(channel).Add(tally.Word(text="a", request_id="the same"), wait_for_ready=True)
                if await call.code() is not CODE.PERMISSION_DENIED:
                    answers.append(await call)
                query = channel.unary_unary("/matchengine.v1.Machine/Query")(b"")
                assert (await query.code() is CODE.PERMISSION_DENIED) == (name == "gus")
        assert [(each.count, each.caller) for each in answers] == list(enumerate(admitted, 1))
