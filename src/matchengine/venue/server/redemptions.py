"""Requests to redeem an asset as packed batches, and redemptions and their refusals as clients read them."""

from typing import TYPE_CHECKING

from matchengine.exchange.decimals import (
    MAX_TEXT,
    REDEMPTION_DECIMALS,
    format_redemption_price,
    format_units,
    parse_units,
)
from matchengine.exchange.money_codec import MoneyOutcome, RedemptionTerms, pack_redemption
from matchengine.exchange.redemptions import HOLDERS_PER_ENTRY
from matchengine.exchange.types import MAX_AMOUNT_UNITS, Reason
from matchengine.replication.ingress.request_errors import InvalidArgumentError, NotFoundError
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.server.funding import explain, find_asset

if TYPE_CHECKING:
    from matchengine.exchange.matching_engine import MatchingEngine


def pack_request(engine: MatchingEngine, request: pb.RedeemRequest, *, may_read_books: bool) -> bytes:
    """The batch for a request; raises InvalidArgumentError or NotFoundError.

    It names the first holders if the books may be read, so that a small redemption needs no other entry.
    """
    asset = find_asset(engine, "asset", request.asset)
    currency = find_asset(engine, "currency", request.currency)
    if asset == currency:
        raise InvalidArgumentError(f"currency: {currency.symbol} is the asset to redeem; pay in another one")
    terms = RedemptionTerms(asset.number, _parse_price(request.price), currency.number, request.payer)
    is_new = engine.redemption(asset.number) is None
    holders = engine.holders(asset.number, most=HOLDERS_PER_ENTRY) if may_read_books and is_new else []
    return pack_redemption(terms, holders)


def _parse_price(text: str) -> int:
    price, reason = parse_units(text, REDEMPTION_DECIMALS, MAX_AMOUNT_UNITS - 1)
    if reason in (Reason.NONE, Reason.QUANTITY_ZERO):
        return price
    rules = {
        Reason.QUANTITY_NEGATIVE: "is below 0",
        Reason.QUANTITY_TOO_PRECISE: f"has more than {REDEMPTION_DECIMALS} decimals",
        Reason.QUANTITY_OVERFLOW: f"is not below {MAX_AMOUNT_UNITS // 10**REDEMPTION_DECIMALS}",
    }
    rule = rules.get(reason, "is not a decimal number such as 1, 0.5 or 0")
    raise InvalidArgumentError(f"price: {text[:MAX_TEXT]!r} {rule}")


def add_outcome(response: pb.RedeemResponse, engine: MatchingEngine, outcome: MoneyOutcome) -> None:
    """Give a response the redemption, or the reason and the text of its refusal."""
    if not outcome.reason:
        response.redemption.CopyFrom(_status(engine, outcome.asset))
        response.redemption.repeated = outcome.is_repeat
        return
    response.reason, text = explain(engine, outcome)
    response.text = _refusal_text(engine, outcome) or text


def _refusal_text(engine: MatchingEngine, outcome: MoneyOutcome) -> str:
    """The words for a refusal that only redemptions have; "" for any other."""
    asset = engine.asset(outcome.asset)
    if asset is None:
        return ""
    match outcome.reason:
        case Reason.OTHER_TERMS:
            first = _status(engine, asset.number)
            terms = f"at {first.price} {first.currency}, paid by account {first.payer}"
            return f"{asset.symbol} is redeemed {terms}, and these terms cannot change"
        case Reason.WITHDRAWALS_ARE_OPEN:
            return f"withdrawals of {asset.symbol} are open; post or void them (`matchengine asset status` lists them)"
        case Reason.ASSET_IN_USE:
            return _use_of(engine, asset.symbol, outcome.number)
    return ""


def _use_of(engine: MatchingEngine, asset: str, number: int) -> str:
    """What keeps an asset from being redeemed: the instrument with this number, or another redemption if it is 0."""
    instrument = engine.instrument(number)
    if instrument is None:
        return f"another redemption is being paid in {asset}; try again when it has finished"
    if number in engine.futures.markets:
        return f"the contract {instrument.symbol} is settled in {asset}, and contracts never end"
    return f"{instrument.symbol} is priced in {asset}; delist it first"


def find_redemption(engine: MatchingEngine, symbol: str) -> pb.RedemptionStatus:
    """The redemption of the asset with this symbol; NotFoundError if there is none."""
    return _status(engine, find_asset(engine, "asset", symbol).number)


def _status(engine: MatchingEngine, number: int) -> pb.RedemptionStatus:
    asset = engine.assets[number - 1]
    redemption = engine.redemption(number)
    if redemption is None:
        raise NotFoundError(f"asset: {asset.symbol} has not been redeemed")
    currency = engine.assets[redemption.currency - 1]
    return pb.RedemptionStatus(
        asset=asset.symbol,
        price=format_redemption_price(redemption.price, currency.decimals),
        currency=currency.symbol,
        payer=redemption.payer,
        units=format_units(redemption.units, asset.decimals),
        units_left=format_units(redemption.units_left, asset.decimals),
        holders=redemption.holders,
        paid=format_units(redemption.paid, currency.decimals),
        finished=redemption.is_finished,
    )
