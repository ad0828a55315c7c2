"""The ids of a bot's orders do not depend on what the node happens to be doing when the market moves."""

import asyncio

from tests.backtest.played_by_hand import backtest, walk, write_candles

from matchengine.venue.server.node_exchange import engine_of


async def orders_after_steps(hand, background_work):
    node = hand.venue._venue.node
    for minutes in (2, 4, 6):
        working = asyncio.create_task(background_work(node))
        await asyncio.sleep(0)
        await hand.venue.step(hand.market.start_ms + minutes * 60_000)
        await working
    _, orders, _ = engine_of(node).totals()
    return orders


def test_a_busy_node_gets_as_many_orders_from_the_market_as_an_idle_one(tmp_path):
    candles = write_candles(tmp_path / "BTCUSDT-1m.csv", walk(20, volume=1))

    def orders_beside(background_work):
        with backtest(candles) as hand:
            return hand.venue.run(orders_after_steps(hand, background_work))

    when_idle = orders_beside(lambda _: asyncio.sleep(0))
    assert orders_beside(lambda node: node.barrier()) == when_idle
