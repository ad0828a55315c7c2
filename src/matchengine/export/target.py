"""What an export needs of the system that it writes to."""

from collections import Counter
from collections.abc import Callable, Collection, Sequence
from contextlib import AbstractAsyncContextManager
from typing import Final, Literal, NamedTuple, Protocol

from matchengine.errors import StorageError
from matchengine.export.following import ExportPosition
from matchengine.venue.client.drop_copy import LogEntries

#: A start behind the retention, a gap, or another cluster.
type BreakKind = Literal["start", "gap", "cluster"]


class TargetAwayError(StorageError):
    """The target has failed in a way that may pass.  Only a new connection tells what it has kept."""


class PositionMovedError(Exception):
    """Another exporter has written since this one read the position; nothing was changed."""


class RowsEnd(NamedTuple):
    """Where the rows of one kind end, if that is before the position."""

    generation: int
    log_index: int


#: The end of a table or topic that has no rows at all.
NO_ROWS: Final = RowsEnd(1, 0)


class ExportWriter(Protocol):
    """A connection to a target.  Each method stores its rows and the position after them together, or neither."""

    position: ExportPosition
    #: Counts the clusters whose rows the target has, because a restored cluster gives ids a second time.
    generation: int
    #: The kinds that have lost rows, as when a table was truncated.  They are refilled before anything is added.
    refills: dict[str, RowsEnd]

    async def add(self, entries: LogEntries, cluster: str) -> Counter[str]:
        """Write the rows of the entries that follow the position; returns their number by kind."""

    async def skip(self, kind: BreakKind, to: ExportPosition, complete_since: int = 0) -> None:
        """Go on at another position, and record that.  Another cluster begins a generation."""

    async def refill(self, kinds: Collection[str], entries: LogEntries, *, is_gap: bool = False) -> Counter[str]:
        """Write the rows of these kinds again, or record that they lack the entries; the position stays."""

    async def generation_start(self) -> int:
        """The log index after which the current generation begins, if it is not the first."""

    def _advance_refills(self, kinds: Collection[str], index: int) -> None:
        for kind in kinds:
            if index < self.position.index:
                self.refills[kind] = RowsEnd(self.generation, index)
            else:
                del self.refills[kind]


class ExportTarget(Protocol):
    """A system that takes these ``kinds`` of rows."""

    kinds: Sequence[str]
    #: For messages: the target, where it records breaks, and the option that begins a separate export.
    name: str
    breaks: str
    option: str

    def connect(self, on_wait: Callable[[TargetAwayError], None], /) -> AbstractAsyncContextManager[ExportWriter]:
        """A writer at the stored position.  Errors of the target that may pass leave as TargetAwayError.

        ``on_wait`` is called while a call takes unusually long.  If it raises the error, the call ends with it.
        """
