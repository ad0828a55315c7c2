"""Linearizable reads: get a read index from the leader, wait until it is applied here, and read between commands.

Rules of this file.  The reads of a follower share their requests for a read index.  A read gets the answer to a
request that was sent after the read had arrived (thesis, section 6.4).  At most one request to the known leader is in
flight.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

from matchengine.errors import NotLeaderError
from matchengine.replication.contracts.backend import Failure, Settle
from matchengine.replication.ingress.contracts import ReadSource
from matchengine.replication.raft.types import Index


async def read_index(node: ReadSource) -> Index:
    """Wait until the state machine of ``node`` may be read; returns the applied index that the read belongs to.

    The read must follow without an ``await`` between.  Raises NotLeaderError when no leader gives an index.
    """
    if node.is_leader:
        index = await node.confirm_read_index()
    elif node.leader_address:
        index = await node.ask_read_index(node.leader_address)
    else:
        raise NotLeaderError
    return await wait_readable(node, index)


async def wait_readable(node: ReadSource, index: Index) -> Index:
    """Wait until ``node`` has applied ``index`` and its state machine may be read; returns the applied index."""
    # A loop, because a later command may begin, or a snapshot may come, between the event and this coroutine's turn.
    while node.applied < index or not node.machine_is_readable:
        await node.reach(index)
    return node.applied


# --- shared reads --------------------------------------------------------------------------
# With a question for each read, some hundred reads take a busy leader longer than a question may take.  They would all
# fail, be repeated by their clients, and fail again.


class SharedReads:
    """``ask(leader_address, done)`` asks for one read index, and calls ``done`` once, also after a failure.

    ``soon(action)`` calls it at the end of this turn of the event loop, so that the reads of one message ask once.
    """

    def __init__(self, ask: Callable[[str, Settle[Index]], None], soon: Callable[[Callable[[], None]], object]) -> None:
        self._ask = ask
        self._soon = soon
        #: Where the last question is in flight; "" when it has ended.
        self._asked = ""
        self._questions = 0
        #: The reads that have arrived since it was sent.
        self._waiting: list[Settle[Index]] = []

    def add(self, leader_address: str, done: Settle[Index]) -> None:
        """``done`` gets an index from which a read that arrives now is linearizable, or the failure of the question."""
        self._waiting.append(done)
        # Also if a former leader has not answered yet: it may never do so.
        if leader_address != self._asked:
            self._soon(partial(self._send_if_due, leader_address))

    def follow(self, leader_address: str) -> None:
        """This node has learned of a leader, or lost it (``""``).  Reads that wait to ask any other node fail."""
        is_asking_former_leader = self._asked not in ("", leader_address)
        if is_asking_former_leader:
            reads, self._waiting = self._waiting, []
            for done in reads:
                done(Failure(NotLeaderError()))

    def _send_if_due(self, leader_address: str) -> None:
        if self._waiting and leader_address != self._asked:
            self._send(leader_address)

    def _send(self, leader_address: str) -> None:
        reads, self._waiting = self._waiting, []
        self._asked = leader_address
        self._questions += 1
        number = self._questions

        def ended(result: Index | Failure) -> None:
            if number == self._questions:
                self._asked = ""
                if self._waiting:
                    self._send(leader_address)
            for done in reads:
                done(result)

        self._ask(leader_address, ended)
