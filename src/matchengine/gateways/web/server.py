"""Runs the gateway as the main task of a process, or beside another one."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import signal
import socket
import ssl
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Final, cast

import uvicorn

from matchengine.errors import RefusedError
from matchengine.gateways.web.application import make_application
from matchengine.gateways.web.connection_limits import IDLE_TIMEOUT_S, ConnectionLimits, reporting_requests
from matchengine.gateways.web.gateway import Settings, WebGateway
from matchengine.replication.config import check_address
from matchengine.util.bind_errors import bind_failure

logger = logging.getLogger(__name__)

#: A WebSocket gets a ping so often, and has as long for the pong, in seconds.
_PING_S: Final = 20.0
_MAX_HEAD_BYTES: Final = 16 * 1024
_MAX_MESSAGE_BYTES: Final = 64 * 1024
_TIMEOUT_S: Final = 5
#: The system ends connections that take nothing for this time; until then, they keep what was sent in memory.
_MOST_UNREAD_MS: Final = 30_000
#: The system takes no more for a client whose own buffer is full.  By itself it takes 4 MiB for one that hangs.
_MOST_UNSENT_BYTES: Final = 512 * 1024
#: The number of this option in Linux.  A Python that was built for old systems, such as conda-forge's, lacks the name.
_TCP_NOTSENT_LOWAT: Final = 25


class EmbeddedServer(uvicorn.Server):
    """Leaves signals to its owner, so that a process which was asked to stop ends with exit code 0."""

    def capture_signals(self) -> contextlib.AbstractContextManager[None]:  # type: ignore[override]
        """See :class:`uvicorn.Server`."""
        return contextlib.nullcontext()


class _Config(uvicorn.Config):
    def configure_logging(self) -> None:
        """Leave the loggers to the owner of the process, which may have a uvicorn of its own."""


def listen(address: str) -> socket.socket:
    """A socket at ``address`` (host:port), where clients wait until it is served; RefusedError if it cannot be used."""
    check_address("listen", address)
    host, _, port = address.rpartition(":")
    family = socket.AF_INET6 if host.startswith("[") else socket.AF_INET
    try:
        listening = socket.create_server((host.strip("[]"), int(port)), family=family)
    except OSError as error:
        raise RefusedError(bind_failure("--listen", address)) from error
    if hasattr(socket, "TCP_USER_TIMEOUT"):  # of Linux; accepted connections inherit both
        listening.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, _MOST_UNREAD_MS)
        listening.setsockopt(socket.IPPROTO_TCP, _TCP_NOTSENT_LOWAT, _MOST_UNSENT_BYTES)
    return listening


def certificate_in(directory: str) -> ssl.SSLContext:
    """For clients; ValueError unless ``tls.crt`` and ``tls.key`` in this directory can be read and belong together."""
    certificate, key = Path(directory, "tls.crt"), Path(directory, "tls.key")
    for file in (certificate, key):
        try:
            file.open("rb").close()
        except OSError as error:
            raise ValueError(f"https: {file} cannot be read: {error.strerror}") from error
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    try:
        context.load_cert_chain(certificate, key)
    except ssl.SSLError as error:
        raise ValueError(f"https: the files in {directory} do not fit together: {error}") from error
    return context


def _server(gateway: WebGateway, certificate: ssl.SSLContext | None) -> EmbeddedServer:
    limits = ConnectionLimits(gateway.settings.limits.max_client_connections, certificate)
    return EmbeddedServer(
        _Config(
            reporting_requests(make_application(gateway)),
            loop="none",
            http=cast("type[asyncio.Protocol]", limits.http),
            ws=cast("type[asyncio.Protocol]", limits.ws),
            ws_ping_interval=_PING_S,
            ws_ping_timeout=_PING_S,
            ws_max_size=_MAX_MESSAGE_BYTES,
            ws_per_message_deflate=False,
            lifespan="on",
            proxy_headers=False,
            server_header=False,
            timeout_keep_alive=IDLE_TIMEOUT_S,
            h11_max_incomplete_event_size=_MAX_HEAD_BYTES,
            timeout_graceful_shutdown=_TIMEOUT_S,
        )
    )


@contextlib.asynccontextmanager
async def serving(settings: Settings, listening: socket.socket) -> AsyncIterator[WebGateway]:
    """Answer there while the block runs; signals are left to the caller."""
    gateway = WebGateway(settings)
    server = _server(gateway, None)
    running = asyncio.create_task(server.serve(sockets=[listening]))
    try:
        yield gateway
    finally:
        server.should_exit = True
        await running


async def serve(settings: Settings, listening: socket.socket, certificate: ssl.SSLContext | None = None) -> None:
    """Answer there until SIGTERM or Ctrl-C, with TLS if there is a certificate."""
    # Its lines are not wanted: the addresses of requests have signatures in them.
    logging.getLogger("uvicorn").setLevel(logging.WARNING)
    logging.getLogger("uvicorn.access").propagate = False  # without a handler, they are not even made
    server = _server(WebGateway(settings), certificate)

    def stop() -> None:
        server.should_exit = True

    for number in (signal.SIGTERM, signal.SIGINT):
        asyncio.get_running_loop().add_signal_handler(number, stop)
    host, port = listening.getsockname()[:2]
    logger.info("the gateway listens at %(host)s, port %(port)s", {"host": host, "port": port})
    await server.serve(sockets=[listening])
