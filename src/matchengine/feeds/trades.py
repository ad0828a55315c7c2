"""The trades of an instrument, as records that everyone may see; the latest are kept for further followers."""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Iterator
from typing import TYPE_CHECKING, Final

from matchengine.answers import pieces, size_of, whole
from matchengine.exchange.kernel.public_trades import pack_trades
from matchengine.exchange.layout import BOOK_UPDATE

if TYPE_CHECKING:
    from matchengine.feeds.feed import Span

#: Updates that are looked through at a time; if all of them are trades, they fill two messages.
_PIECE_BYTES: Final = 4096 * BOOK_UPDATE.size
#: What is kept, and what each span counts beside its trades.
_KEPT_BYTES: Final = 4 * 2**20
_OVERHEAD: Final = 300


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
            yield from (pack_trades(updates, span.index, span.time) for updates in pieces(records, _PIECE_BYTES))
        else:
            trades = pack_trades(whole(records), span.index, span.time)
            self._keep(key, trades)
            yield trades

    def _keep(self, key: tuple[int, int, int], trades: bytes) -> None:
        self._kept[key] = trades
        self._bytes += _OVERHEAD + len(trades)
        while self._bytes > _KEPT_BYTES:
            self._bytes -= _OVERHEAD + len(self._kept.popitem(last=False)[1])
