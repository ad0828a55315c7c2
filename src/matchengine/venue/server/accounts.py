"""Limits and positions of accounts as clients see them."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from matchengine.exchange.decimals import format_amount, format_average, format_quantity
from matchengine.exchange.types import CommandType, Limit
from matchengine.replication.ingress.request_errors import InvalidArgumentError
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.server.typed_values import AMOUNT, QUANTITY, TypedValues, settings_batch

if TYPE_CHECKING:
    from matchengine.exchange.instruments import Instrument
    from matchengine.exchange.matching_engine import MatchingEngine
    from matchengine.exchange.queries import Position

_LIMITS: Final = TypedValues(
    pb.AccountLimits,
    Limit,
    {Limit.MAX_ORDER_QUANTITY: QUANTITY, Limit.MAX_ORDER_AMOUNT: AMOUNT, Limit.MAX_POSITION: QUANTITY},
)


def pack_limits(account: int, instrument: Instrument | None, limits: pb.AccountLimits) -> bytes:
    """The batch that sets all given limits of an account; raises InvalidArgumentError for an invalid value."""
    values = _LIMITS.parse(limits, instrument)
    for limit, value in values.items():
        if value < 0:
            raise InvalidArgumentError(f"{_LIMITS.fields[limit]}: {value} is below 0")
        if instrument is not None and limit < Limit.MAX_ORDER_QUANTITY:
            raise InvalidArgumentError(f"{_LIMITS.fields[limit]}: this holds for all instruments; leave out the symbol")
    number = 0 if instrument is None else instrument.number
    return settings_batch(
        CommandType.SET_LIMIT, number, account, ((limit, value, 0) for limit, value in values.items())
    )


def wire_account(engine: MatchingEngine, account: int) -> pb.AccountResponse:
    """All limits and positions of an account."""
    response = pb.AccountResponse(limits=pb.AccountLimits())
    wide = [limit for limit in _LIMITS.fields if limit < Limit.MAX_ORDER_QUANTITY]
    _LIMITS.fill(response.limits, {limit: engine.limit(account, limit) for limit in wide}, None)
    for instrument in engine.instruments:
        position = engine.position(account, instrument.number)
        if position is not None:
            response.positions.append(_wire_position(instrument, position))
            response.positions[-1].delisted = engine.is_delisted(instrument.number)
    return response


def _wire_position(instrument: Instrument, position: Position) -> pb.Position:
    wire = pb.Position(
        symbol=instrument.symbol,
        quantity=format_quantity(instrument, position.bought - position.sold),
        bought=format_quantity(instrument, position.bought),
        bought_amount=format_amount(instrument, position.bought_amount),
        sold=format_quantity(instrument, position.sold),
        sold_amount=format_amount(instrument, position.sold_amount),
        fees=format_amount(instrument, position.fees),
        cash=format_amount(instrument, position.sold_amount - position.bought_amount - position.fees),
        bought_avg_px=format_average(instrument, position.bought_amount, position.bought),
        sold_avg_px=format_average(instrument, position.sold_amount, position.sold),
        limits=pb.AccountLimits(),
    )
    limits = {
        Limit.MAX_ORDER_QUANTITY: position.max_order_quantity,
        Limit.MAX_ORDER_AMOUNT: position.max_order_amount,
        Limit.MAX_POSITION: position.max_position,
    }
    _LIMITS.fill(wire.limits, limits, instrument)
    return wire
