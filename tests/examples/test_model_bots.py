"""Every bot that the manual shows as right survives every fault of the fixture."""

from contextlib import suppress
from decimal import Decimal
from functools import partial
from importlib import import_module
from itertools import product

import pytest
from tests.bot_testing.user_project import run_pytest
from tests.docs.page_blocks import ROOT, blocks_of

from loopback_programs import run_on_loopback
from matchengine import BUY, SELL
from matchengine.bot_testing.embedded.faults.kinds import PROXY_FAULTS, RACES, proxy_fault
from missing import require_packages

LOT = Decimal("0.00001")
#: Shorter than usual, to save time.
SECONDS = {"slow-answers": 0.1, "rate-limit": 1}


def all_faults():
    """The arguments of ``inject``, by a name for each fault with and without an error."""
    faults = {}
    # A race changes the fills, which these tests know in advance.
    kinds = [kind for kind in PROXY_FAULTS if kind not in RACES]
    for kind, has_error in product(kinds, (False, True)):
        with suppress(ValueError):
            proxy_fault(kind, has_error=has_error)
            name = f"{kind}-503" if has_error else str(kind)
            faults[name] = {"fault": str(kind), "seconds": SECONDS.get(kind), "error": has_error}
    return faults


FAULTS = all_faults()


def programs_with(word, page):
    return [block for block in blocks_of(ROOT / page) if block.language == "python" and word in block.text]


def mended(number):
    beginning, *mistakes = programs_with("", "docs/guides/mistakes.md")
    names = {}
    exec(beginning.text + mistakes[number - 1].text, names)
    return names["mended"]


def fills(venue):
    return [(fill.side, fill.quantity) for fill in venue.fills("alice")]


def stops(venue):
    return [(order.stop_price, order.remaining) for order in venue.open_orders("alice") if order.stop_price]


def market_entry(venue, exchange, inject):
    bot = import_module("stop_bot").StopBot(exchange)
    venue.set_book("BTCUSDT", bids=[("59990", "2")], asks=[("60000", "2")])
    inject()
    bot.enter()
    assert fills(venue) == [(BUY, Decimal("0.5"))]
    assert stops(venue) == [(58800, Decimal("0.4995"))]
    assert len(venue.open_orders("alice")) == 1


def stale_entry(venue, exchange, inject):
    """The fault meets the query, the cancel or the stop."""
    bot = import_module("stop_bot").StopBot(exchange)
    bot.enter(limit=59000)
    venue.fill(bot.entry["id"], "0.2")
    venue.advance(hours=1)
    inject()
    bot.check()
    assert stops(venue) == [(57820, Decimal("0.1998"))]
    # During clock-offset, the exchange reports this machine's time, by which the entry is not old yet.
    venue.recover()
    bot.check()
    assert fills(venue) == [(BUY, Decimal("0.2"))]
    assert [order.side for order in venue.open_orders("alice")] == [SELL]


def round_trip(venue, exchange, inject):
    inject()
    mended(1)(exchange)
    assert [side for side, _ in fills(venue)] == [BUY, SELL]
    assert venue.balances("alice")["BTC"].total <= LOT
    assert venue.open_orders("alice") == []


def one_purchase(venue, exchange, inject):
    inject()
    order = mended(2)(exchange)
    assert [(fill.order_id, fill.quantity) for fill in venue.fills("alice")] == [(int(order["id"]), Decimal("0.01"))]
    assert venue.open_orders("alice") == []


def known_purchase(venue, exchange, inject):
    inject()
    believed = mended(3)(exchange)
    assert fills(venue) == [(BUY, Decimal(str(believed)))]
    assert venue.open_orders("alice") == []


def tiny_fill(venue, exchange, inject):
    entry = import_module("retries").place(exchange, "BTC/USDT", "limit", "buy", 0.01, 59_000)
    venue.fill(entry["id"], "0.00005")
    inject()
    mended(4)(exchange, entry)
    assert [side for side, _ in fills(venue)] == [BUY, BUY, SELL]
    assert venue.balances("alice")["BTC"].total < LOT
    assert venue.open_orders("alice") == []


def poll(venue, exchange, inject):
    bid = import_module("retries").place(exchange, "BTC/USDT", "limit", "buy", 0.01, 59_000)
    inject()
    assert [order["id"] for order in mended(5)(exchange)] == [bid["id"]]


