"""The filters of a market: what ``exchangeInfo`` announces, and what fails them.

Rules of this file.  A check takes its limits only from the announced row of its filter, and each announced row has a
check.  A strict gateway runs them all, but for those of open orders, which it sends as conditions.  Any other gateway
announces only the filters that the exchange itself enforces.
"""

from collections.abc import Callable, Iterator, Sequence
from decimal import Decimal
from itertools import pairwise
from typing import Any, Final, NamedTuple

from matchengine.gateways.web.market.market_tickers import AVERAGE_MINUTES
from matchengine.gateways.web.market.markets import MAX_WITHOUT_RULE, ListedMarket
from matchengine.gateways.web.server.api_errors import ApiError, filter_failure
from matchengine.gateways.web.server.numbers import EXACT, ZERO, amount, fixed, short
from matchengine.gateways.web.server.strict import MAX_ICEBERG_PARTS, MarketFilters, StrictRules
from matchengine.gateways.web.spot.order_requests import MAX_TRAILING_DELTA, WITH_PRICE
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client.tick_table import TickTable

#: A filter as JSON.
type Row = dict[str, Any]

#: Of ticks and of lots.
_MAX_UNITS: Final = 2**63 - 1
#: The maximum of a filter with a rule.  From 1.7e13 on, every build of nautilus_trader drops the market.
_MAX_WITH_RULE: Final = Decimal(9 * 10**12)
#: A field of the rows that are checked, which is never announced: whether stop prices and an iceberg's parts count too.
_AS_BINANCE: Final = "asBinance"


# --- what is announced ---------------------------------------------------------------------


def of_market(status: pb.InstrumentStatusResponse, strict: StrictRules | None) -> list[Row]:
    """The filters of a market."""
    rules = status.rules
    lot = Decimal(status.instrument.lot_size)
    max_lots = _clamp(_units(_maximum(rules.max_quantity), lot), 1, _MAX_UNITS)
    max_quantity = _text(max_lots, lot)
    found: dict[str, Row] = {
        "PRICE_FILTER": _price_filter(status),
        "LOT_SIZE": {"minQty": fixed(rules.min_quantity or lot), "maxQty": max_quantity, "stepSize": fixed(lot)},
        "NOTIONAL": {
            "minNotional": fixed(rules.min_amount),
            "applyMinToMarket": strict is not None,
            "maxNotional": fixed(_maximum(rules.max_amount)),
            "applyMaxToMarket": bool(rules.max_amount),
            "avgPriceMins": AVERAGE_MINUTES if strict else 0,
        },
        "ICEBERG_PARTS": {"limit": MAX_ICEBERG_PARTS},
        "TRAILING_DELTA": _trailing_delta(1, MAX_TRAILING_DELTA),
    }
    if strict:
        found |= _strict_filters(strict.filters_of(status.instrument.symbol), max_quantity)
        # Programs find a filter by its position, so a strict gateway has Binance's order.
        found = {name: found[name] for name in sorted(found, key=_ORDER.index)}
    return [{"filterType": name, **fields} for name, fields in found.items()]


def of_terms(status: pb.InstrumentStatusResponse, strict: StrictRules) -> list[Row]:
    """The filters of a market that concern the terms of an order, and count nothing."""
    rows = [row for row in of_market(status, strict) if row["filterType"] in _CHECKS]
    return [row | {_AS_BINANCE: strict.as_binance} for row in rows]


def follow_the_price(rules: pb.InstrumentRules) -> bool:
    """Whether the filters depend on the last price, as they do with a tick table."""
    return bool(rules.price_steps or rules.price_digits)


def of_account(market: ListedMarket, strict: StrictRules | None, account: pb.AccountResponse) -> Row:
    """The response to ``myFilters``: the filters of a market, and the account's own limits in it."""
    limits = _limits_in(market, account)
    max_orders = account.limits.max_orders

    exchange_filters = []
    if max_orders:
        exchange_filters.append({"filterType": "EXCHANGE_MAX_NUM_ORDERS", "maxNumOrders": max_orders})

    symbol_filters = of_market(market.status, strict)
    if limits.max_position:
        symbol_filters.append({"filterType": "MAX_POSITION", "maxPosition": fixed(limits.max_position)})

    asset_filters = []
    for asset, limit in (market.base, limits.max_order_quantity), (market.quote, limits.max_order_amount):
        if limit:
            asset_filters.append({"filterType": "MAX_ASSET", "asset": asset, "limit": fixed(limit)})

    return {"exchangeFilters": exchange_filters, "symbolFilters": symbol_filters, "assetFilters": asset_filters}


def _limits_in(market: ListedMarket, account: pb.AccountResponse) -> pb.AccountLimits:
    for position in account.positions:
        if position.symbol == market.symbol and not position.delisted:
            return position.limits
    return pb.AccountLimits()


