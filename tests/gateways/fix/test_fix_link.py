"""A connection with a client that reads slowly, sends much or goes away."""

import asyncio
from contextlib import nullcontext
from types import SimpleNamespace

import pytest

from fix_client import encode
from matchengine.gateways.fix import client_connection
from matchengine.gateways.fix import link as link_module
from matchengine.gateways.fix.fix_session import SECOND, FixSession
from matchengine.gateways.fix.link import FixLink
from matchengine.gateways.fix.messages import DICTIONARY
from matchengine.gateways.fix.times import format_time


class Transport:
    """Notes what it is told; raises as uvloop does when it is used after its end."""

    def __init__(self):
        self.said = []
        self.unread = 0
        self.is_closed = False

    def get_extra_info(self, _name):
        """There is no certificate."""

    def is_closing(self):
        return self.is_closed

    def get_write_buffer_size(self):
        return self.unread

    def write(self, data):
        assert not self.is_closed
        self.unread += len(data)

    def pause_reading(self):
        self.said.append("pause")

    def close(self):
        self.said.append("close")

    def resume_reading(self):
        assert not self.is_closed
        self.said.append("read")

    def abort(self):
        self.said.append("abort")


def ignore(*_):
    """Take a call that the test is not about."""


@pytest.fixture
def connected():
    gateway = SimpleNamespace(clients={"ALICE"}, links=set(), free_links=lambda: 1, log_on=ignore)
    link, transport = FixLink(gateway), Transport()
    link.connection_made(transport)
    return link, transport


@pytest.fixture
def clock(monkeypatch):
    """Its ``now`` is the time of connections, in nanoseconds."""
    clock = SimpleNamespace(now=1_800_000_000 * SECOND)
    for module in (link_module, client_connection):
        monkeypatch.setattr(module, "time", SimpleNamespace(time_ns=lambda: clock.now))
    return clock


def test_what_comes_too_late_is_not_sent(connected):
    link, transport = connected
    transport.is_closed = True
    link.write(b"report")
    link.read_on()
    assert (transport.unread, transport.said) == (0, [])


def test_a_client_that_does_not_read_is_disconnected(connected, monkeypatch):
    monkeypatch.setattr(client_connection, "_MAX_UNREAD", 10)
    link, transport = connected
    link.write(b"1234567890")
    assert transport.said == []
    link.write(b"1")
    assert transport.said == ["abort"]


async def test_market_data_waits_for_a_slow_client(connected):
    link, _ = connected

    link.pause_writing()
    waiting = asyncio.ensure_future(link.until_read())
    await asyncio.sleep(0)
    assert not waiting.done()
    link.resume_writing()
    await waiting


def test_a_client_that_does_not_read_its_last_messages_is_disconnected(clock, connected):
    link, transport = connected
    link.close()
    for _ in range(5):
        assert "abort" not in transport.said
        clock.now += SECOND
        link.close()  # as often as there is something new for the client
        link.tick()
    assert transport.said[-1] == "abort"


@pytest.mark.parametrize("is_busy", [False, True])
def test_a_client_is_not_silent_while_nothing_is_read_from_it(clock, connected, is_busy):
    link, _ = connected
    link.data_received(encode("A", 1, format_time(clock.now), (98, 0), (108, 3)))
    link.read_on()
    session = FixSession("X", "ALICE", DICTIONARY)
    client = nullcontext()
    vars(client).update(log_on=ignore, receive=ignore, on_change=ignore, is_busy=is_busy)
    link.begin(client, session)
    for _ in range(20):
        clock.now += SECOND
        link.tick()
    assert session.is_connected == is_busy
