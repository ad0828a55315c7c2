"""The session for orders while the cluster has no leader, and what callers are told of it."""

import asyncio
from types import SimpleNamespace

import pytest
from fake_markets import turns
from test_order_methods import Gateway, use

from matchengine.gateways.web.server.api_errors import ApiError
from matchengine.gateways.web.server.call import Call
from matchengine.gateways.web.server.clocks import MACHINE_CLOCK
from matchengine.gateways.web.server.order_session import TIMEOUT_S, OrderSession
from matchengine.gateways.web.server.parameters import Parameters
from matchengine.gateways.web.spot.order_methods import cancel_all
from matchengine.replication.client.channel_pool import ClusterIdentity
from matchengine.v1 import exchange_pb2 as pb
from matchengine.v1.cluster_pb2 import StatusResponse
from matchengine.venue.client import gateway_client
from matchengine.venue.client.order_wire import OrderWire

CALL = Call(Parameters({}))
REQUEST = pb.IdempotencyKey(), [pb.Command()]


class Cluster:
    """Stands for the gateway's session: it opens when there is a leader, and gets no responses."""

    leader = "a:1"
    streams = 1
    has_deadlines = True

    def __init__(self):
        self.has_leader = asyncio.Event()
        self.sent = 0
        self.endings = []
        self.skipped_s = 0
        self.session = self
        self.driver = SimpleNamespace(is_over=False, has_stream_answered=True, end=self.endings.append)
        self.channels = SimpleNamespace(get=lambda _address: None, expired=str)
        self.orders = OrderSession([self.leader], "", ClusterIdentity(), MACHINE_CLOCK)

    async def open(self):
        await self.has_leader.wait()

    async def ask_leader(self, ask):
        return await ask(self.leader)

    async def close(self):
        pass

    async def submit(self, *_batch, **_options):
        self.sent += 1
        return asyncio.get_running_loop().create_future()

    async def codes_after_timeout(self, count):
        """Send requests, and let their time pass."""
        responses = asyncio.gather(*(self.orders.send(CALL, *REQUEST) for _ in range(count)), return_exceptions=True)
        await turns()
        self.skipped_s += TIMEOUT_S
        return [error.code for error in await responses]


@pytest.fixture
async def cluster(monkeypatch):
    cluster = Cluster()

    async def read_leader(wire, *_):
        if cluster.has_deadlines:
            wire.leader_clock.observe(0, 0, 0)
        return StatusResponse()

    loop = asyncio.get_running_loop()
    real_time = loop.time
    monkeypatch.setattr(loop, "time", lambda: real_time() + cluster.skipped_s)
    monkeypatch.setattr(gateway_client, "SessionClient", lambda *_, **__: cluster)
    monkeypatch.setattr(OrderWire, "read_leader", read_leader)
    yield cluster
    await cluster.orders.close()


async def test_no_order_is_sent_after_its_caller_has_given_up(cluster):
    assert await cluster.codes_after_timeout(3) == [-1001] * 3
    cluster.has_leader.set()
    await turns()
    with pytest.raises(ApiError, match="unable to process"):
        await cluster.orders.send(CALL._replace(deadline_s=asyncio.get_running_loop().time() - 1), *REQUEST)
    await turns()
    assert cluster.sent == 0, "also if its caller has given up while something else was awaited"
    assert (await cluster.codes_after_timeout(3), cluster.sent) == ([-1007] * 3, 3)


@pytest.mark.parametrize("has_deadlines", [True, False])
async def test_a_command_that_has_timed_out_stays_queued_only_if_it_has_a_deadline(cluster, has_deadlines):
    cluster.has_deadlines = has_deadlines
    cluster.has_leader.set()
    assert await cluster.codes_after_timeout(1) == [-1007]
    assert len(cluster.endings) == (0 if has_deadlines else 1)


@pytest.mark.parametrize(
    ("reports", "code"),
    [
        ([pb.Report(exec_type="9", account=7, reason="ACCOUNT_NOT_GRANTED")], -2015),
        ([pb.Report(exec_type="r", account=7)], -2011),
    ],
)
async def test_a_refused_cancellation_of_all_orders_tells_why(reports, code):
    with pytest.raises(ApiError) as caught:
        await use(cancel_all, Gateway(reports))
    assert caught.value.code == code
