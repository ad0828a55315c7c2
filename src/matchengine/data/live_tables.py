"""What a running exchange knows, as tables."""

from __future__ import annotations

from contextlib import closing
from typing import TYPE_CHECKING, cast

import pyarrow as pa

from matchengine.data.tables import joined, level_table, report_table, trade_table

if TYPE_CHECKING:
    from collections.abc import Generator

    from matchengine.sync import ExchangeReader
    from matchengine.venue.client.feed_batches import TradeBatch


def trades(reader: ExchangeReader, symbol: str, *, after: int = 0) -> pa.Table:
    """The trades of an instrument until now, the oldest first.

    They begin after the sequence in ``after``, as far as the nodes remember.  ``matchengine archive`` keeps all.
    """
    now = reader.depth(symbol, 1).sequence
    tables = [trade_table([])]
    with closing(cast("Generator[TradeBatch]", reader.trade_batches(symbol, after=after))) as responses:
        while after < now:
            response = next(responses)
            tables.append(trade_table(response.trades))
            # With more, the sequence is the one before; trades of other commands may have the same.
            after = response.sequence
    return joined(tables)


def executions(reader: ExchangeReader, *, all_reports: bool = False) -> pa.Table:
    """What the reader's account has traded, the oldest first, as far as the nodes remember.

    With ``all_reports`` there is a row for each report about the account's orders.
    """
    tables, first, more = [report_table([])], 1, True
    while more:
        page = reader.executions(first=first, limit=10_000, all_reports=all_reports)
        tables.append(report_table(page.reports))
        first, more = page.next, page.more
    return joined(tables)


def book(reader: ExchangeReader, symbol: str, levels: int = 0) -> pa.Table:
    """The book now, best prices first, the bids before the asks; ``levels`` as in ``ExchangeReader.depth``."""
    depth = reader.depth(symbol, levels)
    return level_table(depth.bids, depth.asks)
