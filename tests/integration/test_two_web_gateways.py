"""ccxt's streams and the page in Chromium go on behind ``ops/nginx.conf``, while each web gateway is killed in turn."""

import asyncio
import subprocess
from contextlib import AsyncExitStack
from functools import partial

import pytest
from page_browser import chromium, has, log_in, open_browser
from proxy_machine import HERE, MATCHENGINE, WEB_PORTS, in_namespace, start, start_nginx

from matchengine.replication.auth.authority import found_authority
from matchengine.replication.auth.identity import AccessRole, Identity
from matchengine.testing import redirect_ccxt
from missing import require_packages

pytestmark = [pytest.mark.nightly, pytest.mark.timeout(900), pytest.mark.usefixtures("namespaces")]

URL = f"https://{HERE}"
KEY = "alice"
SECRET = "the-secret-of-a-test-account"
SPOT = "ETH/USDT"
CONTRACT = "BTC/USDT:USDT"
VENUE = f"""
assets = {{ USDT.decimals = 8, ETH.decimals = 8 }}
instruments.ETHUSDT = {{ base = "ETH", quote = "USDT", tick = "0.1", lot = "0.001" }}
contracts.BTCUSDT = {{ tick = "0.1", lot = "0.001" }}

[accounts.alice]
number = 1
funds.USDT = "1000000"
futures = "1000000"
key = {{ api_key = "{KEY}", secret = "{SECRET}" }}
"""
BALANCING = {"by address": {}, "round robin": {"hash $remote_addr;": "zone web_gateways 64k;"}}


class Bot:
    """Follows the orders and the book of a market.  It tolerates no error but a lost connection."""

    def __init__(self, exchange, symbol):
        self.exchange = exchange
        self.symbol = symbol
        self.placed = []
        self.heard = set()
        self.best_bid = None
        self.disconnections = 0
        self.tasks = [asyncio.create_task(self.follow(watch)) for watch in (self.watch_orders, self.watch_book)]

    async def watch_orders(self):
        self.heard |= {order["id"] for order in await self.exchange.watch_orders(self.symbol)}

    async def watch_book(self):
        book = await self.exchange.watch_order_book(self.symbol)
        self.best_bid = max((price for price, _ in book["bids"]), default=None)

    async def follow(self, watch):
        from ccxt import NetworkError

        while True:
            try:
                await watch()
            except NetworkError:
                self.disconnections += 1
                await asyncio.sleep(0.1)

    async def bid_until_streamed(self, price):
        """A stream does not repeat what happened while it was reconnecting, so one order may not be enough."""
        earlier = len(self.placed)
        async with asyncio.timeout(120):
            while self.heard.isdisjoint(self.placed[earlier:]) or self.best_bid != price:
                self.placed.append((await self.exchange.create_limit_buy_order(self.symbol, 1, price))["id"])
                failed, _ = await asyncio.wait(self.tasks, timeout=1)
                for task in failed:
                    task.result()


async def start_bot(stack, kind, symbol, authority):
    settings = {"apiKey": KEY, "secret": SECRET, "cafile": authority, "timeout": 60_000}
    exchange = redirect_ccxt(kind(settings | {"options": {"recvWindow": 60_000}}), URL)
    stack.push_async_callback(exchange.close)
    await exchange.load_markets()
    bot = Bot(exchange, symbol)
    for task in bot.tasks:
        stack.callback(task.cancel)
    return bot


async def bid_on_page(page, price):
    await page.locator("#order-form [name=price]").fill(str(price))
    await page.locator("#order-form [name=quantity]").fill("2")
    await page.locator("#send").click()
    await has(page, "#orders", f"{price}.0")
    await has(page, "#bids", f"{price}.0")


async def trade_through_kills(start_gateway, browser, authority):
    import ccxt.pro

    gateways = {port: start_gateway(port) for port in WEB_PORTS}
    async with AsyncExitStack() as stack:
        open_tab, errors = await stack.enter_async_context(open_browser(browser, "--ignore-certificate-errors"))
        page = await open_tab("about:blank")
        # The page also polls, so its tables alone would not show that its user data stream works.
        frames = []
        page.on("websocket", lambda socket: socket.on("framereceived", partial(frames.append)))
        await page.goto(f"{URL}/#BTCUSDT-PERP")
        await log_in(page, KEY, SECRET)
        in_spot = await start_bot(stack, ccxt.pro.binance, SPOT, authority)
        in_futures = await start_bot(stack, ccxt.pro.binanceusdm, CONTRACT, authority)
        clicked = []

        async def trade():
            price = 990 + 2 * len(clicked)
            await in_spot.bid_until_streamed(price)
            frames.clear()
            async with asyncio.timeout(120):
                await in_futures.bid_until_streamed(price)
                while not any("ORDER_TRADE_UPDATE" in frame for frame in frames):
                    await in_futures.bid_until_streamed(price)
            await bid_on_page(page, price + 1)
            clicked.append(price + 1)

        await trade()
        for port, gateway in gateways.items():
            gateway.kill()
            gateway.wait()
            await trade()
            await asyncio.to_thread(start_gateway, port)
        await trade()

        for bot, of_page in ((in_spot, []), (in_futures, clicked)):
            assert bot.disconnections >= len(bot.tasks)
            orders = await bot.exchange.fetch_open_orders(bot.symbol)
            assert sorted(order["id"] for order in orders if order["amount"] == 1) == sorted(bot.placed)
            assert sorted(order["price"] for order in orders if order["amount"] == 2) == of_page
        assert errors == []


@pytest.mark.parametrize("balancing", BALANCING)
def test_bots_and_the_page_outlive_each_gateway(tmp_path, monkeypatch, balancing):
    require_packages("ccxt", "playwright")
    browser = chromium()
    certificate = found_authority(tmp_path / "certs", 30).issue(Identity(AccessRole.VIEWER, "https"), (HERE,), 30)
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("MATCHENGINE_ADDRESSES", "127.0.0.1:50051")
    monkeypatch.setenv("no_proxy", HERE)
    (tmp_path / "venue.toml").touch(0o600)
    (tmp_path / "venue.toml").write_text(VENUE)

    def scenario(stack):
        def start_gateway(port):
            return start(stack, "listens", *MATCHENGINE, "web", "--listen", f"127.0.0.1:{port}")

        start_nginx(stack, tmp_path, certificate, BALANCING[balancing])
        start(stack, "leads", *MATCHENGINE, "node", "--bootstrap", "--id", "a", "--data-dir", "a")
        for command in ("apply venue.toml --yes --keys web-keys.json", "futures mark BTCUSDT-PERP 1000"):
            subprocess.run([*MATCHENGINE, *command.split()], check=True)
        asyncio.run(trade_through_kills(start_gateway, browser, certificate / "ca.crt"))

    in_namespace(scenario)
