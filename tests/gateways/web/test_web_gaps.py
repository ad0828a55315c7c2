"""What clients are told when all nodes have forgotten events that the gateway has not read."""

import asyncio
import json
from types import SimpleNamespace

import pytest
from test_connection import answers_to, finish, subscribing
from test_market_feeds import MARKET, trade, turns
from test_market_streams import gateway_of
from websockets.asyncio.client import connect
from websockets.exceptions import ConnectionClosedError

from matchengine.cluster.processes import free_addresses
from matchengine.gateways.web import order_records, server
from matchengine.gateways.web.account_feed import AccountFeed
from matchengine.gateways.web.market_feeds import TradeFeed
from matchengine.v1 import exchange_pb2 as pb


def reader_of(*responses):
    """Its feeds have these responses, and count as current before them."""

    async def batches(*_symbol, **_after):
        for response in responses:
            yield response

    return SimpleNamespace(
        account=7,
        trade_batches=batches,
        report_batches=batches,
        depth=lambda *_: asyncio.sleep(0, pb.DepthResponse()),
        last_report=lambda: asyncio.sleep(0, 0),
    )


def traded(number):
    return pb.TradesResponse(trades=[trade(number)], sequence=number)


def accepted(number):
    report = pb.Report(order_id=number, exec_type="0", ord_status="0", leaves_qty="1", cum_qty="0")
    return pb.ReportsResponse(reports=[report], sequence=number)


def test_a_stream_of_trades_is_closed_at_a_gap(monkeypatch, caplog):
    async def use():
        gateway, (address,) = gateway_of("ACME"), free_addresses(1)
        gateway.close = turns
        monkeypatch.setattr(server, "WebGateway", lambda _settings: gateway)
        feed = TradeFeed(reader_of(traded(1), pb.TradesResponse(gap=True, sequence=8), traded(9)), MARKET)
        gateway.trades["ACME"] = feed
        async with (
            server.serving(gateway.settings, server.listen(address)),
            connect(f"ws://{address}/ws/acme@trade/acme@kline_1m") as client,
            asyncio.timeout(60),
        ):
            await client.send('{"method": "LIST_SUBSCRIPTIONS"}')
            await client.recv()
            await feed.follow()
            assert json.loads(await client.recv())["t"] == 1
            with pytest.raises(ConnectionClosedError, match=r"1013 .* feed of trades of ACME has a gap"):
                await client.recv()
        assert (feed.streams, len(feed.trades)) == ([], 2)

    asyncio.run(use())
    assert "ACME has a gap: the nodes have forgotten sequences 2 to 8" in caplog.text
    assert "Traceback" not in caplog.text


def test_a_new_feed_begins_where_the_nodes_remember_without_a_warning(caplog):
    caplog.set_level("WARNING")
    asyncio.run(TradeFeed(reader_of(pb.TradesResponse(gap=True, sequence=8)), MARKET).follow())
    assert not caplog.text


@pytest.mark.parametrize("in_flight", [0, 1])
def test_a_user_data_stream_is_closed_at_a_gap_after_the_answers_in_flight(tmp_path, in_flight):
    async def use():
        feed = AccountFeed(reader_of(accepted(1), pb.ReportsResponse(gap=True, sequence=8), accepted(9)))
        client, _ = await subscribing(tmp_path, feed)
        await finish(client)
        for _ in range(in_flight):
            await client.received('{"id": "before", "method": "ping"}')
        await feed.follow()
        await client.received('{"id": "after", "method": "ping"}')
        await turns()
        told = [each.get("id") or each["event"]["e"] for each in answers_to(client)]
        assert told == ["executionReport", "eventStreamTerminated", *["before"] * in_flight]
        await client.serve()
        assert client._socket.closed == (1013, "feed of account 7 has a gap")

    asyncio.run(use())


def test_orders_that_may_have_ended_in_gaps_do_not_pile_up(monkeypatch):
    monkeypatch.setattr(order_records, "MOST_KEPT", 2)
    feed = AccountFeed(reader_of(*map(accepted, (1, 2, 3)), pb.ReportsResponse(gap=True, sequence=8)))
    asyncio.run(feed.follow())
    assert list(feed.journal.orders) == [2, 3]
