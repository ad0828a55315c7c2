"""Arrays that grow by one number at a time, and never take long for it.

An array grows by doubling, and then all of it is copied.  That took up to 35 ms for a million price levels, most of it
for page faults.  So an array that gets long is given much room at once.  Room that is not used is only address space.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from librt.vecs import append, vec
from mypy_extensions import i32, i64, u8

#: How many numbers an array has when it gets its room: a copy of so many takes microseconds.
_LONG: Final = 8192
#: The room is 32 MiB.  An array that fills it grows by doubling again.
_ROOM_I64: Final = 4_194_304
_ROOM_I32: Final = 8_388_608
_ROOM_U8: Final = 33_554_432


def add_i64(array: vec[i64], number: i64) -> vec[i64]:
    """The array with one more number, to be put in the place of ``array``."""
    if len(array) == _LONG:
        # For an iterable of this type, the compiler calls the library, which leaves the room untouched.
        numbers: Iterable[i64] = array
        array = vec[i64](numbers, capacity=_ROOM_I64)
    return append(array, number)


def add_i32(array: vec[i32], number: i32) -> vec[i32]:
    """As :func:`add_i64`."""
    if len(array) == _LONG:
        numbers: Iterable[i32] = array
        array = vec[i32](numbers, capacity=_ROOM_I32)
    return append(array, number)


def add_u8(array: vec[u8], number: u8) -> vec[u8]:
    """As :func:`add_i64`."""
    if len(array) == _LONG:
        numbers: Iterable[u8] = array
        array = vec[u8](numbers, capacity=_ROOM_U8)
    return append(array, number)


def spare_slots(slots: i64) -> i64:
    """How many slots a pool of this size gets before they are needed: a sixteenth, and at most 64."""
    return slots >> 4 if slots < 1024 else 64
