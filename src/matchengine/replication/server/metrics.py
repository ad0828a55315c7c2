"""The metrics of a node as a page for Prometheus, each with its name, its help text, its value and its labels.

Sessions, the exchange and the journal add their own metrics with ``add_metric``, and ``export/monitor.py`` has the
metrics of exporters.  The documentation site lists them all; it finds them by the names of the calls.

Rules of this file.  The node is read once for each page, and a page is made at most once a second, however often it is
asked for.  What is read of the state machine and the services is read between two commands.
"""

import asyncio
import os
import shutil
import time
from collections.abc import Iterator
from pathlib import Path
from typing import TYPE_CHECKING, Final

from prometheus_client.core import Metric
from prometheus_client.process_collector import ProcessCollector

from matchengine.errors import MatchEngineError
from matchengine.replication.auth.directory import current
from matchengine.replication.raft.progress import Mode
from matchengine.replication.raft.status import PeerStatus
from matchengine.replication.raft.types import Role
from matchengine.util import system
from matchengine.util.metric_families import counters, durations, family, page_of
from matchengine.util.work_in_flight import wait_until_done

if TYPE_CHECKING:
    from matchengine.replication.contracts.backend import EngineStatus, LogFigures
    from matchengine.replication.host.measurements import CountedCalls, Measurements
    from matchengine.replication.host.raft_node import RaftNode
    from matchengine.replication.raft.settings import Timing

_FRESH_S: Final = 1.0
#: How long a page waits for a disk that hangs, or for a state machine that is being restored, before it leaves out what
#: they know.
_TIMEOUT_S: Final = 0.5


class MetricsPage:
    """The page of ``node``."""

    def __init__(self, node: RaftNode) -> None:
        self._node = node
        self._directory = _Directory(Path(node.config.data_dir))
        self._process = ProcessCollector(registry=None)
        self._making = asyncio.Lock()
        self._page = b""
        self._made_at = -_FRESH_S

    async def read(self) -> bytes:
        """The page, which is at most a second old."""
        async with self._making:
            now = asyncio.get_running_loop().time()
            if now - self._made_at >= _FRESH_S:
                self._page = await self.make()
                self._made_at = now
            return self._page

    async def make(self) -> bytes:
        """A new page."""
        families = await self._directory.probe()
        status = await self._node.status()
        is_readable = await self._is_readable()
        families += self._process.collect()
        families += _of_status(status, self._node.config.timing)
        families += _of_progress(self._node, status)
        families += _of_time(self._node)
        families += _of_jobs(self._node)
        families += _of_levels(self._node)
        if self._node.measurements is not None:
            families += _of_measurements(self._node.measurements)
            families += _of_elections(self._node.measurements)
            families += _of_calls(self._node.measurements.calls)
        if is_readable:
            families += (family(m.name, m.text, m.read(), m.label) for m in self._node.metrics)
        return page_of(families)

    async def _is_readable(self) -> bool:
        """Wait for the end of a command that is half executed; False if that takes long."""
        try:
            async with asyncio.timeout(_TIMEOUT_S):
                await self._node.wait_applied(0)
        except TimeoutError, MatchEngineError:
            return False
        return True


