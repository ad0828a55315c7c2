"""A backend in memory: the nodes of a cluster share one log and one machine, which has applied all of it."""

from collections.abc import Callable
from pathlib import Path
from types import SimpleNamespace
from typing import Any

from matchengine.errors import BusyError, NotLeaderError, RefusedError, StoppedError
from matchengine.replication.config import NodeConfig
from matchengine.replication.contracts.backend import Done, EngineStatus, Failure, Listener, Outcome, Settle
from matchengine.replication.contracts.state_machine import Interruptible, StateMachine, finish
from matchengine.replication.raft.proposals import ChangeMembership
from matchengine.replication.raft.ready import SoftState
from matchengine.replication.raft.types import NO_DEBT, Configuration, Entry, Role, Server
from matchengine.replication.replica.applied_terms import AppliedTerms
from matchengine.testing.simulated_files import SimulatedFileSystem
from matchengine.util.answers import from_chunks


class MemoryLog:
    """What has been committed, already applied to ``machine``."""

    def __init__(self, machine: StateMachine) -> None:
        self.machine = machine
        self.index = 0

    def apply(self, data: bytes) -> Outcome:
        self.index += 1
        entry = Entry(self.index, 1, data=data, appended_at=1_000_000 * self.index)
        if isinstance(self.machine, Interruptible):
            return Outcome(self.index, from_chunks(finish(self.machine.begin(entry))))
        (result,) = self.machine.apply([entry])
        return Outcome(self.index, result)


class MemoryBackend:
    """One server's part; see :class:`matchengine.replication.contracts.backend.Backend`.

    A backend that is not awake does nothing of what it is asked for before :meth:`wake`.
    """

    has_founded = False
    cluster_id = ""
    machine_is_readable = True
    debt = NO_DEBT
    applied_terms = AppliedTerms()

    def __init__(self, log: MemoryLog, config: NodeConfig, listener: Listener) -> None:
        self.log = log
        self.data_dir = SimpleNamespace(
            fs=SimulatedFileSystem(), path=Path("/"), is_deleted=False, is_lone_founder=False, predecessors=()
        )
        #: Executes a command, or raises why it is not known to be executed.
        self.execute: Callable[[bytes], Outcome] = log.apply
        self.service_address = config.address
        self.soft_state = SoftState(Role.FOLLOWER, 1, "", "")
        self._config = config
        self._listener = listener
        self._asked: list[Callable[[], None]] | None = None
        self._stopped: Exception | None = None

    # --- what tests do ---------------------------------------------------------------------

    def follow(self, leader: MemoryBackend | None) -> None:
        """``leader`` leads the cluster from now on; it may be this one."""
        role = Role.LEADER if leader is self else Role.FOLLOWER
        self.become(role, *(("", "") if leader is None else (leader._config.id, leader._config.address)))

    def become(self, role: Role, leader_id: str, leader_address: str) -> None:
        """Change role and known leader, in a new term."""
        self.soft_state = SoftState(role, self.soft_state.term + 1, leader_id, leader_address)
        self._listener.soft_state_changed(self.soft_state)

    def hang(self) -> None:
        """The process hangs."""
        self._asked = []

    def wake(self) -> None:
        """It goes on with everything that it was asked for."""
        asked, self._asked = self._asked or [], None
        for action in asked:
            action()

    # --- Backend ----------------------------------------------------------------------------

    @property
    def replica(self) -> MemoryBackend:
        return self

    async def open(self) -> None:
        pass

    def keep_cluster_id(self, cluster_id: str, predecessors: tuple[str, ...]) -> None:
        self.cluster_id = cluster_id

    def add_to(self, server: Any) -> None:
        pass

    async def finish_repairs(self) -> None:
        pass

    def stop(self, error: Exception) -> None:
        self._stopped = StoppedError(str(error))
        self.wake()

    async def close(self) -> None:
        pass

    def propose(self, data: bytes, done: Done, extensions: bytes = b"") -> None:
        self._answer(done, lambda: self.execute(data), of_leader=True)

    def barrier(self, done: Done) -> None:
        self._answer(done, lambda: Outcome(self.applied), of_leader=True)

    def change_membership(self, change: ChangeMembership, done: Done) -> None:
        self._answer(done, _refuse)

    def transfer_leadership(self, target: str | None, done: Done) -> None:
        self._answer(done, _refuse)

    def read_index(self, done: Done) -> None:
        self._answer(done, lambda: Outcome(self.applied), of_leader=True)

    def wait_applied(self, index: int, done: Done) -> None:
        self._answer(done, lambda: Outcome(self.applied))

    def examine(self, look: Callable[[], Any], done: Settle[tuple[int, Any]]) -> None:
        self._answer(done, lambda: (self.applied, look()) if self.machine_is_readable else _be_busy())

    def snapshot(self, done: Done) -> None:
        self._answer(done, _refuse)

    def status(self, done: Settle[EngineStatus]) -> None:
        if self._stopped is None:
            self._answer(done, self._status)
        else:
            done(self._status())

    @property
    def applied(self) -> int:
        return self.log.index

    def _answer(self, done: Settle[Any], work: Callable[[], Any], *, of_leader: bool = False) -> None:
        if self._asked is not None:
            self._asked.append(lambda: self._answer(done, work, of_leader=of_leader))
            return
        try:
            if self._stopped is not None:
                raise self._stopped
            if of_leader and self.soft_state.role is not Role.LEADER:
                raise NotLeaderError(self.soft_state.leader_id, self.soft_state.leader_address)
            result = work()
        except Exception as error:  # noqa: BLE001 - the caller gets it, whatever it is
            done(Failure(error))
        else:
            done(result)

    def _status(self) -> EngineStatus:
        state, config, index = self.soft_state, self._config, self.applied
        return EngineStatus(
            id=config.id,
            address=config.address,
            role=state.role,
            term=state.term,
            leader_id=state.leader_id,
            leader_address=state.leader_address,
            first_index=1,
            last_index=index,
            last_term=1,
            commit_index=index,
            applied_index=index,
            snapshot_index=0,
            snapshot_term=0,
            configuration=Configuration((Server(config.id, config.address),)),
            configuration_index=1,
            fsync_us=0.0,
            terms_seen=1,
            last_contact_ms=0,
            is_shut_down=self._stopped is not None,
        )


def _be_busy() -> Any:
    raise BusyError("the state machine is being replaced by a snapshot")


def _refuse() -> Any:
    raise RefusedError("there is one log for all")
