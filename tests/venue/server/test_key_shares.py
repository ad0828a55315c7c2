"""No client displaces another's request ids or keys, and there is room for 5,000 orders a second."""

import asyncio
import gc
import time
from contextlib import asynccontextmanager
from secrets import token_bytes
from unittest.mock import AsyncMock

import pytest

from lone_requests import send_each_request_alone
from matchengine import BUY, SELL, BusyError, ExchangeClient, ExchangeReader
from matchengine.gateways.web.server.api_errors import ApiError
from matchengine.gateways.web.server.call import Call
from matchengine.gateways.web.server.clocks import MACHINE_CLOCK
from matchengine.gateways.web.server.order_session import OrderSession
from matchengine.gateways.web.server.parameters import Parameters
from matchengine.replication.client.nodes.channel_pool import ClusterIdentity
from matchengine.replication.host.id_shares import IdShares, Reservation
from matchengine.replication.ingress.request_ids import REMEMBERED_S
from matchengine.replication.sessions import SessionLimits, SessionMachine
from matchengine.replication.sessions.keyed import KEPT_NS, SharedAnswer, bytes_of
from matchengine.replication.sessions.request_table import KEY_BYTES
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client.gateway_client import GatewayClient
from matchengine.venue.client.request_batches import AboveShareError
from matchengine.venue.exchange_machine import RecordedExchange
from matchengine.venue.server import exchange_services, id_admission

SMALL = SessionLimits(first_answer_bytes=1000, first_answers_bytes=24_000)
#: Room for two deposits and about three orders.
WITH_OLD_IDS = SessionLimits(first_answer_bytes=1000, first_answers_bytes=24_000, old_ids_bytes=4000)
HEAVY = 7
LIGHT = 8


class Venue:
    """A node with a backend and a gateway, which count as two callers."""

    def __init__(self, node, backend, gateway, monkeypatch):
        self.node = node
        self.backend = backend
        self._gateway = gateway
        self._monkeypatch = monkeypatch

    def order(self, request_id):
        self._monkeypatch.setattr(id_admission, "share_holder", lambda: "backend")
        return self.backend.new_order("ACME", BUY, "1", "5", cl_ord_id=2, account=2, request_id=request_id)

    def rest(self, account):
        """Place an order that rests, without using the memory for ids."""
        return self.backend.new_order("ACME", BUY, "1", "4", cl_ord_id=9, account=account)

    def request(self, account, key=None, orders=1):
        return self.send([buy(account)] * orders, key)

    def send(self, commands, key=None):
        self._monkeypatch.setattr(id_admission, "share_holder", lambda: "web")
        return self._gateway.execute(commands, key=key or new_key())

    def click(self, key):
        self._monkeypatch.setattr(id_admission, "share_holder", lambda: "web")
        return self._gateway.claim(key, 10)

    async def flood(self, account, orders=1):
        """Send requests until one is refused; returns its error."""
        for _ in range(100):
            try:
                await self.request(account, orders=orders)
            except AboveShareError as error:
                return str(error)
        return None

    def wait(self, seconds):
        """Each entry of the log in memory takes a millisecond."""
        self.node.engine.log.index += 1000 * seconds

    async def stay_busy_for_an_hour(self):
        """Web clients send more than the memory for old ids could hold."""
        for _ in range(30):
            self.wait(120)
            await self.request(LIGHT)

    async def deposit(self, request_id):
        """Deposit 100, and return the balance."""
        await self.backend.deposit(5, "USD", "100", request_id=request_id)
        async with ExchangeReader([self.node.served_at], account=5) as reader:
            return (await reader.balances()).balances[0].free

    def metric(self, name):
        return next(metric for metric in self.node.metrics if metric.name == name).read()


def new_key():
    return pb.IdempotencyKey(name=token_bytes(KEY_BYTES), made_time=time.time_ns())


def buy(account):
    terms = {"ord_type": pb.ORD_TYPE_LIMIT, "time_in_force": pb.TIME_IN_FORCE_GTC, "quantity": "1", "price": "5"}
    return pb.Command(account=account, new_order=pb.NewOrder(symbol="ACME", side=BUY, cl_ord_id=2, **terms))


