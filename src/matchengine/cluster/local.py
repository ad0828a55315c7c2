"""A cluster of node processes on the loopback interface."""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from enum import StrEnum
from pathlib import Path
from typing import Final

import grpc

from matchengine.cluster.processes import NodeProcess, free_addresses
from matchengine.errors import ClusterError, EngineError, MatchEngineError
from matchengine.replication.backends.hashicorp.raft_process import find_binary
from matchengine.replication.client.admin import Admin
from matchengine.replication.client.nodes.channel_pool import Channels
from matchengine.replication.client.nodes.connecting import LeaderFinder
from matchengine.replication.client.nodes.server_role import is_leader
from matchengine.replication.contracts.backend import BackendName
from matchengine.replication.storage.applied_file import has_applied
from matchengine.v1.cluster_pb2 import StatusResponse

__all__ = ["ClusterEngine", "LocalCluster"]

#: The cold start of three interpreters takes seconds, and up to a minute on a busy machine.
STEP_S: Final = 120.0
_POLL_S: Final = 0.02
_HASH_S: Final = 10.0


class ClusterEngine(StrEnum):
    """The backend of a cluster's nodes."""

    MATCHENGINE = "matchengine"
    HASHICORP = "hashicorp"
    #: The first node is native, and the others run HashiCorp Raft.
    MIXED = "mixed"


def node_directories(directory: Path) -> list[Path]:
    """The nodes' directories that exist in the directory of a cluster.  Any one of them may have been lost."""
    return [each for each in directory.glob("node[0-9]*") if each.is_dir()]


def engine_of(engine: ClusterEngine, number: int) -> BackendName:
    """The backend of the node with this number, from 1.

    In a mixed cluster the native founder leads first.  When it is killed, a node on HashiCorp Raft takes over.
    """
    if engine == ClusterEngine.MIXED:
        return BackendName.MATCHENGINE if number == 1 else BackendName.HASHICORP
    return BackendName(engine)


def require_engine(engine: ClusterEngine) -> None:
    """Raise ClusterError if ``engine`` needs HashiCorp Raft and its binary is missing."""
    if engine != ClusterEngine.MATCHENGINE:
        try:
            find_binary()
        except EngineError as error:
            raise ClusterError(str(error)) from error


