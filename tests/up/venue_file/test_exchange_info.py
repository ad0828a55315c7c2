"""Pairs from a saved ``exchangeInfo``.  The responses are made up, in Binance's form."""

import gzip
import json
from decimal import Decimal
from pathlib import Path

import pytest

from matchengine.errors import InputError
from matchengine.gateways.web.server.strict import MarketFilters
from matchengine.testing import Venue
from matchengine.up.venue_file.reading import read_venue
from signed_requests import rest_request

BAND = {"bidMultiplierUp": "1.1", "bidMultiplierDown": "0.6", "askMultiplierUp": "3", "askMultiplierDown": "0.9"}
TRAIL = {f"{at}Trailing{place}Delta": n for at, n in (("min", 20), ("max", 900)) for place in ("Above", "Below")}


def eight(number):
    return f"{Decimal(number):.8f}"


def pair(base, quote, tick, lot, min_notional="1", decimals=8, **changes):
    """An entry of ``symbols``.  Each of the ``changes`` has fields of a filter, or None to remove it."""
    filters = {
        "PRICE_FILTER": {"minPrice": eight(tick), "maxPrice": eight(700), "tickSize": eight(tick)},
        "LOT_SIZE": {"minQty": eight(2 * Decimal(lot)), "maxQty": eight(50_000_000_000), "stepSize": eight(lot)},
        "ICEBERG_PARTS": {"limit": 30},
        "MARKET_LOT_SIZE": {"minQty": eight(0), "maxQty": "4000000000.12345678", "stepSize": eight(0)},
        "TRAILING_DELTA": TRAIL,
        "PERCENT_PRICE_BY_SIDE": BAND | {"avgPriceMins": 5},
        "NOTIONAL": {
            "minNotional": eight(min_notional),
            "applyMinToMarket": True,
            "maxNotional": eight(8_000_000),
            "applyMaxToMarket": True,
            "avgPriceMins": 5,
        },
        "MAX_NUM_ORDERS": {"maxNumOrders": 70},
        "MAX_NUM_ORDER_LISTS": {"maxNumOrderLists": 6},
        "MAX_NUM_ALGO_ORDERS": {"maxNumAlgoOrders": 4},
        "MAX_NUM_ORDER_AMENDS": {"maxNumOrderAmends": 3},
    }
    changed = filters | {name: fields and filters.get(name, {}) | fields for name, fields in changes.items()}
    return {
        "symbol": base + quote,
        "baseAsset": base,
        "baseAssetPrecision": decimals,
        "quoteAsset": quote,
        "quoteAssetPrecision": 8,
        "filters": [{"filterType": name, **fields} for name, fields in changed.items() if fields],
    }


def doge(**changes):
    return pair("DOGE", "USDT", "0.00001", "1", **changes)


PAIRS = [
    doge(),
    pair("PEPE", "USDT", "0.00000001", "1", decimals=2),
    pair("BNB", "BTC", "0.0000001", "0.001", "0.0001"),
    pair("ETH", "USDT", "0.1", "0.001"),
]
RESPONSE = {"timezone": "UTC", "exchangeFilters": [], "symbols": PAIRS}


def line(symbol="DOGEUSDT"):
    return f'instruments.{symbol}.exchange_info = "info.json"\n'


