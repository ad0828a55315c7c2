"""Subscribers that reconnect to a cluster which has lost the end of its log."""

import asyncio
from contextlib import aclosing

import pytest

from matchengine import HistoryChangedError
from matchengine.export.following import ExportPosition, has_history_of, journal_after, last_index
from rewound_exchange import RewoundExchange

pytestmark = pytest.mark.ci

FEEDS = {
    "trades": lambda reader: reader.trade_batches("ACME"),
    "reports": lambda reader: reader.report_batches(),
    "pooled reports": lambda reader: reader.reports(after=0),
    "drop copy": lambda reader: reader.drop_copy(),
}


async def end_of(reader, feed):
    if feed == "drop copy":
        return await last_index(reader)
    return (await reader.depth("ACME")).sequence if feed == "trades" else await reader.last_report()


async def read_all(stream, reader, feed):
    """Read what has happened until now."""
    end = await end_of(reader, feed)
    async for each in stream:
        if (each.index if feed == "drop copy" else each.sequence) >= end:
            return


async def read_on(stream):
    """Only an error ends this."""
    async with asyncio.timeout(60):
        async for _ in stream:
            pass


@pytest.mark.parametrize("feed", FEEDS)
@pytest.mark.parametrize("later", [[], [31, 32, 33, 34]], ids=["shorter", "longer"])
async def test_a_feed_notices_that_what_it_has_delivered_is_lost(tmp_path, feed, later):
    async with RewoundExchange(tmp_path) as exchange, aclosing(FEEDS[feed](exchange.reader)) as stream:
        await exchange.trade(21, 22)
        await read_all(stream, exchange.reader, feed)
        await exchange.rewind()
        await exchange.trade(*later)
        with pytest.raises(HistoryChangedError, match="lacks events that this feed has delivered"):
            await read_on(stream)


@pytest.mark.parametrize("feed", FEEDS)
async def test_a_feed_continues_after_a_restart_that_has_lost_nothing(tmp_path, feed):
    async with RewoundExchange(tmp_path) as exchange, aclosing(FEEDS[feed](exchange.reader)) as stream:
        await exchange.trade(21)
        await exchange.rest(5, 6)
        await read_all(stream, exchange.reader, feed)
        await exchange.restart()
        await exchange.trade(31)
        await read_all(stream, exchange.reader, feed)


async def test_trades_that_take_the_place_of_lost_orders_are_not_skipped(tmp_path):
    async with RewoundExchange(tmp_path) as exchange, aclosing(FEEDS["trades"](exchange.reader)) as stream:
        await exchange.rest(*range(1, 8))
        await read_all(stream, exchange.reader, "trades")
        await exchange.rewind()
        await exchange.trade(31, 32, 33)
        with pytest.raises(HistoryChangedError):
            await read_on(stream)


async def position_now(reader):
    page = await reader.past_reports(all_accounts=True, newest=True, limit=1)
    return ExportPosition(reader.cluster.id, await last_index(reader), page.reports[0].exchange_time)


async def test_an_export_notices_reports_that_take_the_place_of_lost_entries_without_any(tmp_path):
    async with RewoundExchange(tmp_path) as exchange:
        await exchange.open_sessions(8)
        position = await position_now(exchange.reader)
        assert await has_history_of(exchange.reader, position)
        await exchange.rewind()
        await exchange.trade(*range(31, 45))
        assert await last_index(exchange.reader) > position.index
        assert not await has_history_of(exchange.reader, position)


async def test_an_export_checks_its_stored_position_again_when_it_reconnects(tmp_path):
    async with RewoundExchange(tmp_path) as exchange:
        await exchange.trade(21)
        async with aclosing(journal_after(exchange.reader, await position_now(exchange.reader))) as journal:
            assert not (await anext(journal)).batches
            await exchange.rewind()
            await exchange.trade(31, 32, 33)
            with pytest.raises(HistoryChangedError):
                await read_on(journal)
