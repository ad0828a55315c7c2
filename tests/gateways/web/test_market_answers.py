"""Markets and their streams as clients of Binance read them."""

import pytest

from matchengine.gateways.web.api_errors import ApiError, rejection
from matchengine.gateways.web.markets import exchange_info, market_of
from matchengine.gateways.web.stream_names import StreamName, StreamSource, parse_stream
from matchengine.v1 import exchange_pb2 as pb


def market(symbol, tick="0.005", lot="10", quote="USD"):
    return market_of(pb.Instrument(symbol=symbol, tick_size=tick, lot_size=lot), quote)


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
    found = market(symbol)
    assert (found.symbol, found.base, found.quote) == (symbol, *assets)


def test_filters_are_the_rules_of_the_instrument():
    rules = pb.InstrumentRules(phase=pb.PHASE_HALTED, low_price="1.000", min_amount="50")
    (symbol,) = exchange_info([(market("ACME"), pb.InstrumentStatusResponse(rules=rules))], 5)["symbols"]
    filters = {each.pop("filterType"): each for each in symbol["filters"]}
    assert symbol["status"] == "HALT"
    assert filters["PRICE_FILTER"] == {
        "minPrice": "1.000", "maxPrice": "46116860184273879.035", "tickSize": "0.005",
    }  # fmt: skip
    assert filters["LOT_SIZE"] == {"minQty": "10", "maxQty": "92233720368547758070", "stepSize": "10"}
    assert filters["NOTIONAL"]["minNotional"] == "50"


@pytest.mark.parametrize(
    ("name", "found"),
    [
        ("acme@depth@100ms", StreamName("acme", StreamSource.BOOK, "depth")),
        ("A@B@depth20@100ms", StreamName("A@B", StreamSource.BOOK, "depth20")),
        ("A@B@trade", StreamName("A@B", StreamSource.TRADES, "trade")),
        ("ACME@depth5", StreamName("ACME", StreamSource.BOOK, "depth5")),
        ("acme@kline_1m", StreamName("acme", StreamSource.TRADES, "kline_1m")),
    ],
)
def test_streams_have_names(name, found):
    assert parse_stream(name) == found


@pytest.mark.parametrize("name", ["", "acme", "@trade", "acme@kline_7m", "acme@trade@100ms", "acme@depth@5ms"])
def test_other_names_are_refused(name):
    with pytest.raises(ApiError, match="there is no stream"):
        parse_stream(name)


def test_every_reason_has_an_error():
    assert rejection("POST_ONLY_WOULD_TRADE").text == "Order would immediately match and take."
    assert (rejection("TOO_FAST").code, rejection("TOO_FAST").status) == (-1015, 429)
    assert (rejection("ACCOUNT_NOT_GRANTED").code, rejection("ACCOUNT_NOT_GRANTED").status) == (-2015, 401)
    assert rejection("INVALID_FLAGS").text == "Order rejected: INVALID_FLAGS."
    assert rejection("INSTRUMENT_DELISTED").code == rejection("UNKNOWN_INSTRUMENT").code == -1121
