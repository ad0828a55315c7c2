"""The sides of an order, with names."""

from enum import IntEnum


class NamedSide(IntEnum):
    """The protocol's number of a side, which shows its name in lists and in failed assertions."""

    BUY = 1
    SELL = 2

    def __repr__(self) -> str:
        return self.name
