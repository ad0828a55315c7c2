"""What a leader sends to one follower, and when (section 5.3; pipelining: thesis section 10.2.1).

What the leader knows of the follower is in ``progress.py``, with the table of its states.
"""

from __future__ import annotations

from typing import Final

from matchengine.replication.raft.core import Core
from matchengine.replication.raft.match_search import SearchPhase
from matchengine.replication.raft.messages import AppendEntries, InstallSnapshot
from matchengine.replication.raft.progress import Mode, Progress
from matchengine.replication.raft.reads import MAX_ROUNDS
from matchengine.replication.raft.types import SnapshotMeta

#: How many heartbeats to one follower may be in flight.  Several, because one lost call must not look like a lost
#: leader; not more, because calls to a dead server would pile up.
MAX_HEARTBEATS = 8
# Read for every follower after every event; in Python 3.11 a member of an enum is slower to look up than a global.
_REPLICATE: Final = Mode.REPLICATE
_SINGLE: Final = SearchPhase.SINGLE
_EXHAUSTED: Final = SearchPhase.EXHAUSTED
#: After this many failed attempts the newest snapshot is sent although the follower may have applied more.  With the
#: pauses between the attempts that is at least a third of a second.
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
    # Small appends wait while others are in flight: what arrives meanwhile shares one request and one sync of the disk.
    # They do not wait for the commit index alone, which needs no sync.  Between distant servers it leaves with each
    # commit, and a client's next command would take two round trips.
    has_room = progress.inflight_requests < config.max_partial_requests or not progress.has_entries_in_flight
    # A distant follower's answer would take a whole round trip, so the wait ends with the next tick.
    has_waited = core.now > progress.last_append
    if (has_room or has_waited) and not entries_can_wait(core, progress):
        return True
    # A full one never waits.  A spare follower would get only one per lag, and fall further and further behind.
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
    # An append without entries proves the log up to here, and its commit index goes no further (see ``_send_entries``).
    if min(core.log.commit, progress.next - 1) > progress.sent_commit:
        return silence >= commit_interval(core, progress)
    # A known one is repeated from time to time: a follower that restarted has forgotten it, and its answers to
    # heartbeats do not show that.
    return silence >= core.ticks.heartbeat_timeout // 2


def replicate(core: Core, progress: Progress, read_round: int) -> None:
    """Send what is due: at most a window of appends, or one snapshot; afterwards nothing is due."""
    # Bounded by the window, so that no state of a follower can keep the leader here.
    for _ in range(core.config.max_inflight_requests):
        if not is_due(core, progress):
            return
        prev = progress.next - 1
        prev_term = None if progress.search.phase is _EXHAUSTED else core.log.term(prev)
        if prev_term is None:
            # The consistency check needs the term before the first entry.  Where that is compacted away, or no place
            # agrees, only a snapshot brings the follower on (section 7).
            _send_snapshot_or_wait(core, progress)
            return
        _send_entries(core, progress, prev, prev_term, read_round)


def asks_anew(core: Core, progress: Progress, rejected: AppendEntries, *, was_probe: bool) -> bool:
    """Whether the next request differs from the rejected one, so that it may be sent without a pause."""
    log = core.log
    if log.snapshot is not None and (
        progress.search.phase is _EXHAUSTED or log.term(progress.next - 1) is None  # a snapshot comes next
    ):
        # One that the follower has installed already does not help it: HashiCorp Raft keeps entries that conflict with
        # a snapshot, and only a snapshot that ends after its log replaces them.
        return log.snapshot.index > progress.match
    # A follower that always refuses would otherwise get the same request again and again, as fast as it answers.
    return not was_probe or progress.next <= rejected.prev_log_index


def _send_entries(core: Core, progress: Progress, prev: int, prev_term: int, read_round: int) -> None:
    config = core.config
    # The second pass of a search tries every place, so it sends no entries along.  An empty append after 0 would be a
    # heartbeat, which does not test the log.
    is_bare = progress.search.phase is _SINGLE and prev > 0
    entries = () if is_bare else core.log.batch(prev + 1, config.max_append_entries, config.max_append_bytes)
    # Not the whole commit index: a follower on HashiCorp Raft commits up to its own last entry, which may be another
    # leader's.  It must not hear of more than this request proves.
    commit = min(core.log.commit, prev + len(entries))
    request = AppendEntries(core.term, prev, prev_term, entries, commit, progress.session, read_round)
    progress.sent(request, core.now)
    core.outbox.send(progress.server, request)


