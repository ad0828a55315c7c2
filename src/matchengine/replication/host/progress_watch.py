"""Detects slow disks, stalled commits and stalled followers, for a node's log, status and metrics.

It only reads the backend's status once a second, so it works on both backends and adds no cost per entry.
"""

import asyncio
import contextlib
import logging
import time
from collections import deque
from collections.abc import Awaitable, Callable, Hashable, Mapping
from typing import Final, NamedTuple

from matchengine.errors import MatchEngineError
from matchengine.replication.contracts.backend import SLOW_SYNC_US, STALL_S, EngineStatus
from matchengine.replication.raft.progress import Mode
from matchengine.replication.raft.status import PeerStatus
from matchengine.replication.raft.types import Index, Role, ServerId
from matchengine.util.link_timeout import transfer_s

logger = logging.getLogger(__name__)

_POLL_S: Final = 1

_SLOW_DISK: Final = "node %(node)s: a sync of the log takes %(ms)d ms; check its disk, and what else writes to it"
_DISK_RECOVERED: Final = "node %(node)s: a sync of the log takes %(ms)d ms again"
_NO_COMMITS: Final = (
    "node %(node)s has committed nothing for %(seconds)d s, and %(entries)d entries wait; "
    "check the disks of the voters, and the links to them"
)
_COMMITS_RESUMED: Final = "node %(node)s commits again"
_NO_PROGRESS: Final = (
    "follower %(peer)s makes no progress: it has acknowledged nothing for %(seconds)d s, and lacks %(entries)d entries"
)
_NO_ANSWER: Final = "follower %(peer)s makes no progress: it has acknowledged nothing for %(seconds)d s"
_SLOW_APPEND: Final = (
    "follower %(peer)s is slow: it has acknowledged nothing for %(seconds)d s, "
    "while %(bytes)d bytes of entries are on their way to it"
)
_SLOW_SNAPSHOT: Final = (
    "follower %(peer)s is slow: it has acknowledged nothing for %(seconds)d s, while it is being sent a snapshot"
)
_PROGRESS_RESUMED: Final = "follower %(peer)s makes progress again"


class StalledFollower(NamedTuple):
    """A follower that lacks entries, and has acknowledged none for ``seconds``."""

    seconds: float
    missing_entries: int
    #: The bytes of the appends in flight, if a slow link could explain the delay; otherwise 0.
    sending_bytes: int
    gets_snapshot: bool


class Stalls(NamedTuple):
    """How long each kind of progress has been stalled, accurate to a second."""

    #: The time since this node's applied index last changed.  It also grows in a healthy but idle cluster.
    apply_idle_s: float
    #: On the leader: for how long entries have waited while none was committed.
    commit_s: float
    #: On the leader: the followers that have been stalled for ``STALL_S``, if the backend reports their progress.
    followers: Mapping[ServerId, StalledFollower]


class _Standstill:
    """Measures how long a position has stayed the same.  A position of None means that no progress is expected."""

    def __init__(self) -> None:
        self._position: Hashable = None
        self._since_s = 0.0

    def note(self, position: Hashable, now_s: float) -> float:
        if position is None or position != self._position:
            self._position = position
            self._since_s = now_s
        return now_s - self._since_s


