"""Moments of a run at which faults do most harm, and the traps that wait for them."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from enum import StrEnum
from typing import Final, TypeAlias

from matchengine.replication.raft.types import ServerId


class Moment(StrEnum):
    """Something that happens to one node."""

    ELECTED = "a leader is elected"
    FIRST_COMMIT = "a leader commits its first entry"
    DEPOSED = "another leads and it does not know"
    CHANGE_PENDING = "a change of the members is pending"
    TRUNCATED = "a log loses entries"
    SNAPSHOT_COMING = "a snapshot comes in"
    SNAPSHOT_DURABLE = "a snapshot has come in"
    RESTORING = "a snapshot is restored"
    STARTED = "a node has started"
    COMMANDS_WAIT = "commands wait to share an entry"


Trap: TypeAlias = Callable[[ServerId], None]
#: No more traps than these wait at one time for one moment.
_MOST_WAITING: Final = 4


class Traps:
    """The traps that wait.  Each is sprung by one moment, the oldest trap first."""

    def __init__(self) -> None:
        self._waiting: dict[Moment, deque[Trap]] = {}

    def has_room(self, moment: Moment) -> bool:
        """Whether there is room for another trap for this moment."""
        return len(self._waiting.get(moment, ())) < _MOST_WAITING

    def add(self, moment: Moment, trap: Trap) -> None:
        """``trap`` hears of the next such moment for which no older one waits."""
        self._waiting.setdefault(moment, deque()).append(trap)

    def comes(self, moment: Moment, server: ServerId) -> None:
        """Spring a trap: the moment has come at ``server``."""
        waiting = self._waiting.get(moment)
        if waiting:
            trap = waiting.popleft()
            trap(server)

    def clear(self) -> None:
        """Remove all traps."""
        self._waiting.clear()
