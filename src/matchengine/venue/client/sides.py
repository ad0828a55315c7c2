"""The sides of an order, with names."""

from enum import IntEnum

from matchengine.v1 import exchange_pb2 as pb


class NamedSide(IntEnum):
    """The protocol's number of a side, which shows its name in lists and in failed assertions."""

    BUY = pb.SIDE_BUY
    SELL = pb.SIDE_SELL

    def __repr__(self) -> str:
        return self.name
