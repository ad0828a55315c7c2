"""Writes files in Databento's binary format, DBN.  tests/data/test_dbn_files.py has Databento's own package read them.

write_dbn(directory / "day.dbn.zst", [mbo("R N - 0 0"), HEARTBEAT, mbo("A B 10.25 5 1", instrument_id=8)], version=2)
"""

import csv
import struct
from collections.abc import Iterable, Iterator, Mapping
from compression import zstd
from datetime import UTC, datetime, timedelta
from decimal import Decimal
from itertools import batched
from pathlib import Path
from typing import NamedTuple

VERSIONS = (1, 2, 3)
#: Flags: the last record of an event, and a record of a snapshot.
LAST = 128
SNAPSHOT = 32
NO_PRICE = 2**63 - 1
#: 2023-12-25 in UTC, the day that the metadata names.
MIDNIGHT_NS = 1_703_462_400 * 10**9
INSTRUMENT_ID = 7
#: Numbers of schemas.  A capture of a live session has no single one.
MBO_SCHEMA = 0
TRADES_SCHEMA = 4
MIXED_SCHEMAS = 0xFFFF

_DAY_NS = 86_400 * 10**9
#: Numbers of the kinds of symbols.
_BY_ID = 0
_BY_RAW_SYMBOL = 1
_HEADER = struct.Struct("<BBHIQ")
_MBO_BODY = struct.Struct("<QqIBBccQiI")
_MBO_TYPE = 160
_COUNT = struct.Struct("<I").pack
_RECORDS_IN_A_WRITE = 10_000


class Mbo(NamedTuple):
    """A record of the schema ``mbo``, with Databento's names.  ``price`` counts billionths."""

    action: str
    side: str
    price: int
    size: int
    order_id: int
    flags: int = LAST
    ts_recv: int = MIDNIGHT_NS
    ts_event: int = MIDNIGHT_NS
    sequence: int = 0
    instrument_id: int = INSTRUMENT_ID
    publisher_id: int = 1
    channel_id: int = 0
    ts_in_delta: int = 0

    @property
    def rtype(self) -> int:
        return _MBO_TYPE

    def body(self, _version: int) -> bytes:
        order = (self.order_id, self.price, self.size, self.flags, self.channel_id)
        letters = (self.action.encode("latin-1"), self.side.encode("latin-1"))
        return _MBO_BODY.pack(*order, *letters, self.ts_recv, self.ts_in_delta, self.sequence)


class Other(NamedTuple):
    """A record of another type.  ``first_body`` is its body in version 1, if that differs."""

    rtype: int
    usual_body: bytes
    first_body: bytes = b""
    instrument_id: int = INSTRUMENT_ID
    publisher_id: int = 1
    ts_event: int = MIDNIGHT_NS

    def body(self, version: int) -> bytes:
        if version == 1 and self.first_body:
            return self.first_body
        return self.usual_body


type Record = Mbo | Other

TRADE = Other(0, struct.pack("<qIccBBQiI", 10 * 10**9, 3, b"T", b"B", LAST, 0, MIDNIGHT_NS, 0, 0))
STATUS = Other(18, struct.pack("<Q3H3s7x", MIDNIGHT_NS, 7, 1, 0, b"YY~"))
SYMBOL_MAPPING = Other(
    22,
    struct.pack("<B71sB71s2Q", _BY_RAW_SYMBOL, b"ESH4", _BY_RAW_SYMBOL, b"ESH4", MIDNIGHT_NS, MIDNIGHT_NS + _DAY_NS),
    struct.pack("<22s22s4x2Q", b"ESH4", b"ESH4", MIDNIGHT_NS, MIDNIGHT_NS + _DAY_NS),
)
HEARTBEAT = Other(
    23, struct.pack("<303sx", b"Heartbeat"), struct.pack("<64s", b"Heartbeat"), instrument_id=0, publisher_id=0
)
#: It is as long as a record of ``mbo``, so only its type tells them apart.
CANDLE = Other(32, struct.pack("<4qQ", 10 * 10**9, 12 * 10**9, 9 * 10**9, 11 * 10**9, 40))
OTHERS = (TRADE, STATUS, SYMBOL_MAPPING, HEARTBEAT, CANDLE)


