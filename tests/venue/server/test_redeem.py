"""Redemptions as clients meet them at a node."""

from contextlib import aclosing, asynccontextmanager

import pytest

from matchengine import BUY, SELL, FundingError, RefusedError, fundings
from matchengine.exchange import redemptions
from matchengine.service import exchange_services
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client.exchange import ExchangeClient, ExchangeReader
from matchengine.venue.server import node_exchange

HOLDER, PAYER = 1, 900


@pytest.fixture
def venue(serving, make_node, monkeypatch):
    """``async with venue() as (client, reader)``: the holder has 10 YES and offers 4, and the payer has 2,000 USD."""
    monkeypatch.setattr(node_exchange, "_INTERVAL_S", 0.01)

    @asynccontextmanager
    async def start():
        node = make_node()
        async with serving(node, exchange_services):
            here = [node.served_at]
            async with ExchangeClient(here, account=HOLDER) as client, ExchangeReader(here, account=HOLDER) as reader:
                await client.add_asset("USD", 2)
                await client.add_asset("YES", 0)
                await client.add_instrument("YES", "0.01", "1", base="YES", quote="USD")
                await client.fund([fundings.deposit(HOLDER, "YES", "10"), fundings.deposit(PAYER, "USD", "2000")])
                await client.new_order("YES", SELL, "4", "0.90", cl_ord_id=1)
                yield client, reader

    return start


async def test_a_holder_sees_a_redemption_in_its_reports_movements_and_statement(venue):
    async with venue() as (client, reader):
        before = (await reader.balances()).sequence
        done = await client.redeem("YES", 1, "USD", PAYER)
        assert (done.price, done.units, done.holders, done.paid, done.finished) == ("1.00", "10", 1, "10.00", True)
        assert await reader.redemption("YES") == done
        async with aclosing(reader.reports(after=before)) as stream:
            canceled, *moved = [await anext(stream) for _ in range(3)]
        assert (canceled.exec_type, canceled.reason) == ("4", "ASSET_RETIRED")
        told = [(each.change.kind, each.change.source, each.change.amount, each.balances[0].asset) for each in moved]
        kind = pb.CHANGE_KIND_REDEMPTION
        assert told == [(kind, "YES", "-10", "YES"), (kind, "YES", "10.00", "USD")]
        rows = (await reader.past_movements(asset="USD")).movements
        assert [(each.kind, each.amount) for each in rows] == [(kind, "10.00")]
        lines = {each.asset: (each.redemptions, each.closing) for each in await reader.statement()}
        assert lines == {"YES": ("-10", "0"), "USD": ("10.00", "10.00")}


async def test_a_subscriber_learns_that_the_market_is_delisted(venue):
    async with venue() as (client, reader), aclosing(reader.follow_status("YES")) as stream:
        await anext(stream)
        await client.redeem("YES", 0, "USD", PAYER)
        async for status in stream:
            if status.rules.phase == pb.PHASE_DELISTED:
                break
        assert status.rules.phase == pb.PHASE_DELISTED


async def test_the_leader_finishes_a_large_redemption_and_the_caller_sees_the_progress(venue, monkeypatch):
    monkeypatch.setattr(redemptions, "ORDERS_PER_ENTRY", 1)
    async with venue() as (client, reader):
        await client.fund([fundings.deposit(account, "YES", "1") for account in range(1000, 2200)])
        await client.new_order("YES", SELL, "4", "0.95", cl_ord_id=2)
        seen = []
        done = await client.redeem("YES", "0.125", "USD", PAYER, on_progress=seen.append)
        assert (seen[0].units_left, seen[0].finished) == ("1210", False)
        assert (done.price, done.holders, done.paid, done.repeated) == ("0.125", 1201, "145.25", False)
        assert (await reader.for_account(PAYER).balances()).balances[0].free == "1854.75"
        done.repeated = True
        assert await client.redeem("YES", "0.1250", "USD", PAYER) == done


@pytest.mark.parametrize(
    ("terms", "text"),
    [
        (("YES", "201", "USD", PAYER), "INSUFFICIENT_FUNDS: account 900 needs 2010.00 USD, and 2000.00 USD is"),
        (("USD", "0", "YES", PAYER), "ASSET_IN_USE: YES is priced in USD; delist it first"),
        (("YES", "-1", "USD", PAYER), "price: '-1' is below 0"),
        (("YES", "one", "USD", PAYER), "price: 'one' is not a decimal number"),
        (("YES", "", "USD", PAYER), "price: '' is not a decimal number"),
        (("YES", "0." + "1" * 19, "USD", PAYER), "has more than 18 decimals"),
        (("YES", "1" + "0" * 20, "USD", PAYER), "is not below 100000000000000000000"),
        (("YES", "1", "YES", PAYER), "currency: YES is the asset to redeem"),
        (("NO", "1", "USD", PAYER), "asset: .*NO"),
        (("YES", "1", "EUR", PAYER), "currency: .*EUR"),
    ],
)
async def test_a_refusal_names_its_cause(venue, terms, text):
    async with venue() as (client, reader):
        with pytest.raises(RefusedError, match=text):
            await client.redeem(*terms)
        with pytest.raises(RefusedError, match="YES has not been redeemed"):
            await reader.redemption("YES")
        assert (await client.cancel(1))[0].exec_type == "4"


async def test_a_withdrawal_or_a_freeze_is_in_the_way_until_it_ends(venue):
    async with venue() as (client, _):
        await client.withdraw(HOLDER, "YES", "1", source="bank", number=1)
        await client.freeze(PAYER)
        with pytest.raises(RefusedError, match="WITHDRAWALS_ARE_OPEN: withdrawals of YES are open; post or void"):
            await client.redeem("YES", 1, "USD", PAYER)
        await client.post_withdrawal("bank", 1)
        with pytest.raises(RefusedError, match="ACCOUNT_FROZEN: account 900 is frozen"):
            await client.redeem("YES", 1, "USD", PAYER)
        await client.unfreeze(PAYER)
        assert (await client.redeem("YES", 1, "USD", PAYER)).paid == "9.00"


async def test_what_is_refused_after_a_redemption_says_why(venue):
    async with venue() as (client, _):
        await client.deposit(HOLDER, "USD", "1")
        await client.new_order("YES", BUY, "1", "0.90", cl_ord_id=2)
        await client.redeem("YES", 1, "USD", PAYER)
        with pytest.raises(RefusedError, match=r"OTHER_TERMS: YES is redeemed at 1\.00 USD, paid by account 900"):
            await client.redeem("YES", 0, "USD", PAYER)
        with pytest.raises(FundingError, match="ASSET_RETIRED: YES is redeemed"):
            await client.deposit(HOLDER, "YES", "1")
        with pytest.raises(RefusedError, match="ASSET_RETIRED: YES is redeemed"):
            await client.bust(1)
        listed = await client.add_instrument("YES", "0.01", "1", base="YES", quote="USD", relist=True)
        assert (listed.reason, "is redeemed" in listed.text) == ("ASSET_RETIRED", True)
