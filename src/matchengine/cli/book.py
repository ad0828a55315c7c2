"""``matchengine book`` and ``matchengine quote``."""

from __future__ import annotations

from typing import Annotated, Literal

from matchengine.cli.exits import Exit, complain
from matchengine.cli.loop import run
from matchengine.cli.options import DEFAULT_ADDRESSES, Addresses, Json, Tls, whole
from matchengine.cli.show import console, ladder, to_json
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client.exchange import BUY, SELL, ExchangeReader


def book(
    symbol: str,
    /,
    *,
    levels: Annotated[int, whole(0, 1000)] = 10,
    addresses: Addresses = DEFAULT_ADDRESSES,
    tls: Tls = "",
    json: Json = False,
) -> int:
    """Show an order book as a ladder; `matchengine watch` follows it.

    Example: `matchengine book ACME --levels 5`

    Parameters
    ----------
    symbol
        The instrument.
    levels
        Maximum number of price levels per side; 0 means all, up to 1,000.

    """

    async def read() -> pb.DepthResponse:
        async with ExchangeReader(addresses, tls=tls) as reader:
            return await reader.depth(symbol, levels)

    depth = run(read())
    if json:
        print(to_json(depth))
    else:
        console().print(ladder(symbol, depth.asks, depth.bids))
    return Exit.OK


# --- quote ---------------------------------------------------------------------------------


def quote(
    symbol: str,
    side: Literal["buy", "sell"],
    quantity: str,
    /,
    *,
    addresses: Addresses = DEFAULT_ADDRESSES,
    tls: Tls = "",
    json: Json = False,
) -> int:
    """Show the current cost of buying, or proceeds of selling, a quantity.

    Example: `matchengine quote ACME buy 100`

    Exit code 1 if the book holds less than the quantity.

    Parameters
    ----------
    symbol
        The instrument.
    side
        `buy` or `sell`.
    quantity
        A decimal number.

    """

    async def read() -> pb.QuoteResponse:
        async with ExchangeReader(addresses, tls=tls) as reader:
            return await reader.quote(symbol, BUY if side == "buy" else SELL, quantity)

    found = run(read())
    if json:
        print(to_json(found))
    else:
        verb = "costs" if side == "buy" else "brings"
        print(f"{side} {found.filled_quantity} {symbol}: {verb} {found.amount}")
    if not found.sufficient:
        complain(f"the book holds {found.filled_quantity} of {quantity} {symbol}")
    return Exit.OK if found.sufficient else Exit.FAILED
