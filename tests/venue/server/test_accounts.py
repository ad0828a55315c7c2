"""Limits and positions of accounts as typed messages, through the client."""

from __future__ import annotations

import asyncio
import sys
from subprocess import PIPE

import pytest

from matchengine.errors import RefusedError
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client.exchange import BUY, SELL, ExchangeClient


async def test_fills_are_booked_with_their_fees(trading, exchange_node):
    async with trading(level=2) as (client, reader), ExchangeClient([exchange_node.served_at], account=2) as maker:
        await client.set_rules("ACME", positions=True, maker_fee=1000, taker_fee=2500)
        await maker.new_order("ACME", SELL, "5.0", "2.00", cl_ord_id=1)
        await client.new_order("ACME", BUY, "3.0", "2.00", cl_ord_id=1)
        await client.new_order("ACME", SELL, "1.0", "3.00", cl_ord_id=2)
        (position,) = (await reader.account_status()).positions
        assert position == pb.Position(
            symbol="ACME", quantity="3.0", bought="3.0", bought_amount="6.000", sold="0.0", sold_amount="0.000",
            fees="0.015", limits=pb.AccountLimits(), cash="-6.015", bought_avg_px="2.0000",
        )  # fmt: skip
        status = await reader.instrument_status("ACME")
        assert (status.open, status.high, status.low, status.volume) == ("2.00", "2.00", "2.00", "3.0")


async def test_average_prices_are_rounded(trading, exchange_node):
    async with trading(level=2) as (client, reader), ExchangeClient([exchange_node.served_at], account=2) as maker:
        await client.set_rules("ACME", positions=True)
        await maker.new_order("ACME", SELL, "1.0", "2.00", cl_ord_id=1)
        await maker.new_order("ACME", SELL, "2.0", "2.05", cl_ord_id=2)
        await client.new_order("ACME", BUY, "3.0", "2.05", cl_ord_id=1)
        (position,) = (await reader.account_status()).positions
        assert (position.bought_avg_px, position.sold_avg_px, position.cash) == ("2.0333", "", "-6.100")


async def test_limits_are_set_told_and_removed(trading):
    wide = {"group": 7, "max_orders": 1, "max_rate": 1000}
    narrow = {"max_order_quantity": "5.0", "max_order_amount": "9.000", "max_position": "3.0"}
    fields = {field.name for field in pb.AccountLimits.DESCRIPTOR.fields}
    assert {*wide, *narrow, "blocked"} == fields
    async with trading(level=2) as (client, reader):
        await client.set_limits(1, **wide)
        await client.set_limits(1, "ACME", **narrow)
        account = await reader.account_status()
        assert account.limits == pb.AccountLimits(**wide)
        assert [position.limits for position in account.positions] == [pb.AccountLimits(**narrow)]
        rejected = await client.new_order("ACME", BUY, "4.0", "1.00", cl_ord_id=1)
        assert [report.reason for report in rejected] == ["POSITION_OUT_OF_LIMITS"]
        await client.set_limits(1, **dict.fromkeys(wide, 0))
        await client.set_limits(1, "ACME", **dict.fromkeys(narrow, ""))
        account = await reader.account_status()
        assert (account.limits, account.positions[0].limits) == (pb.AccountLimits(), pb.AccountLimits())


async def test_the_command_says_if_trades_do_not_count_for_the_position(trading, exchange_node):
    async with trading(level=2) as (client, _):

        async def complaint():
            command = ("account", "set", "1", "ACME", "--max-position", "3", "--addresses", exchange_node.served_at)
            process = await asyncio.create_subprocess_exec(
                sys.executable, "-m", "matchengine.cli.main", *command, stderr=PIPE
            )
            _, said = await process.communicate()
            assert process.returncode == 0
            return said.decode()

        assert "ACME does not book positions, so only open orders count for it" in await complaint()
        await client.set_rules("ACME", positions=True)
        assert await complaint() == ""


async def test_a_blocked_account_loses_its_orders(trading):
    async with trading(level=2) as (client, reader):
        await client.new_order("ACME", BUY, "4.0", "1.00", cl_ord_id=1)
        await client.set_limits(1, blocked=True)
        assert await reader.open_orders() == []
        rejected = await client.new_order("ACME", BUY, "4.0", "1.00", cl_ord_id=1)
        assert [report.reason for report in rejected] == ["ACCOUNT_BLOCKED"]


@pytest.mark.parametrize(
    ("symbol", "limits", "text"),
    [
        ("", {}, "the request has no value"),
        ("", {"max_position": "1.0"}, "max_position: this needs the symbol of an instrument"),
        ("ACME", {"blocked": True}, "blocked: this holds for all instruments; leave out the symbol"),
        ("ACME", {"max_position": "0.15"}, "max_position: '0.15' breaks the rule QUANTITY_TOO_PRECISE"),
        ("", {"max_orders": -1}, "max_orders: -1 is below 0"),
        ("NONE", {"max_position": "1.0"}, "symbol: 'NONE' is not listed"),
    ],
    ids=str,
)
async def test_a_limit_that_is_not_valid_is_refused_by_name(trading, symbol, limits, text):
    async with trading(level=2) as (client, _):
        with pytest.raises(RefusedError, match=text):
            await client.set_limits(1, symbol, **limits)


async def test_limits_need_their_level(trading):
    async with trading(level=1) as (client, _):
        with pytest.raises(RefusedError, match=r"limits of accounts: this needs feature level 0\.2"):
            await client.set_limits(1, blocked=True)
