"""A client's window holds wherever its order is delayed, and whatever its clock shows."""

import asyncio
import time
from contextlib import asynccontextmanager
from types import SimpleNamespace

import pytest

import memory_backend
from gateway_orders import new_key, session_of
from matchengine import DeadlineError, NotSentError, SessionExpiredError, StoppedError
from matchengine.exchange.client_ids import number_of
from matchengine.replication.host import clock_watch
from matchengine.replication.raft.types import Entry
from matchengine.replication.server import cluster
from matchengine.replication.sessions.request_table import NO_DEADLINE
from matchengine.v1 import exchange_pb2 as pb
from matchengine.v1.machine_pb2 import SESSION_STATUS_LATE
from matchengine.venue.client import order_wire, windows
from matchengine.venue.client.callers import MAX_BATCHED
from matchengine.venue.client.exchange import BUY, ExchangeClient, ExchangeReader
from matchengine.venue.client.gateway_client import GatewayClient
from matchengine.venue.client.lost_outcomes import OutcomeLostError
from matchengine.venue.client.windows import LeaderClock, Window
from matchengine.venue.server import exchange_services, order_entry
from matchengine.venue.typed_commands import pack_commands
from overloaded import overloaded

SECOND = 10**9
#: Longer than any test takes.  The tests let time pass by setting clocks.
WINDOW_S = 1000
CANCEL = [pb.Command(account=1, cancel=pb.CancelOrder(orig_cl_ord_id=99))]


class Clock:
    """One of the clocks of some modules, which can be set ahead."""

    def __init__(self, monkeypatch, name, *modules):
        self.ahead_s = 0
        self._real_ns = getattr(time, name)
        for module in modules:
            monkeypatch.setattr(module, "time", SimpleNamespace(**{**vars(module.time), name: self.read_ns}))

    def read_ns(self):
        return self._real_ns() + self.ahead_s * SECOND


@pytest.fixture
def stamps(monkeypatch):
    return Clock(monkeypatch, "time_ns", clock_watch)


@pytest.fixture
def own_clock(monkeypatch):
    return Clock(monkeypatch, "monotonic_ns", order_wire, windows)


@pytest.fixture
def own_wall_clock(monkeypatch):
    return Clock(monkeypatch, "time_ns", windows)


@pytest.fixture
def leader_clock(stamps, monkeypatch):
    """The clock of the stamps, which the leader also tells in its responses."""
    for module in (cluster, order_entry):
        monkeypatch.setattr(module, "time", SimpleNamespace(time_ns=stamps.read_ns))
    return stamps


@pytest.fixture
def on_arrival(monkeypatch):
    """``on_arrival(action)`` calls ``action`` when the next batch has reached the leader."""
    actions = []
    propose = order_entry._Batches.propose

    def arrive(*arguments):
        if actions:
            actions.pop()()
        return propose(*arguments)

    monkeypatch.setattr(order_entry._Batches, "propose", arrive)
    return actions.append


@pytest.fixture
def venue(serving, exchange_node, stamps, monkeypatch):
    # The backend in memory would stamp entries with their indexes.
    monkeypatch.setattr(
        memory_backend, "Entry", lambda *numbers, data, **_: Entry(*numbers, data=data, appended_at=stamps.read_ns())
    )

    @asynccontextmanager
    async def start():
        async with serving(exchange_node, exchange_services):
            async with ExchangeClient(exchange_node.served_at) as operator:
                await operator.add_instrument("ACME", "1", "1")
            yield exchange_node.served_at

    return start


def within(length_s=WINDOW_S):
    return Window.from_now(length_s * SECOND)


def bid(name, account=1):
    terms = {"side": BUY, "ord_type": pb.ORD_TYPE_LIMIT, "time_in_force": pb.TIME_IN_FORCE_GTC, "price": "10"}
    return [pb.Command(account=account, new_order=pb.NewOrder(text_id=name, symbol="ACME", quantity="1", **terms))]


def cancel(name):
    return [pb.Command(account=1, cancel=pb.CancelOrder(orig_text_id=name))]


def count_orders(node):
    return node.machine.inner.engine.totals()[1]


