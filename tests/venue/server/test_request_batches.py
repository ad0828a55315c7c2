"""A gateway's requests share one batch on their way to the log, and each keeps its own outcome."""

import asyncio
from contextlib import asynccontextmanager

import grpc
import pytest

from async_waiting import until
from gateway_orders import new_key, next_numbers, session_of
from matchengine import DeadlineError, fundings
from matchengine.exchange.codec import ANSWER_HEADER_BYTES, pack_batch
from matchengine.exchange.grants import pack_traders
from matchengine.replication.admission.caller import CALLER
from matchengine.replication.sessions.request_table import NO_DEADLINE
from matchengine.v1 import exchange_pb2 as pb
from matchengine.v1.exchange_pb2_grpc import OrderEntryStub
from matchengine.venue.client.callers import MAX_BATCHED
from matchengine.venue.client.exchange import BUY, SELL, ExchangeClient, ExchangeReader
from matchengine.venue.client.gateway_client import GatewayClient
from matchengine.venue.client.windows import Window
from matchengine.venue.server import exchange_services
from matchengine.venue.server.answer_reports import AnswerReports
from matchengine.venue.server.order_entry import REPORTS_PER_SLICE
from matchengine.venue.typed_commands import pack_commands
from matchengine.venue.typed_records import ReportRow

BUYER, SELLER = 1, 2


@pytest.fixture
def venue(serving, make_node):
    """``async with venue() as (gateway, node, channel)``; both accounts have funds, and the gateway knows ACME."""

    @asynccontextmanager
    async def start():
        node = make_node()
        async with serving(node, exchange_services) as channel, ExchangeClient(node.served_at) as operator:
            await operator.add_instrument("ACME", "0.01", "1")
            await operator.add_asset("USD", 2)
            await operator.add_asset("ACME", 0)
            await operator.set_assets("ACME", "ACME", "USD", fee_account=9, max_fee=500)
            await operator.set_rules("ACME", taker_fee=500)
            await operator.fund([fundings.deposit(BUYER, "USD", "2000"), fundings.deposit(SELLER, "ACME", "90")])
            async with GatewayClient(node.served_at) as gateway:
                await gateway.execute(**request(0))
                yield gateway, node, channel

    return start


def order(name, side=BUY, quantity=1):
    terms = {"ord_type": pb.ORD_TYPE_LIMIT, "time_in_force": pb.TIME_IN_FORCE_GTC, "symbol": "ACME", "price": "10.00"}
    new = pb.NewOrder(text_id=name, side=side, quantity=str(quantity), **terms)
    return pb.Command(account=BUYER if side == BUY else SELLER, new_order=new)


def request(number, *commands):
    return {"commands": commands, "key": new_key(number)}


def together(gateway, requests):
    return asyncio.gather(*(gateway.execute(**each) for each in requests))


async def deposit(node, account, asset, amount):
    async with ExchangeClient(node.served_at) as operator:
        await operator.fund([fundings.deposit(account, asset, str(amount))])


def packed(node, *commands, has_key=False):
    find = node.machine.inner.engine.find_instrument
    return pack_commands(commands, find, has_key=has_key)


def known_listing(node):
    return pb.KnownListing(level=node.machine.levels.machine, instruments=1)


async def response_on_the_wire(gateway, node, channel, *commands):
    """Send one request in a table, as the gateway would, and return the leader's response undecoded."""
    batch = pb.SubmitRequest(
        packed=packed(node, *commands, has_key=True),
        requests={"sizes": [len(commands)], "deadlines": [NO_DEADLINE]},
        listing=known_listing(node),
        full=True,
        slices=True,
        **next_numbers(gateway),
    )
    (response,) = [each async for each in OrderEntryStub(channel).Stream([batch])]
    return response


def messages(reports):
    """Without their balances, which no response of a gateway needs."""
    found = [each.message() if isinstance(each, ReportRow) else each for each in reports]
    for each in found:
        each.ClearField("balances")
    return found


def told(reports):
    return [(each.command, each.account, each.text_id, each.exec_type) for each in reports]


async def test_requests_that_are_ready_share_a_batch_and_get_the_reports_of_the_journal(venue):
    async with venue() as (gateway, node, _), ExchangeReader(node.served_at, account=BUYER) as reader:
        before = session_of(gateway).acknowledged
        requests = [request(1, order("s", SELL, 2)), request(2), request(3, order("a"), order("b"))]
        sold, nothing, bought = await together(gateway, requests)
        assert session_of(gateway).acknowledged == before + 1
        assert (told(sold), nothing) == ([(0, SELLER, "s", "0")], [])
        assert told(bought) == [(0, BUYER, "a", "0"), (0, BUYER, "a", "F"), (1, BUYER, "b", "0"), (1, BUYER, "b", "F")]
        kept = [each for each in (await reader.past_reports()).reports if each.order_id]
        for report in (*bought, *kept):
            report.command = 0
        assert messages(bought) == messages(kept)


async def test_the_leader_passes_the_journals_reports_on_without_translating_them(venue):
    async with venue() as (gateway, node, channel):
        response = await response_on_the_wire(gateway, node, channel, order("s", SELL), order("a"))
        assert response.full_reports.full
        assert not response.reports


async def test_a_repetition_gets_its_first_reports_and_does_not_disturb_the_others(venue):
    async with venue() as (gateway, node, _):
        first = [request(1, order("a")), request(2, order("b"), order("c"))]
        _, reports = await together(gateway, first)
        twice = request(3, order("d"))
        answers = await together(gateway, [twice, first[1], twice, request(4, order("e"))])
        assert messages(answers[1]) == messages(reports)
        assert messages(answers[0]) == messages(answers[2])
        assert told(answers[3]) == [(0, BUYER, "e", "0")]
        assert node.machine.inner.engine.totals()[1] == 5


