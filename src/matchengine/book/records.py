"""The immutable records that an order book returns."""

# ruff: noqa: UP046 - see ``Value``

from decimal import Decimal
from typing import TYPE_CHECKING, Any, Generic, Literal, NamedTuple, TypeVar

import msgspec

from matchengine.venue.client.order_constants import BUY, SELL

type Status = Literal["new", "partially-filled", "filled", "canceled", "expired", "rejected"]
ReportType = Literal[
    "new", "trade", "canceled", "expired", "replaced", "restated", "triggered", "rejected", "cancel-rejected"
]

# The type of prices and quantities: Decimal, or float in a book with ``floats=True``.  It is a TypeVar, because a type
# parameter cannot be declared covariant, and type checkers infer that these classes are not.
if TYPE_CHECKING:
    Value = TypeVar("Value", default=Decimal, covariant=True)  # noqa: PLC0105 - the manual shows it
else:
    # msgspec decodes a plain ``Order`` by the bound, and not by the default.
    Value = TypeVar("Value", bound=Decimal)


def _text(value: object) -> str:
    """Format a price or a quantity with the digits that ``str`` shows, but never with an exponent."""
    return f"{Decimal(str(value)):f}"


class Trade(NamedTuple, Generic[Value]):
    """A trade between an incoming order, the taker, and a resting order, the maker.  ``time`` is the book's time.

    An auction has no taker, so ``taker_side`` is None, and the taker fields describe the buyer.  Access the fields by
    name, because later versions may add more.
    """

    trade_id: int
    time: int
    price: Value
    quantity: Value
    taker_side: int | None
    taker_order_id: int
    maker_order_id: int
    taker_account: int
    maker_account: int
    taker_cl_ord_id: int | str | None
    maker_cl_ord_id: int | str | None

    @property
    def buyer(self) -> int:
        """The buyer's account."""
        return self.maker_account if self.taker_side == SELL else self.taker_account

    @property
    def seller(self) -> int:
        """The seller's account."""
        return self.taker_account if self.taker_side == SELL else self.maker_account

    def __repr__(self) -> str:
        verb = "sells to" if self.taker_side == SELL else "buys from"
        orders = f"order {self.taker_order_id} {verb} order {self.maker_order_id}"
        return f"<Trade {self.trade_id}: {_text(self.quantity)} at {_text(self.price)}, {orders}>"


class Order(msgspec.Struct, Generic[Value], frozen=True, gc=False):
    """An order's state at the end of a call, with all trades of that call, including the trades of triggered stops.

    The status ``rejected`` means that the call changed nothing.  ``reason`` says why the call was rejected, or why the
    book ended or reduced the order, as in ``IOC_REMAINDER``.  ``order_id`` is 0 if a new order was rejected, or if the
    order was not found.  ``price`` is None for a market order, and for a floating peg without a limit.  Only an
    untriggered stop has a ``stop_price``.
    """

    order_id: int
    side: int | None
    price: Value | None
    filled: Value
    remaining: Value
    status: Status
    reason: str | None
    account: int
    cl_ord_id: int | str | None
    trades: tuple[Trade[Value], ...] = ()
    stop_price: Value | None = None

    @property
    def is_open(self) -> bool:
        """Whether the order could still trade at the end of the call."""
        return bool(self.remaining)

    @property
    def own_trades(self) -> tuple[Trade[Value], ...]:
        """The ``trades`` in which this order took part."""
        return tuple(each for each in self.trades if self.order_id in (each.taker_order_id, each.maker_order_id))

    def __repr__(self) -> str:
        status = f"{self.status} ({self.reason})" if self.reason else self.status
        if not self.order_id:
            return f"<Order {status}>"
        price = "market" if self.price is None else _text(self.price)
        stop = "" if self.stop_price is None else f", stop {_text(self.stop_price)}"
        quantities = f"{_text(self.filled)} filled, {_text(self.remaining)} remaining"
        return f"<Order {self.order_id}: {self.side!r} at {price}{stop}, {status}, {quantities}>"


class Report(msgspec.Struct, Generic[Value], frozen=True, gc=False):
    """One event in the life of an order, like a FIX execution report.

    ``order`` is the order's state just after the event, without ``trades``.  For a fill, ``trade`` is the trade; each
    side gets its own report.  ``time`` is the book's time.  ``reason`` says why the book acted or refused, even if the
    order stays open.  The type "restated" means that the book has reduced the quantity, or moved a trailing stop.
    """

    order: Order[Value]
    type: ReportType
    trade: Trade[Value] | None
    time: int
    reason: str | None

    def __repr__(self) -> str:
        return f"<Report at {self.time}: {self.type}, {self.order!r}>"