@asynccontextmanager
async def warm_gateway(address):
    """One that knows the instrument."""
    async with GatewayClient(address) as gateway:
        await gateway.execute(CANCEL)
        yield gateway


def buy(client, number=1):
    return client.new_order("ACME", BUY, "1", "10", cl_ord_id=number)


async def test_an_order_that_reaches_the_log_after_its_window_is_refused_and_the_client_continues(venue, stamps):
    async with (
        venue() as address,
        ExchangeClient(address, recv_window_s=WINDOW_S) as client,
        ExchangeReader(address) as reader,
    ):
        stamps.ahead_s = WINDOW_S + 1
        with pytest.raises(DeadlineError):
            await buy(client)
        with pytest.raises(DeadlineError):
            await client.apply(bid("a"))
        assert (await (await client.submit(bid("a")))).status == SESSION_STATUS_LATE
        assert [each.status async for each in client.slices(bid("a"))] == [SESSION_STATUS_LATE]
        assert not (await reader.order(cl_ord_id=1)).found
        stamps.ahead_s = 0
        assert (await buy(client))[0].order_id == 1


@pytest.mark.parametrize(
    ("recv_window_s", "has_ids"), [("timeout", False), ("timeout", True), (WINDOW_S, False), (None, True)]
)
async def test_a_busy_leader_refuses_orders_for_certain_and_never_a_cancel(
    venue, exchange_node, recv_window_s, has_ids
):
    def send(commands, name):
        return client.send(commands, request_id=name if has_ids else None)

    async with venue() as address, ExchangeClient(address, recv_window_s=recv_window_s) as client:
        await send(bid("a"), "first")
        with overloaded(exchange_node):
            refused, (cancelled,) = await asyncio.gather(
                send(bid("b"), "b"), send(cancel("a"), "c"), return_exceptions=True
            )
            with pytest.raises(NotSentError, match="too busy"):
                await client.apply(bid("c"))
        assert type(refused) is NotSentError
        assert cancelled.exec_type == "4"
        assert (await send(bid("b"), "b"))[0].order_id == 2


async def test_without_a_window_an_order_is_executed_however_late(venue, stamps):
    async with venue() as address, ExchangeClient(address, recv_window_s=None) as client:
        stamps.ahead_s = 10 * WINDOW_S
        assert (await buy(client))[0].order_id == 1


async def open_orders(address):
    async with ExchangeReader(address) as reader:
        return [order.order_id async for page in reader.order_pages() for order in page.orders]


def packed(commands, node):
    return pack_commands(commands, node.machine.inner.engine.find_instrument)


async def test_by_default_orders_and_amendments_have_the_window_of_the_timeout(venue, exchange_node, stamps):
    async with venue() as address, ExchangeClient(address, timeout_s=WINDOW_S) as client:
        stamps.ahead_s = WINDOW_S - 100
        await buy(client)
        stamps.ahead_s = WINDOW_S + 1
        for call in (
            lambda: buy(client, 2),
            lambda: client.replace("ACME", 1, "2"),
            lambda: client.send(cancel("1") + bid("a")),
            lambda: client.apply(bid("a")),
            lambda: client.apply(packed(cancel("1") + bid("2"), exchange_node)),
            lambda: client.send(bid("a"), request_id="a"),
        ):
            with pytest.raises(DeadlineError):
                await call()
        assert count_orders(exchange_node) == 1


async def test_by_default_bulk_calls_and_fundings_have_no_window(venue, exchange_node, stamps):
    async with venue() as address, ExchangeClient(address, timeout_s=WINDOW_S) as client:
        await client.add_asset("USD", 2)
        stamps.ahead_s = WINDOW_S + 1
        await client.deposit(1, "USD", "5")
        await (await client.submit(bid("a")))
        assert len([each async for each in client.slices(bid("b"))]) == 1
        assert count_orders(exchange_node) == 2


