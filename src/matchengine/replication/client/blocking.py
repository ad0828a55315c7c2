"""Runs an asynchronous client on a thread of its own, so that a program without an event loop can call it.

Rules of this file.  Nothing waits for a thread that cannot run: a forked child does not have the client's thread, and
Python stops it when the program ends.  No cleanup waits inside the garbage collector, which may have interrupted
gRPC or a client while that holds a lock.  A client that has not been used has no thread, event loop or connection, so
each forked child can use it.
"""

# ruff: noqa: SLF001 - a client may use the thread of another one

import asyncio
import os
import sys
import threading
from collections.abc import AsyncGenerator, AsyncIterable, Callable, Coroutine, Generator
from concurrent.futures import Future
from contextlib import AbstractAsyncContextManager, aclosing, closing, nullcontext
from functools import wraps
from types import TracebackType
from typing import Any, ClassVar, Concatenate, Final, Self, cast

from matchengine.errors import RefusedError
from matchengine.replication.client.commands.opening import Opening
from matchengine.replication.transport.grpc_threads import require_grpc_threads
from matchengine.util import interruptible
from matchengine.util.collector import is_collecting, watch_collector
from matchengine.util.grpc_poller import ignore_poller_errors
from matchengine.util.locks import Lock
from matchengine.util.real_time import keep_real_time
from matchengine.util.work_in_flight import wait_until_done

#: How many rows :func:`iterating_rows` reads ahead of those that the caller has got.
_MAX_RUN: Final = 1000


