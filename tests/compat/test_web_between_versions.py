"""This web gateway with a node of release 0.3.0, and the gateway of that release with this node at its newest level."""

import asyncio
import sys
from contextlib import asynccontextmanager, contextmanager

import pytest
from bot_day import ACME, AMEND, BID, NAMED, OCO, REPLACE, REPLACEMENT, A, bot_day, code_of, open_market, sign
from exchange_under_test import Exchange, get
from running_gateway import KEYS, Trader, acme_trader, another_gateway

from git_history import RELEASES, program_at
from matchengine.venue.client.exchange import ExchangeClient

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


async def test_a_bot_gets_the_same_answers(release, tmp_path):
    async with acme_trader() as trader:
        expected = await bot_day(trader)
    async with acme_trader() as trader, old_gateway(release, trader) as old:
        assert await bot_day(old) == expected
    with old_node(release, tmp_path) as node:
        async with ExchangeClient(node) as operator, another_gateway(tmp_path, node) as trader:
            await operator.add_instrument("ACME", "0.01", "1")
            await operator.set_rules("ACME", positions=True, maker_fee=1000, taker_fee=2000)
            assert await bot_day(trader) == expected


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
                    assert again["data"]["cancelResponse"] == answer["cancelResponse"]
                else:
                    assert again == answer, route
