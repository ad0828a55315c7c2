"""An account's own fee rates, through the service and the client."""

from contextlib import asynccontextmanager
from decimal import Decimal

import pytest

from matchengine.errors import RefusedError
from matchengine.exchange.matching_engine import MatchingEngine
from matchengine.replication.ingress.request_errors import InvalidArgumentError
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client.exchange import BUY, SELL, ExchangeClient
from matchengine.venue.server.account_fees import pack_fees
from matchengine.venue.server.instrument_rules import pack_instrument


@pytest.fixture
def gold(trading):
    """GOLD costs a maker 200 and a taker 500 millionths, and at most 1000.  ACME has no assets."""

    @asynccontextmanager
    async def start():
        async with trading() as (client, reader):
            await client.add_asset("USD", 2)
            await client.add_asset("GOLD", 0)
            await client.add_instrument("GOLD", "1", "1", base="GOLD", quote="USD", max_fee=1000, fee_account=9)
            await client.set_rules("GOLD", maker_fee=200, taker_fee=500)
            await client.list_contract("GOLD-PERP", "1", "1", asset="USD", fund_account=8, maker_fee=30, taker_fee=70)
            yield client, reader

    return start


async def fees_of(reader):
    return [*(await reader.account_status()).fees]


async def test_each_rate_is_set_kept_and_cleared_by_itself_and_0_is_a_rate(gold):
    async with gold() as (client, reader):
        await client.set_fees(1, "GOLD", maker_fee=-50)
        assert await fees_of(reader) == [pb.AccountFees(symbol="GOLD", maker_fee=-50, taker_fee=500, own_maker_fee=-50)]
        await client.set_fees(1, "GOLD", taker_fee=0)
        assert await fees_of(reader) == [
            pb.AccountFees(symbol="GOLD", maker_fee=-50, own_maker_fee=-50, own_taker_fee=0)
        ]
        await client.set_fees(1, "GOLD", maker_fee=None)
        assert await fees_of(reader) == [pb.AccountFees(symbol="GOLD", maker_fee=200, own_taker_fee=0)]
        assert await fees_of(reader.for_account(2)) == []
        await client.set_fees(1, "GOLD", taker_fee=None)
        assert await fees_of(reader) == []


async def test_a_resting_order_pays_the_rate_at_its_fill(gold, exchange_node):
    async with gold() as (client, reader), ExchangeClient([exchange_node.served_at], account=2) as taker:
        await client.deposit(1, "USD", "20020")
        await client.deposit(2, "GOLD", "2")
        await client.new_order("GOLD", BUY, "2", "10000", cl_ord_id=1)
        for name, rate in enumerate((1000, -100), 1):
            await client.set_fees(1, "GOLD", maker_fee=rate)
            await taker.new_order("GOLD", SELL, "1", "10000", cl_ord_id=name)
        owned = {each.account: Decimal(each.free) async for each in reader.all_balances("USD")}
        assert owned == {1: 20 - 10 + 1, 2: 20_000 - 5 - 5, 9: 10 + 5 - 1 + 5}


async def test_the_rates_in_force_follow_the_instrument(gold):
    async with gold() as (client, reader):
        await client.set_fees(1, "GOLD", maker_fee=-50, taker_fee=900)
        await client.set_assets("GOLD", "GOLD", "USD", max_fee=600, fee_account=9)
        await client.change_instrument("GOLD", lot_size="2")
        assert await fees_of(reader) == [
            pb.AccountFees(symbol="GOLD", maker_fee=-50, taker_fee=600, own_maker_fee=-50, own_taker_fee=900)
        ]
        for account, highest in (1, 600), (2, 500):
            overview = (await reader.for_account(account).account_status(with_overview=True)).overview
            assert overview.max_taker_fee == highest
        await client.delist_instrument("GOLD")
        assert await fees_of(reader) == []


async def test_a_contract_has_own_rates_and_an_instrument_without_fees_charges_none(gold):
    async with gold() as (client, reader):
        await client.set_fees(1, "ACME", taker_fee=9)
        await client.set_fees(1, "GOLD-PERP", maker_fee=0)
        assert await fees_of(reader) == [
            pb.AccountFees(symbol="ACME", own_taker_fee=9),
            pb.AccountFees(symbol="GOLD-PERP", taker_fee=70, own_maker_fee=0),
        ]


@pytest.mark.parametrize(
    ("symbol", "rates", "error", "said"),
    [
        ("GOLD", {}, RefusedError, "has no rate"),
        ("GOLD", {"maker_fee": 1, "taker_fee": 1001}, RefusedError, "taker_fee: 1001 .* above the max_fee of 1000"),
        ("GOLD", {"taker_fee": -1}, RefusedError, "taker_fee: -1 .* only a maker"),
        ("GOLD", {"maker_fee": -(2**31)}, RefusedError, "maker_fee: -2147483648 .* more than the whole amount"),
        ("ACME", {"maker_fee": -1}, RefusedError, "maker_fee: -1 .* fee mode is quote"),
        ("GOLD-PERP", {"maker_fee": -1}, RefusedError, "maker_fee: -1 .* fee mode is quote"),
        ("GOLD-PERP", {"taker_fee": 100_001}, RefusedError, "taker_fee: 100001 .* limit of 100000"),
        ("NONE", {"taker_fee": 1}, RefusedError, "NONE"),
        ("GOLD", {"taker_fee": 0.001}, TypeError, "taker_fee: 0.001 is not a whole number of millionths"),
        ("GOLD", {"taker": 1}, TypeError, "taker: is not one of maker_fee, taker_fee"),
    ],
)
async def test_an_invalid_rate_is_refused_and_sets_nothing(gold, symbol, rates, error, said):
    async with gold() as (client, reader):
        with pytest.raises(error, match=said):
            await client.set_fees(1, symbol, **rates)
        assert await fees_of(reader) == []


@pytest.mark.parametrize(
    ("fields", "said"),
    [({"maker_fee": 0, "clear_maker_fee": True}, "keep one of the two"), ({"maker_fee": -(2**31)}, "whole amount")],
)
def test_the_service_refuses_what_only_another_client_can_send(fields, said):
    engine = MatchingEngine()
    engine.execute(pack_instrument("ACME", "1", "1"), 0)
    with pytest.raises(InvalidArgumentError, match=said):
        pack_fees(engine, engine.instruments[0], pb.SetFeesRequest(**fields))
