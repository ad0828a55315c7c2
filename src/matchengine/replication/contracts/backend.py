"""The contract of a backend, which replicates commands and applies them to a state machine.

The node and its services use a backend through this contract only.  There are two backends: ``backends/native``, and
``backends/hashicorp``, which runs HashiCorp Raft in a separate process.  Calls return at once.  Each callback is called
exactly once, on the node's thread, also when the backend stops; before the call returns, if the backend knows the
result already, such as a refusal.

Errors mean the same on both backends.  After NotLeaderError, BusyError, RefusedError and StoppedError the command was
not executed and never will be.  After UnknownOutcomeError it may still take effect.
"""

from collections.abc import Callable, Mapping
from enum import StrEnum
from typing import Any, Final, Protocol

import msgspec

from matchengine.errors import BusyError, MatchEngineError, NotLeaderError, RefusedError, UnknownOutcomeError
from matchengine.replication.contracts.step_timer import StepTimer
from matchengine.replication.raft.proposals import ChangeMembership, RefusalReason
from matchengine.replication.raft.ready import SoftState
from matchengine.replication.raft.status import PeerStatus, ServerStatus
from matchengine.replication.raft.types import Configuration, Index, Position, Role, Server, ServerId, Term
from matchengine.util.answers import Answer
from matchengine.util.histogram import Histogram

#: The log and ``cluster status`` name a disk whose syncs take longer, and so does an alert in ``ops/alerts.yml``.
SLOW_SYNC_US: Final = 100_000
#: They name commits or a follower that stand still for so many seconds, which is longer than a failover takes.
STALL_S: Final = 5


class BackendName(StrEnum):
    """What replicates the log: this library's own backend, or HashiCorp Raft in a separate process."""

    MATCHENGINE = "matchengine"
    HASHICORP = "hashicorp"


class Outcome(msgspec.Struct, frozen=True, gc=False):
    """The proposal was applied at ``index``; ``result`` is empty unless it was a command."""

    index: Index
    result: Answer = b""


class Failure(msgspec.Struct, frozen=True):
    """Passed to a callback instead of a result."""

    error: Exception


#: Called once, with the result or with a :class:`Failure`.
type Settle[T] = Callable[[T | Failure], None]
type Done = Settle[Outcome]

_NO_LEADER: Final = SoftState(Role.FOLLOWER, 0, "", "")
#: Every other refusal is a RefusedError.
_REFUSALS: Final[Mapping[RefusalReason, type[MatchEngineError]]] = {
    RefusalReason.LEADERSHIP_LOST: UnknownOutcomeError,
    RefusalReason.BUSY: BusyError,
    RefusalReason.TRANSFER_IN_PROGRESS: BusyError,
    RefusalReason.CHANGE_PENDING: BusyError,
}


def refusal_error(reason: RefusalReason, detail: str = "", *, leader: SoftState = _NO_LEADER) -> MatchEngineError:
    """The error for a proposal that was refused or abandoned; ``leader`` has the known leader, for NOT_LEADER."""
    if reason is RefusalReason.NOT_LEADER:
        return NotLeaderError(leader.leader_id, leader.leader_address)
    return _REFUSALS.get(reason, RefusedError)(f"{reason.value}: {detail}" if detail else reason.value)


class PeerTraffic(msgspec.Struct):
    """The round trips of the requests that this server has sent to a peer as its leader, and how many snapshots."""

    heartbeats: Histogram = msgspec.field(default_factory=Histogram)
    appends: Histogram = msgspec.field(default_factory=Histogram)
    snapshots: int = 0


class LogFigures(msgspec.Struct, frozen=True):
    """The life of the log since the start of the server."""

    #: Segments that were begun because the last one was full, and those that were removed behind a snapshot.
    rotations: int
    removals: int
    #: For how long the last full segment was written to; 0 before the first one.
    filled_in_ns: int
    #: The time stamp of the oldest entry that a follower can still get, or 0.
    oldest_stamp_ns: int
    #: On the leader: the size of the entries that each follower lacks, as far as the log has them.
    lag_bytes: Mapping[ServerId, int]


class EngineStatus(ServerStatus, frozen=True, kw_only=True):
    """A server's status, with additional figures from its backend.

    ``fsync_us`` is the median duration of recent log syncs, and ``terms_seen`` the number of terms since the start.
    ``last_contact_ms`` is the time since the last message from a leader: 0 on the leader, None if there was none.  Only
    the backend ``matchengine`` reports ``syncs`` (the durations of all log syncs), ``peers`` (the leader's view of its
    followers), ``durable_index`` (the last entry on disk) and, with a metrics port, ``log`` and ``traffic``.
    ``snapshot_fault`` names the field that no snapshot can hold, while the log grows for that reason; else it is empty.
    ``log_fault`` says which files of the log are lost, and the remedy, while they could not be written again.
    On the leader, ``failing_timers`` names the machine's timers that raise or return something invalid.
    Only the backend ``matchengine`` reports ``previous_configuration``, while the latest may not be committed.
    """

    address: str
    fsync_us: float
    terms_seen: int
    last_contact_ms: int | None
    is_shut_down: bool
    syncs: Histogram | None = None
    peers: tuple[PeerStatus, ...] = ()
    durable_index: Index = 0
    log: LogFigures | None = None
    traffic: Mapping[ServerId, PeerTraffic] = {}
    snapshot_fault: str = ""
    log_fault: str = ""
    previous_configuration: Configuration = Configuration()
    failing_timers: tuple[str, ...] = ()


