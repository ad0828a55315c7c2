"""Transferring leadership (thesis section 3.10).

The leader stops appending entries, replicates until the target has its whole log, and sends it TimeoutNow.
"""

import math
from collections.abc import Iterable

from matchengine.replication.raft.core import Core
from matchengine.replication.raft.messages import TimeoutNow
from matchengine.replication.raft.nearness import Contender, choose_successor
from matchengine.replication.raft.progress import Mode, Progress
from matchengine.replication.raft.types import Index


class Transfer:
    """A transfer in progress.  ``Leadership`` owns it, so it cannot outlive its term."""

    __slots__ = ("_asked_at", "_core", "deadline", "key", "target")

    def __init__(self, core: Core, key: int, target: Progress) -> None:
        self._core = core
        #: The tick at which TimeoutNow was sent; -1 if it has not been sent yet, or the call failed.
        self._asked_at = -1
        self.key = key
        self.target = target.server.id
        # Abort after about one election timeout, so that clients are served again (thesis section 3.10).  A distant
        # target needs one round trip to acknowledge the log, and another until its RequestVote arrives.
        self.deadline = core.now + core.pace.election_timeout + 2 * target.round_trip

    def go_on(self, progress: Progress, last_index: Index) -> None:
        """Send TimeoutNow once the target holds the whole log; again on the next tick if the call failed."""
        # A target that lacks entries could lose the election (section 5.4.1).
        if progress.match == last_index and self._asked_at < 0:
            self._asked_at = self._core.now
            self._core.outbox.send(progress.server, TimeoutNow())

    def call_failed(self) -> None:
        """The call to the target failed."""
        self._asked_at = -1

    @property
    def is_late(self) -> bool:
        """Whether the deadline has passed; proposals must not be refused any longer."""
        return self._core.now >= self.deadline


def best_target(core: Core, peers: Iterable[Progress]) -> Progress | None:
    """The voter that :func:`choose_successor` takes from what replication shows; None if there is no other voter."""
    voters = {progress.server.id: progress for progress in peers if progress.is_voter}
    successor = choose_successor([_contender(core, progress) for progress in voters.values()])
    return None if successor is None else voters[successor]


def _contender(core: Core, progress: Progress) -> Contender:
    config = core.config
    is_heard = core.now - progress.last_contact <= core.pace.lease
    is_replicating = progress.mode is Mode.REPLICATE and not progress.lost_call
    is_prompt = progress.unanswered_for(core.now) < core.pace.election_timeout // 2 + progress.round_trip
    # Under load, the voters overtake each other all the time.  One that lacks no more than fits into its in-flight
    # window catches up in one round trip.
    is_close = core.log.commit - progress.match <= config.max_inflight_requests * config.max_append_entries
    return Contender(
        progress.server.id,
        is_up_to_date=is_heard and is_replicating and is_prompt and is_close,
        round_trip_s=min(progress.round_trips, default=math.inf) * config.timing.tick_ms / 1000,
        # A server that has just died may be the furthest ahead.  Choosing it would cost a whole timeout.
        merit=progress.match if is_heard else -1,
    )
