"""The archive of a feed, with crashes at every step, forgetful nodes, and days that change."""

import asyncio
import errno
import io
import random
from contextlib import suppress
from itertools import count
from pathlib import Path

import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from matchengine.data.archive import ArchivedBooks, ArchivedFeed, Archiver, FeedRows
from matchengine.data.archive_files import ArchiveFiles
from matchengine.data.tables import trade_table
from matchengine.errors import CorruptionError, DataDirError, RefusedError
from matchengine.replication.storage.files import OsFileSystem
from matchengine.testing.simulated_files import PowerLoss, SimulatedFileSystem
from matchengine.v1 import exchange_pb2 as pb

DIRECTORY = Path("/archive/trades/ACME")
MIDNIGHT_NS = 1_790_380_800_000_000_000
TRADES = 60


class RecordedFeed(ArchivedFeed):
    """Trades number 1 to 60 in commands of three, around midnight; each command takes the sequence five further.

    It cuts them in other places each time, also within a command.  What lies behind ``known_from`` is forgotten.
    """

    kind = "trades"
    row_id = "trade_id"
    known_from = 0

    def __init__(self, seed=0):
        super().__init__(None, "ACME")
        self.chance = random.Random(seed)

    async def end(self):
        return TRADES // 3 * 5

    async def follow(self, after):
        if after < self.known_from:
            after = self.known_from
            yield FeedRows(trade_table([]), after, True)
        while after < await self.end():
            commands = self.chance.randrange(4, 9)
            first, last = after // 5 * 3 + 1, min(after // 5 * 3 + 3 * commands, TRADES)
            cut = self.chance.randrange(first, last + 1)
            yield FeedRows(trades(first, cut), after, False)
            after = last // 3 * 5
            yield FeedRows(trades(cut + 1, last), after, False)


def trades(first, last):
    return trade_table(
        [
            pb.Trade(
                trade_id=number, price="1.25", quantity="1", exchange_time=MIDNIGHT_NS + (number - 31) // 3 * 10**9
            )
            for number in range(first, last + 1)
        ]
    )


def archive(fs, feed, most_rows=25, on_progress=lambda _: None):
    files = ArchiveFiles(fs, DIRECTORY, feed.row_id, most_rows)
    asyncio.run(Archiver(feed, files, 0, on_progress).run(once=True))


def found(fs):
    """The ids in the files, in order of their names, which readers see."""
    names = [path for path, _ in fs.files() if path.parent == DIRECTORY and not path.name.startswith(".")]
    tables = {path.name: pq.ParquetFile(io.BytesIO(fs.peek(path))).read(use_threads=False) for path in names}
    return {name: table["trade_id"].to_pylist() for name, table in tables.items()}


def ids(fs):
    return [each for part in found(fs).values() for each in part]


def test_each_day_has_its_files():
    fs = SimulatedFileSystem()
    archive(fs, RecordedFeed(), most_rows=1000)
    assert found(fs) == {"2026-09-25-001.parquet": [*range(1, 31)], "2026-09-26-001.parquet": [*range(31, 61)]}
    archive(fs, RecordedFeed(), most_rows=1000)
    assert len(ids(fs)) == TRADES


def test_a_day_with_many_rows_has_more_files():
    fs = SimulatedFileSystem()
    archive(fs, RecordedFeed(), most_rows=24)
    assert ids(fs) == [*range(1, TRADES + 1)]
    assert len(found(fs)) >= 4
    assert max(map(len, found(fs).values())) <= 24


@pytest.mark.long
@pytest.mark.parametrize("loses_power", [True, False])
def test_a_crash_at_any_step_neither_loses_nor_doubles_a_row(loses_power):
    for step in count(1):
        fs, calls, told = SimulatedFileSystem(), count(1), [0]

        def crash(_operation, _path, calls=calls, step=step):
            if next(calls) >= step:
                raise PowerLoss

        fs.fault = crash
        try:
            archive(
                fs, RecordedFeed(step), on_progress=lambda progress, told=told: told.append(told[-1] + progress.rows)
            )
        except PowerLoss:
            fs.fault = lambda _operation, _path: None
        else:
            break
        fs.lose_power(random.Random(step)) if loses_power else fs.end_process()
        # What was reported must be there without the nodes, which may have forgotten it by now.
        kept = ids(fs)
        assert kept == [*range(1, len(kept) + 1)]
        assert len(kept) >= told[-1]
        archive(fs, RecordedFeed(step + 1))
        assert ids(fs) == [*range(1, TRADES + 1)]
    assert step > 40


