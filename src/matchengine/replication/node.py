"""What a user of the library starts with: a node that replicates a state machine and serves it to clients."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from types import TracebackType
from typing import Any, Generic, Self, TypeVar, cast, overload

from matchengine import compat
from matchengine.replication.client.client import Client, MachineClient
from matchengine.replication.client.session import TIMEOUT_S
from matchengine.replication.config import NodeConfig
from matchengine.replication.contracts.backend import EngineStatus
from matchengine.replication.contracts.levels import Levels
from matchengine.replication.contracts.machine import Machine, codec_of
from matchengine.replication.contracts.state_machine import StateMachine, require_machine
from matchengine.replication.host.feature_levels import Upgrade
from matchengine.replication.host.raft_node import AddServices, RaftNode
from matchengine.replication.host.run_node import run_node
from matchengine.replication.raft.proposals import ChangeKind, ChangeMembership
from matchengine.replication.raft.types import Index
from matchengine.replication.server import machine_services, serve
from matchengine.replication.sessions import SessionMachine

C = TypeVar("C")
R = TypeVar("R")
T = TypeVar("T")
M_co = TypeVar("M_co", bound=StateMachine, covariant=True)


class Node(compat.OldNodeMembers, Generic[M_co]):
    """One server of a cluster that replicates ``machine``; an async context manager, or :meth:`start` and :meth:`stop`.

    Commands come from clients only (:meth:`client`, :class:`matchengine.Client`), each in a session, so that each takes
    effect exactly once; the machine sees nothing of the sessions.  ``services`` are gRPC services of your own, to be
    served beside the node's.  They get the :class:`matchengine.RaftNode` underneath, whose ``machine`` is the session
    table around yours.  They send commands through a client as well.

    All methods belong to the event loop in which the node was started.  Membership changes, the transfer of leadership
    and :meth:`upgrade` raise NotLeaderError, which names the leader, on a node that does not lead.
    """

    def __init__(self, config: NodeConfig, machine: M_co, services: Sequence[AddServices] = ()) -> None:
        """Raises TypeError for what is no storable state machine, and ValueError for an exchange's settings."""
        require_machine(machine)
        if config.order_entry:
            raise ValueError(
                f"order_entry: {config.order_entry!r} is for nodes of an exchange (`matchengine node`); "
                f"the clients of {type(machine).__name__} use gRPC"
            )
        if isinstance(machine, Machine):
            codec_of(type(machine)).require_storable()
        self._machine = machine
        self._raft = RaftNode(config, SessionMachine(machine), (serve(machine_services, *services),))

    @property
    def config(self) -> NodeConfig:
        """The settings."""
        return self._raft.config

    @property
    def machine(self) -> M_co:
        """The machine that was passed in.  Read it after :meth:`read_index`, and never change it."""
        return self._machine

    # --- life ------------------------------------------------------------------------------

    async def start(self) -> None:
        """Open the directory, bind the address and take part in the cluster, once.

        Raises StorageError for a directory and OSError for an address that cannot be used, MachineError if the
        machine's classes do not fit the stored data, and StoppedError when the node was started before.
        """
        await self._raft.start()

    async def stop(self) -> None:
        """Hand leadership over if another node can take it, and stop."""
        await self._raft.stop()

    async def wait_stopped(self) -> None:
        """Return when the node has stopped; raises the error that stopped it, if one did."""
        await self._raft.wait_stopped()

    async def run(self) -> None:
        """Start, and serve until the process gets SIGTERM or Ctrl-C; for a process that exists for this node.

        Unlike :meth:`start`, it tunes the process: threads, garbage collector, malloc, open files and gRPC's log.
        Raises what :meth:`start` and :meth:`wait_stopped` raise.
        """
        await run_node(self._raft)

    async def __aenter__(self) -> Self:
        await self.start()
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        await self.stop()
        if error is None:
            await self.wait_stopped()

    # --- commands and reads ----------------------------------------------------------------

    @overload
    def client(  # type: ignore[overload-overlap]
        self: Node[Machine[C, R]], *, name: str = "", timeout_s: float = TIMEOUT_S
    ) -> MachineClient[C, R]: ...

    @overload
    def client(self, *, name: str = "", timeout_s: float = TIMEOUT_S) -> Client: ...

    def client(self, *, name: str = "", timeout_s: float = TIMEOUT_S) -> Client | MachineClient[Any, Any]:
        """A client in this process with a session of its own, to be used with ``async with``.

        It follows the leader, which may be another node.  For a :class:`matchengine.Machine` it takes the machine's
        commands and returns its results, otherwise bytes.  With ``tls`` it shows the node's own certificate.
        """
        addresses = tuple(
            dict.fromkeys((self.config.local_address, self.config.address, *self.config.members.values()))
        )
        if isinstance(self._machine, Machine):
            machine = cast("type[Machine[Any, Any]]", type(self._machine))
            return MachineClient(machine, addresses, name=name, timeout_s=timeout_s, tls=self.config.tls)
        return Client(addresses, name=name, timeout_s=timeout_s, tls=self.config.tls)

    async def read_index(self) -> Index:
        """Wait until :attr:`machine` has every command that was answered before this call; returns the applied index.

        Read the machine before the next ``await``.  Raises NotLeaderError when no leader is known.
        """
        return await self._raft.read_index()

    async def examine(self, look: Callable[[], T]) -> tuple[Index, T]:
        """The applied index, and ``look()`` of :attr:`machine` at that index.

        For what takes long: it runs on a thread, and commands wait meanwhile.  Raises BusyError while the machine is
        being replaced by a snapshot.
        """
        return await self._raft.examine(look)

    # --- members ---------------------------------------------------------------------------

    async def add_voter(self, id: str, address: str) -> Index:  # noqa: A002 - the name in NodeConfig
        """Make a running node a voter, or give a voter a new address; returns the index of the new configuration.

        RefusedError when the node says that its version is too old for the cluster's feature level, or its classes do
        not fit those of this node.  This and the other changes also raise it if no majority of the new voters answers
        within ten seconds.
        """
        return await self._change(ChangeKind.ADD_VOTER, id, address)

    async def add_nonvoter(self, id: str, address: str) -> Index:  # noqa: A002 - as above
        """Make a running node a member that gets all commands and answers reads, but has no vote."""
        return await self._change(ChangeKind.ADD_NONVOTER, id, address)

    async def demote(self, id: str) -> Index:  # noqa: A002 - as above
        """Take a voter's vote away; it stays a member."""
        return await self._change(ChangeKind.DEMOTE_VOTER, id)

    async def remove(self, id: str) -> Index:  # noqa: A002 - as above
        """Take a node out of the cluster.  To join again it needs an empty directory and a new id."""
        return await self._change(ChangeKind.REMOVE_SERVER, id)

    async def _change(self, kind: ChangeKind, server_id: str, address: str = "") -> Index:
        return await self._raft.change_membership(ChangeMembership(kind, server_id, address))

    async def transfer_leadership(self, target: str | None = None) -> None:
        """Hand leadership to the voter ``target``, or to the one that is furthest ahead."""
        await self._raft.transfer_leadership(target)

    async def upgrade(self, levels: Levels | None = None, *, dry_run: bool = False) -> Upgrade:
        """Raise the cluster's feature levels to ``levels``, or to the highest that every member can execute.

        RefusedError names each member in the way.
        """
        return await self._raft.feature_levels.upgrade(levels, dry_run=dry_run)

    # --- standing --------------------------------------------------------------------------

    async def snapshot(self) -> Index:
        """Take a snapshot now; returns its index.  NothingNewError when nothing was applied since the last."""
        return await self._raft.snapshot()

    async def status(self) -> EngineStatus:
        """Role, term, members and log of this node right now."""
        return await self._raft.status()

    def on_leadership(self, callback: Callable[[bool], None]) -> None:
        """Call ``callback(leading)`` whenever this node starts or ceases to lead."""
        self._raft.on_leadership(callback)

    @property
    def is_leader(self) -> bool:
        """Whether this node leads, as far as it knows."""
        return self._raft.is_leader

    @property
    def leader_id(self) -> str:
        """Id of the known leader, or ``""``."""
        return self._raft.leader_id

    @property
    def leader_address(self) -> str:
        """Address of the known leader, or ``""``."""
        return self._raft.leader_address
