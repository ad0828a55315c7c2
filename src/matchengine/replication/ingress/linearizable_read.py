"""Linearizable reads: get a read index from the leader, wait until it is applied here, and read between commands.

Rules of this file.  The reads of a follower share their requests for a read index.  A read gets the answer to a
request that was sent after the read had arrived (thesis, section 6.4).  It waits for the answers to earlier requests
only until ``MAX_WAIT_S`` after the last one was sent.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Final

from matchengine.errors import NotLeaderError
from matchengine.replication.contracts.backend import Failure, Settle
from matchengine.replication.contracts.scheduler import MAX_WAIT_S, Scheduler, Timer
from matchengine.replication.ingress.contracts import ReadSource
from matchengine.replication.raft.types import Index

#: Questions in flight to the leader.  One every ``MAX_WAIT_S`` fills 320 ms, and a question takes two round trips.
MAX_QUESTIONS: Final = 64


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

    A question leaves at the end of a turn of the event loop, so that the reads of one message ask once.
    """

    def __init__(self, ask: Callable[[str, Settle[Index]], None], scheduler: Scheduler) -> None:
        self._ask = ask
        self._scheduler = scheduler
        #: Where the last question went; "" when all questions to that node have ended.
        self._asked = ""
        #: The numbers of the questions that are in flight to that node.
        self._in_flight: set[int] = set()
        self._questions = 0
        self._last_sent_s = 0.0
        #: The reads that have arrived since the last question was sent.
        self._waiting: list[Settle[Index]] = []
        #: Ends their wait for the questions in flight.
        self._timer: Timer | None = None

    def add(self, leader_address: str, done: Settle[Index]) -> None:
        """``done`` gets an index from which a read that arrives now is linearizable, or the failure of the question."""
        self._waiting.append(done)
        if leader_address == self._asked:
            self._limit_wait()
        else:
            # Also if a former leader has not answered yet: it may never do so.
            self._scheduler.soon(partial(self._send_if_due, leader_address))

    def follow(self, leader_address: str) -> None:
        """This node has learned of a leader, or lost it (``""``).  Reads that wait to ask any other node fail."""
        is_asking_former_leader = self._asked not in ("", leader_address)
        if is_asking_former_leader:
            for done in self._take_waiting():
                done(Failure(NotLeaderError()))

    def _limit_wait(self) -> None:
        if self._timer is None and len(self._in_flight) < MAX_QUESTIONS:
            left_s = self._last_sent_s + MAX_WAIT_S - self._scheduler.now_s()
            self._timer = self._scheduler.later(max(left_s, 0), partial(self._send, self._asked))

    def _take_waiting(self) -> list[Settle[Index]]:
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        reads, self._waiting = self._waiting, []
        return reads

    def _send_if_due(self, leader_address: str) -> None:
        if self._waiting and leader_address != self._asked:
            self._send(leader_address)

    def _send(self, leader_address: str) -> None:
        reads = self._take_waiting()
        if leader_address != self._asked:
            self._asked = leader_address
            self._in_flight.clear()
        self._questions += 1
        number = self._questions
        self._in_flight.add(number)
        self._last_sent_s = self._scheduler.now_s()

        def ended(result: Index | Failure) -> None:
            if number in self._in_flight:
                self._in_flight.remove(number)
                if not self._in_flight:
                    self._asked = ""
                    if self._waiting:
                        self._send(leader_address)
                elif self._waiting:
                    self._limit_wait()
            for done in reads:
                done(result)

        self._ask(leader_address, ended)
