"""Whoever sets a fee that rounding would multiply is warned: by the clients, the commands and the venue file."""

import asyncio
import json
import warnings
from types import SimpleNamespace

import grpc
import pytest

from command_line import run_here
from matchengine import BUY, SELL, ExchangeClient
from matchengine.testing import Venue
from matchengine.up.venue_file.reading import EXAMPLES, read_venue
from matchengine.up.venue_file.rounded_fees import fee_warning
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client import fee_warnings
from matchengine.venue.client.fee_rounding import FeeTerms, rounding_warning

FILE = """
assets = { GOLD.decimals = 2, SWORD.decimals = 0 }
instruments.SWORD = { base = "SWORD", quote = "GOLD", fee_mode = "received" }
instruments.SHARE = { base = "SWORD", quote = "GOLD", max_fee = 1000 }
accounts.seller = { number = 1, funds.SWORD = 3 }
accounts.buyer = { number = 2, funds.GOLD = 100 }
"""
WHOLE_SWORD = (
    "SWORD: fees are rounded up to 1 SWORD for each order, so an order for 1 SWORD pays 100 % instead of 0.1 %; "
    "set fee_mode to quote, or set min_quantity to 1000 or more, or use an asset with 3 decimals instead of 0"
)


@pytest.fixture
def venue():
    with Venue(FILE) as venue:
        yield venue


@pytest.mark.parametrize(
    ("mode", "decimals", "rules", "price", "rate", "said"),
    [
        ("received", (0, 8), {}, "25", 1000, WHOLE_SWORD),
        ("received", (0, 8), {}, "", 500_000, "pays 100 % instead of 50 %"),
        ("received", (3, 8), {}, "", 1000, ""),
        ("received", (0, 8), {"min_quantity": "1000"}, "", 1000, ""),
        ("received", (0, 8), {"min_amount": "1000"}, "", 1000, "1 SWORD pays 100 %"),
        ("received", (0, 8), {"min_amount": "1000", "high_price": "1"}, "", 1000, ""),
        ("received", (8, 2), {}, "0.05", 1000, "0.05 GOLD pays 20 %"),
        ("quote", (0, 2), {}, "0.05", 1000, "0.1 %; set min_amount to 10 or more, or use an asset with 5 decimals"),
        ("quote", (0, 2), {"low_price": "0.01"}, "", 1000, "0.01 GOLD pays 100 %"),
        ("quote", (0, 2), {"high_price": "1"}, "", 1000, "1 GOLD pays 1 %"),
        ("quote", (0, 2), {"high_price": "500"}, "", 1000, ""),
        ("quote", (0, 5), {}, "0.01", 1000, ""),
        ("quote", (0, 2), {"min_amount": "10"}, "", 1000, ""),
        ("quote", (0, 2), {"low_price": "10"}, "", 1000, ""),
        ("quote", (0, 2), {}, "", 1000, ""),
        ("quote", (0, 2), {}, "40", 30, ""),
        ("quote", (0, 2), {}, "40", 1, "pays 0.025 % instead of 0.0001 %"),
        ("quote", (0, 2), {}, "0.05", 0, ""),
        ("quote", (0, 2), {}, "0.05", -1000, ""),
    ],
)
def test_the_unit_is_compared_with_the_fee_of_the_smallest_order(mode, decimals, rules, price, rate, said):
    assets = {"base": "SWORD", "quote": "GOLD", "fee_mode": mode}
    terms = FeeTerms("SWORD", "0.01", "1", assets, {"SWORD": decimals[0], "GOLD": decimals[1]}, rules, price)
    warning = rounding_warning(terms, [rate, None])
    assert said in warning if said else not warning


