"""One term of leadership: appending, replicating, committing, and stepping down in time.

Rules of this file.  An entry of this term is committed when a majority of the voters holds it durably, and all earlier
entries are committed with it (section 5.4.2).  The leader counts itself only for entries on its own disk.  A
``Leadership`` is created when an election is won and dropped when the leader steps down, together with its pending
reads, membership changes and transfer.
"""

from collections import deque
from itertools import chain
from typing import Final

from matchengine.replication.raft.configuration import encode_configuration
from matchengine.replication.raft.core import Core
from matchengine.replication.raft.disk_comparison import SLOW_WRITES, DiskComparison
from matchengine.replication.raft.membership_rules import changed
from matchengine.replication.raft.messages import (
    AppendEntries,
    AppendEntriesResponse,
    InstallSnapshot,
    InstallSnapshotResponse,
    TimeoutNow,
)
from matchengine.replication.raft.progress import Mode, Progress
from matchengine.replication.raft.proposals import (
    Barrier,
    ChangeMembership,
    Command,
    Read,
    RefusalReason,
    TransferLeadership,
)
from matchengine.replication.raft.quorum import committable, is_quorum, majority, reached_by_majority
from matchengine.replication.raft.reads import ReadRounds
from matchengine.replication.raft.ready import Accepted, Finished, ReadReady
from matchengine.replication.raft.removed_servers import RemovedServers
from matchengine.replication.raft.replication import (
    ask_for_confirmation,
    asks_anew,
    is_due,
    mark_spares,
    replicate,
    send_heartbeat,
)
from matchengine.replication.raft.transfer import Transfer, best_target
from matchengine.replication.raft.types import Entry, EntryType, Index, Server, ServerId

#: The grace period after a membership change, in election timeouts.  For up to this long, an added server counts as
#: reachable without responding, and a removed server still gets appends.
_GRACE_TIMEOUTS: Final = 5


