"""In a real browser, a trader learns what has become of each order, and one intention acts once.

The tests share a venue and a browser.  Each has an account and a tab of its own.
"""

import asyncio
import re
from contextlib import asynccontextmanager

import pytest
from futures_callers import Bot, futures_venue
from page_browser import chromium, click, flaws_at_both_widths, has, log_in, open_browser
from running_gateway import KEYS

from matchengine.gateways.web.server.keys import remove_key
from matchengine.v1.exchange_pb2 import PHASE_CONTINUOUS, PHASE_HALTED, PHASE_OPENING_AUCTION
from matchengine.venue.client.exchange import SELL
from missing import require_packages

pytestmark = [pytest.mark.ci, pytest.mark.timeout(600)]
PAIR, CONTRACT = "BTCUSDT", "BTCUSDT-PERP"
ANSWER = "#order-form [name=answer]"
NEW_ORDERS = re.compile(r"/api/v3/order\?")
ETHER = 'instruments.ETHUSDT = { base = "ETH", quote = "USDT", tick = "0.01", lot = "0.001" }'
#: Clicks where "Cancel" was, as soon as the list has moved.  Returns whether the click was let through.
CLICK_AFTER_MOVE = """() => new Promise((resolve) => {
  const { x, y, width, height } = document.querySelector("#orders [value=Cancel]").getBoundingClientRect();
  new MutationObserver((_, observer) => {
    observer.disconnect();
    const button = document.elementFromPoint(x + width / 2, y + height / 2);
    resolve(button.dispatchEvent(new MouseEvent("click", { bubbles: true, cancelable: true, detail: 1 })));
  }).observe(document.querySelector("#orders tbody"), { childList: true });
  window.isWatching = true;
})"""


@pytest.fixture(scope="module")
def venue():
    with futures_venue("assets.ETH.decimals = 8", ETHER) as venue:
        yield venue


@pytest.fixture(scope="module")
def admin(venue):
    return venue.client("alice")


@pytest.fixture(scope="module")
async def browser():
    require_packages("playwright")
    async with open_browser(chromium()) as opened:
        yield opened


@pytest.fixture(scope="module")
def names():
    return (f"bot{number}" for number in range(10, 26))


@pytest.fixture
def bot(venue, names):
    for symbol in (PAIR, CONTRACT):
        venue.move_price(symbol, "50000")
        venue.set_book(symbol, bids=[("49990", "10")], asks=[("50000", "10")])
    return Bot(venue, next(names))


@pytest.fixture
def trading(venue, browser, bot):
    """Opens the page of the test's account at a market."""
    open_tab, errors = browser

    @asynccontextmanager
    async def opened(symbol):
        page = await open_tab(f"{venue.url}/#{symbol}")
        try:
            async with page.expect_response(re.compile("/reports")):
                await log_in(page, bot.key.key, bot.key.secret)
            await has(page, "#orders", "No open orders")
            yield page
        finally:
            await page.close()
        assert errors == []

    return opened


async def fill_in(page, side, kind, time=None, **values):
    form = page.locator("#order-form")
    await form.get_by_label(side, exact=True).check()
    await form.locator("[name=type]").select_option(label=kind)
    if time:
        await form.locator("[name=timeInForce]").select_option(label=time)
    for name, value in values.items():
        await form.locator(f"[name={name}]").fill(value)


async def order(page, *terms, **values):
    await fill_in(page, *terms, **values)
    await page.click("#send")


async def amend(page, name, value):
    await page.locator("#orders button", has_text="Amend").click()
    await page.locator(f"dialog[open] [name={name}]").fill(value)
    await page.keyboard.press("Enter")


async def has_in_history(page, text):
    await page.get_by_role("radio", name="History").check()
    await has(page, "#history tr", text)


async def has_times(page, *times):
    await page.locator("[name=timeInForce]", has_text=re.compile(f"^{''.join(times)}$")).wait_for()


def bid(bot, price):
    terms = {"side": "BUY", "type": "LIMIT", "timeInForce": "GTC", "quantity": "0.001"}
    return bot("POST /api/v3/order", price=price, **terms)["orderId"]


