"""Binary order entry over loopback TCP, with the real exchange behind it."""

import asyncio
import logging
import socket
import struct
from contextlib import asynccontextmanager
from functools import partial

import pytest

import async_waiting
from matchengine.cluster.processes import free_addresses
from matchengine.errors import BusyError, NotLeaderError, RefusedError, StoppedError, UnknownOutcomeError
from matchengine.exchange.layout import ANSWER_HEADER, BATCH_HEADER, COMMAND, KIND_ORDERS, REPORT, VERSION
from matchengine.exchange.types import CommandType, OrdType, Side, TimeInForce
from matchengine.replication.contracts.backend import Failure
from matchengine.replication.ingress.order_connection import CONNECTION_LIMITS, MAX_FAREWELL_S, MAX_IDLE_S, MAX_STUCK_S
from matchengine.replication.ingress.order_frames import (
    MAX_RESPONSE_LENGTH,
    Close,
    ErrorCode,
    ErrorFrame,
    FrameReader,
    KeepAlive,
    Open,
    Orders,
    ReportsFrame,
    Resume,
    SessionReply,
    decode_response,
)
from matchengine.replication.ingress.session_requests import SessionRequests
from matchengine.replication.ingress.slices import SLICE_BYTES
from matchengine.replication.sessions import (
    SessionMachine,
    SessionStatus,
    command_envelope,
    open_envelope,
)
from matchengine.venue.server import binary_order_entry as leader_port
from matchengine.venue.server import order_entry_port
from matchengine.venue.server.batches import OrderRate
from matchengine.venue.server.instrument_rules import pack_instrument
from matchengine.venue.server.order_entry_port import OrderEntryPort

OK = SessionStatus.OK


class Trader:
    """A client over one connection."""

    def __init__(self, reader, writer):
        self.reader, self.writer = reader, writer
        self.frames = FrameReader(MAX_RESPONSE_LENGTH)

    def send(self, *requests):
        self.writer.write(b"".join(request.encode() for request in requests))

    async def read(self):
        """The next frame, or None at the end."""
        while (frame := self.frames.next()) is None:
            data = await self.reader.read(2**16)
            if not data:
                return None
            self.frames.feed(data)
        return decode_response(*frame)

    async def open(self):
        self.send(Open("desk-7"))
        reply = await self.read()
        assert reply.status == OK
        return reply.session_id

    async def refusal(self):
        """The error with which the node ends the connection."""
        error = await self.read()
        assert await self.read() is None
        return error


def batch(*commands):
    return BATCH_HEADER.pack(VERSION, KIND_ORDERS, 0, len(commands)) + b"".join(commands)


def order(number, side=Side.BUY, quantity=1, price=100):
    terms = OrdType.LIMIT | TimeInForce.GTC << 4
    return COMMAND.pack(CommandType.NEW, side, terms, 0, 1, 7, 0, number, 0, price, quantity)


def one(sequence, **fields):
    return Orders(sequence, sequence - 1, 0, batch(order(sequence, **fields)))


#: Looks after each turn of the event loop.
until = partial(async_waiting.until, pause_s=0, timeout_s=None)


class Desk:
    """A port with its node, and connections to it."""

    def __init__(self, node):
        self.node = node
        (self.address,) = free_addresses(1)
        self.port = OrderEntryPort(node, self.address, OrderRate(node.machine, 0))
        self.traders = []

    async def connect(self, **options):
        host, _, port = self.address.partition(":")
        trader = Trader(*await asyncio.open_connection(host, int(port), **options))
        self.traders.append(trader)
        return trader

    def look(self, after_s):
        """What the port does when so much time has passed."""
        self.port.look(asyncio.get_running_loop().time() + after_s)


@pytest.fixture
def open_desk(exchange_node, monkeypatch):
    """``async with open_desk() as desk``: with one instrument listed."""

    monkeypatch.setattr(order_entry_port, "_LOOK_S", 1000.0)  # time passes when a test says so

    @asynccontextmanager
    async def start():
        apply = exchange_node.engine.log.apply
        apply(open_envelope("lister", 99))
        apply(command_envelope(exchange_node.machine.listing()[0].id, 1, 0, pack_instrument("ACME", "0.01", "1")))
        desk = Desk(exchange_node)
        await desk.port.start()
        try:
            yield desk
        finally:
            for trader in desk.traders:
                trader.writer.close()
            await desk.port.stop()
            exchange_node.stop_companions()

    return start


