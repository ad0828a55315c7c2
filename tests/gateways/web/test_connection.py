"""Connections of clients that do not read, or do not stay."""

import asyncio
import json
from contextlib import asynccontextmanager, suppress

import pytest
from websockets.asyncio.client import connect
from websockets.client import ClientProtocol
from websockets.exceptions import ConnectionClosedError, InvalidStatus
from websockets.protocol import OPEN

from matchengine.cluster.processes import free_addresses
from matchengine.gateways.web import application
from matchengine.gateways.web.application import Application, Route
from matchengine.gateways.web.gateway import WebGateway
from matchengine.gateways.web.server import connection
from matchengine.gateways.web.server.api_errors import ApiError
from matchengine.gateways.web.server.connection import Backlog, WebConnection, parse_request, text_frames
from matchengine.gateways.web.server.connection_limits import serving_http
from matchengine.gateways.web.server.keys import KeyFile, issue_key
from matchengine.gateways.web.server.parameters import texts_of
from matchengine.gateways.web.server.server import Settings
from matchengine.gateways.web.server.shared_feed import SharedFeed
from matchengine.gateways.web.server.signatures import payloads_of
from matchengine.gateways.web.serving import listen
from matchengine.gateways.web.spot.request_connection import SpotRequests
from signed_requests import signed_params


def answers_to(client):
    """The messages since the last call, for a client that is not being served."""
    reader = ClientProtocol(None, state=OPEN, max_size=None)
    reader.receive_data(b"".join(client._waiting))
    client._waiting.clear()
    return [json.loads(frame.data) for frame in reader.events_received()]


class Listener(WebConnection):
    def __init__(self, backlog):
        super().__init__("127.0.0.1", backlog)
        self.has_left = asyncio.Event()
        self.was_dropped = False

    def drop(self):
        super().drop()
        self.was_dropped = True

    async def received(self, text):
        self.push(text_frames([text.encode()]))

    def leave(self):
        self.has_left.set()


@asynccontextmanager
async def serving(*listeners):
    """The address at which each client gets the next of the listeners."""
    (address,), waiting = free_addresses(1), iter(listeners)

    async def answer(_request, _client):
        return next(waiting)

    application = Application([Route("/", (), answer)], set(), lambda: None)
    async with serving_http(listen(address), application.answer, 0), asyncio.timeout(60):
        yield f"ws://{address}/"


async def until_closed(listener):
    """The messages that a client of the listener gets, and the code and the reason of its closing frame."""
    texts = []
    async with serving(listener) as url, connect(url) as client:
        with suppress(ConnectionClosedError):
            while True:
                texts.append(await client.recv())
    return texts, client.close_code, client.close_reason


def test_a_client_that_leaves_much_unread_is_dropped(monkeypatch):
    monkeypatch.setattr(connection, "_MAX_BYTES", 15)
    listener = Listener(Backlog())
    listener.push(text_frames([b'"eleven long"']))
    assert not listener.was_dropped
    listener.push(bytes(1))
    assert listener.was_dropped
    assert answers_to(listener) == []


def test_if_too_much_waits_for_all_clients_the_slowest_is_dropped(monkeypatch):
    monkeypatch.setattr(connection, "_MAX_FOR_ALL", 20)
    backlog = Backlog()
    slow, slower = listeners = [Listener(backlog) for _ in range(2)]

    def dropped_after(*pushes):
        for listener, size in pushes:
            listener.push(bytes(size))
        return [listener for listener in listeners if listener.was_dropped]

    assert dropped_after((slow, 5), (slower, 14)) == []
    assert dropped_after((slow, 2)) == [slower]
    assert dropped_after((slower, 20), (slow, 13)) == [slower], "nothing waits for the client that was dropped"
    assert dropped_after((slow, 1)) == [slow, slower]


async def test_messages_of_any_size_keep_their_order_and_what_was_sent_does_not_count(monkeypatch):
    monkeypatch.setattr(connection, "_MAX_BYTES", 300_000)
    listener, texts = Listener(Backlog()), ["x" * size for size in (0, 125, 126, 2**16 - 1, 1, 2**16, 2)]
    async with serving(listener) as url, connect(url) as client:
        for _ in range(5):
            for text in texts:
                listener.push(text_frames([text.encode()]))
            assert [await client.recv() for _ in texts] == texts


async def test_nothing_is_queued_for_a_client_that_keeps_up(monkeypatch):
    monkeypatch.setattr(connection, "_MAX_BYTES", 0)
    listener = Listener(Backlog())
    async with serving(listener) as url, connect(url) as client:
        await (await client.ping())
        listener.push(text_frames([b"1", b"2"]))
        assert not listener.was_dropped
        assert [await client.recv() for _ in range(2)] == ["1", "2"]