def open_ids(bot):
    return [each["orderId"] for each in bot("GET /api/v3/openOrders")]


async def test_a_click_during_an_outage_is_said_to_be_unsent_and_the_first_order_is_executed_once(trading, venue, bot):
    async def lose_the_answer(route):
        await route.fetch()
        await route.abort()

    async with trading(PAIR) as page:
        await page.route(NEW_ORDERS, lambda route: route.abort())
        await order(page, "Buy", "Market", quantity="0.007")
        await has(page, ANSWER, re.compile("Buy BTCUSDT . No answer yet"))
        await order(page, "Sell", "Market")
        await has(page, "#notice", "Sell BTCUSDT: not sent")
        assert venue.fills(bot.name) == []

        await page.route(NEW_ORDERS, lose_the_answer)
        await has(page, "#notice", "buy 0.007 BTCUSDT, market: filled")
        async with page.expect_response(NEW_ORDERS):
            await page.unroute_all(behavior="wait")
        await has(page, ANSWER, "buy 0.007 BTCUSDT, market: filled 0.007 of 0.007 at 50,000.")
        assert len(venue.fills(bot.name)) == 1


async def test_an_amendment_that_ends_its_order_says_why(trading, venue, bot):
    async with trading(CONTRACT) as page:
        await order(page, "Buy", "Limit", "Post-only", quantity="0.1", price="49995")
        await has(page, "#orders tr", "BuyPost-only49,995.0")
        await amend(page, "price", "49996")
        await has(page, "#notice", "buy 0.100 BTCUSDT-PERP, post-only at 49,996.0: amended, open")
        await amend(page, "price", "50010")
        for place in ("#notice", ANSWER):
            await has(page, place, "cancelled, because it was post-only and would have traded at once.")
        assert "amended" not in await page.text_content("#notice")

        await has(page, "#orders", "No open orders")
        await order(page, "Buy", "Limit", "Till cancelled", quantity="0.1", price="49995")
        await has(page, ANSWER, "limit at 49,995.0: open")
        venue.fill(bot("GET openOrders")[0]["orderId"], "0.06")
        await has(page, ANSWER, "filled 0.060 of 0.100 at 49,995; the rest is open.")
        await amend(page, "quantity", "0.05")
        await has(page, "#notice", "the rest is cancelled, because the new quantity was no more than what had been")
        await has_in_history(page, "Cancelledit was post-only")


async def test_each_end_of_a_conditional_order_has_a_notice_and_a_row(trading, venue, bot):
    async with trading(CONTRACT) as page:
        await order(page, "Buy", "Stop", quantity="5.5", stopPrice="50100")
        await has(page, ANSWER, "buy 5.500 BTCUSDT-PERP, stop: waits for 50,100.0.")
        venue.move_price(CONTRACT, "50200")
        for place in ("#notice", ANSWER):
            await has(page, place, "stop: triggered, refused, because the account lacked the margin.")
        await has_in_history(page, "Refusedthe account lacked the margin")

        bot.stop("BUY", "50300")
        venue.move_price(CONTRACT, "50400")
        await has(page, "#notice", "buy 0.100 BTCUSDT-PERP, market: triggered, filled 0.100 of 0.100 at 50,3")
        bot.stop("SELL", "49000", quantity=None, closePosition="true", timeInForce="GTE_GTC")
        await click(page, "Close long BTCUSDT")
        await has(page, "#notice", "the whole position in BTCUSDT-PERP, stop: expired, because the position was closed")

        await page.reload()
        for end in ("Refusedthe account lacked the margin", "Triggered", "Expiredthe position was closed"):
            await has_in_history(page, end)
        assert await flaws_at_both_widths(page) == []


