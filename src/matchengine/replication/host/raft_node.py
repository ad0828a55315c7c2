"""A node: a backend, a state machine and the gRPC services, on asyncio."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import sys
import threading
import time
from collections.abc import Awaitable, Callable, Coroutine, Sequence
from typing import Any, Protocol, TypeAlias, TypeVar

import grpc

from matchengine.compat import OldRaftNodeMembers
from matchengine.errors import (
    BusyError,
    MachineError,
    MatchEngineError,
    NotLeaderError,
    RefusedError,
    StoppedError,
    text_of,
)
from matchengine.replication.admission.connections import ConnectionLimits
from matchengine.replication.admission.expiring_calls import ExpiringCalls
from matchengine.replication.admission.guard import Guard, caller, forwarded_caller
from matchengine.replication.admission.quotas import CallLimits, Pauses, SessionLimit, Turn
from matchengine.replication.admission.request_memory import NodeMemory
from matchengine.replication.auth.directory import TlsDirectory
from matchengine.replication.auth.identity import AccessRole, Identity
from matchengine.replication.backends.choose import make_backend, reserve_ports
from matchengine.replication.backends.cluster_identity import keep_identity
from matchengine.replication.config import NodeConfig
from matchengine.replication.contracts.backend import Done, EngineStatus, Failure, LocalReplica, Outcome, Settle
from matchengine.replication.contracts.state_machine import StateMachine, require_machine
from matchengine.replication.host.clock_watch import ClockWatch
from matchengine.replication.host.feature_levels import FeatureLevels
from matchengine.replication.host.futures import settler
from matchengine.replication.host.grouped_proposals import GroupedProposals
from matchengine.replication.host.grpc_log import quiet_grpc
from matchengine.replication.host.loop_scheduler import LoopScheduler
from matchengine.replication.host.measurements import MeasuredMachine, Measurements, Metric, ReadMetric
from matchengine.replication.host.peer_calls import LeaderReader
from matchengine.replication.ingress import linearizable_read
from matchengine.replication.ingress.command_gatherer import CommandGatherer
from matchengine.replication.raft.proposals import ChangeMembership
from matchengine.replication.raft.ready import SoftState
from matchengine.replication.raft.types import Configuration, Index, Role, ServerId, Term
from matchengine.replication.sessions import SessionCommand, SessionMachine
from matchengine.replication.transport.cluster_calls import OtherClusters
from matchengine.replication.transport.grpc_endpoints import add_port, make_server, services_of
from matchengine.util.bind_errors import bind_failure
from matchengine.util.shielding import shield, shield_opening

logger = logging.getLogger(__name__)

T = TypeVar("T")

_STANDING = {True: "leads", False: "no longer leads"}

#: Adds servicers to the server and returns their full names, for health and reflection.
AddServices: TypeAlias = Callable[["RaftNode", grpc.aio.Server], Sequence[str]]

#: After this time a thread can get the interpreter lock from another one, in seconds.  The default of 5 ms would delay
#: each completed disk write of a busy node.
_SWITCH_INTERVAL_S = 0.0005

#: How long the services answer after Raft has ended, in seconds.  If the server stopped at once, gRPC would end new
#: calls with CANCELLED, after which clients do not try another node.
_FAREWELL_S = 0.1


class Endpoint(Protocol):
    """What a service listens on beside the gRPC server."""

    async def start(self) -> None:
        """Listen; raises OSError, whose text names the address, the reason and the remedy."""
        ...

    async def stop(self) -> None:
        """End all connections; Raft has ended before."""
        ...


class RaftNode(OldRaftNodeMembers):
    """One server of a cluster that replicates ``machine``.

    All methods belong to the event loop that called :meth:`start`.  A fatal error (a failing
    disk, an exception from the state machine) stops the node; :meth:`wait_stopped` raises it.
    """

    def __init__(self, config: NodeConfig, machine: StateMachine, services: Sequence[AddServices] = ()) -> None:
        require_machine(machine)
        self.config = config
        self.machine = machine
        self._services = services
        #: None without a metrics port.
        self.measurements = Measurements() if config.metrics else None
        self.metrics: list[Metric] = []
        if self.measurements is not None and isinstance(machine, SessionMachine):
            machine = MeasuredMachine(machine, self.measurements)
        #: The node's certificate, and whom it trusts; None without TLS.
        self.tls = _open_tls(config)
        #: Compares the node's clock with those of the voters.
        self.clock = ClockWatch(self)
        self._backend = make_backend(config, machine, self, self.tls)
        #: What the cluster's members can execute; see ``docs/levels.md``.
        self.feature_levels = FeatureLevels(self, lambda: self._backend.has_founded, config.feature_level)
        scheduler = LoopScheduler()
        #: Proposes commands of client sessions with a callback for each; see :meth:`propose_command`.
        self.commands = CommandGatherer(self._propose, lambda: self.feature_levels.library_level, scheduler)
        self._proposals = GroupedProposals(self._propose, scheduler)
        #: Limits of clients that hold for gRPC and for other endpoints together.
        self.session_limit = SessionLimit(config.client_sessions, self.read_index)
        self.request_memory = NodeMemory(config.request_memory * 2**20)
        self.connection_limits = ConnectionLimits(
            config.connections, config.memory * 2**20, has_certificates=bool(self.tls)
        )
        self._pauses = Pauses()
        self._copying = asyncio.Lock()
        #: Counted apart: after a long snapshot, an operator's next call is often a backup.
        self._snapshots = Pauses()
        self._watchers: list[Callable[[bool], None]] = [self.clock.leadership_changed]
        self._companions: set[asyncio.Task[None]] = set()
        self._endpoints: list[Endpoint] = []
        self._leading = False
        self._told_leader: tuple[Term, ServerId] = (0, "")
        self._was_started = False
        self._running = False
        self._stopping = False
        self._failure: Exception | None = None
        self._shut = asyncio.Event()
        self._stopped = asyncio.Event()

    # --- life ------------------------------------------------------------------------------

    async def start(self) -> None:
        """Bind the ports, open the data directory, and take part in the cluster.

        Raises StorageError (directory unusable), OSError (address unusable), or what stopped the node meanwhile.
        A node starts once: StoppedError for the second time.
        """
        if self._was_started:
            raise StoppedError(
                f"node {self.config.id} was started before, and a node starts only once; "
                "make a new one with the same settings"
            )
        self._was_started = True
        sys.setswitchinterval(_SWITCH_INTERVAL_S)
        quiet_grpc()
        self._loop = asyncio.get_running_loop()
        self._reader = LeaderReader(self.config.timing.election_timeout_ms / 1000, self.tls)
        # Before anything is written: a cluster that is founded or recovered with a foreign address would keep it.
        with await shield_opening(asyncio.to_thread(reserve_ports, self.config)):
            await self._backend.open()
        if isinstance(self.machine, SessionMachine):
            self.run_until_stopped(keep_identity(self.machine, self._backend))
        self._running = True
        try:
            await self._serve()
        except BaseException:
            await self.stop()
            if self._failure is not None:
                raise self._failure from None
            raise
        if self._failure is not None:
            self._give_up()
            await self.wait_stopped()
        self.run_until_stopped(self.clock.keep_comparing())
        self.run_until_stopped(self.clock.settle_doubts())
        hint = membership_hint(self.config, (await self.status()).configuration)
        if hint:
            logger.warning("node %(node)s %(hint)s", {"node": self.config.id, "hint": hint})

    async def _serve(self) -> None:
        # Behind HashiCorp's process, which ends TLS, the server has a private socket.
        is_forwarded = self._backend.service_address.startswith("unix:")
        identify = None if self.tls is None else forwarded_caller if is_forwarded else caller
        config = self.config
        # That process has one connection for all of its clients.
        self._server = make_server() if is_forwarded else make_server(config.client_open_calls, has_tls=bool(self.tls))
        limits = CallLimits(
            config.client_calls, config.client_open_calls, config.client_memory * 2**20, self.request_memory
        )
        observe = None if self.measurements is None else self.measurements.calls.observe
        self._server.add_generic_rpc_handlers((OtherClusters(config.id, lambda: self.cluster_id),))
        expiring = None if self.tls is None else ExpiringCalls(self.tls, is_forwarded=is_forwarded)
        if expiring is not None:
            self.run_until_stopped(expiring.watch())
        services = services_of(self._server, Guard(identify, limits, self.connection_limits.calls, observe, expiring))
        self._backend.add_to(services)
        for add in self._services:
            add(self, services)
        address = self._backend.service_address
        await self._bind(address, None if is_forwarded else self.tls)
        for endpoint in self._endpoints:
            await endpoint.start()
        self.run_until_stopped(self.connection_limits.enforce(address))
        # gRPC logs an error if its start is cancelled, as by a SIGTERM; the start is quick.
        await asyncio.shield(self._server.start())

    async def _bind(self, address: str, tls: TlsDirectory | None) -> None:
        field = "listen" if self.config.listen else "address"
        try:
            add_port(self._server, address, tls)
        except RuntimeError as error:
            raise OSError(await asyncio.to_thread(bind_failure, field, address)) from error

    async def stop(self) -> None:
        """Hand leadership over if possible, then stop; does nothing if the node does not run."""
        if self._running:
            self._begin_to_stop(0)
            await asyncio.shield(self._closing)

    async def shutdown(self, linger_s: float) -> None:
        """Like :meth:`stop`, but the services run for another ``linger_s``; returns when Raft has ended."""
        self._begin_to_stop(linger_s)
        await self._shut.wait()

    def _begin_to_stop(self, linger_s: float) -> None:
        if not self._stopping:
            self._stopping = True
            self._closing = self._loop.create_task(self._leave(linger_s))

    async def _leave(self, linger_s: float) -> None:
        if self.is_leader:
            with contextlib.suppress(MatchEngineError, TimeoutError):
                timeout = 2 * self.config.timing.election_timeout_ms / 1000
                await asyncio.wait_for(self.transfer_leadership(), timeout)
        await self._shut_down(linger_s)

    async def wait_stopped(self) -> None:
        """Return when the node has stopped; raises the error that stopped it, if one did."""
        await self._stopped.wait()
        if self._failure is not None:
            raise self._failure

    async def _shut_down(self, linger_s: float = 0) -> None:
        self._end_companions()
        self._backend.stop(StoppedError("the node was asked to stop"))
        self._loop.call_soon(self._set_leading, False)  # an error in a watcher must not prevent the stop
        self._shut.set()
        await asyncio.sleep(max(linger_s, _FAREWELL_S))
        for endpoint in self._endpoints:
            await self._release(endpoint.stop())
        await self._release(self._server.stop(grace=0.5))
        await self._release(self._reader.close())
        await self._release(self._backend.close())
        self._end_companions()  # those of a start that was still in progress
        self._stopped.set()

    def _end_companions(self) -> None:
        for task in self._companions:
            task.cancel()

    async def _release(self, closing: Awaitable[None]) -> None:
        """Wait for ``closing``; an error must not keep the rest open, nor the process running."""
        try:
            await closing
        except Exception as error:
            logger.exception("node %(node)s could not close everything", {"node": self.config.id})
            self._failure = self._failure or error

    # --- what the backend tells -------------------------------------------------------------

    def now_ns(self) -> int:
        """See :class:`matchengine.replication.contracts.backend.Listener`."""
        return self.clock.stamp_ns()

    def stopped(self, error: Exception) -> None:
        """See :class:`matchengine.replication.contracts.backend.Listener`."""
        if isinstance(error, StoppedError):
            return  # the node was asked to stop
        # The log shows where a program failed.  For a failure of the environment, the text is enough.
        is_fault = isinstance(error, MachineError) or not isinstance(error, MatchEngineError)
        fields = {"node": self.config.id, "error": text_of(error)}
        logger.critical("node %(node)s stops: %(error)s", fields, exc_info=error if is_fault else None)
        self._failure = error
        if self._running:
            self._give_up()

    def _give_up(self) -> None:
        """Stop without handing leadership over, because the backend has stopped."""
        if not self._stopping:
            self._stopping = True
            self._closing = self._loop.create_task(self._shut_down())

    def soft_state_changed(self, state: SoftState) -> None:
        """See :class:`matchengine.replication.contracts.backend.Listener`."""
        if self.measurements is not None:
            self.measurements.note(state)
        leading = state.role is Role.LEADER
        if leading is not self._leading:
            text = f"node %(node)s {_STANDING[leading]} in term %(term)d{': %(reason)s' if state.reason else ''}"
            logger.info(text, {"node": self.config.id, "term": state.term, "reason": state.reason})
            self._set_leading(leading)
        if not leading:
            self._tell_leader(state)

    def _tell_leader(self, state: SoftState) -> None:
        """Log the leader that this node follows, once for each leader and term."""
        known = (state.term, state.leader_id)
        if state.leader_id and known != self._told_leader:
            self._told_leader = known
            where = {"leader": state.leader_id, "address": state.leader_address, "term": state.term}
            text = "node %(node)s follows %(leader)s at %(address)s in term %(term)d"
            logger.info(text, {"node": self.config.id, **where})

    def _set_leading(self, leading: bool) -> None:
        if leading is not self._leading:
            self._leading = leading
            if leading:
                self.feature_levels.begin()  # before any watcher: it is the first command
            for watcher in self._watchers:
                watcher(leading)

    # --- the user's side -------------------------------------------------------------------

    def propose(self, data: bytes, extensions: bytes = b"") -> asyncio.Future[Outcome]:
        """Replicate one command (at most ``MAX_ENTRY_BYTES``); the future gets its index and result.

        ``extensions`` travel with the entry and mean nothing to this library, as in HashiCorp's Raft.
        The future raises NotLeaderError, BusyError, RefusedError or StoppedError if the command was not executed, and
        UnknownOutcomeError if it may still take effect.

        The call itself raises RefusedError for a machine with sessions, such as that of a :class:`matchengine.Node`.
        """
        if isinstance(self.machine, SessionMachine):
            raise RefusedError(
                f"propose: node {self.config.id} executes commands in client sessions only; "
                "send the command through Node.client() or a matchengine.Client"
            )
        self._require_start()
        future: asyncio.Future[Outcome] = self._loop.create_future()
        self._proposals.propose(data, settler(future), extensions)
        return future

    def propose_envelope(self, envelope: bytes, extensions: bytes = b"") -> asyncio.Future[Outcome]:
        """Replicate an entry of :mod:`matchengine.replication.sessions.envelopes`; for the library's own services.

        The result is the session table's answer, whose status the caller checks.  The future raises as that of
        :meth:`propose`.
        """
        self._send_waiting()
        future: asyncio.Future[Outcome] = self._loop.create_future()
        self._propose(envelope, settler(future), extensions)
        return future

    def _send_waiting(self) -> None:
        """What is asked of the backend next must not overtake the commands that wait."""
        self.commands.send_waiting()
        self._proposals.send_waiting()

    def _propose(self, data: bytes, done: Done, extensions: bytes = b"") -> None:
        if self.measurements is not None:
            done = self.measurements.proposal(done)
        if not self._leading and self.feature_levels.must_begin:
            done(Failure(NotLeaderError()))  # the backend may lead already, before this node was told
        else:
            self._with_stamp(lambda: self._backend.replica.propose(data, done, extensions), done)

    def _with_stamp(self, propose: Callable[[], None], done: Done) -> None:
        """Call ``propose()`` as soon as this node's clock may stamp its entry."""
        if not self.clock.must_wait or self._shut.is_set():
            propose()  # a backend that has stopped says so
        elif self._leading:
            self.clock.hold(propose, done)
        else:
            done(Failure(NotLeaderError(self.leader_id, self.leader_address)))

    def propose_command(self, command: SessionCommand) -> asyncio.Future[Outcome]:
        """Replicate one command of a client session; the future gets its own answer, or an error as in :meth:`propose`.

        Small commands of many sessions may share an entry.  Those of one session keep the order of the calls, and no
        entry that :meth:`propose_envelope` or :meth:`barrier` appends later overtakes them.
        """
        future: asyncio.Future[Outcome] = self._loop.create_future()
        self.commands.propose(command, settler(future))
        return future

    async def barrier(self) -> Index:
        """Wait until everything proposed before has been applied here; returns the index."""
        self._send_waiting()
        return await self._index(lambda done: self._with_stamp(lambda: self._replica.barrier(done), done))

    async def change_membership(self, change: ChangeMembership) -> Index:
        """Add, demote or remove one server; returns the index of the new configuration.

        RefusedError when a server to be added says that it is too old for the cluster's feature level.
        """
        self._send_waiting()
        return await self.feature_levels.change_membership(
            change, lambda: self._asked(lambda done: self._backend.replica.change_membership(change, done))
        )

    async def transfer_leadership(self, target: str | None = None) -> None:
        """Hand leadership to ``target``, or to the voter that is furthest ahead."""
        self._send_waiting()
        await self._index(lambda done: self._backend.replica.transfer_leadership(target, done))

    async def confirm_read_index(self) -> Index:
        """Leader only: an index from which reads are linearizable, confirmed by a quorum."""
        return await self._index(self._replica.read_index)

    async def read_index(self) -> Index:
        """Wait until a read of :attr:`machine` is linearizable; returns the applied index.

        Read the machine before the next ``await``.  Raises NotLeaderError without a leader.
        """
        return await linearizable_read.read_index(self)

    async def ask_read_index(self, leader_address: str) -> Index:
        """See :class:`matchengine.replication.ingress.contracts.ReadSource`."""
        return await self._reader.read_index(leader_address)

    async def wait_applied(self, index: Index) -> Index:
        """Wait until this node has applied ``index`` and :attr:`machine` may be read; returns the applied index."""
        return await linearizable_read.wait_readable(self, index)

    async def reach(self, index: Index) -> None:
        """See :class:`matchengine.replication.ingress.contracts.ReadSource`."""
        await self._index(lambda done: self._backend.replica.wait_applied(index, done))

    async def snapshot(self) -> Index:
        """Take a snapshot now; returns its index.  NothingNewError when nothing was applied since the last."""
        async with self._snapshots.turn() as turn:
            began = time.monotonic()
            try:
                return (await shield(self._asked(self._replica.snapshot))).index
            finally:
                turn.spend_on_snapshot(time.monotonic() - began)

    async def examine(self, look: Callable[[], T]) -> tuple[Index, T]:
        """The applied index, and ``look()`` of :attr:`machine` at that index.

        For what takes long: it runs on a thread, and entries wait meanwhile.  Raises BusyError while the machine
        is being replaced by a snapshot, and for a client that has done so too much.
        """
        async with self._pauses.turn() as turn:
            return await self._examine(look, turn)

    async def examine_copy(self, copy: Callable[[], Callable[[], T]]) -> tuple[Index, T]:
        """As :meth:`examine`, but entries wait only for ``copy()``; the function that it returns runs beside them."""
        # One copy at a time, because each is as large as the state.
        async with self._pauses.turn() as turn, self._copying:
            index, look = await self._examine(copy, turn, is_copy=True)
            return index, await shield(asyncio.to_thread(turn.timed(look)))

    async def _examine(self, look: Callable[[], T], turn: Turn, *, is_copy: bool = False) -> tuple[Index, T]:
        given_up = threading.Event()

        def look_if_wanted() -> T:
            if given_up.is_set():
                raise BusyError("the caller has given up")
            return look()

        timed = turn.timed(look_if_wanted, is_copy=is_copy)
        asked: asyncio.Future[tuple[Index, T]] = self._asked(lambda done: self._backend.replica.examine(timed, done))
        # Until it ends, the client has its turn: otherwise short deadlines would get around the limit.
        return await shield(asked, given_up.set)

    async def status(self) -> EngineStatus:
        """The current status of this node."""
        return await self._ask(self._backend.status)

    async def _index(self, ask: Callable[[Done], None]) -> Index:
        return (await self._ask(ask)).index

    async def _ask(self, ask: Callable[[Settle[T]], None]) -> T:
        return await self._asked(ask)

    def _asked(self, ask: Callable[[Settle[T]], None]) -> asyncio.Future[T]:
        self._require_start()
        future: asyncio.Future[T] = self._loop.create_future()
        ask(settler(future))
        return future

    @property
    def _replica(self) -> LocalReplica:
        """The backend's; StoppedError while it has none."""
        self._require_start()
        return self._backend.replica

    def _require_start(self) -> None:
        if not self._running:
            raise StoppedError(f"node {self.config.id} has not been started; await its start() first")

    def run_until_stopped(self, work: Coroutine[Any, Any, None]) -> None:
        """Run ``work`` beside the node, for a service; it is cancelled when the node stops."""
        task = self._loop.create_task(work)
        self._companions.add(task)
        task.add_done_callback(self._companions.discard)

    def add_endpoint(self, endpoint: Endpoint) -> None:
        """Listen on ``endpoint`` as well, from the node's start to its end; for services, before the start."""
        self._endpoints.append(endpoint)

    def add_metric(self, name: str, text: str, read: ReadMetric, label: str = "") -> None:
        """Show a number of a service in the node's metrics; see :class:`host.metrics.Metric`."""
        self.metrics.append(Metric(name, text, read, label))

    def on_leadership(self, callback: Callable[[bool], None]) -> None:
        """Call ``callback(leading)`` whenever this node starts or ceases to lead."""
        self._watchers.append(callback)

    @property
    def is_leader(self) -> bool:
        """Whether this node leads, as far as it knows."""
        return self._leading

    @property
    def is_stopping(self) -> bool:
        """Whether this node was asked to stop, or has failed."""
        return self._stopping

    @property
    def cluster_id(self) -> str:
        """The identity of the node's cluster; ``""`` below library level 4, and before the node has joined it."""
        return self.feature_levels.cluster_id or (self._backend.cluster_id if self._running else "")

    @property
    def term(self) -> Term:
        """The current term, as far as this node knows; 0 before the start."""
        return self._backend.replica.soft_state.term if self._running else 0

    @property
    def leader_id(self) -> str:
        """Id of the known leader, or ``""``."""
        return self._backend.replica.soft_state.leader_id if self._running else ""

    @property
    def leader_address(self) -> str:
        """Address of the known leader, or ``""``."""
        return self._backend.replica.soft_state.leader_address if self._running else ""

    @property
    def applied(self) -> Index:
        """Index of the newest entry that :attr:`machine` has passed."""
        return self._backend.replica.applied

    @property
    def machine_is_readable(self) -> bool:
        """False while a command is half executed, or a snapshot replaces the state."""
        return self._backend.replica.machine_is_readable


def _open_tls(config: NodeConfig) -> TlsDirectory | None:
    """The node's certificate; ValueError if it cannot be used, or is for somebody else."""
    if not config.tls:
        return None
    tls = TlsDirectory(config.tls)
    found = tls.current.identity
    if found != Identity(AccessRole.NODE, config.id):
        raise ValueError(
            f"tls: the certificate in {config.tls} is for {found}, not for node {config.id}; "
            f"`matchengine cert node {config.id}` makes one"
        )
    return tls


def membership_hint(config: NodeConfig, configuration: Configuration) -> str:
    """What keeps a node that has just started from taking part as its operator may expect; ``""`` if nothing does."""
    if not configuration.servers and config.members:
        return ""  # the backend has said which cluster it waits for
    if not configuration.servers:
        found = "start it with bootstrap or members, or add it to a cluster"
        return f"belongs to no cluster yet: {found} with `matchengine member add {config.id} {config.address}`"
    server = configuration.get(config.id)
    if server is None:
        return f"is not a member of the cluster in its log: {', '.join(each.id for each in configuration.servers)}"
    if server.address != config.address:
        change = f"`matchengine member add {config.id} {config.address}` tells the others"
        return f"announces {config.address}, but the others reach it at {server.address}: {change}"
    return ""