@pytest.fixture(autouse=True)
def saved(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("info.json").write_text(json.dumps(RESPONSE))


def read(text=None, *changes, response=None):
    if response is not None:
        Path("info.json").write_text(json.dumps(response))
    return read_venue("venue.toml", text or "venue.strict = true\n" + line(), changes)


@pytest.mark.ci
def test_a_pair_announces_what_was_saved_and_trades():
    prices = {"DOGEUSDT": "0.1", "PEPEUSDT": "0.00001", "BNBBTC": "0.0091237", "ETHUSDT": "300"}
    quantities = {"DOGEUSDT": "50000", "PEPEUSDT": "500000001", "BNBBTC": "1.001", "ETHUSDT": "0.011"}
    with Venue('extends = "binance"', 'accounts.alice.funds.BTC = "1"', *map(line, prices)) as venue:
        for each in PAIRS:
            symbol = each["symbol"]
            info = rest_request("GET", "exchangeInfo", symbol=symbol).send(venue.url)[2]
            assert {key: info["symbols"][0][key] for key in each} == each
            venue.move_price(symbol, prices[symbol])
            order = {"symbol": symbol, "side": "BUY", "type": "MARKET", "quantity": quantities[symbol]}
            response = rest_request("POST", "order", venue.keys["alice"], recvWindow=60_000, **order).send(venue.url)[2]
            assert response.get("status") == "FILLED", response
        assert venue.balances("alice")["DOGE"].total == 49_950


@pytest.mark.parametrize("start", ['extends = "crypto"\n', 'extends = "binance"\n', "assets.BTC.decimals = 8\n", ""])
def test_the_quote_asset_gets_the_decimals_that_it_needs(start):
    venue = read(start + line("BNBBTC"))
    assert (venue.assets["BTC"], venue.min_decimals["BTC"], venue.assets["BNB"]) == (10, 8, 8)


def test_the_response_replaces_inherited_values_but_not_own_keys_fees_or_the_order_of_pairs():
    text = 'extends = "binance"\ninstruments.ETHUSDT.taker_fee = 7\ninstruments.ETHUSDT.strict.multiplier_up = "4"'
    venue = read(text, "instruments.A = {}\n" + line() + line("ETHUSDT") + 'instruments.ETHUSDT.min_amount = "20"')
    _, eth, _, other, added = venue.instruments
    assert (eth.tick, eth.rules["taker_fee"], eth.rules["min_amount"]) == ("0.1", 7, "20.0000")
    assert venue.up.strict.filters_of("ETHUSDT").ask_multiplier_up == "3"
    assert (other.symbol, added.rules["taker_fee"], added.assets["fee_mode"]) == ("A", 1000, "received")


@pytest.mark.parametrize(
    "data",
    [
        json.dumps(RESPONSE).encode("utf-8-sig"),
        json.dumps(RESPONSE, indent=4).replace("\n", "\r\n").encode("utf-16"),
        gzip.compress(json.dumps(RESPONSE).encode()),
        json.dumps({"id": 1, "status": 200, "result": RESPONSE}).encode(),
        json.dumps(doge()).encode(),
    ],
    ids=["BOM", "PowerShell", "gzip", "WebSocket API", "one entry"],
)
def test_each_form_of_the_response_gives_the_same_pair(data):
    plain = read()
    Path("info.json").write_bytes(data)
    assert read() == plain


@pytest.mark.ci
def test_the_response_for_all_pairs_is_larger_than_other_files_may_be():
    permissions = {"permissionSets": [[f"GROUP_{number:05}" for number in range(250)]]}
    others = [pair(f"C{number}", "USDT", "0.01", "1") | permissions for number in range(3000)]
    plain = read()
    assert read(response={"symbols": others + PAIRS}) == plain
    assert Path("info.json").stat().st_size > 10_000_000


def test_the_filters_of_older_responses_are_understood():
    older = doge(
        NOTIONAL=None,
        PERCENT_PRICE_BY_SIDE=None,
        MAX_NUM_ORDER_LISTS=None,
        MIN_NOTIONAL={"minNotional": "10"},
        PERCENT_PRICE={"multiplierUp": "1.3000", "multiplierDown": "0.7000"},
    )
    venue = read(response=older)
    assert venue.instruments[0].rules["min_amount"] == "10.00000"
    band = ("0.7", "1.3", "0.7", "1.3")
    assert venue.up.strict.filters_of("DOGEUSDT") == MarketFilters(
        "4000000000.12345678", *band, 30, 20, 900, 70, 4, 20, 3
    )


def test_a_limit_that_the_exchange_cannot_hold_moves_inwards():
    odd = doge(
        PRICE_FILTER={"minPrice": "0", "maxPrice": "0", "tickSize": "0.000000000001"},
        LOT_SIZE={"minQty": "1.5", "maxQty": "9.5"},
        NOTIONAL={"maxNotional": "90000000"},
        ICEBERG_PARTS={"limit": 500},
        TRAILING_DELTA={"minTrailingBelowDelta": 30, "maxTrailingAboveDelta": 800},
    )
    venue = read(response=odd)
    rules, filters = venue.instruments[0].rules, venue.up.strict.filters_of("DOGEUSDT")
    assert (rules["low_price"], rules["min_quantity"], rules["max_quantity"]) == ("0.000000000001", "2", "9")
    assert rules["high_price"] == rules["max_amount"] == "9223372.036854775807"
    assert (filters.max_iceberg_parts, filters.min_trailing_delta, filters.max_trailing_delta) == (100, 30, 800)


@pytest.mark.parametrize(
    ("response", "words"),
    [
        (
            doge(MAX_POSITION={"maxPosition": "10"}),
            "cannot enforce the filter MAX_POSITION; to test without it, delete",
        ),
        (RESPONSE | {"exchangeFilters": [{"filterType": "EXCHANGE_X"}]}, "cannot enforce the filter EXCHANGE_X"),
        (doge(NOTIONAL={"avgPriceMins": 1}), "cannot enforce the filter NOTIONAL with another avgPriceMins than 5"),
        (doge(MARKET_LOT_SIZE={"stepSize": "10"}), "cannot enforce the filter MARKET_LOT_SIZE with a larger stepSize"),
        (doge(LOT_SIZE=None), "DOGEUSDT in info.json: stepSize of LOT_SIZE is missing"),
        (doge(PRICE_FILTER={"tickSize": "NaN"}), "tickSize of PRICE_FILTER is missing, or is not a decimal number"),
        (doge(PRICE_FILTER={"tickSize": "0"}), "tickSize of PRICE_FILTER is 0"),
        (doge() | {"baseAsset": ""}, "baseAsset or quoteAsset is missing"),
        (PAIRS[2], r"has no symbol DOGEUSDT; save the response for \?symbol=DOGEUSDT"),
        (doge() | {"symbol": "DOGEUSDC"}, r"has no symbol DOGEUSDT; did you mean DOGEUSDC\?"),
        ({"symbols": [doge() | {"marginAsset": "USDT"}]}, "is the exchangeInfo of futures"),
        ({"code": -1121, "msg": "Invalid symbol."}, "holds the error 'Invalid symbol.'"),
        (doge() | {"filters": "@{filterType=LOT_SIZE}"}, "is not an exchangeInfo: .*; save the response .* unchanged"),
        ({}, "has no symbols"),
    ],
)
def test_a_response_that_cannot_be_used_is_refused_with_the_cause(response, words):
    with pytest.raises(InputError, match=rf"venue\.toml: line 2: instruments\.DOGEUSDT\.exchange_info: .*{words}"):
        read(response=response)


def test_the_path_counts_from_the_venue_file():
    with pytest.raises(InputError, match=r"exchange_info: elsewhere.info\.json: cannot be read"):
        read_venue("elsewhere/venue.toml", line())
