"""What reads cost in a venue of many markets, and what a program that repeats them does to a bot's orders."""

import asyncio
import random
import statistics
import time
from collections.abc import Awaitable, Callable, Iterator, Sequence
from functools import partial
from itertools import count

from benchmarks.bots import Bot, BotVenue
from benchmarks.cluster import Plan, Rows, running_cluster
from benchmarks.flow import SYMBOL
from benchmarks.loops import elapsed_ms, percentiles
from benchmarks.pages import P99, Figures
from benchmarks.releases import THIS
from matchengine import fundings
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client.exchange import BUY, SELL, ExchangeClient, ExchangeReader

#: The reader's fills in one market, which are a full page of its history.
_FILLS = 1000
_CASH = "USD"
_FEE_ACCOUNT = 1000
_READERS_ACCOUNT = 2
#: The bot waits for up to this long between two orders, so that it meets each phase of the reader's work.
_MAX_PAUSE_S = 0.01
#: The rows take this many turns, because the speed of a machine drifts.
_TURNS = 4
_REPEATS = 10
#: So many markets trade between two reads.
_CHANGED_MARKETS = 10
#: By row: how long the reader waits between the starts of two rounds of its requests.
_READERS = {"alone": None, "beside a reader that polls each second": 1.0, "beside a reader that never pauses": 0.0}

#: The symbol, the side and the price.
type _Order = tuple[str, pb.Side, int]


async def wide_reads(plan: Plan) -> Rows:
    """The time of each read, and then the latency of a bot's orders."""
    symbols = [f"M{number}" for number in range(1, plan.traded_markets)]
    async with running_cluster(voters=1) as (cluster, client):
        venue = BotVenue(cluster, client, THIS)
        await venue.open_market()
        async with venue.bots(2) as (bot, reader), ExchangeReader(cluster.addresses) as direct:
            await _open_markets(client, symbols)
            numbers = count(10**6)
            rows: dict[str, Figures] = {}
            for row, read in _reads(reader, direct.for_account(_READERS_ACCOUNT), symbols[0]).items():
                took_ms = []
                for _ in range(_REPEATS):
                    await _send(client, _trades(symbols[:_CHANGED_MARKETS]), numbers)
                    began = time.perf_counter()
                    await read()
                    took_ms.append(elapsed_ms(began))
                rows[row] = {"first, ms": took_ms[0], "later, ms": statistics.median(took_ms[1:])}
            rows |= await _orders_beside_a_reader(plan, bot, reader, numbers)
    for row, figures in rows.items():
        yield row, figures


def _reads(reader: Bot, direct: ExchangeReader, symbol: str) -> dict[str, Callable[[], Awaitable[object]]]:
    async def holders() -> None:
        async for _ in direct.all_balances(symbol):
            pass

    of_all_markets = "ticker/price", "ticker/bookTicker", "ticker/24hr", "exchangeInfo"
    return {
        "`account`, for comparison": partial(reader.get_signed, "account"),
        **{f"`{path}`": partial(reader.get, path) for path in of_all_markets},
        "`openOrders` of one market": partial(reader.get_signed, "openOrders", f"symbol={symbol}"),
        "an asset's holders": holders,
        "a statement": direct.statement,
    }


async def _orders_beside_a_reader(plan: Plan, bot: Bot, reader: Bot, numbers: Iterator[int]) -> dict[str, Figures]:
    took_ms: dict[str, list[float]] = {row: [] for row in _READERS}
    for turn in range(_TURNS):
        for row in [*_READERS][:: -1 if turn % 2 else 1]:
            end_s = time.monotonic() + plan.seconds
            trading = _trade(bot, numbers, end_s, random.Random(turn))
            latencies, _ = await asyncio.gather(trading, _read(reader, _READERS[row], end_s))
            took_ms[row] += latencies
    p99s = {row: percentiles(each)[P99] for row, each in took_ms.items()}
    return {f"an order, {row}": {P99: p99, "p99 / alone": p99 / p99s["alone"]} for row, p99 in p99s.items()}


async def _trade(bot: Bot, numbers: Iterator[int], end_s: float, chance: random.Random) -> list[float]:
    took_ms: list[float] = []
    while not took_ms or time.monotonic() < end_s:
        await asyncio.sleep(chance.uniform(0, _MAX_PAUSE_S))
        began = time.perf_counter()
        await bot.trade(next(numbers))
        took_ms.append(elapsed_ms(began))
    return took_ms


async def _read(reader: Bot, period_s: float | None, end_s: float) -> None:
    while period_s is not None and (began_s := time.monotonic()) < end_s:
        await _read_all(reader)
        await asyncio.sleep(min(began_s + period_s, end_s) - time.monotonic())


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
    bids = [(symbol, BUY, 9) for symbol in symbols]
    history = [(SYMBOL, side, 1000) for side in (SELL, BUY)] * (_FILLS // 2)
    await _send(client, [*_trades(symbols), *bids, *history], count(1000))


def _trades(symbols: Sequence[str]) -> list[_Order]:
    return [(symbol, side, 10) for symbol in symbols for side in (SELL, BUY)]


async def _send(client: ExchangeClient, orders: Sequence[_Order], numbers: Iterator[int]) -> None:
    limit = {"ord_type": pb.ORD_TYPE_LIMIT, "time_in_force": pb.TIME_IN_FORCE_GTC, "quantity": "1"}
    commands = [
        pb.Command(
            account=_READERS_ACCOUNT,
            new_order=pb.NewOrder(cl_ord_id=next(numbers), symbol=symbol, side=side, price=str(price), **limit),
        )
        for symbol, side, price in orders
    ]
    if refused := [report.reason for report in await client.send(commands) if report.reason]:
        raise RuntimeError(f"{len(refused)} orders were refused, the first as {refused[0]}")