@pytest.fixture
def venue(serving, exchange_node, monkeypatch):
    """``async with venue() as here``: account 1 sells plenty of ACME at 5.  A node may take over from ``after``."""

    @asynccontextmanager
    async def start(limits=SMALL, *, after=None, clock=None):
        machine = SessionMachine(RecordedExchange(), limits)
        node = type(exchange_node)(machine, clock)
        node.group.clock.stamp_ns = lambda: machine.time or 1  # the log in memory has a time of its own
        if after is not None:
            machine.restore(after.node.machine.snapshot())
            node.engine.log.index = after.node.engine.index
        async with (
            serving(node, exchange_services),
            ExchangeClient([node.served_at]) as backend,
            GatewayClient([node.served_at]) as gateway,
        ):
            if after is None:
                await backend.add_instrument("ACME", "1", "1")
                await backend.new_order("ACME", SELL, "1000000", "5", cl_ord_id=1)
            yield Venue(node, backend, gateway, monkeypatch)

    return start


async def test_a_lone_caller_has_room_for_5000_orders_a_second_that_all_trade(venue):
    async with venue(None) as here:
        found = await asyncio.gather(*(here.order(str(number)) for number in range(500)))
        assert {reports[-1].exec_type for reports in found} == {"F"}
        bytes_per_order = here.metric("request_id_bytes") / 500
        assert 0 < 5000 * REMEMBERED_S * bytes_per_order < here.metric("request_id_limit_bytes") * 7 / 8


@pytest.mark.parametrize("is_batched", [True, False])
async def test_a_heavy_account_exhausts_only_its_own_share_and_only_for_a_while(venue, monkeypatch, is_batched):
    if not is_batched:
        send_each_request_alone(monkeypatch)
    async with venue() as here:
        ordered = await here.order("first")
        kept_key = new_key()
        kept = await here.request(HEAVY, kept_key)
        assert f"account {HEAVY} has used its whole share" in await here.flood(HEAVY)
        refused_key = new_key()
        refused, served = await asyncio.gather(
            here.request(HEAVY, refused_key), here.request(LIGHT), return_exceptions=True
        )
        assert isinstance(refused, AboveShareError)
        assert served[0].account == LIGHT
        assert (await here.request(HEAVY, kept_key))[0].order_id == kept[0].order_id
        assert await here.order("first") == ordered
        assert (await here.order("second"))[0].order_id == served[0].order_id + 1
        held = here.metric("request_id_held_bytes")
        assert [*held] == ["web", f"account {HEAVY} at web", "backend", f"account {LIGHT} at web"]

        here.node.group.clock.stamp_ns = lambda: here.node.machine.time + KEPT_NS
        assert here.metric("request_id_held_bytes") == {}
        assert (await here.request(HEAVY, refused_key))[0].order_id == served[0].order_id + 2


async def test_an_account_pays_only_for_its_own_part_of_a_shared_response(venue):
    async with venue(None) as here:
        await here.request(LIGHT)
        alone = here.metric("request_id_held_bytes")[f"account {LIGHT} at web"]
        await asyncio.gather(here.request(LIGHT), here.request(HEAVY, orders=50), here.request(LIGHT))
        assert len(here.node.machine.first_answers.in_order[-1].names) == 3
        held = here.metric("request_id_held_bytes")
        assert held[f"account {LIGHT} at web"] == 3 * alone
        assert held[f"account {HEAVY} at web"] > 20 * alone


async def test_many_accounts_exhaust_only_the_share_of_their_gateway(venue):
    async with venue() as here:
        first = await here.order("first")
        errors = [await here.flood(account) for account in range(10, 20)]
        assert "the gateway has used its whole share" in errors[-1]
        assert await here.order("first") == first
        await here.order("second")


async def test_a_heavy_backend_beside_a_heavy_account_stops_no_other_account(venue):
    async def flood():
        for number in range(100):
            await here.order(str(number))

    async with venue() as here:
        await here.flood(HEAVY)
        with pytest.raises(BusyError, match=r"request_id: this caller .* and all others"):
            await flood()
        assert (await here.request(LIGHT))[0].account == LIGHT


async def test_a_flood_that_continues_at_each_new_leader_displaces_nothing(venue):
    key = new_key()
    async with venue() as here:
        ordered = await here.order("first")
        requested = await here.request(LIGHT, key)
        await here.flood(HEAVY)
    for number in range(2):
        async with venue(after=here) as here:
            assert await here.flood(HEAVY)
            assert (await here.order("first"))[0].order_id == ordered[0].order_id
            assert (await here.request(LIGHT, key))[0].order_id == requested[0].order_id
            await here.order(str(number))
            await here.request(LIGHT)