BOTS = (market_entry, stale_entry, round_trip, one_purchase, known_purchase, tiny_fill, poll)
#: Between them, these take every branch of retries.py that a young venue needs.
IN_CI = {
    (market_entry, "unknown-order-503"),
    (market_entry, "rate-limit"),
    (stale_entry, "lost-cancel"),
    (stale_entry, "lost-request"),
    (round_trip, "clock-offset"),
}


def in_its_tier(bot, fault):
    return pytest.param(bot, fault, marks=pytest.mark.ci if (bot, fault) in IN_CI else pytest.mark.nightly)


@pytest.mark.parametrize(("bot", "fault"), [in_its_tier(*case) for case in product(BOTS, FAULTS)])
def test_a_bot_ends_with_the_right_position_and_orders(binance, monkeypatch, bot, fault):
    require_packages("ccxt")
    monkeypatch.syspath_prepend(ROOT / "examples")
    binance.move_price("BTCUSDT", "60000")
    exchange = binance.ccxt("alice")
    if fault.startswith("lost-request"):
        # The bot waits for the end of the window.
        exchange.options["recvWindow"] = 1000
    bot(binance, exchange, partial(binance.inject, **FAULTS[fault]))


CANDLE_TEST = """
import pytest
from binance import ReconnectingWebsocket
ReconnectingWebsocket.TIMEOUT = 0.2
@pytest.mark.parametrize("fault", FAULTS.values(), ids=FAULTS)
def test_fault(binance, fault):
    closes = {}
    async def has_caught_up(minutes):
        binance.advance(minutes=1)
        with suppress(TimeoutError):
            return await binance.wait_until(lambda: len(closes) == minutes, timeout_s=0.5)
    async def play():
        client = binance.python_binance("alice", AsyncClient)
        bot = asyncio.create_task(collect_candles(client, closes))
        await binance.wait_until(binance.streams, timeout_s=60)
        binance.move_price("BTCUSDT", "60000")
        binance.advance(minutes=1)
        await binance.wait_until(lambda: closes, timeout_s=60)
        binance.inject(**fault)
        minutes = 2
        while not await has_caught_up(minutes):
            minutes += 1
            assert minutes < 200
        assert not bot.done()
        bot.cancel()
        await client.close_connection()
    asyncio.run(play())
"""


@pytest.mark.nightly
def test_the_bot_with_a_stream_misses_no_candle(tmp_path):
    require_packages("binance")
    (block,) = programs_with("collect_candles", "docs/guides/test-venue.md")
    test = f"{block.changed({'timeout(30)': 'timeout(5)'}).text}\nFAULTS = {FAULTS}\n{CANDLE_TEST}"
    # python-binance uses what websockets has deprecated.
    output = run_pytest(tmp_path, "-W", "ignore", "-k", "test_fault", test_it=test)
    assert f"{len(FAULTS)} passed" in output, output


SCRIPTS = {
    "ccxt": ("redirect_ccxt(", "docs/guides/connect-a-bot.md"),
    "python-binance": ("redirect_python_binance(", "docs/guides/connect-a-bot.md"),
    "sdk": ("redirect_binance_sdk(", "docs/guides/connect-a-bot.md"),
}


@pytest.mark.nightly
@pytest.mark.parametrize("fault", FAULTS)
@pytest.mark.parametrize("script", SCRIPTS)
def test_a_first_order_is_reported_truly_or_stops_its_script_and_is_never_doubled(binance, tmp_path, script, fault):
    require_packages("ccxt", "binance", "binance_sdk_spot")
    (block,) = programs_with(*SCRIPTS[script])
    key = binance.keys["alice"]
    program = block.changed({"http://127.0.0.1:8080": binance.url}).text
    program = program.replace("API_KEY", key.key).replace("SECRET", key.secret)
    binance.move_price("BTCUSDT", "60000")
    binance.inject(**FAULTS[fault])

    done = run_on_loopback(program, tmp_path)
    if done.returncode == 0:
        assert fills(binance) == [(BUY, Decimal("0.01"))]
        assert "60000.01" in done.stdout
    else:
        assert binance.requests()[-1].status != 200, done.stderr
        assert len(fills(binance)) <= 1
