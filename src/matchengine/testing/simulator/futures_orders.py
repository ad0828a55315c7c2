"""Random commands of traders in contracts: orders of all kinds, settings and transfers.

Rules of this file.  Each command has the ``cl_ord_id`` that it is given, also if it is no order, so no two are equal.
Wallets are small and leverages are high, so many orders lack margin, and a small move liquidates.
"""

from typing import Final

from msgspec.structs import replace

from matchengine.exchange.codec import AMOUNT_DECIMALS, Attributes, CommandRecord, FuturesTerms, amount_fields
from matchengine.exchange.types import (
    AttributeFlag,
    CommandType,
    FuturesCommand,
    FuturesFlag,
    OrderFlag,
    OrdType,
    PositionSide,
    SelfTrade,
    Side,
    TimeInForce,
    Trail,
)
from matchengine.testing.simulator.chance import Chance
from matchengine.testing.simulator.market_operator import TradedInstrument
from matchengine.testing.simulator.timeline import EPOCH_NS

#: No bracket allows the last one.
LEVERAGES: Final = (2, 10, 20, 25, 40, 50, 50, 51)

#: A hundredth of a coin, as commands count amounts.
_CENT: Final = 10 ** (AMOUNT_DECIMALS - 2)
_WIDTH: Final = 6
_SECOND_NS: Final = 1_000_000_000
#: Orders that name a time end within the first seconds of a simulation.
_LONGEST_S: Final = 20
_TIMES_IN_FORCE: Final = (*(TimeInForce.GTC,) * 8, TimeInForce.IOC, TimeInForce.FOK, TimeInForce.DAY, TimeInForce.GTD)
_SELF_TRADES: Final = (*(0,) * 10, *(choice * OrderFlag.SELF_TRADE for choice in SelfTrade))
_SCOPES: Final = (0, FuturesFlag.ONLY_BOOK, FuturesFlag.ONLY_CONDITIONAL)


def futures_command(chance: Chance, account: int, cl_ord_id: int, contract: TradedInstrument) -> bytes:
    """The records of one command of an account in a contract, which is mostly a new order."""
    what = chance.random()
    if what < 0.15:
        command = _without_order(chance, account in contract.hedged_accounts)
    else:
        command = _order(chance, contract.price, account in contract.hedged_accounts)
    return replace(command, instrument=contract.number, account=account, cl_ord_id=cl_ord_id).pack()


def moving(command: CommandRecord, cents: int) -> CommandRecord:
    """A transfer or a margin move, with an amount of this many hundredths of a coin."""
    return replace(command, **amount_fields(cents * _CENT))


def _without_order(chance: Chance, is_hedged: bool) -> CommandRecord:
    what = chance.random()
    if what < 0.35:
        return moving(CommandRecord(FuturesCommand.TRANSFER), chance.randrange(-1500, 1500))
    if what < 0.5:
        return CommandRecord(FuturesCommand.SET_LEVERAGE, price=chance.choice(LEVERAGES))
    if what < 0.7:
        side = chance.choice((PositionSide.LONG, PositionSide.SHORT)) if is_hedged else PositionSide.BOTH
        return moving(CommandRecord(FuturesCommand.MOVE_MARGIN, side), chance.randrange(-200, 200))
    if what < 0.8:
        return CommandRecord(FuturesCommand.SET_MARGIN_TYPE, price=chance.randrange(0, 2))
    if what < 0.9:
        return CommandRecord(FuturesCommand.SET_POSITION_MODE, price=chance.randrange(0, 2))
    return CommandRecord(CommandType.CANCEL_ALL, futures=FuturesTerms(chance.choice(_SCOPES)))


def _order(chance: Chance, usual: int, is_hedged: bool) -> CommandRecord:
    side, opposite = chance.choice(((Side.BUY, Side.SELL), (Side.SELL, Side.BUY)))
    up = 1 if side is Side.BUY else -1
    reduces = chance.happens(0.3)
    if is_hedged:
        terms = FuturesTerms(position_side=opposite if reduces else side)
    else:
        terms = FuturesTerms(FuturesFlag.REDUCE_ONLY if reduces else 0)
    time_in_force = chance.choice(_TIMES_IN_FORCE)
    end = EPOCH_NS + chance.randrange(1, _LONGEST_S) * _SECOND_NS
    order = CommandRecord(
        CommandType.NEW,
        side,
        OrdType.LIMIT,
        time_in_force,
        flags=chance.choice(_SELF_TRADES),
        price=usual - up * chance.randrange(-3, _WIDTH),
        quantity=chance.randrange(1, 20),
        attributes=Attributes(expire_time=end) if time_in_force == TimeInForce.GTD else None,
        futures=terms,
    )
    kind = chance.random()
    if kind < 0.6:
        return order
    if kind < 0.65:
        return replace(order, flags=OrderFlag.POST_ONLY)
    if kind < 0.78:
        return replace(order, ord_type=OrdType.MARKET, time_in_force=TimeInForce.IOC, price=0, attributes=None)
    return _conditional(chance, order, usual, reduces=reduces)


def _conditional(chance: Chance, order: CommandRecord, usual: int, *, reduces: bool) -> CommandRecord:
    """A limit order as a stop, a take-profit or a trailing stop."""
    terms = order.futures
    assert terms is not None
    distance = chance.randrange(1, _WIDTH)
    towards_loss = distance if order.side == Side.BUY else -distance
    trigger = chance.choice(
        (
            Attributes(stop_price=usual + towards_loss),
            Attributes(stop_price=usual + towards_loss),
            Attributes(stop_price=usual - towards_loss, flags=AttributeFlag.TAKE_PROFIT),
            Attributes(stop_price=distance, trail=Trail.TICKS),
            Attributes(
                stop_price=10 * distance,
                trail=Trail.PERCENT,
                min_quantity=usual - towards_loss,
                flags=AttributeFlag.ACTIVATION,
            ),
        )
    )
    if order.attributes is not None:
        trigger = replace(trigger, expire_time=order.attributes.expire_time)
    flags = terms.flags | chance.choice((0, FuturesFlag.BY_MARK))
    if reduces:
        flags |= chance.choice((0, FuturesFlag.ENDS_WITH_POSITION))
    if reduces and not trigger.trail and chance.happens(0.4):
        flags |= FuturesFlag.CLOSE_POSITION
        order = replace(order, quantity=0)
    order = replace(order, attributes=trigger, futures=replace(terms, flags=flags))
    if order.quantity and chance.happens(0.4):
        return replace(order, ord_type=OrdType.STOP_LIMIT)
    return replace(order, ord_type=OrdType.STOP, price=0)
