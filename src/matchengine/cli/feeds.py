"""``matchengine watch``, ``trades`` and ``orders``."""

import asyncio
import contextlib
from collections.abc import Callable, Iterator
from typing import Annotated, Final

from cyclopts import Parameter
from google.protobuf.message import Message
from rich.console import Group
from rich.live import Live
from rich.table import Table

from matchengine.cli.book import unusual_phase
from matchengine.cli.calls import with_reader
from matchengine.cli.exits import Exit, complain
from matchengine.cli.options import DEFAULT_ADDRESSES, Account, Addresses, Flag, Json, Tls, whole
from matchengine.cli.past import (
    AllAccounts,
    ClientId,
    ClusterId,
    Csv,
    From,
    Last,
    OrderId,
    Symbol,
    To,
    identity,
    paging,
    print_pages,
    row_printer,
)
from matchengine.cli.rows import CANDLE_CSV, CANDLE_TABLE, ORDER_TABLE, REPORT_CSV, TRADE_CSV, TRADE_TABLE
from matchengine.cli.show import (
    console,
    ladder,
    open_order_line,
    order_table,
    position_table,
    queue_ladder,
    to_json,
    trade_line,
)
from matchengine.cli.times import OptionalTime
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client.arguments import duration_ns
from matchengine.venue.client.complete_reports import report_of
from matchengine.venue.client.exchange import ExchangeReader
from matchengine.venue.client.journal_queries import no_longer_kept
from matchengine.venue.client.live_books import LiveBook, LiveQueues

#: Title, header and borders of a book.
_LINES_AROUND: Final = 6


def watch(
    symbol: str,
    /,
    *,
    by_order: Annotated[bool, Parameter(negative="")] = False,
    levels: Annotated[int, whole(1, 1000)] = 10,
    addresses: Addresses = DEFAULT_ADDRESSES,
    tls: Tls = "",
    json: Json = False,
) -> int:
    """Follow an order book until Ctrl-C.

    Example: `matchengine watch ACME`, or `matchengine watch ACME --by-order`

    On a terminal the book is updated in place. Otherwise, and with `--json`, it is printed after each change.

    Parameters
    ----------
    symbol
        The instrument.
    by_order
        Show individual orders instead of price levels. The orders with the highest priority are in the middle.
    levels
        Number of price levels per side, or of orders with `--by-order`.

    """

    async def follow(reader: ExchangeReader) -> None:
        if not json and (phase := await unusual_phase(reader, symbol)):
            complain(phase)
        with _shown(json=json) as show:
            async for book in reader.follow_by_order(symbol) if by_order else reader.follow(symbol):
                show(book, levels)

    with_reader(addresses, tls, follow)
    return Exit.OK


