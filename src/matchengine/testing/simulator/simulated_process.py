"""One process of a node on a simulated machine: storage, replica, and the services that clients reach.

Everything that happens to a process comes in through :meth:`SimulatedProcess.enter`, which knows whether the process
still runs, and stops it where a fault of the disk says so.
"""

from collections import deque
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any, Final, Protocol

import msgspec

from matchengine.errors import StoppedError, StorageError
from matchengine.replication.contracts.scheduler import Scheduler
from matchengine.replication.contracts.state_machine import StateMachine
from matchengine.replication.raft.debt import in_doubt
from matchengine.replication.raft.messages import Request, Response, StrangersNamed
from matchengine.replication.raft.ready import SoftState, Write
from matchengine.replication.raft.recall import PeerReport
from matchengine.replication.raft.settings import RaftConfig
from matchengine.replication.raft.types import Entry, HardState, Index, Restored, Role, Server, ServerId, Term
from matchengine.replication.replica.contracts import ReplyHandler
from matchengine.replication.replica.recall_loop import RecallLoop
from matchengine.replication.replica.replica import Replica
from matchengine.replication.sessions import SessionCommand, SessionMachine
from matchengine.replication.storage.storage import Storage, open_storage
from matchengine.replication.transport.wire import make_header
from matchengine.testing.simulated_files import PowerLoss, SimulatedFileSystem
from matchengine.testing.simulator.applied_hint import AppliedHint
from matchengine.testing.simulator.context import Context
from matchengine.testing.simulator.coroutines import Coroutines
from matchengine.testing.simulator.invariants import View
from matchengine.testing.simulator.simulated_disk import DiskQueue, SimulatedDisk, SimulatedWorker
from matchengine.testing.simulator.timeline import SECOND, SimulatedTimer
from matchengine.testing.simulator.witness import ExchangeWitness, ExecutionWitness, MachineListener, Witness
from matchengine.venue.exchange_machine import RecordedExchange
from matchengine.venue.journal_keeper import JournalKeeper

#: Small, so that the log has many segments and every one of its seams is passed often.
SEGMENT_BYTES: Final = 16 * 1024
# It is read with every tick, and an enum member is slower to look up than a global.
_LEADER: Final = Role.LEADER
#: One command in this many is executed in this number of steps.
_LONG_EVERY: Final = 5
_LONG_STEPS: Final = 4
#: About four times in this many calls to the disk, a probe checks what a power loss would leave.
_IMAGINED: Final = 400
#: A busy process takes a while to come to the work that it was woken for.
_LATE: Final = 0.1
LATE_TURN_US: Final = (20, 2_000)


class ProcessHost(Protocol):
    """The machine on which a process runs, as the process and those who watch it know it."""

    id: ServerId
    address: str
    disk: SimulatedDisk
    paused: bool
    #: When its last pause ended.
    resumed_at: int
    #: What reaches the process while it is paused.
    backlog: deque[tuple[Callable[..., None], tuple[Any, ...]]]
    is_damaged: bool
    damaged: str
    old_starts: int
    tick_us: int

    @property
    def is_troubled(self) -> bool:
        """Whether a fault of the disk keeps a process from starting for now."""
        ...

    def now_ns(self) -> int:
        """See :class:`matchengine.replication.replica.contracts.Clock`."""
        ...

    def fell(self) -> None:
        """The process has ended."""
        ...

    def stopped(self, process: SimulatedProcess, error: Exception) -> None:
        """The node has stopped itself."""
        ...


class ProcessNetwork(Protocol):
    """The network, as a process uses it."""

    def send(self, sender: SimulatedProcess, to: Server, request: Request, outcome: ReplyHandler) -> None:
        """Call a peer."""
        ...

    def ask_report(self, sender: SimulatedProcess, to: Server, done: Callable[[PeerReport | None], None]) -> None:
        """Ask a peer for its term, its last entry and its members."""
        ...

    def expire(self, sender: SimulatedProcess) -> None:
        """Calls whose time is up have failed."""
        ...


