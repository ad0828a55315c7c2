"""Subscriptions to market streams."""

import json
from pathlib import Path
from types import SimpleNamespace

from test_connection import answers_to, until_closed

from matchengine.errors import NoLeaderError
from matchengine.gateways.web.gateway import WebGateway
from matchengine.gateways.web.market.market_streams import MarketStreams
from matchengine.gateways.web.server import shared_feed
from matchengine.gateways.web.server.connection import text_frames
from matchengine.gateways.web.server.keys import KeyFile
from matchengine.gateways.web.server.server import Settings
from matchengine.gateways.web.server.shared_feed import SharedFeed
from matchengine.v1 import exchange_pb2 as pb


class Feed(SharedFeed):
    """Is current, unless the cluster has no leader."""

    has_leader = True

    async def follow(self):
        pass

    async def newest(self):
        if not self.has_leader:
            raise NoLeaderError("no node answers")
        return 0


class Feeds(dict):
    """Makes a feed for each market."""

    def get(self, symbol):
        return self.setdefault(symbol, Feed())


def gateway_of(*symbols):
    """A gateway with these markets."""
    gateway = WebGateway(Settings(["a:1"], KeyFile(Path("keys"))))
    gateway.market_data.trades = Feeds()
    gateway.market_data.books = Feeds()
    instruments = [pb.Instrument(symbol=symbol) for symbol in symbols]
    listed = pb.InstrumentsResponse(instruments=instruments, sequences=[0] * len(symbols))

    async def markets(_query):
        return listed

    gateway.server.reader = SimpleNamespace(markets=markets)
    return gateway


def streams_of(gateway, *names, is_combined=False):
    return MarketStreams("127.0.0.1", gateway.market_data, names, is_combined=is_combined)


async def ask(client, method, *names):
    await client.received(json.dumps({"id": 1, "method": method, "params": names}))


async def test_two_names_of_a_stream_end_one_by_one():
    gateway = gateway_of("ACME")
    client = streams_of(gateway)
    await ask(client, "SUBSCRIBE", "acme@depth", "acme@depth@100ms")
    await ask(client, "UNSUBSCRIBE", "acme@depth")
    answers_to(client)
    gateway.market_data.books["ACME"].publish("depth", dict, u=1)
    assert answers_to(client) == [{"u": 1}]


async def test_a_wrong_name_keeps_no_other_stream_away():
    client = streams_of(gateway_of("ACME"), "gone@trade", "acme@trade")
    await client.enter()
    assert (list(client._subscriptions), answers_to(client)[0]["error"]["code"]) == (["acme@trade"], -1121)


async def test_the_streams_of_an_address_miss_nothing_after_the_handshake():
    gateway = gateway_of("ACME")
    client = streams_of(gateway, "acme@trade", "acme@depth")

    prepare = client._socket.prepare

    async def accept(request):
        client._socket.prepare = prepare
        gateway.market_data.trades.get("ACME").publish("trade", dict, t=1)
        gateway.market_data.books.get("ACME").publish("depth", dict, u=1)
        client.close("enough")
        return await prepare(request)

    client._socket.prepare = accept
    assert await until_closed(client) == (['{"t":1}', '{"u":1}'], 1013, "enough")


async def test_a_client_whose_streams_cannot_begin_has_to_connect_again(monkeypatch):
    monkeypatch.setattr(Feed, "has_leader", False)

    client = streams_of(gateway_of("ACME"), "acme@trade")
    assert await until_closed(client) == ([], 1013, "the cluster does not answer")


async def test_symbols_may_differ_in_the_case_only():
    gateway = gateway_of("acme", "ACME", "BTCUSD")
    found = [await gateway.market_data.symbol_of_stream(name) for name in ("acme", "ACME", "btcusd")]
    assert found == ["acme", "ACME", "BTCUSD"]


async def test_an_event_is_encoded_once_for_all_clients(monkeypatch):
    framed = []
    monkeypatch.setattr(shared_feed, "text_frames", lambda texts: framed.append(texts) or text_frames(texts))
    gateway = gateway_of("ACME")
    clients = [streams_of(gateway, is_combined=is_combined) for is_combined in (True, True, False)]
    for client in clients:
        await ask(client, "SUBSCRIBE", "acme@trade")
        answers_to(client)
    gateway.market_data.trades["ACME"].publish_all("trade", [1, 2])
    gateway.market_data.trades["ACME"].publish("trade", int, 3)
    assert len(framed) == 4, "once for each publication and each form"
    assert answers_to(clients[0]) == [{"stream": "acme@trade", "data": number} for number in (1, 2, 3)]
    assert answers_to(clients[2]) == [1, 2, 3]
