"""Subtle bugs of a node around its core: its machine, its files, its sessions, and the clients of these."""

from planting import (
    ELECTIONS,
    F,
    Planted,
    around,
    crowded,
    edited,
    hasty,
    hasty_short,
    like,
    never,
    nothing,
    replaced,
    settled,
    several,
    slow_disks,
    steady,
    steady_short,
    steady_tiny,
)
from plants import go_on_in_a_new_session, passed_over, read_what_is_here

from matchengine.exchange.matching_engine import MatchingEngine
from matchengine.exchange.snapshot import ExchangeSnapshotReader
from matchengine.replication.client.commands.command_queue import CommandQueue
from matchengine.replication.client.commands.failover import SessionDriver
from matchengine.replication.ingress import linearizable_read
from matchengine.replication.ingress.linearizable_read import BatchedReads
from matchengine.replication.ingress.session_expiry import SessionExpiry
from matchengine.replication.replica.applier import Applier
from matchengine.replication.replica.replica import Replica
from matchengine.replication.replica.snapshotter import Snapshotter
from matchengine.replication.sessions import snapshot
from matchengine.replication.sessions.bounded import BoundedTable
from matchengine.replication.sessions.machine import SessionMachine
from matchengine.replication.sessions.table import Session, SessionTable
from matchengine.replication.storage.log import SegmentedLog
from matchengine.replication.storage.stable import StableFile
from matchengine.replication.storage.storage import Storage
from matchengine.testing.simulator.timeline import MS, SECOND
from matchengine.testing.simulator.world import World
from matchengine.venue.journal.cursors import reports_after, steps_after
from matchengine.venue.journal.journal import Journal

#: Frames of several entries, and syncs of several frames.
many_frames = like(crowded, frame_bytes=300, disk_latency=(5 * MS, 60 * MS))
#: A client that rests for longer than its session may be idle, if it were not for its keep-alives.
sleepy = like(sleeps=True, think_us=2 * SECOND, session_idle_us=20 * SECOND, learners=0)


def overlapping_restores(world: World) -> None:
    """A follower gets its entries so slowly that it needs the next snapshot while it restores one."""
    like(steady_tiny, settled, sleeps=False, work_latency=(MS, 400 * MS))(world)
    world.limits |= {"max_append_entries": 1, "max_inflight_requests": 1}


