"""The ``Raft`` class, through which the core is driven: events, ticks and proposals in, ``Ready`` out.

The core does no IO and has no clock, no threads and no random numbers of its own.  Each call of :meth:`Raft.step`,
:meth:`Raft.tick` or :meth:`Raft.propose` changes the state at once and accumulates work for the driver.
:meth:`Raft.ready` returns that work; :meth:`Raft.advance` confirms that the driver has taken it.
"""

from collections.abc import Callable
from typing import Any, Final

from matchengine.replication.raft.candidacy import Candidacy
from matchengine.replication.raft.configuration import encode_configuration
from matchengine.replication.raft.core import Core, Rng
from matchengine.replication.raft.debt import Debt
from matchengine.replication.raft.follower import receive_append
from matchengine.replication.raft.install import Installer
from matchengine.replication.raft.leadership import Leadership
from matchengine.replication.raft.membership_rules import check_configuration
from matchengine.replication.raft.messages import (
    Answered,
    AppendEntries,
    AppendEntriesResponse,
    Applied,
    Event,
    InstallSnapshot,
    InstallSnapshotResponse,
    Recalled,
    Received,
    RequestPreVote,
    RequestPreVoteResponse,
    RequestVote,
    RequestVoteResponse,
    SnapshotFailed,
    SnapshotReceived,
    SnapshotTaken,
    StrangersNamed,
    TimeoutNow,
    TimeoutNowResponse,
    Unanswered,
    Written,
)
from matchengine.replication.raft.proposals import (
    AbortTransfer,
    Barrier,
    ChangeMembership,
    Command,
    Proposal,
    Read,
    RefusalReason,
    TransferLeadership,
)
from matchengine.replication.raft.ready import Finished, Ready
from matchengine.replication.raft.replication import apply_can_wait
from matchengine.replication.raft.settings import RaftConfig
from matchengine.replication.raft.status import Status, status_of
from matchengine.replication.raft.terms import enter_if_newer, identified, may_hand_over
from matchengine.replication.raft.types import Configuration, Entry, EntryType, HardState, Restored, Role
from matchengine.replication.raft.voting import answer_pre_vote, answer_vote

__all__ = ["Raft", "Rng", "Status", "bootstrap"]


# These are read after every event, and an enum member is slower to look up than a global.
_CANDIDATE: Final = Role.CANDIDATE
_LEADER: Final = Role.LEADER


def bootstrap(configuration: Configuration) -> Restored:
    """The state in which every server of a new cluster starts: the configuration as entry 1 of term 1.

    Raises ValueError if the configuration has invalid members or is too large (see :func:`check_configuration`).
    """
    check_configuration(configuration)
    entry = Entry(1, 1, EntryType.CONFIGURATION, encode_configuration(configuration))
    return Restored(HardState(term=1), None, (entry,))


def _handler[E: Event](event: type[E], handle: Callable[[E], None]) -> tuple[type, Callable[[Any], None]]:
    """Pair an event type with its handler, so that the type checker verifies that they fit."""
    return event, handle