def mbo(row: str, **fields: int) -> Mbo:
    """The record of a row such as ``"A B 10.25 5 1"``: action, side, price or ``-``, size and order id."""
    action, side, price, size, order_id = row.split()
    return Mbo(action, side, _price(price), int(size), int(order_id), **fields)


def records_of_csv(lines: Iterable[str]) -> Iterator[Mbo]:
    """The records of Databento's CSV, with its header.  Prices are pretty, and times pretty or raw."""
    parsers = {"action": str, "side": str, "price": _price, "ts_recv": _time_ns, "ts_event": _time_ns}
    for row in csv.DictReader(lines):
        yield Mbo(**{name: parsers.get(name, int)(row[name]) for name in Mbo._fields if name in row})


def write_dbn(
    path: Path,
    records: Iterable[Record],
    *,
    version: int = VERSIONS[-1],
    schema: int = MBO_SCHEMA,
    symbols: Mapping[str, int] = {"ESH4": INSTRUMENT_ID},
    has_ts_out: bool = False,
    frame_bytes: int = 0,
) -> Path:
    """Write a file, with Zstandard if its name ends in ``.zst``, and return its path.

    ``symbols`` has the instrument ids for the metadata.  With ``has_ts_out``, each record ends in the time at which a
    live gateway has sent it.  With ``frame_bytes``, Zstandard begins a new frame after so many bytes of the content.
    """
    with (zstd.open if path.suffix == ".zst" and not frame_bytes else open)(path, "wb") as file:
        file.write(_metadata(version, schema, symbols, has_ts_out=has_ts_out))
        for some in batched(records, _RECORDS_IN_A_WRITE, strict=False):
            file.write(b"".join(_encoded(record, version, has_ts_out=has_ts_out) for record in some))
    if frame_bytes:
        frames = batched(path.read_bytes(), frame_bytes, strict=False)
        path.write_bytes(b"".join(zstd.compress(bytes(frame)) for frame in frames))
    return path


def _encoded(record: Record, version: int, *, has_ts_out: bool) -> bytes:
    body = record.body(version)
    if has_ts_out:
        body += struct.pack("<Q", record.ts_event + 1000)
    words = (_HEADER.size + len(body)) // 4
    return _HEADER.pack(words, record.rtype, record.publisher_id, record.instrument_id, record.ts_event) + body


def _metadata(version: int, schema: int, symbols: Mapping[str, int], *, has_ts_out: bool) -> bytes:
    content = struct.pack("<16sH3Q", b"GLBX.MDP3", schema, MIDNIGHT_NS, MIDNIGHT_NS + _DAY_NS, 0)
    if version == 1:
        symbol_bytes = 22
        unknown_count = 2**64 - 1
        content += struct.pack("<QBB?47x", unknown_count, _BY_RAW_SYMBOL, _BY_ID, has_ts_out)
    else:
        symbol_bytes = 71
        content += struct.pack("<BB?H53x", _BY_RAW_SYMBOL, _BY_ID, has_ts_out, symbol_bytes)

    def padded(text: object) -> bytes:
        return str(text).encode().ljust(symbol_bytes, b"\0")

    # The definition of the schema is empty, and so are the lists of symbols that were found in part or not at all.
    content += _COUNT(0) + _COUNT(len(symbols)) + b"".join(map(padded, symbols)) + _COUNT(0) * 2
    content += _COUNT(len(symbols))
    for symbol, instrument_id in symbols.items():
        content += padded(symbol) + _COUNT(1) + _COUNT(20231225) + _COUNT(20231226) + padded(instrument_id)
    if version >= 3:
        content += bytes(-len(content) % 8)
    return b"DBN" + bytes([version]) + _COUNT(len(content)) + content


def _price(text: str) -> int:
    return NO_PRICE if text in ("", "-") else int(Decimal(text).scaleb(9))


def _time_ns(text: str) -> int:
    if text.isdigit():
        return int(text)
    whole, _, fraction = text.removesuffix("Z").partition(".")
    since_1970 = datetime.fromisoformat(f"{whole}Z") - datetime.fromtimestamp(0, UTC)
    return since_1970 // timedelta(seconds=1) * 10**9 + int(fraction.ljust(9, "0"))