NODE = (
    # --- the node and its machine ---
    Planted("a node reads before it has applied the read index", "thesis 6.4", "linearizable reads",
            replaced(linearizable_read, "wait_readable", read_what_is_here), ELECTIONS, habits=steady),
    Planted("a follower's read joins the question that is in flight", "thesis 6.4", "linearizable reads",
            several(replaced(BatchedReads, "_limit_wait", never),
                    edited(BatchedReads._send, {"self._send(leader_address)": "reads.extend(self._take_waiting())"})),
            (F.DELAY, F.SLOW_LINK, F.SLOW_DISK), habits=like(steady, think_us=5000), seed=7),
    Planted("answered calls are kept", "", "bounded memory",
            edited(Replica._respond, {"self._calls.pop(respond.token)": "self._calls[respond.token]"}),
            ELECTIONS, habits=steady),
    Planted("who proposed an entry is told what took its place", "", "unexpected error",
            several(edited(Replica._change_soft_state, {"if lost:": "if False:"}),
                    edited(Replica._settle, {"waiter.term == entry.term": "True"})),
            (F.SUCCESSION,), habits=steady, seed=1, saying="ValueError.*session answer: 0 bytes"),
    Planted("a read does not wait for the machine", "thesis 6.4", "linearizable reads",
            several(edited(Applier.wait_applied, {"self.applied >= index and ": ""}),
                    # Its loop would ask again without end, and no read would be answered.
                    edited(linearizable_read.wait_readable, {"while node.applied": "if node.applied"})),
            (F.SUCCESSION,), habits=steady, seed=1),
    Planted("a read sees the half of a command", "", "linearizable reads",
            several(edited(Applier._report_applied, {"if self.is_readable:": "if True:"}),
                    edited(Applier.wait_applied, {" and self.is_readable": ""}),
                    edited(Replica.machine_is_readable, {"self._applier.is_readable": "not self._applier.restoring"})),
            (F.SUCCESSION,), habits=steady, seed=1),
    Planted("a snapshot has the half of a command", "", "state-machine safety",
            several(edited(Snapshotter._begin_snapshot, {"not self._applier.is_readable": "self._applier.restoring"}),
                    edited(Snapshotter._is_due, {"self._applier.is_readable and ": ""})),
            (F.SUCCESSION,), habits=steady_short, seed=21),
    Planted("entries are applied while a snapshot is captured", "", "state-machine safety",
            edited(Applier._stands_still, {" or self.snapshotter.is_capturing": ""}),
            (F.SUCCESSION,), habits=steady_short, seed=4),
    Planted("entries that waited are applied behind a restored snapshot", "", "own answers",
            edited(Applier.restore, {"self._queue.clear()": "pass"}), (), habits=overlapping_restores, seed=1),
    Planted("a snapshot has the term of the first entry of its last batch", "", "state-machine safety",
            edited(Applier._note, {"entries[-1].term": "entries[0].term"}), (F.SUCCESSION,), steps=3000, seed=1,
            habits=like(steady_short, fault_gap_us=300 * MS, client_count=2, disk_latency=(5 * MS, 60 * MS),
                        learners=0, grows=False)),
    Planted("the members of a restored snapshot are not noted", "", "members of the log",
            edited(Applier._stand_at, {
                "self._configuration = meta.configuration": "pass",
                "self._configuration_index = meta.configuration_index": "pass"}),
            (F.AMBUSH, F.MEMBERSHIP, F.PARTITION, F.SNAPSHOT), habits=hasty_short, seed=4),
    Planted("a snapshot that is asked for during a restore is not answered", "", "progress",
            several(edited(Snapshotter.restored, {"self._answer_asked(meta)": "pass"}),
                    edited(Applier._start_restore, {"self.snapshotter.take_if_due()": "pass"})),
            (), 2, 1500, habits=like(steady_short, session_idle_us=600 * SECOND, client_count=1, grows=False), seed=25,
            seeds=100, saying="owes an operator a snapshot"),
    # --- files ---
    Planted("the first of several records of the vote is written", "", "durability",
            edited(Storage.perform, {"states[-1]": "states[0]"}), (F.SUCCESSION, F.AMBUSH), 5, habits=slow_disks,
            seed=57, seeds=100),
    Planted("a log that conflicts with a snapshot is kept at the start", "", "durability",
            edited(Storage._log_contains, {".term == snapshot.term": " is not None"}),
            (F.SUCCESSION,), habits=steady_tiny, seed=16),
    Planted("one sync for several frames", "", "clear stop",
            edited(SegmentedLog._write, {
                "self._fs.fdatasync(self._handle)":
                "if batch[-1] is not self._pending[-1]:\n        return\n    self._fs.fdatasync(self._handle)"}),
            (F.POWER, F.KILL), habits=many_frames, seed=4, saying="refuses .*bytes changed after they were written"),
    Planted("the end of the log is recorded before it is synced", "", "clear stop",
            edited(SegmentedLog._write, {
                "self._end.note(batch[-1].index, batch[-1].term)": "pass",
                "self._fs.fdatasync(self._handle)":
                "self._end.note(batch[-1].index, batch[-1].term)\n    self._fs.fdatasync(self._handle)"}),
            (F.POWER,), habits=like(crowded, fault_gap_us=150 * MS), saying="refuses .*but log-end says"),
    Planted("the end of the log is moved back after the log is cut", "", "clear stop",
            edited(SegmentedLog.truncate_from, {
                "self._settle(max(index, self.first_index) - 1)": "pass",
                "self._open_handle()": "self._open_handle()\n        self._settle(index - 1)"}),
            (F.SUCCESSION, F.POWER), habits=steady, seed=4, saying="refuses .*but log-end says"),
    Planted("the log loses a segment that no snapshot covers", "", "clear stop",
            edited(SegmentedLog.compact_to, {"[0].last <= index": "[0].first <= index"}),
            (F.SUCCESSION,), habits=like(steady_short, think_us=20 * MS),
            saying="refuses .*the newest good snapshot ends"),
    Planted("the name of the vote's file is not synced", "ALICE, OSDI 2014", "clear stop",
            edited(StableFile.save, {
                "replace_file(self._fs, self._path, encode(state))":
                "other = self._path.with_name('next')\n        replace_file(self._fs, other, encode(state))\n"
                "        self._fs.rename(other, self._path)"}),
            (F.POWER,), habits=like(fault_gap_us=400 * MS), saying="refuses .*could vote twice", seed=1),
    # --- sessions ---
    Planted("a gap in the numbers of a session is accepted", "", "acknowledged commands kept",
            edited(SessionTable.admit, {"sequence != session.last + 1": "False"}), (F.SUCCESSION,), habits=steady),
    Planted("an acknowledgement takes one answer too many", "", "progress",
            edited(Session.acknowledge, {"self.acknowledged < sequence": "self.acknowledged <= sequence"}),
            (F.SUCCESSION,), habits=steady, seed=21, saying="refused: .*ALREADY_ACKNOWLEDGED"),
    Planted("a session that ends leaves its bytes behind", "", "held answers",
            edited(SessionTable.close, {"self.answer_bytes -= session.answer_bytes": "pass"}),
            (F.SUCCESSION,), habits=like(steady, session_idle_us=SECOND), seed=2),
    Planted("what sessions held is not counted after a restore", "", "held answers",
            edited(snapshot._read_sessions, {
                "sum(session.answer_bytes for session in table.sessions.values())": "0"}),
            (F.SUCCESSION,), habits=steady_short, seed=1),
    Planted("a keep-alive does not count", "", "living sessions",
            edited(SessionTable.keep_alive, {"session.last_entry = index": "pass"}),
            (), 1, 12000, habits=sleepy, seed=24),
    Planted("a session that was used meanwhile expires", "", "living sessions",
            edited(BoundedTable.expire_sessions, {" and session.last_entry == each.entry": ""}),
            (), 1, habits=like(session_idle_us=SECOND, think_us=SECOND, learners=0, disk_latency=(20 * MS, 250 * MS)),
            seed=1),
    Planted("the time of the log is not restored", "", "state-machine safety",
            edited(snapshot.SessionSnapshotReader.read_into.__wrapped__, {"table.now = self._now": "pass"}),
            (F.SUCCESSION,), habits=steady_short, seed=1),
    Planted("the last entry of a session is not restored", "", "state-machine safety",
            edited(snapshot._read_bounded, {"session.last_entry = record.last_entry": "pass"}),
            (F.SUCCESSION,), habits=steady_short, seed=3),
    Planted("the feature levels of a snapshot are ignored", "", "state-machine safety",
            edited(SessionMachine.restore, {"self.levels = levels": "pass"}), (F.SUCCESSION,),
            habits=like(steady_short, has_minimum_levels=True), seed=19),
    Planted("why sessions ended is missing from the snapshot", "", "state-machine safety",
            edited(snapshot.snapshot_chunks, {
                "list(table.endings.values()) if isinstance(table, BoundedTable) else []": "[]"}),
            (F.SUCCESSION, F.KILL),
            habits=like(steady_short, session_idle_us=SECOND // 3, think_us=200 * MS), seed=8),
    Planted("no session ends because it is idle", "", "idle sessions end",
            replaced(SessionExpiry, "expire", nothing), (F.LOSS, F.KILL), steps=3000,
            habits=like(hasty, session_idle_us=2 * SECOND), seed=4),
    # --- the exchange ---
    Planted("exchange time is not restored", "", "state-machine safety",
            edited(MatchingEngine.restore, {"reader.time,": "self._time,"}), (F.SUCCESSION,), habits=steady_short,
            seed=1),
    Planted("a restore skips the id of a trade", "", "state-machine safety",
            edited(ExchangeSnapshotReader.__init__, {"= counters": "= counters[0], counters[1] + 1, counters[2]"}),
            (F.SUCCESSION,), habits=steady_short, seed=2),
    Planted("restored orders do not end", "", "state-machine safety",
            around(ExchangeSnapshotReader, "endings", passed_over), (F.SUCCESSION,),
            habits=steady_short, seed=3),
    Planted("the rules of instruments are not restored", "", "state-machine safety",
            around(ExchangeSnapshotReader, "rules", passed_over), (F.SUCCESSION,),
            habits=steady_short, seed=11),
    Planted("cancellations at a later time are not restored", "", "state-machine safety",
            around(ExchangeSnapshotReader, "timers", passed_over),
            (F.SUCCESSION,), habits=steady_short, seed=3),
    # --- feeds ---
    Planted("a feed repeats what a subscriber knows", "", "feeds",
            edited(steps_after, {"first_sequence=sequence + 1": "first_sequence=sequence"}),
            (F.KILL,), habits=steady),
    Planted("a resumed feed leaves out a report", "", "feeds",
            edited(reports_after, {"first_sequence=sequence + 1": "first_sequence=sequence + 1 + (sequence == 9)"}),
            (F.KILL,), habits=steady, seed=3),
    Planted("a feed goes on over a restored snapshot", "", "feeds",
            edited(Journal.stand_at, {"self._table, self._reached = Table(index, time), index": "return"}),
            (F.SUCCESSION,), habits=steady_short, seed=9),
    # --- clients ---
    Planted("a client whose session expired goes on with the same commands", "thesis 6.3", "exactly once",
            around(SessionDriver, "end", go_on_in_a_new_session),
            (F.PARTITION,), habits=like(hasty, session_idle_us=SECOND, think_us=60 * MS), seed=7),
    Planted("a client acknowledges what it has only sent", "", "progress",
            edited(CommandQueue.stream_ended, {
                "self._written = 0": "self.acknowledged += self._written\n    self._written = 0"}),
            (F.SUCCESSION, F.KILL), habits=like(steady, think_us=20 * MS), seed=4,
            saying="refused: .*ALREADY_ACKNOWLEDGED"),
)  # fmt: skip
