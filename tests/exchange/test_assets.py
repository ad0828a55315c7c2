"""Assets, and the assets of instruments."""

import pytest
from exchange_tools import BUY, cancel, instrument_answer, instrument_batch, new, reports
from money_tools import ACME, BUYER, FEES, USD, deposit

from matchengine.exchange import assets, levels
from matchengine.exchange.codec import pack_batch_header
from matchengine.exchange.grants import Grants
from matchengine.exchange.layout import KIND_FUNDING
from matchengine.exchange.matching_engine import MatchingEngine
from matchengine.exchange.money_codec import AssetNaming, pack_asset, pack_bust, pack_funding, pack_naming
from matchengine.exchange.queries import Asset, InstrumentAssets
from matchengine.exchange.types import Listing, Reason, Rule

BATCHES = pack_asset("EUR", 2), pack_naming(AssetNaming(1, 1, 2, 9)), pack_funding([deposit(1, USD, 5)]), pack_bust([])


def test_an_asset_is_added_once_and_for_good(venue, monkeypatch):
    assert venue.request(pack_asset("ETH", 18)).number == 3
    assert venue.request(pack_asset("ETH", 8)).reason == Reason.DUPLICATE_ASSET
    assert venue.request(pack_asset("DUST", 19)).reason == Reason.INVALID_ASSET
    monkeypatch.setattr(assets, "MAX_ASSETS", 3)
    assert venue.request(pack_asset("EUR", 2)).reason == Reason.TOO_MANY_ASSETS
    venue.restart()
    assert venue.engine.find_asset("ETH") == venue.engine.asset(3) == venue.engine.assets[-1] == Asset(3, "ETH", 18)
    assert venue.engine.find_asset("EUR") is venue.engine.asset(0) is venue.engine.asset(4) is None


@pytest.mark.parametrize("symbol", ["", "U S", "A" * 17, "€", "USD\n"])
def test_a_symbol_is_short_printable_text(symbol):
    with pytest.raises(ValueError, match=r"symbol: .* is not 1 to 16 printable"):
        pack_asset(symbol, 2)


def test_a_lot_and_a_tick_must_be_whole_units(venue):
    venue.execute(instrument_batch(b"BTC", price_decimals=2, quantity_decimals=5, tick=5))
    btc, usdt = (venue.request(pack_asset(symbol, 8)).number for symbol in ("BTC", "USDT"))
    assert venue.name(AssetNaming(2, btc, USD, FEES)) == Reason.UNITS_DO_NOT_FIT
    assert venue.name(AssetNaming(2, ACME, usdt, FEES)) == Reason.UNITS_DO_NOT_FIT
    assert venue.engine.instrument_assets(2) is None
    assert venue.name(AssetNaming(2, btc, usdt, FEES)) == Reason.NONE
    assert venue.engine.instrument_assets(2) == InstrumentAssets(btc, usdt, 1000, 50, False, 0, FEES)


def test_units_that_no_balance_could_reach_are_refused(venue):
    venue.execute(instrument_batch(b"HUGE", price_decimals=0, tick=10**18, lot=10**18))
    assert venue.name(AssetNaming(2, ACME, USD, FEES)) == Reason.UNITS_DO_NOT_FIT


def test_what_is_wrong_with_a_naming_is_told(venue):
    before = venue.engine.state_hash()
    for naming, reason in (
        (AssetNaming(2, ACME, USD, FEES, 500), Reason.UNKNOWN_INSTRUMENT),
        (AssetNaming(1, ACME, 3, FEES, 500), Reason.UNKNOWN_ASSET),
        (AssetNaming(1, USD, USD, FEES, 500), Reason.INVALID_ASSET),
        (AssetNaming(1, ACME, USD, FEES, 499), Reason.INVALID_RULE),
        (AssetNaming(1, ACME, USD, FEES, 1_000_001), Reason.INVALID_RULE),
    ):
        assert venue.name(naming) == reason
    assert venue.engine.state_hash() == before
    assert venue.name(AssetNaming(1, ACME, venue.request(pack_asset("EUR", 2)).number, FEES)) == Reason.ASSETS_ARE_FIXED
    venue.rules((Rule.MAKER_FEE, -100))
    assert venue.name(AssetNaming(1, ACME, USD, FEES, is_fee_received=True)) == Reason.INVALID_RULE


def test_with_open_orders_only_the_fee_account_can_change(venue):
    venue.give(BUYER, USD, 2000)
    venue.execute(instrument_batch(b"BOLT"))
    venue.send(new(1, BUY, 1, 1000), new(2, BUY, 1, 1000, instrument=2))
    assert venue.name(AssetNaming(2, ACME, USD, FEES)) == Reason.ORDERS_ARE_OPEN
    assert venue.name(AssetNaming(1, ACME, USD, FEES, 600)) == Reason.ORDERS_ARE_OPEN
    assert venue.name(AssetNaming(1, ACME, USD, FEES, 500, is_fee_received=True)) == Reason.ORDERS_ARE_OPEN
    assert venue.name(AssetNaming(1, ACME, USD, 7, 500)) == Reason.NONE
    assert venue.engine.instrument_assets(1).fee_account == 7
    venue.send(cancel(1))
    assert venue.name(AssetNaming(1, ACME, USD, 7, 600)) == Reason.NONE


def test_another_tick_or_lot_keeps_the_assets_or_is_refused(venue):
    too_fine = instrument_batch(b"ACME", price_decimals=3, reserved=Listing.CHANGE)
    assert instrument_answer(venue.execute(too_fine)) == (0, Reason.UNITS_DO_NOT_FIT)
    assert not venue.engine.is_delisted(1)
    venue.execute(instrument_batch(b"ACME", price_decimals=3, tick=5, lot=10, reserved=Listing.CHANGE))
    assert venue.engine.instrument_assets(2) == InstrumentAssets(ACME, USD, 10, 5, False, 500, FEES)
    assert venue.name(AssetNaming(1, ACME, USD, FEES, 500)) == Reason.INSTRUMENT_DELISTED


def test_a_malformed_batch_changes_nothing(venue):
    good = deposit(1, USD, 5).pack()
    two = pack_batch_header(KIND_FUNDING, 2) + good
    wrong = (b"\x09" + good[1:], good[:-16] + bytes(16), good[:39] + b"\xff" + good[40:], b"")
    before = venue.engine.state_hash()
    for packed in (*(each[:-1] for each in BATCHES), *(each + b"\0" for each in BATCHES), *(two + r for r in wrong)):
        assert [report.reason for report in reports(venue.execute(packed))] == [Reason.MALFORMED_BATCH]
    assert venue.engine.state_hash() == before


@pytest.mark.parametrize("packed", BATCHES, ids=["asset", "naming", "funding", "bust"])
def test_money_is_not_for_traders_nor_for_lower_levels(packed):
    assert Grants().screened(packed, "trader ann", levels.BALANCES) == b""
    assert Grants().screened(packed, "operator", levels.BALANCES) == packed
    older = MatchingEngine(level=levels.BALANCES - 1)
    assert [report.reason for report in reports(older.execute(packed, 0))] == [Reason.MALFORMED_BATCH]
