"""An account's own fee rates as clients write and see them."""

from typing import TYPE_CHECKING, Final

from matchengine.exchange.codec import pack_batch, pack_setting
from matchengine.exchange.fee_rates import FeeRates, is_fee_rate
from matchengine.exchange.futures.contracts import MAX_FEE
from matchengine.exchange.layout import KIND_RULES
from matchengine.exchange.types import NO_OWN_RATE, WHOLE_RATE, CommandType, Limit, Rule
from matchengine.replication.ingress.request_errors import InvalidArgumentError
from matchengine.v1 import exchange_pb2 as pb

if TYPE_CHECKING:
    from matchengine.exchange.instruments import Instrument
    from matchengine.exchange.matching_engine import MatchingEngine
    from matchengine.exchange.queries import Position

_NO_FEES: Final = FeeRates(0, 0)


def pack_fees(engine: MatchingEngine, instrument: Instrument, request: pb.SetFeesRequest) -> bytes:
    """The batch that sets and clears the rates of a request; raises InvalidArgumentError for an invalid one."""
    records = []
    for limit, is_given, rate, is_cleared in (
        (Limit.MAKER_FEE, request.HasField("maker_fee"), request.maker_fee, request.clear_maker_fee),
        (Limit.TAKER_FEE, request.HasField("taker_fee"), request.taker_fee, request.clear_taker_fee),
    ):
        field = limit.name.lower()
        if is_given and is_cleared:
            raise InvalidArgumentError(f"{field}: {rate} is given together with clear_{field}; keep one of the two")
        if is_given and (fault := _fault(engine, instrument, limit, rate)):
            raise InvalidArgumentError(f"{field}: {rate} millionths {fault}")
        if is_given or is_cleared:
            value = NO_OWN_RATE if is_cleared else rate
            records.append(pack_setting(CommandType.SET_LIMIT, limit, value, instrument.number, request.account))
    if not records:
        raise InvalidArgumentError("the request has no rate; give maker_fee, taker_fee or both")
    return pack_batch(b"".join(records), KIND_RULES)


def _fault(engine: MatchingEngine, instrument: Instrument, limit: Limit, rate: int) -> str:
    """The rule that a rate breaks, or ""."""
    assets = engine.instrument_assets(instrument.number)
    if abs(rate) > WHOLE_RATE:
        return "are more than the whole amount"
    if rate < 0 and limit == Limit.TAKER_FEE:
        return "are below 0; only a maker can get a rebate"
    if rate > MAX_FEE and instrument.number in engine.futures.markets:
        return f"are above a contract's limit of {MAX_FEE}"
    if is_fee_rate(assets, rate):
        return ""
    if assets is None or rate < 0:
        return "are a rebate, which needs an instrument with assets whose fee mode is quote"
    return f"are above the max_fee of {assets.max_fee} in {instrument.symbol}; raise that first"


def rates_in_force(engine: MatchingEngine, account: int, instrument: int) -> FeeRates:
    """What an account pays in an instrument.  Without assets and positions, nobody pays a fee."""
    is_contract = instrument in engine.futures.markets
    has_fees = is_contract or engine.rule(instrument, Rule.POSITIONS) or engine.instrument_assets(instrument)
    return engine.fee_rates(account, instrument) if has_fees else _NO_FEES


def wire_fees(engine: MatchingEngine, account: int, instrument: Instrument, position: Position) -> pb.AccountFees:
    """The rates of an account, whose own ones are in its ``position``."""
    charged = rates_in_force(engine, account, instrument.number)
    return pb.AccountFees(
        symbol=instrument.symbol,
        maker_fee=charged.maker,
        taker_fee=charged.taker,
        own_maker_fee=position.maker_fee,
        own_taker_fee=position.taker_fee,
    )
