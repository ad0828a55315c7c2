"""Runs gRPC's server interceptors around a call that the guard has admitted.

Rules of this file.  An interceptor reaches only the method for which the call was admitted.  It sees that method as its
``.proto`` file declares it: a coroutine for a single response, and an asynchronous generator for a stream.
"""

import asyncio
from collections.abc import AsyncIterator, Sequence
from contextlib import AsyncExitStack
from functools import partial
from typing import Any, NamedTuple, cast

import grpc

from matchengine.replication.admission.carried_call import CarriedCall
from matchengine.replication.admission.handlers import (
    UNPARSABLE,
    CallContext,
    CallDetails,
    Serve,
    coroutine_of,
    with_behaviour,
)
from matchengine.replication.admission.own_calls import is_built_in


class Interceptors(NamedTuple):
    """A node's interceptors: ``tracing`` from tracing tools, and ``own`` from the user's program."""

    tracing: Sequence[grpc.aio.ServerInterceptor] = ()
    own: Sequence[grpc.aio.ServerInterceptor] = ()

    def around(self, handler: Any, method: str) -> Serve:
        """Return a coroutine function that runs ``handler`` inside the interceptors that apply to ``method``."""
        serve = coroutine_of(handler)
        chain = self._chain_for(handler, method)
        return _InterceptedMethod(chain, handler, method, serve).serve if chain else serve

    def _chain_for(self, handler: Any, method: str) -> Sequence[grpc.aio.ServerInterceptor]:
        if not is_built_in(method):
            return (*self.tracing, *self.own)
        # Nodes call each other's built-in services, so a program's interceptor that demands a token would stop the
        # cluster.  Most built-in streams stay open indefinitely, so tracing spans for them would be useless.
        is_stream = handler.request_streaming or handler.response_streaming
        return () if is_stream else self.tracing


class _InterceptedMethod:
    def __init__(self, chain: Sequence[grpc.aio.ServerInterceptor], handler: Any, method: str, serve: Serve) -> None:
        self._chain = chain
        self._handler = handler
        self._method = method
        self._serve = serve

    async def serve(self, request: Any, context: CallContext) -> Any:
        # Skip the interceptors, which expect a parsed message and a complete gRPC context.
        if request is UNPARSABLE or isinstance(cast("object", context), CarriedCall):
            return await self._serve(request, context)
        # Interceptors do not close the generators that they wrap, so the call itself has to end its handler.
        async with AsyncExitStack() as cleanup:
            continuation: Any = partial(self._find_handler, cleanup)
            for interceptor in reversed(self._chain):
                continuation = partial(interceptor.intercept_service, continuation)
            handler = await continuation(CallDetails(self._method, context.invocation_metadata()))
            if handler is None:
                await context.abort(grpc.StatusCode.UNIMPLEMENTED, f"{self._method}: an interceptor gave no handler")
            return await coroutine_of(handler)(request, context)

    async def _find_handler(self, cleanup: AsyncExitStack, details: grpc.HandlerCallDetails) -> Any:
        if details.method != self._method:
            return None

        async def responses(request: Any, context: CallContext) -> AsyncIterator[Any]:
            writer = _QueuedWrites(context)
            serving = asyncio.ensure_future(self._serve(request, cast("CallContext", writer)))
            serving.add_done_callback(writer.queue.put_nowait)
            cleanup.push_async_callback(_end, serving)
            while (response := await writer.queue.get()) is not serving:
                yield response
                writer.queue.task_done()
            await serving

        return with_behaviour(self._handler, responses if self._handler.response_streaming else self._serve)


class _QueuedWrites:
    """A call's context whose responses go to a ``queue``."""

    def __init__(self, context: CallContext) -> None:
        self._context = context
        self.queue: asyncio.Queue[Any] = asyncio.Queue()

    async def write(self, response: Any) -> None:
        """Wait until the response is sent, so that a slow caller applies backpressure to the handler."""
        self.queue.put_nowait(response)
        await self.queue.join()

    def __getattr__(self, name: str) -> Any:
        """Delegate everything else to the real context."""
        return getattr(self._context, name)


async def _end(serving: asyncio.Future[Any]) -> None:
    serving.cancel()
    await asyncio.gather(serving, return_exceptions=True)
