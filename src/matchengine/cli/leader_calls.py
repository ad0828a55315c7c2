"""Administration calls to the leader."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import TypeVar

import grpc

from matchengine.errors import MatchEngineError
from matchengine.replication.client.admin import Admin
from matchengine.replication.client.channel_pool import Channels
from matchengine.replication.client.grpc_calls import failure_text
from matchengine.replication.client.leader_finder import LeaderFinder, parse_addresses
from matchengine.replication.client.session import TIMEOUT_S
from matchengine.replication.client.waiting import waiting

T = TypeVar("T")


async def at_leader(addresses: str, tls: str, call: Callable[[Admin, str], Awaitable[T]]) -> T:
    """The result of ``call(admin, leader_address)``; MatchEngineError if no leader is found or it does not answer."""
    known, channels = parse_addresses(addresses), Channels(tls)
    try:
        with waiting(known, channels.cluster):
            leader = await LeaderFinder(known, channels).find(TIMEOUT_S)
        try:
            return await call(Admin(channels), leader)
        except grpc.aio.AioRpcError as error:
            raise MatchEngineError(failure_text(leader, error)) from error
    finally:
        await channels.close()
