"""The state that the checkers of a simulation share, and the error that they raise."""

from copy import copy
from dataclasses import dataclass, field
from typing import Final

from matchengine.replication.raft.ready import Write
from matchengine.replication.raft.types import (
    NO_DEBT,
    SPENT_VOTE,
    Entry,
    HardState,
    Index,
    Position,
    Restored,
    Role,
    ServerId,
    Term,
)

#: Rules that belong to no checker: the run itself, or a part of it, sees them broken.
PROGRESS: Final = "progress"
AGREEMENT: Final = "agreement"
CLEAR_STOP: Final = "clear stop"
COMMITTED_IN_ORDER: Final = "committed in order"
STEPS_END: Final = "steps end"
IDLE_SESSIONS: Final = "idle sessions end"
MEMORY: Final = "bounded memory"
JOURNAL: Final = "journal"
REDEMPTIONS_FINISH: Final = "redemptions finish"
TIMERS: Final = "timers fire"
NEWEST_RESULT: Final = "watchers get the newest result"
NEXT_NODE: Final = "the next node"
TIMEOUTS: Final = "timeouts of reads"
STATED_CAUSE: Final = "errors name their cause"
GAPS: Final = "gaps are final"
OWN_CLUSTER: Final = "own cluster"
#: No rule that could be left out: whatever raised an error is at fault, and the run cannot go on.
UNEXPECTED: Final = "unexpected error"


class InvariantError(AssertionError):
    """The checker named ``invariant`` found a violation."""

    def __init__(self, invariant: str, text: str) -> None:
        super().__init__(f"{invariant}: {text}")
        self.invariant = invariant
        self.text = text

    def __reduce__(self) -> tuple[type[InvariantError], tuple[str, str]]:
        """Failures travel between the processes of a campaign."""
        return type(self), (self.invariant, self.text)


class View:
    """The state of a process's core at the last check."""

    __slots__ = ("commit", "last_index", "last_term", "role", "term")

    def __init__(self) -> None:
        self.role = Role.FOLLOWER
        self.term: Term = 0
        self.last_index: Index = 0
        self.last_term: Term = 0
        self.commit: Index = 0


class Claims:
    """What a server's disk has to hold, because its storage has reported these writes as durable.

    ``floor`` is the newest index of which a reset or compaction may have left only a snapshot.
    """

    def __init__(self, restored: Restored) -> None:
        self.hard_state = restored.hard_state
        snapshot = restored.snapshot
        self.floor: Index = restored.entries[0].index - 1 if restored.entries else snapshot.index if snapshot else 0
        self.terms: list[Term] = [entry.term for entry in restored.entries]
        self.pending: list[Write] = []

    @property
    def last_index(self) -> Index:
        """The newest entry."""
        return self.floor + len(self.terms)

    def holds(self, index: Index, term: Term) -> bool:
        """Whether the disk has the entry, or a snapshot that covers it."""
        if index <= self.floor:
            return True
        return index <= self.last_index and self.terms[index - self.floor - 1] == term

    def holds_or_owes(self, committed: Position) -> bool:
        """Whether the disk makes its server refuse every candidate that lacks this entry."""
        return self.hard_state.debt >= committed or self.holds(committed.index, committed.term)

    @property
    def is_blank(self) -> bool:
        """Whether the server has never taken part, so that it must ask the others first."""
        return self.hard_state.term <= 1 and not self.hard_state.voted_for

    def written(self, write: Write) -> None:
        """Note that ``write`` is durable."""
        self.pending.remove(write)
        if write.hard_state is not None:
            self.hard_state = write.hard_state
        if write.reset is not None:
            self.floor, self.terms = write.reset.index, []
        if write.truncate_from is not None:
            del self.terms[max(0, write.truncate_from - self.floor - 1) :]
        self.terms += [entry.term for entry in write.entries]
        if write.compact_to is not None and write.compact_to > self.floor:
            del self.terms[: write.compact_to - self.floor]
            self.floor = write.compact_to

    def after_crash(self) -> Claims:
        """What the disk would still have to hold if the process ended now."""
        twin = copy(self)
        twin.terms, twin.pending = self.terms.copy(), self.pending.copy()
        twin.crash()
        return twin

    def crash(self) -> None:
        """Writes in progress may have been done or not, so what they remove is not expected any more."""
        for write in self.pending:
            if write.reset is not None:
                self.terms = []
            if write.truncate_from is not None:
                del self.terms[max(0, write.truncate_from - self.floor - 1) :]
        self.pending.clear()


@dataclass
class Past:
    """What others may rely on, although the server has lost its disk since."""

    #: The newest entry that may have been committed with its help.
    committed: Position = NO_DEBT
    #: The newest term that may have been won with its vote.
    won_term: Term = 0
    #: What each of its lost disks held.
    disks: list[Claims] = field(default_factory=list)
    #: The terms and candidates of the votes on those disks.
    votes: set[tuple[Term, ServerId]] = field(default_factory=set)


class Seen:
    """The observations that all checkers share: committed entries, and what every disk has to hold."""

    def __init__(self) -> None:
        self.committed: list[Entry] = []
        #: In which term each entry of ``committed`` was first known as such.
        self.committed_in: list[Term] = []
        self.first_committed: Index = 1
        self.claims: dict[ServerId, Claims] = {}
        #: Durable votes: who got the vote of (term, voter), ever.
        self.votes: dict[tuple[Term, ServerId], set[ServerId]] = {}
        #: The newest term that has had a leader.
        self.won_term: Term = 0
        #: Of the servers that have lost a disk.
        self.pasts: dict[ServerId, Past] = {}

    @property
    def last_committed(self) -> Index:
        """The newest index known to be committed."""
        return self.first_committed + len(self.committed) - 1

    def entry(self, index: Index) -> Entry:
        """The committed entry at ``index``."""
        return self.committed[index - self.first_committed]

    def vote(self, voter: ServerId, state: HardState) -> None:
        """Note a durable vote."""
        if state.voted_for not in ("", SPENT_VOTE):
            self.votes.setdefault((state.term, voter), set()).add(state.voted_for)

    def wipe(self, server: ServerId) -> None:
        """Note that the server has an empty disk."""
        past = self.pasts.setdefault(server, Past())
        past.won_term = self.won_term
        if self.committed:
            past.committed = Position(self.committed[-1].term, self.last_committed)
        if server in self.claims:
            past.disks.append(self.claims.pop(server))
        past.votes = {(term, each) for (term, voter), given in self.votes.items() if voter == server for each in given}

    def is_in_debt(self, server: ServerId) -> bool:
        """Whether the server's disk has a debt, known or not.  New servers begin with one too."""
        claims = self.claims.get(server)
        return claims is None or claims.is_blank or claims.hard_state.debt != NO_DEBT

    def is_witness(self, server: ServerId) -> bool:
        """Whether a server in debt would rely on this one, which takes a log beyond the founding entry."""
        return not self.is_in_debt(server) and self.claims[server].last_index > 1

    def has_forgotten(self, server: ServerId) -> bool:
        """Whether the server has lost a disk, and has not caught up since."""
        past = self.pasts.get(server)
        if past is None:
            return False
        return self.is_in_debt(server) or not self.claims[server].holds(past.committed.index, past.committed.term)
