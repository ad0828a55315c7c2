"""The snapshot records of an open order; :mod:`matchengine.exchange.snapshot` has their layouts.

These classes name the packed fields, so that writing and loading agree on their meaning.  The fields are declared in
the order in which they are packed.  The layouts of lower levels lack the last fields, which therefore have defaults.
"""

from struct import Struct
from typing import Final

import msgspec

from matchengine.exchange.snapshot import PER_LOT

#: The layout of a :class:`HistoryRecord`.
HISTORY: Final = Struct("<QqqqBBBB")
#: A bit in ``HistoryRecord.parts``: the order has fills whose notional is not known.
LACKS_FILLS: Final = 16


class OrderRecord(msgspec.Struct, frozen=True, gc=False):
    """A displayed order or a stop."""

    order_id: int
    cl_ord_id: int
    account: int
    #: The order's sort key, :attr:`~.orders.Order.key`.  Its sign, together with ``flags``, gives the side.
    key: int
    #: The open quantity; for an iceberg in the book, only its current slice.
    leaves: int
    #: The filled quantity, or ``-1 - cum`` if the order has a :class:`TermsRecord`.  The sign marks such an order, and
    #: the -1 makes the value negative even without a fill.
    cum: int
    flags: int = 0
    fee_rounding: int = PER_LOT


class TermsRecord(msgspec.Struct, frozen=True, gc=False):
    """The optional fields of an :class:`OrderRecord`.  Some have a different meaning for stops."""

    display: int = 0
    #: For an iceberg in the book, the hidden reserve.  For an inactive trailing stop, the distance.  For a stop that
    #: was already reached, the original stop price.
    hidden: int = 0
    #: The limit price of an untriggered stop-limit order; 0 for other orders.
    limit: int = 0
    #: For a stop, its self-trade prevention.  In the book, AUCTION_ONLY, OPENING_ONLY or 0.
    choice: int = 0
    oco_leg: int = 0
    hold_price: int = 0


#: The default terms, for which no record is written.
NO_TERMS: Final = TermsRecord()


class HiddenRecord(msgspec.Struct, frozen=True, gc=False):
    """A floating peg, or an order that waits for an auction outside the book."""

    order_id: int
    cl_ord_id: int
    account: int
    instrument: int
    limit: int
    display: int
    leaves: int
    cum: int
    #: The order's time priority number, :attr:`~.orders.Order.place`.
    turn: int
    #: The order's peg minus FLOATING.
    reference: int
    offset: int
    side: int
    self_trade: int
    flags: int = 0
    fee_rounding: int = PER_LOT


class HistoryRecord(msgspec.Struct, frozen=True, gc=False):
    """The fields of an order that only full reports show.  The notional and attributes follow if ``parts`` says so."""

    order_id: int
    quantity: int
    entry_time: int
    update_time: int
    parts: int
    ord_type: int
    time_in_force: int
    flags: int


def pack_record(layout: Struct, record: msgspec.Struct) -> bytes:
    """Pack a record, leaving out the trailing fields that ``layout`` lacks."""
    # The format is one byte-order character, followed by one letter per field.
    count = len(layout.format) - 1
    return layout.pack(*msgspec.structs.astuple(record)[:count])
