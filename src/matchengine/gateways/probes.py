"""``/livez`` and ``/readyz`` of a gateway.

They have a port of their own: clients can fill theirs, and an orchestrator would then kill a gateway for being busy.
"""

from __future__ import annotations

import contextlib
from collections.abc import AsyncIterator, Callable

from matchengine.errors import RefusedError
from matchengine.replication.client.channel_pool import Channels, TlsPath
from matchengine.replication.client.leader_finder import LeaderFinder, parse_addresses
from matchengine.replication.config import check_address
from matchengine.util.monitoring_port import READY_TIMEOUT_S, MonitoringPort


@contextlib.asynccontextmanager
async def answering_probes(
    address: str, nodes: str, tls: TlsPath, is_serving: Callable[[], bool] = lambda: True
) -> AsyncIterator[None]:
    """Answer at ``address``, unless it is empty.  A gateway is ready while it takes clients and reaches a leader."""
    if not address:
        yield
        return

    async def why_not_ready() -> str:
        # New channels, which keep to no cluster: a gateway goes on with one that was restored.
        channels = Channels(tls)
        try:
            await LeaderFinder(parse_addresses(nodes), channels).find(READY_TIMEOUT_S / 2)
        finally:
            await channels.close()
        return "" if is_serving() else "the gateway takes no clients"

    check_address("--probes", address)
    port = MonitoringPort("--probes", address, why_not_ready)
    try:
        await port.start()
    except OSError as error:
        raise RefusedError(str(error)) from error
    try:
        yield
    finally:
        await port.stop()
