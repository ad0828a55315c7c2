"""Turns the engine's responses into orders and trades.  ``fast_reading.pyx`` gives the same results."""

from typing import Any, Final, cast

from matchengine.book.arguments import word_for
from matchengine.book.records import Order, PriceLevel, Status, Trade
from matchengine.book.scales import Scale
from matchengine.exchange.client_ids import FIRST_TEXT
from matchengine.exchange.codec import ReportRecord, unpack_answer
from matchengine.exchange.matching_engine import MatchingEngine
from matchengine.exchange.queries import Level, OpenOrder
from matchengine.exchange.types import ExecType, OrdStatus, Reason
from matchengine.venue.client.order_constants import BUY, SELL

#: These tables map the engine's numbers for sides, statuses and reasons to the values that the caller sees.
NAMED_SIDES: Final = (None, BUY, SELL)
STATUSES: Final = {int(each): cast("Status", word_for(each)) for each in OrdStatus}
REASON_NAMES: Final = {int(each): each.name if each else None for each in Reason}


class Decoder:
    """Converts one engine's ticks, lots and ids into the values that the caller sees."""

    def __init__(self, engine: MatchingEngine, prices: Scale, quantities: Scale, *, floats: bool) -> None:
        self._engine = engine
        self.has_floats = floats
        self.prices = prices.results(floats=floats)
        self.quantities = quantities.results(floats=floats)

    def client_id(self, account: int, number: int) -> int | str | None:
        """The caller's client order id, or None if the order has none.  An id such as "7" comes back as an integer."""
        return (number if number < FIRST_TEXT else self._engine.text_id(account, number)) or None

    def unknown_order(self) -> Order[Any]:
        """The result of a cancel or amendment whose order was not found."""
        nothing = self.quantities[0]
        return Order(0, None, None, nothing, nothing, "rejected", "UNKNOWN_ORDER", 0, None)

    def open_order(self, order: OpenOrder) -> Order[Any]:
        """Convert the engine's record of an open order into an ``Order``."""
        return Order(
            order_id=order.order_id,
            side=NAMED_SIDES[order.side],
            price=self.prices[order.price] if order.price else None,
            filled=self.quantities[order.cum_qty],
            remaining=self.quantities[order.leaves_qty],
            status="partially-filled" if order.cum_qty else "new",
            reason=None,
            account=order.account,
            cl_ord_id=self.client_id(order.account, order.cl_ord_id),
            stop_price=self.prices[order.stop_price] if order.stop_price else None,
        )

    def price_levels(self, side: int, levels: list[Level]) -> list[PriceLevel[Any]]:
        """Convert the engine's price levels of one side."""
        return [PriceLevel(side, self.prices[ticks], self.quantities[lots], orders) for ticks, lots, orders in levels]


def read_order(decoder: Decoder, answer: bytes, time: int) -> Order[Any]:
    """The final state of the order that the first report refers to, with all trades in the response."""
    reports = list(unpack_answer(answer))
    own = next(each for each in reversed(reports) if each.order_id == reports[0].order_id)
    fills = [each for each in reports if each.exec_type == ExecType.TRADE]
    pairs = zip(fills[0::2], fills[1::2], strict=True)
    return Order(
        order_id=own.order_id,
        side=NAMED_SIDES[own.side],
        price=decoder.prices[own.price] if own.price else None,
        filled=decoder.quantities[own.cum_qty],
        remaining=decoder.quantities[own.leaves_qty],
        status="rejected" if own.exec_type == ExecType.CANCEL_REJECTED else STATUSES[own.ord_status],
        reason=REASON_NAMES[own.reason],
        account=own.account,
        cl_ord_id=decoder.client_id(own.account, own.cl_ord_id),
        trades=tuple(read_trade(decoder, taker, maker, time) for taker, maker in pairs),
    )


def read_trade(decoder: Decoder, taker: ReportRecord, maker: ReportRecord, time: int) -> Trade[Any]:
    """Build a trade from the fill reports of its two sides."""
    return Trade(
        trade_id=taker.trade_id,
        time=time,
        price=decoder.prices[taker.last_px],
        quantity=decoder.quantities[taker.last_qty],
        taker_side=None if taker.reason == Reason.AUCTION else NAMED_SIDES[taker.side],
        taker_order_id=taker.order_id,
        maker_order_id=maker.order_id,
        taker_account=taker.account,
        maker_account=maker.account,
        taker_cl_ord_id=decoder.client_id(taker.account, taker.cl_ord_id),
        maker_cl_ord_id=decoder.client_id(maker.account, maker.cl_ord_id),
    )
