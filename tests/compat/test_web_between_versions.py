"""This web gateway with a node of release 0.3.0, and the gateway of that release with this node at its newest level."""

import asyncio
import json
import re
import sys
from contextlib import asynccontextmanager, contextmanager
from decimal import Decimal

import pytest
from bot_day import ACME, AMEND, BID, NAMED, OCO, REPLACE, REPLACEMENT, A, bot_day, code_of, essence, open_market, sign
from exchange_under_test import Exchange, get
from running_gateway import KEYS, Trader, acme_trader, another_gateway
from websockets.asyncio.client import connect

from git_history import RELEASES, program_at
from matchengine.gateways.web import gateway, market_feeds
from matchengine.venue.client.exchange import ExchangeClient
from matchengine.venue.client.reader import ExchangeReader

pytestmark = pytest.mark.ci


@pytest.fixture(scope="module")
def release(tmp_path_factory):
    """The command that runs it."""
    sources = program_at(RELEASES["0.3.0"], tmp_path_factory)
    return ["env", f"PYTHONPATH={sources}", sys.executable, "-m", "matchengine.cli.main"]


@contextmanager
def old_node(release, directory):
    with Exchange(directory) as exchange:
        node = exchange.start(f"node --id a --address {exchange.address} --data-dir data --bootstrap", release)
        exchange.until(exchange._leads, node)
        yield exchange.address


@asynccontextmanager
async def old_gateway(release, trader):
    """The same account at a gateway of the release, before the same node."""
    with Exchange(trader.directory) as exchange:
        old = Trader(trader.directory, exchange.web, trader.node)
        process = exchange.start(f"web --listen {exchange.web} --addresses {trader.node} --keys {KEYS}", release)
        await asyncio.to_thread(exchange.until, lambda: get(exchange.web, "/api/v3/ping")[0] == 200, process)
        yield old


def by_value(answer):
    """The answer without the zeros at the ends of its numbers: the release has fewer than eight decimals."""
    return json.loads(
        re.sub(r'"(-?\d+\.\d+)"', lambda found: f'"{Decimal(found[1]).normalize():f}"', json.dumps(answer))
    )


async def books_come_from_the_feed(trader, monkeypatch):
    """The feed of an old node names no log entries, so the first request after an order is a read, but no other."""
    reads, depth = [], ExchangeReader.depth
    monkeypatch.setattr(ExchangeReader, "depth", lambda *arguments: reads.append(1) or depth(*arguments))
    for module in (gateway, market_feeds):
        monkeypatch.setattr(module, "CONFIRMED_S", 3600)
    monkeypatch.setattr(market_feeds, "_DUE_S", 60)
    # A stream keeps the feed running, however slow the requests are.
    async with asyncio.timeout(120), connect(f"ws://{trader.address}/ws/acme@depth"):
        trades = len(await trader.ask("trades"))
        for count, price in enumerate(("91.00000000", "92.00000000", "93.00000000"), trades + 1):
            await sign(trader, "POST order", **BID | {"price": price})()
            reads.clear()
            assert [(await trader.ask("depth"))["bids"][0] for _ in range(3)] == [[price, "5.00000000"]] * 3
            assert len(reads) == 1
            await sign(trader, "POST order", **BID | {"price": price, "side": "SELL", "quantity": 2})()
            assert len(await trader.ask("trades")) == count
            assert (await trader.ask("ticker/bookTicker"))["bidQty"] == "3.00000000"
            assert (await trader.ask("ticker/price"))["price"] == price


async def test_a_bot_gets_the_same_answers(release, tmp_path, monkeypatch):
    async with acme_trader() as trader:
        expected = await bot_day(trader)
    async with acme_trader() as trader, old_gateway(release, trader) as old:
        # The release named every price "price" in its errors.
        renamed = json.loads(json.dumps(expected).replace("'stopPrice' has too", "'price' has too"))
        assert by_value(await bot_day(old)) == by_value(renamed)
        first_ms = (await old.ask("trades"))[0]["time"] // 1000 * 1000
        seconds = {"interval": "1s", "startTime": first_ms, "endTime": (await old.ask("trades"))[-1]["time"]}
        for path, values in (
            ("trades", {}),
            ("ticker/24hr", {}),
            ("ticker/24hr", {"type": "MINI"}),
            ("klines", seconds),
        ):
            ours, theirs = [by_value(essence(await each.ask(path, **values))) for each in (trader, old)]
            assert ours == theirs, path
        (ours,), (theirs,) = [by_value((await each.ask("exchangeInfo"))["symbols"]) for each in (trader, old)]
        # The release announced a minimum for market orders that it did not enforce, and only the first three filters.
        theirs["filters"][2]["applyMinToMarket"] = False
        assert ours | {"filters": ours["filters"][:3]} == theirs
    with old_node(release, tmp_path) as node:
        async with ExchangeClient(node) as operator, another_gateway(tmp_path, node) as trader:
            await operator.add_instrument("ACME", "0.01", "1")
            await operator.set_rules("ACME", positions=True, maker_fee=1000, taker_fee=2000)
            assert await bot_day(trader) == expected
            await books_come_from_the_feed(trader, monkeypatch)


async def test_a_request_that_is_repeated_at_the_other_version_takes_effect_once(release):
    market_order = {"type": "MARKET", "side": "BUY", "quantity": 1, "cancelOrigClientOrderId": "a"}
    async with acme_trader() as new, old_gateway(release, new) as old:
        await open_market(new.node)
        for first, second in ((old, new), (new, old)):
            for route, values in (
                ("POST order", BID | NAMED),
                (AMEND, A | {"newQty": 4}),
                (REPLACE, REPLACEMENT),
                (REPLACE, ACME | market_order | {"cancelReplaceMode": "ALLOW_FAILURE"}),
                ("POST orderList/oco", OCO),
                ("DELETE order", ACME | {"origClientOrderId": "profit"}),
            ):
                request = sign(new, route, **values)
                answer, orders = await request(first), await sign(new, "GET allOrders", **ACME)()
                again = await request(second)
                assert (code_of(answer), await sign(new, "GET allOrders", **ACME)()) == (None, orders)
                if route == REPLACE and second is old:
                    # It looks for the new order only in the answer to the second step, which is empty.
                    assert by_value(again["data"]["cancelResponse"]) == by_value(answer["cancelResponse"])
                else:
                    assert by_value(again) == by_value(answer), route