async def test_a_late_request_does_not_make_the_others_late(venue):
    async with venue() as (gateway, _, _):
        windows = {"a": Window.from_now(1000 * 10**9), "b": Window.from_now(-1), "c": None}
        sending = [gateway.execute([order(name)], window, new_key(ord(name))) for name, window in windows.items()]
        first, late, last = await asyncio.gather(*sending, return_exceptions=True)
        assert isinstance(late, DeadlineError)
        assert [told(first), told(last)] == [[(0, BUYER, "a", "0")], [(0, BUYER, "c", "0")]]
        assert told(await gateway.execute(**request(ord("b"), order("b")))) == [(0, BUYER, "b", "0")]


async def test_a_rejection_for_funds_has_its_figures(venue):
    async with venue() as (gateway, _, _):
        (buy,), (sell,) = await together(gateway, [request(1, order("a", BUY, 900)), request(2, order("b", SELL, 91))])
        assert buy.text == "needs 9004.50 USD, and 2000.00 USD is available"
        assert sell.text == "needs 91 ACME, and 90 ACME is available"


async def test_an_answer_in_slices_reaches_each_request_whole(venue):
    async with venue() as (gateway, node, _):
        # A buy that fills all these offers has more reports than one slice holds.
        offers = REPORTS_PER_SLICE
        await deposit(node, SELLER, "ACME", offers)
        await deposit(node, BUYER, "USD", offers * 10)
        async with ExchangeClient(node.served_at, account=SELLER) as seller:
            await seller.send([order(f"s{number}", SELL) for number in range(offers - 1)])
        requests = [request(1, order("s", SELL)), request(2, order("a", BUY, offers)), request(3, order("b"))]
        before, sweep, after = await together(gateway, requests)
        assert told(before) == [(0, SELLER, "s", "0")]
        assert [int(each.cum_qty) for each in sweep] == list(range(offers + 1))
        assert told(after) == [(0, BUYER, "b", "0")]


async def test_a_caller_gets_no_full_report_of_an_account_that_it_may_not_read(venue):
    async with venue() as (gateway, node, channel), ExchangeClient(node.served_at) as operator:
        await operator.grant("t", [(BUYER, BUYER)])
        # A batch that a client packs itself has numbers as ids.
        buying, selling = order(""), order("", SELL)
        buying.new_order.cl_ord_id = selling.new_order.cl_ord_id = 1
        selling.new_order.price = "11.00"
        batch = pb.SubmitRequest(packed=packed(node, buying, selling), **next_numbers(gateway))
        executed = await OrderEntryStub(channel).Submit(batch)
        exchange = node.machine.inner
        reports = AnswerReports(exchange.engine, exchange.journal, executed.index, executed.place, is_full=True)
        response = pb.SubmitResponse()
        CALLER.set("trader t")
        await reports.add_packed(response, executed.packed[ANSWER_HEADER_BYTES:])
        own, other = response.reports
        assert (own.order_qty, len(own.balances)) == ("1", 1)
        assert (other.order_qty, len(other.balances)) == ("", 0)


NOTHING = pack_traders([], pack_batch(b""))
ONE = {"sizes": [0], "deadlines": [1]}


@pytest.mark.parametrize(
    ("fields", "named"),
    [
        ({"requests": {}}, "requests"),
        ({"requests": ONE | {"deadlines": [1, 2]}}, "deadlines"),
        ({"requests": ONE | {"deadlines": [0]}}, "requests"),
        ({"requests": ONE | {"keys": [bytes(16)]}}, "made_times"),
        ({"requests": ONE | {"keys": [b"short"], "made_times": [1], "owners": [1]}}, "16"),
        ({"requests": ONE | {"sizes": [1]}}, "requests.sizes"),
        ({"requests": {"sizes": [0] * 5000}}, "5000"),
        ({"requests": ONE, "deadline": 1}, "deadline"),
        ({"requests": ONE, "commands": [{}]}, "together with commands"),
        ({"requests": ONE, "packed": pack_batch(b"")}, "kind 1"),
    ],
)
async def test_a_table_that_does_not_fit_its_batch_is_refused(venue, failing, fields, named):
    async with venue() as (gateway, node, channel):
        numbers = next_numbers(gateway) | {"listing": known_listing(node)}
        submitting = OrderEntryStub(channel).Submit(pb.SubmitRequest(**{"packed": NOTHING} | numbers | fields))
        assert named in (await failing(submitting, grpc.StatusCode.INVALID_ARGUMENT))[0]


async def test_requests_keep_their_order_when_the_batches_in_flight_are_outdated(venue):
    async with venue() as (gateway, node, _), ExchangeClient(node.served_at) as operator:
        await operator.add_instrument("NEW", "1", "1")
        # No two of these requests fit into one batch.
        size = MAX_BATCHED // 2 + 1
        await deposit(node, BUYER, "USD", 3 * size * 10)
        first, second, third = (
            request(number, *(order(f"o{number}-{each}") for each in range(size))) for number in (1, 2, 3)
        )
        node.engine.hold = True
        # Two batches are in flight, and the third request waits for their responses.
        sending = [gateway.execute(**first), gateway.execute(**second)]
        await until(lambda: session_of(gateway).in_flight == 2)
        sending.append(gateway.execute(**third))
        node.engine.hold = False
        node.engine.release()
        assert [reports[0].order_id for reports in await asyncio.gather(*sending)] == [1, size + 1, 2 * size + 1]
