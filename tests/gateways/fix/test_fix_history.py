"""What a FIX client learns of the past: all that the journal keeps, from any gateway, and that the rest is gone."""

# ruff: noqa: F811 - arguments are fixtures

import asyncio
from unittest.mock import AsyncMock

import pytest
from tests.gateways.fix.fix_desk import RESET, STATE, desk, exchange_node, gateway, log_on  # noqa: F401 - fixtures
from tests.venue.client.scripted_nodes import Node, T, serving

from matchengine import ExchangeReader
from matchengine.gateways.fix import outcomes, trade_capture
from matchengine.gateways.fix.codec import Message
from matchengine.gateways.fix.link import FixLink
from matchengine.v1 import exchange_pb2 as pb
from matchengine.v1.journal_pb2 import ReportPage
from matchengine.venue.client.feeds import SharedReports

GONE = ": no longer kept, complete since "


async def move(at):
    """Go on as at a gateway that has seen nothing, and from which the client wants no earlier report."""
    at.alice.disconnect()
    forget = pb.GatewaySessionChange(action=pb.SESSION_ACTION_FORGET, session={"name": "MATCHENGINE/ALICE"})
    await at.exchange.change_gateway_sessions([forget])
    await log_on(at.alice, RESET)


def lose_the_past(node):
    """As a node does that is caught up by a snapshot, and has no peer with the rest."""
    exchange = node.machine.inner
    exchange.keeper.resume(exchange.index)


async def trades(at, *fields):
    """The quantities of the fills that a request gets."""
    at.alice.send("AD", (568, "q"), (569, 1), *fields)
    (acknowledged,) = await at.hear(1, (750, 58))
    if acknowledged != "AQ: 0":
        return acknowledged
    found, total = [], at.alice.messages[-1].get(748)
    while at.alice.messages[-1].get(912) != "Y":
        found += await at.hear(1, (32,))
    assert {each.get(748) for each in at.alice.messages[-len(found) :]} == {total} == {str(len(found))}
    return " ".join(each.removeprefix("AE: ") for each in found)


async def test_a_report_is_whole_at_a_gateway_that_has_not_seen_the_earlier_ones(desk):
    async with desk() as at:
        await at.exchange.set_rules("XYZ", positions=True, maker_fee=20_000)
        await at.sell(4, 40)
        at.send("D", "x", {110: 2, 111: 5, 59: 1})
        await at.hear(2)
        await move(at)
        await at.sell(2)
        tags = (150, 38, 14, 6, 59, 110, 111, 851, 12, 13)
        assert await at.hear(1, tags) == ["F 10 6 43.3333333333 1 2 5 1 2 3"]
        at.alice.disconnect()
        at.exchange.account = 1
        await at.exchange.cancel("x")
        await log_on(at.alice, RESET)
        while not at.alice.reported("4"):
            (last,) = await at.hear(1, tags)
        assert last == "4 10 6 43.3333333333 1 2 5"


async def test_an_order_that_has_ended_is_found_by_each_of_its_ids(desk):
    async with desk() as at:
        at.send("D", "first")
        at.send("G", "second", {41: "first", 38: 8})
        await at.hear(2)
        await at.sell(3)
        at.send("F", "c", {41: "second"})
        at.send("H", "c")
        assert (await at.hear(3, (37, *STATE)))[-1] == "1 I 4 c 8 3 0"
        await move(at)
        for name, order_id in (("first", None), ("second", "NONE"), ("c", 1), (None, 1), ("first", "?"), ("first", 9)):
            at.send("H", name, {37: order_id})
        told = await at.hear(6, (37, *STATE, 6))
        assert told == [f"1 I 4 {name} 8 3 0 50" for name in ("first", "second", "c", "second", "first", "first")]
        # The second order is another account's.
        for fields in ({37: 2}, {37: 99}, {37: "x"}, {}):
            at.send("H", None, fields)
        assert await at.hear(4, (37, 39, 103)) == ["NONE 8 5", "NONE 8 5", "j:", "j:"]


async def test_trades_are_chosen_by_time_instrument_order_and_id(desk, monkeypatch):
    monkeypatch.setattr(trade_capture, "_PAGE", 2)
    async with desk() as at:
        at.send("D", "x", {38: 3})
        at.send("D", "y", {38: 7, 44: 49})
        await at.hear(2)
        for quantity in (1, 2, 3, 4):
            await at.sell(quantity, 49)
        await at.hear(4)
        first, second, *_, last = at.alice.messages[-4:]
        await move(at)
        today = last.get(60)[:8]
        assert await trades(at) == "1 2 3 4"
        assert await trades(at, (55, "XYZ"), (54, 1), (580, 2), (75, first.get(60)[:8]), (75, today)) == "1 2 3 4"
        assert (
            await trades(at, (580, 2), (75, today), (60, first.get(60)), (75, today), (60, last.get(60))) == "1 2 3 4"
        )
        assert await trades(at, (11, "x")) == "1 2"
        assert await trades(at, (37, last.get(37))) == "3 4"
        for tag, value in ((880, second.get(527)), (527, second.get(527)), (17, second.get(17)), (571, second.get(17))):
            assert await trades(at, (tag, value)) == "2"
        for nothing in (
            [(55, "ACME")],
            [(880, 99)],
            [(580, 1), (75, "20200101")],
            [(580, 1), (60, "22000101-00:00:00")],
        ):
            assert await trades(at, *nothing) == "AQ: 1"
        for wrong in ([(580, 2), (75, today)], [(580, 2), (75, "22000101"), (75, today)], [(17, "x")], [(880, "x")]):
            assert (await trades(at, *wrong)).startswith("j: ")


