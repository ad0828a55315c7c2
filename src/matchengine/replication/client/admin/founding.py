"""Founds the cluster of nodes that were started with ``--join``.

Rules of this file.  A cluster is founded only if every node of the list says that it has no data: a silent node may
already be in a cluster.  The founder is always the first of the sorted list, so two callers cannot found two clusters.
"""

import asyncio
from collections.abc import Callable, Sequence
from typing import Final

import grpc

from matchengine.errors import MatchEngineError, RefusedError
from matchengine.replication.client.admin.operations import Admin
from matchengine.replication.client.contracts import ATTEMPT_S
from matchengine.replication.client.nodes.channel_pool import Channels
from matchengine.replication.client.nodes.grpc_calls import failure_text
from matchengine.v1.founding_pb2 import FoundRequest, WaitingRequest
from matchengine.v1.founding_pb2_grpc import FoundingStub

_PAUSE_S: Final = 0.2


class Founding:
    """Founds a cluster, starting from the nodes at ``addresses``; ``on_progress`` is told what it is waiting for."""

    def __init__(self, addresses: Sequence[str], channels: Channels, on_progress: Callable[[str], object]) -> None:
        self._addresses = sorted(addresses)
        self._channels, self._admin = channels, Admin(channels)
        self._on_progress = on_progress
        self._obstacle = ""

    async def run(self, timeout_s: float) -> bool:
        """Found the cluster, and return True once all listed nodes are voters; False if a cluster exists already."""
        try:
            async with asyncio.timeout(timeout_s):
                if not await self._until_all_wait():
                    return False
                await FoundingStub(self._channels.get(self._addresses[0])).Found(FoundRequest(), wait_for_ready=True)
                for address in self._addresses:
                    while not await self._votes(address):
                        await self._wait_for(f"{address} has not joined yet")
        except TimeoutError:
            raise MatchEngineError(f"after {timeout_s:g} s, {self._obstacle or 'no node has answered'}") from None
        except grpc.aio.AioRpcError as error:
            raise MatchEngineError(f"{failure_text(self._addresses[0], error)}; try again") from error
        return True

    async def _until_all_wait(self) -> bool:
        is_list = False
        while True:
            statuses = await asyncio.gather(*map(self._admin.try_status, self._addresses))
            if any(status is not None and status.last_index for status in statuses):
                return False
            lists = dict(zip(self._addresses, await asyncio.gather(*map(self._list_of, self._addresses)), strict=True))
            if not is_list and any(lists.values()):
                self._addresses, is_list = next(filter(None, lists.values())), True
                continue
            for address, found in lists.items():
                if found and found != self._addresses:
                    raise RefusedError(
                        f"join: {address} has {','.join(found)}, and another node {','.join(self._addresses)}; "
                        "all nodes of a new cluster need the same list"
                    )
            silent = next((address for address, found in lists.items() if not found), "")
            if not silent:
                return True
            await self._wait_for(
                await self._channels.explain_silence(silent) or f"no node with --join waits at {silent}"
            )

    async def _list_of(self, address: str) -> list[str]:
        """The sorted ``--join`` list of the node at ``address``; empty if no node is waiting there."""
        try:
            waiting = await FoundingStub(self._channels.get(address)).Waiting(WaitingRequest(), timeout=ATTEMPT_S)
        except grpc.aio.AioRpcError as error:
            if error.code() is grpc.StatusCode.PERMISSION_DENIED:
                raise RefusedError(str(error.details())) from error
            return []
        return sorted(waiting.join)

    async def _votes(self, address: str) -> bool:
        try:
            status, members = await self._admin.status(address), await self._admin.configuration(address)
        except grpc.aio.AioRpcError:
            return False
        is_voter = any(each.id == status.id and each.suffrage == each.VOTER for each in members.servers)
        return is_voter and bool(status.leader_id)

    async def _wait_for(self, obstacle: str) -> None:
        if obstacle != self._obstacle:
            self._obstacle = obstacle
            self._on_progress(obstacle)
        await asyncio.sleep(_PAUSE_S)