class LocalCluster:
    """A cluster of ``size`` node processes in ``folder``.  The first founds it, and the others join as voters.

    With ``order_entry``, each node has a port for binary order entry.  ``certificates`` is the directory of an
    authority with certificates for ``node1``, ``node2`` and so on, and for an administrator named ``operator``; the
    attribute ``tls`` is then the operator's directory.  Without ``addresses``, the nodes use free ports.  ``options``
    are extra arguments for ``matchengine node``.  Methods that wait raise ClusterError after two minutes, or if a
    process exits.
    """

    def __init__(
        self,
        size: int,
        folder: Path,
        engine: ClusterEngine = ClusterEngine.MATCHENGINE,
        profile: str = "",
        *,
        order_entry: bool = False,
        certificates: Path | None = None,
        addresses: Sequence[str] = (),
        options: Sequence[str] = (),
    ) -> None:
        require_engine(engine)
        ports = free_addresses(size) if order_entry else [""] * size
        #: Whether the others have data.  The first node must then not found a cluster, even if it has lost its own.
        self.has_history = any(has_applied(folder / f"node{number}") for number in range(2, size + 1))
        self.nodes = [
            NodeProcess(
                f"node{number}",
                address,
                folder,
                bootstrap=number == 1 and not self.has_history,
                engine=engine_of(engine, number),
                profile=profile,
                order_entry=port,
                tls="" if certificates is None else str(certificates / f"node{number}"),
                options=options,
            )
            for number, (address, port) in enumerate(zip(addresses or free_addresses(size), ports, strict=True), 1)
        ]
        self.tls = "" if certificates is None else str(certificates / "operator")
        self._channels = Channels(self.tls)
        self.admin = Admin(self._channels)
        self._finder = LeaderFinder(self.addresses, self._channels)

    @property
    def addresses(self) -> list[str]:
        """The addresses of all nodes."""
        return [node.address for node in self.nodes]

    def node_at(self, address: str) -> NodeProcess:
        """Return the node with this address."""
        return next(node for node in self.nodes if node.address == address)

    async def leader(self) -> NodeProcess:
        """Wait for a leader and return it; raises NoLeaderError after two minutes."""
        return self.node_at(await self._finder.find(STEP_S))

    async def start(self) -> None:
        """Start all nodes and join them into one cluster.  Nodes with existing data keep it."""
        for node in self.nodes:
            node.start()
        await self.until("a node leads", self._has_leader)
        for node in self.nodes[1:]:
            await self._join(node)

    async def stop(self) -> None:
        """Kill all node processes, and then close the connections.  No process survives a Ctrl-C during the close."""
        for node in self.nodes:
            node.kill()
        await self._channels.close()

    async def caught_up(self, node: NodeProcess) -> None:
        """Wait until ``node`` has applied everything that the leader had committed at the time of the call."""
        target = 0

        async def check() -> bool:
            nonlocal target
            statuses = await self.statuses()
            target = target or max((s.commit_index for s in statuses if s and is_leader(s)), default=0)
            mine = next((s for s in statuses if s and s.address == node.address), None)
            return bool(target) and mine is not None and mine.applied_index >= target

        await self.until(f"{node.id} has caught up", check)

    async def statuses(self) -> list[StatusResponse | None]:
        """Return the status of every node, with None for a node that does not respond."""
        return list(await asyncio.gather(*(self.admin.try_status(address) for address in self.addresses)))

    async def state_hashes(self) -> list[StatusResponse]:
        """Return every node's status with its state hash, once all nodes are at the same applied index."""
        found: list[StatusResponse] = []

        async def check() -> bool:
            asked = (self.admin.status(a, state_hash=True, timeout_s=_HASH_S) for a in self.addresses)
            found[:] = await asyncio.gather(*asked)
            return len({status.applied_index for status in found}) == 1

        await self._retry_until("all nodes have applied the same index", check)
        return found

    async def until(self, what: str, check: Callable[[], Awaitable[bool]]) -> None:
        """Poll ``check`` until it is true; raises ClusterError if a process exits or the goal ``what`` times out."""
        try:
            async with asyncio.timeout(STEP_S):
                while not await check():
                    self.check_running()
                    await asyncio.sleep(_POLL_S)
        except TimeoutError:
            raise ClusterError(f"timed out after {STEP_S:g} s waiting until {what}{self.last_words()}") from None

    def check_running(self) -> None:
        """Raise ClusterError if a node process has exited."""
        for node in self.nodes:
            if not node.running:
                raise ClusterError(f"{node.id} has ended by itself{self.last_words()}")

    def last_words(self) -> str:
        """Return the last lines of every node's log, for an error message."""
        return "".join(f"\n--- {node.id} ---\n{node.last_words()}" for node in self.nodes)

    async def let_lead(self, heir: NodeProcess) -> None:
        """Transfer leadership to ``heir``, and wait until it is the leader."""

        async def leads() -> bool:
            leader = await self._finder.find(STEP_S)
            if leader == heir.address:
                return True
            await self.admin.transfer_leadership_to(leader, heir.id, heir.address)
            return False

        await self._retry_until(f"{heir.id} leads", leads)

    async def _has_leader(self) -> bool:
        return any(status is not None and is_leader(status) for status in await self.statuses())

    async def add_nonvoter(self, new: NodeProcess) -> None:
        """Start ``new`` as a non-voter, and wait until it has caught up."""
        self.nodes.append(new)
        new.start()
        await self.until(f"{new.id} answers", lambda: self._answers(new))
        await self._changed(
            f"{new.id} gets the log", lambda leader: self.admin.add_nonvoter(leader, new.id, new.address)
        )
        await self.caught_up(new)

    async def replace(self, old: NodeProcess, new: NodeProcess) -> None:
        """Replace ``old`` with ``new``, which needs a new id.  It first joins as a non-voter, to protect the quorum."""
        await self.add_nonvoter(new)
        await self._changed(f"{new.id} votes", lambda leader: self.admin.add_voter(leader, new.id, new.address))
        await self._retry_until(f"{old.id} follows", lambda: self._follows(old))
        await self._changed(f"{old.id} is removed", lambda leader: self.admin.remove_server(leader, old.id))
        self.nodes.remove(old)
        old.kill()

    async def _answers(self, node: NodeProcess) -> bool:
        return await self.admin.try_status(node.address) is not None

    async def _follows(self, node: NodeProcess) -> bool:
        """Whether another node leads; if ``node`` leads, ask it to transfer leadership."""
        leader = await self._finder.find(STEP_S)
        if leader != node.address:
            return True
        await self.admin.transfer_leadership(leader)
        return False

    async def _changed(self, what: str, change: Callable[[str], Awaitable[int]]) -> None:
        """Let the leader change the members, and retry if it is busy or has just been replaced."""

        async def done() -> bool:
            await change(await self._finder.find(STEP_S))
            return True

        await self._retry_until(what, done)

    async def _retry_until(self, what: str, attempt: Callable[[], Awaitable[bool]]) -> None:
        """Like :meth:`until`, for calls that fail while a node starts or the leader changes.

        A lasting failure looks the same at first, so the ClusterError quotes the last one.
        """
        last_error = ""

        async def check() -> bool:
            nonlocal last_error
            try:
                return await attempt()
            except grpc.aio.AioRpcError as error:
                last_error = f"{error.code().name}: {error.details()}"
            except MatchEngineError as error:
                last_error = str(error)
            return False

        try:
            await self.until(what, check)
        except ClusterError as error:
            if not last_error:
                raise
            raise ClusterError(f"{error}\n--- the last failed call ---\n{last_error}") from None

    async def _join(self, node: NodeProcess) -> None:
        """Make a started node a voter.  While it executes a long log, the leader may lose its majority for a moment."""
        await self.until(f"{node.id} answers", lambda: self._answers(node))
        await self._changed(f"{node.id} is a voter", lambda leader: self.admin.add_voter(leader, node.id, node.address))