async def test_by_default_each_part_of_a_long_call_has_its_own_window(
    venue, exchange_node, leader_clock, own_clock, monkeypatch
):
    take = ExchangeClient._take

    def take_slowly(*arguments):
        take(*arguments)
        own_clock.ahead_s = leader_clock.ahead_s = own_clock.ahead_s + WINDOW_S - 100

    monkeypatch.setattr(ExchangeClient, "_take", take_slowly)
    commands = [bid(f"o{number}")[0] for number in range(2 * MAX_BATCHED + 1)]
    async with venue() as address, ExchangeClient(address, timeout_s=WINDOW_S) as client:
        await client.send(commands)
        assert count_orders(exchange_node) == len(commands)


async def test_the_default_window_fits_any_timeout(venue):
    async with venue() as address, ExchangeClient(address, timeout_s=10**6) as client:
        assert (await buy(client))[0].order_id == 1


WAYS_TO_WITHDRAW = {
    "cancel": lambda client, _: client.cancel(1),
    "request id": lambda client, _: client.cancel(1, request_id="once"),
    "mass cancel": lambda client, _: client.cancel_all(),
    "reduce": lambda client, _: client.reduce("ACME", 1, "1"),
    "apply": lambda client, _: client.apply(cancel("1")),
    "packed": lambda client, node: client.apply(packed(cancel("1"), node)),
}


@pytest.mark.parametrize("options", [{"timeout_s": WINDOW_S}, {"recv_window_s": WINDOW_S}], ids=["default", "given"])
@pytest.mark.parametrize("way", WAYS_TO_WITHDRAW)
async def test_a_cancel_between_late_orders_is_not_too_late(venue, exchange_node, stamps, way, options):
    async with venue() as address, ExchangeClient(address, **options) as client:
        await buy(client)
        stamps.ahead_s = WINDOW_S + 1
        calls = (buy(client, 2), WAYS_TO_WITHDRAW[way](client, exchange_node), buy(client, 3))
        outcomes = await asyncio.gather(*calls, return_exceptions=True)
        assert [isinstance(each, DeadlineError) for each in outcomes] == [True, False, True]
        stamps.ahead_s = 0
        assert await open_orders(address) == []


async def test_orders_and_cancels_that_are_in_time_share_a_batch(venue):
    async with venue() as address, ExchangeClient(address) as client:
        before = client.session.acknowledged
        calls = [call for number in range(1, 20) for call in (buy(client, number), client.cancel(number))]
        assert [reports[0].exec_type for reports in await asyncio.gather(*calls)] == 19 * ["0", "4"]
        assert client.session.acknowledged == before + 1


@pytest.mark.parametrize(("name", "has_given_up"), [("a", False), ("a", True), (number_of("a"), False)])
async def test_a_cancel_that_is_sent_again_stays_before_a_newer_order_with_its_id(
    venue, stamps, on_arrival, name, has_given_up
):
    newer = []

    def stall():
        stamps.ahead_s = WINDOW_S + 1
        client.timeout_s = 3 * WINDOW_S
        if has_given_up:
            canceling.cancel()
        newer.append(asyncio.create_task(client.send(bid("a"))))

    async with venue() as address, ExchangeClient(address, timeout_s=WINDOW_S) as client:
        await client.send(bid("a"))
        on_arrival(stall)
        canceling = asyncio.create_task(client.cancel(name))
        with pytest.raises(DeadlineError):
            await asyncio.create_task(buy(client))
        assert [(report.exec_type, report.order_id) for report in await newer[0]] == [("0", 2)]
        assert await open_orders(address) == [2]


async def test_the_window_has_its_length_by_the_leaders_clock(venue, stamps):
    async with venue() as address, ExchangeClient(address, recv_window_s=WINDOW_S) as client:
        stamps.ahead_s = WINDOW_S + 100
        with pytest.raises(DeadlineError):
            await buy(client)
        stamps.ahead_s = WINDOW_S - 100
        assert (await buy(client))[0].order_id == 1


async def test_a_client_whose_clock_stood_during_a_sleep_loses_at_most_one_order(venue, own_clock):
    async with venue() as address, ExchangeClient(address, recv_window_s=WINDOW_S) as client:
        own_clock.ahead_s = -10 * WINDOW_S
        with pytest.raises(DeadlineError):
            await buy(client)
        assert (await buy(client))[0].order_id == 1


