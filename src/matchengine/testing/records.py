"""What a test asserts about an account.  Numbers are Decimals, which compare equal to integers."""

from __future__ import annotations

from datetime import UTC, datetime, timedelta
from decimal import Decimal
from typing import Self

import msgspec

from matchengine.v1 import exchange_pb2 as pb


class Fill(msgspec.Struct, frozen=True):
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
            report.side,
            Decimal(report.last_px),
            Decimal(report.last_qty),
            Decimal(report.fee or 0),
            report.fee_asset,
            report.liquidity != pb.LIQUIDITY_TAKER,
            report.order_id,
            report.text_id or str(report.cl_ord_id),
            datetime.fromtimestamp(0, UTC) + timedelta(microseconds=report.exchange_time // 1000),
        )


class OpenOrder(msgspec.Struct, frozen=True):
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
            order.side,
            Decimal(order.price) if order.price else None,
            Decimal(order.stop_price) if order.stop_price else None,
            Decimal(order.cum_qty or 0),
            Decimal(order.leaves_qty),
            order.order_id,
            order.text_id or str(order.cl_ord_id),
        )


class Balance(msgspec.Struct, frozen=True):
    """What an account has of an asset.  Open orders hold the ``locked`` part."""

    free: Decimal
    locked: Decimal

    @property
    def total(self) -> Decimal:
        """Both parts."""
        return self.free + self.locked
