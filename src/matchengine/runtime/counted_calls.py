"""Counts the gRPC calls of clients by method and status, for the metrics of a node."""

from __future__ import annotations

import asyncio
import inspect
from collections import Counter
from collections.abc import AsyncIterator, Iterator
from contextlib import contextmanager
from time import perf_counter_ns
from typing import Any

import grpc

from matchengine.histogram import Histogram


class CountedCalls:
    """``ended`` counts calls by method and status.  ``durations`` has those with one request and one answer."""

    def __init__(self) -> None:
        self.ended: Counter[tuple[str, str]] = Counter()
        self.durations = Histogram()

    def observe(self, handler: Any, method: str) -> Any:
        """The same method handler, with its calls counted."""
        streams = (handler.request_streaming, handler.response_streaming)
        kind = "_".join("stream" if is_stream else "unary" for is_stream in streams)
        behaviour, name = getattr(handler, kind), method.removeprefix("/")

        async def answer(request: Any, context: Any) -> Any:
            with self._counting(name, context, is_timed=not any(streams)):
                return await behaviour(request, context)

        async def generate(request: Any, context: Any) -> AsyncIterator[Any]:
            with self._counting(name, context, is_timed=False):
                async for response in behaviour(request, context):
                    yield response

        # gRPC tells by its kind of function how a method answers.
        counted = generate if inspect.isasyncgenfunction(behaviour) else answer
        make = getattr(grpc, f"{kind}_rpc_method_handler")
        return make(counted, handler.request_deserializer, handler.response_serializer)

    @contextmanager
    def _counting(self, method: str, context: Any, *, is_timed: bool) -> Iterator[None]:
        started, code = perf_counter_ns(), grpc.StatusCode.UNKNOWN
        try:
            yield
            code = grpc.StatusCode.OK
        except (asyncio.CancelledError, GeneratorExit):
            code = grpc.StatusCode.CANCELLED
            raise
        finally:
            self.ended[method, (context.code() or code).name] += 1
            if is_timed:
                self.durations.add(perf_counter_ns() - started)
