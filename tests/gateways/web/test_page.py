"""The page in a real browser: trades, orders, the death of the leader, and that of the gateway."""

import asyncio
import os
import shutil
from contextlib import asynccontextmanager, closing, suppress

import pytest
from running_gateway import kill_leader, require_package, running_market

from matchengine.venue.client.exchange import BUY, SELL, ExchangeClient

pytestmark = pytest.mark.integration

#: The browser must not look for anything outside.
FLAGS = ["--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking",
         "--disable-component-update", "--disable-sync"]  # fmt: skip
TIMEOUT_MS = 120_000
#: Whether a plot has a point in a colour that the page has now.  Points that are partly transparent have it roughly.
HAS_COLOUR = """([plot, name]) => {
  const canvas = document.querySelector(`#${plot} .uplot canvas`);
  const { data } = canvas.getContext("2d").getImageData(0, 0, canvas.width, canvas.height);
  const wanted = getComputedStyle(canvas).getPropertyValue(`--${name}`).match(/[0-9]+/g);
  return data.some((_, at) => at % 4 === 0 && wanted.every((value, part) => Math.abs(data[at + part] - value) < 4));
}"""

RUNS_INLINE_SCRIPTS = """() => {
  document.head.append(Object.assign(document.createElement("script"), { textContent: "window.hasRun = true" }));
  return "hasRun" in window;
}"""


def chromium():
    """The browser's path; without one, the test is skipped, or fails where there has to be one."""
    found = shutil.which("chromium") or shutil.which("google-chrome")
    if found is None:
        reason = "there is no Chromium in PATH"
        if os.environ.get("MATCHENGINE_REQUIRE_WEB_CLIENTS") == "1":
            pytest.fail(reason)
        pytest.skip(reason)
    return found


@asynccontextmanager
async def open_page(path, address):
    """The page, and what its console has said about errors."""
    from playwright.async_api import async_playwright

    async with async_playwright() as tools:
        browser = await tools.chromium.launch(executable_path=path, args=FLAGS)
        page = await browser.new_page(viewport={"width": 390, "height": 844})
        page.set_default_timeout(TIMEOUT_MS)
        errors = []
        page.on("console", lambda message: errors.append(message.text) if message.type == "error" else None)
        page.on("pageerror", lambda error: errors.append(str(error)))
        await page.goto(address)
        yield page, errors
        await browser.close()


async def has(page, selector, text):
    await page.locator(selector, has_text=text).first.wait_for(state="attached")


async def trade_by_hand(page, key):
    """Use a key, take a price from the book, buy, and cancel the rest."""
    await page.fill("#api-key", key.key)
    await page.fill("#api-secret", key.secret)
    await page.keyboard.press("Enter")
    # On a busy machine the cluster may not answer in time.  The page says so, and a visitor tries again.
    while await page.locator("#order-form").is_hidden():
        await page.wait_for_timeout(5_000)
        await page.evaluate("document.querySelector('#key-form:not([hidden])')?.requestSubmit()")
    await page.keyboard.press("Escape")
    await page.keyboard.press("b")
    await page.keyboard.type("7")
    for event in ("pointerdown", "click"):
        await page.locator("#asks tr", has_text="101.00").dispatch_event(event)
    await page.click("#send")
    await has(page, "#answer", "filled 5 of 7 at 101.")
    await has(page, "#fills tr", "101.00")
    await has(page, "#balances tr", "-505.00")
    await has(page, "#bids tr.mine", "101.00")
    await page.click("#orders button")
    await has(page, "#answer", "is cancelled")
    await has(page, "#orders", "none")


async def see_depth_and_rates(page, client):
    await page.get_by_role("img", name="no bids, 5 offered up to 101.00").wait_for()
    # There are no candles while those of another length are read.
    await page.get_by_role("button", name="5m", exact=True).click()
    for theme in ("light", "dark"):
        await page.emulate_media(color_scheme=theme)
        await page.wait_for_function(HAS_COLOUR, arg=["depth", "sell"])
        await page.wait_for_function(HAS_COLOUR, arg=["chart", "buy"])
    await client.market_order("BTCUSD", BUY, "1", cl_ord_id=8)
    await client.new_order("ACME", SELL, "0", "101.00", cl_ord_id=9)
    await has(page, "#rates tr", "QUANTITY_ZERO")
    totals = await page.locator("#rates td:last-child").all_text_contents()
    assert totals == ["3", "1", "1", "1"], "the order that found nothing to buy is not a reject"


async def buy_at_market(page, client):
    """The new fill comes beside the one from before."""
    await client.new_order("ACME", SELL, "2", "102.00", cl_ord_id=5)
    await page.select_option("[name=type]", "MARKET")
    await page.fill("[name=quantity]", "2")
    await page.click("#send")
    for price in ("102.00", "101.00"):
        await has(page, "#fills tr", price)


