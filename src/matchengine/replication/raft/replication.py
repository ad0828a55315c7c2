"""What a leader sends to one follower, and when (section 5.3; pipelining: thesis section 10.2.2).

The leader's view of the follower, and its state table, are in ``progress.py``.
"""

from typing import Final

from matchengine.replication.raft.core import Core
from matchengine.replication.raft.match_search import SearchPhase
from matchengine.replication.raft.messages import AppendEntries, InstallSnapshot
from matchengine.replication.raft.progress import Mode, Progress
from matchengine.replication.raft.reads import MAX_ROUNDS
from matchengine.replication.raft.types import SnapshotMeta

#: How many heartbeats to one follower may be in flight, not counting the extra ones for read rounds.  Several are
#: allowed, so that one lost call does not look like a failed leader.  The limit keeps calls to a dead server from
#: piling up.
MAX_HEARTBEATS = 8
# These are read on hot paths, and an enum member is slower to look up than a global.
_REPLICATE: Final = Mode.REPLICATE
_SINGLE: Final = SearchPhase.SINGLE
_EXHAUSTED: Final = SearchPhase.EXHAUSTED
#: If no newer snapshot can be expected, the leader sends its current one after this many failed attempts, although the
#: follower may have applied more.  With backoff, these attempts take about a third of a second in the fast profile.
_ATTEMPTS_BEFORE_OLDER_SNAPSHOT: Final = 6


def is_due(core: Core, progress: Progress) -> bool:
    """Whether an append or a snapshot may be sent now; heartbeats have their own interval."""
    if progress.mode is not _REPLICATE:
        return progress.outstanding is None and core.now >= progress.retry_at
    config = core.config
    if (
        progress.inflight_requests >= config.max_inflight_requests
        or progress.inflight_bytes >= config.max_inflight_bytes
    ):
        return False  # the window is full
    if progress.next > core.log.last_index:
        return _news_is_due(core, progress)
    # Coalesce small appends while others are in flight: entries that arrive meanwhile share one request and one fsync.
    # An in-flight request that carries only the commit index needs no fsync and holds nothing back.  Between distant
    # servers every commit sends such a request, and waiting for it would cost the next command a second round trip.
    has_room = progress.inflight_requests < config.max_partial_requests or not progress.has_entries_in_flight
    # Coalesce only until the next tick, because waiting for a distant follower's response would add a round trip.
    has_waited = core.now > progress.last_append
    if (has_room or has_waited) and not entries_can_wait(core, progress):
        return True
    # A full request is never deferred.  Otherwise a spare follower would get only one request per ``max_lag_ticks``,
    # and fall further and further behind.
    return _fills_a_request(core, progress)


def _fills_a_request(core: Core, progress: Progress) -> bool:
    """Whether enough entries wait to fill a request, by number or by size."""
    config, log, sent = core.config, core.log, progress.next - 1
    return (
        log.last_index - sent >= config.max_append_entries or log.size(sent, log.last_index) >= config.max_append_bytes
    )


def _news_is_due(core: Core, progress: Progress) -> bool:
    """Whether to send the commit index alone, because there are no entries that would carry it."""
    silence = core.now - progress.last_append
    # An empty append proves a match only up to ``next - 1``, which caps its commit index (see ``_send_entries``).
    if min(core.log.commit, progress.next - 1) > progress.sent_commit:
        return silence >= commit_interval(core, progress)
    # Resend an unchanged commit index periodically: a follower forgets it when it restarts, and heartbeat responses do
    # not reveal that.
    return silence >= core.ticks.heartbeat_timeout // 2


def replicate(core: Core, progress: Progress, read_round: int) -> None:
    """Send the appends that are due, up to the in-flight window, or one snapshot; afterwards ``is_due`` is False."""
    # The loop is bounded by the window, so that no follower state can make the leader spin here.
    for _ in range(core.config.max_inflight_requests):
        if not is_due(core, progress):
            return
        prev = progress.next - 1
        prev_term = None if progress.search.phase is _EXHAUSTED else core.log.term(prev)
        if prev_term is None:
            # The consistency check needs the term at ``prev``.  If compaction has dropped that term, or the logs match
            # nowhere, the follower needs a snapshot (section 7).
            _send_snapshot_or_wait(core, progress)
            return
        _send_entries(core, progress, prev, prev_term, read_round)


def asks_anew(core: Core, progress: Progress, rejected: AppendEntries, *, was_probe: bool) -> bool:
    """Whether the next request after a rejection may make progress, so that it needs no backoff."""
    log = core.log
    if log.snapshot is not None and (
        progress.search.phase is _EXHAUSTED or log.term(progress.next - 1) is None  # a snapshot comes next
    ):
        # Resending a snapshot that the follower has already installed does not help: HashiCorp Raft keeps entries that
        # conflict with a snapshot, and only a snapshot that ends beyond its log replaces them.
        return log.snapshot.index > progress.match
    # A follower that always refuses would otherwise get the same request again and again, as fast as it answers.
    return not was_probe or progress.next <= rejected.prev_log_index


def _send_entries(core: Core, progress: Progress, prev: int, prev_term: int, read_round: int) -> None:
    config = core.config
    # The second pass of the search for a match (``match_search.py``) probes every index, so its probes carry no
    # entries.  The exception is ``prev`` 0, where an empty append would be a heartbeat and skip the consistency check.
    is_bare = progress.search.phase is _SINGLE and prev > 0
    entries = () if is_bare else core.log.batch(prev + 1, config.max_append_entries, config.max_append_bytes)
    # Cap the commit index at the last entry that this request proves to match.  A HashiCorp Raft follower commits up to
    # its own last entry, which may come from another leader.
    commit = min(core.log.commit, prev + len(entries))
    request = AppendEntries(core.term, prev, prev_term, entries, commit, progress.session, read_round)
    progress.sent(request, core.now)
    core.outbox.send(progress.server, request)


