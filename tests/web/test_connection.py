"""Connections of clients that do not read, or do not stay."""

import asyncio
import json
import time
from types import SimpleNamespace

import pytest

from matchengine.web import connection
from matchengine.web.api_errors import ApiError
from matchengine.web.connection import Backlog, Room, WebConnection, parse_request
from matchengine.web.keys import KeyFile, issue_key
from matchengine.web.limits import RequestLimiter, WebLimits
from matchengine.web.request_connection import RequestConnection, texts_of
from matchengine.web.shared_feed import SharedFeed
from matchengine.web.signatures import payloads_of, sign


class Socket:
    """Takes ``room`` texts, and then no more."""

    client = ("127.0.0.1", 1)

    def __init__(self, room):
        self.sent, self.closed = [], None
        self._room = asyncio.Semaphore(room)
        self.gone = asyncio.Event()

    async def accept(self):
        pass

    async def send_text(self, text):
        await self._room.acquire()
        self.sent.append(text)

    async def iter_text(self):
        await self.gone.wait()
        for text in ():
            yield text

    async def close(self, code, reason):
        self.closed = (code, reason)


class Listener(WebConnection):
    has_left = False

    async def received(self, text):
        raise AssertionError(text)

    def leave(self):
        self.has_left = True


def test_a_client_that_does_not_read_is_dropped(monkeypatch):
    monkeypatch.setattr(connection, "_MOST_WAITING", 3)

    async def use():
        socket = Socket(room=2)
        listener = Listener(socket, Backlog())
        serving = asyncio.create_task(listener.serve())
        for number in range(6):
            listener.push(str(number))
            for _ in range(3):
                await asyncio.sleep(0)
        assert not serving.done(), "two are sent, one is on its way, three wait"
        listener.push("7")
        await asyncio.wait_for(serving, 10)
        assert (socket.sent, socket.closed, listener.has_left) == (["0", "1"], (1008, "too slow"), True)

    asyncio.run(use())


def test_a_client_that_leaves_much_unread_is_dropped(monkeypatch):
    monkeypatch.setattr(connection, "_MOST_CHARACTERS", 10)

    async def use():
        socket = Socket(room=2)
        listener = Listener(socket, Backlog())
        serving = asyncio.create_task(listener.serve())
        for _ in range(4):
            listener.push("12345")
            for _ in range(3):
                await asyncio.sleep(0)
        assert not serving.done(), "two are sent, one is on its way, one waits"
        listener.push("1")
        await asyncio.wait_for(serving, 10)
        assert socket.closed == (1008, "too slow")

    asyncio.run(use())


def test_if_too_much_waits_for_all_clients_the_slowest_is_dropped(monkeypatch):
    monkeypatch.setattr(connection, "_MOST_FOR_ALL", 20)

    async def use():
        backlog, sockets = Backlog(), [Socket(room=0), Socket(room=0), Socket(room=9)]
        slow, slower, quick = listeners = [Listener(socket, backlog) for socket in sockets]
        serving = [asyncio.create_task(listener.serve()) for listener in listeners]
        slow.push("123456789")
        slower.push("1234567890")
        for _ in range(9):
            quick.push("1")
            for _ in range(3):
                await asyncio.sleep(0)
        assert not any(task.done() for task in serving), "what was sent does not wait"
        slow.push("12")  # more for this one than for any other
        await asyncio.wait_for(serving[0], 10)
        slow.push("1" * 20)
        slower.push("1234567890")
        for _ in range(9):
            await asyncio.sleep(0)
        assert not serving[1].done(), "nothing waits for the client that was dropped"
        slower.push("1")
        await asyncio.wait_for(serving[1], 10)
        assert [socket.closed for socket in sockets] == [(1008, "too slow"), (1008, "too slow"), None]
        serving[2].cancel()

    asyncio.run(use())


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


async def subscribing(folder, feed):
    """A client that has asked for the events of account 7, and the text of its request."""
    key = issue_key(folder / "keys", 7)
    values = {"apiKey": key.key, "timestamp": time.time_ns() // 1_000_000}
    values["signature"] = sign(key.secret, payloads_of(values)[0])
    settings = SimpleNamespace(keys=KeyFile(folder / "keys"))
    gateway = SimpleNamespace(
        settings=settings, accounts={7: feed}, backlog=Backlog(), limiter=RequestLimiter(WebLimits())
    )
    client = RequestConnection(Socket(room=1), gateway)
    request = json.dumps({"method": "userDataStream.subscribe.signature", "params": values})
    await client.received(request)
    await asyncio.sleep(0)
    return client, request


async def finish(client):
    """Wait until all requests of a client are answered; returns the answers."""
    await asyncio.wait_for(asyncio.gather(*client._tasks), 10)
    return [json.loads(client._waiting.get_nowait()) for _ in range(client._waiting.qsize())]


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
        assert client._waiting.qsize() == 1

    asyncio.run(use())


@pytest.mark.parametrize("text", ["", "[]", "1", "{", '{"a":'])
def test_a_request_is_an_object(text):
    with pytest.raises(ApiError, match="Invalid JSON"):
        parse_request(text)


def test_decimals_stay_as_they_were_written():
    values = parse_request('{"params": {"quantity": 0.00005, "price": 10.0}}')["params"]
    assert payloads_of(values)[0] == "price=10.0&quantity=0.00005"
    assert texts_of(values) == {"quantity": "0.00005", "price": "10.0"}
