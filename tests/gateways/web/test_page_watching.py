"""In a real browser, an owner watches a bot: from its events, through its ban, and through a refusal of the page."""

import pytest
from page_browser import chromium, click, flaws_at_both_widths, has, log_in, open_browser

from matchengine.gateways.web.server import page_limits
from matchengine.testing import Venue
from missing import require_packages
from signed_requests import rest_request

pytestmark = [pytest.mark.ci, pytest.mark.timeout(600)]
#: Each row of the lists that are shown.
ROWS = """() => {
  const rows = document.querySelectorAll(":is(#orders, #fills, #stops, #balances) tbody tr");
  return [...rows].map((row) => row.textContent);
}"""


def send(venue, method, path, **values):
    return rest_request(method, path, venue.keys["alice"], **values).send(venue.url)


async def open_page(venue, open_tab):
    venue.move_price("BTCUSDT", "60000")
    page = await open_tab(f"{venue.url}/#BTCUSDT")
    await log_in(page, venue.keys["alice"].key, venue.keys["alice"].secret)
    await page.get_by_role("radio", name="Fills").check()
    await has(page, "#fills", "No fills")
    return page


@pytest.mark.parametrize(("example", "path"), [("binance", "order"), ("binance_futures", "/fapi/v1/order")])
async def test_the_lists_follow_a_bot_without_being_read_again(example, path):
    require_packages("playwright")
    async with Venue(f'extends = "{example}"') as venue, open_browser(chromium()) as (open_tab, errors):
        page = await open_page(venue, open_tab)
        reads = []
        page.on("request", lambda request: "openOrders" in request.url and reads.append(request.url))
        terms = {"symbol": "BTCUSDT", "quantity": "0.01"}
        for number in range(10):
            limit = {"type": "LIMIT", "price": 59_000 + number, "timeInForce": "GTC"}
            placed = send(venue, "POST", path, side="BUY", **limit, **terms)[2]
            if number % 2:
                send(venue, "DELETE", path, symbol="BTCUSDT", orderId=placed["orderId"])
            side, quantity = ("SELL", "0.005") if number % 2 else ("BUY", "0.01")
            send(venue, "POST", path, symbol="BTCUSDT", side=side, type="MARKET", quantity=quantity)
            await page.locator("#fills tbody tr").nth(number).wait_for()
        # The events of an account keep their order, so all earlier ones are shown with this one.
        last = send(venue, "POST", path, side="BUY", **limit, **terms)[2]
        await page.locator("#orders tbody tr").nth(5).wait_for(state="attached")
        send(venue, "DELETE", path, symbol="BTCUSDT", orderId=last["orderId"])
        await page.locator("#orders tbody tr").nth(5).wait_for(state="detached")
        from_events = await page.evaluate(ROWS)
        assert len(reads) < 5

        await page.reload()
        await page.get_by_role("radio", name="Fills").check()
        await page.locator("#fills tbody tr").nth(9).wait_for()
        assert await page.evaluate(ROWS) == from_events
        assert await page.locator("#orders tbody tr").count() == 5
        assert errors == []


async def test_the_page_outlives_a_ban_and_marks_its_figures_while_it_is_refused_itself(monkeypatch):
    require_packages("playwright")
    async with Venue('extends = "binance_futures"') as venue, open_browser(chromium()) as (open_tab, errors):
        page = await open_page(venue, open_tab)
        send(venue, "POST", "/fapi/v1/order", symbol="BTCUSDT", side="BUY", type="MARKET", quantity="1")
        assert 418 in {send(venue, "GET", "/fapi/v1/openOrders").status for _ in range(140)}
        venue.move_price("BTCUSDT", "57000")
        await has(page, "#contract-positions", "-3,000.10")

        with monkeypatch.context() as patch:
            patch.setattr(page_limits, "_OF_KEY", 0)
            await has(page, "#connection", "a minute for the page of account 1; refused until")
            await page.locator("#positions-panel[data-old]").wait_for()
            await click(page, "Close long BTCUSDT")
            await has(page, "#notice", "Not closed: Too many requests")
            assert await flaws_at_both_widths(page) == []
            venue.move_price("BTCUSDT", "58000")

        await has(page, "#contract-positions", "-2,000.10")
        await page.locator("#connection").wait_for(state="hidden")
        assert await page.locator("[data-old]").count() == 0
        assert errors == []
