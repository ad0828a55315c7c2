"""A resent request gets its true outcome, or is told that this is unknown.  None of an earlier numbering executes."""

# ruff: noqa: F811 - fixtures

import asyncio
import time
from contextlib import asynccontextmanager

import pytest
from tests.gateways.fix.test_fix_sessions import RESET, Hours, exchange_node, venue  # noqa: F401 - fixtures
from tests.gateways.fix.test_fix_windows import WINDOW_S, cancel_all, delayed

from fix_client import format_time
from matchengine.errors import BusyError, ForbiddenError, RefusedError
from matchengine.gateways.fix.fix_session import SECOND, FixSession
from matchengine.gateways.fix.settings import SessionSettings
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client.exchange import BUY, SELL, ExchangeReader
from matchengine.venue.client.gateway_client import GatewayClient

PRICE = "2.00"


@pytest.fixture
def market(venue, monkeypatch):
    """ACME and BETA are on offer at PRICE.  Alice confirms nothing, so the next gateway asks for all her messages."""
    monkeypatch.setattr(FixSession, "ask_whether_read", lambda *_: None)

    @asynccontextmanager
    async def start(*, logs_on=True, **settings):
        async with venue(recv_window_s=WINDOW_S, **settings) as here:
            await here.client.add_instrument("BETA", "0.05", "0.1")
            here.client.account = 2
            for symbol in ("ACME", "BETA"):
                await here.client.new_order(symbol, SELL, "9", PRICE, cl_ord_id=symbol)
            here.client.account = 1
            if logs_on:
                await here.log_on()
            yield here

    return start


async def answers(here, tags=(150, 39, 11, 379)):
    """The answers to all messages so far, without the reports of the account's feed."""
    here.alice.send("H", (11, "end"), (55, "ACME"), (54, 1))
    # A gap fill stands for it later.
    here.alice.sent[here.alice.next_out - 1] = ("0", format_time(time.time_ns()), ())
    found = []
    while (message := (await asyncio.to_thread(here.alice.expect, 1))[0]).get(11) != "end":
        if message.get(150) in ("", "8", "I"):
            found.append(" ".join(filter(None, [f"{message.type}:", *map(message.get, tags)])))
    return found


async def log_on_and_resend(here):
    resent = []
    repeat = here.alice._repeat
    here.alice._repeat = lambda first, last: resent.append(repeat(first, last))
    await here.log_on()
    while not resent:
        assert await asyncio.to_thread(here.alice.next)


async def answers_of_next_gateway(here):
    await answers(here)
    await here.gateway()
    await log_on_and_resend(here)
    return await answers(here)


async def fills(here):
    return [fill.symbol for fill in (await here.reader.executions()).reports]


# --- true outcomes -----------------------------------------------------------------------------


async def test_no_rejected_request_passes_for_a_success(market):
    async with market() as here:
        alice = here.alice
        alice.send("q", (11, "all"), (530, 1), (60, format_time(time.time_ns())))
        alice.order("open", 1, "0.1", "1.00")
        alice.order("filled", 1, "0.1", PRICE)
        with delayed():
            alice.order("late", 1, "0.1", "1.00")
            alice.order("filled", 1, "0.2", PRICE)
            alice.order("filled", 1, "0.1", PRICE, symbol="BETA")
            alice.replace("filled", "open", 1, "0.2", "1.00")
        for name in ("open", "filled"):
            with delayed():
                alice.replace("replace", name, 1, "0.2", "1.00")
            alice.cancel("cancel", name, 2)
        assert await answers_of_next_gateway(here) == [
            "j: all",
            "8: I 8 late",
            "j: filled",
            "8: I 8 filled",
            "j: filled",
            *("9: 0 replace", "9: 0 cancel", "9: 2 replace", "9: 2 cancel"),
        ]
        assert await here.open_orders() == ["open"]


@pytest.mark.parametrize("is_read_only", [False, True])
async def test_no_executed_request_is_rejected_whatever_has_happened_since(market, is_read_only):
    async with market() as here:
        alice = here.alice
        alice.order("x", 1, "0.1", "1.00")
        alice.cancel("cancel", "x", 1)
        alice.order("x", 1, "0.2", "1.00")
        alice.replace("7", "x", 1, "0.3", "1.00")
        alice.replace("y", "7", 1, "0.3", PRICE)
        alice.order("x", 1, "0.4", "1.00")
        here.settings = SessionSettings(1, is_read_only=is_read_only)
        assert await answers_of_next_gateway(here) == ["8: I 4 cancel"]
        assert await fills(here) == ["ACME"]


async def test_an_equal_order_from_long_ago_is_not_the_outcome_of_a_rejected_one(market, monkeypatch):
    read_status = ExchangeReader.instrument_status

    async def an_hour_later(*arguments):
        status = await read_status(*arguments)
        status.exchange_time += 3600 * SECOND
        return status

    async with market(logs_on=False) as here:
        await here.client.new_order("ACME", BUY, "0.1", PRICE, cl_ord_id="x")
        monkeypatch.setattr(ExchangeReader, "instrument_status", an_hour_later)
        await here.log_on()
        with delayed():
            here.alice.order("x", 1, "0.1", PRICE)
        assert await answers_of_next_gateway(here) == ["j: x"]


async def test_a_cancel_with_poss_resend_is_told_of_its_first_success(market):
    async with market() as here:
        here.alice.order("x", 1, "0.1", "1.00")
        here.alice.header.append((97, "Y"))
        for _ in range(2):
            here.alice.cancel("cancel", "x", 1)
        assert await answers(here) == ["8: I 4 cancel"]


