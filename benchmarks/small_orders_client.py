"""Many callers that each send one small order at a time; a process of its own, started by ``small_orders``.

It uses only the public client, so it also runs with the program of another version.  Standard output gets a line when
all callers are connected; a line on standard input starts them; the result is one line of JSON.
"""

from __future__ import annotations

import asyncio
import json
import sys
import time
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import AbstractAsyncContextManager, AsyncExitStack, asynccontextmanager
from functools import partial

from matchengine.venue.client.exchange import BUY, SELL, ExchangeClient

#: ``await send(buys, number)`` sends an order of one lot with the id ``number``; it returns when the order is accepted.
SendOrder = Callable[[bool, int], Awaitable[None]]
_IDS_PER_CALLER = 100_000_000


async def _order(client: ExchangeClient, symbol: str, buys: bool, number: int) -> None:
    reports = await client.new_order(symbol, BUY if buys else SELL, "1", "100.00", cl_ord_id=number)
    if reports[0].exec_type != "0":
        raise SystemExit(f"order {number}: {reports[0].reason}")


@asynccontextmanager
async def _one_client(addresses: str, account: int, symbol: str, callers: int) -> AsyncIterator[list[SendOrder]]:
    async with ExchangeClient(addresses, account=account) as client:
        yield [partial(_order, client, symbol)] * callers


@asynccontextmanager
async def _client_each(addresses: str, account: int, symbol: str, callers: int) -> AsyncIterator[list[SendOrder]]:
    async with AsyncExitStack() as stack:
        clients = [ExchangeClient(addresses, account=account) for _ in range(callers)]
        await asyncio.gather(*(stack.enter_async_context(client) for client in clients))
        yield [partial(_order, client, symbol) for client in clients]


#: How callers are connected: ``way(addresses, account, symbol, callers)`` gives each of them its function.  A new way
#: also needs its numbers of callers in ``small_orders.LOADS``.
WAYS: dict[str, Callable[[str, int, str, int], AbstractAsyncContextManager[list[SendOrder]]]] = {
    "one client": _one_client,
    "a client each": _client_each,
}


async def call(send: SendOrder, caller: int, until: float) -> list[float]:
    """Buy and sell in turn at one price, so that the book never has more than one order of each caller.

    Returns the milliseconds that each order took.
    """
    took: list[float] = []
    number = caller * _IDS_PER_CALLER
    now = time.perf_counter()
    while now < until:
        began, number = now, number + 1
        await send((caller + number) % 2 == 0, number)
        now = time.perf_counter()
        took.append((now - began) * 1000)
    return took


async def main(way: str, addresses: str, account: int, symbol: str, callers: int, seconds: float) -> None:
    """Print the result: the latency of every order in ms, the elapsed time and the CPU time in seconds."""
    async with WAYS[way](addresses, account, symbol, callers) as sends:
        print("connected", flush=True)
        await asyncio.to_thread(sys.stdin.readline)
        began, cpu_s = time.perf_counter(), time.process_time()
        calls = (call(send, caller, began + seconds) for caller, send in enumerate(sends, 1))
        took = [each for caller in await asyncio.gather(*calls) for each in caller]
        result = {
            "took_ms": took,
            "elapsed_s": time.perf_counter() - began,
            "cpu_s": time.process_time() - cpu_s,
        }
        print(json.dumps(result), flush=True)
        await asyncio.to_thread(sys.stdin.readline)


if __name__ == "__main__":
    _, way, addresses, account, symbol, callers, seconds = sys.argv
    asyncio.run(main(way, addresses, int(account), symbol, int(callers), float(seconds)))