def _strict_filters(given: MarketFilters, max_quantity: str) -> dict[str, Row]:
    counts = {
        "MAX_NUM_ORDERS": {"maxNumOrders": given.max_num_orders},
        "MAX_NUM_ORDER_LISTS": {"maxNumOrderLists": given.max_num_order_lists},
        "MAX_NUM_ALGO_ORDERS": {"maxNumAlgoOrders": given.max_num_algo_orders},
        "MAX_NUM_ORDER_AMENDS": {"maxNumOrderAmends": given.max_num_order_amends},
    }
    limited_counts = {name: fields for name, fields in counts.items() if any(fields.values())}
    market_maximum = fixed(given.market_max_quantity or max_quantity)
    return {
        # As at Binance, 0 leaves the minimum and the step to LOT_SIZE.
        "MARKET_LOT_SIZE": {"minQty": fixed(ZERO), "maxQty": market_maximum, "stepSize": fixed(ZERO)},
        "ICEBERG_PARTS": {"limit": given.max_iceberg_parts},
        "TRAILING_DELTA": _trailing_delta(given.min_trailing_delta, given.max_trailing_delta),
        "PERCENT_PRICE_BY_SIDE": {
            "bidMultiplierUp": given.bid_multiplier_up,
            "bidMultiplierDown": given.bid_multiplier_down,
            "askMultiplierUp": given.ask_multiplier_up,
            "askMultiplierDown": given.ask_multiplier_down,
            "avgPriceMins": AVERAGE_MINUTES,
        },
        **limited_counts,
    }


def _trailing_delta(low: int, high: int) -> Row:
    return {
        "minTrailingAboveDelta": low,
        "maxTrailingAboveDelta": high,
        "minTrailingBelowDelta": low,
        "maxTrailingBelowDelta": high,
    }


def _price_filter(status: pb.InstrumentStatusResponse) -> dict[str, str]:
    """Every price that passes is valid.

    Binance has one tick size for all prices.  Of a tick table this is the size at the last price, for the prices at
    which its multiples are valid.
    """
    rules = status.rules
    tick = Decimal(status.instrument.tick_size)
    low = _units(Decimal(rules.low_price or tick), tick)
    high = min(_units(_maximum(rules.high_price), tick), _MAX_UNITS)
    high = max(high, low)
    last_price = Decimal(status.last_price or rules.reference_price or 0)
    price = _clamp(_units(last_price, tick), low, high)
    table = TickTable(status)
    step = table.step(price)
    for (start, size), (end, _) in pairwise([*table.ranges, (high, 0)]):
        are_multiples_valid = step % size == 0
        if are_multiples_valid:
            continue
        if start > price:
            high = min(high, start)
        else:
            low = max(low, end)
    first_multiple = low + -low % step
    last_multiple = high - high % step
    return {
        "minPrice": _text(first_multiple, tick),
        "maxPrice": _text(last_multiple, tick),
        "tickSize": _text(step, tick),
    }


def _clamp(value: int, low: int, high: int) -> int:
    return min(max(value, low), high)


def _maximum(rule: str) -> Decimal:
    return min(Decimal(rule), _MAX_WITH_RULE) if rule else MAX_WITHOUT_RULE


def _units(value: Decimal, unit: Decimal) -> int:
    return int(EXACT.divide_int(value, unit))


def _text(units: int, unit: Decimal) -> str:
    return fixed(EXACT.multiply(units, unit))


# --- what fails ----------------------------------------------------------------------------


class Proposal(NamedTuple):
    """What a request would add: new ``orders``, or the changed terms of one.

    ``price`` is the market's average price, or 0 if it has none.
    """

    orders: Sequence[pb.NewOrder]
    price: Decimal


def first_failure(rows: Sequence[Row], proposal: Proposal) -> ApiError | None:
    """The error for the first of the filters :func:`of_terms` that a proposal with well-formed numbers fails."""
    for row in rows:
        name = row["filterType"]
        faults = _CHECKS[name](row, proposal)
        detail = next(faults, "")
        if detail:
            return filter_failure(name, detail)
    return None


def passes_between(rows: Sequence[Row], orders: Sequence[pb.NewOrder], low: Decimal, high: Decimal) -> bool:
    """Whether orders pass at each average price in a range.  What passes at two prices passes between them."""
    if first_failure(rows, Proposal(orders, low)):
        return False
    by_average = [row for row in rows if row["filterType"] in _BY_AVERAGE]
    return not first_failure(by_average, Proposal(orders, high))


def _outside(name: str, value: str | Decimal, low: str | Decimal, high: str | Decimal, step: str = "") -> Iterator[str]:
    """What is wrong with a value, if the order has one."""
    if not value:
        return
    number = Decimal(value)
    if number < Decimal(low):
        yield f"{name} {_grouped(number)} is below the minimum of {_grouped(low)}"
    elif number > Decimal(high):
        yield f"{name} {_grouped(number)} is above the maximum of {_grouped(high)}"
    elif step and Decimal(step) and EXACT.remainder(number, Decimal(step)):
        yield f"{name} {short(number)} is not a multiple of {short(step)}"


def _grouped(value: str | Decimal) -> str:
    """A number with separators of thousands."""
    return f"{Decimal(short(value)):,f}"


