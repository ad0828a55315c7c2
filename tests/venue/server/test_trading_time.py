"""Calendars and the repair of time, through the clients."""

import time
from contextlib import asynccontextmanager
from datetime import date
from functools import partial

import pytest

import memory_backend
from matchengine.errors import RefusedError
from matchengine.export.following import ExportPosition, index_behind
from matchengine.replication.raft.types import Entry
from matchengine.service import exchange_services
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client.exchange import BUY, SELL, ExchangeClient, ExchangeReader
from matchengine.venue.server import node_exchange

HOUR = 3600 * 10**9
NEVER_OPEN = {"phases": ["00:00 pre-open", "24:00 day-end"]}


@pytest.fixture
def venue(serving, make_node, monkeypatch):
    """``async with venue() as (client, reader, node)``; entries have the present time, plus ``node.ahead``."""
    node = make_node()
    node.ahead = 0

    def entry(index, term, data, appended_at):
        return Entry(index, term, data=data, appended_at=time.time_ns() + node.ahead)

    monkeypatch.setattr(memory_backend, "Entry", entry)
    monkeypatch.setattr(node_exchange, "_INTERVAL_S", 0.005)

    @asynccontextmanager
    async def start():
        async with serving(node, exchange_services):
            here = [node.served_at]
            # A jump of the clock would end the window of the next order.
            async with ExchangeClient(here, recv_window_s=None) as client, ExchangeReader(here) as reader:
                await client.add_instrument("ACME", "0.01", "1")
                yield client, reader, node

    return start


async def test_a_calendar_is_set_assigned_read_and_removed(venue):
    async with venue() as (client, reader, _):
        await client.set_calendar("X", time_zone="Asia/Tokyo", holidays=[date(2001, 1, 1)], **NEVER_OPEN)
        await client.assign_calendar("X", ["ACME"])
        (found,), status = (await reader.calendars("X")).calendars, await reader.instrument_status("ACME")
        assert (found.symbols, found.phase, found.definition.holidays) == (["ACME"], "pre-open", ["2001-01-01"])
        assert (status.rules.phase, status.phase_ends) == (pb.PHASE_PRE_OPEN, found.instants[0].time)
        assert found.instants[0].time % (24 * HOUR) == 15 * HOUR
        for call, words in (
            (partial(client.remove_calendar, "X"), "calendar 'X': instruments follow it"),
            (partial(client.assign_calendar, "Y", ["ACME"]), "calendar 'Y': there is no such calendar"),
            (partial(client.assign_calendar, "X", ["NONE"]), "NONE"),
            (partial(client.set_calendar, "a b", **NEVER_OPEN), "name: 'a b' is not 1 to 32"),
            (partial(client.set_calendar, "X", time_zone="Mars", **NEVER_OPEN), "time_zone: 'Mars' is not"),
            (partial(client.set_calendar, "X", time_zone="", **NEVER_OPEN), "time_zone: '' is not"),
            (partial(client.set_rules, "ACME", closed_at=HOUR), "closed_at: ACME follows a calendar"),
            (partial(reader.calendars, "Y"), "there is no calendar 'Y'"),
        ):
            with pytest.raises(RefusedError, match=words):
                await call()
        await client.assign_calendar("", ["ACME"])
        await client.remove_calendar("X")
        assert not (await reader.calendars()).calendars


async def test_a_calendar_keeps_its_special_days(venue):
    phases = [*NEVER_OPEN["phases"], "fri 2027-11-24: 00:00 pre-open, 13:00 day-end"]
    async with venue() as (client, reader, _):
        await client.set_calendar("X", phases=phases)
        assert (await reader.calendars("X")).calendars[0].definition.phases == phases


async def test_an_instrument_that_cannot_open_without_a_trade_is_listed(venue):
    async with venue() as (client, reader, _):
        await client.set_rules("ACME", phase=pb.PHASE_OPENING_AUCTION)
        await client.new_order("ACME", BUY, "1", "1", cl_ord_id=1)
        await client.new_order("ACME", SELL, "1", "1", cl_ord_id=2)
        await client.set_calendar("X", phases=["17:00 day-end"])
        await client.assign_calendar("X", ["ACME"])
        assert (await reader.calendars("X")).calendars[0].other_phases == {"ACME": "opening-auction"}
        await client.set_rules("ACME", phase=pb.PHASE_CONTINUOUS)
        assert not (await reader.calendars("X")).calendars[0].other_phases


async def test_the_largest_calendar_fits_an_entry(venue):
    phases = [*(f"10:{minute:02}:01 opening-auction" for minute in range(31)), "16:00 day-end"]
    dates = [date.fromordinal(700_000 + number) for number in range(2000)]
    async with venue() as (client, reader, _):
        await client.set_calendar(
            "X", phases=phases, holidays=dates[:1000], half_days=dates[1000:], half_day_phases=phases
        )
        assert len((await reader.calendars("X")).calendars[0].instants) >= 34 * 32


async def test_time_that_is_ahead_is_shown_and_repaired_and_the_leader_plans_again(venue):
    async with venue() as (client, reader, node):
        await client.set_calendar("X", **NEVER_OPEN)
        assert ((await reader.exchange_time()).ahead, await client.repair_time()) == (0, 0)
        node.ahead = 9000 * HOUR
        await client.new_order("ACME", BUY, "1", "1", cl_ord_id=1)
        node.ahead = 0
        assert round((await reader.exchange_time()).ahead / HOUR) == round(await client.repair_time() / HOUR) == 9000
        assert (await reader.exchange_time()).ahead == 0
        (report,) = await client.new_order("ACME", BUY, "1", "1", cl_ord_id=2, expire_time=time.time_ns() + HOUR)
        assert not report.reason
        instants = []
        while not instants:
            instants = (await reader.calendars("X")).calendars[0].instants
        assert instants[0].time <= time.time_ns() + 24 * HOUR


async def test_an_export_does_not_go_back_to_reports_with_a_wrong_time(venue):
    async with venue() as (client, reader, node):
        node.ahead = HOUR
        await client.new_order("ACME", BUY, "1", "1", cl_ord_id=1)
        node.ahead = 0
        await client.repair_time()
        await client.new_order("ACME", BUY, "1", "1", cl_ord_id=2)
        await client.new_order("ACME", BUY, "1", "1", cl_ord_id=3)
        _, exported, following = (await reader.past_reports()).reports
        position = ExportPosition("lost", exported.index, exported.exchange_time)
        assert exported.index <= await index_behind(reader, position) < following.index