# --- sessions and orders -------------------------------------------------------------------


async def test_orders_are_executed_and_answered(open_desk):
    async with open_desk() as desk:
        trader = await desk.connect()
        session = await trader.open()
        trader.send(one(1, side=Side.SELL), one(2), KeepAlive(), Close())
        first, second = await trader.read(), await trader.read()
        assert (first.sequence, first.status, first.position, first.more) == (1, OK, 0, False)
        assert (first.index, first.place) < (second.index, second.place)
        assert len(first.packed) == ANSWER_HEADER.size + REPORT.size
        assert len(second.packed) == ANSWER_HEADER.size + 3 * REPORT.size
        assert [await trader.read(), await trader.read()] == [SessionReply(session, OK)] * 2
        assert "desk-7" not in {info.name for info in desk.node.machine.listing()}


async def test_a_retry_on_another_connection_gets_the_first_answer(open_desk):
    async with open_desk() as desk:
        trader = await desk.connect()
        session = await trader.open()
        trader.send(one(1))
        answer = await trader.read()
        again = await desk.connect()
        again.send(Resume(session), one(1), Orders(1, 0, 10, batch(order(1))), one(2))
        assert await again.read() == SessionReply(session, OK)
        assert await again.read() == answer
        assert await again.read() == ReportsFrame(1, OK, answer.index, answer.place, 10, False, answer.packed[10:])
        assert (await again.read()).index > answer.index


async def test_a_session_that_has_ended_is_not_resumed(open_desk):
    async with open_desk() as desk:
        trader = await desk.connect()
        trader.send(Resume(123))
        assert await trader.read() == SessionReply(123, SessionStatus.UNKNOWN_SESSION)
        assert desk.node.read_indexes == 1
        assert await trader.open()


async def test_orders_of_a_full_or_ended_session_are_refused_without_an_entry(open_desk):
    async with open_desk() as desk:
        trader = await desk.connect()
        session = await trader.open()
        limit = desk.node.machine.limits.answers_per_session
        for first in range(1, limit + 1, CONNECTION_LIMITS.unanswered):
            trader.send(
                *(Orders(number, 0, 0, batch()) for number in range(first, first + CONNECTION_LIMITS.unanswered))
            )
            assert {(await trader.read()).status for _ in range(CONNECTION_LIMITS.unanswered)} == {OK}
        proposed = len(desk.node.engine.proposed)
        trader.send(Orders(limit + 1, 0, 0, batch()))
        assert (await trader.read()).status == SessionStatus.SESSION_FULL
        closer = await desk.connect()
        closer.send(Resume(session), Close())
        assert [(await closer.read()).status for _ in range(2)] == [OK, OK]
        trader.send(Orders(limit + 1, limit, 0, batch()))
        assert (await trader.read()).status == SessionStatus.UNKNOWN_SESSION
        assert len(desk.node.engine.proposed) == proposed + 1


async def test_a_name_that_is_too_long_beside_that_of_the_certificate_is_refused(open_desk):
    async with open_desk() as desk:
        trader = await desk.connect()
        await until(lambda: desk.port._clients)
        (client,) = desk.port._clients
        client.connection.caller = "trader alice"
        trader.send(Open(60 * "x"))
        text = "client_name: 73 bytes are above the limit of 64"
        assert await trader.read() == ErrorFrame(ErrorCode.INVALID, "", text)


async def test_a_client_learns_why_it_gets_no_session(open_desk):
    async with open_desk() as desk:
        limit = desk.node.machine.limits.sessions_per_name
        for number in range(limit):
            desk.node.engine.log.apply(open_envelope("desk-7", 1000 + number))
        trader = await desk.connect()
        trader.send(Open("desk-7"))
        reply = await trader.read()
        assert (reply.status, reply.session_id) == (SessionStatus.TOO_MANY_OF_NAME, 0)
        assert reply.detail.startswith(f"{limit} sessions are open under the client name 'desk-7'")
        trader.send(Open("desk-8"))
        assert (await trader.read()).status == OK


