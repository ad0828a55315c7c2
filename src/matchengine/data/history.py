"""Tables of what has happened, from all pages of the journal.

Rules of this file.  No row is missing in silence.  A query that names a beginning or an id is answered in full, or
raises GapError.  Any other warns if older rows are no longer kept, and raises GapError if that leaves none.
"""

import warnings
from collections.abc import Callable, Iterable, Iterator
from contextlib import closing
from typing import Any, Final, TypedDict, Unpack

import pyarrow as pa

from matchengine.data.tables import candle_table, column_table, joined, report_table, trade_table
from matchengine.errors import GapError
from matchengine.sync import ExchangeReader
from matchengine.venue.client.arguments import Duration, Time
from matchengine.venue.client.columns import (
    BUSTED,
    FUTURES_COLUMNS,
    MOVEMENT_COLUMNS,
    REPORT_COLUMNS,
    STATEMENT_COLUMNS,
    TRADE_COLUMNS,
)
from matchengine.venue.client.feed_batches import packed_trades
from matchengine.venue.client.history_pages import futures_of, movements_of, reports_of, trades_of
from matchengine.venue.client.journal_queries import MAX_PAGE_ROWS, no_longer_kept

#: The rows of a page, and what is lacking before them.
type _Part = tuple[pa.Table, GapError | None]

#: Warnings name the line that has called a function of this file.
_CALLER: Final = 3
_TRADES: Final = {**TRADE_COLUMNS, BUSTED.name: BUSTED}
_EXECUTIONS: Final = {**REPORT_COLUMNS, BUSTED.name: BUSTED}


class Selection(TypedDict, total=False):
    """Which orders or executions a table has; see :meth:`matchengine.ExchangeReader.past_reports`."""

    #: Only this instrument.
    symbol: str
    #: Only rows from this time on.
    since: Time | None
    #: Only rows before this time.
    until: Time | None
    #: Only the order with this id of the exchange.
    order_id: int
    #: The newest order that has or had this client id.
    cl_ord_id: int | str
    #: All accounts instead of the reader's account.  With certificates, this requires the admin role.
    all_accounts: bool


def trades(
    reader: ExchangeReader, symbol: str, *, after: int = 0, since: Time | None = None, until: Time | None = None
) -> pa.Table:
    """Return an instrument's trades, oldest first, from ``since`` (inclusive) to ``until`` (exclusive).

    Alternatively, start ``after`` a sequence of the instrument's feed; the column ``busted`` is then null.  Raises
    ValueError if both a sequence and a time are given.
    """
    has_range = since is not None or until is not None
    if after and has_range:
        raise ValueError(f"after: the sequence {after} cannot be combined with since or until")
    if after:
        return _whole(_trades_of_feed(reader, symbol, after))
    pages = reader.pages(reader.past_trades, symbol, since=since, until=until, limit=MAX_PAGE_ROWS, packed=True)
    return _whole(_parts(pages, lambda page: column_table(_TRADES, trades_of(page)), f"older trades of {symbol}"))


def executions(reader: ExchangeReader, *, all_reports: bool = False, **selection: Unpack[Selection]) -> pa.Table:
    """Return the fills of the reader's account, oldest first, or with ``all_reports`` all of its order reports."""
    pages = reader.pages(reader.past_reports, executions=not all_reports, limit=MAX_PAGE_ROWS, packed=True, **selection)
    return _whole(_parts(pages, lambda page: column_table(_EXECUTIONS, reports_of(page)), "older reports"))


def orders(reader: ExchangeReader, **selection: Unpack[Selection]) -> pa.Table:
    """Return the latest report of each of the account's open or finished orders; times select by ``entry_time``."""
    pages = reader.pages(reader.past_orders, limit=MAX_PAGE_ROWS, packed=True, **selection)
    return _whole(_parts(pages, lambda page: report_table(reports_of(page)), "older orders"))


def movements(
    reader: ExchangeReader,
    *,
    asset: str = "",
    since: Time | None = None,
    until: Time | None = None,
    all_accounts: bool = False,
) -> pa.Table:
    """Return every balance change of the reader's account, oldest first."""
    pages = reader.pages(
        reader.past_movements,
        asset=asset,
        since=since,
        until=until,
        all_accounts=all_accounts,
        limit=MAX_PAGE_ROWS,
        packed=True,
    )
    return _whole(_parts(pages, lambda page: column_table(MOVEMENT_COLUMNS, movements_of(page)), "older movements"))


def futures(reader: ExchangeReader, **selection: Unpack[Selection]) -> pa.Table:
    """Return the account's orders, fills and events in futures, oldest first, each with the position and the wallet."""
    pages = reader.pages(reader.past_reports, limit=MAX_PAGE_ROWS, packed=True, **selection)
    return _whole(_parts(pages, lambda page: column_table(FUTURES_COLUMNS, futures_of(page)), "older reports"))


def statement(
    reader: ExchangeReader, *, asset: str = "", since: Time | None = None, until: Time | None = None
) -> pa.Table:
    """Return the account's statement, with one row per asset; see :meth:`matchengine.ExchangeReader.statement`."""
    return column_table(STATEMENT_COLUMNS, reader.statement(asset=asset, since=since, until=until))


def past_candles(
    reader: ExchangeReader,
    symbol: str,
    interval: Duration,
    *,
    since: Time | None = None,
    until: Time | None = None,
    origin: Time | None = None,
) -> pa.Table:
    """Return the candles that the nodes compute from their trades; see :meth:`matchengine.ExchangeReader.candles`."""
    return _whole(_candles(reader, symbol, interval, since=since, until=until, origin=origin))


def daily_statistics(
    reader: ExchangeReader,
    symbol: str,
    *,
    since: Time | None = None,
    until: Time | None = None,
    origin: Time | None = None,
) -> pa.Table:
    """Return a candle for each day with trades.  Days start at midnight UTC, or at the time of day of ``origin``."""
    return _whole(_candles(reader, symbol, "1d", since=since, until=until, origin=origin))


def _candles(reader: ExchangeReader, symbol: str, interval: Duration, **times: Any) -> Iterator[_Part]:
    pages = reader.pages(reader.candles, symbol, interval, limit=MAX_PAGE_ROWS, **times)
    return _parts(pages, lambda page: candle_table(page.candles), f"older candles of {symbol}")


def _parts(pages: Iterable[Any], table: Callable[[Any], pa.Table], what: str) -> Iterator[_Part]:
    for page in pages:
        yield table(page), no_longer_kept(what, page.complete_since) if page.complete_since else None


def _trades_of_feed(reader: ExchangeReader, symbol: str, after: int) -> Iterator[_Part]:
    now = reader.depth(symbol, 1).sequence
    yield trade_table([]), None
    with closing(reader.trade_batches(symbol, after=after)) as batches:
        while after < now:
            batch = next(batches)
            what = f"trades of {symbol} up to sequence {batch.sequence}"
            gap = no_longer_kept(what, batch.complete_since) if batch.gap else None
            yield trade_table(packed_trades(batch)), gap
            # With more, the sequence is the one before; trades of other commands may have the same.
            after = batch.sequence


def _whole(parts: Iterable[_Part]) -> pa.Table:
    tables, gaps = zip(*parts, strict=True)
    table = joined(tables)
    if gap := next(filter(None, reversed(gaps)), None):
        if not table.num_rows:
            raise gap
        warnings.warn(str(gap), stacklevel=_CALLER)
    return table
