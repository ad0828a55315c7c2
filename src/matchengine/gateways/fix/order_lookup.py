"""Reads the order that a client's message names.

Rules of this file.  An order is unknown only if a node has said so: a failed read raises its error.  A ClOrdID is
unique only among open orders, so neither a rejection nor an order in another market hides an order.
"""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from typing import Final

from matchengine.errors import GapError
from matchengine.exchange.client_ids import number_of
from matchengine.gateways.fix.orders import is_in_contract
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client.exchange import ExchangeReader
from matchengine.venue.client.journal_queries import no_longer_kept
from matchengine.venue.client.order_checks import find_order

#: Reads of one session that are in flight.  Each counts against the gateway's quota of open calls at the node.
_MAX_READS: Final = 32


async def read_together[K, T](read: Callable[[K], Awaitable[T]], keys: Sequence[K]) -> dict[K, T | GapError]:
    """The result of ``read`` for each key, in shared round trips.  Any error other than GapError ends all reads."""

    async def result_for(key: K) -> T | GapError:
        try:
            return await read(key)
        except GapError as error:
            return error

    results: list[T | GapError] = []
    for first in range(0, len(keys), _MAX_READS):
        tasks = [asyncio.create_task(result_for(key)) for key in keys[first : first + _MAX_READS]]
        try:
            results += await asyncio.gather(*tasks)
        finally:
            for task in tasks:
                task.cancel()
    return dict(zip(keys, results, strict=True))


async def read_order(reader: ExchangeReader, key: int | str, symbol: str = "", since: int = 1) -> pb.OrderResponse:
    """The account's order with an OrderID (a number), or the newest in ``symbol`` that has or had a ClOrdID.

    It is empty if there is none.  GapError if there may have been one after the time ``since``, which no node keeps.
    """
    if isinstance(key, int):
        order = await find_order(reader, "", key, "")
    else:
        order = await _named(reader, key, symbol)
    if is_in_contract(order):
        return pb.OrderResponse()
    if not order.order_id and order.known_since > max(1, since):
        raise no_longer_kept(f"order {key}", order.known_since)
    return order


async def _named(reader: ExchangeReader, name: str, symbol: str) -> pb.OrderResponse:
    newest = await find_order(reader, "", 0, name)
    is_accepted_there = bool(newest.order_id) and newest.symbol == symbol
    may_hide_another = bool(symbol and newest.ord_status) and not is_accepted_there
    if not may_hide_another:
        return newest
    # FIX requires a Symbol, which some clients fill with "[N/A]".
    is_market = bool((await reader.instruments(symbol=symbol)).instruments)
    return await find_order(reader, symbol, 0, name) if is_market else newest


def is_open_as(order: pb.OrderResponse, name: str) -> bool:
    """Whether an order is open, and was not found by a ClOrdID that it had before."""
    return order.found and order.cl_ord_id == number_of(name)
