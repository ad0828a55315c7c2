"""The rules that a simulation checks after every step; figure 3 of the Raft paper first."""

from collections import Counter
from pathlib import Path
from typing import Final

from matchengine.errors import StorageError
from matchengine.replication.ingress import timers
from matchengine.replication.machines.machine import REFUSAL
from matchengine.replication.raft.configuration import decode_configuration
from matchengine.replication.raft.progress import Mode
from matchengine.replication.raft.types import (
    Configuration,
    Entry,
    EntryType,
    HardState,
    Index,
    Position,
    Restored,
    Role,
    ServerId,
    Suffrage,
    Term,
)
from matchengine.replication.sessions import SessionAnswer, decode_answer
from matchengine.replication.storage.stable import encode
from matchengine.testing.simulator.checkers import Checker
from matchengine.testing.simulator.clients import BegunRead, SimulatedClient, Ticket
from matchengine.testing.simulator.context import Context
from matchengine.testing.simulator.ending_rules import ClosedMarkets, PaidHolders
from matchengine.testing.simulator.executions import Executions
from matchengine.testing.simulator.fee_rules import ChargedFees
from matchengine.testing.simulator.feed_rules import FollowedFeeds
from matchengine.testing.simulator.futures_rules import AuditedFutures, RequiredMargin
from matchengine.testing.simulator.grant_rules import GrantedAccounts
from matchengine.testing.simulator.invariants import (
    Claims,
    Seen,
    View,
)
from matchengine.testing.simulator.journal_rules import KeptJournal
from matchengine.testing.simulator.listing_rules import ListedInstruments
from matchengine.testing.simulator.money_rules import ConservedMoney
from matchengine.testing.simulator.node_rules import (
    BoundedMemory,
    ConfirmedReads,
    DurableClaims,
    LostForAReason,
    MembersOfTheLog,
    PromptLeaders,
)
from matchengine.testing.simulator.oracle import Oracle, digest
from matchengine.testing.simulator.promise_rules import KeptPromises
from matchengine.testing.simulator.request_rules import GatewayRequests
from matchengine.testing.simulator.session_rules import (
    HeldAnswers,
    LivingSessions,
    OrderOfCommands,
    OwnAnswers,
    RefusedCommands,
    ShortWaits,
)
from matchengine.testing.simulator.simulated_process import ProcessHost, SimulatedProcess
from matchengine.testing.simulator.snapshot_rules import StorableState
from matchengine.testing.simulator.watch_rules import OrderedWatches
from matchengine.venue.leader_entries import PAYOUT_SESSION

#: Once in this many indexes, the full states are compared, and not just the answers.
_COMPARED: Final = 16
_WITHOUT_EFFECT: Final = frozenset((EntryType.NOOP, EntryType.BARRIER))


def _voters(configuration: Configuration) -> list[ServerId]:
    """The voters, read without the product's code, because that is what is tested."""
    return [server.id for server in configuration.servers if server.suffrage is Suffrage.VOTER]


def _is_majority(some: list[ServerId], voters: list[ServerId]) -> bool:
    return 2 * len(some) > len(voters)


class ElectionSafety(Checker):
    """At most one leader is elected in a term, by the durable votes of a majority, one of each server."""

    name = "election safety"

    def __init__(self, context: Context, seen: Seen, oracle: Oracle) -> None:
        super().__init__(context, seen, oracle)
        self._leaders: dict[Term, SimulatedProcess] = {}

    def changed(self, process: SimulatedProcess, view: View) -> None:
        """See :class:`Checker`."""
        core = process.core
        if core.role is not Role.LEADER or (view.role is Role.LEADER and view.term == core.term):
            return
        first = self._leaders.setdefault(core.term, process)
        if first is not process:
            self.broken(f"{first.id} and {process.id} both lead term {core.term}")
        voters = _voters(core.membership.latest)
        for_it = [v for v in voters if process.id in self.seen.votes.get((core.term, v), ())]
        if not _is_majority(for_it, voters):
            self.broken(f"{process.id} leads term {core.term} with the durable votes of {for_it} of {voters}")

    def voted(self, process: SimulatedProcess, state: HardState) -> None:
        """See :class:`Checker`."""
        given = self.seen.votes.get((state.term, process.id), set())
        past = self.seen.pasts.get(process.id)
        if past is not None:  # "kept promises" answers for the votes of its lost disks
            given = {candidate for candidate in given if (state.term, candidate) not in past.votes}
        if len(given) > 1:
            self.broken(f"{process.id} gives its vote of term {state.term} to {' and '.join(sorted(given))}")


