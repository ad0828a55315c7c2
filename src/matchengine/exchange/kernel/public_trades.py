"""The trades among book updates, as records that everyone may see.

Rules of this file.  An update is never passed on as it is: it names an order, and tells whether that was unseen.
"""

from __future__ import annotations

from librt.strings import BytesWriter, read_i64_le, write_i64_le
from mypy_extensions import i64

from matchengine.exchange.kernel.codes import BUY, CROSSED, SELL, TRADED, UNSEEN, UPDATE_SIZE


def pack_trades(updates: bytes, instrument: i64, index: i64, time: i64) -> bytes:
    """The trades of one instrument, as :data:`matchengine.exchange.layout.TRADE`, among the updates of any.

    ``index`` and ``time`` are those of the entry that has made the updates.
    """
    trades = BytesWriter()
    at: i64 = 0
    end: i64 = len(updates)
    while at < end:
        word = read_i64_le(updates, at)
        action = word & 0xFF
        if action in (TRADED, UNSEEN, CROSSED) and word >> 32 == instrument:
            write_i64_le(trades, read_i64_le(updates, at + 32))
            write_i64_le(trades, read_i64_le(updates, at + 16))
            write_i64_le(trades, read_i64_le(updates, at + 24))
            write_i64_le(trades, index)
            write_i64_le(trades, time)
            # The update has the side of the order that was in the book.  In an auction, both were.
            write_i64_le(trades, 0 if action == CROSSED else BUY + SELL - (word >> 8 & 0xFF))
        at += UPDATE_SIZE
    return trades.getvalue()
