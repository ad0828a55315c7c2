"""Venue files that extend a built-in one, and pairs that are like another."""

from pathlib import Path

import pytest
from msgspec.structs import replace
from tests.docs.page_blocks import run_by

from matchengine.cli.fix import _sessions
from matchengine.errors import InputError
from matchengine.up.venue_file.inheritance import BUILT_IN
from matchengine.up.venue_file.model import CandleFlow, RecordedFlow
from matchengine.up.venue_file.reading import read_venue

EXTENDS = 'extends = "binance"\n'


def read(text="", *changes):
    return read_venue("venue.toml", EXTENDS + text, changes)


def band_of(venue, symbol="BTCUSDT"):
    found = venue.up.strict.filters_of(symbol)
    return found.bid_multiplier_down, found.bid_multiplier_up, found.ask_multiplier_down, found.ask_multiplier_up


def test_binance_is_the_drills_market_without_traders_and_spare_coins():
    binance, drill = read(), read_venue("venue.toml", 'extends = "drill"')
    assert [*binance.instruments] == [replace(each, flow=None) for each in drill.instruments]
    assert [each.funds for each in binance.accounts] == [{"USDT": "100000.00000000"}] * 2
    strict = binance.up.strict
    assert strict == drill.up.strict
    assert (strict.weight_per_minute, strict.is_idempotent, strict.as_binance) == (6000, False, True)
    assert {band_of(binance, each.symbol) for each in binance.instruments} == {("0.5", "1.2", "0.8", "2")}
    assert (binance.instruments[2].lot, binance.assets) == ("0.0001", {"USDT": 8, "BTC": 9, "ETH": 8})


def test_the_crypto_example_does_not_follow_binance():
    crypto = read_venue(BUILT_IN["crypto"])
    strict = crypto.up.strict
    assert (strict.weight_per_minute, strict.is_idempotent, strict.as_binance) == (0, True, False)
    assert (band_of(crypto), crypto.instruments[2].lot, crypto.assets["BTC"]) == (("0.2", "5", "0.2", "5"), "0.001", 8)


@pytest.mark.parametrize(
    ("line", "band"),
    [
        ('venue.strict.multiplier_down = "0.1"', ("0.1", "1.2", "0.1", "2")),
        ('instruments.BTCUSDT.strict.multiplier_up = "9"', ("0.5", "9", "0.8", "9")),
        ('venue.strict = { ask_multiplier_up = "3", multiplier_up = "9" }', ("0.5", "9", "0.8", "3")),
    ],
)
def test_a_key_for_both_sides_replaces_the_inherited_sides(line, band):
    assert band_of(read(line)) == band


@pytest.mark.parametrize(
    ("flow", "kind"),
    [
        ('{ candles = "a.csv" }', CandleFlow((Path("a.csv"),), 0, 0)),
        ('{ candles = "a.csv", past = "1m" }', CandleFlow((Path("a.csv"),), 60, 0)),
        ('{ file = "a.csv" }', RecordedFlow(Path("a.csv"), "csv", 1)),
    ],
)
def test_a_flow_of_another_kind_inherits_nothing(flow, kind):
    assert read_venue("venue.toml", f'extends = "drill"\ninstruments.BTCUSDT.flow = {flow}').instruments[0].flow == kind


def test_a_flow_that_removes_the_other_kind_s_keys_keeps_the_rest():
    flow = '{ candles = "a.csv", price = false, volatility = false, rate = false }'
    venue = read_venue("venue.toml", f'extends = "drill"\ninstruments.BTCUSDT.flow = {flow}')
    assert venue.instruments[0].flow == CandleFlow((Path("a.csv"),), 2 * 86_400, 0)


def test_a_flow_of_the_same_kind_is_merged():
    venue = read('instruments.BTCUSDT.flow = { candles = "a", past = "1m" }', 'instruments.BTCUSDT.flow.candles = "b"')
    assert venue.instruments[0].flow == CandleFlow((Path("b"),), 60, 0)


def test_one_line_changes_one_thing():
    before, after = read(), read('accounts.alice.funds.BTC = "1"')
    alice, bob = before.accounts
    assert after == replace(before, accounts=(replace(alice, funds=alice.funds | {"BTC": "1.000000000"}), bob))


def test_true_keeps_a_table_and_false_removes_it():
    assert read("venue.strict = true") == read()
    assert read("venue.strict = false").up.strict is None
    assert [each.name for each in read("accounts.bob = false").accounts] == ["alice"]
    assert [key.trader or key.operator for key in read("accounts.bob.key = false").keys] == ["alice", "admin"]


def test_a_later_change_wins():
    changes = "venue.strict = { max_num_orders = 1, orders_per_day = 5 }", "venue.strict.max_num_orders = 2"
    strict = read("", *changes).up.strict
    assert (strict.filters.max_num_orders, strict.orders_per_day, strict.weight_per_minute) == (2, 5, 6000)


