"""Runs the gateway as the main task of a process, or beside another one."""

import asyncio
import contextlib
import logging
import re
import signal
import socket
import ssl
from collections.abc import AsyncIterator, Sequence
from pathlib import Path
from typing import Final

from matchengine.errors import RefusedError
from matchengine.gateways.measurements import GatewayFigures
from matchengine.gateways.probes import certificate_ends, monitoring_gateway
from matchengine.gateways.web.application import make_application
from matchengine.gateways.web.desk.desk import Desk
from matchengine.gateways.web.gateway import WebGateway
from matchengine.gateways.web.outage_watch import OutageWatch
from matchengine.gateways.web.server.connection_limits import serving_http
from matchengine.gateways.web.server.direct_requests import DirectRequests
from matchengine.gateways.web.server.operations import ApiOperation
from matchengine.gateways.web.server.server import Settings
from matchengine.replication.auth.directory import TlsDirectory
from matchengine.replication.auth.expiry import end_in_pem
from matchengine.replication.config import check_address
from matchengine.util import system
from matchengine.util.addresses import parse_address
from matchengine.util.bind_errors import bind_failure
from matchengine.util.work_in_flight import wait_until_done

logger = logging.getLogger(__name__)

#: How long requests may still take when the gateway stops.
_TIMEOUT_S: Final = 5
#: The system ends connections that take nothing for this time; until then, they keep what was sent in memory.
_MAX_UNREAD_MS: Final = 30_000
#: The system takes no more for a client whose own buffer is full.  By itself it takes 4 MiB for one that hangs.
_MAX_UNSENT_BYTES: Final = 512 * 1024


def listen(address: str) -> socket.socket:
    """A socket at ``address`` (host:port), where clients wait until it is served; RefusedError if it cannot be used."""
    check_address("listen", address)
    host, port = parse_address(address)
    family = socket.AF_INET6 if ":" in host else socket.AF_INET
    try:
        listening = socket.create_server((host, port), family=family)
    except OSError as error:
        raise RefusedError(bind_failure("--listen", address)) from error
    # Accepted connections inherit both.
    system.set_tcp_options(listening, {"TCP_USER_TIMEOUT": _MAX_UNREAD_MS, "TCP_NOTSENT_LOWAT": _MAX_UNSENT_BYTES})
    return listening


def certificate_in(directory: str) -> ssl.SSLContext:
    """For clients; ValueError unless ``tls.crt`` and ``tls.key`` in this directory can be read and belong together."""
    certificate = Path(directory, "tls.crt")
    key = Path(directory, "tls.key")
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


def https_end(directory: str) -> dict[str, float]:
    """When the certificate ends that :func:`certificate_in` has accepted, as :class:`GatewayFigures` has it."""
    chain = Path(directory, "tls.crt").read_bytes()
    first = re.search(f"{ssl.PEM_HEADER}.*?{ssl.PEM_FOOTER}".encode(), chain, re.DOTALL)
    return {"https": end_in_pem(first[0])} if first else {}


@contextlib.asynccontextmanager
async def serving(
    settings: Settings,
    listening: socket.socket,
    certificate: ssl.SSLContext | None = None,
    controls: Sequence[ApiOperation[Desk]] = (),
    direct: DirectRequests | None = None,
) -> AsyncIterator[WebGateway]:
    """Answer there while the block runs, with TLS if there is a certificate; signals are left to the caller.

    The gateway also answers the requests that are passed to ``direct``.
    """
    gateway = WebGateway(settings)
    application = make_application(gateway, controls)
    most_of_client = settings.limits.max_client_connections
    on_full = gateway.server.requests.add_overloaded
    keeping = asyncio.create_task(gateway.keep_to_cluster())
    try:
        async with (
            serving_http(listening, application.answer, _TIMEOUT_S, most_of_client, certificate, on_full),
            direct.serving(application.answer, _TIMEOUT_S) if direct else contextlib.nullcontext(),
        ):
            try:
                yield gateway
            finally:
                application.close_sockets()
    finally:
        keeping.cancel()
        await wait_until_done([keeping])
        await gateway.close()


async def serve(
    settings: Settings,
    listening: socket.socket,
    certificate: ssl.SSLContext | None = None,
    probes: str = "",
    https: str = "",
) -> None:
    """Answer there, and at the address for ``probes``, until SIGTERM or Ctrl-C.

    ``https`` is the directory of the ``certificate``.
    """
    # Its lines are not wanted: the addresses of requests have signatures in them.
    logging.getLogger("aiohttp.access").setLevel(logging.WARNING)
    must_stop = asyncio.Event()
    system.on_signals((signal.SIGINT, *system.TERMINATE_SIGNALS), must_stop.set)
    host, port = listening.getsockname()[:2]
    logger.info("the gateway listens at %(host)s, port %(port)s", {"host": host, "port": port})
    tls = TlsDirectory(settings.tls) if settings.tls else None
    # Only once: the gateway shows this certificate until its restart, also after a renewal.
    fixed_ends = https_end(https) if https else {}

    def read_figures() -> GatewayFigures:
        server = gateway.server
        ends = certificate_ends("tls", tls) | fixed_ends
        return GatewayFigures(server.requests, len(server.sockets), server.limiter.in_flight, ends)

    async with serving(settings, listening, certificate) as gateway:
        watch = OutageWatch(gateway)
        async with watch.running(), monitoring_gateway(probes, watch.why_not_ready, read_figures):
            await must_stop.wait()
