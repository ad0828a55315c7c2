"""Collects the garbage of calls in small portions.

gRPC leaves a reference cycle behind for each call.  After some thousand calls that would start a collection, which
visits the objects of all streams that have begun since the last one: 40 ms for a thousand of them, while orders wait.
"""

from __future__ import annotations

import gc
from typing import Final

#: The objects of so many streams are visited in about a millisecond.
_CALLS: Final = 32
#: Python counts these collections, but begins none of older objects because of them.
_CALLS_FOR_OLDER: Final = 1024 * _CALLS


class YoungGarbage:
    """That of the calls to one server."""

    def __init__(self) -> None:
        self._calls = 0

    def count_call(self) -> None:
        """A call begins."""
        self._calls += 1
        if not self._calls % _CALLS and gc.isenabled():
            gc.collect(0 if self._calls % _CALLS_FOR_OLDER else 1)
