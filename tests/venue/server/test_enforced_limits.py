"""A limit or rule that is accepted is enforced, with no other setting beside it."""

from itertools import count

import pytest

from matchengine.errors import BusyError, RefusedError
from matchengine.exchange.layout import MAX_COMMANDS
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client.exchange import BUY, SELL
from matchengine.venue.server.accounts import pack_limits
from matchengine.venue.server.node_exchange import engine_of
from matchengine.venue.server.position_limits import PositionLimits

ids = count(1)


def limit(quantity, price, **terms):
    return lambda client: client.new_order("ACME", BUY, quantity, price, cl_ord_id=next(ids), **terms)


def market(quantity="", **terms):
    return lambda client: client.market_order("ACME", BUY, quantity, cl_ord_id=next(ids), **terms)


async def amended(client):
    await client.new_order("ACME", BUY, "1", "9", cl_ord_id=(name := next(ids)))
    return await client.replace("ACME", name, "5", "9")


async def twice(client):
    return await limit("1", "9")(client) + await limit("1", "9")(client)


async def flood(client):
    order = {
        "symbol": "ACME",
        "side": BUY,
        "ord_type": pb.ORD_TYPE_LIMIT,
        "quantity": "1",
        "price": "9",
        "time_in_force": 1,
    }
    return await client.send([pb.Command(account=1, new_order=order | {"cl_ord_id": next(ids)}) for _ in range(2)])


async def in_pieces(client):
    return [report for _ in range(4) for report in await market("1")(client)]


#: Ways to ask for more than 3 lots, and for more than 35 in notional.
LARGE = [limit("5", "9"), market("5"), market(amount="60"), limit("5", "20", stop_price="20"), amended]
#: For each setting: a value, the reason, and the orders that it has to stop.
RULES = {
    "phase": (pb.PHASE_HALTED, "NOT_IN_THIS_PHASE", [limit("1", "9"), market("1")]),
    "low_price": ("9.5", "PRICE_OUT_OF_LIMITS", [limit("1", "9"), limit("1", "9", stop_price="20")]),
    "high_price": ("9.5", "PRICE_OUT_OF_LIMITS", [limit("1", "10"), limit("1", "20", stop_price="20")]),
    "min_quantity": ("2", "QUANTITY_OUT_OF_LIMITS", [limit("1", "9"), market("1"), market(amount="10")]),
    "max_quantity": ("3", "QUANTITY_OUT_OF_LIMITS", LARGE),
    "min_amount": ("20", "AMOUNT_OUT_OF_LIMITS", [limit("1", "9"), limit("1", "9", stop_price="20")]),
    "max_amount": ("35", "AMOUNT_OUT_OF_LIMITS", LARGE),
    "collar": ("1", "BEYOND_COLLAR", [market("20"), market(amount="200")]),
    "band": ("1", "BEYOND_BAND", [market(amount="200"), limit("20", "15", time_in_force=pb.TIME_IN_FORCE_IOC)]),
    "price_digits": (2, "PRICE_OFF_TICK", [limit("1", "9.05")]),
    "price_steps": ("0:0.1", "PRICE_OFF_TICK", [limit("1", "9.05")]),
}
LIMITS = {
    "blocked": (True, "ACCOUNT_BLOCKED", [limit("1", "9"), market("1")]),
    "max_orders": (1, "TOO_MANY_ORDERS", [twice]),
    "max_rate": (1, "TOO_FAST", [flood]),
    "max_order_quantity": ("3", "QUANTITY_OUT_OF_LIMITS", LARGE),
    "max_order_amount": ("35", "AMOUNT_OUT_OF_LIMITS", LARGE),
    "max_position": ("3", "POSITION_OUT_OF_LIMITS", [*LARGE, in_pieces]),
}
CASES = [(name, place) for name, (_, _, orders) in (RULES | LIMITS).items() for place in range(len(orders))]
#: These stop no order by themselves, or have tests of their own.
OTHERS = {
    *("static_band", "reference_price", "cancel_beyond_band", "auction_time", "positions", "anonymous", "group"),
    *("maker_fee", "taker_fee", "maker_rebate", "pro_rata", "min_share", "top_order", "reprice_post_only"),
    *("refresh_seed", "continuous_at", "pre_open_at", "opening_auction_at", "closing_auction_at", "closed_at"),
    "closes_at",
}