@pytest.mark.long
def test_a_call_that_fails_once_neither_loses_nor_doubles_a_row():
    """The archive ends, as with a full disk, but its process goes on and could write again."""
    for step in count(1):
        fs, calls = SimulatedFileSystem(), count(1)

        def fail(operation, path, calls=calls, step=step):
            if next(calls) == step:
                raise OSError(errno.EIO, operation, str(path))

        fs.fault = fail
        try:
            archive(fs, RecordedFeed(step), most_rows=1000)
        except OSError:
            archive(fs, RecordedFeed(step + 1), most_rows=1000)
        else:
            break
        assert ids(fs) == [*range(1, TRADES + 1)]
    assert step > 40


def test_a_gap_is_reported_and_begins_a_new_file():
    fs, told, feed = SimulatedFileSystem(), [], RecordedFeed()
    feed.known_from = 25
    archive(fs, feed, 1000, told.append)
    assert ids(fs) == [*range(16, TRADES + 1)]
    assert all(not progress.missing for progress in told)
    # An archive that was away for too long.
    fs = SimulatedFileSystem()
    ArchiveFiles(fs, DIRECTORY, "trade_id").add(trades(1, 9), 15)
    told.clear()
    archive(fs, feed, 1000, told.append)
    assert (told[0].missing, told[0].rows, told[0].sequence) == (10, 0, 25)
    assert [*found(fs).values()] == [[*range(1, 10)], [*range(16, 31)], [*range(31, 61)]]
    assert ArchiveFiles(fs, DIRECTORY, "trade_id").span.sequence == 100


def test_the_files_follow_a_feed_without_rows():
    fs = SimulatedFileSystem()
    files = ArchiveFiles(fs, DIRECTORY, "trade_id")
    files.add(trades(1, 3), 5)
    assert files.add(trades(1, 0), 500) == 0
    assert ArchiveFiles(fs, DIRECTORY, "trade_id").span.sequence == 500
    assert ids(fs) == [1, 2, 3]


def test_only_unfinished_files_of_the_archive_are_removed(tmp_path):
    """Jupyter and file managers keep hidden files and directories wherever they have been."""
    unfinished = [".2026-09-25-001.parquet", ".2026-09-25-001.parquet.tmp"]
    for name in (*unfinished, ".DS_Store"):
        (tmp_path / name).touch()
    (tmp_path / ".ipynb_checkpoints").mkdir()
    ArchiveFiles(OsFileSystem(), tmp_path, "trade_id")
    assert {path.name for path in tmp_path.iterdir()} == {".DS_Store", ".ipynb_checkpoints"}


def test_rows_with_other_columns_begin_a_new_file():
    """After an upgrade, the archive goes on during the same day."""
    fs = SimulatedFileSystem()
    ArchiveFiles(fs, DIRECTORY, "trade_id").add(trades(1, 3).drop_columns(["taker"]), 5)
    ArchiveFiles(fs, DIRECTORY, "trade_id").add(trades(1, 6), 10)
    assert found(fs) == {"2026-09-25-001.parquet": [1, 2, 3], "2026-09-25-002.parquet": [4, 5, 6]}


def test_all_files_get_more_decimal_places_even_if_a_crash_interrupts_it():
    finer = trade_table([pb.Trade(trade_id=61, price="1.255", quantity="1", exchange_time=2 * MIDNIGHT_NS)])
    for step in count(1):
        fs, calls = SimulatedFileSystem(), count(1)
        ArchiveFiles(fs, DIRECTORY, "trade_id").add(trades(1, TRADES), 100)

        def crash(_operation, _path, calls=calls, step=step):
            if next(calls) >= step:
                raise PowerLoss

        fs.fault = crash
        with suppress(PowerLoss):
            ArchiveFiles(fs, DIRECTORY, "trade_id").add(finer, 105)
            break
        fs.fault = lambda _operation, _path: None
        fs.lose_power(random.Random(step))
        files = ArchiveFiles(fs, DIRECTORY, "trade_id")
        assert files.span.sequence in (100, 105)
        files.add(finer, 105)
        assert ids(fs) == [*range(1, TRADES + 2)]
        schemas = [pq.read_schema(io.BytesIO(fs.peek(DIRECTORY / name))) for name in found(fs)]
        assert [schema.field("price").type.scale for schema in schemas] == [3, 3, 3]
    assert step > 20


class EndedFeed(RecordedFeed):
    """It is refused behind its last trade."""

    def __init__(self, end):
        super().__init__()
        self.last = end

    async def end(self):
        return self.last

    async def follow(self, after):
        if after < 100:
            yield FeedRows(trades(1, TRADES), 100, False)
        raise RefusedError("symbol: 'ACME' was delisted")


