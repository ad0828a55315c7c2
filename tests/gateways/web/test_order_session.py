"""What a caller is told while the cluster commits nothing, and what then becomes of its order."""

# ruff: noqa: F811 - arguments are fixtures
import asyncio
import time

import pytest
from tests.venue.server.conftest import backend_in_memory, exchange_node, serving  # noqa: F401 - fixtures

from async_waiting import until
from matchengine import BUY, ExchangeClient, ExchangeReader
from matchengine.errors import MatchEngineError, UnknownOutcomeError
from matchengine.gateways.web.server.api_errors import ApiError
from matchengine.gateways.web.server.call import Call
from matchengine.gateways.web.server.clocks import MACHINE_CLOCK
from matchengine.gateways.web.server.order_session import TIMEOUT_S, OrderSession
from matchengine.gateways.web.server.parameters import Parameters
from matchengine.replication.client.nodes.channel_pool import ClusterIdentity
from matchengine.replication.contracts.backend import Failure
from matchengine.replication.sessions.keyed import KEY_BYTES
from matchengine.service import exchange_services
from matchengine.v1 import exchange_pb2 as pb

CALL = Call(Parameters({}), account=1)
NAMES = ["a", "b", "c"]
NOT_SENT = -1001
UNKNOWN_OUTCOME = -1007


class Venue:
    """A gateway's session at a node whose log is in memory."""

    def __init__(self, node):
        self.address = node.served_at
        self.backend = node.engine
        self.session = OrderSession([self.address], "", ClusterIdentity(), MACHINE_CLOCK)
        #: How far the event loop's clock is ahead, so that no test has to wait for a timeout.
        self.skipped_s = 0

    def bid(self, name, call=CALL):
        order = pb.NewOrder(text_id=name, symbol="ACME", side=BUY, quantity="1", price="10")
        order.ord_type = pb.ORD_TYPE_LIMIT
        order.time_in_force = pb.TIME_IN_FORCE_GTC
        key = pb.IdempotencyKey(name=name.encode().ljust(KEY_BYTES), made_time=time.time_ns())
        return self.session.send(call, key, [pb.Command(account=call.account, new_order=order)])

    async def codes_in_outage(self, names):
        """Send bids that time out, because the leader commits nothing.  The next leader lacks its last entries."""
        self.backend.hold = True
        responses = asyncio.gather(*map(self.bid, names), return_exceptions=True)
        await until(lambda: self.backend.held, "the leader has an entry to commit")
        self.skipped_s += TIMEOUT_S
        errors = await responses
        self.backend.hold = False
        while self.backend.held:
            _, done = self.backend.held.pop(0)
            done(Failure(UnknownOutcomeError("leadership lost")))
        return [error.code for error in errors]

    async def drain(self):
        """Wait until the session is open, and has sent all that it ever will."""

        async def is_answered():
            await self.session.probe()
            return True

        await until(is_answered, "a probe is answered", despite=MatchEngineError)

    async def executed(self):
        await self.drain()
        async with ExchangeReader(self.address) as reader:
            return [order.text_id for order in await reader.open_orders()]


@pytest.fixture
async def venue(serving, exchange_node, monkeypatch):
    async with serving(exchange_node, exchange_services):
        async with ExchangeClient(exchange_node.served_at) as operator:
            await operator.add_instrument("ACME", "1", "1")
        venue = Venue(exchange_node)
        monkeypatch.setattr(asyncio.get_running_loop(), "time", lambda: time.monotonic() + venue.skipped_s)
        yield venue
        await venue.session.close()


async def test_an_order_that_times_out_before_the_session_opens_is_never_sent(venue):
    assert await venue.codes_in_outage(NAMES) == [NOT_SENT] * len(NAMES)
    assert await venue.executed() == []


async def test_an_order_whose_caller_has_given_up_is_never_sent(venue):
    await venue.drain()
    given_up = CALL._replace(deadline_s=asyncio.get_running_loop().time() - 1)
    with pytest.raises(ApiError, match="unable to process"):
        await venue.bid("late", given_up)
    await venue.bid("timely")
    assert await venue.executed() == ["timely"]


async def test_an_order_that_has_timed_out_is_resent(venue):
    await venue.drain()
    assert await venue.codes_in_outage(NAMES) == [UNKNOWN_OUTCOME] * len(NAMES)
    assert await venue.executed() == NAMES
