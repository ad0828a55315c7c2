"""A busy client gives way to quiet ones, and to no others."""

from __future__ import annotations

import asyncio
from types import SimpleNamespace

import pytest

from matchengine.replication.admission import fair_turns, loop_use
from matchengine.replication.admission.fair_turns import FairTurns

PIECE_S = 0.001


@pytest.fixture
def clock(monkeypatch):
    """Time that passes only in pieces of work and in rests."""
    clock = SimpleNamespace(now=100.0, worked=0.0, rested=0.0)

    def work(seconds):
        clock.now += seconds
        clock.worked += seconds

    def sleep(seconds):
        clock.now += seconds
        clock.rested += seconds

    clock.work = work
    time = SimpleNamespace(monotonic=lambda: clock.now, thread_time=lambda: clock.worked, sleep=sleep)
    monkeypatch.setattr(fair_turns, "time", time)
    monkeypatch.setattr(loop_use, "time", time)
    return clock


def keep_busy(turns, clock, *clients):
    """The clients share the loop for half a second; returns how many of their pieces would have had to wait."""
    waits = 0
    for client in clients * (500 // len(clients)):
        waits += not turns.ask(client)
        clock.work(PIECE_S)
    return waits


def begin(turns, clock, client, count):
    """Ask for many pieces at once; returns their tasks, and the list of those that have begun."""
    begun = []

    async def piece(number):
        if not turns.ask(client):
            await turns.wait_in_line(client)
        begun.append(number)
        clock.work(PIECE_S)

    return [asyncio.create_task(piece(number)) for number in range(count)], begun


async def pass_turns(count):
    for _ in range(count):
        await asyncio.sleep(0)


@pytest.mark.parametrize("clients", ["a", "ab", "aab", "abcd", "abcdefgh"])
def test_clients_that_are_alone_or_about_as_busy_never_wait(clock, clients):
    async def run():
        return keep_busy(FairTurns(0.5), clock, *clients)

    assert asyncio.run(run()) == 0


@pytest.mark.parametrize(("clients", "is_busy"), [("abcdefgh", False), ("aaaaaaaa", True), ("qaaaaaaa", True)])
def test_a_round_of_replication_for_many_clients_does_not_count_for_the_last_one(clock, clients, is_busy):
    async def run():
        turns = FairTurns(0.5)
        for _ in range(100):
            for client in clients:
                turns.ask(client)
                clock.work(PIECE_S / 50)
            turns.replicate()
            clock.work(2 * PIECE_S)
        return turns.has_busy_client

    assert asyncio.run(run()) is is_busy


def test_a_busy_client_waits_for_the_answer_to_a_quiet_one_and_then_goes_on_in_rounds(clock):
    async def run():
        turns = FairTurns(0.5)
        keep_busy(turns, clock, "busy")
        assert turns.has_busy_client
        assert turns.ask("quiet")
        tasks, begun = begin(turns, clock, "busy", 20)
        await pass_turns(20)
        assert not begun
        assert clock.rested, "the thread that writes the log needs the interpreter lock"
        assert turns.is_giving_way
        turns.answer("quiet")
        assert not turns.is_giving_way
        tasks[5].cancel()
        await pass_turns(10)
        assert 1 <= len(begun) <= 4
        await asyncio.wait(tasks)
        assert begun == [number for number in range(20) if number != 5]

    asyncio.run(run())


def test_the_line_ends_when_the_quiet_client_has_left(clock):
    """A client with many streams would always have some piece in line."""

    async def run():
        turns = FairTurns(0.5)
        keep_busy(turns, clock, "busy")
        turns.ask("quiet")
        _tasks = begin(turns, clock, "busy", 20)
        await asyncio.sleep(0)
        assert keep_busy(turns, clock, "busy") == pytest.approx(fair_turns._PRESENT_S / PIECE_S, abs=2)

    asyncio.run(run())


@pytest.mark.parametrize(
    ("gaps", "in_line"),
    [
        ((200, 200, 200, 200), [100, 20, 20, 20]),
        ((50, 50, 200, 50, 50), [50, 50, 100, 50, 50]),  # one stall changes nothing
        ((200, 200, 50, 50), [100, 20, 20, 50]),
    ],
)
def test_the_line_is_short_while_quiet_clients_come_too_rarely_to_gain_from_it(clock, gaps, in_line):
    """The times between the orders of the quiet client, and those in line after each, are in pieces."""

    def waits_after_an_order(turns, gap):
        assert turns.ask("quiet")
        waits = 0
        for _ in range(gap):
            waits += not turns.ask("busy")
            clock.work(PIECE_S)
        return waits

    async def run():
        turns = FairTurns(0.5)
        keep_busy(turns, clock, "busy")
        return [waits_after_an_order(turns, gap) for gap in gaps]

    assert asyncio.run(run()) == pytest.approx(in_line, abs=2)


def test_a_quiet_client_without_an_answer_holds_the_others_only_for_a_moment(clock):
    async def run():
        turns = FairTurns(0.5)
        keep_busy(turns, clock, "busy")
        turns.ask("quiet")
        await turns.wait_in_line("busy")
        assert clock.rested == pytest.approx(fair_turns._WAY_S, rel=0.05)
        clock.now += fair_turns._PRESENT_S
        assert keep_busy(turns, clock, "busy") == 0

    asyncio.run(run())


@pytest.mark.parametrize("share", [0, 0.25, 0.5])
def test_a_busy_client_keeps_its_part_of_the_time_among_any_number_of_quiet_ones(clock, share):
    async def run():
        turns = FairTurns(share)
        keep_busy(turns, clock, "busy")
        began, (_tasks, begun) = clock.now, begin(turns, clock, "busy", 400)
        while len(begun) < 400:
            turns.ask(f"quiet at {clock.now}")
            turns.count("busy")
            await asyncio.sleep(0)
        return clock.rested / (clock.now - began)

    assert asyncio.run(run()) == pytest.approx(share, abs=0.06)


@pytest.mark.parametrize(("count", "at_once"), [(8, 8), (100, 0)])
def test_many_followers_are_woken_a_few_at_a_time(clock, count, at_once):
    async def run():
        followers = [asyncio.get_running_loop().create_future() for _ in range(count)]
        FairTurns(0.5).give("a feed", followers)
        woken = [sum(follower.done() for follower in followers)]
        while woken[-1] < count:
            await asyncio.sleep(0)
            woken.append(sum(follower.done() for follower in followers))
        assert woken[0] == at_once
        assert len(woken) > count - at_once, "the loop has a turn for each event of gRPC"

    asyncio.run(run())


def test_clients_that_do_nothing_are_forgotten(clock):
    """Also if they are few: a feed that has ended would keep its records."""
    use = loop_use.LoopUse()
    for client, now in (("tom", 0), ("eve", 1), ("ada", 3), ("bob", 3)):
        use.begin(client, now)
    assert set(use._parts) == {"eve", "ada"}
