"""Administrative calls share the stream with orders: in order, once each, and without harm to their neighbours."""

import asyncio
from contextlib import asynccontextmanager

import grpc
import pytest

from async_waiting import until
from matchengine import BUY, SELL, ExchangeClient, ExchangeReader, fundings
from matchengine.errors import FundingError, RefusedError, UnknownOutcomeError
from matchengine.replication.admission import quotas
from matchengine.replication.contracts.backend import Failure
from matchengine.replication.ingress.request_errors import NotFoundError
from matchengine.v1 import exchange_pb2 as pb
from matchengine.v1.exchange_pb2_grpc import OrderEntryStub
from matchengine.venue.server import exchange_services, funding, order_entry


class Venue:
    """A node with the asset USD and the instrument ACME, and one client."""

    def __init__(self, node, client, reader):
        self.backend = node.engine
        self.client = client
        self.commands = client.session.driver.commands
        self._reader = reader

    def deposit(self, account=1, asset="USD", **options):
        return asyncio.create_task(self.client.deposit(account, asset, "10", **options))

    def buy(self, symbol="ACME"):
        return asyncio.create_task(self.client.new_order(symbol, BUY, "1", "5", cl_ord_id=1))

    async def total(self):
        return int((await self._reader.funding_status()).totals.get("USD", "0"))

    def release(self):
        self.backend.hold = False
        self.backend.release()

    def lose_answers(self):
        """Apply what is held, and tell its proposers that the leadership was lost."""
        lost = Failure(UnknownOutcomeError("leadership lost while committing log"))
        self.backend.held = [(data, lambda _, done=done: done(lost)) for data, done in self.backend.held]
        self.release()


@pytest.fixture
def proposed(monkeypatch):
    """The sequences that the node has proposed."""
    sequences = []
    propose = order_entry.SessionRequests.propose

    async def note(requests, request, *arguments, **options):
        pending = await propose(requests, request, *arguments, **options)
        sequences.append(request.sequence)
        return pending

    monkeypatch.setattr(order_entry.SessionRequests, "propose", note)
    return sequences


@pytest.fixture
def venue(serving, make_node, proposed):
    @asynccontextmanager
    async def start():
        node = make_node()
        async with (
            serving(node, exchange_services),
            ExchangeClient([node.served_at]) as client,
            ExchangeReader([node.served_at]) as reader,
        ):
            await client.add_asset("USD", 0)
            await client.add_instrument("ACME", "1", "1")
            proposed.clear()
            node.engine.hold = True
            yield Venue(node, client, reader)
            node.engine.hold = False

    return start


async def outcomes(*calls):
    """For each call the type of its error, or None."""
    results = await asyncio.gather(*calls, return_exceptions=True)
    return [type(each) if isinstance(each, BaseException) else None for each in results]


async def test_calls_and_orders_are_in_flight_together_and_keep_their_order(venue, proposed):
    async with venue() as at:
        calls = [at.deposit(source="bank", number=number) for number in range(1, 21)]
        calls.append(asyncio.create_task(at.client.transfer(1, 2, "USD", "200")))
        calls.append(asyncio.create_task(at.client.set_limits(3, blocked=True)))
        calls.append(at.buy())
        await until(lambda: len(proposed) == 23)
        at.release()
        assert await outcomes(*calls) == [None] * 23
        assert await at.total() == 200


async def test_a_refusal_a_group_and_a_request_id_concern_only_their_own_call(venue):
    async with venue() as at:
        at.release()
        group = [fundings.deposit(1, "USD", "1"), fundings.transfer(5, 6, "USD", "1")]
        calls = [at.deposit(), at.deposit(asset="EUR"), at.deposit(request_id="a"), at.deposit(request_id="a")]
        calls += [asyncio.create_task(at.client.fund(group, all_or_nothing=True)), at.deposit(asset="CHF"), at.buy()]
        assert await outcomes(*calls) == [None, RefusedError, None, None, FundingError, RefusedError, None]
        assert await at.total() == 20
        assert at.client.session.streams == 1


async def test_what_depends_on_a_definition_waits_for_it_and_its_siblings_do_not(venue, proposed):
    async with venue() as at:
        calls = [asyncio.create_task(at.client.add_asset(symbol, 0)) for symbol in ("EUR", "CHF")]
        calls.append(at.deposit(asset="EUR"))
        await until(lambda: len(proposed) == 2 and at.commands.in_flight == 3)
        at.release()
        assert await outcomes(*calls) == [None] * 3

        at.backend.hold = True
        listing = asyncio.create_task(at.client.add_instrument("NEW", "1", "1"))
        order = at.buy("NEW")
        await until(lambda: len(proposed) == 4 and at.commands.in_flight == 2)
        at.release()
        assert not (await listing).reason
        assert not (await order)[0].reason


async def test_a_cancelled_call_and_a_refused_one_survive_two_lost_answers(venue, proposed):
    async with venue() as at:
        calls = [at.deposit(), at.deposit(), at.deposit(asset="EUR"), at.deposit(), at.buy()]
        await until(lambda: len(proposed) == 5 and at.backend.held)
        calls[1].cancel()
        at.lose_answers()
        at.backend.hold = True
        await until(lambda: len(proposed) > 5 and at.backend.held)
        at.lose_answers()
        assert await outcomes(*calls) == [None, asyncio.CancelledError, RefusedError, None, None]
        assert await at.total() == 30


