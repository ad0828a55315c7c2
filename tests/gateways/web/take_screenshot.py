"""Takes the picture of the page for its guide: ``make screenshot``.

On the market of ``matchengine up``, the leader has been killed, and a trader has bought and has orders in the book.
"""

import asyncio
import json
import os
import re
import signal
import sys
import tempfile
from contextlib import asynccontextmanager
from pathlib import Path

from page_browser import chromium, click, has, log_in, open_browser
from running_gateway import ENVIRONMENT

from matchengine.up.venue_file.reading import EXAMPLES

PICTURE = Path(__file__).resolve().parents[3] / "docs/guides/page.png"


@asynccontextmanager
async def running_example(name):
    """What ``matchengine up --json`` says when an example is ready, on free ports."""
    with tempfile.TemporaryDirectory() as directory:
        file = Path(directory) / "venue.toml"
        file.write_text(
            re.sub('"127.0.0.1"', '"127.0.0.1:0"', EXAMPLES[name].read_text()).replace(
                "[venue]", "[venue]\nport = 0", 1
            )
        )
        command = [sys.executable, "-m", "matchengine.cli.main", "up", file, "--json"]
        venue = await asyncio.create_subprocess_exec(*command, env=ENVIRONMENT, stdout=asyncio.subprocess.PIPE)
        try:
            yield json.loads(await venue.stdout.readline())
        finally:
            venue.terminate()
            await venue.communicate()


async def trade(page):
    await page.get_by_role("button", name="15m", exact=True).click()
    for side, quantity, level in (
        ("b", "0.05", "#asks tr:nth-child(6)"),
        ("s", "0.02", "#asks tr:first-child"),
        ("b", "0.025", "#bids tr:nth-child(8)"),
    ):
        await page.keyboard.press("Escape")
        await page.keyboard.press(side)
        await page.keyboard.type(quantity)
        await page.click(level)
        await page.click("#send")
        await has(page, "#order-form [name=answer]", quantity)


async def main():
    async with running_example("crypto") as ready, open_browser(chromium()) as (open_tab, _):
        page = await open_tab(f"http://{ready['web']}/")
        await log_in(page, *next((key["key"], key["secret"]) for key in ready["keys"] if key["account"]))
        await has(page, "#leaders", "node1")
        os.kill(ready["pids"]["node1"], signal.SIGKILL)
        await page.locator("#leaders li:not(.gone)").nth(1).wait_for()
        await page.get_by_role("cell", name="0 entries", exact=True).nth(2).wait_for()
        await trade(page)
        await has(page, "#positions tbody", "BTCUSDT")
        await has(page, "#orders tbody", "0.025")
        await click(page, "Dismiss")
        await page.screenshot(path=PICTURE, full_page=True)


if __name__ == "__main__":
    asyncio.run(main())
