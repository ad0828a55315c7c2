"""Assets, funding, fees and busts as clients meet them at a node."""

import asyncio
from contextlib import aclosing, asynccontextmanager

import pytest

from gateway_orders import ThroughGateway
from matchengine import BUY, SELL, FundingError, RefusedError, SessionRefusedError, fundings
from matchengine.exchange.money_codec import FundingRequest, pack_funding
from matchengine.exchange.types import MovementKind, Reason
from matchengine.replication.contracts.backend import Failure
from matchengine.service import InvalidArgumentError, exchange_services
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client.exchange import ExchangeClient, ExchangeReader
from matchengine.venue.client.packed_pages import page_rows
from matchengine.venue.server import balances, funding
from matchengine.venue.server.node_exchange import add_exchange_metrics

BUYER, SELLER, FEES, COVER = 1, 2, 9, 8


@pytest.fixture
def venue(serving, make_node):
    """``async with venue() as (node, buyer, seller, reader)``: 2,000 USD against 100 ACME, at 0.02 % and 0.05 %."""

    @asynccontextmanager
    async def start(buyers_class=ExchangeClient):
        node = make_node()
        async with serving(node, exchange_services):
            here = [node.served_at]
            async with (
                buyers_class(here, account=BUYER) as buyer,
                ExchangeClient(here, account=SELLER) as seller,
                ExchangeReader(here, account=BUYER) as reader,
            ):
                await buyer.add_asset("USD", 2)
                await buyer.add_asset("ACME", 0)
                await buyer.add_instrument("ACME", "0.01", "1")
                await buyer.set_assets("ACME", "ACME", "USD", fee_account=FEES, max_fee=500)
                await buyer.set_rules("ACME", maker_fee=200, taker_fee=500, positions=True)
                await buyer.fund([fundings.deposit(BUYER, "USD", "2000"), fundings.deposit(SELLER, "ACME", "100")])
                yield node, buyer, seller, reader

    return start


def held(rows):
    return {each.asset: (each.free, each.locked) for each in rows}


async def owned(reader, account):
    return held((await reader.for_account(account).balances()).balances)


async def trade(buyer, seller):
    await seller.new_order("ACME", SELL, "40", "9.90", cl_ord_id=1)
    return await buyer.new_order("ACME", BUY, "100", "10.00", cl_ord_id="first")


async def first(stream, count):
    async with aclosing(stream):
        return [await anext(stream) for _ in range(count)]


# --- orders --------------------------------------------------------------------------------


@pytest.mark.parametrize("client", [ExchangeClient, ThroughGateway])
async def test_answers_have_fees_and_shortfalls(venue, client):
    async with venue(client) as (_, buyer, seller, reader):
        fills = [each for each in await trade(buyer, seller) if each.exec_type == "F"]
        own = (BUYER, "0.20", "USD", pb.LIQUIDITY_TAKER)
        other = (SELLER, "0.08", "USD", pb.LIQUIDITY_MAKER)
        expected = [own] if client is ThroughGateway else [own, other]
        assert [(each.account, each.fee, each.fee_asset, each.liquidity) for each in fills] == expected
        (change,) = await buyer.replace("ACME", "first", price="30.00")
        assert (change.reason, change.text) == ("INSUFFICIENT_FUNDS", "needs 1800.90 USD, and 1603.80 USD is available")
        assert (change.trade_id, change.last_px, change.last_qty) == (0, "", "")
        (sale,) = await seller.new_order("ACME", SELL, "61", "11.00", cl_ord_id=2)
        assert sale.text == "needs 61 ACME, and 60 ACME is available"
        assert await owned(reader, BUYER) == {"USD": ("1003.50", "600.30"), "ACME": ("40", "0")}
        (position,) = (await reader.account_status()).positions
        assert (position.fees, position.cash) == ("0.20", "-396.20")


