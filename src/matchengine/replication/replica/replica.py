"""One server of the cluster: the Raft core, a state machine, and the loop between them.

The Raft core only decides what has to happen.  The replica carries out each ``Ready`` (persist, send, apply), and
reports the outcome of each proposal to its caller.

Rules of this file.  It uses no asyncio, file, socket or clock directly, so that the simulator runs the same code.
Everything runs on one thread.  ``wake`` tells the owner that :meth:`Replica.pump` has work.
"""

from collections.abc import Callable, Iterable
from itertools import count

import msgspec

from matchengine.errors import (
    StoppedError,
    UnknownOutcomeError,
    UnstorableStateError,
)
from matchengine.replication.contracts.backend import Done, Failure, Outcome, Settle, refusal_error
from matchengine.replication.contracts.state_machine import StateMachine
from matchengine.replication.contracts.step_timer import StepTimer
from matchengine.replication.contracts.storage import SnapshotStore
from matchengine.replication.raft.messages import (
    Answered,
    Applied,
    Event,
    Received,
    Request,
    Response,
    SnapshotFailed,
    SnapshotReceived,
    SnapshotTaken,
    Unanswered,
    Written,
)
from matchengine.replication.raft.proposals import (
    Barrier,
    ChangeMembership,
    Command,
    Proposal,
    Read,
    RefusalReason,
    TransferLeadership,
)
from matchengine.replication.raft.raft import Raft, Rng, Status
from matchengine.replication.raft.ready import Accepted, ReadReady, Ready, Refused, Respond, Send, SoftState, Write
from matchengine.replication.raft.settings import RaftConfig
from matchengine.replication.raft.types import Entry, Index, Restored, Role, ServerId, SnapshotMeta, Term
from matchengine.replication.replica.applied_terms import AppliedTerms
from matchengine.replication.replica.applier import Applier
from matchengine.replication.replica.contracts import Clock, Disk, InboundCall, Network, Worker
from matchengine.replication.replica.snapshot_policy import SnapshotPolicy
from matchengine.util.answers import Answer

_ROUNDS_PER_PUMP = range(8)


class _Waiting(msgspec.Struct, frozen=True):
    """A proposal that has been appended to the log in ``term``, and waits to be applied."""

    term: Term
    done: Done


class _Delivery:
    """Passes the result of one request to the core."""

    __slots__ = ("_peer", "_replica", "_request")

    def __init__(self, replica: Replica, peer: ServerId, request: Request) -> None:
        self._replica = replica
        self._peer = peer
        self._request = request

    def answered(self, response: Response) -> None:
        self._replica.step(Answered(self._peer, self._request, response))

    def unanswered(self, *, too_old: bool = False) -> None:
        self._replica.step(Unanswered(self._peer, self._request, too_old))


