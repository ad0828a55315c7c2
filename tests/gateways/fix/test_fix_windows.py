"""An order is executed within its window or never, and is rejected only when that is certain.  Cancels are not."""

# ruff: noqa: F811 - fixtures

import asyncio
import time
from contextlib import contextmanager
from unittest.mock import patch

import pytest
from tests.docs.page_blocks import run_by
from tests.gateways.fix.test_fix_sessions import exchange_node, venue  # noqa: F401 - fixtures

import fix_client
from matchengine.errors import DeadlineError
from matchengine.gateways.fix.fix_session import SECOND
from matchengine.gateways.fix.times import format_time
from matchengine.gateways.fix.trader import FixTrader
from matchengine.venue.client.exchange import BUY, ExchangeClient
from matchengine.venue.client.gateway_client import GatewayClient

LATE = "OUTSIDE_RECV_WINDOW"
#: Longer than a busy machine needs for a request.
WINDOW_S = 40
DELAY_S = 60


@contextmanager
def delayed():
    """What the client sends in this block has been on its way for DELAY_S when the gateway reads it."""
    with patch.object(fix_client, "format_time", lambda now: format_time(now - DELAY_S * SECOND)):
        yield


def cancel_all(client):
    client.send("q", (11, "all"), (530, 7), (60, format_time(time.time_ns())))


async def hear(client, count):
    """Of each of the next answers: its type, ExecType, ClOrdID and the name of its reason."""
    answers = await asyncio.to_thread(client.expect, count)
    return [(each.type, each.get(150), each.get(11), each.get(58).partition(":")[0]) for each in answers]


async def test_the_rejection_is_that_of_the_manual(venue):
    async with venue() as here:
        await here.log_on()
        with delayed():
            here.alice.order("late", 1, "0.1", "1.00")
        rejection = await here.until("8")
        assert [rejection.get(58)] == [
            block.text.strip() for block in run_by(__file__, "docs/specifications/fix-messages.md")
        ]
        assert rejection.get(103) == "8"


async def test_late_orders_are_rejected_and_late_cancels_executed_in_their_order(venue):
    async with venue(recv_window_s=WINDOW_S) as here:
        alice = here.alice
        await here.log_on()
        alice.order("a", 1, "0.1", "1.00")
        with delayed():
            alice.order("b", 1, "0.1", "1.00")
            alice.replace("c", "a", 1, "0.2", "1.00")
            alice.cancel("d", "a", 1)
            cancel_all(alice)
        alice.order("e", 1, "0.1", "1.00")
        assert await hear(alice, 6) == [
            ("8", "0", "a", ""),
            ("8", "8", "b", LATE),
            ("9", "", "c", LATE),
            ("8", "4", "d", ""),
            ("r", "", "all", ""),
            ("8", "0", "e", ""),
        ]
        assert await here.open_orders() == ["e"]


async def test_a_late_mass_cancel_ends_the_orders(venue):
    async with venue(recv_window_s=WINDOW_S) as here:
        await here.log_on()
        here.alice.order("a", 1, "0.1", "1.00")
        with delayed():
            cancel_all(here.alice)
        await here.until("r")
        assert await here.open_orders() == []


@pytest.mark.parametrize("is_replaced", [False, True])
async def test_a_cancel_that_stalls_on_its_way_to_the_leader_hits_only_its_order(
    venue, exchange_node, monkeypatch, is_replaced
):
    submit = FixTrader._submit

    async def stall(trader, commands, window):
        if window is not None:
            trader.waiting[0].first_sent_monotonic -= DELAY_S * SECOND
            raise DeadlineError
        if is_replaced:
            async with ExchangeClient(exchange_node.served_at, account=commands[0].account) as other:
                (ended,) = await other.cancel("a")
                await other.new_order(ended.symbol, BUY, "0.1", "1.00", cl_ord_id="a")
        return await submit(trader, commands, window)

    async def stall_cancels(trader, commands, window):
        return await (stall if commands[0].HasField("cancel") else submit)(trader, commands, window)

    monkeypatch.setattr(FixTrader, "_submit", stall_cancels)
    async with venue(recv_window_s=WINDOW_S) as here:
        await here.log_on()
        here.alice.order("a", 1, "0.1", "1.00")
        await here.until("8")
        here.alice.cancel("b", "a", 1)
        answer = await here.until("9" if is_replaced else "8")
        assert (answer.get(11), answer.get(58).partition(":")[0]) == ("b", "UNKNOWN_ORDER" if is_replaced else "")
        assert await here.open_orders() == (["a"] if is_replaced else [])


async def test_a_session_without_a_window_executes_what_is_late(venue):
    async with venue(recv_window_s=0) as here:
        await here.log_on()
        with delayed():
            here.alice.order("a", 1, "0.1", "1.00")
        assert await hear(here.alice, 1) == [("8", "0", "a", "")]


async def test_the_log_counts_a_late_request_before_the_client_hears_of_it(venue, monkeypatch):
    """Otherwise another gateway could execute it when it is sent again."""
    monkeypatch.setattr("matchengine.gateways.fix.gateway._TICK_S", 3600)
    async with venue(recv_window_s=WINDOW_S) as here:
        await here.log_on()
        with delayed():
            here.alice.order("late", 1, "0.1", "1.00")
        await here.until("8")
        assert (await here.stored()).next_in == 3


async def test_of_old_messages_that_are_sent_again_only_the_unexecuted_are_rejected(venue):
    async with venue(recv_window_s=WINDOW_S) as here:
        alice = here.alice
        with delayed():
            await here.log_on()
        alice.order("executed", 1, "0.1", "1.00")
        while not await here.open_orders():
            pass
        alice.disconnect()
        alice.order("lost", 1, "0.1", "1.00")
        # After the Logon, because an earlier message may belong to an earlier numbering.
        long_ago = format_time(time.time_ns() - (WINDOW_S + 5) * SECOND)
        alice.sent = {number: (kind, long_ago, fields) for number, (kind, _, fields) in alice.sent.items()}
        await here.gateway()
        await here.log_on()
        assert await hear(alice, 2) == [("8", "0", "executed", ""), ("8", "8", "lost", LATE)]
        with delayed():
            alice.order("executed", 1, "0.1", "1.00")
            kind, _, fields = alice.sent[alice.next_out - 1]
            alice.send(kind, (97, "Y"), *fields)
        assert (await hear(alice, 2))[1] == ("8", "I", "executed", "")
        assert await here.open_orders() == ["executed"]


async def test_a_request_that_was_called_late_within_its_window_is_sent_again(venue, monkeypatch):
    execute = GatewayClient.execute

    async def late_once(*_arguments):
        monkeypatch.setattr(GatewayClient, "execute", execute)
        raise DeadlineError

    monkeypatch.setattr(GatewayClient, "execute", late_once)
    async with venue(recv_window_s=WINDOW_S) as here:
        await here.log_on()
        here.alice.order("a", 1, "0.1", "1.00")
        assert await hear(here.alice, 1) == [("8", "0", "a", "")]
        assert GatewayClient.execute is execute