async def test_the_answer_of_the_form_follows_its_order(trading, venue):
    async with trading(PAIR) as page:
        await order(page, "Buy", "Stop", quantity="0.002", stopPrice="50100")
        await has(page, ANSWER, "buy 0.002 BTCUSDT, stop: waits for 50,100.00.")
        venue.move_price(PAIR, "50200")
        await has(page, ANSWER, "stop: triggered, filled 0.002 of 0.002 at 50,1")
        await order(page, "Buy", "Limit", quantity="0.001", price="49000")
        await has(page, ANSWER, "open, nothing filled yet")
        await page.locator("#orders tr", has_text="49,000").get_by_text("Cancel").click()
        await has(page, ANSWER, "buy 0.001 BTCUSDT, limit at 49,000.00: cancelled.")
        await order(page, "Buy", "Limit", quantity="5", price="49000.5")
        await has(page, ANSWER, re.compile(r"Buy BTCUSDT . Not placed: .* 245,002\.50 USDT"))


async def test_a_stop_on_the_wrong_side_names_the_mark_and_the_right_type(trading, bot):
    bot.market("BUY")
    async with trading(CONTRACT) as page:
        await order(page, "Sell", "Stop", quantity="0.1", stopPrice="53000")
        await has(page, ANSWER, re.compile(r"the mark price \(at 50,000[.0]*\) has already reached the price 53000"))
        await has(page, ANSWER, "A sell above that price is a take-profit")


async def test_a_double_click_and_a_held_key_act_once(trading, venue, bot):
    async with trading(PAIR) as page:
        await fill_in(page, "Buy", "Market", quantity="0.001")
        await page.click("#send")
        await has(page, ANSWER, "filled")
        await page.mouse.down(click_count=2)
        await page.mouse.up(click_count=2)
        await has(page, "#notice", "A double click counts as one click.")

        await page.locator("#order-form [name=quantity]").fill("0.002")
        await page.keyboard.down("Enter")
        await has(page, ANSWER, "filled 0.002")
        await page.keyboard.down("Enter")
        await page.keyboard.up("Enter")
        assert "filled 0.002" in await page.text_content(ANSWER)

        older, newer = bid(bot, "49000"), bid(bot, "49001")
        await has(page, "#orders tr", "49,001")
        await click(page, "Dismiss")
        await click(page, f"Cancel order {newer}")
        await page.locator("#orders tr", has_text="49,001").wait_for(state="detached")
        await page.mouse.down(click_count=2)
        await page.mouse.up(click_count=2)
        await has(page, "#notice", "A double click counts as one click.")
        assert open_ids(bot) == [older]
        assert len(venue.fills(bot.name)) == 2


async def test_a_row_that_moves_under_the_pointer_is_not_cancelled(trading, bot):
    async with trading(PAIR) as page:
        ids = [bid(bot, "49000")]
        await page.locator("#orders [value=Cancel]").hover()
        await page.mouse.down()
        ids.append(bid(bot, "49001"))
        await has(page, "#orders tr", "49,001")
        await page.mouse.up()
        await has(page, "#notice", "Not sent: the list moved")
        await click(page, "Dismiss")

        # Only a script is sure to click sooner than a person could see the move, however busy the machine is.
        await page.locator("#orders [value=Cancel]").first.hover()
        clicking = asyncio.create_task(page.evaluate(CLICK_AFTER_MOVE))
        await page.wait_for_function("window.isWatching")
        ids.append(bid(bot, "49002"))
        assert await clicking is False
        await has(page, "#notice", "Not sent: the list moved")
        assert open_ids(bot) == ids
        await click(page, f"Cancel order {ids.pop()}")
        await has(page, "#notice", "49,002.00: cancelled.")


async def test_the_keys_work_in_the_list_of_markets(trading):
    async with trading(PAIR) as page:
        for key in ("Escape", "m", "ArrowDown", "b"):
            await page.keyboard.press(key)
        assert await page.text_content("#send") == "Buy ETHUSDT"
        assert await page.evaluate("document.activeElement.name") == "quantity"


async def test_a_market_that_is_not_listed_is_named(venue, browser):
    page = await browser[0](f"{venue.url}/#SOLUSDT")
    await has(page, "#notice", "SOLUSDT is not listed, so the page shows BTCUSDT.")
    await page.locator("#symbol").select_option("ETHUSDT")
    assert await page.text_content("#notice-text") == ""
    await page.evaluate("location.hash = 'XRPUSDT'")
    await has(page, "#notice", "XRPUSDT is not listed, so the page shows ETHUSDT.")
    await page.close()


