"""The trades among the book updates of an instrument, as records that everyone may see.

Rules of this file.  An update is never passed on as it is: it names an order, and tells whether that was unseen.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Iterator
from typing import TYPE_CHECKING, Final

from matchengine.answers import pieces, size_of, whole
from matchengine.exchange.layout import BOOK_UPDATE, TRADE
from matchengine.exchange.types import Side, UpdateAction

if TYPE_CHECKING:
    from matchengine.feeds.feed import Span

#: Updates that are looked through at a time; if all of them are trades, it takes a millisecond or two.
_PIECE_BYTES: Final = 4096 * BOOK_UPDATE.size
#: What is kept, and what each span counts beside its trades.
_KEPT_BYTES: Final = 4 * 2**20
_OVERHEAD: Final = 300
_TRADES: Final = (UpdateAction.TRADED, UpdateAction.CROSSED, UpdateAction.UNSEEN)
#: For each action, 1 if it is a trade.
_IS_TRADE: Final = bytes(action in _TRADES for action in range(256))
#: As a number, which is quicker to compare.
_CROSSED: Final = int(UpdateAction.CROSSED)
#: The update has the side of the order that was in the book.  In an auction, both were.
_TAKERS: Final = {int(Side.BUY): int(Side.SELL), int(Side.SELL): int(Side.BUY)}


class RecentTrades:
    """Finds the trades of spans, and keeps the latest, so that further followers of an instrument cost little."""

    def __init__(self) -> None:
        self._kept: OrderedDict[tuple[int, int, int], bytes] = OrderedDict()
        self._bytes = 0

    def of(self, instrument: int, span: Span) -> Iterator[bytes]:
        """The packed trades of a span, in pieces of bounded work; a piece may be empty."""
        key = (instrument, span.index, span.sequence)
        if (kept := self._kept.get(key)) is not None:
            yield kept
            return
        records = span.records
        if size_of(records) > _PIECE_BYTES:
            yield from (_pack_trades(updates, span) for updates in pieces(records, _PIECE_BYTES))
        else:
            trades = _pack_trades(whole(records), span)
            self._keep(key, trades)
            yield trades

    def _keep(self, key: tuple[int, int, int], trades: bytes) -> None:
        self._kept[key] = trades
        self._bytes += _OVERHEAD + len(trades)
        while self._bytes > _KEPT_BYTES:
            self._bytes -= _OVERHEAD + len(self._kept.popitem(last=False)[1])


def _pack_trades(updates: bytes, span: Span) -> bytes:
    """Those among some updates of a span."""
    size, unpack, pack, index, time = BOOK_UPDATE.size, BOOK_UPDATE.unpack_from, TRADE.pack, span.index, span.time
    # Few updates are trades, so only these are unpacked.  The action is the first byte of an update.
    trades, place, find = [], -1, updates[::size].translate(_IS_TRADE).find
    while (place := find(1, place + 1)) >= 0:
        action, side, _, _, _, price, quantity, trade_id = unpack(updates, place * size)
        trades.append(pack(trade_id, price, quantity, index, time, 0 if action == _CROSSED else _TAKERS[side]))
    return b"".join(trades)
