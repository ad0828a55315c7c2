"""The order types of machine level 1 as typed messages, through the client."""

import asyncio
import time
from types import SimpleNamespace

import pytest

from matchengine import sync
from matchengine.errors import NoLeaderError
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client.exchange import BUY, DAY, FOK, IOC, SELL
from matchengine.venue.server import node_exchange as order_endings


def short(reports):
    return [(report.exec_type, report.reason, report.leaves_qty) for report in reports]


async def test_an_iceberg_shows_a_part(trading):
    async with trading() as (client, reader):
        placed = await client.new_order("ACME", SELL, "5.0", "1.00", cl_ord_id=1, display_quantity="0.5")
        assert short(placed) == [("0", "", "5.0")]
        assert [level.quantity for level in (await reader.depth("ACME")).asks] == ["0.5"]
        assert (await reader.order(cl_ord_id=1)).leaves_qty == "5.0"


async def test_a_stop_order_waits_and_is_triggered(trading):
    async with trading() as (client, reader):
        await client.new_order("ACME", SELL, "5.0", "1.00", cl_ord_id=1)
        await client.market_order("ACME", BUY, "1.0", cl_ord_id=2, stop_price="1.00")
        await client.new_order("ACME", BUY, "1.0", "1.05", cl_ord_id=3, stop_price="1.10")
        waiting = {order.cl_ord_id: (order.price, order.stop_price) for order in await reader.open_orders()}
        assert waiting == {1: ("1.00", ""), 2: ("", "1.00"), 3: ("1.05", "1.10")}
        traded = await client.new_order("ACME", BUY, "0.1", "1.00", cl_ord_id=4)
        assert [report.exec_type for report in traded] == ["0", "F", "F", "L", "F", "F"]


async def test_times_in_force(trading):
    async with trading() as (client, _):
        assert short(await client.new_order("ACME", BUY, "1.0", "1.00", cl_ord_id=1, time_in_force=FOK))[-1][:2] == (
            "4",
            "FOK_UNFILLED",
        )
        assert (await client.new_order("ACME", BUY, "1.0", "1.00", cl_ord_id=1, time_in_force=IOC))[-1].exec_type == "4"
        assert (await client.new_order("ACME", BUY, "1.0", "1.00", cl_ord_id=1, time_in_force=DAY))[-1].exec_type == "0"
        past = await client.new_order("ACME", BUY, "1.0", "1.00", cl_ord_id=2, expire_time=1)
        assert [report.reason for report in past] == ["INVALID_EXPIRE_TIME"]
        future = await client.new_order("ACME", BUY, "1.0", "1.00", cl_ord_id=2, expire_time=time.time_ns() + 10**12)
        assert short(future) == [("0", "", "1.0")]


async def test_what_would_trade_is_refused_or_prevented(trading):
    async with trading() as (client, _):
        await client.new_order("ACME", SELL, "5.0", "1.00", cl_ord_id=1)
        rejected = await client.new_order("ACME", BUY, "1.0", "1.00", cl_ord_id=2, post_only=True)
        assert [report.reason for report in rejected] == ["POST_ONLY_WOULD_TRADE"]
        least = await client.new_order("ACME", BUY, "9.0", "1.00", cl_ord_id=2, min_quantity="6.0")
        assert least[-1].reason == "MIN_QUANTITY_UNFILLED"
        newest = pb.SELF_TRADE_CANCEL_NEWEST
        own = await client.new_order("ACME", BUY, "1.0", "1.00", cl_ord_id=2, self_trade=newest)
        assert short(own) == [("0", "", "1.0"), ("4", "SELF_TRADE_PREVENTED", "0.0")]