class BlockingClient[X: AbstractAsyncContextManager[Any]]:
    """The base class of blocking clients: an asynchronous ``client``, and the thread that it lives on while it is open.

    For a blocking version of your own client, derive a class and make its methods with :meth:`calling` and
    :meth:`iterating`.  The ``client`` must work with ``async with``, and must not be open yet.  It is entered by
    :meth:`open` or by the first call; after a failure, the next call tries again.
    """

    #: Whether ``client`` connects by itself at its first call, within that call's timeout.
    _connects_itself: ClassVar[bool] = False

    def __init__(self, client: X) -> None:
        self._client = client
        self._loop: asyncio.AbstractEventLoop | None = None
        self._thread: threading.Thread | None = None
        #: Held while work is handed to the loop, because work that arrives once the loop is ending would never run.
        self._giving = Lock()
        #: The client whose thread does the work.  A reader that shares another client's connections uses that client.
        self._owner: BlockingClient[Any] = self
        #: The id of the process that opened the client.  A forked child has the client, but not its thread.
        self._process = 0
        self._entering = Opening(self._enter)
        #: How many threads are inside :meth:`open`.
        self._openers = 0
        self._has_had_calls = False
        self._is_closed = False

    @staticmethod
    def calling[Y: AbstractAsyncContextManager[Any], **P, T](
        method: Callable[Concatenate[Y, P], Coroutine[Any, Any, T]],
    ) -> Callable[Concatenate[BlockingClient[Y], P], T]:
        """Turn a coroutine method of the asynchronous client into a method that returns its result."""

        @wraps(method)
        def call(self: BlockingClient[Y], /, *args: P.args, **kwargs: P.kwargs) -> T:
            return self.run(method(self._client, *args, **kwargs))

        return call

    @staticmethod
    def iterating[Y: AbstractAsyncContextManager[Any], **P, T](
        method: Callable[Concatenate[Y, P], AsyncIterable[T]],
    ) -> Callable[Concatenate[BlockingClient[Y], P], Generator[T]]:
        """Turn a method that returns an asynchronous generator into a method that returns an ordinary generator."""

        @wraps(method)
        def call(self: BlockingClient[Y], /, *args: P.args, **kwargs: P.kwargs) -> Generator[T]:
            elements = aiter(method(self._client, *args, **kwargs))
            return self._iterate(cast("AsyncGenerator[T]", elements))

        return call

    def open(self) -> None:
        """Connect now, instead of at the first call.  You may repeat it after a failure."""
        if self._owner is not self:
            return
        self._require_own_process()
        with self._giving:
            self._openers += 1
            # A program may close a client before it opens it, for example between two attempts.
            if not self._process:
                self._is_closed = False
        try:
            self._run(self._open())
        finally:
            with self._giving:
                self._openers -= 1
                is_needed = self._entering.has_succeeded or self._has_had_calls or self._openers > 0
                # A program need not close a client that it could not open.
                if not is_needed and (loop := self._loop) is not None:
                    self._loop = None
                    _end_loop(loop, self._thread)
                    self._process = 0

    async def _enter(self) -> None:
        await self._client.__aenter__()

    async def _open(self) -> None:
        # If the client connects by itself, threads do not share one attempt, so that each has its own timeout.
        if self._connects_itself:
            await self._enter()
            self._entering.has_succeeded = True
        else:
            await self._entering.wait()

    async def _leave(self) -> None:
        if self._connects_itself or self._entering.has_succeeded:
            await self._client.__aexit__(None, None, None)

    def close(self) -> None:
        """Close the session and the connections, and stop the thread.  In a forked child, leave the parent's open.

        Later calls raise RefusedError, and so does :meth:`open` if the client has been open.

        Called by the garbage collector or on the client's own thread, it returns at once, and the client closes soon.
        """
        self._is_closed = True
        if self._is_inherited() or sys.is_finalizing():
            return
        # Taking the lock waits for a first call that is just starting the client's thread.
        with self._giving if self._may_wait() else nullcontext():
            loop = self._loop
        if loop is None:
            return
        if not self._may_wait():
            self._loop = None
            interruptible.run_on(loop, self._close_unattended())
            return
        try:
            self._run(self._leave())
        finally:
            with self._giving:
                loop, self._loop = self._loop, None
            if loop is not None:  # otherwise another close() ends it
                _end_loop(loop, self._thread)

    async def _close_unattended(self) -> None:
        try:
            await self._leave()
        finally:
            loop = asyncio.get_running_loop()
            with self._giving:  # wait for work that another thread is handing over, so that it is cancelled too
                ended = interruptible.run_on(loop, _cancel_others())
            ended.add_done_callback(lambda _: loop.stop())

    def __enter__(self) -> Self:
        self.open()
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.close()

    def _is_inherited(self) -> bool:
        return self._owner._process not in (0, os.getpid())

    def _has_thread(self) -> bool:
        """Whether the client's thread can still clean up."""
        return self._owner._loop is not None and not self._is_inherited() and not sys.is_finalizing()

    def _may_wait(self) -> bool:
        """Whether the client's thread can make progress while the calling thread waits."""
        return not is_collecting() and threading.current_thread() is not self._owner._thread

    def _clean_up(self, work: Coroutine[Any, Any, object]) -> None:
        """Run ``work`` if the client's thread still can, and wait for its end if that is safe."""
        loop = self._owner._loop
        if loop is None or not self._has_thread():
            work.close()
        elif self._may_wait():
            self._run(work)
        else:
            interruptible.run_on(loop, work)

    def run[T](self, work: Coroutine[Any, Any, T]) -> T:
        """Run a coroutine on the client's thread and return its result.  Ctrl-C cancels it."""
        owner = self._owner
        owner._has_had_calls = True
        if owner._connects_itself or owner._entering.has_succeeded:
            return self._run(work)
        try:
            self._run(owner._open())
        except BaseException:
            work.close()
            raise
        return self._run(work)

    def _run[T](self, work: Coroutine[Any, Any, T]) -> T:
        if threading.current_thread() is self._owner._thread:
            work.close()
            raise RefusedError("cannot block on the client's own thread, for example in a callback of submit()")
        future = self._give(work)
        try:
            return future.result()
        finally:
            future.cancel()

    def _give[T](self, work: Coroutine[Any, Any, T]) -> Future[T]:
        """Begin ``work`` on the client's thread, and start the thread if there is none."""
        try:
            self._require_own_process()
        except RefusedError:
            work.close()
            raise
        with self._giving:
            try:
                loop = self._owner._loop or self._owner._start_thread()
            except BaseException:
                work.close()
                raise
            return interruptible.run_on(loop, work)

    def _require_own_process(self) -> None:
        if self._is_inherited():
            raise RefusedError(
                "the client was opened before this process was forked; use a client only after the fork, and do not "
                "open it before"
            )
        if sys.is_finalizing():
            raise RefusedError("the program is ending, and Python has stopped the client's thread")

    def _start_thread(self) -> asyncio.AbstractEventLoop:
        if self._is_closed:
            raise RefusedError("the client is not open any more, because it was closed; make a new one")
        require_grpc_threads()
        watch_collector()
        self._process = os.getpid()
        made = interruptible.InterruptibleFuture[asyncio.AbstractEventLoop]()
        self._thread = threading.Thread(target=_run_loop, args=(made,), name="matchengine-sync", daemon=True)
        self._thread.start()
        self._loop = made.result()
        return self._loop

    def _iterate[T](self, elements: AsyncGenerator[T]) -> Generator[T]:
        """Yield the ``elements``, fetching each on the client's thread only when the caller asks for it."""
        step: asyncio.Task[Any] | None = None

        async def advance() -> list[T]:
            nonlocal step
            step = asyncio.current_task()
            return await _next(elements)

        async def end() -> None:
            if step is not None and not step.done():  # after Ctrl-C; a running generator cannot be closed
                if not step.cancelling():  # a second cancellation would interrupt its cleanup
                    step.cancel()
                await wait_until_done([step])
            await elements.aclose()

        try:
            while found := self.run(advance()):
                yield found[0]
        finally:
            self._clean_up(end())


