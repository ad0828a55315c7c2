"""The turns of commands that come without a session.  They have no sequence yet, so a refusal needs no entry."""

import asyncio
from functools import partial
from math import inf
from typing import TYPE_CHECKING

from matchengine.replication.admission.caller import CLIENT
from matchengine.replication.contracts.backend import refusal_error
from matchengine.replication.ingress.request_errors import OverloadError
from matchengine.replication.ingress.turns import Verdict, Waiting
from matchengine.replication.raft.proposals import RefusalReason

if TYPE_CHECKING:
    from matchengine.replication.host.raft_node import RaftNode


class OwnTurns:
    """Lets tasks wait for room in the log of ``node``.  Those of one client continue in their order."""

    def __init__(self, node: RaftNode) -> None:
        self._node = node
        #: The tasks that have their turn, and have not continued yet.
        self._woken: set[asyncio.Future[Verdict]] = set()

    async def wait(self, size_bytes: int, answer_by_s: float) -> None:
        """Return when a command may be proposed; raises OverloadError if its answer would come too late."""
        turns = self._node.group.commands.turns
        units = turns.cost.units_of(size_bytes)
        if not (self._woken or turns.must_wait(units, can_expire=answer_by_s < inf)):
            return
        loop = asyncio.get_running_loop()
        decided: asyncio.Future[Verdict] = loop.create_future()
        turns.join(Waiting(CLIENT.get(), 0, size_bytes, answer_by_s, partial(self._decide, decided, units)))
        try:
            if decided.done():
                await asyncio.sleep(0)  # earlier tasks have been woken, but have not run yet
            verdict = await decided
        finally:
            if decided in self._woken:
                self._woken.remove(decided)
                turns.units_ahead -= units
                loop.call_soon(turns.advance)  # by then the command counts as proposed, or never will
        if verdict is Verdict.TOO_LATE:
            raise OverloadError("the cluster is too busy to answer in time; the command was not executed")
        if verdict is Verdict.DROPPED:
            raise refusal_error(RefusalReason.BUSY)

    def _decide(self, decided: asyncio.Future[Verdict], units: int, verdict: Verdict) -> None:
        if decided.cancelled():
            return
        decided.set_result(verdict)
        if verdict is Verdict.GO:
            self._woken.add(decided)
            self._node.group.commands.turns.units_ahead += units
