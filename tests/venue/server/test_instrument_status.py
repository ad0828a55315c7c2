"""Clients that wait for the same change of an instrument."""

import asyncio
import gc

from exchange_tools import rules_batch
from feed_market import Market

from matchengine.errors import NotLeaderError
from matchengine.exchange.instruments import Instrument
from matchengine.exchange.types import Phase, Rule
from matchengine.replication.admission.caller import CLIENT
from matchengine.venue.server import instrument_status
from matchengine.venue.server.instrument_status import InstrumentStatuses


async def test_what_clients_wait_for_together_counts_against_none_of_them(monkeypatch):
    """Otherwise one that has reached its limit would end the streams of all others."""
    read_for = []

    async def read(_self, _instrument):
        read_for.append(CLIENT.get())

    monkeypatch.setattr(InstrumentStatuses, "_next", read)

    async def wait(statuses, client):
        CLIENT.set(client)
        await statuses.change(Instrument(1, "ACME", 2, 0, 1, 1), ())

    statuses = InstrumentStatuses(None)
    await asyncio.gather(wait(statuses, "tom"), wait(statuses, "eve"))
    assert read_for == [""]


async def test_a_change_is_told_at_the_next_look_although_others_have_heard_of_it(make_node, monkeypatch):
    monkeypatch.setattr(instrument_status, "_LOOK_S", 0.001)
    exchange = Market([make_node()])
    statuses = InstrumentStatuses(exchange.nodes[0])
    instrument = exchange.engine.find_instrument("ACME")
    _, heard = await statuses.now(instrument)
    exchange.put(rules_batch((Rule.PHASE, int(Phase.PRE_OPEN))))
    _, heard_by_others = await statuses.now(instrument)
    looks, mark = [], statuses._mark
    monkeypatch.setattr(statuses, "_mark", lambda number: (looks.append(number), mark(number))[1])
    waiting = [asyncio.create_task(statuses.change(instrument, each)) for each in (heard_by_others, heard)]
    for status, new in await asyncio.gather(*waiting):
        assert (status.rules.phase, new) == (Phase.PRE_OPEN, heard_by_others)
    assert len(looks) == 2, "one look, and one for the status"
    assert not statuses._heard


async def test_a_change_that_nobody_waits_for_any_more_leaves_no_fault_in_the_log(monkeypatch, caplog):
    """As when a client leaves, and the node loses its leader soon afterwards."""

    async def fail(_self, _instrument):
        await asyncio.sleep(0)
        raise NotLeaderError

    monkeypatch.setattr(InstrumentStatuses, "_next", fail)
    waiting = asyncio.create_task(InstrumentStatuses(None).change(Instrument(1, "ACME", 2, 0, 1, 1), ()))
    await asyncio.sleep(0)
    waiting.cancel()
    await asyncio.wait([waiting])
    for _ in range(3):
        await asyncio.sleep(0)
    gc.collect()
    assert caplog.messages == []
