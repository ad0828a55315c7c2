"""Both ends of every gRPC connection: all channels and the port of a node are made here, with their options.

With a :class:`~auth.directory.TlsDirectory`, both ends show their certificates and verify each other's.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final, TypeAlias, cast

import grpc

from matchengine.replication.admission.guard import Guard
from matchengine.replication.auth.directory import Credentials, TlsDirectory
from matchengine.replication.auth.handshakes import HANDSHAKE_S
from matchengine.replication.auth.identity import ANY_NODE, host_of
from matchengine.replication.transport.grpc_threads import guarded
from matchengine.replication.transport.host_names import host_name_of
from matchengine.replication.transport.instrumentation import plain_insecure_channel, plain_secure_channel, plain_server
from matchengine.replication.transport.renewed_channel import RenewedChannel
from matchengine.util.answers import MAX_MESSAGE_BYTES

#: What a stock gRPC server accepts, and so do those of nodes.  Commands, and what the core sends, are far smaller.  A
#: few clients with larger ones could fill a node's memory, and it would stand still while it reads them.
MAX_REQUEST_BYTES: Final = 4 * 1024 * 1024
#: Answers of peers.
_MAX_PEER_RESPONSE_BYTES: Final = 64 * 1024 * 1024
#: Calls of one connection beyond its limit that gRPC hands to the node.
_REFUSED_CALLS: Final = 128

#: By itself gRPC rests up to two minutes between attempts to connect, and half a minute between look-ups of a name:
#: a node that was gone, or has moved, would be away for as long.
_RECONNECT: Final = (
    ("grpc.initial_reconnect_backoff_ms", 50),
    # Despite its name, this is how long one attempt to connect may take.  The handshakes need several round trips.
    ("grpc.min_reconnect_backoff_ms", int(1000 * HANDSHAKE_S)),
    ("grpc.dns_min_time_between_resolutions_ms", 1000),
    # Channels to one address otherwise share one connection, and with it one back-off.
    ("grpc.use_local_subchannel_pool", 1),
)
#: A connection ends when the other machine has confirmed nothing for 5 s.  After an outage of minutes, the system would
#: otherwise wait up to two more before it sends again.  gRPC sets this limit only with pings, and nodes up to 0.8.0
#: hang up on clients that ping more often than every five minutes.
_KEEPALIVE: Final = (("grpc.keepalive_time_ms", 360_000), ("grpc.keepalive_timeout_ms", 5_000))
#: An answer, or a window of large batches, must fit into the flow control of a connection that has just been made.
WINDOW_BYTES: Final = 4 * 1024 * 1024
_LOOKAHEAD: Final = ("grpc.http2.lookahead_bytes", WINDOW_BYTES)
#: A thousand orders in one frame instead of three, and their answer in one instead of seven: with TLS that saves 2 to
#: 9 % of the processor time of nodes and clients.
_LARGE_FRAMES: Final = ("grpc.http2.max_frame_size", 1024 * 1024)

_Options: TypeAlias = tuple[tuple[str, int | str], ...]

_SERVICE_OPTIONS: Final = (
    *_RECONNECT,
    *_KEEPALIVE,
    _LARGE_FRAMES,
    _LOOKAHEAD,
    ("grpc.max_reconnect_backoff_ms", 200),
    # Nodes from before slices send the answer to a sweep through a large book in one message.
    ("grpc.max_receive_message_length", MAX_MESSAGE_BYTES),
    ("grpc.max_send_message_length", MAX_REQUEST_BYTES),
)
_PEER_OPTIONS: Final = (
    *_RECONNECT,
    *_KEEPALIVE,
    _LARGE_FRAMES,
    ("grpc.max_reconnect_backoff_ms", 500),
    ("grpc.max_receive_message_length", _MAX_PEER_RESPONSE_BYTES),
    ("grpc.max_send_message_length", MAX_REQUEST_BYTES),
    ("grpc.enable_retries", 0),
    # Peers answer in a few bytes, so their answers need no wider window.  The pings that measure a connection for that
    # wake the threads of an idle leader more often than its heartbeats do.
    ("grpc.http2.bdp_probe", 0),
)
_SERVER_OPTIONS: Final = (
    _LOOKAHEAD,
    _LARGE_FRAMES,
    ("grpc.max_receive_message_length", MAX_REQUEST_BYTES),
    ("grpc.max_send_message_length", MAX_MESSAGE_BYTES),
    # No compression.  A few KiB can expand to a whole message, and gRPC reads no connection during these milliseconds.
    ("grpc.compression_enabled_algorithms_bitset", 1 << grpc.Compression.NoCompression),
    # By itself gRPC keeps a connection that sends nothing for two minutes.
    ("grpc.server_handshake_timeout_ms", int(1000 * HANDSHAKE_S)),
    # Callers notice a frozen node by their pings.  By itself gRPC admits one in five minutes.  See also ``proxy.go``.
    ("grpc.http2.min_ping_interval_without_data_ms", 5_000),
    ("grpc.keepalive_permit_without_calls", 1),
    # A second process must not get a part of the connections.
    ("grpc.so_reuseport", 0),
)
#: A client with a renewed certificate shows it only on a new connection.  Calls in flight go on where they are.
_TLS_OPTIONS: Final = (("grpc.max_connection_age_ms", 3_600_000),)


def service_channel(
    address: str, tls: TlsDirectory | None = None, max_unread_bytes: int | None = None
) -> grpc.aio.Channel:
    """A :class:`RenewedChannel` to the services of the node at ``address``, for clients and for other nodes.

    ``max_unread_bytes`` is a fixed window of flow control for each call.  By itself gRPC widens it to many megabytes.
    """
    options = dict(_SERVICE_OPTIONS)
    if max_unread_bytes is not None:
        options |= {_LOOKAHEAD[0]: max_unread_bytes, "grpc.http2.bdp_probe": 0}
    return _renewed_channel(address, tuple(options.items()), tls, ANY_NODE)


def peer_channel(address: str, tls: TlsDirectory | None = None, server_id: str = "") -> grpc.aio.Channel:
    """A :class:`RenewedChannel` to the member at ``address``.  With ``tls``, only ``server_id`` is accepted there."""
    return _renewed_channel(address, _PEER_OPTIONS, tls, host_of(server_id))


def _renewed_channel(address: str, options: _Options, tls: TlsDirectory | None, host: str) -> grpc.aio.Channel:
    name = host_name_of(address)

    def make() -> grpc.aio.Channel:
        return _new_channel(address if name is None else name.target, options, tls, host)

    return cast("grpc.aio.Channel", RenewedChannel(make, name=name))


def _new_channel(address: str, options: _Options, tls: TlsDirectory | None, host: str) -> grpc.aio.Channel:
    """A channel whose other end, with ``tls``, has a certificate for ``host``, wherever it is."""
    # A proxy in the environment is meant for the web.  gRPC would use it even for 127.0.0.1.
    options = (*options, ("grpc.enable_http_proxy", 0))
    if tls is None:
        return guarded(lambda: plain_insecure_channel(address, options=options))
    own = tls.current
    credentials = grpc.ssl_channel_credentials(own.authorities, own.key, own.certificate)
    options = (*options, ("grpc.ssl_target_name_override", host))
    return guarded(lambda: plain_secure_channel(address, credentials, options))


def make_server(open_calls: int = 0, *, has_tls: bool = False, own_options: _Options = ()) -> grpc.aio.Server:
    """The server of a node, still without a port; for ``open_calls`` on each connection, 0: any number.

    gRPC takes somewhat more, so that the node can refuse those with the name of the limit.  Others wait in the client.
    The program's ``own_options`` replace those of the same name.
    """
    streams = (("grpc.max_concurrent_streams", open_calls + _REFUSED_CALLS),) if open_calls else ()
    options = dict((*_SERVER_OPTIONS, *streams, *(_TLS_OPTIONS if has_tls else ()), *own_options))
    return guarded(lambda: plain_server(options=tuple(options.items())))


def services_of(server: grpc.aio.Server, guard: Guard | None = None) -> grpc.aio.Server:
    """``server``, for adding services to it, each of them behind ``guard`` if there is one.

    Generated code adds every service twice, as a whole and by its methods.  With the latter, gRPC waits for one future
    per method at every call, which takes a tenth of the time of a small call.  So only the former counts here.
    """
    return cast("grpc.aio.Server", _Services(server, guard))


class _Services:
    """A server that adds services only as a whole.  Its ``guard`` knows all of their methods."""

    def __init__(self, server: grpc.aio.Server, guard: Guard | None) -> None:
        self._server = server
        self.guard = guard

    def add_generic_rpc_handlers(self, handlers: Any) -> None:
        """Add services."""
        guard = self.guard
        self._server.add_generic_rpc_handlers(handlers if guard is None else tuple(map(guard.watch, handlers)))

    def add_registered_method_handlers(self, service: str, handlers: Any) -> None:
        """Do nothing; see :func:`services_of`."""

    def __getattr__(self, name: str) -> Any:
        """Everything else is the server's own."""
        return getattr(self._server, name)


def add_port(server: grpc.aio.Server, address: str, tls: TlsDirectory | None = None) -> None:
    """Have ``server`` listen at ``address``; raises RuntimeError when that cannot be bound."""
    if tls is None:
        server.add_insecure_port(address)
    else:
        server.add_secure_port(address, _server_credentials(tls))


def _server_credentials(tls: TlsDirectory) -> grpc.ServerCredentials:
    """Credentials that are those of the directory at every new connection, which needs a client's certificate."""
    served = tls.current

    def newer() -> grpc.ServerCertificateConfiguration | None:
        """Called on a thread of gRPC; None goes on with the same files."""
        nonlocal served
        found = tls.current
        if found is served:
            return None
        served = found
        return _configuration(found)

    fetch = cast("Callable[[], grpc.ServerCertificateConfiguration]", newer)  # the stubs do not know None
    return grpc.dynamic_ssl_server_credentials(_configuration(served), fetch, require_client_authentication=True)


def _configuration(credentials: Credentials) -> grpc.ServerCertificateConfiguration:
    pairs = [(credentials.key, credentials.certificate)]
    return grpc.ssl_server_certificate_configuration(pairs, credentials.authorities)
