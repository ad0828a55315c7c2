"""The watches of a client, which follow the result of a query from node to node.

Rules of this file.  Each stream begins with a linearizable read, so a change of node never leads to an older result.  A
stream is abandoned unless its node regularly confirms that it is up to date, even if results still arrive.  The timeout
counts from the last confirmation.
"""

import asyncio
from collections.abc import AsyncGenerator, Callable, Iterable
from functools import partial
from typing import Any, Final, NoReturn

import grpc
import msgspec

from matchengine.errors import StoppedError
from matchengine.replication.client.nodes.connecting import cancellation_check
from matchengine.replication.client.reads.node_loop import ReadsInTurn
from matchengine.replication.client.reads.route import ReadRoute
from matchengine.util.work_in_flight import abandon
from matchengine.v1 import machine_pb2 as pb
from matchengine.v1.machine_pb2_grpc import MachineStub

#: A node confirms its watches every second.  After this time without a confirmation, the client opens a new stream;
#: sooner if its timeout is short.
SILENCE_S: Final = 3.0
#: The pause before a new stream.
REOPEN_S: Final = 0.2


class ClientWatches:
    """The watches of one client."""

    def __init__(self) -> None:
        self._tasks: set[asyncio.Task[NoReturn]] = set()
        self._is_closed = False

    def close(self) -> None:
        """End all watches with StoppedError, including those that begin later."""
        self._is_closed = True
        for task in self._tasks:
            abandon(task)

    async def watch(self, request: bytes, reads: ReadsInTurn, leader: Callable[[], str]) -> AsyncGenerator[bytes]:
        """See :meth:`matchengine.Client.watch`.  Each stream is first tried at the ``leader``, if one is known."""
        newest = last = None
        has_news = asyncio.Event()

        def take(answer: bytes) -> None:
            nonlocal newest
            newest = answer
            has_news.set()

        # A task reads ahead, because gRPC would keep outdated results for a slow caller.
        task = asyncio.create_task(_follow(pb.QueryRequest(query=request), reads, leader, take))
        self._tasks.add(task)
        task.add_done_callback(lambda _: has_news.set())
        try:
            while not (self._is_closed or task.cancelled()):
                if task.done():
                    task.result()
                if newest is not None and newest != last:
                    yield (last := newest)
                else:
                    has_news.clear()
                    await has_news.wait()
            raise StoppedError("the client was closed")
        finally:
            self._tasks.discard(task)
            abandon(task)  # this also keeps asyncio from logging an error that the caller has not waited for


async def _follow(
    request: pb.QueryRequest, reads: ReadsInTurn, leader: Callable[[], str], take: Callable[[bytes], None]
) -> NoReturn:
    check_cancelled = cancellation_check()
    route = reads.new_route(())
    while True:
        route.begin_with(reads.next_nodes(leader()))
        streams: list[Any] = []
        try:
            _, begun = await reads.ask_along(route, partial(_begin, request, streams), MachineStub, route.patience_s)
            route.heard(asyncio.get_running_loop().time())
            take(begun.answer)
            _cancel(each for each in streams if each is not begun.stream)  # several nodes may have answered
            await _read(begun.stream, route, take)
        finally:
            _cancel(streams)
            streams.clear()  # the traceback of an error refers to this list
        check_cancelled()
        await asyncio.sleep(min(REOPEN_S, route.patience_s))


class _Begun(msgspec.Struct):
    """The first result from a node, and the stream that delivers the later results."""

    answer: bytes
    stream: Any


async def _begin(request: pb.QueryRequest, streams: list[Any], stub: Any) -> _Begun:
    streams.append(stream := stub.Watch(request))
    return _Begun((await stream.read()).answer, stream)


async def _read(stream: Any, route: ReadRoute, take: Callable[[bytes], None]) -> None:
    """Pass on the results of a stream until it fails, or its confirmations stop."""
    clock = asyncio.get_running_loop().time
    try:
        async with asyncio.timeout_at(route.doubt_at_s(SILENCE_S)) as limit:
            while (response := await stream.read()) is not grpc.aio.EOF:
                if response.HasField("answer"):
                    take(response.answer)
                if response.is_confirmed:
                    route.heard(clock())
                    limit.reschedule(route.doubt_at_s(SILENCE_S))
    except TimeoutError:
        route.postpone(clock() - route.doubt_at_s(SILENCE_S))  # the timer fires late if this process was paused
    except grpc.aio.AioRpcError:
        pass  # if the cause persists, opening the next stream fails, and the caller gets that error


def _cancel(streams: Iterable[Any]) -> None:
    for stream in streams:
        stream.cancel()