async def test_a_halt_a_block_and_a_revoked_key_reach_the_open_page(trading, venue, admin, bot):
    async with trading(PAIR) as page:
        bid(bot, "49000")
        admin.set_rules(PAIR, phase=PHASE_HALTED, cancel_orders=True)
        await has(page, "#phase", "Halted")
        await has(page, "#notice", "limit at 49,000.00: cancelled, because all your orders were cancelled")
        venue.resume(PAIR)

        await page.locator("#symbol").select_option(CONTRACT)
        # Nothing may depend on the slow reading of the lists.
        await has(page, "#orders", "No open orders")
        await page.route(re.compile("/api/v3/account|Orders"), lambda _route: None)
        bid(bot, "49001")
        admin.set_limits(bot.key.account, blocked=True)
        await has(page, "#notice", "BTCUSDT, limit at 49,001.00: cancelled, because the account was blocked.")
        await has(page, "#blocked", "This account is blocked")
        admin.set_limits(bot.key.account, blocked=False)
        await page.locator("#blocked").wait_for(state="hidden")

        remove_key(venue.directory / KEYS, bot.key.key)
        await has(page, "#key-form", "Logged out")


async def test_an_end_while_the_page_was_cut_off_is_told_afterwards(venue, browser, bot):
    is_connected = asyncio.Event()
    is_connected.set()
    sockets = []

    async def connect(socket):
        await is_connected.wait()
        sockets.append(socket)
        socket.connect_to_server()

    page = await browser[0]("about:blank")
    await page.route_web_socket(re.compile("ws-api"), connect)
    await page.goto(venue.url)
    async with page.expect_response(re.compile("/reports")):
        await log_in(page, bot.key.key, bot.key.secret)
    await order(page, "Buy", "Limit", quantity="0.001", price="49995")
    await has(page, "#orders tr", "49,995")
    is_connected.clear()
    await sockets[-1].close()
    venue.fill(*open_ids(bot))
    is_connected.set()
    for place in ("#notice", ANSWER):
        await has(page, place, "filled 0.001 of 0.001 at 49,995.")
    await page.close()


async def test_the_form_offers_what_an_auction_accepts(trading, venue, admin):
    resting = ("Till cancelled", "Day", "Till a date")
    async with trading(PAIR) as page:
        await has_times(page, *resting, "Immediate", "Fill or kill")
        admin.set_rules(PAIR, phase=PHASE_OPENING_AUCTION)
        await has_times(page, *resting, "At the open")
        await order(page, "Buy", "Market", quantity="0.002")
        await has(page, ANSWER, "buy 0.002 BTCUSDT, market (day): waits for the auction.")
        admin.deposit(1, "BTC", "1")
        admin.new_order(PAIR, SELL, "0.001", "49980", cl_ord_id="crossing")
        await has(page, "#spread", "crossed by 10.00")
        await order(page, "Buy", "Limit", "At the open", quantity="0.001", price="49000")
        await has(page, "#orders tr", "Limit, at the open")
        admin.set_rules(PAIR, phase=PHASE_CONTINUOUS)
        await has(page, "#notice", "market (day): filled 0.002 of 0.002 at 50,000.")
        await has(page, ANSWER, "because the auction did not fill it.")

        admin.set_calendar("evening", phases=["00:00 continuous", "23:58 closing-auction", "23:59 closed"])
        admin.assign_calendar("evening", ["ETHUSDT"])
        await page.locator("#symbol").select_option("ETHUSDT")
        await page.locator("option", has_text="At the close").wait_for(state="attached")


async def test_the_keyboard_stays_in_a_list_whose_row_has_gone(trading, venue, bot):
    async with trading(PAIR) as page:
        bid(bot, "49000")
        newer = bid(bot, "49001")
        await has(page, "#orders tr", "49,001")
        await has(page, "#orders tr", "49,000")
        await page.get_by_role("button", name=f"Cancel order {newer}").press("Enter")
        await page.locator("#orders tr", has_text="49,001").wait_for(state="detached")
        await page.keyboard.press("Tab")
        assert "49,000" in await page.evaluate("document.activeElement.closest('#orders tr')?.textContent ?? ''")
