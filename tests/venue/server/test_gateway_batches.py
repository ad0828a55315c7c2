"""Batches that gateways pack themselves: they get the answers that the commands would get, whatever is listed when."""

import asyncio
from contextlib import asynccontextmanager

import grpc
import pytest

from gateway_orders import new_key, next_numbers
from matchengine.exchange.codec import pack_batch
from matchengine.exchange.grants import pack_grants, pack_traders
from matchengine.exchange.layout import KIND_RULES
from matchengine.v1 import exchange_pb2 as pb
from matchengine.v1.exchange_pb2_grpc import OrderEntryStub
from matchengine.venue.client.complete_reports import add_log_position
from matchengine.venue.client.exchange import BUY, ExchangeClient
from matchengine.venue.client.gateway_client import GatewayClient
from matchengine.venue.client.order_wire import TimedBatch
from matchengine.venue.server import exchange_services, order_entry
from matchengine.venue.typed_commands import pack_commands


def order(name, price="1.00", symbol="ACME"):
    terms = {"side": BUY, "ord_type": pb.ORD_TYPE_LIMIT, "time_in_force": pb.TIME_IN_FORCE_GTC, "quantity": "1"}
    return pb.Command(account=1, new_order=pb.NewOrder(text_id=name, symbol=symbol, price=price, **terms))


def told(reports):
    return [(report.text_id, report.reason or report.price) for report in reports]


@pytest.fixture
def packed_by_leader(monkeypatch):
    """The commands that the leader has packed."""
    seen = []

    def pack(commands, *more, **options):
        seen.extend(commands)
        return pack_commands(commands, *more, **options)

    monkeypatch.setattr(order_entry, "pack_commands", pack)
    return seen


@pytest.fixture
def venue(serving, exchange_node):
    """``async with venue() as (operator, gateway, stub)``; ACME has a tick of 0.05, and the gateway knows it."""

    @asynccontextmanager
    async def start(name=""):
        async with serving(exchange_node, exchange_services) as channel:
            here = [exchange_node.served_at]
            async with ExchangeClient(here, full=True) as operator, GatewayClient(here, name=name) as gateway:
                await operator.add_instrument("ACME", "0.05", "1")
                await gateway.execute([order("first", "0")])
                yield operator, gateway, OrderEntryStub(channel)

    return start


async def test_the_leader_packs_nothing(venue, packed_by_leader):
    async with venue() as (_, gateway, _):
        reports = await gateway.execute([order("a"), order("b", "1.01"), order("c", symbol="NONE"), order("a")])
    assert told(reports) == [
        ("a", "1.00"), ("b", "PRICE_OFF_TICK"), ("c", "UNKNOWN_INSTRUMENT"), ("a", "DUPLICATE_CL_ORD_ID")
    ]  # fmt: skip
    assert packed_by_leader == []


async def test_new_and_changed_instruments_cost_no_rejection(venue, packed_by_leader, monkeypatch):
    monkeypatch.setattr(order_entry, "_INSTRUMENTS_AT_ONCE", 1)
    async with venue() as (operator, gateway, _):
        await operator.change_instrument("ACME", "0.01")
        await operator.add_instrument("NEW", "1", "1")
        commands = [order("a"), order("b", "1.01"), order("c", "7", "NEW")]
        answers = await asyncio.gather(*(gateway.execute([command]) for command in commands))
        assert [told(reports) for reports in answers] == [[("a", "1.00")], [("b", "1.01")], [("c", "7")]]
        await operator.cancel_all()
        await operator.delist_instrument("NEW")
        assert told(await gateway.execute([order("d", "7", "NEW")])) == [("d", "INSTRUMENT_DELISTED")]
        await operator.add_instrument("NEW", "0.5", "1")
        assert told(await gateway.execute([order("e", "7", "NEW")])) == [("e", "7.0")]
    assert len(packed_by_leader) == 1, "the operator's"


async def test_a_change_that_overtakes_a_batch_rejects_it_rather_than_read_it_in_other_ticks(
    venue, exchange_node, monkeypatch
):
    has_passed = asyncio.Event()
    async with venue() as (operator, gateway, _):
        exchange_node.engine.hold = True
        changing = asyncio.create_task(operator.change_instrument("ACME", "0.01"))
        await exchange_node.engine.wait_held(1)
        monkeypatch.setattr(order_entry.OrderRate, "take", lambda *_: has_passed.set() or 0)
        sending = asyncio.create_task(gateway.execute([order("a")]))
        await has_passed.wait()
        exchange_node.engine.hold = False
        exchange_node.engine.release()
        await changing
        assert told(await sending) == [("a", "INSTRUMENT_DELISTED")]


async def test_an_outdated_batch_leaves_its_key_free(venue):
    key = new_key()
    async with venue() as (operator, gateway, _):
        await operator.change_instrument("ACME", "0.01")
        first = await gateway.execute([order("a", "1.01")], key=key)
        assert told(first) == [("a", "1.01")]
        await operator.add_instrument("NEW", "1", "1")
        for commands in ([order("a", "1.01")], []):
            again = await gateway.execute(commands, key=key)
            assert (again[0].index, told(again)) == (first[0].index, told(first))


async def test_a_key_belongs_to_the_account_of_the_first_command(venue):
    accounts = [1, 0, 2]
    key, commands = new_key(), [order("a") for _ in accounts]
    for command, account in zip(commands, accounts, strict=True):
        command.account, command.new_order.display_quantity = account, "1"  # its attributes precede it in the batch
    async with venue() as (operator, gateway, _):
        firsts = [await gateway.execute([command], key=key) for command in commands]
        assert [reports[0].account for reports in firsts] == accounts
        for command, first in zip(commands, firsts, strict=True):
            again = await operator.apply(TimedBatch(pb.SubmitRequest(commands=[command], key=key), [None]))
            add_log_position(again)
            await operator._complete(again.reports, [command])
            assert again.reports == [row.message() for row in first]


@pytest.mark.parametrize("name", ["admin fix", "trader web"])
async def test_a_retry_gets_its_first_answer_although_the_listing_has_changed(venue, exchange_node, name):
    async with venue(name=name) as (operator, gateway, stub):
        await operator.grant("web", [(1, 1)])
        engine, level = exchange_node.machine.inner.engine, exchange_node.machine.levels.machine
        request = pb.SubmitRequest(**next_numbers(gateway))
        request.packed = pack_commands([order("a")], engine.find_instrument)
        request.listing.level, request.listing.instruments = level, 1
        first = await stub.Submit(request)
        await operator.add_instrument("NEW", "1", "1")
        again = await stub.Submit(request)
        assert (again.outdated, told(again.reports), again.index) == (False, [("a", "1.00")], first.index)
        request.sequence += 1
        outdated = await stub.Submit(request)
        assert (outdated.outdated, told(outdated.reports), len(outdated.listing.instruments)) == (True, [], 1)
        assert (await stub.Submit(request)).outdated


@pytest.mark.parametrize(
    "batch",
    [b"\x01", pack_batch(b"", KIND_RULES), pack_grants("t", [], is_grant=True), pack_traders([], pack_batch(b"", 3))],
)
async def test_nothing_but_orders_comes_this_way(venue, failing, batch):
    async with venue() as (_, gateway, stub):
        listing = pb.KnownListing(level=7, instruments=1)
        request = pb.SubmitRequest(packed=batch, listing=listing, **next_numbers(gateway))
        assert (await failing(stub.Submit(request), grpc.StatusCode.INVALID_ARGUMENT))[0].startswith("packed: ")