async def test_a_change_of_only_one_thing_and_the_end_of_all(trading):
    async with trading() as (client, _):
        await client.new_order("ACME", SELL, "5.0", "1.00", cl_ord_id=1)
        await client.new_order("ACME", BUY, "5.0", "0.50", cl_ord_id=2)
        (priced,) = await client.replace("ACME", 1, price="1.10")
        (sized,) = await client.replace("ACME", 1, "2.0")
        assert [(r.price, r.leaves_qty) for r in (priced, sized)] == [("1.10", "5.0"), ("1.10", "2.0")]
        assert [report.canceled_orders for report in await client.cancel_all("ACME", BUY)] == [0, 1]
        assert [report.canceled_orders for report in await client.cancel_all()] == [0, 1]
        assert [report.reason for report in await client.cancel_all("NONE")] == ["UNKNOWN_INSTRUMENT"]


@pytest.mark.parametrize(
    ("protection", "off", "reason"),
    [
        ({"post_only": True}, {"post_only": False}, "POST_ONLY_WOULD_TRADE"),
        ({"self_trade": pb.SELF_TRADE_CANCEL_NEWEST}, {"self_trade": pb.SELF_TRADE_ALLOWED}, "SELF_TRADE_PREVENTED"),
    ],
)
async def test_an_amendment_keeps_a_protection_unless_it_turns_it_off(trading, protection, off, reason):
    async with trading() as (client, _):
        await client.new_order("ACME", SELL, "5.0", "1.10", cl_ord_id=1)
        for name in 2, 3:
            await client.new_order("ACME", BUY, "1.0", "1.00", cl_ord_id=name, **protection)
            await client.replace("ACME", name, "2.0")
        assert (await client.replace("ACME", 2, price="1.10"))[-1].reason == reason
        assert (await client.replace("ACME", 3, price="1.10", **off))[-1].exec_type == "F"


async def test_an_amendment_of_the_quantity_can_turn_both_protections_off(trading):
    async with trading() as (client, _):
        await client.new_order("ACME", SELL, "5.0", "1.10", cl_ord_id=1)
        await client.new_order(
            "ACME", BUY, "2.0", "1.00", cl_ord_id=2, post_only=True, self_trade=pb.SELF_TRADE_DECREMENT
        )
        await client.replace("ACME", 2, "1.0", post_only=False, self_trade=pb.SELF_TRADE_ALLOWED)
        assert (await client.replace("ACME", 2, price="1.10"))[-1].exec_type == "F"


async def test_a_stop_price_follows(trading):
    async with trading() as (client, reader):
        await client.new_order("ACME", SELL, "1.0", "2.00", cl_ord_id=1)
        await client.new_order("ACME", BUY, "1.0", "2.00", cl_ord_id=2)
        await client.market_order("ACME", SELL, "1.0", cl_ord_id=3, trail="0.25")
        await client.market_order("ACME", SELL, "1.0", cl_ord_id=4, trail="10%")
        (wrong,) = await client.market_order("ACME", SELL, "1.0", cl_ord_id=5, trail="1.234%")
        assert wrong.reason == "PRICE_TOO_PRECISE"
        assert [order.stop_price for order in await reader.open_orders()] == ["1.75", "1.80"]


async def test_a_trailing_stop_has_a_stop_price_or_an_activation_price_but_not_both(trading):
    async with trading() as (client, _):
        await client.new_order("ACME", SELL, "1.0", "2.00", cl_ord_id=1)
        await client.new_order("ACME", BUY, "1.0", "2.00", cl_ord_id=2)
        both = await client.market_order(
            "ACME", SELL, "1.0", cl_ord_id=3, stop_price="1.50", trail="0.25", activation_price="2.50"
        )
        assert [(report.exec_type, report.reason) for report in both] == [("8", "INVALID_STOP_PRICE")]


async def test_partners_cancel_each_other(trading):
    async with trading() as (client, _):
        await client.new_order("ACME", SELL, "5.0", "1.10", cl_ord_id=1)
        await client.market_order("ACME", SELL, "5.0", cl_ord_id=2, stop_price="0.90", partner=1)
        done = await client.cancel(2)
        assert [(report.cl_ord_id, report.reason) for report in done] == [(2, ""), (1, "PARTNER_DONE")]


