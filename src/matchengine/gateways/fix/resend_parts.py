"""Divides a long gap in a client's numbers into parts, which are requested one after the other.

Rules of this file.  An engine sends nothing new until it has answered a ResendRequest, so a cancel would wait behind
all of a gap that is requested at once.
"""

from typing import Final

#: The messages of a part.
_PART: Final = 500


class ResendParts:
    """The parts that one connection is asked for."""

    def __init__(self) -> None:
        #: The EndSeqNo of the last request; 0 if the client sends all the rest.
        self.last = 0
        self._size = _PART
        #: Whether the present part has had nothing but gap fills.
        self._is_empty = False

    def begin(self, first: int, end: int) -> int:
        """The EndSeqNo of the next request, for a gap from ``first`` up to ``end``."""
        # A client that keeps no messages may be millions ahead, and each part takes a round trip.
        is_skipped = self._is_empty and 0 < self.last < first
        self._size = 2 * self._size if is_skipped else _PART
        self._is_empty = True
        self.last = first + self._size - 1 if end - first > self._size else 0
        return self.last

    def note_resent(self, number: int) -> None:
        """Note a message of the application that has come again."""
        self._is_empty = False
        if number > self.last:
            self.last = 0  # an engine that ignores EndSeqNo would send the rest once more for each part
