"""Compression of large commands and answers: LZ4, in its block format.

A block has the size of the data as u32 (little-endian), and then one LZ4 block.  Batches of orders and their reports
shrink to a quarter, in less time than it takes to send and store the other three.
"""

from typing import Final

import lz4.block

_SIZE_BYTES: Final = 4


def compress(data: bytes) -> bytes:
    """The block of ``data``.  Other versions of the library may make other blocks of the same data."""
    block: bytes = lz4.block.compress(data)
    return block


def stated_size(block: bytes) -> int:
    """The size that a block states for its data; only the first bytes are read, and nothing is checked."""
    return int.from_bytes(block[:_SIZE_BYTES], "little")


def decompress(block: bytes, most: int) -> bytes:
    """The data in a block; raises ValueError if it is not a block, or if it has more than ``most`` bytes."""
    if len(block) < _SIZE_BYTES:
        raise ValueError(f"{len(block)} bytes are fewer than the {_SIZE_BYTES} of a block's size")
    size = stated_size(block)
    if size > most:
        raise ValueError(f"a block of {size} bytes is above the limit of {most}")
    try:
        data: bytes = lz4.block.decompress(block)
    except lz4.block.LZ4BlockError:
        raise ValueError(f"a block does not hold {size} bytes in the format of LZ4") from None
    return data
