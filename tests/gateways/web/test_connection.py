"""Connections of clients that do not read, or do not stay."""

import asyncio
import json
import time
from types import SimpleNamespace

import pytest

from matchengine.gateways.web import connection
from matchengine.gateways.web.api_errors import ApiError
from matchengine.gateways.web.connection import Backlog, Room, WebConnection, parse_request
from matchengine.gateways.web.keys import KeyFile, issue_key
from matchengine.gateways.web.limits import RequestLimiter, WebLimits
from matchengine.gateways.web.request_connection import RequestConnection, texts_of
from matchengine.gateways.web.shared_feed import SharedFeed
from matchengine.gateways.web.signatures import payloads_of, sign


class Socket:
    """A WebSocket that takes ``room`` messages, and then no more."""

    def __init__(self, room):
        self.client = ("127.0.0.1", 1)
        self.sent, self.closed, self.room = [], None, room
        self.gone, self.is_full = asyncio.Event(), asyncio.Event()

    async def accept(self):
        pass

    async def send_text(self, text):
        if len(self.sent) == self.room:
            self.is_full.set()
            await asyncio.Event().wait()
        self.sent.append(text)

    async def receive(self):
        await self.gone.wait()
        return {"type": "websocket.disconnect"}

    async def close(self, code, reason):
        self.closed = (code, reason)


def answers_to(client):
    """The messages since the last call, for a client that is not being served."""
    return [json.loads(client._waiting.popleft()) for _ in range(len(client._waiting))]


class Listener(WebConnection):
    has_left = False

    async def received(self, text):
        raise AssertionError(text)

    def leave(self):
        self.has_left = True


async def test_a_client_that_leaves_much_unread_is_dropped(monkeypatch):
    monkeypatch.setattr(connection, "_MOST_BYTES", 15)

    socket, backlog = Socket(room=2), Backlog()
    listener = Listener(socket, backlog)
    serving = asyncio.create_task(listener.serve())
    listener.push(["12345"] * 3)
    await socket.is_full.wait()
    listener.push(["12345"] * 3)
    assert len(listener._waiting) == 3, "what was sent does not count"
    listener.push(["1"])
    await asyncio.wait_for(serving, 10)
    assert (len(socket.sent), listener.has_left, backlog._total) == (2, True, 0)


def test_if_too_much_waits_for_all_clients_the_slowest_is_dropped(monkeypatch):
    monkeypatch.setattr(connection, "_MOST_FOR_ALL", 20)
    backlog = Backlog()
    slow, slower = listeners = [Listener(Socket(room=0), backlog) for _ in range(2)]

    def dropped_after(*pushes):
        for listener, size in pushes:
            listener.push(["x" * size])
        return [listener for listener in listeners if not listener._waiting]

    assert dropped_after((slow, 5), (slower, 14)) == []
    assert dropped_after((slow, 2)) == [slower]
    assert dropped_after((slower, 20), (slow, 13)) == [slower], "nothing waits for the client that was dropped"
    assert dropped_after((slow, 1)) == [slow, slower]


async def test_a_connection_closes_behind_what_waits():
    socket, texts = Socket(room=999), [*map(str, range(100))]
    listener = Listener(socket, Backlog())
    listener.push(texts)
    listener.close("a gap")
    listener.push(["late"])
    await asyncio.wait_for(listener.serve(), 10)
    assert (socket.sent, socket.closed) == (texts, (1013, "a gap"))


async def test_a_long_queue_does_not_hold_up_other_clients():
    backlog, long, short = Backlog(), Socket(room=9999), Socket(room=0)
    listeners = [Listener(socket, backlog) for socket in (long, short)]
    serving = [asyncio.create_task(listener.serve()) for listener in listeners]
    for listener in listeners:
        listener.push(["x"] * 1000)
    await short.is_full.wait()
    assert 0 < len(long.sent) < 1000
    for task in serving:
        task.cancel()


async def test_a_client_that_has_gone_is_forgotten():
    socket = Socket(room=2)
    listener = Listener(socket, Backlog())
    socket.gone.set()
    await asyncio.wait_for(listener.serve(), 10)
    assert (socket.closed, listener.has_left) == (None, True)


async def test_there_is_room_for_so_many_connections():
    room, sockets = Room(2), [Socket(room=1) for _ in range(4)]
    serving = [asyncio.create_task(room.serve(Listener(socket, Backlog()))) for socket in sockets[:3]]
    await asyncio.wait_for(serving[2], 10)
    assert [socket.closed for socket in sockets[:3]] == [None, None, (1013, "too many connections")]
    sockets[0].gone.set()
    await asyncio.wait_for(serving[0], 10)
    sockets[3].gone.set()
    await asyncio.wait_for(room.serve(Listener(sockets[3], Backlog())), 10)
    assert sockets[3].closed is None
    serving[1].cancel()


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
    key = issue_key(directory / "keys", 7)
    values = {"apiKey": key.key, "timestamp": time.time_ns() // 1_000_000}
    values["signature"] = sign(key.secret, payloads_of(values)[0])
    settings = SimpleNamespace(keys=KeyFile(directory / "keys"))
    gateway = SimpleNamespace(
        settings=settings, feed_of=lambda _call: feed, backlog=Backlog(), limiter=RequestLimiter(WebLimits())
    )
    client = RequestConnection(Socket(room=9), gateway)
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