class Raft:
    """One server.  Raises ValueError when ``restored`` contradicts itself."""

    def __init__(self, config: RaftConfig, restored: Restored, rng: Rng) -> None:
        self._core = Core(config, restored, rng)
        self._candidacy = Candidacy(self._core)
        self._installer = Installer(self._core)
        self._debt = Debt(self._core)
        self._leadership: Leadership | None = None
        self._ready: Ready | None = None
        #: For how many ticks committed entries have been ready for the state machine.
        self._apply_waited = 0
        # A dispatch table, because a match statement over the event types is several times slower, on every event.
        self._handlers = dict(
            (
                _handler(Received, self._received),
                _handler(Answered, self._answered),
                _handler(Unanswered, self._unanswered),
                _handler(Written, self._written),
                _handler(Applied, self._applied),
                _handler(SnapshotReceived, self._snapshot_received),
                _handler(SnapshotTaken, self._snapshot_taken),
                _handler(SnapshotFailed, self._snapshot_failed),
                _handler(Recalled, self._debt.recalled),
                _handler(StrangersNamed, self._debt.strangers_named),
            )
        )

    # --- in --------------------------------------------------------------------------------

    def step(self, event: Event) -> None:
        """Take in one event."""
        self._handlers[type(event)](event)
        self._settle()

    def tick(self) -> None:
        """One tick of the timing profile has passed."""
        core = self._core
        core.now += 1
        core.pace.tick(core.now)
        self._debt.tick()
        self._apply_waited = self._apply_waited + 1 if core.log.can_apply else 0
        if self._leadership is not None:
            self._leadership.tick()
        elif core.now - core.timer_from >= core.timeout:
            self._candidacy.timer_fired()
        self._settle()

    def propose(self, key: int, proposal: Proposal) -> None:
        """Propose something; its outcome appears in ``Ready`` under ``key``."""
        # ``_settle`` is not needed here, because no proposal changes the role.
        leadership = self._leadership
        if leadership is None:
            self._propose_elsewhere(key, proposal)
            return
        match proposal:
            case Command():
                leadership.propose(key, proposal)
            case Read():
                leadership.read(key, proposal)
            case Barrier():
                leadership.barrier(key, proposal)
            case ChangeMembership():
                leadership.change(key, proposal)
            case TransferLeadership():
                leadership.start_transfer(key, proposal)
            case AbortTransfer():
                leadership.end_transfer(RefusalReason.TRANSFER_ABORTED)
                self._core.outbox.done.append(Finished(key))

    def _propose_elsewhere(self, key: int, proposal: Proposal) -> None:
        # Only a leader can have a transfer running, so the abort trivially succeeds.
        if isinstance(proposal, AbortTransfer):
            self._core.outbox.done.append(Finished(key))
        else:
            self._core.outbox.refuse(key, RefusalReason.NOT_LEADER)

    # --- out -------------------------------------------------------------------------------

    def has_ready(self) -> bool:
        """Whether :meth:`ready` holds anything; cheap."""
        core = self._core
        return (
            self._ready is not None
            or not core.outbox.is_empty
            or core.writes.is_due
            or self._is_apply_due
            or core.soft_state_changed
            or (self._leadership is not None and self._leadership.has_requests)
        )

    @property
    def _is_apply_due(self) -> bool:
        core = self._core
        if not core.log.can_apply:
            return False
        if self._leadership is not None:
            return True
        # The entries were committed in this term at the latest.  If a crash took the term but left the record of what
        # was applied, a deposed leader could seem to contradict that record.
        is_term_durable = not core.writes.number_of_term()
        return is_term_durable and not apply_can_wait(core, self._apply_waited)

    def ready(self) -> Ready:
        """What the driver has to do now; the same object until :meth:`advance`."""
        # Cached until ``advance``, so that a driver can ask again after an error without losing anything.
        if self._ready is None:
            self._ready = self._gather()
        return self._ready

    def advance(self) -> None:
        """The driver has taken over the last ``Ready``; the next one holds only what is new."""
        self._ready = None

    def _gather(self) -> Ready:
        core, outbox = self._core, self._core.outbox
        # Appends are built only now, so that all proposals since the last call are batched into them.
        if self._leadership is not None:
            self._leadership.flush()
        apply = core.log.take_apply() if self._is_apply_due else ()
        # Entries that did not fit into this batch have waited just as long, so keep the counter while any remain.
        if apply and not core.log.can_apply:
            self._apply_waited = 0
        ready = Ready(
            core.writes.take(core.now),
            tuple(outbox.requests),
            tuple(outbox.responses),
            apply,
            outbox.restore,
            outbox.receive,
            tuple(outbox.accepted),
            tuple(outbox.refused),
            tuple(outbox.done),
            tuple(outbox.reads),
            core.take_soft_state(),
            outbox.wants_snapshot,
            tuple(outbox.notices),
            outbox.contradiction,
        )
        outbox.clear()
        return ready

    def status(self) -> Status:
        """A copy of this server's state, for observers."""
        return status_of(self._core, self._leadership)

    @property
    def core(self) -> Core:
        """The live state, for the driver, tests and checkers to read without a copy; they must not change it."""
        return self._core

    # --- roles -----------------------------------------------------------------------------

    def _settle(self) -> None:
        """Create the ``Leadership`` if this server has just won an election, or drop it if it has stepped down."""
        core = self._core
        # This runs after the handler, which may step down while it is still using the ``Leadership``.
        if core.role is _CANDIDATE and self._candidacy.is_won:
            core.become_leader()
            self._leadership = Leadership(core)
        elif self._leadership is not None and core.role is not _LEADER:
            self._leadership.resign()
            self._leadership = None

    # --- events ----------------------------------------------------------------------------

    def _received(self, event: Received) -> None:
        event = identified(self._core, event)
        request = event.request
        if event.sender_address == self._core.config.address and (event.is_nameless or event.sender != self._core.id):
            # The sender claims our address, which in HashiCorp Raft identifies a server.  If we followed the sender, we
            # would redirect clients to ourselves.
            self._core.contradict(event.token, f"{event.sender_address} is the address of {self._core.id}")
            return
        if event.sender == self._core.id:
            # The sender claims our id.  We would record ourselves as the leader, or grant the sender our own vote.
            self._core.contradict(event.token, f"another server calls itself {event.sender}")
            return
        if self._debt.holds_calls:
            self._debt.hold(event)
            return
        if event.sender_address in self._debt.strangers:
            self._core.outbox.fail(event.token, f"{self._core.id} is not a member of the caller's cluster")
            return
        match request:
            case AppendEntries():
                receive_append(self._core, event, request)
            case RequestVote():
                answer_vote(self._core, event, request)
            case RequestPreVote():
                answer_pre_vote(self._core, event, request)
            case InstallSnapshot():
                self._installer.receive(event, request)
            case TimeoutNow():
                self._timeout_now(event)

    def _timeout_now(self, event: Received) -> None:
        """Start an election at once if the leader asks for it and this server can stand (thesis section 3.10)."""
        core = self._core
        # Only the leader may ask, or any server could force an election.  A call from another server is not counted as
        # a protocol violation, because that server may be a leader that was deposed in the meantime.
        if not may_hand_over(core, event):
            text = f"{event.sender!r} does not lead term {core.term}, so it cannot hand leadership over"
            core.outbox.fail(event.token, text)
            return
        if core.role in (Role.FOLLOWER, Role.PRE_CANDIDATE) and self._candidacy.is_electable:
            self._candidacy.stand(leadership_transfer=True)
        core.respond(event.token, TimeoutNowResponse())

    def _answered(self, event: Answered) -> None:
        peer, response = event.peer, event.response
        match event.request, response:
            case AppendEntries() as request, AppendEntriesResponse():
                leadership = self._leadership_of(request.term, response.term)
                if leadership is not None:
                    leadership.append_answered(peer, request, response)
                else:
                    self._unanswered(Unanswered(peer, request))  # still frees its slot in the in-flight window
            case RequestVote() as request, RequestVoteResponse():
                self._candidacy.vote_answered(peer, request, response)
            case RequestPreVote() as request, RequestPreVoteResponse():
                self._candidacy.pre_vote_answered(peer, request, response)
            case InstallSnapshot() as request, InstallSnapshotResponse():
                leadership = self._leadership_of(request.term, response.term)
                if leadership is not None:
                    leadership.snapshot_answered(peer, request, response)
                else:
                    self._unanswered(Unanswered(peer, request))

    def _leadership_of(self, asked: int, answered: int) -> Leadership | None:
        """The ``Leadership`` that sent the request, if it is still current; a newer term in the response ends it."""
        # An answer with a term below the request's is invalid: a server that accepts a request has entered its term.
        if asked == answered == self._core.term:
            return self._leadership
        enter_if_newer(self._core, answered)
        return None

    def _unanswered(self, event: Unanswered) -> None:
        request, leadership = event.request, self._leadership
        match request:
            case RequestPreVote():
                if event.too_old:  # counting this as a grant is safe, because the real vote still needs a majority
                    self._candidacy.pre_vote_granted(event.peer, request)
            case AppendEntries() | InstallSnapshot():
                if leadership is not None and request.term == leadership.term:
                    leadership.unanswered(event.peer, request)
            case TimeoutNow():
                if leadership is not None:
                    leadership.timeout_now_failed(event.peer)

    def _written(self, event: Written) -> None:
        core = self._core
        took = core.writes.stalled_for(core.now)  # measured before the write is counted as finished
        if took > core.pace.slowest:
            core.pace.written(took)
        # Update the durable state first, because the calls below depend on it.
        core.writes.written(event.number, core.now)
        core.outbox.release(event.number)
        self._candidacy.written(event.number)
        self._installer.written(event.number)
        if self._leadership is not None:
            self._leadership.written(took)
        if self._debt.holds_calls:
            for call in self._debt.written(event.number):
                self._received(call)

    def _applied(self, event: Applied) -> None:
        self._core.log.applied_to(event.index)
        # This report may complete a restore, and the leader is waiting for the InstallSnapshot response.
        self._installer.settle()
        if self._leadership is not None:
            self._leadership.applied()

    def _snapshot_received(self, event: SnapshotReceived) -> None:
        self._installer.received(event.token, event.error)

    def _snapshot_failed(self, _event: SnapshotFailed) -> None:
        self._core.can_snapshot = False

    def _snapshot_taken(self, event: SnapshotTaken) -> None:
        core = self._core
        core.can_snapshot = True
        # Only a leader sends entries, so only a leader keeps extra entries for lagging followers.
        needed = self._leadership.needed_from() if self._leadership else core.log.last_index + 1
        upto = core.log.compact(event.snapshot, core.config, needed)
        if upto is not None:
            core.writes.compact_to(upto)