def _send_snapshot_or_wait(core: Core, progress: Progress) -> None:
    """Send the newest snapshot, or back off to wait for one that is recent enough for this follower."""
    snapshot = core.log.snapshot
    # HashiCorp Raft restores a snapshot even if it is older than what it has applied, which rolls its state back.
    if snapshot is not None and (
        snapshot.index >= progress.may_have_applied or _no_newer_will_come(core, progress, snapshot)
    ):
        _send_snapshot(core, progress, snapshot)
    else:
        # Do not ask while the state machine cannot store its state, because each attempt pauses it.
        core.outbox.wants_snapshot = core.can_snapshot
        progress.fell_behind()  # leaves REPLICATE, which ignores the backoff
        progress.back_off(core.now, core.ticks.heartbeat_timeout // 2)


def _no_newer_will_come(core: Core, progress: Progress, snapshot: SnapshotMeta) -> bool:
    """Whether to stop waiting for a newer snapshot, and send ``snapshot`` although the follower may have applied more.

    The leader gives up after several attempts if its state machine cannot take snapshots, or if nothing has been
    committed since ``snapshot``.  Commits can stop for good if there is no quorum without this follower.

    The old snapshot is safe for a native follower: if it rejects every append, it has applied nothing beyond the
    snapshot.  A HashiCorp Raft follower may be rolled back, but then reapplies the later entries; without the snapshot
    it would be stuck, and perhaps the cluster too.
    """
    is_last = not core.can_snapshot or core.log.commit <= snapshot.index
    return is_last and progress.failures >= _ATTEMPTS_BEFORE_OLDER_SNAPSHOT


def _send_snapshot(core: Core, progress: Progress, snapshot: SnapshotMeta) -> None:
    request = InstallSnapshot(core.term, snapshot, progress.session)
    progress.sent_snapshot(request)
    core.outbox.send(progress.server, request)


def send_heartbeat(core: Core, progress: Progress, read_round: int) -> None:
    """Send a heartbeat, unless too many are in flight.  Its response acknowledges ``read_round``."""
    # Each read round that the follower has not acknowledged allows one more heartbeat in flight, up to ``MAX_ROUNDS``.
    # Otherwise, on a slow link, the heartbeats for read rounds alone would reach ``MAX_HEARTBEATS``.
    unanswered_rounds = min(max(read_round - progress.acked_round, 0), MAX_ROUNDS)
    if len(progress.heartbeats_sent_at) < MAX_HEARTBEATS + unanswered_rounds:
        progress.heartbeats_sent_at.append(core.now)
        progress.heartbeat_at = core.now + core.ticks.heartbeat_interval
        core.outbox.send(progress.server, AppendEntries(core.term, session=progress.session, round=read_round))


# --- deferred replication ------------------------------------------------------------------
# An append, its fsync and its response cost about the same for one entry as for many.  So while small appends follow
# each other closely, work that no commit depends on is deferred and batched:
#
# * non-voters, and voters that a majority does not need, get their entries in batches;
# * voters that a majority does not need get one heartbeat for many rounds of reads, even without appends;
# * a new commit index waits for the next entries, which carry it;
# * a follower acknowledges new entries before it applies older ones.
#
# Nothing is deferred for longer than ``max_lag_ticks``, and at most ``max_lag_bytes`` of entries are deferred.  To the
# other servers this looks like a slow network or state machine, so safety does not depend on it.


def mark_spares(voters: list[Progress], needed: int) -> None:
    """Sort the voters by match index, highest first, and mark all but the first ``needed`` as spare.

    The sort is stable, so on a tie the voter that acknowledged first stays ahead.  A spare voter replaces a slower or
    silent voter as soon as it acknowledges a higher index.
    """
    voters.sort(key=lambda progress: -progress.match)
    for place, progress in enumerate(voters):
        progress.is_spare = place >= needed


def ask_for_confirmation(core: Core, voters: list[Progress], needed: int, read_round: int) -> None:
    """Send a heartbeat now to the ``needed`` voters that acknowledged the newest read rounds, and soon to the others.

    If a chosen voter is slow or silent, another voter's deferred heartbeat confirms the round, and that voter is chosen
    next time.
    """
    lag = core.config.max_lag_ticks
    quickest = sorted(voters, key=lambda progress: (-progress.acked_round, progress.is_spare))[:needed]
    for progress in voters:
        if progress in quickest or not lag:
            send_heartbeat(core, progress, read_round)
        else:
            progress.heartbeat_at = min(progress.heartbeat_at, core.now + lag)


def entries_can_wait(core: Core, progress: Progress) -> bool:
    """Whether this follower's unsent entries may be deferred, to be batched with later ones."""
    return (
        progress.is_spare
        and core.now - progress.last_append < core.config.max_lag_ticks
        and core.log.size(progress.next - 1, core.log.last_index) <= core.config.max_lag_bytes
    )


def commit_interval(core: Core, progress: Progress) -> int:
    """How many ticks after the last append a new commit index is sent in a request of its own."""
    interval, lag = core.ticks.commit_interval, core.config.max_lag_ticks
    return max(interval, lag) if progress.append_gap <= lag else interval


def apply_can_wait(core: Core, waited: int) -> bool:
    """Whether a follower may put off applying committed entries, in order to acknowledge new entries first.

    ``waited`` is the number of ticks for which the committed entries have waited already.
    """
    log = core.log
    return (
        waited < core.config.max_lag_ticks
        and (log.durable < log.last_index or bool(core.outbox.responses))
        and log.size(log.handed, log.commit) <= core.config.max_lag_bytes
    )