async def test_an_order_is_found_in_its_own_market(market):
    async with market() as here:
        alice = here.alice
        alice.header.append((97, "Y"))
        for symbol in ("ACME", "BETA", "ACME"):
            alice.order("x", 1, "0.1", PRICE, symbol=symbol)
        for symbol in ("ACME", "BETA", "[N/A]"):
            alice.send("H", (11, "x"), (55, symbol), (54, 1))
        alice.cancel("cancel", "x", 1)
        assert await answers(here, (37, 55)) == ["8: 3 ACME", "8: 3 ACME", "8: 4 BETA", "8: 4 BETA", "9: 3"]
        assert await fills(here) == ["ACME", "BETA"]


@pytest.mark.parametrize("symbol", ["ACME", "BETA"])
async def test_a_rejected_namesake_does_not_let_an_order_execute_again(market, symbol):
    async with market() as here:
        alice = here.alice
        alice.order("x", 1, "0.1", PRICE)
        alice.order("x", 1, "0.1", "2.001", symbol=symbol)
        alice.header.append((97, "Y"))
        alice.order("x", 1, "0.1", PRICE)
        assert await answers(here) == ["8: 8 8 x", "8: I 2 x"]
        assert await fills(here) == ["ACME"]


# --- earlier numberings ------------------------------------------------------------------------


async def test_a_reset_with_a_number_above_1_is_refused_and_leaves_the_numbers(market):
    async with market() as here:
        here.alice.order("x", 1, "0.1", PRICE)
        await answers(here)
        await here.log_out()
        assert (await here.refusal({34: 5, 141: "Y"})).startswith("MsgSeqNum(34) 5 is not 1")
        await here.log_on()
        assert await answers(here) == []
        assert await fills(here) == ["ACME"]


@pytest.mark.parametrize("moves", [False, True])
@pytest.mark.parametrize("way", ["reset", "forgotten"])
async def test_an_old_message_store_executes_nothing_in_a_new_numbering(market, way, moves):
    async with market(schedule=Hours()) as here:
        alice = here.alice
        alice.send("0")
        cancel_all(alice)
        alice.order("x", 1, "0.1", PRICE)
        alice.order("open", 1, "0.1", "1.00")
        await answers(here)
        await here.log_out()
        store = dict(alice.sent)
        here.begin_again()
        if way == "forgotten":
            forget = pb.GatewaySessionChange(action=pb.SESSION_ACTION_FORGET, session={"name": "MATCHENGINE/ALICE"})
            await here.client.change_gateway_sessions([forget])
        await here.log_on(*([RESET] if way == "reset" else []))
        await here.log_out()
        alice.sent = store
        alice.next_out = len(store) + 1
        if moves:
            await here.gateway()
        await log_on_and_resend(here)
        statuses = ["8: I 2 x", "8: I 0 open"] if way == "forgotten" else []
        assert await answers(here) == ["j: all", *statuses]
        assert await fills(here) == ["ACME"]
        assert await here.open_orders() == ["open"]


async def test_an_order_that_has_crossed_the_end_of_its_period_is_not_executed_in_the_next(market):
    async with market(schedule=Hours()) as here:
        here.alice.order("x", 1, "0.1", PRICE)
        await answers(here)
        await here.log_out()
        await here.next_period()
        here.alice.next_in = 1
        await log_on_and_resend(here)
        assert await answers(here) == []
        assert await fills(here) == ["ACME"]


# --- missing reports and failed reads ----------------------------------------------------------


def errors_in(caplog):
    return [each for each in caplog.records if each.levelname == "ERROR"]


async def test_a_mass_cancel_without_a_report_has_an_unknown_outcome(market, monkeypatch, caplog):
    sent = []

    async def without_reports(_client, commands, _window):
        sent.extend(commands)
        return []

    async with market() as here:
        monkeypatch.setattr(GatewayClient, "execute", without_reports)
        cancel_all(here.alice)
        assert "no report of its outcome" in (await here.until("5")).get(58)
        assert len(sent) == 1
        assert errors_in(caplog)


@pytest.mark.parametrize("error", [RefusedError, ForbiddenError, BusyError])
async def test_a_failed_read_does_not_make_an_order_unknown(market, monkeypatch, error):
    async def refuse(*_, **__):
        raise error("refused")

    async with market() as here:
        here.alice.order("x", 1, "0.1", "1.00")
        await answers(here)
        for read in ("order", "last_report"):
            monkeypatch.setattr(ExchangeReader, read, refuse)
        here.alice.send("H", (37, 3), (55, "ACME"), (54, 1))
        while message := await asyncio.to_thread(here.alice.next):
            assert message.type == "5"


async def test_a_failed_read_does_not_make_a_symbol_unknown(market, monkeypatch, caplog):
    def refuse(*_, **__):
        raise RefusedError("the certificate has expired")

    async def reason_and_status(symbol):
        here.alice.send("V", (262, symbol), (263, 1), (264, 0), (267, 1), (269, 2), (146, 1), (55, symbol))
        rejection = await here.until("Y")
        here.alice.send("e", (324, symbol), (55, symbol), (263, 0))
        (status,) = await asyncio.to_thread(here.alice.expect, 1)
        return rejection.get(281), status.type

    async with market() as here:
        assert await reason_and_status("NONE") == ("0", "f")
        for read in ("depth", "follow_status"):
            monkeypatch.setattr(ExchangeReader, read, refuse)
        assert await reason_and_status("ACME") == ("", "j")
        assert len(errors_in(caplog)) == 2
