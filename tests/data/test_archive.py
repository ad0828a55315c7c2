"""The archive of a feed, with crashes at every step, forgetful nodes, and days that change."""

import asyncio
import errno
import io
import json
import random
from contextlib import suppress
from decimal import Decimal
from itertools import count
from pathlib import Path

import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from matchengine.data import archive as archive_module
from matchengine.data.archive import Archiver
from matchengine.data.archive_feeds import ArchivedBooks, ArchivedFeed, ArchivedTrades, FeedRows
from matchengine.data.archive_files import ArchiveFiles
from matchengine.data.archive_format import read_rows
from matchengine.data.tables import decimals, joined, trade_table
from matchengine.errors import CorruptionError, DataDirError, RefusedError
from matchengine.replication.storage.files import OsFileSystem, replace_file
from matchengine.testing.simulated_files import PowerLoss, SimulatedFileSystem
from matchengine.util.durable_files import FileInUseError
from matchengine.v1 import exchange_pb2 as pb

ROOT, FEED = Path("/archive"), Path("trades/ACME")
DIRECTORY = ROOT / FEED
STATE = ROOT / ".state" / "trades" / "ACME.json"
MIDNIGHT_NS = 1_790_380_800_000_000_000
TRADES = 60


class RecordedFeed(ArchivedFeed):
    """Trades number 1 to 60 in commands of three, around midnight; each command takes the sequence five further.

    It cuts them in other places each time, also within a command.  What lies behind ``known_from`` is forgotten.
    """

    kind = "trades"
    row_id = "trade_id"
    known_from = 0
    cluster = "a" * 16
    predecessors = ()

    def __init__(self, seed=0):
        super().__init__(None, "ACME", None)
        self.chance = random.Random(seed)

    async def end(self):
        return TRADES // 3 * 5

    async def has_history(self, _position, _last):
        return True

    _check = None

    async def follow(self, after, _last=None):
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
    files = ArchiveFiles(fs, ROOT, FEED, feed.row_id, most_rows)
    archiver = Archiver(feed, files, 0, on_progress, print)

    async def run():
        await archiver.check()
        await archiver.run(once=True)

    asyncio.run(run())


@pytest.fixture
def directory(tmp_path):
    (tmp_path / "ACME").mkdir()
    return tmp_path / "ACME"


def files_in(directory):
    return ArchiveFiles(OsFileSystem(), directory.parent, Path(directory.name), "trade_id")


def gaps(fs, feed):
    """What a run says is missing: behind which sequence, and up to which."""
    told = []
    archive(fs, feed, 1000, told.append)
    return [(each.sequence - each.missing, each.sequence) for each in told if each.file is None]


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


@pytest.mark.ci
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


@pytest.mark.ci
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


def test_a_new_archive_says_where_it_begins_and_has_no_gap():
    fs, feed = SimulatedFileSystem(), RecordedFeed()
    feed.known_from = 25
    assert gaps(fs, feed) == [(25, 25)]
    assert ids(fs) == [*range(16, TRADES + 1)]
    assert gaps(fs, feed) == []


def test_a_gap_begins_a_new_file_and_every_later_run_tells_it():
    fs, feed = SimulatedFileSystem(), RecordedFeed()
    feed.known_from = 25
    ArchiveFiles(fs, ROOT, FEED, "trade_id").add(trades(1, 9), 15)
    assert gaps(fs, feed) == gaps(fs, feed) == [(15, 25)]
    assert [*found(fs).values()] == [[*range(1, 10)], [*range(16, 31)], [*range(31, 61)]]
    # Earlier versions have left no state, only files that do not follow each other.
    fs.unlink(STATE)
    assert gaps(fs, feed) == gaps(fs, feed) == [(15, 25)]


@pytest.mark.parametrize("known_from", [25, 100])
def test_an_archive_without_rows_has_a_gap_as_well(known_from):
    fs, feed = SimulatedFileSystem(), RecordedFeed()
    feed.known_from = known_from
    archive(fs, EndedFeed(0))
    assert gaps(fs, feed) == gaps(fs, feed) == [(0, known_from)]


@pytest.mark.ci
def test_no_crash_hides_a_gap():
    feed = RecordedFeed()
    feed.known_from = 85
    for step in count(1):
        fs, calls = SimulatedFileSystem(), count(1)
        ArchiveFiles(fs, ROOT, FEED, "trade_id").add(trades(1, 9), 15)

        def crash(_operation, _path, calls=calls, step=step):
            if next(calls) >= step:
                raise PowerLoss

        fs.fault = crash
        with suppress(PowerLoss):
            archive(fs, feed)
            break
        fs.fault = lambda _operation, _path: None
        fs.lose_power(random.Random(step))
        assert set(gaps(fs, feed)) == {(15, 85)}
        assert ids(fs) == [*range(1, 10), *range(52, TRADES + 1)]
    assert step > 20


