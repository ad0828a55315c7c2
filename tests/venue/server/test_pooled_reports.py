"""The feeds of a reader's accounts share a stream, and one feed's trouble is no other's."""

import asyncio
from contextlib import AsyncExitStack, aclosing

import pytest
from feed_market import order, take

from matchengine import BusyError, ExchangeClient, ExchangeReader, fundings
from matchengine.cluster.local import LocalCluster
from matchengine.exchange.types import Side
from matchengine.venue.client import pooled_reports


def sell(name, account):
    return order(name, Side.SELL, 1, 10_000, account=account)


async def names(feed, count):
    return [report.cl_ord_id for report in await take(feed, count)]


@pytest.fixture
def own_streams(monkeypatch):
    """The accounts that have left the shared stream."""
    accounts, report_batches = [], pooled_reports.report_batches

    def noting(nodes, account, *rest):
        accounts.append(account)
        return report_batches(nodes, account, *rest)

    monkeypatch.setattr(pooled_reports, "report_batches", noting)
    return accounts


async def test_feeds_stay_together_when_their_node_is_lost(market, own_streams):
    async with market() as (exchange, reader), AsyncExitStack() as stack:
        feeds = [await stack.enter_async_context(aclosing(reader.for_account(a).reports(after=0))) for a in (1, 2)]
        for name, node in enumerate(exchange.nodes, 1):
            exchange.send(sell(10 + name, 1), sell(20 + name, 2))
            assert [await names(feed, 1) for feed in feeds] == [[10 + name], [20 + name]]
            if name == 1:
                await exchange.kill(node)
    assert not own_streams


async def test_a_slow_consumer_leaves_the_stream_and_misses_nothing(market, own_streams, monkeypatch):
    monkeypatch.setattr(pooled_reports, "_MAX_UNREAD", 2)
    async with (
        market() as (exchange, reader),
        aclosing(reader.for_account(1).reports(after=0)) as slow,
        aclosing(reader.for_account(2).reports(after=0)) as quick,
    ):
        for name in range(1, 8):
            exchange.send(sell(name, 1), sell(name, 2))
            if name == 1:
                assert await names(slow, 1) == [1]
            assert await names(quick, 1) == [name]
        assert len(reader._pooled._pool.feeds) == 1
        assert await names(slow, 6) == [*range(2, 8)]
    assert own_streams == [1]


async def test_closing_the_reader_cancels_its_feeds(market):
    async with market() as (exchange, reader), aclosing(reader.reports(after=0)) as feed:
        exchange.send(sell(1, 1))
        await take(feed, 1)
        waiting = asyncio.create_task(anext(feed))
        await reader.close()
        await asyncio.wait([waiting], timeout=60)
        assert waiting.cancelled()


@pytest.mark.ci
async def test_5000_users_have_their_reports_and_one_more_harms_none(tmp_path):
    users = range(1, 5001)
    cluster = LocalCluster(1, tmp_path)
    try:
        await cluster.start()
        async with (
            ExchangeClient(cluster.addresses, timeout_s=60) as client,
            ExchangeReader(cluster.addresses, timeout_s=10) as reader,
            AsyncExitStack() as stack,
        ):

            async def deposit_for_all():
                for start in users[::500]:
                    await client.fund([fundings.deposit(user, "USD", 1) for user in range(start, start + 500)])
                return [(report.account, report.sequence) for report in await asyncio.gather(*map(anext, feeds))]

            await client.add_asset("USD", 2)
            feeds = [await stack.enter_async_context(aclosing(reader.for_account(u).reports(after=0))) for u in users]
            assert await deposit_for_all() == [(user, 1) for user in users]
            with pytest.raises(BusyError, match="subscriptions"):
                await anext(reader.for_account(5001).reports())
            assert await deposit_for_all() == [(user, 2) for user in users]
            assert (await reader.balances()).balances[0].free == "2.00"
    finally:
        await cluster.stop()
