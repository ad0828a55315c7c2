"""A book by order as messages: all orders in the order in which they trade, or each change."""

from collections.abc import Iterable, Iterator
from typing import TYPE_CHECKING, Final

from matchengine.exchange.checksum import ORDERS, queue_checksum
from matchengine.exchange.decimals import format_price, format_quantity
from matchengine.exchange.layout import BOOK_UPDATE
from matchengine.exchange.types import Side, UpdateAction
from matchengine.util.answers import pieces
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.server.book_changes import SMALL, BookChanges, Reading
from matchengine.venue.server.subscribers import READ_BYTES, UPDATES_PER_SLICE

if TYPE_CHECKING:
    from matchengine.exchange.instruments import Instrument
    from matchengine.exchange.matching_engine import MatchingEngine
    from matchengine.venue.journal.records import Step

#: Trades that do not change an order in the book: those of an auction, whose two orders are REDUCED, and those with
#: hidden orders.
_OTHER_TRADES: Final = frozenset(map(int, (UpdateAction.CROSSED, UpdateAction.UNSEEN)))
#: This many reports are never too many to be sent one by one.
_FEW: Final = 10_000

_BUY: Final = int(Side.BUY)  # as a number, which is quicker to compare

#: Packed book updates in chunks; those of a whole book add its orders.
type Updates = tuple[bytes, ...]


class OrderChanges(BookChanges[Updates, bytes, pb.BookByOrderResponse]):
    """See :class:`BookChanges`."""

    _read_bytes = READ_BYTES

    def _best(self, engine: MatchingEngine, number: int, most: int) -> Updates:
        return engine.queue(number, Side.BUY, most) + engine.queue(number, Side.SELL, most)

    def _size(self, content: Updates) -> int:
        return sum(map(len, content)) // BOOK_UPDATE.size

    def _is_far_behind(self, engine: MatchingEngine, number: int, reports: int) -> bool:
        if reports <= _FEW:
            return False
        # The orders of a large book are not counted.
        bids, asks = engine.depth(number, SMALL)
        return max(len(bids), len(asks)) < SMALL and sum(orders for *_, orders in (*bids, *asks)) < reports

    def _change(self, engine: MatchingEngine, instrument: Instrument, steps: list[Step]) -> Reading[Updates]:
        updates = tuple(step.records for step in steps if step.records)
        if steps and steps[-1].sequence != engine.book_sequence(instrument.number):
            return Reading(steps[-1].sequence, steps[-1].time, updates, None)
        return self._read(engine, instrument, updates)

    def _checksum(self, engine: MatchingEngine, instrument: Instrument) -> int:
        asks, bids = (engine.queue(instrument.number, side, ORDERS) for side in (Side.SELL, Side.BUY))
        return queue_checksum(_texts(instrument, asks), _texts(instrument, bids))

    def _slices(self, content: Updates) -> Iterator[bytes]:
        return pieces(content, UPDATES_PER_SLICE * BOOK_UPDATE.size) if content else iter((b"",))

    def _message(self, instrument: Instrument, part: bytes, *, whole: bool) -> pb.BookByOrderResponse:
        response = pb.BookByOrderResponse()
        (_add_orders if whole else _add_updates)(response, instrument, part)
        return response


def _add_orders(response: pb.BookByOrderResponse, instrument: Instrument, added: bytes) -> None:
    """Add orders, which are packed as updates that add them."""
    add_bid, add_ask = response.bids.add, response.asks.add
    for _, side, _, _, order_id, price, quantity, _ in BOOK_UPDATE.iter_unpack(added):
        (add_bid if side == _BUY else add_ask)(
            order_id=order_id,
            price=format_price(instrument, price),
            quantity=format_quantity(instrument, quantity),
            price_ticks=price,
            quantity_lots=quantity,
        )


def _add_updates(response: pb.BookByOrderResponse, instrument: Instrument, updates: bytes) -> None:
    add = response.updates.add
    for action, side, _, _, order_id, price, quantity, trade_id in BOOK_UPDATE.iter_unpack(updates):
        if action not in _OTHER_TRADES:
            add(
                action=action,
                side=side,
                order_id=order_id,
                price=format_price(instrument, price),
                quantity=format_quantity(instrument, quantity),
                price_ticks=price,
                quantity_lots=quantity,
                trade_id=trade_id,
            )


def _texts(instrument: Instrument, added: Iterable[bytes]) -> Iterator[tuple[str, str]]:
    """Prices and quantities without the point, which does not count in a checksum."""
    return (
        (str(price * instrument.tick_size), str(quantity * instrument.lot_size))
        for chunk in added
        for *_, price, quantity, _ in BOOK_UPDATE.iter_unpack(chunk)
    )
