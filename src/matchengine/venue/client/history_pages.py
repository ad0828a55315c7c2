"""The pages of the journal, which nodes send packed: as the decoder's rows, or with messages.

Rules of this file.  A node of 0.11.0 sends movements, trades and the pages of ``Executions`` as messages, although it
is asked for records.  So every function takes both forms.
"""

import asyncio
from collections.abc import AsyncIterator, Collection, Sequence
from itertools import batched
from typing import Final

from matchengine.exchange.full_reports import ReportType
from matchengine.exchange.layout import TRADE
from matchengine.exchange.movements import MOVEMENT_ROW
from matchengine.util.answers import pieces
from matchengine.v1 import exchange_pb2 as pb
from matchengine.v1.journal_pb2 import MovementPage, PackedMovements, ReportPage, TradePage
from matchengine.venue.client.columns import Rows
from matchengine.venue.client.feed_batches import instrument_of, names_in
from matchengine.venue.decoder.futures import FuturesRows, futures_in
from matchengine.venue.decoder.movements import MovementRows
from matchengine.venue.decoder.reports import ReportRows
from matchengine.venue.decoder.trades import TradeRows
from matchengine.venue.journal.loops import loops
from matchengine.venue.typed_movements import FindSymbol, wire_movements
from matchengine.venue.typed_records import Assets, add_reports, add_trades, full_rows, trade_rows

#: The caller's other tasks get a turn after this many messages, which take a few milliseconds.
_ROWS_AT_ONCE: Final = 256

# --- as rows -------------------------------------------------------------------------------


def reports_of(page: ReportPage) -> Rows:
    """The reports of a page."""
    return [*page.reports] or ReportRows(page.packed.full, *names_in(page.packed), page.busted_trade_ids)


def futures_of(page: ReportPage) -> FuturesRows:
    """The reports about futures in a page that was asked for with ``packed``."""
    return futures_in(page.packed.full, *names_in(page.packed))


def movements_of(page: MovementPage) -> Rows:
    """The movements of a page."""
    return [*page.movements] or MovementRows(page.packed.records, *_names_of_movements(page.packed))


def trades_of(page: TradePage) -> Rows:
    """The trades of a page."""
    parts = [(part.records, instrument_of(part.instrument)) for part in page.packed]
    return [*page.trades] or TradeRows(parts, page.busted_trade_ids)


def _names_of_movements(packed: PackedMovements) -> tuple[FindSymbol, Assets]:
    symbols = dict(packed.symbols)
    return lambda number: symbols.get(number, ""), {each.asset: each for each in packed.assets}


# --- with messages -------------------------------------------------------------------------


async def unpack_reports(page: ReportPage) -> None:
    """Replace the records of a page by messages."""
    await _add_reports(page, page.packed, set(page.busted_trade_ids))
    page.ClearField("packed")
    page.ClearField("busted_trade_ids")


async def unpack_executions(page: pb.ExecutionsResponse) -> None:
    """Replace the records of a page by messages."""
    await _add_reports(page, page.packed.reports, set(page.packed.busted_trade_ids))
    page.ClearField("packed")


async def _add_reports(
    page: ReportPage | pb.ExecutionsResponse, packed: pb.PackedReports, busted: Collection[int]
) -> None:
    instruments, assets = names_in(packed)
    async for records in _in_turns([*batched(loops.split(packed.full), _ROWS_AT_ONCE, strict=False)]):
        rows = full_rows(b"".join(records), instruments.values(), assets)
        for row in rows:
            # The report of the bust has the same trade id.
            row.busted = row.exec_type == ReportType.TRADE and row.trade_id in busted
        add_reports(page.reports, rows)


async def unpack_movements(page: MovementPage) -> None:
    """Replace the records of a page by messages."""
    names = _names_of_movements(page.packed)
    async for records in _in_turns([*pieces(page.packed.records, _ROWS_AT_ONCE * MOVEMENT_ROW.size)]):
        page.movements.extend(wire_movements(records, *names))
    page.ClearField("packed")


async def unpack_trades(page: TradePage) -> None:
    """Replace the records of a page by messages."""
    for part in page.packed:
        instrument = instrument_of(part.instrument)
        async for records in _in_turns([*pieces(part.records, _ROWS_AT_ONCE * TRADE.size)]):
            add_trades(page, trade_rows(records, instrument))
    if busted := set(page.busted_trade_ids):
        for trade in page.trades:
            trade.busted = trade.trade_id in busted
    page.ClearField("packed")
    page.ClearField("busted_trade_ids")


async def _in_turns[T](parts: Sequence[T]) -> AsyncIterator[T]:
    for place, part in enumerate(parts):
        if place:
            await asyncio.sleep(0)
        yield part
