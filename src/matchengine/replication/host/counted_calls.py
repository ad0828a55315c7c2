"""Counts the gRPC calls of clients by method and status, for the metrics of a node."""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from time import perf_counter_ns
from typing import Any

import grpc

from matchengine.replication.admission.guard import Serve
from matchengine.util.histogram import Histogram


class CountedCalls:
    """``ended`` counts calls by method and status.  ``durations`` has those with one request and one answer."""

    def __init__(self) -> None:
        self.ended: Counter[tuple[str, str]] = Counter()
        self.durations = Histogram()

    def observe(self, serve: Serve, method: str, is_single: bool) -> Serve:
        """``serve``, with its calls counted; ``is_single`` if they have one request and one answer."""
        name = method.removeprefix("/")

        async def counted(requests: Any, context: Any) -> Any:
            with self._counting(name, context, is_timed=is_single):
                return await serve(requests, context)

        return counted

    @contextmanager
    def _counting(self, method: str, context: Any, *, is_timed: bool) -> Iterator[None]:
        started, code = perf_counter_ns(), grpc.StatusCode.UNKNOWN
        try:
            yield
            code = grpc.StatusCode.OK
        except asyncio.CancelledError:
            code = grpc.StatusCode.CANCELLED
            raise
        finally:
            self.ended[method, (context.code() or code).name] += 1
            if is_timed:
                self.durations.add(perf_counter_ns() - started)
