"""``matchengine book`` and ``matchengine quote``."""

from typing import Annotated, Literal

from matchengine.cli.calls import with_reader
from matchengine.cli.exits import Exit, complain
from matchengine.cli.options import DEFAULT_ADDRESSES, Addresses, Json, Tls, whole
from matchengine.cli.show import console, ladder, moment, phase_name, to_json
from matchengine.errors import RefusedError
from matchengine.util.printable import printable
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
    """Show an order book as a ladder. For live updates, use `matchengine watch`.

    Example: `matchengine book ACME --levels 5`

    Parameters
    ----------
    symbol
        The instrument.
    levels
        Maximum number of price levels per side; 0 means all, up to 1,000.

    """

    async def read(reader: ExchangeReader) -> tuple[pb.DepthResponse, str]:
        return await reader.depth(symbol, levels), "" if json else await unusual_phase(reader, symbol)

    depth, phase = with_reader(addresses, tls, read)
    if json:
        print(to_json(depth))
    else:
        console().print(ladder(symbol, depth.asks, depth.bids))
    if phase:
        print(printable(phase))
    return Exit.OK


async def unusual_phase(reader: ExchangeReader, symbol: str) -> str:
    """A sentence about the instrument's phase, which explains an empty or crossed book; "" in continuous trading."""
    try:
        status = await reader.instrument_status(symbol)
    except RefusedError:  # the caller's own query names the cause
        return ""
    if status.rules.phase == pb.PHASE_CONTINUOUS:
        return ""
    until = f" until {moment(status.phase_ends).partition('.')[0]} UTC" if status.phase_ends else ""
    return f"{symbol} is not in continuous trading: its phase is {phase_name(status.rules.phase)}{until}"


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
    """Show what it would cost to buy a quantity now, or what selling it would bring in.

    Example: `matchengine quote ACME buy 100`

    The exit code is 1 if the book cannot fill the whole quantity.

    Parameters
    ----------
    symbol
        The instrument.
    side
        `buy` or `sell`.
    quantity
        The quantity to buy or sell, as a decimal number.

    """

    async def read(reader: ExchangeReader) -> tuple[pb.QuoteResponse, str]:
        quoted = await reader.quote(symbol, BUY if side == "buy" else SELL, quantity)
        return quoted, await unusual_phase(reader, symbol)

    found, phase = with_reader(addresses, tls, read)
    if json:
        print(to_json(found))
    else:
        verb = "costs" if side == "buy" else "brings"
        print(f"{side} {found.filled_quantity} {symbol}: {verb} {found.amount}")
    if phase:
        complain(phase)
    if not found.sufficient:
        complain(f"the book holds {found.filled_quantity} of {quantity} {symbol}")
    return Exit.OK if found.sufficient else Exit.FAILED