def test_each_change_of_the_terms_warns_at_the_line_of_a_blocking_caller(venue):
    client = venue.client("seller")
    with pytest.warns(UserWarning, match="fees are rounded up") as caught:  # noqa: PT031
        client.set_rules("SWORD", taker_fee=1000)
        client.set_fees(1, "SWORD", maker_fee=1000)
        client.set_rules("SWORD", min_quantity="1")
        client.change_instrument("SWORD", "0.02")
        client.set_assets("SWORD", "SWORD", "GOLD", fee_mode="received")
    assert [(str(each.message), each.filename) for each in caught] == [(WHOLE_SWORD, __file__)] * 5
    assert venue.reader("seller").instrument_status("SWORD").rules.taker_fee == 1000
    client.set_rules("SWORD", phase=pb.PHASE_HALTED)
    client.set_rules("SWORD", min_quantity="1000")
    client.set_fees(1, "SWORD", maker_fee=1000)


def test_a_market_is_judged_at_its_last_price(venue):
    def trade_and_set_fee(price):
        venue.client("seller").new_order("SHARE", SELL, "1", price, cl_ord_id=price)
        venue.client("buyer").new_order("SHARE", BUY, "1", price, cl_ord_id=price)
        venue.client("seller").set_rules("SHARE", taker_fee=1000)

    trade_and_set_fee("25.00")
    with pytest.warns(UserWarning, match="pays 20 % instead of 0.1 %"):
        trade_and_set_fee("0.05")


async def test_concurrent_calls_keep_their_order_and_share_a_lookup(venue, monkeypatch):
    stubs = []
    real_stub = fee_warnings.MarketDataStub
    monkeypatch.setattr(fee_warnings, "MarketDataStub", lambda channel: stubs.append(channel) or real_stub(channel))
    async with ExchangeClient(venue.address) as client:
        with warnings.catch_warnings(record=True) as caught:
            warnings.simplefilter("always")
            await client.set_fees(1, "SWORD", taker_fee=1000)
            await asyncio.gather(*(client.set_fees(1, "SWORD", taker_fee=rate) for rate in range(20, -1, -1)))
    assert (len(caught), caught[0].filename, len(stubs)) == (21, __file__, 1)
    assert venue.reader("seller").account_status().fees[0].taker_fee == 0


@pytest.mark.parametrize("code", [grpc.StatusCode.UNIMPLEMENTED, grpc.StatusCode.PERMISSION_DENIED, None])
def test_a_failed_lookup_does_not_fail_the_call(venue, monkeypatch, code):
    async def refuse(*_, **__):
        if code is None:
            raise asyncio.CancelledError  # as from a channel that is closed
        raise grpc.aio.AioRpcError(code, grpc.aio.Metadata(), grpc.aio.Metadata())

    monkeypatch.setattr(fee_warnings, "MarketDataStub", lambda _: SimpleNamespace(InstrumentStatus=refuse))
    venue.client("seller").set_rules("SWORD", taker_fee=1000)
    assert venue.reader("seller").instrument_status("SWORD").rules.taker_fee == 1000


def test_a_command_warns_once_on_stderr_and_only_of_the_final_terms(venue):
    def run(words):
        done = run_here(*words.split(), "--addresses", venue.address)
        assert done.code == 0, done.err
        return done

    done = run("fees set 1-70 SWORD --taker-fee 1000 --json")
    assert (json.loads(done.out)["accounts"], done.err) == (70, f"matchengine: {WHOLE_SWORD}\n")
    assert "SHARE: fees are rounded up" in run("instrument set SHARE --taker-fee 1000 --high-price 0.99").err
    assert not run("instrument set SHARE --fee-mode received --min-quantity 1000").err


def test_a_venue_file_is_judged_with_the_rates_of_its_accounts(venue, tmp_path):
    path = tmp_path / "venue.toml"
    path.write_text(FILE.replace("funds.GOLD = 100", "funds.GOLD = 100, fees.SWORD.taker_fee = 1000"))
    for option in "--dry-run", "--yes":
        done = run_here("apply", str(path), option, "--json", "--addresses", venue.address)
        assert (json.loads(done.out)["notes"], done.err) == ([WHOLE_SWORD], "")


@pytest.mark.parametrize("path", sorted(EXAMPLES["crypto"].parent.glob("*.toml")), ids=lambda path: path.stem)
def test_no_built_in_file_is_warned_of(path):
    file = read_venue(path)
    assert not any(fee_warning(file, each, pb.InstrumentStatusResponse(), {}) for each in file.instruments)
