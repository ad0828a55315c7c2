"""A translated recording: the commands to send, and the expected books.

All commands are for one account and one instrument.  The client order id is the recorded id plus one, because 0 is not
valid.  The largest 64-bit id wraps to 0, and commands that name it are rejected.
"""

from array import array
from typing import Final, Literal

import msgspec

from matchengine.exchange.codec import COMMAND_BYTES, CommandRecord, Definition, pack_batch, pack_definition
from matchengine.exchange.types import CommandType, OrderFlag, OrdType, Side, TimeInForce

RecordingFormat = Literal["csv", "flash", "lobster"]

MAX_UINT64: Final = 2**64 - 1
ACCOUNT = 1
#: The first instrument of a new cluster gets this number.
INSTRUMENT_NUMBER = 1
_REENTRY_FLAGS: Final = OrderFlag.QUANTITY_IS_LEAVES | OrderFlag.LOSE_PLACE


class BookRow(msgspec.Struct, frozen=True, gc=False):
    """The expected book after ``position`` messages.

    ``asks`` and ``bids`` have (price, quantity) for each level, the best first; None marks a cell that is not compared.
    """

    position: int
    seq: int
    asks: tuple[tuple[int | None, int | None], ...]
    bids: tuple[tuple[int | None, int | None], ...]


class Origins(msgspec.Struct, frozen=True):
    """What each command stands for in the recording.

    ``unexplained`` counts the recorded executions that have not become trades.  ``times_ns`` never decrease, and are
    empty for a recording without times.
    """

    messages: array[int] = msgspec.field(default_factory=lambda: array("Q"))
    unexplained: array[int] = msgspec.field(default_factory=lambda: array("q"))
    times_ns: array[int] = msgspec.field(default_factory=lambda: array("q"))

    def add(self, message: int, time_ns: int | None, unexplained: int = 0) -> None:
        """Describe the next command."""
        self.messages.append(message)
        self.unexplained.append(unexplained)
        if time_ns is not None:
            # A book's clock cannot go back, and the order of the messages is what the exchange has done.
            self.times_ns.append(max(time_ns, self.times_ns[-1]) if self.times_ns else time_ns)


class ReplayWorkload(msgspec.Struct, frozen=True):
    """``commands`` has one packed record per message; ``books`` are in order of position.

    ``attributes`` has the records that precede some of the commands, by their position.
    """

    symbol: str
    price_decimals: int
    commands: bytes
    books: tuple[BookRow, ...] = ()
    quantity_decimals: int = 0
    attributes: dict[int, bytes] = {}

    @property
    def messages(self) -> int:
        """Number of messages."""
        return len(self.commands) // COMMAND_BYTES

    @property
    def levels(self) -> int:
        """The number of levels of the deepest book row."""
        return max((len(row.asks) for row in self.books), default=0)

    def instrument_batch(self) -> bytes:
        """The packed batch that creates the instrument: tick and lot are one unit of the last decimal."""
        return pack_definition(Definition(self.symbol.encode(), self.price_decimals, self.quantity_decimals, 1, 1))

    def batch(self, start: int, end: int) -> bytes:
        """The packed batch of the messages from ``start`` to ``end``, exclusive."""
        if not self.attributes:
            return pack_batch(self._records(start, end))
        return pack_batch(
            b"".join(self.attributes.get(at, b"") + self._records(at, at + 1) for at in range(start, end))
        )

    def _records(self, start: int, end: int) -> bytes:
        return self.commands[start * COMMAND_BYTES : end * COMMAND_BYTES]


def new_order(order_id: int, side: Side, price: int | None, quantity: int, *, ioc: bool) -> bytes:
    """A recorded order; without a price, a market order."""
    return CommandRecord(
        CommandType.NEW,
        side=side,
        ord_type=OrdType.MARKET if price is None else OrdType.LIMIT,
        time_in_force=TimeInForce.IOC if ioc else TimeInForce.GTC,
        instrument=INSTRUMENT_NUMBER,
        account=ACCOUNT,
        cl_ord_id=order_id + 1,
        price=price or 0,
        quantity=quantity,
    ).pack()


def cancel(order_id: int) -> bytes:
    """Cancel an order."""
    return CommandRecord(CommandType.CANCEL, account=ACCOUNT, orig_cl_ord_id=_target(order_id)).pack()


def clear() -> bytes:
    """End all orders that the recording has entered so far."""
    return CommandRecord(CommandType.CANCEL_ALL, instrument=INSTRUMENT_NUMBER, account=ACCOUNT).pack()


def reduce(order_id: int, quantity: int) -> bytes:
    """Reduce an order by ``quantity``; it keeps its place in the queue."""
    return _amend(CommandType.REDUCE, order_id, quantity=quantity)


def reenter(order_id: int, price: int | None, quantity: int | None) -> bytes:
    """Re-insert an order with ``quantity`` open, at the end of the queue.  None leaves a value as it is."""
    flags = _REENTRY_FLAGS
    if price is None:
        flags |= OrderFlag.KEEP_PRICE
    if quantity is None:
        flags |= OrderFlag.KEEP_QUANTITY
    return _amend(CommandType.REPLACE, order_id, flags, price or 0, quantity or 0)


def _amend(kind: CommandType, order_id: int, flags: int = 0, price: int = 0, quantity: int = 0) -> bytes:
    return CommandRecord(
        kind,
        flags=flags,
        instrument=INSTRUMENT_NUMBER,
        account=ACCOUNT,
        orig_cl_ord_id=_target(order_id),
        price=price,
        quantity=quantity,
    ).pack()


def _target(order_id: int) -> int:
    return (order_id + 1) & MAX_UINT64
