"""The trades of an instrument, as records that everyone may see; the latest are kept for further subscribers."""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Iterator
from typing import TYPE_CHECKING, Final

from matchengine.exchange.kernel.public_trades import pack_trades
from matchengine.exchange.layout import BOOK_UPDATE
from matchengine.util.answers import pieces, size_of, whole
from matchengine.venue.feeds.history import AppliedBatch

if TYPE_CHECKING:
    from matchengine.venue.feeds.feed import Span

#: Updates that are looked through at a time; if all of them are trades, they fill two messages.
_PIECE_BYTES: Final = 4096 * BOOK_UPDATE.size
#: What is kept, and what each span counts beside its trades.
_KEPT_BYTES: Final = 4 * 2**20
_OVERHEAD: Final = 300


class RecentTrades:
    """Finds the trades of spans, and keeps the latest, so that further subscribers of an instrument cost little."""

    def __init__(self) -> None:
        self._kept: OrderedDict[tuple[int, int, int], bytes] = OrderedDict()
        self._bytes = 0

    def of(self, instrument: int, span: Span) -> Iterator[bytes]:
        """The packed trades of a span, in pieces of bounded work; a piece may be empty."""
        key = (instrument, span.index, span.sequence)
        if (kept := self._kept.get(key)) is not None:
            yield kept
            return
        # Picking the instrument's updates out of a batch would cost more than finding its trades among all.
        updates = span.kept.updates if isinstance(span.kept, AppliedBatch) else span.kept
        if size_of(updates) > _PIECE_BYTES:
            yield from (pack_trades(some, instrument, span.index, span.time) for some in pieces(updates, _PIECE_BYTES))
        else:
            trades = pack_trades(whole(updates), instrument, span.index, span.time)
            self._keep(key, trades)
            yield trades

    def _keep(self, key: tuple[int, int, int], trades: bytes) -> None:
        self._kept[key] = trades
        self._bytes += _OVERHEAD + len(trades)
        while self._bytes > _KEPT_BYTES:
            self._bytes -= _OVERHEAD + len(self._kept.popitem(last=False)[1])
