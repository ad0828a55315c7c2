"""Bounds the time for which commands hold the node's thread.

Rules of this file.  The time decides only when a command is executed, never whether, in which order or with what
result.  A command that has begun is not interrupted, and each step executes at least one.
"""

from collections.abc import Callable
from math import inf
from typing import Final

#: After this much work, a step begins no further command.
STEP_S: Final = 0.01
#: A heartbeat needs many turns of the event loop, so one free turn between two steps would not let it through in time.
_PAUSE_PER_WORK: Final = 0.1


class StepTimer:
    """``later(delay_s, action)`` ends a pause.  With the defaults no time passes, so no step is ever over."""

    def __init__(
        self,
        now_s: Callable[[], float] = lambda: 0.0,
        later: Callable[[float, Callable[[], None]], object] = lambda _delay_s, action: action(),
    ) -> None:
        self._now_s = now_s
        self._later = later
        #: Whether the next step has to wait.
        self.is_pausing = False
        #: Short steps add up, as far as the thread was not free between them.
        self._worked_s = 0.0
        self._began_s = inf
        self._ended_s = -inf

    def begin(self) -> None:
        """A step begins."""
        self._began_s = self._now_s()
        free_s = self._began_s - self._ended_s
        self._worked_s = max(self._worked_s - free_s, 0)

    def is_over(self) -> bool:
        """Whether a step is running that has used up its time."""
        return self._worked_s + self._now_s() - self._began_s >= STEP_S

    def end(self, on_resumed: Callable[[], None]) -> None:
        """The step has ended.  If it has used up its time, a pause follows, and then ``on_resumed()``."""

        def resume() -> None:
            self.is_pausing = False
            on_resumed()

        self._ended_s = self._now_s()
        self._worked_s += self._ended_s - self._began_s
        self._began_s = inf
        if self._worked_s >= STEP_S:
            pause_s = self._worked_s * _PAUSE_PER_WORK
            self._worked_s = 0.0
            self.is_pausing = True
            self._later(pause_s, resume)