class PriceLevel(NamedTuple, Generic[Value]):
    """The displayed ``quantity`` and the number of displayed ``orders`` at one price."""

    side: int
    price: Value
    quantity: Value
    orders: int

    def __repr__(self) -> str:
        return f"<{'Bid' if self.side == BUY else 'Ask'} {_text(self.quantity)} at {_text(self.price)}>"


class Depth(NamedTuple, Generic[Value]):
    """The price levels of both sides, each with the best one first.  It prints as a ladder."""

    bids: list[PriceLevel[Value]]
    asks: list[PriceLevel[Value]]

    @property
    def ladder(self) -> list[PriceLevel[Value]]:
        """The asks and then the bids, each from the highest price down, ready to use as the rows of a data frame."""
        return [*reversed(self.asks), *self.bids]

    def __repr__(self) -> str:
        rows = [("bids", "price", "asks")]
        for level in self.ladder:
            quantity = _text(level.quantity)
            price = _text(level.price)
            rows.append((quantity, price, "") if level.side == BUY else ("", price, quantity))
        widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
        return "\n".join("  ".join(map(str.rjust, row, widths, strict=True)).rstrip() for row in rows)


class Uncrossing(msgspec.Struct, Generic[Value], frozen=True):
    """The price and quantity that an auction would trade now.  ``surplus`` would stay unfilled on ``surplus_side``."""

    price: Value
    quantity: Value
    surplus: Value
    surplus_side: int | None


class Replay(msgspec.Struct, frozen=True, eq=False):
    """The result of :meth:`OrderBook.replay`.

    ``trades`` has a NumPy array for each attribute of :class:`Trade`, and the ``row`` that caused the trade.  Its
    ``price`` and ``quantity`` are the nearest floats, and ``ticks`` and ``lots`` the exact numbers.  A side that is
    None becomes 0, and so does a client id that is None or a string.  If the table has string ids, however, all client
    ids are strings, and None becomes "".  If the table has the column ``message``, so do the trades.  If a timed
    event, such as an auction's end, causes a trade, its ``row`` is the first row after the event.  For a trade in the
    final advance of the clock to ``until``, that is one past the last executed row, and the message is None.

    ``order_ids`` has the id of each row's new order, or 0.  ``rejections`` has the reason for each row that was
    rejected.  Rows count from 0 in each replay, whatever index the table has.
    """

    trades: dict[str, Any]
    order_ids: Any
    rejections: dict[int, str]
    #: With ``levels``, the arrays of :meth:`OrderBook.depth_arrays` after each row, of the shape (rows, levels).
    depth: Any = None
    #: The book's time at each row.
    times: Any = None
    #: The table's column ``message``, if it has one: the recorded market data message from which each row was made.
    messages: Any = None
    #: How many recorded executions the matching could not explain: the sum of the table's column ``unexplained``.
    unexplained: int = 0
    #: With ``until``, the rows that were not executed, to pass to the next replay.  ``len(rest)`` is their number.
    rest: Any = None

    def depth_by_message(self) -> dict[str, Any]:
        """Return ``depth`` after the last row of each message, and the arrays ``message`` and ``time``.

        A recorded message that did not change the book has no row, and so is left out.  Raises ValueError if the
        replay had no ``levels``, or if the table had no ``message`` column.
        """
        if self.depth is None or self.messages is None:
            raise ValueError("depth_by_message: it needs a replay with levels=, of a table with the column message")
        import numpy as np  # noqa: PLC0415 - NumPy is optional

        is_last = np.ones(len(self.messages), bool)
        is_last[:-1] = self.messages[:-1] != self.messages[1:]
        columns = {"message": self.messages, "time": self.times, **self.depth}
        return {name: array[is_last] for name, array in columns.items()}

    def __repr__(self) -> str:
        counts = f"trades: {len(self.trades['row']):,}, rejections: {len(self.rejections):,}"
        if self.unexplained:
            counts += f", unexplained executions: {self.unexplained:,}"
        return f"<Replay of {len(self.order_ids):,} rows; {counts}>"