class LeaderAppendOnly(Checker):
    """A leader never overwrites or deletes entries of its own log."""

    name = "leader append-only"

    def changed(self, process: SimulatedProcess, view: View) -> None:
        """See :class:`Checker`."""
        core = process.core
        if core.role is not Role.LEADER or view.role is not Role.LEADER or core.term != view.term:
            return
        log = core.log
        if log.last_index < view.last_index or log.term(view.last_index) not in (None, view.last_term):
            self.broken(f"{process.id} led term {core.term} up to {view.last_index} and now holds {log.last_index}")


class LogMatching(Checker):
    """If two logs hold an entry with the same index and term, they are equal up to it.

    By induction: (index, term) determines the entry and the term before it.
    """

    name = "log matching"

    def __init__(self, context: Context, seen: Seen, oracle: Oracle) -> None:
        super().__init__(context, seen, oracle)
        self._known: dict[tuple[Index, Term], tuple[Entry, Term | None]] = {}
        self._bases: dict[SimulatedProcess, Index] = {}

    def ticked(self, process: SimulatedProcess) -> None:
        """See :class:`Checker`; what is known of the entry before the log is of that entry."""
        log, seen = process.core.log, self.seen
        base = log.first_index - 1
        if base == self._bases.get(process) or not seen.first_committed <= base <= seen.last_committed:
            return
        self._bases[process] = base
        if log.term(base) not in (None, seen.entry(base).term):
            self.broken(f"{process.id} takes entry {base}, before its log, for one of term {log.term(base)}")

    def changed(self, process: SimulatedProcess, view: View) -> None:
        """See :class:`Checker`."""
        log = process.core.log
        if log.last_index == view.last_index and log.last_term == view.last_term:
            return
        same = view.last_index <= log.last_index and log.term(view.last_index) == view.last_term
        first = view.last_index + 1 if same else max(log.first_index, view.commit + 1)
        for entry in log.slice(max(first, log.first_index), log.last_index):
            self._check(process, entry, log.term(entry.index - 1))

    def _check(self, process: SimulatedProcess, entry: Entry, before: Term | None) -> None:
        known = self._known.setdefault((entry.index, entry.term), (entry, before))
        if known[0] != entry or (before is not None and known[1] is not None and before != known[1]):
            self.broken(
                f"{process.id} holds another entry {entry.index} of term {entry.term}, or another one before it"
            )


class LeaderCompleteness(Checker):
    """A leader holds every entry that was committed in earlier terms."""

    name = "leader completeness"

    def changed(self, process: SimulatedProcess, view: View) -> None:
        """See :class:`Checker`."""
        core, seen = process.core, self.seen
        if core.role is not Role.LEADER or (view.role is Role.LEADER and view.term == core.term):
            return
        index = seen.last_committed
        while index >= seen.first_committed and seen.committed_in[index - seen.first_committed] >= core.term:
            index -= 1
        if index < max(seen.first_committed, core.log.first_index):
            return
        if core.log.term(index) != seen.entry(index).term:
            self.broken(f"{process.id} leads term {core.term} without entry {index}, which is committed")


class StateMachineSafety(Checker):
    """Nodes commit the same entries, answer them alike, and have the same state at the same index.

    The standard is a machine of the checker's own, which executes every command once and never restarts.
    """

    name = "state-machine safety"

    def changed(self, process: SimulatedProcess, view: View) -> None:
        """See :class:`Checker`; what is committed stays committed."""
        commit = process.core.log.commit
        if commit < view.commit:
            self.broken(f"{process.id} had committed up to {view.commit} and is back at {commit}")

    def committed(self, process: SimulatedProcess, entry: Entry) -> None:
        """See :class:`Checker`."""
        known = self.seen.entry(entry.index)
        if not _is_same(known, entry):
            self.broken(f"{process.id} commits entry {entry.index} of term {entry.term}, others of term {known.term}")

    def applied(self, process: SimulatedProcess, entry: Entry, answer: bytes) -> None:
        """See :class:`Checker`."""
        known = self.oracle.executed(entry.index)
        if known is None or known[0] != entry:
            self.broken(f"{process.id} applies another entry {entry.index}")
        elif known[1] != answer:
            self.broken(f"{process.id} answers entry {entry.index} with {answer.hex()}, rightly {known[1].hex()}")
        elif not entry.index % _COMPARED:
            self._compare(process, entry.index)

    def restored(self, process: SimulatedProcess) -> None:
        """See :class:`Checker`; the index is known only after this event."""
        self.context.timeline.after(0, process.enter, self._compare_restored, process)

    def _compare_restored(self, process: SimulatedProcess) -> None:
        # A command that was begun since then is part of the state, and not of what has been applied.
        if process.replica.machine_is_readable:
            self._compare(process, process.replica.applied)

    def _compare(self, process: SimulatedProcess, index: Index) -> None:
        known = self.oracle.digest(index)
        if known is not None and known != digest(process.sessions, process.user):
            self.broken(f"{process.id} has another state at {index}")


