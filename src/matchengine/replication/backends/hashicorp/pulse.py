"""A watchdog for the Raft process, which sends something several times a second."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Final

ROUND_S: Final = 1.0
#: Silent rounds after which the process counts as hung.
PATIENCE: Final = 10


class Pulse:
    """Calls ``lost`` after more than :data:`PATIENCE` rounds without a message.

    It counts rounds instead of time, because this process may itself have been suspended.
    """

    def __init__(self, loop: asyncio.AbstractEventLoop, lost: Callable[[], None]) -> None:
        self._loop = loop
        self._lost = lost
        self._silent = 0
        self._timer = loop.call_later(ROUND_S, self._round)

    def heard(self) -> None:
        """The Raft process has sent something."""
        self._silent = 0

    def stop(self) -> None:
        """Stop watching."""
        self._timer.cancel()

    def _round(self) -> None:
        self._silent += 1
        if self._silent > PATIENCE:
            self._lost()
        else:
            self._timer = self._loop.call_later(ROUND_S, self._round)