async def test_fills_without_assets_have_their_liquidity_and_a_booked_fee(venue):
    async with venue() as (_, buyer, seller, _reader):
        await buyer.add_instrument("PLAIN", "0.01", "1")
        await seller.new_order("PLAIN", SELL, "2", "100", cl_ord_id=1)
        _, unbooked, _ = await buyer.new_order("PLAIN", BUY, "1", "100", cl_ord_id=1)
        await buyer.set_rules("PLAIN", positions=True, taker_fee=1000)
        _, booked, _ = await buyer.new_order("PLAIN", BUY, "1", "100", cl_ord_id=2)
        found = [(each.fee, each.fee_asset, each.liquidity) for each in (unbooked, booked)]
        assert found == [("", "", pb.LIQUIDITY_TAKER), ("0.10", "", pb.LIQUIDITY_TAKER)]


async def test_a_rebate_is_a_makers_fee_below_0(venue):
    async with venue() as (_, buyer, seller, reader):
        await buyer.set_rules("ACME", maker_fee=-300)
        rules = (await reader.instrument_status("ACME")).rules
        assert (rules.maker_rebate, rules.HasField("maker_fee")) == (300, False)
        assert [each.fee for each in await trade(buyer, seller)] == ["", "0.20", "-0.12"]
        with pytest.raises(RefusedError, match="taker_fee: 501 millionths are above the max_fee of 500"):
            await buyer.set_rules("ACME", taker_fee=501)
        await buyer.add_instrument("PLAIN", "0.01", "1")
        with pytest.raises(RefusedError, match="maker_rebate: 1 needs an instrument with assets"):
            await buyer.set_rules("PLAIN", maker_fee=-1)


async def test_a_buy_by_amount_stops_at_its_limit(venue):
    async with venue() as (_, buyer, seller, reader):
        await seller.new_order("ACME", SELL, "4", "10.00", cl_ord_id=1)
        await seller.new_order("ACME", SELL, "4", "20.00", cl_ord_id=2)
        _, fill, _, end = await buyer.new_order(
            "ACME", BUY, "", "10.10", amount="100", time_in_force=pb.TIME_IN_FORCE_IOC, cl_ord_id=1
        )
        assert (fill.last_qty, fill.last_px, end.reason) == ("4", "10.00", "IOC_REMAINDER")
        last = (await reader.order(cl_ord_id=1)).last_report
        assert (last.by_amount, last.price, last.order_qty) == (True, "10.10", "10")
        (resting,) = await buyer.new_order("ACME", BUY, "", "10.10", amount="100", cl_ord_id=2)
        assert resting.reason == "TERMS_NOT_ALLOWED"


async def test_orders_have_an_amount_a_profit_to_take_an_activation_and_a_new_stop_price(venue):
    async with venue() as (_, buyer, seller, reader):
        await seller.new_order("ACME", SELL, "40", "10.00", cl_ord_id=1)
        _, fill, _ = await buyer.market_order("ACME", BUY, amount="109.999", cl_ord_id=1)
        assert (fill.last_qty, (await reader.order(cl_ord_id=1)).last_report.by_amount) == ("10", True)
        (both,) = await buyer.market_order("ACME", BUY, "1", amount="105", cl_ord_id=2)
        assert both.reason == "QUANTITY_MALFORMED"
        assert (await buyer.market_order("ACME", BUY, amount="0.009", cl_ord_id=2))[0].reason == "QUANTITY_ZERO"
        await buyer.market_order("ACME", SELL, "1", cl_ord_id=3, stop_price="12.00", take_profit=True)
        await buyer.replace("ACME", 3, stop_price="13.00")
        await buyer.market_order("ACME", SELL, "1", cl_ord_id=4, trail="0.50", activation_price="11.00")
        profit, trailing = await reader.open_orders()
        assert (profit.take_profit, profit.last_report.take_profit, profit.stop_price) == (True, True, "13.00")
        assert (trailing.activation_price, trailing.last_report.activation_price) == ("11.00", "11.00")
        assert not trailing.last_report.min_quantity


# --- feeds and busts -----------------------------------------------------------------------