def test_the_rest_of_a_delisted_instrument_is_written():
    fs = SimulatedFileSystem()
    for _ in range(2):
        archive(fs, EndedFeed(None))
        assert ids(fs) == [*range(1, TRADES + 1)]
    with pytest.raises(RefusedError, match="was delisted"):
        archive(fs, EndedFeed(101))


def test_another_exchange_is_noticed():
    fs = SimulatedFileSystem()
    ArchiveFiles(fs, DIRECTORY, "trade_id").add(trades(1, 3), 5000)
    with pytest.raises(RefusedError, match="up to sequence 5000, but the exchange only to 100"):
        archive(fs, RecordedFeed())


def archive_with(tmp_path, metadata):
    path = tmp_path / "2026-09-25-001.parquet"
    pq.write_table(trades(1, 3).replace_schema_metadata({"matchengine": metadata}), path)
    return path


def test_a_file_without_a_format_version_goes_on_and_gets_one(tmp_path):
    path = archive_with(tmp_path, '{"after":0,"sequence":5,"last_id":3}')
    assert ArchiveFiles(OsFileSystem(), tmp_path, "trade_id").add(trades(1, 6), 10) == 3
    assert pq.read_table(path).equals(trades(1, 6))
    assert pq.read_schema(path).metadata[b"matchengine"] == b'{"format":1,"after":0,"sequence":10,"last_id":6}'


def test_an_archive_of_a_newer_format_is_refused_and_left_alone(tmp_path):
    path = archive_with(tmp_path, '{"format":2,"sequence":"of another type"}')
    unfinished = path.with_name(f".{path.name}")
    unfinished.touch()
    with pytest.raises(DataDirError, match=r"001\.parquet: format version 2, but this version reads archives up to 1"):
        ArchiveFiles(OsFileSystem(), tmp_path, "trade_id")
    assert unfinished.exists()


@pytest.mark.parametrize("content", [b"", b"PAR1PAR1", b"other"])
def test_a_damaged_file_is_named(content):
    fs = SimulatedFileSystem()
    files = ArchiveFiles(fs, DIRECTORY, "trade_id")
    files.add(trades(1, 3), 5)
    if content == b"other":
        sink = pa.BufferOutputStream()
        pq.write_table(trades(1, 3), sink)
        content = sink.getvalue().to_pybytes()
    fs.poke(files.path, content)
    with pytest.raises(CorruptionError, match="2026-09-25-001"):
        ArchiveFiles(fs, DIRECTORY, "trade_id")


def test_no_symbol_is_left_to_the_exchange_to_refuse():
    feed = RecordedFeed()
    feed.name = ""
    assert feed.directory == Path("trades")


@pytest.mark.parametrize("symbol", ["..", "A/B", "_X", ".X", "A B"])
def test_any_symbol_has_a_directory_of_its_own_that_programs_read(symbol):
    feed = RecordedFeed()
    feed.name = symbol
    assert len(feed.directory.parts) == 2
    assert feed.directory.name[0] not in "._"


class ScriptedNodes:
    """Streams of a book: each is a list of responses, and the next one begins when it is lost."""

    def __init__(self, *streams):
        self.streams = streams
        self.asked = []

    async def stream(self, open_stream, after):
        for responses in self.streams:
            open_stream(self, after())
            for response in responses:
                yield response

    def BookByOrder(self, request):
        self.asked.append(request.after)


def change(previous, sequence, *order_ids, **fields):
    updates = [
        pb.BookUpdate(action=pb.UPDATE_ACTION_ADDED, side=pb.SIDE_BUY, order_id=number, price="1", quantity="2")
        for number in order_ids
    ]
    return pb.BookByOrderResponse(previous=previous, sequence=sequence, updates=updates, exchange_time=1, **fields)


def test_changes_of_a_book_are_whole_after_an_interruption_and_a_resync():
    bid = pb.BookOrder(order_id=8, price="1", quantity="2")
    nodes = ScriptedNodes(
        [change(5, 6, 1), change(6, 9, 2, more=True)],
        [change(6, 9, 2, more=True), change(6, 9, 3), change(9, 9)],
        [change(0, 20, whole=True, more=True), change(0, 20)],
    )
    nodes.streams[2][0].bids.append(bid)

    async def follow():
        return [piece async for piece in ArchivedBooks(None, "ACME", nodes).follow(5)]

    found = [
        (piece.sequence, [*zip(piece.rows["action"].to_pylist(), piece.rows["order_id"].to_pylist(), strict=True)])
        for piece in asyncio.run(follow())
    ]
    assert nodes.asked == [5, 6, 9]
    assert found == [
        (6, [("added", 1)]),
        (9, [("added", 2), ("added", 3)]),
        (9, []),
        (20, [("cleared", None), ("added", 8)]),
    ]