class ProcessServices(Protocol):
    """What a process offers to clients, as far as it drives them itself."""

    @property
    def commands_in_flight(self) -> int:
        """How many commands of clients have no outcome."""
        ...

    def tick(self) -> None:
        """A tick has passed."""
        ...

    def leadership_changed(self, *, leads: bool) -> None:
        """The node begins to lead, or has ceased to."""
        ...


class ProcessObserver(MachineListener["SimulatedProcess"], Protocol):
    """Hears what happens to processes."""

    def started(self, process: SimulatedProcess, restored: Restored) -> None:
        """``process`` has read ``restored`` from its disk."""
        ...

    def imagined(self, process: SimulatedProcess, files: SimulatedFileSystem, restored: Restored) -> None:
        """``process`` would find ``restored`` in ``files`` if the power went now."""
        ...

    def installing(self, process: SimulatedProcess, index: Index) -> None:
        """``process`` is about to make the snapshot of another node durable."""
        ...

    def refused(self, host: ProcessHost, error: StorageError) -> None:
        """The node does not start on what it finds, or would not if the power went now."""
        ...

    def ticked(self, process: SimulatedProcess) -> None:
        """A tick has passed for ``process``."""
        ...

    def check(self, process: SimulatedProcess) -> None:
        """Something has happened to ``process``."""
        ...

    def soft_state(self, process: SimulatedProcess, state: SoftState) -> None:
        """Role, term or leader of a process are new."""
        ...

    def submitted(self, process: SimulatedProcess, write: Write) -> None:
        """The core wants ``write`` done."""
        ...

    def written(self, process: SimulatedProcess, writes: list[Write]) -> None:
        """The storage says that ``writes`` are durable."""
        ...

    def executed(self, process: SimulatedProcess, entry: Entry, answer: bytes) -> None:
        """The machine inside the sessions has executed a command."""
        ...

    def asked(self, process: SimulatedProcess, command: SessionCommand) -> None:
        """A client wants ``process`` to replicate a command."""
        ...

    def proposed(self, process: SimulatedProcess, data: bytes) -> None:
        """``process`` proposes an entry with commands of clients."""
        ...

    def sent(self, process: SimulatedProcess, request: Request) -> None:
        """A request of ``process`` leaves."""
        ...

    def answered(self, process: SimulatedProcess, sender: ServerId, request: Request, response: Response) -> None:
        """The answer of ``process`` to ``sender`` leaves."""
        ...

    def confirmed(self, process: SimulatedProcess, begun: tuple[Term, int]) -> None:
        """A leader gives an index for a read; ``begun``: its term and the number of requests when the read began."""
        ...