class Leadership:
    """The leader's volatile state.  ``peers`` are all other members of the latest configuration."""

    def __init__(self, core: Core) -> None:
        self._core = core
        self.term = core.term
        self.peers: dict[ServerId, Progress] = {}
        #: The voting peers.  ``mark_spares`` sorts this list in place, and uses the previous order to break ties.
        self._voters: list[Progress] = []
        self._removed = RemovedServers()
        self._disks = DiskComparison(core)
        self.reads = ReadRounds()
        self.transfer: Transfer | None = None
        self.waiting_changes: deque[tuple[int, ChangeMembership]] = deque()
        #: Why the leader gives way because of its own disk, or empty.
        self._disk_fault = ""
        #: The tick by which a leader that gives way must step down; None until it begins to wait for its successor.
        self._leave_by: int | None = None
        # Existing members need no grace period: the lease starts now, so they have a full lease in which to respond.
        self._update_peers(core.now)
        log = core.log
        # Include the uncommitted entries of earlier terms, because committing them subtracts their size.
        self.uncommitted_bytes = log.size(log.commit, log.last_index)
        #: The index of this term's no-op entry.  Without an entry of its own term, a leader could not commit entries of
        #: earlier terms, and would not know which of them are committed (section 8).
        self.first_index = self._append(EntryType.NOOP).index

    # --- proposals -------------------------------------------------------------------------

    def propose(self, key: int, proposal: Command) -> None:
        """Append a command, or refuse it."""
        size = len(proposal.data) + len(proposal.extensions)
        limit = self._core.config.max_entry_bytes
        if self._is_closed(key):
            return
        if size > limit:
            self._core.outbox.refuse(key, RefusalReason.TOO_LARGE, f"{size} bytes, limit {limit}")
        elif not self._is_full(key, size):
            entry = self._append(EntryType.COMMAND, proposal.data, proposal.extensions, proposal.appended_at)
            self._accept(key, entry)

    def barrier(self, key: int, proposal: Barrier) -> None:
        """Append a barrier, or refuse it."""
        if not (self._is_closed(key) or self._is_full(key, 0)):
            self._accept(key, self._append(EntryType.BARRIER, appended_at=proposal.appended_at))

    def read(self, key: int, _: Read) -> None:
        """Queue the read for the next read round."""
        # Reads are served even during a transfer or removal: they append nothing, and their round proves that we lead.
        self.reads.add(key)

    def _is_closed(self, key: int) -> bool:
        """Refuse the proposal if leadership is being transferred or given up; returns whether it was refused."""
        if self.transfer is not None:
            self._core.outbox.refuse(key, RefusalReason.TRANSFER_IN_PROGRESS)
            return True
        if self._is_leaving or self._disk_fault:
            self._core.outbox.refuse(key, RefusalReason.NOT_LEADER)
            return True
        return False

    def _is_full(self, key: int, size: int) -> bool:
        """Refuse the proposal if it would exceed a limit on uncommitted entries or bytes; returns True if refused."""
        config, log = self._core.config, self._core.log
        # A leader without a majority would otherwise collect proposals until its memory is used up.
        full = (
            self.uncommitted_bytes + size > config.max_uncommitted_bytes
            or log.last_index - log.commit >= config.max_uncommitted_entries
        )
        if full:
            self._core.outbox.refuse(key, RefusalReason.BUSY)
        return full

    def _append(self, kind: EntryType, data: bytes = b"", extensions: bytes = b"", appended_at: int = 0) -> Entry:
        log = self._core.log
        entry = Entry(log.last_index + 1, self.term, kind, data, extensions, appended_at)
        log.append(entry)
        self.uncommitted_bytes += len(data) + len(extensions)
        return entry

    def _accept(self, key: int, entry: Entry) -> None:
        self._core.outbox.accepted.append(Accepted(key, entry.index, entry.term))

    # --- membership ------------------------------------------------------------------------

    def change(self, key: int, change: ChangeMembership) -> None:
        """Start a membership change, queue it behind the changes in progress, or refuse it."""
        if self._is_closed(key):
            return
        if len(self.waiting_changes) >= self._core.config.max_waiting_changes:
            self._core.outbox.refuse(key, RefusalReason.CHANGE_PENDING)
            return
        self.waiting_changes.append((key, change))
        self._make_changes()

    def _make_changes(self) -> None:
        # A loop, because a change may be refused, and then the next one can start at once.
        while self.waiting_changes and self._may_change():
            key, change = self.waiting_changes.popleft()
            # Check again, because the previous change may have removed this leader.
            if not self._is_closed(key):
                self._make_change(key, change)

    def _may_change(self) -> bool:
        """Whether the latest configuration and an entry of this term are committed, and no transfer is running."""
        # The second condition is the 2015 correction to thesis section 4.1.  Without it, changes by two successive
        # leaders can produce quorums that do not overlap.
        return self._core.membership.is_settled and self.has_committed and self.transfer is None

    def _make_change(self, key: int, change: ChangeMembership) -> None:
        core = self._core
        latest = core.membership.latest_index
        # The operator may have decided on the basis of a configuration that another change has replaced.
        if change.prev_index not in (0, latest):
            detail = f"configuration changed since {change.prev_index} (latest is {latest})"
            core.outbox.refuse(key, RefusalReason.CONFIGURATION_CHANGED, detail)
            return
        try:
            configuration = changed(core.membership.latest, change)
        except ValueError as error:
            core.outbox.refuse(key, RefusalReason.INVALID_CHANGE, str(error))
            return
        data = encode_configuration(configuration)
        entry = self._append(EntryType.CONFIGURATION, data, appended_at=change.appended_at)
        core.membership.append(entry.index, configuration)
        self._accept(key, entry)
        self._update_peers(core.now + _GRACE_TIMEOUTS * core.ticks.election_timeout)
        # The voters may have changed, so pending entries and reads may have a quorum now.
        self._advance_commit()
        self._confirm_reads()

    def _update_peers(self, grace_until: int) -> None:
        """Bring ``peers`` in line with the latest configuration; new servers get a new replication session.

        A new server counts as reachable for the leader's lease until ``grace_until``, or until it acknowledges an
        entry.  Commits and reads still need real responses.  A removed server gets appends until ``grace_until`` at the
        latest.
        """
        known = self.peers
        self.peers = {}
        for server in self._core.membership.latest.servers:
            if server.id != self._core.id:
                self.peers[server.id] = self._session_with(server, known.get(server.id), grace_until)
                self._removed.end(server.id)
        for server_id, progress in known.items():
            if server_id not in self.peers:
                self._removed.begin(progress, self._core.membership.latest_index, grace_until)
        self._voters = [progress for progress in self.peers.values() if progress.is_voter]
        self._need_all()

    def _need_all(self) -> None:
        """Treat no voter as spare until ``_mark_spares`` chooses again; non-voters are always spare."""
        for progress in self.peers.values():
            progress.is_spare = not progress.is_voter

    def _mark_spares(self) -> None:
        # No voter is spare during a transfer: commands are refused until it ends, so the target must catch up quickly.
        if self.transfer is None:
            mark_spares(self._voters, self._followers_needed)

    @property
    def _followers_needed(self) -> int:
        """How many of the other voters make a majority with this leader."""
        voters = self._core.membership.voters
        return majority(len(voters)) - (self._core.id in voters)

    def _session_with(self, server: Server, known: Progress | None, grace_until: int) -> Progress:
        # A new address means a new process, whose log may be empty, so the old progress must not be reused.
        if known is not None and known.server.address == server.address:
            known.server = server
            return known
        core = self._core
        progress = Progress(server, core.next_session(), core.log.last_index + 1, core.now)
        # The new server may still be starting, and its silence must not make the leader step down.
        progress.grace_until = grace_until
        return progress

    @property
    def _is_leaving(self) -> bool:
        """Whether the latest configuration is committed and gives this leader no vote, so that it must step down."""
        membership = self._core.membership
        return membership.is_settled and self._core.id not in membership.voters

    # --- transfer --------------------------------------------------------------------------

    def start_transfer(self, key: int, proposal: TransferLeadership) -> None:
        """Begin to transfer leadership, or refuse."""
        if self._is_closed(key):
            return
        target = self._transfer_target(proposal.target)
        if target is None:
            detail = f"{proposal.target} is not another voter" if proposal.target else "there is no other voter"
            self._core.outbox.refuse(key, RefusalReason.NO_TRANSFER_TARGET, detail)
            return
        self.transfer = Transfer(self._core, key, target)
        self._need_all()
        self._go_on_with_transfer()

    def _transfer_target(self, named: ServerId | None) -> Progress | None:
        if named is None:
            return best_target(self._core, self.peers.values())
        progress = self.peers.get(named)
        return progress if progress is not None and progress.is_voter else None

    def _go_on_with_transfer(self) -> None:
        transfer = self.transfer
        if transfer is not None:
            transfer.go_on(self.peers[transfer.target], self._core.log.last_index)

    def end_transfer(self, reason: RefusalReason) -> None:
        """Give up a running transfer, if any, and accept proposals again."""
        transfer, self.transfer = self.transfer, None
        if transfer is not None:
            self._core.outbox.refuse(transfer.key, reason)
            self._make_changes()

    def timeout_now_failed(self, peer: ServerId) -> None:
        """The TimeoutNow call to ``peer`` failed."""
        if self.transfer is not None and self.transfer.target == peer:
            self.transfer.call_failed()

    # --- answers ---------------------------------------------------------------------------

    def _progress(self, peer: ServerId, session: int) -> Progress | None:
        """The follower's progress, unless ``session`` is from before it was added again or changed its address."""
        progress = self.peers.get(peer) or self._removed.get(peer)
        # The server may have a new disk by now, so an old acknowledgement could credit it with entries that it lacks.
        return progress if progress is not None and progress.session == session else None

    def append_answered(self, peer: ServerId, request: AppendEntries, response: AppendEntriesResponse) -> None:
        """A follower answered an append in our term."""
        progress = self._progress(peer, request.session)
        if progress is None:
            return
        core = self._core
        silence = core.now - progress.last_contact
        if silence > core.pace.in_time:
            self._heard_late(progress)
        if silence > 2 * core.ticks.heartbeat_interval:
            progress.retry_at = core.now  # the follower is reachable again, so cancel the backoff
        progress.responded(core.now)
        # A rejection counts too: it shows that the follower was in our term, which is all that a read needs.
        progress.acked_round = max(progress.acked_round, request.round)
        if request.is_heartbeat:
            progress.round_trips.append(core.now - progress.heartbeats_sent_at.popleft())
        else:
            progress.returned(request, core.now)
            self._update_match(progress, request, response)
        if self.reads.are_unconfirmed:
            self._confirm_reads()

    def _heard_late(self, progress: Progress) -> None:
        """Report a voter's late response to ``Pace``, unless a lost call or a starting process may explain it."""
        if progress.is_voter and progress.match and not progress.lost_call:
            self._core.pace.answered(self._core.now - progress.last_contact)

    def _update_match(self, progress: Progress, request: AppendEntries, response: AppendEntriesResponse) -> None:
        core = self._core
        was_probe = request is progress.outstanding
        if response.success:
            # The match index comes from the request, not from response.last_log: that is the follower's last index
            # before the append, and its entries beyond the request may conflict with ours.
            # The commit index is recomputed only for voters, because non-voters do not affect it.  With 16 non-voters,
            # recomputing it after each of their responses would cost more than replicating the entries.
            if progress.matched(request.prev_log_index + len(request.entries), request) and progress.is_voter:
                self._mark_spares()
                self._advance_commit()
                self._go_on_with_transfer()  # the target may have caught up just now
            if self._removed.servers:
                self._removed.acknowledged(progress.server.id, request)
        elif progress.rejected(request, response.last_log, core.log.first_offered):
            # Each probe already costs a round trip, so back off only if the follower asks for it or the next request
            # would make no progress.
            if response.no_retry_backoff and asks_anew(core, progress, request, was_probe=was_probe):
                progress.retry_at = core.now
            else:
                progress.back_off(core.now, core.ticks.heartbeat_timeout // 2)

    def snapshot_answered(self, peer: ServerId, request: InstallSnapshot, response: InstallSnapshotResponse) -> None:
        """A follower installed a snapshot, or refused it."""
        progress = self._progress(peer, request.session)
        if progress is None:
            return
        progress.responded(self._core.now)
        if not response.success:
            self._fell_silent(progress, request)
        elif progress.matched(request.snapshot.index, request) and progress.is_voter:
            self._advance_commit()

    def unanswered(self, peer: ServerId, request: AppendEntries | InstallSnapshot) -> None:
        """A call failed or took too long."""
        progress = self._progress(peer, request.session)
        if progress is None:
            return
        progress.lost_call = True
        if isinstance(request, InstallSnapshot):
            self._fell_silent(progress, request)
        elif request.is_heartbeat:
            progress.heartbeats_sent_at.popleft()
        else:
            progress.returned(request, self._core.now)
            self._fell_silent(progress, request)

    def _fell_silent(self, progress: Progress, request: AppendEntries | InstallSnapshot) -> None:
        if progress.fell_silent(request):
            progress.back_off(self._core.now, self._core.ticks.heartbeat_timeout // 2)

    def needed_from(self) -> Index:
        """The oldest entry that any responsive follower still needs.

        Compaction keeps this entry, up to a size limit.  Otherwise, if sending a snapshot takes longer than the
        interval between snapshots, the follower would need one snapshot after another.
        """
        core = self._core
        # A dead server must not keep the log from being compacted; it will get a snapshot when it comes back.
        heard = [p for p in self.peers.values() if core.now - p.last_contact <= core.pace.election_timeout]
        return min((p.needed_from for p in heard), default=core.log.last_index + 1)

    # --- commitment ------------------------------------------------------------------------

    @property
    def has_committed(self) -> bool:
        """Whether an entry of this term is committed; only then is our commit index up to date (section 8)."""
        return self._core.log.commit >= self.first_index

    def written(self, took: int) -> None:
        """A write to our own disk has finished after ``took`` ticks."""
        self._disks.written(took, self._voters)
        self._advance_commit()

    def _advance_commit(self) -> None:
        # The quorum is counted in the latest configuration, committed or not (section 6).  A leader that is being
        # removed or demoted does not count itself.
        index = committable([self._match(v) for v in self._core.membership.voters], self.first_index)
        if index > self._core.log.commit:
            self.uncommitted_bytes -= self._core.commit_to(index)
            if self.waiting_changes:
                self._make_changes()  # the latest configuration may be committed now

    def _match(self, voter: ServerId) -> Index:
        # Entries are sent before our own write has finished, so we count only what is on our disk (thesis 10.2.1).
        return self._core.log.durable if voter == self._core.id else self.peers[voter].match

    # --- reads -----------------------------------------------------------------------------

    def _begin_reads(self) -> None:
        # Start a new round: responses to older requests would not prove that we still lead (thesis section 6.4).
        self.reads.begin(self._core.log.commit)
        voters = [progress for progress in self.peers.values() if progress.is_voter]
        ask_for_confirmation(self._core, voters, self._followers_needed, self.reads.newest)
        self._confirm_reads()  # a single voter needs no answer

    def _confirm_reads(self) -> None:
        confirmed = reached_by_majority([self._acked_round(v) for v in self._core.membership.voters])
        for key, index in self.reads.confirm(confirmed):
            self._core.outbox.reads.append(ReadReady(key, index))

    def _acked_round(self, voter: ServerId) -> int:
        return self.reads.newest if voter == self._core.id else self.peers[voter].acked_round

    # --- time ------------------------------------------------------------------------------

    def tick(self) -> None:
        """Step down if necessary, send the heartbeats that are due, and continue or abort a running transfer."""
        core = self._core
        self._note_late_voters()
        self._disk_fault = self._disk_fault or self._find_disk_fault()
        if self._disk_fault and self._give_way(self._disk_fault):
            return
        # Check quorum: clients must not wait on a partitioned leader that cannot commit (thesis section 6.2).
        if not self._hears_quorum():
            core.step_down("no majority of the voters has answered within the lease")
            return
        self.reads.tick()
        # Send heartbeats even while appends flow: the acknowledgement of new entries waits for the follower's disk.
        for progress in self.peers.values():
            if core.now >= progress.heartbeat_at:
                send_heartbeat(core, progress, self.reads.newest)
        self._removed.tick(core.now)
        if self.transfer is not None:
            if self.transfer.is_late:
                self.end_transfer(RefusalReason.TRANSFER_TIMEOUT)
            else:
                self._go_on_with_transfer()
        self._leave_if_done()

    def _find_disk_fault(self) -> str:
        """Why the leader should give way because of its own disk, or ``""``."""
        # Heartbeats do not need the disk, so the followers would never notice that the leader's disk has stalled.
        if self._core.write_hangs and self._others_could_go_on():
            return "its own disk has not finished a write for an election timeout"
        if self._disks.is_own_disk_slow and self._others_could_go_on():
            return f"its own disk took longer than an election for each of {SLOW_WRITES} writes"
        return ""

    def _note_late_voters(self) -> None:
        core = self._core
        for progress in self._voters:
            if progress.unanswered_for(core.now) > core.pace.election_timeout:
                progress.late_at = core.now

    def _others_could_go_on(self) -> bool:
        """Whether the other voters that respond promptly to appends form a quorum without this leader.

        If not, a new leader would do no better and would soon step down as well.  This happens when the servers share
        one disk, or when two of three disks stall.
        """
        healthy = [progress.server.id for progress in self._voters if self._answers_appends(progress)]
        return is_quorum(healthy, self._core.membership.voters)

    def _answers_appends(self, progress: Progress) -> bool:
        now = self._core.now
        timeout = self._core.pace.election_timeout
        # A follower that is installing a snapshot gets no appends, so there is no evidence that its disk works.
        if progress.mode is Mode.SNAPSHOT or not self._is_heard(progress):
            return False
        # A follower that was late recently does not count either: if all disks are slow, it may have finished its write
        # just before the leader.
        was_late = progress.late_at is not None and now - progress.late_at <= timeout
        return not was_late and progress.unanswered_for(now) < timeout // 2

    def _hears_quorum(self) -> bool:
        """Whether a majority of voters answered within the lease (thesis section 6.2) or are in their grace period."""
        core = self._core
        # The leader counts itself only if it is a voter; a departing leader needs a quorum of the others.
        heard = [peer for peer, p in self.peers.items() if self._is_heard(p) or p.is_in_grace(core.now)]
        return is_quorum([core.id, *heard], core.membership.voters)

    def _is_heard(self, progress: Progress) -> bool:
        return progress.last_contact >= self._core.now - self._core.pace.lease

    def applied(self) -> None:
        """The state machine has applied more entries."""
        self._leave_if_done()

    def _leave_if_done(self) -> None:
        """Step down if this leader was removed or demoted, once its entries are applied or its deadline has passed."""
        core, log = self._core, self._core.log
        if not self._is_leaving or log.applied < core.membership.committed_index:
            return
        # Entries appended after the removal may still be in flight.  Once they are committed, some follower has the
        # whole log and can take over at once.
        if not self._may_linger() or log.applied == log.last_index:
            self._give_way("it has no vote in the committed configuration")

    def _may_linger(self) -> bool:
        """Whether a leader that gives way may still wait.  Its clients wait too, so the first call sets a deadline."""
        core = self._core
        if self._leave_by is None:
            self._leave_by = core.now + core.pace.election_timeout
        return core.now < self._leave_by

    def _give_way(self, reason: str) -> bool:
        """Send TimeoutNow to the successor and step down; returns False if the successor has to catch up first."""
        core = self._core
        successor = best_target(core, self.peers.values())
        if successor is not None:
            # A voter with a longer log would refuse its vote, and the cluster would wait for an election timeout.
            is_behind = any(voter.match > successor.match for voter in self._voters)
            if is_behind and self._may_linger():
                return False
            core.outbox.send(successor.server, TimeoutNow())
        core.step_down(reason)
        return True

    # --- output ----------------------------------------------------------------------------

    @property
    def has_requests(self) -> bool:
        """Whether :meth:`flush` has anything to do."""
        if self._can_begin_reads:
            return True
        core = self._core
        # A plain loop is faster than a generator, and this runs after every event.
        for progress in self.peers.values():
            if is_due(core, progress):
                return True
        return any(is_due(core, progress) for progress in self._removed.all()) if self._removed.servers else False

    @property
    def _can_begin_reads(self) -> bool:
        return self.reads.can_begin and self.has_committed

    def flush(self) -> None:
        """Begin a read round if one is due, and send the appends and snapshots that are due."""
        # Start the read round first, so that the appends below carry its number and help to confirm it.
        if self._can_begin_reads:
            self._begin_reads()
        for progress in chain(self.peers.values(), self._removed.all()):
            replicate(self._core, progress, self.reads.newest)

    def resign(self) -> None:
        """On stepping down, refuse the pending reads and membership changes, and end a running transfer."""
        outbox = self._core.outbox
        # Proposals that have become entries are not refused: the next leader may still commit them.
        for key in self.reads.give_up():
            outbox.refuse(key, RefusalReason.NOT_LEADER)
        for key, _ in self.waiting_changes:
            outbox.refuse(key, RefusalReason.NOT_LEADER)
        if self.transfer is not None:
            # A newer term means that another server started an election, as the transfer intended.
            if self._core.term > self.term:
                outbox.done.append(Finished(self.transfer.key))
            else:
                outbox.refuse(self.transfer.key, RefusalReason.TRANSFER_ABORTED)
