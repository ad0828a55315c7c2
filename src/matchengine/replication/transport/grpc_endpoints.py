"""Creates all gRPC channels and a node's server, so that the options of both ends are set in one place.

With a :class:`~auth.directory.TlsDirectory`, connections use mutual TLS.
"""

from collections.abc import Callable
from typing import Any, Final, cast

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

#: gRPC's default limit for received messages, which a node keeps unless its program raises it.  Commands and Raft's
#: requests fit within it.  With a higher limit, a few clients could fill a node's memory, and stall the node while it
#: reads their requests.
MAX_REQUEST_BYTES: Final = 4 * 1024 * 1024
#: The size limit for a peer's response.
_MAX_PEER_RESPONSE_BYTES: Final = 64 * 1024 * 1024
#: How many calls beyond a client's limit gRPC passes on per connection, so that the node can refuse them with a reason.
_REFUSED_CALLS: Final = 128

#: By default gRPC backs off for up to two minutes between connection attempts, and waits 30 s between DNS lookups.  A
#: node that has restarted or moved would stay unreachable for that long.
_RECONNECT: Final = (
    ("grpc.initial_reconnect_backoff_ms", 50),
    # Despite its name, this is how long one attempt to connect may take.  The handshakes need several round trips.
    ("grpc.min_reconnect_backoff_ms", int(1000 * HANDSHAKE_S)),
    ("grpc.dns_min_time_between_resolutions_ms", 1000),
    # Otherwise channels to the same address share one connection, and with it one reconnect backoff.
    ("grpc.use_local_subchannel_pool", 1),
)
#: Drop a connection when sent data stays unacknowledged for 5 s.  Otherwise, after an outage of minutes, TCP would wait
#: up to two more minutes before it retransmits. gRPC sets this timeout only if keepalive pings are enabled.  The pings
#: are rare, because gRPC's servers, as in Go programs, by default disconnect clients
#: that ping more often than every five minutes.
_KEEPALIVE: Final = (("grpc.keepalive_time_ms", 360_000), ("grpc.keepalive_timeout_ms", 5_000))
#: The initial flow-control window.  With it, even a new connection has room for a large response, or for the large
#: batches that a client has in flight.
WINDOW_BYTES: Final = 4 * 1024 * 1024
_LOOKAHEAD: Final = ("grpc.http2.lookahead_bytes", WINDOW_BYTES)
#: With large HTTP/2 frames, a thousand orders take one frame instead of three, and their response one instead of seven.
#: With TLS that saves 2 to 9 % of the CPU time of nodes and clients.
_LARGE_FRAMES: Final = ("grpc.http2.max_frame_size", 1024 * 1024)

type _Options = tuple[tuple[str, int | str], ...]

_SERVICE_OPTIONS: Final = (
    *_RECONNECT,
    *_KEEPALIVE,
    _LARGE_FRAMES,
    _LOOKAHEAD,
    ("grpc.max_reconnect_backoff_ms", 200),
    # A unary call cannot slice its response, such as that of a large query.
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
    # Peers' responses are a few bytes, so the flow-control window need not grow.  The BDP pings that size the window
    # would wake an idle leader's threads more often than its heartbeats do.
    ("grpc.http2.bdp_probe", 0),
)
_SERVER_OPTIONS: Final = (
    _LOOKAHEAD,
    _LARGE_FRAMES,
    ("grpc.max_receive_message_length", MAX_REQUEST_BYTES),
    ("grpc.max_send_message_length", MAX_MESSAGE_BYTES),
    # No compression.  A few KiB can expand to a message of the maximum size, and gRPC serves no connection during the
    # milliseconds that this takes.
    ("grpc.compression_enabled_algorithms_bitset", 1 << grpc.Compression.NoCompression),
    # By default gRPC waits two minutes for the handshake of a silent connection.
    ("grpc.server_handshake_timeout_ms", int(1000 * HANDSHAKE_S)),
    # Callers may detect a frozen node with pings, but by default gRPC allows only one per five minutes.  ``proxy.go``
    # has the same setting.
    ("grpc.http2.min_ping_interval_without_data_ms", 5_000),
    ("grpc.keepalive_permit_without_calls", 1),
    # With SO_REUSEPORT, a second process could bind the same port and take some of the connections.
    ("grpc.so_reuseport", 0),
)
#: Limit a connection's age, because a client presents a renewed certificate only on a new connection.  Calls in flight
#: continue on the old connection.
_TLS_OPTIONS: Final = (("grpc.max_connection_age_ms", 3_600_000),)


def service_channel(
    address: str, tls: TlsDirectory | None = None, max_unread_bytes: int | None = None
) -> grpc.aio.Channel:
    """A :class:`RenewedChannel` to the services of the node at ``address``, for clients and for other nodes.

    ``max_unread_bytes`` fixes each call's flow-control window, which gRPC would otherwise grow to many megabytes.
    """
    options = dict(_SERVICE_OPTIONS)
    if max_unread_bytes is not None:
        options |= {_LOOKAHEAD[0]: max_unread_bytes, "grpc.http2.bdp_probe": 0}
    return _renewed_channel(address, tuple(options.items()), tls, ANY_NODE)


