"""This web gateway with the node of a release, and the gateway of a release with this node at its newest level."""

import json
import re
from contextlib import asynccontextmanager
from decimal import Decimal

import pytest
from bot_day import ACME, AMEND, BID, NAMED, OCO, REPLACE, REPLACEMENT, A, bot_day, code_of, essence, open_market, sign
from deployment import command_of, deployed_node
from exchange_under_test import COMMAND
from running_gateway import Trader, acme_trader

from git_history import RELEASES, program_at, releases_since
from matchengine.replication.client.nodes.version_window import OLDEST_RELEASE
from tiers import nightly, nightly_but_last

pytestmark = pytest.mark.ci


@pytest.fixture
def release(tmp_path_factory, version):
    """The command that runs it."""
    return command_of(program_at(RELEASES[version], tmp_path_factory))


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


def by_value(answer):
    """The answer without the zeros at the ends of its numbers: release 0.3.0 has fewer than eight decimals."""
    return json.loads(
        re.sub(r'"(-?\d+\.\d+)"', lambda found: f'"{Decimal(found[1]).normalize():f}"', json.dumps(answer))
    )


@pytest.mark.parametrize("version", nightly(["0.3.0"]))
async def test_a_bot_gets_the_same_answers_from_a_released_gateway(release, tmp_path):
    async with acme_trader() as trader:
        expected = await bot_day(trader)
    async with (
        market(tmp_path, COMMAND) as deployment,
        gateway(deployment, COMMAND) as trader,
        gateway(deployment, release) as old,
    ):
        # The release named every price "price" in its errors.
        renamed = json.loads(json.dumps(expected).replace("'stopPrice' has too", "'price' has too"))
        assert by_value(await bot_day(old, tls=deployment.operator_tls)) == by_value(renamed)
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
    async with market(tmp_path, release) as deployment, gateway(deployment, COMMAND) as trader:
        assert await bot_day(trader, tls=deployment.operator_tls) == expected


@pytest.mark.parametrize("version", nightly_but_last(releases_since("0.3.0")))
async def test_a_request_that_is_repeated_at_the_other_version_takes_effect_once(release, version, tmp_path):
    market_order = {"type": "MARKET", "side": "BUY", "quantity": 1, "cancelOrigClientOrderId": "a"}
    async with (
        market(tmp_path, COMMAND) as deployment,
        gateway(deployment, COMMAND) as new,
        gateway(deployment, release) as old,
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
                if route == REPLACE and second is old and version == "0.3.0":
                    # It looks for the new order only in the answer to the second step, which is empty.
                    assert by_value(again["data"]["cancelResponse"]) == by_value(answer["cancelResponse"])
                else:
                    assert by_value(again) == by_value(answer), route


@pytest.mark.parametrize("version", nightly_but_last(releases_since(OLDEST_RELEASE)))
async def test_orders_that_a_release_has_filled_are_not_filled_again_by_this_gateway(release, tmp_path):
    """Before its own node, a gateway of 0.7.0 gives only its first order the second key."""
    async with (
        market(tmp_path, release) as deployment,
        gateway(deployment, release) as old,
        gateway(deployment, COMMAND) as new,
    ):
        await open_market(old.node, deployment.operator_tls)
        taker = BID | {"price": 100, "quantity": 1}
        requests = [sign(old, "POST order", newClientOrderId=name, **taker) for name in ("first", "next")]
        responses = [await request(old) for request in requests]
        assert [response.get("status") for response in responses] == ["FILLED"] * 2, responses
        # In the same order, a gateway with that fault would happen to choose the same keys.
        assert [await request(new) for request in reversed(requests)] == responses[::-1]
        assert len(await new.ask("myTrades")) == 2
