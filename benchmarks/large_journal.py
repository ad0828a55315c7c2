"""Builds a large journal without a cluster, at the speed of the matching engine."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from itertools import chain, cycle
from pathlib import Path

from benchmarks.flow import SYMBOL
from matchengine.exchange import codec
from matchengine.exchange.base_engine import NEWEST_LEVEL
from matchengine.exchange.matching_engine import MatchingEngine
from matchengine.replication.storage.files import OsFileSystem
from matchengine.venue.journal.journal import Journal
from matchengine.venue.journal.records import Batch, pack_marks

#: The exchange's time at the first entry, and between two entries.
START_NS, STEP_NS = 1_800_000_000 * 10**9, 1_234_567


def executed(commands: list[bytes], reports: int) -> Iterator[Batch]:
    """Batches of ``commands``, which repeat until there are so many reports, each in a log entry of its own."""
    engine = MatchingEngine(level=NEWEST_LEVEL, is_recorded=True)
    listing = codec.pack_definition(codec.Definition(SYMBOL.encode(), 0, 0, 1, 1))
    for index, command in enumerate(chain([listing], cycle(commands)), 1):
        time = START_NS + index * STEP_NS
        engine.execute(command, time, index)
        marks = pack_marks(engine.take_sequences(), index, time)
        yield Batch(
            index, time, command, NEWEST_LEVEL, time, "", engine.take_full_reports(), engine.take_updates(), marks
        )
        if engine.book_sequence(1) >= reports:
            return


def build(path: Path, batches: Iterable[Batch], snapshot_entries: int = 8192) -> Journal:
    """A journal in a new directory, written as by a node that takes a snapshot after so many entries."""
    journal = Journal.open(OsFileSystem(), path)
    for batch in batches:
        journal.append(batch)
        if batch.index % snapshot_entries == 0:
            journal.seal()
        if journal.unwritten_bytes:
            journal.write()
            journal.tidy(batch.time)
    journal.seal()
    journal.write()
    return journal
