"""The page in a real browser, for a trader, an operator and an audience, on a desk and on a phone.

It is one test, since a browser and a cluster are dear.  Each step begins with what those before it have left.
The steps after the first trade run only at night.
"""

import asyncio
import re
from pathlib import Path

import pytest
from page_browser import (
    DESK,
    HAS_COLOUR,
    PHONE,
    Relay,
    chromium,
    click,
    flaws_at_both_widths,
    has,
    log_in,
    open_browser,
    send,
)
from running_gateway import KEYS, running_market

from matchengine.gateways.web.server.keys import issue_key, remove_key
from matchengine.venue.client.exchange import BUY, SELL, ExchangeClient
from missing import require_packages
from tiers import nightly

#: Markup, and the separator in the names of streams.
SYMBOL = "<i>A@B"
NAME = "<i>Zoë 李明"
RUNS_INLINE_SCRIPTS = """() => {
  document.head.append(Object.assign(document.createElement("script"), { textContent: "window.hasRun = true" }));
  return "hasRun" in window;
}"""

#: The choices that are wider than their closed menu.
CUT_OFF = """(menu) => [...menu.options].map((option) => option.text).filter((text) => {
  const probe = menu.cloneNode();
  probe.append(new Option(text));
  probe.style.width = "max-content";
  menu.after(probe);
  const needed = probe.offsetWidth;
  probe.remove();
  return needed > menu.offsetWidth;
})"""


async def place(page, quantity, price):
    """Buy, with the keyboard alone."""
    for key in ("Escape", "b"):
        await page.keyboard.press(key)
    await page.keyboard.insert_text(quantity)
    await page.keyboard.press("Tab")
    await page.keyboard.insert_text(price)
    await page.keyboard.press("Enter")
    await has(page, "#order-form output", re.compile("^Order|Not placed"))


async def open_a_market(operator, relay):
    """Returns the key and the secret of account 7, which has 1,000 USDT."""
    for asset in ("BTC", "USDT"):
        await send(operator, "Add an asset", "Add", asset=asset)
        await has(operator, "#notice", f"{asset} has 8 decimals")
    terms = {"base": "BTC", "quote": "USDT", "lot": "0.00001", "takerFee": "1000", "feeAccount": "9"}
    await send(operator, "List a market", "List", symbol=SYMBOL, **terms)
    await has(operator, "#markets tr", f"{SYMBOL}BTC / USDTTrading0.010.00001")

    await send(operator, "Fund an account", "Deposit", account="7", asset="USDT", amount="many")
    await has(operator, "dialog[open]", "Not done: amount")
    await operator.locator("dialog[open] [name=amount]").fill("1000")
    await has(operator, "#nodes tr", "leader")  # with the nodes, the page hears that it may repeat requests
    await has(operator, "#nodes tr", "MiB")
    relay.lose_an_answer()
    await operator.keyboard.press("Enter")
    await click(operator, "Deposit anyway")
    await has(operator, "#notice", "nothing moves: deposited 1000 USDT in account 7")
    assert relay.has_seen_one_request_repeated()
    await has(operator, "#accounts tr", "1,000.00 USDT")

    await send(operator, "New key account 7", "Make the key", name="alice")
    await has(operator, "#secret", "Account 7 alice")
    key, secret = await operator.locator("#secret label output").all_text_contents()
    await click(operator, "I have copied them")
    await operator.wait_for_function("secret => !document.body.innerHTML.includes(secret)", arg=secret)
    return key, secret


async def open_and_redeem_a_question(operator, client):
    await send(operator, "Add an asset", "Add", asset="RAIN")
    await has(operator, "#notice", "RAIN has 8 decimals")
    terms = {"base": "RAIN", "quote": "USDT", "closesAt": "2040-06-15T18:00"}
    await send(operator, "List a market", "List", symbol="RAIN", **terms)
    await has(operator, "#markets tr", re.compile("RAIN / USDT.*2040"))
    await client.deposit(20, "RAIN", "4")
    await client.deposit(21, "USDT", "2")
    await send(operator, "Redeem an asset", "Redeem", asset="RAIN", price="0.50", currency="USDT", payer="21")
    await has(operator, "#notice", "account 21 has paid 2.00000000 USDT to 1 holder")