async def test_a_partner_may_be_named_by_its_text(trading):
    async with trading() as (client, _):
        await client.market_order("ACME", SELL, "5.0", cl_ord_id="loss", stop_price="0.90")
        await client.new_order("ACME", SELL, "5.0", "1.10", cl_ord_id="profit", partner="loss")
        done = await client.cancel("profit")
        assert [(report.text_id, report.reason) for report in done] == [("profit", ""), ("loss", "PARTNER_DONE")]


async def test_an_invalid_text_is_not_taken_for_an_omitted_id(trading):
    async with trading() as (client, _):
        await client.new_order("ACME", SELL, "5.0", "1.10", cl_ord_id=1)
        (renamed,) = await client.replace("ACME", 1, price="1.20", new_cl_ord_id="two words")
        assert renamed.reason == "INVALID_CL_ORD_ID"
        (paired,) = await client.new_order("ACME", SELL, "5.0", "1.10", cl_ord_id=2, partner="two words")
        assert paired.reason == "INVALID_CL_ORD_ID"


async def test_client_ids_may_be_texts(trading):
    async with trading() as (client, reader):
        (placed,) = await client.new_order("ACME", SELL, "5.0", "1.10", cl_ord_id="entry-1")
        assert (placed.text_id, placed.cl_ord_id > 2**63) == ("entry-1", True)
        (again,) = await client.new_order("ACME", SELL, "5.0", "1.10", cl_ord_id="entry-1")
        assert (again.text_id, again.reason) == ("entry-1", "DUPLICATE_CL_ORD_ID")
        (moved,) = await client.replace("ACME", "entry-1", price="1.20", new_cl_ord_id="entry-2")
        assert (moved.orig_text_id, moved.text_id) == ("entry-1", "entry-2")
        assert (await reader.order(cl_ord_id="entry-2")).text_id == "entry-2"
        await client.reduce("ACME", "entry-2", "1.0")
        (gone,) = await client.cancel("entry-2")
        assert (gone.exec_type, gone.orig_text_id) == ("4", "entry-2")
        (numbered,) = await client.new_order("ACME", SELL, "5.0", "1.10", cl_ord_id="17")
        assert (numbered.text_id, numbered.cl_ord_id) == ("", 17)


async def test_orders_are_cancelled_when_their_client_fails(trading, exchange_node):
    engine = exchange_node.machine.inner.engine
    async with trading() as (client, _):
        with pytest.raises(ZeroDivisionError):
            async with client.cancel_on_disconnect(100):
                1 / 0  # noqa: B018 - what a client may do
        assert 99 * 10**9 < engine.next_end() - engine.time <= 100 * 10**9


async def test_a_guard_outlasts_a_call_that_fails(trading, monkeypatch, caplog):
    """Later orders would have no guard, and the open ones would be cancelled although their client is well."""
    calls = []

    async def cancel_all_after(seconds):
        calls.append(seconds)
        if len(calls) == 2:
            raise NoLeaderError("no leader")
        if len(calls) == 4:
            again.set()

    again = asyncio.Event()
    async with trading() as (client, _):
        monkeypatch.setattr(client, "cancel_all_after", cancel_all_after)
        async with client.cancel_on_disconnect(0.003):
            await again.wait()
    # On a busy computer, a timer of 3 ms also lapses.
    failures = [each for each in caplog.messages if "by its timer" not in each]
    assert failures == ["the orders of account 1 may be cancelled soon: no leader"]


