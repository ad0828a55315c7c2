"""Proposes small commands without a session in groups, each command as an entry of its own.

Rules of this file.  Commands are proposed in the order in which they came.  At most one append's worth of them waits.
"""

from __future__ import annotations

from collections.abc import Callable, Hashable
from typing import Final, TypeAlias

from matchengine.replication.contracts.backend import Done, Failure, Outcome
from matchengine.replication.ingress.grouping import Grouping, GroupingLimits, Scheduler

#: See :meth:`matchengine.replication.contracts.backend.LocalReplica.propose`.
ProposeEntry: TypeAlias = Callable[[bytes, Done, bytes], None]

#: So many commands fill an append.  A command of so many bytes costs more than a round.
_MOST_WAITING: Final = 64
_LARGE_BYTES: Final = 4 * 1024
#: Such commands come in a call each, which costs the client much time as well.  If it runs on the same machine, the
#: node has less of each pause than with the streams and connections of sessions.
_CALLS: Final = GroupingLimits(busy_s=0.0005)


class GroupedProposals:
    """Passes commands to ``propose`` when :mod:`ingress.grouping` says so; each counts as a client."""

    def __init__(self, propose: ProposeEntry, scheduler: Scheduler, limits: GroupingLimits = _CALLS) -> None:
        self._propose = propose
        self._grouping = Grouping(self.send_waiting, scheduler, limits)
        self._waiting: list[tuple[bytes, Done, bytes]] = []

    def propose(self, data: bytes, done: Done, extensions: bytes) -> None:
        """Replicate one command; ``done`` gets the outcome."""
        if len(data) + len(extensions) >= _LARGE_BYTES:
            self.send_waiting()
            self._propose(data, done, extensions)
            return
        self._waiting.append((data, done, extensions))
        self._grouping.add(done)
        if len(self._waiting) >= _MOST_WAITING:
            self.send_waiting()

    def send_waiting(self) -> None:
        """Propose the commands that wait, so that an entry that is proposed next does not overtake them."""
        if not self._waiting:
            return
        waiting, self._waiting = self._waiting, []
        group = _Group(self._grouping, len(waiting))
        for data, done, extensions in waiting:
            self._propose(data, group.member(done), extensions)


class _Group:
    """Ends with the outcome of the last one of its ``size`` commands."""

    def __init__(self, grouping: Grouping, size: int) -> None:
        self._grouping = grouping
        self._clients: set[Hashable] = grouping.begin()
        self._left = size

    def member(self, done: Done) -> Done:
        def settle(outcome: Outcome | Failure) -> None:
            self._left -= 1
            if self._left:
                done(outcome)
            else:
                self._grouping.end(self._clients, lambda: done(outcome))

        return settle
