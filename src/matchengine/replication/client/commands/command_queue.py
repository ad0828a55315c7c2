"""The commands of a session that have no answer yet, in the order of their sequences.

Rules of this file.  Answers remove commands from the front of the queue.  Only a command that no node can have is
removed otherwise, and those behind it then move up.  After a stream has broken, its commands are written to the next
one, with the same sequences.  An answer in slices continues there at the position that was reached, because all nodes
have the same bytes.  There is no IO and no clock, so the simulator runs this code.
"""

from collections import deque
from collections.abc import Callable, Sized
from enum import Enum
from itertools import islice
from typing import Final, NamedTuple

from matchengine.errors import (
    MatchEngineError,
    SessionClosedError,
    SessionExpiredError,
    SessionRefusedError,
    SessionRolledBackError,
)
from matchengine.replication.client.contracts import SliceBounds
from matchengine.replication.sessions import SessionStatus
from matchengine.util.link_timeout import LinkTimeout

#: Time for a node that still reports to be the leader to make progress with small commands, in seconds.
TIMEOUT_S: Final = 5.0
#: The next answer waits for one message to the leader and one append to its followers, not for all that is in flight.
_MAX_AWAITED_BYTES: Final = 1024 * 1024

_ANSWERED: Final = (SessionStatus.OK, SessionStatus.FORGOTTEN, SessionStatus.LATE)


class MovedError(Exception):
    """The stream must be replaced by a new one; another node may lead."""


class NumberedCommand[C, T]:
    """A command without a complete answer; ``ticket`` is what the owner needs to complete it.

    ``position`` is the received part of its answer, in the units of the slices.
    """

    __slots__ = ("command", "position", "sequence", "ticket")

    def __init__(self, sequence: int, command: C, ticket: T) -> None:
        self.sequence = sequence
        self.command = command
        self.ticket = ticket
        self.position = 0


class Taken[T](NamedTuple):
    """The command that a response belongs to, and whether the response completes its answer."""

    ticket: T
    is_last: bool


class CommandQueue[C, T]:
    """The commands of one session, from their submission to their answers.

    ``session_id`` is 0 until the session is open.  ``acknowledged`` is the sequence of the last complete answer, and is
    sent with each command.  ``progress`` increases with each answer and each slice.
    """

    def __init__(self) -> None:
        self.session_id = 0
        self.acknowledged = 0
        self.progress = 0
        self._next_sequence = 1
        self._queue: deque[NumberedCommand[C, T]] = deque()
        self._written = 0
        #: No node has a command with a higher sequence.
        self._last_sent = 0

    def __len__(self) -> int:
        return len(self._queue)

    @property
    def in_flight(self) -> int:
        """The number of commands on the stream without an answer."""
        return self._written

    def in_flight_bytes(self, size_of: Callable[[C], int]) -> int:
        """The size of the commands on the stream without an answer."""
        return sum(size_of(numbered.command) for numbered in islice(self._queue, self._written))

    def add(self, command: C, ticket: T) -> None:
        """Append a command."""
        self._queue.append(NumberedCommand(self._next_sequence, command, ticket))
        self._next_sequence += 1

    def withdraw(self, ticket: T) -> bool:
        """Remove the command of a caller that has given up; False if a node may have it, or if it has ended."""
        withdrawn = next((numbered for numbered in self._queue if numbered.ticket is ticket), None)
        if withdrawn is None or withdrawn.sequence <= self._last_sent:
            return False
        self._queue.remove(withdrawn)
        # No node has a later command either, so those can move up.
        for numbered in self._queue:
            if numbered.sequence > withdrawn.sequence:
                numbered.sequence -= 1
        self._next_sequence -= 1
        return True

    # --- one stream ------------------------------------------------------------------------

    def next_to_write(self) -> NumberedCommand[C, T] | None:
        """The next command for this stream, which then counts as written; None if there is none."""
        if self._written == len(self._queue):
            return None
        numbered = self._queue[self._written]
        self._written += 1
        self._last_sent = max(self._last_sent, numbered.sequence)
        return numbered

    def further_to_write[S: Sized](self: CommandQueue[S, T], max_count: int, max_bytes: int) -> list[S]:
        """The commands that share a request with the one from :meth:`next_to_write`; they count as written too."""
        further = []
        room = max_bytes
        for numbered in islice(self._queue, self._written, self._written + max_count):
            room -= len(numbered.command)
            if room < 0:
                break
            further.append(numbered.command)
        self._written += len(further)
        return further

    def last_written(self, count: int) -> list[T]:
        """The tickets of the ``count`` commands that were written last."""
        return [numbered.ticket for numbered in islice(self._queue, self._written - count, self._written)]

    def stream_ended(self) -> None:
        """The stream has ended: all commands have to be written again."""
        self._written = 0

    def answered(self, sequence: int, status: int, part: SliceBounds | None = None) -> Taken[T]:
        """Match a response to the first command.

        Raises MovedError if a new stream is necessary, SessionExpiredError and SessionRefusedError if the session has
        ended.
        """
        self.check(sequence, status)
        if not self._written or sequence != self._queue[0].sequence:
            raise MovedError
        numbered = self._queue[0]
        if numbered.position != (0 if part is None else part.position):
            raise MovedError
        self.progress += 1
        if part is not None and part.more:
            numbered.position += part.size
            return Taken(numbered.ticket, is_last=False)
        self._written -= 1
        self.acknowledged = sequence
        return Taken(self._queue.popleft().ticket, is_last=True)

    def check(self, sequence: int, status: int) -> None:
        """As :func:`check_status`, for the response to a command of this session."""
        # All earlier commands were answered, and so committed.  Only a recovery can have taken one of them back.
        if status == SessionStatus.SEQUENCE_GAP and sequence == self.acknowledged + 1:
            raise rolled_back("the cluster lacks the last commands that it had acknowledged in this session:")
        check_status(sequence, status)

    def give_up(self) -> list[T]:
        """Clear the queue; returns the tickets of its commands."""
        tickets = [numbered.ticket for numbered in self._queue]
        self._queue.clear()
        self._written = 0
        return tickets