async def test_a_connection_closes_behind_what_waits():
    listener, texts = Listener(Backlog()), [str(number) * 1000 for number in range(100)]
    for text in texts:
        listener.push(text_frames([text.encode()]))
    listener.close("a gap")
    listener.push(text_frames([b"late"]))
    assert await until_closed(listener) == (texts, 1013, "a gap")


@pytest.mark.parametrize(("message", "code"), [(b"binary", 1006), ("x" * (2**16 + 1), 1009)], ids=["binary", "long"])
async def test_only_texts_of_at_most_64_kib_are_read(message, code):
    async with serving(Listener(Backlog())) as url, connect(url) as client:
        await client.send("x" * 2**16)
        assert len(await client.recv()) == 2**16
        await client.send(message)
        await client.wait_closed()
        assert client.close_code == code


async def test_a_client_that_answers_no_ping_is_forgotten(monkeypatch):
    monkeypatch.setattr(connection, "_SILENCE_S", 0.05)
    listener = Listener(Backlog())
    async with serving(listener) as url:
        client = await connect(url)
        client.transport.pause_reading()
        await listener.has_left.wait()
        client.transport.abort()


async def test_connections_are_limited_and_a_client_that_has_gone_is_forgotten(monkeypatch):
    monkeypatch.setattr(application, "MAX_SOCKETS", 1)
    listeners = [Listener(Backlog()) for _ in range(3)]
    async with serving(*listeners) as url:
        async with connect(url):
            with pytest.raises(InvalidStatus, match="503"):
                await connect(url)
        await listeners[0].has_left.wait()
        async with connect(url) as client:
            await client.send("echo")
            assert await client.recv() == "echo"


class AccountEvents(SharedFeed):
    """Is current when ``caught_up`` is set."""

    def __init__(self):
        super().__init__()
        self.caught_up = asyncio.Event()

    async def follow(self):
        pass

    async def newest(self):
        await self.caught_up.wait()
        return 0


async def subscribing(directory, feed):
    """A client that has asked for the events of account 7, and the text of its request."""
    values = signed_params(issue_key(directory / "keys", 7))
    gateway = WebGateway(Settings(["a:1"], KeyFile(directory / "keys")))
    gateway.spot.feed_of = lambda _call: feed
    client = SpotRequests("127.0.0.1", gateway.spot)
    request = json.dumps({"method": "userDataStream.subscribe.signature", "params": values})
    await client.received(request)
    await asyncio.sleep(0)
    return client, request


async def finish(client):
    """Wait until all requests of a client are answered; returns the answers."""
    await asyncio.wait_for(asyncio.gather(*client._tasks), 10)
    return answers_to(client)


@pytest.mark.parametrize(("has_left", "streams"), [(False, ["events"]), (True, [])])
async def test_a_client_that_leaves_while_it_subscribes_is_not_told(tmp_path, has_left, streams):
    feed = AccountEvents()
    client, _ = await subscribing(tmp_path, feed)
    if has_left:
        client.drop()
        client.leave()
    feed.caught_up.set()
    await finish(client)
    assert feed.streams == streams


async def test_a_client_subscribes_to_an_account_once(tmp_path):
    feed = AccountEvents()
    client, request = await subscribing(tmp_path, feed)
    await client.received(request)
    feed.caught_up.set()
    answers = await finish(client)
    assert [answer.get("error", {}).get("code") for answer in answers] == [None, -2035]
    feed.publish("events", dict, e="x")
    assert len(answers_to(client)) == 1


@pytest.mark.parametrize("field", ["key", "secret"])
async def test_the_stream_of_a_revoked_key_ends_before_its_next_event(tmp_path, field):
    feed, path = AccountEvents(), tmp_path / "keys"
    client, _ = await subscribing(tmp_path, feed)
    feed.caught_up.set()
    await finish(client)
    feed.publish("events", dict, e="before")
    path.write_text(json.dumps([{**key, field: "another"} for key in json.loads(path.read_text())]))
    feed.publish("events", dict, e="after")
    assert [answer["event"]["e"] for answer in answers_to(client)] == ["before", "eventStreamTerminated"]
    assert feed.streams == []


@pytest.mark.parametrize("text", ["", "[]", "1", "{", '{"a":'])
def test_a_request_is_an_object(text):
    with pytest.raises(ApiError, match="Invalid JSON"):
        parse_request(text)


def test_decimals_stay_as_they_were_written():
    values = parse_request('{"params": {"quantity": 0.00005, "price": 10.0}}')["params"]
    assert payloads_of(values)[0] == "price=10.0&quantity=0.00005"
    assert texts_of(values) == {"quantity": "0.00005", "price": "10.0"}
