"""HashiCorp Raft as the backend of a node: Raft runs in a separate process, the state machine and the services here.

Rules of this file: committed entries arrive once each and without gaps; otherwise the node stops.
"""

import asyncio
import contextlib
import logging
import socket
from collections.abc import Callable, Iterable, Mapping
from functools import partial
from itertools import count
from pathlib import Path
from typing import Final

import grpc
import msgspec

from matchengine.errors import (
    BusyError,
    EngineError,
    MatchEngineError,
    RefusedError,
    StoppedError,
    UnknownOutcomeError,
    UnstorableStateError,
)
from matchengine.replication.auth.directory import TlsDirectory
from matchengine.replication.backends.founding import founding_state, must_found
from matchengine.replication.backends.hashicorp import bridge_frames as frames
from matchengine.replication.backends.hashicorp.bridge_control import (
    greet,
    role_of,
    status_of,
)
from matchengine.replication.backends.hashicorp.bridge_frames import (
    BridgeOperation,
    BridgeRequest,
    Code,
    FrameKind,
    Purpose,
    StateChange,
    StatusReport,
)
from matchengine.replication.backends.hashicorp.bridge_gate import GATE_FRAMES, BridgeGate
from matchengine.replication.backends.hashicorp.bridge_snapshots import (
    BridgeSnapshots,
    BrokenOffError,
    SnapshotConnection,
)
from matchengine.replication.backends.hashicorp.bridge_sockets import BridgeSockets
from matchengine.replication.backends.hashicorp.directory import complete, raft_path
from matchengine.replication.backends.hashicorp.own_files import OwnFiles
from matchengine.replication.backends.hashicorp.pending_proposals import PendingProposals
from matchengine.replication.backends.hashicorp.pending_requests import BarrierReads, PendingRequests
from matchengine.replication.backends.hashicorp.raft_files import RaftFiles
from matchengine.replication.backends.hashicorp.raft_link import RaftLink
from matchengine.replication.backends.hashicorp.raft_process import (
    check_port,
    command_line,
)
from matchengine.replication.backends.initial_state import prepare_replay
from matchengine.replication.backends.loss_watch import LossWatch
from matchengine.replication.backends.peers_recovery import recover_if_asked
from matchengine.replication.backends.start_checks import vet_start
from matchengine.replication.backends.stored_classes import require_fitting_classes
from matchengine.replication.backends.worker_thread import WorkerThread
from matchengine.replication.config import NodeConfig
from matchengine.replication.contracts.backend import (
    Done,
    EngineStatus,
    Failure,
    Listener,
    Outcome,
    Settle,
    refusal_error,
)
from matchengine.replication.contracts.keeper import keeper_of
from matchengine.replication.contracts.state_machine import StateMachine
from matchengine.replication.raft.proposals import ChangeMembership, RefusalReason
from matchengine.replication.raft.ready import SoftState
from matchengine.replication.raft.types import (
    Configuration,
    Entry,
    EntryType,
    Index,
    Position,
    Role,
    ServerId,
    SnapshotMeta,
    Term,
)
from matchengine.replication.replica.applied_terms import AppliedTerms
from matchengine.replication.replica.applier import Applier
from matchengine.replication.storage.applied_file import read_applied
from matchengine.replication.storage.data_dir import DataDir
from matchengine.util.answers import Answer
from matchengine.util.shielding import shield, shield_opening

logger = logging.getLogger(__name__)

#: The errors for the codes of the Raft process; all other codes are RefusedErrors.
_ERRORS: Final[Mapping[Code, type[MatchEngineError]]] = {
    Code.UNKNOWN: UnknownOutcomeError,
    Code.BUSY: BusyError,
    Code.STOPPED: StoppedError,
}