async def test_the_feed_has_every_change_of_a_balance_and_only_orders_are_tracked(venue):
    async with venue() as (_, buyer, seller, reader):
        await trade(buyer, seller)
        async with aclosing(reader.follow_orders()) as orders:
            assert (await anext(orders)).leaves_qty == "60"
            await buyer.bust(1)
            await buyer.transfer(BUYER, SELLER, "USD", "0.50", source="desk", number=1)
            await buyer.cancel("first")
            assert (await anext(orders)).last_report.exec_type == "4"
        reports = await first(reader.reports(after=0), 6)
        assert [(each.sequence, each.exec_type) for each in reports] == [*enumerate("M0FHM4", 1)]
        deposit, _, fill, bust, transfer, cancel = reports
        assert deposit.change == pb.BalanceChange(
            kind=pb.CHANGE_KIND_DEPOSIT, amount="2000.00", source="auto", number=1
        )
        assert deposit.ord_status == transfer.ord_status == ""
        assert held(fill.balances) == {"USD": ("1003.50", "600.30"), "ACME": ("40", "0")}
        assert (bust.trade_id, bust.fee, held(bust.balances)["USD"]) == (1, "-0.20", ("1399.70", "600.30"))
        assert (transfer.change.amount, transfer.change.other_account) == ("-0.50", SELLER)
        assert held(cancel.balances) == {"USD": ("1999.50", "0.00")}
        assert (await reader.order(cl_ord_id="first")).last_report == cancel
        assert list((await reader.past_orders(cl_ord_id=cancel.cl_ord_id)).reports) == [cancel]


async def test_a_feed_that_goes_on_before_a_bust_begins_with_the_position_of_then(venue):
    async with venue() as (_, buyer, seller, reader):
        await trade(buyer, seller)
        readers = {"40": reader, "-40": reader.for_account(SELLER)}
        sequences = {position: await each.last_report() for position, each in readers.items()}
        await buyer.bust(1)
        await seller.new_order("ACME", SELL, "5", "10.00", cl_ord_id=2)
        for position, each in readers.items():
            (batch,) = await first(each.report_batches(after=sequences[position]), 1)
            assert [standing.quantity for standing in batch.positions] == [position]


async def test_a_packed_page_marks_the_fill_as_busted_and_not_the_bust(venue):
    async with venue() as (_, buyer, seller, reader):
        await trade(buyer, seller)
        await buyer.bust(1)
        rows = page_rows(await reader.past_reports(packed=True))
        assert [(row.exec_type, row.busted) for row in rows if row.trade_id] == [("F", True), ("H", False)]
        assert [row.message() for row in rows] == [*(await reader.past_reports()).reports]


async def test_a_bust_needs_a_trade_and_its_funds(venue):
    async with venue() as (_, buyer, seller, reader):
        await trade(buyer, seller)
        await buyer.fund([fundings.withdraw(SELLER, "USD", "95.92"), fundings.deposit(COVER, "USD", "100")])
        with pytest.raises(RefusedError, match="trade_id: there has been no trade 2"):
            await buyer.bust(2)
        hints = "300.00 USD is available; a covering .*; open withdrawals have locked 95.92 USD more, so void"
        with pytest.raises(RefusedError, match=f"account 2 needs 395.92 USD, and {hints}"):
            await buyer.bust(1)
        await buyer.bust(1, covering_account=COVER)
        with pytest.raises(RefusedError, match="ALREADY_BUSTED: trade 1 is busted already"):
            await buyer.bust(1)
        assert await owned(reader, COVER) == {"USD": ("1.00", "0.00"), "ACME": ("10", "0")}
        assert (await reader.for_account(SELLER).order(cl_ord_id=1)).ord_status == "2"


async def test_a_bust_reports_the_end_of_an_order_that_is_filled_while_the_bust_is_in_flight(venue, monkeypatch):
    async with venue() as (_, buyer, seller, reader):
        await trade(buyer, seller)
        pack_bust, batches = funding.pack_bust, []

        async def pack_and_fill(node, request):
            batches.append(await pack_bust(node, request))
            if len(batches) == 1:
                await seller.new_order("ACME", SELL, "60", "10.00", cl_ord_id=2)
            return batches[-1]

        monkeypatch.setattr(funding, "pack_bust", pack_and_fill)
        await buyer.bust(1)
        told = (await reader.past_reports()).reports[-1]
        assert (told.exec_type, told.ord_status, told.cum_qty, told.cum_notional) == ("H", "2", "100", "996.00")
        assert len(batches) == 2