def check_status(sequence: int, status: int) -> None:
    """Raise the error for a status after which the session cannot go on with the next command."""
    if status in _ANSWERED:
        return
    raise _refusal(sequence, status)


_OPEN_OUTCOME: Final = "whether its unacknowledged commands took effect is unknown"
_ENDINGS: Final[dict[SessionStatus, tuple[type[SessionExpiredError], str]]] = {
    SessionStatus.UNKNOWN_SESSION: (SessionExpiredError, f"the cluster no longer knows this session; {_OPEN_OUTCOME}"),
    SessionStatus.EXPIRED: (
        SessionExpiredError,
        f"this session was idle for too long and has expired; {_OPEN_OUTCOME}",
    ),
    SessionStatus.EVICTED: (
        SessionClosedError,
        f"the cluster closed this session: its unacknowledged answers took too much memory; {_OPEN_OUTCOME}",
    ),
    SessionStatus.ENDED_BY_OPERATOR: (SessionClosedError, f"an operator closed this session; {_OPEN_OUTCOME}"),
}


def ending_of(status: int) -> MatchEngineError:
    """The error for a status which says that the cluster no longer has the session."""
    kind, text = _ENDINGS[SessionStatus(status)]
    error = kind(text)
    error.is_unexplained = status == SessionStatus.UNKNOWN_SESSION
    if isinstance(error, SessionClosedError):
        error.is_by_operator = status == SessionStatus.ENDED_BY_OPERATOR
    return error


def rolled_back(finding: str) -> SessionRolledBackError:
    """The error for a session of which a recovery has dropped commands, as ``finding`` shows."""
    return SessionRolledBackError(
        f"{finding} a recovery from a lost majority has rolled the session back. Read the state to see which "
        "commands remain, and send the others again"
    )


def _refusal(sequence: int, status: int) -> MatchEngineError | MovedError:
    if status in _ENDINGS:
        return ending_of(status)
    if status in (SessionStatus.SESSION_FULL, SessionStatus.SEQUENCE_GAP):
        # Full: the next attempt has newer acknowledgements.  Gap: the command followed a refused one.
        return MovedError()
    return SessionRefusedError(f"sequence {sequence}: {status_name(status)}")


def status_name(status: int) -> str:
    """The name of the status, or its number if this version does not know it."""
    return SessionStatus(status).name if status in set(SessionStatus) else str(status)


class Suspicion(Enum):
    """How to treat a silent node; ``SILENT``: ask whether it still leads."""

    NONE = 0
    SILENT = 1
    GONE = 2


class ProgressTimeout:
    """Distinguishes a slow node from a dead one, by the progress of its stream every ``interval_s``.

    ``link`` outlives the stream: a new stream repeats all commands, so with the same limit it would be left as well.
    ``in_flight_bytes`` returns the size of the commands that have no answer.
    """

    def __init__(self, interval_s: float, progress: int, link: LinkTimeout, in_flight_bytes: Callable[[], int]) -> None:
        self._interval_s = interval_s
        self._progress = progress
        self._link = link
        self._in_flight_bytes = in_flight_bytes
        self.silent_s = 0.0
        #: The progress at which the commands that are being timed will be answered, and how long they have waited.
        self._awaited = progress
        self._waited_s = 0.0

    def check(self, in_flight: int, progress: int) -> Suspicion:
        """The judgement after another interval; ``progress`` counts answers and slices."""
        self._time_answers(in_flight, progress)
        if not in_flight or progress != self._progress:
            self._progress = progress
            self.silent_s = 0.0
            return Suspicion.NONE
        self.silent_s += self._interval_s
        if self.silent_s < self._link.limit_s(min(self._in_flight_bytes(), _MAX_AWAITED_BYTES)):
            return Suspicion.SILENT
        self._link.expired()
        return Suspicion.GONE

    def _time_answers(self, in_flight: int, progress: int) -> None:
        """Tell the link how long all commands in flight have taken.  Answers come in bursts, so a gap says little."""
        if progress < self._awaited:
            self._waited_s += self._interval_s
            return
        if progress != self._progress:
            self._link.answered(self._waited_s + self._interval_s)
        self._awaited = progress + in_flight
        self._waited_s = 0.0