# --- errors --------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("data", "text"),
    [
        (b"GET / HTTP/1.1\r\n\r\n", "length: 542393671 is not from 1 to 61437"),
        (struct.pack("<IB", 1, 9), "type: 9 is not one that clients send, from 1 to 5"),
        (Open("").encode(), "OPEN: this connection has a session already; close it first"),
        (Orders(0, 0, 0, batch()).encode(), "sequence: 0 is not above 0"),
        (Orders(3, 3, 0, batch()).encode(), "acknowledged: 3 is not below the sequence 3, which has no answer yet"),
        (Orders(1, 0, 0, b"").encode(), "packed: 0 bytes are fewer than the 8 of the header"),
        (Orders(1, 0, 0, bytes(8)).encode(), "packed: layout version 0 is not 1"),
        (Orders(1, 0, 99_999, batch()).encode(), "position: 99999 is after the end of the answer, at 16"),
    ],
)
async def test_a_malformed_frame_is_answered_in_words_and_ends_only_its_connection(open_desk, data, text):
    async with open_desk() as desk:
        trader, other = await desk.connect(), await desk.connect()
        await trader.open()
        await other.open()
        trader.writer.write(data + bytes(100_000))  # what is unread must not keep the error from the client
        error = await trader.refusal()
        assert (error.code, error.text) == (ErrorCode.INVALID, text)
        other.send(one(1))
        assert (await other.read()).status == OK


@pytest.mark.parametrize(
    ("failure", "code", "text"),
    [
        (
            UnknownOutcomeError("leadership lost"),
            ErrorCode.UNKNOWN_OUTCOME,
            "leadership lost; resume the session at the leader, and repeat the orders that have no answer",
        ),
        (BusyError("too much is waiting"), ErrorCode.BUSY, "too much is waiting"),
        (RefusedError("not here"), ErrorCode.REFUSED, "not here"),
        (StoppedError("the node has stopped"), ErrorCode.STOPPED, "the node has stopped; go on at another node"),
        (NotLeaderError(), ErrorCode.NOT_LEADER, "this node does not lead, and knows no leader; try the other nodes"),
        (
            NotLeaderError("n2", "10.0.0.2:7"),
            ErrorCode.NOT_LEADER,
            "this node does not lead; the leader is n2, whose order-entry address is not known here",
        ),
    ],
)
@pytest.mark.usefixtures("ungrouped")
async def test_a_failure_of_the_node_is_told(open_desk, failure, code, text):
    async with open_desk() as desk:
        trader = await desk.connect()
        await trader.open()
        engine = desk.node.engine
        engine.fail_after, engine.failure = len(engine.proposed) + 1, failure
        trader.send(one(1), one(2), one(3))
        assert (await trader.read()).sequence == 1
        error = await trader.refusal()
        assert (error.code, error.leader, error.text) == (code, "", text)


async def test_a_fault_in_a_request_ends_its_connection(open_desk, monkeypatch, caplog):
    async def fail(*_):
        raise ValueError("no such thing")

    async with open_desk() as desk:
        trader = await desk.connect()
        monkeypatch.setattr(SessionRequests, "open", fail)
        trader.send(Open("late"))
        error = await trader.refusal()
    assert (error.code, error.text.partition(";")[0]) == (ErrorCode.UNKNOWN_OUTCOME, "no such thing")
    assert "order entry: Open failed" in caplog.text


@pytest.fixture
def ports(monkeypatch):
    """The order-entry addresses that leaders give, by their address for gRPC; ``asked`` notes who was asked."""
    ports = {"10.0.0.2:50051": "10.0.0.2:7001"}
    ports["asked"] = asked = []

    async def ask(_links, server, _timeout_s):
        asked.append(server.address)
        await asyncio.sleep(0)
        return ports.get(server.address, "")

    monkeypatch.setattr(leader_port, "ask_order_entry", ask)
    return ports