def _send_snapshot_or_wait(core: Core, progress: Progress) -> None:
    """Send the newest snapshot, or ask the state machine for a newer one, for which the follower waits."""
    snapshot = core.log.snapshot
    # HashiCorp Raft restores a snapshot even if it is older than what it has applied, which takes its state back.
    if snapshot is not None and (
        snapshot.index >= progress.may_have_applied or _no_newer_will_come(core, progress, snapshot)
    ):
        _send_snapshot(core, progress, snapshot)
    else:
        core.outbox.wants_snapshot = core.can_snapshot  # each attempt pauses the state machine
        progress.fell_behind()  # leaves REPLICATE, where no pause is kept
        progress.back_off(core.now, core.ticks.heartbeat_timeout // 2)


def _no_newer_will_come(core: Core, progress: Progress, snapshot: SnapshotMeta) -> bool:
    """Whether waiting for a newer snapshot has no end: the machine makes none, or nothing more is committed.

    The latter happens when the others have no majority without this follower.  A server of this backend that refuses
    everything has applied nothing after the snapshot.  One of HashiCorp Raft may be taken back by it, but it applies
    what follows again, while without the snapshot it would stand still, and perhaps the cluster too.
    """
    is_last = not core.can_snapshot or core.log.commit <= snapshot.index
    return is_last and progress.failures >= _ATTEMPTS_BEFORE_OLDER_SNAPSHOT


def _send_snapshot(core: Core, progress: Progress, snapshot: SnapshotMeta) -> None:
    request = InstallSnapshot(core.term, snapshot, progress.session)
    progress.sent_snapshot(request)
    core.outbox.send(progress.server, request)


def send_heartbeat(core: Core, progress: Progress, read_round: int) -> None:
    """Send an empty append: it keeps the follower from standing, and its answer confirms ``read_round``."""
    # Each round of reads has a place of its own, or the rounds of one long round trip would take all places.
    unanswered_rounds = min(max(read_round - progress.acked_round, 0), MAX_ROUNDS)
    if len(progress.heartbeats_sent_at) < MAX_HEARTBEATS + unanswered_rounds:
        progress.heartbeats_sent_at.append(core.now)
        progress.heartbeat_at = core.now + core.ticks.heartbeat_interval
        core.outbox.send(progress.server, AppendEntries(core.term, session=progress.session, round=read_round))


# --- deferred replication ------------------------------------------------------------------
# Work for which no commit waits is put off while small appends follow each other closely.  An append, its sync and its
# answer cost the same for one entry as for many.  So:
#
# * non-voters, and voters that a majority does not need, get their entries together;
# * voters that a majority does not need get one heartbeat for many rounds of reads, also without appends;
# * a new commit index waits for the next entries, which carry it;
# * a follower acknowledges new entries before it applies older ones.
#
# Nothing is put off for more than ``max_lag_ticks``, and no more than ``max_lag_bytes`` of entries.  To the other
# servers this looks like a slow network or state machine, so safety does not depend on it.


def mark_spares(voters: list[Progress], needed: int) -> None:
    """Sort the followers by their logs, and mark those after the ``needed`` ones as spare.

    Of two with the same log, the one that acknowledged it first stays in front.  A spare one takes the place of a
    slower or silent one with its next acknowledgement.
    """
    voters.sort(key=lambda progress: -progress.match)
    for place, progress in enumerate(voters):
        progress.is_spare = place >= needed


def ask_for_confirmation(core: Core, voters: list[Progress], needed: int, read_round: int) -> None:
    """Send a heartbeat to the ``needed`` voters that have confirmed the latest rounds, and soon to the others.

    If one of the first is slow or silent, the heartbeat of another confirms the round, and that one takes its place.
    """
    lag = core.config.max_lag_ticks
    quickest = sorted(voters, key=lambda progress: (-progress.acked_round, progress.is_spare))[:needed]
    for progress in voters:
        if progress in quickest or not lag:
            send_heartbeat(core, progress, read_round)
        else:
            progress.heartbeat_at = min(progress.heartbeat_at, core.now + lag)


def entries_can_wait(core: Core, progress: Progress) -> bool:
    """Whether the entries that this follower has not been sent can wait for more."""
    return (
        progress.is_spare
        and core.now - progress.last_append < core.config.max_lag_ticks
        and core.log.size(progress.next - 1, core.log.last_index) <= core.config.max_lag_bytes
    )


def commit_interval(core: Core, progress: Progress) -> int:
    """The ticks after the last append from which a new commit index is sent alone."""
    interval, lag = core.ticks.commit_interval, core.config.max_lag_ticks
    return max(interval, lag) if progress.append_gap <= lag else interval


def apply_can_wait(core: Core, waited: int) -> bool:
    """Whether a follower has an acknowledgement to give first, although committed entries have ``waited`` for ticks."""
    log = core.log
    return (
        waited < core.config.max_lag_ticks
        and (log.durable < log.last_index or bool(core.outbox.responses))
        and log.size(log.handed, log.commit) <= core.config.max_lag_bytes
    )
