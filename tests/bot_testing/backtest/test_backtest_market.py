"""The venue that a backtest makes of the names of files and of its options."""

from contextlib import closing
from decimal import Decimal
from http.client import HTTPConnection
from pathlib import Path

import pytest

from matchengine.bot_testing.backtest.file_symbols import MIN_NOTIONALS, files_by_pair
from matchengine.bot_testing.backtest.market import market_of_candles, market_of_venue_file
from matchengine.bot_testing.backtest.stepped_venue import SteppedVenue
from matchengine.errors import InputError
from matchengine.gateways.web.server import connection_limits
from matchengine.up.venue_file.model import NO_SETTINGS, FuturesSettings
from signed_requests import rest_request

#: 2024-03-01.
FIRST_MS = 1_709_251_200_000
MINUTE_MS = 60_000


@pytest.fixture(autouse=True)
def in_own_directory(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def candles(name, price="150.25", first_minute=0):
    minutes = range(first_minute, first_minute + 12)
    rows = [f"{FIRST_MS + minute * MINUTE_MS},{price},{price},{price},{price},100\n" for minute in minutes]
    Path(name).write_text("".join(rows))
    return Path(name)


def market_of(*paths, **options):
    """The market, and its warnings."""
    warnings = []
    usual = {"marks": (), "funding": (), "is_futures": False, "funds": {}, "past_s": None, "seed": 1}
    return market_of_candles(paths, on_warning=warnings.append, **usual | options), warnings


def alice_in(market):
    return next(each for each in market.file.accounts if each.name == "alice")


def ask(venue, method, path, **values):
    return rest_request(method, path, venue.keys["alice"], **values).send(venue.url).body


@pytest.mark.parametrize(
    ("name", "pair"),
    [
        ("BTCUSDT-1m-2024-03.zip", "BTC/USDT"),
        ("ETHUSD-1m-2024-03.zip", "ETH/USD"),
        ("WBTC_USDT-5m.feather", "WBTC/USDT"),
        ("WBTCBTC-1m.zip", "WBTC/BTC"),
        ("WBETH_ETH-1h.json", "WBETH/ETH"),
        ("data_BTC_USDT.csv", "BTC/USDT"),
        ("BTC_USDT_USDT-1h-futures.feather", "BTC/USDT"),
        ("BTCUSDT_USD-M.csv", "BTC/USDT"),
        ("Binance_ETHBTC_1h.csv", "ETH/BTC"),
        ("BINANCE_SOLUSDT.P, 60.csv", "SOL/USDT"),
        ("btc-usd.csv", "BTC/USD"),
        ("1000PEPEUSDT-1m.zip", "1000PEPE/USDT"),
        ("BTCFDUSD-1m.zip", "BTC/FDUSD"),
        ("FDUSD_USDT-1m.csv", "FDUSD/USDT"),
        ("BTCTUSD-1m.zip", "BTC/TUSD"),
        ("BNBBUSD-1m.zip", "BNB/BUSD"),
        ("BNBUSD-1m.zip", "BNB/USD"),
        ("DOTUSD-1m.zip", "DOT/USD"),
    ],
)
def test_a_name_gives_its_whole_symbol(name, pair):
    assert [*map("/".join, files_by_pair([candles(name)]))] == [pair]


@pytest.mark.parametrize("name", ["prices.csv", "BTC.csv", "FDUSD-1m.csv"])
def test_a_name_without_a_symbol_is_refused(name):
    with pytest.raises(InputError, match=f"{name}: the name has no symbol .*; rename it"):
        files_by_pair([candles(name)])


@pytest.mark.parametrize(("is_futures", "symbol"), [(False, "SOLUSDT"), (True, "SOLUSDT-PERP")])
def test_only_markets_with_candles_are_listed(is_futures, symbol):
    market, (warning,) = market_of(candles("SOLUSDT.csv"), is_futures=is_futures)
    assert [each.symbol for each in market.file.instruments] == [symbol]
    assert "the minimum order is taken to be 5 USDT" in warning


@pytest.mark.parametrize("quote", MIN_NOTIONALS)
def test_every_pair_has_a_minimum_order(quote):
    market, _ = market_of(candles(f"SOL_{quote}.csv"))
    assert Decimal(market.file.instruments[0].rules["min_amount"]) == Decimal(MIN_NOTIONALS[quote])


def test_a_minimum_is_at_least_one_lot_at_one_tick():
    market, _ = market_of(candles("SOLETH.csv", "0.05"))
    assert Decimal(market.file.instruments[0].rules["min_amount"]) == Decimal("0.01")


def test_a_contract_that_is_not_built_in_has_the_usual_minimum():
    market, _ = market_of(candles("SOLUSDT.csv"), is_futures=True)
    assert Decimal(market.file.instruments[0].contract["min_notional"]) == 5


@pytest.mark.ci
def test_an_order_below_the_minimum_is_refused():
    market, _ = market_of(candles("BTCUSDC.csv", "60000.01"))
    with SteppedVenue.of(market.file, market.start_ms) as venue:
        refusal = ask(venue, "POST", "order", symbol="BTCUSDC", side="BUY", type="MARKET", quantity="0.00001")
    assert refusal["msg"] == "Filter failure: NOTIONAL"


@pytest.mark.ci
def test_real_time_closes_no_silent_connection(monkeypatch):
    monkeypatch.setattr(connection_limits, "_HEAD_TIMEOUT_S", 0)
    monkeypatch.setattr(connection_limits, "_IDLE_TIMEOUT_S", 0)
    market, _ = market_of(candles("BTCUSDT.csv"))
    venue = SteppedVenue.of(market.file, market.start_ms)
    with venue, closing(HTTPConnection(venue.url.removeprefix("http://"), timeout=60)) as connection:
        connection.connect()
        for _ in range(2):
            venue.advance(seconds=5)
            connection.request("GET", "/api/v3/ping")
            assert connection.getresponse().read() == b"{}"


def test_the_start_points_to_funds_where_the_default_is_a_fortune():
    files = candles("BTCUSDT.csv"), candles("ETHBTC.csv", "0.05")
    _, (warning,) = market_of(*files)
    assert "10,000 BTC" in warning
    assert "--funds BTC=1" in warning
    assert market_of(*files, funds={"BTC": "1"})[1] == []
    assert market_of(files[0])[1] == []


def test_funds_may_have_an_asset_without_candles():
    market, (warning,) = market_of(candles("BTCUSDT.csv"), funds={"USDT": "500", "BNB": "1"})
    assert {asset: Decimal(amount) for asset, amount in alice_in(market).funds.items()} == {"USDT": 500, "BNB": 1}
    assert warning.startswith("--funds BNB=1: no file has candles of BNB")


@pytest.mark.parametrize(
    ("options", "error"),
    [
        ({"funds": {"USDT": "0.000000001"}}, "--funds USDT=0.000000001: "),
        ({"funds": {"A" * 40: "1"}}, "--funds AAAA"),
        ({"funds": {"BNB": "1"}, "is_futures": True}, "--funds BNB=1: contracts are settled in USDT"),
        ({"settings": FuturesSettings(hedge_mode=True)}, "--hedge-mode is a setting of contracts; add --futures"),
        ({"settings": FuturesSettings(False, leverage=5)}, "--leverage is a setting of contracts; add --futures"),
        ({"settings": FuturesSettings(margin_type="cross")}, "--margin-type is a setting of contracts; add --futures"),
        ({"settings": FuturesSettings(leverage=0), "is_futures": True}, "--leverage 0 is not from 1 to 150"),
        ({"settings": FuturesSettings(leverage=151), "is_futures": True}, "--leverage 151 is not from 1 to 150"),
        ({"settings": FuturesSettings(margin_type="x"), "is_futures": True}, "--margin-type 'x' is not cross or iso"),
    ],
)
def test_an_error_names_the_option(options, error):
    with pytest.raises(InputError) as raised:
        market_of(candles("BTCUSDT.csv"), **options)
    assert str(raised.value).startswith(error)


def test_a_contract_in_another_asset_is_refused_by_its_file():
    with pytest.raises(InputError, match=r"BTCUSDC\.csv: contracts are settled in USDT, not in USDC"):
        market_of(candles("BTCUSDC.csv"), is_futures=True, funds={"USDT": "500"})


def test_one_way_mode_needs_no_contract():
    market, _ = market_of(candles("BTCUSDT.csv"), settings=FuturesSettings(hedge_mode=False))
    assert alice_in(market).settings == NO_SETTINGS


@pytest.mark.ci
def test_a_bot_finds_the_settings_of_its_owner():
    settings = FuturesSettings(hedge_mode=True, leverage=7, margin_type="isolated")
    market, _ = market_of(candles("BTCUSDT.csv", "60000"), candles("SOLUSDT.csv"), is_futures=True, settings=settings)
    with SteppedVenue.of(market.file, market.start_ms) as venue:
        assert ask(venue, "GET", "/fapi/v1/positionSide/dual") == {"dualSidePosition": True}
        rows = ask(venue, "GET", "/fapi/v1/symbolConfig")
    assert [(row["leverage"], row["marginType"]) for row in rows] == [(7, "ISOLATED")] * 2


def test_the_history_of_all_markets_begins_with_the_latest_file():
    market, _ = market_of(candles("BTCUSDT.csv"), candles("ETHUSDT.csv", first_minute=2), past_s=180)
    assert (market.timelines["ETHUSDT"].first_ms, market.start_ms) == (
        FIRST_MS + 2 * MINUTE_MS,
        FIRST_MS + 5 * MINUTE_MS,
    )


def test_a_market_with_a_shorter_past_has_a_later_history():
    Path("venue.toml").write_text(
        'extends = "binance"\n'
        f'instruments.BTCUSDT.flow = {{ candles = "{candles("a.csv")}", past = "6m" }}\n'
        f'instruments.ETHUSDT.flow = {{ candles = "{candles("b.csv")}", past = "2m" }}\n'
    )
    assert market_of_venue_file(Path("venue.toml"), None).timelines["ETHUSDT"].first_ms == FIRST_MS + 4 * MINUTE_MS


@pytest.mark.parametrize(
    ("keys", "option", "expected"),
    [
        ("", None, ("through", 1)),
        (', fills = "touch", spread = 2', None, ("touch", 2)),
        (', fills = "through"', "touch", ("touch", 1)),
    ],
)
def test_a_venue_file_has_a_backtests_fills_unless_it_or_the_option_names_others(keys, option, expected):
    flow = f'instruments.BTCUSDT.flow = {{ candles = "{candles("a.csv")}"{keys} }}'
    Path("venue.toml").write_text(f'extends = "binance"\n{flow}')
    (flow,) = market_of_venue_file(Path("venue.toml"), None, option).flows().values()
    assert (flow.fills, flow.spread_ticks) == expected


def test_files_without_a_common_date_are_refused():
    early = candles("BTCUSDT.csv")
    late = candles("ETHUSDT.csv", first_minute=12)
    cause = "ETHUSDT.csv: begins at 2024-03-01 00:12, but BTCUSDT.csv ends at 2024-03-01 00:12, .* at its own dates"
    with pytest.raises(InputError, match=cause):
        market_of(early, late, past_s=0)
    Path("venue.toml").write_text(
        'extends = "binance"\n'
        "venue.mixed_dates = true\n"
        f'instruments.BTCUSDT.flow = {{ candles = "{early}" }}\n'
        f'instruments.ETHUSDT.flow = {{ candles = "{late}" }}\n'
    )
    with pytest.raises(InputError, match=cause):
        market_of_venue_file(Path("venue.toml"), None)


def test_files_whose_common_dates_are_all_in_the_past_are_refused():
    with pytest.raises(InputError, match=r"BTCUSDT\.csv: ends at 2024-03-01 00:12, .* or a shorter past"):
        market_of(candles("BTCUSDT.csv"), candles("ETHUSDT.csv", first_minute=10), past_s=120)