async def test_feeds_have_the_cancellation_of_an_order_that_holds_what_a_bust_needs(venue):
    async with venue() as (_, buyer, seller, reader):
        await trade(buyer, seller)
        await buyer.new_order("ACME", SELL, "40", "9999", cl_ord_id="hoard")
        after = await reader.last_report()
        async with aclosing(aiter(reader.follow("ACME"))) as books:
            assert (await anext(books)).asks
            await seller.bust(1)
            assert not (await anext(books)).asks
        told = await first(reader.reports(after=after), 2)
        assert [(each.exec_type, each.text_id) for each in told] == [("4", "hoard"), ("H", "first")]


# --- freezes -------------------------------------------------------------------------------


async def test_a_freeze_can_be_seen_and_lifted(venue):
    async def seen():
        frozen = (await reader.funding_status()).frozen_accounts
        return (await reader.account_status()).frozen, (await reader.balances()).frozen, frozen

    async with venue() as (_, client, _seller, reader):
        await client.freeze(BUYER)
        assert await seen() == (True, True, [BUYER])
        with pytest.raises(FundingError, match="ACCOUNT_FROZEN: account 1 is frozen; `matchengine account unfreeze 1`"):
            await client.withdraw(BUYER, "USD", "1")
        await client.unfreeze(BUYER)
        assert await seen() == (False, False, [])
        await client.withdraw(BUYER, "USD", "1")


# --- funding -------------------------------------------------------------------------------


async def test_a_number_pays_once_in_whichever_session_it_comes(venue):
    async with venue() as (node, one, other, reader):
        outcomes = [await each.deposit(7, "USD", "5", source="bank", number=1) for each in (one, other)]
        assert [each.repeated for each in outcomes] == [False, True]
        with pytest.raises(FundingError, match="NUMBER_REUSED: number 1 of source bank was used for another"):
            await one.deposit(7, "USD", "6", source="bank", number=1)
        with pytest.raises(FundingError, match="number 3 is ahead: the next one of source bank is 2"):
            await one.deposit(7, "USD", "6", source="bank", number=3)
        assert [(await each.deposit(7, "USD", "1")).number for each in (one, other)] == [3, 4]
        propose = node.engine.propose

        def execute_and_fail(data, done, extensions=b""):
            node.engine.propose = propose
            propose(data, lambda _: done(Failure(node.engine.failure)), extensions)

        node.engine.propose = execute_and_fail
        assert (await one.deposit(7, "USD", "1")).number == 5
        assert node.engine.propose == propose
        assert await owned(reader, 7) == {"USD": ("8.00", "0.00")}
        assert (await reader.funding_status()).next_numbers == {"auto": 6, "bank": 2}
        assert (await reader.funding_status("new")).next_numbers == {"new": 1}


async def test_a_withdrawal_is_locked_until_it_is_posted_or_voided(venue):
    async with venue() as (node, client, _, reader):
        add_exchange_metrics(node)
        paid = await client.withdraw(BUYER, "USD", "100")
        await client.withdraw(BUYER, "USD", "50", source="bank", number=1)
        assert await owned(reader, BUYER) == {"USD": ("1850.00", "150.00")}
        waiting = fundings.withdraw(BUYER, "USD", "50.00", source="bank", number=1)
        assert list((await reader.funding_status("bank")).withdrawals) == [waiting]
        await client.post_withdrawal(paid.source, paid.number)
        await client.void_withdrawal("bank", 1)
        with pytest.raises(FundingError, match="withdrawal 1 of source bank has been voided already"):
            await client.post_withdrawal("bank", 1)
        status = await reader.funding_status()
        assert (status.totals, status.open_withdrawals) == ({"USD": "1900.00", "ACME": "100"}, 0)
        (supply,) = (each for each in node.metrics if each.name == "asset_supply")
        assert supply.read() == {"USD": 1900, "ACME": 100}


