"""The Python client over binary order entry, against one node in memory."""

import asyncio
import socket
from contextlib import asynccontextmanager

import msgspec
import pytest

from async_waiting import until
from matchengine.cluster.processes import free_addresses
from matchengine.errors import NoLeaderError, RefusedError, SessionClosedError, SessionRefusedError
from matchengine.exchange.layout import ANSWER_HEADER, BATCH_HEADER, COMMAND, KIND_ORDERS, REPORT, VERSION
from matchengine.exchange.types import CommandType, ExecType, OrdType, Side, TimeInForce
from matchengine.replication.client.commands import failover
from matchengine.replication.ingress.slices import SLICE_BYTES
from matchengine.replication.sessions import end_named_envelope
from matchengine.service import exchange_services
from matchengine.venue.client import order_entry_stream
from matchengine.venue.client.exchange import BUY, ExchangeClient
from matchengine.venue.server import order_entry_port
from matchengine.venue.server.batches import OrderRate
from matchengine.venue.server.order_entry_port import OrderEntryPort

MAKERS = 1000


def batch(first, count, side=Side.SELL, quantity=1):
    terms = OrdType.LIMIT | TimeInForce.GTC << 4
    orders = (
        COMMAND.pack(CommandType.NEW, side, terms, 0, 1, 1, 0, number, 0, 100, quantity)
        for number in range(first, first + count)
    )
    return BATCH_HEADER.pack(VERSION, KIND_ORDERS, 0, count) + b"".join(orders)


def cl_ord_ids(packed):
    return [report[8] for report in REPORT.iter_unpack(packed[ANSWER_HEADER.size :])]


@pytest.fixture
def trading(serving, exchange_node):
    """``async with trading() as (client, port)``; the node announces ``order_entry``, by default where it listens."""

    @asynccontextmanager
    async def start(order_entry=None, **options):
        (address,) = free_addresses(1)
        port = OrderEntryPort(exchange_node, address, OrderRate(exchange_node.machine, 0))
        announced = address if order_entry is None else order_entry
        exchange_node.config = msgspec.structs.replace(exchange_node.config, order_entry=announced)
        await port.start()
        try:
            async with (
                serving(exchange_node, exchange_services),
                ExchangeClient([exchange_node.served_at], name="me", order_entry=True, **options) as client,
            ):
                async with ExchangeClient([exchange_node.served_at]) as operator:
                    await operator.add_instrument("ACME", "0.01", "1")
                yield client, port
        finally:
            await port.stop()

    return start


async def test_batches_are_answered_as_over_grpc(trading, exchange_node):
    async with trading() as (client, _), ExchangeClient([exchange_node.served_at], recv_window_s=None) as other:
        answers = [await each.apply(batch(1 + n, 3)) for n, each in ((0, client), (10, other))]
        assert [cl_ord_ids(answer.packed) for answer in answers] == [[1, 2, 3], [11, 12, 13]]
        ours, theirs = ({field.name for field, _ in answer.ListFields()} for answer in answers)
        assert ours == theirs
        for answer in answers:
            assert answer.exchange_time == ANSWER_HEADER.unpack_from(answer.packed)[4]


@pytest.mark.usefixtures("ungrouped")
async def test_calls_take_grpc_and_keep_their_order_with_the_batches_in_flight(trading, exchange_node):
    async with trading() as (client, port):
        exchange_node.engine.hold = True
        before = await client.submit(batch(1, 1))
        await exchange_node.engine.wait_held(1)
        exchange_node.engine.hold = False
        exchange_node.engine.release()
        refused, blocking = client.set_rules("NONE", anonymous=True), client.set_limits(1, blocked=True)
        refusal, _, after = await asyncio.gather(refused, blocking, client.apply(batch(2, 1)), return_exceptions=True)
        assert isinstance(refusal, RefusedError)
        types = [answer.packed[ANSWER_HEADER.size] for answer in (await before, after)]
        assert types == [ExecType.NEW, ExecType.REJECTED]
        await client.set_limits(1, blocked=False)
        await until(lambda: not port._clients)
        assert client.session.streams == 2, "calls share one stream"

        assert (await client.apply(batch(3, 1))).packed[ANSWER_HEADER.size] == ExecType.NEW
        assert len(port._clients) == 1
        assert exchange_node.machine.inner.engine.totals()[1] == 2


async def test_typed_commands_are_refused_before_they_are_numbered(trading):
    async with trading() as (client, _):
        with pytest.raises(TypeError, match="list is not bytes; with order_entry=True the client takes packed batches"):
            await client.new_order("ACME", BUY, "1", "1.00", cl_ord_id=1)
        assert cl_ord_ids((await client.apply(batch(1, 1))).packed) == [1]


