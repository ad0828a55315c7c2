"""Packages that many bots use trade a contract, and follow its streams."""

import asyncio
from decimal import Decimal
from importlib import import_module
from pathlib import Path

import pytest
from running_gateway import kill_leader, running_market

from aged_venues import SMALL_JOURNAL, aged_venue, also_aged
from loopback_programs import run_on_loopback
from matchengine import BUY, SELL
from matchengine.testing import redirect_ccxt
from matchengine.venue.client.exchange import ExchangeClient, ExchangeReader
from missing import require_packages

pytestmark = pytest.mark.ci

SYMBOL = "BTC/USDT:USDT"
TRADER, MAKER, FUND = 7, 10, 11
TIMEOUT_S = 240
FILE = 'extends = "binance_futures"'


async def list_quoted_contract(addresses):
    """Takers pay 0.05 %.  The trader has 1,000 USDT in its futures wallet."""
    async with ExchangeClient(addresses, account=MAKER) as maker, ExchangeClient(addresses, account=TRADER) as trader:
        await maker.add_asset("USDT", 8)
        await maker.list_contract("BTCUSDT-PERP", "0.1", "0.001", asset="USDT", fund_account=FUND)
        # Otherwise a run that passes a funding time would end with another wallet.
        await maker.set_funding_rate("BTCUSDT-PERP", "0")
        await maker.set_mark("BTCUSDT-PERP", "60000")
        await maker.set_exempt([MAKER])
        await maker.new_order("BTCUSDT-PERP", SELL, "1", "60000", cl_ord_id="ask")
        await maker.new_order("BTCUSDT-PERP", BUY, "1", "59900", cl_ord_id="bid")
        await maker.deposit(TRADER, "USDT", "1000")
        await trader.futures_transfer("1000")


@also_aged
async def test_ccxt_opens_a_position_and_closes_it_under_the_next_leader(tmp_path, is_aged):
    require_packages("ccxt")
    async with running_market(tmp_path, is_aged=is_aged) as (cluster, gateway), asyncio.timeout(TIMEOUT_S):
        await list_quoted_contract(cluster.addresses)
        key = gateway.key(TRADER)
        settings = {"apiKey": key.key, "secret": key.secret, "timeout": TIMEOUT_S * 1000, "enableRateLimit": False}
        exchange = redirect_ccxt(import_module("ccxt").binanceusdm(settings), gateway.base)

        await asyncio.to_thread(exchange.set_margin_mode, "isolated", SYMBOL)
        await asyncio.to_thread(exchange.set_leverage, 10, SYMBOL)
        entry = await asyncio.to_thread(exchange.create_market_buy_order, SYMBOL, 0.1)
        assert (entry["status"], entry["filled"]) == ("closed", 0.1)

        await kill_leader(cluster)
        async with ExchangeReader(cluster.addresses, account=TRADER) as reader:
            (held,) = (await reader.wallet()).positions
            (shown,) = await asyncio.to_thread(exchange.fetch_positions, [SYMBOL])
            assert (shown["side"], shown["contracts"], shown["entryPrice"]) == ("long", 0.1, 60_000)
            assert (shown["marginMode"], shown["liquidationPrice"]) == ("isolated", float(held.liquidation_price))

            await asyncio.to_thread(exchange.create_market_sell_order, SYMBOL, 0.1, {"reduceOnly": True})
            assert await asyncio.to_thread(exchange.fetch_positions, [SYMBOL]) == []
            # The spread has cost 10, and the fees 3 and 2.995.
            assert (await asyncio.to_thread(exchange.fetch_balance))["USDT"]["total"] == 984.005
            assert Decimal((await reader.wallet()).wallet) == Decimal("984.005")
        assert "Traceback" not in (tmp_path / "web.log").read_text()


def run_client(program, directory, is_aged):
    text = (Path(__file__).parent / "futures_clients" / program).read_text()
    if is_aged:
        aged_venue(directory, FILE, before=lambda venue: venue.move_price("BTCUSDT", "60000"))
        head, tail = text.split(repr(FILE))
        text = f"{head}{FILE!r}, {SMALL_JOURNAL!r}, directory={str(directory)!r}{tail}"
    return run_on_loopback(text)


@also_aged
@pytest.mark.parametrize(
    ("package", "program"),
    [
        ("ccxt", "with_ccxt_pro.py"),
        ("binance", "with_python_binance.py"),
        ("binance_sdk_derivatives_trading_usds_futures", "with_binance_sdk.py"),
    ],
    ids=["ccxt.pro", "python-binance", "sdk"],
)
def test_a_client_is_stopped_out_and_sees_it_in_its_streams(package, program, tmp_path, is_aged):
    require_packages(package)
    done = run_client(program, tmp_path, is_aged)
    assert done.stdout.split() == ["60000.1", "59000.0"], done.stderr
    assert done.returncode == 0, done.stderr


@also_aged
def test_a_client_reads_the_prices_of_a_contract_in_spot(tmp_path, is_aged):
    require_packages("binance")
    done = run_client("reading_spot.py", tmp_path, is_aged)
    assert done.stdout.split() == ["60000.0"] * 3, done.stderr
    assert done.returncode == 0, done.stderr
