"""Subtle bugs of the core: each is a slip of one line."""

from planting import (
    F,
    Planted,
    around,
    busy,
    calm,
    edited,
    hasty,
    hasty_short,
    hasty_tiny,
    like,
    long_logs,
    overtaken_snapshots,
    replaced,
    settled,
    several,
    slow_disks,
    steady,
    steady_short,
)
from plants import join_round

from matchengine.replication.raft import follower, quorum, replication
from matchengine.replication.raft.candidacy import Candidacy
from matchengine.replication.raft.core import Core
from matchengine.replication.raft.install import Installer
from matchengine.replication.raft.leadership import Leadership
from matchengine.replication.raft.log import RaftLog
from matchengine.replication.raft.membership import Membership
from matchengine.replication.raft.outbox import Outbox
from matchengine.replication.raft.reads import ReadRounds
from matchengine.replication.raft.writes import Writes
from matchengine.testing.simulator import ambush
from matchengine.testing.simulator import simulation as watchdog
from matchengine.testing.simulator.context import USUAL_WORK, Moment
from matchengine.testing.simulator.timeline import MS
from matchengine.testing.simulator.world import World

TRAPS = (F.AMBUSH, F.PARTITION, F.KILL)
CHANGES = (F.AMBUSH, F.MEMBERSHIP, F.PARTITION)
PAIRS = (F.MEMBERSHIP, F.PARTITION)
#: Two voters, of which one is removed now and then.
pair = like(busy, fewest_voters=1, learners=0, fault_gap_us=200 * MS)


def narrow(world: World) -> None:
    """Followers that are behind catch up entry by entry, while snapshots replace what they lack."""
    long_logs(world)
    world.burst = 40
    world.limits |= {
        "trailing_entries": 0,
        "max_trailing_bytes": 0,
        "max_append_entries": 1,
        "max_inflight_requests": 1,
        "max_uncommitted_entries": 1000,
    }


def tight(world: World) -> None:
    """Little may wait for its commit."""
    busy(world)
    world.client_count = 1
    world.limits["max_uncommitted_bytes"] = 5000


def one_request(world: World) -> None:
    busy(world)
    world.limits["max_inflight_requests"] = 1


