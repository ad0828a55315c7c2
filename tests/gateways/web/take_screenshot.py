"""Takes the picture of the page for the README: ``make screenshot``.

A market is open for a while, its leader is killed, and a visitor has an order in the book.
"""

from __future__ import annotations

import asyncio
import os
import re
import signal
import sys
from pathlib import Path

from running_gateway import ENVIRONMENT
from test_page import chromium, open_page

from matchengine.cluster.processes import free_addresses

PICTURE = Path(__file__).resolve().parents[3] / "docs" / "page.png"
#: Half of it before the leader is killed.
OPEN_MS = 60_000


async def take(page, output):
    """Let time pass, trade, and take the picture."""
    await page.set_viewport_size({"width": 1280, "height": 1000})
    await page.get_by_role("button", name="1s", exact=True).click()
    await page.fill("#api-key", re.search(r"API key (\w+)", output)[1])
    await page.fill("#api-secret", re.search(r"secret +(\w+)", output)[1])
    await page.keyboard.press("Enter")
    await page.wait_for_timeout(OPEN_MS / 2)
    os.kill(int(re.search(r"kill -9 (\d+)", output)[1]), signal.SIGKILL)
    await page.wait_for_timeout(OPEN_MS / 2)
    await page.fill("[name=quantity]", "40")
    for selector in ("#asks tr:nth-last-child(2)", "#bids tr:nth-child(4)"):
        for event in ("pointerdown", "click"):
            await page.locator(selector).dispatch_event(event)
        await page.click("#send")
        await page.wait_for_timeout(1000)
    await page.screenshot(path=PICTURE, full_page=True)


async def main():
    (address,) = free_addresses(1)
    command = [sys.executable, "-m", "matchengine.cli.main", "demo", "--web", address]
    market = await asyncio.create_subprocess_exec(*command, env=ENVIRONMENT, stdout=asyncio.subprocess.PIPE)
    try:
        # The key, and how to kill the first node, which leads.
        output = (await market.stdout.readuntil(b"# node1\n")).decode()
        async with open_page(chromium(), f"http://{address}/") as (page, _):
            await take(page, output)
    finally:
        market.terminate()
        await market.communicate()


if __name__ == "__main__":
    asyncio.run(main())