async def buy_on_a_phone(trader):
    await has(trader, "#who", "alice")
    await has(trader, "#nodes tr", "leader")
    await has(trader, "#available", "1,000.00 USDT")
    button = await trader.locator("#send").bounding_box()
    assert await trader.evaluate("scrollY") + button["y"] + button["height"] < PHONE["height"]
    for size in (DESK | {"width": 1440}, PHONE):
        await trader.set_viewport_size(size)
        assert await trader.get_by_label("Time in force").evaluate(CUT_OFF) == [], size
    await place(trader, "0.00012", "60000.005")
    await has(trader, "#order-form", "Not placed: price 60000.005 is not a multiple of the tick 0.01.")
    await place(trader, ",00012", "60,000")
    await has(trader, "#order-form output", "Not placed: price 60,000 can mean 60000 or 60; type the one")
    await trader.locator("#asks tr", has_text="60,000.01").click()
    await has(trader, "#understood", "0.00012 BTC at 60000.01")
    await click(trader, "100 %")
    await has(trader, "#understood", "0.01665 BTC")
    await trader.locator("#order-form [name=quantity]").fill("0,00012")
    await has(trader, "#value", "7.2000012 USDT")
    await trader.click("#send")
    await has(trader, "#order-form", "filled 0.00012 of 0.00012 at 60,000.01.")
    await has(trader, "#balances tr", "USDT992.7927988")
    await has(trader, "#positions tr", "at 60,000.01–0.0072 USDT0.00012last 60,000.01-0.0072 USDT")  # noqa: RUF001
    await trader.get_by_role("radio", name="Fills").check()
    await has(trader, "#fills tr", "60,000.010.000120.0072 USDT")
    assert await flaws_at_both_widths(trader) == []


async def manage_orders(trader):
    await trader.get_by_role("radio", name="Open orders").check()
    await trader.get_by_label("Time in force").select_option("DAY")
    for price in ("59000", "58000"):
        await place(trader, "0.001", price)
        await has(trader, "#orders tr", f"BuyLimit, day{price[:2]},000.000.00100")
    await has(trader, "#bids tr.mine", "59,000.00")
    newer, older = await trader.locator("#orders td:first-child").all_text_contents()
    await send(trader, f"Amend order {newer}", "Amend", price="57500.5", quantity="0.002")
    await has(trader, "#orders tr", "57,500.500.00200")
    assert await flaws_at_both_widths(trader) == []
    await click(trader, f"Cancel order {older}")
    await has(trader, "#notice", re.compile(f"Order {older}, buy .*: cancelled"))
    await click(trader, "Cancel all")
    await has(trader, "#orders", "No open orders")
    await trader.get_by_role("radio", name="History").check()
    await has(trader, "#history tr", "57,500.500.002000.00000Cancelled")
    assert await flaws_at_both_widths(trader) == []


async def halt_and_block(operator, trader):
    await click(operator, f"Halt {SYMBOL}")
    await has(trader, "#phase", "Halted")
    await place(trader, "0.001", "59000")
    await has(trader, "#order-form", "does not accept this order in the phase halted")
    await click(operator, f"Resume {SYMBOL}")
    await has(trader, "#phase", "Trading")
    await send(operator, "Block account 7", "Block")
    await has(operator, "#accounts tr", "aliceBlocked")
    await place(trader, "0.001", "59000")
    await has(trader, "#blocked", "This account is blocked")
    await click(operator, "Unblock account 7")
    await has(operator, "#accounts tr", "aliceActive")
    await has(operator, "#actions tr", f"operator teacherhalt {SYMBOL}")
    assert await flaws_at_both_widths(operator) == []


async def see_the_ranking(page):
    await page.get_by_role("link", name="Ranking").click()
    await has(page, "#ranking li", "alice-0.0072")
    await has(page, "#ranking li:last-child", "Account 6no trades")
    await has(page, "#about", f"{SYMBOL} at 60,000.01")
    assert await flaws_at_both_widths(page) == []
    async with page.expect_download() as download:
        await page.get_by_role("link", name="Download CSV").click()
    assert ",alice,-0.0072" in await asyncio.to_thread(Path(await (await download.value).path()).read_text)
    await page.get_by_role("link", name="Market").click()


async def bust(operator, trader):
    await operator.get_by_label("Market of the trades").select_option(SYMBOL)
    await send(operator, "Rename account 7", "Rename", name=NAME)
    await click(operator, "Trades account 7")
    await operator.locator("#all-trades tr", has_text=f"60,000.010.00012{NAME} (7)8").get_by_role("button").click()
    assert await operator.locator("#all-trades tbody tr").count() == 1
    assert await flaws_at_both_widths(operator) == []
    await has(operator, "dialog[open]", f"{NAME} (7) bought 0.00012 at 60000.01 from account 8")
    await click(operator.locator("dialog[open]"), "Bust")
    await has(operator, "#all-trades tr", "busted")
    await has(trader, "#fills tr", "Buy, busted")
    await has(trader, "#balances tr", "USDT1,000.00")