async def test_an_invalid_instruction_does_not_hide_the_refusals_before_it(venue, monkeypatch):
    monkeypatch.setattr("matchengine.venue.client.administration.MAX_FUNDINGS", 1)
    async with venue() as (_, client, _, _):
        with pytest.raises(RefusedError, match=r"amount: 'x' .* except for INSUFFICIENT_FUNDS: account 7 needs"):
            await client.fund([fundings.withdraw(7, "USD", "1"), fundings.deposit(7, "USD", "x")])


async def test_many_accounts_are_funded_in_one_call_and_read_in_pages(venue, monkeypatch):
    monkeypatch.setattr(balances, "BALANCES_PER_PAGE", 501)
    async with venue() as (_, client, _seller, reader):
        accounts = range(100, 601)
        deposits = [fundings.deposit(each, asset, "1") for each in accounts for asset in ("USD", "ACME")]
        with pytest.raises(FundingError, match=r"account 7 needs 1 ACME, and 0 ACME is .* \(1 of 1003 were") as error:
            await client.fund([fundings.transfer(7, 8, "ACME", "1"), *deposits])
        assert [each.number for each in error.value.outcomes] == [*range(3, 1006)]
        found = [(each.account, each.asset) async for each in reader.all_balances()]
        assert found == [(BUYER, "USD"), (SELLER, "ACME"), *((each.account, each.asset) for each in deposits)]
        assert [each.account async for each in reader.all_balances("USD")] == [BUYER, *accounts]


async def test_what_is_wrong_in_itself_names_field_value_and_rule_and_uses_no_number(venue):
    async with venue() as (_, client, _seller, reader):
        for instruction, text in (
            (fundings.deposit(1, "USD", "1.005"), "amount: '1.005' has more than the 2 decimals of USD"),
            (fundings.deposit(1, "USD", "-1"), "amount: '-1' is not above 0"),
            (fundings.deposit(1, "USD", "0.00"), "amount: '0.00' is not above 0"),
            (fundings.deposit(1, "USD", "1e3"), "amount: '1e3' is not a decimal number"),
            (fundings.deposit(1, "USD", str(10**36)), f"is not below {10**36} USD"),
            (fundings.deposit(1, "EUR", "1"), "asset: 'EUR' is not an asset"),
            (fundings.deposit(1, "USD", "1", source="bank"), "number: 0 is not from 1 on"),
            (fundings.deposit(1, "USD", "1", number=1), "source: '' is not 1 to 16"),
            (fundings.deposit(1, "USD", "1", source="auto", number=3), "source: auto is numbered by the exchange"),
            (fundings.transfer(1, 1, "USD", "1"), "to_account: 1 is the account that pays"),
            (pb.Funding(), "kind: 0 is not from 1 to 5"),
        ):
            with pytest.raises(RefusedError, match=f"funding 1: .*{text}"):
                await client.fund([fundings.deposit(1, "USD", "1"), instruction])
        assert (await reader.funding_status()).next_numbers == {"auto": 3}
        with pytest.raises(FundingError, match=r"TOTAL_OUT_OF_LIMITS: with 9+.00 USD"):
            await client.deposit(1, "USD", "9" * 36)
        with pytest.raises(SessionRefusedError, match="is not 1, a batch of orders"):
            await client.apply(pack_funding([FundingRequest(MovementKind.DEPOSIT, "bank", 1, 1, 1, 100)]))


def test_every_refusal_of_money_has_words():
    refused_before = {"UNKNOWN_ASSET", "INVALID_ASSET", "INVALID_AMOUNT", "SAME_ACCOUNT"}
    of_money = (each for each in Reason if Reason.UNKNOWN_ASSET <= each <= Reason.TOO_MANY_FREEZES)
    assert {each.name for each in of_money if each not in funding._RULES} == refused_before


# --- assets --------------------------------------------------------------------------------


