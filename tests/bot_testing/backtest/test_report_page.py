"""The page of a backtest in Chromium."""

from datetime import timedelta

import pytest
from msgspec.structs import replace
from tests.bot_testing.backtest.played_by_hand import backtest, walk, write_candles
from tests.gateways.web.page_browser import DESK, PHONE, chromium, open_browser

from matchengine.bot_testing.backtest.report_page import as_html
from missing import require_packages

pytestmark = pytest.mark.ci

IS_TOO_WIDE = "document.documentElement.scrollWidth > innerWidth"
PICTURE = "document.querySelector('[data-chart=equity] canvas').toDataURL()"


@pytest.fixture
def report(tmp_path):
    require_packages("playwright")
    with backtest(write_candles(tmp_path / "BTCUSDT.csv", walk(200))) as run:
        for side, quantity in [("BUY", "0.1"), ("SELL", "0.0999")] * 3:
            run.wait(minutes=30)
            run.order(side, quantity)
        return run.report(blocked=["</script><img src=x onerror=alert(1)>" + "x" * 200])


def with_a_year(report):
    """Half a million candles, and 100,000 fills."""
    results = report.results
    (history,) = results.prices.values()
    first = history.played.file.candles[0]
    candles = [first._replace(time_ms=first.time_ms + at * 60_000, close=first.low + at % 900) for at in range(525_600)]
    history = history._replace(played=history.played._replace(file=history.played.file._replace(candles=candles)))
    fills = [replace(results.fills[at % 6], time=results.began + timedelta(minutes=5 * at)) for at in range(100_000)]
    longer = {"ended": results.began + timedelta(days=364), "prices": {"BTCUSDT": history}, "fills": fills}
    return report._replace(results=replace(results, **longer))


@pytest.mark.parametrize(("size", "fills"), [(DESK, "6"), (PHONE, "6"), (DESK, "100,000")])
async def test_the_charts_zoom_to_a_single_fill(report, tmp_path, size, fills):
    if fills != "6":
        report = with_a_year(report)
    path = tmp_path / "report.html"
    path.write_text(as_html(report), encoding="utf-8", newline="")
    async with open_browser(chromium()) as (open_tab, errors):
        page = await open_tab(path.as_uri())
        await page.set_viewport_size(size)
        await page.wait_for_function(f"() => !({IS_TOO_WIDE})")
        before = await page.evaluate(PICTURE)
        for _ in range(2):
            await page.get_by_text("Next fill").click()
        told = await page.locator("[data-chart=prices] output").text_content()
        assert f"sell 0.0999 at {report.results.fills[1].price.normalize():f} (fill 2 of {fills})" in told
        zoomed = await page.evaluate(PICTURE)
        assert zoomed != before, "all charts show the same span"
        await page.locator("tr[data-market]").last.click()
        assert await page.evaluate(PICTURE) != zoomed
        assert await page.locator("img").count() == 0
        assert errors == []