async def test_a_gateway_that_is_wrong_about_the_leaders_clock_loses_no_request(venue, own_clock):
    async with venue() as address, GatewayClient(address) as gateway:
        own_clock.ahead_s = -10 * WINDOW_S
        reports = await gateway.execute(CANCEL, within(), new_key())
    assert [report.reason for report in reports] == ["UNKNOWN_ORDER"]


@pytest.mark.parametrize("key", [None, new_key()], ids=["without a key", "with a key"])
async def test_an_order_of_a_gateway_that_has_slept_through_its_window_is_not_sent_again(
    venue, exchange_node, leader_clock, own_wall_clock, on_arrival, key
):
    def sleep():
        leader_clock.ahead_s = own_wall_clock.ahead_s = WINDOW_S + 1

    async with venue() as address, warm_gateway(address) as gateway:
        on_arrival(sleep)
        with pytest.raises(DeadlineError):
            await gateway.execute(bid("a"), within(), key)
        assert count_orders(exchange_node) == 0
        assert (await gateway.execute(bid("b"), within()))[0].order_id == 1


@pytest.mark.parametrize("is_gateway", [True, False])
@pytest.mark.parametrize("sender", ["slept", "was set back"])
async def test_a_resend_to_a_leader_with_a_slow_clock_does_not_lengthen_a_window(
    venue, exchange_node, own_clock, own_wall_clock, on_arrival, sender, is_gateway
):
    def restart():
        if sender == "slept":
            own_wall_clock.ahead_s = WINDOW_S + 1
        else:
            own_clock.ahead_s = WINDOW_S + 1
            own_wall_clock.ahead_s = -WINDOW_S
        raise StoppedError("the node stops")

    async with (
        venue() as address,
        warm_gateway(address) as gateway,
        ExchangeClient(address, recv_window_s=WINDOW_S) as client,
    ):
        on_arrival(restart)
        with pytest.raises(DeadlineError):
            await (gateway.execute(bid("a"), within(), new_key()) if is_gateway else buy(client))
        assert count_orders(exchange_node) == 0


async def test_a_window_that_has_ended_by_either_clock_however_long_ago_fails_only_its_request(venue, exchange_node):
    open_ns = 10**30
    ended = [Window(*ends) for past in (0, -1, -(10**30)) for ends in ((past, open_ns), (open_ns, past))]
    async with venue() as address, warm_gateway(address) as gateway:
        keys = [None, new_key(1)]
        late = [gateway.execute(bid("late"), window, key) for key in keys for window in ended]
        innocent = gateway.execute(bid("a", account=2), Window(open_ns, open_ns), new_key(2))
        *errors, reports = await asyncio.gather(*late, innocent, return_exceptions=True)
        assert {type(error) for error in errors} == {DeadlineError}
        assert (reports[0].text_id, count_orders(exchange_node)) == ("a", 1)


async def test_an_order_that_is_sent_again_stays_before_its_cancellation(venue, leader_clock, on_arrival):
    later = []
    async with venue() as address, warm_gateway(address) as gateway:
        leader_clock.ahead_s = WINDOW_S + 1
        on_arrival(lambda: later.append(gateway.execute(cancel("a"), within(), new_key(2))))
        (placed,) = await gateway.execute(bid("a"), within(), new_key(1))
        (canceled,) = await later[0]
    assert (placed.exec_type, canceled.exec_type) == ("0", "4")


@pytest.mark.parametrize("key", [None, new_key(3)], ids=["in the next batch", "in its batch"])
async def test_an_order_that_its_cancellation_has_overtaken_is_late(venue, exchange_node, leader_clock, key):
    async with venue() as address, warm_gateway(address) as gateway:
        leader_clock.ahead_s = WINDOW_S + 1
        overtaken, other, (rejection,) = await asyncio.gather(
            gateway.execute(bid("a"), within(), new_key(1)),
            gateway.execute(bid("b", account=2), within(), new_key(2)),
            gateway.execute(cancel("a"), within(2 * WINDOW_S), key),
            return_exceptions=True,
        )
        assert (type(overtaken), rejection.reason) == (DeadlineError, "UNKNOWN_ORDER")
        assert (other[0].text_id, count_orders(exchange_node)) == ("b", 1)


