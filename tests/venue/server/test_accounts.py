"""Limits and positions of accounts as typed messages, through the client."""

import pytest

from command_line import run_here
from matchengine.errors import RefusedError
from matchengine.testing import Venue
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client.exchange import BUY, SELL, ExchangeClient
from matchengine.venue.server import accounts


async def test_fills_are_booked_with_their_fees(trading, exchange_node):
    async with trading() as (client, reader), ExchangeClient([exchange_node.served_at], account=2) as maker:
        await client.set_rules("ACME", positions=True, maker_fee=1000, taker_fee=2500)
        await maker.new_order("ACME", SELL, "5.0", "2.00", cl_ord_id=1)
        await client.new_order("ACME", BUY, "3.0", "2.00", cl_ord_id=1)
        await client.new_order("ACME", SELL, "1.0", "3.00", cl_ord_id=2)
        (position,) = (await reader.account_status()).positions
        assert position == pb.Position(
            symbol="ACME", quantity="3.0", bought="3.0", bought_amount="6.000", sold="0.0", sold_amount="0.000",
            fees="0.015", limits=pb.AccountLimits(), cash="-6.015", bought_avg_px="2.0000", instrument=1,
        )  # fmt: skip
        status = await reader.instrument_status("ACME")
        assert (status.open, status.high, status.low, status.volume) == ("2.00", "2.00", "2.00", "3.0")


async def test_average_prices_are_rounded(trading, exchange_node):
    async with trading() as (client, reader), ExchangeClient([exchange_node.served_at], account=2) as maker:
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
    async with trading() as (client, reader):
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


@pytest.fixture
def venue(monkeypatch):
    monkeypatch.undo()  # a real backend
    with Venue('instruments.ACME = { tick = "0.05", lot = "0.1" }') as venue:
        yield venue


def command(venue, *words):
    done = run_here("account", *words, "--addresses", venue.address)
    assert done.code == 0, done.err
    return done


def test_the_command_lets_trades_count_for_a_position_limit(venue):
    venue.client(1).set_rules("ACME", positions=False)
    assert command(venue, "set", "1", "ACME", "--max-position", "3").err == ""
    assert venue.reader(1).instrument_status("ACME").rules.positions


async def test_a_blocked_account_loses_its_orders(trading):
    async with trading() as (client, reader):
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
    async with trading() as (client, _):
        with pytest.raises(RefusedError, match=text):
            await client.set_limits(1, symbol, **limits)


async def test_a_thousand_accounts_get_their_limits_in_as_few_entries_as_hold_them(trading):
    changes = [{"account": n, "symbol": "ACME", "max_position": f"{n}.0"} for n in range(1, 1001)]
    changes += [{"account": n, "max_orders": n, "max_rate": 5} for n in range(1, 1001)]
    async with trading() as (client, reader):
        before = client.session.acknowledged
        await client.set_many_limits(iter(changes))
        assert client.session.acknowledged - before == 3
        for number in (1, 139, 140, 1000):
            account = await reader.for_account(number).account_status()
            assert account.limits == pb.AccountLimits(max_orders=number, max_rate=5)
            assert account.positions[0].limits.max_position == f"{number}.0"


@pytest.mark.parametrize(
    ("wrong", "kind", "text"),
    [
        (
            {"account": 2, "symbol": "ACME", "max_position": "0.01"},
            RefusedError,
            "account 2: max_position: '0.01'.*; 0 ch",
        ),
        ({"account": 2, "symbol": "NONE", "max_position": "1"}, RefusedError, "'NONE' is not listed; 0 changes"),
        ({"account": 2}, RefusedError, "account 2: .* no value"),
        ({"account": 2, "max_order": 1}, ValueError, "max_order"),
        ({"account": 2, "symbol": "ACME", "max_position": 1.5}, TypeError, "'max_position': 1.5"),
        ({"max_orders": 1}, ValueError, "change 1 has no account"),
    ],
)
async def test_a_change_that_is_not_valid_keeps_the_others_from_being_made(trading, wrong, kind, text):
    async with trading() as (client, reader):
        with pytest.raises(kind, match=text):
            await client.set_many_limits([{"account": 1, "max_orders": 1}, wrong])
        assert (await reader.account_status()).limits == pb.AccountLimits()


async def test_a_refusal_is_found_behind_the_cancellations_of_a_blocked_account(trading, monkeypatch):
    # No valid request is refused, short of a million accounts.
    pack = accounts.pack_setting
    monkeypatch.setattr(accounts, "pack_setting", lambda *each: pack(*each[:3], 9 * each[3], each[4]))
    async with trading() as (client, reader):
        await client.new_order("ACME", BUY, "1.0", "1.00", cl_ord_id=1)
        changes = [
            {"account": 1, "blocked": True, "max_rate": 9},
            {"account": 2, "symbol": "ACME", "max_position": "1"},
        ]
        with pytest.raises(RefusedError, match="account 2: UNKNOWN_INSTRUMENT; 1 changes were made"):
            await client.set_many_limits(changes)
        assert await reader.open_orders() == []


def test_the_command_sets_a_range_and_imports_a_file(venue, tmp_path):
    (file := tmp_path / "limits.csv").write_text("account,symbol,max_rate,max_position\n2,,none,\n2,ACME,,2.5\n")
    command(venue, "set", "1-2", "--max-rate", "9")
    assert command(venue, "import", file, "--json").out == '{"rows":2,"accounts":1}\n'
    found = [venue.reader(number).account_status() for number in (1, 2, 3)]
    assert [each.limits.max_rate for each in found] == [9, 0, 0]
    assert found[1].positions[0].limits.max_position == "2.5"
