"""The files of the journal as the fuzzer sees them: their bytes, and their blocks behind right checksums."""

from pathlib import Path

from matchengine.exchange.codec import CommandRecord, CommandType, Definition, pack_batch, pack_definition
from matchengine.exchange.levels import NEWEST_LEVEL
from matchengine.exchange.matching_engine import MatchingEngine
from matchengine.testing.simulated_files import SimulatedFileSystem
from matchengine.venue.journal.block_files import DamageError, JournalDirectory
from matchengine.venue.journal.catalog import Catalog
from matchengine.venue.journal.records import ANY, BOOKS, PARTITIONS, REPORTS, ExecutedBatch, Match, pack_marks
from matchengine.venue.journal.segment import JournalSegment
from matchengine.venue.journal.table import Table

ALLOWED = (DamageError,)
_PATH = Path("/")


def _directory():
    return JournalDirectory(SimulatedFileSystem(), _PATH)


def _written():
    engine, table, directory = MatchingEngine(level=NEWEST_LEVEL, is_recorded=True), Table(0, 0), _directory()
    orders = [CommandRecord(CommandType.NEW, side, 2, 1, 0, 1, side, 0, 7, 0, 100, 3 + side) for side in (1, 2, 2)]
    commands = [pack_definition(Definition(b"A", 0, 0, 1, 1)), *[pack_batch(order.pack()) for order in orders]]
    for index, command in enumerate(commands, 1):
        engine.execute(command, index, index)
        marks = pack_marks(engine.take_sequences(), index, index)
        table.append(
            ExecutedBatch(
                index, index, command, 7, index, "a", engine.take_full_reports(), engine.take_updates(), marks
            )
        )
    segment = JournalSegment.write(directory, table)
    return directory, segment.name, Catalog.write(directory, [segment]).name


_DIRECTORY, _SEGMENT, _CATALOG = _written()


def _blocks(name):
    with _DIRECTORY.open(name) as file:
        return file.blocks(0, file.count)


def _read_segment(directory):
    segment = JournalSegment.open(directory, _SEGMENT)
    return [*segment.batches(), *segment.blocks(REPORTS, Match(key=ANY)), *segment.blocks(BOOKS, Match(key=1))]


def _read_catalog(directory):
    return [*Catalog.open(directory, _CATALOG).find({number: [b"\0\0\0\0"] for number in range(PARTITIONS)})]


def run_file(data):
    directory = _directory()
    directory.write(_SEGMENT, [b""])
    directory.fs.poke(_PATH / _SEGMENT, data)
    _read_segment(JournalDirectory(directory.fs, _PATH))


def run_block(data):
    """The first byte says which block the others replace."""
    if data:
        name, number = _TARGETS[data[0] % len(_TARGETS)]
        blocks, directory = _blocks(name), _directory()
        blocks[number] = data[1:]
        directory.write(name, blocks)
        (_read_segment if name == _SEGMENT else _read_catalog)(directory)


#: Each kind of block of a segment, but for its fingerprints, which can be any bytes; and those of a catalog.
_TARGETS = [*[(_SEGMENT, number) for number in (-2, -1, *range(7))], (_CATALOG, 0), (_CATALOG, 1)]
FILES = (_DIRECTORY.fs.peek(_PATH / _SEGMENT),)
BLOCKS = tuple(bytes([place]) + _blocks(name)[number] for place, (name, number) in enumerate(_TARGETS))