@pytest.mark.usefixtures("ungrouped")
async def test_a_broken_connection_costs_no_order_and_doubles_none(trading, exchange_node, monkeypatch):
    monkeypatch.setattr(failover, "ATTEMPT_S", 1000.0)  # the client does not have to wait until it gets suspicious
    async with trading() as (client, port):
        engine = exchange_node.engine
        engine.hold = True
        waiting = [await client.submit(batch(number, 1)) for number in range(1, 11)]
        await engine.wait_held(10)
        engine.hold = False
        for connection in tuple(port._clients):
            connection.drop()
        engine.release(5)
        answers = await asyncio.gather(*waiting)
        assert [cl_ord_ids(answer.packed) for answer in answers] == [[number] for number in range(1, 11)]
        assert client.session.streams == 2
        engine.release()
        assert cl_ord_ids((await client.apply(batch(11, 1))).packed) == [11]


async def test_orders_at_the_end_of_a_connection_are_sent_again_and_leave_nothing_in_the_log(trading, caplog):
    async with trading() as (client, _):
        client.session.driver._stream._transport.abort()  # as after an order that could not be sent
        waiting = [await client.submit(batch(number, 1)) for number in range(1, 11)]
        answers = await asyncio.gather(*waiting)
        assert [cl_ord_ids(answer.packed) for answer in answers] == [[number] for number in range(1, 11)]
    assert caplog.messages == []


async def test_a_large_answer_goes_on_where_the_connection_broke(trading, monkeypatch):
    async with trading() as (client, port):
        for first in range(1, 4 * MAKERS, MAKERS):
            await client.apply(batch(first, MAKERS))
        (connection,) = port._clients
        write, propose, positions = connection.write, port.order_entry.propose, []

        def write_one_slice(data):
            write(data)
            if len(data) > SLICE_BYTES:
                monkeypatch.undo()
                connection._transport.close()

        def note_position(session_id, orders, done):
            positions.append(orders.position)
            propose(session_id, orders, done)

        port.order_entry.propose = note_position
        monkeypatch.setattr(connection, "write", write_one_slice)
        answer = await client.apply(batch(9000, 1, Side.BUY, 4 * MAKERS))
        assert (client.session.streams, positions) == (2, [0, SLICE_BYTES])
        assert len(answer.packed) == ANSWER_HEADER.size + (1 + 8 * MAKERS) * REPORT.size
        assert cl_ord_ids(answer.packed)[2::2] == [*range(1, 4 * MAKERS + 1)]


async def test_a_session_that_an_operator_closed_ends_with_the_reason(trading, exchange_node):
    async with trading() as (client, port):
        exchange_node.engine.log.apply(end_named_envelope("me"))
        for connection in tuple(port._clients):
            connection.drop()
        with pytest.raises(SessionClosedError, match="an operator closed this session"):
            await client.apply(batch(1, 1))


async def test_a_leader_without_a_port_is_an_error_that_says_so(trading):
    with pytest.raises(SessionRefusedError, match="leads and has no port for binary order entry"):
        async with trading(order_entry=""):
            pass


#: These errors come when the time to open is over, and a busy machine must have found the leader by then.
OPENING_S = 2


@pytest.mark.ci
async def test_a_port_that_cannot_be_reached_is_an_error_that_says_so(trading):
    (nowhere,) = free_addresses(1)
    with pytest.raises(NoLeaderError, match=rf"no stream to the leader at .+: order entry at {nowhere}: .+"):
        async with trading(order_entry=nowhere, timeout_s=OPENING_S):
            pass


@pytest.mark.ci
async def test_a_port_that_accepts_and_hangs_is_left_for_another_attempt(trading, monkeypatch):
    monkeypatch.setattr(order_entry_stream, "TIMEOUT_S", 0.01)
    with socket.create_server(("127.0.0.1", 0)) as silent:
        nowhere = f"127.0.0.1:{silent.getsockname()[1]}"
        with pytest.raises(NoLeaderError, match=rf"no stream to the leader at .+: order entry at {nowhere}: no answer"):
            async with trading(order_entry=nowhere, timeout_s=OPENING_S):
                pass


@pytest.mark.ci
async def test_a_port_that_is_full_is_an_error_that_says_so(trading, monkeypatch):
    monkeypatch.setattr(order_entry_port, "max_connections", lambda _: 0)
    with pytest.raises(NoLeaderError, match=r"no stream to the leader at .+: 0 connections are open"):
        async with trading(timeout_s=OPENING_S):
            pass
