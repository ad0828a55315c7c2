"""The page's figures in a real browser: they equal a separate calculation, and fit their place."""

import asyncio
import re
from decimal import Decimal
from itertools import count

import pytest
from page_browser import DESK, FLAWS, chromium, click, has, log_in, open_browser, send

from matchengine import BUY, SELL
from matchengine.gateways.web.desk.names import editing_names
from matchengine.testing import Venue
from missing import require_packages

pytestmark = [pytest.mark.ci, pytest.mark.timeout(600)]

IDS = count(1)
SMALL_PHONE = {"width": 360, "height": 740}
PROJECTOR = {"width": 1280, "height": 720}
VENUE = """
extends = "binance_futures"
venue.ranking = "11-40"
assets.BTC.decimals = 8
instruments.BTCUSDT = { base = "BTC", quote = "USDT", tick = "0.01", lot = "0.00001", fee_mode = "received", maker_fee = 1000, taker_fee = 1000 }
instruments.PLENTY = { base = "BTC", quote = "USDT", tick = "0.01", lot = "0.00001" }
accounts.student = { number = 11, count = 30, funds = { USDT = "100000", BTC = "1" } }
accounts.whale = { number = 50, funds = { USDT = "900000000000", BTC = "9000000" } }
accounts.magnate = { number = 52, funds = { USDT = "9000000" } }
accounts.hedger = { number = 51, futures = "10000", key = true, hedge_mode = true }
"""  # noqa: E501
#: As long as the names of a real class can be.
NAMES = [f"{first} {last}" for first in ("Maximilian", "Alexandra-Maria", "Mohammed Abdullah") for last in (
    "Schwarzenberger", "Papadopoulou", "Fernández García", "Wiśniewska", "Müller-Lüdenscheidt", "Venkataraman",
    "van der Westhuizen", "Nguyen", "O'Sullivan", "Li",
)]  # fmt: skip
#: The texts that reach beyond their own element, or beyond the window.
CUT = """(selector) => [...document.querySelectorAll(selector)].filter((each) => {
  const { right, bottom } = each.getBoundingClientRect();
  const isClipped = each.scrollWidth > each.clientWidth + 1 || each.scrollHeight > each.clientHeight + 4;
  return isClipped || right > innerWidth || (innerWidth > innerHeight && bottom > innerHeight);
}).map((each) => each.textContent)"""


@pytest.fixture(scope="module")
def venue():
    with Venue(VENUE) as venue:
        yield venue


@pytest.fixture(scope="module")
async def browser():
    require_packages("playwright")
    async with open_browser(chromium()) as opened:
        yield opened


@pytest.fixture
async def visit(venue, browser):
    """A function that opens a tab, with the key of an account or an operator if it gets a name."""
    open_tab, errors = browser
    pages = []

    async def open_as(path, name=None):
        pages.append(page := await open_tab(f"{venue.url.rstrip('/')}/{path}"))
        if name:
            await log_in(page, venue.keys[name].key, venue.keys[name].secret)
        return page

    yield open_as
    for page in pages:
        await page.close()
    assert errors == []


def number(text):
    return Decimal(re.search(r"[-+]?[\d,.]+", text)[0].replace(",", ""))


def trade(venue, symbol, taker, side, quantity, price):
    venue.client("whale").new_order(symbol, SELL if side == BUY else BUY, quantity, price, cl_ord_id=next(IDS))
    assert venue.client(taker).new_order(symbol, side, quantity, price, cl_ord_id=next(IDS))[-1].last_qty


async def cells(page, table, row=0):
    found = await page.locator(f"#{table} tbody tr").nth(row).locator("td").all()
    return {await cell.get_attribute("data-heading"): " ".join((await cell.inner_text()).split()) for cell in found}


async def flaws_on_a_desk_and_a_phone(page):
    found = []
    for size in SMALL_PHONE, DESK:
        await page.set_viewport_size(size)
        found += await page.evaluate(FLAWS)
    return found


