"""The commands that this node has proposed, and their results.

Rules of this file: a result waits here until the Raft process reports the index of its command.  Outcomes arrive in the
order of their indexes.  Results are kept only while a command of this node is pending.
"""

from collections import deque
from collections.abc import Iterable
from typing import Final

import msgspec

from matchengine.errors import EngineError, MatchEngineError
from matchengine.replication.contracts.backend import Done, Failure, Outcome, refusal_error
from matchengine.replication.raft.proposals import RefusalReason
from matchengine.replication.raft.types import MAX_ENTRY_BYTES, Entry, EntryType, Index, Term
from matchengine.util.answers import Answer

#: Limits for the pending commands of one node; they are those of the native backend.
_MAX: Final = 64 * 1024
_MAX_BYTES: Final = 64 * 1024 * 1024


class _Proposal(msgspec.Struct, frozen=True):
    """A pending command; ``term`` was the newest known one when it was proposed."""

    done: Done
    size: int
    term: Term


class PendingProposals:
    """The pending commands, by the number that the Raft process uses for them."""

    def __init__(self) -> None:
        self._in_flight: dict[int, _Proposal] = {}
        self._bytes = 0
        self._answers: deque[tuple[Index, Answer]] = deque()

    def __contains__(self, number: int) -> bool:
        return number in self._in_flight

    def refusal(self, size: int) -> MatchEngineError | None:
        """The error for a command of ``size`` bytes, or None if there is room for it."""
        if size > MAX_ENTRY_BYTES:
            return refusal_error(RefusalReason.TOO_LARGE, f"{size} bytes, limit {MAX_ENTRY_BYTES}")
        if len(self._in_flight) >= _MAX or self._bytes + size > _MAX_BYTES:
            return refusal_error(RefusalReason.BUSY)
        return None

    def begin(self, number: int, size: int, term: Term, done: Done) -> None:
        """Add a command that is being proposed."""
        self._in_flight[number] = _Proposal(done, size, term)
        self._bytes += size

    def keep(self, entries: tuple[Entry, ...], answers: Iterable[Answer]) -> None:
        """Keep the results that a pending command may need: none of them is for an entry of an older term."""
        if not self._in_flight:
            return
        term = next(iter(self._in_flight.values())).term
        for entry, answer in zip(entries, answers, strict=True):
            if entry.term >= term and entry.type is EntryType.COMMAND:
                self._answers.append((entry.index, answer))

    def settle(self, number: int, index: Index, error: MatchEngineError | None) -> None:
        """The command with this number was committed and applied at ``index``, or failed with ``error``.

        Raises EngineError when nothing was applied at ``index``.
        """
        # Before the command is removed: if this raises, give_up() has to reach it, too.
        answer = b"" if error is not None else self._answer(index)
        proposal = self._in_flight.pop(number)
        self._bytes -= proposal.size
        proposal.done(Outcome(index, answer) if error is None else Failure(error))
        if not self._in_flight:
            self._answers.clear()

    def _answer(self, index: Index) -> Answer:
        answers = self._answers
        while answers and answers[0][0] < index:  # results for other nodes
            answers.popleft()
        if not answers or answers[0][0] != index:
            raise EngineError(f"bridge: entry {index} was committed, but not applied here")
        return answers.popleft()[1]

    def give_up(self, error: Exception) -> None:
        """Fail all pending commands with ``error``."""
        given_up, self._in_flight = self._in_flight, {}
        for proposal in given_up.values():
            proposal.done(Failure(error))
