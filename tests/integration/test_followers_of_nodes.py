"""Clients that follow an exchange on real nodes, while the leader and the nodes that serve them are killed and hung."""

import asyncio
from contextlib import aclosing

import pytest

from matchengine.cluster.local import LocalCluster
from matchengine.venue.client import feeds
from matchengine.venue.client.exchange import BUY, SELL, ExchangeClient, ExchangeReader

pytestmark = pytest.mark.integration

FILLS = 60


async def take_all(cluster):
    """Buy one lot at a time; the leader is killed, a node hangs."""
    async with ExchangeClient(cluster.addresses, account=2, name="taker") as taker:
        for number in range(1, FILLS + 1):
            if number == 20:
                leader = cluster.node_at(taker.session.leader)
                leader.kill()
            if number == 40:
                leader.start()
                await cluster.caught_up(leader)
                cluster.node_at(taker.session.leader).freeze()
            await taker.new_order("ACME", BUY, "1", "1.00", cl_ord_id=number)


async def fills_of_the_maker(reader):
    """What the maker is told, up to the last fill."""
    found = []
    async with aclosing(reader.reports(after=0)) as reports:
        async for report in reports:
            found.append((report.exec_type, report.cl_ord_id, report.cum_qty))
            if report.cum_qty == str(FILLS):
                break
    return found


async def trades_of(reader):
    found = []
    async with aclosing(reader.trades("ACME", after=0)) as trades:
        async for trade in trades:
            found.append(trade.trade_id)
            if trade.trade_id == FILLS:
                break
    return found


async def last_book(reader):
    """The quantities that were on offer, as seen by a live book."""
    seen = []
    async for book in reader.follow("ACME"):
        seen.append(int(book.asks[0].quantity))
        if seen[-1] == 1000 - FILLS:
            break
    return seen


async def scene(cluster):
    async with ExchangeClient(cluster.addresses, account=1, name="maker") as maker:
        assert (await maker.add_instrument("ACME", "0.01", "1")).instrument == 1
        await maker.new_order("ACME", SELL, "1000", "1.00", cl_ord_id=7)
    readers = [ExchangeReader(cluster.addresses, account=1) for _ in range(3)]
    try:
        async with asyncio.timeout(90):
            _, fills, trades, offers = await asyncio.gather(
                take_all(cluster), fills_of_the_maker(readers[0]), trades_of(readers[1]), last_book(readers[2])
            )
    finally:
        for reader in readers:
            await reader.close()
    assert fills == [("0", 7, "0"), *(("F", 7, str(cum)) for cum in range(1, FILLS + 1))]
    assert trades == list(range(1, FILLS + 1))
    assert offers == sorted(offers, reverse=True)


def test_every_fill_is_told_once_whatever_happens_to_the_nodes(tmp_path, monkeypatch):
    monkeypatch.setattr(feeds, "SILENCE_S", 6)

    async def scenario():
        cluster = LocalCluster(3, tmp_path)
        try:
            await cluster.start()
            await scene(cluster)
        finally:
            await cluster.stop()

    asyncio.run(scenario())
