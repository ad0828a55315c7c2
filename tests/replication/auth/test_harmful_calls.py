"""What a node does about calls that take its time before any limit applies."""

from __future__ import annotations

import asyncio
import gc
import itertools
from contextlib import asynccontextmanager, suppress
from unittest.mock import AsyncMock, Mock, patch

import grpc
import pytest
from attacks import HEADERS, PREFACE, RESET, SETTINGS, frame, request_headers

from matchengine.cluster.processes import free_addresses
from matchengine.replication.admission import guard
from matchengine.replication.admission.fair_turns import FairTurns
from matchengine.replication.admission.floods import Floods
from matchengine.replication.config import NodeConfig
from matchengine.replication.host.raft_node import RaftNode
from matchengine.replication.ingress.order_frames import Resume
from matchengine.replication.ingress.request_errors import NotFoundError
from matchengine.replication.server.stream_handler import _InTurn
from matchengine.replication.sessions import SessionMachine
from matchengine.replication.transport.grpc_endpoints import service_channel
from matchengine.service import exchange_services, serve
from matchengine.v1.cluster_pb2 import StatusRequest
from matchengine.v1.cluster_pb2_grpc import ClusterStub
from matchengine.v1.exchange_pb2 import BookRequest, DepthRequest
from matchengine.v1.exchange_pb2_grpc import FeedsStub, MarketDataStub
from matchengine.venue.client.exchange import BUY, ExchangeClient
from matchengine.venue.exchange_machine import RecordedExchange

STATUS = "/matchengine.v1.Cluster/Status"
MAX_CONCURRENT_STREAMS = b"\0\3"


@asynccontextmanager
async def running_node(directory):
    address, order_entry = free_addresses(2)
    config = NodeConfig("a", address, directory / "a", bootstrap=True, order_entry=order_entry)
    node = RaftNode(config, SessionMachine(RecordedExchange(1)), (serve(exchange_services),))
    await node.start()
    try:
        async with asyncio.timeout(60):
            yield node
    finally:
        await node.stop()


def test_a_connection_is_reported_once_if_it_gives_up_too_many_calls():
    now = 0.0
    floods = Floods(lambda: now)
    for _ in range(1000):
        now += 0.01
        floods.count("steady")
    for name in ["at once"] * 200 + ["flood"] * 1000:
        floods.count(name)
    assert asyncio.run(floods.next()) == "flood"
    assert floods._found.empty()


def test_a_connection_that_resets_its_calls_ends_and_others_stay(tmp_path, caplog):
    async def run():
        async with running_node(tmp_path) as node, service_channel(node.config.address) as quiet:
            await ClusterStub(quiet).Status(StatusRequest())
            reader, writer = await asyncio.open_connection(*node.config.address.split(":"))
            writer.write(PREFACE + frame(SETTINGS, b""))
            assert MAX_CONCURRENT_STREAMS + (1024 + 128).to_bytes(4) in await reader.read(1000)
            for number in itertools.islice(itertools.count(1, 2), 1000):
                begin = frame(HEADERS, request_headers(STATUS), flags=4, stream=number)
                writer.write(begin + frame(RESET, (8).to_bytes(4), stream=number))
            with suppress(ConnectionError):
                await reader.read()
            writer.close()
            assert quiet.get_state() is grpc.ChannelConnectivity.READY

    asyncio.run(run())
    assert any(text.endswith("127.0.0.1, which gave up its calls all the time") for text in caplog.messages)


@pytest.mark.parametrize("has_ended", [False, True])
def test_a_call_without_its_request_is_ended(tmp_path, monkeypatch, has_ended):
    monkeypatch.setattr(guard, "_REQUEST_S", 1000 if has_ended else 0.01)

    async def run():
        async with running_node(tmp_path) as node, service_channel(node.config.address) as channel:
            call = channel.stream_unary(STATUS)()
            if has_ended:
                await call.done_writing()
            return await call.details()

    expected = "the call has ended without one" if has_ended else "it has not arrived within 0.01 s"
    assert asyncio.run(run()) == f"request: {expected}"


def test_a_host_whose_connections_for_order_entry_make_no_request_is_held(tmp_path, caplog):
    async def visit(node, host, data):
        reader, writer = await asyncio.open_connection(*node.config.order_entry.split(":"), local_addr=(host, 0))
        writer.write(data)
        await reader.read(1)
        writer.close()

    async def run():
        async with running_node(tmp_path) as node:
            for _ in range(10):
                for host, data in (("127.0.0.3", Resume(1).encode()), ("127.0.0.2", b"not a frame")):
                    await visit(node, host, data)
            while not (held := [text for text in caplog.messages if "takes no new connections" in text]):  # noqa: ASYNC110 - no event tells it
                await asyncio.sleep(0)
            return held

    with (
        patch("matchengine.venue.server.order_entry_port.Floods", lambda: Floods(lambda: 0.0)),
        patch("matchengine.replication.admission.floods._RATE", 4),
    ):
        (held,) = asyncio.run(run())
    assert held == "takes no new connections of 127.0.0.2 for a while: too many of them have ended without a request"