def _is_same(one: Entry, other: Entry) -> bool:
    """Whether no state machine sees a difference; no-ops reach none, whatever is in them."""
    if one.type in _WITHOUT_EFFECT:
        return one.type is other.type and one.term == other.term
    return one == other


class AcknowledgedKept(Checker):
    """Every acknowledged command is in the log, at the index and with the answer that the client was told."""

    name = "acknowledged commands kept"

    def acknowledged(self, client: SimulatedClient, ticket: Ticket, _sequence: int, answer: SessionAnswer) -> None:
        """See :class:`Checker`."""
        index, seen = answer.value, self.seen
        executed = self.oracle.command(index, answer.place)
        if (
            executed is None
            or executed[0] != self.oracle.logged(ticket.command)
            or not seen.first_committed <= index <= seen.last_committed
        ):
            self.broken(f"{client.id} was told that its command {ticket.number} stands at {index}; it does not")
        elif decode_answer(executed[1]) != answer:
            self.broken(f"{client.id} was told another answer to its command {ticket.number} than entry {index} has")


class ExactlyOnce(Checker):
    """A command is executed no more often than clients have issued it, and no less often than they were answered."""

    name = "exactly once"

    def __init__(self, context: Context, seen: Seen, oracle: Oracle) -> None:
        super().__init__(context, seen, oracle)
        self._issued = Counter[bytes]()
        self._executions = Executions()
        self._acknowledged = Counter[bytes]()

    def issued(self, _client: SimulatedClient, command: bytes) -> None:
        """See :class:`Checker`."""
        self._issued[command] += 1

    def executed(self, process: SimulatedProcess, entry: Entry, _answer: bytes) -> None:
        """See :class:`Checker`; a leader's own commands may come twice, and no client issues a refusal."""
        if entry.client in (timers.CLIENT_NAME, PAYOUT_SESSION) or entry.data == REFUSAL:
            return
        if not self._executions.add(process, entry):
            return
        # A command that was issued inside a message with keys reaches the machine without them, and is unique.
        issued = self._issued.get(entry.data, 1)
        if self._executions.count(entry.data) > issued:
            first = self._executions.first_index(entry.data)
            self.broken(f"{process.id} executes the command of entry {first} at {entry.index} again")

    def acknowledged(self, client: SimulatedClient, ticket: Ticket, _sequence: int, _answer: SessionAnswer) -> None:
        """See :class:`Checker`; that a command is executed at all is the rule of :class:`AcknowledgedKept`."""
        self._acknowledged[ticket.command] += 1
        if 0 < self._executions.count(ticket.command) < self._acknowledged[ticket.command]:
            self.broken(f"{client.id} is answered for its command {ticket.number}, but only an equal one was executed")


class LinearizableReads(Checker):
    """A read misses nothing that any client knew when it began, and tells the state at its index."""

    name = "linearizable reads"

    def read(self, client: SimulatedClient, read: BegunRead, index: Index, answer: object) -> None:
        """See :class:`Checker`."""
        if index < read.known:
            self.broken(f"{client.id} reads at {read.node} as of {index}, when {read.known} was known")
        right = self.oracle.read(index, read.query)
        if answer != right:
            self.broken(f"{client.id} reads {answer} at {read.node} as of {index}, rightly {right}")


