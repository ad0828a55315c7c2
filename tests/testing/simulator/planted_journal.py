"""Bugs in the journal: in what a snapshot waits for, in its files, and in the repair of missing ranges."""

from planting import LAGGING, LOSING, F, Planted, edited, like, nothing, replaced, steady, steady_short

from matchengine.replication.replica.snapshotter import freeze
from matchengine.testing.simulator.context import SmallSteps
from matchengine.testing.simulator.timeline import MS
from matchengine.venue.journal.block_files import JournalDirectory
from matchengine.venue.journal.journal import Journal
from matchengine.venue.journal.view import JournalView
from matchengine.venue.journal_keeper import JournalKeeper
from matchengine.venue.journal_repair import JournalRepair, whole_batches

_SMALL_TABLES = SmallSteps(table_bytes=8000)
recording = like(steady_short, retention=_SMALL_TABLES)
grouping = like(steady, retention=_SMALL_TABLES, burst=40)

JOURNAL = (
    # --- crashes ---
    Planted("a snapshot does not wait for the journal", "", "journal",
            edited(freeze, {
                "run_now(job)": "written = write_snapshot(snapshots, meta, chunks)",
                "return write_snapshot(snapshots, meta, chunks)": "return run_now(job) or written"}),
            LOSING, habits=recording, seed=3),
    Planted("a snapshot leaves the last table in memory", "", "journal",
            edited(JournalKeeper.seal, {"self.journal.seal()": "pass"}), LOSING, habits=recording, seed=1),
    Planted("a segment gets its name without a sync", "", "journal",
            edited(JournalDirectory.write, {"fs.fsync(handle)": "pass"}), LOSING, habits=recording),
    Planted("batches that the log replays are stored twice", "", "journal",
            replaced(Journal, "_discard_behind", nothing), LOSING, habits=recording, seed=3),
    Planted("a table is sealed within an entry of several commands", "", "journal",
            edited(Journal.append, {"batch.index > self._table.summary.until and ": ""}),
            (F.KILL,), habits=grouping),
    # --- missing ranges ---
    Planted("an installed snapshot leaves no missing range", "", "journal",
            edited(JournalKeeper._stand_at, {
                "max(own, default=state.entry)": "min(state.entry, journal.view.tables[-1].summary.until)"}),
            LAGGING, habits=recording, seed=1),
    Planted("the journal is said to be complete from the start of a gap", "", "journal",
            edited(JournalView.complete_since, {"self.period(gap)[1]": "gap.since"}), LAGGING, habits=recording,
            seed=1),
    Planted("a range is filled without its last entry", "", "journal",
            edited(whole_batches, {"part.index <= until": "part.index < until"}), LAGGING, habits=recording, seed=1),
    Planted("the last entry of a missing range is never asked for", "", "journal",
            edited(JournalRepair.copy_from, {"min(gap.until, ": "min(gap.until - 1, "}), LAGGING, steps=3000,
            habits=like(recording, learners=0, client_count=2, think_us=400 * MS, fault_gap_us=300 * MS, grows=False),
            saying="misses what another has", seed=1),
)  # fmt: skip
