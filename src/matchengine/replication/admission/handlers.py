"""Adapts every kind of gRPC handler (plain or ``async``, returning or yielding) to one coroutine signature.

Rules of this file.  A plain handler may block, so it never runs on the event loop.  Each of its calls gets its own
thread, because one client's idle streams could exhaust a pool.  The call counts against its client's quotas until that
thread has ended.  A plain function that wraps an ``async`` one with ``functools.wraps`` counts as ``async``.
"""

import asyncio
import contextlib
import inspect
import threading
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from concurrent.futures import CancelledError, Future
from contextvars import copy_context
from functools import partial
from typing import Any, Final, cast

import grpc

from matchengine.util.interruptible import is_on, run_on
from matchengine.util.locks import Lock
from matchengine.util.shielding import shield

type CallContext = grpc.aio.ServicerContext[Any, Any]
#: Serves a call, given its request (or request stream) and its context.  It writes streamed responses to the context.
type Serve = Callable[[Any, CallContext], Awaitable[Any]]

#: Takes the place of a single request that cannot be parsed.
UNPARSABLE: Final = object()

#: The handler attribute that holds the method, keyed by (request streaming, response streaming).
_KINDS: Final = {
    (False, False): "unary_unary",
    (False, True): "unary_stream",
    (True, False): "stream_unary",
    (True, True): "stream_stream",
}
#: The methods of gRPC's context that have to be awaited.
_AWAITED: Final = frozenset({"abort", "abort_with_status", "read", "send_initial_metadata", "write"})


class CallDetails(grpc.HandlerCallDetails):
    """What gRPC tells services and interceptors about a call."""

    def __init__(self, method: str, metadata: Any = ()) -> None:
        self.method = method
        self.invocation_metadata = metadata


def coroutine_of(handler: Any) -> Serve:
    """Return a coroutine function that serves the calls of a ``grpc.RpcMethodHandler``."""
    behaviour = getattr(handler, _kind_of(handler))

    async def write_all(request: Any, context: CallContext) -> None:
        async for response in behaviour(request, context):
            await context.write(response)

    async def serve_on_thread(request: Any, context: CallContext) -> Any:
        return await _PlainCall(handler, request, context).serve()

    if _is_marked(behaviour, inspect.iscoroutinefunction):
        return cast("Serve", behaviour)
    return write_all if _is_marked(behaviour, inspect.isasyncgenfunction) else serve_on_thread


def with_behaviour(handler: Any, behaviour: Callable[[Any, CallContext], Any]) -> Any:
    """A copy of ``handler``, with the same kind and message types, that runs ``behaviour`` instead."""
    make = getattr(grpc, f"{_kind_of(handler)}_rpc_method_handler")
    return make(behaviour, handler.request_deserializer, handler.response_serializer)


def _kind_of(handler: Any) -> str:
    return _KINDS[handler.request_streaming, handler.response_streaming]


def _is_marked(behaviour: Any, is_of_kind: Callable[[object], bool]) -> bool:
    """Whether ``behaviour``, the function that it wraps, or its ``__call__`` method satisfies ``is_of_kind``."""
    return any(map(is_of_kind, (behaviour, inspect.unwrap(behaviour), type(behaviour).__call__)))


class _PlainCall:
    """One call of a plain handler."""

    def __init__(self, handler: Any, request: Any, context: CallContext) -> None:
        self._handler = handler
        self._loop = asyncio.get_running_loop()
        self._context = _BlockingContext(context, self._loop)
        self._request = _BlockingRequests(request, self._context) if handler.request_streaming else request
        self._outcome: asyncio.Future[Any] = self._loop.create_future()

    async def serve(self) -> Any:
        # A daemon, so that a handler which never returns cannot keep the process alive.
        threading.Thread(target=copy_context().run, args=(self._run,), name="handler", daemon=True).start()
        try:
            result = await shield(self._outcome, self._context.end)
            # A plain function, such as a lambda, may just return the coroutine of an async handler.
            return await result if inspect.isawaitable(result) else result
        finally:
            self._context.end()

    def _run(self) -> None:
        try:
            result = self._call_handler()
        except BaseException as error:  # noqa: BLE001 - it is raised on the loop
            # A future refuses StopIteration, and SystemExit would end the node's loop.
            is_usual = isinstance(error, Exception) and not isinstance(error, StopIteration)
            self._settle(self._outcome.set_exception, error if is_usual else RuntimeError(repr(error)))
        else:
            self._settle(self._outcome.set_result, result)

    def _call_handler(self) -> Any:
        result = getattr(self._handler, _kind_of(self._handler))(self._request, self._context)
        if not self._handler.response_streaming or inspect.isawaitable(result):
            return result
        for response in result:
            self._context.write(response)
        return None

    def _settle(self, settle: Callable[[Any], None], value: object) -> None:
        with contextlib.suppress(RuntimeError):  # the loop is closed
            self._loop.call_soon_threadsafe(settle, value)


class _BlockingContext:
    """Gives a plain handler the blocking interface of ``grpc.ServicerContext``."""

    def __init__(self, context: CallContext, loop: asyncio.AbstractEventLoop) -> None:
        self._context = context
        self._loop = loop
        self._lock = Lock()
        self._has_ended = False
        self._callbacks: list[Callable[[], object]] = []
        self._waits: set[Future[Any]] = set()

    def __getattr__(self, name: str) -> Any:
        """Delegate to gRPC's context.  Outside the event loop, its async methods become blocking calls."""
        member = getattr(self._context, name)
        must_block = name in _AWAITED and not is_on(self._loop)
        return partial(self._wait_for, member) if must_block else member

    def _wait_for(self, method: Callable[..., Any], *arguments: Any, **options: Any) -> Any:
        with self._lock:
            if self._has_ended:
                raise CancelledError
            wait = run_on(self._loop, method(*arguments, **options))
            self._waits.add(wait)
        try:
            return wait.result()
        finally:
            with self._lock:
                self._waits.remove(wait)

    def is_active(self) -> bool:
        """Whether the caller still waits."""
        return not self._has_ended

    def add_callback(self, callback: Callable[[], object]) -> bool:
        """Have the loop call ``callback()`` when the call ends; False if it has ended already."""
        with self._lock:
            if not self._has_ended:
                self._callbacks.append(callback)
            return not self._has_ended

    def end(self) -> None:
        """Cancel blocked calls and schedule the callbacks, once the handler has returned or its caller is gone."""
        with self._lock:
            self._has_ended = True
            for wait in self._waits:
                wait.cancel()
        while self._callbacks:
            self._loop.call_soon(self._callbacks.pop(0))


class _BlockingRequests:
    """A stream of requests as an iterator."""

    def __init__(self, requests: AsyncIterator[Any], context: _BlockingContext) -> None:
        self._requests = requests
        self._context = context

    def __iter__(self) -> Iterator[Any]:
        return self

    def __next__(self) -> Any:
        request = self._context.read()
        if request is grpc.aio.EOF:
            raise StopIteration
        return request

    def __aiter__(self) -> AsyncIterator[Any]:
        return aiter(self._requests)
