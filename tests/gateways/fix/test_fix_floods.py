"""A session that floods is logged out, and after its next Logon no cancel waits for the gap."""

# ruff: noqa: F811 - fixtures

import asyncio
from types import SimpleNamespace

import pytest
from tests.gateways.fix.test_fix_session import CANCEL_ALL, Line
from tests.gateways.fix.test_fix_sessions import exchange_node, venue  # noqa: F401 - fixtures
from tests.gateways.fix.test_fix_windows import LATE, WINDOW_S, cancel_all, delayed, hear

from matchengine.gateways.fix import floods, resend_parts, trader
from matchengine.gateways.fix.fix_session import SECOND
from matchengine.gateways.fix.floods import FloodWatch

PART = 4


@pytest.fixture(autouse=True)
def small_parts(monkeypatch):
    monkeypatch.setattr(resend_parts, "_PART", PART)


# --- the Logout --------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("seconds", "is_flooded"),
    [
        ("late late late late", False),
        ("late late late late late", True),
        ("late late late timely late late late", False),
        ("late late late idle late late late", False),
        ("late stalled stalled stalled stalled stalled late", False),
        ("late late late stalled late late", True),
        ("resent resent resent resent resent resent", False),
    ],
)
def test_only_a_backlog_that_stays_late_is_a_flood(seconds, is_flooded):
    watch = FloodWatch(0)
    for second, kind in enumerate(seconds.split(), 1):
        if kind in ("late", "timely", "resent"):
            oldest = SimpleNamespace(first_sent_monotonic=-1 if kind == "resent" else 1)
            watch.note_round(oldest, second * SECOND, is_backlog_late=kind != "timely")
        watch.tick(second * SECOND, has_backlog=kind != "idle")
    assert watch.is_flooded == is_flooded


@pytest.mark.parametrize(
    ("ages_s", "is_flooded"),
    [
        pytest.param([20, 19, 18, 17, 16, 15, 14], False, id="catching up"),
        pytest.param([20, 21, 19, 20, 18, 19, 17], False, id="catching up unevenly"),
        pytest.param([20, 19, None, None, None, 21, 20, 19, 19], False, id="catching up through a failover"),
        pytest.param([20, 20, 21, 20, 21], True, id="standing still"),
        pytest.param([20, 19, 20, 21, 22, 23], True, id="falling behind again"),
    ],
)
def test_a_client_that_is_catching_up_does_not_flood(ages_s, is_flooded):
    watch = FloodWatch(0)
    watch.tick(100 * SECOND, has_backlog=False)
    verdicts = []
    for second, age_s in enumerate(ages_s, 101):
        if age_s is not None:
            oldest = SimpleNamespace(first_sent_monotonic=(second - age_s) * SECOND)
            watch.note_round(oldest, second * SECOND, is_backlog_late=True)
        watch.tick(second * SECOND, has_backlog=True)
        verdicts.append(watch.is_flooded)
    assert any(verdicts) == is_flooded


async def test_a_session_that_floods_is_told_why_and_can_log_on_without_answering(venue, monkeypatch):
    monkeypatch.setattr(floods, "_MAX_LATE_NS", 1)
    monkeypatch.setattr(trader, "_MAX_TOGETHER", 2)
    async with venue(recv_window_s=0.001) as here:
        alice = here.alice
        await here.log_on()
        for number in range(200):
            alice.order(f"flood{number}", 1, "0.1", "1.00")
        logout = await here.until("5")
        assert logout.get(58) == floods.flood_reason(0.001)
        monkeypatch.setattr(floods, "_MAX_LATE_NS", 3600 * SECOND)
        old_connection = alice._socket.dup()
        with old_connection:
            await here.log_on()
        cancel_all(alice)
        assert (await here.until("r")).get(11) == "all"


# --- the gap -----------------------------------------------------------------------------------


