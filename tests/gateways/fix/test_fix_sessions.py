"""FIX sessions over Logons that are refused, periods that end, and gateways that come and go."""

import asyncio
import logging
import socket
import time
from contextlib import AsyncExitStack, asynccontextmanager

import pytest

from fix_client import TIMEOUT_S, FixClient, frame
from matchengine.cluster.processes import free_addresses
from matchengine.gateways.fix import gateway as gateway_module
from matchengine.gateways.fix.codec import Decoder
from matchengine.gateways.fix.gateway import FixGateway, GatewayConfig
from matchengine.gateways.fix.settings import SessionSettings
from matchengine.gateways.fix.times import format_time
from matchengine.replication.sessions import SessionMachine
from matchengine.venue.client.exchange import SELL
from matchengine.venue.exchange_machine import RecordedExchange

RESET = (141, "Y")


class Hours:
    """A schedule whose present period is set by the test."""

    start = 1

    def period_at(self, _now):
        return self.start

    def __str__(self):
        return "at times"


class Venue:
    """An exchange, its gateways, and ALICE."""

    def __init__(self, client, reader, nodes, settings, stack):
        self.client, self.reader, self.settings = client, reader, settings
        self._nodes, self._stack = nodes, stack
        self.alice = FixClient("", "ALICE")
        stack.callback(self.alice.disconnect)

    async def gateway(self):
        """Start another one, to which all further Logons go."""
        (self.alice.address,) = free_addresses(1)
        gateway = FixGateway(GatewayConfig(self.alice.address, "MATCHENGINE", {"ALICE": self.settings}, self._nodes))
        running = asyncio.create_task(gateway.run())
        self.newest = gateway
        self.running = running
        self._stack.push_async_callback(stop, running)
        while not gateway.is_serving:
            if running.done():
                running.result()
            await asyncio.sleep(0.005)

    async def log_on(self, *fields):
        await asyncio.to_thread(self.alice.log_on, *fields)

    async def log_out(self):
        self.alice.send("5")
        await self.until("5")

    async def until(self, kind):
        """The next message of a type."""
        while (message := await asyncio.to_thread(self.alice.next)).type != kind:
            pass
        return message

    async def stored(self):
        (session,) = (await self.reader.gateway_sessions()).sessions
        return session

    async def next_period(self):
        """One begins right after the first Logon of the present one."""
        self.settings.schedule.start = (await self.stored()).began + 1

    def begin_again(self):
        """Let ALICE clear her store, as at the start of a period."""
        self.alice.next_in = self.alice.next_out = 1
        self.alice.sent.clear()

    async def refusal(self, fields=(), begin="FIX.4.4"):
        """All that a Logon on another connection gets."""
        header = {49: "ALICE", 56: "MATCHENGINE", 34: 1, 52: format_time(time.time_ns()), 98: 0, 108: 30}
        host, _, port = self.alice.address.rpartition(":")

        def attempt():
            with socket.create_connection((host, int(port)), TIMEOUT_S) as link, link.makefile("rb") as answers:
                link.sendall(frame("A", {**header, **dict(fields)}.items(), begin))
                return answers.read()

        answers = Decoder().feed(await asyncio.to_thread(attempt))
        assert [(each.begin, each.type) for each in answers] in ([], [(begin, "5")])
        return "".join(each.get(58) for each in answers)

    async def open_orders(self):
        return [order.text_id for order in await self.reader.open_orders()]


async def stop(running):
    running.cancel()
    await asyncio.gather(running, return_exceptions=True)


@pytest.fixture
def exchange_node(exchange_node):
    """One that can be followed."""
    return type(exchange_node)(SessionMachine(RecordedExchange()))


@pytest.fixture
def venue(trading, exchange_node, monkeypatch):
    """``async with venue(**settings) as venue``, with one gateway."""
    monkeypatch.setattr(gateway_module, "_TICK_S", 0.01)
    monkeypatch.setattr(gateway_module, "_GOODBYE_S", 0)

    @asynccontextmanager
    async def start(**settings):
        async with trading() as (client, reader), AsyncExitStack() as stack:
            found = Venue(client, reader, exchange_node.served_at, SessionSettings(1, **settings), stack)
            await found.gateway()
            yield found

    return start


@pytest.mark.ci
async def test_a_refused_logon_says_why_and_disturbs_no_gateway(venue, caplog):
    caplog.set_level(logging.INFO)
    known = {553: "alice", 554: "secret"}
    async with venue(username="alice", password="secret") as here:
        await here.log_on(*known.items(), (464, "N"), (384, 1), (372, "D"), (385, "S"))
        for _ in ("this gateway", "another one"):
            for fields in ({}, {553: "alice"}, {**known, 553: "bob"}, {**known, 554: "secret\xe4", 141: "Y"}):
                assert await here.refusal(fields) == "Username(553) or Password(554) is missing or wrong"
            for begin in ("FIX.4.1", "FIXT.1.1"):
                refusal = f"BeginString(8) {begin} is not supported; use FIX.4.2 or FIX.4.4"
                assert await here.refusal({1137: 9}, begin) == refusal
            assert (
                await here.refusal({**known, 55: "X"}) == "invalid Logon: Tag not defined for this message type, tag 55"
            )
            assert await here.refusal({**known, 98: 1}) == "EncryptMethod(98) 1 is not 0"
            assert "is more than 120 s from" in await here.refusal({**known, 52: "20200101-00:00:00"})
            assert await here.refusal({**known, 56: "OTHER"}) == ""
            await here.gateway()
        here.alice.order("a", 1, "0.1", "1.00")
        assert (await here.until("8")).get(34) == "2"
        assert "MsgSeqNum too low" in await here.refusal(known)
        here.alice.order("b", 1, "0.1", "1.00")
        assert (await here.until("8")).get(11) == "b"
        await here.log_out()
        await here.log_on(*known.items())
    assert "ALICE: invalid Logon: Tag not defined for this message type, tag 55" in caplog.text
    assert "secret" not in caplog.text