def peer_channel(address: str, tls: TlsDirectory | None = None, server_id: str = "") -> grpc.aio.Channel:
    """A :class:`RenewedChannel` to the member at ``address``.

    With ``tls``, the member's certificate must be for ``server_id``.
    """
    return _renewed_channel(address, _PEER_OPTIONS, tls, host_of(server_id))


def _renewed_channel(address: str, options: _Options, tls: TlsDirectory | None, host: str) -> grpc.aio.Channel:
    name = host_name_of(address)

    def make() -> grpc.aio.Channel:
        return _new_channel(address if name is None else name.target, options, tls, host)

    return cast("grpc.aio.Channel", RenewedChannel(make, name=name))


def _new_channel(address: str, options: _Options, tls: TlsDirectory | None, host: str) -> grpc.aio.Channel:
    """A channel to ``address``.  With ``tls``, the server's certificate must be for ``host``, whatever the address."""
    # An HTTP proxy from the environment is meant for web traffic, but gRPC would use it even for 127.0.0.1.
    options = (*options, ("grpc.enable_http_proxy", 0))
    if tls is None:
        return guarded(lambda: plain_insecure_channel(address, options=options))
    own = tls.current
    credentials = grpc.ssl_channel_credentials(own.authorities, own.key, own.certificate)
    options = (*options, ("grpc.ssl_target_name_override", host))
    return guarded(lambda: plain_secure_channel(address, credentials, options))


def make_server(open_calls: int = 0, *, has_tls: bool = False, own_options: _Options = ()) -> grpc.aio.Server:
    """Create a node's server, without a port; ``open_calls`` is the node's limit of open calls per client, or 0.

    gRPC's own limit per connection is set somewhat higher, so that the node can refuse the excess calls with an error
    that names the limit.  Calls beyond gRPC's limit queue in the client.  If ``open_calls`` is 0, gRPC gets no limit.
    The program's ``own_options`` override options of the same name.
    """
    streams = (("grpc.max_concurrent_streams", open_calls + _REFUSED_CALLS),) if open_calls else ()
    options = dict((*_SERVER_OPTIONS, *streams, *(_TLS_OPTIONS if has_tls else ()), *own_options))
    return guarded(lambda: plain_server(options=tuple(options.items())))


def services_of(
    server: grpc.aio.Server, guard: Guard | None = None, added: list[grpc.GenericRpcHandler] | None = None
) -> grpc.aio.Server:
    """Wrap ``server`` so that every service added to it runs behind ``guard``, if there is one.

    Generated code registers every service twice: as a generic handler, and method by method.  With the latter, gRPC
    waits on one future per method for every call, which costs a tenth of a small call's time.  So the wrapper keeps
    only the generic handler, and appends it to ``added``.
    """
    return cast("grpc.aio.Server", _Services(server, guard, [] if added is None else added))


class _Services:
    """A server wrapper that registers only generic handlers, and passes each of them through ``guard``."""

    def __init__(self, server: grpc.aio.Server, guard: Guard | None, added: list[grpc.GenericRpcHandler]) -> None:
        self._server = server
        self._added = added
        self.guard = guard

    def add_generic_rpc_handlers(self, handlers: Any) -> None:
        """Add services."""
        guarded = handlers if self.guard is None else tuple(map(self.guard.watch, handlers))
        self._added += guarded
        self._server.add_generic_rpc_handlers(guarded)

    def add_registered_method_handlers(self, service: str, handlers: Any) -> None:
        """Do nothing; see :func:`services_of`."""

    def __getattr__(self, name: str) -> Any:
        """Delegate all other attributes to the server."""
        return getattr(self._server, name)


def add_port(server: grpc.aio.Server, address: str, tls: TlsDirectory | None = None) -> None:
    """Have ``server`` listen at ``address``; raises RuntimeError if the address cannot be bound."""
    if tls is None:
        server.add_insecure_port(address)
    else:
        server.add_secure_port(address, _server_credentials(tls))


def _server_credentials(tls: TlsDirectory) -> grpc.ServerCredentials:
    """Server credentials that use the directory's current files for each new connection, and require mutual TLS."""
    served = tls.current

    def newer() -> grpc.ServerCertificateConfiguration | None:
        """Return the renewed certificate, or None to keep the current one; called on a gRPC thread."""
        nonlocal served
        found = tls.current
        if found is served:
            return None
        served = found
        return _configuration(found)

    fetch = cast("Callable[[], grpc.ServerCertificateConfiguration]", newer)  # gRPC's type stubs do not allow None
    return grpc.dynamic_ssl_server_credentials(_configuration(served), fetch, require_client_authentication=True)


def _configuration(credentials: Credentials) -> grpc.ServerCertificateConfiguration:
    pairs = [(credentials.key, credentials.certificate)]
    return grpc.ssl_server_certificate_configuration(pairs, credentials.authorities)
