"""This web gateway with the node of a release, and the gateway of a release with this node at its newest level."""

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

from git_history import RELEASES, program_at, releases_since
from matchengine.replication.client.version_window import OLDEST_RELEASE
from matchengine.venue.client.exchange import ExchangeClient
from tiers import nightly, nightly_but_last

pytestmark = pytest.mark.ci


@pytest.fixture
def release(tmp_path_factory, version):
    """The command that runs it."""
    sources = program_at(RELEASES[version], tmp_path_factory)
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
    """The answer without the zeros at the ends of its numbers: release 0.3.0 has fewer than eight decimals."""
    return json.loads(
        re.sub(r'"(-?\d+\.\d+)"', lambda found: f'"{Decimal(found[1]).normalize():f}"', json.dumps(answer))
    )


@pytest.mark.parametrize("version", nightly(["0.3.0"]))
async def test_a_bot_gets_the_same_answers_from_a_released_gateway(release):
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


@pytest.mark.parametrize("version", nightly_but_last(releases_since(OLDEST_RELEASE)))
async def test_a_bot_gets_the_same_answers_before_a_released_node(release, tmp_path):
    async with acme_trader() as trader:
        expected = await bot_day(trader)
    with old_node(release, tmp_path) as node:
        async with ExchangeClient(node) as operator, another_gateway(tmp_path, node) as trader:
            await operator.add_instrument("ACME", "0.01", "1")
            await operator.set_rules("ACME", positions=True, maker_fee=1000, taker_fee=2000)
            assert await bot_day(trader) == expected


@pytest.mark.parametrize("version", nightly_but_last(releases_since("0.3.0")))
async def test_a_request_that_is_repeated_at_the_other_version_takes_effect_once(release, version):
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
                if route == REPLACE and second is old and version == "0.3.0":
                    # It looks for the new order only in the answer to the second step, which is empty.
                    assert by_value(again["data"]["cancelResponse"]) == by_value(answer["cancelResponse"])
                else:
                    assert by_value(again) == by_value(answer), route
