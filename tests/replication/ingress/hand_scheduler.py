"""A scheduler whose turns and pauses end when a test says so."""

from __future__ import annotations

from collections.abc import Callable


class HandScheduler:
    """See :class:`matchengine.replication.ingress.grouping.Scheduler`."""

    def __init__(self) -> None:
        self.at_end_of_turn: list[Callable[[], None]] = []
        self.after_pause: list[Callable[[], None]] = []
        self.has_quiet_client = False
        self.groups = 0
        self._worked_s = 0.0

    def soon(self, action: Callable[[], None]) -> None:
        self.at_end_of_turn.append(action)

    def later(self, delay_s: float, action: Callable[[], None]) -> None:
        self.after_pause.append(action)

    def worked_s(self) -> float:
        return self._worked_s

    def is_urgent(self) -> bool:
        return self.has_quiet_client

    def begin_group(self) -> None:
        self.groups += 1

    def end_turn(self) -> None:
        while self.at_end_of_turn:
            self.at_end_of_turn.pop(0)()

    def end_pause(self, worked_s: float = 0.0) -> None:
        """The oldest pause ends; the thread has worked for so long."""
        self._worked_s += worked_s
        self.after_pause.pop(0)()
