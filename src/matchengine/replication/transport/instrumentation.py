"""Makes channels and servers in a process whose gRPC is instrumented, as by OpenTelemetry or Sentry.

Such tools replace the functions of ``grpc.aio`` with wrappers that put their interceptors before all others.  In that
position, the interceptors would run before authorization, trace every heartbeat, and break the streams that use
``read`` and ``write``.  So this package's channels bypass them, and a node runs the server interceptors itself, behind
its guard.

gRPC has no public way to reach a replaced function, or to list a server's interceptors.  So this file uses the two
private modules that define the functions.  Should gRPC rename those, only an instrumented process is affected.
"""

import threading
from collections.abc import Callable, Sequence
from typing import Any, Final

import grpc

from matchengine.util.locks import Lock

_CHANNELS: Final[Any] = getattr(grpc.aio, "_channel", grpc.aio)
_SERVERS: Final[Any] = getattr(grpc.aio, "_server", grpc.aio)

#: gRPC's own functions, without the wrappers.
plain_insecure_channel: Final[Callable[..., grpc.aio.Channel]] = _CHANNELS.insecure_channel
plain_secure_channel: Final[Callable[..., grpc.aio.Channel]] = _CHANNELS.secure_channel
plain_server: Final[Callable[..., grpc.aio.Server]] = _SERVERS.server

_replacing: Final = Lock()


def tracing_interceptors() -> Sequence[grpc.aio.ServerInterceptor]:
    """The interceptors that instrumentation adds to a new server, found by creating a throwaway server."""
    if grpc.aio.server is plain_server:
        return ()
    found: list[grpc.aio.ServerInterceptor] = []
    own_thread = threading.current_thread()

    def record(pool: object, handlers: object, interceptors: Any, *others: object) -> Any:
        if threading.current_thread() is own_thread:
            found.extend(interceptors)
        return server_class(pool, handlers, interceptors, *others)

    with _replacing:
        server_class = _SERVERS.Server
        _SERVERS.Server = record
        try:
            grpc.aio.server()
        finally:
            _SERVERS.Server = server_class
    return found