async def see_the_market(page, client):
    await has(page, "#trades tr", "61,000.000.00001")
    await has(page, "#candle", "close 61,000 ")
    await page.get_by_role("img", name="no bids, 0.00099 offered up to 61000.00").wait_for()
    for theme in ("dark", "light"):
        await page.emulate_media(color_scheme=theme)
        await page.wait_for_function(HAS_COLOUR, arg=["depth", "sell"])
        await page.wait_for_function(HAS_COLOUR, arg=["chart", "buy"])
    await client.new_order("ACME", SELL, "0", "101.00", cl_ord_id="nothing")
    await has(page, "#rates tr", "QUANTITY_ZERO")


async def buy_once_while_the_gateway_is_killed(trader, relay, gateway):
    await trader.locator("#order-form").get_by_label("Type").select_option("MARKET")
    await trader.locator("#order-form [name=quantity]").fill("0.0003")
    await has(trader, "#value", "≈ 18.30 USDT")
    relay.lose_an_answer(gateway.kill)
    await trader.click("#send")
    await has(trader, "#order-form", "Asking again")
    await has(trader, "#connection", "Not live: the gateway does not answer")
    await has(trader, "#phase", "Phase unknown")
    gateway.start()
    await has(trader, "#order-form", "filled 0.00030 of 0.00030")
    assert relay.has_seen_one_request_repeated()
    await has(trader, "#asks tr", "61,000.000.00069")
    await has(trader, "#balances tr", "BTC0.00030.00")
    await trader.locator("#connection").wait_for(state="hidden")


@pytest.mark.ci
@pytest.mark.timeout(600)
@pytest.mark.parametrize(
    ("extent", "age"), [("the first trade", "young"), *nightly([("all steps", "young"), ("all steps", "aged")])]
)
async def test_a_trader_and_an_operator_use_the_page_on_a_desk_and_on_a_phone(tmp_path, extent, age):
    require_packages("playwright")
    path = chromium()
    async with (
        running_market(tmp_path, 1, ["--ranking", "6-8", "--ranking-asset", "USDT"], age == "aged") as (
            cluster,
            gateway,
        ),
        ExchangeClient(cluster.addresses, account=8) as seller,
        await asyncio.start_server((relay := Relay(gateway)).serve, "127.0.0.1", 0) as server,
        open_browser(path) as (open_tab, errors),
    ):
        address = f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}/"
        operator, teacher = await open_tab(address), issue_key(tmp_path / KEYS, operator="teacher")
        await log_in(operator, teacher.key, teacher.secret)
        key, secret = await open_a_market(operator, relay)
        await seller.deposit(8, "BTC", "1")
        await seller.deposit(8, "USDT", "100")
        await seller.new_order(SYMBOL, SELL, "0.00012", "60000.01", cl_ord_id=1)
        await seller.new_order(SYMBOL, SELL, "0.001", "61000", cl_ord_id=2)

        trader = await open_tab(f"{address}#{SYMBOL}")
        await trader.set_viewport_size(PHONE)
        await log_in(trader, key, secret)
        await buy_on_a_phone(trader)
        if extent == "the first trade":
            await open_and_redeem_a_question(operator, seller)
        else:
            await seller.market_order(SYMBOL, BUY, "0.00001", cl_ord_id=3)
            await operator.set_viewport_size(PHONE)
            await halt_and_block(operator, trader)
            await see_the_ranking(operator)
            await bust(operator, trader)
            remove_key(tmp_path / KEYS, teacher.key)
            await has(operator, "#key-form", "Logged out")
            await operator.close()

            await trader.set_viewport_size(DESK)
            await see_the_market(trader, seller)
            await manage_orders(trader)
            await buy_once_while_the_gateway_is_killed(trader, relay, gateway)
        await click(trader, "Log out")
        await has(trader, "#key-panel", "Log in")
        assert secret not in await trader.evaluate("JSON.stringify([sessionStorage, localStorage, document.cookie])")
        assert errors == []
        assert await trader.evaluate(RUNS_INLINE_SCRIPTS) is False
