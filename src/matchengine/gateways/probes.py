"""``/livez`` and ``/readyz`` of a gateway.

They have a port of their own: clients can fill theirs, and an orchestrator would then kill a gateway for being busy.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence

from matchengine.errors import RefusedError
from matchengine.replication.client.admin import Admin
from matchengine.replication.client.channel_pool import Channels, TlsPath
from matchengine.replication.client.leader_finder import parse_addresses
from matchengine.replication.client.version_window import is_too_old, too_old
from matchengine.replication.config import check_address
from matchengine.util.monitoring_port import READY_TIMEOUT_S, MonitoringPort


@contextlib.asynccontextmanager
async def answering_probes(
    address: str, nodes: str, tls: TlsPath, is_serving: Callable[[], bool] = lambda: True
) -> AsyncIterator[None]:
    """Answer at ``address``, unless it is empty.  A gateway is ready while it takes clients and there is a leader."""
    if not address:
        yield
        return
    addresses, channels = parse_addresses(nodes), Channels(tls)

    async def why_not_ready() -> str:
        if reason := await _why_no_leader(Admin(channels), addresses):
            return reason
        return "" if is_serving() else "the gateway takes no clients"

    try:
        async with serving_probes(address, why_not_ready):
            yield
    finally:
        await channels.close()


@contextlib.asynccontextmanager
async def serving_probes(
    address: str,
    why_not_ready: Callable[[], Awaitable[str]],
    read_metrics: Callable[[], Awaitable[bytes]] | None = None,
) -> AsyncIterator[None]:
    """Keep a :class:`MonitoringPort` open at the address of ``--probes``; RefusedError if it cannot listen there."""
    check_address("--probes", address)
    port = MonitoringPort("--probes", address, why_not_ready, read_metrics)
    try:
        await port.start()
    except OSError as error:
        raise RefusedError(str(error)) from error
    try:
        yield
    finally:
        await port.stop()


async def _why_no_leader(admin: Admin, addresses: Sequence[str]) -> str:
    """Empty as soon as one supported node has a leader, so a silent one delays nothing."""
    reason = "no node that answers has a leader"
    calls = [asyncio.create_task(admin.try_status(address)) for address in addresses]
    try:
        for call in asyncio.as_completed(calls):
            status = await call
            if status is None:
                continue
            if is_too_old(status):
                reason = str(too_old(status.address))
            elif status.leader_id and status.last_contact_ms < READY_TIMEOUT_S * 1000:
                return ""
        return reason
    finally:
        for call in calls:
            call.cancel()
