"""Fee rates in the forms that Binance has for them.  There are no taxes, discounts, or rates by side."""

from collections.abc import Iterable
from decimal import Decimal
from typing import Any, Final

from matchengine.gateways.web.server.numbers import ZERO, fixed
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client.account_fees import fees_in

_MILLION: Final = 1_000_000
_NO_RATES: Final = {"maker": fixed(ZERO), "taker": fixed(ZERO)}
_BY_SIDE: Final = {"buyer": fixed(ZERO), "seller": fixed(ZERO)}
_NO_DISCOUNT: Final = {
    "enabledForAccount": False,
    "enabledForSymbol": False,
    "discountAsset": "BNB",
    "discount": fixed(ZERO),
}


def rates(market: pb.InstrumentStatusResponse, account: pb.AccountResponse) -> dict[str, str]:
    """What an account pays as ``maker`` and as ``taker``, as parts of the notional; below 0 for a rebate."""
    return _rates(market, fees_in(account, market.instrument.symbol))


def _rates(market: pb.InstrumentStatusResponse, own: pb.AccountFees | None) -> dict[str, str]:
    rules = market.rules
    if not (rules.positions or market.instrument.HasField("assets")):
        return _NO_RATES
    if own:
        millionths = {"maker": own.maker_fee, "taker": own.taker_fee}
    else:
        millionths = {"maker": rules.maker_fee - rules.maker_rebate, "taker": rules.taker_fee}
    return {role: fixed(Decimal(rate) / _MILLION) for role, rate in millionths.items()}


def max_rate(market: pb.InstrumentStatusResponse) -> Decimal:
    """The highest rate that a buyer can pay on top of the notional."""
    return Decimal(market.instrument.assets.max_fee) / _MILLION


def fee_rows(markets: Iterable[pb.InstrumentStatusResponse], account: pb.AccountResponse) -> list[dict[str, str]]:
    """The answer to ``asset/tradeFee``."""
    own = {each.symbol: each for each in reversed(account.fees)}
    rows = []
    for market in markets:
        symbol = market.instrument.symbol
        by_role = {f"{role}Commission": rate for role, rate in _rates(market, own.get(symbol)).items()}
        rows.append({"symbol": symbol, **by_role})
    return rows


def for_order(market: pb.InstrumentStatusResponse, account: pb.AccountResponse) -> dict[str, Any]:
    """The answer to ``order/test`` with ``computeCommissionRates``."""
    others = dict.fromkeys(("specialCommissionForOrder", "taxCommissionForOrder"), _NO_RATES)
    return {"standardCommissionForOrder": rates(market, account), **others, "discount": _NO_DISCOUNT}


def of_market(market: pb.InstrumentStatusResponse, account: pb.AccountResponse) -> dict[str, Any]:
    """The answer to ``account/commission``."""
    standard = {"symbol": market.instrument.symbol, "standardCommission": rates(market, account) | _BY_SIDE}
    others = dict.fromkeys(("specialCommission", "taxCommission"), _NO_RATES | _BY_SIDE)
    return {**standard, **others, "discount": _NO_DISCOUNT}


def of_account(overview: pb.AccountOverview) -> dict[str, Any]:
    """The fields of ``account``, which has one pair of rates: the highest of any market, also in basis points."""
    highest = {"maker": Decimal(overview.max_maker_fee) / _MILLION, "taker": Decimal(overview.max_taker_fee) / _MILLION}
    return {
        **{f"{role}Commission": round(rate * 10_000) for role, rate in highest.items()},
        "buyerCommission": 0,
        "sellerCommission": 0,
        "commissionRates": {role: fixed(rate) for role, rate in highest.items()} | _BY_SIDE,
    }
