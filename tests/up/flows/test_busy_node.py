"""Order ids and update ids do not depend on what the node happens to be doing when a flow's turn comes."""

import asyncio

import pytest
from tests.up.flows.test_candle_flow import MINUTE, START, Market
from tests.up.flows.test_quiet_runs import small

from matchengine.replication.sessions import close_envelope
from matchengine.up.flows import node_access
from matchengine.up.flows.node_access import NodeAccess
from matchengine.venue.server.node_exchange import engine_of


async def orders_of_flow(directory, tasks=()):
    """``tasks`` use the node, so it stops only when they have ended."""
    directory.mkdir()
    async with Market(directory, small(10)).open('past = "3m"') as venue:
        for minutes in (2, 4):
            await venue.advance_to(START + minutes * MINUTE)
        await asyncio.gather(*tasks)
        _, orders, _ = engine_of(venue.node).totals()
        return orders


async def append_entries(access):
    for _ in range(3):
        await access._node.barrier()


async def copy_state(access):
    await access._node.group.examine_copy(lambda: lambda: None)


async def end_session(access):
    await access._node.propose_envelope(close_envelope(access._session_id))


@pytest.mark.parametrize("upkeep", [append_entries, copy_state, end_session])
async def test_a_busy_node_gets_as_many_orders_as_an_idle_one(tmp_path, monkeypatch, upkeep):
    when_idle = await orders_of_flow(tmp_path / "idle")
    prepare = NodeAccess.prepare_private_view
    tasks = []

    async def prepare_during_upkeep(access):
        tasks.append(asyncio.create_task(upkeep(access)))
        await asyncio.sleep(0)
        await prepare(access)

    monkeypatch.setattr(NodeAccess, "prepare_private_view", prepare_during_upkeep)
    assert await orders_of_flow(tmp_path / "busy", tasks) == when_idle
    assert tasks


async def test_a_node_that_is_never_idle_does_not_hold_the_clock(tmp_path, monkeypatch):
    monkeypatch.setattr(node_access, "is_idle", lambda _: False)
    market = Market(tmp_path, small(4))
    async with market.open() as venue:
        await venue.advance_to(START + 3 * MINUTE - 1)
        assert await market.candles() == dict(enumerate(market.rows[:3]))