@pytest.mark.ci
async def test_a_number_that_climbs_opens_no_gateway_until_a_reset(venue):
    async with venue() as here:
        await here.log_on()
        await here.log_out()
        assert (await here.refusal()).startswith("MsgSeqNum too low, expecting 3 but received 1; log on with Reset")
        for _ in range(2):
            for number in (3, 4):
                assert (await here.refusal({34: number})).startswith("MsgSeqNum was too low in an earlier Logon")
            await here.gateway()
        await here.log_on(RESET)
        here.alice.order("a", 1, "0.1", "1.00")
        assert (await here.until("8")).get(150) == "0"


@pytest.mark.parametrize("was_here", [False, True])
async def test_orders_that_are_numbered_before_the_expected_logon_are_answered(venue, was_here):
    """The session is new, or the client has begun again and has numbered so many that its Logon is not too low."""
    async with venue() as here:
        if was_here:
            await here.log_on()
            await here.log_out()
            here.begin_again()
        here.alice.order("early", 1, "0.1", "1.00")
        here.alice.send("q", (11, "all"), (530, 7), (60, format_time(time.time_ns())))
        await here.log_on()
        answers = await asyncio.to_thread(here.alice.expect, 2)
        told = {(each.type, each.get(11) or each.get(372), each.get(39)) for each in answers}
        assert told == {("8", "early", "8"), ("j", "q", "")}
        assert await here.open_orders() == []


@pytest.mark.parametrize("moves", [False, True])
async def test_a_new_period_begins_with_1_and_with_the_fills_of_the_night(venue, moves):
    async with venue(schedule=Hours()) as here:
        await here.log_on()
        here.alice.order("day", 1, "0.1", "1.00")
        await here.until("1")
        here.settings.schedule.start = None
        assert (await here.until("5")).get(58) == "the period of the session has ended"
        # It has crossed the Logout.
        here.alice.order("last", 1, "0.1", "0.95")
        here.alice.send("5")
        assert await here.refusal() == "the session is closed; it is open at times"
        while "last" not in await here.open_orders() or not (await here.stored()).reported:
            pass
        here.client.account = 2
        await here.client.new_order("ACME", SELL, "0.1", "1.00", cl_ord_id="night")
        await here.next_period()
        if moves:
            await here.gateway()
        here.begin_again()
        here.alice.order("queued", 1, "0.1", "0.90")
        await here.log_on()
        told = [(each.get(150), each.get(11)) for each in await asyncio.to_thread(here.alice.expect, 3)]
        assert told == [("0", "last"), ("F", "day"), ("0", "queued")]
        await here.log_out()
        await here.gateway()
        assert "too low" in await here.refusal(), "the numbers begin only once in a period"


async def test_a_client_that_misses_the_new_period_does_not_buy_again(venue):
    async with venue(schedule=Hours()) as here:
        await here.log_on()
        now = format_time(time.time_ns() - 1_000_000_000)
        order = ((11, "old"), (55, "ACME"), (54, 1), (38, "0.1"), (40, 2), (44, "1.00"), (59, 1), (60, now))
        await here.log_out()
        await here.next_period()
        here.alice.sent[2], here.alice.next_in = ("D", now, order), 1
        await here.log_on()
        assert (await here.until("8")).get(150) == "I"
        assert await here.open_orders() == []


async def test_a_rejection_that_was_not_read_outlives_a_reset(venue):
    async with venue() as here:
        await here.log_on()
        here.alice.order("bad", 1, "0.1", "1.01")
        await here.until("8")
        here.alice.disconnect()
        while (await here.stored()).next_out > 10_000:
            pass
        await here.log_on(RESET)
        again = await here.until("8")
        assert [again.get(tag) for tag in (11, 150, 97)] == ["bad", "8", "Y"]


async def test_a_client_that_counts_refusals_skips_no_report(venue):
    async with venue() as here:
        await here.log_on()
        here.alice.order("a", 1, "0.1", "1.00")
        await here.until("8")
        here.alice.disconnect()
        while (await here.stored()).next_out > 10_000:
            pass
        # Suppose that the report was lost, and that the Logout has taken its number.
        assert await here.refusal({34: 3, 98: 1})
        here.alice.send("A")
        await here.log_on()
        assert (await here.until("8")).get(11) == "a"