class Replica:
    """Runs one server.

    ``on_soft_state`` gets role, term and leader after they have changed; it may miss a brief state.  ``on_notice`` gets
    messages for the operator's log, about elections and timeouts.  ``on_stop`` gets the error that stops the server,
    once.  ``on_snapshot_fault`` gets each change of :attr:`snapshot_fault`.  For ``may_snapshot`` see
    :class:`contracts.backend.Listener`, and for ``timer`` and ``terms`` see :class:`Applier`.  ``on_contradiction``
    gets the text of ``Ready.contradiction``, and has to stop the server.
    """

    def __init__(
        self,
        config: RaftConfig,
        restored: Restored,
        machine: StateMachine,
        *,
        rng: Rng,
        disk: Disk,
        network: Network,
        worker: Worker,
        clock: Clock,
        snapshots: SnapshotStore,
        policy: SnapshotPolicy,
        wake: Callable[[], None],
        on_soft_state: Callable[[SoftState], None],
        on_stop: Callable[[Exception], None],
        on_notice: Callable[[str], None] = lambda _: None,
        on_snapshot_fault: Callable[[str], None] = lambda _: None,
        may_snapshot: Callable[[int, int], bool] = lambda _entries, _size_bytes: True,
        timer: StepTimer | None = None,
        terms: AppliedTerms | None = None,
        on_contradiction: Callable[[str], None] = lambda _: None,
    ) -> None:
        self._raft = Raft(config, restored, rng)
        #: The core's state, for observers such as the simulator's invariant checks.  They must not change it.
        self.core = self._raft.core
        self._disk = disk
        self._network = network
        self._clock = clock
        self._wake = wake
        self._on_soft_state = on_soft_state
        self._on_stop = on_stop
        self._on_notice = on_notice
        self._on_contradiction = on_contradiction
        self._keys = count(1)
        self._tokens = count(1)
        self._proposed: dict[int, Done] = {}
        self._waiting: dict[Index, _Waiting] = {}
        self._calls: dict[int, InboundCall] = {}
        #: Role, term and known leader.
        self.soft_state = SoftState(Role.FOLLOWER, restored.hard_state.term, "", "")
        self._stopped: Exception | None = None
        self.terms_seen = 0
        self._applier = Applier(
            machine,
            restored.snapshot,
            worker=worker,
            snapshots=snapshots,
            policy=policy.staggered(config.id),
            on_applied=self._applied,
            on_snapshot=lambda meta: self.step(SnapshotTaken(meta)),
            on_error=self.stop,
            on_more=wake,
            on_snapshot_fault=on_snapshot_fault,
            may_snapshot=may_snapshot,
            timer=timer,
            terms=terms,
        )

    # --- events ----------------------------------------------------------------------------

    def tick(self) -> None:
        """Advance the core's clock by one tick; an error stops the node, as in :meth:`step`."""
        if self._stopped is None:
            try:
                self._raft.tick()
            except Exception as error:  # noqa: BLE001 - see step()
                self.stop(error)
            else:
                self._wake()

    def receive(self, call: InboundCall, request: Request) -> None:
        """Pass a peer's request to the core; ``call`` gets the response later."""
        if self._stopped is not None:
            call.fail(f"node has stopped: {self._stopped}")
            return
        token = next(self._tokens)
        self._calls[token] = call
        self.step(Received(token, call.sender, call.sender_address, request))

    def step(self, event: Event) -> None:
        """Pass an event to the core.

        Any error, such as running out of memory, stops the node.  The event may have been handled only in part, and the
        node could otherwise remain leader without ever acknowledging another command.
        """
        if self._stopped is None:
            try:
                self._raft.step(event)
            except Exception as error:  # noqa: BLE001 - see the docstring
                self.stop(error)
            else:
                self._wake()

    def pump(self) -> bool:
        """Do what the core asks for; returns whether there is more to do.

        Takes at most one batch of entries from the core, and does at most one step of the applier's waiting work, so
        that the owner can serve its sockets.
        """
        for _ in _ROUNDS_PER_PUMP:
            if self._stopped is not None or not self._raft.has_ready():
                break
            ready = self._raft.ready()
            self._raft.advance()
            self._perform(ready)
            # Also stop before the next batch if a response is pending: the owner can send it only after this call.
            if ready.apply or (ready.responses and self.core.log.can_apply):
                break
        if self._applier.has_more:
            self._applier.go_on()
        return self._stopped is None and (self._applier.has_more or self._raft.has_ready())

    def stop(self, error: Exception) -> None:
        """Stop, and fail all pending proposals, reads and calls from peers."""
        if self._stopped is not None:
            return
        self._stopped = error
        self._fail_everything(error)
        self._on_stop(error)

    # --- LocalReplica ----------------------------------------------------------------------

    def propose(self, data: bytes, done: Done, extensions: bytes = b"") -> None:
        """See :class:`matchengine.replication.contracts.backend.LocalReplica`."""
        self._propose(Command(data, self._clock.now_ns(), extensions), done)

    def barrier(self, done: Done) -> None:
        """See :class:`matchengine.replication.contracts.backend.LocalReplica`."""
        self._propose(Barrier(self._clock.now_ns()), done)

    def change_membership(self, change: ChangeMembership, done: Done) -> None:
        """See :class:`matchengine.replication.contracts.backend.LocalReplica`."""
        self._propose(msgspec.structs.replace(change, appended_at=self._clock.now_ns()), done)

    def transfer_leadership(self, target: ServerId | None, done: Done) -> None:
        """See :class:`matchengine.replication.contracts.backend.LocalReplica`."""
        self._propose(TransferLeadership(target), done)

    def read_index(self, done: Done) -> None:
        """See :class:`matchengine.replication.contracts.backend.LocalReplica`."""
        self._propose(Read(), done)

    def wait_applied(self, index: Index, done: Done) -> None:
        """See :class:`matchengine.replication.contracts.backend.LocalReplica`."""
        if self._stopped is not None:
            done(Failure(StoppedError(str(self._stopped))))
        else:
            self._applier.wait_applied(index, done)

    def wait_beyond(self, index: Index, done: Done) -> None:
        """See :class:`matchengine.replication.contracts.backend.LocalReplica`."""
        if self._stopped is not None:
            done(Failure(StoppedError(str(self._stopped))))
        else:
            self._applier.wait_beyond(index, done)

    def snapshot(self, done: Done) -> None:
        """See :class:`matchengine.replication.contracts.backend.LocalReplica`."""
        if self._stopped is not None:
            done(Failure(StoppedError(str(self._stopped))))
        else:
            self._applier.snapshotter.take(done)

    def replace_snapshot(self, done: Done) -> None:
        """Like :meth:`snapshot`, but also if nothing was applied since the last one, whose file is lost."""
        if self._stopped is not None:
            done(Failure(StoppedError(str(self._stopped))))
        else:
            self._applier.snapshotter.capture(done)

    def examine[T](self, query: Callable[[], T], done: Settle[tuple[Index, T]]) -> None:
        """See :class:`matchengine.replication.contracts.backend.LocalReplica`."""
        if self._stopped is not None:
            done(Failure(StoppedError(str(self._stopped))))
        else:
            self._applier.examine(query, done)

    def status(self) -> Status:
        """The status of the core, with the applied index of the state machine."""
        # After a start, the core counts a snapshot as applied before it has been restored.
        return msgspec.structs.replace(self._raft.status(), applied_index=self._applier.applied)

    @property
    def applied(self) -> Index:
        """Index of the last entry that the state machine has applied."""
        return self._applier.applied

    @property
    def machine_is_readable(self) -> bool:
        """See :class:`matchengine.replication.contracts.backend.LocalReplica`."""
        return self._applier.is_readable

    @property
    def snapshot_fault(self) -> str:
        """See :class:`matchengine.replication.contracts.backend.EngineStatus`."""
        return self._applier.snapshotter.fault

    @property
    def has_only_steps_left(self) -> bool:
        """Whether the next :meth:`pump` would do nothing but the next step of a long command."""
        return self._applier.is_executing and not self._raft.has_ready()

    # --- Ready -----------------------------------------------------------------------------

    def _perform(self, ready: Ready) -> None:
        for notice in ready.notices:
            self._on_notice(notice)
        for accepted in ready.accepted:
            self._accepted(accepted)
        if ready.soft_state is not None:  # after ready.accepted, so that losing leadership fails those proposals too
            self._change_soft_state(ready.soft_state)
        for refused in ready.refused:
            self._refused(refused)
        if ready.write is not None:
            self._submit(ready.write)
        for send in ready.requests:
            self._send(send)
        for respond in ready.responses:
            self._respond(respond)
        for finished in ready.done:
            self._proposed.pop(finished.key)(Outcome(0))
        for read in ready.reads:
            self._read_ready(read)
        if ready.receive is not None:
            self._receive_snapshot(ready.receive.token, ready.receive.snapshot)
        self._use_machine(ready)
        if ready.contradiction:
            self._on_contradiction(ready.contradiction)

    def _use_machine(self, ready: Ready) -> None:
        if ready.restore is not None:
            self._applier.restore(ready.restore)
        if ready.apply:
            self._applier.apply(ready.apply)
        if ready.wants_snapshot:
            self._applier.snapshotter.take(self._wanted_snapshot_ended)

    def _wanted_snapshot_ended(self, outcome: Outcome | Failure) -> None:
        """Tell the core if the state cannot be stored.  After any other failure, the core may ask again."""
        if isinstance(outcome, Failure) and isinstance(outcome.error, UnstorableStateError):
            self.step(SnapshotFailed())

    def _submit(self, write: Write) -> None:
        number = write.number

        def done(error: Exception | None) -> None:
            if error is None:
                self.step(Written(number))
            else:
                self.stop(error)

        self._disk.submit(write, done)

    def _send(self, send: Send) -> None:
        self._network.send(send.to, send.request, _Delivery(self, send.to.id, send.request))

    def _respond(self, respond: Respond) -> None:
        call = self._calls.pop(respond.token)
        if respond.response is not None:
            call.answer(respond.response)
        else:
            call.fail(respond.error)

    def _receive_snapshot(self, token: int, meta: SnapshotMeta) -> None:
        self._calls[token].receive_snapshot(meta, lambda error: self.step(SnapshotReceived(token, error)))

    # --- proposals -------------------------------------------------------------------------

    def _propose(self, proposal: Proposal, done: Done) -> None:
        if self._stopped is not None:
            done(Failure(StoppedError(str(self._stopped))))
            return
        key = next(self._keys)
        self._proposed[key] = done
        self._raft.propose(key, proposal)
        self._wake()

    def _accepted(self, accepted: Accepted) -> None:
        self._waiting[accepted.index] = _Waiting(accepted.term, self._proposed.pop(accepted.key))

    def _refused(self, refused: Refused) -> None:
        error = refusal_error(refused.reason, refused.detail, leader=self.soft_state)
        self._proposed.pop(refused.key)(Failure(error))

    def _read_ready(self, read: ReadReady) -> None:
        self._proposed.pop(read.key)(Outcome(read.index))

    def _change_soft_state(self, state: SoftState) -> None:
        # Since the last soft state, this server may have led an earlier term too briefly for it to be reported.  The
        # proposals that it accepted in that term must fail as well.
        lost = state.role is not Role.LEADER or any(waiter.term < state.term for waiter in self._waiting.values())
        if state.term != self.soft_state.term:
            self.terms_seen += 1
        self.soft_state = state
        if lost:
            self._fail_waiting(refusal_error(RefusalReason.LEADERSHIP_LOST))
        self._on_soft_state(state)

    # --- applied ---------------------------------------------------------------------------

    def _applied(self, entries: tuple[Entry, ...], results: Iterable[Answer], index: Index) -> None:
        """Complete the proposals that wait for ``entries``; after a restore, ``entries`` is empty."""
        waiting = self._waiting
        if waiting:
            for entry, result in zip(entries, results, strict=True):
                waiter = waiting.pop(entry.index, None)
                if waiter is not None:
                    self._settle(waiter, entry, result)
        self.step(Applied(index))

    def _settle(self, waiter: _Waiting, entry: Entry, result: Answer) -> None:
        if waiter.term == entry.term:
            waiter.done(Outcome(entry.index, result))
        else:
            waiter.done(Failure(refusal_error(RefusalReason.NOT_LEADER, leader=self.soft_state)))

    # --- the end ---------------------------------------------------------------------------

    def _fail_waiting(self, error: Exception) -> None:
        waiting, self._waiting = self._waiting, {}
        for waiter in waiting.values():
            waiter.done(Failure(error))

    def _fail_everything(self, error: Exception) -> None:
        stopped = StoppedError(str(error))
        self._fail_waiting(UnknownOutcomeError(f"node stopped: {error}"))
        self._applier.stop(stopped)
        proposed, self._proposed = self._proposed, {}
        for done in proposed.values():
            done(Failure(stopped))
        calls, self._calls = self._calls, {}
        for call in calls.values():
            call.fail(f"node has stopped: {error}")