def archived_in_four_files():
    fs = SimulatedFileSystem()
    files = ArchiveFiles(fs, ROOT, FEED, "trade_id", most_rows=15)
    for last in (15, 30, 45, 60):
        files.add(trades(1, last), last // 3 * 5)
    return fs, [DIRECTORY / name for name in found(fs)]


def as_an_earlier_version_has_left_it(fs):
    state = json.loads(fs.peek(STATE))
    fs.poke(STATE, json.dumps({key: state[key] for key in ("format", "cluster", "sequence", "gaps")}).encode())


@pytest.mark.parametrize("places", [[0], [1], [3], [1, 2], [0, 1, 2, 3]], ids=str)
def test_lost_files_are_written_again(places):
    fs, paths = archived_in_four_files()
    before = found(fs)
    for place in places:
        fs.unlink(paths[place])
    assert gaps(fs, RecordedFeed()) == []
    assert found(fs) == before


def test_an_older_copy_of_a_file_gets_the_rest_of_its_rows():
    fs = SimulatedFileSystem()
    files = ArchiveFiles(fs, ROOT, FEED, "trade_id")
    files.add(trades(1, 9), 15)
    path, older = files.path, fs.peek(files.path)
    files.add(trades(1, TRADES), 100)
    fs.poke(path, older)
    assert gaps(fs, RecordedFeed()) == []
    assert ids(fs) == [*range(1, TRADES + 1)]


@pytest.mark.parametrize(
    ("place", "known_from", "gap", "lost"),
    [(1, 60, (25, 50), range(16, 31)), (1, 35, (25, 35), range(16, 22)), (3, 100, (75, 100), range(46, 61))],
)
def test_what_the_journal_lacks_of_a_lost_file_is_a_gap_until_the_file_is_restored(place, known_from, gap, lost):
    (fs, paths), feed = archived_in_four_files(), RecordedFeed()
    feed.known_from, backup = known_from, fs.peek(paths[place])
    fs.unlink(paths[place])
    assert gaps(fs, feed) == gaps(fs, feed) == [gap]
    assert ids(fs) == [each for each in range(1, TRADES + 1) if each not in lost]
    ArchiveFiles(fs, ROOT, FEED, "trade_id").add(trades(61, 61), 100)
    replace_file(fs, paths[place], backup)
    assert gaps(fs, feed) == []
    assert ids(fs) == [*range(1, TRADES + 2)]


def test_the_oldest_files_may_be_moved_away_when_the_journal_has_dropped_their_rows():
    (fs, paths), feed = archived_in_four_files(), RecordedFeed()
    feed.known_from = 60
    fs.unlink(paths[0])
    assert [gaps(fs, feed), gaps(fs, feed)] == [[(25, 25)], []]


@pytest.mark.ci
def test_no_crash_hides_a_lost_file():
    feed = RecordedFeed()
    feed.known_from = 35
    for step in count(1):
        (fs, paths), calls = archived_in_four_files(), count(1)
        fs.unlink(paths[1])
        fs.unlink(paths[3])
        fs.fsync_dir(DIRECTORY)

        def crash(_operation, _path, calls=calls, step=step):
            if next(calls) >= step:
                raise PowerLoss

        fs.fault = crash
        with suppress(PowerLoss):
            archive(fs, feed)
            break
        fs.fault = lambda _operation, _path: None
        fs.lose_power(random.Random(step))
        archive(fs, feed)
        assert gaps(fs, feed) == [(25, 35)]
        assert ids(fs) == [*range(1, 16), *range(22, TRADES + 1)]
    assert step > 20


def test_the_position_of_an_earlier_version_is_trusted_only_as_far_as_the_files_go():
    fs, paths = archived_in_four_files()
    as_an_earlier_version_has_left_it(fs)
    fs.unlink(paths[1])
    fs.unlink(paths[3])
    assert gaps(fs, RecordedFeed()) == gaps(fs, RecordedFeed()) == [(25, 50)]
    assert ids(fs) == [*range(1, 16), *range(31, TRADES + 1)]


@pytest.mark.parametrize(("known_from", "expected"), [(50, []), (70, [(60, 70)])])
def test_a_quiet_time_that_an_earlier_version_has_passed_is_no_gap(known_from, expected):
    fs, feed = SimulatedFileSystem(), RecordedFeed()
    feed.known_from = known_from
    files = ArchiveFiles(fs, ROOT, FEED, "trade_id")
    files.add(trades(1, 3), 5)
    files.add(trades(1, 0), 60)
    as_an_earlier_version_has_left_it(fs)
    assert gaps(fs, feed) == gaps(fs, feed) == expected


def test_no_flipped_bit_changes_a_row_without_an_error():
    fs = SimulatedFileSystem()
    files = ArchiveFiles(fs, ROOT, FEED, "trade_id")
    rows = trades(1, 3).select(["time", "trade_id", "price"])
    files.add(rows, 5)
    good, noticed = fs.peek(files.path), 0
    for place in range(0, len(good), 3):
        fs.poke(files.path, good[:place] + bytes([good[place] ^ 4]) + good[place + 1 :])
        try:
            assert ArchiveFiles(fs, ROOT, FEED, "trade_id").sequence == 5
        except CorruptionError:
            noticed += 1
        else:
            assert read_rows(fs, files.path).equals(rows), place
    assert noticed > len(good) // 6


def test_the_files_follow_a_feed_without_rows():
    fs = SimulatedFileSystem()
    files = ArchiveFiles(fs, ROOT, FEED, "trade_id")
    files.add(trades(1, 3), 5)
    assert files.add(trades(1, 0), 500) == 0
    assert ArchiveFiles(fs, ROOT, FEED, "trade_id").sequence == 500
    assert ids(fs) == [1, 2, 3]


def test_only_unfinished_files_of_the_archive_are_removed(directory):
    """Jupyter and file managers keep hidden files and directories wherever they have been."""
    unfinished = [".2026-09-25-001.parquet", ".2026-09-25-001.parquet.tmp"]
    for name in (*unfinished, ".DS_Store"):
        (directory / name).touch()
    (directory / ".ipynb_checkpoints").mkdir()
    files_in(directory)
    assert {path.name for path in directory.iterdir()} == {".DS_Store", ".ipynb_checkpoints"}


def test_older_files_get_the_columns_of_a_newer_version(directory):
    """Programs take the columns of a directory from its first file."""
    files_in(directory).add(trades(1, 3).drop_columns(["price"]), 5)
    files_in(directory).add(trades(1, 33), 55)
    assert pq.read_table(directory)["price"].to_pylist() == [None] * 3 + [Decimal("1.25")] * 30


def test_files_of_an_earlier_version_get_new_columns_without_new_rows():
    fs, feed = SimulatedFileSystem(), RecordedFeed()
    ArchiveFiles(fs, ROOT, FEED, feed.row_id).add(trades(1, TRADES).drop_columns("busted"), TRADES // 3 * 5)
    feed.schema = ArchivedTrades.schema
    archive(fs, feed)
    stored = [pq.ParquetFile(io.BytesIO(fs.peek(DIRECTORY / name))).read(use_threads=False) for name in found(fs)]
    assert pa.concat_tables(stored).equals(trades(1, TRADES))
    assert gaps(fs, feed) == []


@pytest.mark.parametrize("order", [1, -1])
@pytest.mark.parametrize(
    ("amounts", "is_text"),
    [
        (("9" * 37, "0.001"), False),
        (("9" * 34, f"0.{1:042}"), False),
        (("-" + "9" * 35, f"0.{1:042}"), True),
        (("9" * 80, "0.001"), True),
    ],
)
def test_amounts_that_fit_no_decimal_type_together_become_texts(directory, amounts, is_text, order):
    amounts, tables = [*amounts[::order], "2"], []
    for number, amount in zip((1, 31, 32), amounts, strict=True):
        tables.append(trades(number, number).append_column("fee", decimals([amount])))
        files_in(directory).add(tables[-1], number)
    for fees in (pq.read_table(directory)["fee"], joined(tables)["fee"]):
        assert [*map(Decimal, fees.to_pylist())] == [*map(Decimal, amounts)]
        assert pa.types.is_string(fees.type) == is_text


@pytest.mark.ci
def test_all_files_get_more_decimal_places_even_if_a_crash_interrupts_it():
    finer = trade_table([pb.Trade(trade_id=61, price="1.255", quantity="1", exchange_time=2 * MIDNIGHT_NS)])
    for step in count(1):
        fs, calls = SimulatedFileSystem(), count(1)
        ArchiveFiles(fs, ROOT, FEED, "trade_id").add(trades(1, TRADES), 100)

        def crash(_operation, _path, calls=calls, step=step):
            if next(calls) >= step:
                raise PowerLoss

        fs.fault = crash
        with suppress(PowerLoss):
            ArchiveFiles(fs, ROOT, FEED, "trade_id").add(finer, 105)
            break
        fs.fault = lambda _operation, _path: None
        fs.lose_power(random.Random(step))
        files = ArchiveFiles(fs, ROOT, FEED, "trade_id")
        assert files.sequence in (100, 105)
        files.add(finer, 105)
        assert ids(fs) == [*range(1, TRADES + 2)]
        schemas = [pq.read_schema(io.BytesIO(fs.peek(DIRECTORY / name))) for name in found(fs)]
        assert [schema.field("price").type.scale for schema in schemas] == [3, 3, 3]
    assert step > 20


def hold(fs, path):
    """Let a reader have a file open, which Windows then refuses to replace.  Returns a function that closes it."""

    def refuse(operation, target):
        if (operation, target) == ("rename", path):
            raise FileInUseError(errno.EACCES, "it is open", str(path))

    def close():
        fs.fault = lambda _operation, _path: None

    fs.fault = refuse
    return close


def test_rows_begin_a_new_file_while_a_reader_has_the_newest_open():
    fs = SimulatedFileSystem()
    ArchiveFiles(fs, ROOT, FEED, "trade_id").add(trades(1, 9), 15)
    hold(fs, DIRECTORY / "2026-09-25-001.parquet")
    assert gaps(fs, RecordedFeed()) == []
    assert found(fs) == {
        "2026-09-25-001.parquet": [*range(1, 10)],
        "2026-09-25-002.parquet": [*range(10, 31)],
        "2026-09-26-001.parquet": [*range(31, 61)],
    }
    assert sorted(fs.listdir(DIRECTORY)) == [*found(fs)]


def archive_that_needs_a_rewrite():
    """Three files that lack a column of the feed."""
    fs, feed = SimulatedFileSystem(), RecordedFeed()
    files = ArchiveFiles(fs, ROOT, FEED, feed.row_id, most_rows=15)
    for last in (15, 30, 45):
        files.add(trades(1, last).drop_columns("busted"), last // 3 * 5)
    feed.schema = ArchivedTrades.schema
    return fs, feed


def test_a_single_run_names_an_open_file_that_it_has_to_rewrite():
    fs, feed = archive_that_needs_a_rewrite()
    close = hold(fs, DIRECTORY / "2026-09-25-002.parquet")
    with pytest.raises(FileInUseError, match=r"/2026-09-25-002\.parquet: it is open"):
        archive(fs, feed)
    close()
    assert gaps(fs, feed) == []
    assert ids(fs) == [*range(1, TRADES + 1)]


@pytest.mark.parametrize(
    "path",
    [DIRECTORY / "2026-09-25-002.parquet", DIRECTORY / "2026-09-26-001.parquet", STATE],
    ids=lambda path: path.name,
)
async def test_a_running_archive_waits_for_the_reader_of_a_file_that_it_has_to_rewrite(path, monkeypatch):
    monkeypatch.setattr(archive_module, "_RETRY_S", 0)
    fs, feed = archive_that_needs_a_rewrite()
    notices = []
    archiver = Archiver(feed, ArchiveFiles(fs, ROOT, FEED, feed.row_id), 0, print, notices.append)
    close = hold(fs, path)
    await archiver.check()
    running = asyncio.create_task(archiver.run(once=False))
    for _ in range(4):  # the archiver makes one attempt in each turn of the loop
        await asyncio.sleep(0)
    assert notices == [f"{path}: it is open; until then, the trades of ACME wait"]
    close()
    await running
    stored = [pq.ParquetFile(io.BytesIO(fs.peek(DIRECTORY / name))).read(use_threads=False) for name in found(fs)]
    assert pa.concat_tables(stored).equals(trades(1, TRADES))


async def test_an_open_file_does_not_keep_a_cancelled_archive_running():
    fs, feed = SimulatedFileSystem(), RecordedFeed()

    async def follow(_after, _last):
        yield FeedRows(trades(1, 3), 5, False)
        yield FeedRows(trades(4, 6), 10, False)
        hold(fs, STATE)
        asyncio.current_task().cancel()
        await asyncio.Event().wait()

    feed.follow = follow
    archiver = Archiver(feed, ArchiveFiles(fs, ROOT, FEED, feed.row_id), 3600, print, pytest.fail)
    with pytest.raises(FileInUseError):
        await asyncio.create_task(archiver.run(once=False))


class EndedFeed(RecordedFeed):
    """It is refused behind its last trade."""

    def __init__(self, end):
        super().__init__()
        self.last = end

    async def end(self):
        return self.last

    async def follow(self, after, _last=None):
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
    ArchiveFiles(fs, ROOT, FEED, "trade_id").add(trades(1, 3), 5000)
    with pytest.raises(RefusedError, match=r"sequence 5000\b.* 100\b"):
        archive(fs, RecordedFeed())


def test_a_restored_cluster_is_refused_also_when_it_has_come_further():
    fs, restored = SimulatedFileSystem(), RecordedFeed()
    archive(fs, EndedFeed(0))
    restored.cluster = "b" * 16
    with pytest.raises(RefusedError, match=r"cluster a{16}.* cluster b{16}"):
        archive(fs, restored)
    assert ids(fs) == []


def archive_with(directory, metadata):
    path = directory / "2026-09-25-001.parquet"
    pq.write_table(trades(1, 3).replace_schema_metadata({"matchengine": metadata}), path)
    return path


def test_a_file_without_a_format_version_goes_on_and_gets_one(directory):
    path = archive_with(directory, '{"after":0,"sequence":5,"last_id":3}')
    assert files_in(directory).add(trades(1, 6), 10) == 3
    assert pq.read_table(path).equals(trades(1, 6))
    assert pq.read_schema(path).metadata[b"matchengine"] == b'{"format":1,"after":0,"sequence":10,"last_id":6}'


def test_an_archive_of_a_newer_format_is_refused_and_left_alone(directory):
    path = archive_with(directory, '{"format":2,"sequence":"of another type"}')
    unfinished = path.with_name(f".{path.name}")
    unfinished.touch()
    with pytest.raises(DataDirError, match=r"001\.parquet: format version 2\b.* 1\b"):
        files_in(directory)
    assert unfinished.exists()


@pytest.mark.parametrize("content", [b"", b"PAR1PAR1", b"other"])
def test_a_damaged_file_is_named(content):
    fs = SimulatedFileSystem()
    files = ArchiveFiles(fs, ROOT, FEED, "trade_id")
    files.add(trades(1, 3), 5)
    if content == b"other":
        sink = pa.BufferOutputStream()
        pq.write_table(trades(1, 3), sink)
        content = sink.getvalue().to_pybytes()
    fs.poke(files.path, content)
    with pytest.raises(CorruptionError, match=r"2026-09-25-001.*; restore it from a backup, or remove it"):
        ArchiveFiles(fs, ROOT, FEED, "trade_id")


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

    async def stream(self, open_stream, after, **_options):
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


async def test_changes_of_a_book_are_whole_after_an_interruption_and_a_resync():
    bid = pb.BookOrder(order_id=8, price="1", quantity="2")
    nodes = ScriptedNodes(
        [change(5, 6, 1), change(6, 9, 2, more=True)],
        [change(6, 9, 2, more=True), change(6, 9, 3), change(9, 9)],
        [change(0, 20, whole=True, more=True), change(0, 20)],
    )
    nodes.streams[2][0].bids.append(bid)

    pieces = [piece async for piece in ArchivedBooks(None, "ACME", nodes).follow(5)]
    found = [
        (piece.sequence, [*zip(piece.rows["action"].to_pylist(), piece.rows["order_id"].to_pylist(), strict=True)])
        for piece in pieces
    ]
    assert [piece.has_gap for piece in pieces] == [False, False, False, True]
    assert nodes.asked == [5, 6, 9]
    assert found == [
        (6, [("added", 1)]),
        (9, [("added", 2), ("added", 3)]),
        (9, []),
        (20, [("cleared", None), ("added", 8)]),
    ]


@pytest.mark.parametrize("at_once", [1, 5])
def test_no_row_is_lost_when_the_time_of_the_exchange_is_set_back(at_once):
    fs, rows = SimulatedFileSystem(), []
    for number, day in enumerate((0, 300, 301, 0, 1), 1):
        time = MIDNIGHT_NS + day * 86_400 * 10**9
        rows.append(pb.Trade(trade_id=number, price="1.25", quantity="1", exchange_time=time))
    for end in range(at_once, 6, at_once):
        assert ArchiveFiles(fs, ROOT, FEED, "trade_id").add(trade_table(rows[:end]), end) == at_once
    assert found(fs) == {
        "2026-09-26-001.parquet": [1],
        "2026-09-26-002.parquet": [2],
        "2026-09-26-003.parquet": [3, 4],
        "2026-09-27-001.parquet": [5],
    }
