"""Markets and their streams as clients of Binance read them."""

from itertools import permutations

import pytest

from matchengine.exchange.layout import MAX_SYMBOL_BYTES
from matchengine.gateways.web.market.market_answers import best_prices, pairs
from matchengine.gateways.web.market.markets import market_of
from matchengine.gateways.web.market.stream_names import names_in, parse_stream
from matchengine.gateways.web.server.api_errors import ApiError, rejection
from matchengine.gateways.web.spot.commissions import fee_rows
from matchengine.gateways.web.spot.filters import of_market
from matchengine.v1 import exchange_pb2 as pb


def market(symbol, tick="0.005", lot="10"):
    return pb.Instrument(symbol=symbol, tick_size=tick, lot_size=lot)


@pytest.mark.parametrize(
    ("symbol", "assets"),
    [
        ("ACME", ("ACME", "USD")),
        ("BTCUSD", ("BTC", "USD")),
        ("BTC-EUR", ("BTC", "EUR")),
        ("BTC/", ("BTC/", "USD")),
        ("USD", ("USD", "USD")),
    ],
)
def test_a_market_has_two_assets(symbol, assets):
    found = market_of(pb.InstrumentStatusResponse(instrument=market(symbol)), "USD")
    assert (found.symbol, found.base, found.quote) == (symbol, *assets)


def filters_of(market, last_price="", **rules):
    status = pb.InstrumentStatusResponse(instrument=market, rules=pb.InstrumentRules(**rules), last_price=last_price)
    return {each.pop("filterType"): each for each in of_market(status, None)}


def test_filters_are_the_rules_of_the_instrument_within_the_numbers_of_clients():
    filters = filters_of(market("ACME", lot="7"), low_price="1.000")
    assert filters["PRICE_FILTER"] == {
        "minPrice": "1.00000000",
        "maxPrice": "9000000000.00000000",
        "tickSize": "0.00500000",
    }
    assert filters["LOT_SIZE"] == {"minQty": "7.00000000", "maxQty": "8999999995.00000000", "stepSize": "7.00000000"}
    assert filters["NOTIONAL"].items() >= {"minNotional": "0.00000000", "maxNotional": "9000000000.00000000"}.items()
    filters = filters_of(market("ACME"), min_amount="50", max_amount="1" + "0" * 15, max_quantity="20000000000")
    assert (
        filters["NOTIONAL"].items() >= {"minNotional": "50.00000000", "maxNotional": "9000000000000.00000000"}.items()
    )
    assert filters["LOT_SIZE"]["maxQty"] == "20000000000.00000000"
    assert filters_of(market("FINE", lot="0." + "0" * 17 + "1"))["LOT_SIZE"]["maxQty"] == "9.223372036854775807"


@pytest.mark.parametrize(
    ("rules", "last_price", "wanted"),
    [
        ({"price_digits": 4}, "", "0.01 100.00 0.01"),
        ({"price_digits": 4}, "1234.00", "1.00 10000.00 1.00"),
        ({"price_digits": 4, "low_price": "100.01", "high_price": "500.05"}, "", "100.10 500.00 0.10"),
        ({"price_steps": "0.00:0.02 10.00:0.05 50.00:0.10"}, "20.00", "10.00 50.00 0.05"),
        ({"price_steps": "0.00:0.02 10.00:0.05 50.00:0.10"}, "50.00", "0.10 9000000000.00 0.10"),
        ({"price_steps": "10.00:0.05", "reference_price": "12.00"}, "", "0.05 9000000000.00 0.05"),
    ],
)
def test_of_a_tick_table_the_filter_has_the_step_at_the_last_price(rules, last_price, wanted):
    found = filters_of(market("ACME", "0.01"), last_price, **rules)["PRICE_FILTER"]
    assert [*found.values()] == [price + "000000" for price in wanted.split()]


def test_fees_are_those_that_a_market_charges():
    def rates(**status):
        return [*fee_rows([pb.InstrumentStatusResponse(**status)], pb.AccountResponse())[0].values()][1:]

    assert rates(rules={"taker_fee": 1000}) == ["0.00000000", "0.00000000"], "it books no positions"
    assert rates(rules={"taker_fee": 1000, "maker_rebate": 1}, instrument={"assets": {}}) == [
        "-0.00000100",
        "0.00100000",
    ]


def test_an_empty_side_has_the_decimals_of_the_other():
    asks = pairs([pb.Level(price="9.5", quantity="1")])
    assert [*best_prices("A", [], asks).values()] == ["A", "0.00000000", "0.00000000", "9.50000000", "1.00000000"]


def test_a_symbol_in_an_address_may_have_any_character():
    assert names_in("btc/eur@trade/a@b@depth@100ms//0") == ["btc/eur@trade", "a@b@depth@100ms", "0"]


@pytest.mark.parametrize(
    "name",
    [
        pytest.param("0a" * 32, id="a listen key"),
        pytest.param("0a" * 32 + "@ACCOUNT_UPDATE", id="a listen key with an event"),
        pytest.param("pQ9" * 20, id="a listen key from elsewhere"),
        pytest.param("a/".ljust(MAX_SYMBOL_BYTES, "b") + "_perpetual@continuousKline_1m", id="the longest symbol"),
        "!bookTicker",
        "!contractInfo",
        "!markPrice@arr@1s",
    ],
)
def test_a_name_stays_apart_from_its_neighbours_in_an_address(name):
    for names in permutations([name, "1b" * 32, "btcusdt@ticker", "btc/eur@depth@100ms"]):
        assert names_in("/".join(names)) == [*names]


@pytest.mark.parametrize(
    ("name", "found"),
    [
        ("acme@depth@100ms", ("acme", "depth", True)),
        ("A@B@depth20@100ms", ("A@B", "depth20", True)),
        ("A@B@trade", ("A@B", "trade", False)),
        ("ACME@depth5", ("ACME", "depth5", True)),
        ("acme@kline_1m", ("acme", "kline_1m", False)),
    ],
)
def test_streams_have_names(name, found):
    assert parse_stream(name) == found


@pytest.mark.parametrize(
    "name",
    ["", "acme", "@trade", "!ticker@arr", "acme@ticker_2h", "acme@kline_7m", "acme@trade@100ms", "acme@depth@5ms"],
)
def test_other_names_are_refused(name):
    with pytest.raises(ApiError, match="there is no stream"):
        parse_stream(name)


def test_every_reason_has_an_error():
    assert rejection("POST_ONLY_WOULD_TRADE").text == "Order would immediately match and take."
    assert (rejection("TOO_FAST").code, rejection("TOO_FAST").status) == (-1015, 429)
    assert (rejection("ACCOUNT_NOT_GRANTED").code, rejection("ACCOUNT_NOT_GRANTED").status) == (-2015, 401)
    assert rejection("INVALID_FLAGS").text == "Order rejected: INVALID_FLAGS."
    assert rejection("INSTRUMENT_DELISTED").code == rejection("UNKNOWN_INSTRUMENT").code == -1121
