"""``matchengine node --join``: a node that becomes a member by itself, also after the loss of its directory.

Rules of this file.  The id belongs to the directory: an empty one gets a new id, made of the node's name and a suffix.
Its Raft port opens only after the earlier member at that address is removed, because HashiCorp Raft would count its
votes and acknowledgements for that member.  It founds a cluster only when ``matchengine cluster init`` tells it to.
A directory that has been a member's is never added again by its own node, so a removal lasts.
"""

import asyncio
import logging
import secrets
from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from pathlib import Path
from typing import Final

import grpc
from msgspec.structs import replace

from matchengine.errors import DataDirError, MatchEngineError, RefusedError
from matchengine.replication.auth.identity import node_name
from matchengine.replication.client.admin import Admin, at_leader
from matchengine.replication.client.admin.joining import Joining
from matchengine.replication.client.nodes.connecting import parse_addresses
from matchengine.replication.config import NodeConfig
from matchengine.replication.host.raft_node import RaftNode
from matchengine.replication.host.run_node import READY, tell_manager
from matchengine.replication.server.founding import serving_founding
from matchengine.replication.storage.data_dir import is_used, owner_of
from matchengine.replication.storage.files import OsFileSystem
from matchengine.util.work_in_flight import wait_until_done

logger = logging.getLogger(__name__)

#: The suffix of the founder's id.  So its directory remembers the order to found, if a crash comes in between.
_FOUNDER: Final = "+founder"
_PAUSE_S: Final = 0.5


class Join:
    """The way of the node named ``config.id`` into the cluster at ``addresses``; ValueError for bad settings."""

    def __init__(self, config: NodeConfig, addresses: str, *, is_voter: bool) -> None:
        self._config, self._is_voter = config, is_voter
        self._was_added = False
        try:
            self._addresses = parse_addresses(addresses)
        except ValueError as error:
            raise ValueError(str(error).replace("addresses", "join", 1)) from None
        if config.founders:
            raise ValueError("join: given together with bootstrap or members; use `matchengine cluster init` instead")
        if node_name(config.id) != config.id:
            raise ValueError(f"id: {config.id!r} has a `+`; with join, the node adds a suffix by itself")
        if not is_voter and config.address in self._addresses:
            raise ValueError(f"join: {config.address} is this non-voter; list the voters only")

    async def prepare(self) -> NodeConfig:
        """The settings to start with.  With an empty directory, this waits for a leader or for the order to found."""
        name, directory = self._config.id, Path(self._config.data_dir)
        node_id = owner_of(directory, OsFileSystem()) if is_used(directory) else await self._new_id()
        if node_name(node_id) != name:
            raise DataDirError(f"{directory}: the directory belongs to node {node_id!r}, not to one named {name!r}")
        return replace(self._config, id=node_id, bootstrap=node_id.endswith(_FOUNDER))

    async def _new_id(self) -> str:
        name = self._config.id
        node_id = f"{name}+{secrets.token_hex(4)}"
        async with serving_founding(self._config, self._addresses) as must_found:
            text = "node %(node)s has no data, and waits for a leader; `matchengine cluster init` founds a new cluster"
            logger.info(text, {"node": name})
            tell_manager(READY)  # whoever starts the service runs that command afterwards
            removing = asyncio.create_task(self._until_done(partial(self._remove_predecessor, node_id)))
            founding = asyncio.create_task(must_found.wait())
            try:
                done, _ = await wait_until_done((removing, founding), return_when=asyncio.FIRST_COMPLETED)
            finally:
                removing.cancel()
                founding.cancel()
        if removing not in done:
            return name + _FOUNDER
        removing.result()
        return node_id

    def add_to(self, node: RaftNode, _server: grpc.aio.Server) -> Sequence[str]:
        """Make the node a member as soon as it runs; see :data:`host.raft_node.AddServices`."""

        async def join() -> None:
            # Only members are sent entries.  A removed one may not have received the entry that removed it.
            self._was_added = (await node.status()).last_index > 0
            await self._until_done(partial(self._become_member, node.config.id))
            node.group.is_joining = False

        node.group.is_joining = True
        node.run_until_stopped(join())
        return ()

    async def _until_done(self, step: Callable[[Admin, str], Awaitable[None]]) -> None:
        told = ""
        while True:
            try:
                return await at_leader(",".join(self._addresses), str(self._config.tls), step)
            except (MatchEngineError, ValueError) as error:  # the latter while certificates are being replaced
                if told != (told := str(error)):
                    level = logging.WARNING if isinstance(error, RefusedError) else logging.INFO
                    logger.log(level, "node %(node)s cannot join yet: %(why)s", {"node": self._config.id, "why": told})
            await asyncio.sleep(_PAUSE_S)

    async def _remove_predecessor(self, node_id: str, admin: Admin, leader: str) -> None:
        name, address = self._config.id, self._config.address
        for member in (await admin.configuration(leader)).servers:
            if member.address == address and member.id != node_id:
                there = await admin.try_status(address)
                if node_name(member.id) != name or (there is not None and there.id == member.id):
                    raise RefusedError(
                        f"address: {address} belongs to {member.id}; remove that member, or use another address"
                    )
                await admin.remove_server(leader, member.id)
                logger.warning("%(old)s has lost its data; %(node)s replaces it", {"old": member.id, "node": node_id})
        # A leader also shows a removal that is not committed, as after an attempt with an unknown outcome.
        await admin.barrier(leader)
        if any(each.address == address and each.id != node_id for each in (await admin.configuration(leader)).servers):
            raise RefusedError(f"another member has the address {address} again")

    async def _become_member(self, node_id: str, admin: Admin, leader: str) -> None:
        address = self._config.address
        own = next((each for each in (await admin.configuration(leader)).servers if each.id == node_id), None)
        if own is None and self._was_added:
            raise RefusedError(
                f"{node_id} was removed from the cluster, and stays out; to join as a new member, "
                f"stop the node and empty {self._config.data_dir}"
            )
        if own is None or own.address != address:
            await self._remove_predecessor(node_id, admin, leader)
            await admin.add_nonvoter(leader, node_id, address)
            self._was_added = True
        if self._is_voter and (own is None or own.suffrage != own.VOTER):
            await Joining(admin, leader, node_id, address, logger.info).join()
