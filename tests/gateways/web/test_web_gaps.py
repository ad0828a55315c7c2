"""What clients are told when no node keeps events that the gateway has not read."""

import asyncio
import json
from types import SimpleNamespace

import pytest
from fake_markets import turns
from kept_trades import START_MS, KeptTrades
from test_connection import answers_to, finish, subscribing, until_closed
from test_market_feeds import feed_of
from test_market_streams import ask, gateway_of, streams_of
from websockets.asyncio.client import connect
from websockets.exceptions import ConnectionClosedError

from feed_stand_ins import report_batch
from matchengine.cluster.processes import free_addresses
from matchengine.gateways.web import serving as server
from matchengine.gateways.web.market.market_history import MarketHistory
from matchengine.gateways.web.server.report_feeds import AllReports
from matchengine.gateways.web.spot.account_feed import AccountFeed
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client.feed_batches import ReportBatch

GAP = {"gap": True, "sequence": 8, "complete_since": START_MS * 1_000_000}
NOT_KEPT = "no longer kept, complete since 2027-01-15T08:00:00Z"


def batches_of(*responses):
    async def batches(*_symbol, **_after):
        for response in responses:
            yield response

    return batches


def traded(number):
    return pb.TradesResponse(trades=[pb.Trade(trade_id=number, price="1", quantity="1")], sequence=number)


def accepted(number):
    report = pb.Report(order_id=number, exec_type="0", ord_status="0", side=pb.SIDE_BUY, leaves_qty="1", cum_qty="0")
    return report_batch([report], number)


async def test_a_stream_of_trades_is_closed_at_a_gap(monkeypatch, caplog):
    gateway, (address,) = gateway_of("ACME"), free_addresses(1)
    gateway.close = gateway.keep_to_cluster = turns
    monkeypatch.setattr(server, "WebGateway", lambda _settings: gateway)
    nodes = KeptTrades()
    nodes.trade_batches = batches_of(traded(1), pb.TradesResponse(**GAP), traded(9))
    feed = gateway.market_data.trades["ACME"] = feed_of(nodes)
    feed.advance(0)
    async with (
        server.serving(gateway.server.settings, server.listen(address)),
        connect(f"ws://{address}/ws/acme@trade/acme@aggTrade") as client,
        asyncio.timeout(60),
    ):
        await feed.follow()
        assert [json.loads(await client.recv())["e"] for _ in range(2)] == ["trade", "aggTrade"]
        with pytest.raises(ConnectionClosedError, match=f"1013 .* feed of trades of ACME: {NOT_KEPT}"):
            await client.recv()
    assert feed.streams == []
    assert f"ACME: {NOT_KEPT}" in caplog.text
    assert "Traceback" not in caplog.text


async def test_a_stream_of_candles_is_refused_if_the_present_one_is_not_kept_whole():
    gateway, nodes = gateway_of("ACME"), KeptTrades()
    nodes.trade(0)
    nodes.complete_since, gateway.market_data.history = 4_000_000_000 * 10**9, MarketHistory(nodes)
    client = streams_of(gateway)
    await ask(client, "SUBSCRIBE", "acme@kline_1d", "acme@trade")
    assert (answers_to(client)[0]["error"]["code"], list(client._subscriptions)) == (-1127, ["acme@trade"])


@pytest.mark.parametrize("in_flight", [0, 1])
async def test_a_user_data_stream_is_closed_at_a_gap_after_the_answers_in_flight(tmp_path, in_flight):
    async def last_report():
        return 0

    batches = batches_of(accepted(1), ReportBatch(pb.ReportsResponse(**GAP)), accepted(9))
    reader = SimpleNamespace(account=7, trader="", last_report=last_report)
    feed = AccountFeed(reader, lambda: AllReports(SimpleNamespace(batches=batches)), lambda _reports: None, "USD")
    feed.advance(0)
    client, _ = await subscribing(tmp_path, feed)
    await finish(client)
    for _ in range(in_flight):
        await client.received('{"id": "before", "method": "ping"}')
    await feed.follow()
    await client.received('{"id": "after", "method": "ping"}')
    await turns()
    told = [each.get("id") or each["event"]["e"] for each in answers_to(client)]
    assert told == ["executionReport", "eventStreamTerminated", *["before"] * in_flight]
    assert await until_closed(client) == ([], 1013, f"feed of account 7: {NOT_KEPT}")
