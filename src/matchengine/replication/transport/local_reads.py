"""The nodes that serve the reads of clients in their own event loop directly.

Such a read needs no connection, no message, no admission and no second node, all of which take longer than the read.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager
from functools import cache, partial
from typing import Any, TypeAlias, TypeVar

S = TypeVar("S")

#: Calls a method with a request, for a client of the cluster with this id.  Raises NotServedError.
LocalRead: TypeAlias = Callable[[str, Any, str], Awaitable[Any]]


class NotServedError(Exception):
    """A read has no plain answer.  The usual route finds the error, or waits until the node can answer."""


class LocalChannel:
    """As much of a channel as stubs need for reads by a client of the cluster ``cluster_id``."""

    def __init__(self, serve: LocalRead, cluster_id: str) -> None:
        self._serve = serve
        self._cluster_id = cluster_id
        self._stubs: dict[Callable[..., Any], Any] = {}

    def stub(self, kind: Callable[[Any], S]) -> S:
        """The stub of a service.  Making one takes longer than a read."""
        if kind not in self._stubs:
            self._stubs[kind] = kind(self)
        stub: S = self._stubs[kind]
        return stub

    def unary_unary(self, method: str, *_codecs: object, **_options: object) -> Callable[..., Awaitable[Any]]:
        """See :class:`grpc.aio.Channel`."""
        return partial(self._call, method)

    def _call(self, method: str, request: object, **_options: object) -> Awaitable[Any]:
        return self._serve(method, request, self._cluster_id)

    def unary_stream(self, *_method: object, **_options: object) -> None:
        """A stream is no read."""

    stream_unary = stream_stream = unary_stream


_offered: dict[tuple[asyncio.AbstractEventLoop, str], Callable[[str], LocalChannel]] = {}


@contextmanager
def offering_local_reads(address: str, serve: LocalRead) -> Iterator[None]:
    """During the block, ``serve`` gets the reads that the running loop has for ``address``."""
    key = asyncio.get_running_loop(), address
    _offered[key] = cache(partial(LocalChannel, serve))
    try:
        yield
    finally:
        del _offered[key]


def local_channel(address: str, cluster_id: str) -> LocalChannel | None:
    """What serves the running loop's reads for ``address``; None if they need a connection."""
    channel_for = _offered.get((asyncio.get_running_loop(), address))
    return None if channel_for is None else channel_for(cluster_id)
