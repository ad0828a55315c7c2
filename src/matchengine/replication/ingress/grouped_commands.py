"""Packs the small commands of many sessions into one log entry, which is cheaper than an entry for each.

:mod:`ingress.group_commit` decides when the waiting commands are sent.  They are also sent as soon as they fill an
entry.  A large command is always sent at once in an entry of its own, and compressed.

Under overload, commands first wait for their turn (:mod:`ingress.turns`).

Rules of this file.  The commands of a session are proposed in the order in which they arrived.  Waiting commands are
proposed even if leadership is lost or the node stops; the backend then refuses them.  If an entry fails, each of its
commands fails with that error, just as if it had been sent alone.  Memory is bounded: at most one entry's worth of
commands waits, and the backend limits the bytes in flight.
"""

from collections.abc import Callable
from functools import partial
from math import inf
from typing import Final

import msgspec

from matchengine.replication.contracts.backend import Done, Failure, Outcome, refusal_error
from matchengine.replication.contracts.scheduler import Scheduler
from matchengine.replication.ingress.contracts import CallBacklog
from matchengine.replication.ingress.group_commit import LARGE_BYTES, GroupCommit
from matchengine.replication.ingress.open_deadlines import OpenDeadlines
from matchengine.replication.ingress.turns import ROUND_WORK_S, Turns, Verdict, Waiting
from matchengine.replication.raft.proposals import RefusalReason
from matchengine.replication.raft.types import MAX_ENTRY_BYTES
from matchengine.replication.sessions import (
    COMMAND_ROW,
    ENVELOPE,
    SessionCommand,
    commands_envelope,
    compressed_envelope,
    split_answers,
)
from matchengine.replication.sessions.deadlines import earliest_deadline, stand_in_for
from matchengine.replication.sessions.request_table import TABLED
from matchengine.replication.sessions.work import WorkCost

#: See :meth:`matchengine.replication.contracts.backend.LocalReplica.propose`.
type Propose = Callable[[bytes, Done], None]


class GroupLimits(msgspec.Struct, frozen=True):
    """The limits for packing commands into one entry.

    A command of ``large_bytes`` or more gets an entry of its own.  ``entry_bytes`` is the maximum size of a packed
    entry, and must leave room for any smaller command.  ``commands`` is the maximum number of small commands without an
    outcome; it equals the backends' limit on entries.
    """

    large_bytes: int = LARGE_BYTES
    entry_bytes: int = MAX_ENTRY_BYTES
    commands: int = 64 * 1024


GROUP_LIMITS: Final = GroupLimits()


class StandInOutcome(Outcome, frozen=True):
    """The outcome of a command that was refused for overload: LATE, or the answer to an earlier attempt."""