async def test_a_follower_names_the_leaders_port_and_asks_once(open_desk, ports):
    async with open_desk() as desk:
        desk.node.lead(False, "n2", "10.0.0.2:50051")
        traders = [await desk.connect() for _ in range(10)]
        for number, trader in enumerate(traders):
            trader.send(Resume(4) if number % 2 else Open(""))
        for trader in traders:
            error = await trader.refusal()
            assert (error.code, error.leader) == (ErrorCode.NOT_LEADER, "10.0.0.2:7001")
            assert "n2" in error.text and error.leader in error.text
        assert ports["asked"] == ["10.0.0.2:50051"]


async def test_a_follower_does_not_name_an_earlier_leaders_port(open_desk, ports):
    async with open_desk() as desk:
        for leader, port in (("n2", "10.0.0.2:7001"), ("n3", ""), ("n3", "")):
            desk.node.lead(False, leader, f"10.0.0.{leader[1]}:50051")
            trader = await desk.connect()
            trader.send(Open(""))
            assert (await trader.refusal()).leader == port
        desk.node.lead(False, "", "")
        trader = await desk.connect()
        trader.send(Open(""))
        assert (await trader.refusal()).text == "this node does not lead, and knows no leader; try the other nodes"


async def test_a_leader_that_is_replaced_tells_its_idle_clients(open_desk):
    async with open_desk() as desk:
        trader = await desk.connect()
        await trader.open()
        desk.node.lead(False, "", "")
        assert (await trader.refusal()).code == ErrorCode.NOT_LEADER


async def test_a_node_that_stops_sends_its_clients_to_another(open_desk):
    async with open_desk() as desk:
        trader, late = await desk.connect(), await desk.connect()
        await trader.open()
        desk.node._host._closing = asyncio.Future()
        desk.node.lead(False, "", "")
        for each in (trader, late):
            error = await each.refusal()
            assert (error.code, error.text) == (ErrorCode.STOPPED, "the node is stopping; go on at another node")


async def test_a_connection_that_was_accepted_when_the_port_stops_is_dropped(open_desk, monkeypatch):
    """Nothing would watch it any more, and a server waits for its connections."""
    stops, dropped = [], []

    class Late(order_entry_port._Client):
        def __init__(self, port):
            super().__init__(port)
            stops.append(asyncio.get_running_loop().create_task(port.stop()))  # runs before connection_made

        def connection_made(self, transport):
            super().connection_made(transport)
            dropped.append(transport.is_closing())

    monkeypatch.setattr(order_entry_port, "_Client", Late)
    async with open_desk() as desk:
        await desk.connect()
        await until(lambda: dropped)
        assert dropped == [True]


async def test_a_connection_that_does_not_end_keeps_no_node_running(open_desk, monkeypatch):
    monkeypatch.setattr(order_entry_port, "_CLOSE_S", 0.001)
    async with open_desk() as desk:
        monkeypatch.setattr(desk.port._server, "wait_closed", asyncio.Event().wait)


@pytest.mark.usefixtures("ungrouped")
async def test_a_client_that_has_gone_with_orders_in_flight_leaves_nothing_in_the_log(open_desk, caplog):
    async with open_desk() as desk:
        trader = await desk.connect()
        await trader.open()
        desk.node.engine.hold = True
        trader.send(*(one(number) for number in range(1, CONNECTION_LIMITS.unanswered + 1)))
        await desk.node.engine.wait_held(CONNECTION_LIMITS.unanswered)
        (client,) = desk.port._clients
        client.drop()  # as after an answer that could not be sent
        desk.node.engine.hold = False
        desk.node.engine.release()
        await until(lambda: not desk.port._clients)
    assert caplog.messages == []


# --- bounds --------------------------------------------------------------------------------


@pytest.mark.usefixtures("ungrouped")
async def test_a_flood_of_orders_waits_outside(open_desk):
    async with open_desk() as desk:
        trader = await desk.connect()
        await trader.open()
        desk.node.engine.hold = True
        trader.send(*(one(number) for number in range(1, 1001)))
        await desk.node.engine.wait_held(CONNECTION_LIMITS.unanswered)
        desk.node.engine.hold = False
        desk.node.engine.release()
        assert [(await trader.read()).sequence for _ in range(1000)] == [*range(1, 1001)]


