"""``/livez``, ``/readyz`` and ``/metrics`` of a gateway.

They have a port of their own: clients can fill theirs, and an orchestrator would then kill a gateway for being busy.
"""

import contextlib
from collections.abc import AsyncIterator, Awaitable, Callable

from matchengine.errors import RefusedError
from matchengine.gateways.measurements import GatewayFigures
from matchengine.replication.auth.directory import TlsDirectory
from matchengine.replication.config import check_address
from matchengine.util.monitoring_port import MonitoringPort


@contextlib.asynccontextmanager
async def serving_probes(
    address: str,
    why_not_ready: Callable[[], Awaitable[str]],
    read_metrics: Callable[[], Awaitable[bytes]] | None = None,
) -> AsyncIterator[MonitoringPort | None]:
    """Keep a :class:`MonitoringPort` open at the address of ``--probes``, unless that is empty.

    RefusedError if it cannot listen there.
    """
    if not address:
        yield None
        return
    check_address("--probes", address)
    port = MonitoringPort("--probes", address, why_not_ready, read_metrics)
    try:
        await port.start()
    except OSError as error:
        raise RefusedError(str(error)) from error
    try:
        yield port
    finally:
        await port.stop()


@contextlib.asynccontextmanager
async def monitoring_gateway(
    address: str, why_not_ready: Callable[[], Awaitable[str]], read_figures: Callable[[], GatewayFigures]
) -> AsyncIterator[None]:
    """As :func:`serving_probes`, with the metrics of a gateway."""

    async def read_metrics() -> bytes:
        from matchengine.gateways.metrics import gateway_page  # noqa: PLC0415 - it would slow down every venue's start

        assert port is not None
        # Without a check, an idle gateway would not know that it has lost the cluster.
        is_ready = not await port.check()
        return gateway_page(read_figures(), is_ready=is_ready)

    async with serving_probes(address, why_not_ready, read_metrics) as port:
        yield


def certificate_ends(option: str, tls: TlsDirectory | None) -> dict[str, float]:
    """When the certificate of an option and its authority end, as :class:`GatewayFigures` has it."""
    if tls is None:
        return {}
    return {option: tls.current.ends_at, f"{option}-authority": tls.current.authority_ends_at}
