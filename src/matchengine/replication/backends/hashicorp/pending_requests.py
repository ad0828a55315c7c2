"""The requests to the Raft process that are not commands, and the reads that share one of them."""

import asyncio
from collections.abc import Callable, Iterator
from typing import Final

from matchengine.errors import (
    BusyError,
    EngineError,
    MatchEngineError,
    StoppedError,
    UnknownOutcomeError,
)
from matchengine.replication.backends.hashicorp import bridge_frames as frames
from matchengine.replication.backends.hashicorp.bridge_frames import (
    BridgeOperation,
    BridgeRequest,
)
from matchengine.replication.contracts.backend import (
    Done,
    Failure,
    Outcome,
    Settle,
)

#: Limit for pending requests, barriers included; the Raft process has room for as many.
_MAX_REQUESTS: Final = 8 * 1024


class PendingRequests:
    """The requests without an outcome, each under one of ``numbers``.

    ``stopped()`` is why the backend has stopped, if it has.
    """

    def __init__(
        self, numbers: Iterator[int], send: Callable[[bytes], None], stopped: Callable[[], Exception | None]
    ) -> None:
        self._numbers = numbers
        self._send = send
        self._stopped = stopped
        self._requests: dict[int, Settle[frames.BridgeOutcome]] = {}

    def ask_index(self, request: BridgeRequest, done: Done, *, lasting: bool = False) -> None:
        """A ``lasting`` request may still take effect if the backend stops before the answer arrives."""
        begun = self._stopped() is None

        def on_outcome(outcome: frames.BridgeOutcome | Failure) -> None:
            if not isinstance(outcome, Failure):
                done(Outcome(outcome.index))
            elif lasting and begun and isinstance(outcome.error, StoppedError):
                done(Failure(UnknownOutcomeError(f"node stopped: {outcome.error}")))
            else:
                done(outcome)

        self.ask(request, on_outcome)

    def ask(self, request: BridgeRequest, on_outcome: Settle[frames.BridgeOutcome]) -> None:
        """Send a request, unless the backend has stopped or too many are pending."""
        if (cause := self._stopped()) is not None:
            on_outcome(Failure(StoppedError(str(cause))))
        elif len(self._requests) >= _MAX_REQUESTS:
            on_outcome(Failure(BusyError(f"{_MAX_REQUESTS} requests are pending already")))
        else:
            self.send(request, on_outcome)

    def send(self, request: BridgeRequest, on_outcome: Settle[frames.BridgeOutcome]) -> None:
        """Send a request in any case."""
        number = next(self._numbers)
        self._requests[number] = on_outcome
        self._send(frames.encode_request(number, request))

    def settle(self, outcome: frames.BridgeOutcome, error: MatchEngineError | None) -> None:
        """End a request with its outcome, or with ``error``; raises EngineError if there is no such request."""
        asked = self._requests.pop(outcome.id, None)
        if asked is None:
            raise EngineError(f"bridge: outcome for unknown request {outcome.id}")
        asked(outcome if error is None else Failure(error))

    def give_up(self, error: Exception) -> None:
        """Fail all pending requests with ``error``."""
        requests, self._requests = self._requests, {}
        for on_outcome in requests.values():
            on_outcome(Failure(error))


class BarrierReads:
    """Confirms the leadership for reads with a barrier, because HashiCorp's VerifyLeader also counts non-voters.

    The reads of one turn of the event loop share a barrier, and so do all that arrive during the one before.
    ``not_leader()`` makes the error for a node that has lost its leadership.
    """

    def __init__(self, requests: PendingRequests, not_leader: Callable[[], MatchEngineError]) -> None:
        self._requests = requests
        self._not_leader = not_leader
        self._readers: list[Done] = []
        self._barrier_in_flight = False

    def add(self, done: Done) -> None:
        """Call ``done`` with the outcome of a barrier that begins after now."""
        self._readers.append(done)
        if not self._barrier_in_flight:
            self._barrier_in_flight = True
            asyncio.get_running_loop().call_soon(self._begin_barrier)

    def _begin_barrier(self) -> None:
        readers, self._readers = self._readers, []
        self._barrier_in_flight = True

        def passed(outcome: Outcome | Failure) -> None:
            self._barrier_in_flight = False
            if isinstance(outcome, Failure) and isinstance(outcome.error, UnknownOutcomeError):
                # Whether the barrier takes effect is open, but the reads have none.
                outcome = Failure(self._not_leader())
            if self._readers:
                self._begin_barrier()
            for done in readers:
                done(outcome)

        self._requests.ask_index(BridgeRequest(BridgeOperation.BARRIER), passed)
