"""Contracts from saved responses, which are made up in Binance's form, and contracts that are like another."""

import json
from decimal import Decimal
from pathlib import Path

import pytest

from matchengine.errors import InputError
from matchengine.testing import Venue
from matchengine.up.venue_file.reading import read_venue
from signed_requests import rest_request

LINE = 'contracts.SOLUSDT = { exchange_info = "info.json", leverage_bracket = "brackets.json" }'
FIXTURE = 'extends = "binance_futures"'
FILTERS = [
    {"filterType": "PRICE_FILTER", "minPrice": "0.42", "maxPrice": "7000", "tickSize": "0.01"},
    {"filterType": "LOT_SIZE", "minQty": "0.1", "maxQty": "90000", "stepSize": "0.1"},
    {"filterType": "MARKET_LOT_SIZE", "minQty": "0.1", "maxQty": "4000", "stepSize": "0.1"},
    {"filterType": "MAX_NUM_ORDERS", "limit": 70},
    {"filterType": "MIN_NOTIONAL", "notional": "7"},
    {"filterType": "PERCENT_PRICE", "multiplierUp": "1.1", "multiplierDown": "0.9", "multiplierDecimal": "4"},
]
NO_CONTROL = {"filterType": "POSITION_RISK_CONTROL", "positionControlSide": "NONE"}
SOL = {"symbol": "SOLUSDT", "marginAsset": "USDT", "pricePrecision": 4, "quantityPrecision": 2, "filters": FILTERS}
BRACKETS = [
    {"initialLeverage": 75, "notionalCap": 20_000, "maintMarginRatio": 0.0065},
    {"initialLeverage": 1, "notionalCap": 2**63 - 1, "maintMarginRatio": 0.5},
]


def save(name, response):
    Path(f"{name}.json").write_text(json.dumps(response))


@pytest.fixture(autouse=True)
def saved(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    save("info", {"symbols": [SOL | {"filters": [*FILTERS, NO_CONTROL]}]})
    save("brackets", [{"symbol": "SOLUSDT", "brackets": BRACKETS}])


@pytest.mark.ci
def test_the_venue_announces_and_enforces_what_was_saved():
    with Venue(FIXTURE, LINE) as venue:

        def call(method, path, **values):
            request = rest_request(method, f"/fapi/v1/{path}", venue.keys["alice"], symbol="SOLUSDT", **values)
            return request.send(venue.url).body

        row = call("GET", "exchangeInfo")["symbols"][-1]
        assert {key: row[key] for key in SOL} == SOL
        assert BRACKETS[0].items() <= call("GET", "leverageBracket")[0]["brackets"][0].items()
        venue.set_mark("SOLUSDT", "150")
        bid = {"side": "BUY", "type": "LIMIT", "timeInForce": "GTC", "price": "150", "quantity": "1"}
        changes = [{}, {"price": "150.0001"}, {"price": "150.00001"}, {"quantity": "1.01"}, {"quantity": "1.001"}]
        codes = [call("POST", "order", **bid | change).get("code") for change in changes]
        assert codes == [None, -4014, -1111, -4023, -1111]


def test_one_line_is_a_whole_file_and_own_keys_win():
    as_texts = [{key: str(value) for key, value in row.items()} for row in BRACKETS]
    save("brackets", {"symbol": "SOLUSDT", "brackets": as_texts})
    venue = read_venue("venue.toml", LINE.replace(" }", ', lot = "1" }'))
    (sol,) = venue.instruments
    assert (venue.assets, sol.tick, sol.lot) == ({"USDT": 8}, "0.01", "1")
    assert [(Decimal(cap), *rest) for cap, *rest in sol.contract["brackets"]] == [
        (20_000, 75, 6500),
        (2**63 - 1, 1, 500_000),
    ]


@pytest.mark.parametrize(
    ("name", "response", "text"),
    [
        ("info", SOL | {"marginAsset": ""}, "exchange_info: .* is the exchangeInfo of spot"),
        ("info", SOL | {"symbol": "SOLVUSDT"}, "did you mean SOLVUSDT"),
        ("info", SOL | {"contractType": "CURRENT_QUARTER"}, "are perpetual"),
        ("info", SOL | {"marketTakeBound": "0.03"}, "cannot enforce the filter marketTakeBound"),
        ("info", SOL | {"filters": [FILTERS[1] | {"minQty": "1"}]}, "minQty of LOT_SIZE"),
        ("info", SOL | {"filters": [NO_CONTROL | {"positionControlSide": "LONG"}]}, "POSITION_RISK_CONTROL"),
        ("brackets", {"code": -2014}, "leverage_bracket: .* is not a leverageBracket"),
        ("brackets", [], "has no symbol SOLUSDT"),
        ("brackets", {"symbol": "SOLUSDT", "brackets": BRACKETS[::-1]}, "not above the previous cap"),
    ],
)
def test_what_cannot_be_taken_is_named(name, response, text):
    save(name, response)
    with pytest.raises(InputError, match=f"line 1: contracts.SOLUSDT.*{text}"):
        read_venue("venue.toml", LINE)


def test_like_copies_all_but_what_suits_one_coin():
    venue = read_venue("venue.toml", 'extends = "futures"\ncontracts.SOLUSDT = { like = "ETHUSDT", lot = "0.1" }')
    _, eth, sol = venue.instruments
    assert (sol.tick, sol.lot, sol.contract, sol.rules, sol.flow) == (eth.tick, "0.1", eth.contract, {}, None)
    filters = venue.up.strict.filters_of(sol.symbol)
    assert (filters.bid_multiplier_up, filters.market_max_quantity) == ("1.05", "")
    with pytest.raises(InputError, match=r"not declared in \[contracts\]; did you mean ETHUSDT"):
        read_venue("venue.toml", FIXTURE, ['contracts.SOLUSDT.like = "ETHUSD"'])
