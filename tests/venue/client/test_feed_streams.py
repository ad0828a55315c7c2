"""The streams of feeds, without a node."""

import asyncio
from contextlib import aclosing
from types import SimpleNamespace
from unittest.mock import Mock

import grpc
import pytest

from matchengine.errors import NoLeaderError
from matchengine.replication.client.nodes.channel_pool import Channels, ClusterIdentity
from matchengine.replication.client.nodes.known_nodes import KnownNodes
from matchengine.replication.client.reads import node_loop
from matchengine.replication.client.reads.node_loop import ReadsInTurn
from matchengine.v1 import exchange_pb2 as pb
from matchengine.v1.exchange_pb2_grpc import FeedsStub
from matchengine.venue.client import feeds, subscription
from matchengine.venue.client.feeds import FeedNodes


class GivenNodes(KnownNodes):
    """The channels of these tests carry nothing but feeds."""

    async def learn_members(self, _address):
        return ()

    async def _probe(self, _address):
        pass


def feed_nodes(addresses, channels, timeout_s, turn=1) -> FeedNodes:
    return FeedNodes(GivenNodes(addresses, channels), timeout_s, turn)


class Call:
    """A stream whose responses are put into a queue."""

    def __init__(self) -> None:
        self.is_read = asyncio.Event()
        self.responses = asyncio.Queue()
        self.is_cancelled = False

    async def read(self):
        self.is_read.set()
        response = await self.responses.get()
        if isinstance(response, Exception):
            raise response
        return response

    def cancel(self) -> None:
        self.is_cancelled = True


@pytest.fixture(autouse=True)
def _one_cluster(monkeypatch: pytest.MonkeyPatch) -> None:
    async def confirm(*_: object) -> bool:
        return True

    monkeypatch.setattr(subscription, "confirm_cluster", confirm)


async def test_a_follower_can_be_cancelled_while_a_response_arrives() -> None:
    call, channels = Call(), Channels()
    stream = feed_nodes(["127.0.0.1:1"], channels, 1).stream(lambda _stub, _after: call, lambda: None)

    async def follow() -> None:
        async for _ in stream:
            pass

    following = asyncio.create_task(follow())
    await call.is_read.wait()
    call.responses.put_nowait("news")
    await asyncio.sleep(0)
    following.cancel()
    await asyncio.wait([following], timeout=60)
    assert following.cancelled() and call.is_cancelled
    await channels.close()


class FailsWhenCancelled(Call):
    """What gRPC does if a call fails at the moment at which its task is cancelled."""

    async def read(self):
        try:
            return await super().read()
        except asyncio.CancelledError:
            raise grpc.aio.AioRpcError(grpc.StatusCode.UNAVAILABLE, grpc.aio.Metadata(), grpc.aio.Metadata()) from None


def follow_a_feed(nodes, next_call):
    return anext(FeedNodes(nodes, 60).stream(lambda _stub, _after: next_call(), lambda: None))


def read_once(nodes, next_call):
    return ReadsInTurn(nodes, 60).ask(nodes.given, lambda _stub: next_call().read(), FeedsStub)


@pytest.mark.parametrize("retrying", [follow_a_feed, read_once])
async def test_a_cancellation_that_grpc_reports_as_a_failure_ends_the_retries(retrying) -> None:
    first, second, nodes = FailsWhenCancelled(), Call(), GivenNodes(["127.0.0.1:1"], Channels())
    second.responses.put_nowait(AssertionError("it has tried again"))
    task = asyncio.ensure_future(retrying(nodes, iter([first, second]).__next__))
    await first.is_read.wait()
    task.cancel()
    with pytest.raises(asyncio.CancelledError):
        await task
    await nodes.close()


@pytest.fixture
def _no_pause(monkeypatch: pytest.MonkeyPatch) -> None:
    async def no_pause(_factor: float = 1.0) -> None:
        await asyncio.sleep(0)

    monkeypatch.setattr(subscription, "pause", no_pause)
    monkeypatch.setattr(node_loop, "pause", no_pause)


