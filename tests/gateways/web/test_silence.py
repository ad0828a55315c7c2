"""Silence means that nothing has happened: a stream whose feed fails is closed, with the reason."""

import asyncio
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest
from fake_markets import turns
from test_connection import answers_to, finish, subscribing, until_closed
from test_market_streams import gateway_of, streams_of

from matchengine.errors import ForbiddenError, NoLeaderError, RefusedError
from matchengine.gateways.web.market import all_markets_feed
from matchengine.gateways.web.market.market_feeds import BookFeed, TradeFeed
from matchengine.gateways.web.market.market_history import MarketHistory
from matchengine.gateways.web.server import shared_feed
from matchengine.gateways.web.server.api_errors import ApiError
from matchengine.gateways.web.server.clocks import MACHINE_CLOCK
from matchengine.gateways.web.server.report_feeds import AllReports
from matchengine.gateways.web.spot.account_feed import AccountFeed
from matchengine.v1 import exchange_pb2 as pb
from matchengine.v1.journal_pb2 import TradePage
from matchengine.venue.client.live_books import LiveBook

LOST = NoLeaderError("no node could serve the feed within 10 s")
STREAMS = ["acme@depth", "acme@bookTicker", "acme@trade", "!miniTicker@arr"]


class Cluster:
    """The reader of a quiet market.  From :meth:`fail` on, its feeds and reads raise an error."""

    account = 7
    trader = ""

    def __init__(self):
        self.error = None
        self._has_failed = asyncio.Event()

    def fail(self, error):
        self.error = error
        self._has_failed.set()

    def _answer(self, answer):
        if self.error:
            raise self.error
        return answer

    async def markets(self, _query):
        return self._answer(pb.InstrumentsResponse(instruments=[pb.Instrument(symbol="ACME")], sequences=[0]))

    async def depth(self, *_arguments):
        return self._answer(pb.DepthResponse())

    async def past_trades(self, *_arguments, **_options):
        return self._answer(TradePage())

    async def last_report(self):
        return 0

    async def run(self):
        await self._has_failed.wait()
        raise self.error

    def follow(self, symbol):
        return LiveBook(self, symbol)

    async def stream(self, *_arguments, **_options):
        yield self._answer(pb.BookResponse(whole=True))
        await self.run()

    async def trade_batches(self, *_arguments, **_options):
        yield await self.run()

    async def batches(self, *_arguments):
        yield await asyncio.Event().wait()


@pytest.fixture
def cluster():
    return Cluster()


@pytest.fixture
async def gateway(cluster, monkeypatch):
    monkeypatch.setattr(all_markets_feed, "TICK_S", 0.001)
    gateway = gateway_of("ACME")
    gateway.server.reader = cluster
    gateway.market_data.history = MarketHistory(cluster)
    gateway.market_data.books["ACME"] = BookFeed(cluster, "ACME")
    gateway.market_data.trades["ACME"] = TradeFeed(cluster, gateway.market_data.history, MACHINE_CLOCK, "ACME")
    feeds = [gateway.market_data.books["ACME"], gateway.market_data.trades["ACME"]]
    for feed in feeds:
        feed.start()
    await gateway.market_data.symbols()
    yield gateway
    await asyncio.gather(gateway.market_data.all_markets.close(""), *(feed.stop() for feed in feeds))


async def subscribed(gateway, name):
    client = streams_of(gateway, name)
    await client.enter()
    assert (list(client._subscriptions), client._has_ended) == ([name], False)
    return client


@pytest.mark.parametrize("name", STREAMS)
async def test_a_gateway_that_has_lost_the_cluster_closes_a_market_stream(gateway, cluster, name):
    client = await subscribed(gateway, name)
    cluster.fail(LOST)
    assert await until_closed(client) == ([], 1013, "the cluster does not answer")


@pytest.mark.parametrize("name", STREAMS)
async def test_a_stream_is_refused_until_the_cluster_answers(gateway, cluster, name):
    await subscribed(gateway, name)
    cluster.error = LOST
    client = streams_of(gateway, name)
    await client.enter()
    assert (client._subscriptions, client._close_reason) == ({}, b"the cluster does not answer")
    cluster.error = None
    await subscribed(gateway, name)


@pytest.mark.parametrize("name", ["acme@depth", "acme@trade"])
@pytest.mark.parametrize(
    ("error", "reason"),
    [(RefusedError("it was delisted"), "ACME has ended: it was delisted"), (KeyError("a bug"), "ACME has failed")],
)
async def test_any_other_failure_of_a_feed_closes_its_streams_too(gateway, cluster, name, error, reason):
    client = await subscribed(gateway, name)
    cluster.fail(error)
    _, code, told = await until_closed(client)
    assert (code, told.endswith(reason)) == (1013, True)


async def test_a_feed_that_a_caller_waits_for_in_vain_closes_its_streams(gateway, monkeypatch):
    client = await subscribed(gateway, "acme@depth")
    feed = gateway.market_data.books["ACME"]
    monkeypatch.setattr(shared_feed, "_TIMEOUT_S", 0)
    monkeypatch.setattr(feed, "newest", AsyncMock(return_value=feed.sequence + 1))
    with pytest.raises(ApiError):
        await feed.catch_up()
    assert await until_closed(client) == ([], 1013, "the cluster does not answer")


async def test_a_feed_that_moves_to_another_node_closes_nothing(gateway):
    client = await subscribed(gateway, "acme@trade")
    gateway.market_data.trades["ACME"].follow_again()
    await turns()
    assert not client._has_ended


@pytest.mark.parametrize("error", [LOST, ForbiddenError("account 8 is not granted")], ids=["lost", "another's grant"])
async def test_a_user_data_stream_ends_with_the_cluster_but_not_with_the_grant_of_another(tmp_path, cluster, error):
    shared = AllReports(SimpleNamespace(run=cluster.run, batches=cluster.batches))
    feed = AccountFeed(cluster, lambda: shared, lambda _reports: None, "USD")
    shared.start()
    feed.start()
    client, _ = await subscribing(tmp_path, feed)
    await finish(client)
    cluster.fail(error)
    await turns()
    await asyncio.gather(feed.stop(), shared.stop())
    events = [each["event"]["e"] for each in answers_to(client)]
    if error is LOST:
        assert events == ["eventStreamTerminated"]
        assert await until_closed(client) == ([], 1013, "the cluster does not answer")
    else:
        assert (events, client._has_ended) == ([], False)