async def test_assets_are_added_and_named_for_good(venue):
    async with venue() as (_, client, seller, reader):
        await client.add_asset("USD", 2)
        assert [(each.symbol, each.decimals) for each in await reader.assets()] == [("USD", 2), ("ACME", 0)]
        named = pb.InstrumentAssets(base="ACME", quote="USD", max_fee=500, fee_account=FEES, quote_decimals=2)
        assert (await reader.instruments()).instruments[0].assets == named
        await client.add_instrument("FINE", "0.001", "1")
        await seller.new_order("ACME", SELL, "1", "10", cl_ord_id=1)
        for call, text in (
            (client.add_asset("USD", 3), "DUPLICATE_ASSET: USD has 2 decimals"),
            (client.add_asset("EUR", 19), "decimals: 19 are not from 0 to 18"),
            (client.set_assets("ACME", "ACME", "USD", max_fee=600), "ORDERS_ARE_OPEN: only the fee account"),
            (client.set_assets("FINE", "ACME", "USD"), "tick times lot, 0.001, of that of USD"),
            (client.set_assets("FINE", "USD", "USD"), "quote: USD is the base as well"),
        ):
            with pytest.raises(RefusedError, match=text):
                await call


# --- calls that a backend repeats ----------------------------------------------------------


async def test_a_refused_payment_issues_no_shares(venue):
    async with venue() as (_, buyer, _, reader):
        shares = fundings.deposit(BUYER, "ACME", "5")
        with pytest.raises(FundingError, match="INSUFFICIENT_FUNDS: account 1 needs 2001"):
            await buyer.fund([shares, fundings.transfer(BUYER, SELLER, "USD", "2001")], all_or_nothing=True)
        with pytest.raises(RefusedError, match="cannot be all or nothing"):
            await buyer.fund([shares, fundings.post_withdrawal("bank", 1)], all_or_nothing=True)
        with pytest.raises(RefusedError, match="to every instruction of a group"):
            await buyer.fund([shares, fundings.deposit(1, "USD", "1", source="bank", number=1)], all_or_nothing=True)
        with pytest.raises(ValueError, match="1001 are more than the 1000"):
            await buyer.fund(1001 * [shares], all_or_nothing=True)
        await buyer.fund([shares, fundings.transfer(BUYER, SELLER, "USD", "1999")], all_or_nothing=True)
        assert await owned(reader, BUYER) == {"ACME": ("5", "0"), "USD": ("1.00", "0.00")}


async def test_two_workers_with_one_request_id_deposit_once(venue, monkeypatch):
    async with venue() as (node, buyer, seller, reader):
        # This backend stamps its entries by their index.
        monkeypatch.setattr(node.group, "now_ns", lambda: node.machine.time)
        one, other = await asyncio.gather(*(each.deposit(5, "USD", "7", request_id="a") for each in (buyer, seller)))
        assert one == other
        with pytest.raises(InvalidArgumentError, match="'a' was used for another command"):
            await seller.fund(2 * [fundings.deposit(5, "USD", "8")], all_or_nothing=True, request_id="a")
        with pytest.raises(RefusedError, match="request_id: '' is empty"):
            await seller.deposit(5, "USD", "7", request_id="")
        await seller.deposit(6, "USD", "3", request_id="a")
        await seller.transfer(6, 5, "USD", "3", request_id="b")
        assert await owned(reader, 5) == {"USD": ("10.00", "0.00")}


async def test_two_workers_open_and_delist_a_market_and_a_late_retry_does_not_reopen_it(venue):
    def add(client, tick="0.01", **more):
        return client.add_instrument("NEW", tick, "1", base="ACME", quote="USD", **more)

    async with venue() as (_, buyer, seller, reader):
        assert "tick times lot, 0.001" in (await add(buyer, "0.001")).text
        opened = await asyncio.gather(add(buyer), add(seller))
        assert {(each.instrument, each.reason, each.repeated) for each in opened} == {(2, "", False), (2, "", True)}
        assert (await seller.new_order("NEW", BUY, "1", "1", cl_ord_id=1))[0].reason == "INSUFFICIENT_FUNDS"
        assert not (await buyer.new_order("NEW", BUY, "1", "1", cl_ord_id=1))[0].reason
        ended = await asyncio.gather(*(each.delist_instrument("NEW", cancel_orders=True) for each in (buyer, seller)))
        assert {(each.reason, each.repeated) for each in ended} == {("", False), ("", True)}
        assert await owned(reader, BUYER) == {"USD": ("2000.00", "0.00")}
        assert (await add(buyer)).reason == "INSTRUMENT_DELISTED"
        assert (await add(buyer, relist=True)).instrument == 3
