"""Binary order entry through real nodes: every order once, whatever happens to the leader."""

import asyncio

import pytest

from matchengine import sync
from matchengine.cluster.local import LocalCluster
from matchengine.exchange.layout import ANSWER_HEADER, BATCH_HEADER, COMMAND, KIND_ORDERS, REPORT, VERSION
from matchengine.exchange.types import CommandType, OrdType, Side, TimeInForce
from matchengine.venue.client.exchange import BUY, ExchangeClient, ExchangeReader

pytestmark = pytest.mark.integration


def batch(first, count):
    terms = OrdType.LIMIT | TimeInForce.GTC << 4
    orders = (
        COMMAND.pack(CommandType.NEW, Side.BUY, terms, 0, 1, 1, 0, number, 0, 100, 1)
        for number in range(first, first + count)
    )
    return BATCH_HEADER.pack(VERSION, KIND_ORDERS, 0, count) + b"".join(orders)


def order_ids(response):
    return [report[7] for report in REPORT.iter_unpack(response.packed[ANSWER_HEADER.size :])]


async def trade(cluster):
    async with (
        ExchangeClient(cluster.addresses, order_entry=True) as client,
        ExchangeReader(cluster.addresses) as reader,
    ):
        assert (await client.add_instrument("ACME", "0.01", "1")).instrument == 1
        first = await client.apply(batch(1, 10))
        assert order_ids(first) == list(range(1, 11))
        assert first.exchange_time > 0
        with pytest.raises(TypeError, match="takes packed batches only"):
            await client.new_order("ACME", BUY, "1", "1.00", cl_ord_id=900)

        waiting = [await client.submit(batch(11 + 10 * n, 10)) for n in range(30)]
        killed = cluster.node_at(client.session.leader)
        killed.kill()
        answers = await asyncio.gather(*waiting)
        assert [number for answer in answers for number in order_ids(answer)] == list(range(11, 311))
        depth = await reader.depth("ACME")
        assert [(level.price, level.quantity, level.orders) for level in depth.bids] == [("1.00", "310", 310)]
        assert await asyncio.to_thread(buy_without_async, cluster.addresses) == [311, 312]


def buy_without_async(addresses):
    with sync.ExchangeClient(addresses, order_entry=True) as client:
        return order_ids(client.apply(batch(901, 2)))


async def trade_on_past_a_hung_leader(cluster):
    async with ExchangeClient(cluster.addresses, order_entry=True) as client:
        hung = cluster.node_at(client.session.leader)
        hung.freeze()
        assert order_ids(await client.apply(batch(311, 10))) == list(range(313, 323))
        assert cluster.node_at(client.session.leader) is not hung


@pytest.mark.long(every=2)
@pytest.mark.parametrize("engine", ["matchengine", "mixed"])
def test_every_order_once_whatever_happens_to_the_leader(tmp_path, engine, request):
    """In a mixed cluster a node on HashiCorp Raft takes over."""
    if engine == "mixed":
        request.getfixturevalue("go_programs")

    async def scenario():
        cluster = LocalCluster(3, tmp_path, engine, order_entry=True)
        try:
            await cluster.start()
            killed = cluster.nodes[0]
            await trade(cluster)
            killed.start()
            await cluster.caught_up(killed)
            if engine == "matchengine":
                await trade_on_past_a_hung_leader(cluster)
        finally:
            await cluster.stop()

    asyncio.run(scenario())
