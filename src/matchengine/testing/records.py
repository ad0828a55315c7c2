"""What a test asserts about an account.  Numbers are Decimals, which compare equal to integers."""

from __future__ import annotations

from datetime import UTC, datetime, timedelta
from decimal import Decimal
from typing import Final, Self

import msgspec

from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client.exchange import BUY, SELL

_SIDES: Final = {BUY: BUY, SELL: SELL}


def _decimal(text: str) -> Decimal:
    """A zero has no decimals, with which it would print as 0E-8."""
    return Decimal(text or 0) or Decimal(0)


def _readable(value: object) -> str:
    if isinstance(value, Decimal):
        digits = format(value, "f")
        return digits.rstrip("0").removesuffix(".") if "." in digits else digits
    return value.isoformat() if isinstance(value, datetime) else repr(value)


class _Record(msgspec.Struct, frozen=True):
    """Prints its numbers and times as people write them."""

    def __repr__(self) -> str:
        fields = (f"{name}={_readable(getattr(self, name))}" for name in self.__struct_fields__)
        return f"{type(self).__name__}({', '.join(fields)})"


class Fill(_Record, frozen=True):
    """One trade of an order.  ``side`` is BUY or SELL, and ``time`` is the market's."""

    symbol: str
    side: pb.Side
    price: Decimal
    quantity: Decimal
    fee: Decimal
    fee_asset: str
    is_maker: bool
    order_id: int
    cl_ord_id: str
    time: datetime

    @classmethod
    def from_report(cls, report: pb.Report) -> Self:
        """The fill in a full report."""
        return cls(
            report.symbol,
            _SIDES[report.side],
            Decimal(report.last_px),
            Decimal(report.last_qty),
            _decimal(report.fee),
            report.fee_asset,
            report.liquidity != pb.LIQUIDITY_TAKER,
            report.order_id,
            report.text_id or str(report.cl_ord_id),
            datetime.fromtimestamp(0, UTC) + timedelta(microseconds=report.exchange_time // 1000),
        )


class OpenOrder(_Record, frozen=True):
    """An order that rests in the book, or waits for its ``stop_price``.  A price that it lacks is None."""

    symbol: str
    side: pb.Side
    price: Decimal | None
    stop_price: Decimal | None
    filled: Decimal
    remaining: Decimal
    order_id: int
    cl_ord_id: str

    @classmethod
    def from_response(cls, order: pb.OrderResponse) -> Self:
        """The order as a reader returns it."""
        return cls(
            order.symbol,
            _SIDES[order.side],
            Decimal(order.price) if order.price else None,
            Decimal(order.stop_price) if order.stop_price else None,
            _decimal(order.cum_qty),
            Decimal(order.leaves_qty),
            order.order_id,
            order.text_id or str(order.cl_ord_id),
        )


class Balance(_Record, frozen=True):
    """What an account has of an asset.  Open orders hold the ``locked`` part."""

    free: Decimal
    locked: Decimal

    @classmethod
    def from_texts(cls, free: str = "", locked: str = "") -> Self:
        """The balance with these decimal strings, of which an empty one is 0."""
        return cls(_decimal(free), _decimal(locked))

    @property
    def total(self) -> Decimal:
        """Both parts."""
        return self.free + self.locked
