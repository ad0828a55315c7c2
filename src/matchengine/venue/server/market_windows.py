"""The trades of many markets from a time on, added up; see ``TradeWindow`` in journal.proto.

Rules of this file.  The past of a window is added up once, on a thread.  Each read then adds the trades since the read
before it, from memory, in the markets whose sequences have changed.  What needs a look at one market's own past gets
an empty row: a gap in the journal, a time that was set back, and a last price from before a change of the instrument.
"""

import asyncio
from collections import OrderedDict
from collections.abc import Sequence
from dataclasses import dataclass
from functools import partial
from itertools import pairwise
from typing import TYPE_CHECKING, Final

from matchengine.exchange.decimals import format_price, format_quantity
from matchengine.v1.journal_pb2 import TradeWindow
from matchengine.venue.journal.trade_sums import SumSearches, TradeSum, TradeSums, add_latest, is_complete_since
from matchengine.venue.server.candle_views import wire_candle
from matchengine.venue.server.work_share import WorkShare

if TYPE_CHECKING:
    from matchengine.exchange.instruments import Instrument
    from matchengine.replication.host.raft_node import RaftNode
    from matchengine.venue.exchange_machine import RecordedExchange

#: The tickers of a gateway have four windows, whose starts move each minute.
_MAX_STARTS: Final = 8


@dataclass(slots=True)
class _Window:
    """The ``sums`` of a symbol's instruments up to the log index ``until``.  ``row`` was made at the ``mark``."""

    sums: TradeSums
    until: int
    mark: tuple[int, int] | None = None
    row: bytes = b""


class MarketWindows:
    """Keeps the windows that were asked for last."""

    def __init__(self, node: RaftNode, exchange: RecordedExchange) -> None:
        self._node = node
        self._exchange = exchange
        self._searches = SumSearches()
        self._share = WorkShare()
        #: Gateways ask for a new start at the same time, and one search serves them all.
        self._searching = asyncio.Lock()
        #: By start and symbol.  The least recently used start is first.
        self._windows = OrderedDict[int, dict[str, _Window]]()

    async def prepare(self, symbols: Sequence[str], since: int, index: int) -> None:
        """Add up the past of the markets that :meth:`rows` could not continue from memory."""
        await self._node.wait_applied(index)
        if not self._lacking(symbols, since):
            return
        async with self._searching:
            await self._node.wait_applied(index)
            exchange = self._exchange
            lacking = self._lacking(symbols, since)
            numbers_of = {symbol: numbers for symbol in lacking if (numbers := self._numbers_of(symbol))}
            if not numbers_of:
                return
            until = exchange.index
            all_numbers = [number for numbers in numbers_of.values() for number in numbers]
            search = exchange.journal.search(self._searches.search, all_numbers, since, until)
            while (sums := await self._share.on_thread(partial(next, search))) is None:
                pass
            # The search may have found a file damaged, which a repair can bring back later.
            if is_complete_since(exchange.journal.view, since):
                self._of_start(since).update(
                    (symbol, _Window({number: sums[number] for number in numbers if number in sums}, until))
                    for symbol, numbers in numbers_of.items()
                )

    def _lacking(self, symbols: Sequence[str], since: int) -> list[str]:
        view = self._exchange.journal.view
        if not is_complete_since(view, since):
            return []
        windows = self._of_start(since)
        in_memory = view.tables[0].summary.after
        return [each for each in symbols if each not in windows or windows[each].until < in_memory]

    def _numbers_of(self, symbol: str) -> list[int]:
        return [each.number for each in self._exchange.engine.instruments_with_symbol(symbol)]

    def _of_start(self, since: int) -> dict[str, _Window]:
        windows = self._windows.setdefault(since, {})
        self._windows.move_to_end(since)
        if len(self._windows) > _MAX_STARTS:
            self._windows.popitem(last=False)
        return windows

    def rows(self, instruments: Sequence[Instrument | None], sequences: Sequence[int], since: int) -> list[bytes]:
        """The present rows of listed instruments, which have these ``sequences``."""
        view = self._exchange.journal.view
        windows = self._windows.get(since, {}) if is_complete_since(view, since) else {}
        in_memory = view.tables[0].summary.after
        until = self._exchange.index
        rows = []
        for instrument, sequence in zip(instruments, sequences, strict=True):
            window = windows.get(instrument.symbol) if instrument else None
            if instrument is None or window is None or window.until < in_memory:
                rows.append(b"")
                continue
            if window.mark != (mark := (instrument.number, sequence)):
                add_latest(window.sums, view, self._numbers_of(instrument.symbol), since, window.until)
                window.row = self._row(instrument, window.sums, since)
                window.mark = mark
            window.until = until
            rows.append(window.row)
        return rows

    def _row(self, listed: Instrument, sums: TradeSums, since: int) -> bytes:
        engine = self._exchange.engine
        instruments = {each.number: each for each in engine.instruments_with_symbol(listed.symbol)}
        window = TradeWindow()
        window.last.SetInParent()
        if parts := [sums[number] for number in instruments if number in sums]:
            if not _are_in_order(parts, engine.time):
                return b""
            window.sums.CopyFrom(wire_candle([each.candle for each in parts], instruments))
            window.sums.time = since
            last = parts[-1]
            traded = instruments[last.candle.instrument]
            window.last.price = format_price(traded, last.candle.close)
            window.last.quantity = format_quantity(traded, last.last_quantity)
        elif any(engine.last_price(number) for number in instruments if number != listed.number):
            return b""
        elif price := engine.last_price(listed.number):
            window.last.price = format_price(listed, price)
        return window.SerializeToString()


def _are_in_order(parts: Sequence[TradeSum], now: int) -> bool:
    """Whether no trade has a later time than the one after it, or than the exchange."""
    follow_each_other = all(earlier.last_time <= later.first_time for earlier, later in pairwise(parts))
    return follow_each_other and all(each.is_in_order for each in parts) and parts[-1].last_time <= now
