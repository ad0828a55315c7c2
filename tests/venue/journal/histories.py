"""What an exchange makes of random commands, as batches of the journal, and journals that have them."""

import random
from functools import cache
from pathlib import Path

from exchange_tools import instrument_batch
from random_batches import random_batch

from matchengine.exchange.codec import CommandRecord, CommandType, OrdType, TimeInForce, pack_batch
from matchengine.exchange.full_reports import unpack_full_reports
from matchengine.exchange.levels import NEWEST_LEVEL
from matchengine.exchange.matching_engine import MatchingEngine
from matchengine.venue.journal import cursors
from matchengine.venue.journal.journal import Journal
from matchengine.venue.journal.records import ExecutedBatch, pack_marks

PATH = Path("/data/journal")
SECOND = 10**9
ACCOUNTS = range(1, 6)


def _command(chance):
    account, name, kind = chance.choice(ACCOUNTS), chance.randint(1, 12), chance.random()
    if kind < 0.2:
        return CommandRecord(CommandType.CANCEL, account=account, orig_cl_ord_id=name)
    price, quantity = chance.randint(98, 102), chance.randint(1, 9)
    if kind < 0.3:
        new_name = chance.randint(0, 12)
        return CommandRecord(CommandType.REPLACE, 0, 0, 0, 0, 0, account, 0, new_name, name, price, quantity)
    how = (chance.randint(1, 2), OrdType.LIMIT, TimeInForce.GTC, 0)
    return CommandRecord(CommandType.NEW, *how, chance.choice((1, 1, 2)), account, 0, name, 0, price, quantity)


@cache
def history(seed, count=120, odd_share=0.1):
    """Batches in the order of the log.  Some entries have several, and some none."""
    chance, engine = random.Random(seed), MatchingEngine(seed, level=NEWEST_LEVEL, is_recorded=True)
    batches, index, time = [], 0, 1000 * SECOND
    for number in range(count):
        if number < 2:
            command = instrument_batch(b"S%d" % number)
        elif number > count // 2 and chance.random() < odd_share:
            command = random_batch(chance, 8)
        else:
            command = pack_batch(b"".join(_command(chance).pack() for _ in range(chance.choice((1, 1, 2, 9)))))
        if step := chance.choice((0, 1, 1, 1, 3)) if number else 1:
            index, time = index + step, time + chance.choice((0, 1, SECOND // 3, SECOND))
        engine.execute(command, time, index)
        reports, updates = (b"".join(chunks) for chunks in (engine.take_full_reports(), engine.take_updates()))
        batch = ExecutedBatch(index, engine.time, command, NEWEST_LEVEL, time, chance.choice(("", "trader/\u00e4")))
        batch.reports, batch.updates = (reports,) if reports else (), (updates,) if updates else ()
        batch.marks = pack_marks(engine.take_sequences(), index, engine.time)
        batches.append(batch)
    return tuple(batches)


def between(batches, after, until):
    return [batch for batch in batches if after < batch.index <= until]


def time_at(batches, index):
    return max((batch.time for batch in batches if batch.index <= index), default=0)


def reports_of(batches):
    return [report for batch in batches for chunk in batch.reports for report in unpack_full_reports(chunk)]


def extend(journal, batches, after, until):
    """Apply some entries, and make them durable as for a snapshot."""
    for batch in between(batches, after, until):
        journal.append(batch)
    journal.reach(until)
    journal.seal()
    journal.write()


def written(fs, batches, ends, **options):
    """A journal on disk with a segment up to each of the indexes, and nothing in memory."""
    journal = Journal.open(fs, PATH, memory_bytes=0, **options)
    for after, until in zip((0, *ends), ends, strict=False):
        extend(journal, batches, after, until)
    return journal


def search(journal, reader, *arguments, **options):
    """The result of a query that pauses."""
    return [*journal.search(reader, *arguments, **options)][-1]


def content(journal, until, max_bytes=2000):
    """The batches that a journal has up to an index, and the ranges that it lacks."""
    found, lacking, after = [], [], 0
    while after < until:
        some = journal.read(cursors.batches_after, after, until, max_bytes)
        assert some.until > after
        found += some.batches
        if some.complete_since:
            lacking.append((after, some.until))
        after = some.until
    return found, lacking


def outside(batches, ranges):
    return [batch for batch in batches if not any(after < batch.index <= until for after, until in ranges)]