def test_no_setting_is_forgotten():
    fields = {*pb.InstrumentRules.DESCRIPTOR.fields_by_name, *pb.AccountLimits.DESCRIPTOR.fields_by_name}
    assert fields == {*RULES, *LIMITS, *OTHERS}


@pytest.mark.parametrize(("name", "place"), CASES)
async def test_a_setting_stops_what_breaks_it(trading, name, place):
    value, reason, orders = (RULES | LIMITS)[name]
    async with trading() as (client, _):
        for price in "10", "15":
            await client.new_order("ACME", SELL, "10", price, cl_ord_id=next(ids), account=2)
        await client.market_order("ACME", BUY, "1", cl_ord_id=next(ids), account=3)
        if name in RULES:
            await client.set_rules("ACME", **{name: value})
        else:
            await client.set_limits(1, "ACME" if isinstance(value, str) else "", **{name: value})
        assert reason in {report.reason for report in await orders[place](client)}


async def is_tracked(reader, symbol="ACME"):
    return (await reader.instrument_status(symbol)).rules.positions


async def test_positions_stay_on_until_the_last_position_limit_is_removed(trading):
    async with trading() as (client, reader):
        await client.add_instrument("OTHER", "1", "1")
        await client.set_limits(7, "ACME", max_position="")
        assert not await is_tracked(reader)
        await client.set_limits(7, "ACME", max_position="3")
        await client.set_limits(8, "OTHER", max_position="3")
        await client.change_instrument("ACME", "0.01", "0.1")
        with pytest.raises(RefusedError, match="positions: account 7 has a max_position in ACME"):
            await client.set_rules("ACME", positions=False)
        assert await is_tracked(reader)
        await client.set_limits(7, "ACME", max_position="")
        await client.set_rules("ACME", positions=False)
        assert not await is_tracked(reader)


async def test_positions_stay_on_while_a_position_limit_is_on_its_way(trading, exchange_node):
    async with trading():
        acme = engine_of(exchange_node).find_instrument("ACME")
        watch = PositionLimits(exchange_node)
        with watch.arming(pack_limits(7, acme, pb.AccountLimits(max_position="3"))), pytest.raises(BusyError):
            await watch.check_rules(acme, pb.InstrumentRules(positions=False))


async def test_an_import_of_any_size_arms_its_limits_also_beside_a_contract(trading):
    async with trading() as (client, reader):
        await client.add_asset("USD", 2)
        await client.list_contract("C", "1", "1", asset="USD", fund_account=9)
        rows = [{"account": each, "symbol": "ACME", "max_position": "3"} for each in range(MAX_COMMANDS)]
        await client.set_many_limits([*rows, {"account": 1, "symbol": "C", "max_position": "3"}])
        assert await is_tracked(reader)
        assert not await is_tracked(reader, "C")


async def test_digits_that_a_tick_table_would_override_are_refused(trading):
    async with trading() as (client, reader):
        with pytest.raises(RefusedError, match="price_digits: 2 has no effect"):
            await client.set_rules("ACME", price_steps="0:0.1", price_digits=2)
        await client.set_rules("ACME", price_steps="0:0.1")
        with pytest.raises(RefusedError, match="price_digits: 2 has no effect"):
            await client.set_rules("ACME", price_digits=2)
        await client.set_rules("ACME", price_steps="", price_digits=2)
        assert (await reader.instrument_status("ACME")).rules.price_digits == 2
