"""The ranking counts futures at the mark, and neither transfers nor odd prices win it."""

import asyncio
from decimal import Decimal

import pytest

from matchengine import BUY, SELL
from matchengine.errors import GapError
from matchengine.gateways.web.desk.profit import Contest
from matchengine.testing import Venue
from matchengine.venue.client.reader import ExchangeReader
from signed_requests import rest_request

CONTRACT = "BTCUSDT-PERP"


@pytest.fixture
def rank(venue, tmp_path):
    def rankings(accounts, times=1):
        async def read():
            async with ExchangeReader(venue.address) as reader:
                contest = Contest(reader, accounts, "", "USD", tmp_path / "keys")
                return [await contest.ranking() for _ in range(times)]

        return asyncio.run(read())

    return rankings


@pytest.fixture
def older_wallets(monkeypatch):
    """Wallets look as if they were opened below level 12."""
    read_wallet = ExchangeReader.wallet

    async def without_unearned(reader):
        wallet = await read_wallet(reader)
        wallet.ClearField("unearned")
        return wallet

    monkeypatch.setattr(ExchangeReader, "wallet", without_unearned)


def profits(rankings):
    return [Decimal(row.profit) for ranking in rankings for row in ranking.rows]


def test_a_position_counts_at_the_pinned_mark_after_its_fee_and_whatever_is_transferred(venue, bot, rank):
    account = bot.key.account
    bot.market("BUY")
    venue.set_mark("BTCUSDT", "50100")
    assert profits(rank([account])) == [10 - 2.5]
    for amount in ("1000", "-5000"):
        venue.client(account).futures_transfer(amount)
        assert profits(rank([account], times=2)) == [7.5, 7.5]


def test_collected_fees_are_no_profit(venue, bot, rank):
    bot.market("BUY")
    collector = venue.reader(bot.name).contracts().contracts[0].terms.fee_account
    assert Decimal(venue.reader(collector).wallet().wallet) > 0
    assert profits(rank([collector])) == [0]


def test_a_liquidation_costs_the_margin(venue, bot, rank):
    bot("POST marginType", marginType="ISOLATED")
    bot.market("BUY")
    venue.set_mark("BTCUSDT", "40000")
    assert bot.position() == 0
    assert profits(rank([bot.key.account])) == [venue.wallet(bot.name).balance - 10_000] == [-250]


@pytest.mark.usefixtures("older_wallets")
def test_a_transfer_between_the_reads_of_wallet_and_journal_is_no_profit(venue, bot, rank, monkeypatch):
    client = venue.client(bot.name)
    read_wallet = ExchangeReader.wallet

    async def wallet_and_then_transfer(reader):
        wallet = await read_wallet(reader)
        await asyncio.to_thread(client.futures_transfer, "-1000")
        return wallet

    with monkeypatch.context() as patch:
        patch.setattr(ExchangeReader, "wallet", wallet_and_then_transfer)
        assert profits(rank([bot.key.account], times=3)) == [0, 0, 0]


def test_one_odd_trade_does_not_set_the_value_of_a_contract_whose_mark_is_not_pinned(venue, bots, rank):
    account = next(bots).key.account
    student = venue.client(account)
    friend = venue.client(next(bots).name)
    fund = venue.reader("alice").contracts().contracts[0].terms.fund_account
    student.list_contract("X-PERP", "1", "1", asset="USDT", fund_account=fund, maker_fee=0, taker_fee=0)
    student.set_mark("X-PERP", "150")
    for number, (quantity, price) in enumerate([("50", "100"), ("1", "150")], 1):
        friend.new_order("X-PERP", SELL, quantity, price, cl_ord_id=number)
        student.new_order("X-PERP", BUY, quantity, price, cl_ord_id=number)
    student.set_mark("X-PERP", "")
    assert Decimal(venue.reader(account).wallet().unrealized_profit) == 2500
    assert profits(rank([account])) == [-50]


def test_a_profit_needs_no_past_reports(venue, bot, rank, monkeypatch):
    bot.market("BUY")
    venue.set_mark("BTCUSDT", "50100")
    monkeypatch.setattr(ExchangeReader, "past_reports", None)
    assert profits(rank([bot.key.account])) == [7.5]


@pytest.mark.usefixtures("older_wallets")
def test_futures_count_for_nobody_if_the_transfers_of_one_account_are_gone(bot, rank, monkeypatch):
    read_reports = ExchangeReader.past_reports

    async def reports_with_a_gap(reader, **query):
        if reader.account == 1:
            raise GapError("no longer kept")
        return await read_reports(reader, **query)

    bot.market("BUY")
    monkeypatch.setattr(ExchangeReader, "past_reports", reports_with_a_gap)
    rankings = rank([1, bot.key.account])
    assert profits(rankings) == [0, 0]
    assert rankings[0].left_out == ["all contracts: the transfers to futures are not all in the journal"]


def test_a_venue_with_only_contracts_ranks_in_their_asset():
    with Venue('extends = "binance_futures"\nvenue.ranking = "1-2"') as venue:
        venue.move_price("BTCUSDT", "50000")
        venue.set_book("BTCUSDT", bids=[("49990", "1")], asks=[("50000", "1")])
        venue.client("bob").market_order(CONTRACT, BUY, "0.1", cl_ord_id=1)
        venue.set_mark("BTCUSDT", "50100")
        ranking = rest_request("GET", "/ranking").send(venue.url).body
    assert (ranking["asset"], ranking["leftOut"], ranking["marks"]) == ("USDT", [], {CONTRACT: "50100"})
    assert [(row["account"], row["profit"]) for row in ranking["rows"]] == [(2, "7.50000000"), (1, "0.00000000")]