async def test_an_order_is_late_if_a_request_with_an_unknown_outcome_may_have_overtaken_it(
    venue, exchange_node, leader_clock, monkeypatch
):
    async with venue() as address, warm_gateway(address) as gateway:
        commands = session_of(gateway).driver.commands
        second = commands.acknowledged + 2
        answered = commands.answered

        def lose_second_response(sequence, *more):
            if sequence == second:
                raise SessionExpiredError("the session has expired")
            return answered(sequence, *more)

        monkeypatch.setattr(commands, "answered", lose_second_response)
        leader_clock.ahead_s = WINDOW_S + 1
        sending = (gateway.execute(bid("a"), within(), new_key()), gateway.execute(cancel("a")))
        errors = await asyncio.gather(*sending, return_exceptions=True)
        assert [type(error) for error in errors] == [DeadlineError, OutcomeLostError]
        assert count_orders(exchange_node) == 0


async def test_only_a_read_after_the_window_waits_for_an_order_that_is_not_committed(venue, exchange_node, stamps):
    async with venue() as address, ExchangeClient(address, recv_window_s=WINDOW_S) as client:
        backend = exchange_node.engine
        backend.hold = True
        buying = asyncio.create_task(buy(client))
        await backend.wait_held(1)
        before = await exchange_node.read_index()
        stamps.ahead_s = WINDOW_S + 1
        reading = asyncio.create_task(exchange_node.read_index())
        await asyncio.wait([reading], timeout=0.05)
        assert not reading.done()
        stamps.ahead_s = 0  # this backend stamps an entry when it is released
        backend.hold = False
        backend.release()
        assert await reading > before
        assert (await buying)[0].order_id == 1


@pytest.mark.parametrize("exchange_node", [lambda: SECOND], ids=["given clock"], indirect=True)
async def test_at_a_test_venue_no_read_overtakes_an_order_that_has_arrived_in_time(venue, exchange_node):
    async with venue() as address, ExchangeClient(address, recv_window_s=WINDOW_S) as client:
        before = await exchange_node.read_index()
        backend = exchange_node.engine
        backend.hold = True
        buying = asyncio.create_task(buy(client))
        await backend.wait_held(1)
        reading = asyncio.create_task(exchange_node.read_index())
        await asyncio.wait([reading], timeout=0.05)
        backend.hold = False
        backend.release()
        assert await reading > before
        assert (await buying)[0].order_id == 1


async def test_a_call_without_a_deadline_does_not_share_that_of_another_call(venue, stamps):
    async with venue() as address, GatewayClient(address) as gateway:
        stamps.ahead_s = WINDOW_S + 1
        calls = [gateway.execute(CANCEL, window) for window in (within(), None, within())]
        outcomes = await asyncio.gather(*calls, return_exceptions=True)
    assert [type(each) for each in outcomes] == [DeadlineError, list, DeadlineError]


@pytest.mark.parametrize(
    "options", [{"recv_window_s": 0}, {"recv_window_s": float("nan")}, {"recv_window_s": 5, "order_entry": True}]
)
def test_a_window_that_cannot_hold_is_refused(options):
    with pytest.raises(ValueError, match=f"recv_window_s: {options['recv_window_s']}"):
        ExchangeClient("127.0.0.1:1", **options)


def test_a_deadline_never_comes_out_too_late_and_a_slow_response_does_not_move_it():
    clock = LeaderClock()
    end = Window(0, 0)
    now = Window(-1, -1)
    assert clock.deadline_of(Window(10**18, 10**18), now) == 1
    assert clock.deadline_of(None, now) == NO_DEADLINE
    clock.observe(sent_ns=100, leader_ns=5101, received_ns=102)
    assert clock.deadline_of(end, now) == 4999
    clock.observe(sent_ns=200, leader_ns=5201, received_ns=90_000)
    assert clock.deadline_of(end, now) == 4999
    clock.observe(sent_ns=100_000, leader_ns=103_001, received_ns=100_002)
    assert clock.deadline_of(end, now) == 2999