def _check_prices(row: Row, proposal: Proposal) -> Iterator[str]:
    for order in proposal.orders:
        for name, price in ("price", order.price), ("stopPrice", order.stop_price or order.activation_price):
            yield from _outside(name, price, row["minPrice"], row["maxPrice"], row["tickSize"])


def _check_lots(row: Row, proposal: Proposal) -> Iterator[str]:
    for order in proposal.orders:
        for name, quantity in ("quantity", order.quantity), ("icebergQty", order.display_quantity):
            yield from _outside(name, quantity, row["minQty"], row["maxQty"], row["stepSize"])


def _check_parts(row: Row, proposal: Proposal) -> Iterator[str]:
    for order in proposal.orders:
        if not order.display_quantity:
            continue
        max_quantity = Decimal(order.display_quantity) * row["limit"]
        if Decimal(order.quantity) > max_quantity:
            yield f"quantity {order.quantity} is more than {row['limit']} times the icebergQty {order.display_quantity}"


def _check_market_lots(row: Row, proposal: Proposal) -> Iterator[str]:
    for order in proposal.orders:
        if order.ord_type in WITH_PRICE:
            continue
        bought = ZERO
        if order.amount and proposal.price:
            bought = Decimal(order.amount) / proposal.price
        yield from _outside("quantity", order.quantity or bought, row["minQty"], row["maxQty"])


def _check_trail(row: Row, proposal: Proposal) -> Iterator[str]:
    for order in proposal.orders:
        if not order.trail.endswith("%"):
            continue
        is_buy = order.side == pb.SIDE_BUY
        is_above = not is_buy if order.activation_price else is_buy
        place = "Above" if is_above else "Below"
        low = row[f"minTrailing{place}Delta"]
        high = row[f"maxTrailing{place}Delta"]
        basis_points = Decimal(order.trail.removesuffix("%")) * 100
        yield from _outside("trailingDelta", basis_points, low, high)


def _check_percent(row: Row, proposal: Proposal) -> Iterator[str]:
    if not proposal.price:
        return
    advice = ""
    if row[_AS_BINANCE]:
        advice = f"; it lags after a jump, so wait, or in a test call advance(minutes={AVERAGE_MINUTES})"
    for order in proposal.orders:
        side = "bid" if order.side == pb.SIDE_BUY else "ask"
        low = EXACT.multiply(proposal.price, Decimal(row[f"{side}MultiplierDown"]))
        high = EXACT.multiply(proposal.price, Decimal(row[f"{side}MultiplierUp"]))
        prices = {"price": order.price}
        if row[_AS_BINANCE]:
            # Binance's documentation names only the price, but its users have seen stop prices refused.
            prices["stopPrice"] = order.stop_price or order.activation_price
        for name, price in prices.items():
            for fault in _outside(name, price, low, high):
                yield f"{fault}: the average price is {short(proposal.price)}{advice}"


def _check_notional(row: Row, proposal: Proposal) -> Iterator[str]:
    for order in proposal.orders:
        price = Decimal(order.price or order.stop_price or order.activation_price or proposal.price)
        notional = Decimal(order.amount) if order.amount else EXACT.multiply(price, Decimal(order.quantity or 0))
        has_limit = order.ord_type in WITH_PRICE
        low = row["minNotional"] if has_limit or row["applyMinToMarket"] else ZERO
        high = row["maxNotional"] if has_limit or row["applyMaxToMarket"] else "Infinity"
        yield from _outside("the order value", notional, low, high)
        if row[_AS_BINANCE]:
            yield from _check_other_notionals(order, low, high)


def _check_other_notionals(order: pb.NewOrder, low: str | Decimal, high: str) -> Iterator[str]:
    """The limits also hold at the stop price, and for one part of an iceberg."""
    for name, price, quantity in (
        ("stopPrice times quantity", order.stop_price or order.activation_price, order.quantity),
        ("price times icebergQty", order.price, order.display_quantity),
    ):
        if price and quantity:
            yield from _outside(name, amount(price, quantity), low, high)


#: Each yields what is wrong.  They are in Binance's order.
_CHECKS: Final[dict[str, Callable[[Row, Proposal], Iterator[str]]]] = {
    "PRICE_FILTER": _check_prices,
    "LOT_SIZE": _check_lots,
    "ICEBERG_PARTS": _check_parts,
    "MARKET_LOT_SIZE": _check_market_lots,
    "TRAILING_DELTA": _check_trail,
    "PERCENT_PRICE_BY_SIDE": _check_percent,
    "NOTIONAL": _check_notional,
}
#: Those that depend on the average price.
_BY_AVERAGE: Final = ("MARKET_LOT_SIZE", "PERCENT_PRICE_BY_SIDE", "NOTIONAL")
_ORDER: Final = (*_CHECKS, "MAX_NUM_ORDERS", "MAX_NUM_ORDER_LISTS", "MAX_NUM_ALGO_ORDERS", "MAX_NUM_ORDER_AMENDS")
