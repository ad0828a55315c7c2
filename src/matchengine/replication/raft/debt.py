"""What a server owes its cluster after it has started with an empty disk.

    ``Core.debt``     the server
    UNKNOWN_DEBT      holds all calls, and does not stand, while its driver asks the others (``recall.py``)
    a position        takes entries; it does not stand, and votes only for candidates whose logs reach that position
    NO_DEBT           is like any other, because the log on its disk has reached that position

Its acknowledgements count at once, because they are real.  To give no vote at all before the catch-up would leave two
voters without a leader for good.

Rules of this file.  A debt never rises.  No call is handled before the debt is on disk.  Otherwise a received snapshot
could outlast a crash that the debt does not, and the server would then take itself for an ordinary member.
"""

from collections import deque
from typing import Final

import msgspec

from matchengine.replication.raft.core import Core
from matchengine.replication.raft.messages import Recalled, Received, StrangersNamed
from matchengine.replication.raft.types import NO_DEBT, SPENT_VOTE, UNKNOWN_DEBT, Position, Restored

#: For how many election timeouts a call is held.  A leader waits as long for a server that it has added.
_HOLD_TIMEOUTS: Final = 5


def in_doubt(restored: Restored) -> Restored:
    """``restored``, with an unknown debt if nothing in it shows that the server has ever taken part."""
    state = restored.hard_state
    has_voted_or_followed = state.term > 1 or bool(state.voted_for)
    has_history = restored.snapshot is not None or len(restored.entries) > 1
    if has_voted_or_followed or has_history:
        return restored
    return msgspec.structs.replace(restored, hard_state=msgspec.structs.replace(state, debt=UNKNOWN_DEBT))


class Debt:
    """Records, lowers and ends the debt of ``core``, and holds the calls that arrive before it is known."""

    __slots__ = ("_core", "_held", "_write", "holds_calls", "strangers")

    def __init__(self, core: Core) -> None:
        self._core = core
        self.holds_calls = core.debt == UNKNOWN_DEBT
        #: The addresses whose calls fail.  Without its cluster's identity, a server has no other defence against them.
        self.strangers = frozenset[str]()
        #: The calls with their ticks of arrival.  A refusal would make a leader that adds this server back off.
        self._held: deque[tuple[int, Received]] = deque()
        #: The number of the write that first has the debt; 0 while the debt is unknown.
        self._write = 0

    def hold(self, call: Received) -> None:
        """Keep ``call`` for :meth:`written`."""
        self._held.append((self._core.now, call))

    def strangers_named(self, event: StrangersNamed) -> None:
        """Replace :attr:`strangers`."""
        self.strangers = event.addresses

    def recalled(self, event: Recalled) -> None:
        """Record the debt, or lower it: a witness may have lost its last entries in a crash since it reported them."""
        core = self._core
        if core.debt == UNKNOWN_DEBT:
            core.owe(self._unless_paid(event.debt), max(event.term, core.term), SPENT_VOTE)
            self._write = core.writes.number_of_vote()
        elif event.debt < core.debt:
            core.owe(event.debt, core.term, core.voted_for)

    def written(self, number: int) -> list[Received]:
        """Writes up to ``number`` are durable; returns the calls that may be handled now."""
        if not 0 < self._write <= number:
            return []
        self.holds_calls = False
        calls = [call for _, call in self._held]
        self._held.clear()
        return calls

    def tick(self) -> None:
        """Fail the calls that have waited too long, and end a debt that is paid."""
        core = self._core
        while self._held and core.now - self._held[0][0] > _HOLD_TIMEOUTS * core.ticks.election_timeout:
            _, call = self._held.popleft()
            core.outbox.fail(call.token, f"{core.id} has no data, and waits for the other voters to answer it")
        if core.debt != self._unless_paid(core.debt):
            core.owe(NO_DEBT, core.term, core.voted_for)

    def _unless_paid(self, debt: Position) -> Position:
        log = self._core.log
        # The entries of a snapshot count as durable before the log is reset, but the snapshot itself is on disk.
        is_paid = debt == NO_DEBT or Position(log.term(log.durable) or 0, log.durable) >= debt
        return NO_DEBT if is_paid else debt