class HashicorpBackend:
    """See :class:`matchengine.replication.contracts.backend.Backend`."""

    def __init__(
        self, config: NodeConfig, machine: StateMachine, listener: Listener, tls: TlsDirectory | None = None
    ) -> None:
        self._config = config
        self._tls = tls
        self._machine = machine
        self._listener = listener
        self._link = RaftLink(self.stop, lambda: self._stopped)
        self._gate = BridgeGate(listener, self._link.send)
        #: The Raft process knows proposals and requests by numbers of one series.
        self._numbers = count(1)
        self._proposals = PendingProposals()
        self._requests = PendingRequests(self._numbers, self._link.send, lambda: self._stopped)
        self._reads = BarrierReads(self._requests, self._not_leader)
        self._is_awaiting = False
        self._soft_state = SoftState(Role.FOLLOWER, 0, "", "")
        self._terms_seen = 0
        self._last_status: EngineStatus | None = None
        self._next: Index = 1
        self._stopped: Exception | None = None
        self._kept = contextlib.ExitStack()
        #: See :class:`matchengine.replication.contracts.backend.Backend`.
        self.has_founded = False

    # --- life ------------------------------------------------------------------------------

    async def open(self) -> None:
        """Start the Raft process and wait until it has restored its snapshot."""
        self._loop = asyncio.get_running_loop()
        config = self._config
        files = await shield_opening(
            asyncio.to_thread(RaftFiles, Path(config.data_dir), config.id, config.engine_program)
        )
        self._data_dir = files.data_dir
        self._kept.callback(files.close)
        keeper = keeper_of(self._machine)
        self._kept.callback(keeper.close)
        try:
            members = await shield(asyncio.to_thread(files.members))
            await vet_start(files, members, self._machine, config, self._tls)
            path = str(self._data_dir.path)
            open_keeper = partial(keeper.open, is_exact=False, predecessors=self._data_dir.predecessors)
            await shield(asyncio.to_thread(open_keeper, path, config.id, lambda: self.cluster_id))
            await shield(asyncio.to_thread(require_fitting_classes, files, self._machine))
            await shield(asyncio.to_thread(prepare_replay, files, self._machine))
            await shield(asyncio.to_thread(recover_if_asked, files, config, self._machine))
            if await must_found(files, config, self._tls):
                await shield(asyncio.to_thread(check_port, config))  # the first entry has the address
                await shield(asyncio.to_thread(files.bootstrap, founding_state(config.founders)))
            self.applied_terms = AppliedTerms(await shield(asyncio.to_thread(read_applied, self._data_dir)))
            self._begin(files.binary)
        except BaseException:
            self._kept.close()
            raise
        try:
            await self._ready
            await asyncio.to_thread(complete, self._data_dir)
        except BaseException as error:
            self.stop(error if isinstance(error, Exception) else StoppedError("the start was cancelled"))
            await self.close()
            raise

    def _begin(self, binary: Path) -> None:
        """Start the Raft process; ``_kept`` gets everything that has to be released."""
        self._sockets = BridgeSockets(self._data_dir.path / "run", self._greet, lambda: self._stopped)
        self._kept.callback(self._sockets.close)
        worker = WorkerThread(self._loop)
        self._kept.callback(worker.close)
        self._snapshots = BridgeSnapshots(self._loop)
        self._kept.callback(self._snapshots.close)
        self._applier = self._make_applier(worker)
        self._ready: asyncio.Future[None] = self._loop.create_future()
        directory = self._sockets.directory.path
        command = command_line(
            binary,
            self._config,
            bridge=directory,
            data=raft_path(self._data_dir),
            applied=self.applied_terms.last,
        )
        self._link.start(command, self._data_dir.lock)
        own_files = OwnFiles(self._data_dir, directory / "bridge", self._sockets.repair_soon)
        self._loss_watch = LossWatch(self._config.id, self._data_dir, own_files)
        self._loss_watch.start()

    def _make_applier(self, worker: WorkerThread) -> Applier:
        return Applier(
            self._machine,
            None,
            worker=worker,
            snapshots=self._snapshots,
            policy=self._config.snapshots.staggered(self._config.id),
            on_applied=self._applied,
            on_snapshot=lambda _meta: None,
            on_error=self._link.failed,
            on_more=self._go_on_soon,
            on_due=self._ask_for_snapshot,
            on_captured=self._captured,
            on_snapshot_fault=self._listener.snapshot_fault_changed,
            may_snapshot=self._listener.may_snapshot,
            timer=self._listener.step_timer,
            terms=self.applied_terms,
        )

    @property
    def replica(self) -> HashicorpBackend:
        """The backend itself."""
        return self

    @property
    def data_dir(self) -> DataDir:
        """See :class:`matchengine.replication.backends.choose.NodeBackend`."""
        return self._data_dir

    @property
    def debt(self) -> Position:
        """See :class:`matchengine.replication.contracts.backend.Backend`."""
        return self._gate.debt

    def owe(self, debt: Position, term: Term) -> None:
        """Record or lower the debt; :attr:`debt` follows when the Raft process has stored it."""
        if self._stopped is None:
            self._gate.owe(debt, term)

    def refuse_callers(self, addresses: frozenset[str]) -> None:
        """See :class:`matchengine.replication.contracts.backend.Backend`."""
        if self._stopped is None:
            self._gate.refuse_callers(addresses)

    @property
    def cluster_id(self) -> str:
        """See :class:`matchengine.replication.contracts.backend.Backend`."""
        return self._data_dir.cluster_id

    def keep_cluster_id(self, cluster_id: str, predecessors: tuple[str, ...]) -> None:
        """See :class:`matchengine.replication.contracts.backend.Backend`."""
        self._data_dir.keep_cluster_id(cluster_id, predecessors)

    @property
    def service_address(self) -> str:
        """A private socket: the Raft process listens at the node's address and forwards calls to the services."""
        return f"unix:{self._sockets.directory.socket_path('services')}"

    def add_to(self, server: grpc.aio.Server) -> None:
        """Do nothing: peers connect to the Raft process."""

    async def finish_repairs(self) -> None:
        """See :class:`matchengine.replication.contracts.backend.Backend`."""
        # First, because the last repair of the Raft process needs node.json, and its snapshot the bridge's socket.
        await self._loss_watch.close()
        if self._stopped is None:
            finished = asyncio.Event()
            self._requests.send(BridgeRequest(BridgeOperation.FINISH_REPAIRS), lambda _: finished.set())
            await finished.wait()

    def stop(self, error: Exception) -> None:
        """Shut Raft down; its process forwards calls to the services until :meth:`close`."""
        if self._stopped is not None:
            return
        self._stopped = error
        self._link.pulse.stop()
        if not self._ready.done():
            self._ready.set_exception(error)
        stopped = StoppedError(str(error))
        self._applier.stop(stopped)
        self._snapshots.give_up()
        self._proposals.give_up(UnknownOutcomeError(f"node stopped: {error}"))
        self._requests.give_up(stopped)
        self._requests.send(BridgeRequest(BridgeOperation.SHUTDOWN), lambda _: None)
        self._listener.stopped(error)

    async def close(self) -> None:
        """End the Raft process, then unlock the directory."""
        await self._loss_watch.close()
        await self._link.close()
        self._kept.close()

    # --- connections -----------------------------------------------------------------------

    async def _greet(self, connection: socket.socket) -> None:
        connection.setblocking(False)
        try:
            hello = await greet(connection, self._config.id)
            await self._welcome(hello, connection)
        except (EngineError, OSError) as error:
            connection.close()
            self._link.refused(error)

    async def _welcome(self, hello: frames.Hello, connection: socket.socket) -> None:
        if hello.purpose is Purpose.CONTROL and not self._link.is_connected:
            await self._link.connect(connection, self._take)
            return
        connection.setblocking(True)
        if hello.purpose is Purpose.SNAPSHOT:
            self._snapshots.arrived(hello.id, SnapshotConnection(connection))
        elif hello.purpose is Purpose.RESTORE:
            self._restore(hello, SnapshotConnection(connection))
        else:
            raise EngineError("bridge: a second control connection")

    # --- frames ----------------------------------------------------------------------------

    def _take(self, kind: FrameKind, body: bytes) -> None:
        self._link.pulse.heard()
        if self._stopped is not None:
            if kind is FrameKind.FAILURE:
                logger.error("the HashiCorp Raft process: %(error)s", {"error": body.decode(errors="replace")})
            return
        if kind is FrameKind.ENTRIES:
            self._take_entries(frames.decode_entries(body))
        elif kind is FrameKind.OUTCOME:
            self._take_outcome(frames.decode_outcome(body))
        elif kind is FrameKind.STATE:
            self._take_state(frames.decode_json(body, StateChange))
        elif kind is FrameKind.CAPTURE:
            self._capture(frames.decode_number(body))
        elif kind is FrameKind.RELEASE:
            self._snapshots.released(frames.decode_number(body))
        elif kind is FrameKind.PING:
            self._link.send(frames.frame(FrameKind.PONG, body))
        elif kind in GATE_FRAMES:
            self._gate.take(kind, body)
        elif kind is FrameKind.READY:
            self.has_founded = bool(self._config.founders) and body == b"\1"
            self._ready.set_result(None)
        elif kind is FrameKind.FAILURE:
            self._link.last_words = body.decode(errors="replace")
        else:
            raise EngineError(f"bridge: unexpected frame of kind {kind.name}")

    def _take_entries(self, entries: tuple[Entry, ...]) -> None:
        for entry in entries:
            if entry.index != self._next:
                what = "skipped" if entry.index > self._next else "applied twice"
                raise EngineError(f"bridge: expected entry {self._next}, got {entry.index}; an entry would be {what}")
            self._next += 1
        self.has_founded = self.has_founded and all(entry.type is not EntryType.COMMAND for entry in entries)
        self._applier.apply(entries)

    def _take_state(self, standing: StateChange) -> None:
        self.has_founded &= standing.is_new
        if standing.term != self._soft_state.term:
            self._terms_seen += 1
        self._soft_state = SoftState(role_of(standing), standing.term, standing.leader_id, standing.leader_address)
        self._listener.soft_state_changed(self._soft_state)

    def _take_outcome(self, outcome: frames.BridgeOutcome) -> None:
        error = None if outcome.code is Code.OK else self._error_of(outcome)
        if outcome.id in self._proposals:
            self._proposals.settle(outcome.id, outcome.index, error)
        else:
            self._requests.settle(outcome, error)

    def _error_of(self, outcome: frames.BridgeOutcome) -> MatchEngineError:
        if outcome.code is Code.NOT_LEADER:
            return self._not_leader()
        return _ERRORS.get(outcome.code, RefusedError)(outcome.more.decode(errors="replace"))

    def _not_leader(self) -> MatchEngineError:
        return refusal_error(RefusalReason.NOT_LEADER, leader=self._soft_state)

    # --- the state machine -----------------------------------------------------------------

    def _go_on_soon(self) -> None:
        self._loop.call_soon(self._go_on)

    def _go_on(self) -> None:
        try:
            self._applier.go_on()
        except Exception as error:  # noqa: BLE001 - entries may be applied in part, so the node has to stop
            self._link.failed(error)

    def _applied(self, entries: tuple[Entry, ...], results: Iterable[Answer], index: Index) -> None:
        self._proposals.keep(entries, results)
        if not entries:
            try:
                self._snapshots.restored()
            except BrokenOffError as error:
                self._link.failed(error)
        self._link.send(frames.frame(FrameKind.APPLIED, frames.U64.pack(index)))

    def _capture(self, number: int) -> None:
        def ended(outcome: Outcome | Failure) -> None:
            if isinstance(outcome, Failure) and isinstance(outcome.error, UnstorableStateError):
                self._snapshots.withdraw(number)

        self._snapshots.expect(number)
        self._applier.snapshotter.capture(ended)

    def _captured(self) -> None:
        # Not from the writing thread, which may be busy: the Raft process hands over no entry until it gets this.
        self._link.send(frames.frame(FrameKind.CAPTURED, frames.U64.pack(self._snapshots.captured())))

    def _restore(self, hello: frames.Hello, stream: SnapshotConnection) -> None:
        self._snapshots.give_up()  # the worker has to be free for the restore
        self._snapshots.restore_from(stream)
        self._next = hello.index + 1
        self._applier.restore(SnapshotMeta(hello.index, hello.term, Configuration(), size=hello.size))

    def _ask_for_snapshot(self) -> None:
        def taken(outcome: frames.BridgeOutcome | Failure) -> None:
            is_explained = self._stopped is not None or bool(self._applier.snapshotter.fault)
            if isinstance(outcome, Failure) and not is_explained:
                logger.warning("the snapshot failed: %(error)s", {"error": outcome.error})

        # Beyond the limit for pending requests: the applier asks only once for each snapshot that is due.
        self._requests.send(BridgeRequest(BridgeOperation.SNAPSHOT), taken)

    # --- proposals -------------------------------------------------------------------------

    def propose(self, data: bytes, done: Done, extensions: bytes = b"") -> None:
        """Replicate a command."""
        size = len(data) + len(extensions)
        refusal = StoppedError(str(self._stopped)) if self._stopped is not None else self._proposals.refusal(size)
        if refusal is not None:
            done(Failure(refusal))
            return
        number = next(self._numbers)
        self._proposals.begin(number, size, self._soft_state.term, done)
        self._link.send(frames.encode_proposal(number, self._listener.now_ns(), data, extensions))

    def barrier(self, done: Done) -> None:
        """Append a barrier after all earlier proposals."""
        self._requests.ask_index(BridgeRequest(BridgeOperation.BARRIER), done, lasting=True)

    def change_membership(self, change: ChangeMembership, done: Done) -> None:
        """Change one server; done when this node has applied the change."""
        request = BridgeRequest(
            BridgeOperation.CHANGE, change.kind.name, change.server_id, change.address, change.prev_index
        )
        self._requests.ask_index(request, done, lasting=True)

    def transfer_leadership(self, target: ServerId | None, done: Done) -> None:
        """Hand leadership over."""
        self._requests.ask_index(BridgeRequest(BridgeOperation.TRANSFER, server=target or ""), done, lasting=True)

    def read_index(self, done: Done) -> None:
        """Confirm the leadership with a barrier; see :class:`BarrierReads`."""
        self._reads.add(done)

    def wait_applied(self, index: Index, done: Done) -> None:
        """Done once the state machine has passed ``index``."""
        if self._stopped is not None:
            done(Failure(StoppedError(str(self._stopped))))
            return
        self._applier.wait_applied(index, done)
        if index >= self._next and not self._is_awaiting:
            self._await_index(index)

    def _await_index(self, index: Index) -> None:
        """Ask Raft, once for all waiting reads: it sends no frame for a no-op or a barrier that it has applied."""

        def reached(outcome: frames.BridgeOutcome | Failure) -> None:
            self._is_awaiting = False
            furthest = self._applier.awaited
            # Entries that have arrived are applied without asking.
            if furthest >= self._next and not isinstance(outcome, Failure):
                self._await_index(furthest)

        self._is_awaiting = True
        self._requests.send(BridgeRequest(BridgeOperation.AWAIT, index=index), reached)

    def wait_beyond(self, index: Index, done: Done) -> None:
        """See :class:`matchengine.replication.contracts.backend.LocalReplica`."""
        if self._stopped is not None:
            done(Failure(StoppedError(str(self._stopped))))
        else:
            self._applier.wait_beyond(index, done)

    def examine[T](self, query: Callable[[], T], done: Settle[tuple[Index, T]]) -> None:
        """Run ``query()`` on the worker, after everything that Raft has applied."""

        def settled(outcome: frames.BridgeOutcome | Failure) -> None:
            if isinstance(outcome, Failure):
                done(outcome)
            else:
                self._applier.examine(query, done)

        self._requests.ask(BridgeRequest(BridgeOperation.AWAIT), settled)

    def snapshot(self, done: Done) -> None:
        """See :class:`matchengine.replication.contracts.backend.LocalReplica`."""
        if self._applier.snapshotter.reuse(done):
            return

        def ended(outcome: Outcome | Failure) -> None:
            # Raft knows only that the connection for the snapshot was closed.
            is_refused = isinstance(outcome, Failure) and type(outcome.error) is RefusedError
            fault = self._applier.snapshotter.fault
            done(Failure(UnstorableStateError(fault)) if is_refused and fault else outcome)

        self._requests.ask_index(BridgeRequest(BridgeOperation.SNAPSHOT), ended)

    # --- status ----------------------------------------------------------------------------

    @property
    def soft_state(self) -> SoftState:
        """The last state that the Raft process has reported."""
        return self._soft_state

    @property
    def applied(self) -> Index:
        """Index of the newest entry that the state machine has passed."""
        return self._applier.applied

    @property
    def machine_is_readable(self) -> bool:
        """False while a command is half executed, or a snapshot replaces the state."""
        return self._applier.is_readable

    def status(self, done: Settle[EngineStatus]) -> None:
        """Ask the Raft process; after a stop, return its last answer."""

        def on_outcome(outcome: frames.BridgeOutcome | Failure) -> None:
            if not isinstance(outcome, Failure):
                self._last_status = self._status_of(frames.decode_json(outcome.more, StatusReport))
                done(self._last_status)
            else:
                done(outcome if self._stopped is None else self._status_after_stop())

        self._requests.ask(BridgeRequest(BridgeOperation.STATUS), on_outcome)

    def _status_of(self, report: StatusReport) -> EngineStatus:
        status = status_of(self._config, report, applied_index=self._applier.applied, terms_seen=self._terms_seen)
        log_fault = self._loss_watch.fault or report.log_fault
        return msgspec.structs.replace(status, snapshot_fault=self._applier.snapshotter.fault, log_fault=log_fault)

    def _status_after_stop(self) -> EngineStatus:
        last = self._last_status or self._status_of(
            StatusReport("Follower", self._soft_state.term, "", "", 0, 0, 0, 0, 0, 0, None, 0, 0.0, None)
        )
        return msgspec.structs.replace(last, role=Role.FOLLOWER, applied_index=self._applier.applied, is_shut_down=True)
