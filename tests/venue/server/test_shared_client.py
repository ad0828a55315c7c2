"""One client serves many users: a call fails alone, and a call with a request id can be repeated."""

import asyncio
from contextlib import asynccontextmanager

import pytest
from msgspec.structs import replace

from matchengine import BUY, SELL, ExchangeClient
from matchengine.errors import (
    BusyError,
    DeadlineError,
    SessionClosedError,
    SessionExpiredError,
)
from matchengine.replication.ingress.request_errors import InvalidArgumentError, TooLargeError
from matchengine.v1 import exchange_pb2 as pb
from matchengine.v1.machine_pb2 import CloseSessionRequest
from matchengine.v1.machine_pb2_grpc import SessionsStub
from matchengine.venue.client.windows import Window
from matchengine.venue.server import exchange_services, id_admission, order_entry
from matchengine.venue.server.node_exchange import engine_of


@pytest.fixture
def workers(serving, make_node):
    """``async with workers() as (one, other, node)``: account 1 sells 1,000 ACME at 5."""

    @asynccontextmanager
    async def start(node=None, **options):
        node = node or make_node()
        node.machine._table = node.machine._new_table(node.machine.levels.library)
        async with (
            serving(node, exchange_services),
            ExchangeClient([node.served_at], name="one", **options) as one,
            ExchangeClient([node.served_at], **options) as other,
        ):
            await one.add_instrument("ACME", "1", "1")
            await one.new_order("ACME", SELL, "1000", "5", cl_ord_id=1)
            yield one, other, node

    return start


def buy(client, request_id=None, quantity="1", account=7):
    return client.new_order("ACME", BUY, quantity, "5", cl_ord_id=2, account=account, request_id=request_id)


async def sold(client):
    return int((await client.cancel(1))[0].cum_qty)


def sessions(client):
    return SessionsStub(client.channels.get(client.session.leader))


def limit_memory(node, **limits):
    answers = node.machine._first_answers
    answers.limits = replace(answers.limits, **limits)


# --- request ids ---------------------------------------------------------------------------


@pytest.mark.parametrize("options", [{}, {"full": True}, {"brief": True}, {"recv_window_s": 600}])
async def test_each_repetition_gets_the_first_reports(workers, monkeypatch, options):
    monkeypatch.setattr(order_entry, "REPORTS_PER_SLICE", 3)
    async with workers(**options) as (one, other, node), ExchangeClient([node.served_at]) as seller:
        found = await asyncio.gather(*(buy(client, name) for client in (one, one, other) for name in "abc"))
        assert found[:3] == found[3:6] == found[6:]
        expected = [] if "brief" in options else [("0", 7, 0), ("F", 7, 0)]
        assert [(each.exec_type, each.account, each.command) for each in found[2]] == expected
        assert await sold(seller) == 3


async def test_calls_with_ids_share_a_batch_and_each_account_has_its_own_ids(workers):
    async with workers() as (one, _, _):
        await buy(one, "click")
        before = one.session.acknowledged
        await asyncio.gather(*(buy(one, "click", account=account) for account in range(10, 60)))
        assert one.session.acknowledged == before + 1
        assert await sold(one) == 51


async def test_amendments_and_cancels_act_once(workers):
    async with workers() as (one, other, _):
        await one.new_order("ACME", BUY, "9", "1", cl_ord_id=3, account=7)
        for leaves_qty, call in (
            ("7", lambda client: client.reduce("ACME", 3, "2", account=7, request_id="a")),
            ("6", lambda client: client.replace("ACME", 3, "6", new_cl_ord_id=4, account=7, request_id="b")),
            ("0", lambda client: client.send([pb.Command(cancel={"orig_cl_ord_id": 4})], account=7, request_id="c")),
        ):
            (report,) = await call(one)
            assert (report.reason.startswith("UNKNOWN"), report.leaves_qty) == (False, leaves_qty)
            assert await call(other) == [report]


