"""A translated recording: the commands to send, and the expected books."""

from __future__ import annotations

import msgspec

from matchengine.exchange.layout import (
    BATCH_HEADER,
    COMMAND,
    INSTRUMENT,
    KIND_INSTRUMENT,
    KIND_ORDERS,
    VERSION,
)

ACCOUNT = 1
#: The first instrument of a new cluster gets this number.
INSTRUMENT_NUMBER = 1


class BookRow(msgspec.Struct, frozen=True, gc=False):
    """The expected book after ``position`` messages.

    ``asks`` and ``bids`` have (price, quantity) for each level, the best first; None marks a cell that is not compared.
    """

    position: int
    seq: int
    asks: tuple[tuple[int | None, int | None], ...]
    bids: tuple[tuple[int | None, int | None], ...]


class ReplayWorkload(msgspec.Struct, frozen=True):
    """``commands`` has one packed record per message; ``books`` are in order of position."""

    symbol: str
    price_decimals: int
    commands: bytes
    books: tuple[BookRow, ...] = ()
    quantity_decimals: int = 0

    @property
    def messages(self) -> int:
        """Number of messages."""
        return len(self.commands) // COMMAND.size

    @property
    def levels(self) -> int:
        """The number of levels of the deepest book row."""
        return max((len(row.asks) for row in self.books), default=0)

    def instrument_batch(self) -> bytes:
        """The packed batch that creates the instrument: tick and lot are one unit of the last decimal."""
        definition = INSTRUMENT.pack(self.price_decimals, self.quantity_decimals, len(self.symbol), 0, 1, 1)
        return BATCH_HEADER.pack(VERSION, KIND_INSTRUMENT, 0, 1) + definition + self.symbol.encode()

    def batch(self, start: int, end: int) -> bytes:
        """The packed batch of the messages from ``start`` to ``end``, exclusive."""
        body = self.commands[start * COMMAND.size : end * COMMAND.size]
        return BATCH_HEADER.pack(VERSION, KIND_ORDERS, 0, end - start) + body
