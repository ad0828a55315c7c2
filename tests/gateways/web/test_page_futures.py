"""A contract on the page, in a real browser.  Each step begins with what those before it have left."""

import asyncio
import re
from decimal import Decimal

import pytest
from page_browser import HAS_COLOUR, chromium, click, flaws_at_both_widths, has, log_in, open_browser, send

from aged_venues import aged_venue
from matchengine.testing import Venue
from missing import require_packages
from tiers import nightly

RULES = {
    "as_binance": "venue.strict.as_binance = true",
    "strict": "venue.strict.as_binance = false",
    "plain": """
        venue.strict = false
        contracts = { BTCUSDT.strict = false, ETHUSDT.strict = false }
    """,
}


async def order(page, side, kind, **values):
    form = page.locator("#order-form")
    await form.get_by_label(side, exact=True).check()
    await form.locator("[name=type]").select_option(label=kind)
    for name, value in values.items():
        await form.locator(f"[name={name}]").fill(value)
    await page.locator("#send").click()


async def press(page, table, text):
    await page.locator(f"#{table} button", has_text=text).click()


async def watch(page):
    await has(page, "#mark", "60,000.0")
    await has(page, "#funding-rate", "0.0100 %")
    await has(page, "#funding-in", "08:00:00")
    await has(page, "#high", "60,000")
    await has(page, "#trades", "60,000.0")
    await has(page, "#bids", "59,999.9")


async def open_protect_and_close(page, venue, age):
    await send(page, "Transfer", "Transfer", amount="500")
    await has(page, "#wallet-balance", "10,500.00 USDT")
    await page.locator("#balances", has_text="99,500.00").wait_for(state="attached", timeout=20_000)
    await send(page, "Cross margin · 20\N{MULTIPLICATION SIGN}", "Change", marginType="ISOLATED", leverage="10")
    await has(page, "#open-margin", "Isolated margin · 10\N{MULTIPLICATION SIGN}")
    await order(page, "Buy", "Market", quantity="0.1")
    await has(page, "#contract-positions", "0.100Long60,000.160,000.0")
    (position,) = venue.positions("alice")
    liquidation = f"{position.liquidation_price:,.1f}"
    await has(page, "#contract-positions", liquidation)

    await click(page, "Stop long BTCUSDT")
    await page.locator("dialog[open] [name=stopPrice]").fill("50,000.0")
    await has(page, "dialog[open]", f"too late: the position is liquidated at {liquidation}.")
    await click(page.locator("dialog[open]"), "Place")
    await has(page, "#stops", "50,000.0beyond liquidation")
    await press(page, "stops", "Cancel")
    await page.locator("#waiting-stops").wait_for(state="hidden")

    await send(page, "Stop long BTCUSDT", "Place", stopPrice="59000")
    await has(page, "#stops", "SellStopmark 59,000.0MarketWhole position")
    assert [stop.trigger_price for stop in venue.conditional_orders("alice")] == [59_000]
    await page.get_by_role("img", name=f"Entry 60,000.1; Liquidation {liquidation}; Stop 59,000.0").wait_for()
    await page.wait_for_function(HAS_COLOUR, arg=["chart", "wait"])
    assert await flaws_at_both_widths(page) == []

    await click(page, "Close long BTCUSDT")
    await has(page, "#contract-positions", "No position")
    await page.locator("#waiting-stops").wait_for(state="hidden")
    assert venue.positions("alice") == []
    transfers = "10,500.00"
    if age == "aged":
        transfers = "500.00"
        await has(page, "#wallet-notKept", "+10,000.00")
    await has(page, "#wallet-parts", re.compile(rf"Transfers\+{transfers}\s*Realized profit-0.02\s*Fees-6.00"))


async def manage_orders_of_a_short(page, venue):
    await page.locator("#symbol").select_option("ETHUSDT-PERP")
    await order(page, "Sell", "Market", quantity="50")
    await has(page, "#contract-positions", "50.000Short")
    await page.get_by_label("Reduce-only").check()
    await order(page, "Buy", "Take-profit", quantity="1", stopPrice="2900")
    await has(page, "#stops", "1.000reduce-only")
    await press(page, "stops", "Cancel")
    await page.locator("#waiting-stops").wait_for(state="hidden")

    await click(page, "50 %")
    await order(page, "Buy", "Limit", price="2950")
    await press(page, "orders", "Amend")
    await page.locator("dialog[open] [name=price]").fill("2960")
    await page.keyboard.press("Enter")
    await has(page, "#orders", "reduce-only2,960.0025.000")
    assert await flaws_at_both_widths(page) == []
    await press(page, "orders", "Cancel")
    await has(page, "#orders", "No open orders")
    assert venue.conditional_orders("alice") == []


async def be_liquidated(page, venue):
    assert await page.locator("#liquidations").is_hidden()
    cost = f"{Decimal(venue.reader('alice').wallet().wallet):,.2f}"
    venue.move_price("ETHUSDT", "3500", gap=True)
    await has(page, "#liquidations", f"That cost {cost} USDT")
    await has(page, "#liquidations", "Your short position of 50.000 ETHUSDT")
    await has(page, "#contract-positions", "No position")
    assert [abs(each.quantity) for each in venue.liquidations("alice")] == [Decimal(50)]

    await page.reload()
    await has(page, "#liquidations", "Your short position of 50.000 ETHUSDT")
    await page.get_by_role("radio", name="History").check()
    await has(page, "#history", "BuyLiquidation")
    assert await flaws_at_both_widths(page) == []
    await click(page, "Understood")
    assert await page.locator("#liquidations").is_hidden()


@pytest.mark.ci
@pytest.mark.timeout(600)
@pytest.mark.parametrize(
    ("rules", "age"),
    [
        ("as_binance", "young"),
        *nightly([("strict", "young"), ("plain", "young"), ("as_binance", "aged"), ("plain", "aged")]),
    ],
)
async def test_a_trader_protects_and_closes_a_position_and_is_liquidated_in_another(rules, age, tmp_path):
    require_packages("playwright")
    path = chromium()
    texts = ('extends = "binance_futures"', RULES[rules])
    venue = await asyncio.to_thread(aged_venue, tmp_path, *texts) if age == "aged" else Venue(*texts)
    async with venue, open_browser(path) as (open_tab, errors):
        venue.move_price("BTCUSDT", "60000")
        venue.move_price("ETHUSDT", "3000")
        page = await open_tab(venue.url)
        await watch(page)
        await log_in(page, venue.keys["alice"].key, venue.keys["alice"].secret)
        await open_protect_and_close(page, venue, age)
        await manage_orders_of_a_short(page, venue)
        await be_liquidated(page, venue)
        assert errors == []