class GroupedCommands:
    """Proposes all session commands of a node.

    ``checked(command)`` returns the command to log in its place; see :meth:`sessions.SessionMachine.checked`.
    ``work`` is the machine's.
    """

    def __init__(
        self,
        propose: Propose,
        scheduler: Scheduler,
        limits: GroupLimits = GROUP_LIMITS,
        checked: Callable[[SessionCommand], SessionCommand] = lambda command: command,
        backlog: CallBacklog | None = None,
        work: WorkCost | None = None,
    ) -> None:
        self.turns = Turns(work or WorkCost(scheduler.now_s), scheduler.now_s)
        self._checked = checked
        self.deadlines = OpenDeadlines()
        self._propose = propose
        self._group_commit = GroupCommit(self.send_waiting, scheduler, backlog)
        self._limits = limits
        #: Small commands that have no outcome yet, waiting ones included.
        self._unanswered = 0
        #: The commands that wait, and the callback for the outcome of each.
        self._waiting: list[SessionCommand] = []
        self._callbacks: list[Done] = []
        #: The size of the entry that the waiting commands will make.
        self._waiting_bytes = ENVELOPE.size
        self._waiting_units = 0

    @property
    def has_waiting(self) -> bool:
        """Whether commands wait to be proposed."""
        return bool(self._waiting)

    def propose(self, command: SessionCommand, done: Done, answer_by_s: float = inf) -> None:
        """Replicate one command; ``done`` gets the outcome, whose result is the answer to this command alone.

        If the node is too busy to answer by ``answer_by_s``, a stand-in is replicated instead.
        """
        turns = self.turns
        units = turns.cost.units_of(len(command.payload))
        has_options = command.acknowledged >= TABLED
        # A command with a deadline is stamped only when its turn has come, so that an overload makes it late.
        if turns.must_wait(units, can_expire=has_options or answer_by_s < inf):
            decide = partial(self._decide, command, done)
            turns.join(Waiting(command.session_id, command.sequence, len(command.payload), answer_by_s, decide))
        elif has_options:
            self.propose_now(command, done)
        else:
            self._pack(self._checked(command), done, units)  # fast path: no deadline to watch, and nobody waits

    def _decide(self, command: SessionCommand, done: Done, verdict: Verdict) -> None:
        if verdict is Verdict.GO:
            self.propose_now(command, done)
        elif verdict is Verdict.TOO_LATE:
            self._pack(stand_in_for(command), partial(_settle_stand_in, done), 0)
        else:
            done(Failure(refusal_error(RefusalReason.BUSY)))

    def propose_now(self, command: SessionCommand, done: Done) -> None:
        """As :meth:`propose`, for a command that has had its turn."""
        command = self._checked(command)
        if (deadline_ns := earliest_deadline(command)) is not None:
            done = self.deadlines.watch(deadline_ns, done)
        turns = self.turns
        self._pack(command, done, turns.cost.units_of(len(command.payload)))
        if turns.lines and self._waiting_units * turns.cost.mean_s >= ROUND_WORK_S:
            self.send_waiting()

    def _pack(self, command: SessionCommand, done: Done, units: int) -> None:
        if len(command.payload) >= self._limits.large_bytes:
            if any(waiting.session_id == command.session_id for waiting in self._waiting):
                self.send_waiting()
            # Compress here even if the client sent a compressed block.  The client's block may be malformed, and
            # versions of LZ4 agree only on well-formed blocks.
            self.turns.units_ahead += units
            self._propose(compressed_envelope(command), partial(self._end_work, units, done))
        elif self._unanswered >= self._limits.commands:
            done(Failure(refusal_error(RefusalReason.BUSY)))
        else:
            self._add(command, done, units)

    def _add(self, command: SessionCommand, done: Done, units: int) -> None:
        size = COMMAND_ROW.size + len(command.payload)
        if self._waiting_bytes + size > self._limits.entry_bytes:
            self.send_waiting()
        self._waiting.append(command)
        self._callbacks.append(done)
        self._waiting_bytes += size
        self._waiting_units += units
        self.turns.units_ahead += units
        self._unanswered += 1
        self._group_commit.request()

    def send_waiting(self) -> None:
        """Propose the waiting commands now, so that the next entry cannot overtake them."""
        if not self._waiting:
            return
        envelope, sent = commands_envelope(self._waiting), self._callbacks
        self._waiting, self._callbacks, self._waiting_bytes = [], [], ENVELOPE.size
        done = partial(self._end_work, self._waiting_units, partial(self._settle, sent))
        self._waiting_units = 0
        self._group_commit.begin(1)
        self._propose(envelope, partial(self._group_commit.end, done))

    def _end_work(self, units: int, done: Done, outcome: Outcome | Failure) -> None:
        self.turns.units_ahead -= units
        done(outcome)
        self.turns.advance()

    def _settle(self, sent: list[Done], outcome: Outcome | Failure) -> None:
        self._unanswered -= len(sent)
        if isinstance(outcome, Failure) or len(sent) == 1:
            for done in sent:
                done(outcome)
        else:
            for done, answer in zip(sent, split_answers(outcome.result, len(sent)), strict=True):
                done(Outcome(outcome.index, answer))


def _settle_stand_in(done: Done, outcome: Outcome | Failure) -> None:
    done(outcome if isinstance(outcome, Failure) else StandInOutcome(outcome.index, outcome.result))
