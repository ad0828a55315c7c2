"""Connections of clients that do not read, or do not stay."""

import asyncio
import json
import time
from types import SimpleNamespace

import pytest
from websockets.frames import Frame, Opcode
from websockets.protocol import Protocol, Side

from matchengine.gateways.web import connection
from matchengine.gateways.web.api_errors import ApiError
from matchengine.gateways.web.connection import Backlog, Room, WebConnection, parse_request
from matchengine.gateways.web.frames import text_frame
from matchengine.gateways.web.keys import KeyFile, issue_key
from matchengine.gateways.web.limits import RequestLimiter, WebLimits
from matchengine.gateways.web.request_connection import RequestConnection, texts_of
from matchengine.gateways.web.shared_feed import SharedFeed
from matchengine.gateways.web.signatures import payloads_of, sign
from matchengine.gateways.web.socket_protocol import OUTLET


class Socket:
    """A WebSocket and its protocol.  Takes ``room`` writes, and then no more."""

    client = ("127.0.0.1", 1)
    unsent_bytes = 0
    is_pong_overdue = False

    def __init__(self, room):
        self.scope = {"extensions": {OUTLET: {"protocol": self}}}
        self.sent, self.closed, self.room = [], None, room
        self.gone = asyncio.Event()

    async def accept(self):
        pass

    def write(self, frames, _shared):
        self.sent.append(frames)
        if len(self.sent) > self.room:
            self.unsent_bytes += sum(map(len, frames))

    async def receive(self):
        await self.gone.wait()
        return {"type": "websocket.disconnect"}

    async def close(self, code, reason):
        self.closed = (code, reason)

    def abort(self):
        self.gone.set()


def answers_to(client):
    """The messages for a client since the last call."""
    client.flush()
    reader = Protocol(Side.CLIENT)
    while client._socket.sent:
        reader.receive_data(b"".join(client._socket.sent.pop(0)))
    return [json.loads(frame.data) for frame in reader.events_received()]


class Listener(WebConnection):
    has_left = False

    async def received(self, text):
        raise AssertionError(text)

    def leave(self):
        self.has_left = True


@pytest.mark.parametrize("size", [0, 125, 126, 65_535, 65_536])
def test_frames_are_those_of_the_standard(size):
    assert text_frame(b"x" * size) == Frame(Opcode.TEXT, b"x" * size).serialize(mask=False)


def test_a_client_that_leaves_much_unread_is_dropped(monkeypatch):
    monkeypatch.setattr(connection, "_MOST_BYTES", 10)

    async def use():
        socket = Socket(room=2)
        listener = Listener(socket, Backlog())
        serving = asyncio.create_task(listener.serve())
        for _ in range(4):
            listener.push(b"12345", is_urgent=True)
        assert not socket.gone.is_set(), "two are sent, one is on its way, one waits"
        listener.push(b"1")
        await asyncio.wait_for(serving, 10)
        assert (len(socket.sent), listener.has_left) == (3, True)

    asyncio.run(use())


def test_if_too_much_waits_for_all_clients_the_slowest_is_dropped(monkeypatch):
    monkeypatch.setattr(connection, "_MOST_FOR_ALL", 20)
    backlog, sockets = Backlog(), [Socket(room=0), Socket(room=0), Socket(room=9)]
    slow, slower, quick = (Listener(socket, backlog) for socket in sockets)

    def dropped_after(*pushes):
        for listener, size in pushes:
            listener.push(bytes(size), is_urgent=True)
        return [place for place, socket in enumerate(sockets) if socket.gone.is_set()]

    assert dropped_after((slow, 5), (slower, 14), (quick, 9)) == [], "what was sent does not wait"
    assert dropped_after((slow, 2)) == [1]
    assert dropped_after((slower, 20), (slow, 13)) == [1], "nothing waits for the client that was dropped"
    assert dropped_after((slow, 1)) == [0, 1]


def test_a_client_that_has_gone_is_forgotten():
    async def use():
        socket = Socket(room=2)
        listener = Listener(socket, Backlog())
        socket.gone.set()
        await asyncio.wait_for(listener.serve(), 10)
        assert (socket.closed, listener.has_left) == (None, True)

    asyncio.run(use())


def test_there_is_room_for_so_many_connections():
    async def use():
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

    asyncio.run(use())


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
def test_a_client_that_leaves_while_it_subscribes_is_not_told(tmp_path, has_left, streams):
    async def use():
        feed = AccountEvents()
        client, _ = await subscribing(tmp_path, feed)
        if has_left:
            client.leave()
        feed.caught_up.set()
        await finish(client)
        assert feed.streams == streams

    asyncio.run(use())


def test_a_client_subscribes_to_an_account_once(tmp_path):
    async def use():
        feed = AccountEvents()
        client, request = await subscribing(tmp_path, feed)
        await client.received(request)
        feed.caught_up.set()
        answers = await finish(client)
        assert [answer.get("error", {}).get("code") for answer in answers] == [None, -2035]
        feed.publish("events", dict, e="x")
        assert len(answers_to(client)) == 1

    asyncio.run(use())


@pytest.mark.parametrize("field", ["key", "secret"])
def test_the_stream_of_a_revoked_key_ends_before_its_next_event(tmp_path, field):
    async def use():
        feed, path = AccountEvents(), tmp_path / "keys"
        client, _ = await subscribing(tmp_path, feed)
        feed.caught_up.set()
        await finish(client)
        feed.publish("events", dict, e="before")
        path.write_text(json.dumps([{**key, field: "another"} for key in json.loads(path.read_text())]))
        feed.publish("events", dict, e="after")
        assert [answer["event"]["e"] for answer in answers_to(client)] == ["before", "eventStreamTerminated"]
        assert feed.streams == []

    asyncio.run(use())


@pytest.mark.parametrize("text", ["", "[]", "1", "{", '{"a":'])
def test_a_request_is_an_object(text):
    with pytest.raises(ApiError, match="Invalid JSON"):
        parse_request(text)


def test_decimals_stay_as_they_were_written():
    values = parse_request('{"params": {"quantity": 0.00005, "price": 10.0}}')["params"]
    assert payloads_of(values)[0] == "price=10.0&quantity=0.00005"
    assert texts_of(values) == {"quantity": "0.00005", "price": "10.0"}
