"""Translates books, the figures of a day and the status of an instrument to the fields of FIX messages."""

from collections.abc import Collection, Iterable
from decimal import Decimal, localcontext
from math import inf
from typing import Final, NamedTuple

from matchengine.gateways.fix.codec import BEGIN
from matchengine.gateways.fix.fix42 import FIX_42
from matchengine.gateways.fix.reports import Body
from matchengine.v1 import exchange_pb2 as pb

#: MDEntryType (269).
BID: Final = "0"
OFFER: Final = "1"
TRADE: Final = "2"
_OPENING: Final = "4"
_HIGH: Final = "7"
_LOW: Final = "8"
_VOLUME: Final = "B"
OF_BOOK: Final = frozenset((BID, OFFER))
OF_DAY: Final = frozenset((_OPENING, _HIGH, _LOW, _VOLUME))
#: By the version of FIX.
OFFERED: Final = {BEGIN: OF_BOOK | OF_DAY | {TRADE}, FIX_42: OF_BOOK | (OF_DAY - {_VOLUME}) | {TRADE}}

#: MDUpdateAction (279).
NEW: Final = 0
_CHANGED: Final = 1
_DELETED: Final = 2

#: SecurityTradingStatus (326) and TradSesStatus (340) of each phase.  For the first, FIX 4.4 has no auctions but the
#: opening; the others are a "price indication".  The second is 1 to 5: halted, open, closed, pre-open and pre-close.
_STATUSES: Final = {
    pb.PHASE_CONTINUOUS: (17, 2),
    pb.PHASE_PRE_OPEN: (21, 4),
    pb.PHASE_OPENING_AUCTION: (22, 4),
    pb.PHASE_CLOSING_AUCTION: (5, 5),
    pb.PHASE_VOLATILITY_AUCTION: (5, 4),
    pb.PHASE_CLOSED: (18, 3),
    pb.PHASE_HALTED: (2, 1),
    pb.PHASE_DELISTED: (19, 3),
}
UNKNOWN_STATUS: Final = 20


class EntryName(NamedTuple):
    """By what a client finds an entry: a figure by its type, a price level also by its price, an order by its id."""

    kind: str
    price: str = ""
    order_id: int = 0


#: The other fields of each entry.
type MarketEntries = dict[EntryName, Body]


def book_of(bids: Iterable[pb.Level], asks: Iterable[pb.Level], types: Collection[str]) -> MarketEntries:
    """The price levels of the sides that a client wants to know, best price first."""
    return {
        EntryName(kind, level.price): [(271, level.quantity), (346, level.orders)]
        for kind, levels in ((BID, bids), (OFFER, asks))
        if kind in types
        for level in levels
    }


def queues_of(bids: Iterable[pb.BookOrder], asks: Iterable[pb.BookOrder], types: Collection[str]) -> MarketEntries:
    """The same with an entry for each order, in the order in which they trade."""
    return {
        EntryName(kind, order.price, order.order_id): [(271, order.quantity), (37, order.order_id)]
        for kind, orders in ((BID, bids), (OFFER, asks))
        if kind in types
        for order in orders
    }


def day_of(status: pb.InstrumentStatusResponse, types: Collection[str]) -> MarketEntries:
    """The figures of the day that a client wants to know; there are none before the first trade."""
    figures = (_OPENING, 270, status.open), (_HIGH, 270, status.high), (_LOW, 270, status.low)
    return {
        EntryName(kind): [(tag, value)]
        for kind, tag, value in (*figures, (_VOLUME, 271, status.volume))
        if kind in types and value
    }


def snapshot(name: str, symbol: str, entries: MarketEntries) -> Body:
    """The fields of a MarketDataSnapshotFullRefresh."""
    body: Body = [(262, name), (55, symbol), (268, len(entries))]
    for entry, fields in entries.items():
        body += [(269, entry.kind), *_price(entry), *fields]
    return body


def difference(before: MarketEntries, now: MarketEntries, symbol: str) -> Body:
    """The entries of a MarketDataIncrementalRefresh, with their count; empty if nothing has changed."""
    stayed = _in_place(before, now)
    changes = [_change(_DELETED, entry, symbol) for entry in before if entry not in stayed]
    changes += [
        _change(_CHANGED if entry in stayed else NEW, entry, symbol) + fields
        for entry, fields in now.items()
        if entry not in stayed or before[entry] != fields
    ]
    return [(268, len(changes)), *(field for change in changes for field in change)] if changes else []


def _in_place(before: MarketEntries, now: MarketEntries) -> set[EntryName]:
    """The entries that have kept their place.  A client puts all others behind them at their price."""
    places = {entry: place for place, entry in enumerate(before)}
    last: dict[tuple[str, str], float] = {}
    found = set()
    for entry in now:
        place, level = places.get(entry, -1), (entry.kind, entry.price)
        if place > last.get(level, -1):
            found.add(entry)
        last[level] = place if entry in found else inf
    return found


def _change(action: int, entry: EntryName, symbol: str) -> Body:
    order: Body = [(278, entry.order_id)] if entry.order_id else []
    return [(279, action), (269, entry.kind), *order, (55, symbol), *_price(entry)]


def _price(entry: EntryName) -> Body:
    return [(270, entry.price)] if entry.price else []


def _phase(status: pb.InstrumentStatusResponse) -> tuple[int, str]:
    return 625, pb.Phase.Name(status.rules.phase).removeprefix("PHASE_")


def session_status(status: pb.InstrumentStatusResponse) -> Body:
    """The fields of a TradingSessionStatus behind its request's id.  Each instrument is a trading session."""
    return [(336, status.instrument.symbol), _phase(status), (340, _STATUSES[status.rules.phase][1])]


def security_status(status: pb.InstrumentStatusResponse) -> Body:
    """The fields of a SecurityStatus behind its request's id: the phase, and the result of an auction now."""
    body: Body = [(55, status.instrument.symbol), _phase(status), (326, _STATUSES[status.rules.phase][0])]
    if status.auction_price:
        for tag, side in ((330, pb.SIDE_BUY), (331, pb.SIDE_SELL)):
            surplus = status.surplus if status.surplus_side == side else 0
            with localcontext(prec=60):
                body.append((tag, f"{Decimal(status.auction_quantity) + Decimal(surplus):f}"))
        body += [(332, status.auction_price), (333, status.auction_price)]
    return [*body, (31, status.last_price)] if status.last_price else body