def test_a_pair_takes_the_rules_of_another_but_not_its_flow_or_the_limits_of_its_coin():
    text = 'extends = "crypto"\ninstruments.SOLUSDT = { like = "ETHUSDT", base = "SOL", taker_fee = 7 }'
    venue = read_venue("venue.toml", text)
    _, eth, _, sol = venue.instruments
    rules = {
        name: value for name, value in eth.rules.items() if name not in ("low_price", "high_price", "max_quantity")
    }
    own = {"assets": eth.assets | {"base": "SOL"}, "rules": rules | {"taker_fee": 7}}
    assert sol == replace(eth, symbol="SOLUSDT", flow=None, **own)
    assert venue.up.strict.filters_of("SOLUSDT").market_max_quantity == ""
    assert venue.assets["SOL"] == 8


@pytest.mark.parametrize(
    ("keys", "limits"),
    [
        ('base = "ETH"', ("0.01", "9000.0000", "3329.58405439")),
        ('base = "ETH", quote = "EUR"', (None, "9000.0000", "3329.58405439")),
        ('base = "PEPE", tick = "0.00000001", lot = "1"', (None, None, "")),
        ('base = "A", low_price = "1", max_quantity = "7", strict.market_max_quantity = "5"', ("1.00", "7.0000", "5")),
        ('base = "A", low_price = false, max_quantity = false, strict.market_max_quantity = false', (None, None, "")),
    ],
)
def test_a_limit_is_copied_only_with_the_assets_in_which_it_counts(keys, limits):
    venue = read(f'instruments.A = {{ like = "ETHUSDT", {keys} }}')
    rules = venue.instruments[-1].rules
    market_maximum = venue.up.strict.filters_of("A").market_max_quantity
    assert (rules.get("low_price"), rules.get("max_quantity"), market_maximum) == limits
    assert ("min_amount" in rules) == ("max_amount" in rules) == ("quote" not in keys)


@pytest.mark.parametrize(
    ("line", "place"),
    [
        ("instruments.BTCUSDT.takerfee = 1", "instruments.BTCUSDT.takerfee"),
        ('instruments.BTCUSDT.tick = "0.1"', "instruments.BTCUSDT.low_price (inherited)"),
        ('accounts.alice.funds.SOL = "1"', "accounts.alice.funds.SOL"),
        ("accounts.carol.number = 1", "accounts.carol.number"),
        ('instruments.A = { like = "BTCUSD", base = "A" }', "instruments.A.like"),
        ('instruments.A = { like = "A", base = "A" }', "instruments.A.like"),
        ('instruments.A.like = "BTCUSDT"', "instruments.A.base"),
        ('instruments.A = { like = "BTCUSDT", base = "BTC", tick = "1" }', "instruments.A.low_price (inherited)"),
        ('instruments.A = { like = "BTCUSDT", base = "a b" }', "instruments.A.base"),
        ("assets.ETH.decimals = 2", "instruments.ETHUSDT"),
        ("assets.ETH = false", "instruments.ETHUSDT.base (inherited)"),
        ("venue.strict.idempotent = 0", "venue.strict.idempotent"),
        ("venue.strict.weight_per_minute = -1", "venue.strict.weight_per_minute"),
    ],
)
def test_a_mistake_names_the_users_own_line(line, place):
    with pytest.raises(InputError) as in_file:
        read(f"\n{line}\n\n")
    assert str(in_file.value).startswith(f"venue.toml: line 3: {place}")
    with pytest.raises(InputError) as in_change:
        read("", f"\n{line}\n\n")
    assert str(in_change.value).startswith(f"<change>: line 2: {place}")


def test_only_the_file_extends_and_only_a_built_in_one():
    with pytest.raises(InputError, match=r'line 1: extends: "kraken"'):
        read_venue("venue.toml", 'extends = "kraken"')
    with pytest.raises(InputError, match="<change>: line 1: extends"):
        read("", 'extends = "crypto"')


def test_the_fix_gateway_finds_inherited_sessions(tmp_path):
    (file := tmp_path / "venue.toml").write_text(EXTENDS)
    assert [*_sessions([], str(file), "MATCHENGINE")] == ["ALICE", "BOB"]


def test_the_file_in_the_manual():
    (block,) = run_by(__file__, "docs/guides/venue.md")
    venue = read_venue("venue.toml", block.text)
    assert (venue.instruments[-1].flow.price, venue.accounts[0].funds) == ("150.00", {"USDT": "500.00000000"})


@pytest.mark.parametrize(
    ("name", "section", "keys"), [("binance", "instruments", 'base = "SOL"'), ("binance_futures", "contracts", "")]
)
def test_a_market_can_be_like_an_inherited_one_that_the_file_removes(name, section, keys):
    text = f'extends = "{name}"\n[{section}.SOLUSDT]\nlike = "ETHUSDT"\n{keys}\n'
    beside_its_model = read_venue("venue.toml", text).instruments
    alone = read_venue("venue.toml", text, [f"{section}.ETHUSDT = false"]).instruments
    assert [*alone] == [each for each in beside_its_model if not each.symbol.startswith("ETHUSDT")]