class SimulatedProcess:
    """A node while its process runs; its host gives it ``services`` once it has started."""

    services: ProcessServices

    def __init__(self, context: Context, observer: ProcessObserver, network: ProcessNetwork, host: ProcessHost) -> None:
        self.context = context
        self.observer = observer
        self.host = host
        self.id = host.id
        #: Counts the processes of a simulation.
        self.number = context.next_process()
        self.ended = False
        self.failure: Exception | None = None
        #: What the checkers saw of its core at their last check; they set it while the process runs.
        self.view: View | None = None
        self.ticks = 0
        #: That of the exchange; other machines keep no files here.
        self.keeper: JournalKeeper | None = None
        #: When it last began to lead.
        self.led_from = 0
        #: Time by this process's own count of ticks.
        self.clock_us = 0
        self.coroutines = Coroutines()
        self.header = make_header(host.id, host.address)
        #: By peer, the term and the number of the newest append that it has answered in that term.
        self.heard: dict[ServerId, tuple[Term, int]] = {}
        self._pump_due = False
        self._before_pump: list[Callable[[], None]] = []
        self._has_led = False
        self._network = network
        self._check = observer.check
        self._chance = context.stream("process", self.number)
        self._imagination = context.stream("imagination", self.number)
        self._tick_us = context.timing.tick_ms * 1000

    # --- life ------------------------------------------------------------------------------

    def start(self, first: Restored | None) -> None:
        """Open the storage and take part; ``first`` is what a new cluster begins with.

        Raises StorageError for a directory that is refused, and PowerLoss where a fault strikes.
        """
        context, host = self.context, self.host
        self.storage = self._open()
        restored = self.storage.restore()
        # A founder with a later term has heard of its cluster already.
        if first is not None and self.storage.state_if_empty() in (HardState(), first.hard_state):
            self.storage.bootstrap(first)
            restored = first
        self.observer.started(self, restored)
        #: The workload's machine.
        self.user = context.machine_on(host.disk.files, host.id)
        if isinstance(self.user, RecordedExchange):
            self.keeper = self.user.keeper
            self.keeper.open(f"/{host.id}", host.id, str)
        witness_type = ExchangeWitness if isinstance(self.user, RecordedExchange) else ExecutionWitness
        witness = witness_type(self.user, self._executed, self._steps, self.keeper)
        self.sessions = SessionMachine(witness, context.session_limits, wrapped=self.user, context=context.program)
        context.set_first_levels(self.sessions, self.user)
        self.machine: StateMachine = Witness(self.observer, self, self.sessions)
        self.disk = DiskQueue(self, context.timeline, host.disk)
        self.hint = AppliedHint(self.storage.data_dir, SimulatedWorker(self, context.timeline, host.disk), self.later)
        self.replica = Replica(
            RaftConfig(host.id, host.address, context.timing, **context.limits),
            in_doubt(msgspec.structs.replace(restored, applied=self.hint.terms.last)),
            self.machine,
            rng=self._chance,
            disk=self.disk,
            network=self,
            worker=SimulatedWorker(self, context.timeline, host.disk),
            clock=host,
            snapshots=self.storage.snapshots,
            policy=context.policy,
            wake=self._wake,
            on_soft_state=self._soft_state_changed,
            on_stop=self._on_stop,
            terms=self.hint.terms,
            on_contradiction=self.contradicted,
        )
        self.core = self.replica.core
        self.recalling = RecallLoop(
            host.id,
            Scheduler(self.before_pump, self.later, self.now_s),
            debt=lambda: self.core.debt,
            has_leader=lambda: bool(self.replica.soft_state.leader_id),
            ask=partial(self._network.ask_report, self),
            owe=self.replica.step,
            refuse=lambda addresses: self.replica.step(StrangersNamed(addresses)),
        )
        context.timeline.after(0, self.enter, lambda: self.recalling.begin(self.core.membership.latest))
        self.storage.watch(self._storage_failed)
        self._imagine_soon()
        context.timeline.after(host.tick_us, self._tick)

    def _open(self) -> Storage:
        return open_storage(
            Path("/", self.host.id),
            self.host.id,
            segment_bytes=SEGMENT_BYTES,
            frame_bytes=self.context.frame_bytes,
            new_salt=lambda: self._chance.randrange(0, 2**32),
            fs=self.host.disk.files,
        )

    # --- what if the power went now --------------------------------------------------------

    def _imagine_soon(self) -> None:
        if not self.host.is_damaged:
            self.host.disk.probe_in(self._imagination.skewed(1, _IMAGINED), self.imagine)

    def imagine(self) -> None:
        """Check that a power loss now, between two calls to the disk, would leave a directory that can be used."""
        host, context = self.host, self.context
        self._imagine_soon()
        if host.is_damaged or host.disk.is_troubled:
            return
        context.count("imagined power losses")
        files = host.disk.files.copy()
        files.lose_power(self._imagination)
        try:
            storage = open_storage(Path("/", host.id), host.id, segment_bytes=SEGMENT_BYTES, fs=files)
            self.observer.imagined(self, files, storage.restore())
        except StorageError as error:
            self.observer.refused(host, error)

    def enter(self, action: Callable[..., None], *args: Any) -> None:
        """Call ``action(*args)`` in this process: now, when a pause ends, or never if the process has ended."""
        if self.ended:
            return
        if self.host.paused:
            self.host.backlog.append((action, args))
            return
        try:
            action(*args)
            self.coroutines.run()
            if self._pump_due:
                self._pump_soon()
        except PowerLoss:
            self.host.fell()
            return
        self._check(self)

    def before_pump(self, action: Callable[[], None]) -> None:
        """Call ``action`` at the end of this turn; a turn that ends late has several events."""
        self._before_pump.append(action)
        self._wake()

    def later(self, delay_s: float, action: Callable[[], None]) -> SimulatedTimer:
        """Call ``action`` in a turn of its own after ``delay_s``."""
        timer = SimulatedTimer(action)
        self.context.timeline.after(round(delay_s * SECOND), self.enter, timer.fire)
        return timer

    def now_s(self) -> float:
        """The time by which :meth:`later` counts."""
        return self.context.timeline.now / SECOND

    def _wake(self) -> None:
        self._pump_due = True

    def _pump_soon(self) -> None:
        self._pump_due = False
        if self._chance.random() < _LATE:
            self.context.timeline.after(self._chance.skewed(*LATE_TURN_US), self.enter, self._pump)
        else:
            self._pump()

    def _pump(self) -> None:
        while self._before_pump:
            self._before_pump.pop(0)()
        try:
            more = self.replica.pump()
        except Exception as error:  # noqa: BLE001 - as in the real adapter: part is done and the rest lost
            self.replica.stop(error)
            return
        self._pump_due = False
        self.coroutines.run()
        if more or self._pump_due or self._before_pump:
            self._pump_due = False
            self.context.timeline.after(10, self.enter, self._pump)

    def _tick(self) -> None:
        if not self.ended:
            self.context.timeline.after(self.host.tick_us, self._tick)
            if not self.host.paused:  # ticks that a stalled process missed are dropped
                self.enter(self._ticked)

    def _ticked(self) -> None:
        self.ticks += 1
        self.clock_us += self._tick_us
        self._network.expire(self)
        self.replica.tick()
        self.services.tick()
        self.observer.ticked(self)

    def _storage_failed(self, error: StorageError) -> None:
        """Notify the replica of the failure after the current event, as the real adapter does."""
        self.context.timeline.after(0, self.enter, self.replica.stop, error)

    def contradicted(self, difference: str) -> None:
        """Stop the node, because a leader seems to lack what it has applied.  No simulated fault justifies that."""
        self.context.timeline.after(0, self.enter, self.replica.stop, StoppedError(difference))

    # --- contracts -------------------------------------------------------------------------

    def submitted(self, write: Write) -> None:
        """See :class:`matchengine.testing.simulator.simulated_disk.DiskOwner`."""
        self.observer.submitted(self, write)

    def written(self, writes: list[Write]) -> None:
        """See :class:`matchengine.testing.simulator.simulated_disk.DiskOwner`."""
        self.observer.written(self, writes)

    def send(self, to: Server, request: Request, outcome: ReplyHandler) -> None:
        """See :class:`matchengine.replication.replica.contracts.Network`."""
        self._network.send(self, to, request, outcome)

    def _soft_state_changed(self, state: SoftState) -> None:
        if self.context.trace.on:
            self.context.note(self.id, f"{state.role.name.lower()} t{state.term} leader {state.leader_id or '?'}")
        if state.role is Role.LEADER:
            self.led_from = self.context.timeline.now
            self.services.leadership_changed(leads=True)
        elif self._has_led:
            self.services.leadership_changed(leads=False)
        self._has_led = state.role is Role.LEADER
        self.observer.soft_state(self, state)

    def _on_stop(self, error: Exception) -> None:
        self.failure = error
        self.context.timeline.after(0, self.host.stopped, self, error)

    # --- state -----------------------------------------------------------------------------

    @property
    def leads(self) -> bool:
        """Whether this node leads, as far as it knows."""
        return not self.ended and self.replica.soft_state.role is _LEADER

    def answer(self, query: int) -> object:
        """The state machine's answer to a query of the workload."""
        return self.context.read(self.user, query)

    def _steps(self, entry: Entry) -> int:
        """How many steps a command takes: on every process others are long, which must not matter."""
        return _LONG_STEPS if (entry.index + self.number) % _LONG_EVERY == 0 else 1

    def _executed(self, entry: Entry, answer: bytes) -> None:
        self.observer.executed(self, entry, answer)
