"""The records that the views of a test venue return.  ``testing.records`` offers them to users."""

from datetime import datetime
from decimal import Decimal
from typing import Any, Final, Literal, Self

import msgspec

from matchengine.util.times import from_ns
from matchengine.v1 import exchange_pb2 as pb
from matchengine.v1 import futures_pb2
from matchengine.venue.client.exchange import BUY, SELL
from matchengine.venue.client.sides import NamedSide

type PositionSideName = Literal["BOTH", "LONG", "SHORT"]
type ConditionalKind = Literal["STOP", "TAKE_PROFIT", "TRAILING_STOP"]

_SIDES: Final = {BUY: BUY, SELL: SELL}
POSITION_SIDES: Final[dict[int, PositionSideName]] = {
    pb.POSITION_SIDE_BOTH: "BOTH",
    pb.POSITION_SIDE_LONG: "LONG",
    pb.POSITION_SIDE_SHORT: "SHORT",
}


def _decimal(text: str) -> Decimal:
    """A zero has no decimals, with which it would print as 0E-8."""
    return Decimal(text or 0) or Decimal(0)


def _price(text: str) -> Decimal | None:
    return _decimal(text) or None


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


def as_json(value: object) -> Any:
    """A record, or a list or a dictionary of records, as JSON has it.  Decimals become strings."""
    if isinstance(value, _Record):
        return as_json(msgspec.structs.asdict(value))
    if isinstance(value, dict):
        return {name: as_json(each) for name, each in value.items()}
    if isinstance(value, list):
        return [*map(as_json, value)]
    return _readable(value) if isinstance(value, Decimal | NamedSide) else value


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
        return cls(**cls._fields_in(report))

    @classmethod
    def _fields_in(cls, report: pb.Report) -> dict[str, Any]:
        return {
            "symbol": report.symbol,
            "side": _SIDES[report.side],
            "price": Decimal(report.last_px),
            "quantity": Decimal(report.last_qty),
            "fee": _decimal(report.fee),
            "fee_asset": report.fee_asset,
            "is_maker": report.liquidity != pb.LIQUIDITY_TAKER,
            "order_id": report.order_id,
            "cl_ord_id": report.text_id or str(report.cl_ord_id),
            "time": from_ns(report.exchange_time),
        }


class FuturesFill(Fill, frozen=True):
    """A fill in a contract.  The fee is no part of ``realized_profit``."""

    position_side: PositionSideName
    realized_profit: Decimal
    is_liquidation: bool

    @classmethod
    def _fields_in(cls, report: pb.Report) -> dict[str, Any]:
        return super()._fields_in(report) | {
            "position_side": POSITION_SIDES[report.futures.position_side],
            "realized_profit": _decimal(report.futures.amount),
            "is_liquidation": report.futures.liquidation,
        }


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
            _price(order.price),
            _price(order.stop_price),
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


class Wallet(_Record, frozen=True):
    """A futures wallet.  ``balance`` includes isolated margin, and new orders can use what is ``available``."""

    balance: Decimal
    unrealized_profit: Decimal
    available: Decimal
    hedge_mode: bool

    @classmethod
    def from_response(cls, wallet: futures_pb2.WalletResponse) -> Self:
        """The wallet as a reader returns it."""
        return cls(
            balance=_decimal(wallet.wallet),
            unrealized_profit=_decimal(wallet.unrealized_profit),
            available=_decimal(wallet.available),
            hedge_mode=wallet.hedge_mode,
        )


class Position(_Record, frozen=True):
    """A position in a contract.  A short has a ``quantity`` below 0.  If no price liquidates it, that price is None."""

    symbol: str
    position_side: PositionSideName
    quantity: Decimal
    entry_price: Decimal
    mark_price: Decimal
    liquidation_price: Decimal | None
    unrealized_profit: Decimal
    leverage: int
    is_isolated: bool
    isolated_wallet: Decimal

    @classmethod
    def from_response(cls, position: futures_pb2.FuturesPosition) -> Self:
        """The position as a reader returns it."""
        return cls(
            symbol=position.symbol,
            position_side=POSITION_SIDES[position.position_side],
            quantity=_decimal(position.quantity),
            entry_price=_decimal(position.entry_price),
            mark_price=_decimal(position.mark_price),
            liquidation_price=_price(position.liquidation_price),
            unrealized_profit=_decimal(position.unrealized_profit),
            leverage=position.leverage,
            is_isolated=position.isolated,
            isolated_wallet=_decimal(position.isolated_wallet),
        )


class ConditionalOrder(_Record, frozen=True):
    """An order that waits in a contract for its ``trigger_price``, which a trailing stop lacks until it is active.

    ``price`` is None if it enters a market order, and ``quantity`` is None with ``close_position``.
    """

    symbol: str
    side: pb.Side
    kind: ConditionalKind
    trigger_price: Decimal | None
    price: Decimal | None
    quantity: Decimal | None
    position_side: PositionSideName
    reduce_only: bool
    close_position: bool
    by_mark: bool
    order_id: int
    cl_ord_id: str

    @classmethod
    def from_response(cls, order: pb.OrderResponse) -> Self:
        """The order as a reader returns it."""
        terms = order.last_report.futures
        return cls(
            symbol=order.symbol,
            side=_SIDES[order.side],
            kind=_kind_of(order),
            trigger_price=None if order.activation_price else _price(order.stop_price),
            price=_price(order.price),
            quantity=None if terms.close_position else Decimal(order.leaves_qty),
            position_side=POSITION_SIDES[terms.position_side],
            reduce_only=terms.reduce_only,
            close_position=terms.close_position,
            by_mark=terms.by_mark,
            order_id=order.order_id,
            cl_ord_id=order.text_id or str(order.cl_ord_id),
        )


def _kind_of(order: pb.OrderResponse) -> ConditionalKind:
    if order.trail:
        return "TRAILING_STOP"
    return "TAKE_PROFIT" if order.take_profit else "STOP"