async def use(directory, path):
    async with (
        running_market(directory) as (cluster, gateway),
        ExchangeClient(cluster.addresses, account=1) as client,
        open_page(path, gateway.base) as (page, errors),
    ):
        await client.new_order("ACME", SELL, "9", "101.00", cl_ord_id=1)
        await has(page, "#asks tr", "101.00")
        await client.market_order("ACME", BUY, "4", cl_ord_id=2)
        await has(page, "#trades tr", "101.00")
        await has(page, "#candle", "close 101 ")
        await see_depth_and_rates(page, client)
        await trade_by_hand(page, gateway.key(7))
        assert await page.evaluate("document.documentElement.scrollWidth") == 390

        await has(page, "#nodes tr.leads", "node1")
        victim = await kill_leader(cluster)
        await client.new_order("ACME", BUY, "3", "99.00", cl_ord_id=3)
        await has(page, "#bids tr", "99.00")
        await buy_at_market(page, client)
        await has(page, "#nodes tr", "does not answer")
        await page.locator("#leaders li:not(.gone)", has_text=" since ").nth(1).wait_for()
        await has(page, "#nodes tr", "✓")
        assert await page.locator("#cluster-panel").evaluate("panel => panel.scrollWidth") == 390
        assert await page.locator("#nodes td", has_text="MiB").first.is_visible()
        await page.set_viewport_size({"width": 1280, "height": 800})
        await page.wait_for_function("() => document.documentElement.scrollWidth === 1280")
        assert errors == []

        gateway.kill()
        await has(page, "#connection", "does not answer")
        gateway.start()
        victim.start()
        await has(page, "#connection", "live")
        await client.new_order("ACME", BUY, "3", "98.00", cl_ord_id=4)
        await has(page, "#bids tr", "98.00")
        assert [error for error in errors if "ERR_" not in error] == []
        assert await page.evaluate(RUNS_INLINE_SCRIPTS) is False


@pytest.mark.timeout(300)
def test_the_page_goes_on_when_the_leader_and_its_gateway_are_killed(tmp_path):
    require_package("playwright")
    asyncio.run(use(tmp_path, chromium()))


class Relay:
    """Stands before the gateway.  If there is a ``mishap``, it takes the place of the next answer to an order."""

    def __init__(self, gateway):
        self._gateway = gateway
        self.mishap = None
        self.orders = []

    async def serve(self, from_browser, to_browser):
        host, port = self._gateway.address.split(":")
        asked = [b""]

        async def pass_requests(to_gateway):
            with closing(to_gateway), suppress(OSError):
                while data := await from_browser.read(65_536):
                    asked.append(data.partition(b"\r\n")[0])
                    self.orders += [asked[-1]] if data.startswith(b"POST") else []
                    to_gateway.write(data)

        with closing(to_browser), suppress(OSError):
            from_gateway, to_gateway = await asyncio.open_connection(host, port)
            passing = asyncio.create_task(pass_requests(to_gateway))
            while data := await from_gateway.read(65_536):
                if self.mishap and asked[-1].startswith(b"POST"):
                    mishap, self.mishap = self.mishap, None
                    mishap()
                    break
                to_browser.write(data)
            passing.cancel()


async def click_once(directory, path):
    async with running_market(directory, nodes=1) as (cluster, gateway), ExchangeClient(cluster.addresses) as client:
        await client.add_instrument("A@B", "0.01", "1")
        await client.set_rules("A@B", positions=True)
        await client.new_order("A@B", SELL, "10", "100.00", cl_ord_id=1)
        relay, key = Relay(gateway), gateway.key(7)
        async with (
            await asyncio.start_server(relay.serve, "127.0.0.1", 0) as server,
            open_page(path, f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}/#A@B") as (page, _),
        ):
            await has(page, "#asks tr", "100.00")
            await has(page, "#nodes tr.leads", "node1")
            assert await page.text_content("#connection") == "live"
            await page.fill("#api-key", key.key)
            await page.fill("#api-secret", key.secret)
            await page.keyboard.press("Enter")
            await page.fill("[name=quantity]", "3")
            await page.fill("[name=price]", "100.005")
            await page.click("#send")
            await has(page, "#answer", "price 100.005 is not a multiple of the tick 0.01 (-1111: ")
            assert await page.evaluate("document.documentElement.scrollWidth") == 390

            await page.select_option("[name=type]", "MARKET")
            for number, mishap in ((2, lambda: None), (3, gateway.kill)):
                relay.mishap, relay.orders = mishap, []
                await page.click("#send")
                if mishap == gateway.kill:
                    await has(page, "#answer", "Asking again")
                    gateway.start()
                await has(page, "#answer", f"Order {number}: filled 3 of 3")
                assert len(relay.orders) > len(set(relay.orders)) == 1
        balances = gateway.signed("GET", "/api/v3/account", key)["balances"]
        assert {"asset": "A@B", "free": "6", "locked": "0"} in balances


@pytest.mark.long
@pytest.mark.timeout(300)
def test_one_click_buys_once_when_its_answer_is_lost(tmp_path):
    require_package("playwright")
    asyncio.run(click_once(tmp_path, chromium()))