def test_a_compressed_request_is_refused(tmp_path):
    async def run():
        async with running_node(tmp_path) as node, service_channel(node.config.address) as channel:
            with pytest.raises(grpc.aio.AioRpcError, match="Compression algorithm 'gzip' is disabled"):
                await channel.unary_unary(STATUS)(b"\x08\0" * 1000, compression=grpc.Compression.Gzip)

    asyncio.run(run())


def test_a_refused_call_leaves_nothing_of_the_node_to_the_garbage_collector(tmp_path, monkeypatch):
    freed = []
    monkeypatch.setattr(NotFoundError, "__del__", lambda _: freed.append(True), raising=False)

    async def run():
        async with running_node(tmp_path) as node, service_channel(node.config.address) as channel:
            async with ExchangeClient(node.config.address):  # it waits for the leader
                for _ in range(3):
                    call = MarketDataStub(channel).Depth(DepthRequest(symbol="NONE"))
                    assert await call.code() is grpc.StatusCode.NOT_FOUND
            assert freed

    gc.disable()
    try:
        asyncio.run(run())
    finally:
        gc.enable()


def test_the_garbage_that_grpc_leaves_of_calls_does_not_pile_up(tmp_path):
    async def run():
        async with running_node(tmp_path) as node, service_channel(node.config.address) as channel:
            gc.collect()
            for _ in range(100):
                await ClusterStub(channel).Status(StatusRequest())
            return sum(type(each).__name__ == "_HandlerCallDetails" for each in gc.get_objects())

    thresholds = gc.get_threshold()
    gc.set_threshold(10**9)
    try:
        assert asyncio.run(run()) < 50
    finally:
        gc.set_threshold(*thresholds)


def test_calls_and_orders_ask_for_their_turn_and_their_bytes_count_as_read(tmp_path, monkeypatch):
    asked, answered = [], []

    async def run():
        async with running_node(tmp_path) as node:
            async with ExchangeClient(node.config.address, account=1) as client:
                await client.add_instrument("ACME", "0.01", "1")
                await client.new_order("ACME", BUY, "1", price="99", cl_ord_id=1)
                ((name, calls),) = node._calls.by_connection.items()
                read = calls.read
                monkeypatch.setattr(node.turns, "ask", lambda client: not asked.append(client))
                monkeypatch.setattr(node.turns, "answer", answered.append)
                await client.cancel(1)
                assert calls.read > read
                await client.set_limits(1, max_orders=5)
                assert asked[0] == name
                assert len(asked) == 2
                assert answered == asked
            while node._calls.by_connection:  # noqa: ASYNC110 - no event tells it
                await asyncio.sleep(0)

    asyncio.run(run())


def test_followers_are_woken_in_turns(tmp_path, monkeypatch):
    async def run():
        async with (
            running_node(tmp_path) as node,
            ExchangeClient(node.config.address, account=1) as client,
            service_channel(node.config.address) as channel,
        ):
            await client.add_instrument("ACME", "0.01", "1")
            give = Mock(wraps=node.turns.give)
            monkeypatch.setattr(node.turns, "give", give)
            book = FeedsStub(channel).Book(BookRequest(symbol="ACME"))
            await book.read()
            await client.new_order("ACME", BUY, "1", price="99", cl_ord_id=1)
            assert (await book.read()).bids
            assert give.called

    asyncio.run(run())


def test_a_client_of_binary_order_entry_goes_first_as_well(tmp_path, monkeypatch):
    monkeypatch.setattr(FairTurns, "has_busy_client", True)
    ask, answer = Mock(), Mock()

    async def run():
        async with running_node(tmp_path) as node:
            monkeypatch.setattr(node.turns, "ask", ask)
            monkeypatch.setattr(node.turns, "answer", answer)
            reader, writer = await asyncio.open_connection(*node.config.order_entry.split(":"))
            writer.write(b"not a frame of binary order entry")
            await reader.read(1)
            writer.close()
            return str(writer.get_extra_info("sockname"))

    name = asyncio.run(run())
    ask.assert_called_with(name)
    answer.assert_called_with(name)


@pytest.mark.parametrize("slices", [False, True])
def test_an_answer_waits_for_its_turn_only_if_more_are_to_come(slices):
    async def answer(stream):
        return [each async for each in stream.slices(None, None)] if slices else [await stream.whole(None, None, 0)]

    async def responses(*_):
        yield "answer"

    async def run():
        turns = Mock(go_on=AsyncMock())
        stream = _InTurn(Mock(slices=responses, whole=AsyncMock(return_value="answer")), AsyncMock(), turns)
        await stream.read()
        await stream.read()
        return [(await answer(stream), turns.go_on.await_count) for _ in range(2)]

    assert asyncio.run(run()) == [(["answer"], 1), (["answer"], 1)]