class Listener(Protocol):
    """The callbacks of a backend's owner, on the node's thread."""

    #: Bounds the steps in which the backend applies entries.
    step_timer: StepTimer

    def now_ns(self) -> int:
        """The stamp for an entry, in nanoseconds since the Unix epoch; 0 for none.  A backend has no other clock."""
        ...

    def soft_state_changed(self, state: SoftState) -> None:
        """The role, the term or the known leader has changed."""
        ...

    def may_snapshot(self, entries: int, size_bytes: int) -> bool:
        """Whether the snapshot that is due, after so many entries of this total size, may begin now.

        If not, the backend asks again after further entries, until the owner agrees or takes a snapshot itself.
        """
        ...

    def snapshot_fault_changed(self, fault: str) -> None:
        """No snapshot can hold the state, for the reason ``fault``; it is empty once a snapshot has succeeded again."""
        ...

    def called_by(self, caller: Server) -> None:
        """A peer has sent a Raft request while this server has a debt, or is a lone founder; its id may be empty."""
        ...

    def vet_leader(self, leader: Server, proceed: Callable[[], None]) -> None:
        """A leader's snapshot is about to replace the state.  The owner calls ``proceed()``, or stops the backend."""
        ...

    def contradicted(self, difference: str) -> None:
        """A leader lacks an entry that this server has applied, as ``difference`` says; the owner stops the backend."""
        ...

    def stopped(self, error: Exception) -> None:
        """The backend has stopped: StoppedError if it was asked to, otherwise the cause.  Called once."""
        ...


class LocalReplica(Protocol):
    """This server's copy of the log and the state machine, as the node uses it."""

    # --- proposals -------------------------------------------------------------------------

    def propose(self, data: bytes, done: Done, extensions: bytes = b"") -> None:
        """Replicate a command; done with its index and result when this server has applied it.

        Commands are applied in the order of the calls, except those that fail.  A leader that is replaced reports
        UnknownOutcomeError for the commands that it had begun.
        """
        ...

    def barrier(self, done: Done) -> None:
        """Append an entry without effect; done when this server has applied it and all earlier entries."""
        ...

    def change_membership(self, change: ChangeMembership, done: Done) -> None:
        """Change one server of the configuration; done when the change is committed."""
        ...

    def transfer_leadership(self, target: ServerId | None, done: Done) -> None:
        """Hand leadership to a voter (None: the backend chooses); done when this server is no longer the leader."""
        ...

    # --- reads -----------------------------------------------------------------------------

    def read_index(self, done: Done) -> None:
        """Leader only: done with the read index.  A read is linearizable once this index has been applied.

        A quorum of voters has confirmed the leadership after the call.
        """
        ...

    def wait_applied(self, index: Index, done: Done) -> None:
        """Done with the applied index when it has reached ``index`` and the state machine can be read."""
        ...

    def wait_beyond(self, index: Index, done: Done) -> None:
        """Done with the applied index when it is above ``index``.

        Unlike :meth:`wait_applied`, it is for entries that may never come, and costs nothing meanwhile.  It may
        overlook entries that are not commands.
        """
        ...

    def examine[T](self, query: Callable[[], T], done: Settle[tuple[Index, T]]) -> None:
        """Run ``query()``, a long read of the state machine; done with the applied index and the result.

        BusyError while a snapshot replaces the state.
        """
        ...

    # --- the rest --------------------------------------------------------------------------

    def snapshot(self, done: Done) -> None:
        """Take a snapshot; done with its index when it is durable.

        NothingNewError if a durable snapshot covers all entries, and UnstorableStateError if none can hold the state.
        """
        ...

    @property
    def soft_state(self) -> SoftState:
        """The role, the term and the leader that this server knows."""
        ...

    @property
    def applied(self) -> Index:
        """Index of the newest entry that the state machine has passed."""
        ...

    @property
    def machine_is_readable(self) -> bool:
        """False between two steps of a long command, and while ``snapshot`` or ``restore`` runs."""
        ...


class Backend(Protocol):
    """Runs one server: its log, its state machine and the connections to its peers."""

    @property
    def replica(self) -> LocalReplica:
        """Takes proposals and reads; available after :meth:`open`."""
        ...

    async def open(self) -> None:
        """Lock the data directory, restore the state and join the cluster.

        Raises StorageError if the directory cannot be used, and OSError if the address cannot; both leave nothing open.
        """
        ...

    @property
    def has_founded(self) -> bool:
        """Whether this node has founded a cluster that has no command yet; known before the backend ever leads."""
        ...

    @property
    def debt(self) -> Position:
        """What the server owes after a start with an empty directory; see ``raft/debt.py``."""
        ...

    def owe(self, debt: Position, term: Term) -> None:
        """Record the debt that was unknown, and count the vote in ``term`` as spent; or lower a known debt."""
        ...

    def refuse_callers(self, addresses: frozenset[str]) -> None:
        """Fail the Raft requests from exactly these addresses, also held ones, and report them with ``called_by``."""
        ...

    @property
    def cluster_id(self) -> str:
        """The identity of the cluster as the data directory has it, or ``""``."""
        ...

    def keep_cluster_id(self, cluster_id: str, predecessors: tuple[str, ...]) -> None:
        """Write it there, with the identities from before the cluster's recoveries; blocks, and raises OSError."""
        ...

    @property
    def service_address(self) -> str:
        """Where the node's gRPC server must listen.  Clients use the node's address in any case."""
        ...

    def add_to(self, server: Any) -> None:
        """Add the Raft transport to the node's gRPC server, if the backend uses it."""
        ...

    async def finish_repairs(self) -> None:
        """Before :meth:`stop`: repair lost files for the last time, unless the whole directory is deleted."""
        ...

    def stop(self, error: Exception) -> None:
        """Stop, and fail everything that waits."""
        ...

    async def close(self) -> None:
        """After :meth:`stop`: release all resources, the data directory last."""
        ...

    def status(self, done: Settle[EngineStatus]) -> None:
        """The status of this server; after a stop, the last one."""
        ...