async def test_trades_wait_for_a_client_that_does_not_read_and_its_orders_do_not(desk, monkeypatch):
    monkeypatch.setattr(trade_capture, "_PAGE", 1)
    async with desk() as at:
        at.send("D", "x")
        await at.hear(1)
        for _ in range(5):
            await at.sell(1)
        await at.hear(5)
        monkeypatch.setattr(FixLink, "until_read", lambda _: asyncio.Event().wait())
        at.alice.send("AD", (568, "all"), (569, 0))
        assert await at.hear(2, (748, 912)) == ["AQ: 5", "AE: 5 N"]
        at.send("F", "c", {41: "x"})
        assert await at.hear(1, (150,)) == ["4"]
        await log_on(at.alice)
        assert await at.hear(1, (379,)) == ["j: all"]


async def test_what_is_beyond_the_retention_is_never_called_unknown(desk, exchange_node):
    async with desk() as at:
        at.send("D", "filled")
        at.send("D", "rests", {44: 40})
        await at.hear(2)
        at.alice.disconnect()
        await at.sell(14, 40)
        lose_the_past(exchange_node)
        await log_on(at.alice, RESET)
        news, status = await at.hear(2, (*STATE, 58))
        assert (news.startswith("B: reports "), GONE in news, status) == (True, True, "I 1 rests 10 4 6")
        at.send("H", "filled")
        at.send("H", None, {37: 1})
        at.send("F", "c", {41: "filled"})
        at.send("G", "y", {41: "filled"})
        assert [each.partition(GONE)[0] for each in await at.hear(4, (102, 58))] == [
            "j: order filled",
            "j: order 1",
            *["9: 99 the order is not open; order filled"] * 2,
        ]
        assert (await trades(at)).startswith(f"AQ: 2 executions of account 1{GONE}")
        await at.sell(1, 40)
        await at.hear(1)
        assert (await trades(at, (580, 1), (60, "19700101-00:00:00"))).startswith("AQ: 2 ")
        assert (await trades(at)).startswith(f"AQ: 0 earlier trades{GONE}")
        assert await at.hear(1, (32, 912)) == ["AE: 1 Y"]
        # It may have been executed then.
        at.alice.header.append((97, "Y"))
        at.send("D", "filled", {60: "19700101-00:00:00"})
        assert GONE in (await at.hear(1, (58,)))[0]


async def test_an_order_that_was_lost_after_the_cut_is_executed_once_when_it_is_resent(
    desk, exchange_node, monkeypatch
):
    # As if the cut were a minute old.
    monkeypatch.setattr(outcomes, "_DELAY", -60 * 10**9)
    async with desk() as at:
        at.send("D", "old")
        await at.hear(1)
        lose_the_past(exchange_node)
        await move(at)
        at.alice.header.append((97, "Y"))
        for exec_type in "0I":
            at.send("D", "lost")
            assert await at.hear(1, (150, 11)) == [f"{exec_type} lost"]


@pytest.mark.parametrize(
    ("is_lost", "told"),
    [
        (False, ["B:", "0 0 trades 10 0 10", "F 2 trades 10 10 0", "I 0 rests 10 0 10"]),
        (True, ["B:", "I 0 rests 10 0 10"]),
    ],
)
async def test_an_order_right_after_a_gap_is_answered(desk, exchange_node, monkeypatch, is_lost, told):
    """The node lacks what the client has not confirmed, and the gateway learns that after the next order."""

    async def late(*arguments):
        await has_traded.wait()
        async for batch in batches(*arguments):
            yield batch

    batches, has_traded = SharedReports.batches, asyncio.Event()
    async with desk() as at:
        at.send("D", "rests", {44: 40})
        await at.hear(1)
        at.alice.disconnect()
        await at.sell(10)
        lose_the_past(exchange_node)
        monkeypatch.setattr(SharedReports, "batches", late)
        await log_on(at.alice, RESET)
        at.send("D", "trades")
        while (await at.reader.order(cl_ord_id="trades")).ord_status != "2":
            pass
        if is_lost:
            lose_the_past(exchange_node)
        has_traded.set()
        assert await at.hear(len(told)) == told


async def test_a_trade_capture_without_a_beginning_passes_a_gap_after_its_first_page(monkeypatch):
    def page(sequence, **fields):
        return ReportPage(reports=[pb.Report(sequence=sequence, trade_id=sequence, side=pb.SIDE_BUY)], **fields)

    monkeypatch.setattr(ExchangeReader, "last_report", AsyncMock(return_value=9))
    with serving(Node({b"": page(1, next=b"a", more=True), b"a": page(3, complete_since=T)})) as addresses:
        async with ExchangeReader(addresses) as reader:
            capture = trade_capture.TradeCapture(Message("FIX.4.4", "AD", {568: "all", 569: "0"}), reader, "1")
            accepted, *reports = [dict(each.body) async for part in capture.answers() for each in part]
    assert GONE in accepted[58]
    assert (accepted[749], [each[880] for each in reports]) == (0, [1, 3])
