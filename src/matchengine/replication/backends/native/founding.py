"""How a cluster of several founders begins: ``NodeConfig.members``.

Every founder writes the same first entry.  A founder whose folder is empty may be late, may have lost its disk, or may
name members of a cluster that runs already.  If it founded a cluster then, it could vote a second time in a term, or
found a second cluster with a part of the first.  So it asks the other founders before.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterable, Mapping
from typing import Final

import grpc

from matchengine.replication.auth.folder import TlsFolder
from matchengine.replication.raft.raft import bootstrap
from matchengine.replication.raft.types import Configuration, Restored, Server
from matchengine.replication.transport.grpc_endpoints import service_channel
from matchengine.v1.cluster_pb2 import StatusRequest
from matchengine.v1.cluster_pb2_grpc import ClusterStub

#: How long one founder may take to answer.
_ASK_S: Final = 1.0


def founding_state(founders: Mapping[str, str]) -> Restored:
    """The state in which every founder begins: one entry with all of them as voters, in the order of their ids."""
    return bootstrap(Configuration(tuple(Server(member, address) for member, address in sorted(founders.items()))))


async def find_running(addresses: Iterable[str], tls: TlsFolder | None = None) -> str:
    """The address of a node whose log goes on after its first entry, or ``""``; a node that is silent counts as new."""
    asked = tuple(addresses)
    runs = await asyncio.gather(*(_runs(address, tls) for address in asked))
    return next((address for address, is_running in zip(asked, runs, strict=True) if is_running), "")


async def _runs(address: str, tls: TlsFolder | None) -> bool:
    async with service_channel(address, tls) as channel:
        try:
            status = await ClusterStub(channel).Status(StatusRequest(), timeout=_ASK_S)
        except grpc.aio.AioRpcError:
            return False
    return bool(status.last_index > 1)