RAFT = (
    # --- elections ---
    Planted("the longer log counts more than the newer one", "thesis 3.6.1", "leader completeness",
            edited(RaftLog.is_up_to_date, {
                "(last_term, last_index) >= (self.last_term, self.last_index)":
                "(last_index, last_term) >= (self.last_index, self.last_term)"}),
            (F.SUCCESSION,), habits=steady, seed=11),
    Planted("a candidate counts its own vote before it is durable", "", "election safety",
            edited(Candidacy.stand, {"self._granted = set()": "self._granted = {core.id}"}),
            (F.SUCCESSION, F.PAUSE), 5, habits=slow_disks, seed=10),
    Planted("a candidate asks for votes before its own is durable", "", "durable claims",
            edited(Candidacy.stand, {"(request, self._vote_write)": "(request, 0)"}), (F.SUCCESSION,), habits=steady),
    Planted("a candidate does not note its own vote", "", "durable claims",
            edited(Core.become_candidate, {"self.id)": "'')"}), (F.SUCCESSION,), habits=steady),
    Planted("a new term is answered in before it is durable", "", "durable claims",
            edited(Writes.number_of_term, {"return self._term_number": "return 0"}), (F.SUCCESSION,), habits=steady,
            seed=1),
    Planted("a vote that answers an older request counts", "", "election safety",
            edited(Candidacy.vote_answered, {" and request is self._request": ""}),
            (F.SUCCESSION, F.HELD, F.HANGING_DISK, F.SLOW_DISK), steps=4000, habits=like(calm, hasty), seed=4),
    Planted("half of an even number elects", "", "election safety",
            edited(quorum.majority, {"voters // 2 + 1": "(voters + 1) // 2"}), (F.SUCCESSION,), 4, habits=steady,
            seed=1),
    # --- replication ---
    Planted("half of an even number commits", "", "real majorities",
            edited(quorum.reached_by_majority, {"(len(values) - 1) // 2": "len(values) // 2"}),
            (F.SUCCESSION,), 4, habits=steady),
    Planted("one entry of an earlier term counts as the leader's own", "figure 8 of the paper", "real majorities",
            edited(Leadership.__init__, {"(EntryType.NOOP).index": "(EntryType.NOOP).index - 1"}),
            (F.SUCCESSION,), habits=steady),
    Planted("entries are cut off behind a shorter append", "thesis 3.5", "lost for a reason",
            edited(follower._receive_entries, {
                "if conflict:\n":
                "behind = max(proven, log.commit) + 1\n"
                "    conflict = conflict or (behind if behind <= log.last_index else 0)\n"
                "    if conflict:\n"}),
            (F.HELD, F.AMBUSH, F.PARTITION, F.DUPLICATION), habits=hasty, seed=3),
    Planted("entries are compared with the log as it was before its cut", "", "durable claims",
            edited(follower._receive_entries, {"request.entries, log.last_index)": "request.entries, last)"}),
            (F.SUCCESSION,), habits=steady, seed=19),
    Planted("an append beyond the log's end is taken", "thesis 3.5", "committed in order",
            edited(follower._agrees, {"(term is None and prev < core.log.first_index)": "term is None"}),
            (F.SUCCESSION,), habits=steady, seed=12),
    Planted("what was durable counts for what takes its place", "", "durable claims",
            edited(RaftLog.truncate_from, {"self.durable = min(self.durable, index - 1)": "pass"}),
            (F.SUCCESSION,), habits=steady, seed=1),
    Planted("acknowledgements of entries that were replaced are sent", "", "durable claims",
            edited(Core.truncate_from, {"self.outbox.revoke(index)": "pass"}),
            (F.SUCCESSION,), 5, habits=steady, seed=4),
    Planted("a message that waits for a write leaves with the next one", "", "bounded memory",
            edited(Outbox.release, {"n <= number": "n < number"}), (F.SUCCESSION,), habits=steady),
    Planted("a lost request keeps its place in the window", "", "progress",
            edited(Leadership.unanswered, {"progress.returned(request, self._core.now)": "pass"}),
            (F.LOSS, F.BROKEN_STREAM), steps=4000, habits=like(one_request, hasty, client_count=1), seed=1,
            saying="a client gets no answers"),
    Planted("committed entries still count as uncommitted", "", "progress",
            edited(Leadership._advance_commit, {"self.uncommitted_bytes -= ": ""}), (),
            1, 1000, habits=tight, seed=1, saying="a client gets no answers"),
    Planted("a leader waits for ever for a follower that it cannot send a snapshot", "", "steps end",
            several(
                edited(replication.replicate, {
                    "for _ in range(core.config.max_inflight_requests):\n        if not is_due(core, progress):\n"
                    "            return": "while is_due(core, progress):",
                    "_or_wait(core, progress)\n            return": "_or_wait(core, progress)\n            continue"}),
                edited(replication._send_snapshot_or_wait, {"progress.fell_behind()": "pass"}),
                replaced(watchdog, "_INTERVAL_S", 0.1),
                # It needs logs of two leaders that the one before them has not seen.
                replaced(ambush, "_TWO_LEADERS", 1.0)),
            (F.SUCCESSION,), steps=4000, seed=7,
            habits=like(narrow, settled, fault_gap_us=500 * MS, think_us=40 * MS, sleeps=False, client_count=2,
                        disk_latency=(MS, 10 * MS), work_latency=(10 * MS, 40 * MS))),
    # --- reads ---
    Planted("a read begins at the applied index", "thesis 6.4", "linearizable reads",
            edited(Leadership._begin_reads, {"self._core.log.commit": "self._core.log.applied"}), TRAPS, habits=hasty,
            seed=21),
    Planted("answers to old heartbeats confirm new reads", "thesis 6.4", "confirmed reads",
            edited(Leadership.append_answered, {
                "max(progress.acked_round, request.round)": "self.reads.newest"}),
            (F.HELD, F.AMBUSH, F.PARTITION), habits=hasty, seed=1),
    Planted("a read joins the round that is in flight", "thesis 6.4", "confirmed reads",
            around(ReadRounds, "add", join_round), (F.SUCCESSION,), habits=steady),
    Planted("reads of a leader that is replaced get no answer", "", "bounded memory",
            edited(Leadership.resign, {"self.reads.give_up()": "()"}), (F.SUCCESSION,), steps=5000,
            habits=like(steady, client_count=1), seed=1),
    Planted("reads wait for a voter that was removed", "", "prompt leaders",
            edited(Leadership._make_change, {"self._confirm_reads()": "pass"}), PAIRS, 2, 4000,
            habits=like(pair, settled, hasty, think_us=20 * MS, burst=1), seed=7),
    Planted("entries wait for a voter that was removed", "", "prompt leaders",
            edited(Leadership._make_change, {"self._advance_commit()": "pass"}), PAIRS, 2, habits=pair, seed=52,
            seeds=100),
    # --- members ---
    Planted("members change before the leader has committed anything", "thesis 4.1, 2015 correction", "real majorities",
            edited(Leadership._may_change, {" and self.has_committed": ""}), CHANGES, habits=hasty, seed=9),
    Planted("members that were never committed stay when they are cut off", "thesis 4.1", "members of the log",
            edited(Membership.truncate_from, {"len(self._history) > 1": "len(self._history) > 2"}),
            (F.AMBUSH, F.MEMBERSHIP, F.PARTITION, F.SNAPSHOT), steps=4000,
            habits=like(hasty_short, work_latency=USUAL_WORK), seed=33),
    Planted("committed members count one entry late", "", "members of the log",
            edited(Membership.commit, {"[0] <= index": "[0] < index"}), CHANGES, habits=hasty),
    Planted("a start overlooks members right behind the snapshot", "", "members of the log",
            edited(Membership.__init__, {"entry.index > start": "entry.index > start + (start > 0)"}),
            (F.AMBUSH, F.MEMBERSHIP, F.KILL), steps=4000,
            habits=like(hasty_tiny, calm, moments=(Moment.CHANGE_PENDING,)), seed=2),
    # --- snapshots ---
    Planted("the entry before a log has the term of the snapshot", "", "log matching",
            edited(RaftLog.compact, {"self._base_term = self.term(upto)": "self._base_term = snapshot.term"}),
            (F.AMBUSH, F.PARTITION, F.SNAPSHOT), habits=hasty_short, seed=2),
    Planted("the commit index passes a snapshot that comes in", "", "state-machine safety",
            edited(Installer.received, {"request.snapshot.index <= core.log.commit": "False"}),
            (F.HELD,), habits=overtaken_snapshots, seed=4),
    Planted("what was handed out before a snapshot is handed out again", "", "clear stop",
            edited(RaftLog.reset, {"self.durable = self.handed = ": "self.durable = "}),
            (F.SUCCESSION,), habits=steady_short, seed=1, saying="stops: IndexError.*tuple index"),
    Planted("entries are handed to a machine that has them already", "", "own answers",
            edited(RaftLog.take_apply, {"self.handed + 1": "self.applied + 1"}), (), habits=hasty_tiny, seed=1),
)  # fmt: skip
