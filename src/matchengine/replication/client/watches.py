"""The watches of a client, which follow the result of a query from node to node.

Rules of this file.  Each stream begins with a linearizable read, so a change of node never leads to an older result.  A
stream is given up unless its node regularly confirms that it is current, whatever else it sends.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncGenerator, Awaitable, Callable, Iterable
from functools import partial
from typing import Any, Final, NoReturn, TypeAlias

import grpc
import msgspec

from matchengine.errors import StoppedError
from matchengine.replication.client.leader_finder import cancellation_check
from matchengine.v1 import machine_pb2 as pb

#: A node confirms its watches every second.  After this time without a confirmation, the client opens a new stream.
SILENCE_S: Final = 3.0
#: The pause before a new stream.  It is also the interval at which a node that has no watches yet is queried.
REOPEN_S: Final = 0.2

#: Makes a call on the Machine stub of one node after the other, and returns the first result.
Ask: TypeAlias = Callable[[Callable[[Any], Awaitable[Any]]], Awaitable[Any]]


class ClientWatches:
    """The watches of one client, which finds a node for each with ``ask``."""

    def __init__(self, ask: Ask) -> None:
        self._ask = ask
        self._tasks: set[asyncio.Task[NoReturn]] = set()
        self._is_closed = False

    def close(self) -> None:
        """End all watches with StoppedError, also those that begin later."""
        self._is_closed = True
        for task in self._tasks:
            task.cancel()

    async def watch(self, request: bytes) -> AsyncGenerator[bytes]:
        """See :meth:`matchengine.Client.watch`."""
        newest = last = None
        has_news = asyncio.Event()

        def take(answer: bytes) -> None:
            nonlocal newest
            newest = answer
            has_news.set()

        # A task reads ahead, because gRPC would keep outdated results for a slow caller.
        task = asyncio.create_task(self._follow(pb.QueryRequest(query=request), take))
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
            task.cancel()  # this also keeps asyncio from logging an error that the caller has not waited for

    async def _follow(self, request: pb.QueryRequest, take: Callable[[bytes], None]) -> NoReturn:
        check_cancelled = cancellation_check()
        while True:
            streams: list[Any] = []
            try:
                begun = await self._ask(partial(_begin, request, streams))
                take(begun.answer)
                _cancel(each for each in streams if each is not begun.stream)  # several nodes may have answered
                if begun.stream is not None:
                    await _read(begun.stream, take)
            finally:
                _cancel(streams)
            check_cancelled()
            await asyncio.sleep(REOPEN_S)


class _Begun(msgspec.Struct):
    """The first result from a node, and the stream of the others.  A node of an older version has no stream."""

    answer: bytes
    stream: Any = None


async def _begin(request: pb.QueryRequest, streams: list[Any], stub: Any) -> _Begun:
    streams.append(stream := stub.Watch(request))
    try:
        return _Begun((await stream.read()).answer, stream)
    except grpc.aio.AioRpcError as error:
        if error.code() is not grpc.StatusCode.UNIMPLEMENTED:
            raise
    return _Begun((await stub.Query(request)).answer)


async def _read(stream: Any, take: Callable[[bytes], None]) -> None:
    """Pass on the results of a stream until it fails, or its confirmations stop."""
    clock = asyncio.get_running_loop().time
    # If the cause of an error lasts, the next stream fails at its beginning, and the caller gets that error.
    with contextlib.suppress(grpc.aio.AioRpcError, TimeoutError):
        async with asyncio.timeout(SILENCE_S) as limit:
            while (response := await stream.read()) is not grpc.aio.EOF:
                if response.HasField("answer"):
                    take(response.answer)
                if response.is_confirmed:
                    limit.reschedule(clock() + SILENCE_S)


def _cancel(streams: Iterable[Any]) -> None:
    for stream in streams:
        stream.cancel()