def behind_gap(logon_number):
    line = Line(logs_on=False)
    assert line.say("A", logon_number, (98, 0), (108, 30), shown=[7, 16]) == ["A 1", f"2 2 1 {PART}"]
    return line


def next_request(line):
    line.session.ask_for_next_part(line.now)
    return [answer.split(" ", 2)[2] for answer in line.answers([7, 16])]


def resend(line, first, last):
    for number in range(first, last + 1):
        line.repeat("q", number, *CANCEL_ALL)


def test_a_long_gap_is_requested_in_parts():
    line = behind_gap(11)
    resend(line, 1, 3)
    assert next_request(line) == []
    resend(line, 4, 4)
    assert next_request(line) == ["5 8"]
    resend(line, 5, 8)
    assert next_request(line) == ["9 0"]
    resend(line, 9, 10)
    assert (next_request(line), line.session.next_in) == ([], 12)


def test_an_engine_that_ignores_the_end_of_a_part_is_not_asked_again():
    line = behind_gap(20)
    resend(line, 1, PART + 1)
    assert next_request(line) == []


def test_parts_grow_while_they_are_only_gap_fills():
    line = behind_gap(100)
    line.repeat("4", 1, (123, "Y"), (36, 5))
    assert next_request(line) == ["5 12"]
    resend(line, 5, 12)
    assert next_request(line) == ["13 16"]


def test_only_a_new_and_correct_message_overtakes_and_only_once():
    line = behind_gap(20)
    line.repeat("q", 19, *CANCEL_ALL)
    line.say("q", 21, (11, "incomplete"))
    line.say("q", 22, *CANCEL_ALL)
    assert [each.number for each in line.session.overtaking(lambda _: True, line.now)] == [22]
    assert line.session.overtaking(lambda _: True, line.now) == []


async def leave_gap(here, *, in_time=()):
    """Alice has the open order "a", and logs on with a gap of late orders, and then of those ``in_time``."""
    alice = here.alice
    with delayed():  # or the late orders would be older than the session
        await here.log_on()
    alice.order("a", 1, "0.1", "1.00")
    await here.until("8")
    await asyncio.to_thread(alice.hang_up)
    with delayed():
        for number in range(3 * PART):
            alice.order(f"late{number}", 1, "0.1", "1.00")
    for name in in_time:
        alice.order(name, 1, "0.1", "1.00")
    await here.log_on()


REJECTED = [("8", "8", f"late{number}", LATE) for number in range(3 * PART)]


async def test_a_cancel_overtakes_a_long_gap_and_is_not_counted_before_its_turn(venue):
    async with venue(recv_window_s=WINDOW_S) as here:
        await leave_gap(here)
        here.alice.cancel("b", "a", 1)
        while await here.open_orders():
            pass
        first_missing = next(number for number, sent in here.alice.sent.items() if (11, "late0") in sent[2])
        assert (await here.stored()).next_in <= first_missing
        answers = await hear(here.alice, len(REJECTED) + 2)
        assert answers == [("8", "4", "b", ""), *REJECTED, ("8", "I", "b", "")]


async def test_a_cancel_waits_for_its_order_in_the_gap(venue):
    async with venue(recv_window_s=WINDOW_S) as here:
        await leave_gap(here, in_time=["c"])
        here.alice.cancel("d", "c", 1)
        assert await hear(here.alice, len(REJECTED) + 2) == [*REJECTED, ("8", "0", "c", ""), ("8", "4", "d", "")]


async def test_a_mass_cancel_that_overtakes_also_ends_the_orders_in_the_gap(venue):
    async with venue(recv_window_s=WINDOW_S) as here:
        await leave_gap(here, in_time=["c"])
        cancel_all(here.alice)
        while await here.open_orders():
            pass
        answers = await hear(here.alice, len(REJECTED) + 5)
        report = ("r", "", "all", "")
        assert answers == [("8", "4", "a", ""), report, *REJECTED, ("8", "0", "c", ""), ("8", "4", "c", ""), report]
        assert await here.open_orders() == []
