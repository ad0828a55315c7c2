"""The binary recordings of flash1-dev's matching-engine benchmark.

A recording is a 16-byte header and 40-byte records.  A modify cancels and re-inserts the order: the order loses its
place in the queue, and the quantity of the modify is what remains open.
"""

import io
from array import array
from pathlib import Path
from struct import Struct
from typing import Final

import msgspec

from matchengine.errors import InputError
from matchengine.exchange.types import (
    MAX_INT64,
    Side,
)
from matchengine.readers.binary_formats import check_not_binary
from matchengine.readers.files import StreamedFile
from matchengine.readers.recordings.workload import MAX_UINT64, ReplayWorkload, cancel, new_order, reenter

MAGIC: Final = 0x4D4542575F303031
VERSION: Final = 1
HEADER: Final = Struct("<QII")
#: type, side, ioc, pad, quantity, seq, order id, price in ticks, reserved
RECORD: Final = Struct("<BBBBIQQqq")

_NEW: Final = 0
CANCEL: Final = 1
_MODIFY: Final = 2
_SIDES: Final = (Side.BUY, Side.SELL)
_RECORDS_IN_A_READ: Final = 4096


class FlashRecording(msgspec.Struct, frozen=True):
    """A loaded recording: the workload, and the sequence and type of each message for the report lines."""

    workload: ReplayWorkload
    sequences: array[int]
    types: bytes


def is_flash(head: bytes) -> bool:
    """Whether a file begins as a recording of this format."""
    return int.from_bytes(head[:8], "little") == MAGIC


def load_flash(path: Path) -> FlashRecording:
    """Read ``path``; raises InputError for a malformed file."""
    return read_flash(StreamedFile(path))


def read_flash(file: StreamedFile) -> FlashRecording:
    """As :func:`load_flash`."""
    check_not_binary(file.path, file.head)
    sequences = array("Q")
    types = bytearray()
    commands = io.BytesIO()
    previous = -1
    with file.reading() as read:
        count = _count_in_header(file.path, read(HEADER.size))
        size = HEADER.size
        while piece := read(_RECORDS_IN_A_READ * RECORD.size):
            size += len(piece)
            wanted = min(len(piece) // RECORD.size, count - len(types))
            for record in RECORD.iter_unpack(piece[: wanted * RECORD.size]):
                if problem := _problem(record, previous):
                    raise InputError(f"{file.path}: offset {HEADER.size + len(types) * RECORD.size}: {problem}")
                previous = record[5]
                sequences.append(previous)
                types.append(record[0])
                commands.write(_command(record))
    if size != (expected := HEADER.size + count * RECORD.size):
        raise InputError(f"{file.path}: offset 12: count {count} asks for {expected} bytes; the file holds {size}")
    return FlashRecording(ReplayWorkload("FLASH", 0, commands.getvalue()), sequences, bytes(types))


def _count_in_header(path: Path, header: bytes) -> int:
    if len(header) < HEADER.size:
        raise InputError(f"{path}: {len(header)} bytes are too few for the header of {HEADER.size}")
    magic, version, count = HEADER.unpack(header)
    if magic != MAGIC:
        raise InputError(f"{path}: offset 0: magic {magic:#018x} is not {MAGIC:#018x}; a table needs --format csv")
    if version != VERSION:
        raise InputError(f"{path}: offset 8: version {version} is not {VERSION}")
    return int(count)


_Record = tuple[int, ...]


def _problem(record: _Record, previous: int) -> str:
    """The rule that the record breaks, or ``""``."""
    kind, side, ioc, _, quantity, seq, order_id, price, _ = record
    if kind > _MODIFY:
        return f"type {kind} is not one of 0 (new), 1 (cancel), 2 (modify)"
    if side > 1:
        return f"side {side} is not 0 (buy) or 1 (sell)"
    if ioc > 1:
        return f"ioc {ioc} is not 0 or 1"
    if seq <= previous:
        return f"seq {seq} is not above the previous one, {previous}"
    if kind == _NEW and order_id == MAX_UINT64:
        return f"order id {order_id} of a new order is not below {MAX_UINT64}"
    if kind != CANCEL and quantity == 0:
        return "qty 0 is not above 0"
    if kind != CANCEL and not 0 < price <= MAX_INT64:
        return f"price {price} is not above 0"
    return ""


def _command(record: _Record) -> bytes:
    """The packed command."""
    kind, side, ioc, _, quantity, _, order_id, price, _ = record
    if kind == _NEW:
        return new_order(order_id, _SIDES[side], price, quantity, ioc=bool(ioc))
    if kind == CANCEL:
        return cancel(order_id)
    return reenter(order_id, price, quantity)
