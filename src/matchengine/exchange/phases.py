"""What an instrument accepts in each of its phases.

This table is the single definition: the reference book reads it, tests check the kernel against it, and
docs/reference/auctions.md shows it.
"""

from typing import Final

import msgspec

from matchengine.exchange.types import OrdType, Phase, TimeInForce


class AcceptedOrders(msgspec.Struct, frozen=True):
    """The order types and times in force that a phase accepts; with no types, orders can only be cancelled or reduced.

    From level 7 on, a market order is checked against ``market_times_in_force`` instead of the other two fields.
    """

    ord_types: frozenset[OrdType]
    times_in_force: frozenset[TimeInForce]
    market_times_in_force: frozenset[TimeInForce]


#: The order types that can wait for an auction.  Market orders are left out: below level 7 they cannot wait, and from
#: level 7 on ``market_times_in_force`` decides.
_WAITING: Final = frozenset({OrdType.LIMIT, OrdType.STOP, OrdType.STOP_LIMIT})
_LASTING: Final = frozenset({TimeInForce.DAY, TimeInForce.GTC, TimeInForce.GTD})
_AT_ONCE: Final = _LASTING | {TimeInForce.IOC, TimeInForce.FOK}
_OPENING: Final = _LASTING | {TimeInForce.AT_THE_OPENING}
#: The times in force that the closing auction accepts.  Below level 3, no other phase accepts at-the-close orders.
_CLOSING: Final = _LASTING | {TimeInForce.AT_THE_CLOSE}
_NOTHING: Final = AcceptedOrders(frozenset(), frozenset(), frozenset())

PHASES: Final = {
    Phase.CONTINUOUS: AcceptedOrders(frozenset(OrdType), _AT_ONCE | _CLOSING, _AT_ONCE),
    Phase.PRE_OPEN: AcceptedOrders(_WAITING, _OPENING | _CLOSING, _OPENING),
    Phase.OPENING_AUCTION: AcceptedOrders(_WAITING, _OPENING | _CLOSING, _OPENING),
    Phase.CLOSING_AUCTION: AcceptedOrders(_WAITING, _CLOSING, _CLOSING),
    Phase.VOLATILITY_AUCTION: AcceptedOrders(_WAITING, _CLOSING, _LASTING),
    Phase.HALTED: _NOTHING,
    Phase.CLOSED: _NOTHING,
    Phase.DELISTED: _NOTHING,
}
