"""Linearizable reads: get a read index from the leader, wait until it is applied here, and read between commands.

Rules of this file.  A follower makes one request for a read index (a "question") on behalf of many reads.  A read may
only use the answer to a question that was sent after the read arrived (thesis, section 6.4).  While earlier questions
are in flight, the next one waits for them, but only until ``MAX_WAIT_S`` after the last one was sent, unless
``MAX_QUESTIONS`` are in flight.
"""

from collections.abc import Callable
from functools import partial
from typing import Final

from matchengine.errors import NotLeaderError
from matchengine.replication.contracts.backend import Failure, Settle
from matchengine.replication.contracts.scheduler import MAX_WAIT_S, Scheduler, Timer
from matchengine.replication.ingress.contracts import ReadSource
from matchengine.replication.raft.types import Index

#: The maximum number of questions in flight.  At one per ``MAX_WAIT_S`` they cover 320 ms, which has to be enough for
#: the two round trips that a question takes.
MAX_QUESTIONS: Final = 64


async def read_index(node: ReadSource) -> Index:
    """Wait until the state machine of ``node`` may be read; returns the applied index that the read belongs to.

    The caller must read before its next ``await``.  Raises NotLeaderError if no leader provides an index.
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
    # Check again after each wait: before this coroutine resumes, another command or a restore may have begun.
    while node.applied < index or not node.machine_is_readable:
        await node.reach(index)
    return node.applied


# --- batched reads -------------------------------------------------------------------------
# If each read asked its own question, a busy leader could not answer a few hundred of them within their timeout.  They
# would all fail, be retried by their clients, and fail again.


class BatchedReads:
    """Gets read indexes from the leader, with one question for all the reads that are waiting.

    ``ask(leader_address, done)`` requests one read index, and must call ``done`` exactly once, even on failure.  A
    question is sent at the end of the event loop's turn, so that all reads of one message need only one.
    """

    def __init__(self, ask: Callable[[str, Settle[Index]], None], scheduler: Scheduler) -> None:
        self._ask = ask
        self._scheduler = scheduler
        #: The address to which the last question was sent; "" once all questions to that node have ended.
        self._asked = ""
        #: The numbers of the questions that are in flight to that node.
        self._in_flight: set[int] = set()
        self._questions = 0
        self._last_sent_s = 0.0
        #: The reads that have arrived since the last question was sent.
        self._waiting: list[Settle[Index]] = []
        #: Sends the next question if those in flight take too long.
        self._timer: Timer | None = None

    def add(self, leader_address: str, done: Settle[Index]) -> None:
        """Add a read; ``done`` gets an index at which the read is linearizable, or the failure of its question."""
        self._waiting.append(done)
        if leader_address == self._asked:
            self._limit_wait()
        else:
            # Do not wait for questions to a former leader, which may never answer.
            self._scheduler.soon(partial(self._send_if_due, leader_address))

    def follow(self, leader_address: str) -> None:
        """Record the current leader, or ``""`` for none.  Reads that are waiting to ask any other node fail."""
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