class _Directory:
    """Probes the node's directory on a thread, one probe at a time, because the disk may hang."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self._probe: asyncio.Future[tuple[int, int]] | None = None

    async def probe(self) -> list[Metric]:
        """Bytes of the directory and free bytes; nothing from a disk that does not answer."""
        if self._probe is None:
            self._probe = asyncio.ensure_future(asyncio.to_thread(_sizes, self._path))
        done, _ = await wait_until_done([self._probe], timeout_s=_TIMEOUT_S)
        if not done:
            return []
        probe, self._probe = self._probe, None
        if probe.exception() is not None:
            return []
        used, free = probe.result()
        return [
            family("data_bytes", "Disk space that the node's directory takes.", used),
            family("disk_free_bytes", "Disk space that is left for the node's directory.", free),
        ]


def _sizes(path: Path) -> tuple[int, int]:
    used = 0
    for directory, _, names in os.walk(path):
        for name in names:
            try:
                used += system.allocated_bytes(os.stat(os.path.join(directory, name)))
            except FileNotFoundError:
                continue  # the log has just dropped it
    return used, shutil.disk_usage(path).free


def _of_status(status: EngineStatus, timing: Timing) -> Iterator[Metric]:
    voters = status.configuration.voters()
    yield family("has_leader", "Whether this node leads or knows a leader.", bool(status.leader_id))
    yield family("is_leader", "Whether this node leads.", status.role is Role.LEADER)
    roles = {role.name.lower(): role is status.role for role in Role}
    yield family("role", "1 for the role that this node has.", roles, "role")
    yield family("term", "The current term.", status.term)
    yield family("terms_total", "Terms since the start of this node; each began with an election.", status.terms_seen)
    yield family("voters", "Voters of the cluster, as far as this node knows.", len(voters))
    yield family("members", "Members of the cluster, including non-voters.", len(status.configuration.servers))
    yield family("is_voter", "Whether this node has a vote.", status.id in voters)
    yield family("first_index", "The oldest entry of this node's log.", status.first_index)
    yield family("last_index", "The newest entry of this node's log.", status.last_index)
    yield family("commit_index", "The newest entry that this node knows to be committed.", status.commit_index)
    yield family("applied_index", "The newest entry that the state machine has executed.", status.applied_index)
    yield family("snapshot_index", "The last entry of the newest snapshot.", status.snapshot_index)
    text = "1 while no snapshot can hold the state of this node's machine, so that its log grows."
    yield family("state_is_unstorable", text, bool(status.snapshot_fault))
    text = "On the leader: timers of the machine that fail, so that their commands are not applied."
    yield family("timers_failing", text, len(status.failing_timers))
    if status.last_contact_ms is not None:
        text = "Time since the last message from a leader; 0 on the leader."
        yield family("leader_contact_seconds", text, status.last_contact_ms / 1000)
    if status.syncs is not None:
        yield durations("sync_seconds", "How long a sync of the log took.", status.syncs)
    if status.log is not None:
        yield from _of_log(status.log, status.peers)
        if status.role is Role.LEADER:
            text = "On the leader: how many more voters may fail."
            yield family("failure_tolerance", text, _failure_tolerance(status))
    yield from _of_peers(status, timing.tick_ms / 1000)
    yield from _of_traffic(status)


def _of_progress(node: RaftNode, status: EngineStatus) -> Iterator[Metric]:
    text = "Median duration of the log's syncs of the last seconds."
    yield family("recent_sync_seconds", text, status.fsync_us / 1e6)
    text = "On the leader: how long entries have waited while none was committed."
    yield family("commit_stall_seconds", text, node.progress_watch.stalls(status).commit_s)


def _of_time(node: RaftNode) -> Iterator[Metric]:
    offset_ns = node.group.clock.offset_ns
    text = "How far this node's clock is ahead of the cluster's time; negative if it is behind."
    yield family("clock_offset_seconds", text, {} if offset_ns is None else offset_ns / 1e9)
    own = current(node.tls)
    ends = {} if own is None else {"node": own.ends_at, "authority": own.authority_ends_at}
    text = "When a certificate expires; the label is node or authority."
    yield family("certificate_expiry_timestamp_seconds", text, ends, "certificate")


def _of_jobs(node: RaftNode) -> Iterator[Metric]:
    callbacks = node.group.callbacks
    text = "On the leader: jobs of on_leadership that an exception has ended until the next election."
    yield family("leader_jobs_failed", text, callbacks.failed_jobs)
    text = "How often a job of on_leadership was started again after an exception."
    yield family("leader_job_restarts_total", text, callbacks.job_restarts)


def _of_levels(node: RaftNode) -> Iterator[Metric]:
    text = "Whether feature_level or another member keeps the cluster below the newest feature level of this node."
    yield family("feature_level_behind", text, node.feature_levels.is_behind)


def _failure_tolerance(status: EngineStatus) -> int:
    """The voters that have answered the leader within an election timeout, less a majority."""
    heard = {peer.id for peer in status.peers if peer.is_heard}
    voters = status.configuration.voters()
    return len({status.id, *heard}.intersection(voters)) - (len(voters) // 2 + 1)


def _of_log(log: LogFigures, peers: tuple[PeerStatus, ...]) -> Iterator[Metric]:
    # The stamp may come from the clock of another leader.
    age_ns = max(0, time.time_ns() - log.oldest_stamp_ns) if log.oldest_stamp_ns else 0
    text = (
        "Age of the oldest entry of this node's log. A follower that is down for longer needs a snapshot, and never "
        "catches up if the restore also takes longer."
    )
    yield family("oldest_entry_seconds", text, age_ns / 1e9)
    yield family("segment_rotations_total", "Log segments that were started after a full one.", log.rotations)
    yield family("segment_removals_total", "Log segments that compaction has removed.", log.removals)
    yield family("segment_fill_seconds", "Time taken to fill the last full log segment.", log.filled_in_ns / 1e9)
    lags = {peer.id: log.lag_bytes[peer.id] for peer in peers if peer.is_match_known}
    text = "On the leader: size of the entries in its log that a follower is missing; absent while that is unknown."
    yield family("peer_lag_bytes", text, lags, "peer")


def _of_traffic(status: EngineStatus) -> Iterator[Metric]:
    """What this node has measured while it led."""
    peers = status.traffic.items()
    text = "Round trip of a heartbeat to a follower, without disk access."
    yield durations("peer_round_trip_seconds", text, {peer: each.heartbeats for peer, each in peers}, "peer")
    text = "Round trip of an append to a follower, including the follower's sync."
    yield durations("peer_append_seconds", text, {peer: each.appends for peer, each in peers}, "peer")
    text = "Snapshots that this node has begun to send to a follower."
    yield family("snapshots_sent_total", text, {peer: each.snapshots for peer, each in peers}, "peer")


def _of_peers(status: EngineStatus, tick_s: float) -> Iterator[Metric]:
    """The leader's view of its followers; without values on the others."""
    lags = {peer.id: status.last_index - peer.match for peer in status.peers if peer.is_match_known}
    text = "On the leader: entries that a follower is missing; absent while that is unknown."
    yield family("peer_lag_entries", text, lags, "peer")
    ages = {peer.id: peer.last_contact * tick_s for peer in status.peers}
    yield family("peer_contact_seconds", "On the leader: time since a follower's last response.", ages, "peer")
    waits = {peer.id: peer.unanswered_for * tick_s for peer in status.peers}
    text = "On the leader: how long entries have been in flight to a follower without a response."
    yield family("peer_wait_seconds", text, waits, "peer")
    sizes = {peer.id: peer.inflight_bytes for peer in status.peers}
    yield family("peer_inflight_bytes", "On the leader: size of the entries in flight to a follower.", sizes, "peer")
    installing = {peer.id: peer.mode is Mode.SNAPSHOT for peer in status.peers}
    text = "On the leader: 1 while a follower receives a snapshot, because the log has dropped what it is missing."
    yield family("peer_gets_snapshot", text, installing, "peer")


