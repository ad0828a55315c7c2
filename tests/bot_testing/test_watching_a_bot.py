"""What a test sees of its bot: requests, refusals and subscriptions, and how it waits for them."""

import asyncio
import json
import re
from pathlib import Path

import pytest
from tests.bot_testing.plain_bot import send
from tests.bot_testing.user_project import run_pytest
from tests.docs.page_blocks import run_by
from websockets.sync.client import connect

import signed_requests
from matchengine import BUY, SELL
from matchengine.testing import Venue
from missing import require_packages

REPORT, WITH_STREAMS = run_by(__file__, "docs/guides/test-venue.md")
MARKET = {"symbol": "BTCUSDT", "side": "BUY", "type": "MARKET", "quantity": "1"}
TOO_MUCH = {**MARKET, "side": "SELL", "quantity": "50"}


@pytest.fixture
def venue():
    with Venue() as opened:
        opened.set_book("BTCUSDT", bids=[("59990", "60")], asks=[("60000", "2")])
        yield opened


@pytest.mark.ci
def test_only_a_failed_test_shows_its_requests_and_none_shows_a_secret(tmp_path):
    tests = f"""
from pathlib import Path
from plain_bot import send
from matchengine import BUY, SELL
def test_fails(venue):
    Path("secrets").write_text(venue.keys["alice"].key + " " + venue.keys["alice"].secret)
    venue.set_book("BTCUSDT", bids=[("59990", "60")], asks=[("60000", "2")])
    send(venue, "POST", "order", **{MARKET})
    send(venue, "POST", "order", **{TOO_MUCH})
    assert [fill.side for fill in venue.fills("alice")] == [BUY, SELL]
def test_passes(venue):
    assert send(venue, "GET", "depth", symbol="QUIET")["code"] == -1121
"""
    bot = Path(__file__).with_name("plain_bot.py").read_text()
    signing = Path(signed_requests.__file__).read_text()
    output = run_pytest(tmp_path, "-rA", test_it=tests, plain_bot=bot, signed_requests=signing)
    assert "1 failed, 1 passed" in output, output
    assert "assert [BUY] == [BUY, SELL]" in output
    assert REPORT.text.strip() in output, output
    assert "QUIET" not in output
    assert not re.search("|".join(["[0-9a-f]{64}", *(tmp_path / "secrets").read_text().split()]), output)


def test_an_assertion_inside_a_with_block_has_the_requests():
    def failing_test():
        with Venue() as venue:
            assert "orderId" in send(venue, "POST", "order", **{**MARKET, "symbol": "NONE"})

    with pytest.raises(AssertionError) as caught:
        failing_test()
    assert "-1121" in caught.value.__notes__[0]


@pytest.mark.ci
def test_a_refusal_has_its_detail_and_polling_does_not_hide_it(venue):
    refusal = send(venue, "POST", "order", **{**MARKET, "quantity": "0.000001"})
    for limit in range(1, 26):
        send(venue, "GET", "depth", symbol="BTCUSDT", limit=limit)
    send(venue, "GET", "account", secretKey="hush")
    first = venue.requests()[0]
    assert (first.status, first.code) == (400, refusal["code"])
    assert refusal["detail"] in venue.report()
    assert "limit=5 " not in venue.report()
    assert "hush" not in venue.report()


def test_faults_are_shown_as_the_bot_met_them(venue):
    venue.inject("lost-answer")
    with pytest.raises(ConnectionError):
        send(venue, "POST", "order", **MARKET)
    venue.inject("rate-limit", seconds=60)
    send(venue, "GET", "account")
    assert [(each.status, each.code) for each in venue.requests()] == [(0, 0), (429, -1003)]


@pytest.mark.ci
def test_records_print_readably_and_sides_are_still_numbers(venue):
    send(venue, "POST", "order", **MARKET)
    (fill,) = venue.fills("alice")
    assert "side=BUY, price=60000, quantity=1, fee=0," in repr(fill)
    assert (fill.side, f"{fill.side}", json.dumps([BUY, SELL]), str(fill.fee)) == (1, "1", "[1, 2]", "0")
    assert repr(venue.balances("alice")["BTC"]) == "Balance(free=11, locked=0)"


def test_streams_are_listed_while_they_have_a_subscriber(venue):
    with connect(f"{venue.ws_url}/ws/btcusdt@depth@100ms/btcusdt@trade/!miniTicker@arr", proxy=None):
        assert venue.wait_until(venue.streams, timeout_s=60) == {"btcusdt@depth", "btcusdt@trade", "!miniTicker@arr"}
        send(venue, "POST", "order", **TOO_MUCH)
        with pytest.raises(TimeoutError, match=r"(?s)\[\].*btcusdt@trade.*-2010"):
            venue.wait_until(lambda: venue.fills("alice"), timeout_s=0)
    venue.wait_until(lambda: not venue.streams(), timeout_s=60)


def test_a_wait_refuses_what_would_end_it_at_once_or_never(venue):
    for condition in (True, asyncio.sleep, lambda: asyncio.sleep(0)):
        with pytest.raises(TypeError, match="condition"):
            venue.wait_until(condition)
    with pytest.raises(ValueError, match="timeout_s: nan"):
        venue.wait_until(list, timeout_s=float("nan"))


@pytest.mark.ci
def test_bots_on_python_binance_and_ccxt_pro_subscribe_and_react(tmp_path):
    require_packages("binance", "ccxt")
    with_ccxt = """
import asyncio, ccxt.pro
async def follow(exchange):
    await exchange.watch_trades("BTC/USDT")
    await exchange.create_order("BTC/USDT", "market", "buy", 0.01)
def test_it(venue):
    async def play():
        async with venue.ccxt("alice", ccxt.pro.binance) as exchange:
            bot = asyncio.gather(follow(exchange), exchange.watch_orders())
            await venue.wait_until(lambda: venue.streams() == {"btcusdt@trade", "alice@userData"}, timeout_s=60)
            venue.move_price("BTCUSDT", "60000")
            (fill,) = await venue.wait_until(lambda: venue.fills("alice"), timeout_s=60)
            assert (await bot)[1][0]["id"] == str(fill.order_id)
    asyncio.run(play())
"""
    # python-binance uses what websockets has deprecated.
    output = run_pytest(tmp_path, "-W", "ignore::DeprecationWarning", test_a=WITH_STREAMS.text, test_b=with_ccxt)
    assert "2 passed in" in output, output