async def test_a_deposit_is_paid_once_after_an_hour_and_a_restart_beside_a_busy_gateway(venue):
    async with venue(WITH_OLD_IDS) as here:
        await here.backend.add_asset("USD", decimals=0)
        assert await here.deposit("pay-1") == "100"
        order_id = (await here.order("buy-1"))[0].order_id
        await here.stay_busy_for_an_hour()
        assert await here.deposit("pay-1") == "100"
        assert (await here.order("buy-1"))[0].order_id == order_id
        assert {round(age_s) for age_s in here.metric("request_id_oldest_seconds").values()} == {3600}
    async with venue(WITH_OLD_IDS, after=here) as restarted:
        await restarted.stay_busy_for_an_hour()
        assert await restarted.deposit("pay-1") == "100"
        assert (await restarted.order("buy-1"))[0].order_id == order_id


async def test_old_ids_of_orders_go_before_those_of_deposits(venue):
    async with venue(WITH_OLD_IDS) as here:
        await here.backend.add_asset("USD", decimals=0)
        await here.deposit("pay-1")
        order_ids = []
        for number in range(10):
            order_ids.append((await here.order(str(number)))[0].order_id)
            here.wait(120)
        assert (await here.order("8"))[0].order_id == order_ids[8]
        assert (await here.order("0"))[0].order_id > order_ids[9]
        assert await here.deposit("pay-1") == "100"


async def test_keys_of_gateways_displace_each_other_at_a_test_venue(venue):
    async with venue(SessionLimits(first_answers_bytes=2000), clock=time.time_ns) as here:
        for _ in range(10):
            await here.request(HEAVY)
        assert here.node.machine.forgotten_ns


async def test_a_web_client_above_its_share_gets_too_many_requests(venue):
    async with venue() as here:
        await here.flood(HEAVY)
        session = OrderSession([here.node.served_at], "", ClusterIdentity(), MACHINE_CLOCK)
        with pytest.raises(ApiError) as refused:
            await session.send(Call(Parameters({}), account=HEAVY), new_key(), [buy(HEAVY)])
        await session.close()
    assert (refused.value.status, refused.value.code) == (429, -1003)
    assert f"account {HEAVY} has used its whole share" in refused.value.detail


@pytest.mark.parametrize("is_batched", [True, False])
async def test_a_key_that_the_leader_renames_counts_against_its_caller(venue, monkeypatch, is_batched):
    if not is_batched:
        send_each_request_alone(monkeypatch)
    key = new_key()
    key.name = (b"\xffown" + key.name)[:KEY_BYTES]  # as if it were another caller's request id
    async with venue() as here:
        await here.request(HEAVY, key)
        assert f"account {HEAVY} at web" in here.metric("request_id_held_bytes")


@pytest.mark.parametrize("has_first_failed", [False, True])
def test_an_answer_is_charged_once_if_a_duplicate_was_in_flight(has_first_failed):
    machine = SessionMachine(RecordedExchange(), SMALL)
    shares = IdShares(machine)
    names = [token_bytes(KEY_BYTES), token_bytes(KEY_BYTES)]
    kept = SharedAnswer(names, 1, 1, b"answer", [HEAVY, LIGHT], [1, 1])
    first, *duplicates = (Reservation("web", each, lambda _: {LIGHT: 300}) for each in (names, names[1:], names[:1]))
    assert all(shares.try_reserve(each, 1) for each in (first, *duplicates))
    if has_first_failed:
        shares.release(first)
    machine.first_answers.add(kept)
    if not has_first_failed:
        shares.release(first)
    for duplicate in duplicates:
        shares.release(duplicate)
    assert shares.heaviest() == {"web": bytes_of(kept), f"account {LIGHT} at web": 300}

    shares.update(KEPT_NS)
    assert shares.heaviest() == {}
    again = Reservation("web", names)
    assert shares.try_reserve(again, KEPT_NS)
    machine.first_answers.add(SharedAnswer(names, KEPT_NS, KEPT_NS, b"answer", [HEAVY, LIGHT], [1, 1]))
    shares.release(again)
    assert shares.heaviest() == {"web": bytes_of(kept)}


async def test_ten_heavy_accounts_stop_no_light_account(venue):
    async with venue(SessionLimits(first_answer_bytes=4000, first_answers_bytes=500_000)) as here:
        await here.request(LIGHT)
        for account in range(10, 20):
            assert f"account {account} has used its whole share" in await here.flood(account, orders=10)
        assert (await here.request(LIGHT))[0].account == LIGHT