async def test_a_node_looks_for_ends_of_orders_only_while_it_leads(trading, exchange_node, monkeypatch):
    looks = asyncio.Queue()

    async def sleep(_):
        looks.put_nowait(turn := asyncio.Event())
        await turn.wait()

    monkeypatch.setattr(order_endings, "asyncio", SimpleNamespace(Event=asyncio.Event, sleep=sleep))
    # That loop sleeps in the same way.
    monkeypatch.setattr("matchengine.venue.server.order_entry.finish_redemptions", lambda _: asyncio.Event().wait())
    async with trading() as (client, _):
        end = time.time_ns() + 10**12
        await client.new_order("ACME", BUY, "1.0", "1.00", cl_ord_id=1, expire_time=end)
        exchange_node.lead(False)
        (await looks.get()).set()
        await asyncio.sleep(0)
        assert looks.empty()
        exchange_node.lead(True)
        index = exchange_node.applied
        monkeypatch.setattr(exchange_node.group.clock, "read_ns", lambda: end)
        (await looks.get()).set()
        await looks.get()
        # A session is opened, sends the empty batch, and is closed.
        assert exchange_node.applied == index + 3


async def test_orders_stay_when_their_client_ends_without_an_error(trading, exchange_node):
    async with trading() as (client, _):
        async with client.cancel_on_disconnect(100):
            assert exchange_node.machine.inner.engine.next_end()
        assert exchange_node.machine.inner.engine.next_end() == 0


async def test_scripts_have_the_same_guard(trading, exchange_node):
    engine = exchange_node.machine.inner.engine

    def script():
        with sync.ExchangeClient(exchange_node.served_at) as client:
            with client.cancel_on_disconnect(100):
                assert engine.next_end()
            assert engine.next_end() == 0
            with pytest.raises(ZeroDivisionError), client.cancel_on_disconnect(100):
                1 / 0  # noqa: B018 - what a script may do
            assert engine.next_end()

    async with trading():
        await asyncio.to_thread(script)


async def test_a_floating_order_follows_the_book(trading):
    async with trading() as (client, reader):
        await client.new_order("ACME", SELL, "5.0", "1.10", cl_ord_id=1)
        terms = {"peg": pb.PEG_PRIMARY, "peg_offset": "-0.05", "floating": True}
        (placed,) = await client.new_order("ACME", SELL, "1.0", "1.00", cl_ord_id=2, **terms)
        assert placed.price == "1.00"
        assert len((await reader.depth("ACME")).asks) == 1
        found = await reader.order(cl_ord_id=2)
        assert (found.price, found.peg, found.peg_offset) == ("1.00", pb.PEG_PRIMARY, "-0.05")
        await client.replace("ACME", 1, price="1.20")
        *_, maker = await client.new_order("ACME", BUY, "1.0", "1.20", cl_ord_id=3)
        assert (maker.cl_ord_id, maker.last_px) == (2, "1.15")
        (unknown,) = await client.new_order("ACME", SELL, "1.0", "1.00", cl_ord_id=2, peg=9, floating=True)
        assert unknown.reason == "INVALID_PEG"


async def test_a_pegged_order_gets_its_price_from_the_book(trading):
    async with trading() as (client, _):
        await client.new_order("ACME", SELL, "5.0", "1.10", cl_ord_id=1)
        (placed,) = await client.new_order("ACME", SELL, "1.0", "", cl_ord_id=2, peg=pb.PEG_PRIMARY, peg_offset="-0.05")
        assert placed.price == "1.05"
        (zero,) = await client.new_order("ACME", SELL, "1.0", "", cl_ord_id=3, peg=pb.PEG_PRIMARY, peg_offset="0.00")
        assert zero.price == "1.05"
        (none,) = await client.new_order("ACME", SELL, "1.0", "", cl_ord_id=4, peg=pb.PEG_MIDPOINT)
        assert none.reason == "NO_PRICE_FOR_PEG"
        (far,) = await client.new_order("ACME", SELL, "1.0", "", cl_ord_id=4, peg=pb.PEG_PRIMARY, peg_offset="9" * 12)
        assert far.reason == "PRICE_OVERFLOW"
        (lone,) = await client.new_order("ACME", SELL, "1.0", "1.20", cl_ord_id=4, peg_offset="0.05")
        assert lone.reason == "INVALID_PEG"