class RealMajorities(Checker):
    """Entries of a leader's own term are committed by majorities of real disks; members change one at a time."""

    name = "real majorities"

    def __init__(self, context: Context, seen: Seen, oracle: Oracle) -> None:
        super().__init__(context, seen, oracle)
        #: The members by which each process counted at the last check.
        self._latest: dict[SimulatedProcess, Configuration] = {}

    def changed(self, process: SimulatedProcess, view: View) -> None:
        """See :class:`Checker`."""
        if process.core.role is Role.LEADER:
            self._check(process, view)
        self._latest[process] = process.core.membership.latest

    def _check(self, process: SimulatedProcess, view: View) -> None:
        core = process.core
        if core.log.commit > view.commit and view.role is Role.LEADER and view.term == core.term:
            self._committed(process)
        if core.log.last_index > view.last_index:
            self._appended(process, view)

    def _committed(self, process: SimulatedProcess) -> None:
        core = process.core
        index = core.log.commit
        term = core.log.term(index)
        if term is None:
            return
        if term != core.term:
            self.broken(f"{process.id} commits {index} of term {term} by counting, in term {core.term}")
        latest = core.membership.latest
        for configuration in _in_force(self._latest.get(process, latest), latest):
            voters = _voters(configuration)
            holders = [v for v in voters if v in self.seen.claims and self.seen.claims[v].holds(index, term)]
            if _is_majority(holders, voters):
                return
            debtors = [v for v in voters if v not in holders and self._still_answers_for(v, Position(term, index))]
            if _is_majority(holders + debtors, voters):
                self._bind(debtors, Position(term, index))
                return
        self.broken(f"{process.id} commits {index}, which is durable at {holders} of {voters} only")

    def _still_answers_for(self, voter: ServerId, entry: Position) -> bool:
        """Whether ``voter`` had the entry on a disk that is lost, and now owes it or takes no part."""
        past = self.seen.pasts.get(voter)
        if past is None or not any(disk.holds(entry.index, entry.term) for disk in past.disks):
            return False
        claims = self.seen.claims.get(voter)
        return claims is None or claims.is_blank or claims.holds_or_owes(entry)

    def _bind(self, debtors: list[ServerId], entry: Position) -> None:
        """From now on, "kept promises" holds them to this entry."""
        self.context.count("commits that count a lost disk")
        for debtor in debtors:
            past = self.seen.pasts[debtor]
            past.committed = max(past.committed, entry)

    def _appended(self, process: SimulatedProcess, view: View) -> None:
        """A leader's new configuration differs by one voter from the one before, which is committed."""
        core = process.core
        for entry in core.log.slice(max(view.last_index + 1, core.log.first_index), core.log.last_index):
            if entry.type is EntryType.CONFIGURATION and entry.term == core.term:
                self._one_change(process, entry)

    def _one_change(self, process: SimulatedProcess, entry: Entry) -> None:
        core = process.core
        before = [e for e in core.log.slice(core.log.commit + 1, entry.index - 1) if e.type is EntryType.CONFIGURATION]
        if before:
            self.broken(f"{process.id} changes members at {entry.index} before {before[-1].index} is committed")
        if core.log.term(core.log.commit) != core.term:
            self.broken(f"{process.id} changes members at {entry.index} before it has committed anything of its term")
        changed = set(_voters(decode_configuration(entry.data))) ^ set(_voters(core.membership.committed))
        if len(changed) > 1:
            self.broken(f"{process.id} changes {sorted(changed)} at once, at {entry.index}")


def _in_force(before: Configuration, latest: Configuration) -> tuple[Configuration, ...]:
    """The configurations by which the leader may have counted: a commit may bring the next change at once."""
    return (before,) if before == latest else (before, latest)


class Durability(Checker):
    """What was reported as durable is on the disk when the node starts again."""

    name = "durability"

    def saved(self, process: SimulatedProcess) -> None:
        """See :class:`Checker`; term and vote on the disk are the newest that were written."""
        state, host = self.seen.claims[process.id].hard_state, process.host
        if not host.is_damaged and host.disk.files.peek(Path("/", host.id, "stable")) != encode(state):
            self.broken(f"{process.id} wrote {state}, and its disk has another term or vote")

    def started(self, process: SimulatedProcess, restored: Restored) -> None:
        """See :class:`Checker`."""
        claims = self.seen.claims.get(process.id)
        if claims is not None:
            self._compare(process, claims, restored)

    def imagined(self, process: SimulatedProcess, restored: Restored) -> None:
        """See :class:`Checker`; what writes in progress take away is claimed no more."""
        self._compare(process, self.seen.claims[process.id].after_crash(), restored)

    def _compare(self, process: SimulatedProcess, claims: Claims, restored: Restored) -> None:
        was, found = claims.hard_state, restored.hard_state
        if found.term < was.term or (found.term == was.term and was.voted_for not in ("", found.voted_for)):
            self.broken(f"{process.id} wrote {was} and finds {found}")
        snapshot = restored.snapshot
        covered = snapshot.index if snapshot else 0
        terms = {entry.index: entry.term for entry in restored.entries}
        # A log that conflicts with a snapshot which has just come in gives way to it, as a whole.
        owed = claims.terms if snapshot is None or claims.holds(covered, snapshot.term) else []
        for index, term in enumerate(owed, claims.floor + 1):
            if index > covered and terms.get(index) != term:
                self.broken(f"{process.id} wrote entry {index} of term {term} and finds {terms.get(index)}")
        if snapshot is not None and terms.get(covered, snapshot.term) != snapshot.term:
            self.broken(f"{process.id} finds entry {covered} of another term than its snapshot up to there")
        if claims.floor > covered and claims.floor not in terms:
            self.broken(f"{process.id} had a snapshot up to {claims.floor} and finds one up to {covered}")


