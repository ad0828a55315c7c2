"""The protocol's sides and times in force.  An order book needs them too, and loads neither gRPC nor protobuf."""

from typing import TYPE_CHECKING, Final, cast

from matchengine.venue.client.sides import NamedSide

if TYPE_CHECKING:
    from matchengine.v1 import exchange_pb2 as pb

BUY: Final = cast("pb.Side", NamedSide.BUY)
SELL: Final = cast("pb.Side", NamedSide.SELL)

#: Good till cancel, immediate or cancel, fill or kill, until the trading day ends.
GTC: Final = cast("pb.TimeInForce", 1)
IOC: Final = cast("pb.TimeInForce", 3)
FOK: Final = cast("pb.TimeInForce", 4)
DAY: Final = cast("pb.TimeInForce", 10)