class ProgressWatch:
    """Watches the node whose status ``read_status()`` returns."""

    def __init__(
        self, read_status: Callable[[], Awaitable[EngineStatus]], clock: Callable[[], float] = time.monotonic
    ) -> None:
        self._read_status = read_status
        self._clock = clock
        self._applied = _Standstill()
        self._committed = _Standstill()
        self._matches: dict[ServerId, _Standstill] = {}
        self._slow_disk = _Standstill()
        #: The commit index at each of the last polls, oldest first.
        self._commits: deque[Index] = deque([0], maxlen=STALL_S // _POLL_S + 1)
        #: The warnings that have been logged, and whose cause has not ended yet.
        self._has_warned_of_disk = False
        self._has_warned_of_commits = False
        self._follower_warnings: dict[ServerId, str] = {}

    @property
    def earlier_commit_index(self) -> Index:
        """The commit index of at least ``STALL_S`` ago, which every healthy member has applied by now."""
        return self._commits[0]

    def stalls(self, status: EngineStatus) -> Stalls:
        """The current stalls, given an up-to-date ``status``."""
        now_s = self._clock()
        awaits_commit = status.role is Role.LEADER and status.commit_index < status.last_index
        self._matches = {peer.id: self._matches.get(peer.id) or _Standstill() for peer in status.peers}
        followers = {}
        for peer in status.peers:
            missing_entries = status.last_index - peer.match
            seconds = self._matches[peer.id].note(peer.match if missing_entries else None, now_s)
            if seconds >= STALL_S:
                followers[peer.id] = _stalled_follower(peer, seconds, missing_entries)
        return Stalls(
            apply_idle_s=self._applied.note(status.applied_index, now_s),
            commit_s=self._committed.note(status.commit_index if awaits_commit else None, now_s),
            followers=followers,
        )

    async def keep_watching(self) -> None:
        """Poll until cancelled."""
        while True:
            await asyncio.sleep(_POLL_S)
            with contextlib.suppress(MatchEngineError):  # the backend is too busy to answer, or is stopping
                self.poll(await self._read_status())

    def poll(self, status: EngineStatus) -> None:
        """Record ``status``, and log each problem that has begun or ended."""
        if status.is_shut_down:
            return
        self._commits.append(status.commit_index)
        stalls = self.stalls(status)
        self._log_disk(status)
        self._log_commits(status, stalls.commit_s)
        self._log_followers(status, stalls.followers)

    def _log_disk(self, status: EngineStatus) -> None:
        slow_for_s = self._slow_disk.note(True if status.fsync_us > SLOW_SYNC_US else None, self._clock())
        is_slow = slow_for_s >= STALL_S
        fields = {"node": status.id, "ms": round(status.fsync_us / 1000)}
        if is_slow and not self._has_warned_of_disk:
            logger.warning(_SLOW_DISK, fields)
        elif self._has_warned_of_disk and not is_slow:
            logger.info(_DISK_RECOVERED, fields)
        self._has_warned_of_disk = is_slow

    def _log_commits(self, status: EngineStatus, seconds: float) -> None:
        has_stopped = seconds >= STALL_S
        if has_stopped and not self._has_warned_of_commits:
            waiting = status.last_index - status.commit_index
            logger.warning(_NO_COMMITS, {"node": status.id, "seconds": int(seconds), "entries": waiting})
        elif self._has_warned_of_commits and not has_stopped and status.role is Role.LEADER:
            logger.info(_COMMITS_RESUMED, {"node": status.id})
        self._has_warned_of_commits = has_stopped

    def _log_followers(self, status: EngineStatus, stalled: Mapping[ServerId, StalledFollower]) -> None:
        warned, self._follower_warnings = self._follower_warnings, {}
        for peer in status.peers:
            follower = stalled.get(peer.id)
            if follower is None:
                if peer.id in warned:
                    logger.info(_PROGRESS_RESUMED, {"peer": peer.id})
                continue
            # Once a follower is reported as stuck, retries must not make the warning alternate between slow and stuck.
            text = _NO_PROGRESS if warned.get(peer.id) == _NO_PROGRESS else _warning_of(follower)
            self._follower_warnings[peer.id] = text
            if text != warned.get(peer.id):
                sizes = {"entries": follower.missing_entries, "bytes": follower.sending_bytes}
                # A leader cannot know how many entries a follower lacks until it has reached that follower.
                template = text if peer.is_match_known else _NO_ANSWER
                logger.warning(template, {"peer": peer.id, "seconds": int(follower.seconds), **sizes})


def _stalled_follower(peer: PeerStatus, seconds: float, missing_entries: int) -> StalledFollower:
    # The leader cannot see how much of a message has arrived.  It sees only that the follower answers heartbeats.
    may_be_receiving = peer.is_heard and seconds <= transfer_s(peer.inflight_bytes)
    sending_bytes = peer.inflight_bytes if may_be_receiving else 0
    gets_snapshot = peer.is_heard and peer.mode is Mode.SNAPSHOT
    return StalledFollower(seconds, missing_entries, sending_bytes, gets_snapshot)


def _warning_of(follower: StalledFollower) -> str:
    if follower.gets_snapshot:
        return _SLOW_SNAPSHOT
    return _SLOW_APPEND if follower.sending_bytes else _NO_PROGRESS