async def test_a_call_that_one_leader_refused_is_not_executed_by_the_next(venue, proposed, monkeypatch):
    async with venue() as at:
        with monkeypatch.context() as first_leader:
            first_leader.setattr(funding, "translate", not_found)
            refused = at.deposit()
            await until(lambda: proposed and at.backend.held)
        behind = at.deposit()
        at.lose_answers()
        assert await outcomes(refused, behind) == [RefusedError, None]
        assert await at.total() == 10


async def test_a_call_that_one_leader_executed_is_not_reported_as_refused_by_the_next(venue, proposed, monkeypatch):
    async with venue() as at:
        executed = at.deposit()
        await until(lambda: proposed and at.backend.held)
        monkeypatch.setattr(funding, "translate", not_found)
        behind = at.buy()
        at.lose_answers()
        assert await outcomes(executed, behind) == [UnknownOutcomeError, None]
        assert await at.total() == 10


def not_found(*_):
    raise NotFoundError("asset: not at this leader")


async def test_a_refusal_before_the_log_leaves_no_gap(serving, exchange_node):
    async with serving(exchange_node, exchange_services), ExchangeClient([exchange_node.served_at]) as client:
        with pytest.raises(RefusedError, match="'NONE' is not listed"):
            await client.set_rules("NONE", anonymous=True)
        assert not (await client.add_instrument("ACME", "1", "1")).reason


async def test_a_bust_waits_for_the_trade_before_it(venue):
    async with venue() as at:
        at.release()
        await at.client.add_asset("ACME", 0)
        await at.client.set_assets("ACME", "ACME", "USD")
        await at.client.fund([fundings.deposit(1, "USD", "5"), fundings.deposit(2, "ACME", "1")])
        await at.client.new_order("ACME", SELL, "1", "5", cl_ord_id=1, account=2)
        at.backend.hold = True
        order = at.buy()
        await until(lambda: at.backend.held)
        bust = asyncio.create_task(at.client.bust(1))
        await until(lambda: at.commands.in_flight == 2)
        await at.total()  # a round trip, during which the bust arrives
        at.release()
        assert await outcomes(order, bust) == [None, None]


async def test_a_request_that_is_too_large_for_the_stream_fails_alone(venue):
    async with venue() as at:
        at.release()
        assert await outcomes(at.deposit(asset="x" * 2**22), at.deposit()) == [RefusedError, None]


@pytest.mark.parametrize(
    ("method", "data", "code"),
    [
        ("/matchengine.v1.Cluster/Upgrade", b"", grpc.StatusCode.UNIMPLEMENTED),
        ("", b"", grpc.StatusCode.UNIMPLEMENTED),
        ("/matchengine.v1.OrderEntry/Fund", b"\xff", grpc.StatusCode.INVALID_ARGUMENT),
    ],
)
async def test_a_stream_refuses_other_methods_and_unreadable_requests(venue, method, data, code):
    async with venue() as at:
        at.release()
        session = at.client.session
        request = pb.SubmitRequest(session_id=session.session_id, sequence=session.acknowledged + 1)
        request.call.CopyFrom(pb.CarriedCall(method=method, request=data))
        stream = OrderEntryStub(at.client.channels.get(session.leader)).Stream(iter([request]))
        assert [response.call.code async for response in stream] == [code.value[0]]


async def test_no_batch_overtakes_a_call_that_waits_for_a_leader(venue):
    async with venue() as at:
        at.release()
        ended = []

        async def note(name, call):
            await call
            ended.append(name)

        batch = [pb.Command(cancel_all=pb.CancelAll())]
        for _ in range(2):
            session = at.client.session
            session.driver.moved_from(session.leader, "")
            calls = (at.client.deposit(1, "USD", "1"), at.client.apply(batch), at.client.deposit(2, "USD", "1"))
            await asyncio.gather(*map(note, "abc", calls, strict=True))
        assert "".join(ended) == "abcabc"


async def test_a_call_counts_once_against_its_clients_rate_and_memory(venue, monkeypatch):
    async with venue() as at:
        at.release()
        counted = []
        begin = quotas.CallLimits.begin

        def note(limits, client, size, *, is_paced):
            counted.append((size, is_paced))
            return begin(limits, client, size, is_paced=is_paced)

        monkeypatch.setattr(quotas.CallLimits, "begin", note)
        await at.deposit()
        assert counted == [(0, False)]


async def test_a_deposit_waits_for_the_last_of_the_definitions_before_it(venue, proposed):
    async with venue() as at:
        euro = asyncio.create_task(at.client.add_asset("EUR", 0))
        await until(lambda: at.backend.held)
        calls = [asyncio.create_task(at.client.add_asset("CHF", 0)), at.deposit(asset="CHF")]
        await until(lambda: len(proposed) == 2 and at.commands.in_flight == 3)
        at.backend.release(1)
        await euro
        await at.total()  # a round trip, during which the deposit could run
        at.release()
        assert await outcomes(*calls) == [None, None]