async def test_a_spot_position_is_what_the_balance_has_gained_and_shows_its_fees(venue, visit):
    trade(venue, "BTCUSDT", "alice", BUY, "0.5", "60000")
    trade(venue, "BTCUSDT", "alice", SELL, "0.2", "61000")
    page = await visit("#BTCUSDT", "alice")
    await has(page, "#positions", "61,000")
    profit = Decimal("0.2") * 61_000 - Decimal("0.5") * 60_000 - Decimal("12.2") + Decimal("0.2995") * 61_000
    assert await cells(page, "positions") == {
        "Market": "BTCUSDT",
        "Bought": "0.50000 at 60,000",
        "Sold": "0.20000 at 61,000",
        "Fees": "0.0005 BTC 12.20 USDT",
        "Position": "0.29950 last 61,000.00",
        "Profit": f"{profit:+.2f} USDT",
    }
    assert venue.balances("alice")["BTC"].free == Decimal("0.2995")
    assert await flaws_on_a_desk_and_a_phone(page) == []


async def test_a_projector_shows_thirty_whole_names_and_unused_seats_last(venue, visit):
    with editing_names(venue.directory / "web-keys.json") as names:
        for account, name in enumerate(NAMES, 11):
            names.put(account, name)
    for account in range(14, 41):
        trade(venue, "BTCUSDT", account, BUY, "1", str(60_000 + 1000 * (account - 27)))
    page = await visit("page/ranking.html")
    await page.set_viewport_size(PROJECTOR)
    await page.locator("#ranking li").nth(29).wait_for()
    assert await page.locator("#ranking .name").all_text_contents() == NAMES[3:] + NAMES[:3]
    assert await page.locator("#ranking .rank").all_text_contents() == [*map(str, range(1, 28)), *3 * "\N{EN DASH}"]
    *profits, _, _, last = await page.locator("#ranking .profit").all_text_contents()
    mark = number((await page.locator("#about").text_content()).partition("BTCUSDT at")[2])
    assert [*map(number, profits)] == [Decimal("0.999") * mark - price for price in range(47_000, 74_000, 1000)]
    assert last == "no trades"
    for size in PROJECTOR, SMALL_PHONE:
        await page.set_viewport_size(size)
        assert await page.evaluate(CUT, "#ranking span") == []


async def test_the_line_above_the_candles_has_room_for_all_its_figures(venue, visit):
    trade(venue, "PLENTY", "magnate", BUY, "12.34567", "104321.98")
    page = await visit("#PLENTY")
    await has(page, "#candle", re.compile(r"close 104,321.98 +volume 12.3"))
    for size in DESK, SMALL_PHONE:
        await page.set_viewport_size(size)
        assert await page.evaluate(CUT, "#candle, #candle span") == []


async def test_the_operators_trades_turn_grey_during_a_slow_read(venue, visit):
    trade(venue, "PLENTY", "bob", BUY, "0.00777", "104321.98")
    page = await visit("", "admin")
    await page.get_by_label("Market of the trades").select_option("PLENTY")
    await has(page, "#all-trades", "0.00777")
    held = asyncio.Queue()
    await page.route("**/operator/trades?*", held.put_nowait)
    await page.locator("#busts-panel[data-old]").wait_for()
    assert "0.00777" in await page.locator("#all-trades").text_content()
    await (await held.get()).continue_()
    await page.unroute("**/operator/trades?*")
    await page.locator("#busts-panel:not([data-old])").wait_for()
    await page.get_by_label("Account of the trades").fill("x")
    await has(page, "#all-trades", "Not read: ")
    assert await page.locator("#connection").text_content() == ""


async def test_the_trades_of_a_contract_stay_while_they_are_read_again(venue, visit):
    venue.move_price("ETHUSDT-PERP", "3000")
    page = await visit("#ETHUSDT-PERP")
    await has(page, "#trades", "3,000.00")
    held = asyncio.Queue()
    await page.route("**/aggTrades?*", held.put_nowait)
    await click(page, "5m")
    reading = await held.get()
    venue.move_price("ETHUSDT-PERP", "3001")
    await has(page, "#high", "3,001")
    await has(page, "#mark", "3,001")
    assert "3,000.00" in await page.locator("#trades").text_content()
    await reading.continue_()
    await has(page, "#trades", re.compile("^3,001.00.*3,000.00"))


