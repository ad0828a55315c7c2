"""The latest changes of each instrument's phase, which make no report and so are not in the journal.

They are ordered by the index of their log entry, which is equal on all nodes.
"""

from struct import Struct
from typing import Final, NamedTuple

#: Changes that are kept for one symbol.  A day with a whole schedule has five.
MAX_CHANGES: Final = 64
#: The fields of a :class:`BegunPhase`.
_CHANGE: Final = Struct("<QqB")


class BegunPhase(NamedTuple):
    """A phase has begun in the log entry ``entry``, at this time of the exchange in nanoseconds."""

    entry: int
    time: int
    phase: int


class PhaseChanges:
    """Kept by symbol, so that they go on when an instrument gets another tick size, and with it another number."""

    def __init__(self, *, is_restored: bool = False) -> None:
        #: Packed, because those of every market that has ended stay.
        self._changes: dict[str, bytes] = {}
        self._forgotten: dict[str, int] = {}
        #: Nothing is known up to this index.  None behind a restore: a snapshot does not tell the machine its index.
        self._start: int | None = None if is_restored else 0

    def reach(self, index: int) -> None:
        """Note that the state includes the entries up to ``index``, and no later one."""
        if self._start is None:
            self._start = index

    def add(self, symbol: str, change: BegunPhase) -> None:
        """Keep a change, and forget the symbol's oldest one if there are too many."""
        changes = self._changes.get(symbol, b"") + _CHANGE.pack(*change)
        if len(changes) > MAX_CHANGES * _CHANGE.size:
            self._forgotten[symbol] = BegunPhase(*_CHANGE.unpack_from(changes)).entry
            changes = changes[_CHANGE.size :]
        self._changes[symbol] = changes

    def newest(self, symbol: str) -> int:
        """The index of the last change; 0 if none is known."""
        changes = self._changes.get(symbol)
        return BegunPhase(*_CHANGE.unpack_from(changes, -_CHANGE.size)).entry if changes else 0

    def known_after(self, symbol: str, applied: int) -> int:
        """The index behind which all changes up to ``applied`` are known."""
        return applied if self._start is None else min(self._forgotten.get(symbol, self._start), applied)

    def between(self, symbol: str, after: int, upto: int) -> list[BegunPhase]:
        """The known changes behind the index ``after`` and up to ``upto``, in their order."""
        changes = map(BegunPhase._make, _CHANGE.iter_unpack(self._changes.get(symbol, b"")))
        return [change for change in changes if after < change.entry <= upto]
