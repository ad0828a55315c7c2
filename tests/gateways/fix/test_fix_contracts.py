"""FIX offers no futures, also to a client whose account trades them elsewhere."""

# ruff: noqa: F811 - arguments are fixtures

from contextlib import asynccontextmanager

import pytest
from tests.gateways.fix.fix_desk import RESET, Desk, exchange_node, gateway, log_on  # noqa: F401 - fixtures

from matchengine.venue.client.exchange import BUY, SELL

CONTRACT = "XYZ-PERP"
REFUSAL = f"UNKNOWN_INSTRUMENT: Symbol(55) {CONTRACT} is a futures contract, and FIX offers no futures"


@pytest.fixture
def desk(gateway):
    """Alice's account has a long position, an order "exit" and a conditional order "stop" before she logs on."""

    @asynccontextmanager
    async def start():
        clients = []

        async def prepare(client):
            await client.add_instrument("XYZ", "1", "1")
            await client.add_asset("USD", 2)
            await client.list_contract(CONTRACT, "1", "1", asset="USD", fund_account=9)
            await client.set_mark(CONTRACT, "100")
            await client.set_exempt([2])
            await client.set_limits(1, CONTRACT, max_order_quantity="50")
            await client.deposit(1, "USD", "1000")
            client.account = 2
            await client.new_order(CONTRACT, SELL, "9", "100", cl_ord_id="offer")
            client.account = 1
            await client.futures_transfer("20")
            await client.market_order(CONTRACT, BUY, "2", cl_ord_id="entry")
            await client.new_order(CONTRACT, SELL, "1", "120", cl_ord_id="exit", reduce_only=True)
            await client.market_order(CONTRACT, SELL, "1", cl_ord_id="stop", stop_price="50")
            clients.append(client)

        async with gateway(prepare) as (alice, reader):
            await log_on(alice)
            yield Desk(alice, *clients, reader)

    return start


async def test_a_session_hears_nothing_of_futures(desk):
    async with desk() as at:
        await at.exchange.futures_transfer("1")
        await at.exchange.market_order(CONTRACT, BUY, "1", cl_ord_id="more")
        await at.exchange.set_mark(CONTRACT, "60")
        assert not (await at.reader.wallet()).positions, "the account is liquidated"
        at.send("D", "spot")
        assert await at.hear(1, (150, 11, 55)) == ["0 spot XYZ"]


async def test_orders_in_contracts_can_be_neither_placed_nor_changed(desk):
    async with desk() as at:
        at.send("D", "new", {55: CONTRACT})
        at.send("D", "spot")
        assert await at.hear(2, (150, 11, 58)) == [f"8 new {REFUSAL}", "0 spot"]
        at.send("F", "cancel", {55: CONTRACT, 54: 2, 41: "stop"})
        at.send("G", "change", {55: CONTRACT, 54: 2, 41: "exit", 38: 1, 44: 130})
        assert await at.hear(2, (37, 11, 102)) == ["9: NONE cancel 1", "9: NONE change 1"]
        assert [order.text_id for order in await at.reader.open_orders()] == ["exit", "stop", "spot"]


@pytest.mark.parametrize(
    ("kind", "fields", "tags", "answer"),
    [
        ("x", {320: "q", 559: 4}, (393,), "y: 2"),
        ("x", {320: "q", 559: 0, 55: CONTRACT}, (560,), "y: 2"),
        ("AF", {584: "q", 585: 7}, (37, 911), "NONE 0"),
        ("H", {11: "exit", 55: CONTRACT, 54: 2}, (37, 103), "NONE 5"),
        ("AD", {568: "q", 569: 0}, (748,), "AQ: 0"),
        ("AN", {710: "q", 724: 0, 1: 1, 581: 1, 715: "20300101", 60: "20300101-00:00:00"}, (727,), "AO: 0"),
    ],
)
async def test_queries_omit_contracts(desk, kind, fields, tags, answer):
    async with desk() as at:
        at.alice.send(kind, *fields.items())
        assert await at.hear(1, tags) == [answer]