@contextlib.contextmanager
def _shown(*, json: bool) -> Iterator[Callable[[LiveBook | LiveQueues, int], None]]:
    """A function that shows the best price levels or orders of a book, on a terminal in place of those before."""
    out = console()
    if json:
        yield lambda book, count: print(to_json(_message(book, count)), flush=True)
    elif out.is_terminal:
        with Live(console=out, auto_refresh=False) as live:

            def update(book: LiveBook | LiveQueues, count: int) -> None:
                # Of a table that is too high, the end would be missing, and so the bids only.
                fitting = max(1, (out.height - _LINES_AROUND) // 2)
                live.update(_table(book, min(count, fitting)), refresh=True)

            yield update
    else:
        yield lambda book, count: out.print(_table(book, count))


def _table(book: LiveBook | LiveQueues, count: int) -> Table:
    if isinstance(book, LiveQueues):
        return queue_ladder(book.symbol, book.asks[:count], book.bids[:count])
    return ladder(book.symbol, book.asks[:count], book.bids[:count])


def _message(book: LiveBook | LiveQueues, count: int) -> Message:
    if isinstance(book, LiveQueues):
        return pb.BookByOrderResponse(
            sequence=book.sequence,
            whole=True,
            bids=book.bids[:count],
            asks=book.asks[:count],
            exchange_time=book.exchange_time,
        )
    return pb.DepthResponse(
        sequence=book.sequence,
        bids=book.bids[:count],
        asks=book.asks[:count],
        exchange_time=book.exchange_time,
    )


def trades(
    symbol: str,
    /,
    *,
    after: Annotated[int | None, whole(0)] = None,
    past: Flag = False,
    from_: From = None,
    to: To = None,
    last: Last = None,
    candles: str = "",
    origin: OptionalTime = None,
    cluster: ClusterId = "",
    addresses: Addresses = DEFAULT_ADDRESSES,
    tls: Tls = "",
    json: Json = False,
    csv: Csv = False,
) -> int:
    """Follow the trades of an instrument until Ctrl-C, or print past trades, candles or daily statistics.

    Example: `matchengine trades ACME`, or `matchengine trades ACME --from yesterday --candles 5m`

    The command warns if some of the requested trades are no longer retained. When following trades, it then continues;
    otherwise it exits with code 1.

    Parameters
    ----------
    symbol
        The instrument.
    after
        Follow the trades after this sequence number; 0 for all trades. The default is to start now.
    past
        Print past trades and exit. Implied by `--from`, `--to`, `--last` and `--candles`.
    candles
        Print candles of this length: a number followed by `s`, `m`, `h`, `d` or `w`. Intervals without trades are
        skipped. Use `1d` for daily statistics.
    origin
        Align the candles to this time. For example, `00:00+01:00` starts daily candles at midnight in that time zone.

    """
    is_past = any((past, from_, to, last, candles))
    if is_past and after is not None:
        raise ValueError("--after is for following trades; past trades begin with --from")
    if csv and not is_past:
        raise ValueError("--csv is for past trades; add --past or --from")
    if origin and not candles:
        raise ValueError("--origin only applies to candles; add --candles")
    interval = duration_ns("--candles", candles) if candles else None
    bounds = paging(from_, to, last)
    columns = (CANDLE_TABLE, CANDLE_CSV) if candles else (TRADE_TABLE, TRADE_CSV)
    print_rows = row_printer(*columns, json=json, csv=csv)

    async def read(reader: ExchangeReader) -> Exit:
        what = f"older trades of {symbol}"
        if interval is not None:
            with_candles = reader.pages(reader.candles, symbol, interval, origin=origin, **bounds)
            return await print_pages(with_candles, lambda each: print_rows(list(each.candles)), what)
        if is_past:
            with_trades = reader.pages(reader.past_trades, symbol, **bounds)
            return await print_pages(with_trades, lambda each: print_rows(list(each.trades)), what)
        await _follow_trades(reader, symbol, after, json=json)
        return Exit.OK

    return with_reader(addresses, tls, read, cluster=identity(cluster))


async def _follow_trades(reader: ExchangeReader, symbol: str, after: int | None, *, json: bool) -> None:
    async for batch in reader.trade_batches(symbol, after=after):
        if batch.gap:
            complain(no_longer_kept(f"trades of {symbol} up to sequence {batch.sequence}", batch.complete_since))
        for trade in (each.message() for each in batch.trades):
            print(to_json(trade) if json else trade_line(symbol, trade), flush=True)


def orders(
    *,
    once: Flag = False,
    past: Flag = False,
    from_: From = None,
    to: To = None,
    symbol: Symbol = "",
    id_: ClientId = 0,
    order_id: OrderId = 0,
    last: Last = None,
    account: Account = 1,
    all_accounts: AllAccounts = False,
    addresses: Addresses = DEFAULT_ADDRESSES,
    tls: Tls = "",
    json: Json = False,
    csv: Csv = False,
) -> int:
    """Follow the open orders of an account until Ctrl-C, or print its past orders.

    Example: `matchengine orders --account 1`, or `matchengine orders --from today --symbol ACME`

    On a terminal, the open orders and the account's positions are shown as tables that update in place. Otherwise, and
    with `--json`, the command prints a line for each open order and another line after each change. An order that has
    ended is shown as `closed`, or as `"found":false` in JSON.

    Past orders are selected by their entry time, and shown as of their latest report. The exit code is 1 if some of
    them are no longer retained.

    Parameters
    ----------
    once
        Print the orders that are open now, and exit.
    past
        Print all orders so far, open or closed, and exit. Implied by every filter option except `--account`.

    """
    is_past = any((past, from_, to, symbol, id_, order_id, last, all_accounts))
    if is_past and once:
        raise ValueError("--once prints all open orders of an account; omit it to filter past orders")
    if csv and not (is_past or once):
        raise ValueError("--csv cannot be used while following orders; add --once or --past")
    bounds = paging(from_, to, last)
    print_rows = row_printer(ORDER_TABLE, REPORT_CSV, json=json, csv=csv)

    async def read(reader: ExchangeReader) -> Exit:
        if is_past:
            pages = reader.pages(
                reader.past_orders,
                symbol=symbol,
                cl_ord_id=id_,
                order_id=order_id,
                all_accounts=all_accounts,
                **bounds,
            )
            return await print_pages(pages, lambda page: print_rows(list(page.reports)), "older orders")
        if csv:
            print_rows([report_of(order) for order in await reader.open_orders()])
        elif once:
            for order in await reader.open_orders():
                _print_order(order, json=json)
        elif json or not console().is_terminal:
            async for order in reader.follow_orders():
                _print_order(order, json=json)
        else:
            await _follow_in_place(reader)
        return Exit.OK

    return with_reader(addresses, tls, read, account=account)


def _print_order(order: pb.OrderResponse, *, json: bool) -> None:
    print(to_json(order) if json else open_order_line(order), flush=True)


async def _follow_in_place(reader: ExchangeReader) -> None:
    """Tables of orders and positions that are drawn a few times a second, however many changes there are."""
    orders: dict[int, pb.OrderResponse] = {}
    positions: dict[str, str] = {}

    async def follow_positions() -> None:
        async for found in reader.follow_positions():
            positions.clear()
            positions.update(found)

    def tables() -> Group:
        return Group(order_table(list(orders.values())), *([position_table(positions)] if positions else ()))

    following = asyncio.create_task(follow_positions())
    try:
        with Live(console=console(), refresh_per_second=8, get_renderable=tables):
            async for order in reader.follow_orders():
                if order.found:
                    orders[order.order_id] = order
                else:
                    orders.pop(order.order_id, None)
    finally:
        following.cancel()
        # The same nodes serve both, so an error here is one of the orders as well.
        await asyncio.gather(following, return_exceptions=True)
