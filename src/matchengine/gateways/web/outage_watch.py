"""Finds out when a web gateway has lost its cluster, and why.

A request gives up before its client has asked the nodes for the reason, and an idle gateway has no requests.
"""

import asyncio
import contextlib
import logging
from collections.abc import AsyncIterator
from typing import Final

from matchengine.errors import MatchEngineError
from matchengine.gateways.outage import SEARCH_S, Outage
from matchengine.gateways.web.gateway import WebGateway
from matchengine.gateways.web.server import outcome
from matchengine.replication.client.nodes.channel_pool import Channels
from matchengine.replication.client.nodes.connecting import LeaderFinder, parse_addresses
from matchengine.util.monitoring_port import READY_TIMEOUT_S
from matchengine.util.work_in_flight import wait_until_done

#: Between two searches for the leader.
_PAUSE_S: Final = 1.0


class OutageWatch:
    """Keeps looking for the leader of the cluster of ``gateway``, which costs no log entries while there is one."""

    def __init__(self, gateway: WebGateway) -> None:
        settings = gateway.server.settings
        self._gateway = gateway
        self._channels = Channels(settings.tls, cluster=gateway.server.identity)
        self._finder = LeaderFinder(parse_addresses(settings.addresses), self._channels)
        self._outage = Outage()

    @contextlib.asynccontextmanager
    async def running(self) -> AsyncIterator[None]:
        """Watch while the block runs."""
        watching = asyncio.create_task(self._watch())
        outcome.logger.addFilter(self._is_news)
        try:
            yield
        finally:
            outcome.logger.removeFilter(self._is_news)
            watching.cancel()
            await wait_until_done([watching])
            await self._channels.close()

    async def why_not_ready(self) -> str:
        """The reason for the outage, or else as :meth:`WebGateway.why_not_ready`."""
        return self._outage.reason or await self._gateway.why_not_ready()

    def _is_news(self, failure: logging.LogRecord) -> bool:
        """Whether to log a failed request.  In an outage each would repeat the reason, unless it has met a bug."""
        return not self._outage.reason or failure.exc_info is not None

    async def _watch(self) -> None:
        while True:
            if reason := await self._why_cut_off():
                self._outage.note(reason)
            else:
                self._outage.end()
            await asyncio.sleep(_PAUSE_S)

    async def _why_cut_off(self) -> str:
        if expired := self._channels.expired():
            return str(expired)
        try:
            await self._finder.find(SEARCH_S)
        except MatchEngineError as error:
            # The session for orders may know members that are not among the given addresses.
            if not await self._can_pass_orders():
                return str(error)
        return ""

    async def _can_pass_orders(self) -> bool:
        try:
            return not await asyncio.wait_for(self._gateway.why_not_ready(), READY_TIMEOUT_S)
        except TimeoutError, MatchEngineError:
            return False
