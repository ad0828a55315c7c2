"""The packed commands of a recording: one account, one instrument.

The client order id is the recorded id plus one, because 0 is not a valid client order id.  The largest 64-bit id wraps
to 0, and commands that name it are rejected.
"""

from __future__ import annotations

from typing import Final

from matchengine.exchange.layout import COMMAND
from matchengine.exchange.types import CommandType, OrderFlag, OrdType, Side, TimeInForce
from matchengine.tools.replay.workload import ACCOUNT, INSTRUMENT_NUMBER

MAX_UINT64: Final = 2**64 - 1
_GTC: Final = OrdType.LIMIT | TimeInForce.GTC << 4
_IOC: Final = OrdType.LIMIT | TimeInForce.IOC << 4
_MARKET: Final = OrdType.MARKET | TimeInForce.IOC << 4
_REENTRY: Final = OrderFlag.QUANTITY_IS_LEAVES | OrderFlag.LOSE_PLACE


def limit_order(order_id: int, side: Side, price: int, quantity: int, *, ioc: bool) -> bytes:
    """A new limit order."""
    how = _IOC if ioc else _GTC
    return COMMAND.pack(CommandType.NEW, side, how, 0, INSTRUMENT_NUMBER, ACCOUNT, 0, order_id + 1, 0, price, quantity)


def market_order(order_id: int, side: Side, quantity: int) -> bytes:
    """A new market order."""
    return COMMAND.pack(CommandType.NEW, side, _MARKET, 0, INSTRUMENT_NUMBER, ACCOUNT, 0, order_id + 1, 0, 0, quantity)


def cancel(order_id: int) -> bytes:
    """Cancel an order."""
    return _amend(CommandType.CANCEL, order_id)


def reduce(order_id: int, quantity: int) -> bytes:
    """Reduce an order by ``quantity``; it keeps its place in the queue."""
    return _amend(CommandType.REDUCE, order_id, quantity=quantity)


def reenter(order_id: int, price: int | None, quantity: int | None) -> bytes:
    """Re-insert an order with ``quantity`` open, at the end of the queue.  None leaves a value as it is."""
    flags = _REENTRY | OrderFlag.KEEP_PRICE * (price is None) | OrderFlag.KEEP_QUANTITY * (quantity is None)
    return _amend(CommandType.REPLACE, order_id, flags=flags, price=price or 0, quantity=quantity or 0)


def _amend(kind: CommandType, order_id: int, *, flags: int = 0, price: int = 0, quantity: int = 0) -> bytes:
    return COMMAND.pack(kind, 0, 0, flags, 0, ACCOUNT, 0, 0, order_id + 1 & MAX_UINT64, price, quantity)
