"""Histories of futures that a release has executed, with a checksum of all that each batch made it tell.

The batches are stored, so no change of a generator can alter a history.  ``record_histories.py`` writes the files.
"""

import lzma
from functools import cache
from pathlib import Path
from zlib import crc32

import msgspec

STORED = Path(__file__).with_name("stored")
#: For each level.
HISTORIES = 32
#: In batches.  The engine continues from every third snapshot.
SNAPSHOT_INTERVAL = 20


class StoredBatch(msgspec.Struct, array_like=True):
    packed: bytes
    time: int
    checksum: int


def file_of(level):
    return STORED / f"level-{level}.msgpack.xz"


@cache
def read_histories(level):
    return msgspec.msgpack.decode(lzma.decompress(file_of(level).read_bytes()), type=list[list[StoredBatch]])


def write_histories(level, histories):
    file_of(level).write_bytes(lzma.compress(msgspec.msgpack.encode(histories), preset=lzma.PRESET_EXTREME | 6))


def execute(engine, packed, time, index):
    """The batch's full reports, and the checksum of those, the answer, the notices, the updates and any snapshot."""
    answer = engine.execute(packed, time, index)
    reports = b"".join(engine.take_full_reports())
    told = [answer, reports, *engine.take_notices(), *engine.take_updates()]
    if index % SNAPSHOT_INTERVAL == 0:
        snapshot = b"".join(engine.snapshot())
        told += [snapshot, engine.state_hash()]
        if index % (3 * SNAPSHOT_INTERVAL) == 0:
            engine.restore([snapshot])
    return reports, crc32(b"".join(told))