@pytest.mark.parametrize("is_batched", [True, False])
async def test_an_operator_can_click_at_a_gateway_that_has_used_its_share(venue, monkeypatch, is_batched):
    if not is_batched:
        send_each_request_alone(monkeypatch)
    async with venue() as here:
        for account in range(10, 30):
            await here.flood(account)
        key = new_key()
        refused, is_new = await asyncio.gather(here.request(LIGHT), here.click(key), return_exceptions=True)
        assert "the gateway has used its whole share" in str(refused)
        assert is_new is True
        if is_batched:
            assert not await here.click(key)

        for _ in range(10):
            (last,) = await asyncio.gather(here.click(new_key()), return_exceptions=True)
        assert isinstance(last, AboveShareError)
        await here.order("another caller")
        assert not here.node.machine.forgotten_ns


async def test_a_batch_that_the_node_refuses_at_once_frees_its_room(venue):
    async with venue() as here:
        refusing = AsyncMock(side_effect=BusyError("leadership transfer in progress"))
        with pytest.raises(BusyError, match="leadership transfer"):
            await id_admission.IdAdmission(here.node).propose([b"name"], refusing)
        assert not here.node.id_shares._reserved_bytes


async def test_a_batch_that_fails_after_its_caller_has_hung_up_frees_its_room_and_logs_nothing(venue):
    async with venue() as here:
        proposal = asyncio.get_running_loop().create_future()
        pending = await id_admission.IdAdmission(here.node).propose([b"name"], AsyncMock(return_value=proposal))
        pending.cancel()
        await asyncio.wait([pending])
        assert here.node.id_shares._reserved_bytes

        proposal.set_exception(BusyError("leadership transfer in progress"))
        await here.node.id_shares.wait_for_release()
        assert not here.node.id_shares._reserved_bytes
        del proposal, pending
        gc.collect()  # an error that asyncio would log fails the test


def cancel(account, cl_ord_id=9):
    return pb.Command(account=account, cancel=pb.CancelOrder(orig_cl_ord_id=cl_ord_id))


@pytest.mark.parametrize("is_batched", [True, False])
@pytest.mark.parametrize("flooding", [[HEAVY], [HEAVY, *range(10, 30)]], ids=["the account", "its gateway too"])
async def test_an_account_above_its_share_cancels_exactly_once(venue, monkeypatch, is_batched, flooding):
    if not is_batched:
        send_each_request_alone(monkeypatch)
    async with venue() as here:
        await here.rest(HEAVY)
        for account in flooding:
            await here.flood(account)
        key = new_key()
        refused, mixed, cancelled = await asyncio.gather(
            here.request(HEAVY),
            here.send([cancel(HEAVY), buy(HEAVY)]),
            here.send([cancel(HEAVY)], key),
            return_exceptions=True,
        )
        assert type(refused) is type(mixed) is AboveShareError
        assert cancelled[0].exec_type == "4"
        await here.rest(HEAVY)
        assert (await here.send([cancel(HEAVY)], key))[0].order_id == cancelled[0].order_id
        [ended, _] = await here.send([pb.Command(account=HEAVY, cancel_all={})])
        assert (ended.exec_type, ended.order_id > cancelled[0].order_id) == ("4", True)


@pytest.mark.parametrize("is_batched", [True, False])
async def test_a_flood_of_cancels_stops_no_other_account_and_displaces_nothing(venue, monkeypatch, is_batched):
    if not is_batched:
        send_each_request_alone(monkeypatch)
    async with venue() as here:
        await here.flood(HEAVY)
        for _ in range(100):
            (last,) = await asyncio.gather(here.send([cancel(HEAVY)]), return_exceptions=True)
        assert isinstance(last, AboveShareError)
        assert (await here.request(LIGHT))[0].account == LIGHT
        assert not here.node.machine.forgotten_ns


async def test_a_caller_above_its_share_cancels_with_an_id_although_its_orders_are_refused(venue):
    async with venue() as here:
        await here.rest(2)
        for number in range(100):
            (last,) = await asyncio.gather(here.order(str(number)), return_exceptions=True)
        assert isinstance(last, BusyError)
        for _ in range(2):
            cancelling = here.backend.cancel(9, account=2, request_id="cancel")
            refused, cancelled = await asyncio.gather(here.order("more"), cancelling, return_exceptions=True)
            assert isinstance(refused, BusyError)
            assert cancelled[0].exec_type == "4"
        assert not here.node.machine.forgotten_ns
