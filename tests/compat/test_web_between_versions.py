"""This web gateway with the node of the previous release, and its gateway with this node at the newest level."""

import asyncio
from contextlib import asynccontextmanager

import pytest
from bot_day import ACME, AMEND, BID, NAMED, OCO, REPLACE, REPLACEMENT, A, bot_day, code_of, open_market, sign
from deployment import command_of, deployed_node
from exchange_under_test import COMMAND
from running_gateway import Trader, acme_trader

from git_history import PREVIOUS, RELEASES, program_at

pytestmark = pytest.mark.ci


@pytest.fixture
def released(tmp_path_factory):
    """The command of the previous release."""
    return command_of(program_at(RELEASES[PREVIOUS], tmp_path_factory))


@asynccontextmanager
async def market(directory, program):
    """A node with the market of ``acme_trader``."""
    async with deployed_node(directory, program, tick="0.01") as deployment:
        async with deployment.operator() as operator:
            await operator.set_rules("ACME", positions=True, maker_fee=1000, taker_fee=2000)
        yield deployment


@asynccontextmanager
async def gateway(deployment, program):
    """Account 7 at a new gateway."""
    async with deployment.web_gateway(program) as address:
        yield Trader(deployment.directory, address, *deployment.addresses)


async def test_a_bot_gets_the_same_answers_before_a_released_node(released, tmp_path):
    async with acme_trader() as trader:
        expected = await bot_day(trader)
    async with market(tmp_path, released) as deployment, gateway(deployment, COMMAND) as trader:
        assert await bot_day(trader, tls=deployment.operator_tls) == expected


@pytest.mark.parametrize("is_node_released", [True, False])
async def test_both_gateways_have_the_same_rows_of_all_markets(released, tmp_path, is_node_released):
    async def rows_at(trader):
        paths = [f"/api/v3/ticker/{name}" for name in ("24hr", "price", "bookTicker")]
        found = [await asyncio.to_thread(trader.get, path) for path in (*paths, "/api/v3/exchangeInfo")]
        rows = [*found[0], *found[1], *found[2], *found[3]["symbols"]]
        return [{name: value for name, value in row.items() if not name.endswith("Time")} for row in rows]

    async with (
        market(tmp_path, released if is_node_released else COMMAND) as deployment,
        gateway(deployment, released) as old,
        gateway(deployment, COMMAND) as new,
    ):
        async with deployment.operator() as operator:
            await operator.add_instrument("QUIET", "1", "1")
        for side, price, quantity in ("BUY", 90, 5), ("SELL", 90, 2), ("SELL", 95, 4), ("BUY", 95, 1):
            order = BID | {"side": side, "price": price, "quantity": quantity}
            assert code_of(await sign(new, "POST order", **order)()) is None
            assert await rows_at(new) == await rows_at(old)
        assert (await rows_at(new))[0]["count"] == 2


async def test_a_request_that_is_repeated_at_the_other_version_takes_effect_once(released, tmp_path):
    market_order = {"type": "MARKET", "side": "BUY", "quantity": 1, "cancelOrigClientOrderId": "a"}
    async with (
        market(tmp_path, COMMAND) as deployment,
        gateway(deployment, COMMAND) as new,
        gateway(deployment, released) as old,
    ):
        await open_market(new.node, deployment.operator_tls)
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
                assert again == answer, route


async def test_orders_that_a_release_has_filled_are_not_filled_again_by_this_gateway(released, tmp_path):
    async with (
        market(tmp_path, released) as deployment,
        gateway(deployment, released) as old,
        gateway(deployment, COMMAND) as new,
    ):
        await open_market(old.node, deployment.operator_tls)
        taker = BID | {"price": 100, "quantity": 1}
        requests = [sign(old, "POST order", newClientOrderId=name, **taker) for name in ("first", "next")]
        responses = [await request(old) for request in requests]
        assert [response.get("status") for response in responses] == ["FILLED"] * 2, responses
        assert [await request(new) for request in reversed(requests)] == responses[::-1]
        assert len(await new.ask("myTrades")) == 2