class ClearStop(Checker):
    """A node stops only because of its disk, and refuses a directory only if that was damaged."""

    name = "clear stop"

    def stopped(self, process: SimulatedProcess, error: Exception) -> None:
        """See :class:`Checker`."""
        if not isinstance(error, StorageError):
            self.broken(f"{process.id} stops: {error!r}")

    def refused(self, host: ProcessHost, error: StorageError) -> None:
        """See :class:`Checker`."""
        if not host.is_damaged and not host.is_troubled:
            self.broken(f"{host.id} refuses a directory that was not damaged: {error}")


class HangingLeader(Checker):
    """A leader steps down if its disk has not answered for much longer than an election takes.

    It may stay while no majority could go on without it: others hang as well, or cannot be reached.
    """

    name = "hanging leader makes way"

    def __init__(self, context: Context, seen: Seen, oracle: Oracle) -> None:
        super().__init__(context, seen, oracle)
        self._since: dict[SimulatedProcess, tuple[int, int]] = {}
        self._newest: dict[ServerId, SimulatedProcess] = {}

    def started(self, process: SimulatedProcess, _restored: Restored) -> None:
        """See :class:`Checker`."""
        self._newest[process.id] = process

    def ticked(self, process: SimulatedProcess) -> None:
        """See :class:`Checker`."""
        oldest = process.disk.oldest if process.leads else None
        if oldest is None or not self._others_are_well(process):
            self._since.pop(process, None)
            return
        number, since = self._since.setdefault(process, (oldest.number, process.ticks))
        if number != oldest.number:
            self._since[process] = (oldest.number, process.ticks)
        elif process.ticks - since > self._bound(process):
            self.broken(f"{process.id} leads, and its write {number} is pending since {process.ticks - since} ticks")

    @staticmethod
    def _bound(process: SimulatedProcess) -> int:
        """How long the disk may take, which grows with the time that it has taken (``replication/raft/pace.py``)."""
        return 2 * process.replica.core.pace.election_timeout + 10

    def _others_are_well(self, process: SimulatedProcess) -> bool:
        """Whether a majority without this leader has working disks and, as the leader sees it, answers soon."""
        status = process.replica.status()
        soon = self._bound(process) // 6  # well within what the leader waits for
        reached = {
            peer.id
            for peer in status.peers
            if peer.mode is not Mode.SNAPSHOT and max(peer.last_contact, peer.unanswered_for) < soon
        }
        voters = _voters(status.configuration)
        return _is_majority([v for v in voters if v in reached and self._is_well(v)], voters)

    def _is_well(self, server: ServerId) -> bool:
        process = self._newest.get(server)
        return process is not None and not process.ended and process.disk.oldest is None


RULES: Final[tuple[type[Checker], ...]] = (
    ElectionSafety,
    LeaderAppendOnly,
    LogMatching,
    LeaderCompleteness,
    StateMachineSafety,
    AcknowledgedKept,
    ExactlyOnce,
    LinearizableReads,
    RealMajorities,
    KeptPromises,
    Durability,
    ClearStop,
    HangingLeader,
    DurableClaims,
    MembersOfTheLog,
    LostForAReason,
    ConfirmedReads,
    PromptLeaders,
    BoundedMemory,
    LivingSessions,
    HeldAnswers,
    OrderOfCommands,
    ShortWaits,
    OwnAnswers,
    RefusedCommands,
    FollowedFeeds,
    GatewayRequests,
    GrantedAccounts,
    ListedInstruments,
    ClosedMarkets,
    PaidHolders,
    ConservedMoney,
    AuditedFutures,
    RequiredMargin,
    ChargedFees,
    KeptJournal,
    OrderedWatches,
    StorableState,
)
