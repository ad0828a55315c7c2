"""A backlog shrinks: refusals share rounds, and bots that never slow down trade again after an outage."""

import asyncio
import time
from collections import Counter
from contextlib import suppress
from itertools import count

import aiohttp
import pytest
from futures_callers import bots_of, futures_venue, reset_market
from running_gateway import LIMIT, running_market

from async_waiting import until
from matchengine.gateways.web.server.order_session import OrderSession
from signed_requests import rest_request

OUTAGE_S = 20
#: The bots have recovered when all their quotes of so many seconds in a row have passed.
STEADY_S = 3
#: The load ends then, whatever has happened.
MAX_S = 180
ACCOUNTS = 16


@pytest.mark.parametrize("path", ["/api/v3/order", "/fapi/v1/order"])
async def test_a_refused_order_does_not_wait_until_the_refusal_before_it_is_logged(path, monkeypatch):
    queued = []

    async def send_together(_session, _call, _key, commands):
        queued.append(commands)
        await until(lambda: len(queued) == 3, "all refusals are queued")
        return []

    with futures_venue() as venue:
        reset_market(venue)
        monkeypatch.setattr(OrderSession, "send", send_together)
        order = LIMIT | {"side": "SELL", "quantity": "0.0015", "price": "1", "recvWindow": 60_000}
        request = next(bots_of(venue)).request(f"POST {path}", **order)
        responses = await asyncio.gather(*(asyncio.to_thread(request.send, venue.url) for _ in range(3)))
    assert [response.status for response in responses] == [400] * 3
    assert queued == [[]] * 3


class Quoters:
    """Bots that place an order and cancel it, whatever has become of it.  They resend after status 503."""

    def __init__(self, http, keys):
        self.http = http
        self.keys = keys
        self.numbers = count()
        #: The quotes that have passed, by the second of the load in which they were due.
        self.passed = Counter()

    async def ask(self, method, key, **values):
        request = rest_request(method, "order", key, symbol="ACME", **values)
        while True:  # until the window ends
            async with self.http.request(method, request.target, headers=request.headers) as response:
                body = await response.json()
            if response.status != 503:
                return body.get("status")
            await asyncio.sleep(1)

    async def quote(self, second):
        number = next(self.numbers)
        key = self.keys[number % ACCOUNTS]
        name = f"quote-{number}"
        with suppress(aiohttp.ClientConnectionError):
            placed = await self.ask("POST", key, **LIMIT, side="BUY", quantity=1, price=90, newClientOrderId=name)
            canceled = await self.ask("DELETE", key, origClientOrderId=name)
            self.passed[second] += (placed, canceled) == ("NEW", "CANCELED")

    async def capacity(self):
        """Quotes a second, if each account always has four in flight."""

        async def back_to_back():
            for _ in range(30):
                await self.quote(None)

        began_s = time.monotonic()
        await asyncio.gather(*(back_to_back() for _ in range(4 * ACCOUNTS)))
        return self.passed.pop(None) / (time.monotonic() - began_s)

    async def keep_quoting(self, rate, began_s):
        async with asyncio.TaskGroup() as quotes:
            for number in range(rate * MAX_S):
                while (early_s := began_s + number / rate - time.monotonic()) > 0:  # noqa: ASYNC110 - the pace
                    await asyncio.sleep(early_s)
                quotes.create_task(self.quote(number // rate))

    def steady_since(self, first, rate):
        for second in range(first, MAX_S):
            if all(self.passed[second + later] == rate for later in range(STEADY_S)):
                return second
        return None


@pytest.mark.nightly
async def test_bots_at_half_of_the_capacity_trade_again_after_an_outage(tmp_path):
    async with (
        running_market(tmp_path, nodes=1, options=["--max-client-weight", "0"]) as (cluster, gateway),
        aiohttp.ClientSession(gateway.base, connector=aiohttp.TCPConnector(limit=800)) as http,
    ):
        bots = Quoters(http, [gateway.key(account) for account in range(1, ACCOUNTS + 1)])
        rate = round(await bots.capacity() / 2)
        began_s = time.monotonic()
        load = asyncio.create_task(bots.keep_quoting(rate, began_s))
        (node,) = cluster.nodes
        try:
            await until(bots.passed.total, "the bots trade")
            node.freeze()
            end_s = time.monotonic() + OUTAGE_S
            await until(lambda: time.monotonic() >= end_s, "the outage ends", pause_s=0.1, timeout_s=MAX_S)
            node.thaw()
            thawed_s = time.monotonic() - began_s
            first = int(thawed_s) + 1
            second = await until(
                lambda: bots.steady_since(first, rate), "all quotes pass", pause_s=0.1, timeout_s=MAX_S
            )
            behind_s = time.monotonic() - began_s - second - STEADY_S
        finally:
            node.thaw()
            load.cancel()
            await asyncio.wait([load])
    assert min(bots.passed[each] for each in range(first)) == 0, "the outage has stopped the bots"
    print(f"{rate} quotes a second pass from {second - thawed_s:.1f} s after the outage on, {behind_s:.1f} s behind")
