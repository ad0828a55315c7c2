"""Keeps reads from overtaking a command whose deadline has passed.

A command that was stamped before its deadline is executed whenever its entry commits, and a slow disk or a pause can
delay that for a long time.  A read in the meantime would not see the command.  Since the deadline has passed, the
client would wrongly conclude that the command will never be executed.

Rules of this file.  A read that begins after a command's deadline waits for the command's outcome.  Only the leader
that proposed the command has to do this: a later leader serves no read until all older entries are committed or lost.
"""

from collections import deque
from collections.abc import Callable
from functools import partial
from itertools import count

from matchengine.replication.contracts.backend import Done, Failure, Outcome


class OpenDeadlines:
    """The deadlines of the commands that this node has proposed, and that have no outcome yet."""

    def __init__(self) -> None:
        self._numbers = count()
        #: The deadlines by command number, oldest command first.
        self._deadlines_ns: dict[int, int] = {}
        #: The waiting reads, each with the number of the last command that it waits for.
        self._reads: deque[tuple[int, Callable[[], None]]] = deque()

    def watch(self, deadline_ns: int, done: Done) -> Done:
        """Record a command that is about to be proposed; returns the callback to use instead of ``done``."""
        number = next(self._numbers)
        self._deadlines_ns[number] = deadline_ns
        return partial(self._settle, number, done)

    def after_overdue(self, now_ns: int, read: Callable[[], None]) -> None:
        """Call ``read()`` as soon as all commands whose deadline is before ``now_ns`` have their outcome."""
        if min(self._deadlines_ns.values(), default=now_ns) >= now_ns:
            read()
            return
        last_overdue = max(number for number, deadline_ns in self._deadlines_ns.items() if deadline_ns < now_ns)
        self._reads.append((last_overdue, read))

    def _settle(self, number: int, done: Done, outcome: Outcome | Failure) -> None:
        del self._deadlines_ns[number]
        done(outcome)
        while self._reads and self._are_settled(self._reads[0][0]):
            _, read = self._reads.popleft()
            read()

    def _are_settled(self, last: int) -> bool:
        """Whether all commands up to this number have their outcome."""
        oldest = next(iter(self._deadlines_ns), None)
        return oldest is None or oldest > last