def _of_elections(measured: Measurements) -> Iterator[Metric]:
    text = "Leaders that this node has seen, including the first."
    yield family("leader_changes_total", text, measured.leader_changes)
    changes = {(old.name.lower(), new.name.lower()): count for (old, new), count in measured.role_changes.items()}
    text = (
        "Changes of this node's role. A change from follower means a missed heartbeat or a transfer; a change from "
        "leader means a lost majority or a step-down."
    )
    yield counters("role_changes_total", text, changes, "from", "to")


def _of_calls(calls: CountedCalls) -> Iterator[Metric]:
    text = (
        "Finished gRPC calls of clients, by status. PERMISSION_DENIED means a wrong role, and RESOURCE_EXHAUSTED an "
        "exceeded quota. CANCELLED includes streams that the client closed."
    )
    yield counters("calls_total", text, calls.ended, "method", "code")
    yield durations("call_seconds", "Duration of unary gRPC calls.", calls.durations)


def _of_measurements(measured: Measurements) -> Iterator[Metric]:
    text = "From the proposal of an entry at this node until it was committed and executed."
    yield durations("commit_seconds", text, measured.commit)
    yield durations("apply_seconds", "How long the state machine took to execute an entry.", measured.apply)
    yield family("proposals_pending", "Entries that were proposed at this node and have no outcome.", measured.pending)
    text = "Age of the oldest entry that was proposed at this node and is not applied yet, or 0."
    yield family("oldest_pending_seconds", text, measured.oldest_pending_ns() / 1e9)
    text = "Entries that were proposed at this node and failed, by error."
    yield family("proposals_failed_total", text, measured.failed, "error")
    yield family("restore_seconds", "How long the last restore from a snapshot took.", measured.restore_ns / 1e9)
    yield family("is_restoring", "1 while this node restores a snapshot.", measured.is_restoring)
    text = "The last full minute of log time, counted from the epoch."
    yield family("answers_minute", text, measured.answers.minute)
    text = "Checksum of all responses in answers_minute; equal on all nodes that report the same minute."
    yield family("answers_checksum", text, measured.answers.checksum)