def iterating_rows[Y: AbstractAsyncContextManager[Any], **P, T](
    method: Callable[Concatenate[Y, P], AsyncGenerator[T]],
) -> Callable[Concatenate[BlockingClient[Y], P], Generator[T]]:
    """Like :meth:`BlockingClient.iterating`, but the rows that have arrived together cross threads together.

    It reads ahead, so it is not for a method that yields the latest state.
    """

    @wraps(method)
    def call(self: BlockingClient[Y], /, *args: P.args, **kwargs: P.kwargs) -> Generator[T]:
        return _rows_of(self._iterate(_in_runs(method(self._client, *args, **kwargs))))

    return call


def _rows_of[T](runs: Generator[list[T]]) -> Generator[T]:
    with closing(runs):
        for run in runs:
            yield from run


async def _in_runs[T](rows: AsyncGenerator[T]) -> AsyncGenerator[list[T]]:
    """The rows in lists, each of which ends where the next row needs waiting.  An error follows the rows before it."""
    arrived: list[T] = []
    has_news = asyncio.Event()
    has_room = asyncio.Event()

    async def read() -> None:
        async with aclosing(rows):
            async for row in rows:
                arrived.append(row)
                has_news.set()
                if len(arrived) >= _MAX_RUN:
                    has_room.clear()
                    await has_room.wait()

    reading = asyncio.create_task(read())
    reading.add_done_callback(lambda _: has_news.set())
    try:
        while arrived or not reading.done():
            await has_news.wait()
            has_news.clear()
            run = arrived.copy()
            arrived.clear()
            has_room.set()
            yield run
        reading.result()
    finally:
        reading.cancel()
        await asyncio.gather(reading, return_exceptions=True)


def _end_loop(loop: asyncio.AbstractEventLoop, thread: threading.Thread | None) -> None:
    assert thread is not None
    interruptible.run_on(loop, _cancel_others()).result()
    loop.call_soon_threadsafe(loop.stop)
    interruptible.join(thread)


def _run_loop(made: Future[asyncio.AbstractEventLoop]) -> None:
    """Make a loop on this thread, and run it until it is stopped.

    gevent's selector works only on the thread that has made it.  On Windows, a loop that the main thread makes or
    closes takes the wake-up at Ctrl-C away from the program's own loop.
    """
    try:
        loop = asyncio.new_event_loop()
    except Exception as error:  # noqa: BLE001 - open() raises it
        made.set_exception(error)
        return
    with closing(loop):
        ignore_poller_errors(loop)
        keep_real_time(loop)
        made.set_result(loop)
        loop.run_forever()


async def _next[T](elements: AsyncGenerator[T]) -> list[T]:
    """The next element in a list, which is empty at the end: a future should not carry StopAsyncIteration."""
    try:
        return [await anext(elements)]
    except StopAsyncIteration:
        return []


async def _cancel_others() -> None:
    """Cancel the loop's remaining tasks and generators, so that closing it leaves nothing half done."""
    others = asyncio.all_tasks() - {asyncio.current_task()}
    for task in others:
        task.cancel()
    await asyncio.gather(*others, return_exceptions=True)
    await asyncio.get_running_loop().shutdown_asyncgens()