@pytest.mark.usefixtures("_no_pause")
async def test_a_stream_moves_to_the_leader_and_from_a_dead_one_to_others(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(feeds, "FeedsStub", lambda address: address)
    leaders = iter(["", "b:1", "", "c:1", "c:1"])  # in between, none is known
    leader = [""]

    class Addresses:
        get = staticmethod(lambda address: address)
        doubt = Mock()
        cluster = ClusterIdentity()

    def open_stream(address: str, _after: object) -> Call:
        call = Call()
        # The last leader is dead.
        for response in [] if address == "c:1" else [address] * 3:
            call.responses.put_nowait(response)
        call.responses.put_nowait(grpc.aio.EOF)
        return call

    async def run() -> list[str]:
        heard = []
        nodes = feed_nodes(["a:1", "b:1", "c:1"], Addresses(), 1, turn=0)
        async for address in nodes.stream(open_stream, lambda: None, lambda: leader[0]):
            heard.append(address)
            leader[0] = next(leaders, "c:1")
            if len(heard) == 6:
                return heard
        return heard

    heard = await run()
    assert heard[:4] == ["a:1", "a:1", "b:1", "b:1"]
    assert heard[4:] in (["a:1", "a:1"], ["b:1", "b:1"])


@pytest.mark.usefixtures("_no_pause")
@pytest.mark.parametrize("forgetful", [1, 2, 3])
async def test_a_gap_counts_only_if_all_nodes_have_it(forgetful: int) -> None:
    opened: list[int | None] = []

    def open_stream(_stub: object, after: int | None) -> Call:
        opened.append(after)
        call = Call()
        call.responses.put_nowait(pb.ReportsResponse(sequence=7))
        has_forgotten = len(opened) <= forgetful
        call.responses.put_nowait(pb.ReportsResponse(sequence=9 if has_forgotten else 8, gap=has_forgotten))
        call.responses.put_nowait(grpc.aio.EOF)
        return call

    channels, at = Channels(), [7]
    heard = []
    async for response in feed_nodes(["a:1", "b:1", "c:1"], channels, 1).stream(open_stream, lambda: at[0]):
        at[0] = response.sequence
        heard.append((response.sequence, response.gap))
        if response.sequence > 7:
            break
    await channels.close()
    assert heard[-1] == ((9, True) if forgetful == 3 else (8, False))
    assert opened == [7] * min(forgetful + 1, 3)


@pytest.mark.usefixtures("_no_pause")
@pytest.mark.parametrize("turn", range(3))
async def test_behind_a_gap_goes_on_the_node_that_knows_most(monkeypatch: pytest.MonkeyPatch, turn: int) -> None:
    monkeypatch.setattr(feeds, "FeedsStub", lambda address: address)
    starts = {"a:1": 50, "b:1": 20, "c:1": 40}
    opened = []

    class Addresses:
        get = staticmethod(lambda address: address)
        doubt = Mock()
        cluster = ClusterIdentity()

    def open_stream(address: str, _after: object) -> Call:
        opened.append(address)
        starts[address] += 30  # all nodes forget more and more
        call = Call()
        call.responses.put_nowait(pb.TradesResponse(sequence=starts[address], gap=True))
        return call

    async def run() -> int:
        async for response in feed_nodes([*starts], Addresses(), 1, turn).stream(open_stream, lambda: 7):
            return response.sequence
        raise AssertionError

    assert await run() == starts["b:1"]
    assert len(opened) <= 4


@pytest.mark.usefixtures("_no_pause")
async def test_each_of_many_streams_asks_every_node_before_it_reports_a_gap(monkeypatch: pytest.MonkeyPatch) -> None:
    """A node that has started again has forgotten the past; streams of the same reader must not share their turns."""
    monkeypatch.setattr(feeds, "FeedsStub", lambda address: address)

    class Addresses:
        get = staticmethod(lambda address: address)
        doubt = Mock()
        cluster = ClusterIdentity()

    def open_stream(address: str, _after: object) -> Call:
        call = Call()
        call.responses.put_nowait(pb.ReportsResponse(sequence=9, gap=address == "a:1"))
        return call

    nodes = feed_nodes(["a:1", "b:1"], Addresses(), 1, turn=0)

    async def gap() -> bool:
        async for response in nodes.stream(open_stream, lambda: 7):
            return response.gap
        raise AssertionError

    assert await asyncio.gather(*(gap() for _ in range(9))) == [False] * 9


@pytest.mark.usefixtures("_no_pause")
@pytest.mark.ci
async def test_a_feed_fails_when_all_nodes_hang(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(subscription, "SILENCE_S", 0)

    async def run() -> None:
        async with aclosing(feed_nodes(["a:1", "b:1"], Channels(), 1).stream(lambda *_: Call(), lambda: 7)) as stream:
            await anext(stream)

    with pytest.raises(NoLeaderError, match=r"within 1 s; .*[ab]:1.* it hangs"):
        await run()


@pytest.mark.usefixtures("_no_pause")
async def test_a_dead_node_does_not_keep_the_others_from_telling_a_gap(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(feeds, "FeedsStub", lambda address: address)
    opened = []

    class Addresses:
        get = staticmethod(lambda address: address)
        doubt = Mock()
        cluster = ClusterIdentity()

    def open_stream(address: str, _after: object) -> Call:
        opened.append(address)
        call = Call()
        answer = grpc.aio.AioRpcError(grpc.StatusCode.UNAVAILABLE, grpc.aio.Metadata(), grpc.aio.Metadata())
        call.responses.put_nowait(answer if address == "c:1" else pb.ReportsResponse(sequence=9, gap=True))
        return call

    async def run() -> bool:
        async for response in feed_nodes(["a:1", "b:1", "c:1"], Addresses(), 10, turn=0).stream(open_stream, lambda: 7):
            return response.gap
        raise AssertionError

    assert await run()
    assert opened.count("c:1") == 2


async def test_a_shared_stream_that_has_failed_leaves_no_task() -> None:
    """asyncio would log two errors for each of them."""
    channels = Channels()
    shared = feeds.SharedReports(feed_nodes(["127.0.0.1:1"], channels, 60), lambda: "")
    calls = []
    for _ in range(2):
        calls.append(shared._open(FeedsStub(channels.get("127.0.0.1:1")), None))
        with pytest.raises(grpc.aio.AioRpcError):
            await calls[-1].read()
    done, _ = await asyncio.wait([calls[0]._async_request_poller], timeout=60)
    calls[1]._async_request_poller.cancel()
    await channels.close()
    assert done


@pytest.mark.usefixtures("_no_pause")
async def test_a_stream_leaves_a_leader_that_hangs_as_soon_as_there_is_another(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(feeds, "FeedsStub", lambda address: address)
    monkeypatch.setattr(subscription, "_LOOK_S", 0)
    monkeypatch.setattr(subscription, "SILENCE_S", 3600)
    calls, leader = {"a:1": Call(), "b:1": Call()}, ["a:1"]
    calls["b:1"].responses.put_nowait("news")
    nodes = feed_nodes(list(calls), SimpleNamespace(get=str, cluster=ClusterIdentity(), doubt=Mock()), 60)
    async with aclosing(nodes.stream(lambda address, _: calls[address], lambda: None, lambda: leader[0])) as stream:
        reading = asyncio.ensure_future(anext(stream))
        await calls["a:1"].is_read.wait()
        leader[0] = "b:1"
        assert await reading == "news"