@pytest.mark.usefixtures("ungrouped")
async def test_a_flood_does_not_hide_why_the_connection_ends(open_desk):
    async with open_desk() as desk:
        trader = await desk.connect()
        await trader.open()
        desk.node.engine.hold = True
        trader.send(*(one(number) for number in range(1, 10_001)))
        await desk.node.engine.wait_held(CONNECTION_LIMITS.unanswered)
        _, done = desk.node.engine.held[0]
        done(Failure(BusyError("too much is waiting")))
        assert (await trader.refusal()).code == ErrorCode.BUSY
        trader.writer.close()
        await until(lambda: not desk.port._clients)


@pytest.mark.ci
async def test_a_client_that_does_not_read_is_dropped_by_name(open_desk, caplog):
    makers = 1000
    async with open_desk() as desk:
        trader, other = await desk.connect(limit=1), await desk.connect()
        await trader.open()
        (client,) = (client for client in desk.port._clients if client.connection.session_id)
        for transport, buffer in ((client._transport, socket.SO_SNDBUF), (trader.writer.transport, socket.SO_RCVBUF)):
            transport.get_extra_info("socket").setsockopt(socket.SOL_SOCKET, buffer, 4096)
        await other.open()
        for sequence in range(1, 11):
            commands = (order(makers * sequence + n, Side.SELL) for n in range(makers))
            other.send(Orders(sequence, sequence - 1, 0, batch(*commands)))
            assert (await other.read()).status == OK
        trader.writer.transport.pause_reading()
        trader.send(one(1, quantity=10 * makers))
        await until(client._transport.get_write_buffer_size)
        for _ in range(50):  # turns, in which more slices could be written
            await asyncio.sleep(0)
        assert client._transport.get_write_buffer_size() <= 2 * SLICE_BYTES
        with caplog.at_level(logging.WARNING):
            desk.look(0)
            desk.look(MAX_STUCK_S - 1)
            assert not caplog.messages
            desk.look(MAX_STUCK_S + 1)
        (line,) = caplog.messages
        assert line.startswith("order entry: 'desk-7' at ('127.0.0.1', ")
        assert "was dropped: its client has read nothing for 10 s" in line
        other.send(KeepAlive())
        assert (await other.read()).status == OK


async def test_a_connection_without_a_session_ends(open_desk):
    async with open_desk() as desk:
        idle, busy = await desk.connect(), await desk.connect()
        await busy.open()
        await until(lambda: len(desk.port._clients) == 2)
        desk.look(MAX_IDLE_S + 1)
        error = await idle.refusal()
        assert (error.code, error.text) == (ErrorCode.IDLE, "no session was open for 10 s")
        busy.send(one(1))
        assert (await busy.read()).status == OK


async def test_a_client_that_keeps_an_ended_connection_loses_it(open_desk, monkeypatch):
    async with open_desk() as desk:
        trader = await desk.connect()
        trader.send(KeepAlive())
        assert (await trader.refusal()).code == ErrorCode.INVALID
        assert desk.port._clients
        desk.look(0)
        # Thousands may be dropped in one turn of the loop, too many for a look at all sessions each.
        monkeypatch.setattr(SessionMachine, "listing", None)
        desk.look(MAX_FAREWELL_S + 1)
        await until(lambda: not desk.port._clients)


async def test_there_is_a_limit_of_connections(open_desk, monkeypatch):
    monkeypatch.setattr(order_entry_port, "max_connections", lambda _: 2)
    monkeypatch.setattr(order_entry_port, "_REFUSED_CONNECTIONS", 1)
    async with open_desk() as desk:
        traders = [await desk.connect() for _ in range(4)]
        await traders[0].open()
        error = await traders[2].refusal()
        assert (error.code, error.text) == (
            ErrorCode.BUSY,
            "2 connections are open, and that is the limit of this node",
        )
        assert await traders[3].read() is None


async def test_an_address_in_use_is_named_with_the_remedy(exchange_node):
    with socket.socket() as taken:
        taken.bind(("127.0.0.1", 0))
        taken.listen()
        address = f"127.0.0.1:{taken.getsockname()[1]}"
        with pytest.raises(OSError) as caught:
            await OrderEntryPort(exchange_node, address, OrderRate(exchange_node.machine, 0)).start()
    assert str(caught.value) == (
        f"order_entry: cannot bind {address}: the port is in use; end the process that uses it, or choose another port"
    )
