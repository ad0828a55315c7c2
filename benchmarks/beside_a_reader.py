"""A bot's orders in a venue of many markets, alone and beside a program that reads all of them.

``python -m benchmarks.beside_a_reader`` prints the figures of :func:`orders_beside_a_reader`.
"""

import asyncio
import random
import time
from collections.abc import Iterator, Sequence
from itertools import count

from benchmarks.bots import Bot, BotVenue
from benchmarks.cluster import running_cluster
from benchmarks.flow import SYMBOL
from benchmarks.loops import elapsed_ms, percentiles
from benchmarks.pages import MEDIAN, P99, Figures
from benchmarks.releases import THIS
from matchengine import fundings
from matchengine.cli.loop import run
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client.exchange import BUY, SELL, ExchangeClient

MARKETS = 1000
#: The reader's fills in one market, which are a full page of its history.
_FILLS = 1000
_CASH = "USD"
_FEE_ACCOUNT = 1000
_READERS_ACCOUNT = 2
#: The bot waits for up to this long between two orders, so that it meets each phase of the reader's work.
_MAX_PAUSE_S = 0.01
#: By row: how long the reader waits between the starts of two rounds of its requests.
_READERS = {"alone": None, "beside a reader that polls each second": 1.0, "beside a reader that never pauses": 0.0}


async def orders_beside_a_reader(seconds: float = 2.0, turns: int = 5, markets: int = MARKETS) -> dict[str, Figures]:
    """The latency of the orders by row.  The rows take ``turns`` of ``seconds``, because a machine's speed drifts."""
    async with running_cluster(voters=1) as (cluster, client):
        venue = BotVenue(cluster, client, THIS)
        await venue.open_market()
        async with venue.bots(2) as (bot, reader):
            await _open_markets(client, [f"M{number}" for number in range(1, markets)])
            await _read_all(reader)
            numbers = count(10**6)
            took_ms: dict[str, list[float]] = {row: [] for row in _READERS}
            rounds = dict.fromkeys(_READERS, 0)
            for turn in range(turns):
                for row in [*_READERS][:: -1 if turn % 2 else 1]:
                    end_s = time.monotonic() + seconds
                    trading = _trade(bot, numbers, end_s, random.Random(turn))
                    latencies, read = await asyncio.gather(trading, _read(reader, _READERS[row], end_s))
                    took_ms[row] += latencies
                    rounds[row] += read
    rows = {row: percentiles(each) for row, each in took_ms.items()}
    return {
        row: figures | {"p99 / alone": figures[P99] / rows["alone"][P99], "polls/s": rounds[row] / turns / seconds}
        for row, figures in rows.items()
    }


async def _trade(bot: Bot, numbers: Iterator[int], end_s: float, chance: random.Random) -> list[float]:
    took_ms: list[float] = []
    while not took_ms or time.monotonic() < end_s:
        await asyncio.sleep(chance.uniform(0, _MAX_PAUSE_S))
        began = time.perf_counter()
        await bot.trade(next(numbers))
        took_ms.append(elapsed_ms(began))
    return took_ms


async def _read(reader: Bot, period_s: float | None, end_s: float) -> int:
    """Returns how many rounds it has made."""
    rounds = 0
    while period_s is not None and (began_s := time.monotonic()) < end_s:
        await _read_all(reader)
        rounds += 1
        await asyncio.sleep(min(began_s + period_s, end_s) - time.monotonic())
    return rounds


async def _read_all(reader: Bot) -> None:
    for path in "ticker/24hr", "ticker/price", "ticker/bookTicker":
        await reader.get(path)
    await reader.get_signed("openOrders")
    for path in "myTrades", "allOrders":
        await reader.get_signed(path, f"symbol={SYMBOL}&limit={_FILLS}")


async def _open_markets(client: ExchangeClient, symbols: Sequence[str]) -> None:
    """The reader's account gets a trade and an open order in each market, and a long history in the bot's."""
    await asyncio.gather(*(client.add_asset(symbol, 8) for symbol in symbols))
    terms = {"quote": _CASH, "fee_account": _FEE_ACCOUNT}
    await asyncio.gather(*(client.add_instrument(symbol, "1", "1", base=symbol, **terms) for symbol in symbols))
    await client.fund(fundings.deposit(_READERS_ACCOUNT, symbol, "1000") for symbol in symbols)
    orders = [(symbol, side, price) for symbol in symbols for side, price in ((SELL, 10), (BUY, 10), (BUY, 9))]
    orders += [(SYMBOL, side, 1000) for side in (SELL, BUY)] * (_FILLS // 2)
    limit = {"ord_type": pb.ORD_TYPE_LIMIT, "time_in_force": pb.TIME_IN_FORCE_GTC, "quantity": "1"}
    commands = [
        pb.Command(
            account=_READERS_ACCOUNT,
            new_order=pb.NewOrder(cl_ord_id=number, symbol=symbol, side=side, price=str(price), **limit),
        )
        for number, (symbol, side, price) in enumerate(orders, 1000)
    ]
    if refused := [report.reason for report in await client.send(commands) if report.reason]:
        raise RuntimeError(f"{len(refused)} orders were refused, the first as {refused[0]}")


if __name__ == "__main__":
    for name, found in run(orders_beside_a_reader()).items():
        latencies = f"median {found[MEDIAN]:5.2f} ms, p99 {found[P99]:5.2f} ms"
        print(f"{found['p99 / alone']:5.2f}  {latencies}, {found['polls/s']:4.1f} polls/s  {name}")
