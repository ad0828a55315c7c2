"""An event's time is the time at which it happened, however late the gateway hears of it."""

import json
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest
from test_web_gaps import batches_of

from feed_stand_ins import report_batch, trade_batch
from matchengine.gateways.web.market.market_feeds import TradeFeed
from matchengine.gateways.web.server.clocks import MACHINE_CLOCK
from matchengine.gateways.web.server.report_feeds import AllReports
from matchengine.gateways.web.spot.account_feed import EVENTS, AccountFeed
from matchengine.v1 import exchange_pb2 as pb

HAPPENED_MS = 7
HAPPENED_NS = HAPPENED_MS * 10**6


async def events_of(feed, stream):
    told = []
    feed.advance(0)
    feed.subscribe(stream, told.append)
    told.clear()
    await feed.follow()
    await feed.flush()
    return [(event["e"], event["E"]) for events in told for event in map(json.loads, events.texts)]


@pytest.mark.parametrize("stream", ["trade", "aggTrade", "lastTrades"])
async def test_a_trade_has_the_time_of_the_exchange(stream):
    trade = pb.Trade(trade_id=1, price="1", quantity="1", exchange_time=HAPPENED_NS)
    reader = SimpleNamespace(trade_batches=batches_of(trade_batch([trade], 1)))
    assert await events_of(TradeFeed(reader, None, MACHINE_CLOCK, "ACME"), stream) == [(stream, HAPPENED_MS)]


async def test_user_data_has_the_time_of_the_exchange():
    report = pb.Report(order_id=1, exec_type="0", ord_status="0", side=pb.SIDE_BUY, leaves_qty="1", cum_qty="0")
    report.exchange_time = HAPPENED_NS
    report.balances.add(asset="USD", free="1", locked="1")
    shared = SimpleNamespace(batches=batches_of(report_batch([report], 1)))
    reader = SimpleNamespace(account=7, trader="", last_report=AsyncMock(return_value=0))
    feed = AccountFeed(reader, lambda: AllReports(shared), lambda _reports: None, "USD")
    events = await events_of(feed, EVENTS)
    assert events == [("executionReport", HAPPENED_MS), ("outboundAccountPosition", HAPPENED_MS)]