async def order(page, side, kind, *, reduces=False, **values):
    form = page.locator("#order-form")
    await form.get_by_label(side, exact=True).check()
    await form.locator("[name=type]").select_option(label=kind)
    await form.locator("[name=reduceOnly]").set_checked(reduces)
    for name, value in values.items():
        await form.locator(f"[name={name}]").fill(value)


async def test_hedged_positions_are_told_apart_and_their_funding_adds_up(venue, visit):
    venue.move_price("BTCUSDT-PERP", "60000")
    page = await visit("#BTCUSDT-PERP", "hedger")
    for side, quantity, effect in ("Buy", "1.5", "adds to long"), ("Sell", "0.4", "adds to short"):
        await order(page, side, "Market", quantity=quantity)
        await has(page, "#understood", f"{quantity} BTC ({effect})")
        await page.locator("#send").click()
        await has(page, "#contract-positions", f"{quantity}00")
    await page.get_by_role(
        "img", name=re.compile(r"Long entry 60,000.1; Short entry 59,999.9; Liquidation [^;]*$")
    ).wait_for()

    # Only a fall liquidates the account, so only the stop of the long position can come too late.
    stops = ("Sell", True, "40000", True), ("Buy", True, "70000", False), ("Sell", False, "40000", False)
    for side, reduces, price, is_late in stops:
        await order(page, side, "Stop", reduces=reduces, quantity="0.1", stopPrice=price)
        assert bool(await page.locator("#stop-warning").text_content()) == is_late
    await page.keyboard.press("Enter")
    await has(page, "#stops", "mark 40,000.0Market0.100adds to short")

    venue.set_funding_rate("BTCUSDT-PERP", "-0.000123")
    venue.move_price("BTCUSDT-PERP", "60123.4")
    await has(page, "#market-bar", "Funding: shorts pay-0.0123 %")
    venue.advance(hours=8)
    funding = Decimal("1.1") * Decimal("60123.4") * Decimal("0.000123")
    fees = (Decimal("1.5") * Decimal("60000.1") + Decimal("0.4") * Decimal("59999.9")) * Decimal("0.0005")
    await has(page, "#wallet-funding", f"+{funding:.8f}")
    parts = await page.locator("#wallet-parts dd:visible").all_text_contents()
    assert [*map(number, parts)] == [10_000, 0, -fees, funding]
    assert number(await page.locator("#wallet-balance").text_content()) == 10_000 - fees + funding
    assert await flaws_on_a_desk_and_a_phone(page) == []

    await page.get_by_role("button", name="Close short BTCUSDT").press("Enter")
    await page.locator("#contract-positions tbody tr").nth(1).wait_for(state="detached")
    assert [(each.position_side, each.quantity) for each in venue.positions("hedger")] == [("LONG", Decimal("1.5"))]


async def test_isolated_margin_adds_up_after_a_bot_has_chosen_hedge_mode(venue, visit):
    venue.move_price("ETHUSDT-PERP", "2000")
    page = await visit("#ETHUSDT-PERP", "bob")
    await send(page, "Cross margin · 20\N{MULTIPLICATION SIGN}", "Change", marginType="ISOLATED")
    await has(page, "#open-margin", "Isolated")
    venue.client("bob").set_position_mode(hedge_mode=True)
    await order(page, "Buy", "Market", quantity="10")
    await has(page, "#understood", "adds to long")
    await page.locator("#send").click()
    margin = 10 * Decimal("2000.01") * (Decimal(1) / 20 - Decimal("0.0005")) + 10 * Decimal("0.01")
    await has(page, "#contract-positions", f"{margin:.2f}")
    await has(page, "#wallet-margin", f"{margin:.2f}")
    await has(page, "#available", f"{10_000 - 10 * Decimal('2000.01') * Decimal('0.0005') - margin:,.2f}")
