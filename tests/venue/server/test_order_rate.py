"""One client's orders in a second are limited, whichever way and in however many sessions they come."""

import grpc
import msgspec
import pytest

from matchengine.errors import BusyError
from matchengine.service import exchange_services
from matchengine.v1 import exchange_pb2 as pb
from matchengine.v1.exchange_pb2_grpc import OrderEntryStub
from matchengine.v1.machine_pb2 import OpenSessionRequest
from matchengine.v1.machine_pb2_grpc import SessionsStub
from matchengine.venue.client.exchange import BUY, ExchangeClient
from matchengine.venue.server.batches import OrderRate


class Clock:
    now = 100.0

    def __call__(self):
        return self.now


class Sessions:
    """The names of open sessions."""

    names = {1: "trader tom/desk", 2: "trader tom", 3: "trader eve"}

    def client_of(self, session_id):
        return self.names.get(session_id)


def test_a_client_is_slowed_down_and_then_refused():
    clock = Clock()
    rate = OrderRate(Sessions(), 100, clock)
    assert [rate.take(1, 50), rate.take(2, 50), rate.take(1, 100)] == [0.0, 0.5, 1.0]
    with pytest.raises(BusyError, match="orders: 'trader tom' sends more than 100 a second, and that is the limit"):
        rate.take(2, 1)
    assert rate.take(3, 1) == 0.0
    clock.now += 1.5
    assert rate.take(1, 1) == 0.5
    clock.now += 10
    assert rate.take(1, 1) == 0.0


def test_without_a_limit_nothing_is_counted():
    rate = OrderRate(Sessions(), 0)
    assert [rate.take(1, 10**9) for _ in range(3)] == [0.0] * 3


async def test_orders_over_the_rate_take_their_time_and_none_is_lost(serving, exchange_node):
    exchange_node.config = msgspec.structs.replace(exchange_node.config, client_orders=50)
    async with (
        serving(exchange_node, exchange_services),
        ExchangeClient([exchange_node.served_at], account=1, name="me") as client,
    ):
        await client.add_instrument("ACME", "0.01", "1")
        for number in range(1, 31):
            (report,) = await client.new_order("ACME", BUY, "1", "1.00", cl_ord_id=number)
            assert report.exec_type == "0"


async def test_a_refusal_names_the_limit(serving, exchange_node, failing):
    exchange_node.config = msgspec.structs.replace(exchange_node.config, client_orders=1)
    async with serving(exchange_node, exchange_services) as channel:
        session = (await SessionsStub(channel).Open(OpenSessionRequest(client_name="me"))).session_id
        command = pb.Command(account=1, cancel=pb.CancelOrder(orig_cl_ord_id=1))
        submit = OrderEntryStub(channel).Submit
        await submit(pb.SubmitRequest(session_id=session, sequence=1, commands=[command] * 5))
        text, metadata = await failing(
            submit(pb.SubmitRequest(session_id=session, sequence=2, commands=[command])),
            grpc.StatusCode.RESOURCE_EXHAUSTED,
        )
    assert text == "orders: 'me' sends more than 1 a second, and that is the limit for one client"
    assert metadata["matchengine-reason"] == "busy"