async def test_an_id_is_refused_for_other_contents_however_often_they_come(workers):
    async with workers() as (one, other, _):
        first, second = await asyncio.gather(buy(one, "a"), buy(one, "a", "2"), return_exceptions=True)
        assert isinstance(second, InvalidArgumentError)
        with pytest.raises(InvalidArgumentError, match="'a' was used for another command"):
            await buy(other, "a", "2")
        with pytest.raises(InvalidArgumentError, match="'' is empty"):
            await buy(other, "")
        assert await buy(other, "a") == first
        assert await sold(one) == 1


async def test_no_call_overtakes_one_that_is_packed_again_for_a_new_instrument(workers):
    async with workers() as (one, other, _):
        await buy(one, "a")
        await other.add_instrument("NEW", "1", "1")
        found = await asyncio.gather(one.new_order("NEW", BUY, "1", "1", cl_ord_id=5, request_id="b"), one.cancel(5))
        assert [report.exec_type for (report,) in found] == ["0", "4"]


@pytest.mark.parametrize(
    ("limits", "error"),
    [({"first_answers_bytes": 1, "old_ids_bytes": 0}, BusyError), ({"first_answer_bytes": 100}, TooLargeError)],
)
async def test_a_request_whose_reports_were_not_kept_is_not_executed_again(workers, limits, error):
    async with workers() as (one, other, node):
        limit_memory(node, **limits)
        await buy(one, "a")
        with pytest.raises(error, match="request_id: "):
            await buy(other, "a")
        assert await sold(one) == 1


async def test_a_heavy_caller_exhausts_only_its_own_share_of_ids(workers, monkeypatch):
    async def flood(call, executed):
        for number in range(100):
            executed.append(await call(str(number)))

    orders, deposits = [], []
    async with workers() as (heavy, light, node):
        limit_memory(node, first_answers_bytes=40_000, first_answer_bytes=1000)
        monkeypatch.setattr(type(node.machine), "limits", node.machine._first_answers.limits)
        monkeypatch.setattr(id_admission, "share_holder", lambda: "heavy")
        monkeypatch.setattr(id_admission, "leader_time_ns", lambda _: node.machine.time)
        await light.add_asset("USD", 2)
        first = await buy(heavy, "first")
        with pytest.raises(BusyError, match="its whole share"):
            await flood(lambda name: buy(heavy, name), orders)
        with pytest.raises(BusyError, match="its whole share"):
            await flood(lambda name: heavy.deposit(8, "USD", "1", request_id=name), deposits)
        assert await buy(heavy, "first") == first
        await buy(heavy)
        monkeypatch.setattr(id_admission, "share_holder", lambda: "light")
        await buy(light, "light")
        assert await sold(light) == len(orders) + 3
        await light.deposit(8, "USD", "1", request_id="light")
        assert engine_of(node).balance(8, 1).free == 100 * (len(deposits) + 1)


async def test_a_late_call_leaves_its_id_free_and_a_late_repetition_gets_the_reports(workers, monkeypatch):
    async with workers(recv_window_s=600) as (one, other, _):
        monkeypatch.setattr(one, "_call_window", Window.from_now)
        with pytest.raises(DeadlineError):
            await buy(one, "a")
        assert await buy(other, "a") == await buy(one, "a")


# --- sessions ------------------------------------------------------------------------------


async def test_a_lost_session_is_replaced_and_its_commands_are_not_resent(workers):
    async with workers() as (one, _, _):
        await sessions(one).Close(CloseSessionRequest(session_id=one.session.session_id))
        with pytest.raises(SessionExpiredError):
            await buy(one)
        assert await sold(one) == 0


async def test_a_session_that_an_operator_closed_is_not_replaced(workers):
    async with workers() as (one, _, _):
        assert (await sessions(one).Close(CloseSessionRequest(client_name="one"))).closed == 1
        for call in (buy(one), buy(one, "a"), one.add_asset("USD", 2)):
            with pytest.raises(SessionClosedError, match="an operator closed"):
                await call


@pytest.mark.parametrize(("seconds", "expected"), [(1e-6, True), (600, False)])
async def test_the_owner_is_told_if_the_cancel_timer_may_have_run_out(workers, seconds, expected):
    lapsed = asyncio.Event()
    async with workers() as (one, _, _), one.cancel_on_disconnect(seconds, account=7, on_lapse=lapsed.set):
        pass
    assert lapsed.is_set() == expected
