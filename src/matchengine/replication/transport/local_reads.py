"""Lets a client read directly from a node that runs in the same event loop, bypassing gRPC.

Over gRPC, the connection, serialization, admission control and a possible detour to another node take longer than the
read itself.  A local read skips them all.  Only a node without TLS offers local reads.
"""

import asyncio
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager
from functools import cache, partial
from typing import Any

#: Serves a read, given the method's name, the request and the client's cluster id.  Raises NotServedError.
type LocalRead = Callable[[str, Any, str], Awaitable[Any]]


class NotServedError(Exception):
    """The read cannot be served locally.  The client repeats it over gRPC, with the usual errors and retries."""


class LocalChannel:
    """Stands in for a gRPC channel: its stubs pass each read to ``serve``, along with the client's ``cluster_id``."""

    def __init__(self, serve: LocalRead, cluster_id: str) -> None:
        self._serve = serve
        self._cluster_id = cluster_id
        self._stubs: dict[Callable[..., Any], Any] = {}

    def stub[S](self, kind: Callable[[Any], S]) -> S:
        """The stub for a service; cached, because creating a stub takes longer than a read."""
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
        """Return None: streaming methods are never served locally."""

    stream_unary = stream_stream = unary_stream


_offered: dict[tuple[asyncio.AbstractEventLoop, str], Callable[[str], LocalChannel]] = {}


@contextmanager
def offering_local_reads(address: str, serve: LocalRead) -> Iterator[None]:
    """During the block, route the running event loop's reads for ``address`` to ``serve``."""
    key = asyncio.get_running_loop(), address
    _offered[key] = cache(partial(LocalChannel, serve))
    try:
        yield
    finally:
        del _offered[key]


def local_channel(address: str, cluster_id: str) -> LocalChannel | None:
    """The local channel to ``address`` in the running event loop; None if reads have to use gRPC."""
    channel_for = _offered.get((asyncio.get_running_loop(), address))
    return None if channel_for is None else channel_for(cluster_id)
