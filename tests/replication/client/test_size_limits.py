"""What is too large for a node is refused at once, with its size and the limit; nothing else suffers."""

import asyncio

import grpc
import pytest

from matchengine.client import Client, may_retry
from matchengine.errors import BusyError, RefusedError
from matchengine.exchange.layout import MAX_COMMANDS
from matchengine.replication.server.errors import failure_of
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client.batch_checks import MAX_TYPED_BYTES
from matchengine.venue.client.callers import MAX_BATCHED
from matchengine.venue.client.exchange import BUY, ExchangeClient, ExchangeReader

#: A retry would take so long that the test fails.
LONG_S = 600.0
#: Above the 4 MiB that a node reads.
HUGE = "1" * 5_000_000
SIZES = r"message larger than max \(50000\d\d vs. 4194304\)|a request of 50000\d\d bytes is above the limit"


def order(number, price="1.00"):
    return pb.Command(account=1, new_order=pb.NewOrder(cl_ord_id=number, symbol="ACME", price=price, quantity="1"))


def largest(number):
    room = MAX_TYPED_BYTES - order(number, "1" * 1000).ByteSize() + 1000
    command = order(number, "1" * room)
    assert command.ByteSize() == MAX_TYPED_BYTES
    return command


async def test_a_command_that_no_node_takes_is_refused_to_its_caller_alone(exchange_cluster):
    async with exchange_cluster(1) as cluster, ExchangeClient(cluster.nodes[0].address, timeout_s=LONG_S) as client:
        await client.add_instrument("ACME", "0.01", "1")
        other = asyncio.create_task(client.new_order("ACME", BUY, "1", "1.00", cl_ord_id=1))
        await asyncio.sleep(0)
        refusal = rf"commands: command 1 has 5000\d\d\d bytes, above the limit of {MAX_TYPED_BYTES}"
        for call in (client.send, client.submit, client.apply):
            with pytest.raises(RefusedError, match=refusal):
                await call([order(2), order(3, HUGE)])
        assert (await other)[0].leaves_qty == "1"


async def test_a_message_has_room_for_the_largest_commands(exchange_cluster):
    async with exchange_cluster(1) as cluster, ExchangeClient(cluster.nodes[0].address, timeout_s=LONG_S) as client:
        await client.add_instrument("ACME", "0.01", "1")
        answer = await client.apply([largest(number) for number in range(1, MAX_COMMANDS + 1)])
        assert [report.exec_type for report in answer.reports] == MAX_COMMANDS * ["8"]
        reports = await client.send([largest(number) for number in range(1, MAX_BATCHED + 1)])
        assert [report.exec_type for report in reports] == MAX_BATCHED * ["8"]


async def test_calls_with_more_than_a_node_reads_end_at_once_and_spoil_nothing(exchange_cluster):
    async with exchange_cluster(1) as cluster:
        address = cluster.nodes[0].address
        async with (
            ExchangeClient(address, timeout_s=LONG_S) as client,
            ExchangeReader(address, timeout_s=LONG_S) as reader,
        ):
            for call in (
                client.add_instrument(HUGE, "0.01", "1"),
                client.set_rules(HUGE, low_price="1"),
                client.set_limits(1, HUGE, blocked=True),
                client.grant(HUGE, [(1, 1)]),
                client.change_gateway_sessions([pb.GatewaySessionChange(session=pb.GatewaySession(name=HUGE))]),
                reader.depth(HUGE),
                anext(reader.trades(HUGE)),
            ):
                with pytest.raises(RefusedError, match=SIZES):
                    await call
            assert (await client.add_instrument("ACME", "0.01", "1")).instrument == 1


async def test_so_do_those_of_other_machines(memory_cluster):
    async with memory_cluster(1) as cluster, Client(cluster.nodes[0].address, timeout_s=LONG_S) as client:
        with pytest.raises(RefusedError, match=SIZES):
            await client.query(HUGE.encode())
        with pytest.raises(RefusedError, match="command: 5000000 bytes are above the limit of"):
            await client.apply(HUGE.encode())


def test_a_busy_node_is_asked_again_whatever_it_says():
    failure = failure_of(BusyError("calls: 'message larger than max' makes more than 5 a second"))
    error = grpc.aio.AioRpcError(
        failure.code, grpc.aio.Metadata(), grpc.aio.Metadata(*failure.metadata()), details=failure.text
    )
    assert may_retry(error)
