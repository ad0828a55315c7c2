"""What an order book returns.  None of it changes afterwards."""

from __future__ import annotations

from decimal import Decimal
from typing import Any, Literal, NamedTuple, TypeAlias

import msgspec

from matchengine.venue.client.order_constants import BUY, SELL

Status: TypeAlias = Literal["new", "partially-filled", "filled", "canceled", "expired", "rejected"]


class Trade(NamedTuple):
    """A trade between an incoming order, the taker, and a resting one, the maker.  ``time`` is that of the book.

    An auction has no taker, so ``taker_side`` is None, and the buyer stands in the taker's place.  Read the fields by
    their names, because later versions may add some.
    """

    trade_id: int
    time: int
    price: Decimal
    quantity: Decimal
    taker_side: int | None
    taker_order_id: int
    maker_order_id: int
    taker_account: int
    maker_account: int
    taker_cl_ord_id: int | str | None
    maker_cl_ord_id: int | str | None

    @property
    def buyer(self) -> int:
        """The account that has bought."""
        return self.maker_account if self.taker_side == SELL else self.taker_account

    @property
    def seller(self) -> int:
        """The account that has sold."""
        return self.taker_account if self.taker_side == SELL else self.maker_account

    def __repr__(self) -> str:
        verb = "sells to" if self.taker_side == SELL else "buys from"
        orders = f"order {self.taker_order_id} {verb} order {self.maker_order_id}"
        return f"<Trade {self.trade_id}: {self.quantity:f} at {self.price:f}, {orders}>"


class Order(msgspec.Struct, frozen=True, gc=False):
    """An order's state at the end of a call, and all trades of that call, also those of the stops that it triggered.

    The status ``rejected`` means that the call has changed nothing.  ``reason`` says why, or why the book has ended the
    order, as in ``IOC_REMAINDER``.  An order that was rejected or not found has the ``order_id`` 0.  A market order has
    no ``price``, and only an untriggered stop has a ``stop_price``.
    """

    order_id: int
    side: int | None
    price: Decimal | None
    filled: Decimal
    remaining: Decimal
    status: Status
    reason: str | None
    account: int
    cl_ord_id: int | str | None
    trades: tuple[Trade, ...] = ()
    stop_price: Decimal | None = None

    @property
    def is_open(self) -> bool:
        """Whether the order could still trade at the end of the call."""
        return self.remaining > 0

    def __repr__(self) -> str:
        status = f"{self.status} ({self.reason})" if self.reason else self.status
        if not self.order_id:
            return f"<Order {status}>"
        price = "market" if self.price is None else f"{self.price:f}"
        stop = "" if self.stop_price is None else f", stop {self.stop_price:f}"
        quantities = f"{self.filled:f} filled, {self.remaining:f} remaining"
        return f"<Order {self.order_id}: {self.side!r} at {price}{stop}, {status}, {quantities}>"


class PriceLevel(NamedTuple):
    """The displayed ``quantity`` at a price, and the number of its ``orders``."""

    side: int
    price: Decimal
    quantity: Decimal
    orders: int

    def __repr__(self) -> str:
        return f"<{'Bid' if self.side == BUY else 'Ask'} {self.quantity:f} at {self.price:f}>"


class Depth(NamedTuple):
    """The price levels of both sides, each with the best one first.  It prints as a ladder."""

    bids: list[PriceLevel]
    asks: list[PriceLevel]

    @property
    def ladder(self) -> list[PriceLevel]:
        """The asks and then the bids, each from the highest price down: the rows for a data frame."""
        return [*reversed(self.asks), *self.bids]

    def __repr__(self) -> str:
        rows = [("bids", "price", "asks")]
        for level in self.ladder:
            quantity = f"{level.quantity:f}"
            price = f"{level.price:f}"
            rows.append((quantity, price, "") if level.side == BUY else ("", price, quantity))
        widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
        return "\n".join("  ".join(map(str.rjust, row, widths)).rstrip() for row in rows)


class Uncrossing(msgspec.Struct, frozen=True):
    """What an auction would trade now.  At that price, ``surplus`` would be left over on the ``surplus_side``."""

    price: Decimal
    quantity: Decimal
    surplus: Decimal
    surplus_side: int | None


class Replay(msgspec.Struct, frozen=True, eq=False):
    """What the rows of :meth:`OrderBook.replay` have caused.

    ``trades`` has a NumPy array for each attribute of :class:`Trade`, and the ``row`` that caused the trade.  Its
    ``price`` and ``quantity`` are the nearest floats, and ``ticks`` and ``lots`` the exact numbers.  A side or a client
    id that is None, or a text, is 0 there.  ``order_ids`` has the id of each row's new order, or 0.  ``rejections`` has
    the reason for each row that was rejected.
    """

    trades: dict[str, Any]
    order_ids: Any
    rejections: dict[int, str]

    def __repr__(self) -> str:
        counts = f"trades: {len(self.trades['row']):,}, rejections: {len(self.rejections):,}"
        return f"<Replay of {len(self.order_ids):,} rows; {counts}>"
