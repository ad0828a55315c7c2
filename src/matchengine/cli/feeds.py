"""``matchengine watch``, ``trades``, ``orders``, ``executions`` and ``parties``."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable, Iterator
from typing import Annotated, Final

from cyclopts import Parameter
from google.protobuf.message import Message
from rich.console import Group
from rich.live import Live
from rich.table import Table

from matchengine.cli.exits import Exit, complain
from matchengine.cli.loop import run
from matchengine.cli.options import DEFAULT_ADDRESSES, Account, Addresses, Json, Tls, whole
from matchengine.cli.show import (
    console,
    execution_line,
    ladder,
    open_order_line,
    order_table,
    position_table,
    queue_ladder,
    to_json,
    trade_line,
)
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client.exchange import ExchangeReader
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
        Show each order instead of the price levels. Those that trade first are in the middle.
    levels
        Number of price levels per side; with `--by-order`, of orders.

    """

    async def follow() -> None:
        async with ExchangeReader(addresses, tls=tls) as reader:
            with _shown(json=json) as show:
                async for book in reader.follow_by_order(symbol) if by_order else reader.follow(symbol):
                    show(book, levels)

    run(follow())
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
    addresses: Addresses = DEFAULT_ADDRESSES,
    tls: Tls = "",
    json: Json = False,
) -> int:
    """Print the trades of an instrument until Ctrl-C.

    Example: `matchengine trades ACME`

    Nodes keep the latest trades; if some are missing, the command says so and goes on.

    Parameters
    ----------
    symbol
        The instrument.
    after
        Begin with the trades after this sequence, as far as the nodes remember; 0 for all. The default is to begin
        now.

    """

    async def follow() -> None:
        async with ExchangeReader(addresses, tls=tls) as reader:
            async for batch in reader.trade_batches(symbol, after=after):
                if batch.gap:
                    complain(f"{symbol}: the nodes no longer know some trades up to sequence {batch.sequence}")
                for trade in (each.message() for each in batch.trades):
                    print(to_json(trade) if json else trade_line(symbol, trade), flush=True)

    run(follow())
    return Exit.OK


def orders(
    *,
    once: Annotated[bool, Parameter(negative="")] = False,
    account: Account = 1,
    addresses: Addresses = DEFAULT_ADDRESSES,
    tls: Tls = "",
    json: Json = False,
) -> int:
    """Follow the open orders of an account until Ctrl-C.

    Example: `matchengine orders --account 1`

    On a terminal they are a table, which is updated in place, above the account's positions. Otherwise, and with
    `--json`, each open order is a line, and again after each change; an order that is no longer open is `closed`, in
    JSON `"found":false`. Orders that come after the start are shown without their terms; `matchengine order`
    has these.

    Parameters
    ----------
    once
        End after the orders that are open now.

    """

    async def follow() -> None:
        async with ExchangeReader(addresses, tls=tls, account=account) as reader:
            if once:
                for order in await reader.open_orders():
                    _print_order(order, json=json)
            elif json or not console().is_terminal:
                async for order in reader.follow_orders():
                    _print_order(order, json=json)
            else:
                await _follow_in_place(reader)

    run(follow())
    return Exit.OK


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


def executions(
    *,
    from_: Annotated[int, whole(1, 2**63 - 1), Parameter(name="--from")] = 1,
    all_: Annotated[bool, Parameter(name="--all", negative="")] = False,
    account: Account = 1,
    addresses: Addresses = DEFAULT_ADDRESSES,
    tls: Tls = "",
    json: Json = False,
) -> int:
    """Print what an account has traded, the oldest first.

    Example: `matchengine executions --account 1`

    Each line begins with the number of the report among those of the account. Nodes keep the latest reports; if some
    are missing, the command says so. With `--json`, each line is a page, whose `known_from` says the same.

    Parameters
    ----------
    from_
        Begin with this report.
    all_
        Print all reports about the account's orders, not only trades.

    """

    async def read() -> None:
        first, more = from_, True
        async with ExchangeReader(addresses, tls=tls, account=account) as reader:
            while more:
                page = await reader.executions(first=first, all_reports=all_)
                _print_page(page, first, account, json=json)
                first, more = page.next, page.more

    run(read())
    return Exit.OK


def _print_page(page: pb.ExecutionsResponse, first: int, account: int, *, json: bool) -> None:
    if json:
        print(to_json(page), flush=True)
        return
    if page.known_from:
        complain(f"account {account}: the nodes no longer know its reports from {first} to {page.known_from - 1}")
    for report in page.reports:
        print(execution_line(report), flush=True)


def parties(
    trade_id: Annotated[int, whole(1, 2**63 - 1, "TRADE-ID")],
    /,
    *,
    addresses: Addresses = DEFAULT_ADDRESSES,
    tls: Tls = "",
    json: Json = False,
) -> int:
    """Show who has traded with whom. With certificates, this is for administrators.

    Example: `matchengine parties 17`

    Exit code 1 if the trade does not exist, or the nodes have forgotten it.

    Parameters
    ----------
    trade_id
        The trade's number, which both parties' reports and the list of trades have.

    """

    async def read() -> pb.PartiesResponse:
        async with ExchangeReader(addresses, tls=tls) as reader:
            return await reader.parties(trade_id)

    found = run(read())
    if json:
        print(to_json(found))
    elif found.reports:
        for report in found.reports:
            print(f"account {report.account}: {execution_line(report)}")
    else:
        complain(f"trade {trade_id} does not exist, or the nodes have forgotten it")
    return Exit.OK if found.reports else Exit.FAILED
