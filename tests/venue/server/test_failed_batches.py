"""When a gateway's batch fails, only the request that is to blame fails, and none is executed twice."""

import asyncio
from contextlib import asynccontextmanager

import pytest

from async_waiting import until
from gateway_orders import new_key, session_of
from lone_requests import send_each_request_alone
from matchengine import NoLeaderError, RefusedError, SessionExpiredError, StoppedError
from matchengine.replication.ingress.request_errors import InvalidArgumentError
from matchengine.replication.transport.bundles import MAX_MESSAGES
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client import request_batches
from matchengine.venue.client.exchange import BUY, ExchangeClient
from matchengine.venue.client.gateway_client import GatewayClient
from matchengine.venue.client.lost_outcomes import OutcomeLostError
from matchengine.venue.client.order_wire import OrderWire
from matchengine.venue.server import exchange_services, order_entry


@pytest.fixture
def venue(serving, make_node):
    """``async with venue() as (gateway, node)``; the gateway knows ACME."""

    @asynccontextmanager
    async def start():
        node = make_node()
        node.engine.cluster_id = "venue"
        async with serving(node, exchange_services), ExchangeClient(node.served_at) as operator:
            await operator.add_instrument("ACME", "1", "1")
            async with GatewayClient(node.served_at) as gateway:
                await gateway.execute([], key=new_key(1000))
                yield gateway, node

    return start


@pytest.fixture
def arrivals(monkeypatch):
    """The batches that have reached the leader, which refuses those with the order "poison"."""
    seen = []
    propose = order_entry._Batches.propose

    def check(batches, request):
        seen.append(request.SerializeToString())
        if b"poison" in seen[-1]:
            raise InvalidArgumentError("packed: not this order")
        return propose(batches, request)

    monkeypatch.setattr(order_entry._Batches, "propose", check)
    return seen


def bid(name):
    terms = {"side": BUY, "ord_type": pb.ORD_TYPE_LIMIT, "time_in_force": pb.TIME_IN_FORCE_GTC, "price": "10"}
    return [pb.Command(account=1, new_order=pb.NewOrder(text_id=name, symbol="ACME", quantity="1", **terms))]


async def fates(sending):
    """Of each request: the id of its order, or the class of its error."""
    outcomes = await asyncio.gather(*sending, return_exceptions=True)
    return [each[0].order_id if isinstance(each, list) else type(each) for each in outcomes]


def three_orders(gateway, keys):
    names = ("first", "poison", "last")
    return [gateway.execute(bid(name), key=key) for name, key in zip(names, keys, strict=True)]


async def test_an_order_that_cannot_be_packed_fails_alone(venue, monkeypatch):
    pack = request_batches.pack_commands

    def fail(commands, *more, **options):
        if bid("poison")[0] in commands:
            raise OverflowError
        return pack(commands, *more, **options)

    monkeypatch.setattr(request_batches, "pack_commands", fail)
    async with venue() as (gateway, _):
        assert await fates(three_orders(gateway, [None] * 3)) == [1, OverflowError, 2]


@pytest.mark.usefixtures("arrivals")
@pytest.mark.parametrize(
    "keys",
    [
        pytest.param([None, None, None], id="one batch"),
        pytest.param([new_key(1), new_key(2), new_key(3)], id="one batch with keys"),
        pytest.param([None, new_key(2), None], id="three batches"),
    ],
)
async def test_an_order_that_the_leader_refuses_fails_alone(venue, keys):
    async with venue() as (gateway, node):
        assert await fates(three_orders(gateway, keys)) == [1, RefusedError, 2]
        assert node.machine.inner.engine.totals()[1] == 2


async def test_no_write_can_cross_a_refusal(venue, monkeypatch):
    """gRPC would replace the refusal with an error of its own, and the outcome of every batch would be unknown."""
    open_call = OrderWire.open
    unanswered_at_writes = []

    def open_watched_call(wire, channel):
        call = open_call(wire, channel)
        write = call.write

        async def watched_write(message):
            batches = len(message.bundle) or 1
            unanswered_at_writes.append(session_of(gateway).in_flight - batches)
            await write(message)

        call.write = watched_write
        return call

    async with venue() as (_, node):
        monkeypatch.setattr(OrderWire, "open", open_watched_call)
        async with GatewayClient(node.served_at) as gateway:
            # Requests with and without a key do not share a batch.
            keys = [new_key(number) if number % 2 else None for number in range(40)]
            sending = [gateway.execute(bid(f"order-{number}"), key=key) for number, key in enumerate(keys)]
            assert await fates(sending) == [*range(1, 41)]
    assert set(unanswered_at_writes) == {0}
    assert len(unanswered_at_writes) < 10


async def test_a_refusal_is_not_final_for_a_batch_that_an_earlier_leader_had(venue, monkeypatch):
    errors = [InvalidArgumentError("packed: not at this leader"), StoppedError("the node stops")]

    def fail(*_):
        raise errors.pop()

    async with venue() as (gateway, _):
        monkeypatch.setattr(order_entry._Batches, "propose", fail)
        assert await fates([gateway.execute(bid("a"))]) == [OutcomeLostError]


async def test_after_the_end_of_the_session_only_an_order_with_a_key_is_sent_again(venue, arrivals):
    async with venue() as (gateway, node):
        node.engine.hold = True
        sending = [gateway.execute(bid("plain")), gateway.execute(bid("keyed"), key=new_key())]
        await until(lambda: any(b"keyed" in batch for batch in arrivals))
        sending.append(gateway.execute(bid("waiting")))
        session_of(gateway).driver.end(SessionExpiredError("the session has expired"))
        node.engine.hold = False
        node.engine.release()
        assert await fates(sending) == [OutcomeLostError, 2, 3]
        assert sum(b"plain" in batch for batch in arrivals) == 1
        assert node.machine.inner.engine.totals()[1] == 3


async def test_an_order_that_has_failed_behind_many_batches_is_never_sent(venue, arrivals, monkeypatch):
    send_each_request_alone(monkeypatch)
    async with venue() as (gateway, node):
        node.engine.hold = True
        sending = [gateway.execute([], key=new_key(number)) for number in range(MAX_MESSAGES)]
        last = gateway.execute(bid("last"))
        await until(lambda: session_of(gateway).in_flight == MAX_MESSAGES)
        gateway._batcher._unanswered()[-1].fail(TimeoutError())
        with pytest.raises(NoLeaderError):
            await last
        node.engine.hold = False
        node.engine.release()
        await asyncio.gather(*sending)
        assert (await gateway.execute(bid("next")))[0].order_id == 1
        assert not any(b"last" in batch for batch in arrivals)


async def test_a_gateway_that_closes_while_it_opens_its_session_fails_its_orders_and_leaves_no_task(venue):
    async with venue() as (_, node):
        gateway = GatewayClient(node.served_at)
        sending = gateway.execute(bid("a"))
        while gateway._client is None:  # noqa: ASYNC110
            await asyncio.sleep(0)
        await gateway.close()
        assert await fates([sending]) == [StoppedError]
        assert (gateway._client, gateway._batcher._in_flight) == (None, {})
